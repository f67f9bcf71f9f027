//! One copy of a partition: the role that it has, apart from what its log says.

use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset};
use ringmain_wire::peer::Peer;

use crate::time::Mono;

use super::in_sync::{InSyncBefore, Pace};
use super::leading::Leading;
use super::moves::Mandate;
use super::position::Position;

/// One copy.
#[derive(Debug)]
pub(super) struct Copy {
    pub(super) me: ReplicaId,
    /// Who votes until the log names others.
    pub(super) initial: Voters,
    /// Who is to have a copy. Those who do not vote yet learn first.
    pub(super) wanted: Voters,
    pub(super) mandate: Mandate,
    /// The epochs in which it has led last, with no other leader in between.
    pub(super) reign: Option<RangeInclusive<LeaderEpoch>>,
    /// The newest epoch that it knows. What must not be forgotten of it stands in the log: votes, and starts of epochs.
    pub(super) epoch: LeaderEpoch,
    pub(super) role: Role,
    /// So many copies have to have records before whoever waits for them is told.
    pub(super) in_sync_min: usize,
    /// Who was in sync when it last stood.
    pub(super) in_sync_before: InSyncBefore,
    /// It hears of every deletion that concerns it from this node, which leads in this epoch: that one forgets none before this copy
    /// has it.
    pub(super) heard_from: Option<(NodeId, LeaderEpoch)>,
    /// It was elected since others were given up: its log names only voters that are there.
    pub(super) has_gone_on: bool,
    /// Most voters are lost for good, and people accept that: these are all copies that are left, and elect only together.
    pub(super) heirs: Option<Voters>,
    /// Where the log of another heir ends that has more than this copy; people were told of it.
    pub(super) ahead: Position,
    /// Other copies that are damaged, and when each last said so.
    pub(super) damaged: BTreeMap<ReplicaId, Mono>,
    /// How often it has stood since there was a leader.
    pub(super) tries: u32,
    /// How often it has asked whether it would be voted for since then.
    pub(super) canvassed: u32,
    /// When it stands, if no leader is heard before.
    pub(super) stands_at: Option<Mono>,
}

/// What a copy does.
#[derive(Debug)]
pub(super) enum Role {
    /// It follows a leader, or waits for one.
    Follower(Following),
    /// It asks whether it would be voted for.
    Canvassing {
        /// Who would.
        willing: BTreeSet<ReplicaId>,
    },
    /// It asks for votes.
    Candidate {
        /// Who has voted for it.
        votes: BTreeSet<ReplicaId>,
        /// Who is to vote from then on, where that is why it stands.
        voters: Option<Voters>,
    },
    /// It leads.
    Leader(Leading),
}

/// What a follower knows of its leader's log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Following {
    pub(super) leader: Option<Peer>,
    /// Both logs are equal up to here.
    pub(super) proven: Position,
    /// The leader was told that it is durable up to here.
    pub(super) told: Position,
    /// The leader's newest round.
    pub(super) round: u32,
    /// What it last said to be committed.
    pub(super) committed: Option<Offset>,
    /// When this copy had all of that. Whoever was away has to come to it once before it may lag.
    pub(super) pace: Pace,
}

impl Copy {
    pub(super) fn new(me: ReplicaId, initial: Voters, epoch: LeaderEpoch) -> Self {
        Self {
            me,
            wanted: initial.clone(),
            mandate: Mandate::default(),
            reign: None,
            initial,
            epoch,
            role: Role::Follower(Following::default()),
            in_sync_min: 1,
            in_sync_before: InSyncBefore::default(),
            heard_from: None,
            has_gone_on: false,
            heirs: None,
            ahead: Position::default(),
            damaged: BTreeMap::new(),
            tries: 0,
            canvassed: 0,
            stands_at: None,
        }
    }

    /// It follows `leader` in `epoch`. In that one's log no epoch behind `before` stands in front of it: where it has led that long, as
    /// when its voters change or it stood still, nobody has led in between, and this copy goes on as before.
    pub(super) fn note_leader(&mut self, leader: NodeId, epoch: LeaderEpoch, before: LeaderEpoch) {
        if let Some((node, heard_in)) = &mut self.heard_from
            && *node == leader
            && *heard_in >= before
        {
            *heard_in = epoch;
        }
    }

    /// The peer that it follows.
    pub(super) fn leader(&self) -> Option<Peer> {
        match &self.role {
            Role::Follower(following) => following.leader,
            _ => None,
        }
    }
}

/// Whether `those` are enough to elect: more than half of the voters or, where that many are lost, all heirs.
pub(super) fn are_enough(
    heirs: Option<&Voters>,
    Voters(voters): &Voters,
    those: &BTreeSet<ReplicaId>,
) -> bool {
    match heirs {
        Some(Voters(heirs)) => heirs.iter().all(|heir| those.contains(heir)),
        None => voters.iter().filter(|voter| those.contains(voter)).count() * 2 > voters.len(),
    }
}
