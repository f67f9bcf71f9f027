//! Tests that capped fetches serve every partition in turn, whichever limit applies and in whichever order the client lists them.

use core::time::Duration;

use ringmain_access::quotas::testing::change;
use ringmain_metadata::catalog::Record;
use ringmain_node::host::testing::request;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::ids::{LeaderEpoch, PartitionIndex};
use ringmain_wire::kafka::Records;
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages as native;

use super::testing::{Client, batch};

const PARTITIONS: u32 = 4;
const VALUE_BYTES: usize = 10_000;

#[derive(Clone, Copy, Debug)]
enum Protocol {
    /// Kafka protocol with this session epoch: 0 requests a session, -1 does not.
    Kafka(i32),
    Native,
}

/// Limits in bytes: the quota per second, the response, and each partition.
#[derive(Clone, Copy, Debug)]
struct Caps {
    quota: Option<f64>,
    response: u32,
    partition: u32,
}

fn send(client: &mut Client, connection: ConnectionId, protocol: Protocol, caps: Caps, order: &[u32]) {
    match protocol {
        Protocol::Kafka(session_epoch) => {
            let part = |index: &u32| FetchPartition {
                partition: index.cast_signed(),
                partition_max_bytes: caps.partition.cast_signed(),
                ..Default::default()
            };
            let partitions = order.iter().map(part).collect();
            let topics = vec![FetchTopic { topic: "orders", partitions, ..Default::default() }];
            let max_bytes = caps.response.cast_signed();
            client.send(
                connection,
                12,
                &FetchRequest { max_bytes, session_epoch, topics, ..Default::default() },
            );
        }
        Protocol::Native => {
            let topic = client.node.shard(0).catalog().by_name("orders").unwrap().id;
            let part = |&index: &u32| native::FetchPart {
                topic,
                partition: PartitionIndex(index),
                bytes_max: caps.partition,
                leader_epoch: LeaderEpoch(-1),
                ..Default::default()
            };
            let parts = order.iter().map(part).collect();
            let fetch = native::FetchRequest { bytes_max: caps.response, parts, ..Default::default() };
            client.node.send(connection, &request(Api::Fetch, &fetch, &[]));
        }
    }
}

/// Returns the size of each part of the response, if it has arrived.
fn receive(client: &mut Client, connection: ConnectionId, protocol: Protocol) -> Option<Vec<usize>> {
    if let Protocol::Native = protocol {
        let sent = client.node.take_sent(connection);
        let response: native::FetchResponse =
            frame::decode(frame::split(&sent, u32::MAX).unwrap()?.0.body).unwrap();
        return Some(response.parts.iter().map(|part| part.length as usize).collect());
    }
    let reply = client.response(connection, 12)?;
    let response: FetchResponse<'_> = reply.read();
    let parts = response.responses.iter().flat_map(|topic| &topic.partitions);
    Some(
        parts
            .map(|part| if let Records::Within(records) = part.records { records.len() } else { 0 })
            .collect(),
    )
}

/// Returns the bytes each partition gets over 32 fetches. Every partition has a backlog, and the client rotates their order by `step` after
/// each fetch.
fn consume(shards: u16, protocol: Protocol, caps: Caps, step: usize) -> [usize; PARTITIONS as usize] {
    let mut client = Client::new(shards);
    client.create("orders", PARTITIONS.cast_signed());
    let sent = batch(5, &[&"x".repeat(VALUE_BYTES)]);
    (0..6 * PARTITIONS)
        .for_each(|number| client.produce("orders", (number % PARTITIONS).cast_signed(), &sent));
    client.node.apply(&Record::AlterQuota(change("user", "consumer_byte_rate", caps.quota).unwrap()));
    let connection = match protocol {
        Protocol::Kafka(_) => client.node.connect(0, Listener::Kafka),
        Protocol::Native => client.node.greet(0),
    };
    client.node.take_sent(connection);
    let (mut order, mut totals): (Vec<u32>, _) = ((0..PARTITIONS).collect(), [0; PARTITIONS as usize]);
    for _ in 0..32 {
        send(&mut client, connection, protocol, caps, &order);
        let mut polls = (0..100).map(|_| {
            client.node.pass(Duration::from_millis(100));
            receive(&mut client, connection, protocol)
        });
        let bytes = polls.find_map(|bytes| bytes).expect("a response within 10 s");
        order.iter().zip(bytes).for_each(|(&index, bytes)| totals[index as usize] += bytes);
        order.rotate_left(step);
    }
    totals
}

#[test]
fn every_partition_gets_its_part_of_capped_fetches() {
    let open = Caps { quota: None, response: 1 << 20, partition: 1 << 20 };
    let all_caps = [
        Caps { quota: Some(35_000.0), ..open },
        Caps { quota: Some(5_000.0), ..open },
        Caps { response: 35_000, ..open },
        // The second partition gets a leftover.
        Caps { response: 55_000, partition: 45_000, ..open },
        // Only the first partition may have a batch above its limit.
        Caps { partition: 5_000, ..open },
    ];
    for caps in all_caps {
        for protocol in [Protocol::Kafka(-1), Protocol::Kafka(0), Protocol::Native] {
            for (shards, step) in [(1, 0), (1, 1), (3, 0), (3, 1)] {
                let totals = consume(shards, protocol, caps, step);
                let fair = totals.iter().sum::<usize>() / totals.len();
                let is_fair = fair > 0 && totals.iter().all(|&total| 2 * total >= fair);
                assert!(is_fair, "{protocol:?}, {caps:?}, {shards} shards, step {step}: {totals:?}");
            }
        }
    }
}
