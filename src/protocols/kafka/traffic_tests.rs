//! Tests the traffic that is counted for Kafka clients.

use core::time::Duration;

use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::kafka::Records;
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ringmain_wire::kafka::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ringmain_wire::native::traffic::{Traffic, TrafficBytes};

use super::testing::{Client, batch};

/// Returns the sum of both shards.
fn traffic(client: &Client) -> Traffic {
    let [mut sum, other] = [0, 1].map(|shard| {
        let host = client.node.shard(shard);
        host.clients.turns.traffic.report(host.state.identity.node, &host.stages, true)
    });
    sum.add(other);
    sum
}

fn fetch(partitions: core::ops::Range<i32>) -> FetchRequest<'static> {
    let part = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic =
        FetchTopic { topic: "orders", partitions: partitions.map(part).collect(), ..Default::default() };
    FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

#[test]
fn bytes_are_counted_by_topic_in_both_directions_and_before_compression() {
    let mut client = Client::new(2);
    client.create("orders", 2);
    client.create("idle", 2);
    let value = "x".repeat(1_000);
    let (plain, mut builder) = (batch(5, &[&value]), BatchBuilder::new(Codec::Lz4));
    builder.append(TimestampMs(5), None, Some(value.as_bytes()), &[]);
    let compressed = builder.finish().unwrap();
    assert!(compressed.len() < plain.len() / 2);
    client.produce("orders", 0, &compressed);
    client.produce("orders", 1, &plain);
    for (shard, partitions) in [(0, 0..1), (0, 1..2), (1, 1..2)] {
        client.query_shard(shard, 12, &fetch(partitions));
    }
    let (plain, compressed) = (plain.len() as u64, compressed.len() as u64);
    let bytes = TrafficBytes {
        produced: plain + compressed,
        uncompressed: 2 * plain,
        fetched: 2 * plain + compressed,
    };
    let (traffic, id) = (traffic(&client), client.node.shard(0).catalog().by_name("orders").unwrap().id);
    assert_eq!((traffic.topics, traffic.bytes), (vec![(id, bytes.clone())], bytes));
}

#[test]
fn a_produce_request_fails_once_wherever_its_batches_are_refused() {
    let mut client = Client::new(2);
    client.create("orders", 2);
    let good = batch(5, &["a"]);
    let mut corrupt = good.clone();
    *corrupt.last_mut().unwrap() ^= 1;
    type Part<'a> = (&'a str, i32, &'a [u8]);
    let cases: [(i16, &[Part<'_>], u64); 6] = [
        (-1, &[("orders", 0, &good), ("orders", 1, &good)], 0),
        (-1, &[("orders", 0, &corrupt), ("orders", 1, &corrupt)], 1),
        (-1, &[("unknown", 0, &good)], 2),
        (-1, &[("unknown", 0, &good), ("orders", 0, &good)], 3),
        (-1, &[("unknown", 0, &good), ("orders", 0, &corrupt)], 4),
        (0, &[("orders", 0, &corrupt)], 5),
    ];
    for (acks, parts, failed) in cases {
        let topic_data = parts.iter().map(|&(name, index, batch)| {
            let partition_data = PartitionProduceData { index, records: Records::Within(batch) }.into();
            TopicProduceData { name, partition_data, ..Default::default() }
        });
        let connection = client.connection(0);
        client.send(
            connection,
            11,
            &ProduceRequest { acks, topic_data: topic_data.collect(), ..Default::default() },
        );
        assert_eq!(traffic(&client).failed_produces, failed);
    }
    let traffic = traffic(&client);
    let produce = traffic.apis.iter().find(|api| api.api == "Produce").unwrap();
    assert_eq!((produce.requests, produce.latency.count()), (6, 5), "acks=0 has no response");
    assert_eq!(traffic.bytes.produced, 3 * good.len() as u64);
}

#[test]
fn a_request_that_waits_is_counted_once_with_its_wait() {
    let mut client = Client::new(2);
    client.create("orders", 1);
    let connection = client.connection(0);
    // The second is not handled before the first has its response.
    (0..2).for_each(|_| client.send(connection, 12, &fetch(0..1)));
    client.node.pass(Duration::from_millis(500));
    let fetches = |client: &Client| traffic(client).apis.into_iter().find(|api| api.api == "Fetch").unwrap();
    let first = fetches(&client);
    assert_eq!((first.protocol.as_str(), first.latency.count(), first.latency_sum_us), ("kafka", 1, 500_000));
    client.node.pass(Duration::from_millis(500));
    let both = fetches(&client);
    assert_eq!((both.requests, both.latency.count()), (2, 2));
}
