//! Tests of connections, shard maps, metadata and requests.

use core::time::Duration;

use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    CreateTopicRequest, DescribeTopicRequest, ListTopicsRequest, TIMESTAMP_END,
};

use super::world::World;
use crate::core::*;
use crate::error::{ClientError, Fault};
use crate::fake_broker::BOOTSTRAP_PORT;

const TOPIC: &str = "orders";
const TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn a_refused_first_connection_is_reported_at_once_with_its_address() {
    let mut world = World::new(1, 1);
    world.down = true;
    world.settle();
    let [Event::ConnectFailed(error)] = &world.events[..] else { panic!("{:?}", world.events) };
    assert!(error.to_string().contains("broker:7092"), "{error}");
    assert!(error.to_string().contains("ringmain serve"), "{error}");
    // The client keeps retrying, and later connection losses are not reported that way.
    world.down = false;
    world.advance(Duration::from_secs(1));
    assert_eq!(world.events.pop(), Some(Event::Ready));
    world.events.clear();
    world.down = true;
    world.cut_all();
    world.advance(Duration::from_secs(5));
    assert_eq!(world.events, []);
    let dials = world.dialled.len();
    assert!((5..40).contains(&dials), "{dials} dials in about five seconds");
}

#[test]
fn bytes_of_another_protocol_are_a_failed_connection() {
    let mut core =
        ClientCore::new(ClientConfig::default(), vec![Endpoint { host: "web".to_owned(), port: 80 }], 1);
    let Some(Effect::Connect { connection, .. }) = core.poll_effect(Duration::ZERO) else {
        panic!("no connect")
    };
    core.handle_connected(Duration::ZERO, connection);
    core.handle_received(Duration::ZERO, connection, b"HTTP/1.1 400 Bad Request\r\n\r\n");
    assert_eq!(core.poll_effect(Duration::ZERO), Some(Effect::Close { connection }));
    assert!(matches!(core.poll_event(), Some(Event::ConnectFailed(ClientError::Connect { .. }))));
}

#[test]
fn requests_get_responses_and_are_retried_only_when_safe() {
    let mut world = World::with_topic(1, TOPIC, 3);
    world.broker.frozen = true;
    let list = world.core.ask(world.now, Request::ListTopics(ListTopicsRequest { internal: false }), TIMEOUT);
    let create =
        CreateTopicRequest { name: "new".to_owned(), partitions: 1, ..CreateTopicRequest::default() };
    let create = world.core.ask(world.now, Request::CreateTopic(create), TIMEOUT);
    world.settle();
    world.cut_all();
    world.broker.frozen = false;
    world.events.clear();
    world.advance(Duration::from_secs(2));
    let outcome = |requested: RequestId| {
        let found = world.events.iter().find_map(|event| match event {
            Event::Answered { request, outcome } if *request == requested => Some(outcome.clone()),
            _ => None,
        });
        found.expect("answered")
    };
    assert_eq!(outcome(create), Err(ClientError::ConnectionLost { request: "create_topic" }));
    let Ok(Answer::Topics(topics)) = outcome(list) else { panic!("{:?}", outcome(list)) };
    assert_eq!(topics.topics[0].partitions, 3);
}

#[test]
fn topic_gets_the_requested_replicas() {
    let mut world = World::new(1, 1);
    world.settle();
    world.events.clear();
    for (name, replication_factor) in [("single", 1), ("default", 0)] {
        let request = CreateTopicRequest { replication_factor, ..CreateTopicRequest::new(name, 1) };
        world.core.create_topic(world.now, request, TIMEOUT);
        world.settle();
    }
    let responded = |event: &Event| matches!(event, Event::Answered { outcome: Ok(Answer::Topic(_)), .. });
    assert!(world.events.len() == 2 && world.events.iter().all(responded), "{:?}", world.events);
    assert_eq!(world.broker.created, [(Api::CreateTopicWithReplicas, 1), (Api::CreateTopicWithReplicas, 0)]);
}

