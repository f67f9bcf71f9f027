//! Tests of prefetching, skipping within batches, surviving restarts, and reporting failures.

use core::time::Duration;

use ringmain_wire::batch::Codec;
use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::errors::ErrorCode;

use super::world::World;
use crate::core::*;
use crate::error::{ClientError, Fault};

const TOPIC: &str = "orders";
const FIRST: PartitionId = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));

/// Creates a topic with `records` records in partition 0, ten per batch.
fn filled(records: u64, codec: Codec) -> World {
    let mut world = World::with_topic(2, TOPIC, 2);
    let producer = world.core.open_producer(ProducerConfig { codec, ..ProducerConfig::default() });
    for tag in 0..records {
        world.append(producer, TOPIC, Some(0), Some("key"), &format!("v{tag}"), tag).unwrap();
        if tag % 10 == 9 {
            world.settle();
        }
    }
    world.settle();
    assert_eq!(world.broker.values(FIRST).len(), records as usize);
    world
}

fn assign(world: &mut World, consumer: ConsumerKey, offset: i64) {
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(0), Offset(offset)).unwrap();
}

/// Returns everything that can be read now.
fn read(world: &mut World, consumer: ConsumerKey) -> Vec<(i64, String)> {
    let mut read = Vec::new();
    loop {
        world.settle();
        match world.core.poll_fetched(consumer) {
            Some(Fetched::Records { records, .. }) => {
                assert!(!records.is_empty());
                read.extend(records.iter().map(|record| {
                    let value = String::from_utf8(record.value.clone().unwrap().to_vec()).unwrap();
                    (record.offset.get(), value)
                }));
            }
            Some(Fetched::Failed { error, .. }) => panic!("{error}"),
            None => return read,
        }
    }
}

fn expected(from: i64, to: i64) -> Vec<(i64, String)> {
    (from..to).map(|offset| (offset, format!("v{offset}"))).collect()
}

#[test]
fn reading_begins_within_a_batch_with_every_codec() {
    for codec in Codec::ALL {
        let mut world = filled(35, codec);
        let consumer = world.core.open_consumer(ConsumerConfig::default());
        assign(&mut world, consumer, 7);
        assert_eq!(read(&mut world, consumer), expected(7, 35), "{codec:?}");
        let position = Position { offset: Offset(35), high_watermark: Some(Offset(35)) };
        assert_eq!(world.core.position(consumer, FIRST), Some(position));
    }
}

#[test]
fn a_seek_forgets_what_was_fetched_and_what_is_under_way() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 0);
    world.settle();
    assign(&mut world, consumer, 25);
    world.advance(Duration::from_secs(1));
    assert_eq!(read(&mut world, consumer), expected(25, 30));
    world.core.set_paused(consumer, FIRST, true);
    assign(&mut world, consumer, 28);
    world.advance(Duration::from_secs(1));
    assert_eq!(read(&mut world, consumer), [], "paused");
    world.core.set_paused(consumer, FIRST, false);
    assert_eq!(read(&mut world, consumer), expected(28, 30));
    world.core.unassign(consumer, FIRST);
    assert_eq!(world.core.position(consumer, FIRST), None);
}

#[test]
fn consumer_that_unassigns_all_partitions_reads_nothing_more() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 0);
    world.settle();
    world.core.unassign_all(consumer);
    world.advance(Duration::from_secs(1));
    assert_eq!(read(&mut world, consumer), []);
    assert_eq!(world.core.position(consumer, FIRST), None);
}

#[test]
fn paused_partition_keeps_its_position_and_returns_no_prefetched_records() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 5);
    world.settle();
    world.core.set_paused(consumer, FIRST, true);
    assert_eq!(read(&mut world, consumer), []);
    world.core.set_paused(consumer, FIRST, false);
    // A fetch that is waiting at the log end has to return first.
    world.advance(Duration::from_secs(1));
    assert_eq!(read(&mut world, consumer), expected(5, 30));
}

