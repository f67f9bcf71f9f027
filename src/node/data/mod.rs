//! Records: appended, read, and found by time. Logic without IO, on the shard that owns their partition and on the one
//! whose client asks.
//!
//! Requests and results are the same for every protocol; a client's own reads them and writes them, see
//! [`Form`](crate::host::reply::Form).

pub(crate) mod fetch;
pub(crate) mod fetch_order;
pub(crate) mod fetch_post;
pub(crate) mod gathering;
pub(crate) mod list_offsets;
pub(crate) mod order;
pub(crate) mod partition_tasks;
pub(crate) mod produce;
pub(crate) mod records;
pub(crate) mod segment_reads;
mod timestamps;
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

pub(crate) use order::Order;

use crate::transactions::Sender;

/// Why one part of a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartError {
    /// What each protocol has a code for.
    pub reason: Reason,
    /// More, for people, where that does not say it all.
    pub message: Option<String>,
    /// The records because of which a batch is refused; none where it is not a matter of single ones.
    pub records: Vec<RefusedRecord>,
}

/// A record because of which its whole batch is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedRecord {
    /// Its place in the batch.
    pub place: u32,
    /// What is wrong with it, for people.
    pub reason: String,
}

impl PartError {
    /// The request is refused, and that is why.
    pub(crate) const fn because(reason: Reason, message: String) -> Self {
        Self { reason, message: Some(message), records: Vec::new() }
    }

    /// Nothing was stored: the topic wants `needed` copies, and `in_sync` keep up.
    pub(crate) fn too_few_copies(in_sync: usize, needed: u32) -> Self {
        let message = format!(
            "min.insync.replicas is {needed}, and {in_sync} of the partition's copies keep up; \
             `ringmain cluster health` says which nodes are missing"
        );
        Self::because(Reason::TooFewCopies, message)
    }

    /// Nothing was stored, nor will be before people change the topic: it wants more copies than it has, as `problem` says.
    pub(crate) const fn never_enough_copies(problem: String) -> Self {
        Self::because(Reason::NeverEnoughCopies, problem)
    }

    /// Why a record of the broker's own was not taken. How many copies lack it is for producers.
    pub(crate) fn for_broker(self) -> Reason {
        if self.reason == Reason::StoredOnTooFewCopies { Reason::TimedOut } else { self.reason }
    }

    /// It is stored, and on fewer copies than the topic wants.
    pub(crate) fn stored_on_too_few_copies() -> Self {
        let message =
            "the record is stored, but on fewer copies than min.insync.replicas asks for".to_owned();
        Self::because(Reason::StoredOnTooFewCopies, message)
    }
}

impl From<Reason> for PartError {
    fn from(reason: Reason) -> Self {
        Self { reason, message: None, records: Vec::new() }
    }
}

/// What a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// Nothing: it is not answered.
    None,
    /// The leader has the batch on stable storage.
    Leader,
    /// So have as many replicas as have to.
    All,
}

/// What a batch may belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Within {
    /// To no transaction: its request names none.
    Nothing,
    /// To one, of which its coordinator has said there that the partition belongs to it, if it was asked.
    Transaction(Option<CoordinatorPosition>),
}

/// One batch for one partition, as its client sent it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducePart<'a> {
    pub(crate) partition: PartitionId,
    pub(crate) order: Order,
    /// Where its request names a transactional id.
    pub(crate) sender: Option<&'a Sender>,
    pub(crate) batch: &'a [u8],
}

/// A batch on its way to the shard that owns its partition.
#[derive(Clone, Debug)]
pub struct ForwardedBatch {
    /// Its place in the request.
    pub place: u32,
    /// The partition.
    pub partition: PartitionId,
    /// Who keeps it in order.
    pub order: Order,
    /// Where its request names a transactional id.
    pub sender: Option<Sender>,
    /// As the client sent it.
    pub batch: Bytes,
    /// Since when its request was there.
    pub arrived: Mono,
}

/// What became of one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducedPart {
    /// Where it landed, or why nowhere.
    pub result: Result<Appended, PartError>,
    /// The time that all its records were given, where the topic wants that of their append.
    pub append_time: Option<TimestampMs>,
    /// First offset of the partition that is still stored; -1 where that is unknown. By it a producer tells whether it was
    /// forgotten because all that it had written is gone.
    pub log_start: Offset,
}

