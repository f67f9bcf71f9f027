//! Tests that all nodes of a cluster give Kafka clients the same metadata, and that only leaders serve them.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_server::serve::{KafkaSetup, Setup};
use ringmain_tests::cluster::Cluster;
use ringmain_tests::wait::wait_for;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::kafka::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use ringmain_wire::kafka::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::{ErrorCode, Records, Request, Response};

const TIMEOUT: Duration = Duration::from_secs(30);
const PARTITIONS: i32 = 3;

/// Starts three nodes that speak Kafka.
pub(super) fn start() -> Cluster {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    Cluster::new(&[2; 3])
        .configured(move |_, setup| Setup { kafka: Some(KafkaSetup::at(any_port)), ..setup })
        .started()
}

/// Sends one request to a broker and returns the response for [`Response::decode`].
fn send_request<'a>(broker: SocketAddr, version: i16, request: &impl Request<'a>) -> Vec<u8> {
    response(send(broker, version, request))
}

fn send<'a>(broker: SocketAddr, version: i16, request: &impl Request<'a>) -> TcpStream {
    let mut connection = TcpStream::connect(broker).expect("the broker listens");
    connection.set_read_timeout(Some(TIMEOUT)).expect("a time to wait");
    connection.write_all(&request.encode(1, "test", version).into_bytes()).expect("it takes the request");
    connection
}

fn response(mut connection: TcpStream) -> Vec<u8> {
    let mut size = [0; 4];
    connection.read_exact(&mut size).expect("it answers");
    let mut response = vec![0; usize::try_from(i32::from_be_bytes(size)).expect("a size")];
    connection.read_exact(&mut response).expect("it answers in full");
    response
}

/// Brokers with their ports, and the leader and epoch of each partition.
type Described = (BTreeSet<(i32, i32)>, Vec<(i32, i32)>);

/// Returns a broker's view of the cluster: the brokers with their ports, and the leader and epoch of each partition of a topic, with -1 for
/// an unknown leader. Returns `None` while the topic or the cluster is unknown.
fn cluster(broker: SocketAddr, topic: &str) -> Option<Described> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic), ..Default::default() }]);
    let reply = send_request(broker, 12, &MetadataRequest { topics, ..Default::default() });
    let (_, response) = MetadataResponse::decode(&reply, 12).expect("metadata");
    let brokers: BTreeSet<(i32, i32)> =
        response.brokers.iter().map(|broker| (broker.node_id, broker.port)).collect();
    if response.controller_id == -1 {
        // A node that has yet to join its cluster sends clients to the others.
        assert!(brokers.iter().all(|&(_, port)| port != i32::from(broker.port())), "{response:?}");
        return None;
    }
    assert!(brokers.iter().any(|&(id, _)| id == response.controller_id), "{response:?}");
    let topic = response.topics.first().filter(|topic| topic.error_code == ErrorCode::None)?;
    let mut leaders = Vec::new();
    for partition in &topic.partitions {
        let is_known = partition.error_code == ErrorCode::None;
        assert_eq!(is_known, partition.leader_id >= 0, "{response:?}");
        assert_eq!(is_known, brokers.iter().any(|&(id, _)| id == partition.leader_id), "{response:?}");
        leaders.push((partition.leader_id, partition.leader_epoch));
    }
    Some((brokers, leaders))
}

/// Waits until all nodes report the same view, and returns it.
fn agreed(nodes: &[SocketAddr]) -> Described {
    wait_for("the nodes agree", || {
        let views: Option<Vec<_>> = nodes.iter().map(|&node| cluster(node, "orders")).collect();
        let is_known = |leaders: &[(i32, i32)]| leaders.iter().all(|&(id, _)| id >= 0);
        let views = views.filter(|views| {
            views.iter().all(|one| *one == views[0] && one.0.len() == nodes.len() && is_known(&one.1))
        });
        views.map(|mut views| views.remove(0))
    })
}

fn produce(broker: SocketAddr, index: i32) -> ErrorCode {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(5), None, Some(b"tea"), &[]);
    let batch = builder.finish().expect("a batch");
    let part = PartitionProduceData { index, records: Records::Within(&batch) };
    let topic = TopicProduceData { name: "orders", partition_data: part.into(), ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: topic.into(), ..Default::default() };
    let reply = send_request(broker, 11, &request);
    let (_, response) = ProduceResponse::decode(&reply, 11).expect("what became of it");
    let part = &response.responses[0].partition_responses[0];
    assert_eq!(part.current_leader.leader_id >= 0, part.error_code == ErrorCode::NotLeaderOrFollower);
    part.error_code
}

