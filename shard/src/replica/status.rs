//! What people are told of copies: which of them are in sync, as `in_sync` has it, how much the others lack, and whether another node may
//! be stopped. That takes more than copies in sync: all have to vote, and to have everything but what is under way. What a copy said
//! before its node was connected anew counts for nothing here, because its disk may be another one by now.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{NodeId, Offset, PartitionId};
use ringmain_wire::peer::Peer;

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::copy::{Copy, Role};
use super::full_disk::SAID_WITHIN;
use super::in_sync::{LAGS_AT_MOST, Pace};

/// Between two looks.
const LOOKED_AT_EVERY: Duration = Duration::from_secs(1);
/// What a copy lacks is merely under way to it if it had everything within this time: of idle ones that is seen with each look.
const UNDER_WAY_WITHIN: Duration = LOOKED_AT_EVERY.saturating_mul(2);

/// How one copy stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyStatus {
    /// Its node.
    pub node: NodeId,
    /// Whether it keeps up.
    pub is_in_sync: bool,
    /// Records of the leader that it has not on stable storage; none before it has got as far as that one's epoch.
    pub lag: Option<u64>,
    /// The same by what it has said last, also while it is being filled; none where it has said nothing.
    pub lacks: Option<u64>,
}

/// A node that lacks copies of partitions led elsewhere, or parts of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeBehind {
    /// The node.
    pub node: NodeId,
    /// Of how many partitions.
    pub partitions: u64,
    /// What keeps it back.
    pub why: WhyBehind,
}

/// What keeps the copies of a node back, as far as it has said so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhyBehind {
    /// Nothing is heard of it.
    Gone,
    /// Its disk has no room.
    DiskFull,
    /// Its cluster has gone on without its data directory.
    GivenUp,
    /// Nothing: it takes some time.
    Copying,
}

/// The looks of one shard at the copies that it leads.
#[derive(Debug, Default)]
pub(super) struct Looks {
    last_at: Mono,
    /// How often a copy was in sync at one of them, and not at the next.
    left_sync: u64,
}

/// What a follower has said to its leader since its node was connected.
#[derive(Debug, Default)]
pub(super) struct Said {
    /// It has everything below.
    matched: Offset,
    pace: Pace,
}

impl Said {
    /// It has everything below `matched`, of what ends at `end`.
    pub(super) fn handle_matched(&mut self, now: Mono, matched: Offset, end: Offset) {
        self.matched = self.matched.max(matched);
        self.look(now, end);
    }

    /// The leader's log ends at `end`.
    pub(super) fn look(&mut self, now: Mono, end: Offset) {
        self.pace.handle_matched(now, self.matched, end);
    }

    /// Whether it lacks nothing but what is under way.
    pub(super) fn is_whole(&self, now: Mono, end: Offset) -> bool {
        !self.pace.lags(now, self.matched, end, UNDER_WAY_WITHIN)
    }
}

impl Replicas {
    /// How the copies of a partition that is led here stand, this one among them; none where it is not.
    pub fn copies_of(&self, partition: &Partition) -> Vec<CopyStatus> {
        let id = partition.id();
        let Some(copy) = self.copies.get(&id) else { return Vec::new() };
        let Role::Leader(leading) = &copy.role else { return Vec::new() };
        let voters = partition.voters().unwrap_or(&copy.initial);
        let copies: BTreeSet<ReplicaId> = copy.others(voters).into_iter().chain([copy.me]).collect();
        let status = |other: ReplicaId| {
            if other == copy.me {
                return CopyStatus { node: other.node, is_in_sync: true, lag: Some(0), lacks: Some(0) };
            }
            let behind = |offset: Offset| (partition.end().get() - offset.get()).max(0).cast_unsigned();
            let lag = leading.matched(other).map(behind);
            // What was deleted is not to be copied.
            let reached = leading.reached(other).map(|reached| reached.max(partition.log_start()));
            let lacks = lag.or(reached.map(behind));
            let is_in_sync = self.is_heard(other.node)
                && leading.keeps_up(other, self.looked_at, partition.end(), LAGS_AT_MOST);
            CopyStatus { node: other.node, is_in_sync, lag, lacks }
        };
        copies.into_iter().map(status).collect()
    }

    /// Whether a node has said something lately, whatever it was.
    pub fn is_heard(&self, node: NodeId) -> bool {
        self.heard.keys().any(|peer| peer.node == node)
    }

    /// Partitions led here of which a copy may lack more than what is under way, or has no vote yet: another node that stops could leave
    /// too few.
    pub fn under_replicated(&self, store: &Store) -> u64 {
        self.short_of_copies(store).count() as u64
    }

