//! Batches with invalid records: the others are stored once and in order.

use core::time::Duration;

use ringmain_wire::batch::Codec;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::conditions::EXPECT_PREVIOUS;
use ringmain_wire::native::errors::ErrorCode;

use super::producing::{TOPIC, partition};
use super::world::{Faults, World};
use crate::core::*;
use crate::error::{ClientError, Fault};
use crate::fake_broker::INVALID_VALUE;

/// Appends records whose values are their numbers, apart from the invalid ones.
fn append(world: &mut World, producer: ProducerKey, records: u64, is_invalid: impl Fn(u64) -> bool) {
    for tag in 0..records {
        let value = if is_invalid(tag) { INVALID_VALUE.to_owned() } else { tag.to_string() };
        world.append(producer, TOPIC, Some(0), None, &value, tag).unwrap();
    }
}

/// Returns the outcome of each record by its number, after checking that every reported offset has that record.
fn outcomes(world: &mut World, producer: ProducerKey) -> Vec<(u64, Option<ClientError>)> {
    let values = world.broker.values(partition(0));
    let mut outcomes = Vec::new();
    for delivery in world.deliveries(producer) {
        for (index, record) in (0..).zip(&delivery.records) {
            if let Some(offset) = delivery.outcome.as_ref().ok().and_then(|stored| stored.offset(index)) {
                assert_eq!(values[offset.get() as usize].1, record.tag.0.to_string().into_bytes());
            }
            outcomes.push((record.tag.0, delivery.outcome.clone().err()));
        }
    }
    outcomes.sort_by_key(|(tag, _)| *tag);
    outcomes
}

fn stored(world: &World) -> Vec<u64> {
    let values = world.broker.values(partition(0)).into_iter();
    values.map(|(_, value)| String::from_utf8(value).unwrap().parse().unwrap()).collect()
}

#[test]
fn only_the_invalid_records_of_a_batch_fail() {
    for (codec, idempotent) in [(Codec::None, true), (Codec::Zstd, true), (Codec::None, false)] {
        let mut world = World::with_topic(1, TOPIC, 1);
        let config = ProducerConfig { codec, idempotent, batch_bytes: 400, ..ProducerConfig::default() };
        let producer = world.core.open_producer(config);
        let is_invalid = |tag| tag % 37 == 0 || (100..110).contains(&tag) || tag == 299;
        append(&mut world, producer, 300, is_invalid);
        world.settle();
        assert_eq!(stored(&world), Vec::from_iter((0..300).filter(|&tag| !is_invalid(tag))));
        let outcomes = outcomes(&mut world, producer);
        assert_eq!(outcomes.len(), 300);
        for (tag, error) in outcomes {
            let failure = error.map(|error| (error.code(), error.fault(), error.may_have_happened()));
            assert_eq!(failure, is_invalid(tag).then_some((ErrorCode::InvalidBatch, Fault::Caller, false)));
        }
        assert_eq!(world.core.buffered_bytes(producer), 0);
        let identities: SortedSet<_> = world.broker.attempts.iter().map(|attempt| attempt.producer).collect();
        assert_eq!(identities.len(), 1);
    }
}

#[test]
fn a_batch_of_only_invalid_records_is_sent_once() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    append(&mut world, producer, 500, |_| true);
    world.settle();
    assert_eq!(world.broker.attempts.len(), 1);
    assert_eq!(outcomes(&mut world, producer).iter().filter(|(_, error)| error.is_some()).count(), 500);
}

#[test]
fn a_change_of_the_leader_before_the_refusal_costs_no_valid_record() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    world.broker.produce_errors.push_back(Some(ErrorCode::NotLeader));
    append(&mut world, producer, 8, |tag| tag == 5);
    world.advance(Duration::from_secs(3));
    assert_eq!(stored(&world), [0, 1, 2, 3, 4, 6, 7]);
}

#[test]
fn records_that_share_an_outcome_are_not_separated() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    append(&mut world, producer, 2, |tag| tag == 1);
    let headers = [(EXPECT_PREVIOUS.as_bytes(), None)];
    let record = ProduceRecord::new("2").partition(PartitionIndex(0)).headers(&headers);
    world.core.append(world.now, producer, TOPIC, &record, RecordTag(2)).unwrap();
    world.settle();
    assert_eq!(stored(&world), [0; 0]);
    assert_eq!(outcomes(&mut world, producer).len(), 3);
}

#[test]
fn lost_connections_neither_repeat_nor_reorder_the_parts() {
    for seed in 0..200 {
        let mut world = World::new(1, seed);
        world.broker.create_topic(TOPIC, 1);
        assert!(world.run(Duration::from_secs(5), |world| matches!(world.core.topic(TOPIC), Ok(Some(_)))));
        let producer =
            world.core.open_producer(ProducerConfig { batch_bytes: 300, ..ProducerConfig::default() });
        let is_invalid = |tag| tag % 23 == seed % 23;
        append(&mut world, producer, 150, is_invalid);
        world.faults = Faults { cut: 30, ..Faults::default() };
        assert!(world.run(Duration::from_secs(600), |world| world.core.buffered_bytes(producer) == 0));
        let stored = stored(&world);
        assert!(stored.is_sorted_by(|earlier, later| earlier < later), "seed {seed}: {stored:?}");
        let outcomes = outcomes(&mut world, producer);
        assert_eq!(outcomes.len(), 150);
        for (tag, error) in outcomes {
            let is_stored = stored.contains(&tag);
            let is_true = error.as_ref().map_or(is_stored, |error| {
                (!is_stored || error.may_have_happened())
                    && (is_invalid(tag) || error.fault() != Fault::Caller)
            });
            assert!(is_true, "seed {seed}, record {tag}: {error:?}");
        }
    }
}
