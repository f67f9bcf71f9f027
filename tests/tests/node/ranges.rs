//! Tests the native client's bounded range reads and its lag reporting.

use std::ops::Range;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    ClientError, ConfigEntry, ConsumerConfig, CreateTopicRequest, Fetched, GroupConfig, Offset,
    PartitionIndex, PartitionLag, ProduceRecord, ProducerConfig, Start, TimestampMs,
};
use ringmain_server::serve::Setup;
use ringmain_testing::TestBroker;

use super::cluster::wait;
use super::{client_of, directory, produce};

const FIRST: PartitionIndex = PartitionIndex(0);

fn time(time: i64) -> Start {
    Start::Time(TimestampMs(time))
}

fn offset(offset: i64) -> Start {
    Start::Offset(Offset(offset))
}

/// Reads a range and returns its numeric values in order.
fn numbers(client: &Client, range: Range<Start>) -> Vec<u32> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range("orders", range).unwrap();
    let values = consumer.records().map(|record| record.unwrap().value.unwrap());
    let mut numbers: Vec<u32> =
        values.map(|value| str::from_utf8(&value).unwrap().parse().unwrap()).collect();
    assert_eq!(consumer.next(), Err(ClientError::EndOfRange));
    numbers.sort_unstable();
    numbers
}

#[test]
fn a_range_in_time_ends_by_itself_whatever_is_at_its_end() {
    // The fifth partition stays empty. Record n has the time 1,000 + n.
    let broker = TestBroker::builder().topic("orders", 5).start().unwrap();
    let client = broker.blocking_client().unwrap();
    assert_eq!(numbers(&client, Start::Beginning..Start::End), [0; 0]);
    produce(&client, "orders", 0..100);
    for (range, expected) in [
        (time(1_010)..time(1_053), 10..53),
        (time(0)..time(i64::MAX), 0..100),
        (time(1_098)..Start::End, 98..100),
        (time(5_000)..time(6_000), 0..0),
        (time(1_050)..time(1_010), 0..0),
        (offset(24)..offset(1_000), 96..100),
        (offset(1_000)..offset(2_000), 0..0),
        (Start::Beginning..Start::Tail(24), 0..4),
    ] {
        assert_eq!(numbers(&client, range.clone()), expected.collect::<Vec<_>>(), "{range:?}");
    }
    let consumer = client.consumer(ConsumerConfig::default());
    assert_eq!(consumer.assign_range("orders", offset(3)..offset(5)).unwrap()[0], Offset(3)..Offset(5));
    assert_eq!(consumer.records().count(), 8);
    consumer.seek("orders", FIRST, Start::Beginning).unwrap();
    assert_eq!(consumer.records().count(), 5);
    assert!(consumer.assign_range("missing", Start::Beginning..Start::End).is_err());
}

#[tokio::test]
async fn all_clones_of_a_consumer_hear_of_the_end() {
    let broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let client = broker.client().await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    producer.send("orders", &ProduceRecord::new("0")).await.unwrap().await.unwrap();
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range("orders", Start::Beginning..Start::End).await.unwrap();
    let (one, other) = tokio::join!(consumer.next(), consumer.next());
    let mut errors = [one.err(), other.err()].into_iter().flatten();
    assert_eq!((errors.next(), errors.next()), (Some(ClientError::EndOfRange), None));
}

#[test]
fn a_range_ends_after_markers_and_aborted_records_and_before_an_open_transaction() {
    let broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let client = broker.blocking_client().unwrap();
    let timeout = Duration::from_secs(600);
    let mut producer = client.transactional_producer("billing", timeout, ProducerConfig::default()).unwrap();
    let end = || client.offset_of("orders", FIRST, Start::End).unwrap();
    for (value, commits, behind) in [("1", true, 2), ("2", false, 4)] {
        let mut transaction = producer.begin().unwrap();
        transaction.send("orders", &ProduceRecord::new(value)).unwrap();
        transaction.flush().unwrap();
        assert_eq!(numbers(&client, Start::Beginning..Start::End).len(), usize::from(!commits));
        if commits { transaction.commit() } else { transaction.abort() }.unwrap();
        wait(end, |end| *end == Offset(behind));
        assert_eq!(numbers(&client, time(0)..time(i64::MAX)), [1]);
    }
    assert_eq!(numbers(&client, offset(1)..offset(3)), [0; 0]);
}

