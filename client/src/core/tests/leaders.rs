//! Tests that requests go directly to partition leaders, and through another node if a leader is unreachable.

use core::ops::Range;
use core::time::Duration;

use ringmain_wire::ids::{LeaderEpoch, NodeId, ShardId, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::leaders::{LeadersResponse, NodeEndpoints, PartitionLeader, TopicLeaders};
use ringmain_wire::native::messages::{HelloResponse, ListTopicsRequest, PartitionMetadata, TopicMetadata};

use super::producing::{TOPIC, one_by_one, partition};
use super::world::World;
use crate::core::*;

const MS: Duration = Duration::from_millis(1);
const NODES: &[&str] = &["one", "two", "three"];

/// Creates a client that bootstraps from the first node and has found the second, which leads everything, and a producer that has sent one
/// record.
fn world() -> (World, ProducerKey) {
    let mut world = World::clustered(NODES, 1, 1);
    world.broker.leader = 1;
    start(world)
}

fn start(mut world: World) -> (World, ProducerKey) {
    world.broker.create_topic(TOPIC, 2);
    let producer = world.core.open_producer(one_by_one());
    assert_eq!(world.core.topic(TOPIC), Ok(None));
    world.advance(MS * 10);
    send(&mut world, producer, 0..1);
    world.advance(MS * 100);
    assert_eq!(world.deliveries(producer).len(), 1);
    world.broker.attempts.clear();
    (world, producer)
}

fn send(world: &mut World, producer: ProducerKey, tags: Range<u64>) {
    for tag in tags {
        world.append(producer, TOPIC, Some(0), None, &tag.to_string(), tag).unwrap();
    }
}

/// Returns the nodes at which batches have arrived since the last call.
fn requested(world: &mut World) -> Vec<usize> {
    core::mem::take(&mut world.broker.attempts).iter().map(|attempt| attempt.node).collect()
}

/// Returns whether the partition holds the records up to `end`, each once and in order.
fn holds(world: &World, end: u64) -> bool {
    let values = world.broker.values(partition(0));
    values.into_iter().map(|(_, value)| value).eq((0..end).map(|tag| tag.to_string().into_bytes()))
}

#[test]
fn a_leader_is_written_to_and_read_from_without_a_detour() {
    let (mut world, producer) = world();
    send(&mut world, producer, 1..9);
    world.settle();
    assert_eq!(requested(&mut world), [1; 8]);
    assert!(holds(&world, 9));

    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset::ZERO).unwrap();
    world.advance(MS * 10);
    let read = core::iter::from_fn(|| world.core.poll_record(consumer)).count();
    assert_eq!(read, 9);
    // New records are seen immediately, whichever node the last fetch is waiting at.
    send(&mut world, producer, 9..10);
    world.settle();
    assert!(world.core.poll_record(consumer).is_some());
}

#[test]
fn client_busy_with_a_single_node_learns_of_joining_nodes() {
    let (mut world, producer) = start(World::clustered(&NODES[..1], 1, 1));
    world.broker.nodes = NODES.to_vec();
    world.advance(MS * 5_000);
    send(&mut world, producer, 1..2);
    world.advance(MS * 10);
    world.broker.move_leader(1);
    world.lose(NODES[0]);
    send(&mut world, producer, 2..3);
    assert!(world.run(MS * 5_000, |world| holds(world, 3)));
}

#[test]
fn records_without_acks_keep_one_route_and_so_their_order() {
    let (mut world, _) = world();
    let producer = world.core.open_producer(ProducerConfig { acks: Acks::None, ..one_by_one() });
    send(&mut world, producer, 1..9);
    world.settle();
    assert_eq!(
        requested(&mut world),
        [0; 8],
        "the way to the leader stands, and the first one had to go round"
    );
}

