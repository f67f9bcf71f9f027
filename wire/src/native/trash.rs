//! Messages for the trash, which holds deleted topics. Changes name a topic by its id, so they are safe to send twice.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::{TopicSummary, bodies};
use crate::ids::{TimestampMs, TopicId};

bodies! {
    /// A topic in the trash.
    pub struct DeletedTopic {
        /// The topic, with the name that it had.
        pub topic: TopicSummary,
        /// When it was deleted.
        pub deleted_at: TimestampMs,
    }
    /// Response to [`Api::ListDeletedTopics`](super::frame::Api::ListDeletedTopics), whose request has no body.
    pub struct DeletedTopicsResponse {
        /// The topics that the client may see, oldest deletion first.
        pub topics: Vec<DeletedTopic>,
    }
    /// Request of [`Api::UndeleteTopic`](super::frame::Api::UndeleteTopic).
    pub struct UndeleteTopicRequest {
        /// The topic in the trash.
        pub id: TopicId,
        /// Its name from now on.
        pub name: String,
    }
    /// Request of [`Api::PurgeTopic`](super::frame::Api::PurgeTopic).
    pub struct PurgeTopicRequest {
        /// The topic in the trash.
        pub id: TopicId,
    }
}
