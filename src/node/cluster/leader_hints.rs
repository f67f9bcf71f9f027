//! Asks other nodes for the leaders that this node cannot reach, because its clients may be able to. Hints only direct clients: no
//! replica acts on them.

use core::time::Duration;

use ringmain_metadata::catalog::Topic;
use ringmain_metadata::placement;
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_scheduling::outbox::Outbox;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::LeaderHint;

use super::clients::LEADERSHIPS_PER_FRAME_MAX;
use super::lease::first_shard;
use super::relay::RelayMail;
use super::{Cluster, Leaders};
use crate::host::components::ShardState;
use crate::host::lifecycle::Lifecycle;
use crate::metadata::messages::MetadataMessage;

/// How long a hint is valid. It is requested again every second while it is needed.
const VALID_FOR: Duration = Duration::from_millis(1_500);
/// Enough for five nodes that are connected in a line. Without a limit, nodes would keep each other's hints valid.
const HOPS_MAX: u8 = 2;

/// The hints that a node has received, with the times at which they expire. Every shard has all of them.
#[derive(Debug, Default)]
pub(super) struct LeaderHints {
    partitions: SortedMap<PartitionId, (LeaderHint, Mono)>,
    leaders: SortedSet<NodeId>,
    /// Whether some links of this shard were down at the last check. They are also while a node connects.
    was_partly_connected: bool,
}

impl LeaderHints {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn get(&self, id: PartitionId) -> Option<LeaderHint> {
        self.partitions.get(&id).map(|&(hint, _)| hint)
    }

    /// Returns the leader and epoch that this node `knows`, unless a hint is more recent.
    pub(super) fn or_newer(
        &self,
        id: PartitionId,
        knows: (Option<NodeId>, LeaderEpoch),
    ) -> (Option<NodeId>, LeaderEpoch) {
        match self.get(id) {
            Some(hint) if (hint.epoch, true) > (knows.1, knows.0.is_some()) => {
                (Some(hint.leader), hint.epoch)
            }
            _ => knows,
        }
    }

    /// Whether a hint names the node.
    pub(super) fn contains_leader(&self, node: NodeId) -> bool {
        self.leaders.contains(&node)
    }

    fn insert(&mut self, now: Mono, hint: LeaderHint) {
        if self.get(hint.partition).is_none_or(|known| (known.epoch, hint.hops) <= (hint.epoch, known.hops)) {
            self.partitions.insert(hint.partition, (hint, now + VALID_FOR));
            self.leaders.insert(hint.leader);
        }
    }

    fn expire(&mut self, now: Mono, known: &Leaders) {
        self.partitions.retain(|&id, (hint, until)| now < *until && known.last_epoch(id) <= Some(hint.epoch));
        self.leaders = self.partitions.values().map(|(hint, _)| hint.leader).collect();
    }
}

impl Cluster {
    /// Whether a partition has a leader that its replica on this node does not hear from.
    #[inline]
    pub fn is_cut_off(&self, id: PartitionId) -> bool {
        !self.leader_hints.is_empty() && self.leader_hints.get(id).is_some() && self.leaders.of(id).is_none()
    }
}

/// Once a second: requests hints for this shard's replicas without a leader and, while a link is broken, for the partitions without a
/// replica on this node, whose leaders cannot announce themselves.
pub(super) fn request(
    state: &mut ShardState,
    outbox: &mut Outbox<MetadataMessage>,
    life: Lifecycle,
    now: Mono,
) {
    let ShardState { cluster: Some(cluster), links: Some(links), catalog, identity, .. } = state else {
        return;
    };
    cluster.leader_hints.expire(now, &cluster.leaders);
    let is_leaderless = |&id: &PartitionId| id != PartitionId::METADATA && cluster.leaders.of(id).is_none();
    let mut wanted: Vec<_> = cluster.replicas.active_partitions().filter(is_leaderless).collect();
    let is_partly_connected = links.is_partly_connected();
    let lacks_links = core::mem::replace(&mut cluster.leader_hints.was_partly_connected, is_partly_connected)
        && is_partly_connected;
    let lacks_node = cluster.watch.connectivity.has_broken_link(identity.node);
    if lacks_node || lacks_links {
        let is_affected = |id| lacks_node || placement::owner(id, identity.shards) == identity.shard;
        let all = catalog.topics().flat_map(Topic::partition_ids);
        wanted.extend(all.filter(|&id| is_affected(id) && !catalog.has_replica(identity.node, id)));
    }
    for partitions in wanted.chunks(LEADERSHIPS_PER_FRAME_MAX).filter(|_| life.is_serving()) {
        let frame = encode(Kind::LeaderHintsRequest, &partitions.to_vec(), []);
        for to in links.others().map(first_shard).collect::<Vec<_>>() {
            if identity.shard == ShardId(0) {
                // A lost request is repeated.
                let _ = links.send(to, frame.clone());
            } else {
                // Only this shard's links may be broken.
                let relayed = RelayMail::Carry { to, request: None, frame: frame.clone() };
                outbox.push(ShardId(0), MetadataMessage::Relay(relayed));
            }
        }
    }
}

