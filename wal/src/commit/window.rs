//! Tracks the commit groups being written, the durable LSN, and the position up to which groups count as stored.

use std::collections::VecDeque;

use super::entry::FlushBound;
use super::gather::GroupDurability;
use super::write::SyncLog;
use crate::block::is_whole_blocks;
use crate::group::Sequence;

/// Maximum number of groups waiting for a sync. At this limit no further group is handed out.
const UNSYNCED_MAX: usize = 1024;

/// A group that was handed out and whose write, or an earlier one, is in flight.
#[derive(Debug)]
struct InFlight {
    group: Unsynced,
    position: u64,
    length: u64,
    /// Whether its write alone makes it durable.
    durable: bool,
    written: bool,
}

/// A group that waits for a sync. It and all earlier groups are written.
#[derive(Clone, Copy, Debug)]
struct Unsynced {
    sequence: Sequence,
    file: u32,
    durability: GroupDurability,
    /// When it was handed out.
    started_ns: u64,
}

/// Up to K groups being written, which complete in any order, and the groups that wait for a sync.
///
/// A group that is written but waits for an earlier one still counts as in flight. Later groups could not be acknowledged sooner anyway,
/// and recovery finds the durable LSN in headers that are at most K groups old.
#[derive(Debug)]
pub(super) struct WriteWindow {
    groups_max: usize,
    groups: VecDeque<InFlight>,
    /// Their total length.
    bytes: u64,
    unsynced: VecDeque<Unsynced>,
    mark: Sequence,
    /// Everything up to here is written, and may be acknowledged.
    stored: Sequence,
    /// Number of records that are stored but not durable.
    stored_records: u64,
    /// The tightest bound of those records, or `None` if there are none.
    stored_bound: Option<FlushBound>,
    /// The earliest sync deadline of the unsynced groups.
    sync_due_ns: Option<u64>,
    syncing: Option<SyncLog>,
}

impl WriteWindow {
    pub(super) fn new(groups_max: usize) -> Self {
        Self {
            groups_max,
            groups: VecDeque::with_capacity(groups_max),
            bytes: 0,
            unsynced: VecDeque::new(),
            mark: Sequence::ZERO,
            stored: Sequence::ZERO,
            stored_records: 0,
            stored_bound: None,
            sync_due_ns: None,
            syncing: None,
        }
    }

    pub(super) fn mark(&self) -> Sequence {
        self.mark
    }

    /// Returns the last group that may be acknowledged without stable storage. It is never below the durable LSN.
    pub(super) fn stored(&self) -> Sequence {
        self.stored
    }

