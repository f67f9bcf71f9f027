//! When records are refused because memory, log or disk have no room for them.

use crate::reason::Reason;
use ringmain_wire::ids::PartitionId;

use super::{Resident, Slot, Store, Ticket, resident};

/// Copies of what other nodes lead may take one such part more memory than producers' batches.
const COPIES_OF_MEMORY: usize = 8;
/// One such part of the room for what waits for a majority is kept for partitions of which nothing waits yet.
const KEPT_FOR_FIRST: usize = 4;

impl Store {
    /// Whether the disk has no room for what is to be written next: records are refused until it has.
    pub fn is_disk_full(&self) -> bool {
        self.lacks_next_file() || self.settling.is_disk_full()
    }

    /// Whether the disk has no room for the next log file, or what there is must last until something is deleted.
    pub(super) fn lacks_next_file(&self) -> bool {
        self.preparation.is_disk_full() || self.kept_room.is_given_up()
    }

    /// Whether the disk has no room for records, or not even for what the log has taken.
    pub fn lacks_disk_room(&self) -> bool {
        self.is_disk_full() || self.is_log_held_up()
    }

    /// Bytes that a batch finds ahead of it on its way to the disk.
    pub fn unwritten_bytes(&self) -> u64 {
        self.commit.unwritten_bytes()
    }

    /// Bytes of a partition that wait for a majority of its copies.
    pub fn uncommitted_bytes(&self, id: PartitionId) -> u64 {
        let slot = (self.uncommitted_bytes > 0).then(|| self.slots.get(&id)).flatten();
        let resident = slot.and_then(|slot| self.residents[slot.0].as_ref());
        resident.map_or(0, |resident| resident.uncommitted.bytes() as u64)
    }

    /// The most that there ever is room for at once, in bytes of batches.
    pub fn room_bytes_max(&self) -> usize {
        self.config.gathered_bytes_max
    }

    /// Whether there is room for batches of `bytes`, or none to be waited for: on a full disk they are refused at once. If
    /// it is settling that has to make room, it hurries. Whoever asks before appending is held to the pace of settling
    /// before memory or log are full, and need not stand still until a whole window is over.
    pub fn has_room_for(&mut self, bytes: usize) -> bool {
        if bytes > self.config.gathered_bytes_max {
            // Some of its batches will be refused however long they wait.
            return true;
        }
        match self.pressure(false, bytes) {
            None => !self.settling.falls_behind(self.counters.settled_bytes, &self.config.settle),
            Some(Reason::OverBudget) => {
                self.hurry_for(false, bytes);
                false
            }
            Some(_) => true,
        }
    }

    /// Whether memory and log have room for `bytes`, even if flushing to segments is behind.
    pub fn fits_now(&self, bytes: usize) -> bool {
        self.pressure(false, bytes).is_none()
    }

    /// Lets settling make room for a batch that found none.
    pub(super) fn hurry_for(&mut self, is_metadata: bool, bytes: usize) {
        let gathered = self.commit.gathered_bytes() + bytes;
        let lacks_log = self.lacks_log(is_metadata, gathered);
        // Only the disk is behind: a window makes no room, and would copy what need not be.
        let has_memory = bytes <= self.config.gathered_bytes_max
            && self.limited_tail_bytes() + gathered <= self.config.tail_bytes_max;
        let is_costly = self.sharing.is_bulk() || self.settling.stranded.raises_limits();
        if is_costly && has_memory && !lacks_log || self.settling.may_relog_stranded() {
            return;
        }
        self.settling.note_refusal(lacks_log);
    }

    /// Memory held by batches that counts against the limit, in bytes.
    pub(super) fn limited_tail_bytes(&self) -> usize {
        self.tail_bytes.saturating_sub(self.settling.stranded.memory_bytes)
    }

    /// Why no batch of `bytes` can be taken now. Memory never refuses a change of metadata: deleting topics gives it back. Nor does a log
    /// that is full of what cannot be settled, for want of a majority or of room on the disk: it may be the metadata that lets that go.
    pub(super) fn pressure(&self, is_metadata: bool, bytes: usize) -> Option<Reason> {
        let gathered = self.commit.gathered_bytes() + bytes;
        // What is left of the file in use is for deletions, and for the entries that let files go.
        if self.lacks_next_file() && !(is_metadata && self.has_ready_room(gathered)) {
            return Some(Reason::DiskFull);
        }
        let held = self.limited_tail_bytes() + gathered;
        let memory_is_full = gathered > self.config.gathered_bytes_max || held > self.config.tail_bytes_max;
        // What settling would give back waits for room on the disk then.
        let code = if self.settling.is_disk_full() { Reason::DiskFull } else { Reason::OverBudget };
        let is_clogged = || {
            self.settling.may_exceed_log() || self.settling.is_disk_full() && self.has_ready_room(gathered)
        };
        let log_is_full = self.lacks_log(is_metadata, gathered) && !(is_metadata && is_clogged());
        (log_is_full || memory_is_full && !is_metadata).then_some(code)
    }

