//! The interface between share partitions and their shard.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_base::time::Now;
use ringmain_metadata::log_starts::LogStart;
use ringmain_metadata::share_settings::ShareSettings;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};
use ringmain_wire::native::queues::{AcquiredRange, QueueError};
use ringmain_wire::peer::queues::{CoordinatorOperation, ShareReply};

/// Identifies a share partition: one group's view of one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The partition.
    pub partition: PartitionId,
    /// The group.
    pub group: Arc<str>,
}

/// Identifies one instance of a share partition, so that the next one ignores the results of its operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handle {
    /// The share partition.
    pub key: Key,
    pub(crate) instance: u64,
}

/// The state of a partition that the shard leads.
#[derive(Clone, Copy, Debug)]
pub struct LogState<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The names of the topics whose ACLs it inherits, separated by commas.
    pub originals: Option<&'a str>,
    /// Whether it is encrypted.
    pub is_encrypted: bool,
    /// Whether it has `read.only=true`.
    pub is_read_only: bool,
    /// The topic's number of partitions.
    pub topic_partitions: u32,
    /// The current leader epoch.
    pub epoch: LeaderEpoch,
    /// The first offset of each leader epoch, oldest first.
    pub epoch_starts: &'a [(LeaderEpoch, Offset)],
    /// The first offset, including the tier.
    pub start: Offset,
    /// The start as the catalog has it, which tells the deleted markers from deleted records.
    pub reported_start: LogStart,
    /// Whether records that are missing are jobs that compaction has removed.
    pub is_compacted: bool,
    /// The end of what the group may read.
    pub readable_end: Offset,
    /// The end of the committed records, including those of open transactions.
    pub high_watermark: Offset,
    /// The log end offset.
    pub end: Offset,
    /// Whether the group's settings are known to be current.
    pub is_metadata_current: bool,
    /// Whether records after the end may have been lost to damage.
    pub is_damaged: bool,
    /// Whether another replica is about to lead. No further records are locked, and the locks are stored at once.
    pub is_transferring: bool,
}

impl LogState<'_> {
    /// Returns whether the high watermark includes all that earlier leaders have committed.
    pub(crate) fn knows_high_watermark(&self) -> bool {
        self.is_damaged || self.epoch_starts.last().is_none_or(|&(_, start)| start <= self.high_watermark)
    }
}

/// What share partitions read from their shard.
pub trait Environment {
    /// Returns a group's settings.
    fn settings(&self, group: &str) -> ShareSettings;

    /// Returns the state of a partition.
    ///
    /// # Errors
    /// Fails unless the shard leads it.
    fn log(&self, partition: PartitionId, read_committed: bool) -> Result<LogState<'_>, QueueError>;

    /// Returns the partition of `topic` for the dead letters of `source`, and its largest batch in bytes. Without a `topic`, they go to
    /// the default one, and the result is `None` if that has yet to be created.
    ///
    /// # Errors
    /// Says why the topic does not accept them, and what to do.
    fn dead_letter_target(
        &self,
        source: PartitionId,
        topic: Option<&str>,
    ) -> Result<Option<(PartitionId, usize)>, String>;
}

/// An operation for the shard. Each one with a [`Handle`] results in exactly one [`Event`].
#[derive(Debug)]
pub enum Effect {
    /// Responds to the request with this ticket.
    Respond(u64, ShareReply),
    /// Responds to the request with this ticket with the batches of acquired records, once the leadership is confirmed.
    Deliver {
        /// The request.
        ticket: u64,
        /// The share partition.
        key: Key,
        /// The id of the fetch.
        fetch: u64,
        /// The records.
        ranges: Vec<AcquiredRange>,
        /// Their batches.
        batches: Vec<Bytes>,
    },
    /// Sends an operation to the group's coordinator.
    Store(Handle, CoordinatorOperation),
    /// Reads batches, waiting for them at the end of the log.
    Read {
        /// The reader.
        handle: Handle,
        /// The first offset.
        from: Offset,
        /// The most bytes to return, beyond the first batch.
        bytes_max: usize,
        /// Whether to stop at the last stable offset, and to return aborted batches without their records.
        read_committed: bool,
    },
    /// Finds the first offset at or after a time.
    FindTime(Handle, TimestampMs),
    /// Appends a batch of dead letters to a partition.
    Append(Handle, PartitionId, Bytes),
    /// Creates the default dead-letter topic of the share partition's topic.
    CreateDeadLetterTopic(Handle),
}

/// The result of an [`Effect`].
#[derive(Debug)]
pub enum Event {
    /// The coordinator has responded.
    Stored(ShareReply),
    /// The read from this offset has ended.
    Read(Offset, ReadResult),
    /// The search has ended; `None` if all records are older.
    FoundTime(Result<Option<Offset>, QueueError>),
    /// The append has ended.
    Appended(ShareReply),
    /// The default dead-letter topic exists, or cannot be created for this reason.
    Created(Result<(), String>),
}

/// The result of a read.
#[derive(Debug)]
pub enum ReadResult {
    /// Whole batches, or none if the read should be repeated.
    Batches(Bytes),
    /// Retention has removed the records below this offset.
    RemovedBelow(Offset),
    /// The read has failed for a transient reason.
    Unavailable,
    /// The partition is damaged, or its key is missing.
    Unreadable,
}

/// Numbers of records since the shard started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Accepted by workers.
    pub accepted: u64,
    /// Released for another attempt, by workers or by expired locks.
    pub released: u64,
    /// Rejected, or at the delivery limit.
    pub failed: u64,
    /// Written as dead letters.
    pub dead_letters: u64,
    /// Written as dead letters that lack their record, which the log no longer has or which cannot be decoded.
    pub dropped: u64,
    /// Removed by retention or compaction while unfinished.
    pub expired: u64,
}

/// The inputs and outputs of one step of a share partition.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) environment: &'a dyn Environment,
    pub(crate) settings: ShareSettings,
    pub(crate) log: LogState<'a>,
    /// The size of a read of new records.
    pub(crate) read_bytes: usize,
    pub(crate) counters: &'a mut Counters,
    pub(crate) effects: &'a mut VecDeque<Effect>,
}
