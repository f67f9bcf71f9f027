//! Deletes topics.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use crate::ids::TopicId;

table! {
    DeleteTopics => DeleteTopicsRequest<'a>, DeleteTopicsResponse<'a>;

    /// The request.
    pub struct DeleteTopicsRequest<'a> {
        topics: Vec<DeleteTopicState<'a>> [6..],
        topic_names: Vec<&'a str> [..=5],
        timeout_ms: i32,
    }

    /// An element of [`DeleteTopicsRequest::topics`].
    pub struct DeleteTopicState<'a> {
        /// None if the topic is named by id.
        name: Option<&'a str>,
        topic_id: TopicId,
    }

    /// The response.
    pub struct DeleteTopicsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        responses: Vec<DeletableTopicResult<'a>>,
    }

    /// An element of [`DeleteTopicsResponse::responses`].
    pub struct DeletableTopicResult<'a> {
        /// None if the topic was named by an id that is not known.
        name: Option<Cow<'a, str>> [.., null 6..],
        topic_id: TopicId [6..],
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>> [5..],
    }
}
