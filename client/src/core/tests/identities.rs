//! Tests of producers that continue with a new identity.

use core::time::Duration;

use ringmain_wire::native::errors::ErrorCode;

use super::producing::{TOPIC, one_by_one, partition};
use super::world::World;
use crate::core::{Acks, ProducerConfig};

#[test]
fn fresh_identity_starts_only_after_the_last_batch_of_the_previous_one() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(one_by_one());
    world.settle();
    for tag in 0..3 {
        world.append(producer, TOPIC, Some(0), None, &format!("v{tag}"), tag).unwrap();
    }
    // v0 is refused temporarily and v1 permanently. v2 needs a fresh identity, and must not overtake v0.
    let (passing, lasting) = (Some(ErrorCode::OverBudget), Some(ErrorCode::InvalidTimestamp));
    world.broker.produce_errors.extend([passing, lasting, None, passing]);
    world.advance(Duration::from_secs(3));
    let values: Vec<_> = world.broker.values(partition(0)).into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, [b"v0", b"v2"]);
}

#[test]
fn a_producer_that_the_broker_has_forgotten_goes_on_under_a_fresh_identity() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(one_by_one());
    world.settle();
    world.append(producer, TOPIC, Some(0), None, "v0", 0).unwrap();
    world.settle();
    world.broker.produce_errors.extend([Some(ErrorCode::UnknownProducer); 2]);
    for tag in 1..=3 {
        world.append(producer, TOPIC, Some(0), None, &format!("v{tag}"), tag).unwrap();
    }
    world.advance(Duration::from_secs(1));
    let deliveries = world.deliveries(producer);
    assert!(deliveries.len() == 4 && deliveries.iter().all(|it| it.outcome.is_ok()), "{deliveries:?}");
    let values: Vec<_> = world.broker.values(partition(0)).into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, [b"v0", b"v1", b"v2", b"v3"]);
    let (first, last) = (world.broker.attempts[0], world.broker.attempts[world.broker.attempts.len() - 1]);
    assert_ne!(first.producer, last.producer);
}

#[test]
fn acks_1_producer_continues_after_records_lost_with_the_leader() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig { acks: Acks::Leader, ..one_by_one() });
    world.settle();
    world.append(producer, TOPIC, Some(0), None, "v0", 0).unwrap();
    world.settle();
    // The leader is lost while the next records are in flight to it, and its successor lacks what it had acknowledged.
    world.broker.frozen = true;
    for tag in 1..=3 {
        world.append(producer, TOPIC, Some(0), None, &format!("v{tag}"), tag).unwrap();
    }
    world.settle();
    world.cut_all();
    world.broker.frozen = false;
    world.broker.produce_errors.push_back(Some(ErrorCode::OutOfOrderSequence));
    world.advance(Duration::from_secs(3));
    let deliveries = world.deliveries(producer);
    assert!(deliveries.len() == 4 && deliveries.iter().all(|it| it.outcome.is_ok()), "{deliveries:?}");
    let values: Vec<_> = world.broker.values(partition(0)).into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, [b"v0", b"v1", b"v2", b"v3"]);
}

#[test]
fn batch_that_a_previous_leader_may_have_replicated_fails_with_its_successors() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(one_by_one());
    world.settle();
    world.append(producer, TOPIC, Some(0), None, "v0", 0).unwrap();
    world.settle();
    // The next leader may have both batches, and no longer accepts the first because the topic's limits have changed.
    let (moved, lasting) = (Some(ErrorCode::NotLeader), Some(ErrorCode::MessageTooLarge));
    world.broker.produce_errors.extend([moved, moved, lasting]);
    for tag in 1..=2 {
        world.append(producer, TOPIC, Some(0), None, &format!("v{tag}"), tag).unwrap();
    }
    world.advance(Duration::from_secs(3));
    let failed = world.deliveries(producer).into_iter().filter(|delivery| delivery.outcome.is_err());
    assert_eq!(failed.map(|delivery| delivery.records[0].tag.0).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(world.broker.values(partition(0)).len(), 1, "the second would be there twice");
}

/// While leadership moves, a node may forward two batches along different routes, so that the second reaches the leader first.
#[test]
fn batch_that_overtook_its_predecessor_is_resent_once() {
    for (gaps, is_stored) in [(1, true), (2, false)] {
        let mut world = World::with_topic(1, TOPIC, 1);
        let producer = world.core.open_producer(one_by_one());
        world.settle();
        world.broker.produce_errors.push_back(None);
        world.broker.produce_errors.extend(vec![Some(ErrorCode::OutOfOrderSequence); gaps]);
        for tag in 0..2 {
            world.append(producer, TOPIC, Some(0), None, "v", tag).unwrap();
        }
        world.settle();
        let outcomes: Vec<bool> = world.deliveries(producer).iter().map(|it| it.outcome.is_ok()).collect();
        assert_eq!(outcomes, [true, is_stored]);
        assert_eq!(world.broker.values(partition(0)).len(), 1 + usize::from(is_stored));
    }
}
