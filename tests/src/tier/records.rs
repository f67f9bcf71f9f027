//! Writes and verifies records whose contents follow from their offsets.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use ringmain_client::blocking::{Client, Consumer};
use ringmain_client::{
    ConfigEntry, ConsumerConfig, CreateTopicRequest, Fetched, Offset, PartitionIndex, PartitionTier,
    ProduceRecord, ProducerConfig, Record, Start, TopicId,
};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure};

/// The size of a value from [`noise`].
pub(super) const NOISE_BYTES: u64 = 8192;
const FIRST: PartitionIndex = PartitionIndex(0);

/// Returns a value that consists of its offset and random bytes. These come from a pool, so that checking costs little beside reading.
pub(super) fn noise(offset: u64) -> Vec<u8> {
    const POOL_BYTES: u64 = 4 << 20;
    static POOL: LazyLock<Vec<u8>> =
        LazyLock::new(|| (0..POOL_BYTES / 8).flat_map(|word| mix(word).to_le_bytes()).collect());
    let start = (mix(offset) % (POOL_BYTES - NOISE_BYTES)) as usize;
    [&offset.to_le_bytes(), &POOL[start..start + NOISE_BYTES as usize - 8]].concat()
}

/// Returns an order in JSON, with random identifiers and amounts.
pub(crate) fn order(offset: u64) -> Vec<u8> {
    let random = |field: u64, below: u64| mix(offset * 32 + field) % below;
    let item = |item: u64| {
        let (sku, quantity, price) =
            (random(8 + item, 5000), 1 + random(12 + item, 5), random(16 + item, 20_000));
        format!(r#"{{"sku":"SKU-{sku:05}","quantity":{quantity},"unit_price_cents":{price}}}"#)
    };
    let items: Vec<_> = (0..=random(0, 4)).map(item).collect();
    format!(
        r#"{{"order_id":{offset},"request_id":"{:016x}","customer_id":{},"created_at":{},"status":"{}","currency":"EUR","items":[{}],"shipping":{{"country":"{}","postal_code":"{:05}"}}}}"#,
        random(1, u64::MAX),
        random(2, 1_000_000),
        1_700_000_000_000 + offset * 7,
        ["created", "paid", "shipped"][random(3, 3) as usize],
        items.join(","),
        ["DE", "FR", "NL", "ES"][random(4, 4) as usize],
        random(5, 100_000),
    )
    .into_bytes()
}

/// The SplitMix64 hash.
const fn mix(input: u64) -> u64 {
    let mut bits = input.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// Creates a topic with the default replication factor. `settings` is a list of `key=value`, separated by spaces.
pub(crate) fn create_topic(client: &Client, name: &str, partitions: u32, settings: &str) -> Outcome<TopicId> {
    let configs = settings.split_whitespace().filter_map(|setting| setting.split_once('='));
    let configs =
        configs.map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() }).collect();
    let request = CreateTopicRequest { name: name.to_owned(), partitions, configs, ..Default::default() };
    Ok(client.create_topic(request)?.id)
}

/// Writes records to a topic's first partition, and waits until all are acknowledged.
pub(super) fn write(client: &Client, topic: &str, offsets: Range<u64>, value: fn(u64) -> Vec<u8>) -> Outcome {
    let producer = client.producer(ProducerConfig { linger: Duration::from_millis(5), ..Default::default() });
    for offset in offsets {
        producer.post(topic, &ProduceRecord::new(&value(offset)).partition(FIRST))?;
    }
    Ok(producer.flush()?)
}

/// Checks that a topic's first partition has exactly the records from [`write`] at `offsets`.
pub(super) fn verify(
    client: &Client,
    topic: &str,
    offsets: Range<u64>,
    value: impl Fn(u64) -> Vec<u8>,
) -> Outcome {
    let mut next = offsets.start;
    read(client, topic, FIRST, Offset(offsets.start as i64)..Offset(offsets.end as i64), |record| {
        let is_right =
            record.offset.get() as u64 == next && record.value.is_some_and(|read| read == value(next));
        next += 1;
        ensure(is_right, || format!("{topic}: the record at offset {} is missing or differs", next - 1))
    })?;
    ensure(next == offsets.end, || format!("{topic} ends at offset {next}, not {}", offsets.end))
}

/// Returns all committed records of a partition.
pub(crate) fn read_all(client: &Client, topic: &str, partition: PartitionIndex) -> Outcome<Vec<Record>> {
    let [start, end] = [Start::Beginning, Start::End].map(|at| client.offset_of(topic, partition, at));
    let mut records = Vec::new();
    read(client, topic, partition, start?..end?, |record| {
        records.push(record);
        Ok(())
    })?;
    Ok(records)
}

fn read(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    offsets: Range<Offset>,
    mut each: impl FnMut(Record) -> Outcome,
) -> Outcome {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(topic, partition, Start::Offset(offsets.start))?;
    let mut idle = Stopwatch::start();
    while let Some(at) = consumer.position(topic, partition).filter(|at| at.offset < offsets.end) {
        ensure(idle.elapsed() < TIMEOUT, || {
            format!("{topic}: reading is stuck at {at:?}, in {offsets:?} of partition {partition}")
        })?;
        for record in poll(&consumer)?.into_iter().filter(|record| record.offset < offsets.end) {
            each(record)?;
            idle = Stopwatch::start();
        }
    }
    Ok(())
}

/// Returns the records that have arrived. If there are none, returns after a millisecond.
pub(crate) fn poll(consumer: &Consumer) -> Outcome<Vec<Record>> {
    match consumer.try_next().transpose()? {
        Some(Fetched::Records { records, .. }) => Ok(records),
        Some(Fetched::Failed { topic, error, .. }) => Err(format!("reading {topic}: {error}").into()),
        None => {
            std::thread::park_timeout(Duration::from_millis(1));
            Ok(Vec::new())
        }
    }
}

/// Returns where the records of a topic's first partition are.
pub(super) fn placement(client: &Client, topic: &str) -> Outcome<PartitionTier> {
    Ok(client.describe_topic_tier(topic)?.into_iter().next().ok_or("the partition has no leader")?)
}
