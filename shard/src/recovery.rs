//! Rebuilds partitions from the entries of all logs, in (generation, sequence) order.
//!
//! Replay does not validate what the log holds. It only checks that each partition's records are contiguous. After corruption, that check
//! proves that the damaged range held nothing of a partition. A partition that cannot be proven contiguous is opened read-only, and its
//! later batches are [kept](crate::partition::gaps).
//!
//! If log files were recycled, batches may be missing that a later `State` entry covers. So entries after a gap are set aside until a
//! state, or batches relogged after one, bridge the gap.

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::group::{EntryHead, EntryKind, Generation, LogId, Sequence};
use ringmain_wal::replay::{Corruption, Lost};
use ringmain_wal::state::{PartitionState, Vote, Voters};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId};

use crate::partition::Partition;
use crate::partition::gaps::ReplayedBatch;
use crate::partition::tail::LogPosition;
use crate::replica::position::Position;

/// Rebuilds partitions. Used once, before a node serves; view: node.
#[derive(Debug, Default)]
pub struct Recovery {
    partitions: SortedMap<PartitionId, Partition>,
    /// Partitions that may have lost records to corruption. The next contiguous append clears the suspicion.
    suspects: SortedSet<PartitionId>,
    /// Suspects with a batch after the last lost commit group. They have a gap, but their end is known.
    appended_since_loss: SortedSet<PartitionId>,
    /// Partitions that no entry has named yet are also suspects if they existed in this generation.
    unseen_suspected_upto: Option<Generation>,
    /// The first lost commit group of the current log that may have held metadata entries, while that is unresolved.
    metadata_suspect_from: Option<Sequence>,
    /// The entries after each gap that a state has yet to bridge.
    gaps: SortedMap<PartitionId, Gap>,
    /// For each damaged partition, the end of all records seen in the log. A state that reaches this offset repairs the loss.
    damaged_upto: SortedMap<PartitionId, Offset>,
    /// Partitions whose last state records them as damaged, so their remaining contents are known exactly.
    known_damaged: SortedSet<PartitionId>,
    /// While replaying a log whose oldest files were recycled: the partitions that it has named so far.
    seen_since_recycle: Option<SortedSet<PartitionId>>,
}

/// A partition's log entries after a gap.
#[derive(Debug, Default)]
struct Gap {
    /// The batches that were not truncated, in offset order.
    behind: VecDeque<ReplayedBatch>,
    /// The partition's end offset.
    end: Offset,
    /// The log start, if an entry after the gap moved it.
    log_start: Option<(Offset, LogPosition)>,
}

/// Identifies the log in which corruption was found.
#[derive(Clone, Copy, Debug)]
pub struct CorruptedLog {
    /// Its generation.
    pub generation: Generation,
    /// The shard that wrote it.
    pub log: LogId,
}

/// The result of recovery.
#[derive(Debug)]
pub struct Recovered {
    /// Every partition that has an entry in a log. Damaged ones are marked.
    pub partitions: SortedMap<PartitionId, Partition>,
    /// A partition without entries may have lost all of them to corruption if it existed in this generation.
    pub unseen_suspected_upto: Option<Generation>,
}

impl Recovered {
    /// Removes and returns a partition, or returns an empty one if the logs hold nothing of it. `created` is the leader epoch in which it
    /// was created, which on a single node is the generation.
    pub fn take(&mut self, id: PartitionId, created: LeaderEpoch) -> Partition {
        self.partitions.remove(&id).unwrap_or_else(|| {
            let mut partition = Partition::new(id, LeaderEpoch(0));
            let suspected = self.unseen_suspected_upto.is_some_and(|Generation(upto)| {
                i64::from(created.get()) <= i64::from(upto) && id != PartitionId::METADATA
            });
            if suspected {
                partition.mark_damaged();
                partition.mark_end_unknown();
            }
            partition
        })
    }
}

impl Recovery {
    /// Starts replaying the next log. `is_recycled` means that its oldest files are gone. Such a log fully describes the partitions that it
    /// names, and supersedes the logs of earlier generations for them.
    pub fn begin_log(&mut self, is_recycled: bool) {
        self.suspect_metadata_if_lost();
        self.seen_since_recycle = is_recycled.then(SortedSet::new);
    }

