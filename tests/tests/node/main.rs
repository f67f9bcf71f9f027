//! Tests whole nodes on real files and sockets, including restarts.
//!
//! These are integration tests because unit tests of the broker would compile all of a node's code a second time.
#![expect(clippy::unwrap_used, reason = "helpers of tests, which end where something is missing")]

mod apply;
mod audit;
mod backups;
mod buckets;
mod closed_topics;
mod cluster;
mod cluster_logins;
mod copies;
mod damaged_offsets;
mod damaged_segments;
mod damaged_wal;
mod deployment;
mod disaster_recovery;
mod drill_access;
mod encrypted_topics;
mod encryption;
mod erasure;
mod failbacks;
mod failed_jobs;
mod failovers;
mod forgotten_flags;
mod full_disks;
mod generator;
mod groups;
mod growth;
mod hot;
mod http;
mod http_admin;
mod http_cluster;
mod http_logins;
mod http_queues;
mod identity;
mod kafka_cluster;
mod keys;
mod manual;
mod master_keys;
mod members;
mod metadata_snapshots;
mod migrations;
mod mirror;
mod mirror_acls;
mod mirror_compaction;
mod mirror_denials;
mod mirror_options;
mod mirror_promotions;
mod mirror_restores;
mod mirror_secrets;
mod mirrored_letters;
mod missing_disks;
mod namesakes;
mod openapi;
mod outages;
mod overtaken;
mod partners;
mod peers;
mod providers;
mod purged;
mod queues;
mod ranges;
mod recovered_groups;
mod redrives;
mod refused_lines;
mod released_0_4_0;
mod released_data;
mod renames;
mod restores;
mod resumes;
mod reused_names;
mod revocations;
mod rewinds;
mod roles;
mod schedule_protection;
mod schemas;
mod served;
mod snapshots;
mod store_faults;
mod stores;
mod test_broker;
mod tier;
mod tls;
mod tokens;
mod traces;
mod transactions;
mod uncopied_records;
mod upgrades;
mod web;
mod workers;

#[expect(dead_code, reason = "the test below calls what its main calls")]
#[path = "../../../client/examples/order_workers.rs"]
mod order_workers;
#[expect(dead_code, reason = "the test below calls what its main calls")]
#[path = "../../../client/examples/orders.rs"]
mod orders;
#[expect(dead_code, reason = "the test below calls what its main calls")]
#[path = "../../../client/examples/orders_blocking.rs"]
mod orders_blocking;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ConsumerConfig, Fetched, ProduceRecord, ProducerConfig, Start};
use ringmain_server::serve::{Beside, Setup};
use ringmain_tests::process::command_line;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};
use ringmain_wire::native::messages::{AlterTopicRequest, ConfigEntry, CreateTopicRequest, StageLatency};

/// The path of the command line.
const PROGRAM: &str = env!("CARGO_BIN_EXE_ringmain-under-test");

/// Returns a command with arguments that are separated by spaces.
fn ringmain(line: &str) -> Command {
    let mut command = command_line(PROGRAM);
    command.args(line.split(' '));
    command
}

/// Starts a node that runs until it is stopped.
fn start_node(data_dir: &Path, shards: u16) -> Beside {
    Beside::start(Setup::small(data_dir.to_owned(), shards)).expect("the node starts")
}

fn client_of(node: &Beside) -> Client {
    Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap()
}

/// Sends a request to the Kafka port, and returns the response without its size.
fn kafka_request<'a>(
    node: &Beside,
    version: i16,
    request: &impl ringmain_wire::kafka::Request<'a>,
) -> Vec<u8> {
    exchange(&mut TcpStream::connect(node.kafka().unwrap()).unwrap(), version, request)
}

/// Like [`kafka_request`], on an open connection.
fn exchange<'a>(
    connection: &mut TcpStream,
    version: i16,
    request: &impl ringmain_wire::kafka::Request<'a>,
) -> Vec<u8> {
    connection.write_all(&request.encode(1, "test", version).into_bytes()).unwrap();
    receive(connection).unwrap()
}

fn receive(connection: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let mut size = [0; 4];
    connection.read_exact(&mut size)?;
    let mut response = vec![0; u32::from_be_bytes(size) as usize];
    connection.read_exact(&mut response).map(|()| response)
}

