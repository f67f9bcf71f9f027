//! The data path: appends records, reads them and looks them up by time. Logic without IO, which runs on the shard that owns the partition
//! and on the shard of the requesting client.
//!
//! Requests and results are protocol-independent; the client's protocol decodes and encodes them, see [`ResponseContext`](crate::host::reply::ResponseContext).

pub mod chunks;
mod client_fetch;
pub(crate) mod fetch;
pub(crate) mod fetch_messages;
pub(crate) mod fetch_order;
pub mod fetch_session;
pub mod fetch_watches;
pub(crate) mod gathering;
pub mod list_offsets;
pub(crate) mod order;
pub mod partition_tasks;
pub mod permissions;
pub mod produce;
mod readable;
pub(crate) mod records;
pub(crate) mod segment_reads;
mod subscription;
mod traced;

use core::time::Duration;

use bytes::Bytes;
use ringmain_shard::partition::{Isolation, Partition};
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Appended;
use ringmain_shard::time::Mono;
use ringmain_wal::state::AbortedTransaction;
use ringmain_wire::batch::CoordinatorPosition;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};

pub use order::Order;

use crate::transactions::Sender;

/// Why one part of a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartError {
    /// The reason, which each protocol maps to an error code.
    pub reason: Reason,
    /// A human-readable message, if the reason is not enough.
    pub message: Option<String>,
    /// The records that caused the batch to be rejected; empty if the error is not about individual records.
    pub records: Vec<RefusedRecord>,
}

/// A record that causes its whole batch to be rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedRecord {
    /// Its index in the batch.
    pub position: u32,
    /// A human-readable description of the problem.
    pub reason: String,
}

impl PartError {
    /// Creates an error with a message.
    pub(crate) const fn because(reason: Reason, message: String) -> Self {
        Self { reason, message: Some(message), records: Vec::new() }
    }

    /// Nothing was stored: the topic requires `needed` in-sync replicas, and there are only `in_sync`.
    pub(crate) fn too_few_replicas(in_sync: usize, needed: u32) -> Self {
        let message = format!(
            "min.insync.replicas is {needed}, and {in_sync} of the partition's replicas are in sync; \
             `ringmain cluster health` says which nodes are missing"
        );
        Self::because(Reason::TooFewReplicas, message)
    }

    /// Nothing was stored, nor will be until the topic is changed: it requires more replicas than it has, as `problem` describes.
    pub(crate) const fn never_enough_replicas(problem: String) -> Self {
        Self::because(Reason::MinIsrUnsatisfiable, problem)
    }

    /// Returns the reason to report for one of the broker's own records. Too few replicas after the append is an error for producers only.
    pub(crate) fn for_broker(self) -> Reason {
        if self.reason == Reason::StoredOnTooFewReplicas { Reason::TimedOut } else { self.reason }
    }

    /// The batch was stored, but on fewer replicas than the topic requires.
    pub(crate) fn stored_on_too_few_replicas() -> Self {
        let message =
            "the record is stored, but on fewer replicas than min.insync.replicas requires".to_owned();
        Self::because(Reason::StoredOnTooFewReplicas, message)
    }
}

impl From<Reason> for PartError {
    fn from(reason: Reason) -> Self {
        Self { reason, message: None, records: Vec::new() }
    }
}

/// The acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The producer gets no response.
    None,
    /// The leader has the batch on stable storage.
    Leader,
    /// The required number of replicas have the batch on stable storage.
    All,
}

/// The transaction, if any, that a batch may belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Within {
    /// No transaction: the request names none.
    Nothing,
    /// A transaction. If its coordinator was queried, holds the position at which it confirmed that the partition belongs to it.
    Transaction(Option<CoordinatorPosition>),
}

/// One batch for one partition, as its client sent it.
#[derive(Clone, Copy, Debug)]
pub struct ProducePart<'a> {
    /// The partition.
    pub partition: PartitionId,
    /// Which earlier refusals the batch must not overtake.
    pub order: Order,
    /// Set if the request has a transactional ID.
    pub sender: Option<&'a Sender>,
    /// The batch, borrowed from the request.
    pub batch: &'a [u8],
}

/// A batch being forwarded to the shard that owns its partition.
#[derive(Clone, Debug)]
pub struct ForwardedBatch {
    /// Its index in the request.
    pub position: u32,
    /// The partition.
    pub partition: PartitionId,
    /// How the batch's ordering is enforced.
    pub order: Order,
    /// Set if the request has a transactional ID.
    pub sender: Option<Sender>,
    /// The batch as the client sent it.
    pub batch: Bytes,
    /// When its request arrived.
    pub arrived: Mono,
}

/// The result of producing one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducedPart {
    /// Where the batch was appended, or why it was not.
    pub result: Result<Appended, PartError>,
    /// The timestamp assigned to all its records, if the topic uses log append time.
    pub append_time: Option<TimestampMs>,
    /// The partition's log start offset; -1 if unknown. It lets a producer detect that its state was dropped because all its records were
    /// deleted.
    pub log_start: Offset,
}

