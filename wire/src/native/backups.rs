//! Messages for full backups, incomplete restores and recoveries. The APIs `DescribeBackups` and `AlterBackups` share them, and need
//! different permissions.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use super::storage::BackupReport;
use crate::ids::{Offset, PartitionIndex, TimestampMs};

/// An administrative request. Any node takes it, and responds once it is complete, which may take long.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum BackupRequest {
    /// Makes a backup for which all local records are uploaded again. Returns [`BackupResponse::Report`].
    BackUpFully,
    /// Like [`RestoreTopic`](super::storage::StorageRequest::RestoreTopic), but fails if the backup lacks records. Returns
    /// [`BackupResponse::Report`].
    RestoreWholeTopic { topic: String, name: String, at: Option<TimestampMs> },
    /// Returns [`BackupResponse::Gaps`] for the topic with this name, or for all topics.
    ListGaps(Option<String>),
    /// Stops reporting the existing gaps as a problem of the cluster's health. Returns [`BackupResponse::Gaps`] with those.
    AcknowledgeGaps,
    /// Resumes the mirror with this name, which a restore has paused. Returns [`BackupResponse::Done`].
    ResumeMirror(String),
    /// Finds out what the bucket has of these partitions. Works without a controller. Returns [`BackupResponse::Found`].
    FindRecords(Vec<(String, PartitionIndex)>),
}

impl BackupRequest {
    /// Returns whether the request must be sent as `AlterBackups`.
    pub const fn alters(&self) -> bool {
        !matches!(self, Self::ListGaps(_) | Self::FindRecords(_))
    }
}

/// The response to a [`BackupRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum BackupResponse {
    Done,
    Report(BackupReport),
    Gaps(Vec<RestoreGap>),
    Found(FoundRecords),
}

bodies! {
    /// Offsets whose records were missing when a partition was restored.
    pub struct RestoreGap {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub index: PartitionIndex,
        /// The first missing offset.
        pub start: Offset,
        /// The offset after the last missing one.
        pub end: Offset,
        /// The cluster's health no longer reports it.
        pub is_acknowledged: bool,
    }
    /// What the bucket has of some partitions.
    #[non_exhaustive]
    pub struct FoundRecords {
        /// The tier's URL.
        pub url: String,
        /// The time of the latest backup, if there is one.
        pub backup_at: Option<TimestampMs>,
        /// The partitions, in the order of the request.
        pub partitions: Vec<FoundEnds>,
    }
    /// Where a partition ends in the bucket.
    #[non_exhaustive]
    pub struct FoundEnds {
        /// Its end in the latest backup.
        pub backup_end: Offset,
        /// The offset up to which it gets its records back from the bucket after a recovery.
        pub resume_end: Offset,
    }
}