impl ProducedPart {
    /// Before anything is known of it.
    pub(crate) const UNHEARD: Self = Self {
        result: Err(PartError { reason: Reason::TimedOut, message: None, records: Vec::new() }),
        append_time: None,
        log_start: Offset(-1),
    };
}

/// What to read, and how long to wait for it.
#[derive(Clone, Debug)]
pub(crate) struct FetchRequest {
    pub(crate) wait_max: Duration,
    /// Answered as soon as that many bytes are there, or as many as the connection is given at once.
    pub(crate) bytes_min: usize,
    /// No more than that, but at least one whole batch where there is one.
    pub(crate) bytes_max: usize,
    /// Those that stand first are given first (KIP-74), unless they have just had their turn: see [`fetch_order`].
    pub(crate) parts: Vec<FetchPart>,
}

/// Where to read one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPart {
    /// The partition.
    pub partition: PartitionId,
    /// The first offset wanted; the batch that holds it is given whole.
    pub offset: Offset,
    /// No more bytes than that.
    pub bytes_max: u32,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// The client reads from leaders only, as Kafka's do: beyond what its leader has there is nothing for it.
    pub from_leader: bool,
    /// What it wants to see of transactions.
    pub isolation: Isolation,
}

impl FetchPart {
    /// Bytes that its reader could be given, counted no further than `enough`.
    fn bytes_in(&self, partition: &Partition, enough: usize) -> usize {
        let is_held_back = self.offset >= partition.end_for(self.isolation);
        if is_held_back { 0 } else { partition.readable_bytes(self.offset, enough) }
    }

    /// Leaves of `batches`, which were read for it, what is for its reader, and tells of them.
    fn fetched(&self, partition: &Partition, batches: &mut Vec<Bytes>) -> FetchedPart {
        let (aborted, stable_end) = (partition.isolate(self.isolation, batches), partition.stable_end());
        FetchedPart {
            error: None,
            // For who knows nothing of transactions, nothing is committed behind one that is open.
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

/// What was read from one partition, but for the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedPart {
    /// Why nothing was read.
    pub error: Option<Reason>,
    /// Records below this offset are committed; -1 where that is unknown.
    pub high_watermark: Offset,
    /// Those below this one belong to no transaction that is open; -1 where that is unknown.
    pub stable_end: Offset,
    /// Transactions whose records the reader has to drop, by their first offsets.
    pub aborted: Vec<AbortedTransaction>,
    /// First offset that is still stored; -1 where that is unknown.
    pub log_start: Offset,
    /// Bytes of whole batches.
    pub bytes: usize,
}

impl FetchedPart {
    /// Before its shard has read anything.
    pub(crate) const UNHEARD: Self = Self {
        error: None,
        high_watermark: Offset(-1),
        stable_end: Offset(-1),
        aborted: Vec::new(),
        log_start: Offset(-1),
        bytes: 0,
    };

    /// Nothing is known of the partition here.
    pub(crate) fn failed(reason: Reason) -> Self {
        Self { error: Some(reason), ..Self::UNHEARD }
    }
}

/// What to find in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetWanted {
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch that the client knows; -1 if none.
    pub leader_epoch: LeaderEpoch,
    /// What to find there.
    pub position: Position,
    /// Whether it ends for the client where a transaction is open.
    pub isolation: Isolation,
}

/// A place in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The high watermark.
    End,
    /// The same as far as a copy knows it, whoever leads: more may be committed.
    KnownEnd,
    /// The log start.
    Start,
    /// The first record at or after this time.
    Time(TimestampMs),
    /// The first record with the latest time of all.
    LatestTime,
    /// Where this leader epoch ends: that epoch, or the newest one before it that has led there, and the offset
    /// at which the next one begins.
    EpochEnd(LeaderEpoch),
    /// None: what is looked for does not exist here.
    Nowhere,
}

/// What was found in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetFound {
    /// The offset; -1 when no record is that late.
    pub offset: Offset,
    /// That record's time; -1 for the ends or when there is none.
    pub timestamp: TimestampMs,
    /// Leader epoch of that offset; -1 when there is none.
    pub leader_epoch: LeaderEpoch,
}