    /// Bytes of the groups that are being written.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_full(&self) -> bool {
        self.groups.len() == self.groups_max || self.unsynced.len() >= UNSYNCED_MAX
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.unsynced.is_empty()
    }

    /// Whether a written group waits for a sync.
    #[inline]
    pub(super) fn has_unsynced(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Whether all groups handed out are written.
    pub(super) fn is_written(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns whether all groups that are not yet durable are in file number `file` or later.
    pub(super) fn is_durable_before_file(&self, file: u32) -> bool {
        let in_flight = self.groups.iter().map(|group| &group.group);
        in_flight.chain(&self.unsynced).all(|group| group.file >= file)
    }

    /// The sequence of the next group to be handed out.
    #[inline]
    pub(super) fn next_sequence(&self) -> Sequence {
        let newest = self.groups.back().map(|group| &group.group).or(self.unsynced.back());
        newest.map_or(self.mark, |group| group.sequence).next()
    }

    /// Registers a group that is handed out for writing. Returns whether its write must make it durable, which is unnecessary if a sync
    /// follows anyway, for an earlier group or because this one does not need durability yet.
    #[inline(always)]
    pub(super) fn start(
        &mut self,
        (sequence, durability): (Sequence, GroupDurability),
        (file, position, length): (u32, u64, u64),
        started_ns: u64,
    ) -> bool {
        assert!(!self.is_full(), "more groups in flight than allowed");
        assert_eq!(sequence, self.next_sequence(), "the sequence has a gap");
        assert!(is_whole_blocks(position) && is_whole_blocks(length) && length > 0, "unaligned group");
        for other in &self.groups {
            let apart = position >= other.position + other.length || other.position >= position + length;
            assert!(
                file != other.group.file || apart,
                "groups {} and {sequence} overlap",
                other.group.sequence
            );
        }
        let depends_on_sync = !self.unsynced.is_empty() || self.groups.iter().any(|group| !group.durable);
        let durable = durability == GroupDurability::Synced && !depends_on_sync;
        let group = Unsynced { sequence, file, durability, started_ns };
        self.groups.push_back(InFlight { group, position, length, durable, written: false });
        self.bytes += length;
        durable
    }

    /// Records that a group is written, and advances the durable and stored positions over all contiguous written groups.
    #[inline(always)]
    pub(super) fn complete(&mut self, sequence: Sequence) {
        let group = self.find(sequence);
        assert!(!group.written, "group {sequence} completed twice");
        group.written = true;
        while let Some(done) = self.groups.pop_front_if(|group| group.written) {
            self.bytes -= done.length;
            if done.durable {
                assert!(self.unsynced.is_empty(), "group {} rests on a sync", done.group.sequence);
                self.advance_durable_lsn(done.group.sequence);
            } else {
                self.unsynced.push_back(done.group);
                self.store(done.group);
            }
        }
    }

    /// Returns the next sync to start, if one is awaited, due or `is_wanted`. Files are synced one at a time, oldest first.
    pub(super) fn poll_sync(&mut self, now_ns: u64, is_wanted: bool) -> Option<SyncLog> {
        let (first, last) = (self.unsynced.front()?, self.unsynced.back()?);
        let is_due = self.sync_due_ns.is_some_and(|due_ns| due_ns <= now_ns);
        let is_waited_for = self.stored < last.sequence || self.unsynced.len() >= UNSYNCED_MAX;
        if self.syncing.is_some() || !(is_wanted || is_due || is_waited_for) {
            return None;
        }
        let file = first.file;
        let behind = self.unsynced.partition_point(|group| group.file == file);
        let upto = self.unsynced[behind - 1].sequence;
        self.syncing = Some(SyncLog { file, upto });
        self.syncing
    }

    /// Handles the completed sync: the groups it covers are durable.
    pub(super) fn handle_synced(&mut self) {
        let SyncLog { upto, .. } = self.syncing.take().expect("no sync is under way");
        while self.unsynced.pop_front_if(|group| group.sequence <= upto).is_some() {}
        self.advance_durable_lsn(upto);
        (self.stored_records, self.stored_bound, self.sync_due_ns) = (0, None, None);
        for group in self.unsynced.clone() {
            self.store(group);
        }
    }

    /// Returns when a sync is due, unless one is in flight.
    #[inline]
    pub(super) fn sync_due_ns(&self) -> Option<u64> {
        self.sync_due_ns.filter(|_| self.syncing.is_none())
    }

    /// Asserts that a sync is in flight.
    pub(super) fn assert_syncing(&self) {
        assert!(self.syncing.is_some(), "no sync is under way");
    }

    /// Asserts that `sequence` is in flight.
    pub(super) fn assert_in_flight(&mut self, sequence: Sequence) {
        assert!(!self.find(sequence).written, "group {sequence} failed after it was written");
    }

    fn advance_durable_lsn(&mut self, mark: Sequence) {
        assert!(mark > self.mark, "the mark moved back");
        self.mark = mark;
        self.stored = self.stored.max(mark);
    }

    /// Counts a written group as stored if all earlier ones are, none of its entries needs a sync, and the bounds are kept.
    fn store(&mut self, group: Unsynced) {
        let GroupDurability::Written { records, bound } = group.durability else { return };
        let due_ns = group.started_ns.saturating_add(bound.within_ns);
        self.sync_due_ns = Some(self.sync_due_ns.map_or(due_ns, |other| other.min(due_ns)));
        let bound = self.stored_bound.map_or(bound, |other| other.min(bound));
        let records = self.stored_records + records;
        let follows = group.sequence <= self.stored || group.sequence == self.stored.next();
        if follows && (records < bound.records || group.sequence <= self.stored) {
            self.stored = self.stored.max(group.sequence);
            self.stored_records = records;
            self.stored_bound = Some(bound);
        }
    }

    fn find(&mut self, sequence: Sequence) -> &mut InFlight {
        let found = self.groups.iter_mut().find(|group| group.group.sequence == sequence);
        found.unwrap_or_else(|| panic!("group {sequence} is not in flight"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl WriteWindow {
        fn start_synced(&mut self, sequence: u64, position: u64, length: u64) {
            self.start((Sequence(sequence), GroupDurability::Synced), (0, position, length), 0);
        }

        fn start_written(&mut self, sequence: u64, file: u32, (records, within_ns): (u64, u64)) -> bool {
            let durability =
                GroupDurability::Written { records: 3, bound: FlushBound { records, within_ns } };
            self.start((Sequence(sequence), durability), (file, sequence * 4096, 4096), 100 * sequence)
        }
    }

    #[test]
    fn the_mark_moves_in_order_whatever_the_order_of_completion() {
        let mut window = WriteWindow::new(3);
        for sequence in 1..=3 {
            window.start_synced(sequence, sequence * 4096, 4096);
        }
        assert!(window.is_full());
        window.complete(Sequence(3));
        window.complete(Sequence(2));
        assert_eq!(window.mark(), Sequence::ZERO);
        assert!(window.is_full(), "what waits for an earlier group still counts");
        window.complete(Sequence(1));
        assert_eq!(window.mark(), Sequence(3));
        assert!(window.is_empty());
        assert_eq!(window.next_sequence(), Sequence(4));
    }

    #[test]
    #[should_panic(expected = "overlap")]
    fn two_groups_on_one_block_are_our_bug() {
        let mut window = WriteWindow::new(2);
        window.start_synced(1, 0, 8192);
        window.start_synced(2, 4096, 4096);
    }

    #[test]
    #[should_panic(expected = "completed twice")]
    fn a_group_completes_once() {
        let mut window = WriteWindow::new(2);
        window.start_synced(1, 0, 4096);
        window.start_synced(2, 4096, 4096);
        window.complete(Sequence(2));
        window.complete(Sequence(2));
    }

    fn marks(window: &WriteWindow) -> (u64, u64) {
        (window.stored().0, window.mark().0)
    }

    #[test]
    fn what_counts_once_written_is_stored_in_order_and_durable_with_a_sync() {
        let mut window = WriteWindow::new(3);
        for sequence in 1..=3 {
            assert!(!window.start_written(sequence, 0, (100, 1_000)));
        }
        window.complete(Sequence(2));
        assert_eq!(marks(&window), (0, 0));
        window.complete(Sequence(1));
        assert_eq!(marks(&window), (2, 0));
        assert!(!window.is_empty() && !window.is_full(), "what is written leaves room");
        assert_eq!((window.poll_sync(1_099, false), window.sync_due_ns()), (None, Some(1_100)));
        assert_eq!(window.poll_sync(1_100, false), Some(SyncLog { file: 0, upto: Sequence(2) }));
        assert_eq!((window.poll_sync(9_999, true), window.sync_due_ns()), (None, None), "one at a time");
        window.complete(Sequence(3));
        assert_eq!(marks(&window), (3, 0));
        window.handle_synced();
        assert_eq!(marks(&window), (3, 2));
        assert_eq!(window.sync_due_ns(), Some(1_300), "it was written after the sync began");
        assert_eq!(window.poll_sync(0, true), Some(SyncLog { file: 0, upto: Sequence(3) }));
        window.handle_synced();
        assert!(window.is_empty() && marks(&window) == (3, 3));
        assert_eq!((window.poll_sync(9_999, true), window.next_sequence()), (None, Sequence(4)));
    }

    #[test]
    fn what_waits_for_stable_storage_behind_it_waits_for_a_sync() {
        let mut window = WriteWindow::new(3);
        assert!(window.start((Sequence(1), GroupDurability::Synced), (0, 0, 4096), 0));
        window.start_written(2, 0, (100, 1_000));
        let durable = window.start((Sequence(3), GroupDurability::Synced), (0, 3 * 4096, 4096), 0);
        assert!(!durable, "the sync makes it durable too");
        window.complete(Sequence(3));
        window.complete(Sequence(2));
        assert_eq!(marks(&window), (0, 0));
        window.complete(Sequence(1));
        assert_eq!(marks(&window), (2, 1));
        assert_eq!(window.poll_sync(0, false), Some(SyncLog { file: 0, upto: Sequence(3) }));
        window.start_written(4, 0, (100, 1_000));
        window.complete(Sequence(4));
        assert_eq!(marks(&window), (2, 1), "nothing is stored before what is waited for");
        window.handle_synced();
        assert_eq!(marks(&window), (4, 3));
    }

    #[test]
    fn no_more_records_are_stored_than_a_loss_of_power_may_take() {
        let mut window = WriteWindow::new(3);
        for sequence in 1..=3 {
            window.start_written(sequence, 0, (if sequence == 2 { 7 } else { 100 }, 1_000));
            window.complete(Sequence(sequence));
        }
        assert_eq!(marks(&window), (2, 0), "nine are not fewer than seven");
        assert_eq!(window.poll_sync(0, false), Some(SyncLog { file: 0, upto: Sequence(3) }));
        window.start_written(4, 0, (3, 1_000));
        window.complete(Sequence(4));
        window.handle_synced();
        assert_eq!(marks(&window), (3, 3), "three are not fewer than three");
        assert_eq!(window.poll_sync(0, false), Some(SyncLog { file: 0, upto: Sequence(4) }));
    }

    #[test]
    fn files_are_synced_one_after_the_other() {
        let mut window = WriteWindow::new(4);
        for (sequence, file) in [(1, 0), (2, 0), (3, 1)] {
            window.start_written(sequence, file, (100, 1_000));
            window.complete(Sequence(sequence));
        }
        assert!(window.is_durable_before_file(0) && !window.is_durable_before_file(1));
        assert_eq!(window.poll_sync(0, true), Some(SyncLog { file: 0, upto: Sequence(2) }));
        window.handle_synced();
        assert!(window.is_durable_before_file(1));
        assert_eq!(marks(&window), (3, 2));
        assert_eq!(window.poll_sync(0, true), Some(SyncLog { file: 1, upto: Sequence(3) }));
    }

    #[test]
    fn so_many_wait_for_a_sync_at_most() {
        let mut window = WriteWindow::new(4);
        for sequence in 1..=UNSYNCED_MAX as u64 {
            assert_eq!((window.is_full(), window.poll_sync(0, false)), (false, None));
            window.start_written(sequence, 0, (u64::MAX, u64::MAX));
            window.complete(Sequence(sequence));
        }
        assert!(window.is_full() && window.poll_sync(0, false).is_some());
        window.handle_synced();
        assert!(window.is_empty() && !window.is_full());
    }
}
