//! Group commit: gathers the appends of all partitions of a shard into commit groups and advances the durable LSN.
//!
//! A group whose entries are all acknowledged once written (`flush.messages`, `flush.ms`) is written without a sync, and one later sync
//! makes many such groups durable. That sync also covers any later group that needs durability.
//!
//! With fewer than K groups in flight, the gathered group is written immediately. Otherwise appends accumulate until a write completes.
//! After the log has been idle for a while, a mark-only group, which has no entries, closes the gap between the durable LSN and the last
//! `durable_upto` on disk. Only groups with entries open such a gap, so an idle log writes exactly one mark-only group and then stays idle.

mod capacity;
mod config;
mod entry;
mod files;
mod gather;
mod window;
mod write;

use ringmain_wire::batch::HEADER_BYTES;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

pub use config::GroupCommitConfig;
pub use entry::{AppendOptions, FlushBound, PartitionChange, Refused};
pub use files::PrepareFile;
pub use write::{GroupWrite, PlacedEntry, SyncLog};

use crate::block::BLOCK_BYTES;
use crate::group::{EntryHead, EntryKind, FileTag, GroupHeader, LogId, Sequence, note};
use crate::state::{Voters, entry_kind_of};
use entry::bare_head;
use files::LogFiles;
use gather::{BufferedGroup, GroupBuffer};
use window::WriteWindow;
use write::Phase;

/// Plans the writes of one log. Owned by its shard; view: core.
#[derive(Debug)]
pub struct GroupCommit {
    config: GroupCommitConfig,
    phase: Phase,
    gather: GroupBuffer,
    window: WriteWindow,
    files: LogFiles,
    /// Header CRC of the last group handed out.
    previous_crc: u32,
    /// The newest `durable_upto` handed out.
    durable_lsn_written: Sequence,
    /// The last group handed out that has entries.
    entries_upto: Sequence,
    /// No group handed out from this one on has an entry of the metadata partition.
    no_metadata_since: Sequence,
    durable_lsn_reported: Sequence,
    stored_reported: Sequence,
    /// When the mark-only group is due, while the log is idle with an open gap.
    mark_due_ns: Option<u64>,
    /// An emptied list for the entries of the next write.
    spare_entries: Vec<PlacedEntry>,
}

impl GroupCommit {
    /// Creates a log without files. It requests the first through [`Self::poll_prepare`].
    ///
    /// # Panics
    /// Panics if the configuration is inconsistent.
    #[must_use]
    pub fn new(config: GroupCommitConfig) -> Self {
        config.assert_consistent();
        Self {
            phase: Phase::Open,
            gather: GroupBuffer::new(config.group_bytes_max, config.chunk_bytes),
            window: WriteWindow::new(config.groups_in_flight_max),
            files: LogFiles::new(config.first_file_bytes, config.file_bytes, config.log_bytes_max),
            previous_crc: 0,
            durable_lsn_written: Sequence::ZERO,
            entries_upto: Sequence::ZERO,
            no_metadata_since: Sequence::ZERO.next(),
            durable_lsn_reported: Sequence::ZERO,
            stored_reported: Sequence::ZERO,
            mark_due_ns: None,
            spare_entries: Vec::new(),
            config,
        }
    }

    /// Returns the durable LSN: every group up to it is durable.
    #[must_use]
    #[inline]
    pub fn mark(&self) -> Sequence {
        self.window.mark()
    }

    /// Returns the bytes that wait in memory for their write to begin. The owner stops reading from producers when there are too many.
    #[must_use]
    #[inline]
    pub fn buffered_bytes(&self) -> usize {
        self.gather.bytes()
    }

    /// Returns the gathered bytes plus those whose write is in flight.
    #[must_use]
    #[inline(always)]
    pub fn unwritten_bytes(&self) -> u64 {
        self.gather.bytes() as u64 + self.window.bytes()
    }

    /// Returns the oldest file that holds a group at or after `needed`, or the current file if none does. Once a [truncation
    /// point](Self::append_truncation_point) at that file is durable, all files before it may be deleted.
    #[must_use]
    pub fn first_file_from(&self, needed: Sequence) -> u32 {
        self.files.first_from(needed)
    }

    /// Whether a write has failed; see [`Self::handle_failed`].
    #[must_use]
    pub fn is_poisoned(&self) -> bool {
        self.phase == Phase::Poisoned
    }