/// Returns the error code of a fetch with the given leader epoch and offset.
fn fetch(broker: SocketAddr, partition: i32, current_leader_epoch: i32, fetch_offset: i64) -> ErrorCode {
    let request = fetch_request(partition, current_leader_epoch, fetch_offset, 100);
    fetched(&send_request(broker, 12, &request))
}

fn fetch_request(
    partition: i32,
    current_leader_epoch: i32,
    fetch_offset: i64,
    max_wait_ms: i32,
) -> FetchRequest<'static> {
    let part = FetchPartition {
        partition,
        current_leader_epoch,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic { topic: "orders", partitions: vec![part], ..Default::default() };
    FetchRequest { max_wait_ms, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

fn fetched(reply: &[u8]) -> ErrorCode {
    let (_, response) = FetchResponse::decode(reply, 12).expect("records, or why there are none");
    response.responses[0].partitions[0].error_code
}

/// Returns a partition that another node leads and whose second replica is on the first node, together with its leader.
fn followed_by_first(broker: SocketAddr) -> Option<(i32, i32)> {
    let topics = Some(vec![MetadataRequestTopic { name: Some("orders"), ..Default::default() }]);
    let reply = send_request(broker, 12, &MetadataRequest { topics, ..Default::default() });
    let (_, response) = MetadataResponse::decode(&reply, 12).expect("metadata");
    let mut partitions = response.topics.first()?.partitions.iter();
    let found = partitions.find(|part| part.leader_id > 1 && part.replica_nodes.contains(&1))?;
    Some((found.partition_index, found.leader_id))
}

fn coordinator(broker: SocketAddr, group: &str) -> i32 {
    wait_for("a coordinator", || {
        let request = FindCoordinatorRequest { coordinator_keys: vec![group], ..Default::default() };
        let reply = send_request(broker, 4, &request);
        let (_, response) = FindCoordinatorResponse::decode(&reply, 4).expect("a coordinator");
        let found = &response.coordinators[0];
        assert!(matches!(found.error_code, ErrorCode::None | ErrorCode::CoordinatorNotAvailable));
        (found.error_code == ErrorCode::None).then_some(found.node_id)
    })
}

#[test]
fn every_node_sends_clients_to_the_same_leaders_and_the_others_do_not_serve() {
    let mut nodes = start();
    let mut brokers: Vec<SocketAddr> = (0..3).filter_map(|node| nodes.node(node).kafka()).collect();

    // With two replicas, each partition has one node without a replica, which must be notified of the leader.
    let topic = CreatableTopic {
        name: "orders",
        num_partitions: PARTITIONS,
        replication_factor: 2,
        ..Default::default()
    };
    wait_for("a topic", || {
        let request = CreateTopicsRequest { topics: vec![topic.clone()], ..Default::default() };
        let reply = send_request(brokers[0], 7, &request);
        let (_, response) = CreateTopicsResponse::decode(&reply, 7).expect("what became of it");
        let code = response.topics[0].error_code;
        matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists).then_some(())
    });
    let (views, leaders) = agreed(&brokers);
    let ports: BTreeSet<(i32, i32)> =
        (1..).zip(&brokers).map(|(id, broker)| (id, broker.port().into())).collect();
    assert_eq!(views, ports);
    assert!(leaders.iter().map(|(id, _)| id).collect::<BTreeSet<_>>().len() > 1, "{leaders:?}");

    for (index, &(leader, epoch)) in (0..).zip(&leaders) {
        for (id, &broker) in (1..).zip(&brokers) {
            let expected = if id == leader { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
            assert_eq!(produce(broker, index), expected, "partition {index} at node {id}");
            if id == leader {
                // There is one record.
                assert_eq!(fetch(broker, index, epoch, 1), ErrorCode::None);
                assert_eq!(fetch(broker, index, epoch, 2), ErrorCode::OffsetOutOfRange);
                // Many clients send no epoch.
                assert_eq!(fetch(broker, index, -1, 1), ErrorCode::None);
                assert_eq!(fetch(broker, index, -1, 2), ErrorCode::OffsetOutOfRange);
            }
        }
    }
    for group in ["billing", "audit"] {
        let found: BTreeSet<i32> = brokers.iter().map(|&broker| coordinator(broker, group)).collect();
        assert_eq!(found.len(), 1, "{group}");
    }

    // A consumer on that leader waits for longer than this test does.
    let (index, leader) = wait_for("it leads", || followed_by_first(brokers[0]));
    let leader = brokers[usize::try_from(leader - 1).expect("nodes are counted from 1")];
    let waiting = send(leader, 12, &fetch_request(index, -1, 1, 60_000));

    nodes.stop_node(0);
    brokers.remove(0);
    assert_eq!(fetched(&response(waiting)), ErrorCode::NotLeaderOrFollower, "the response is immediate");
    // Both of two replicas are needed, so some partitions now have no leader. Metadata must report that, not the stopped node.
    wait_for("the node that is gone is told of no more", || {
        let views: Option<Vec<_>> = brokers.iter().map(|&node| cluster(node, "orders")).collect();
        let is_over =
            |(brokers, leaders): &Described| brokers.len() == 2 && leaders.iter().all(|&(id, _)| id != 1);
        views.filter(|views| views.iter().all(is_over)).map(drop)
    });
}

/// Returns the sorted ISR of the first partition of `orders`, as Metadata and as DescribeTopicPartitions have it. `None` until the node
/// knows the topic.
fn isrs(broker: SocketAddr) -> Option<[BTreeSet<i32>; 2]> {
    let reply = send_request(broker, 12, &MetadataRequest { topics: None, ..Default::default() });
    let (_, listed) = MetadataResponse::decode(&reply, 12).expect("metadata");
    let listed = listed.topics.iter().find(|topic| topic.name.as_deref() == Some("orders"))?;
    let request = DescribeTopicPartitionsRequest { response_partition_limit: 1_000, ..Default::default() };
    let reply = send_request(broker, 0, &request);
    let (_, described) = DescribeTopicPartitionsResponse::decode(&reply, 0).expect("partitions");
    let described = described.topics.iter().find(|topic| topic.name.as_deref() == Some("orders"))?;
    let isrs = [&listed.partitions.first()?.isr_nodes, &described.partitions.first()?.isr_nodes];
    Some(isrs.map(|isr| isr.iter().copied().collect()))
}

#[test]
fn no_node_lists_a_replica_as_in_sync_while_it_is_rebuilt() {
    let kafka = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut nodes = Cluster::new(&[2, 1, 3])
        .configured(move |_, setup| Setup { kafka: Some(KafkaSetup::at(kafka)), ..setup })
        .started();
    super::resumes::create(&nodes, "orders", "1:2:3", "retention.ms=-1");
    let all_list = |nodes: &Cluster, expected: &[i32]| {
        let expected: BTreeSet<i32> = expected.iter().copied().collect();
        wait_for("all nodes list the ISR", || {
            let mut all = (0..3).map(|node| isrs(nodes.node(node).kafka()?));
            all.all(|isrs| isrs.is_some_and(|isrs| isrs.iter().all(|isr| *isr == expected))).then_some(())
        });
    };
    all_list(&nodes, &[1, 2, 3]);
    super::tier::write(&nodes.client(0), "orders", 0..100);
    // After a restart, the records come from segments, at the catch-up rate.
    nodes.stop_all();
    for node in 0..3 {
        let mut setup = nodes.setup(node);
        setup.cluster.as_mut().unwrap().catch_up_rate = 1_024;
        nodes.start_as(node, setup);
    }
    all_list(&nodes, &[1, 2, 3]);

    nodes.stop_node(2);
    super::resumes::empty_disk(&nodes, 2);
    nodes.start_node(2);
    let lag = || {
        let described = super::restores::run(Some(nodes.native(0)), "topic describe orders").1;
        let replicas = described["partitions"][0]["replicas"].as_array()?.clone();
        replicas.iter().filter(|replica| replica["node"] == 3).find_map(|replica| replica["lag"].as_i64())
    };
    wait_for("the copy has begun", || {
        for isrs in (0..3).filter_map(|node| isrs(nodes.node(node).kafka()?)) {
            assert!(isrs.iter().all(|isr| !isr.contains(&3)), "{isrs:?}");
        }
        lag().filter(|&lag| lag > 0)
    });
    all_list(&nodes, &[1, 2]);

    for node in 0..2 {
        nodes.stop_node(node);
        nodes.start_node(node);
    }
    all_list(&nodes, &[1, 2, 3]);
}
