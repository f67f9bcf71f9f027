//! Tests of partitions that are read up to an end offset, and of records that outlive their batch.

use core::time::Duration;

use ringmain_wire::ids::TopicId;

use super::world::World;
use crate::core::*;

const TOPIC: &str = "orders";
const FIRST: PartitionId = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));

/// Creates a consumer that reads a range of a partition with 30 records in batches of ten.
fn reading(start: i64, end: i64) -> (World, ConsumerKey) {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    for tag in 0..30 {
        world.append(producer, TOPIC, Some(0), Some("key"), "value", tag).unwrap();
        if tag % 10 == 9 {
            world.settle();
        }
    }
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, FIRST.index, Offset(start)).unwrap();
    world.core.end_at(consumer, FIRST, Offset(end));
    world.settle();
    (world, consumer)
}

#[test]
fn every_range_gives_its_records_and_ends_without_a_further_fetch() {
    let positions = [0, 1, 9, 10, 11, 20, 29, 30];
    for (start, end) in positions.into_iter().flat_map(|start| positions.map(|end| (start, end.max(start)))) {
        let (mut world, consumer) = reading(start, end);
        for offset in start..end {
            assert!(!world.core.is_at_end(consumer));
            assert_eq!(world.core.poll_record(consumer).unwrap().unwrap().offset, Offset(offset));
        }
        assert!(world.core.is_at_end(consumer), "{start}..{end}");
        assert_eq!(world.core.position(consumer, FIRST).unwrap().offset, Offset(end));
        world.advance(Duration::from_secs(10));
        assert_eq!(world.core.poll_record(consumer), None);
        assert_eq!(world.core.metrics().fetches_answered, u64::from(start < end));
    }
}

#[test]
fn a_pause_keeps_the_end() {
    let (mut world, consumer) = reading(5, 15);
    world.core.poll_record(consumer).unwrap().unwrap();
    world.core.set_paused(consumer, FIRST, true);
    assert!(!world.core.is_at_end(consumer));
    world.core.set_paused(consumer, FIRST, false);
    world.settle();
    let rest = core::iter::from_fn(|| world.core.poll_record(consumer));
    assert!(rest.map(|record| record.unwrap().offset.get()).eq(6..15));
    assert!(world.core.is_at_end(consumer));
}

#[test]
fn a_detached_record_shares_no_memory() {
    let (mut world, consumer) = reading(0, 30);
    let mut record = world.core.poll_record(consumer).unwrap().unwrap();
    record.headers.push((record.key.clone().unwrap(), record.value.clone()));
    let are_own = |Record { key, value, headers, .. }: &Record| {
        [key.as_ref(), value.as_ref(), Some(&headers[0].0), headers[0].1.as_ref()]
            .map(|it| it.unwrap().is_unique())
    };
    let detached = record.clone().detach();
    assert_eq!((are_own(&record), are_own(&detached)), ([false; 4], [true; 4]));
    assert_eq!(detached, record);
}
