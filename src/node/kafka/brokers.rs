//! The brokers of the cluster as Kafka clients are told of them, and who of them leads which partition.
//!
//! All of one answer comes from one state of this shard. What is not known is said to be unknown: clients ask again.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ringmain_metadata::catalog::Topic;
use ringmain_shard::event::Listener;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::settings::kafka_node_id;
use super::topics::Topics;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::requester::Requester;

/// A broker that clients can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) host: Cow<'static, str>,
    pub(super) port: i32,
    pub(super) rack: Option<Cow<'static, str>>,
}

/// Those of one answer.
#[derive(Debug, Default)]
pub(super) struct Brokers(BTreeMap<NodeId, Broker>);

impl Brokers {
    /// Each, by id.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Broker> {
        self.0.values()
    }

    /// The one that a node is, if clients can reach it.
    pub(super) fn of(&self, node: NodeId) -> Option<&Broker> {
        self.0.get(&node)
    }
}

/// Where a partition is.
#[derive(Debug)]
pub(super) struct Place {
    /// One of the brokers; -1 while nobody is known to lead.
    pub(super) leader_id: i32,
    /// -1 where that is not known.
    pub(super) leader_epoch: i32,
    pub(super) replicas: Vec<i32>,
    /// Those on brokers that can be reached, but for those that are being filled for a move.
    pub(super) live: Vec<i32>,
    /// The others.
    pub(super) offline: Vec<i32>,
}

impl Place {
    /// What clients are told of the partition besides.
    pub(super) fn error(&self) -> KafkaError {
        if self.leader_id < 0 { KafkaError::LeaderNotAvailable } else { KafkaError::None }
    }
}

/// A node, as Kafka numbers it.
pub(super) fn broker_id(node: NodeId) -> i32 {
    // Larger numbers are refused where a node is given its own.
    i32::try_from(node.get()).unwrap_or(i32::MAX)
}

fn broker_at(state: &ShardState, node: NodeId, (host, port): (&str, u16)) -> Broker {
    Broker {
        id: broker_id(node),
        host: Cow::Owned(host.to_owned()),
        port: port.into(),
        rack: told_rack(state, node),
    }
}

fn told_rack(state: &ShardState, node: NodeId) -> Option<Cow<'static, str>> {
    state.rack_of(node).map(|rack| Cow::Owned(rack.to_owned()))
}

/// This broker, as the client of a connection is told of it.
pub(super) fn this_broker(shard_host: &ShardHost, from: &Requester) -> Broker {
    let (host, port) = shard_host.kafka.told_at(from.listener);
    let host = match (host, from.dialled()) {
        (Some(host), _) => host.to_owned().into(),
        (None, Some(address)) => address.to_string().into(),
        (None, None) => Cow::Borrowed("localhost"),
    };
    Broker {
        id: kafka_node_id(&shard_host.state),
        host,
        port: port.into(),
        rack: told_rack(&shard_host.state, shard_host.state.identity.node),
    }
}

/// All brokers that the client of a connection can reach, this one among them.
pub(super) fn brokers(host: &ShardHost, from: &Requester) -> Brokers {
    let other = |node: NodeId| {
        Some((node, broker_at(&host.state, node, host.state.kafka_address(node, from.listener)?)))
    };
    let this = (host.state.identity.node, this_broker(host, from));
    Brokers(other_members(&host.state).filter_map(other).chain([this]).collect())
}

/// All brokers but this one, whether they can be reached from here or not, while it hears too few of them to know who leads, or has
/// not joined them. None while it hears enough, or where it has never heard of any.
///
/// Java's client asks on where it is connected, as long as that broker is named: it would stay until the others are heard again.
pub(super) fn brokers_to_go_to(state: &ShardState, listener: Listener) -> Option<Brokers> {
    let other =
        |node: NodeId| Some((node, broker_at(state, node, state.last_kafka_address(node, listener)?)));
    let is_left_out = state.is_outside_cluster();
    let others = || {
        // Without a cluster there are no members, but those that it looks for.
        let peers = state.links.iter().filter(|_| is_left_out).flat_map(|links| links.status());
        let nodes = other_members(state).chain(peers.map(|peer| peer.node));
        nodes.filter_map(other).collect::<BTreeMap<_, _>>()
    };
    let is_of_no_use = is_left_out || state.is_without_quorum();
    is_of_no_use.then(others).filter(|others| !others.is_empty()).map(Brokers)
}

