//! The state of a partition: its records, which of them are durable, and who may append.
//!
//! Owned by one shard of one node. The [store](crate::store) appends in three steps: `admit` validates a batch, `appended` assigns its
//! offsets, and `frozen` supplies its bytes once its commit group is submitted. A fourth step, `advance`, follows when that group is
//! durable. Only then is the batch visible to readers.

pub mod epochs;
pub mod producers;
pub mod segments;
pub mod tail;
pub mod transactions;

mod deleted;
pub mod gaps;
mod isolation;
mod needed;
mod replayed;
pub(crate) mod replicated;
mod time_search;
mod visible;

use core::ops::Range;
use std::collections::VecDeque;

use crate::reason::Reason;
use bytes::Bytes;
use ringmain_wal::state::{PartitionState, RecentBatch, SegmentExtent};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};

use self::epochs::EpochTable;
use self::needed::ReplayNeeds;
use self::producers::{NewProducerPolicy, PRODUCER_STATE_BYTES_MAX, ProducerTable, SequenceCheck};
use self::replicated::Replicated;
use self::segments::Segments;
use self::tail::{Carried, LogPosition, Tail, TailBatch};
use self::transactions::Transactions;
use crate::replica::position::Position;

pub use self::isolation::{Isolation, blank_aborted};
pub use self::time_search::{TimeFound, find_time};
pub use self::visible::with_records;

/// Sizes in bytes of the parts of a logged state: the fixed part including the entry header, one segment, and one leader epoch.
const STATE_HEAD_BYTES: usize = 144;
pub(crate) const STATE_SEGMENT_BYTES: usize = 60;
const STATE_EPOCH_BYTES: usize = 12;

/// This node's replica of a partition.
#[derive(Debug)]
pub struct Partition {
    id: PartitionId,
    leader_epoch: LeaderEpoch,
    log_start: Offset,
    /// The log start most recently written to the log, which may not be durable yet.
    log_start_logged: Offset,
    /// The offsets right before that log start which had no records for readers.
    deleted_blank: Range<Offset>,
    /// Retention has asked to delete the records below this offset. A [pin](crate::store::Pin) may keep them.
    pub expired_upto: Offset,
    end: Offset,
    high_watermark: Offset,
    epochs: EpochTable,
    segments: Segments,
    /// Every record below this offset is in a segment or below the log start.
    flushed_end: Offset,
    /// The `flushed_end` that the log has durably recorded.
    flushed_durably: Offset,
    /// The newest records. Those below `flushed_end` are only cached for readers.
    tail: Tail,
    /// The newest batches, whose commit group has not been submitted yet, oldest first.
    gathering: VecDeque<UnsubmittedBatch>,
    producers: ProducerTable,
    /// The producer table as of `flushed_end`, from which truncation rebuilds `producers`.
    producers_flushed: ProducerTable,
    /// `None` until the partition's first transaction.
    transactions: Option<Box<Transactions>>,
    needed: ReplayNeeds,
    /// Incremented on every truncation and when an open segment is removed. Operations started under an older value are stale.
    truncations: u64,
    /// Recovery could not prove the partition contiguous. The log records this permanently.
    damaged: bool,
    /// Some of its files are missing or unusable. Checked again at every startup, because they may reappear.
    incomplete: bool,
    /// `None` once the node has started.
    unapplied: Option<Box<gaps::Unapplied>>,
    /// `None` while this node has the only replica.
    replication: Option<Box<Replicated>>,
}

#[derive(Clone, Copy, Debug)]
struct UnsubmittedBatch {
    header: BatchHeader,
    base_offset: Offset,
    log_position: LogPosition,
}

/// The location of the records from a given offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Located {
    /// The records are in memory, or do not exist yet.
    Tail,
    /// The records are in this segment, or start there.
    Segment(SegmentExtent),
}

/// The decision on a batch that a producer sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Append the batch at this offset and in this epoch.
    Append {
        /// Offset of its first record.
        base_offset: Offset,
        /// The leader's epoch.
        leader_epoch: LeaderEpoch,
    },
    /// The batch was already appended.
    Duplicate(RecentBatch),
    /// Reject the batch.
    Refused(Reason),
}