#[test]
fn a_range_ends_in_a_gap_left_by_compaction() {
    let directory = directory();
    let mut setup = Setup::small(directory.path().to_owned(), 1);
    setup.upkeep.compaction_every = Duration::from_millis(20);
    setup.upkeep.retention_every = Duration::from_millis(20);
    let node = Setup { is_upkeep_idle: false, ..setup }.start().unwrap();
    let client = client_of(&node);
    let configs = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    let configs =
        configs.map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() }).into();
    client.create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new("orders", 1) }).unwrap();
    let producer = client.producer(ProducerConfig::default());
    for (number, key) in ["stays", "goes", "goes", "goes", "goes"].into_iter().enumerate() {
        producer.send("orders", &ProduceRecord::new(&number.to_string()).key(key)).unwrap().wait().unwrap();
    }
    wait(|| numbers(&client, Start::Beginning..Start::End), |numbers| numbers == &[0, 4]);
    assert_eq!(numbers(&client, offset(0)..offset(3)), [0]);
    assert_eq!(numbers(&client, offset(2)..offset(4)), [0; 0]);
}

#[test]
fn lag_is_current_even_when_nothing_is_fetched() {
    let broker = TestBroker::builder().topic("orders", 4).start().unwrap();
    let client = broker.blocking_client().unwrap();
    let records = |lag: Vec<PartitionLag>| lag.iter().map(PartitionLag::records).collect::<Vec<_>>();
    let sum = |lag| records(lag).into_iter().sum::<Option<u64>>().unwrap();
    produce(&client, "orders", 0..40);
    let consumer = client.consumer(ConsumerConfig::default());
    assert_eq!(consumer.lag().unwrap(), []);
    consumer.assign("orders", FIRST, Start::Beginning).unwrap();
    assert_eq!(consumer.records().take(3).count(), 3);
    consumer.pause("orders", FIRST);
    assert_eq!(client.metrics().records_lag, 7);
    produce(&client, "orders", 40..80);
    assert_eq!(records(consumer.lag().unwrap()), [Some(17)]);

    let mut member =
        client.subscribe("billing", &["orders"], GroupConfig::default().commit_by_hand()).unwrap();
    (0..5).for_each(|_| drop(member.next_record().unwrap()));
    assert_eq!(sum(member.lag().unwrap()), 75);
    member.commit().unwrap();
    member.next_record().unwrap();
    assert_eq!((sum(member.lag().unwrap()), sum(client.group_lag("billing").unwrap())), (74, 75));
    assert_eq!(client.metrics().delivery_latency.count(), 80);

    client.delete_topic("orders").unwrap();
    assert!(records(consumer.lag().unwrap()).iter().all(Option::is_none));
}

#[test]
fn a_consumer_of_many_idle_partitions_gets_each_record_through_seeks_and_pauses() {
    let broker = TestBroker::builder().topic("orders", 60).start().unwrap();
    let client = broker.blocking_client().unwrap();
    let (producer, consumer) =
        (client.producer(ProducerConfig::default()), client.consumer(ConsumerConfig::default()));
    consumer.assign_topic("orders", Start::Beginning).unwrap();
    let send =
        |index| producer.send("orders", &ProduceRecord::new("a").partition(index)).unwrap().wait().unwrap();
    let next = || match wait(|| consumer.try_next(), Option::is_some).unwrap().unwrap() {
        Fetched::Records { records, .. } => {
            Vec::from_iter(records.iter().map(|it| (it.partition, it.offset.get())))
        }
        other => panic!("{other:?}"),
    };
    for (round, index) in (0..2).flat_map(|round| (0..60).map(move |index| (round, PartitionIndex(index)))) {
        send(index);
        assert_eq!(next(), [(index, round)]);
    }
    consumer.seek("orders", PartitionIndex(7), offset(1)).unwrap();
    assert_eq!(next(), [(PartitionIndex(7), 1)]);
    consumer.pause("orders", FIRST);
    for index in [FIRST, PartitionIndex(1)] {
        send(index);
    }
    assert_eq!(next(), [(PartitionIndex(1), 2)]);
    consumer.resume("orders", FIRST);
    assert_eq!(next(), [(FIRST, 2)]);
}
