//! Tests of what a node reports about topics that may have been deleted while it was out of contact with its cluster.

use core::time::Duration;

use ringmain_metadata::catalog::Record;
use ringmain_node::cluster::Cluster;
use ringmain_node::cluster::testing::pass_with_lease;
use ringmain_peer::{Introduction, LinkEvent, Links, Loss, Peer};
use ringmain_shard::event::Listener;
use ringmain_shard::replica::LeaderChange;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId, TopicId};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use ringmain_wire::kafka::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

use super::describe_configs::TOPIC;
use super::testing::Client;
use super::topics::NO_TOPIC;

const ORDERS: TopicId = TopicId([1; 16]);
const VERSION: i16 = 12;

/// Returns a client of a node that has just restarted and holds the only replica of the existing topic `orders`.
fn client() -> Client {
    let mut client = Client::new(1);
    let this = Introduction { node: NodeId(1), ..Introduction::default() };
    client.node = crate::testing::node(1, |host| {
        let cluster = Cluster::new(&this, [2, 3].map(NodeId).into_iter(), 1);
        // Messages to the other nodes are dropped.
        host.linked(Links::new(this.clone(), Vec::new())).in_cluster(cluster)
    });
    let members = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 0 }).to_vec();
    client.node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
    client.node.apply(&Record::CreateTopic {
        id: ORDERS,
        name: "orders".to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    });
    client
}

/// Notifies the node of the current controller; `None` means there is none.
fn hear(client: &mut Client, epoch: i32, leader: Option<u32>) {
    let (partition, leader) = (PartitionId::METADATA, leader.map(NodeId));
    let change = LeaderChange { partition, epoch: LeaderEpoch(epoch), leader };
    client.node.shard_mut(0).note_leaders(&[change]);
}

/// Lets the node catch up with a controller and then lose contact with it.
fn lose_controller(client: &mut Client) {
    hear(client, 4, Some(2));
    client.node.shard_mut(0).note_current(&mut Vec::new());
    pass_with_lease(&mut client.node, Duration::from_secs(1));
    hear(client, 4, None);
}

fn named(name: &str) -> MetadataRequest<'_> {
    let topic = MetadataRequestTopic { name: Some(name), ..Default::default() };
    MetadataRequest { topics: Some(vec![topic]), ..Default::default() }
}

/// Returns the error, id and leader of `orders`, if there is a response.
fn reported(client: &mut Client, request: &MetadataRequest<'_>) -> Option<(ErrorCode, TopicId, Option<i32>)> {
    let connection = client.connection(0);
    client.send(connection, VERSION, request);
    heard(client)
}

fn heard(client: &mut Client) -> Option<(ErrorCode, TopicId, Option<i32>)> {
    let connection = client.connection(0);
    let reply = client.response(connection, VERSION)?;
    let response: MetadataResponse<'_> = reply.read();
    let topic = response.topics.first().expect("a topic was asked for");
    Some((topic.error_code, topic.topic_id, topic.partitions.first().map(|partition| partition.leader_id)))
}

#[test]
fn a_node_that_starts_names_a_topic_when_it_knows_that_it_is_still_there() {
    let mut client = client();
    assert_eq!(reported(&mut client, &named("orders")), None, "it waits for the others");
    hear(&mut client, 4, Some(2));
    client.node.pass(Duration::from_secs(1));
    assert_eq!(heard(&mut client), None, "what was decided is still to come");
    client.node.shard_mut(0).note_current(&mut Vec::new());
    pass_with_lease(&mut client.node, Duration::from_secs(1));
    assert_eq!(heard(&mut client), Some((ErrorCode::None, ORDERS, Some(1))));
}