impl Partition {
    /// Creates an empty partition that is led in `leader_epoch`.
    pub fn new(id: PartitionId, leader_epoch: LeaderEpoch) -> Self {
        Self {
            id,
            leader_epoch,
            log_start: Offset::ZERO,
            log_start_logged: Offset::ZERO,
            deleted_blank: Offset::ZERO..Offset::ZERO,
            expired_upto: Offset::ZERO,
            end: Offset::ZERO,
            high_watermark: Offset::ZERO,
            epochs: EpochTable::default(),
            segments: Segments::default(),
            flushed_end: Offset::ZERO,
            flushed_durably: Offset::ZERO,
            tail: Tail::default(),
            gathering: VecDeque::new(),
            producers: ProducerTable::default(),
            producers_flushed: ProducerTable::default(),
            transactions: None,
            needed: ReplayNeeds::default(),
            truncations: 0,
            damaged: false,
            incomplete: false,
            unapplied: None,
            replication: None,
        }
    }

    /// Returns the partition's id.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// Returns the leader epoch of new appends.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Makes later appends of an unreplicated partition use at least this epoch.
    pub(crate) fn raise_leader_epoch(&mut self, epoch: LeaderEpoch) {
        if !self.is_replicated() {
            self.leader_epoch = self.leader_epoch.max(epoch);
        }
    }

    /// Returns the first offset that is still stored.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Returns the offset that the next record gets.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Returns the offset below which records are durable (on a majority of replicas, if replicated) and visible to readers.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the start offset of each leader epoch.
    pub fn epochs(&self) -> &EpochTable {
        &self.epochs
    }

    /// Returns the batches in memory.
    pub fn tail(&self) -> &Tail {
        &self.tail
    }

    /// Returns the offset from which all records are in memory.
    pub fn in_memory_from(&self) -> Offset {
        let gathered = self.gathering.front().map(|batch| batch.base_offset);
        self.tail.start().or(gathered).unwrap_or(self.end)
    }

    /// Consumes the partition and returns its batches in memory.
    #[must_use]
    pub fn into_tail(self) -> Tail {
        self.tail
    }

    /// Returns the segments, which hold the batches on disk outside the log.
    pub fn segments(&self) -> &Segments {
        &self.segments
    }

    /// Returns the offset below which records are in segments.
    pub fn flushed_end(&self) -> Offset {
        self.flushed_end
    }

    /// Returns the committed batches that are not yet in a segment, oldest first.
    pub fn unsettled(&self) -> impl Iterator<Item = &TailBatch> {
        self.tail.from(self.flushed_end).take_while(|batch| batch.next_offset <= self.high_watermark)
    }

    /// Returns the oldest log position that replay needs for this partition, or `None` if the log holds nothing of it.
    pub fn oldest_needed_position(&self) -> Option<LogPosition> {
        let mut positions = self.tail.from(self.flushed_durably).map(|batch| batch.log_position);
        // Uncommitted batches may have been relogged after newer ones.
        let in_tail = if self.is_replicated() { positions.min() } else { positions.next() };
        let gathering = self.gathering.front().map(|batch| batch.log_position);
        [self.needed.oldest(), in_tail.or(gathering)].into_iter().flatten().min()
    }

    /// Returns the log position of the last durable state.
    pub fn state_position(&self) -> Option<LogPosition> {
        self.needed.state()
    }

    /// Returns a counter that is incremented on every truncation and when an open segment is removed. Operations started under an older
    /// value are stale.
    pub fn truncations(&self) -> u64 {
        self.truncations
    }

    /// Returns whether any appended batch is in a commit group that has not been submitted yet.
    pub fn has_unsubmitted(&self) -> bool {
        !self.gathering.is_empty()
    }

    /// Returns the approximate memory usage of the producer and transaction state, in bytes.
    pub fn producer_bytes(&self) -> usize {
        let transactions = self.transactions.as_deref().map_or(0, Transactions::bytes);
        self.producers.bytes() + self.producers_flushed.bytes() + transactions
    }

    /// Returns the maximum size of its [state](Self::state) in the log, in bytes.
    pub fn state_bytes_max(&self) -> usize {
        let producers = self.producers.len().max(self.producers_flushed.len());
        let epochs = self.epochs.rows().len();
        STATE_HEAD_BYTES
            + self.replication_bytes_max()
            + self.transactions.as_deref().map_or(0, Transactions::state_bytes_max)
            + self.segments.extents().len() * STATE_SEGMENT_BYTES
            + epochs * STATE_EPOCH_BYTES
            + producers * PRODUCER_STATE_BYTES_MAX
    }

    /// Keeps only the `producers` idempotent producers that appended most recently.
    pub fn keep_latest_producers(&mut self, producers: usize) {
        self.producers.keep_latest(producers);
        self.producers_flushed.keep_latest(producers);
        self.transactions.iter_mut().for_each(|transactions| transactions.keep_latest(producers));
    }