    /// Applies the entry at `log_position`, with its bytes, if any, and their memory charge. Entries without a partition are ignored.
    pub fn apply(&mut self, log_position: LogPosition, head: &EntryHead, bytes: Bytes, charge: usize) {
        let id = head.partition;
        if id == PartitionId::METADATA {
            self.suspect_metadata_if_lost();
        }
        self.note_seen(id);
        match head.kind {
            EntryKind::Append => self.apply_append(log_position, head, bytes, charge),
            EntryKind::Carried => self.apply_relogged(log_position, head, bytes, charge),
            EntryKind::State
            | EntryKind::CompactedState
            | EntryKind::TransactionalState
            | EntryKind::LinkedState => {
                self.apply_state(log_position, head, &bytes);
            }
            EntryKind::Truncate => {
                self.truncate_gap(id, head.offset);
                // Truncate a damaged partition too, because its files may be gone.
                if let Some(partition) = self.partitions.get_mut(&id) {
                    partition.truncate(head.offset.min(partition.end()), log_position);
                }
                self.close_gap(id);
            }
            EntryKind::LogStart => {
                if let Some(gap) = self.gaps.get_mut(&id) {
                    let moved = gap.log_start.map_or(head.offset, |(before, _)| before.max(head.offset));
                    gap.log_start = Some((moved, log_position));
                } else if let Some(partition) = self.partitions.get_mut(&id) {
                    partition.replayed_log_start(head.offset, log_position);
                }
            }
            EntryKind::PartitionDrop => self.forget(id),
            EntryKind::TruncationPoint => {}
            EntryKind::Vote => {
                let candidate = u32::try_from(head.offset.get()).ok().map(NodeId);
                self.partition(id).replayed_vote(Vote { epoch: head.leader_epoch, candidate }, log_position);
            }
            EntryKind::EpochStart => match Voters::decode(&bytes) {
                Some(voters) => {
                    self.partition(id).replayed_epoch_start(
                        head.leader_epoch,
                        head.offset,
                        voters,
                        log_position,
                    );
                }
                None => self.damage(id, head.offset),
            },
            EntryKind::Restart => {
                let before = self.partitions.remove(&id);
                self.forget(id);
                self.apply_state(log_position, head, &bytes);
                if let Some(before) = &before {
                    self.restore_tail(id, before);
                }
            }
            EntryKind::Cut => {
                self.truncate_gap(id, head.offset);
                if let Some(partition) = self.partitions.get_mut(&id) {
                    let offset = head.offset.min(partition.end());
                    partition.cut(Position { epoch: head.leader_epoch, offset }, log_position);
                }
                self.close_gap(id);
            }
        }
    }

    /// Handles the current log's next commit group stating that no group from `since` up to it has a metadata entry.
    pub fn handle_no_metadata(&mut self, since: Sequence) {
        if self.metadata_suspect_from.is_some_and(|first| since <= first) {
            self.metadata_suspect_from = None;
        }
    }

    /// Marks the metadata as suspect if lost groups were not proven free of metadata entries. Even empty metadata may have lost its first
    /// change.
    fn suspect_metadata_if_lost(&mut self) {
        if self.metadata_suspect_from.take().is_some() {
            self.note_seen(PartitionId::METADATA);
            self.suspect(PartitionId::METADATA);
        }
    }