    /// The same for a copy of what another node leads. Part of memory and log is for copies alone: leaders that are full would
    /// refuse each other's for ever, and nothing would be committed.
    ///
    /// A leader with more memory may have taken a batch that never fits here. Nothing else can follow: it is taken while
    /// memory is not scarce.
    pub(super) fn pressure_on_copies(&self, is_metadata: bool, bytes: usize) -> Option<Reason> {
        let code = self.pressure(is_metadata, bytes)?;
        let gathered = self.commit.gathered_bytes() + bytes;
        let held_max = self.config.tail_bytes_max / COPIES_OF_MEMORY * (COPIES_OF_MEMORY + 1);
        let memory_is_full = if bytes > self.config.gathered_bytes_max {
            self.is_memory_scarce()
        } else {
            gathered > self.config.gathered_bytes_max || self.limited_tail_bytes() + gathered > held_max
        };
        let is_over = self.lacks_next_file() || memory_is_full || self.lacks_log(true, gathered);
        is_over.then_some(code)
    }

    /// Whether there is room for a batch of `bytes` that another node leads.
    pub fn has_room_for_copy(&self, id: PartitionId, bytes: usize) -> bool {
        self.pressure_on_copies(id == PartitionId::METADATA, bytes).is_none()
    }

    /// The same of a batch that waits for it: if it is settling that has to make room, it hurries.
    pub fn makes_room_for_copy(&mut self, id: PartitionId, bytes: usize) -> bool {
        let has_room = self.has_room_for_copy(id, bytes);
        if !has_room && !self.lacks_next_file() {
            self.hurry_for(id == PartitionId::METADATA, bytes);
        }
        has_room
    }

    /// Whether a batch of `bytes` may wait for a majority beside those that do. One may in any case, and so may metadata.
    ///
    /// A window puts all that waits into the log again, so it has to fit one file: [room for that](Self::lacks_log) is always left.
    /// It takes half of the memory at most; the rest is for what is committed, and for copies of what other nodes lead. One
    /// partition takes half of what the others leave, and never the part that is kept for first batches. Very many could fill that too,
    /// so half of it is only for those whose copies have answered since it was touched: where the copies of some do not, the others
    /// go on.
    pub(super) fn may_wait_for_majority(&self, here: &Resident, bytes: usize) -> bool {
        let (bytes_max, kept_bytes) = self.room_for_uncommitted();
        let answers = self.crowded_since.is_some_and(|since| here.uncommitted.has_answered_since(since));
        let first_max = if answers { bytes_max } else { bytes_max - kept_bytes / 2 };
        let fits = self.uncommitted_bytes == 0 || self.uncommitted_bytes + bytes <= first_max;
        let others_bytes = self.uncommitted_bytes - here.uncommitted.bytes();
        let share_bytes = (bytes_max - kept_bytes).saturating_sub(others_bytes) / 2;
        here.partition.id() == PartitionId::METADATA
            || fits && here.uncommitted.has_room_for(bytes, share_bytes)
    }

    /// Bytes that may wait for a majority, and how many of these are kept for first batches.
    fn room_for_uncommitted(&self) -> (usize, usize) {
        let file_bytes = usize::try_from(self.config.commit.file_bytes).unwrap_or(usize::MAX);
        let bytes_max = file_bytes.min(self.config.tail_bytes_max / 2);
        (bytes_max, bytes_max / KEPT_FOR_FIRST)
    }

    /// More waits for a majority than before, or less.
    pub(super) fn look_for_crowd(&mut self) {
        let (bytes_max, kept_bytes) = self.room_for_uncommitted();
        let is_crowded = self.uncommitted_bytes > bytes_max - kept_bytes;
        self.crowded_since = is_crowded.then(|| self.crowded_since.unwrap_or(self.counters.batches));
    }

    /// Nobody here will learn what becomes of the batches of this partition that wait for a majority. Gives who waits.
    pub(super) fn give_up_uncommitted(&mut self, slot: Slot) -> Vec<Ticket> {
        let uncommitted = &mut resident(&mut self.residents, slot).uncommitted;
        self.uncommitted_bytes -= uncommitted.bytes();
        let waiting = uncommitted.take_all();
        self.look_for_crowd();
        waiting
    }

    /// Whether the log is too full for `gathered` bytes. Its rest is for the entries that let files of it go; some of that,
    /// for changes of metadata and copies of what other nodes lead. Every state is among them twice: the window under way may be no
    /// thorough one, and frees little.
    pub(super) fn lacks_log(&self, is_favoured: bool, gathered: usize) -> bool {
        let files_kept = if is_favoured { 1 } else { 2 };
        let kept_bytes = files_kept * self.config.commit.file_bytes + 2 * self.settling.states_bytes();
        self.commit.spare_bytes() < gathered as u64 + kept_bytes
    }

    /// Whether as many bytes fit the files that are there, and leave room for the entries that let files go.
    pub(super) fn has_ready_room(&self, bytes: usize) -> bool {
        self.commit.ready_bytes() >= bytes as u64 + self.config.commit.first_file_bytes / 2
    }
}