    /// Returns the table of idempotent producers.
    pub fn producers(&self) -> &ProducerTable {
        &self.producers
    }

    /// Decides whether to append a batch that passed [`check_produced`](ringmain_wire::batch::check_produced).
    #[inline(always)]
    pub fn admit(&self, header: &BatchHeader, newcomers: NewProducerPolicy) -> Admission {
        if self.is_damaged() {
            return Admission::Refused(Reason::PartitionDamaged);
        }
        if !self.is_leading() {
            return Admission::Refused(Reason::NotLeader);
        }
        // The producer's sequence state is gone, so a duplicate could not be detected.
        if self.transactions().open_of(header.producer).is_some() && self.producers.is_untracked(header) {
            return Admission::Refused(Reason::UnknownProducer);
        }
        match self.producers.check(header, newcomers) {
            SequenceCheck::InOrder => {
                Admission::Append { base_offset: self.end, leader_epoch: self.leader_epoch }
            }
            SequenceCheck::Duplicate(batch) => Admission::Duplicate(batch),
            SequenceCheck::Refused(code) => Admission::Refused(code),
        }
    }

    /// Records that a batch was appended to this partition in the open commit group, which is at `log_position`.
    #[inline(always)]
    pub fn appended(&mut self, header: &BatchHeader, log_position: LogPosition) {
        let base_offset = self.end;
        if !self.is_replicated() {
            self.epochs.record(self.leader_epoch, base_offset);
        }
        self.producers.record(header, base_offset);
        self.gathering.push_back(UnsubmittedBatch { header: *header, base_offset, log_position });
        self.end = base_offset.plus(header.offsets());
    }

    /// Moves the oldest gathered batch to the tail, after its commit group was submitted at `now`. `bytes` is the batch, `position` its
    /// position in the log file, and `charge` the memory that it holds.
    ///
    /// # Panics
    /// Panics if there is no gathered batch.
    #[inline(always)]
    pub fn frozen(&mut self, bytes: Bytes, position: Option<u32>, charge: usize, now: TimestampMs) {
        let gathered = self.gathering.pop_front().expect("a batch is frozen after it was appended");
        self.tail.push(TailBatch {
            base_offset: gathered.base_offset,
            next_offset: gathered.base_offset.plus(gathered.header.offsets()),
            max_timestamp: gathered.header.max_timestamp,
            bytes,
            charge,
            log_position: gathered.log_position,
            position,
            arrived: Some(now),
        });
    }

    /// Records that everything below `next_offset` is durable. Returns whether the high watermark advanced. That is never so for a
    /// replicated partition, where one replica alone cannot commit.
    ///
    /// # Panics
    /// Panics if `next_offset` is beyond the end.
    #[inline(always)]
    pub fn advance(&mut self, next_offset: Offset) -> bool {
        assert!(next_offset <= self.end, "durable to {next_offset} beyond the end {}", self.end);
        if self.is_replicated() {
            let epoch = self.epochs.at(Offset(next_offset.get() - 1)).unwrap_or_default();
            self.handle_durable(Position { epoch, offset: next_offset });
            return false;
        }
        let advanced = next_offset > self.high_watermark;
        if advanced {
            self.high_watermark = next_offset;
        }
        advanced
    }

    /// Returns the offset at which truncation at `offset` actually cuts. Batches are never split, so the one containing `offset` is removed
    /// entirely. Returns `None` if that batch is only in a segment and must be looked up there.
    pub fn cut_at(&self, offset: Offset) -> Option<Offset> {
        if offset <= self.log_start {
            return Some(self.log_start);
        }
        // The batches of a compacted segment differ from those still in memory.
        if let Some(extent) = self.segments.at(offset)
            && (extent.revision > 0 || self.tail.start().is_none_or(|start| offset < start))
        {
            return (extent.base >= offset).then_some(offset);
        }
        let within_tail = self.tail.from(offset).next().map(|batch| batch.base_offset);
        let within_gathering = || {
            let holds = |batch: &&UnsubmittedBatch| batch.base_offset.plus(batch.header.offsets()) > offset;
            self.gathering.iter().find(holds).map(|batch| batch.base_offset)
        };
        Some(within_tail.or_else(within_gathering).unwrap_or(self.end).max(self.log_start))
    }

