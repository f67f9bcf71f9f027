//! Leadership confirmation, as in Raft's ReadIndex. A replaced leader may not learn of that for a while, and would serve stale data.
//!
//! The leader queries its followers in a new round. A follower that responds in the leader's epoch had not voted in a newer one by then. If
//! most voters respond, no other leader had been elected when the query was sent. This needs no clocks and no writes.

use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, PartitionId};

use crate::store::Store;

use super::Replicas;
use super::election::Head;
use super::follower::{Follower, ProbeState};
use super::message::AppendResult;
use super::replica_state::Role;

/// Identifies a request to confirm that this node leads a partition.
#[derive(Clone, Copy, Debug)]
pub struct LeadershipCheck {
    partition: PartitionId,
    epoch: LeaderEpoch,
    number: u64,
}

/// The status of a leadership confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attendance {
    /// Too few voters have responded so far.
    Open,
    /// When the request was made, nothing had been committed that this node does not know of.
    Leads,
    /// The leader's epoch has ended.
    EpochEnded,
}

/// A follower's confirmation state. It is sent one request at a time, which covers all earlier ones.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The number of the request that it has yet to respond to, and the round in which that was sent.
    outstanding: Option<(u64, u32)>,
    responded: u64,
}

impl Confirmations {
    pub(super) const fn is_outstanding(&self) -> bool {
        self.outstanding.is_some()
    }
}

impl Follower {
    /// Queries the follower with the next append, unless it has responded to the `newest` request. Skipped while it catches up, because a
    /// new round would invalidate its segment read.
    pub(super) fn request_confirmation(&mut self, newest: u64) {
        if self.confirmations.responded < newest
            && !self.confirmations.is_outstanding()
            && self.lags.is_none()
            && !self.replaces
        {
            self.round = self.round.wrapping_add(1);
            self.confirmations.outstanding = Some((newest, self.round));
            self.requested = ProbeState::Soon;
        }
    }
}

impl Replicas {
    /// Starts confirming that this node still leads a partition. Returns `None` if it is known not to.
    pub fn start_leadership_check(&mut self, partition: PartitionId) -> Option<LeadershipCheck> {
        let replica = self.local_replicas.get_mut(&partition)?;
        let Role::Leader(leading) = &mut replica.role else { return None };
        leading.leadership_checks += 1;
        self.due.insert(partition);
        Some(LeadershipCheck { partition, epoch: replica.epoch, number: leading.leadership_checks })
    }

    /// Returns the current status of a leadership confirmation.
    pub fn confirmation_status(
        &self,
        LeadershipCheck { partition, epoch, number }: LeadershipCheck,
        store: &Store,
    ) -> Attendance {
        let replica = self.local_replicas.get(&partition).filter(|replica| replica.epoch == epoch);
        let Some((replica, log)) = replica.zip(store.partition(partition)) else {
            return Attendance::EpochEnded;
        };
        let Role::Leader(leading) = &replica.role else { return Attendance::EpochEnded };
        let voters = &log.voters().unwrap_or(&replica.initial).0;
        let has_responded = |voter: &&ReplicaId| {
            let has_confirmed =
                |follower: &Follower| follower.id == **voter && follower.confirmations.responded >= number;
            **voter == replica.me || leading.followers.iter().any(has_confirmed)
        };
        if voters.iter().filter(has_responded).count() * 2 > voters.len() {
            Attendance::Leads
        } else {
            Attendance::Open
        }
    }