#[test]
fn a_new_leader_is_found_without_waiting_and_nothing_is_lost_doubled_or_overtaken() {
    let (mut world, producer) = world();
    for leader in [2, 0, 1] {
        world.broker.move_leader(leader);
        let sent = world.broker.values(partition(0)).len() as u64;
        send(&mut world, producer, sent..sent + 7);
        world.advance(MS);
        assert!(holds(&world, sent + 7), "{:?}", world.broker.values(partition(0)));
        // The next record finds the new leader.
        send(&mut world, producer, sent + 7..sent + 8);
        world.advance(MS * 200);
        requested(&mut world);
        send(&mut world, producer, sent + 8..sent + 10);
        world.settle();
        assert_eq!(requested(&mut world), [leader; 2]);
    }
    assert!(world.deliveries(producer).iter().all(|delivery| delivery.outcome.is_ok()));
}

#[test]
fn leader_that_does_not_know_its_topic_yet_fails_no_record() {
    let (mut world, producer) = world();
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset::ZERO).unwrap();
    world.broker.behind = Some(1);
    send(&mut world, producer, 1..4);
    world.advance(MS * 100);
    assert!(requested(&mut world).starts_with(&[1]));
    assert!(holds(&world, 4));
    // By now, fetches take a different route than the first time.
    world.advance(MS * 2_000);
    send(&mut world, producer, 4..5);
    world.advance(MS * 1_000);
    assert!(world.deliveries(producer).iter().all(|delivery| delivery.outcome.is_ok()));
    let read: Result<Vec<_>, _> = core::iter::from_fn(|| world.core.poll_record(consumer)).collect();
    assert_eq!(read.map(|records| records.len()), Ok(5));
}

#[test]
fn hung_leader_is_abandoned_within_a_second_and_pending_requests_use_another_node() {
    let (mut world, producer) = world();
    world.hung = Some("two");
    send(&mut world, producer, 1..4);
    assert!(!world.run(MS * 450, |world| holds(world, 4)), "it may only be late");
    assert!(world.run(MS * 250, |world| holds(world, 4)), "it takes longer than 700 ms");
    assert_eq!(requested(&mut world), [0; 3]);
}

#[test]
fn consumer_only_client_abandons_an_isolated_node() {
    let (mut world, _) = world();
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset(1)).unwrap();
    world.core.follow(world.now, consumer, &topic);
    world.broker.cut_off = Some(0);
    world.core.refresh_topic(TOPIC);
    world.advance(MS * 2_900);
    assert_eq!(world.core.metrics().connections_failed, 0, "an election may take a while");
    world.advance(MS * 4_000);
    let failed = world.core.metrics().connections_failed;
    assert!(failed > 0, "it would read the copy there for ever, to which nothing comes");
    world.advance(MS * 20_000);
    assert_eq!(world.core.metrics().connections_failed, failed, "the next one hears the others");
}

#[test]
fn unreachable_leader_is_written_to_through_another_node_and_reported_once() {
    let mut world = World::clustered(NODES, 1, 1);
    (world.broker.leader, world.unreachable) = (1, Some("two"));
    let (mut world, producer) = start(world);
    let mut reported = Vec::new();
    for tag in 1..40 {
        send(&mut world, producer, tag..tag + 1);
        world.advance(MS * 10);
        assert!(holds(&world, tag + 1), "{tag}");
        world.advance(MS * 990);
        reported.extend(core::iter::from_fn(|| world.core.poll_outage()));
    }
    assert!(requested(&mut world).iter().all(|&node| node == 0));
    assert!(
        matches!(&reported[..], [Outage::Rerouted { endpoint, .. }] if endpoint.host == "two"),
        "{reported:?}"
    );

    world.unreachable = None;
    for tag in 40..60 {
        send(&mut world, producer, tag..tag + 1);
        world.advance(MS * 1_000);
    }
    assert_eq!(requested(&mut world).last(), Some(&1), "it can be reached again");
    assert!(holds(&world, 60));
}