    /// These copies.
    pub fn lagging<'a>(&'a self, store: &'a Store) -> impl Iterator<Item = (PartitionId, NodeId)> {
        self.short_of_copies(store).flat_map(|(id, nodes)| nodes.into_iter().map(move |node| (id, node)))
    }

    /// Their nodes.
    pub fn behind(&self, store: &Store) -> Vec<NodeBehind> {
        let mut partitions: BTreeMap<NodeId, u64> = BTreeMap::new();
        for (_, node) in self.lagging(store) {
            *partitions.entry(node).or_default() += 1;
        }
        let behind = partitions.into_iter();
        behind.map(|(node, partitions)| NodeBehind { node, partitions, why: self.why_behind(node) }).collect()
    }

    /// How often a copy of a partition led here has left the in-sync set since the start. Less than a second away may go unseen.
    pub const fn copies_left_sync(&self) -> u64 {
        self.looks.left_sync
    }

    /// A peer says that its cluster has gone on without its data directory. It says so all the time while that is so.
    pub fn handle_given_up(&mut self, now: Mono, peer: Peer) {
        if let Some(heard) = self.heard.get_mut(&peer) {
            heard.given_up_at = Some(now);
        }
    }

    /// What would keep the replicas of another node from catching up; [`WhyBehind::Copying`] if nothing does.
    pub fn why_behind(&self, node: NodeId) -> WhyBehind {
        let says = |at: Mono| self.looked_at < at + SAID_WITHIN;
        let mut its = self.heard.iter().filter(|(peer, _)| peer.node == node);
        if !self.is_heard(node) {
            WhyBehind::Gone
        } else if its.any(|(_, heard)| heard.given_up_at.is_some_and(says)) {
            WhyBehind::GivenUp
        } else if self.full_disks().contains(&node) {
            WhyBehind::DiskFull
        } else {
            WhyBehind::Copying
        }
    }

    /// Of each partition led here that is not whole, the nodes whose copies are lacking; none where its leader does not know yet.
    fn short_of_copies(&self, store: &Store) -> impl Iterator<Item = (PartitionId, Vec<NodeId>)> {
        let heard: BTreeSet<NodeId> = self.heard.keys().map(|peer| peer.node).collect();
        self.copies.iter().filter_map(move |(&id, copy)| {
            let partition = store.partition(id)?;
            let Voters(voters) = partition.voters().unwrap_or(&copy.initial);
            let is_moving = copy.mandate.is_moving();
            let leading = match &copy.role {
                Role::Leader(leading) => leading,
                // Who stands again to change the voters leads on.
                Role::Candidate { voters: next, .. } => {
                    let is_short = !is_moving || copy.under_repair(voters).next().is_some();
                    return (next.is_some() && is_short).then(|| (id, Vec::new()));
                }
                Role::Follower(_) | Role::Canvassing { .. } => return None,
            };
            // While a partition moves, it depends on all its voters, also on those that are to leave.
            let wanted = if is_moving { voters } else { &copy.wanted.0 };
            let is_whole = |other: &ReplicaId| {
                *other == copy.me
                    || heard.contains(&other.node)
                        && leading.is_whole(*other, self.looked_at, partition.end())
            };
            let has_voters = wanted.is_empty() || voters.len() == wanted.len();
            let lagging = wanted.iter().copied().filter(|other| voters.contains(other) && !is_whole(other));
            let mut lacking: Vec<NodeId> =
                lagging.chain(copy.under_repair(voters)).map(|other| other.node).collect();
            // The lost replica of a node and its new one are one problem.
            lacking.sort_unstable();
            lacking.dedup();
            (!leading.is_confirmed || !has_voters || !lacking.is_empty()).then_some((id, lacking))
        })
    }

    /// Partitions led elsewhere of which the copy here may lack more than what is under way, or has no vote yet. `is_led` says whether
    /// anybody is known to lead a partition.
    pub fn catching_up(&self, store: &Store, is_led: impl Fn(PartitionId) -> bool) -> u64 {
        let is_behind = |&(&id, copy): &(&PartitionId, &Copy)| {
            let Some(partition) = store.partition(id) else { return false };
            let Voters(voters) = partition.voters().unwrap_or(&copy.initial);
            // Only the leader knows whether a replica that a move adds is needed as a repair, and reports it then.
            if copy.mandate.adds(copy.me) && !voters.contains(&copy.me) {
                return false;
            }
            let following = match &copy.role {
                Role::Follower(following) if following.leader.is_some() => following,
                // Its leader has not said yet what there is.
                Role::Follower(_) | Role::Canvassing { .. } => return is_led(id),
                Role::Candidate { .. } | Role::Leader(_) => return false,
            };
            let lags =
                |committed| following.pace.lags(self.looked_at, partition.end(), committed, UNDER_WAY_WITHIN);
            let lacks_vote = !voters.contains(&copy.me) && !copy.mandate.learners().contains(&copy.me);
            // Who stood still goes by what its leaders said before.
            self.has_just_woken() || lacks_vote || following.committed.is_none_or(lags)
        };
        self.copies.iter().filter(is_behind).count() as u64
    }

    /// Looks once a second how far copies are: of those that lack nothing nobody says so.
    pub(super) fn look_for_paces(&mut self, now: Mono, store: &Store) {
        if now < self.looks.last_at + LOOKED_AT_EVERY {
            return;
        }
        self.looks.last_at = now;
        for (&id, copy) in &mut self.copies {
            if let (Role::Leader(leading), Some(partition)) = (&mut copy.role, store.partition(id)) {
                leading.note_paces(now, partition.end());
                let Voters(voters) = partition.voters().unwrap_or(&copy.initial);
                for follower in &mut leading.followers {
                    let keeps_up = |matched| !follower.pace.lags(now, matched, partition.end(), LAGS_AT_MOST);
                    let is_heard = self.heard.keys().any(|peer| peer.node == follower.id.node);
                    let is_in_sync = is_heard && follower.matched.is_some_and(keeps_up);
                    // Nobody misses a copy that is being filled, or one that was moved away.
                    let votes = voters.contains(&follower.id);
                    self.looks.left_sync += u64::from(votes && follower.was_in_sync && !is_in_sync);
                    follower.was_in_sync = votes && is_in_sync;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_wire::batch::blank;
    use ringmain_wire::ids::{LeaderEpoch, PartitionIndex, ShardId, TopicId};

    use super::*;
    use crate::replica::message::{Append, Body, Entry, Message};
    use crate::replica::position::Position;
    use crate::replica::testing::store;
    use crate::replica::{HEARTBEAT_EVERY, SILENCE_MAX};

    #[test]
    fn a_copy_may_lag_only_once_it_had_everything_since_its_node_was_connected() {
        let at = |milliseconds| Mono(0) + Duration::from_secs(60) + Duration::from_millis(milliseconds);
        let mut said = Said::default();
        said.handle_matched(at(0), Offset(10), Offset(500));
        said.handle_matched(at(10), Offset(400), Offset(500));
        assert!(!said.is_whole(at(10), Offset(500)), "it has had nothing but a part");
        said.handle_matched(at(20), Offset(500), Offset(500));
        assert!(said.is_whole(at(30), Offset(600)), "the rest is under way");
        assert!(!said.is_whole(at(3_000), Offset(600)), "for too long");
    }

    #[test]
    fn who_stood_still_lacks_something_until_its_leader_has_said_what_there_is_and_it_has_that() {
        let (mut store, mut replicas) = (store(8 << 20), Replicas::new(NodeId(1), 1));
        let [me, leader] = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
        let (id, epoch) = (PartitionId::new(TopicId([1; 16]), PartitionIndex(0)), LeaderEpoch(1));
        let (voters, start) = (Voters(vec![me, leader]), Mono(0) + Duration::from_secs(60));
        store.create_replica(id);
        replicas.add(start, &store, id, me, voters.clone());
        let batch = |from, to| Entry::Batch(Bytes::copy_from_slice(&blank(Offset(from), Offset(to), epoch)));
        let hear = |replicas: &mut Replicas, store: &mut Store, previous, entries, committed| {
            let (high_watermark, log_start, forgotten_upto) = (Offset(committed), Offset(0), Offset(0));
            let append = Append { round: 0, previous, entries, high_watermark, log_start, forgotten_upto };
            let message = Message { partition: id, epoch, from: leader, body: Body::Append(append) };
            let peer = Peer { node: leader.node, shard: ShardId(0) };
            replicas.handle_message::<()>(start, peer, message, store, &mut Vec::new());
        };
        let behind = |replicas: &Replicas, store: &Store| replicas.catching_up(store, |_| true);
        assert_eq!(behind(&replicas, &store), 1, "it has not heard its leader");
        let first = vec![Entry::EpochStart { epoch, voters }, batch(0, 9)];
        hear(&mut replicas, &mut store, Position::default(), first, 9);
        replicas.looked_at = start;
        assert_eq!(behind(&replicas, &store), 0);

        let woken_at = start + SILENCE_MAX;
        replicas.handle_time(woken_at, &mut store);
        assert_eq!(behind(&replicas, &store), 1, "others may have more by now");
        let end = Position { epoch, offset: Offset(9) };
        hear(&mut replicas, &mut store, end, Vec::new(), 9);
        hear(&mut replicas, &mut store, end, Vec::new(), 20);
        replicas.forget_pause(woken_at + SILENCE_MAX + 2 * HEARTBEAT_EVERY);
        assert!(!replicas.has_just_woken());
        assert_eq!(behind(&replicas, &store), 1, "they have");
        hear(&mut replicas, &mut store, end, vec![batch(9, 20)], 20);
        assert_eq!(behind(&replicas, &store), 0);
    }
}
