//! Tests three whole nodes on loopback, as clients and operators see them. The last node runs on epoll.

use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    ClientConfig, ClusterDescription, ConsumerConfig, CreateTopicRequest, PartitionIndex, ProduceRecord,
    ProducerConfig, Start, TimestampMs, TopicReplicas,
};
pub(super) use ringmain_tests::cluster::Cluster;
use ringmain_tests::fixture::unpack_fixture;
pub(super) use ringmain_tests::wait::wait;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::messages::{Counter, TIMESTAMP_END, TIMESTAMP_START};

use super::{client_of, start_node};

pub(super) fn create(client: &Client, name: &str, partitions: u32, replication_factor: u16) {
    let request = CreateTopicRequest { replication_factor, ..CreateTopicRequest::new(name, partitions) };
    client.create_topic(request).unwrap();
}

/// Reads a partition from its start and returns the offsets and values.
pub(super) fn read(client: &Client, topic: &str, partition: u32, count: usize) -> Vec<(i64, String)> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(topic, PartitionIndex(partition), Start::Beginning).unwrap();
    let records = consumer.records().take(count).map(|record| {
        let record = record.unwrap();
        (record.offset.get(), String::from_utf8(record.value.unwrap().to_vec()).unwrap())
    });
    records.collect()
}

#[test]
fn partitions_are_written_read_and_searched_through_nodes_without_a_replica() {
    let mut cluster = Cluster::start();
    let clients: Vec<Client> = (0..3).map(|node_index| cluster.client(node_index)).collect();
    // Each node lacks a replica of one partition.
    create(&clients[0], "orders", 3, 2);
    for partition in 0..3 {
        let mut expected = Vec::new();
        for (node_index, client) in clients.iter().enumerate() {
            let producer = client.producer(ProducerConfig::default());
            let value = format!("{partition} from {node_index}");
            let time = TimestampMs(1_000 * (node_index as i64 + 1));
            let record = ProduceRecord {
                partition: Some(PartitionIndex(partition)),
                timestamp: Some(time),
                ..ProduceRecord::new(&value)
            };
            let delivered = producer.send("orders", &record).unwrap().wait().unwrap();
            assert_eq!(delivered.offset.map(|offset| offset.get()), Some(node_index as i64));
            producer.close().unwrap();
            expected.push((node_index as i64, value));
        }
        for client in &clients {
            assert_eq!(read(client, "orders", partition, 3), expected);
            let find =
                |time| client.list_offset("orders", PartitionIndex(partition), time).unwrap().offset.get();
            assert_eq!([TIMESTAMP_START, TIMESTAMP_END, TimestampMs(1_500)].map(find), [0, 3, 1]);
        }
    }

    // Waiting consumers get records as they arrive.
    let consumers: Vec<_> = clients
        .iter()
        .map(|client| {
            let consumer = client.consumer(ConsumerConfig::default());
            for index in 0..3 {
                consumer.assign("orders", PartitionIndex(index), Start::End).unwrap();
            }
            consumer
        })
        .collect();
    let producer = clients[1].producer(ProducerConfig::default());
    for round in 0..20 {
        let partition = PartitionIndex(round % 3);
        let value = format!("round {round}");
        let record = ProduceRecord { partition: Some(partition), ..ProduceRecord::new(&value) };
        producer.send("orders", &record).unwrap().wait().unwrap();
        for consumer in &consumers {
            let found = consumer.records().next().unwrap().unwrap();
            assert_eq!((found.partition, found.value.as_deref()), (partition, Some(value.as_bytes())));
        }
    }
    drop(consumers);
    drop(producer);
    drop(clients);

    // A restarted node has no more replicas than before.
    for node_index in 0..3 {
        cluster.stop_node(node_index);
        cluster.start_node(node_index);
        cluster.wait_for(node_index);
        let client = cluster.client(node_index);
        for partition in 0..3 {
            let expected: Vec<_> =
                (0..3_i64).map(|from| (from, format!("{partition} from {from}"))).collect();
            assert_eq!(
                read(&client, "orders", partition, 3),
                expected,
                "partition {partition}, node {node_index}"
            );
        }
    }
}