#[test]
fn connections_that_cannot_be_made_do_not_each_ask_for_all_leaders() {
    let mut world = World::clustered(NODES, 1, 1);
    (world.broker.leader, world.unreachable) = (1, Some("two"));
    let (mut world, _) = start(world);
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    for _ in 0..20 {
        let consumer = world.core.open_consumer(ConsumerConfig::default());
        world.core.assign(consumer, &topic, PartitionIndex(0), Offset(1)).unwrap();
    }
    world.advance(MS * 60_000);
    let requested = world.broker.leaders_requests;
    assert!(requested < 60, "{requested} times in a minute");
}

#[test]
fn a_node_that_comes_back_is_not_kept_waiting_by_those_that_are_out_of_reach() {
    let (mut world, producer) = start(World::clustered(&["one", "two"], 1, 1));
    world.hung = Some("two");
    world.lose("one");
    world.advance(MS * 100);
    world.unreachable = None;
    send(&mut world, producer, 1..2);
    assert!(world.run(MS * 1_500, |world| holds(world, 2)));
}

#[test]
fn client_with_one_bootstrap_address_outlives_that_node() {
    let (mut world, producer) = world();
    world.lose("one");
    send(&mut world, producer, 1..4);
    world.settle();
    assert!(holds(&world, 4), "its leader is there");
    world.events.clear();
    let list = Request::ListTopics(ListTopicsRequest { internal: false });
    world.core.ask(world.now, list, Duration::from_secs(5));
    world.advance(Duration::from_secs(1));
    assert!(matches!(&world.events[..], [Event::Answered { outcome: Ok(_), .. }]), "{:?}", world.events);
}

/// Builds the response of a node that knows these other nodes.
fn reported(others: [u32; 2]) -> LeadersResponse {
    let node = |node| NodeEndpoints { node: NodeId(node), host: node.to_string(), ports: vec![7100] };
    LeadersResponse { nodes: others.map(node).to_vec(), ..LeadersResponse::default() }
}

#[test]
fn stale_leaders_are_avoided_until_new_metadata_arrives() {
    let epochs = |epochs: [i32; 2]| {
        let leader =
            |epoch| PartitionLeader { node: NodeId(2), shard: ShardId(0), epoch: LeaderEpoch(epoch) };
        let partition = |index| PartitionMetadata { index: PartitionIndex(index), ..Default::default() };
        let partitions = [0, 1].map(partition).to_vec();
        let topic = TopicMetadata { name: TOPIC.to_owned(), id: TopicId([1; 16]), partitions, error: 0 };
        let leaders = TopicLeaders { partitions: epochs.map(leader).to_vec() };
        LeadersResponse { topics: vec![topic], leaders: vec![leaders], ..reported([2, 3]) }
    };
    let mut cluster = Cluster::new(vec![Endpoint { host: "1".to_owned(), port: 7100 }]);
    assert_eq!(cluster.want(TOPIC), Ok(None));
    cluster.handle_metadata(epochs([5, 5]));
    let both = [0, 1].map(partition);
    let shard = cluster.leader(MS, both[0]).unwrap().shard;
    cluster.handle_not_leading(MS, shard, &both);
    assert_eq!(both.map(|partition| cluster.leader(MS, partition).is_some()), [false, false]);
    cluster.handle_metadata(epochs([5, 6]));
    assert_eq!(both.map(|partition| cluster.leader(MS, partition).is_some()), [false, true]);
    assert!(cluster.leader(MS * 2_000, both[0]).is_some());
    // A client restricted to one node addresses it as an ordinary node, not as the leader, even if it leads.
    cluster.handle_greeting(
        &Endpoint { host: "2".to_owned(), port: 7100 },
        &HelloResponse { node: NodeId(2), ..HelloResponse::default() },
    );
    assert!(cluster.leader(MS * 2_000, both[0]).is_some());
    cluster.keep_to_one_node();
    assert_eq!(cluster.leader(MS * 2_000, both[0]), None);
}

