//! The messages between a node's tier service and its shards.

#![expect(missing_docs, reason = "the fields of a message are described with its variant")]

use core::ops::Range;

use bytes::Bytes;
pub use futures_channel::oneshot::Sender;
use ringmain_coordinators::groups::{Answer, CommitOffsets};
use ringmain_metadata::catalog::{Catalog, Change};
use ringmain_metadata::controller::{Command, Decision, Refusal};
use ringmain_metadata::level::Level;
use ringmain_shard::encryption::Keyring;
use ringmain_shard::partition::epochs::EpochTable;
use ringmain_shard::partition::transactions::AbortedSet;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Pin;
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::storage::{StorageRequest, StorageResponse};

use crate::cut::Snapshot;

/// A message from the service to a shard.
#[derive(Debug)]
pub enum Request {
    /// To shard 0: asks for the node's role in the cluster.
    Role(Sender<Role>),
    /// To shard 0: submits a command to the controller.
    Submit(Command, Sender<Decision>),
    /// To shard 0: sends a message to the service of another node. It may be lost.
    Send(NodeId, Bytes),
    /// Asks for the state of those of these partitions that the shard leads.
    Status(Vec<PartitionId>, Sender<Vec<Status>>),
    /// Asks for a partition's leader epochs, if the shard leads it in this epoch.
    Epochs(PartitionId, LeaderEpoch, Sender<Option<EpochTable>>),
    /// Reads stable records of a partition that the shard leads in `epoch`.
    Read {
        partition: PartitionId,
        epoch: LeaderEpoch,
        offset: Offset,
        reply: Sender<Result<LocalRecords, Reason>>,
    },
    /// Reports how far partitions are uploaded. The response comes once the pins are in force.
    SetProgress(Vec<(PartitionId, Progress)>, Sender<()>),
    /// Asks for the keys of encrypted topics.
    Keyring(Sender<Keyring>),
    /// Asks for a number that changes whenever any partition does.
    Fingerprint(Sender<u64>),
    /// Takes a snapshot of all partitions, and starts no write until the `Thaw` with this number.
    Freeze(u64, Sender<()>),
    /// Resumes writing. The response is the snapshot, unless the shard has resumed on its own.
    Thaw(u64, Sender<Option<Vec<Snapshot>>>),
    /// Appends restored or mirrored batches that begin at the partition's end, as far as there is capacity. Responds with the bytes taken.
    Append { partition: PartitionId, batches: Bytes, reply: Sender<Result<usize, Reason>> },
    /// Deletes a partition's local records below an offset.
    MoveLogStart(PartitionId, Offset),
    /// To shard 0: commits a group's offsets, if this node is its coordinator.
    Commit(CommitOffsets, Sender<Answer>),
    /// The response to the [`Call`] with this number.
    Respond(u64, Result<Response, Refusal>),
}

/// A node's role in its cluster.
#[derive(Clone, Debug)]
pub struct Role {
    pub node: NodeId,
    /// The cluster's id, once the node belongs to a cluster or runs alone.
    pub cluster: Option<[u8; 16]>,
    /// The controller, if it is known and this node has the current metadata.
    pub controller: Option<NodeId>,
    /// The other members that are connected and know the tier.
    pub peers: Vec<NodeId>,
    /// The metadata level that all members read.
    pub level: Level,
}

/// The state of a partition on its leader.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    pub partition: PartitionId,
    pub epoch: LeaderEpoch,
    pub log_start: Offset,
    /// Retention waits to delete the local records below this offset.
    pub expired_upto: Offset,
    /// Compaction has not used any record from this offset on.
    pub closed_end: Offset,
    pub stable_end: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
    /// The approximate size of the local records.
    pub bytes: u64,
    /// The time by which things expire. It lags the wall clock for a while after that has jumped ahead.
    pub trusted_time: TimestampMs,
}

/// Consecutive batches from a local log. There may be none, if the log changed during the read.
#[derive(Debug, Default)]
pub struct LocalRecords {
    pub pieces: Vec<Bytes>,
    /// The aborted transactions among them.
    pub aborted: AbortedSet,
}

/// How far a partition is uploaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The first offset that is not in the bucket, if it is known.
    pub uploaded_end: Option<Offset>,
    /// The local records that must be kept.
    pub pin: Option<Pin>,
}

/// A change of the catalog, from shard 0.
#[derive(Debug)]
pub enum CatalogUpdate {
    Apply(Change),
    Replace(Box<Catalog>),
}

/// A message from a shard to the service.
#[derive(Debug)]
pub enum Event {
    /// A call, which the shard has given this number.
    Call(ShardId, u64, Call),
    /// A message from the service of another node.
    Peer(NodeId, Bytes),
    /// Shard 0 has sent a [`CatalogUpdate`].
    CatalogChanged,
}

/// Something that a shard's client waits for.
#[derive(Debug)]
pub enum Call {
    /// Reads the chunk that holds `offset`, which is below `log_start`. The response is `Records`.
    Read { partition: PartitionId, offset: Offset, log_start: Offset },
    /// Finds the first record below `log_start` at or after a time, or with `None` the first with the largest time. The response is
    /// `Found`.
    FindTime { partition: PartitionId, time: Option<TimestampMs>, log_start: Offset },
    /// Prepares the deletion of the records below an offset: uploads them for backups, and deletes them from the tier. The response is
    /// `Done`.
    Delete(PartitionId, Offset),
    /// The response is `Admin`.
    Admin(StorageRequest),
}

/// The response to a [`Call`].
#[derive(Debug)]
pub enum Response {
    /// The batches with records among `offsets`, and where the next few chunks begin.
    Records {
        offsets: Range<Offset>,
        batches: Bytes,
        following: Vec<Offset>,
    },
    Found(Option<(Offset, TimestampMs)>),
    Done,
    Admin(StorageResponse),
}
