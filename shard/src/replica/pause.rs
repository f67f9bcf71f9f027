//! Handles a pause of this shard, caused by a busy core or a stopped process. A pause says nothing about the peers' liveness.

use core::time::Duration;

use ringmain_wire::ids::{Offset, PartitionId};

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::drain::Decline;
use super::in_sync::LagTracker;
use super::quorum::Votes;
use super::replica_state::{LocalReplica, Role};
use super::{HEARTBEAT_EVERY, Replicas, SILENCE_MAX};

/// The maximum interval between periodic peer checks. A longer one means that the shard was paused.
pub(super) const PEER_CHECK_GAP_MAX: Duration = HEARTBEAT_EVERY.saturating_mul(2);

/// The time after a pause within which the shard has heard from the current leader or declared it lost.
const RESUME_GRACE: Duration = SILENCE_MAX.saturating_add(PEER_CHECK_GAP_MAX);

/// The time after a pause within which the shard has read the messages that arrived during it.
const BACKLOG_READ_TIME: Duration = PEER_CHECK_GAP_MAX;

/// Peers consider a shard lost that is paused for this long.
const LOST_AFTER: Duration = SILENCE_MAX.saturating_sub(HEARTBEAT_EVERY);

impl Replicas {
    /// Detects a pause before an event is handled. Other replicas may lead after a pause. Until they have confirmed this one as leader, it
    /// accepts no records, and does not tell a client that has read from a newer leader that those records do not exist.
    #[inline]
    pub fn handle_time(&mut self, now: Mono, store: &mut Store) {
        self.forget_pause(now);
        if now >= self.checked_at + LOST_AFTER && self.checked_at > Mono::default() {
            let span = now.since(self.checked_at);
            (self.checked_at, self.resumed_at) = (now, Some(now));
            self.update_live_rate(span, store);
            self.handle_pause(now, span, store);
        }
    }

    /// Returns whether this shard was recently paused, and may not know yet what others decided in the meantime.
    pub fn was_recently_paused(&self) -> bool {
        self.resumed_at.is_some()
    }

    /// Returns whether the current event may have been queued during a pause. Its sender may have tried another node since.
    pub fn may_be_delayed(&self, now: Mono) -> bool {
        self.resumed_at.is_some_and(|resumed_at| now < resumed_at + BACKLOG_READ_TIME)
    }

    /// Clears the pause state once enough time has passed. Call this before [`was_recently_paused`](Self::was_recently_paused) in an iteration
    /// without events.
    #[inline]
    pub fn forget_pause(&mut self, now: Mono) {
        self.resumed_at.take_if(|resumed_at| now >= *resumed_at + RESUME_GRACE);
    }

    /// Handles a gap of `span` since the last peer check. The peers' messages from that time are still unread, so they do not count as
    /// silent.
    ///
    /// They may have declared this shard lost and follow other leaders, so it serves its partitions again only after being re-elected. That
    /// election does not wait for a silence timeout. It does not disrupt a newer leader, which has at least the epoch that this replica
    /// stands for, and a majority's votes in it. A replica that was a candidate may be at a higher epoch, so it runs a pre-vote first.
    pub(super) fn handle_pause(&mut self, now: Mono, span: Duration, store: &mut Store) {
        self.local_replicas.activate_all();
        let missed = span.saturating_sub(PEER_CHECK_GAP_MAX);
        for liveness in self.liveness.values_mut() {
            liveness.last = now.min(liveness.last + missed);
        }
        // A node that is about to stop hands over its leaderships anyway.
        if self.availability.is_leaving || span < LOST_AFTER {
            return;
        }
        for (_, replica) in self.local_replicas.iter_mut() {
            if let Role::Follower(following) = &mut replica.role {
                following.pace = LagTracker::behind();
            }
        }
        let before = Mono(now.0.saturating_sub(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)));
        // A leader that stands again to change the voters keeps acting as leader in the meantime.
        let leads = |replica: &LocalReplica| matches!(replica.role, Role::Leader(_) | Role::Candidate { .. });
        let led = self.local_replicas.iter().filter(|(_, replica)| leads(replica));
        for id in led.map(|(&id, _)| id).collect::<Vec<PartitionId>>() {
            // No other replica can lead a partition with one voter.
            if self.voters(id, store).0.len() <= 1 {
                continue;
            }
            store.hold(id);
            // Do not reject producers that require several replicas just because none has responded to the new epoch yet.
            let end = store.partition(id).map_or(Offset::ZERO, Partition::end);
            if let Some(replica) = self.local_replicas.get_mut(&id) {
                replica.keep_in_sync(before, now, end);
            }
            if self.is_leader(id) {
                self.transfers.remove(id);
                self.forget_leader(id);
            } else if let Some(replica) = self.local_replicas.get_mut(&id) {
                // Votes from before the pause do not prove that no other replica leads now.
                replica.role = Role::PreCandidate { pre_votes: Votes::default() };
            }
            // Stand as soon as an election slot is free.
            self.arm(id, now);
        }
    }
}

