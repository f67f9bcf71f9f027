//! Sends every Kafka request once for each case that ACLs distinguish. It can run against any broker; Kafka's recorded responses are stored
//! next to this file.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{TimestampMs, TopicId};
use ringmain_wire::kafka::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialDeletion,
};
use ringmain_wire::kafka::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use ringmain_wire::kafka::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use ringmain_wire::kafka::delete_acls::{DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse};
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use ringmain_wire::kafka::{
    Records, Request, Response, alter_client_quotas, alter_configs, alter_partition_reassignments,
    consumer_group_describe, consumer_group_heartbeat, create_partitions, delete_groups, delete_records,
    delete_topics, describe_acls, describe_client_quotas, describe_cluster, describe_configs,
    describe_groups, describe_log_dirs, describe_producers, describe_quorum, describe_topic_partitions,
    describe_user_scram_credentials, elect_leaders, fetch, find_coordinator, heartbeat,
    incremental_alter_configs, init_producer_id, join_group, leave_group, list_config_resources, list_groups,
    list_offsets, list_partition_reassignments, offset_delete, offset_fetch, offset_for_leader_epoch,
    produce, sync_group,
};

/// The responses of Kafka 4.3.1 with its `StandardAuthorizer`.
const KAFKA: &str = include_str!("kafka.txt");

/// A broker with two clients: a superuser and an unauthenticated one.
pub(super) trait Broker {
    /// How many DescribeAcls requests it may take until an acknowledged change of ACLs is visible.
    const ACL_POLLS: usize = 1;

    /// Sends a request as one of the two clients and returns the response without its size prefix.
    fn send_request(&mut self, is_admin: bool, request: &[u8]) -> Vec<u8>;
}

/// The maximum number of attempts while a broker is starting, which amounts to a few seconds.
const TRIES: usize = 100_000;

/// The principal that the ACLs are granted to.
const PRINCIPAL: &str = "User:ANONYMOUS";
/// An existing topic, a topic that may be created, and a nonexistent topic that gets no ACLs.
const TOPICS: [&str; 3] = ["orders", "wishes", "none"];
/// A group with committed offsets and a nonexistent group.
const GROUPS: [&str; 2] = ["billing", "readers"];
const CLUSTER: &str = "kafka-cluster";
const TRANSACTION: &str = "payments";

/// Kafka's codes for resource types and operations.
const KINDS: [(&str, i8); 4] = [("topic", 2), ("group", 3), ("cluster", 4), ("transaction", 5)];
const OPERATIONS: [(&str, i8); 12] = [
    ("all", 2),
    ("read", 3),
    ("write", 4),
    ("create", 5),
    ("delete", 6),
    ("alter", 7),
    ("describe", 8),
    ("cluster-action", 9),
    ("describe-configs", 10),
    ("alter-configs", 11),
    ("idempotent-write", 12),
    ("two-phase-commit", 15),
];

/// The sets of ACLs to test. All requests are sent under each set.
const PERMITTED: &[&str] = &[
    "",
    "topic read",
    "topic write",
    "topic create",
    "topic delete",
    "topic alter",
    "topic describe",
    "topic describe-configs",
    "topic alter-configs",
    "topic all",
    "topic create, topic describe",
    "group read",
    "group delete",
    "group describe",
    "group describe-configs",
    "group alter-configs",
    "group all",
    "group read, topic read",
    "group read, topic describe",
    "group describe, topic describe",
    "group delete, topic read",
    "cluster create",
    "cluster create, topic describe",
    "cluster alter",
    "cluster describe",
    "cluster cluster-action",
    "cluster describe-configs",
    "cluster alter-configs",
    "cluster idempotent-write",
    "cluster all",
    "transaction describe",
    "transaction write",
];

/// Sends a request and returns the response as text.
macro_rules! send_request {
    ($broker:expr, $is_admin:expr, $version:expr, $request:expr, $response:ty) => {{
        let frame = $broker.send_request($is_admin, &$request.encode(7, "questions", $version).into_bytes());
        let (_, response) = <$response>::decode(&frame, $version).expect("an answer");
        format!("{response:?}")
    }};
}

