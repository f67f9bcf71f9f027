//! Tests of a node that hangs but keeps its connections open.

use core::time::Duration;

use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::groups::JoinGroupRequest;

use super::producing::{TOPIC, one_by_one, partition};
use super::world::World;
use crate::core::*;

const MS: Duration = Duration::from_millis(1);

/// Creates a client with these addresses that knows the topic, and a producer.
fn world(hosts: &[&str]) -> (World, ProducerKey) {
    let mut world = World::with_brokers(hosts, 2, 1, ClientConfig::default());
    world.broker.create_topic(TOPIC, 2);
    let producer = world.core.open_producer(one_by_one());
    assert_eq!(world.core.topic(TOPIC), Ok(None));
    world.advance(MS * 10);
    world.append(producer, TOPIC, Some(0), None, "first", 0).unwrap();
    world.advance(MS * 10);
    assert_eq!(world.deliveries(producer).len(), 1);
    (world, producer)
}

#[test]
fn a_node_that_hangs_is_left_for_the_next_within_a_second_and_nothing_comes_twice() {
    let (mut world, producer) = world(&["one", "two"]);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset(1)).unwrap();
    world.advance(MS * 10);
    world.hung = Some("one");
    for tag in 1..4 {
        world.append(producer, TOPIC, Some(0), None, "v", tag).unwrap();
    }
    let is_there = |world: &mut World| world.broker.values(partition(0)).len() == 4;
    assert!(!world.run(MS * 450, is_there), "it may only be late");
    assert!(world.run(MS * 250, is_there), "it takes longer than 700 ms");
    world.advance(MS * 100);
    assert!(world.deliveries(producer).iter().all(|delivery| delivery.outcome.is_ok()));
    assert!(world.core.poll_fetched(consumer).is_some(), "who reads goes on, too");

    // The client switches back when the second node hangs.
    world.hung = Some("two");
    world.append(producer, TOPIC, Some(0), None, "v", 4).unwrap();
    assert!(world.run(MS * 700, |world| world.broker.values(partition(0)).len() == 5));
}

#[test]
fn node_that_responds_late_is_not_abandoned() {
    let (mut world, producer) = world(&["one", "two"]);
    // The node's log is stalled: produce requests get no response, but the smallest request does.
    world.broker.holds_produces = true;
    world.append(producer, TOPIC, Some(0), None, "v", 1).unwrap();
    let dialled = world.dialled.len();
    world.advance(Duration::from_secs(10));
    assert_eq!(world.dialled.len(), dialled + 1, "the connection for that question");
    world.broker.holds_produces = false;
    world.advance(MS * 10);
    assert_eq!(world.deliveries(producer).len(), 1);
    assert_eq!(world.core.metrics().connections_failed, 0);
}

#[test]
fn consumer_waiting_for_records_abandons_no_node() {
    let (mut world, _) = world(&["one", "two"]);
    let consumer =
        world.core.open_consumer(ConsumerConfig { fetch_wait: MS * 3_000, ..ConsumerConfig::default() });
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset(1)).unwrap();
    world.advance(Duration::from_secs(20));
    assert_eq!(world.core.metrics().connections_failed, 0);
}

#[test]
fn a_node_that_finds_no_leaders_is_left_after_a_while() {
    let (mut world, producer) = world(&["one", "two"]);
    // The node is isolated from the others, and reports that immediately each time.
    world.broker.produce_errors.extend([Some(ErrorCode::NotLeader); 100]);
    world.append(producer, TOPIC, Some(0), None, "v", 1).unwrap();
    world.advance(MS * 2_900);
    assert_eq!(world.core.metrics().connections_failed, 0, "an election may take a while");
    world.advance(MS * 2_000);
    assert!(world.core.metrics().connections_failed > 0);
    world.broker.produce_errors.clear();
    world.advance(MS * 2_000);
    assert!(world.deliveries(producer).iter().all(|delivery| delivery.outcome.is_ok()));
    assert_eq!(world.broker.values(partition(0)).len(), 2);
}