#[test]
fn topics_from_before_the_cluster_are_read_through_all_nodes() {
    let mut cluster = Cluster::of_three(2, |setup| setup);
    let alone = start_node(cluster.directory(0), 2);
    let client = client_of(&alone);
    create(&client, "orders", 1, 1);
    let producer = client.producer(ProducerConfig::default());
    producer.send("orders", &ProduceRecord::new("from before")).unwrap().wait().unwrap();
    drop(producer);
    drop(client);
    alone.stop().unwrap();

    cluster.start_all();
    for node_index in 0..3 {
        let found = read(&cluster.client(node_index), "orders", 0, 1);
        assert_eq!(found, [(0, "from before".to_owned())], "through node {}", node_index + 1);
    }
}

#[test]
fn a_client_bootstrapped_from_one_node_finds_leaders_and_outlives_that_node() {
    let mut cluster = Cluster::start();
    let client = cluster.connect(0);
    create(&client, "orders", 6, 3);
    let producer = client.producer(ProducerConfig::default());
    let mut sent: usize = 0;
    let mut write = || {
        for partition in 0..6 {
            let value = sent.to_string();
            let partition = Some(PartitionIndex(partition));
            let record = ProduceRecord { partition, ..ProduceRecord::new(&value) };
            producer.send("orders", &record).unwrap().wait().unwrap();
        }
        sent += 1;
    };
    // The first node gets one connection for general requests and one per shard.
    wait(
        || {
            write();
            client.metrics().connections
        },
        |connections| *connections > 3,
    );
    cluster.stop_node(0);
    (0..20).for_each(|_| write());
    for partition in 0..6 {
        let found = read(&client, "orders", partition, sent);
        let expected = (0..sent).map(|value| (value as i64, value.to_string()));
        assert!(found.iter().cloned().eq(expected), "partition {partition}: {found:?}");
    }
}

#[test]
fn a_topic_has_one_replica_when_requested_with_the_new_number() {
    let cluster = Cluster::start();
    let client = cluster.client(0);
    let request = |name: &str, replication_factor| CreateTopicRequest {
        replication_factor,
        ..CreateTopicRequest::new(name, 2)
    };
    let copies = [
        client.create_topic(request("as-before", 1)),
        client.create_topic_with_replicas(request("default", 0)),
        client.create_topic_with_replicas(request("single", 1)),
    ];
    assert_eq!(copies.map(|topic| topic.unwrap().replication_factor), [3, 3, 1]);
}

#[test]
fn committed_records_are_found_and_read_without_a_leader() {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    create(&client, "orders", 1, 3);
    let producer = client.producer(ProducerConfig::default());
    let values = ["one", "two", "three"];
    for value in values {
        producer.send("orders", &ProduceRecord::new(value)).unwrap().wait().unwrap();
    }
    drop(producer);
    let known = |start| client.known_offset_of("orders", PartitionIndex(0), start).unwrap().get();
    wait(|| known(Start::End), |end| *end == 3);
    for node_index in [2, 1] {
        cluster.stop_node(node_index);
    }
    wait(|| client.describe_replicas("orders").unwrap(), |topic| topic.partitions[0].leader == NO_NODE);

    assert_eq!([Start::Beginning, Start::Tail(1), Start::End].map(known), [0, 2, 3]);
    let expected: Vec<_> = (0_i64..).zip(values.map(str::to_owned)).collect();
    assert_eq!(read(&client, "orders", 0, 3), expected);
    // A client that does not accept a possibly stale result gets none.
    let hasty = ClientConfig { request_timeout: Duration::from_secs(1), ..ClientConfig::default() };
    let address = cluster.native(0).to_string();
    let hasty = Client::connect(&address, hasty).unwrap().through_one_node();
    let end = hasty.offset_of("orders", PartitionIndex(0), Start::End);
    assert!(end.is_err(), "{end:?}");
}

/// Returns the start and end offsets of each partition.
pub(super) fn ends(client: &Client) -> Vec<(String, PartitionIndex, i64, i64)> {
    let mut ends = Vec::new();
    for topic in client.metadata(None).unwrap() {
        for index in topic.partitions.iter().map(|partition| partition.index) {
            let [start, end] = [Start::Beginning, Start::End]
                .map(|start| client.offset_of(&topic.name, index, start).unwrap().get());
            ends.push((topic.name.clone(), index, start, end));
        }
    }
    ends
}