#[test]
fn only_a_broker_that_is_too_old_is_refused_in_the_handshake() {
    let events = |version| {
        let mut world = World::new(1, 1);
        world.broker.version = version;
        world.settle();
        world.events
    };
    for version in ["0.4.0", "0.4.1-rc.1", "0.10.0", "1.0.0"] {
        assert_eq!(events(version), [Event::Ready], "{version}");
    }
    let message = "the broker runs release 0.3.9, and this client needs 0.4.0 or later; upgrade the broker, or use a client of \
                   its release";
    assert_eq!(
        events("0.3.9"),
        [Event::ConnectFailed(ClientError::refused(ErrorCode::UnsupportedVersion, message))]
    );
}

#[test]
fn request_without_a_response_times_out_and_a_refused_one_gives_the_reason() {
    let mut world = World::with_topic(1, TOPIC, 3);
    world.events.clear();
    let describe = Request::DescribeTopic(DescribeTopicRequest { name: TOPIC.to_owned() });
    world.core.ask(world.now, describe, TIMEOUT);
    world.settle();
    let Some(Event::Answered { outcome: Err(error), .. }) = world.events.pop() else {
        panic!("{:?}", world.events)
    };
    assert_eq!((error.code(), error.fault()), (ErrorCode::Unsupported, Fault::Caller));
    world.broker.frozen = true;
    world.core.ask(world.now, Request::ListTopics(ListTopicsRequest { internal: false }), TIMEOUT);
    world.advance(TIMEOUT - Duration::from_millis(1));
    assert_eq!(world.events, []);
    world.advance(Duration::from_millis(1));
    assert!(matches!(
        &world.events[..],
        [Event::Answered { outcome: Err(ClientError::TimedOut { .. }), .. }]
    ));
}