#[test]
fn a_fetch_from_before_a_seek_is_thrown_away() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 30);
    world.settle();
    // The fetch is parked at the log end, and gets its response only after the seek.
    assign(&mut world, consumer, 5);
    let producer = world.core.open_producer(ProducerConfig::default());
    world.append(producer, TOPIC, Some(0), None, "v30", 0).unwrap();
    assert_eq!(read(&mut world, consumer), expected(5, 31));
}

#[test]
fn new_records_wake_a_parked_fetch_and_restarts_lose_and_repeat_nothing() {
    let mut world = filled(10, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 0);
    assert_eq!(read(&mut world, consumer), expected(0, 10));
    let producer = world.core.open_producer(ProducerConfig::default());
    for round in 1..=3 {
        for tag in 0..10 {
            let value = format!("v{}", round * 10 + tag);
            world.append(producer, TOPIC, Some(0), None, &value, tag as u64).unwrap();
        }
        // No time passes unless the broker was restarted: the produce wakes the fetch.
        if round > 1 {
            world.advance(Duration::from_secs(2));
        }
        assert_eq!(read(&mut world, consumer), expected(round * 10, round * 10 + 10));
        world.broker.restart(1 + round as u16);
        world.cut_all();
    }
}

#[test]
fn broker_that_knows_fewer_partitions_is_not_polled_in_a_busy_loop() {
    let mut world = World::with_topic(1, TOPIC, 2);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.core.assign(consumer, &topic, PartitionIndex(1), Offset(0)).unwrap();
    world.settle();
    // Like another node that does not know the second partition yet. Time advances only when nothing else happens.
    world.broker.set_partitions(TOPIC, 1);
    world.core.refresh_topic(TOPIC);
    world.advance(Duration::from_secs(3));
    world.broker.set_partitions(TOPIC, 2);
    world.advance(Duration::from_secs(2));
    let producer = world.core.open_producer(ProducerConfig::default());
    world.append(producer, TOPIC, Some(1), None, "v0", 0).unwrap();
    world.advance(Duration::from_secs(1));
    assert_eq!(read(&mut world, consumer), expected(0, 1));
}

#[test]
fn no_more_is_fetched_ahead_than_allowed() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer = world.core.open_producer(ProducerConfig::default());
    let value = "x".repeat(10_000);
    for tag in 0..100 {
        world.append(producer, TOPIC, Some(0), None, &value, tag).unwrap();
        world.settle();
    }
    let config = ConsumerConfig { prefetch_bytes_max: 256 * 1024, ..ConsumerConfig::default() };
    let consumer = world.core.open_consumer(config);
    assign(&mut world, consumer, 0);
    world.advance(Duration::from_secs(5));
    let ahead = core::iter::from_fn(|| world.core.poll_fetched(consumer)).count();
    assert!((10..=26).contains(&ahead), "{ahead} batches of 10 kB within 256 KiB");
    world.settle();
    let mut total = ahead;
    while world.core.poll_fetched(consumer).is_some() {
        total += 1;
        world.settle();
    }
    assert_eq!(total, 100, "the rest came as room was made");
}

#[test]
fn an_offset_that_is_not_there_ends_the_partition_with_its_name() {
    let mut world = filled(10, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 11);
    world.settle();
    let fetched = world.core.poll_fetched(consumer);
    let Some(Fetched::Failed { partition, error, .. }) = fetched else { panic!("{fetched:?}") };
    assert_eq!(
        (partition, error.code(), error.fault()),
        (PartitionIndex(0), ErrorCode::OffsetOutOfRange, Fault::Caller)
    );
    assert!(error.to_string().contains("orders/0 does not hold offset 11"), "{error}");
    assert_eq!(world.core.position(consumer, FIRST), None);
}