    /// Drops every record at or above `cut`, which must come from [`cut_at`](Self::cut_at) or be the start of a flushed batch. The
    /// truncation entry is at `log_position`. Returns the segments whose files are obsolete once that entry is durable.
    ///
    /// The high watermark is lowered with the end. On a single node only tests and operators truncate. In a cluster a follower does, above
    /// the committed offset.
    pub fn truncate(&mut self, cut: Offset, log_position: LogPosition) -> Vec<SegmentExtent> {
        self.needed.note(log_position);
        self.truncations += 1;
        if let Some(batch) = self.tail.from(cut).next()
            && batch.base_offset < cut
            && batch.next_offset > self.flushed_durably
        {
            // If a batch is cut at the log start, replay must still see its lower part, or that would appear to be missing.
            self.needed.note_batch(batch.log_position, batch.next_offset);
        }
        self.tail.truncate(cut);
        while self.gathering.back().is_some_and(|batch| batch.base_offset >= cut) {
            self.gathering.pop_back();
        }
        self.epochs.truncate(cut);
        self.end = cut;
        // The log start is above the cut only during replay, if it was not yet durable when the suffix was cut.
        self.log_start = self.log_start.min(cut);
        self.log_start_logged = self.log_start_logged.min(cut);
        self.high_watermark = self.high_watermark.min(cut);
        self.flushed_end = self.flushed_end.min(cut);
        self.flushed_durably = self.flushed_durably.min(cut);
        if self.tail.start().is_none() && self.gathering.is_empty() {
            // After a cut at the log start there may be no records below, not even in a segment.
            self.flushed_end = cut;
            self.flushed_durably = cut;
        }
        self.producers_flushed.truncate(cut);
        self.transactions.iter_mut().for_each(|transactions| transactions.truncate(cut));
        self.rebuild_producers();
        let mut obsolete = self.segments.truncate(cut);
        // A cut at the log start may have split a batch, leaving nothing of its segment.
        obsolete.extend(self.segments.drop_below(self.log_start));
        obsolete
    }

    /// Returns the log start that applies once all logged entries are durable.
    pub fn log_start_logged(&self) -> Offset {
        self.log_start.max(self.log_start_logged)
    }

    /// Records that an entry moving the log start to `offset` was written to the log.
    pub fn log_start_logging(&mut self, offset: Offset) {
        if offset > self.log_start_logged() {
            // The aborted transactions are forgotten with their records.
            self.deleted_blank = self.records_end_before(offset)..offset;
        }
        self.log_start_logged = self.log_start_logged.max(offset);
    }

    /// Drops the records below `offset`, which the entry at `log_position` has made the durable log start. Producer state is kept. Returns the
    /// segments whose files can be removed, and the dropped in-memory batches.
    pub fn move_log_start(
        &mut self,
        offset: Offset,
        log_position: LogPosition,
    ) -> (Vec<SegmentExtent>, Tail) {
        self.needed.note(log_position);
        self.note_log_start_epoch(offset.min(self.high_watermark));
        self.log_start = self.log_start.max(offset.min(self.high_watermark));
        self.forget_aborted(self.log_start);
        let batches = self.evict_below_log_start();
        let open = self.segments.open().map(|open| open.base);
        let gone = self.segments.drop_below(self.log_start);
        if gone.last().is_some_and(|last| Some(last.base) == open) {
            self.truncations += 1;
        }
        (gone, batches)
    }

    /// Removes and returns the in-memory batches below the log start.
    fn evict_below_log_start(&mut self) -> Tail {
        let mut gone = Tail::default();
        while let Some(batch) = self.tail.pop_below(self.log_start) {
            if batch.next_offset > self.flushed_durably {
                // Replay must still see this batch, or the following ones would appear to leave a gap.
                self.needed.note_batch(batch.log_position, batch.next_offset);
                self.flushed_durably = batch.next_offset;
            }
            if batch.next_offset > self.flushed_end {
                remember(&mut self.producers_flushed, &batch);
                self.flushed_end = batch.next_offset;
            }
            gone.push(batch);
        }
        gone
    }

    /// Returns the current contents of a `State` entry.
    pub fn state(&self) -> PartitionState {
        let settled = |&(_, start): &(LeaderEpoch, Offset)| {
            // The log may hold epochs that began after a damaged batch.
            if self.is_replicated() { start <= self.end } else { start < self.flushed_end }
        };
        PartitionState {
            log_start: self.log_start_logged(),
            flushed_end: self.flushed_end,
            end: self.end,
            segments: self.segments.extents().to_vec(),
            epochs: self.epochs.rows().iter().copied().filter(settled).collect(),
            producers: self.producers_flushed.snapshot(),
            is_read_only: self.damaged,
            compacted_upto: self.segments.compacted_upto(),
            replication: self.replication_state(),
            transactions: self.transactions.as_ref().map(|all| all.snapshot(self.flushed_end)),
        }
    }

