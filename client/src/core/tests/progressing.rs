//! Tests that errors report how far a record or request got, compared with what the broker has.

use core::time::Duration;

use ringmain_wire::ids::TopicId;
use ringmain_wire::native::messages::CreateTopicRequest;

use super::world::World;
use crate::core::*;
use crate::{ClientError, Progress};

const TOPIC: &str = "orders";
const FIRST: PartitionId = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
const TIMEOUT: Duration = Duration::from_secs(10);

/// A producer that has stored one record.
fn connected() -> (World, ProducerKey) {
    let mut world = World::with_topic(1, TOPIC, 1);
    let config = ProducerConfig { delivery_timeout: TIMEOUT, ..ProducerConfig::default() };
    let producer = world.core.open_producer(config);
    send(&mut world, producer);
    assert!(world.deliveries(producer)[0].outcome.is_ok());
    (world, producer)
}

fn send(world: &mut World, producer: ProducerKey) {
    world.append(producer, TOPIC, Some(0), None, "v", 0).unwrap();
    world.settle();
}

fn failure(world: &mut World, producer: ProducerKey) -> ClientError {
    world.advance(TIMEOUT);
    world.deliveries(producer).remove(0).outcome.unwrap_err()
}

fn go_down(world: &mut World) {
    world.down = true;
    world.cut_all();
}

#[test]
fn record_without_a_response_is_distinguished_from_one_never_sent() {
    let (mut world, producer) = connected();
    world.broker.holds_produces = true;
    send(&mut world, producer);
    go_down(&mut world);
    let pending = failure(&mut world, producer);
    send(&mut world, producer);
    let unsent = failure(&mut world, producer);
    assert_eq!(unsent.to_string(), "timed out waiting for delivery within 10000 ms, never sent");
    for (error, progress) in [(pending, Progress::Unknown), (unsent, Progress::NotSent)] {
        assert!(matches!(error, ClientError::TimedOut { .. }), "{error}");
        assert_eq!(error.progress(), progress, "{error}");
    }
}

#[test]
fn refusals_prove_that_nothing_is_stored_unless_one_leaves_it_open() {
    use ErrorCode::{DiskFull, InvalidTimestamp, NotLeader, TimedOut};
    for (first, others, progress) in [
        (DiskFull, DiskFull, Progress::Refused),
        (DiskFull, InvalidTimestamp, Progress::Refused),
        (TimedOut, DiskFull, Progress::Unknown),
        (NotLeader, DiskFull, Progress::Unknown),
        (TimedOut, InvalidTimestamp, Progress::Unknown),
    ] {
        let (mut world, producer) = connected();
        world.broker.produce_errors.push_back(Some(first));
        world.broker.produce_errors.extend([Some(others); 100]);
        send(&mut world, producer);
        let error = failure(&mut world, producer);
        assert_eq!(error.progress(), progress, "{first}, {others}: {error}");
        assert!(error.may_have_happened() || world.broker.values(FIRST).len() == 1);
    }
}

#[test]
fn request_errors_report_progress_like_record_errors() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let create = |world: &mut World| {
        world.events.clear();
        world.core.ask(world.now, Request::CreateTopic(CreateTopicRequest::new("more", 1)), TIMEOUT);
        world.advance(TIMEOUT);
        match world.events.pop() {
            Some(Event::Answered { outcome: Err(error), .. }) => error.progress(),
            other => panic!("{other:?}"),
        }
    };
    world.broker.frozen = true;
    assert_eq!(create(&mut world), Progress::Unknown);
    go_down(&mut world);
    assert_eq!(create(&mut world), Progress::NotSent);
}
