//! Backpressure: decides when records are refused because memory, the log or the disk is full.

use crate::reason::Reason;
use ringmain_wal::block::round_up;
use ringmain_wire::ids::PartitionId;

use super::{PartitionEntry, Slot, Store, StoreConfig, Ticket, resident};

/// Batches replicated from other leaders may exceed the memory limit by the limit divided by this.
const FOLLOWER_MEMORY_DIVISOR: usize = 8;
/// The budget for uncommitted bytes, divided by this, is reserved for partitions that have none yet.
const FIRST_BATCH_RESERVE_DIVISOR: usize = 4;
/// On a full disk, metadata changes leave the size of a first log file, divided by this, to the entries that free log files.
const DELETION_RESERVE_DIVISOR: u64 = 8;

impl StoreConfig {
    /// Returns the budget for uncommitted bytes, and the part of it that is reserved for first batches.
    fn uncommitted_budget(&self) -> (usize, usize) {
        let file_bytes = usize::try_from(self.commit.file_bytes).unwrap_or(usize::MAX);
        let bytes_max = file_bytes.min(self.tail_bytes_max / 2);
        (bytes_max, bytes_max / FIRST_BATCH_RESERVE_DIVISOR)
    }
}

impl Store {
    /// Returns whether the disk has no space for the next write. Records are refused until it has.
    pub fn is_disk_full(&self) -> bool {
        self.lacks_next_file() || self.flushing.is_disk_full()
    }

    /// Returns whether the disk has no space for the next log file, or the free space must last until something is deleted.
    pub(super) fn lacks_next_file(&self) -> bool {
        self.preparation.is_disk_full() || self.reserve.is_released()
    }

    /// Returns whether the disk has no space for new records, or even for those that the log has accepted.
    pub fn lacks_disk_space(&self) -> bool {
        self.is_disk_full() || self.is_log_stalled()
    }

    /// Returns whether a metadata change that frees nothing would neither hold up a deletion nor take the space that is left for it.
    pub fn has_space_beyond_reserve(&self) -> bool {
        !self.lacks_disk_space()
            || !self.is_log_stalled() && !self.reserve.is_released() && self.commit.fits_before_reserve(0)
    }

    /// Returns the bytes that must be written before a new batch.
    #[inline]
    pub fn unwritten_bytes(&self) -> u64 {
        self.commit.unwritten_bytes()
    }

    /// Returns the bytes of a partition that wait for a majority of its replicas.
    #[inline(always)]
    pub fn uncommitted_bytes(&self, id: PartitionId) -> u64 {
        let slot = (self.uncommitted_bytes > 0).then(|| self.slots.get(&id)).flatten();
        let resident = slot.and_then(|slot| self.partition_entries[slot.0].as_ref());
        resident.map_or(0, |resident| resident.uncommitted.bytes() as u64)
    }

    /// Returns the most batch bytes that can ever be accepted at once.
    pub fn capacity_bytes_max(&self) -> usize {
        self.config.gathered_bytes_max
    }

    /// Returns whether batches of `bytes` fit, or waiting would be pointless, as on a full disk, where they are refused immediately. Speeds
    /// up flushing if it has to free space. A caller that checks this before appending is throttled to the flush rate before memory or the
    /// log fills up, and so does not stall for a whole flush cycle.
    #[inline(always)]
    pub fn has_capacity_for(&mut self, bytes: usize) -> bool {
        if bytes > self.config.gathered_bytes_max {
            // Some of these batches will be refused however long they wait.
            return true;
        }
        match self.pressure(false, bytes) {
            None => {
                !self.commit.awaits_next_file(bytes)
                    && !self.flushing.falls_behind(self.counters.flushed_bytes, &self.config.settle)
            }
            Some(Reason::OverBudget) => {
                self.request_flush_for(false, bytes);
                false
            }
            Some(_) => true,
        }
    }

    /// Returns whether memory and the log have capacity for `bytes`, even if flushing to segments is behind.
    pub fn fits_now(&self, bytes: usize) -> bool {
        self.pressure(false, bytes).is_none() && !self.commit.awaits_next_file(bytes)
    }