/// Returns the responses to all requests under each set in [`PERMITTED`]: all of them for the first set, and only the differences for the
/// others.
pub(super) fn responses(broker: &mut impl Broker) -> String {
    let (mut text, mut first) = (String::new(), Vec::new());
    for permitted in PERMITTED {
        prepare(broker);
        change(broker, permitted, true);
        let results = query_all(broker);
        change(broker, permitted, false);
        let title = if permitted.is_empty() { "nothing" } else { permitted };
        writeln!(text, "{title}:").expect("text takes text");
        for (index, (label, response)) in results.iter().enumerate() {
            if first.get(index) != Some(&(*label, response.clone())) {
                writeln!(text, "  {label}: {response}").expect("text takes text");
            }
        }
        if first.is_empty() {
            first = results;
        }
    }
    text
}

/// Returns the first responses that differ from Kafka's.
pub(super) fn difference(results: &str) -> Option<String> {
    let is_title = |line: &&str| !line.starts_with(' ');
    let mut title = "";
    let mut differences = Vec::new();
    for (results, kafka) in results.lines().zip(KAFKA.lines()) {
        title = Some(kafka).filter(is_title).unwrap_or(title);
        if results != kafka {
            differences.push(format!("with {title} {results:?}, and not {kafka:?}"));
        }
    }
    if results.lines().count() != KAFKA.lines().count() {
        differences.push("there are more answers, or fewer".to_owned());
    }
    differences.truncate(10);
    (!differences.is_empty()).then(|| differences.join("\n"))
}