#[test]
fn responsive_address_keeps_its_turn_whatever_metadata_it_returns() {
    let endpoint = |host: &str| Endpoint { host: host.to_owned(), port: 7100 };
    let mut cluster = Cluster::new(vec![endpoint("1")]);
    cluster.handle_metadata(reported([2, 3]));
    assert!(!cluster.addresses.has_alternative());
    cluster.addresses.handle_failed();
    assert_eq!(cluster.addresses.current(), &endpoint("2"));
    cluster.handle_greeting(&endpoint("2"), &HelloResponse { node: NodeId(2), ..HelloResponse::default() });
    cluster.handle_metadata(reported([1, 3]));
    assert_eq!(cluster.addresses.current(), &endpoint("2"), "members of groups go there, too");
    assert!(cluster.addresses.has_alternative(), "the one that was given");
    cluster.addresses.handle_failed();
    assert_ne!(cluster.addresses.current(), &endpoint("2"));
}

#[test]
fn lost_nodes_are_tried_after_the_others_in_order_of_loss() {
    let endpoint = |host: &str| Endpoint { host: host.to_owned(), port: 7100 };
    let mut cluster = Cluster::new(vec![endpoint("given")]);
    let mut reported_at = |host: &str, node, others| {
        let hello = HelloResponse { node: NodeId(node), ..HelloResponse::default() };
        cluster.handle_greeting(&endpoint(host), &hello);
        cluster.handle_metadata(reported(others));
        others
            .into_iter()
            .filter(|&other| other > node)
            .for_each(|other| cluster.addresses.handle_reached(NodeId(other)));
        cluster.addresses.handle_failed();
        cluster.addresses.current().host.clone()
    };
    assert_eq!(reported_at("given", 1, [2, 3]), "2");
    assert_eq!(reported_at("2", 2, [1, 3]), "3", "the first node is where it was lost");
    assert_eq!(reported_at("3", 3, [1, 2]), "given");
}

#[test]
fn hung_node_is_kept_if_no_other_was_reached() {
    let (mut world, producer) = start(World::clustered(NODES, 1, 1));
    world.hung = Some("one");
    send(&mut world, producer, 1..2);
    world.advance(Duration::from_secs(5));
    world.hung = None;
    world.advance(MS * 10);
    assert_eq!(world.deliveries(producer).len(), 1);
    assert_eq!(world.core.metrics().connections_failed, 0);
}

#[test]
fn client_restricted_to_one_node_contacts_no_other() {
    let mut world = World::clustered(NODES, 1, 1);
    world.broker.leader = 1;
    world.core.keep_to_one_node();
    let (mut world, producer) = start(world);
    send(&mut world, producer, 1..9);
    world.advance(MS * 1_000);
    assert_eq!(requested(&mut world), [0; 8]);
    assert_eq!(world.core.metrics().connections, 2, "one for questions and one for the shard");
}

#[test]
fn response_in_flight_adds_no_other_node_to_a_restricted_client() {
    let mut cluster = Cluster::new(vec![Endpoint { host: "1".to_owned(), port: 7100 }]);
    cluster.keep_to_one_node();
    cluster.handle_metadata(reported([2, 3]));
    assert!(!cluster.addresses.has_others());
}

#[test]
fn batches_that_are_refused_together_wait_as_long_as_one() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(one_by_one());
    world.settle();
    world.append(producer, TOPIC, Some(0), None, "opens the way", 0).unwrap();
    world.settle();
    world.broker.produce_errors.extend([Some(ErrorCode::NotLeader); 5]);
    for tag in 1..=5 {
        world.append(producer, TOPIC, Some(0), None, &format!("v{tag}"), tag).unwrap();
    }
    world.advance(MS * 20);
    assert_eq!(world.broker.values(partition(0)).len(), 6);
}