    /// Prompts flushing to free space for a batch that did not fit.
    pub(super) fn request_flush_for(&mut self, is_metadata: bool, bytes: usize) {
        let gathered = self.commit.buffered_bytes() + bytes;
        let lacks_log_space = self.lacks_log_space(is_metadata, gathered);
        // Only the disk is behind. A flush cycle would free nothing and would copy data needlessly.
        let has_memory = bytes <= self.config.gathered_bytes_max
            && self.limited_tail_bytes() + gathered <= self.config.tail_bytes_max;
        let is_costly = self.sharing.is_bulk()
            || self.flushing.stranded.raises_limits()
            || self.commit.awaits_next_file(bytes);
        if is_costly && has_memory && !lacks_log_space || self.flushing.may_relog_stranded() {
            return;
        }
        self.flushing.note_refusal(lacks_log_space);
    }

    /// Memory held by batches that counts against the limit, in bytes.
    pub(super) fn limited_tail_bytes(&self) -> usize {
        self.tail_bytes.saturating_sub(self.flushing.stranded.memory_bytes)
    }

    /// Returns why a batch of `bytes` cannot be accepted now. Metadata changes are never refused for lack of memory, since deleting topics
    /// frees it. Nor are they refused if the log is full of data that cannot be flushed for lack of a majority or of disk space, since a
    /// metadata change may unblock that.
    pub(super) fn pressure(&self, is_metadata: bool, bytes: usize) -> Option<Reason> {
        let gathered = self.commit.buffered_bytes() + bytes;
        // The rest of the current file is reserved for deletions and for the entries that free log files.
        let fits_reserve = || {
            let kept_bytes = (self.config.commit.first_file_bytes / DELETION_RESERVE_DIVISOR) as usize;
            self.commit.ready_bytes() >= (round_up(gathered) + round_up(kept_bytes)) as u64
        };
        if self.lacks_next_file() && !(is_metadata && fits_reserve()) {
            return Some(Reason::DiskFull);
        }
        let held = self.limited_tail_bytes() + gathered;
        let memory_is_full = gathered > self.config.gathered_bytes_max || held > self.config.tail_bytes_max;
        // If flushing is blocked by a full disk, that is the real cause.
        let code = if self.flushing.is_disk_full() { Reason::DiskFull } else { Reason::OverBudget };
        let is_clogged = || {
            self.flushing.may_exceed_log()
                || self.flushing.is_disk_full() && self.fits_prepared_files(gathered)
        };
        let log_is_full = self.lacks_log_space(is_metadata, gathered) && !(is_metadata && is_clogged());
        (log_is_full || memory_is_full && !is_metadata).then_some(code)
    }

    /// Like `pressure`, for a batch replicated from another leader. Part of the memory and the log is reserved for such batches. Otherwise
    /// full leaders would refuse each other's batches forever, and nothing would be committed.
    ///
    /// A leader with more memory may have accepted a batch that never fits here. Since nothing can be replicated past it, it is accepted
    /// whenever memory is not scarce.
    #[inline(always)]
    pub(super) fn follower_pressure(&self, is_metadata: bool, bytes: usize) -> Option<Reason> {
        let awaits_file = !is_metadata && self.ready && self.commit.awaits_next_file(bytes);
        let code = self.pressure(is_metadata, bytes).or(awaits_file.then_some(Reason::OverBudget))?;
        let gathered = self.commit.buffered_bytes() + bytes;
        let held_max = self.config.tail_bytes_max / FOLLOWER_MEMORY_DIVISOR * (FOLLOWER_MEMORY_DIVISOR + 1);
        let memory_is_full = if bytes > self.config.gathered_bytes_max {
            self.is_memory_scarce()
        } else {
            gathered > self.config.gathered_bytes_max || self.limited_tail_bytes() + gathered > held_max
        };
        let is_over =
            awaits_file || self.lacks_next_file() || memory_is_full || self.lacks_log_space(true, gathered);
        is_over.then_some(code)
    }