fn other_members(state: &ShardState) -> impl Iterator<Item = NodeId> {
    let this = state.identity.node;
    state.catalog.members().iter().map(|member| member.node).filter(move |&node| node != this)
}

/// The one that decides for the cluster. While there is none, this one: what it is asked waits for the next.
pub(super) fn controller_id(state: &ShardState, brokers: &Brokers) -> i32 {
    let controller = state.cluster.as_ref().and_then(|cluster| cluster.leaders.of(PartitionId::METADATA));
    let broker = controller.and_then(|node| brokers.of(node));
    broker.map_or_else(|| kafka_node_id(state), |broker| broker.id)
}

/// Where a partition of a topic is.
pub(super) fn place_of(state: &ShardState, topic: &Topic, id: PartitionId, brokers: &Brokers) -> Place {
    let copies = topic.copies(id.index);
    let (leader, epoch) = state.known_leader_among(id, &copies);
    // Tools take a move for done when the new copies are in sync.
    let settled = state.catalog.layout().moving().contains(&id).then(|| topic.places.settled(id.index));
    // Where there is no cluster, all is here.
    let nodes = copies.iter().copied().chain(copies.is_empty().then_some(state.identity.node));
    let (mut replicas, mut live, mut offline) =
        (Vec::with_capacity(copies.len().max(1)), Vec::new(), Vec::new());
    for node in nodes {
        replicas.push(broker_id(node));
        if brokers.of(node).is_none() {
            offline.push(broker_id(node));
        } else if settled.as_ref().is_none_or(|settled| settled.contains(&node) || leader == Some(node)) {
            live.push(broker_id(node));
        }
    }
    let leader_id = leader.and_then(|node| brokers.of(node)).map_or(-1, |broker| broker.id);
    Place { leader_id, leader_epoch: epoch.get(), replicas, live, offline }
}

/// Says of a partition who leads it, if anybody does, and since when: none where this broker does, or knows of no such partition.
pub(super) fn led_by_other(
    state: &ShardState,
) -> impl Fn(PartitionId) -> Option<(Option<NodeId>, LeaderEpoch)> {
    // A topic may be gone of which this node is about to hear: nobody is to read its records again, or to add any.
    let is_stale = state.knowledge().is_stale();
    move |id| {
        state.cluster.as_ref().and_then(|_| state.catalog.topic_of(id))?;
        let led = if is_stale { (None, LeaderEpoch(-1)) } else { state.known_leader(id) };
        (led.0 != Some(state.identity.node)).then_some(led)
    }
}

/// Nobody is asked about partitions that another broker leads: the client of a connection goes there itself.
pub(super) fn refuse_led_elsewhere(host: &ShardHost, from: &Requester, topics: &mut Topics) {
    refuse_led_elsewhere_unless(host, from, topics, |_| false);
}

/// The same but for those that have a leader and are served here all the same.
pub(super) fn refuse_led_elsewhere_unless(
    host: &ShardHost,
    from: &Requester,
    topics: &mut Topics,
    is_served: impl Fn(PartitionId) -> bool,
) {
    if host.state.cluster.is_none() {
        return;
    }
    let ids = topics.iter().flat_map(|topic| topic.partitions.iter().map(|&index| topic.partition(index)));
    let led_by_other = led_by_other(&host.state);
    let refused = |id| led_by_other(id).filter(|(leader, _)| leader.is_none() || !is_served(id));
    let elsewhere: Vec<_> = ids.enumerate().filter_map(|(place, id)| Some((place, refused(id)?))).collect();
    if elsewhere.is_empty() {
        return;
    }
    let brokers = brokers(host, from);
    for (place, (leader, epoch)) in elsewhere {
        let broker = leader.and_then(|node| brokers.of(node));
        topics.refuse_for(place, broker.map(|broker| (broker, epoch)));
    }
}
