//! Configures queues (share groups), and sends their dead letters back.

mod destination;
mod health;
mod journal;
mod readers;
mod redrive;
mod sending;
mod settings;

use ringmain_client::{ErrorCode, GroupErrorCode, QueueError};

pub use self::redrive::{Redrive, redrive};
pub use self::settings::{
    COMPACTED, PendingLetters, all_settings, alter_settings, dead_letter_topics, enable_dead_letters,
    is_compacted, lacks_encryption, settings, topics_of_queue,
};

/// Returns the stable name of an error for JSON output.
pub const fn error_name(error: QueueError) -> &'static str {
    match error {
        QueueError::LockNotHeld => "lock_not_held",
        QueueError::NotShareGroup => "not_a_queue",
        QueueError::CompactedTopic => "compacted_topic",
        QueueError::UpgradeIncomplete => "upgrade_incomplete",
        QueueError::UnknownGroup => GroupErrorCode::UnknownGroup.name(),
        QueueError::NotEmpty => GroupErrorCode::NotEmpty.name(),
        QueueError::Full => GroupErrorCode::Full.name(),
        QueueError::InvalidGroupName => GroupErrorCode::InvalidName.name(),
        QueueError::UnknownPartition => ErrorCode::UnknownTopicOrPartition.name(),
        QueueError::InvalidRequest => ErrorCode::InvalidRequest.name(),
        _ => "unavailable",
    }
}