/// The liveness state of a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerLiveness {
    /// The time since which the peer has been continuously reachable.
    pub(super) since: Mono,
    pub(super) last: Mono,
    /// When the peer last reported a full disk.
    pub(super) disk_full_at: Option<Mono>,
    /// When the peer last reported that its cluster has continued without its data directory.
    pub(super) abandoned_at: Option<Mono>,
    /// When the peer last reported that it declines leadership, and why.
    pub(super) declined: Option<(Mono, Decline)>,
}

impl PeerLiveness {
    pub(super) const fn new(now: Mono) -> Self {
        Self { since: now, last: now, disk_full_at: None, abandoned_at: None, declined: None }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wal::state::{ReplicaId, Voters};
    use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId};

    use super::*;
    use crate::replica::election_limit::ELECTIONS_MAX;
    use crate::replica::leading::LeaderState;
    use crate::replica::position::Position;
    use crate::replica::testing::store;

    #[test]
    fn paused_node_may_be_stale_until_its_peers_respond_or_are_lost() {
        let (mut store, mut replicas) = (store(64 << 20), Replicas::new(NodeId(1), 1));
        replicas.checked_at = Mono(1);
        replicas.handle_time(Mono(1) + HEARTBEAT_EVERY, &mut store);
        assert!(!replicas.was_recently_paused());
        let resumed_at = Mono(1) + SILENCE_MAX;
        assert!(!replicas.may_be_delayed(resumed_at));
        replicas.handle_time(resumed_at, &mut store);
        assert!(
            replicas.may_be_delayed(resumed_at) && !replicas.may_be_delayed(resumed_at + BACKLOG_READ_TIME)
        );
        replicas.forget_pause(resumed_at + SILENCE_MAX);
        assert!(replicas.was_recently_paused());
        replicas.forget_pause(resumed_at + RESUME_GRACE);
        assert!(!replicas.was_recently_paused());
    }

    #[test]
    fn paused_leader_of_thousands_resigns_all_and_runs_elections_in_batches() {
        let (mut store, mut replicas) = (store(64 << 20), Replicas::new(NodeId(1), 1));
        let local_replicas = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let voters = Voters(local_replicas.to_vec());
        let id = |index: usize| PartitionId::new(TopicId([1; 16]), PartitionIndex(index as u32));
        for id in (0..2 * ELECTIONS_MAX).map(id) {
            store.create_replica(id);
            store.begin_epoch(id, LeaderEpoch(1), voters.clone(), true).unwrap();
            let mut replica = LocalReplica::new(local_replicas[0], voters.clone(), LeaderEpoch(1));
            replica.role = Role::Leader(LeaderState::new(
                local_replicas[1..].iter().copied(),
                Position::default(),
                Mono(1),
            ));
            replicas.local_replicas.insert(id, replica);
        }
        replicas.checked_at = Mono(1);
        let now = Mono(1) + SILENCE_MAX;
        replicas.handle_time(now, &mut store);
        assert!(!store.partitions().any(Partition::is_leading), "others may lead by now");
        let status = |replicas: &Replicas| {
            let local_replicas = replicas.local_replicas.values();
            local_replicas.filter(|replica| matches!(replica.role, Role::Candidate { .. })).count()
        };
        replicas.poll_timers(now, &mut store);
        assert_eq!(status(&replicas), ELECTIONS_MAX);
        // These elections end.
        (0..2 * ELECTIONS_MAX).for_each(|index| replicas.elections.end(id(index)));
        replicas.poll_timers(now, &mut store);
        assert_eq!(status(&replicas), 2 * ELECTIONS_MAX);
        assert!(store.partitions().all(Partition::is_led_here), "who waits for a majority waits on");
    }
}