fn directory() -> tempfile::TempDir {
    // Avoid the system's temporary directory, which may be in memory.
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

fn produce(client: &Client, topic: &str, range: std::ops::Range<u32>) {
    let producer = client.producer(ProducerConfig::default());
    let deliveries: Vec<_> = range
        .map(|number| {
            let value = number.to_string();
            let record = ProduceRecord::new(&value)
                .partition(PartitionIndex(number % 4))
                .timestamp(TimestampMs(1_000 + i64::from(number)));
            producer.send(topic, &record).unwrap()
        })
        .collect();
    for delivery in deliveries {
        delivery.wait().unwrap();
    }
}

fn consume(client: &Client, topic: &str, count: usize) -> Vec<Vec<u32>> {
    let consumer = client.consumer(ConsumerConfig::default());
    let starts: Vec<_> = (0..4).map(|partition| (PartitionIndex(partition), Start::Beginning)).collect();
    consumer.assign_all(topic, &starts).unwrap();
    let mut found = vec![Vec::new(); 4];
    while found.iter().map(Vec::len).sum::<usize>() < count {
        match consumer.next().unwrap() {
            Fetched::Records { records, .. } => {
                for record in records {
                    let partition = &mut found[record.partition.get() as usize];
                    assert_eq!(record.offset, Offset(partition.len() as i64));
                    partition
                        .push(str::from_utf8(record.value.as_deref().unwrap()).unwrap().parse().unwrap());
                }
            }
            Fetched::Failed { error, .. } => panic!("{error}"),
        }
    }
    found
}

#[test]
fn the_clients_examples_work() {
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let address = node.native().to_string();
    let client = client_of(&node);
    client.create_topic(CreateTopicRequest::new("orders", 4)).unwrap();
    orders_blocking::run(&address, 500).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(orders::run(&address, 500)).unwrap();
    runtime.block_on(order_workers::run(&address, 400)).unwrap();
    let end = |index| client.offset_of("orders", PartitionIndex(index), Start::End).unwrap().get();
    assert_eq!((0..4).map(end).sum::<i64>(), 1_000);
    runtime.block_on(order_workers::run(&address, 600)).unwrap();
    let committed = runtime.block_on(async {
        let client = ringmain_client::Client::connect(&address, ClientConfig::default()).await.unwrap();
        client.committed_offsets("billing").await.unwrap()
    });
    assert_eq!(committed.iter().map(|committed| committed.offset.get()).sum::<i64>(), 1_000);
    drop(client);
    node.stop().unwrap();
}

#[test]
fn records_survive_restarts_with_fewer_and_more_shards() {
    let directory = directory();
    let mut written = 0;
    for shards in [2, 1, 3] {
        let node = start_node(directory.path(), shards);
        let client = client_of(&node);
        if written == 0 {
            let request = CreateTopicRequest {
                name: "orders".to_owned(),
                partitions: 4,
                replication_factor: 1,
                ..Default::default()
            };
            client.create_topic(request).unwrap();
        }
        produce(&client, "orders", written..written + 1_000);
        written += 1_000;
        for (partition, values) in consume(&client, "orders", written as usize).into_iter().enumerate() {
            let expected: Vec<u32> =
                (0..written).filter(|number| *number as usize % 4 == partition).collect();
            assert_eq!(values, expected, "partition {partition} with {shards} shards");
        }
        drop(client);
        node.stop().unwrap();
    }
}

/// Returns the timestamp of every record of partition `index`, in order.
fn times(client: &Client, topic: &str, index: PartitionIndex, count: usize) -> Vec<TimestampMs> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_all(topic, &[(index, Start::Beginning)]).unwrap();
    let mut found = Vec::new();
    while found.len() < count {
        match consumer.next().unwrap() {
            Fetched::Records { records, .. } => found.extend(records.iter().map(|record| record.timestamp)),
            Fetched::Failed { error, .. } => panic!("{error}"),
        }
    }
    found
}

#[test]
fn a_topic_can_switch_to_log_append_time_and_back() {
    const LONG_AGO: TimestampMs = TimestampMs(1_000_000);
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let client = client_of(&node);
    let setting = ConfigEntry { key: "message.timestamp.type".into(), value: "LogAppendTime".into() };
    let request = CreateTopicRequest {
        name: "orders".to_owned(),
        partitions: 4,
        replication_factor: 1,
        configs: vec![setting.clone()],
        ..Default::default()
    };
    client.create_topic(request).unwrap();
    assert_eq!(client.describe_topic("orders").unwrap().configs, [setting]);
    produce(&client, "orders", 0..400);
    drop(client);
    node.stop().unwrap();

    let node = start_node(directory.path(), 3);
    let client = client_of(&node);
    let mut newest = LONG_AGO;
    for index in (0..4).map(PartitionIndex) {
        let times = times(&client, "orders", index, 100);
        assert!(times[0] > TimestampMs(1_700_000_000_000), "the producer said {LONG_AGO} at most: {times:?}");
        assert!(times.is_sorted(), "{times:?}");
        let found = client.list_offset("orders", index, LONG_AGO).unwrap();
        assert_eq!((found.offset, found.timestamp), (Offset(0), times[0]));
        let behind = TimestampMs(times[99].get() + 1);
        assert_eq!(client.list_offset("orders", index, behind).unwrap().offset, Offset(-1));
        newest = newest.max(times[99]);
    }
    let request = AlterTopicRequest {
        name: "orders".to_owned(),
        unset: vec!["message.timestamp.type".to_owned()],
        ..Default::default()
    };
    client.alter_topic(request).unwrap();
    produce(&client, "orders", 400..404);
    let times = times(&client, "orders", PartitionIndex(3), 101);
    assert!(times[99] <= newest && times[100] == TimestampMs(1_403), "{times:?}");
    drop(client);
    node.stop().unwrap();
}

