//! Maps the errors of share groups to Kafka's codes, and to the messages that its tools print.

use std::borrow::Cow;

use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::native::queues::QueueError;

/// An error code and its message. Without a message, clients use their own for the code.
pub(super) type Status = (KafkaError, Option<Cow<'static, str>>);

pub(super) const OK: Status = (KafkaError::None, None);

pub(super) const fn invalid(message: &'static str) -> Status {
    (KafkaError::InvalidRequest, Some(Cow::Borrowed(message)))
}

/// Maps an error that a coordinator reports, or that concerns a whole request.
pub(super) fn status(group: &str, error: QueueError) -> Status {
    let code = match error {
        QueueError::NotLeader => KafkaError::NotCoordinator,
        QueueError::Loading => KafkaError::CoordinatorLoadInProgress,
        QueueError::Unavailable => KafkaError::CoordinatorNotAvailable,
        QueueError::UnknownPartition => KafkaError::UnknownTopicOrPartition,
        QueueError::Unreadable => KafkaError::KafkaStorageError,
        QueueError::LockNotHeld => KafkaError::InvalidRecordState,
        QueueError::InvalidRequest | QueueError::CompactedTopic => KafkaError::InvalidRequest,
        QueueError::InvalidGroupName => KafkaError::InvalidGroupId,
        QueueError::UnknownGroup | QueueError::NotShareGroup => KafkaError::GroupIdNotFound,
        QueueError::NotEmpty => KafkaError::NonEmptyGroup,
        QueueError::Full => KafkaError::GroupMaxSizeReached,
        QueueError::UnknownMember => KafkaError::UnknownMemberId,
        QueueError::FencedMemberEpoch => KafkaError::FencedMemberEpoch,
        QueueError::SessionNotFound => KafkaError::ShareSessionNotFound,
        QueueError::InvalidSessionEpoch => KafkaError::InvalidShareSessionEpoch,
        QueueError::SessionLimitReached => KafkaError::ShareSessionLimitReached,
        QueueError::GroupNotPermitted => KafkaError::GroupAuthorizationFailed,
        QueueError::TopicNotPermitted => KafkaError::TopicAuthorizationFailed,
        QueueError::UpgradeIncomplete => KafkaError::UnsupportedVersion,
        _ => KafkaError::UnknownServerError,
    };
    let message = match error {
        QueueError::UnknownGroup => format!("Group {group} not found.").into(),
        QueueError::NotShareGroup => format!("Group {group} is not a share group.").into(),
        QueueError::InvalidGroupName => "The group id is invalid.".into(),
        QueueError::NotEmpty => "The group is not empty.".into(),
        QueueError::UnknownPartition => "This server does not host this topic-partition.".into(),
        QueueError::GroupNotPermitted => "Group authorization failed.".into(),
        QueueError::TopicNotPermitted => "Topic authorization failed.".into(),
        error => error.to_string().into(),
    };
    (code, Some(message))
}

/// Maps the error of a partition's acknowledgements.
pub(super) fn acknowledge_status(error: QueueError, is_topic_known: bool) -> Status {
    let code = match error {
        QueueError::NotLeader => KafkaError::NotLeaderOrFollower,
        QueueError::UnknownPartition if !is_topic_known => KafkaError::UnknownTopicId,
        error => status("", error).0,
    };
    (code, Some(error.to_string().into()))
}

/// Maps a partition's fetch error to one of the few codes that Java's client expects. It throws on all others.
pub(super) fn fetch_status(error: QueueError, is_topic_known: bool) -> Status {
    let (code, message) = acknowledge_status(error, is_topic_known);
    match error {
        QueueError::NotLeader | QueueError::UnknownPartition | QueueError::TopicNotPermitted => {
            (code, message)
        }
        QueueError::GroupNotPermitted => (KafkaError::TopicAuthorizationFailed, message),
        QueueError::Loading | QueueError::Unavailable | QueueError::Unreadable => {
            (KafkaError::KafkaStorageError, message)
        }
        _ => (KafkaError::UnknownServerError, message),
    }
}
