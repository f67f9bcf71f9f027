//! Tracks the entries and requests that wait for commit groups to become durable.

use std::collections::VecDeque;

use ringmain_wal::group::Sequence;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::Offset;

use crate::replica::position::Position;
use crate::time::Mono;

use super::{Slot, Ticket};

/// The commit groups that are not durable yet, oldest first, with the action that each entry triggers.
#[derive(Debug, Default)]
pub(super) struct Pending {
    groups: VecDeque<PendingGroup>,
    /// Number of entries per slot in these groups, so that a partition with none is removed without a search.
    left: Vec<u32>,
    /// Number of entries added since the last `handle_time`.
    untimed: usize,
    /// The last group whose batches that need no sync have been reported.
    stored: Sequence,
    /// The emptied entry list of a durable group, reused for the next group.
    spare: Vec<PendingEntry>,
}

/// A commit group that is being gathered, queued or written.
#[derive(Debug)]
pub(super) struct PendingGroup {
    pub(super) sequence: Sequence,
    /// When its write began.
    pub(super) started: Mono,
    /// The entries, in the order in which they were added.
    pub(super) entries: Vec<PendingEntry>,
    /// Batches that were resent while the original is in this group.
    pub(super) duplicates: Vec<PendingEntry>,
}

/// A log entry and the action that it triggers once it is durable.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingEntry {
    pub(super) slot: Slot,
    /// The entry was truncated before it became durable. It triggers nothing, and its bytes belong to no partition.
    pub(super) cut: bool,
    /// When the entry began to wait for its group's write.
    pub(super) since: Mono,
    pub(super) kind: PendingKind,
}

/// The kinds of entries, by what their durability triggers.
#[derive(Clone, Copy, Debug)]
pub(super) enum PendingKind {
    /// Records up to `next_offset` become durable. With `once_written`, they are visible and acknowledged as soon as they are written.
    Append { base_offset: Offset, next_offset: Offset, ticket: Option<Ticket>, once_written: bool },
    /// The partition is truncated at `end`.
    Truncate { end: Offset, ticket: Option<Ticket> },
    /// The records below `offset` may be deleted.
    LogStart { offset: Offset, ticket: Option<Ticket> },
    /// Everything below `flushed_end` is in segments, as of truncation count `truncations`.
    State { flushed_end: Offset, truncations: u64 },
    /// The batch at `base_offset` is relogged.
    Carried { base_offset: Offset },
    /// A leader epoch begins.
    EpochStart { position: Position },
}

/// A batch that needs no sync and has been written.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredBatch {
    pub(super) slot: Slot,
    pub(super) base_offset: Offset,
    pub(super) next_offset: Offset,
    pub(super) ticket: Option<Ticket>,
    /// Whether this entry stands for a resend of the batch.
    pub(super) duplicate: bool,
    /// When the write of its group began.
    pub(super) started: Mono,
}

impl PendingKind {
    fn ticket(&self) -> Option<Ticket> {
        match *self {
            Self::Append { ticket, .. } | Self::Truncate { ticket, .. } | Self::LogStart { ticket, .. } => {
                ticket
            }
            Self::State { .. } | Self::Carried { .. } | Self::EpochStart { .. } => None,
        }
    }

    fn take_ticket(&mut self) -> Option<Ticket> {
        match self {
            Self::Append { ticket, .. } | Self::Truncate { ticket, .. } | Self::LogStart { ticket, .. } => {
                ticket.take()
            }
            Self::State { .. } | Self::Carried { .. } | Self::EpochStart { .. } => None,
        }
    }
}

impl Pending {
    /// Adds an entry to group `sequence`, which is the newest or the one after.
    #[inline(always)]
    pub(super) fn push(&mut self, sequence: Sequence, slot: Slot, kind: PendingKind) {
        if self.left.len() <= slot.0 {
            self.left.resize(slot.0 + 1, 0);
        }
        self.left[slot.0] += 1;
        self.put(sequence, PendingEntry { slot, cut: false, since: Mono::default(), kind });
    }