impl ProducedPart {
    /// The placeholder before a result is known.
    pub const PENDING: Self = Self {
        result: Err(PartError { reason: Reason::TimedOut, message: None, records: Vec::new() }),
        append_time: None,
        log_start: Offset(-1),
    };
}

/// What to read, and how long to wait for it.
#[derive(Clone, Debug)]
pub struct FetchRequest {
    /// How long to wait for records.
    pub wait_max: Duration,
    /// Respond as soon as this many bytes are available, or as many as the connection's response limit.
    pub bytes_min: usize,
    /// The size limit, though at least one whole batch is returned if there is one.
    pub bytes_max: usize,
    /// Served in this order (KIP-74), except for partitions that were just served: see `fetch_order`.
    pub parts: Vec<FetchPart>,
    /// Reads the partitions of the connection's [session](fetch_session) instead, and responds only with those that have changed.
    pub is_incremental: bool,
}

/// Where to read one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPart {
    /// The partition.
    pub partition: PartitionId,
    /// The first offset to read; the batch that contains it is returned whole.
    pub offset: Offset,
    /// The size limit for this partition, in bytes.
    pub bytes_max: u32,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// The client reads from leaders only, as Kafka clients do, so an offset beyond the leader's end is out of range.
    pub from_leader: bool,
    /// The isolation level.
    pub isolation: Isolation,
}

impl FetchPart {
    /// Returns the bytes available to the reader, counting no further than `enough`.
    fn bytes_in(&self, partition: &Partition, enough: usize) -> usize {
        let is_local = (partition.log_start()..partition.end_for(self.isolation)).contains(&self.offset);
        if is_local { partition.readable_bytes(self.offset, enough) } else { 0 }
    }

    /// Trims `batches` to what the reader's isolation level allows, and returns the partition's fetch result.
    fn fetched(&self, partition: &Partition, batches: &mut Vec<Bytes>) -> FetchedPart {
        let (aborted, stable_end) = (partition.isolate(self.isolation, batches), partition.stable_end());
        FetchedPart {
            error: None,
            // For a reader that is unaware of transactions, nothing after an open transaction counts as committed.
            high_watermark: if self.isolation == Isolation::Committed {
                stable_end
            } else {
                partition.high_watermark()
            },
            stable_end,
            aborted,
            log_start: partition.log_start(),
            bytes: batches.iter().map(Bytes::len).sum(),
        }
    }
}

/// The result of reading one partition, without the record bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedPart {
    /// The error, if the read failed.
    pub error: Option<Reason>,
    /// Records below this offset are committed; -1 if unknown.
    pub high_watermark: Offset,
    /// Records below this offset belong to no open transaction; -1 if unknown.
    pub stable_end: Offset,
    /// Transactions whose records the reader has to drop, by their first offsets.
    pub aborted: Vec<AbortedTransaction>,
    /// The log start offset; -1 if unknown.
    pub log_start: Offset,
    /// Bytes of whole batches.
    pub bytes: usize,
}

impl FetchedPart {
    /// The placeholder before the owning shard has read anything.
    pub const PENDING: Self = Self {
        error: None,
        high_watermark: Offset(-1),
        stable_end: Offset(-1),
        aborted: Vec::new(),
        log_start: Offset(-1),
        bytes: 0,
    };

    /// Returns an error result without any information about the partition.
    pub(crate) fn failed(reason: Reason) -> Self {
        Self { error: Some(reason), ..Self::PENDING }
    }
}

/// An offset lookup in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetLookup {
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// The position to look up.
    pub position: Position,
    /// The isolation level: whether the partition ends, for this client, at the first open transaction.
    pub isolation: Isolation,
}

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The high watermark.
    End,
    /// The high watermark as known to this replica, leader or not; more may be committed.
    KnownEnd,
    /// The first offset that can be read.
    Start,
    /// The first offset on the local disk.
    LocalStart,
    /// The first record at or after this time.
    Time(TimestampMs),
    /// The first record with the largest timestamp.
    LatestTime,
    /// The end of this leader epoch: yields that epoch, or the latest earlier one in the partition, and the offset at which the next one
    /// begins.
    EpochEnd(LeaderEpoch),
    /// The last offset that is known to be in the tier.
    LastUploaded,
    /// The first offset of a tiered partition that is not known to be in the tier.
    PendingUpload,
}

/// The result of an offset lookup in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetFound {
    /// The offset; -1 if no record is that recent.
    pub offset: Offset,
    /// The record's timestamp; -1 for the start and end, or if there is no record.
    pub timestamp: TimestampMs,
    /// Leader epoch of that offset; -1 when there is none.
    pub leader_epoch: LeaderEpoch,
}