#[test]
fn records_taken_one_by_one_move_the_position_and_heed_a_seek_and_a_pause() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let take = |world: &mut World, expected: core::ops::Range<i64>| {
        for offset in expected {
            world.advance(Duration::from_secs(1));
            assert_eq!(world.core.poll_record(consumer).unwrap().unwrap().offset, Offset(offset));
            assert_eq!(world.core.position(consumer, FIRST).unwrap().offset, Offset(offset + 1));
        }
    };
    assign(&mut world, consumer, 0);
    take(&mut world, 0..3);
    assign(&mut world, consumer, 15);
    take(&mut world, 15..17);
    world.core.set_paused(consumer, FIRST, true);
    assert_eq!(world.core.poll_record(consumer), None, "paused");
    world.core.set_paused(consumer, FIRST, false);
    take(&mut world, 17..18);
    // The next poll gets the rest of the batch.
    assert_eq!(read(&mut world, consumer), expected(18, 30));
    assign(&mut world, consumer, 0);
    take(&mut world, 0..1);
    world.core.unassign(consumer, FIRST);
    assert_eq!(world.core.poll_record(consumer), None, "read no further");
}

#[test]
fn failure_is_reported_after_the_fetched_records_and_not_after_a_seek() {
    for seek in [false, true] {
        let mut world = filled(30, Codec::None);
        let consumer = world.core.open_consumer(ConsumerConfig::default());
        assign(&mut world, consumer, 0);
        world.settle();
        world.broker.delete_records(FIRST, 100);
        world.advance(Duration::from_secs(1));
        if seek {
            world.broker.delete_records(FIRST, 20);
            assign(&mut world, consumer, 20);
            world.advance(Duration::from_secs(1));
            assert_eq!(read(&mut world, consumer), expected(20, 30));
            continue;
        }
        for batch in 0..3 {
            let fetched = world.core.poll_fetched(consumer);
            let Some(Fetched::Records { records, .. }) = fetched else { panic!("{fetched:?}") };
            assert_eq!(records[0].offset, Offset(batch * 10));
        }
        assert!(matches!(world.core.poll_fetched(consumer), Some(Fetched::Failed { .. })));
        assert_eq!(world.core.poll_fetched(consumer), None, "told once");
    }
}

#[test]
fn a_pause_forgets_a_failure_together_with_the_records_before_it() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 0);
    world.settle();
    world.broker.delete_records(FIRST, 100);
    world.advance(Duration::from_secs(1));
    world.core.set_paused(consumer, FIRST, true);
    assert_eq!(world.core.poll_fetched(consumer), None, "paused");
    world.broker.delete_records(FIRST, 0);
    world.core.set_paused(consumer, FIRST, false);
    assert_eq!(read(&mut world, consumer), expected(0, 30));
}