    /// Adds an entry that triggers nothing to group `sequence`.
    pub(super) fn push_noop(&mut self, sequence: Sequence) {
        let slot = Slot(usize::MAX);
        let kind = PendingKind::Truncate { end: Offset::ZERO, ticket: None };
        self.put(sequence, PendingEntry { slot, cut: true, since: Mono::default(), kind });
    }

    /// Sets `now` as the queueing time of the entries added since the last call.
    #[inline]
    pub(super) fn handle_time(&mut self, now: Mono) {
        if self.untimed > 0 {
            self.set_queued_at(now);
        }
    }

    #[inline(always)]
    fn set_queued_at(&mut self, now: Mono) {
        let (mut left, mut groups) = (core::mem::take(&mut self.untimed), self.groups.len());
        while left > 0 && groups > 0 {
            groups -= 1;
            let entries = &mut self.groups[groups].entries;
            let timed = entries.len().saturating_sub(left);
            left -= entries.len() - timed;
            entries[timed..].iter_mut().for_each(|entry| entry.since = now);
        }
    }

    /// Records the start of the write of group `sequence`, and returns its entries in order. A group that only records the durable LSN has
    /// none.
    #[inline]
    pub(super) fn handle_started(&mut self, sequence: Sequence, now: Mono) -> &[PendingEntry] {
        let Some(group) = self.groups.iter_mut().rfind(|group| group.sequence == sequence) else {
            return &[];
        };
        group.started = now;
        &group.entries
    }

    /// Makes `ticket` wait for the group that holds the batch of `slot` at `base_offset`. Returns false if no group does.
    pub(super) fn wait_for(&mut self, slot: Slot, base_offset: Offset, ticket: Ticket) -> bool {
        let holds = |entry: &PendingEntry| {
            entry.slot == slot
                && !entry.cut
                && matches!(entry.kind, PendingKind::Append { base_offset: base, .. } if base == base_offset)
        };
        for group in &mut self.groups {
            if let Some(mut entry) = group.entries.iter().find(|entry| holds(entry)).copied() {
                if let PendingKind::Append { ticket: waiting, .. } = &mut entry.kind {
                    *waiting = Some(ticket);
                }
                group.duplicates.push(entry);
                return true;
            }
        }
        false
    }

    /// Returns the newest group that is not durable yet.
    pub(super) fn newest(&self) -> Option<Sequence> {
        self.groups.back().map(|group| group.sequence)
    }

    /// Returns the entries of group `sequence`.
    #[cfg(test)]
    pub(super) fn entries(&self, sequence: Sequence) -> &[PendingEntry] {
        self.groups.iter().find(|group| group.sequence == sequence).map_or(&[], |group| &group.entries)
    }

    /// Removes and returns the oldest group if the durable LSN `mark` covers it.
    #[inline]
    pub(super) fn pop_durable(&mut self, mark: Sequence) -> Option<PendingGroup> {
        if self.groups.front()?.sequence > mark {
            return None;
        }
        let group = self.groups.pop_front()?;
        for Slot(slot) in group.entries.iter().map(|entry| entry.slot) {
            // Entries added by `push_noop` are not counted.
            if let Some(left) = self.left.get_mut(slot) {
                *left -= 1;
            }
        }
        Some(group)
    }

    /// Recycles the memory of a durable group after its entries have been applied.
    #[inline]
    pub(super) fn give_back(&mut self, mut group: PendingGroup) {
        group.entries.clear();
        self.spare = group.entries;
    }

    /// Returns, in log order, the batches that need no sync and are in the newly written groups up to `stored`. Takes their tickets.
    pub(super) fn take_stored(&mut self, stored: Sequence) -> Vec<StoredBatch> {
        let from = self.groups.partition_point(|group| group.sequence <= self.stored);
        self.stored = stored;
        let mut taken = Vec::new();
        for group in self.groups.iter_mut().skip(from).take_while(|group| group.sequence <= stored) {
            let started = group.started;
            let entries = group.entries.iter_mut().map(|entry| (entry, false));
            let duplicates = group.duplicates.iter_mut().map(|entry| (entry, true));
            for (entry, duplicate) in entries.chain(duplicates).filter(|(entry, _)| !entry.cut) {
                if let PendingKind::Append { base_offset, next_offset, ticket, once_written: true } =
                    &mut entry.kind
                {
                    taken.push(StoredBatch {
                        slot: entry.slot,
                        base_offset: *base_offset,
                        next_offset: *next_offset,
                        ticket: ticket.take(),
                        duplicate,
                        started,
                    });
                }
            }
        }
        taken
    }