#[test]
fn offsets_are_requested_from_the_owner_and_a_missing_partition_is_named() {
    let mut world = World::with_topic(3, TOPIC, 3);
    world.events.clear();
    let request = |partition| Request::ListOffsets {
        topic: TOPIC.to_owned(),
        partition: PartitionIndex(partition),
        timestamp: TIMESTAMP_END,
    };
    world.core.ask(world.now, request(2), TIMEOUT);
    world.settle();
    assert!(world.dialled.contains(&7102), "{:?}", world.dialled);
    assert!(matches!(&world.events[..], [Event::Answered { outcome: Ok(Answer::Offset(_)), .. }]));
    world.core.ask(world.now, request(3), TIMEOUT);
    world.settle();
    let Some(Event::Answered { outcome: Err(error), .. }) = world.events.pop() else {
        panic!("{:?}", world.events)
    };
    assert_eq!(error.code(), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn fewer_shards_after_a_restart_are_learnt_from_the_new_greeting() {
    let mut world = World::with_topic(4, TOPIC, 4);
    let producer = world.core.open_producer(ProducerConfig::default());
    for round in 0..3_u64 {
        for partition in 0..4 {
            world.append(producer, TOPIC, Some(partition), None, "v", round).unwrap();
        }
        world.advance(Duration::from_secs(3));
        let deliveries = world.deliveries(producer);
        assert_eq!(deliveries.len(), 4, "round {round}");
        assert!(deliveries.iter().all(|delivery| delivery.outcome.is_ok()), "{deliveries:?}");
        world.broker.restart([1, 3][round as usize % 2]);
        world.cut_all();
    }
}

#[test]
fn partitions_that_others_added_are_found_when_missed_and_after_a_while() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    world.broker.set_partitions(TOPIC, 2);
    let missed = world.append(producer, TOPIC, Some(1), None, "v", 0);
    assert!(matches!(missed, Err(AppendError::Refused(_))), "{missed:?}");
    assert_eq!(world.append(producer, TOPIC, Some(1), None, "v", 0), Err(AppendError::AwaitingMetadata));
    world.settle();
    assert_eq!(world.append(producer, TOPIC, Some(1), None, "v", 0), Ok(()));
    world.broker.set_partitions(TOPIC, 3);
    world.advance(Duration::from_secs(301));
    assert_eq!(world.core.topic(TOPIC).unwrap().unwrap().partitions(), 3);
}

#[test]
fn lost_connections_are_not_dialled_for_nothing_and_idle_ones_are_closed() {
    let mut world = World::with_topic(2, TOPIC, 2);
    let producer = world.core.open_producer(ProducerConfig::default());
    for partition in 0..2 {
        world.append(producer, TOPIC, Some(partition), None, "v", 0).unwrap();
    }
    world.advance(Duration::from_secs(1));
    assert_eq!(world.core.metrics().connections, 3, "one for questions and one a shard");
    world.dialled.clear();
    world.cut_all();
    world.advance(Duration::from_secs(60));
    assert_eq!(world.dialled, [BOOTSTRAP_PORT], "nothing waits for a shard");
    world.append(producer, TOPIC, Some(1), None, "v", 0).unwrap();
    world.advance(Duration::from_secs(1));
    assert_eq!(world.deliveries(producer).len(), 3);
    assert_eq!(world.core.metrics().connections, 2);
    world.advance(ClientConfig::default().idle_timeout);
    assert_eq!(world.core.metrics().connections, 1);
    world.append(producer, TOPIC, Some(1), None, "v", 0).unwrap();
    world.advance(Duration::from_secs(1));
    assert_eq!(world.deliveries(producer).len(), 1, "dialled again when it is needed");
}

#[test]
fn every_configured_duration_may_be_zero_or_infinite() {
    for idle_timeout in [Duration::ZERO, Duration::MAX] {
        let config = ClientConfig {
            idle_timeout,
            connect_timeout: Duration::MAX,
            request_timeout: Duration::MAX,
            ..ClientConfig::default()
        };
        let mut world = World::with_config(2, 1, config);
        world.broker.create_topic(TOPIC, 1);
        world.now = Duration::from_secs(1);
        let producer = world.core.open_producer(ProducerConfig {
            linger: Duration::MAX,
            delivery_timeout: Duration::MAX,
            ..ProducerConfig::default()
        });
        let consumer = world
            .core
            .open_consumer(ConsumerConfig { fetch_wait: Duration::MAX, ..ConsumerConfig::default() });
        world.core.ask(world.now, Request::ListTopics(ListTopicsRequest { internal: false }), Duration::MAX);
        assert_eq!(world.core.topic(TOPIC), Ok(None));
        world.settle();
        let topic = world.core.topic(TOPIC).unwrap().unwrap();
        world.core.assign(consumer, &topic, PartitionIndex(0), Offset::ZERO).unwrap();
        world.append(producer, TOPIC, Some(0), None, "v", 0).unwrap();
        world.advance(Duration::from_secs(1));
        assert_eq!(world.deliveries(producer), [], "it lingers");
        world.core.flush(producer);
        world.advance(Duration::from_secs(1));
        assert_eq!(world.deliveries(producer).len(), 1);
        assert!(matches!(world.core.poll_fetched(consumer), Some(Fetched::Records { .. })));
    }
}

#[test]
fn metrics_count_what_was_sent_again() {
    let mut world = World::with_topic(1, TOPIC, 1);
    world.broker.produce_errors.extend([Some(ErrorCode::OverBudget), Some(ErrorCode::InvalidTimestamp)]);
    let producer = world.core.open_producer(ProducerConfig::default());
    for _ in 0..2 {
        world.append(producer, TOPIC, Some(0), None, "v", 0).unwrap();
        world.advance(Duration::from_secs(1));
    }
    world.deliveries(producer);
    let metrics = world.core.metrics();
    assert_eq!((metrics.batches_sent, metrics.batches_retried), (3, 1));
    assert_eq!((metrics.records_delivered, metrics.records_failed), (1, 1));
    assert_eq!(metrics.buffered_bytes, 0);
}

#[test]
fn connection_loss_and_recovery_are_each_reported_once() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let reported = |world: &mut World| core::iter::from_fn(|| world.core.poll_outage()).collect::<Vec<_>>();
    assert_eq!(reported(&mut world), []);
    world.down = true;
    world.cut_all();
    world.advance(Duration::from_secs(20));
    let lost = reported(&mut world);
    assert!(matches!(&lost[..], [Outage::Began { reason, .. }] if reason == "cut"), "{lost:?}");
    world.down = false;
    world.advance(Duration::from_secs(20));
    let back = reported(&mut world);
    assert!(matches!(&back[..], [Outage::Ended { .. }]), "{back:?}");
}