#[test]
fn a_deleted_topic_ends_its_partitions_and_nothing_that_was_fetched_is_given() {
    let mut world = filled(30, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    assign(&mut world, consumer, 0);
    world.settle();
    // This failure has not been reported yet, and the topic's deletion supersedes it.
    world.broker.delete_records(FIRST, 100);
    world.advance(Duration::from_secs(1));
    world.broker.hides_topics = true;
    world.advance(Duration::from_secs(301));
    let fetched = world.core.poll_fetched(consumer);
    let Some(Fetched::Failed { error, .. }) = fetched else { panic!("{fetched:?}") };
    assert_eq!(error.code(), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(world.core.poll_fetched(consumer), None, "told once");
}

#[test]
fn late_consumer_of_a_deleted_topic_gets_an_error() {
    let mut world = filled(10, Codec::None);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    world.broker.delete_topic(TOPIC);
    world.core.refresh_topic(TOPIC);
    world.settle();
    let refused = world.core.assign(consumer, &topic, PartitionIndex(0), Offset::ZERO);
    assert_eq!(refused.unwrap_err().code(), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn partitions_added_to_a_topic_that_is_followed_are_read_from_their_first_record_on() {
    const ADDED: PartitionId = PartitionId::new(TopicId([1; 16]), PartitionIndex(3));
    let mut world = filled(10, Codec::None);
    let before = world.core.topic(TOPIC).unwrap().unwrap();
    let consumers = [(); 2].map(|()| {
        let consumer = world.core.open_consumer(ConsumerConfig::default());
        assign(&mut world, consumer, 0);
        consumer
    });
    world.core.follow(world.now, consumers[0], &before);
    world.broker.set_partitions(TOPIC, 4);
    world.advance(Duration::from_secs(10));
    assert!(world.core.position(consumers[0], ADDED).is_some());
    assert_eq!(world.core.position(consumers[1], ADDED), None, "it did not ask for more than it was given");

    let producer = world.core.open_producer(ProducerConfig::default());
    for tag in 10..30 {
        world.append(producer, TOPIC, Some(3), Some("key"), &format!("v{tag}"), tag).unwrap();
        world.settle();
    }
    world.advance(Duration::from_secs(1));
    let values = |read: Vec<(i64, String)>| read.into_iter().map(|(_, value)| value).collect::<Vec<_>>();
    let all = |range: core::ops::Range<u32>| range.map(|tag| format!("v{tag}")).collect::<Vec<_>>();
    assert_eq!(values(read(&mut world, consumers[0])), all(0..30));

    // A consumer that arrives late finds the first records of the added partitions deleted.
    world.broker.delete_records(ADDED, 5);
    world.core.follow(world.now, consumers[1], &before);
    world.advance(Duration::from_secs(1));
    assert_eq!(values(read(&mut world, consumers[1])), [all(0..10), all(15..30)].concat());
    world.core.unassign(consumers[1], ADDED);
    world.advance(Duration::from_secs(20));
    assert_eq!(world.core.position(consumers[1], ADDED), None, "not against the consumer's will");
}

/// Every response is filled by the partition that is requested first.
#[test]
fn no_partition_starves_while_the_others_have_more_than_fits_a_response() {
    let mut world = World::with_topic(2, TOPIC, 4);
    let producer = world.core.open_producer(ProducerConfig::default());
    for round in 0..40 {
        for index in 0..4 {
            world.append(producer, TOPIC, Some(index), None, &"x".repeat(10_000), round).unwrap();
        }
        world.settle();
    }
    let config = ConsumerConfig { prefetch_bytes_max: 64 * 1024, ..ConsumerConfig::default() };
    let consumer = world.core.open_consumer(config);
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    for index in 0..4 {
        world.core.assign(consumer, &topic, PartitionIndex(index), Offset::ZERO).unwrap();
    }
    let mut seen = [0; 4];
    for _ in 0..80 {
        world.settle();
        let fetched = world.core.poll_fetched(consumer);
        let Some(Fetched::Records { records, .. }) = fetched else { panic!("{fetched:?}") };
        seen[records[0].partition.get() as usize] += 1;
    }
    assert!(seen.iter().all(|&batches| batches > 0), "{seen:?}");
}

/// The broker refuses requests with too many partitions.
#[test]
fn very_many_partitions_of_a_shard_take_turns() {
    let partitions = 20_000;
    let mut world = World::with_topic(1, TOPIC, partitions);
    let consumer = world.core.open_consumer(ConsumerConfig::default());
    let topic = world.core.topic(TOPIC).unwrap().unwrap();
    for index in 0..partitions {
        world.core.assign(consumer, &topic, PartitionIndex(index), Offset::ZERO).unwrap();
    }
    let producer = world.core.open_producer(ProducerConfig::default());
    for index in [0, partitions - 1] {
        world.append(producer, TOPIC, Some(index), None, "v", 0).unwrap();
    }
    world.advance(Duration::from_secs(2));
    assert_eq!(core::iter::from_fn(|| world.core.poll_record(consumer)).count(), 2);
}

#[test]
fn a_batch_that_inflates_beyond_the_bound_is_refused() {
    let mut world = World::with_topic(1, TOPIC, 1);
    let producer =
        world.core.open_producer(ProducerConfig { codec: Codec::Zstd, ..ProducerConfig::default() });
    world.append(producer, TOPIC, Some(0), None, &"x".repeat(500_000), 0).unwrap();
    world.settle();
    let config = ConsumerConfig { decompressed_bytes_max: 100_000, ..ConsumerConfig::default() };
    let consumer = world.core.open_consumer(config);
    assign(&mut world, consumer, 0);
    world.settle();
    let fetched = world.core.poll_fetched(consumer);
    let Some(Fetched::Failed { error: ClientError::Batch { .. }, .. }) = fetched else {
        panic!("{fetched:?}")
    };
}