/// Responds with the leaders that this node hears from, or has hints for.
pub(super) fn handle_request(state: &mut ShardState, from: Peer, frame: &PeerFrame<'_>) {
    let (Ok(wanted), Some(cluster)) = (frame::decode::<Vec<PartitionId>>(frame.body), &state.cluster) else {
        return;
    };
    let heard = |partition| {
        state.catalog.topic_of(partition)?;
        let (leader, epoch) = if state.catalog.is_replicated(partition) {
            cluster.leaders.of(partition).zip(cluster.leaders.last_epoch(partition))?
        } else {
            (state.leader(partition).0?, LeaderEpoch(-1))
        };
        let is_running = leader == state.identity.node || cluster.replicas.is_heard(leader);
        is_running.then_some(LeaderHint { partition, leader, epoch, hops: 0 })
    };
    let hint = |partition| {
        let received = cluster.leader_hints.get(partition).filter(|hint| hint.hops < HOPS_MAX);
        let passed_on = received.map(|hint| LeaderHint { hops: hint.hops + 1, ..hint });
        let newest = passed_on.into_iter().chain(heard(partition)).max_by_key(|hint| hint.epoch);
        newest.filter(|hint| hint.leader != from.node)
    };
    let hints: Vec<_> = wanted.into_iter().filter_map(hint).collect();
    if let Some(links) = state.links.as_mut().filter(|_| !hints.is_empty()) {
        // The other node asks again.
        let _ = links.send(from, encode(Kind::LeaderHints, &hints, []));
    }
}

/// On shard 0: distributes another node's hints to all shards.
pub(super) fn handle_response(
    state: &mut ShardState,
    outbox: &mut Outbox<MetadataMessage>,
    life: Lifecycle,
    now: Mono,
    frame: &PeerFrame<'_>,
) {
    let Ok(hints) = frame::decode::<Vec<LeaderHint>>(frame.body) else { return };
    for shard in (1..state.identity.shards).filter(|_| life.is_serving()) {
        outbox.push(ShardId(shard), MetadataMessage::LeaderHints(hints.clone()));
    }
    apply(state, now, &hints);
}

/// Records hints on one shard.
pub(crate) fn apply(state: &mut ShardState, now: Mono, hints: &[LeaderHint]) {
    let Some(cluster) = &mut state.cluster else { return };
    for &hint in hints {
        let id = hint.partition;
        if cluster.leaders.last_epoch(id) <= Some(hint.epoch) {
            cluster.leader_hints.insert(now, hint);
        }
        if cluster.is_cut_off(id) && state.store.partition(id).is_some_and(|it| !it.is_led_here()) {
            // On a follower, this only wakes the fetches that wait for it.
            state.store.step_down(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::partition::Isolation;
    use ringmain_shard::reason::Reason;
    use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};

    use super::*;
    use crate::cluster::testing::follower;
    use crate::data::FetchPart;

    #[test]
    fn a_replica_that_is_cut_off_from_its_leader_lets_no_fetch_wait() {
        let (mut node, _) = follower();
        let partition = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        node.apply(&Record::CreateTopic {
            id: partition.topic,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 2,
            configs: Vec::new(),
            assignment: None,
        });
        let (now, owner) = (node.now.mono, node.shard(0).state.owner(partition));
        let state = &mut node.shard_mut(owner.get().into()).state;
        let part = FetchPart {
            isolation: Isolation::Committed,
            partition,
            offset: Offset::ZERO,
            bytes_max: 1_000,
            leader_epoch: LeaderEpoch(-1),
            from_leader: false,
        };
        assert_eq!(state.readable(&part).err(), None);
        apply(state, now, &[LeaderHint { partition, leader: NodeId(2), epoch: LeaderEpoch(3), hops: 0 }]);
        assert_eq!(state.readable(&part).err(), Some(Reason::NotLeader));
        assert_eq!(state.known_leader(partition), (Some(NodeId(2)), LeaderEpoch(3)));
    }

    #[test]
    fn a_hint_counts_until_it_expires_or_a_leader_of_its_epoch_is_known() {
        let partition = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        let led = |node: Option<u32>, epoch| (node.map(NodeId), LeaderEpoch(epoch));
        let mut hints = LeaderHints::default();
        for (node, epoch) in [(2, 5), (3, 4)] {
            hints.insert(
                Mono(0),
                LeaderHint { partition, leader: NodeId(node), epoch: LeaderEpoch(epoch), hops: 0 },
            );
        }
        for older in [led(None, -1), led(Some(3), 4), led(None, 5)] {
            assert_eq!(hints.or_newer(partition, older), led(Some(2), 5));
        }
        for newer in [led(None, 6), led(Some(1), 6)] {
            assert_eq!(hints.or_newer(partition, newer), newer);
        }
        assert_eq!([2, 3].map(|node| hints.contains_leader(NodeId(node))), [true, false]);
        hints.expire(Mono(0) + VALID_FOR, &Leaders::default());
        assert_eq!(hints.or_newer(partition, led(None, 5)), led(None, 5));
        assert!(!hints.contains_leader(NodeId(2)));
    }
}
