//! The in-memory state of one replica of a partition: its role, as distinct from what its log records.

use core::ops::RangeInclusive;

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset};
use ringmain_wire::peer::Peer;

use crate::time::Mono;

use super::in_sync::{LagTracker, PreviousIsr};
use super::leading::LeaderState;
use super::moves::VoterChangePolicy;
use super::position::Position;
use super::quorum::{Doubt, Votes};

/// One replica.
#[derive(Debug)]
pub(super) struct LocalReplica {
    pub(super) me: ReplicaId,
    /// The voters until the log names others.
    pub(super) initial: Voters,
    /// The desired replicas. Those that are not voters yet catch up as learners first.
    pub(super) wanted: Voters,
    pub(super) mandate: VoterChangePolicy,
    /// The last range of epochs in which this replica led, with no other leader in between.
    pub(super) led_epochs: Option<RangeInclusive<LeaderEpoch>>,
    /// The newest known epoch. The parts that must be durable are in the log: votes and epoch starts.
    pub(super) epoch: LeaderEpoch,
    pub(super) role: Role,
    /// The number of replicas that must have a record before waiting requests are acknowledged.
    pub(super) in_sync_min: usize,
    /// The in-sync replicas when this replica last stood for election.
    pub(super) previous_isr: PreviousIsr,
    /// The leader and epoch from which this replica receives every relevant tombstone. That leader removes none before this replica has it.
    pub(super) tombstone_source: Option<(NodeId, LeaderEpoch)>,
    /// Whether it was elected since other replicas were declared lost, so that its log names only surviving voters.
    pub(super) elected_since_loss: bool,
    /// If most voters are permanently lost and an operator has accepted that: all surviving replicas, which elect only unanimously.
    pub(super) heirs: Option<Voters>,
    /// The lowest epoch in which it may continue with them.
    pub(super) recovery_epoch_min: LeaderEpoch,
    /// The log end of another survivor that has more than this replica, as already reported to operators.
    pub(super) ahead: Position,
    /// The other replicas that are damaged, and when each last reported it.
    pub(super) damaged: SortedMap<ReplicaId, Mono>,
    /// The number of elections it has stood in since there was a leader.
    pub(super) elections_started: u32,
    /// The number of pre-votes it has started since there was a leader.
    pub(super) pre_votes_started: u32,
    /// Whether its log is from an earlier run, and it has neither followed a leader nor stood since.
    pub(super) has_restarted: bool,
    /// What it knows about votes in doubt since there was a leader.
    pub(super) doubt: Doubt,
    /// When it stands for election unless it hears from a leader first.
    pub(super) election_at: Option<Mono>,
    /// See [`table`](super::table).
    pub(super) is_idle: bool,
}

/// The role of a replica.
#[derive(Debug)]
pub(super) enum Role {
    /// The replica follows a leader, or waits for one.
    Follower(FollowerState),
    /// The replica is running a pre-vote.
    PreCandidate {
        /// The replicas that granted a pre-vote.
        pre_votes: Votes,
    },
    /// The replica is requesting votes.
    Candidate {
        /// The replicas that have voted for it.
        votes: Votes,
        /// The new voters, if the election is held to change them.
        voters: Option<Voters>,
        /// Where it cuts its log if it wins. See [`stand_after`](super::Replicas::stand_after).
        cut: Option<Position>,
    },
    /// The replica is the leader.
    Leader(LeaderState),
}

/// What a follower knows of its leader's log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FollowerState {
    pub(super) leader: Option<Peer>,
    /// The position up to which both logs are known to match.
    pub(super) proven: Position,
    /// The durable position last reported to the leader.
    pub(super) reported: Position,
    /// The leader's newest round.
    pub(super) round: u32,
    /// The commit offset that the leader last reported.
    pub(super) committed: Option<Offset>,
    /// When this replica last had everything committed. After an absence it must catch up once before it may lag.
    pub(super) pace: LagTracker,
}

impl LocalReplica {
    pub(super) fn new(me: ReplicaId, initial: Voters, epoch: LeaderEpoch) -> Self {
        Self {
            me,
            wanted: initial.clone(),
            mandate: VoterChangePolicy::default(),
            led_epochs: None,
            initial,
            epoch,
            role: Role::Follower(FollowerState::default()),
            in_sync_min: 1,
            previous_isr: PreviousIsr::default(),
            tombstone_source: None,
            elected_since_loss: false,
            heirs: None,
            recovery_epoch_min: LeaderEpoch(0),
            ahead: Position::default(),
            damaged: SortedMap::new(),
            elections_started: 0,
            pre_votes_started: 0,
            has_restarted: false,
            doubt: Doubt::None,
            election_at: None,
            is_idle: false,
        }
    }

    /// Records that this replica follows `leader` in `epoch`, whose log has no epoch between `before` and `epoch`. If the same node has led
    /// throughout, as after a voter change or a pause, the tombstone guarantee in `tombstone_source` carries over.
    pub(super) fn note_leader(&mut self, leader: NodeId, epoch: LeaderEpoch, before: LeaderEpoch) {
        if let Some((node, heard_in)) = &mut self.tombstone_source
            && *node == leader
            && *heard_in >= before
        {
            *heard_in = epoch;
        }
    }

    /// Returns whether this replica follows `leader` in `epoch`, and has not prepared to replace it since it last heard from it.
    #[inline(always)]
    pub(super) fn follows(&self, leader: Peer, epoch: LeaderEpoch) -> bool {
        let is_electing = self.election_at.is_some()
            || self.heirs.is_some()
            || self.elections_started > 0
            || self.pre_votes_started > 0;
        self.epoch == epoch && self.leader() == Some(leader) && !is_electing
    }

    /// Returns the leader that this replica follows.
    pub(super) fn leader(&self) -> Option<Peer> {
        match &self.role {
            Role::Follower(following) => following.leader,
            _ => None,
        }
    }
}