    /// Returns whether there is capacity for a batch of `bytes` replicated from another leader.
    pub fn has_capacity_as_follower(&self, id: PartitionId, bytes: usize) -> bool {
        self.follower_pressure(id == PartitionId::METADATA, bytes).is_none()
    }

    /// Like `has_capacity_as_follower`, for a batch that is waiting. Speeds up flushing if it has to free space.
    pub fn request_capacity_as_follower(&mut self, id: PartitionId, bytes: usize) -> bool {
        let has_capacity = self.has_capacity_as_follower(id, bytes);
        if !has_capacity && !self.lacks_next_file() {
            self.request_flush_for(id == PartitionId::METADATA, bytes);
        }
        has_capacity
    }

    /// Returns whether a batch of `bytes` may join those that wait for a majority. A single batch always may, and so may metadata.
    ///
    /// A flush cycle relogs all uncommitted batches, so they must fit into one file, for which [space](Self::lacks_log_space) is always left.
    /// They use at most half of the memory; the rest is for committed batches and those replicated from other leaders. One partition may
    /// use half of what the others leave, and never the reserve for first batches. Very many partitions could fill that reserve too, so
    /// half of it is only for partitions whose replicas have responded since it came into use. Unresponsive replicas of some partitions
    /// thus do not stall the others.
    #[inline(always)]
    pub(super) fn may_wait_for_majority(&self, here: &PartitionEntry, bytes: usize) -> bool {
        let (bytes_max, kept_bytes) = self.config.uncommitted_budget();
        let is_responsive =
            self.congested_since.is_some_and(|since| here.uncommitted.has_responded_since(since));
        let first_max = if is_responsive { bytes_max } else { bytes_max - kept_bytes / 2 };
        let fits = self.uncommitted_bytes == 0 || self.uncommitted_bytes + bytes <= first_max;
        let others_bytes = self.uncommitted_bytes - here.uncommitted.bytes();
        let share_bytes = (bytes_max - kept_bytes).saturating_sub(others_bytes) / 2;
        here.partition.id() == PartitionId::METADATA
            || fits && here.uncommitted.has_capacity_for(bytes, share_bytes)
    }

    /// Updates `congested_since` after the number of uncommitted bytes has changed.
    pub(super) fn update_congested_since(&mut self) {
        let (bytes_max, kept_bytes) = self.config.uncommitted_budget();
        let is_crowded = self.uncommitted_bytes > bytes_max - kept_bytes;
        self.congested_since = is_crowded.then(|| self.congested_since.unwrap_or(self.counters.batches));
    }

    /// Stops tracking a partition's uncommitted batches, whose outcome this node will not learn. Returns the waiting tickets.
    pub(super) fn abandon_uncommitted(&mut self, slot: Slot) -> Vec<Ticket> {
        let uncommitted = &mut resident(&mut self.partition_entries, slot).uncommitted;
        self.uncommitted_bytes -= uncommitted.bytes();
        let waiting = uncommitted.take_all();
        self.update_congested_since();
        waiting
    }

    /// Returns whether the log is too full for `gathered` bytes. Its remainder is reserved for the entries that free log files, and part of
    /// that for metadata changes and batches replicated from other leaders. Every partition state counts twice, because the running flush
    /// cycle may not be a thorough one and may free little.
    #[inline]
    pub(super) fn lacks_log_space(&self, is_favoured: bool, gathered: usize) -> bool {
        let files_kept = if is_favoured { 1 } else { 2 };
        let kept_bytes = files_kept * self.config.commit.file_bytes + 2 * self.flushing.states_bytes();
        self.commit.spare_bytes() < gathered as u64 + kept_bytes
    }

    /// Returns whether `bytes` fit into the prepared files and leave space for the entries that free log files.
    pub(super) fn fits_prepared_files(&self, bytes: usize) -> bool {
        self.commit.ready_bytes() >= bytes as u64 + self.config.commit.first_file_bytes / 2
    }
}