#[test]
fn shards_report_their_usage_and_counters() {
    let directory = directory();
    let node = start_node(directory.path(), 3);
    let client = client_of(&node);
    let request = CreateTopicRequest {
        name: "orders".to_owned(),
        partitions: 9,
        replication_factor: 1,
        ..Default::default()
    };
    client.create_topic(request).unwrap();
    produce(&client, "orders", 0..900);
    let stats = client.stats().unwrap();
    assert_eq!(stats.shards.iter().map(|stats| stats.shard.get()).collect::<Vec<_>>(), [0, 1, 2]);
    let total = |name: &str| {
        let counters = stats.shards.iter().flat_map(|stats| &stats.counters);
        counters.filter(|counter| counter.name == name).map(|counter| counter.value).sum::<u64>()
    };
    assert_eq!(total("partitions"), 9 + 1, "and that of the topics themselves");
    assert!(total("batches_appended_total") >= 4 && total("connections") >= 1, "{stats:?}");
    let stages = client.stages().unwrap().of_all_shards();
    let [read, _, validated, queued, written, replied, whole] =
        stages.iter().map(StageLatency::count).collect::<Vec<_>>()[..]
    else {
        panic!("{stages:?}")
    };
    assert!(read > 0 && replied == read && whole == read, "every request is answered: {stages:?}");
    assert!(validated >= read && queued >= validated && written == queued, "{stages:?}");
    let longest = |name| stages.iter().find(|stage| stage.stage == name).unwrap().longest_ns;
    assert!(longest("write") > 0 && longest("total") >= longest("reply"), "{stages:?}");
    for stats in &stats.shards {
        let tails = stats.memory.iter().find(|held| held.owner == "tails").unwrap();
        assert!(tails.bytes > 0 && tails.bytes_max == Some(64 << 20), "{tails:?}");
        assert!(stats.memory.iter().all(|held| held.bytes_max.is_none_or(|most| held.bytes <= most)));
    }
    drop(client);
    node.stop().unwrap();
}

#[test]
fn the_first_request_of_a_client_may_be_for_a_topic_it_does_not_know() {
    let directory = directory();
    let node = start_node(directory.path(), 2);
    let request = CreateTopicRequest {
        name: "one".to_owned(),
        partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    client_of(&node).create_topic(request).unwrap();
    let config = ClientConfig { request_timeout: Duration::from_secs(5), ..Default::default() };
    let client = Client::connect(&node.native().to_string(), config).unwrap();
    let end = client.list_offset("one", PartitionIndex(0), ringmain_wire::native::messages::TIMESTAMP_END);
    assert_eq!(end.unwrap().offset, Offset(0));
    drop(client);
    node.stop().unwrap();
}

#[test]
fn a_directory_with_something_else_in_it_is_refused_and_left_alone() {
    let directory = directory();
    std::fs::write(directory.path().join("thesis.txt"), "years of work").unwrap();
    let error = Beside::start(Setup::small(directory.path().to_owned(), 1)).unwrap_err();
    assert!(error.to_string().contains("thesis.txt"), "{error}");
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn a_new_volume_may_have_the_snapshot_directory_of_its_filesystem() {
    let directory = directory();
    for name in [".snapshot", ".snapshots", ".zfs"] {
        std::fs::create_dir(directory.path().join(name)).unwrap();
    }
    start_node(directory.path(), 1).stop().unwrap();
}

#[test]
fn a_directory_in_use_is_refused_by_name() {
    let directory = directory();
    let node = start_node(directory.path(), 1);
    let error = Beside::start(Setup::small(directory.path().to_owned(), 1)).unwrap_err();
    assert!(error.to_string().contains(&format!("process {}", std::process::id())), "{error}");
    node.stop().unwrap();
}