/// Resets the broker so that exactly the resources that the requests expect exist.
fn prepare(broker: &mut impl Broker) {
    let topic =
        |name| CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() };
    let topics = vec![topic(TOPICS[0])];
    let _ = send_request!(
        broker,
        true,
        7,
        CreateTopicsRequest { topics, ..Default::default() },
        CreateTopicsResponse<'_>
    );
    let topics = vec![delete_topics::DeleteTopicState { name: Some(TOPICS[1]), ..Default::default() }];
    let delete = delete_topics::DeleteTopicsRequest { topics, timeout_ms: 5_000, ..Default::default() };
    let _ = send_request!(broker, true, 6, delete, delete_topics::DeleteTopicsResponse<'_>);
    // Kafka can serve this request only some time after startup.
    let is_given = |broker: &mut _| producer_id(broker, true) == "None";
    assert!((0..TRIES).any(|_| is_given(broker)), "producers get ids");
    // The first FindCoordinator request creates the coordinator.
    let find =
        find_coordinator::FindCoordinatorRequest { coordinator_keys: GROUPS.to_vec(), ..Default::default() };
    let _ = send_request!(broker, true, 4, find, find_coordinator::FindCoordinatorResponse<'_>);
    let is_committed = |broker: &mut _| commit(broker, true, TOPICS[0]) == "None";
    assert!((0..TRIES).any(|_| is_committed(broker)), "offsets can be committed");
}

/// Grants or revokes a set of ACLs, and waits until the broker has applied each change.
fn change<B: Broker>(broker: &mut B, permitted: &str, is_permitted: bool) {
    let number =
        |numbers: &[(&str, i8)], word| numbers.iter().find(|known| known.0 == word).expect("known").1;
    for (kind, operation) in permitted.split(", ").filter_map(|message| message.split_once(' ')) {
        let names: &[&str] = match kind {
            "topic" => &TOPICS[..2],
            "group" => &GROUPS,
            "cluster" => &[CLUSTER],
            _ => &[TRANSACTION],
        };
        let (resource_type, operation) = (number(&KINDS, kind), number(&OPERATIONS, operation));
        for name in names {
            let text = if is_permitted {
                let creation = AclCreation {
                    resource_type,
                    resource_name: name,
                    principal: PRINCIPAL,
                    host: "*",
                    operation,
                    permission_type: 3,
                    ..Default::default()
                };
                let request = CreateAclsRequest { creations: vec![creation] };
                send_request!(broker, true, 3, request, CreateAclsResponse<'_>)
            } else {
                let filter = DeleteAclsFilter {
                    resource_type_filter: resource_type,
                    resource_name_filter: Some(name),
                    principal_filter: Some(PRINCIPAL),
                    operation,
                    permission_type: 1,
                    ..Default::default()
                };
                let request = DeleteAclsRequest { filters: vec![filter] };
                send_request!(broker, true, 3, request, DeleteAclsResponse<'_>)
            };
            assert_eq!(summary(&text), "None", "{text}");
            let describe = describe_acls::DescribeAclsRequest {
                resource_type_filter: resource_type,
                resource_name_filter: Some(name),
                operation,
                permission_type: 1,
                ..Default::default()
            };
            let is_applied = (0..B::ACL_POLLS).any(|_| {
                let acls = send_request!(broker, true, 3, describe, describe_acls::DescribeAclsResponse<'_>);
                acls.contains(PRINCIPAL) == is_permitted
            });
            assert!(is_applied, "the broker has not applied `{permitted}` for {name}");
        }
    }
}

/// Summarizes a response as its error codes and authorized operations.
fn summary(response: &str) -> String {
    let values = |field: &str| -> BTreeSet<String> {
        let value = |rest: &str| rest.split([',', ' ', '}']).next().unwrap_or_default().to_owned();
        response.split(field).skip(1).map(value).collect()
    };
    let mut codes = values("error_code: ");
    if codes.len() > 1 {
        codes.remove("None");
    }
    codes.extend(values("authorized_operations: ").into_iter().filter(|bits| *bits != i32::MIN.to_string()));
    codes.into_iter().collect::<Vec<_>>().join(" ")
}

fn commit(broker: &mut impl Broker, is_admin: bool, name: &str) -> String {
    let partition = OffsetCommitRequestPartition { committed_metadata: Some(""), ..Default::default() };
    let topics = vec![OffsetCommitRequestTopic { name, partitions: vec![partition], ..Default::default() }];
    let request = OffsetCommitRequest { group_id: GROUPS[0], topics, ..Default::default() };
    summary(&send_request!(broker, is_admin, 8, request, OffsetCommitResponse<'_>))
}

fn producer_id(broker: &mut impl Broker, is_admin: bool) -> String {
    let request =
        init_producer_id::InitProducerIdRequest { transaction_timeout_ms: 5_000, ..Default::default() };
    summary(&send_request!(broker, is_admin, 4, request, init_producer_id::InitProducerIdResponse))
}

/// Returns the id of the existing topic.
fn topic_id(broker: &mut impl Broker) -> TopicId {
    let topic = MetadataRequestTopic { name: Some(TOPICS[0]), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let frame = broker.send_request(true, &request.encode(7, "questions", 12).into_bytes());
    let (_, response) = MetadataResponse::decode(&frame, 12).expect("an answer");
    response.topics.iter().next().expect("it was asked about").topic_id
}

fn query_all(broker: &mut impl Broker) -> Vec<(&'static str, String)> {
    let mut results = Vec::new();
    let id = topic_id(broker);
    macro_rules! report {
        ($label:literal, $version:literal, $request:expr, $response:ty) => {
            results.push(($label, summary(&send_request!(broker, false, $version, $request, $response))))
        };
    }
    let [orders, actions, none] = TOPICS;
    let [billing, readers] = GROUPS;

    let mut records = BatchBuilder::new(Codec::None);
    records.append(TimestampMs(1_700_000_000_000), None, Some(b"tea"), &[]);
    let records = records.finish().expect("a record is small");
    let produce = |name| {
        let partition = produce::PartitionProduceData { index: 0, records: Records::Within(&records) };
        let topic =
            produce::TopicProduceData { name, partition_data: partition.into(), ..Default::default() };
        produce::ProduceRequest {
            acks: -1,
            timeout_ms: 5_000,
            topic_data: topic.into(),
            ..Default::default()
        }
    };
    report!("Produce", 11, produce(orders), produce::ProduceResponse<'_>);
    report!("Produce, no topic", 11, produce(none), produce::ProduceResponse<'_>);

    let fetch = |topic, topic_id| {
        let partition = fetch::FetchPartition { partition_max_bytes: 1_000, ..Default::default() };
        let topics = vec![fetch::FetchTopic { topic, topic_id, partitions: vec![partition] }];
        fetch::FetchRequest { max_bytes: 1_000, topics, ..Default::default() }
    };
    report!("Fetch", 12, fetch(orders, id), fetch::FetchResponse<'_>);
    report!("Fetch, no topic", 12, fetch(none, id), fetch::FetchResponse<'_>);
    report!("Fetch by id", 13, fetch("", id), fetch::FetchResponse<'_>);
    report!("Fetch by id, no topic", 13, fetch("", TopicId([9; 16])), fetch::FetchResponse<'_>);

    let list = |name| {
        let end = list_offsets::ListOffsetsPartition { timestamp: -1, ..Default::default() };
        let topics = vec![list_offsets::ListOffsetsTopic { name, partitions: vec![end] }];
        list_offsets::ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
    };
    report!("ListOffsets", 7, list(orders), list_offsets::ListOffsetsResponse<'_>);
    report!("ListOffsets, no topic", 7, list(none), list_offsets::ListOffsetsResponse<'_>);

    let metadata = |name, topic_id| MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name, topic_id }]),
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    let by_name = |name| metadata(Some(name), TopicId::default());
    report!("Metadata", 9, by_name(orders), MetadataResponse<'_>);
    report!("Metadata, no topic", 9, by_name(none), MetadataResponse<'_>);
    report!("Metadata by id", 12, metadata(None, id), MetadataResponse<'_>);
    let all = MetadataRequest { topics: None, ..Default::default() };
    results.push((
        "Metadata of all",
        is_reported(&send_request!(broker, false, 9, all, MetadataResponse<'_>), orders),
    ));

    results.push(("OffsetCommit", commit(broker, false, orders)));
    results.push(("OffsetCommit, no topic", commit(broker, false, none)));
    let offsets = |name: Option<&'static str>| {
        let topic = |name| offset_fetch::OffsetFetchRequestTopics {
            name,
            partition_indexes: vec![0],
            ..Default::default()
        };
        let topics = name.map(|name| vec![topic(name)]);
        let group = offset_fetch::OffsetFetchRequestGroup { group_id: billing, topics, ..Default::default() };
        offset_fetch::OffsetFetchRequest { groups: vec![group], ..Default::default() }
    };
    report!("OffsetFetch", 8, offsets(Some(orders)), offset_fetch::OffsetFetchResponse<'_>);
    report!("OffsetFetch, no topic", 8, offsets(Some(none)), offset_fetch::OffsetFetchResponse<'_>);
    let all = send_request!(broker, false, 8, offsets(None), offset_fetch::OffsetFetchResponse<'_>);
    results.push(("OffsetFetch of all", format!("{} {}", summary(&all), is_reported(&all, orders))));
    let topics = vec![offset_fetch::OffsetFetchRequestTopic { name: orders, partition_indexes: vec![0] }];
    let one =
        offset_fetch::OffsetFetchRequest { group_id: billing, topics: Some(topics), ..Default::default() };
    report!("OffsetFetch of one group", 7, one, offset_fetch::OffsetFetchResponse<'_>);

    let find = |key, key_type| find_coordinator::FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![key],
        ..Default::default()
    };
    report!("FindCoordinator", 4, find(billing, 0), find_coordinator::FindCoordinatorResponse<'_>);
    let found =
        send_request!(broker, false, 4, find(TRANSACTION, 1), find_coordinator::FindCoordinatorResponse<'_>);
    results.push(("FindCoordinator of a transaction", is_denied(&found)));

    let join = join_group::JoinGroupRequest {
        group_id: billing,
        member_id: "nobody",
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer",
        protocols: vec![join_group::JoinGroupRequestProtocol { name: "range", metadata: b"" }],
        ..Default::default()
    };
    report!("JoinGroup", 7, join, join_group::JoinGroupResponse<'_>);
    let sync = sync_group::SyncGroupRequest {
        group_id: billing,
        member_id: "nobody",
        protocol_type: Some("consumer"),
        protocol_name: Some("range"),
        ..Default::default()
    };
    report!("SyncGroup", 5, sync, sync_group::SyncGroupResponse<'_>);
    let beat = heartbeat::HeartbeatRequest { group_id: billing, member_id: "nobody", ..Default::default() };
    report!("Heartbeat", 4, beat, heartbeat::HeartbeatResponse);
    let members = vec![leave_group::MemberIdentity { member_id: "nobody", ..Default::default() }];
    let leave = leave_group::LeaveGroupRequest { group_id: billing, members, ..Default::default() };
    report!("LeaveGroup", 5, leave, leave_group::LeaveGroupResponse<'_>);
    let describe =
        describe_groups::DescribeGroupsRequest { groups: vec![billing], include_authorized_operations: true };
    report!("DescribeGroups", 5, describe, describe_groups::DescribeGroupsResponse<'_>);
    let list = list_groups::ListGroupsRequest::default();
    let list = send_request!(broker, false, 4, list, list_groups::ListGroupsResponse<'_>);
    results.push(("ListGroups", format!("{} {}", summary(&list), is_reported(&list, billing))));

    let beat = |topics| consumer_group_heartbeat::ConsumerGroupHeartbeatRequest {
        group_id: readers,
        member_id: "nobody",
        member_epoch: 5,
        subscribed_topic_names: topics,
        ..Default::default()
    };
    type Heard<'a> = consumer_group_heartbeat::ConsumerGroupHeartbeatResponse<'a>;
    report!("ConsumerGroupHeartbeat", 1, beat(None), Heard<'_>);
    report!("ConsumerGroupHeartbeat with a topic", 1, beat(Some(vec![orders])), Heard<'_>);
    let describe = consumer_group_describe::ConsumerGroupDescribeRequest {
        group_ids: vec![readers],
        include_authorized_operations: true,
    };
    report!("ConsumerGroupDescribe", 1, describe, consumer_group_describe::ConsumerGroupDescribeResponse<'_>);

    let create = |name| CreateTopicsRequest {
        topics: vec![CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() }],
        validate_only: true,
        ..Default::default()
    };
    report!("CreateTopics", 7, create(actions), CreateTopicsResponse<'_>);
    report!("CreateTopics, is there", 7, create(orders), CreateTopicsResponse<'_>);
    let raise = create_partitions::CreatePartitionsRequest {
        topics: vec![create_partitions::CreatePartitionsTopic { name: orders, count: 2, assignments: None }],
        timeout_ms: 5_000,
        validate_only: true,
    };
    report!("CreatePartitions", 3, raise, create_partitions::CreatePartitionsResponse<'_>);
    let delete = |name| {
        let partitions = vec![delete_records::DeleteRecordsPartition::default()];
        let topics = vec![delete_records::DeleteRecordsTopic { name, partitions }];
        delete_records::DeleteRecordsRequest { topics, timeout_ms: 5_000 }
    };
    report!("DeleteRecords", 2, delete(orders), delete_records::DeleteRecordsResponse<'_>);
    report!("DeleteRecords, no topic", 2, delete(none), delete_records::DeleteRecordsResponse<'_>);
    results.push(("InitProducerId", producer_id(broker, false)));
    let end = |topic| {
        let partition = offset_for_leader_epoch::OffsetForLeaderPartition::default();
        let topics =
            vec![offset_for_leader_epoch::OffsetForLeaderTopic { topic, partitions: vec![partition] }];
        offset_for_leader_epoch::OffsetForLeaderEpochRequest { topics, ..Default::default() }
    };
    type EpochEnds<'a> = offset_for_leader_epoch::OffsetForLeaderEpochResponse<'a>;
    report!("OffsetForLeaderEpoch", 4, end(orders), EpochEnds<'_>);
    report!("OffsetForLeaderEpoch, no topic", 4, end(none), EpochEnds<'_>);

    for (label, resource_type, resource_name) in
        [("of a topic", 2, orders), ("of a group", 32, billing), ("of a broker", 4, "1")]
    {
        let resource = describe_configs::DescribeConfigsResource {
            resource_type,
            resource_name,
            configuration_keys: Some(vec!["retention.ms"]),
        };
        let describe =
            describe_configs::DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let reply = send_request!(broker, false, 4, describe, describe_configs::DescribeConfigsResponse<'_>);
        results.push((label, format!("DescribeConfigs {}", is_denied(&reply))));
        let resource =
            alter_configs::AlterConfigsResource { resource_type, resource_name, ..Default::default() };
        let alter = alter_configs::AlterConfigsRequest { resources: vec![resource], validate_only: true };
        let reply = send_request!(broker, false, 2, alter, alter_configs::AlterConfigsResponse<'_>);
        results.push((label, format!("AlterConfigs {}", is_denied(&reply))));
        let resource = incremental_alter_configs::AlterConfigsResource {
            resource_type,
            resource_name,
            ..Default::default()
        };
        let alter = incremental_alter_configs::IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: true,
        };
        type Altered<'a> = incremental_alter_configs::IncrementalAlterConfigsResponse<'a>;
        let reply = send_request!(broker, false, 1, alter, Altered<'_>);
        results.push((label, format!("IncrementalAlterConfigs {}", is_denied(&reply))));
    }
    let list = list_config_resources::ListConfigResourcesRequest::default();
    report!("ListConfigResources", 1, list, list_config_resources::ListConfigResourcesResponse<'_>);
    let sizes = describe_log_dirs::DescribeLogDirsRequest { topics: None };
    report!("DescribeLogDirs", 4, sizes, describe_log_dirs::DescribeLogDirsResponse<'_>);
    let topics = vec![elect_leaders::TopicPartitions { topic: orders, partitions: vec![0] }];
    let elect = elect_leaders::ElectLeadersRequest { topic_partitions: Some(topics), ..Default::default() };
    report!("ElectLeaders", 2, elect, elect_leaders::ElectLeadersResponse<'_>);
    let list = list_partition_reassignments::ListPartitionReassignmentsRequest::default();
    type Moving<'a> = list_partition_reassignments::ListPartitionReassignmentsResponse<'a>;
    report!("ListPartitionReassignments", 0, list, Moving<'_>);
    let moves = alter_partition_reassignments::AlterPartitionReassignmentsRequest::default();
    type Moved<'a> = alter_partition_reassignments::AlterPartitionReassignmentsResponse<'a>;
    report!("AlterPartitionReassignments", 0, moves, Moved<'_>);
    let quotas = describe_client_quotas::DescribeClientQuotasRequest::default();
    report!("DescribeClientQuotas", 1, quotas, describe_client_quotas::DescribeClientQuotasResponse<'_>);
    let entity = vec![alter_client_quotas::EntityData { entity_type: "user", entity_name: Some("nobody") }];
    let entries = vec![alter_client_quotas::AlteredEntry { entity, ops: vec![] }];
    let alter = alter_client_quotas::AlterClientQuotasRequest { entries, validate_only: true };
    report!("AlterClientQuotas", 1, alter, alter_client_quotas::AlterClientQuotasResponse<'_>);
    let describe =
        describe_user_scram_credentials::DescribeUserScramCredentialsRequest { users: Some(vec![]) };
    type Users<'a> = describe_user_scram_credentials::DescribeUserScramCredentialsResponse<'a>;
    report!("DescribeUserScramCredentials", 0, describe, Users<'_>);
    let deletions = vec![ScramCredentialDeletion { name: "nobody", mechanism: 1 }];
    let alter = AlterUserScramCredentialsRequest { deletions, upsertions: vec![] };
    report!("AlterUserScramCredentials", 0, alter, AlterUserScramCredentialsResponse<'_>);
    let partitions = vec![describe_quorum::RequestedPartition::default()];
    let topics = vec![describe_quorum::RequestedTopic { topic_name: "__cluster_metadata", partitions }];
    let describe = describe_quorum::DescribeQuorumRequest { topics };
    report!("DescribeQuorum", 1, describe, describe_quorum::DescribeQuorumResponse<'_>);
    let describe = describe_cluster::DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    report!("DescribeCluster", 1, describe, describe_cluster::DescribeClusterResponse<'_>);
    let describe = |name| {
        let topics = vec![describe_producers::TopicRequest { name, partition_indexes: vec![0] }];
        describe_producers::DescribeProducersRequest { topics }
    };
    report!("DescribeProducers", 0, describe(orders), describe_producers::DescribeProducersResponse<'_>);
    report!(
        "DescribeProducers, no topic",
        0,
        describe(none),
        describe_producers::DescribeProducersResponse<'_>
    );
    let describe =
        |topics| describe_topic_partitions::DescribeTopicPartitionsRequest { topics, ..Default::default() };
    type Partitions<'a> = describe_topic_partitions::DescribeTopicPartitionsResponse<'a>;
    let named = |name| vec![describe_topic_partitions::TopicRequest { name }];
    report!("DescribeTopicPartitions", 0, describe(named(orders)), Partitions<'_>);
    report!("DescribeTopicPartitions, no topic", 0, describe(named(none)), Partitions<'_>);
    let all = send_request!(broker, false, 0, describe(vec![]), Partitions<'_>);
    results.push(("DescribeTopicPartitions of all", is_reported(&all, orders)));

    let describe = describe_acls::DescribeAclsRequest {
        resource_type_filter: 2,
        resource_name_filter: Some(none),
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    report!("DescribeAcls", 3, describe, describe_acls::DescribeAclsResponse<'_>);
    let nameless = AclCreation {
        resource_type: 2,
        principal: PRINCIPAL,
        host: "*",
        operation: 2,
        permission_type: 3,
        ..Default::default()
    };
    report!("CreateAcls", 3, CreateAclsRequest { creations: vec![nameless] }, CreateAclsResponse<'_>);
    let filter = DeleteAclsFilter {
        resource_type_filter: 2,
        resource_name_filter: Some(none),
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    report!("DeleteAcls", 3, DeleteAclsRequest { filters: vec![filter] }, DeleteAclsResponse<'_>);

    // The remaining requests may create or delete resources.
    let action = MetadataRequest { allow_auto_topic_creation: true, ..by_name(actions) };
    let requested = send_request!(broker, false, 9, action, MetadataResponse<'_>);
    results.push(("Metadata that creates", is_denied(&requested)));
    let partitions = vec![offset_delete::OffsetDeleteRequestPartition { partition_index: 7 }];
    let topics = vec![offset_delete::OffsetDeleteRequestTopic { name: orders, partitions }];
    let delete = offset_delete::OffsetDeleteRequest { group_id: billing, topics };
    report!("OffsetDelete", 0, delete, offset_delete::OffsetDeleteResponse<'_>);
    let delete = delete_groups::DeleteGroupsRequest { groups_names: vec![billing] };
    report!("DeleteGroups", 2, delete, delete_groups::DeleteGroupsResponse<'_>);
    let delete = |name, topic_id| delete_topics::DeleteTopicsRequest {
        topics: vec![delete_topics::DeleteTopicState { name, topic_id }],
        timeout_ms: 5_000,
        ..Default::default()
    };
    type Deleted<'a> = delete_topics::DeleteTopicsResponse<'a>;
    report!("DeleteTopics, no topic", 6, delete(Some(none), TopicId::default()), Deleted<'_>);
    let deleted = send_request!(broker, false, 6, delete(None, id), Deleted<'_>);
    results.push(("DeleteTopics by id", format!("{} {}", summary(&deleted), is_reported(&deleted, orders))));
    report!("DeleteTopics", 6, delete(Some(orders), TopicId::default()), Deleted<'_>);
    results
}

/// Reports whether a response mentions `name`.
fn is_reported(response: &str, name: &str) -> String {
    if response.contains(&format!("{name:?}")) {
        "names it".to_owned()
    } else {
        "does not name it".to_owned()
    }
}

/// Reports only the authorization outcome, for requests whose responses otherwise differ between brokers.
fn is_denied(response: &str) -> String {
    let codes = summary(response);
    if codes.contains("AuthorizationFailed") { codes } else { "permitted".to_owned() }
}
