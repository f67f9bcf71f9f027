//! Describes the cluster's brokers, and the leader of each partition, for Kafka clients.
//!
//! Each response is built from one state of this shard. Anything unknown is reported as unknown, so that clients retry.

use std::borrow::Cow;

use ringmain_metadata::catalog::Topic;
use ringmain_node::cluster::metadata_freshness::MetadataFreshness;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::kafka_settings::KafkaSettings;
use ringmain_node::host::requester::Requester;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::settings::kafka_node_id;
use super::topics::Topics;

/// A broker that clients can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) host: Cow<'static, str>,
    pub(super) port: i32,
    pub(super) rack: Option<Cow<'static, str>>,
}

/// The brokers listed in one response.
#[derive(Debug, Default)]
pub(super) struct Brokers(SortedMap<NodeId, Broker>);

impl Brokers {
    /// Iterates over the brokers in order of ID.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Broker> {
        self.0.values()
    }

    /// Returns a node's broker, if clients can reach it.
    pub(super) fn of(&self, node: NodeId) -> Option<&Broker> {
        self.0.get(&node)
    }
}

/// The leader and replicas of a partition.
#[derive(Debug)]
pub(super) struct Leadership {
    /// The leader's broker ID; -1 while no leader is known.
    pub(super) leader_id: i32,
    /// -1 if unknown.
    pub(super) leader_epoch: i32,
    pub(super) replicas: Vec<i32>,
    /// The leader, and the replicas that lack only what is in flight, except those that a move adds.
    pub(super) in_sync: Vec<i32>,
    /// The replicas on unreachable brokers.
    pub(super) offline: Vec<i32>,
}

impl Leadership {
    /// Returns the error code to report for the partition.
    pub(super) fn error(&self) -> KafkaError {
        if self.leader_id < 0 { KafkaError::LeaderNotAvailable } else { KafkaError::None }
    }
}

/// Converts a node ID to a Kafka broker ID.
pub(super) fn broker_id(node: NodeId) -> i32 {
    // Larger IDs are rejected when a node's ID is set.
    i32::try_from(node.get()).unwrap_or(i32::MAX)
}

/// Returns another node, which advertises `address`, as the client of a connection reaches it.
fn broker_at(
    state: &ShardState,
    kafka: &KafkaSettings,
    from: &Requester,
    node: NodeId,
    address: (&str, u16),
) -> Broker {
    let (host, port) = kafka.published_endpoint(from, node, false).unwrap_or(address);
    Broker {
        id: broker_id(node),
        host: Cow::Owned(host.to_owned()),
        port: port.into(),
        rack: advertised_rack(state, node),
    }
}

fn advertised_rack(state: &ShardState, node: NodeId) -> Option<Cow<'static, str>> {
    state.rack_of(node).map(|rack| Cow::Owned(rack.to_owned()))
}

/// Returns this broker as advertised to the client of a connection.
pub(super) fn this_broker(state: &ShardState, kafka: &KafkaSettings, from: &Requester) -> Broker {
    let published = kafka.published_endpoint(from, state.identity.node, true);
    let (host, port) =
        published.map_or_else(|| kafka.advertised_endpoint(from.listener), |(host, port)| (Some(host), port));
    // A TLS client checks the certificate against the host, and certificates rarely have IP addresses.
    let host = host.or_else(|| from.encryption.as_ref()?.server_name.as_deref());
    let host = match (host, from.broker_address()) {
        (Some(host), _) => host.to_owned().into(),
        (None, Some(address)) => address.to_string().into(),
        (None, None) => Cow::Borrowed("localhost"),
    };
    Broker {
        id: kafka_node_id(state),
        host,
        port: port.into(),
        rack: advertised_rack(state, state.identity.node),
    }
}

/// Returns all brokers that the client of a connection can reach, including this one.
pub(super) fn brokers(state: &ShardState, kafka: &KafkaSettings, from: &Requester) -> Brokers {
    let other = |node: NodeId| {
        Some((node, broker_at(state, kafka, from, node, state.kafka_address(node, from.listener)?)))
    };
    let this = (state.identity.node, this_broker(state, kafka, from));
    Brokers(other_members(state).filter_map(other).chain([this]).collect())
}

/// Returns all other brokers, reachable from here or not, while this node has no quorum to know the leaders, has lost its lease and its
/// controller, or has not joined them. Returns `None` otherwise, or if it has never heard of any.
///
/// The Java client keeps querying the broker that it is connected to as long as that is listed, so it would stay until the others are back.
pub(super) fn fallback_brokers(
    state: &ShardState,
    kafka: &KafkaSettings,
    from: &Requester,
) -> Option<Brokers> {
    let other = |node: NodeId| {
        Some((node, broker_at(state, kafka, from, node, state.last_kafka_address(node, from.listener)?)))
    };
    let is_left_out = state.is_outside_cluster();
    let others = || {
        // Without a cluster there are no members, so use the configured peers.
        let peers = state.links.iter().filter(|_| is_left_out).flat_map(|links| links.status());
        let nodes = other_members(state).chain(peers.map(|peer| peer.node));
        nodes.filter_map(other).collect::<SortedMap<_, _>>()
    };
    let is_of_no_use =
        is_left_out || state.is_without_quorum() || state.knowledge() == MetadataFreshness::Isolated;
    is_of_no_use.then(others).filter(|others| !others.is_empty()).map(Brokers)
}

fn other_members(state: &ShardState) -> impl Iterator<Item = NodeId> {
    let this = state.identity.node;
    state.catalog.members().iter().map(|member| member.node).filter(move |&node| node != this)
}

