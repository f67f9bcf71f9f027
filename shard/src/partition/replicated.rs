//! What a partition has besides when it is one copy of several: votes, voters, and a durable end apart from what is committed.

use ringmain_wal::state::{PartitionState, ReplicationState, SegmentExtent, Vote, Voters};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use super::Partition;
use super::tail::{LogPlace, TailBatch};
use crate::replica::position::{LogShape, Position};

/// Parts of a state in the log, in bytes: what that of a replicated partition has besides; voters that an epoch names.
const STATE_REPLICATED_BYTES: usize = 40;
const STATE_VOTERS_BYTES: usize = 128;

/// The part of a partition that only a replicated one has.
#[derive(Clone, Debug, Default)]
pub(super) struct Replicated {
    vote: Vote,
    /// The epoch of the record before the log start.
    log_start_epoch: LeaderEpoch,
    /// Voters as epoch starts name them, where they are others than before; epochs rise.
    voters: Vec<(LeaderEpoch, Voters)>,
    /// Its log is durable up to here.
    durable: Position,
    /// Records below were committed, as far as the log says.
    committed_for_certain: Offset,
    /// Deletions below may be gone from its log, with what they deleted there.
    forgotten_upto: Offset,
    leadership: Leadership,
}

/// Whether a copy leads, as far as producers are concerned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Leadership {
    /// Another one does, or none.
    #[default]
    Elsewhere,
    /// It takes their records.
    Here,
    /// It takes none for now: another one is about to lead, or may do so already.
    Held,
}

impl Replicated {
    /// The start of `epoch` names these voters. There are many epochs and few changes, and every state holds what is kept.
    fn name_voters(&mut self, epoch: LeaderEpoch, voters: Voters) {
        if !voters.0.is_empty() && self.voters.last().is_none_or(|(_, last)| *last != voters) {
            self.voters.push((epoch, voters));
        }
    }
}

impl Partition {
    /// An empty copy of a replicated partition.
    pub fn new_replica(id: PartitionId) -> Self {
        let mut partition = Self::new(id, LeaderEpoch(0));
        partition.replication = Some(Box::default());
        partition
    }

    /// Whether it is one copy of several, whose majority decides what is committed.
    pub fn is_replicated(&self) -> bool {
        self.replication.is_some()
    }

    /// Whether it takes records from producers.
    pub fn is_leading(&self) -> bool {
        self.replication.as_ref().is_none_or(|replicated| replicated.leadership == Leadership::Here)
    }

    /// The same, or it takes none only because another copy is about to lead.
    pub fn is_led_here(&self) -> bool {
        self.replication.as_ref().is_none_or(|replicated| replicated.leadership != Leadership::Elsewhere)
    }