#[test]
fn directories_of_the_first_release_become_the_first_of_a_cluster() {
    for name in ["data-directory-1", "data-directory-2"] {
        let mut cluster = Cluster::of_three(2, |setup| setup);
        // Use the id of the node that wrote the directory.
        cluster.ids[0] = NodeId(0);
        unpack_fixture(name, cluster.directory(0)).unwrap();
        let alone = cluster.alone(0).start().unwrap();
        let before = ends(&client_of(&alone));
        assert!(before.iter().any(|(.., start, end)| end > start), "{before:?}");
        alone.stop().unwrap();

        cluster.start_all();
        for node_index in 0..3 {
            let client = cluster.client(node_index);
            assert_eq!(ends(&client), before, "{name} through node {node_index}");
            for (topic, index, start, end) in &before {
                let consumer = client.consumer(ConsumerConfig::default());
                consumer.assign(topic, *index, Start::Beginning).unwrap();
                let records = consumer.records().take((end - start) as usize);
                let offsets: Vec<i64> = records.map(|record| record.unwrap().offset.get()).collect();
                assert!(offsets.into_iter().eq(*start..*end), "{topic}/{index} through node {node_index}");
            }
        }
    }
}

#[test]
fn replicas_and_nodes_are_described_by_every_node_and_what_is_wrong_is_named() {
    let mut cluster = Cluster::start();
    create(&cluster.client(0), "orders", 3, 2);
    let is_whole = |topic: &TopicReplicas| {
        let is_well = |partition: &ringmain_client::PartitionReplicas| {
            partition.replicas.len() == 2
                && partition.replicas.iter().all(|replica| replica.in_sync && replica.lag == 0)
        };
        topic.partitions.len() == 3 && topic.partitions.iter().all(is_well)
    };
    for node_index in 0..3 {
        let client = cluster.client(node_index);
        let topic = wait(|| client.describe_replicas("orders").unwrap(), is_whole);
        let leaders: Vec<NodeId> = topic.partitions.iter().map(|partition| partition.leader).collect();
        assert!(leaders.iter().all(|leader| *leader != NO_NODE), "{topic:?}");
        let drivers = wait(|| client.drivers().unwrap(), |drivers| drivers.len() == 3);
        let names: Vec<&str> = drivers.iter().map(|driver| driver.driver.as_str()).collect();
        assert_eq!(names, ["uring", "uring", "epoll"]);
        let have_reasons: Vec<bool> = drivers.iter().map(|driver| !driver.reason.is_empty()).collect();
        assert_eq!(have_reasons, [false, false, true], "{drivers:?}");
    }

    // With one node down, two partitions lose a replica and everything else is unchanged.
    cluster.stop_node(2);
    let client = cluster.client(0);
    // The links to its shards end one after the other, and the first is already a problem.
    let reported =
        wait(|| client.describe_cluster().unwrap(), |it: &ClusterDescription| !it.nodes[2].reachable);
    let reachable: Vec<bool> = reported.nodes.iter().map(|node| node.reachable).collect();
    assert_eq!(reachable, [true, true, false]);
    let is_named = |it: &String| it.starts_with("node 3 (") && it.contains("cannot be reached");
    wait(|| client.describe_cluster().unwrap().problems, |problems| problems.iter().any(is_named));
    assert!(reported.nodes[1].address.ends_with(&cluster.rpc[1].port().to_string()), "{reported:?}");

    // Two nodes are down.
    cluster.stop_node(1);
    let reported = wait(
        || client.describe_cluster().unwrap(),
        |cluster: &ClusterDescription| {
            cluster.problems.iter().any(|problem| problem.starts_with("no quorum"))
        },
    );
    assert!(reported.problems[0].contains("1 of 3 nodes can be reached, 2 are needed"), "{reported:?}");
    wait(
        || client.stats().unwrap().shards,
        |shards| {
            let lacks_quorum = |counter: &Counter| counter.name == "without_quorum" && counter.value == 1;
            shards.iter().all(|shard| shard.counters.iter().any(lacks_quorum))
        },
    );
}