/// Returns the controller's broker ID. While there is none, returns this broker, where requests wait for the next controller.
pub(super) fn controller_id(state: &ShardState, brokers: &Brokers) -> i32 {
    let controller = state.cluster.as_ref().and_then(|cluster| cluster.leaders.of(PartitionId::METADATA));
    let broker = controller.and_then(|node| brokers.of(node));
    broker.map_or_else(|| kafka_node_id(state), |broker| broker.id)
}

/// Returns the leader and replicas of a partition.
pub(super) fn placement_of(
    state: &ShardState,
    topic: &Topic,
    id: PartitionId,
    brokers: &Brokers,
) -> Leadership {
    let replica_list = topic.replicas(id.index);
    let (leader, epoch) = state.known_leader_among(id, &replica_list);
    // Tools consider a move complete once the new replicas are in sync.
    let settled = state.catalog.layout().moving().contains(&id).then(|| topic.placements.settled(id.index));
    // Without a cluster, all partitions are on this node.
    let nodes = replica_list.iter().copied().chain(replica_list.is_empty().then_some(state.identity.node));
    let (mut replicas, mut in_sync, mut offline) =
        (Vec::with_capacity(replica_list.len().max(1)), Vec::new(), Vec::new());
    for node in nodes {
        replicas.push(broker_id(node));
        if brokers.of(node).is_none() {
            offline.push(broker_id(node));
        } else if leader == Some(node)
            || state.is_in_sync(id, leader, node) && settled.as_ref().is_none_or(|it| it.contains(&node))
        {
            in_sync.push(broker_id(node));
        }
    }
    let leader_id = leader.and_then(|node| brokers.of(node)).map_or(-1, |broker| broker.id);
    Leadership { leader_id, leader_epoch: epoch.get(), replicas, in_sync, offline }
}

/// Returns a function that gives a partition's leader, if any, and leader epoch; or `None` if this broker leads it or does not know it.
pub(super) fn remote_leader_lookup(
    state: &ShardState,
) -> impl Fn(PartitionId) -> Option<(Option<NodeId>, LeaderEpoch)> {
    // This node may be about to learn that a topic was deleted, whose records must not be read or written any more.
    let is_stale = state.knowledge().is_stale();
    move |id| {
        state.cluster.as_ref().and_then(|_| state.catalog.topic_of(id))?;
        let led = if is_stale { (None, LeaderEpoch(-1)) } else { state.known_leader(id) };
        (led.0 != Some(state.identity.node)).then_some(led)
    }
}

/// Rejects the partitions that another broker leads. They are not forwarded: the client connects to the leader itself.
pub(super) fn refuse_led_elsewhere(
    state: &ShardState,
    kafka: &KafkaSettings,
    from: &Requester,
    topics: &mut Topics,
) {
    refuse_led_elsewhere_unless(state, kafka, from, topics, |_| false);
}

/// Rejects the partitions that another broker leads, except those that have a leader and for which `is_served` holds.
pub(super) fn refuse_led_elsewhere_unless(
    state: &ShardState,
    kafka: &KafkaSettings,
    from: &Requester,
    topics: &mut Topics,
    is_served: impl Fn(PartitionId) -> bool,
) {
    if state.cluster.is_none() {
        return;
    }
    let remote_leader_lookup = remote_leader_lookup(state);
    let is_served = |id| is_served(id) && !state.cluster.as_ref().is_some_and(|it| it.is_cut_off(id));
    let refused = |id| remote_leader_lookup(id).filter(|(leader, _)| leader.is_none() || !is_served(id));
    let (mut elsewhere, mut position) = (Vec::new(), 0);
    for topic in topics.iter() {
        for &index in &topic.partitions {
            elsewhere.extend(refused(topic.partition(index)).map(|leader| (position, leader)));
            position += 1;
        }
    }
    if elsewhere.is_empty() {
        return;
    }
    let brokers = brokers(state, kafka, from);
    for (position, (leader, epoch)) in elsewhere {
        let broker = leader.and_then(|node| brokers.of(node));
        topics.refuse_not_leader(position, broker.map(|broker| (broker, epoch)));
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::replica::{HEARTBEAT_EVERY, SILENCE_MAX};
    use ringmain_wire::ids::{PartitionIndex, ShardId, TopicId};
    use ringmain_wire::peer::Peer;

    use super::*;

    #[test]
    fn a_connected_broker_leaves_the_isr_when_it_falls_silent() {
        let (mut node, _) = crate::testing::follower_with(|host| host);
        let id = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        node.apply(&Record::CreateTopic {
            id: id.topic,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 2,
            configs: Vec::new(),
            assignment: None,
        });
        let broker = |node| (node, Broker { id: broker_id(node), host: "host".into(), port: 1, rack: None });
        let brokers = Brokers([NodeId(1), NodeId(2)].into_iter().map(broker).collect());
        let isr = |state: &ShardState| {
            placement_of(state, state.catalog.topic_of(id).unwrap(), id, &brokers).in_sync
        };
        let (heard, peer) = (node.now.mono, Peer { node: NodeId(2), shard: ShardId(0) });
        node.shard_mut(0).state.cluster.as_mut().unwrap().replicas.handle_peer_activity(heard, peer);
        assert_eq!(isr(&node.shard(0).state), [2], "this node has not learned how far it is");
        while node.now.mono < heard + 2 * SILENCE_MAX {
            node.pass(HEARTBEAT_EVERY);
        }
        assert_eq!(isr(&node.shard(0).state), [0; 0]);
    }
}