    /// Whether, after [`Self::close`] or [`Self::abandon`], nothing is left to be written or waited for.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        if self.phase == Phase::Abandoned {
            return self.window.is_empty();
        }
        let last_group_done = self.phase == Phase::Closed || !self.files.has_capacity(BLOCK_BYTES);
        self.is_closing() && last_group_done && self.window.is_empty() && self.gather.front_bytes().is_none()
    }

    /// Appends a record batch and returns the group that will make it durable.
    ///
    /// The batch is copied, and the base offset and leader epoch are stamped into the copy. `batch` is not needed afterwards.
    ///
    /// # Errors
    /// Returns an error if the log is closed or poisoned, or the batch is too large.
    ///
    /// # Panics
    /// Panics if `batch` is shorter than a batch header or has no records. The owner must have checked this.
    pub fn append_batch(
        &mut self,
        partition: PartitionId,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
        records: u32,
        batch: &[u8],
    ) -> Result<Sequence, Refused> {
        let options = AppendOptions::default();
        self.append_batch_with(partition, leader_epoch, base_offset, records, batch, options)
    }

    /// As [`Self::append_batch`], with options.
    ///
    /// # Errors
    /// As [`Self::append_batch`].
    ///
    /// # Panics
    /// As [`Self::append_batch`].
    #[inline]
    pub fn append_batch_with(
        &mut self,
        partition: PartitionId,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
        records: u32,
        batch: &[u8],
        options: AppendOptions,
    ) -> Result<Sequence, Refused> {
        let head = bare_head(EntryKind::Append, partition, leader_epoch, base_offset);
        self.append_record_batch(EntryHead { records, ..head }, batch, options)
    }

    /// Relogs a batch from earlier in the log, under its original leader epoch. Returns the group that will make it durable.
    ///
    /// # Errors
    /// Returns an error if the log is closed or poisoned, or the batch is too large.
    ///
    /// # Panics
    /// As [`Self::append_batch`].
    pub fn append_relogged(
        &mut self,
        partition: PartitionId,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
        records: u32,
        batch: &[u8],
    ) -> Result<Sequence, Refused> {
        let head = bare_head(EntryKind::Carried, partition, leader_epoch, base_offset);
        self.append_record_batch(EntryHead { records, ..head }, batch, AppendOptions::default())
    }

    /// Appends an encoded [`PartitionState`](crate::state::PartitionState) and returns the group that will make it durable. The files that
    /// it names must already be synced, with their directory.
    ///
    /// # Errors
    /// Returns an error if the log is closed or poisoned, or the state is too large.
    ///
    /// # Panics
    /// Panics if `state` is empty.
    pub fn append_state(
        &mut self,
        partition: PartitionId,
        flushed_end: Offset,
        state: &[u8],
    ) -> Result<Sequence, Refused> {
        assert!(!state.is_empty(), "a state has bytes");
        self.append(bare_head(entry_kind_of(state), partition, LeaderEpoch(0), flushed_end), state)
    }

    /// Appends an encoded [`PartitionState`](crate::state::PartitionState) that supersedes all earlier entries of the partition. Returns
    /// the group that will make it durable.
    ///
    /// # Errors
    /// Returns an error if the log is closed or poisoned, or the state is too large.
    pub fn append_restart(
        &mut self,
        partition: PartitionId,
        flushed_end: Offset,
        state: &[u8],
    ) -> Result<Sequence, Refused> {
        self.append(bare_head(EntryKind::Restart, partition, LeaderEpoch(0), flushed_end), state)
    }

    /// Appends the start of a leader epoch at the partition's end, and returns the group that will make it durable.
    ///
    /// # Errors
    /// Returns an error if the log accepts no more entries.
    pub fn append_epoch_start(
        &mut self,
        partition: PartitionId,
        epoch: LeaderEpoch,
        offset: Offset,
        voters: &Voters,
    ) -> Result<Sequence, Refused> {
        self.append(bare_head(EntryKind::EpochStart, partition, epoch, offset), &voters.encode())
    }

    /// Appends a truncation point: files before number `first_file` are no longer needed. They may be deleted only once the returned group
    /// is durable.
    ///
    /// # Errors
    /// Returns an error if the log accepts no more entries.
    pub fn append_truncation_point(&mut self, first_file: u32) -> Result<Sequence, Refused> {
        let number = Offset(i64::from(first_file));
        self.append(
            bare_head(EntryKind::TruncationPoint, PartitionId::default(), LeaderEpoch(0), number),
            &[],
        )
    }

    /// Appends an entry without a payload and returns the group that will make it durable.
    ///
    /// # Errors
    /// Returns an error if the log accepts no more entries.
    pub fn append_entry(
        &mut self,
        partition: PartitionId,
        change: PartitionChange,
    ) -> Result<Sequence, Refused> {
        let (kind, leader_epoch, offset) = match change {
            PartitionChange::Truncate { offset, leader_epoch } => (EntryKind::Truncate, leader_epoch, offset),
            PartitionChange::LogStart { offset } => (EntryKind::LogStart, LeaderEpoch(0), offset),
            PartitionChange::PartitionDrop => (EntryKind::PartitionDrop, LeaderEpoch(0), Offset::ZERO),
            PartitionChange::Vote { epoch, candidate } => {
                let node = candidate.map_or(-1, |node| i64::from(node.get()));
                (EntryKind::Vote, epoch, Offset(node))
            }
            PartitionChange::Cut { offset, epoch } => (EntryKind::Cut, epoch, offset),
        };
        self.append(bare_head(kind, partition, leader_epoch, offset), &[])
    }

    /// Stops accepting entries. Waiting ones are still written, if necessary in files beyond the log's limit. A final group then records
    /// the clean shutdown.
    pub fn close(&mut self) {
        if self.phase == Phase::Open {
            self.phase = Phase::Closing;
            self.files.remove_limit();
        }
    }

    /// Stops accepting entries and drops those whose write has not begun. What is written is still made durable, but no clean shutdown is
    /// recorded.
    pub fn abandon(&mut self) {
        if self.phase != Phase::Poisoned {
            self.phase = Phase::Abandoned;
        }
    }

    /// Reports that a file requested by [`Self::poll_prepare`] is ready as [`PrepareFile`] describes, with its directory entry. Only the
    /// first file may be smaller than requested, if the disk lacked space.
    ///
    /// # Panics
    /// Panics if the file was not requested, is too small, or is not a whole number of blocks.
    pub fn file_ready(&mut self, number: u32, bytes: u64) {
        if number == 0 {
            self.config.first_file_bytes = self.config.first_file_bytes.min(bytes);
        }
        self.files.handle_ready(number, bytes);
    }

    /// Handles a completed group write, which is durable if [that was requested](GroupWrite::durable). Writes may complete in any order.
    ///
    /// # Panics
    /// Panics if that group is not in flight.
    #[inline]
    pub fn handle_written(&mut self, sequence: Sequence) {
        if self.phase != Phase::Poisoned {
            self.window.complete(sequence);
        }
    }

    /// Handles a failed group write. Nothing is retried, and nothing further becomes durable.
    ///
    /// # Panics
    /// Panics if that group is not in flight.
    pub fn handle_failed(&mut self, sequence: Sequence) {
        if self.phase != Phase::Poisoned {
            self.window.assert_in_flight(sequence);
            self.phase = Phase::Poisoned;
        }
    }

    /// Handles the completion of the in-flight sync.
    ///
    /// # Panics
    /// Panics if no sync is in flight.
    pub fn handle_synced(&mut self) {
        if self.phase != Phase::Poisoned {
            self.window.handle_synced();
        }
    }

    /// Handles the failure of the in-flight sync. It is not retried, because a retry may succeed without having written anything.
    ///
    /// # Panics
    /// Panics if no sync is in flight.
    pub fn handle_sync_failed(&mut self) {
        if self.phase != Phase::Poisoned {
            self.window.assert_syncing();
            self.phase = Phase::Poisoned;
        }
    }

    /// Records that the files before number `first_file` were deleted. Files that are already forgotten are ignored.
    ///
    /// # Panics
    /// Panics if the current file is among them, or one of them holds an in-flight group.
    pub fn forget_files_before(&mut self, first_file: u32) {
        assert!(
            self.window.is_durable_before_file(first_file),
            "a file was deleted before its groups were durable"
        );
        self.files.forget_before(first_file);
    }

    /// Leaves the rest of the current file unused, if the next one is ready. Returns whether that changed anything.
    pub fn leave_file(&mut self) -> bool {
        self.files.skip_to_next_file()
    }

    /// Sets whether a waiting group may get a file beyond [`GroupCommitConfig::log_bytes_max`]. Allow this while entries that release files
    /// are waiting and may not fit. Otherwise the group and those files would wait for each other.
    pub fn allow_exceeding_limit(&mut self, may_exceed: bool) {
        self.files.allow_exceeding_limit(may_exceed);
    }

    /// Returns the next file to prepare, each only once: first the initial file, then always one ahead, as long as the total stays within
    /// [`GroupCommitConfig::log_bytes_max`].
    pub fn poll_prepare(&mut self) -> Option<PrepareFile> {
        let waiting_bytes = self.gather.front_bytes();
        let is_needed = match self.phase {
            Phase::Open => true,
            Phase::Closing => waiting_bytes.is_some(),
            Phase::Closed | Phase::Abandoned | Phase::Poisoned => false,
        };
        if is_needed { self.files.poll_prepare(waiting_bytes.unwrap_or(0)) } else { None }
    }

    /// Returns the next write to start, if there is one and fewer than K are in flight. After every event, call this until it returns
    /// `None`.
    #[inline]
    pub fn poll_group(&mut self, now_ns: u64) -> Option<GroupWrite> {
        let is_idle = self.gather.is_empty()
            && (!self.window.is_empty()
                || self.phase == Phase::Open && self.mark_due_ns.is_some_and(|due_ns| now_ns < due_ns));
        if is_idle { None } else { self.next_group(now_ns) }
    }

    fn next_group(&mut self, now_ns: u64) -> Option<GroupWrite> {
        let mark_due_ns = self.mark_due_ns.take();
        if matches!(self.phase, Phase::Abandoned | Phase::Poisoned) || self.window.is_full() {
            return None;
        }
        let waiting_bytes = self.gather.front_bytes();
        if !self.files.has_capacity(waiting_bytes.unwrap_or(BLOCK_BYTES)) {
            return None;
        }
        match self.phase {
            _ if waiting_bytes.is_some() => {}
            Phase::Closing => self.phase = Phase::Closed,
            Phase::Open if self.has_unrecorded_durable_lsn() && self.can_afford_empty_group() => {
                let delay_ns = u64::try_from(self.config.durable_lsn_delay.as_nanos()).unwrap_or(u64::MAX);
                let due_ns = mark_due_ns.unwrap_or(now_ns.saturating_add(delay_ns));
                if now_ns < due_ns {
                    self.mark_due_ns = Some(due_ns);
                    return None;
                }
            }
            Phase::Open | Phase::Closed | Phase::Abandoned | Phase::Poisoned => return None,
        }
        Some(self.start(now_ns))
    }

    /// Takes back the list of a write's entries, so that the next write allocates none.
    #[inline(always)]
    pub fn recycle(&mut self, mut entries: Vec<PlacedEntry>) {
        entries.clear();
        self.spare_entries = entries;
    }

    /// Pre-faults the next group's first block, so that the next append is slightly faster. That must not delay the submission of a write.
    #[inline]
    pub fn prefault_next_block(&mut self) {
        if self.window.is_written() {
            self.gather.prefault_next_block();
        }
    }

    /// Returns whether nothing is waiting to be written and a full group might incur page faults.
    #[must_use]
    pub fn can_prefault_more(&self) -> bool {
        self.phase == Phase::Open && self.unwritten_bytes() == 0 && self.gather.needs_prefault()
    }

    /// Pre-faults a little of that memory, so that no append pays for all of it at once.
    pub fn prefault_more(&mut self) {
        self.gather.prefault_more();
    }

    /// Returns the next sync to start, if one is needed. Call this after every event, after [`Self::poll_group`].
    #[inline(always)]
    pub fn poll_sync(&mut self, now_ns: u64) -> Option<SyncLog> {
        if self.phase == Phase::Poisoned || !self.window.has_unsynced() {
            return None;
        }
        let is_last =
            self.phase == Phase::Abandoned || self.is_closing() && self.gather.front_bytes().is_none();
        self.window.poll_sync(now_ns, is_last && self.window.is_written())
    }

    /// Returns the last group whose entries may be acknowledged without a sync, if it is beyond the durable LSN and has advanced since the
    /// last call.
    #[inline]
    pub fn poll_stored(&mut self) -> Option<Sequence> {
        let stored = self.window.stored();
        if self.phase == Phase::Poisoned || stored <= self.stored_reported.max(self.window.mark()) {
            return None;
        }
        self.stored_reported = stored;
        Some(stored)
    }

    /// Returns the durable LSN if it has advanced since the last call. Everything waiting for a group up to it may proceed.
    #[inline]
    pub fn poll_durable(&mut self) -> Option<Sequence> {
        let mark = self.window.mark();
        if self.phase == Phase::Poisoned || mark == self.durable_lsn_reported {
            return None;
        }
        assert!(mark > self.durable_lsn_reported, "the mark moved back");
        self.durable_lsn_reported = mark;
        Some(mark)
    }

    /// Returns when [`Self::poll_group`] or [`Self::poll_sync`] next has work without an external event, in nanoseconds of the owner's
    /// clock. Call this after both have returned `None`.
    #[must_use]
    #[inline(always)]
    pub fn deadline_ns(&self) -> Option<u64> {
        let mark = self.mark_due_ns.filter(|_| self.phase == Phase::Open);
        let sync = self.window.sync_due_ns().filter(|_| self.phase != Phase::Poisoned);
        mark.zip(sync).map(|(mark, sync)| mark.min(sync)).or(mark).or(sync)
    }

    #[inline]
    fn append_record_batch(
        &mut self,
        head: EntryHead,
        batch: &[u8],
        options: AppendOptions,
    ) -> Result<Sequence, Refused> {
        assert!(batch.len() >= HEADER_BYTES && head.records > 0, "not a batch");
        self.append_stamped(head, batch, options)
    }

    fn append(&mut self, head: EntryHead, bytes: &[u8]) -> Result<Sequence, Refused> {
        self.append_stamped(head, bytes, AppendOptions::default())
    }

    fn append_stamped(
        &mut self,
        head: EntryHead,
        bytes: &[u8],
        options: AppendOptions,
    ) -> Result<Sequence, Refused> {
        match self.phase {
            Phase::Open => {}
            Phase::Closing | Phase::Closed | Phase::Abandoned => return Err(Refused::Closed),
            Phase::Poisoned => return Err(Refused::Poisoned),
        }
        let bytes_max = self.config.entry_bytes_max;
        if bytes.len() > bytes_max {
            return Err(Refused::TooLarge { bytes: bytes.len(), bytes_max });
        }
        self.mark_due_ns = None;
        self.gather.append(head, bytes, options);
        Ok(Sequence(self.window.next_sequence().0 + self.gather.closed_groups() as u64))
    }

    /// Assigns the first waiting group, or else an empty one, its position, writes its header and hands it out.
    #[inline]
    fn start(&mut self, now_ns: u64) -> GroupWrite {
        let BufferedGroup { mut bytes, heads, directory_position, directory_crc, durability } =
            self.gather.pop_front();
        let sequence = self.window.next_sequence();
        let length = bytes.len();
        let (file, position) = self.files.place(sequence, length);
        let durable = self.window.start((sequence, durability), (file, position, length as u64), now_ns);
        let header = GroupHeader {
            closed: self.phase == Phase::Closed,
            generation: self.config.generation,
            log: self.config.log,
            file: Some(FileTag::of(file)),
            sequence,
            durable_upto: self.window.mark(),
            previous_crc: self.previous_crc,
            length: u32::try_from(length).expect("groups are far below 4 GiB"),
            directory_position,
            directory_crc,
            entries: u32::try_from(heads.len()).expect("groups are far below 4 GiB"),
        };
        self.previous_crc = header.encode(self.config.salt, &mut bytes);
        if self.config.log == LogId::METADATA {
            note::write(&header, self.no_metadata_since, &mut bytes);
            if heads.iter().any(|head| head.partition == PartitionId::METADATA) {
                self.no_metadata_since = sequence.next();
            }
        }
        assert!(header.durable_upto >= self.durable_lsn_written, "the mark moved back");
        self.durable_lsn_written = header.durable_upto;
        if !heads.is_empty() {
            self.entries_upto = sequence;
        }
        let (bytes, mut entries) = (bytes.freeze(), core::mem::take(&mut self.spare_entries));
        entries.extend(heads.iter().map(|&head| PlacedEntry { head, bytes: bytes.slice(head.range()) }));
        self.gather.recycle_heads(heads);
        GroupWrite { sequence, file, position, durable, bytes, entries }
    }

    /// Returns whether there are durable entries that no header on disk records as durable.
    fn has_unrecorded_durable_lsn(&self) -> bool {
        self.durable_lsn_written < self.entries_upto && self.entries_upto <= self.window.mark()
    }

    /// Returns whether a block may be spent on a mark-only group. The space of the last files, and half of a first file if the disk has
    /// none for another, is reserved for entries that release files. A mark-only group after each of those would use it up.
    #[inline]
    fn can_afford_empty_group(&self) -> bool {
        self.files.spare_bytes() >= 2 * self.config.file_bytes
            && self.files.ready_bytes() >= self.config.first_file_bytes / 2
    }

    fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::Closing | Phase::Closed)
    }
}

#[cfg(test)]
mod tests;
