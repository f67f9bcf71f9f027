//! Messages for the tier, backups and mirrors. The APIs `DescribeStorage` and `AlterStorage` share them, and need different permissions.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use super::mirror::{MirrorRequest, MirrorStatus};
use crate::ids::{NodeId, Offset, PartitionIndex, TimestampMs};

/// An administrative request. Any node takes it, and responds once it is complete, which may take long.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum StorageRequest {
    /// Returns [`StorageResponse::Nodes`].
    Status,
    /// Returns [`StorageResponse::Partitions`] for the topic with this name.
    DescribeTopic(String),
    /// Returns [`StorageResponse::Backups`].
    ListBackups,
    /// Checks that the bucket has all records of a backup. Returns [`StorageResponse::Report`].
    VerifyBackup {
        /// Selects the last backup at or before this time; `None` selects the latest.
        at: Option<TimestampMs>,
        /// Also downloads every object and verifies its checksums.
        reads_objects: bool,
    },
    /// Makes a backup. Returns [`StorageResponse::Report`].
    BackUp,
    /// Restores one topic from the cluster's own backups. Returns [`StorageResponse::Report`].
    RestoreTopic {
        /// The topic's name in the backup.
        topic: String,
        /// The name of the new topic.
        name: String,
        /// Selects the last backup at or before this time; `None` selects the latest.
        at: Option<TimestampMs>,
    },
    /// Makes this cluster the only owner of its prefix, after a copy of it has claimed that too. Returns [`StorageResponse::Nodes`].
    Claim,
    /// Returns [`StorageResponse::Mirrors`].
    Mirror(Box<MirrorRequest>),
}

impl StorageRequest {
    /// Returns whether the request must be sent as `AlterStorage`.
    pub const fn alters(&self) -> bool {
        match self {
            Self::Mirror(request) => !matches!(**request, MirrorRequest::Status(_)),
            _ => matches!(self, Self::BackUp | Self::RestoreTopic { .. } | Self::Claim),
        }
    }
}

/// The response to a [`StorageRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum StorageResponse {
    /// The nodes that responded.
    Nodes(Vec<NodeTier>),
    /// The partitions whose leaders responded. Empty if the topic is not tiered.
    Partitions(Vec<PartitionTier>),
    /// The times of all backups, oldest first.
    Backups(Vec<TimestampMs>),
    /// The contents of one backup.
    Report(BackupReport),
    /// The state of mirrors.
    Mirrors(Vec<MirrorStatus>),
}

bodies! {
    /// The state of the tier on one node.
    pub struct NodeTier {
        /// The node.
        pub node: NodeId,
        /// The tier's URL.
        pub url: String,
        /// What is wrong, and what to do about it.
        pub problems: Vec<String>,
        /// An estimate of the bytes that have not been uploaded, in the partitions that the node leads.
        pub backlog_bytes: u64,
        /// A time at which the latest complete backup was current.
        pub backed_up_at: Option<TimestampMs>,
    }
    /// Where the records of a tiered partition are.
    pub struct PartitionTier {
        /// The partition.
        pub index: PartitionIndex,
        /// The first offset that clients can read.
        pub start: Offset,
        /// The first offset on the leader's disk.
        pub local_start: Offset,
        /// The first offset that has not been uploaded.
        pub uploaded_end: Offset,
        /// The high watermark.
        pub end: Offset,
    }
    /// The contents of a backup, or of the part that was restored.
    pub struct BackupReport {
        /// The instant that the backup shows.
        pub at: TimestampMs,
        /// The number of partitions, including those of internal topics and the metadata log.
        pub partitions: u64,
        /// The number of offsets in them. Compaction and aborted transactions leave offsets without a record.
        pub offsets: u64,
        /// The size of the objects that hold them. Only `VerifyBackup` determines it.
        pub bytes: u64,
        /// For how long the cut held up writes, in microseconds.
        pub pause_us: u64,
        /// Known limits of the backup, such as records that were deleted before their upload.
        pub warnings: Vec<String>,
        /// Records that should be in the bucket, and are missing or corrupt, and partitions that the backup could not take.
        pub problems: Vec<String>,
    }
}