    /// Marks the entries of `slot` at or above `end` (all of them for `None`) as truncated, and returns their tickets.
    pub(super) fn cut(&mut self, slot: Slot, end: Option<Offset>) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        if self.left.get(slot.0).is_none_or(|&left| left == 0) {
            return tickets;
        }
        let beyond = |kind: &PendingKind| match (end, kind) {
            (None, _) => true,
            (Some(end), PendingKind::Append { base_offset, .. }) => *base_offset >= end,
            (Some(_), _) => false,
        };
        for group in &mut self.groups {
            for entry in &mut group.entries {
                if entry.slot == slot && !entry.cut && beyond(&entry.kind) {
                    entry.cut = true;
                    tickets.extend(entry.kind.ticket());
                }
            }
            group.duplicates.retain(|entry| {
                let cut = entry.slot == slot && beyond(&entry.kind);
                if cut {
                    tickets.extend(entry.kind.ticket());
                }
                !cut
            });
        }
        tickets
    }

    /// Takes the tickets of the requests that wait for batches of `slot`. The batches still become durable.
    pub(super) fn take_tickets(&mut self, slot: Slot) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        if self.left.get(slot.0).is_none_or(|&left| left == 0) {
            return tickets;
        }
        let mut take = |entry: &mut PendingEntry| {
            if let PendingKind::Append { ticket, .. } = &mut entry.kind
                && entry.slot == slot
            {
                tickets.extend(ticket.take());
            }
        };
        for group in &mut self.groups {
            group.entries.iter_mut().filter(|entry| !entry.cut).for_each(&mut take);
            group.duplicates.iter_mut().for_each(&mut take);
        }
        tickets
    }

    /// Takes the tickets of all waiting requests except those of slot `kept`. Their entries still become durable.
    pub(super) fn take_tickets_except(&mut self, kept: Option<Slot>) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        for group in &mut self.groups {
            let entries = group.entries.iter_mut().chain(&mut group.duplicates);
            for entry in entries.filter(|entry| !entry.cut && Some(entry.slot) != kept) {
                tickets.extend(entry.kind.take_ticket());
            }
        }
        tickets
    }

    /// Returns the partitions with entries that are not durable yet.
    pub(super) fn slots(&self) -> SortedSet<Slot> {
        let entries = self.groups.iter().flat_map(|group| &group.entries);
        entries.filter(|entry| !entry.cut).map(|entry| entry.slot).collect()
    }

    /// Removes and returns all waiting tickets.
    pub(super) fn drain_tickets(&mut self) -> Vec<Ticket> {
        self.left.clear();
        self.untimed = 0;
        let entries =
            self.groups.drain(..).flat_map(|group| group.entries.into_iter().chain(group.duplicates));
        entries.filter(|entry| !entry.cut).filter_map(|entry| entry.kind.ticket()).collect()
    }

    #[inline(always)]
    fn put(&mut self, sequence: Sequence, entry: PendingEntry) {
        self.group(sequence).entries.push(entry);
        self.untimed += 1;
    }

    #[inline(always)]
    fn group(&mut self, sequence: Sequence) -> &mut PendingGroup {
        let newest = self.groups.back().map(|group| group.sequence);
        if newest != Some(sequence) {
            assert!(newest.is_none_or(|newest| newest < sequence), "log groups are filled in order");
            self.groups.push_back(PendingGroup {
                sequence,
                started: Mono::default(),
                entries: core::mem::take(&mut self.spare),
                duplicates: Vec::new(),
            });
        }
        self.groups.back_mut().expect("a group was just put there")
    }
}
