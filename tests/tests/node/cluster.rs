//! Tests three whole nodes on loopback, as clients and operators see them. The last node runs on epoll.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    ClientConfig, ClusterDescription, ConsumerConfig, CreateTopicRequest, PartitionIndex, ProduceRecord,
    ProducerConfig, Start, TimestampMs, Tls, TopicReplicas,
};
use ringmain_coordinators::groups::GroupSettings;
use ringmain_peer::PeerAddress;
use ringmain_server::serve::{Beside, Driver, LoopbackPorts, ServeOptions, Setup, TraceSettings};
use ringmain_tests::fixture::unpack_fixture;
use ringmain_tls::TlsSettings;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::messages::{Counter, TIMESTAMP_END, TIMESTAMP_START};

use super::{client_of, directory, now, start_node};

/// Only a failure makes any operation here take longer.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(400);

/// The running nodes, by index.
pub(super) struct Cluster {
    peers: Vec<PeerAddress>,
    nodes: Vec<Option<Beside>>,
    directories: Vec<tempfile::TempDir>,
    /// Each node's TLS settings, and the CA file that its clients trust.
    encrypted: Vec<Option<(TlsSettings, PathBuf)>>,
    /// The number of shards per node.
    shards: u16,
    /// Adds the settings that all nodes share.
    configure: Box<dyn Fn(Setup) -> Setup + Send + Sync>,
    _ports: LoopbackPorts,
}

impl Cluster {
    pub(super) fn start() -> Self {
        Self::of_three().found()
    }

    /// Starts a cluster with `shards` shards per node.
    pub(super) fn start_with(shards: u16) -> Self {
        Self { shards, ..Self::of_three() }.found()
    }

    /// Starts a cluster whose nodes export spans.
    pub(super) fn start_traced(settings: TraceSettings) -> Self {
        Self::start_configured(move |setup| setup.with_traces(settings.clone()))
    }

    /// Starts a cluster whose nodes have further settings.
    pub(super) fn start_configured(configure: impl Fn(Setup) -> Setup + Send + Sync + 'static) -> Self {
        Self { configure: Box::new(configure), ..Self::of_three() }.found()
    }

    /// Like `start_configured`, for nodes that are ready only once all of them run.
    pub(super) fn start_together(configure: impl Fn(Setup) -> Setup + Send + Sync + 'static) -> Self {
        let mut cluster = Self { configure: Box::new(configure), ..Self::of_three() };
        let starting = [0, 1, 2]
            .map(|node_index| cluster.setup(node_index))
            .map(|it| std::thread::spawn(|| it.start().unwrap()));
        cluster.nodes = starting.map(|thread| Some(thread.join().unwrap())).into();
        cluster
    }

    /// Returns a node's address for native clients.
    pub(super) fn native(&self, node_index: usize) -> SocketAddr {
        self.nodes[node_index].as_ref().unwrap().native()
    }

    /// Returns a node's data directory.
    pub(super) fn directory(&self, node_index: usize) -> &std::path::Path {
        self.directories[node_index].path()
    }

    /// Prepares three nodes without starting them.
    fn of_three() -> Self {
        let ports = LoopbackPorts::reserve(3).unwrap();
        let peer = |(node, address): (u32, SocketAddr)| PeerAddress {
            node: NodeId(node),
            host: address.ip().to_string(),
            port: address.port(),
        };
        let peers: Vec<PeerAddress> = (1..).zip(ports.addresses()).map(peer).collect();
        let directories: Vec<_> = (0..3).map(|_| directory()).collect();
        let nodes = vec![None, None, None];
        Self {
            peers,
            nodes,
            directories,
            encrypted: vec![None; 3],
            shards: 2,
            configure: Box::new(|setup| setup),
            _ports: ports,
        }
    }

    fn found(mut self) -> Self {
        self.start_all();
        self.wait_until_fault_tolerant();
        self
    }

    /// Waits until any one node may be stopped.
    pub(super) fn wait_until_fault_tolerant(&self) {
        (0..3).for_each(|node_index| self.wait_for(node_index));
        (0..3).for_each(|node_index| wait_for_voters(&self.client(node_index), 3));
    }

    pub(super) fn start_all(&mut self) {
        (0..3).for_each(|node_index| self.start_node(node_index));
        (0..3).for_each(|node_index| self.wait_for(node_index));
    }

    pub(super) fn stop_node(&mut self, node_index: usize) {
        self.nodes[node_index].take().unwrap().stop().unwrap();
    }

    /// Enables TLS for a node from its next start.
    pub(super) fn encrypt(&mut self, node_index: usize, settings: TlsSettings, trusted: PathBuf) {
        self.encrypted[node_index] = Some((settings, trusted));
    }

    pub(super) fn start_node(&mut self, node_index: usize) {
        self.nodes[node_index] = Some(self.setup(node_index).start().unwrap());
    }

