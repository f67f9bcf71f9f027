use core::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_metadata::catalog::Record;
use ringmain_node::cluster::Cluster;
use ringmain_node::cluster::testing::grant_lease;
use ringmain_peer::Introduction;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use ringmain_wire::kafka::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use ringmain_wire::kafka::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use ringmain_wire::kafka::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use ringmain_wire::kafka::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, OffsetDeleteResponse,
};
use ringmain_wire::kafka::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchResponse,
};

use crate::kafka::testing::Client;

/// Commits an offset without being a member, as tools do.
fn commit(client: &mut Client, group: &str, topic: &str, partition_index: i32, offset: i64) -> KafkaError {
    let partition = OffsetCommitRequestPartition {
        partition_index,
        committed_offset: offset,
        committed_leader_epoch: 3,
        committed_metadata: Some("mine"),
    };
    let topic = OffsetCommitRequestTopic { name: topic, partitions: vec![partition], ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: group,
        generation_id_or_member_epoch: -1,
        retention_time_ms: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let reply = client.send_request(&request);
    let response: OffsetCommitResponse<'_> = reply.read();
    response.topics[0].partitions[0].error_code
}

#[test]
fn every_group_is_coordinated_where_the_client_is() {
    let mut client = Client::new(2);
    let request = FindCoordinatorRequest { coordinator_keys: vec!["a", "b"], ..Default::default() };
    let reply = client.send_request(&request);
    let response: FindCoordinatorResponse<'_> = reply.read();
    let found: Vec<_> = response.coordinators.iter().map(|found| (&*found.key, found.port)).collect();
    assert_eq!(found, [("a", 9092), ("b", 9092)]);
    let reply = client.query_shard(1, 2, &FindCoordinatorRequest { key: "a", ..Default::default() });
    let response: FindCoordinatorResponse<'_> = reply.read();
    assert_eq!((response.error_code, response.port), (KafkaError::None, 9092));
}

#[test]
fn requesting_the_offsets_topic_before_the_first_group_returns_it() {
    let mut client = Client::new(2);
    let mut operation = |name| {
        let topic = MetadataRequestTopic { name: Some(name), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let reply = client.send_request(&request);
        let response: MetadataResponse<'_> = reply.read();
        (response.topics[0].error_code, response.topics[0].partitions.len())
    };
    assert_eq!(operation(OFFSETS_TOPIC), (KafkaError::LeaderNotAvailable, 0), "clients ask again");
    assert_eq!(operation(OFFSETS_TOPIC), (KafkaError::None, 50));
    for others in ["__transaction_state", "__share_group_state"] {
        assert_eq!(operation(others), (KafkaError::UnknownTopicOrPartition, 0), "{others}");
    }
}

#[test]
fn offsets_of_nonexistent_partitions_cannot_be_deleted() {
    let mut client = Client::new(2);
    client.create("orders", 2);
    assert_eq!(commit(&mut client, "billing", "orders", 1, 42), KafkaError::None);
    let part = |partition_index| OffsetDeleteRequestPartition { partition_index };
    let topic = |name, indexes: &[i32]| OffsetDeleteRequestTopic {
        name,
        partitions: indexes.iter().copied().map(part).collect(),
    };
    let topics = vec![topic("none", &[0]), topic("orders", &[2, 1, -1])];
    let reply = client.send_request(&OffsetDeleteRequest { group_id: "billing", topics });
    let response: OffsetDeleteResponse<'_> = reply.read();
    let reported = response.topics.iter().flat_map(|topic| &topic.partitions).map(|part| part.error_code);
    let unknown = KafkaError::UnknownTopicOrPartition;
    assert!(reported.eq([unknown, unknown, KafkaError::None, unknown]));
    let none = OffsetDeleteRequest { group_id: "none", topics: vec![topic("none", &[0])] };
    let reply = client.send_request(&none);
    assert_eq!(reply.read::<OffsetDeleteResponse<'_>>().error_code, KafkaError::GroupIdNotFound);
}

#[test]
fn committed_offsets_are_returned_in_every_version() {
    let mut client = Client::new(2);
    client.create("orders", 2);
    assert_eq!(commit(&mut client, "billing", "orders", 1, 42), KafkaError::None);
    assert_eq!(commit(&mut client, "billing", "orders", 2, 42), KafkaError::UnknownTopicOrPartition);

    let group = OffsetFetchRequestGroup { group_id: "billing", topics: None, ..Default::default() };
    let reply = client.send_request(&OffsetFetchRequest { groups: vec![group], ..Default::default() });
    let response: OffsetFetchResponse<'_> = reply.read();
    let reported = &response.groups[0].topics[0].partitions[0];
    assert_eq!(
        (reported.partition_index, reported.committed_offset, reported.committed_leader_epoch),
        (1, 42, 3)
    );
    assert_eq!(reported.metadata.as_deref(), Some("mine"));

    for version in 1..=7 {
        let topic = OffsetFetchRequestTopic { name: "orders", partition_indexes: vec![0, 1, 0] };
        let request =
            OffsetFetchRequest { group_id: "billing", topics: Some(vec![topic]), ..Default::default() };
        let reply = client.query_shard(1, version, &request);
        let response: OffsetFetchResponse<'_> = reply.read();
        let offsets = response.topics[0].partitions.iter().map(|part| part.committed_offset);
        assert_eq!(offsets.collect::<Vec<_>>(), [-1, 42], "version {version}");
    }
}

#[test]
fn commit_for_a_missing_group_gets_the_error_its_version_understands() {
    let mut client = Client::new(2);
    client.create("orders", 1);
    assert_eq!(commit(&mut client, "billing", "orders", 0, 1), KafkaError::None);
    let partition = || OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() };
    for (version, code) in [(9, KafkaError::GroupIdNotFound), (8, KafkaError::IllegalGeneration)] {
        let request = OffsetCommitRequest {
            group_id: "shipping",
            generation_id_or_member_epoch: 3,
            member_id: "gone",
            topics: vec![OffsetCommitRequestTopic {
                name: "orders",
                partitions: vec![partition()],
                ..Default::default()
            }],
            ..Default::default()
        };
        let reply = client.query_shard(0, version, &request);
        let response: OffsetCommitResponse<'_> = reply.read();
        assert_eq!(response.topics[0].partitions[0].error_code, code);
    }
}

#[test]
fn groups_are_listed_described_and_deleted() {
    let mut client = Client::new(2);
    client.create("orders", 2);
    for group in ["shipping", "billing"] {
        assert_eq!(commit(&mut client, group, "orders", 0, 1), KafkaError::None);
    }
    let mut list = |states_filter: Vec<&str>| -> Vec<String> {
        let reply = client.send_request(&ListGroupsRequest { states_filter, ..Default::default() });
        let response: ListGroupsResponse<'_> = reply.read();
        response.groups.iter().map(|group| group.group_id.to_string()).collect()
    };
    assert_eq!(list(vec![]), ["billing", "shipping"]);
    assert_eq!(list(vec!["empty"]).len(), 2);
    assert!(list(vec!["Stable"]).is_empty());

    let request =
        DescribeGroupsRequest { groups: vec!["billing", "nobody", "billing"], ..Default::default() };
    for (version, code) in [(6, KafkaError::GroupIdNotFound), (5, KafkaError::None)] {
        let reply = client.query_shard(0, version, &request);
        let response: DescribeGroupsResponse<'_> = reply.read();
        let reported: Vec<_> =
            response.groups.iter().map(|group| (group.error_code, &*group.group_state)).collect();
        assert_eq!(reported, [(KafkaError::None, "Empty"), (code, "Dead")]);
        let expected = (version == 6).then_some("Group nobody not found.");
        assert_eq!(response.groups[1].error_message.as_deref(), expected);
    }

    let reply = client.send_request(&DeleteGroupsRequest { groups_names: vec!["billing", "nobody"] });
    let response: DeleteGroupsResponse<'_> = reply.read();
    let codes: Vec<_> = response.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [KafkaError::None, KafkaError::GroupIdNotFound]);
    let messages: Vec<_> = response.results.iter().map(|result| result.error_message.as_deref()).collect();
    assert_eq!(messages, [None, Some("there is no such group")]);
}

#[test]
fn a_protocol_that_a_member_names_twice_is_chosen_all_the_same() {
    let mut client = Client::new(2);
    let protocol = || JoinGroupRequestProtocol { name: "range", metadata: b"" };
    let request = JoinGroupRequest {
        group_id: "billing",
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer",
        protocols: vec![protocol(), protocol()],
        ..Default::default()
    };
    let connection = client.connection(0);
    client.send(connection, 3, &request);
    client.node.pass(Duration::from_secs(5));
    let reply = client.response(connection, 3).expect("a generation begins");
    let response: JoinGroupResponse<'_> = reply.read();
    assert_eq!(response.protocol_name.as_deref(), Some("range"));
}

#[test]
fn node_out_of_contact_with_its_cluster_does_not_report_no_committed_offsets() {
    let mut client = Client::new(1);
    let this = Introduction { node: NodeId(1), ..Introduction::default() };
    client.node = crate::testing::node(1, |host| {
        let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
        host.in_cluster(cluster)
    });
    grant_lease(client.node.shard_mut(0));
    let fetch = |client: &mut Client| {
        let group = OffsetFetchRequestGroup { group_id: "billing", topics: None, ..Default::default() };
        let reply = client.send_request(&OffsetFetchRequest { groups: vec![group], ..Default::default() });
        let response: OffsetFetchResponse<'_> = reply.read();
        response.groups[0].error_code
    };
    assert_eq!(fetch(&mut client), KafkaError::NotCoordinator);
    // The node is in a cluster, where groups may have been created while it was away.
    let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 }).to_vec();
    client.node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
    assert_eq!(fetch(&mut client), KafkaError::NotCoordinator);
}

#[test]
fn topic_that_the_coordinator_does_not_know_yet_is_not_reported_missing() {
    let mut client = Client::new(1);
    let this = Introduction { node: NodeId(1), ..Introduction::default() };
    client.node = crate::testing::node(1, |host| {
        let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
        host.in_cluster(cluster)
    });
    grant_lease(client.node.shard_mut(0));
    let create = |id, name: &str| Record::CreateTopic {
        id: TopicId([id; 16]),
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    };
    client.node.apply(&create(1, OFFSETS_TOPIC));
    let committed = commit(&mut client, "billing", "orders", 0, 42);
    assert_eq!(committed, KafkaError::CoordinatorLoadInProgress);
    client.node.apply(&create(2, "orders"));
    assert_eq!(commit(&mut client, "billing", "orders", 0, 42), KafkaError::None);
}