    /// Its epochs, start and end.
    pub fn shape(&self) -> LogShape<'_> {
        let epoch = self.replication.as_ref().map_or(LeaderEpoch(0), |replicated| replicated.log_start_epoch);
        let start = Position { epoch, offset: self.log_start };
        LogShape { epochs: self.epochs.rows(), start, end: self.end }
    }

    /// Its newest vote.
    pub fn vote(&self) -> Vote {
        self.replication.as_ref().map_or_else(Vote::default, |replicated| replicated.vote)
    }

    /// The voters that its log names last; none where it names none.
    pub fn voters(&self) -> Option<&Voters> {
        let named = &self.replication.as_ref()?.voters;
        named.iter().rev().map(|(_, voters)| voters).find(|voters| !voters.0.is_empty())
    }

    /// The voters that the start of `epoch` names; none where it keeps those before it.
    pub fn voters_of(&self, epoch: LeaderEpoch) -> Voters {
        let named = self.replication.iter().flat_map(|replicated| &replicated.voters);
        named.filter(|(of, _)| *of == epoch).map(|(_, voters)| voters.clone()).next().unwrap_or_default()
    }

    /// Its log is on stable storage up to here, or written where that is enough.
    pub fn durable(&self) -> Position {
        self.replication.as_ref().map_or_else(Position::default, |replicated| replicated.durable)
    }

    /// Of a replicated partition: records below were committed, as far as its own log says.
    pub fn committed_for_certain(&self) -> Option<Offset> {
        self.replication.as_ref().map(|replicated| replicated.committed_for_certain)
    }

    /// Of a replicated partition: compaction may have forgotten deletions below, here or in the log that this one was filled from.
    /// A copy that has what they deleted can only learn of them elsewhere.
    pub fn forgotten_upto(&self) -> Offset {
        self.replication.as_ref().map_or(Offset::ZERO, |replicated| replicated.forgotten_upto)
    }

    /// Deletions below are forgotten. The next state tells the log.
    pub(crate) fn note_forgotten(&mut self, upto: Offset) {
        if let Some(replicated) = &mut self.replication {
            replicated.forgotten_upto = replicated.forgotten_upto.max(upto);
        }
    }

    /// A partition that was on this node only gets further copies: what is stored of it counts as committed.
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
                // Nobody has noted it while there was only one copy.
                forgotten_upto: self.segments.compacted_upto(),
                leadership: Leadership::Elsewhere,
            }));
        }
    }

    /// The same while it serves: it counts as led here until it is elected.
    pub(crate) fn replicate_held(&mut self) {
        if self.replication.is_none() {
            self.replicate();
            self.replication.iter_mut().for_each(|replicated| replicated.leadership = Leadership::Held);
        }
    }

    /// The vote at `place` was put into the log.
    pub(crate) fn voted(&mut self, vote: Vote, place: LogPlace) {
        self.replicate();
        self.needed.note(place);
        if let Some(replicated) = &mut self.replication {
            replicated.vote = vote;
        }
    }

    /// The start of `epoch` was put into the log at `place`, behind all that is there. With `leads` this copy takes records.
    pub(crate) fn epoch_started(&mut self, epoch: LeaderEpoch, voters: Voters, leads: bool, place: LogPlace) {
        self.replicate();
        self.needed.note(place);
        self.epochs.begin(epoch, self.end);
        self.leader_epoch = epoch;
        if let Some(replicated) = &mut self.replication {
            replicated.name_voters(epoch, voters);
            replicated.leadership = if leads { Leadership::Here } else { Leadership::Elsewhere };
        }
    }

    /// It takes no more records from producers. Says whether it has led.
    pub(crate) fn step_down(&mut self) -> bool {
        let before = self.replication.as_mut().map(|replicated| core::mem::take(&mut replicated.leadership));
        before.is_some_and(|leadership| leadership != Leadership::Elsewhere)
    }

    /// It takes no records from producers for a while, though it leads; or does again.
    pub(crate) fn hold(&mut self, is_held: bool) {
        if let Some(replicated) = &mut self.replication
            && replicated.leadership != Leadership::Elsewhere
        {
            replicated.leadership = if is_held { Leadership::Held } else { Leadership::Here };
        }
    }

    /// Drops everything behind `position`, which its log has; the entry that says so stands at `place`. Gives the segments whose
    /// files are void once that entry is durable.
    pub(crate) fn cut(&mut self, position: Position, place: LogPlace) -> Vec<SegmentExtent> {
        let mut epochs = self.epochs.clone();
        epochs.cut(position.epoch);
        let void = self.truncate(position.offset, place);
        self.epochs = epochs;
        if let Some(replicated) = &mut self.replication {
            replicated.voters.retain(|&(epoch, _)| epoch <= position.epoch);
            replicated.durable = replicated.durable.min(position);
            replicated.committed_for_certain = replicated.committed_for_certain.min(position.offset);
        }
        void
    }

    /// Its log is durable up to this position, unless that was cut off meanwhile.
    pub(crate) fn handle_durable(&mut self, position: Position) {
        let is_there = self.shape().holds(position);
        if let Some(replicated) = self.replication.as_mut().filter(|_| is_there) {
            replicated.durable = replicated.durable.max(position);
        }
    }

    /// A majority has everything below `offset`: it is shown, as far as it is here. Says whether more is shown than before.
    pub(crate) fn commit(&mut self, offset: Offset) -> bool {
        let committed = offset.min(self.end);
        let has_moved = committed > self.high_watermark;
        self.high_watermark = self.high_watermark.max(committed);
        has_moved
    }

    /// Replay is over: until a leader says more, only that is shown of which the log says that it was committed.
    pub(crate) fn follow(&mut self) {
        if self.damaged {
            // The log may have lost where an epoch began, and not what was appended in it.
            for batch in self.tail.batches() {
                if let Ok(header) = BatchHeader::parse(&batch.bytes) {
                    self.epochs.correct(header.leader_epoch, batch.base_offset);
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

    /// Takes it for whole as it is: what the log has lost of it is given up, and its epochs end where its records do. Gives its state,
    /// which the log has to know before anything follows.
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

    /// Becomes what `state` says, which stands in the log at `place`. Gives what it was before.
    pub(crate) fn restarted(&mut self, state: PartitionState, place: LogPlace) -> Self {
        let mut anew = Self::new_replica(self.id);
        anew.truncations = self.truncations + 1;
        anew.replayed_state(state, place);
        anew.follow();
        anew.note_strays(self.segments.strays().to_vec());
        if let Some(replicated) = &mut anew.replication {
            replicated.durable = Position::default();
        }
        core::mem::replace(self, anew)
    }

    /// Where the batch begins that holds the log start, if that is in memory.
    pub fn first_batch_in_memory(&self) -> Option<Offset> {
        let batch = self.tail.from(self.log_start).next().map_or(self.log_start, |batch| batch.base_offset);
        (self.in_memory_from() <= self.log_start).then_some(batch)
    }

    /// What a copy that lacks the beginning of this one is to begin with at `offset`, where the batch begins that holds the log
    /// start.
    pub fn beginning(&self, offset: Offset) -> (Position, PartitionState) {
        let shape = self.shape();
        let epoch = self.epochs.at(Offset(offset.get() - 1)).unwrap_or(shape.start.epoch);
        let mut producers = self.producers_settled.clone();
        producers.truncate(offset);
        let upto = |&(of, start): &(LeaderEpoch, Offset)| of <= epoch && start <= offset;
        let voters = self.replication.iter().flat_map(|replicated| &replicated.voters);
        let state = PartitionState {
            log_start: offset,
            settled_end: offset,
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

    /// Batches that were written at or before `place` and are not committed: the log has to keep them, and further ahead if need
    /// be.
    pub(crate) fn uncommitted_since(&self, place: LogPlace) -> impl Iterator<Item = &TailBatch> {
        let from = self.high_watermark.max(self.settled_end);
        let batches = self.tail.from(from).filter(move |batch| batch.next_offset > from);
        batches.take_while(move |batch| self.is_replicated() && batch.place <= place)
    }

    /// What the state of a replicated partition takes in the log besides, at most, in bytes; 0 for any other.
    pub(super) fn replication_bytes_max(&self) -> usize {
        let bytes =
            |replicated: &Replicated| STATE_REPLICATED_BYTES + replicated.voters.len() * STATE_VOTERS_BYTES;
        self.replication.as_deref().map_or(0, bytes)
    }

    /// What the [state](Partition::state) says of a replicated partition.
    pub(super) fn replication_state(&self) -> Option<ReplicationState> {
        let replicated = self.replication.as_ref()?;
        Some(ReplicationState {
            vote: replicated.vote,
            log_start_epoch: replicated.log_start_epoch,
            high_watermark: self.high_watermark,
            voters: replicated.voters.clone(),
            forgotten_upto: replicated.forgotten_upto,
        })
    }

    /// The start of an epoch that the log holds.
    pub(crate) fn replayed_epoch_start(
        &mut self,
        epoch: LeaderEpoch,
        offset: Offset,
        voters: Voters,
        place: LogPlace,
    ) {
        self.replicate();
        self.needed.note(place);
        if self.epochs.last().is_none_or(|last| last < epoch) {
            self.epochs.begin(epoch, offset);
        }
        if let Some(replicated) = &mut self.replication
            && replicated.voters.last().is_none_or(|&(last, _)| last < epoch)
        {
            replicated.name_voters(epoch, voters);
        }
    }

    /// What a state in the log said of a replicated partition, which had these epochs then.
    pub(super) fn replayed_replication(
        &mut self,
        state: ReplicationState,
        epochs: impl IntoIterator<Item = (LeaderEpoch, Offset)>,
    ) {
        self.epochs = epochs.into_iter().collect();
        let mut replicated = Replicated {
            vote: state.vote,
            log_start_epoch: state.log_start_epoch,
            committed_for_certain: state.high_watermark,
            forgotten_upto: state.forgotten_upto,
            ..Replicated::default()
        };
        state.voters.into_iter().for_each(|(epoch, voters)| replicated.name_voters(epoch, voters));
        self.replication = Some(Box::new(replicated));
    }

    /// The log start moves to `offset`, which is the position of a batch or lies in one.
    pub(super) fn note_log_start_epoch(&mut self, offset: Offset) {
        let before = Offset(offset.get() - 1);
        if let (Some(replicated), Some(epoch)) = (&mut self.replication, self.epochs.at(before)) {
            replicated.log_start_epoch = replicated.log_start_epoch.max(epoch);
            // Every state in the log holds what is kept.
            self.epochs.forget_before(before);
        }
    }
}
