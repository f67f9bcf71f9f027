//! Deletes an empty share group's state for some topics.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;
use crate::ids::TopicId;

table! {
    DeleteShareGroupOffsets => DeleteShareGroupOffsetsRequest<'a>, DeleteShareGroupOffsetsResponse<'a>;

    /// The request.
    pub struct DeleteShareGroupOffsetsRequest<'a> {
        group_id: &'a str,
        topics: Vec<RequestTopic<'a>>,
    }

    /// A topic of the request.
    pub struct RequestTopic<'a> {
        topic_name: &'a str,
    }

    /// The response.
    pub struct DeleteShareGroupOffsetsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        responses: Vec<ResponseTopic<'a>>,
    }

    /// A topic of the response.
    pub struct ResponseTopic<'a> {
        topic_name: Cow<'a, str>,
        topic_id: TopicId,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
