//! What mirrors need from their node and its cluster.

use core::cell::Ref;
use core::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::native::mirror::{PartitionStatus, SourceTls};
use rkyv::{Archive, Deserialize, Serialize};

use crate::Result;

/// A node, as its mirrors use it.
pub trait Host {
    /// Reads the clocks.
    fn now(&self) -> Now;
    /// Returns an unpredictable number.
    fn random(&self) -> u64;
    /// Completes after `span`.
    fn sleep(&self, span: Duration) -> LocalBoxFuture<'_, ()>;
    /// Connects to `HOST:PORT`.
    fn connect<'a>(
        &'a self,
        address: &'a str,
        tls: Option<&'a SourceTls>,
    ) -> LocalBoxFuture<'a, Result<Box<dyn Stream>>>;
    /// Returns the node's metadata. It must not be held while waiting.
    fn catalog(&self) -> Ref<'_, Catalog>;
    /// Completes if the metadata has changed since the last call.
    fn catalog_changed(&self) -> LocalBoxFuture<'_, ()>;
    /// Returns whether this node is the controller.
    fn is_controller(&self) -> LocalBoxFuture<'_, bool>;
    /// Has the controller decide on a command. On success, the [`catalog`](Self::catalog) has its effect.
    fn submit(&self, command: Command) -> LocalBoxFuture<'_, Result<()>>;
    /// Returns the logs of those of `partitions` that this node leads, after all earlier appends.
    fn logs<'a>(&'a self, partitions: &'a [PartitionId]) -> LocalBoxFuture<'a, Vec<Log>>;
    /// Reads committed batches from the one that holds `offset`. There are none if the log has changed meanwhile.
    fn read(&self, log: Log, offset: Offset) -> LocalBoxFuture<'_, core::result::Result<Vec<Bytes>, Reason>>;
    /// Appends batches that begin at the partition's end, as far as there is capacity. Returns the bytes taken.
    fn append(
        &self,
        id: PartitionId,
        batches: Bytes,
    ) -> LocalBoxFuture<'_, core::result::Result<usize, Reason>>;
    /// Returns whether a partition's shard has needed a master key that this node lacks.
    fn has_missed_key(&self, id: PartitionId) -> LocalBoxFuture<'_, bool>;
    /// Tries to delete a partition's records below `offset`.
    fn delete_before(&self, id: PartitionId, offset: Offset) -> LocalBoxFuture<'_, ()>;
    /// Has each group's coordinator commit offsets. Groups that have no result can be tried again.
    fn commit(&self, groups: Vec<GroupOffsets>) -> LocalBoxFuture<'_, Vec<(String, Committed)>>;
    /// Returns the [`progress`](crate::Service::progress) of all nodes that respond.
    fn gather_progress(&self) -> LocalBoxFuture<'_, Vec<Progress>>;
    /// Publishes the node's counters. There are none without a mirror.
    fn publish(&self, counters: Option<[u64; COUNTERS.len()]>);
}

/// The names of a node's counters.
pub const COUNTERS: [&str; 6] = [
    "mirror_lag_records",
    "mirror_lag_seconds",
    "mirror_stopped_partitions",
    "mirror_failing_partitions",
    "mirror_problems",
    "mirror_copied_bytes",
];

/// A connection to a broker of the source.
pub trait Stream {
    /// Sends a request frame, and returns the response without its size.
    fn exchange(&mut self, request: Bytes) -> LocalBoxFuture<'_, Result<Bytes>>;
}

/// A partition on its leader.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the usual terms")]
pub struct Log {
    pub partition: PartitionId,
    pub epoch: LeaderEpoch,
    /// The first offset that clients can read, and the first on disk.
    pub start: Offset,
    pub local_start: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
}

/// A leader's report on a mirrored partition. Part of the inter-node protocol, like the types below.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub struct Progress {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    /// The leader knows of the promotion, and all that it has appended is committed.
    pub(crate) is_final: bool,
    /// This leader has reached a high watermark of the source. Until then, the lag counts from its election.
    pub(crate) has_caught_up: bool,
    pub(crate) status: PartitionStatus,
}

/// The offsets of a group.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct GroupOffsets {
    /// The group's local name.
    pub group: String,
    /// Each offset with its metadata.
    pub offsets: Vec<(PartitionId, Offset, String)>,
}

/// A coordinator's response to a commit.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Committed {
    /// The offsets are stored.
    Done,
    /// The group has members in this cluster.
    InUse,
    /// Some offsets were refused, for this reason.
    Refused(String),
}
