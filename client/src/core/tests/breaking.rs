//! Tests of the circuit breaker, and of a broker at its connection limit.

use core::time::Duration;

use super::world::World;
use crate::core::*;
use crate::error::{ClientError, Fault};

const TOPIC: &str = "orders";
const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

fn world(breaker: Option<CircuitBreaker>) -> (World, ProducerKey) {
    let mut world = World::with_topic(1, TOPIC, 1);
    if let Some(breaker) = breaker {
        world.core.set_circuit_breaker(breaker);
    }
    let producer =
        world.core.open_producer(ProducerConfig { delivery_timeout: TIMEOUT, ..ProducerConfig::default() });
    world.settle();
    (world, producer)
}

fn post(world: &mut World, producer: ProducerKey) -> Result<(), AppendError> {
    world.append(producer, TOPIC, Some(0), None, "v", 0)
}

/// Sends one record, and waits for its outcome.
fn send(world: &mut World, producer: ProducerKey) -> Result<Stored, ClientError> {
    post(world, producer).unwrap();
    let mut delivery = None;
    world.run(2 * TIMEOUT, |world| {
        delivery = world.core.poll_delivery(producer);
        delivery.is_some()
    });
    delivery.unwrap().outcome
}

fn fail(world: &mut World, producer: ProducerKey, times: u32) {
    world.down = true;
    world.cut_all();
    for _ in 0..times {
        send(world, producer).unwrap_err();
    }
}

/// Returns how much longer records will be refused.
fn refused_for(world: &mut World, producer: ProducerKey) -> Duration {
    match post(world, producer) {
        Err(AppendError::Refused(error @ ClientError::CircuitOpen { retry_in, .. })) => {
            assert_eq!(error.fault(), Fault::Retriable);
            retry_in
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn without_a_breaker_records_are_taken_whatever_has_failed() {
    let (mut world, producer) = world(None);
    fail(&mut world, producer, 7);
    assert_eq!(world.core.metrics().circuit, CircuitState::Closed);
}

#[test]
fn five_failures_open_the_breaker_and_thirty_seconds_later_one_record_probes() {
    let (mut world, producer) = world(Some(CircuitBreaker::default()));
    fail(&mut world, producer, 5);
    assert_eq!(refused_for(&mut world, producer), 30 * SECOND);
    world.down = false;
    world.advance(29 * SECOND);
    assert_eq!(refused_for(&mut world, producer), SECOND);
    world.advance(SECOND);
    post(&mut world, producer).unwrap();
    assert_eq!(refused_for(&mut world, producer), Duration::ZERO);
    assert_eq!(world.core.metrics().circuit, CircuitState::HalfOpen);
    world.advance(SECOND);
    assert!(world.deliveries(producer)[0].outcome.is_ok());
    let ClientMetrics { circuit, circuit_opened, records_rejected, .. } = world.core.metrics();
    assert_eq!((circuit, circuit_opened, records_rejected), (CircuitState::Closed, 1, 3));
    fail(&mut world, producer, 4);
    assert_eq!(world.core.metrics().circuit, CircuitState::Closed, "it counts from nothing again");
}

#[test]
fn failed_probe_reopens_the_breaker_and_an_abandoned_one_does_not() {
    let (mut world, producer) = world(Some(CircuitBreaker::default()));
    fail(&mut world, producer, 5);
    world.advance(30 * SECOND);
    let dropped = world.core.open_producer(ProducerConfig::default());
    post(&mut world, dropped).unwrap();
    world.core.close_producer(dropped);
    fail(&mut world, producer, 1);
    assert_eq!(refused_for(&mut world, producer), 30 * SECOND);
    assert_eq!(world.core.metrics().circuit_opened, 2);
}

#[test]
fn caller_errors_do_not_open_the_breaker() {
    let (mut world, producer) = world(Some(CircuitBreaker::default()));
    for _ in 0..6 {
        world.broker.produce_errors.push_back(Some(ErrorCode::MessageTooLarge));
        assert_eq!(send(&mut world, producer).unwrap_err().fault(), Fault::Caller);
    }
    send(&mut world, producer).unwrap();
}

#[test]
fn records_that_are_never_accepted_open_the_breaker() {
    let (mut world, producer) = world(Some(CircuitBreaker::default()));
    let error = crate::progress::Prerequisite::Metadata(None).timed_out();
    (0..5).for_each(|_| world.core.handle_not_taken(world.now, &error));
    assert_eq!(refused_for(&mut world, producer), 30 * SECOND);
}

#[test]
fn broker_at_its_connection_limit_opens_the_breaker_and_is_named_in_errors() {
    let (mut world, producer) = world(Some(CircuitBreaker::default()));
    world.broker.has_no_room = true;
    let error = send(&mut world, producer).unwrap_err();
    assert!(error.to_string().contains("a connection was refused"), "{error}");
    assert!(world.core.links.is_ready(Lane::Control), "the connection that it has is kept");
    assert!(refused_for(&mut world, producer) < 27 * SECOND, "it opened before the record failed");
    assert!(world.core.metrics().connections_refused >= 5);
}

#[test]
fn after_the_pause_one_record_may_wait_to_be_taken_and_its_caller_may_vanish() {
    let (mut world, producer) = world(Some(CircuitBreaker::default()));
    (0..2).for_each(|_| world.core.begin_waiting(world.now, TIMEOUT).unwrap());
    let error = crate::progress::Prerequisite::Metadata(None).timed_out();
    (0..5).for_each(|_| world.core.handle_not_taken(world.now, &error));
    world.advance(30 * SECOND);
    for (timeout, held_for) in [(TIMEOUT, TIMEOUT), (Duration::MAX, 30 * SECOND)] {
        world.core.begin_waiting(world.now, timeout).unwrap();
        let other = world.core.begin_waiting(world.now, timeout);
        assert!(matches!(other, Err(ClientError::CircuitOpen { .. })), "{other:?}");
        world.advance(held_for);
    }
    world.core.begin_waiting(world.now, TIMEOUT).unwrap();
    send(&mut world, producer).unwrap();
    assert_eq!(world.core.metrics().circuit, CircuitState::Closed);
}