    /// Counts a follower's append response towards leadership confirmation.
    pub(super) fn note_leadership_ack(
        &mut self,
        (id, epoch, from): Head,
        round: u32,
        response: AppendResult,
    ) {
        let Some(replica) = self.local_replicas.get_mut(&id).filter(|replica| replica.epoch == epoch) else {
            return;
        };
        // A damaged replica does not count, because it may have forgotten a vote.
        if let (Role::Leader(leading), AppendResult::Durable(_) | AppendResult::Lacks(_)) =
            (&mut replica.role, response)
            && let Some(Follower { confirmations, .. }) =
                leading.followers.iter_mut().find(|it| it.id == from)
            && let Some((number, _)) = confirmations
                .outstanding
                .take_if(|(_, requested)| round.wrapping_sub(*requested) <= u32::MAX / 2)
        {
            confirmations.responded = number;
            self.due.insert(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::Voters;
    use ringmain_wire::ids::{NodeId, ShardId};
    use ringmain_wire::peer::Peer;

    use super::*;
    use crate::replica::follower::RESPONSE_TIMEOUT;
    use crate::replica::leading::LeaderState;
    use crate::replica::message::{Body, Message};
    use crate::replica::testing::{ID, follower, replica_on};
    use crate::time::Mono;

    const EPOCH: LeaderEpoch = LeaderEpoch(2);

    /// Node 1, the leader of three replicas. It is in contact with node 2, which is fully caught up.
    struct Leader(Store, Replicas);

    impl Leader {
        fn new() -> Self {
            let voters = Voters([1, 2, 3].map(replica_on).to_vec());
            let (mut store, mut replicas) = follower(Mono(1), &voters, 9);
            store.begin_epoch(ID, EPOCH, voters, true).unwrap();
            let end = store.partition(ID).unwrap().shape().end_position();
            let replica = replicas.local_replicas.get_mut(&ID).unwrap();
            replica.epoch = EPOCH;
            replica.role = Role::Leader(LeaderState::new([2, 3].map(replica_on).into_iter(), end, Mono(1)));
            replicas.handle_peer_activity(Mono(1), Peer { node: NodeId(2), shard: ShardId(0) });
            let mut leader = Self(store, replicas);
            let round = leader.requests(Mono(1)).unwrap();
            leader.hear(EPOCH, round, AppendResult::Durable(end));
            leader
        }

        /// Returns the round of the last append that the leader sends at `now`.
        fn requests(&mut self, now: Mono) -> Option<u32> {
            let Self(store, replicas) = self;
            replicas.send_to_followers::<()>(now, store, &mut (), &mut Vec::new());
            let sent = core::iter::from_fn(|| replicas.poll_message(store));
            let round = |body| if let Body::Append(append) = body { Some(append.round) } else { None };
            sent.filter_map(|(_, message)| round(message.body)).last()
        }

        fn hear(&mut self, epoch: LeaderEpoch, round: u32, response: AppendResult) {
            let message = Message {
                partition: ID,
                epoch,
                from: replica_on(2),
                body: Body::Appended { round, response },
            };
            let peer = Peer { node: NodeId(2), shard: ShardId(0) };
            self.1.handle_message::<()>(Mono(1), peer, &message.as_received(), &mut self.0, &mut Vec::new());
        }

        fn has_all(&self) -> AppendResult {
            AppendResult::Durable(self.0.partition(ID).unwrap().shape().end_position())
        }

        fn confirmation_status(&self, request_confirmation: LeadershipCheck) -> Attendance {
            self.1.confirmation_status(request_confirmation, &self.0)
        }
    }

    #[test]
    fn only_a_response_to_a_later_request_confirms_leadership() {
        let mut leader = Leader::new();
        let first = leader.1.start_leadership_check(ID).unwrap();
        let round = leader.requests(Mono(1)).unwrap();
        let second = leader.1.start_leadership_check(ID).unwrap();
        assert_eq!(leader.requests(Mono(1)), None, "one at a time");
        leader.hear(EPOCH, round - 1, leader.has_all());
        leader.hear(LeaderEpoch(1), round, leader.has_all());
        assert_eq!(leader.confirmation_status(first), Attendance::Open);

        leader.hear(EPOCH, round, leader.has_all());
        assert_eq!(
            [first, second].map(|request_confirmation| leader.confirmation_status(request_confirmation)),
            [Attendance::Leads, Attendance::Open]
        );
        let round = leader.requests(Mono(1)).unwrap();
        leader.hear(LeaderEpoch(3), round, AppendResult::Outdated);
        assert_eq!(leader.confirmation_status(second), Attendance::EpochEnded);
        assert!(leader.1.start_leadership_check(ID).is_none());
    }

    #[test]
    fn lost_leadership_confirmation_is_repeated() {
        let mut leader = Leader::new();
        let request_confirmation = leader.1.start_leadership_check(ID).unwrap();
        leader.requests(Mono(1)).unwrap();
        let later = Mono(1) + 2 * RESPONSE_TIMEOUT;
        leader.1.check_overdue_responses(later, &leader.0);
        let round = leader.requests(later).unwrap();
        leader.hear(EPOCH, round, leader.has_all());
        assert_eq!(leader.confirmation_status(request_confirmation), Attendance::Leads);
    }
}