    /// Truncates the entries after a gap to `end`.
    fn truncate_gap(&mut self, id: PartitionId, end: Offset) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.truncate_unapplied(end);
        }
        if let Some(gap) = self.gaps.get_mut(&id) {
            gap.behind.retain(|batch| batch.next_offset() <= end);
            gap.end = gap.end.min(end);
            if let Some((log_start, _)) = &mut gap.log_start {
                // The log start must not discard records appended after the cut.
                *log_start = end.min(*log_start);
            }
        }
    }

    /// Handles corrupt durable commit groups that follow the entries applied so far.
    pub fn handle_log_corruption(&mut self, corruption: &Corruption, position: CorruptedLog) {
        match &corruption.lost {
            Lost::Entries(heads) => {
                for head in heads {
                    if self.note_seen(head.partition) {
                        // All of this log's earlier entries for the partition are lost, so later ones must cover them.
                        self.suspect(head.partition);
                    } else {
                        self.handle_lost_entry(head);
                    }
                }
            }
            Lost::Groups => {
                self.appended_since_loss.clear();
                self.suspects.extend(self.partitions.keys().filter(|id| **id != PartitionId::METADATA));
                self.unseen_suspected_upto = self.unseen_suspected_upto.max(Some(position.generation));
                if position.log == LogId::METADATA {
                    // If the oldest files are gone and the start of the remainder is also lost, any group may be the first lost one.
                    let is_beginning = self.seen_since_recycle.as_ref().is_some_and(SortedSet::is_empty);
                    let first = if is_beginning { Sequence::ZERO.next() } else { corruption.first };
                    self.metadata_suspect_from.get_or_insert(first);
                }
            }
        }
    }

    /// Handles a corrupt entry whose head is intact.
    fn handle_lost_entry(&mut self, head: &EntryHead) {
        let (id, end) = (head.partition, head.offset.plus(head.records));
        let partition = self.partition(id);
        if !head.kind.is_batch() || partition.is_replicated() {
            self.damage(id, end);
        } else if partition.is_damaged() {
            partition.unapplied().extend_to(end);
            self.damage(id, end);
        } else if partition.end() < end {
            // A segment or a later entry may have the batch too.
            let gap = self.gaps.entry(id).or_default();
            gap.end = gap.end.max(end);
        }
    }

    /// Completes recovery after all logs are replayed.
    pub fn finish(mut self) -> Recovered {
        self.suspect_metadata_if_lost();
        self.skip_replaced_metadata();
        for id in self.gaps.keys().copied().collect::<Vec<_>>() {
            self.damage(id, Offset::ZERO);
        }
        self.partitions.values_mut().for_each(Partition::end_at_log_start);
        for id in &self.suspects {
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.mark_damaged();
                if !self.appended_since_loss.contains(id) {
                    partition.mark_end_unknown();
                }
            }
        }
        Recovered { partitions: self.partitions, unseen_suspected_upto: self.unseen_suspected_upto }
    }

    /// Closes a gap in a single node's metadata if a snapshot has replaced the lost records.
    fn skip_replaced_metadata(&mut self) {
        let id = PartitionId::METADATA;
        if let (Some(gap), Some(partition)) = (self.gaps.get_mut(&id), self.partitions.get_mut(&id))
            && let Some((log_start, position)) = gap.log_start
            && log_start > partition.end()
            && !partition.is_replicated()
            && (!self.suspects.contains(&id) || self.appended_since_loss.contains(&id))
        {
            partition.skip_to(log_start, position);
            self.close_gap(id);
        }
    }

    fn apply_append(&mut self, log_position: LogPosition, head: &EntryHead, bytes: Bytes, charge: usize) {
        let id = head.partition;
        let next_offset = head.offset.plus(head.records);
        let Some(header) = header_of(head, &bytes) else {
            self.partition(id).unapplied().extend_to(next_offset);
            return self.damage(id, next_offset);
        };
        let batch = ReplayedBatch { header, head: *head, bytes, charge, log_position };
        let partition = self.partition(id);
        if partition.is_damaged() {
            partition.keep_unapplied(batch);
            self.appended_since_loss.insert(id);
            return self.damage(id, next_offset);
        }
        let is_contiguous = partition.end() == head.offset && !partition.is_epoch_stale(head.leader_epoch);
        if is_contiguous && !self.gaps.contains_key(&id) {
            batch.append_to(self.partition(id));
            // Votes and epoch starts take no offset, so for a replicated partition only a state proves that none was lost.
            if !self.partition(id).is_replicated() {
                self.suspects.remove(&id);
            }
        } else {
            let gap = self.gaps.entry(id).or_default();
            gap.end = next_offset;
            gap.behind.push_back(batch);
            self.appended_since_loss.insert(id);
        }
    }

    /// Applies a relogged batch. It is already known unless the files that first held it are gone.
    fn apply_relogged(&mut self, log_position: LogPosition, head: &EntryHead, bytes: Bytes, charge: usize) {
        let id = head.partition;
        let end = self.partition(id).end();
        if head.offset.plus(head.records) <= end {
            self.partition(id).replayed_relog(head.offset, bytes, charge, log_position);
        } else if head.offset == end
            && self.known_damaged.contains(&id)
            && let Some(header) = header_of(head, &bytes)
            && !self.partition(id).is_epoch_stale(head.leader_epoch)
        {
            // The batch existed when the damage was found, and no other replica may have it any more.
            let batch = ReplayedBatch { header, head: *head, bytes, charge, log_position };
            batch.append_to(self.partition(id));
        } else if head.offset == end
            && let Some(gap) = self.gaps.remove(&id)
        {
            self.apply_append(log_position, head, bytes, charge);
            self.gaps.insert(id, gap);
            self.close_gap(id);
        } else {
            self.apply_append(log_position, head, bytes, charge);
        }
    }

    fn apply_state(&mut self, log_position: LogPosition, head: &EntryHead, bytes: &[u8]) {
        let id = head.partition;
        let Ok(state) = PartitionState::decode(bytes) else {
            return self.damage(id, head.offset);
        };
        let (flushed_end, end) = (state.flushed_end, state.end);
        let is_known = self.known_damaged.contains(&id);
        if !is_known && self.damaged_upto.get(&id).is_some_and(|&upto| flushed_end < upto) {
            let partition = self.partition(id);
            if !partition.is_replicated() {
                partition.replayed_log_start(state.log_start, log_position);
            }
            if state.is_compacted() {
                // Compaction has replaced the known files, and only this state names the new ones.
                partition.replayed_state(state, log_position);
                partition.mark_damaged();
            }
            return;
        }
        let is_read_only = state.is_read_only;
        let partition = self.partition(id);
        partition.replayed_state(state, log_position);
        let is_replicated = partition.is_replicated();
        if partition.end() < end {
            // Batches that precede this state are missing. They may be relogged after it.
            let gap = self.gaps.entry(id).or_default();
            gap.end = gap.end.max(end);
        } else {
            self.suspects.remove(&id);
        }
        if is_replicated {
            self.suspects.remove(&id);
        }
        self.damaged_upto.remove(&id);
        self.close_gap(id);
        if is_read_only {
            self.damage(id, flushed_end);
            self.known_damaged.insert(id);
        }
    }

    /// Restores the tail of a partition that restarts from its remaining data. Its unflushed batches are relogged after the restart entry,
    /// but if a crash came first, they exist only at their original positions.
    fn restore_tail(&mut self, id: PartitionId, before: &Partition) {
        let (Some(gap), Some(partition)) = (self.gaps.get(&id), self.partitions.get_mut(&id)) else { return };
        for batch in before.tail().batches() {
            let follows = batch.base_offset == partition.end() && batch.next_offset <= gap.end;
            if follows && let Ok(header) = BatchHeader::parse(&batch.bytes) {
                let epoch = header.leader_epoch;
                partition.replayed(&header, epoch, batch.bytes.clone(), batch.charge, batch.log_position);
            }
        }
        self.close_gap(id);
    }

    /// Appends the batches after a partition's gap if the partition has reached them, and removes the gap once it is bridged.
    fn close_gap(&mut self, id: PartitionId) {
        let (Some(gap), Some(partition)) = (self.gaps.get_mut(&id), self.partitions.get_mut(&id)) else {
            return;
        };
        while let Some(batch) = gap.behind.front() {
            if batch.next_offset() > partition.end() {
                if batch.head.offset != partition.end() || partition.is_epoch_stale(batch.head.leader_epoch) {
                    return;
                }
                if let Some(batch) = gap.behind.pop_front() {
                    batch.append_to(partition);
                }
            } else {
                gap.behind.pop_front();
            }
        }
        if gap.end > partition.end() {
            return;
        }
        if let Some((offset, position)) = gap.log_start {
            partition.move_log_start(offset, position);
        }
        if !partition.is_replicated() {
            self.suspects.remove(&id);
        }
        self.gaps.remove(&id);
    }

    /// Notes that the log names a partition. On its first mention in a recycled log, discards its outdated state from earlier generations
    /// and returns `true`.
    fn note_seen(&mut self, id: PartitionId) -> bool {
        let is_first =
            self.seen_since_recycle.as_mut().is_some_and(|seen_since_recycle| seen_since_recycle.insert(id));
        if is_first {
            self.forget(id);
        }
        is_first
    }

    fn suspect(&mut self, id: PartitionId) {
        self.partition(id);
        self.suspects.insert(id);
        self.appended_since_loss.remove(&id);
    }

    fn forget(&mut self, id: PartitionId) {
        self.partitions.remove(&id);
        self.suspects.remove(&id);
        self.gaps.remove(&id);
        self.known_damaged.remove(&id);
        self.damaged_upto.remove(&id);
    }

    fn damage(&mut self, id: PartitionId, upto: Offset) {
        let gap = self.gaps.remove(&id).unwrap_or_default();
        let partition = self.partition(id);
        partition.mark_damaged();
        partition.unapplied().extend_to(gap.end);
        gap.behind.into_iter().for_each(|batch| partition.keep_unapplied(batch));
        if let Some((offset, position)) = gap.log_start {
            partition.replayed_log_start(offset, position);
        }
        self.known_damaged.remove(&id);
        let known = self.damaged_upto.entry(id).or_insert(upto);
        *known = upto.max(*known);
    }

    fn partition(&mut self, id: PartitionId) -> &mut Partition {
        self.partitions.entry(id).or_insert_with(|| {
            if self.unseen_suspected_upto.is_some() && id != PartitionId::METADATA {
                self.suspects.insert(id);
            }
            Partition::new(id, LeaderEpoch(0))
        })
    }
}

/// Returns the header of an entry's batch, if it is consistent with the entry.
fn header_of(head: &EntryHead, bytes: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse(bytes).ok().filter(|header| header.offsets() == head.records)
}

#[cfg(test)]
#[path = "recovery_tests.rs"]
mod tests;