    /// Returns the settings that a node starts with.
    pub(super) fn setup(&self, node_index: usize) -> Setup {
        let peer = &self.peers[node_index];
        let small = ServeOptions::small(self.directories[node_index].path().to_owned(), self.shards);
        let setup = Setup::new(ServeOptions { node: peer.node, ..small });
        let setup = setup.with_groups(GroupSettings {
            initial_rebalance_delay: Duration::ZERO,
            ..GroupSettings::default()
        });
        let setup = setup.with_driver((node_index == 2).then_some(Driver::Epoll));
        let setup = match &self.encrypted[node_index] {
            Some((settings, _)) => setup.with_tls(settings.clone()),
            None => setup,
        };
        let setup = (self.configure)(setup);
        let rpc = SocketAddr::from(([127, 0, 0, 1], peer.port));
        setup.with_peers(rpc, self.peers.clone())
    }

    /// Waits until a node reports no problem with the cluster.
    pub(super) fn wait_for(&self, node_index: usize) {
        let client = self.client(node_index);
        wait(
            || client.describe_cluster().unwrap(),
            |cluster| cluster.problems.is_empty() && cluster.controller != NO_NODE,
        );
    }

    /// Returns a client that uses only one node.
    pub(super) fn client(&self, node_index: usize) -> Client {
        self.client_bootstrapped_from(node_index).through_one_node()
    }

    /// Returns a client that discovers the other nodes through the given one.
    fn client_bootstrapped_from(&self, node_index: usize) -> Client {
        let node = self.nodes[node_index].as_ref().unwrap();
        let (address, config) = (node.native().to_string(), ClientConfig::default());
        let client = match &self.encrypted[node_index] {
            Some((_, trusted)) => {
                Client::connect_with(&address, config, Tls::trusting_file(trusted).unwrap())
            }
            None => Client::connect(&address, config),
        };
        client.unwrap()
    }
}

/// Waits until `members` nodes are voters and a node's replicas are in sync. Voters are added one at a time, and two depend on each other.
pub(super) fn wait_for_voters(client: &Client, members: usize) {
    let voters = || client.layout(false).unwrap().nodes.iter().filter(|node| node.votes).count();
    wait(voters, |voters| *voters == members);
    let names = ["partitions_under_replicated", "partitions_without_leader", "partitions_catching_up"];
    let lacking = || {
        let counters = client.stats().unwrap().shards.into_iter().flat_map(|shard| shard.counters);
        counters.filter(|it| it.value > 0 && names.contains(&it.name.as_str())).collect::<Vec<_>>()
    };
    wait(lacking, Vec::is_empty);
}

/// Repeats `request` until its result satisfies `is_right`.
pub(super) fn wait<T: std::fmt::Debug>(mut request: impl FnMut() -> T, is_right: impl Fn(&T) -> bool) -> T {
    let began = now();
    loop {
        let response = request();
        if is_right(&response) {
            return response;
        }
        assert!(now() - began < TIMEOUT, "it stays {response:?}");
        // A request may start several processes, and would take a core from the nodes for as long as they wait for a timer.
        std::thread::park_timeout(((now() - began) / 8).clamp(Duration::from_millis(20), POLL_INTERVAL_MAX));
    }
}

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
        cluster.nodes[node_index].take().unwrap().stop().unwrap();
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
    let mut cluster = Cluster::of_three();
    let alone = start_node(cluster.directories[0].path(), 2);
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
    let client = cluster.client_bootstrapped_from(0);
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
    cluster.nodes[0].take().unwrap().stop().unwrap();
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
        cluster.nodes[node_index].take().unwrap().stop().unwrap();
    }
    wait(|| client.describe_replicas("orders").unwrap(), |topic| topic.partitions[0].leader == NO_NODE);

    assert_eq!([Start::Beginning, Start::Tail(1), Start::End].map(known), [0, 2, 3]);
    let expected: Vec<_> = (0_i64..).zip(values.map(str::to_owned)).collect();
    assert_eq!(read(&client, "orders", 0, 3), expected);
    // A client that does not accept a possibly stale result gets none.
    let hasty = ClientConfig { request_timeout: Duration::from_secs(1), ..ClientConfig::default() };
    let address = cluster.nodes[0].as_ref().unwrap().native().to_string();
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
        let mut cluster = Cluster::of_three();
        // Use the id of the node that wrote the directory.
        cluster.peers[0].node = NodeId(0);
        let directory = cluster.directories[0].path().to_owned();
        unpack_fixture(name, &directory).unwrap();
        let options = ServeOptions { node: NodeId(0), ..ServeOptions::small(directory, 2) };
        let alone = Setup::new(options).start().unwrap();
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
    cluster.nodes[2].take().unwrap().stop().unwrap();
    let client = cluster.client(0);
    // The links to its shards end one after the other, and the first is already a problem.
    let reported =
        wait(|| client.describe_cluster().unwrap(), |it: &ClusterDescription| !it.nodes[2].reachable);
    let reachable: Vec<bool> = reported.nodes.iter().map(|node| node.reachable).collect();
    assert_eq!(reachable, [true, true, false]);
    let is_named = |it: &String| it.starts_with("node 3 (") && it.contains("cannot be reached");
    wait(|| client.describe_cluster().unwrap().problems, |problems| problems.iter().any(is_named));
    assert!(reported.nodes[1].address.ends_with(&cluster.peers[1].port.to_string()), "{reported:?}");

    // Two nodes are down.
    cluster.nodes[1].take().unwrap().stop().unwrap();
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
