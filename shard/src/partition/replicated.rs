//! The additional state of a replicated partition: votes, voters, and a durable end that is separate from the committed offset.

use ringmain_wal::state::{PartitionState, ReplicationState, SegmentExtent, Vote, Voters};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId};

use super::Partition;
use super::tail::{LogPosition, TailBatch};
use crate::replica::position::{LogShape, Position};

/// Sizes in bytes of the parts of a logged state: the replication fields, and one epoch's voter set.
const STATE_REPLICATED_BYTES: usize = 40;
const STATE_VOTERS_BYTES: usize = 128;
/// Replaces the candidate in the logged votes of a replica that may acknowledge unsynced records. No node has this id, so earlier releases
/// read a vote that rules out any other in its epoch.
const UNSYNCED_MARK: Option<NodeId> = Some(NodeId(u32::MAX));

/// The part of a partition that only a replicated one has.
#[derive(Clone, Debug, Default)]
pub(super) struct Replicated {
    vote: Vote,
    /// The epoch of the record before the log start.
    log_start_epoch: LeaderEpoch,
    /// The voter sets from epoch starts that changed them, in ascending epoch order.
    voters: Vec<(LeaderEpoch, Voters)>,
    /// The position up to which this replica's log is durable.
    durable: Position,
    /// The offset below which records are committed according to the local log.
    committed_for_certain: Offset,
    /// The high watermark in the last state that was logged.
    commit_logged: Offset,
    /// Below this offset, tombstones and the records that they deleted may be missing from the log.
    forgotten_upto: Offset,
    leadership: Leadership,
    acknowledged: Acknowledged,
}

/// Whether the records that a replica has acknowledged survive a power failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Acknowledged {
    /// They precede the last logged vote, or were synced first.
    #[default]
    Synced,
    /// Some may be unsynced, which the log records.
    Unsynced,
    /// Some may have been unsynced when an earlier run ended, and are lost if the power failed.
    InDoubt,
}

/// Whether a replica is the leader, from the producers' point of view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Leadership {
    /// Another replica is the leader, or there is none.
    #[default]
    Elsewhere,
    /// This replica accepts records.
    Here,
    /// This replica temporarily accepts no records, because another is about to lead or may already do so.
    Held,
}

impl Replicated {
    /// Applies a vote that was read from the log.
    fn replayed_vote(&mut self, vote: Vote) {
        (self.vote, self.acknowledged) = if vote.candidate == UNSYNCED_MARK {
            (Vote { candidate: None, ..vote }, Acknowledged::InDoubt)
        } else {
            (vote, Acknowledged::Synced)
        };
    }

    /// Records the voters of `epoch` if they changed. Epochs are many and changes are few, and every logged state contains the list.
    fn record_voters(&mut self, epoch: LeaderEpoch, voters: Voters) {
        if !voters.0.is_empty() && self.voters.last().is_none_or(|(_, last)| *last != voters) {
            self.voters.push((epoch, voters));
        }
    }
}

impl Partition {
    /// Creates an empty replica of a replicated partition.
    pub fn new_replica(id: PartitionId) -> Self {
        let mut partition = Self::new(id, LeaderEpoch(0));
        partition.replication = Some(Box::default());
        partition
    }

    /// Returns whether this is one of several replicas, a majority of which decides what is committed.
    pub fn is_replicated(&self) -> bool {
        self.replication.is_some()
    }

    /// Returns whether this replica accepts records from producers.
    pub fn is_leading(&self) -> bool {
        self.replication.as_ref().is_none_or(|replicated| replicated.leadership == Leadership::Here)
    }

    /// Returns whether this replica accepts records, or is only paused because another replica is about to lead.
    pub fn is_led_here(&self) -> bool {
        self.replication.as_ref().is_none_or(|replicated| replicated.leadership != Leadership::Elsewhere)
    }