#[test]
fn a_node_that_does_not_join_its_cluster_is_left_after_a_while() {
    let mut world = World::with_brokers(&["one", "two"], 2, 1, ClientConfig::default());
    world.broker.create_topic(TOPIC, 2);
    world.broker.has_not_joined = true;
    assert_eq!(world.core.topic(TOPIC), Ok(None));
    world.advance(MS * 2_900);
    assert_eq!(world.core.metrics().connections_failed, 0, "it may be about to");
    world.advance(MS * 2_000);
    assert!(world.core.metrics().connections_failed > 0);
    world.broker.has_not_joined = false;
    world.advance(MS * 2_000);
    assert!(matches!(world.core.topic(TOPIC), Ok(Some(_))));
}

#[test]
fn node_that_assigns_no_producer_ids_is_abandoned_after_a_while() {
    let (mut world, _) = world(&["one", "two"]);
    world.broker.has_not_joined = true;
    let producer = world.core.open_producer(one_by_one());
    world.append(producer, TOPIC, Some(0), None, "v", 1).unwrap();
    world.advance(MS * 2_900);
    assert_eq!(world.core.metrics().connections_failed, 0, "an election may take a while");
    world.advance(MS * 2_000);
    assert!(world.core.metrics().connections_failed > 0);
    world.broker.has_not_joined = false;
    world.advance(MS * 2_000);
    assert_eq!(world.deliveries(producer).len(), 1);
}

#[test]
fn a_node_that_lacks_a_leader_now_and_then_is_not_left() {
    let mut world = World::with_brokers(&["one", "two"], 2, 1, ClientConfig::default());
    for name in ["orders", "invoices"] {
        world.broker.create_topic(name, 2);
        world.broker.has_not_joined = true;
        assert_eq!(world.core.topic(name), Ok(None));
        world.advance(MS * 100);
        world.broker.has_not_joined = false;
        world.advance(MS * 5_000);
        assert!(matches!(world.core.topic(name), Ok(Some(_))));
    }
    assert_eq!(world.core.metrics().connections_failed, 0);
}

#[test]
fn the_only_address_is_kept() {
    let (mut world, producer) = world(&["one"]);
    world.hung = Some("one");
    world.append(producer, TOPIC, Some(0), None, "v", 1).unwrap();
    world.advance(Duration::from_secs(5));
    world.hung = None;
    world.advance(MS * 10);
    assert_eq!(world.deliveries(producer).len(), 1);
    assert_eq!(world.core.metrics().connections_failed, 0);
}

/// Sends a request as a group member, with the given timeout. The fake broker refuses it immediately.
fn send_request(world: &mut World, member: ConsumerKey, timeout: Duration) {
    let request = Call::coordinator(Api::JoinGroup, JoinGroupRequest::default());
    world.core.call(world.now, request.on_connection_of(member), timeout);
}

#[test]
fn joining_member_waits_for_other_members_but_not_for_a_hung_node() {
    let (mut world, _) = world(&["one", "two"]);
    let member = world.core.open_consumer(ConsumerConfig::default());
    let has_response = |world: &mut World| world.core.poll_response().is_some();
    send_request(&mut world, member, MS * 330_000);
    assert!(world.run(MS * 10, has_response));
    world.hung = Some("one");
    send_request(&mut world, member, MS * 330_000);
    assert!(!world.run(MS * 900, has_response), "others may be long in joining");
    assert!(world.run(MS * 300, has_response), "it takes longer than 1.2 s");
}

#[test]
fn shorter_timeout_does_not_abandon_a_node_before_a_response_can_arrive() {
    let (mut world, _) = world(&["one", "two"]);
    let member = world.core.open_consumer(ConsumerConfig::default());
    let has_response = |world: &mut World| world.core.poll_response().is_some();
    send_request(&mut world, member, MS * 3_000);
    assert!(world.run(MS * 10, has_response));
    // A member without partitions sends few requests.
    world.advance(MS * 3_000);
    world.hung = Some("one");
    send_request(&mut world, member, MS * 3_000);
    assert!(!world.run(MS * 100, has_response));
    world.hung = None;
    assert!(world.run(MS * 10, has_response));
    assert_eq!(world.core.metrics().connections_failed, 0);
}