#[test]
fn a_node_that_starts_alone_gives_clients_no_id_of_a_topic_that_may_be_deleted() {
    let mut client = client();
    assert_eq!(reported(&mut client, &named("orders")), None);
    client.node.pass(Duration::from_secs(6));
    let unknown = Some((ErrorCode::LeaderNotAvailable, NO_TOPIC, None));
    assert_eq!(heard(&mut client), unknown);
    assert_eq!(reported(&mut client, &named("orders")), unknown, "nobody waits twice");
    let by_id = MetadataRequestTopic { topic_id: ORDERS, ..Default::default() };
    let by_id = MetadataRequest { topics: Some(vec![by_id]), ..Default::default() };
    assert_eq!(reported(&mut client, &by_id), Some((ErrorCode::LeaderNotAvailable, ORDERS, None)));

    client.node.pass(Duration::from_secs(20));
    assert_eq!(reported(&mut client, &named("orders")), unknown, "the other nodes may be deciding");

    let (now, peer) = (client.node.now.mono, Peer { node: NodeId(2), shard: ShardId(0) });
    client.node.shard_mut(0).handle_link_event(
        now,
        LinkEvent::Lost { peer, loss: Loss::Refused },
        &mut Vec::new(),
    );
    client.node.pass(Duration::from_secs(11));
    let by_name = Some((ErrorCode::None, NO_TOPIC, Some(1)));
    assert_eq!(reported(&mut client, &named("orders")), by_name, "node 3 decides nothing by itself");
}

#[test]
fn records_of_a_topic_that_may_be_deleted_are_not_read_again() {
    let mut client = client();
    let partitions = vec![FetchPartition { partition_max_bytes: 1_000, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id: ORDERS, partitions, ..Default::default() }];
    let fetch = FetchRequest { topics, max_bytes: 1_000, ..Default::default() };
    let partitions = vec![ListOffsetsPartition { timestamp: -2, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "orders", partitions }];
    let list = ListOffsetsRequest { topics, ..Default::default() };
    let codes = |client: &mut Client| {
        let response = client.send_request(&fetch);
        let fetched: FetchResponse<'_> = response.read();
        let response = client.send_request(&list);
        let listed: ListOffsetsResponse<'_> = response.read();
        [fetched.responses[0].partitions[0].error_code, listed.topics[0].partitions[0].error_code]
    };
    lose_controller(&mut client);
    client.node.pass(Duration::from_secs(1));
    assert_eq!(codes(&mut client), [ErrorCode::None; 2], "the lease outlasts an election");
    for _ in 0..3 {
        client.node.pass(Duration::from_secs(5));
        assert_eq!(
            codes(&mut client),
            [ErrorCode::NotLeaderOrFollower; 2],
            "the silent nodes may be deciding"
        );
    }
}

#[test]
fn a_node_that_lost_its_controller_names_no_topic_once_its_lease_has_ended() {
    let mut client = client();
    lose_controller(&mut client);
    client.node.pass(Duration::from_secs(1));
    let known = Some((ErrorCode::None, ORDERS, Some(1)));
    assert_eq!(reported(&mut client, &named("orders")), known, "another controller is being elected");

    client.node.pass(Duration::from_secs(2));
    assert_eq!(
        reported(&mut client, &named("orders")),
        Some((ErrorCode::LeaderNotAvailable, NO_TOPIC, None))
    );
    let topics = vec![TopicRequest { name: "orders" }];
    let reply = client.send_request(&DescribeTopicPartitionsRequest { topics, ..Default::default() });
    let response: DescribeTopicPartitionsResponse<'_> = reply.read();
    assert_eq!(response.topics[0].error_code, ErrorCode::LeaderNotAvailable);
    let other = client.node.connect(0, Listener::Kafka);
    client.send(other, VERSION, &MetadataRequest { topics: None, ..Default::default() });
    assert!(client.node.is_closed(other), "its client gets the list from another node");

    // Contact with the other node is restored, and it has committed a change in the meantime.
    hear(&mut client, 5, Some(2));
    let resource =
        DescribeConfigsResource { resource_type: TOPIC, resource_name: "orders", configuration_keys: None };
    let reply =
        client.send_request(&DescribeConfigsRequest { resources: vec![resource], ..Default::default() });
    let response: DescribeConfigsResponse<'_> = reply.read();
    assert_eq!(response.results[0].error_code, ErrorCode::LeaderNotAvailable);
    client.node.shard_mut(0).note_current(&mut Vec::new());
    pass_with_lease(&mut client.node, Duration::ZERO);
    assert_eq!(reported(&mut client, &named("orders")), known);
}