    /// Returns the log's epochs, start and end.
    #[inline]
    pub fn shape(&self) -> LogShape<'_> {
        let epoch = self.replication.as_ref().map_or(LeaderEpoch(0), |replicated| replicated.log_start_epoch);
        let start = Position { epoch, offset: self.log_start };
        LogShape { epochs: self.epochs.rows(), start, end: self.end }
    }

    /// Returns the most recent vote.
    pub fn vote(&self) -> Vote {
        self.replication.as_ref().map_or_else(Vote::default, |replicated| replicated.vote)
    }

    /// Returns whether this replica may have lost acknowledged records in a power failure, and has not caught up since.
    #[inline]
    pub fn is_in_doubt(&self) -> bool {
        self.acknowledged() == Some(Acknowledged::InDoubt)
    }

    /// For a replicated partition, returns whether its acknowledged records survive a power failure.
    #[inline]
    pub(crate) fn acknowledged(&self) -> Option<Acknowledged> {
        self.replication.as_ref().map(|replicated| replicated.acknowledged)
    }

    /// Sets what the next logged vote says about the acknowledged records.
    pub(crate) fn set_acknowledged(&mut self, acknowledged: Acknowledged) {
        self.replication.iter_mut().for_each(|replicated| replicated.acknowledged = acknowledged);
    }

    /// Returns `vote` as it is to be logged.
    pub(crate) fn logged_vote(&self, vote: Vote) -> Vote {
        match self.acknowledged() {
            None | Some(Acknowledged::Synced) => vote,
            Some(Acknowledged::Unsynced | Acknowledged::InDoubt) => Vote { candidate: UNSYNCED_MARK, ..vote },
        }
    }

    /// Returns the latest voter set in the log, if there is one.
    #[inline]
    pub fn voters(&self) -> Option<&Voters> {
        let named = &self.replication.as_ref()?.voters;
        named.iter().rev().map(|(_, voters)| voters).find(|voters| !voters.0.is_empty())
    }

    /// Returns the voters named by the start of `epoch`. The set is empty if that epoch keeps the previous voters.
    pub fn voters_of(&self, epoch: LeaderEpoch) -> Voters {
        let named = self.replication.iter().flat_map(|replicated| &replicated.voters);
        named.filter(|(of, _)| *of == epoch).map(|(_, voters)| voters.clone()).next().unwrap_or_default()
    }

    /// Returns the position up to which the log is on stable storage, or written if that is sufficient.
    #[inline(always)]
    pub fn durable(&self) -> Position {
        self.replication.as_ref().map_or_else(Position::default, |replicated| replicated.durable)
    }

    /// For a replicated partition, returns the offset below which records are committed according to the local log.
    pub fn committed_for_certain(&self) -> Option<Offset> {
        self.replication.as_ref().map(|replicated| replicated.committed_for_certain)
    }

    /// Returns whether an intact replica has records of which a restart would not know that they are committed.
    pub(crate) fn has_unlogged_commit(&self) -> bool {
        !self.damaged && self.replication.as_ref().is_some_and(|it| it.commit_logged < self.high_watermark)
    }

    /// Records that a state with the current high watermark was written to the log.
    pub(crate) fn note_commit_logged(&mut self) {
        self.replication.iter_mut().for_each(|replicated| replicated.commit_logged = self.high_watermark);
    }

    /// For a replicated partition, returns the offset below which compaction may have removed tombstones, here or in the log that this one
    /// was copied from. A replica that still has the deleted records must learn of the deletions elsewhere.
    #[inline(always)]
    pub fn forgotten_upto(&self) -> Offset {
        self.replication.as_ref().map_or(Offset::ZERO, |replicated| replicated.forgotten_upto)
    }

    /// Records that tombstones below `upto` were removed. The next state logs this.
    pub(crate) fn note_forgotten(&mut self, upto: Offset) {
        if let Some(replicated) = &mut self.replication {
            replicated.forgotten_upto = replicated.forgotten_upto.max(upto);
        }
    }

    /// Converts a single-node partition to a replicated one. Its stored records count as committed.
    pub fn replicate(&mut self) {
        if self.replication.is_none() {
            let last = self.epochs.last().unwrap_or_default();
            let before = |offset: Offset| self.epochs.at(Offset(offset.get() - 1)).unwrap_or_default();
            self.replication = Some(Box::new(Replicated {
                vote: Vote { epoch: last.max(self.leader_epoch), candidate: None },
                log_start_epoch: before(self.log_start),
                voters: Vec::new(),
                durable: Position { epoch: before(self.high_watermark), offset: self.high_watermark },
                committed_for_certain: self.high_watermark,
                commit_logged: Offset::ZERO,
                // This was not tracked while there was only one replica.
                forgotten_upto: self.segments.compacted_upto(),
                leadership: Leadership::Elsewhere,
                acknowledged: Acknowledged::Synced,
            }));
        }
    }

    /// Converts a partition to a replicated one while it is serving. It counts as led here until it is elected.
    pub(crate) fn replicate_paused(&mut self) {
        if self.replication.is_none() {
            self.replicate();
            self.replication.iter_mut().for_each(|replicated| replicated.leadership = Leadership::Held);
        }
    }

    /// Records that a vote was written to the log at `log_position`.
    pub(crate) fn voted(&mut self, vote: Vote, log_position: LogPosition) {
        self.replicate();
        self.needed.note(log_position);
        if let Some(replicated) = &mut self.replication {
            replicated.vote = vote;
        }
    }

    /// Applies a replayed vote.
    pub(crate) fn replayed_vote(&mut self, vote: Vote, log_position: LogPosition) {
        self.voted(vote, log_position);
        self.replication.iter_mut().for_each(|replicated| replicated.replayed_vote(vote));
    }

    /// Records that the start of `epoch` was written to the log at `log_position`, after all existing records. If `leads` is set, this replica
    /// accepts records.
    pub(crate) fn epoch_started(
        &mut self,
        epoch: LeaderEpoch,
        voters: Voters,
        leads: bool,
        log_position: LogPosition,
    ) {
        self.replicate();
        self.needed.note(log_position);
        self.epochs.begin(epoch, self.end);
        self.leader_epoch = epoch;
        if let Some(replicated) = &mut self.replication {
            replicated.record_voters(epoch, voters);
            replicated.leadership = if leads { Leadership::Here } else { Leadership::Elsewhere };
        }
    }

    /// Stops accepting records from producers. Returns whether this replica was the leader.
    pub(crate) fn step_down(&mut self) -> bool {
        let before = self.replication.as_mut().map(|replicated| core::mem::take(&mut replicated.leadership));
        before.is_some_and(|leadership| leadership != Leadership::Elsewhere)
    }

    /// Pauses or resumes accepting records on the leader.
    pub(crate) fn hold(&mut self, is_held: bool) {
        if let Some(replicated) = &mut self.replication
            && replicated.leadership != Leadership::Elsewhere
        {
            replicated.leadership = if is_held { Leadership::Held } else { Leadership::Here };
        }
    }

    /// Drops everything after `position`, which must be in the log. The cut entry is at `log_position`. Returns the segments whose files are
    /// obsolete once that entry is durable.
    pub(crate) fn cut(&mut self, position: Position, log_position: LogPosition) -> Vec<SegmentExtent> {
        let mut epochs = self.epochs.clone();
        epochs.cut(position.epoch);
        let obsolete = self.truncate(position.offset, log_position);
        self.epochs = epochs;
        if let Some(replicated) = &mut self.replication {
            replicated.voters.retain(|&(epoch, _)| epoch <= position.epoch);
            replicated.durable = replicated.durable.min(position);
            replicated.committed_for_certain = replicated.committed_for_certain.min(position.offset);
            replicated.commit_logged = replicated.commit_logged.min(position.offset);
        }
        obsolete
    }

    /// Records that the log is durable up to `position`, unless that has been truncated in the meantime.
    pub(crate) fn handle_durable(&mut self, position: Position) {
        let is_there = self.shape().holds(position);
        if let Some(replicated) = self.replication.as_mut().filter(|_| is_there) {
            replicated.durable = replicated.durable.max(position);
        }
    }

    /// Commits the local records below `offset`, which a majority has. Returns whether the high watermark advanced.
    pub(crate) fn commit(&mut self, offset: Offset) -> bool {
        let committed = offset.min(self.end);
        let has_moved = committed > self.high_watermark;
        self.high_watermark = self.high_watermark.max(committed);
        has_moved
    }

    /// Ends replay as a follower. Until a leader reports more, only the records that the log records as committed are visible.
    pub(crate) fn follow(&mut self) {
        if self.damaged {
            // The log may have lost the start of an epoch but not the batches appended in it.
            for batch in self.tail.batches() {
                if let Ok(header) = BatchHeader::parse(&batch.bytes) {
                    self.epochs.repair(header.leader_epoch, batch.base_offset);
                }
            }
        }
        let end = self.shape().end_position();
        self.segments.close();
        if let Some(replicated) = &mut self.replication {
            replicated.leadership = Leadership::Elsewhere;
            replicated.durable = end;
            self.high_watermark = replicated.committed_for_certain.clamp(self.log_start, self.end);
        }
    }

    /// Accepts a damaged partition as it is: lost data is abandoned, and its epochs end where its records do. Returns its state, which must
    /// be logged before anything else is appended.
    pub(crate) fn salvage(&mut self) -> PartitionState {
        let end = self.end;
        self.epochs = self.epochs.rows().iter().copied().filter(|&(_, start)| start <= end).collect();
        let last = self.epochs.last();
        if let Some(replicated) = &mut self.replication {
            replicated.voters.retain(|&(epoch, _)| Some(epoch) <= last);
        }
        self.damaged = false;
        self.state()
    }

    /// Resets the partition to `state`, which is in the log at `log_position`. Returns the previous partition.
    pub(crate) fn restarted(&mut self, state: PartitionState, log_position: LogPosition) -> Self {
        let mut fresh = Self::new_replica(self.id);
        fresh.truncations = self.truncations + 1;
        fresh.replayed_state(state, log_position);
        fresh.follow();
        fresh.note_strays(self.segments.strays().to_vec());
        if let Some(replicated) = &mut fresh.replication {
            replicated.durable = Position::default();
        }
        core::mem::replace(self, fresh)
    }

    /// Returns the base offset of the batch that contains the log start, if that is in memory.
    pub fn first_batch_in_memory(&self) -> Option<Offset> {
        let batch = self.tail.from(self.log_start).next().map_or(self.log_start, |batch| batch.base_offset);
        (self.in_memory_from() <= self.log_start).then_some(batch)
    }

    /// Returns the initial position and state for a replica that lacks the start of this log. `offset` is the base offset of the batch that
    /// contains the log start.
    pub fn beginning(&self, offset: Offset) -> (Position, PartitionState) {
        let shape = self.shape();
        let epoch = self.epochs.at(Offset(offset.get() - 1)).unwrap_or(shape.start.epoch);
        let mut producers = self.producers_flushed.clone();
        producers.truncate(offset);
        let upto = |&(of, start): &(LeaderEpoch, Offset)| of <= epoch && start <= offset;
        let voters = self.replication.iter().flat_map(|replicated| &replicated.voters);
        let state = PartitionState {
            log_start: offset,
            flushed_end: offset,
            end: offset,
            segments: Vec::new(),
            epochs: self.epochs.rows().iter().copied().filter(upto).collect(),
            producers: producers.snapshot(),
            is_read_only: false,
            compacted_upto: Offset::ZERO,
            replication: Some(ReplicationState {
                vote: Vote::default(),
                log_start_epoch: epoch,
                high_watermark: offset,
                voters: voters.filter(|(of, _)| *of <= epoch).cloned().collect(),
                forgotten_upto: self.forgotten_upto(),
            }),
            transactions: self.transactions.as_ref().map(|all| all.snapshot(offset)),
        };
        (Position { epoch, offset }, state)
    }

    /// Returns the uncommitted batches written at or before `log_position`. The log must keep them, by relogging them if necessary.
    pub(crate) fn uncommitted_since(&self, log_position: LogPosition) -> impl Iterator<Item = &TailBatch> {
        let from = self.high_watermark.max(self.flushed_end);
        let batches = self.tail.from(from).filter(move |batch| batch.next_offset > from);
        batches.take_while(move |batch| self.is_replicated() && batch.log_position <= log_position)
    }

    /// Returns the maximum size in bytes of the replication part of a logged state, or 0 if the partition is not replicated.
    pub(super) fn replication_bytes_max(&self) -> usize {
        let bytes =
            |replicated: &Replicated| STATE_REPLICATED_BYTES + replicated.voters.len() * STATE_VOTERS_BYTES;
        self.replication.as_deref().map_or(0, bytes)
    }

    /// Returns the replication part of the [state](Partition::state).
    pub(super) fn replication_state(&self) -> Option<ReplicationState> {
        let replicated = self.replication.as_ref()?;
        Some(ReplicationState {
            vote: self.logged_vote(replicated.vote),
            log_start_epoch: replicated.log_start_epoch,
            high_watermark: self.high_watermark,
            voters: replicated.voters.clone(),
            forgotten_upto: replicated.forgotten_upto,
        })
    }

    /// Applies a replayed epoch start.
    pub(crate) fn replayed_epoch_start(
        &mut self,
        epoch: LeaderEpoch,
        offset: Offset,
        voters: Voters,
        log_position: LogPosition,
    ) {
        self.replicate();
        self.needed.note(log_position);
        if self.epochs.last().is_none_or(|last| last < epoch) {
            self.epochs.begin(epoch, offset);
        }
        if let Some(replicated) = &mut self.replication
            && replicated.voters.last().is_none_or(|&(last, _)| last < epoch)
        {
            replicated.record_voters(epoch, voters);
        }
    }

    /// Applies the replication part of a replayed state, and the epochs that the partition had at that time.
    pub(super) fn replayed_replication(
        &mut self,
        state: ReplicationState,
        epochs: impl IntoIterator<Item = (LeaderEpoch, Offset)>,
    ) {
        self.epochs = epochs.into_iter().collect();
        let mut replicated = Replicated {
            log_start_epoch: state.log_start_epoch,
            committed_for_certain: state.high_watermark,
            commit_logged: state.high_watermark,
            forgotten_upto: state.forgotten_upto,
            ..Replicated::default()
        };
        replicated.replayed_vote(state.vote);
        state.voters.into_iter().for_each(|(epoch, voters)| replicated.record_voters(epoch, voters));
        self.replication = Some(Box::new(replicated));
    }

    /// Updates the epochs for a log start that moves to `offset`, which is at the start of a batch or inside one.
    pub(super) fn note_log_start_epoch(&mut self, offset: Offset) {
        let before = Offset(offset.get() - 1);
        if let (Some(replicated), Some(epoch)) = (&mut self.replication, self.epochs.at(before)) {
            replicated.log_start_epoch = replicated.log_start_epoch.max(epoch);
            // Drop old epochs, because every logged state contains the whole table.
            self.epochs.forget_before(before);
        }
    }
}