    /// Records that batches were flushed to a segment, whose extent is now `grown`. The next state logs this.
    pub fn settled(&mut self, grown: SegmentExtent) {
        self.segments.settle(grown);
        let newly = self.tail.from(self.flushed_end).take_while(|batch| batch.next_offset <= grown.end);
        newly.for_each(|batch| remember(&mut self.producers_flushed, batch));
        self.flushed_end = self.flushed_end.max(grown.end);
    }

    /// Sets a segment's newest timestamp after all records in the extent `seen` were scanned.
    pub fn prove_newest_time(&mut self, seen: &SegmentExtent, newest: TimestampMs) {
        self.segments.prove_newest_time(seen, newest);
    }

    /// Replaces `sources` with the compacted segment. `upto`, if known, is the offset below which everything is now compacted. The next
    /// state logs this. Returns `false` and does nothing if the sources have changed in the meantime.
    pub fn compacted(
        &mut self,
        sources: &[SegmentExtent],
        compacted: SegmentExtent,
        upto: Option<Offset>,
    ) -> bool {
        let is_replaced = self.segments.replace(sources, compacted);
        if let Some(upto) = upto.filter(|_| is_replaced) {
            self.segments.note_compacted(upto);
        }
        is_replaced
    }

    /// Records that its [state](Self::state) was written to the log at `log_position`.
    pub fn state_logging(&mut self, log_position: LogPosition) {
        self.needed.logging(log_position, self.flushed_end);
        self.transactions.iter_mut().for_each(|transactions| transactions.settle(self.flushed_end));
    }

    /// Records that the state at `log_position` is durable. `truncations` is the value of [`truncations`](Self::truncations) when the state was
    /// written.
    pub fn state_logged(&mut self, log_position: LogPosition, flushed_end: Offset, truncations: u64) {
        self.needed.logged(log_position);
        // After a truncation, only the next state describes what is left.
        if truncations == self.truncations {
            self.flushed_durably = self.flushed_durably.max(flushed_end);
        }
    }

    /// Closes the last segment to further batches.
    pub fn close_segment(&mut self) {
        self.segments.close();
    }

    /// Records that the batch at `base_offset` was relogged.
    pub fn carried(&mut self, base_offset: Offset, carried: Carried) {
        self.tail.carry(base_offset, carried);
    }

    /// Evicts the batches that are durably flushed and are at or before `log_position` in the log.
    pub fn evict(&mut self, log_position: LogPosition) {
        self.tail.evict(log_position, self.flushed_durably);
    }

    /// Removes and returns the in-memory batches that are durably compacted in segments, where readers get them.
    pub fn evict_compacted(&mut self) -> Tail {
        self.evict_flushed_below(self.segments.compacted_upto())
    }

    /// Removes and returns the in-memory batches below `offset` that are durably flushed.
    pub(crate) fn evict_flushed_below(&mut self, offset: Offset) -> Tail {
        let upto = offset.min(self.flushed_durably);
        let mut gone = Tail::default();
        while let Some(batch) = self.tail.pop_below(upto) {
            gone.push(batch);
        }
        gone
    }

    /// Returns the location of the records from `offset` on.
    ///
    /// # Errors
    /// [`Reason::OffsetOutOfRange`] below the log start or above the high watermark.
    pub fn locate(&self, offset: Offset) -> Result<Located, Reason> {
        if offset < self.log_start || offset > self.high_watermark {
            return Err(Reason::OffsetOutOfRange);
        }
        let is_in_memory = self.tail.starts_at_or_before(offset) || self.in_memory_from() <= offset;
        if is_in_memory && offset >= self.flushed_end {
            return Ok(Located::Tail);
        }
        // Memory may still have records that a rewritten segment has dropped.
        let extent = self.segments.at(offset).filter(|extent| !is_in_memory || extent.revision > 0);
        Ok(extent.map_or(Located::Tail, |extent| Located::Segment(*extent)))
    }

    fn rebuild_producers(&mut self) {
        let mut rebuilt = self.producers_flushed.clone();
        for batch in self.tail.from(self.flushed_end) {
            remember(&mut rebuilt, batch);
        }
        for batch in &self.gathering {
            rebuilt.record(&batch.header, batch.base_offset);
        }
        self.producers = rebuilt;
    }
}

fn remember(table: &mut ProducerTable, batch: &TailBatch) {
    if let Ok(header) = BatchHeader::parse(&batch.bytes) {
        table.record(&header, batch.base_offset);
    }
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
