//! Reports the progress of a node's disk, so that a stale copy of its data directory can be detected.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{NodeId, ShardId};

/// Body of [`Kind::Reached`](super::Kind::Reached), sent by the node itself, and of [`Kind::Remembered`](super::Kind::Remembered), sent by
/// other nodes. The generation is 0 if the sender has no record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DiskProgress {
    /// The node that owns the disk.
    pub node: NodeId,
    /// The ID of the data directory.
    pub disk: [u8; 16],
    /// The node's newest generation on this disk.
    pub generation: u32,
    /// Distinguishes this run from another with the same generation, since a stale copy resumes counting from its old value.
    pub start: u64,
    /// For each shard, the last durable commit group of that run's log.
    pub logs: Vec<(ShardId, u64)>,
    /// Whether the data directory was found to be a stale copy.
    pub is_set_back: bool,
}
