//! Tests each API with and without the permission it requires.

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ringmain_access::login::{Demand, Logins};
use ringmain_access::permissions::{ANONYMOUS, Acl, USER};
use ringmain_access::users::{Secret, User};
use ringmain_metadata::catalog::Record;
use ringmain_node::host::testing::{TestNode, request};
use ringmain_shard::event::ConnectionId;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::backups::BackupRequest;
use ringmain_wire::native::drain::DrainRequest;
use ringmain_wire::native::errors::NOT_PERMITTED;
use ringmain_wire::native::fetch_session::{IncrementalFetchRequest, IncrementalFetchResponse};
use ringmain_wire::native::frame::{Body, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, CommittedOffsetsRequest, DeleteGroupRequest, DeleteOffsetsRequest,
    DescribeGroupRequest, GroupCaller, GroupHeartbeatRequest, GroupOffset, GroupPartition, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, SyncGroupRequest,
};
use ringmain_wire::native::keys::LookupRequest;
use ringmain_wire::native::layout::{DecommissionRequest, LayoutRequest, ReassignRequest, RecoverRequest};
use ringmain_wire::native::leaders::LeadersResponse;
use ringmain_wire::native::messages::{
    AddPartitionsRequest, AlterTopicRequest, ConfigEntry, CreateTopicRequest, DeleteTopicRequest,
    DescribeTopicRequest, ErrorBody, FetchPart, FetchRequest, FetchResponse, InitProducerRequest,
    ListOffsetsPart, ListOffsetsRequest, ListOffsetsResponse, ListTopicsRequest, ListTopicsResponse,
    MetadataRequest, MetadataResponse, ProducePart, ProduceRequest, ProduceResponse, StatsRequest,
    TIMESTAMP_END, TopicDescription, TopicSizesResponse,
};
use ringmain_wire::native::mirror::CreateMirrorRequest;
use ringmain_wire::native::queues::{
    QueueAction, QueueFailRequest, QueueFetchRequest, QueueGroupRequest, QueueGroupResponse, QueueHeartbeat,
};
use ringmain_wire::native::quotas::QuotaEntry;
use ringmain_wire::native::schemas::{RegistryRequest, RegistryResponse};
use ringmain_wire::native::settings::SettingOverride;
use ringmain_wire::native::status::ClusterStatusRequest;
use ringmain_wire::native::storage::StorageRequest;
use ringmain_wire::native::traffic::TrafficRequest;
use ringmain_wire::native::transactions::{
    AbortTransactionRequest, CommitInTransactionRequest, EndTransactionRequest, InitTransactionsRequest,
    ListTransactionsRequest, ProduceInTransactionRequest,
};
use ringmain_wire::native::trash::{PurgeTopicRequest, UndeleteTopicRequest};
use ringmain_wire::native::users::{AlterUserRequest, DeleteUserRequest};

use super::*;

const TOPIC: TopicId = TopicId([1; 16]);

/// Creates a node with ACLs enabled and a topic that no ACL grants access to.
fn node(trial: bool) -> TestNode {
    let mut node = crate::testing::node(1, |host| host.with_logins(Logins::new(Demand::Optional, &[7; 32])));
    for (name, id) in [("orders", TOPIC), ("salaries", TopicId([2; 16]))] {
        let configs = Vec::new();
        node.apply(&Record::CreateTopic {
            id,
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs,
            assignment: None,
        });
    }
    node.apply(&Record::AlterAcls(AlterAcls { trial: Some(trial), ..AlterAcls::default() }));
    node
}

fn permit(node: &mut TestNode, operation: Operation, resource: Resource<'_>) {
    let acl = Acl {
        principal: format!("{USER}{ANONYMOUS}"),
        kind: resource.kind,
        name: resource.name.to_owned(),
        is_prefix: false,
        operation,
        is_allowed: true,
        host: "*".to_owned(),
    };
    node.apply(&Record::AlterAcls(AlterAcls { add: vec![acl], ..AlterAcls::default() }));
}

fn greet(node: &mut TestNode) -> ConnectionId {
    let connection = node.greet(0);
    node.take_sent(connection);
    connection
}

/// Returns whether the request, or its only part, is denied for lack of permission.
fn is_refused(node: &mut TestNode, request: &[u8]) -> bool {
    let connection = greet(node);
    node.send(connection, request);
    let sent = node.take_sent(connection);
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("it is answered");
    if response.header.error != 0 {
        let ErrorBody { message } = frame::decode(response.body).unwrap();
        return message.starts_with(NOT_PERMITTED);
    }
    let part = match Api::from_number(response.header.api).unwrap() {
        Api::Produce | Api::ProduceToLeader => body::<ProduceResponse>(&response).parts[0].error,
        Api::Fetch => body::<FetchResponse>(&response).parts[0].error,
        Api::IncrementalFetch => body::<IncrementalFetchResponse>(&response).parts[0].1.error,
        Api::ListOffsets => body::<ListOffsetsResponse>(&response).parts[0].error,
        Api::Metadata => body::<MetadataResponse>(&response).topics[0].error,
        Api::Leaders => body::<LeadersResponse>(&response).topics[0].error,
        Api::SchemaRegistry => return body::<RegistryResponse>(&response).status == 403,
        _ => 0,
    };
    part == ErrorCode::Unsupported.number()
}

fn body<T: Body>(frame: &Frame<'_>) -> T {
    frame::decode(frame.body).unwrap()
}

fn batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1_800_000_000_000), None, Some(b"value"), &[]);
    builder.finish().unwrap().to_vec()
}

type Case = (Api, Vec<u8>, Operation, Resource<'static>);

fn about_topics() -> Vec<Case> {
    use Operation::{Alter, AlterConfigs, Create, Delete, Describe, Read, Write};
    let topic = Resource::topic("orders");
    let name = || "orders".to_owned();
    let partition = PartitionIndex(0);
    let batch = batch();
    let part = ProducePart { topic: TOPIC, partition, length: batch.len() as u32 };
    let produce = ProduceRequest { acks: 1, timeout_ms: 1_000, parts: vec![part] };
    let part = FetchPart { topic: TOPIC, partition, offset: Offset(0), bytes_max: 1, ..FetchPart::default() };
    let fetch = FetchRequest { parts: vec![part], ..FetchRequest::default() };
    let part = ListOffsetsPart { topic: TOPIC, partition, timestamp: TIMESTAMP_END };
    let offsets = ListOffsetsRequest { parts: vec![part] };
    let schema = RegistryRequest { method: "GET".into(), target: "/mode/orders-key".into(), body: vec![] };
    let lookup = LookupRequest { partition: PartitionId::new(TOPIC, partition), key: Vec::new() };
    let metadata = MetadataRequest { topics: Some(vec![name()]) };
    let describe = DescribeTopicRequest { name: name() };
    let create = CreateTopicRequest { validate_only: true, ..CreateTopicRequest::new("orders", 1) };
    let unset = vec!["retention.ms".to_owned()];
    vec![
        (Api::Metadata, request(Api::Metadata, &metadata, &[]), Describe, topic),
        (Api::Leaders, request(Api::Leaders, &metadata, &[]), Describe, topic),
        (Api::DescribeTopic, request(Api::DescribeTopic, &describe, &[]), Describe, topic),
        (Api::RetentionHold, request(Api::RetentionHold, &describe, &[]), Describe, topic),
        (Api::DescribeReplicas, request(Api::DescribeReplicas, &describe, &[]), Describe, topic),
        (Api::CreateTopic, request(Api::CreateTopic, &create, &[]), Create, topic),
        (Api::CreateTopic, request(Api::CreateTopic, &create, &[]), Create, Resource::CLUSTER),
        (
            Api::CreateTopicWithReplicas,
            request(Api::CreateTopicWithReplicas, &create, &[]),
            Create,
            Resource::CLUSTER,
        ),
        (
            Api::AlterTopic,
            request(Api::AlterTopic, &AlterTopicRequest { name: name(), unset, ..Default::default() }, &[]),
            AlterConfigs,
            topic,
        ),
        (
            Api::AddPartitions,
            request(Api::AddPartitions, &AddPartitionsRequest { name: name(), partitions: 1 }, &[]),
            Alter,
            topic,
        ),
        (
            Api::DeleteTopic,
            request(Api::DeleteTopic, &DeleteTopicRequest { name: name() }, &[]),
            Delete,
            topic,
        ),
        (Api::PurgeTopic, request(Api::PurgeTopic, &PurgeTopicRequest { id: TOPIC }, &[]), Delete, topic),
        (Api::InitProducer, request(Api::InitProducer, &InitProducerRequest::default(), &[]), Write, topic),
        (
            Api::InitProducer,
            request(Api::InitProducer, &InitProducerRequest::default(), &[]),
            Operation::IdempotentWrite,
            Resource::CLUSTER,
        ),
        (Api::Produce, request(Api::Produce, &produce, &batch), Write, topic),
        (Api::ProduceToLeader, request(Api::ProduceToLeader, &produce, &batch), Write, topic),
        (Api::Fetch, request(Api::Fetch, &fetch, &[]), Read, topic),
        (
            Api::IncrementalFetch,
            request(
                Api::IncrementalFetch,
                &IncrementalFetchRequest { is_first: true, fetch, removed: Vec::new() },
                &[],
            ),
            Read,
            topic,
        ),
        (Api::ListOffsets, request(Api::ListOffsets, &offsets, &[]), Describe, topic),
        (Api::SchemaRegistry, request(Api::SchemaRegistry, &schema, &[]), Describe, topic),
        (Api::LookupKey, request(Api::LookupKey, &lookup, &[]), Read, topic),
        (Api::KeyFeatures, request(Api::KeyFeatures, &lookup.partition, &[]), Describe, topic),
        (Api::KeyStatus, request(Api::KeyStatus, &lookup.partition, &[]), Describe, topic),
    ]
}

fn about_groups() -> Vec<Case> {
    use Operation::{Delete, Describe, Read};
    let (resource, topic) = (Resource::group("billing"), Resource::topic("orders"));
    let group = || "billing".to_owned();
    let from = || GroupCaller { group: group(), ..GroupCaller::default() };
    let offsets = vec![GroupOffset { topic: "orders".to_owned(), ..GroupOffset::default() }];
    let commit = || CommitOffsetsRequest { from: from(), offsets: offsets.clone() };
    let partitions = vec![GroupPartition { topic: "orders".to_owned(), partition: PartitionIndex(0) }];
    let committed = CommittedOffsetsRequest { group: group(), partitions: None };
    vec![
        (
            Api::JoinGroup,
            request(Api::JoinGroup, &JoinGroupRequest { group: group(), ..Default::default() }, &[]),
            Read,
            resource,
        ),
        (
            Api::SyncGroup,
            request(Api::SyncGroup, &SyncGroupRequest { from: from(), ..Default::default() }, &[]),
            Read,
            resource,
        ),
        (
            Api::GroupHeartbeat,
            request(Api::GroupHeartbeat, &GroupHeartbeatRequest { from: from() }, &[]),
            Read,
            resource,
        ),
        (
            Api::LeaveGroup,
            request(Api::LeaveGroup, &LeaveGroupRequest { group: group(), ..Default::default() }, &[]),
            Read,
            resource,
        ),
        (Api::CommitOffsets, request(Api::CommitOffsets, &commit(), &[]), Read, topic),
        (Api::CommittedOffsets, request(Api::CommittedOffsets, &committed, &[]), Describe, resource),
        (
            Api::DeleteOffsets,
            request(Api::DeleteOffsets, &DeleteOffsetsRequest { group: group(), partitions }, &[]),
            Read,
            topic,
        ),
        (
            Api::DescribeGroup,
            request(Api::DescribeGroup, &DescribeGroupRequest { group: group() }, &[]),
            Describe,
            resource,
        ),
        (
            Api::GroupLosses,
            request(Api::GroupLosses, &DescribeGroupRequest { group: group() }, &[]),
            Describe,
            resource,
        ),
        (
            Api::AcknowledgeLosses,
            request(
                Api::AcknowledgeLosses,
                &ringmain_wire::native::groups::AcknowledgeLossesRequest {
                    group: group(),
                    partitions: Vec::new(),
                },
                &[],
            ),
            Read,
            resource,
        ),
        (
            Api::DeleteGroup,
            request(Api::DeleteGroup, &DeleteGroupRequest { group: group() }, &[]),
            Delete,
            resource,
        ),
    ]
}

const PARTITION: PartitionId = PartitionId { topic: TOPIC, index: PartitionIndex(0) };

fn queue_request(action: QueueAction) -> Vec<u8> {
    request(Api::QueueGroup, &QueueGroupRequest { group: "mailers".to_owned(), action }, &[])
}

fn join_queue() -> Vec<u8> {
    let topics = Some(vec!["orders".to_owned()]);
    queue_request(QueueAction::Heartbeat(QueueHeartbeat {
        member: "ann".to_owned(),
        topics,
        ..Default::default()
    }))
}

fn about_queues() -> Vec<Case> {
    use Operation::{Delete, Describe, Read};
    let (group, topic) = (Resource::group("mailers"), Resource::topic("orders"));
    let partitions = vec![(PARTITION, Vec::new())];
    let fetch = QueueFetchRequest { group: "mailers".to_owned(), partitions, ..Default::default() };
    let fail = QueueFailRequest { fetch: fetch.clone(), ..Default::default() };
    let mut all = vec![(Api::QueueGroup, queue_request(QueueAction::Describe), Describe, group)];
    for (api, request, on_group, on_topic) in [
        (Api::QueueFetch, request(Api::QueueFetch, &fetch, &[]), Read, Read),
        (Api::QueueFail, request(Api::QueueFail, &fail, &[]), Read, Read),
        (Api::QueueGroup, join_queue(), Read, Describe),
        (Api::QueueGroup, queue_request(QueueAction::AlterOffsets(vec![(PARTITION, Offset(0))])), Read, Read),
        (Api::QueueGroup, queue_request(QueueAction::DeleteOffsets(vec![TOPIC])), Delete, Read),
    ] {
        all.extend([(api, request.clone(), on_group, group), (api, request, on_topic, topic)]);
    }
    all
}

fn about_transactions() -> Vec<Case> {
    use Operation::{Describe, Read, Write};
    let id = || "transfers".to_owned();
    let of_id = |api, bytes, operation| (api, bytes, operation, Resource::transactional_id("transfers"));
    let init = InitTransactionsRequest { id: id(), timeout_ms: 0 };
    let end = EndTransactionRequest { id: id(), ..Default::default() };
    let list = ListTransactionsRequest { id: Some(id()), only_open: false };
    let partition = PartitionId { topic: TOPIC, index: PartitionIndex(0) };
    let produce = ProduceInTransactionRequest { id: id(), partition };
    let produce = request(Api::ProduceInTransaction, &produce, &batch());
    let from = GroupCaller { group: "billing".to_owned(), ..GroupCaller::default() };
    let commit = CommitOffsetsRequest { from, offsets: Vec::new() };
    let commit = CommitInTransactionRequest { id: id(), commit, ..Default::default() };
    let commit = request(Api::CommitInTransaction, &commit, &[]);
    let abort = AbortTransactionRequest { id: id() };
    vec![
        of_id(Api::InitTransactions, request(Api::InitTransactions, &init, &[]), Write),
        of_id(Api::EndTransaction, request(Api::EndTransaction, &end, &[]), Write),
        of_id(Api::AbortTransaction, request(Api::AbortTransaction, &abort, &[]), Write),
        of_id(Api::ListTransactions, request(Api::ListTransactions, &list, &[]), Describe),
        of_id(Api::ProduceInTransaction, produce.clone(), Write),
        (Api::ProduceInTransaction, produce, Write, Resource::topic("orders")),
        of_id(Api::CommitInTransaction, commit.clone(), Write),
        (Api::CommitInTransaction, commit, Read, Resource::group("billing")),
    ]
}

fn about_the_cluster() -> Vec<Case> {
    let cluster = |api, bytes, operation| (api, bytes, operation, Resource::CLUSTER);
    let send = |api| cluster(api, request(api, &(), &[]), Operation::Describe);
    let stats = |api| cluster(api, request(api, &StatsRequest::default(), &[]), Operation::Describe);
    vec![
        stats(Api::Stats),
        stats(Api::Stages),
        send(Api::DescribeCluster),
        send(Api::Drivers),
        send(Api::Hosts),
        send(Api::DeletedLetters),
        cluster(
            Api::ClusterStatus,
            request(Api::ClusterStatus, &ClusterStatusRequest::default(), &[]),
            Operation::Describe,
        ),
        cluster(Api::Traffic, request(Api::Traffic, &TrafficRequest::default(), &[]), Operation::Describe),
        send(Api::ListUsers),
        send(Api::ListAcls),
        cluster(Api::AlterUser, request(Api::AlterUser, &AlterUserRequest::default(), &[]), Operation::Alter),
        cluster(
            Api::DeleteUser,
            request(Api::DeleteUser, &DeleteUserRequest::default(), &[]),
            Operation::Alter,
        ),
        cluster(Api::AlterAcls, request(Api::AlterAcls, &AlterAclsRequest::default(), &[]), Operation::Alter),
        cluster(Api::Layout, request(Api::Layout, &LayoutRequest::default(), &[]), Operation::Describe),
        cluster(Api::Reassign, request(Api::Reassign, &ReassignRequest::default(), &[]), Operation::Alter),
        cluster(
            Api::Decommission,
            request(Api::Decommission, &DecommissionRequest::default(), &[]),
            Operation::Alter,
        ),
        cluster(
            Api::UndeleteTopic,
            request(Api::UndeleteTopic, &UndeleteTopicRequest::default(), &[]),
            Operation::Alter,
        ),
        cluster(
            Api::DescribeStorage,
            request(Api::DescribeStorage, &StorageRequest::Status, &[]),
            Operation::Describe,
        ),
        cluster(
            Api::AlterStorage,
            request(Api::AlterStorage, &StorageRequest::BackUp, &[]),
            Operation::Alter,
        ),
        cluster(
            Api::DescribeBackups,
            request(Api::DescribeBackups, &BackupRequest::ListGaps(None), &[]),
            Operation::Describe,
        ),
        cluster(
            Api::AlterBackups,
            request(Api::AlterBackups, &BackupRequest::BackUpFully, &[]),
            Operation::Alter,
        ),
        cluster(
            Api::CreateMirror,
            request(Api::CreateMirror, &CreateMirrorRequest::default(), &[]),
            Operation::Alter,
        ),
        cluster(Api::Drain, request(Api::Drain, &DrainRequest::default(), &[]), Operation::Alter),
        cluster(Api::Recover, request(Api::Recover, &RecoverRequest::default(), &[]), Operation::Alter),
        cluster(Api::DescribeSettings, request(Api::DescribeSettings, &(), &[]), Operation::DescribeConfigs),
        cluster(
            Api::AlterSettings,
            request(Api::AlterSettings, &SettingOverride::default(), &[]),
            Operation::AlterConfigs,
        ),
        cluster(Api::ListQuotas, request(Api::ListQuotas, &(), &[]), Operation::DescribeConfigs),
        cluster(
            Api::AlterQuota,
            request(Api::AlterQuota, &QuotaEntry::default(), &[]),
            Operation::AlterConfigs,
        ),
    ]
}

#[test]
fn each_api_needs_its_permission_and_no_other() {
    let all =
        [about_topics(), about_groups(), about_queues(), about_transactions(), about_the_cluster()].concat();
    // Lists omit what the user may not see, hellos are open to everyone, and the node's gateway proves its own identity.
    let of_gateway = [Api::Impersonate, Api::CheckPassword];
    let of_nobody = [
        &[Api::TopicSizes, Api::HotPartitions, Api::Hello, Api::Login, Api::ListTopics, Api::ListGroups][..],
        &[Api::ListDeletedTopics, Api::AuthorizedOperations, Api::ListOvertakenGroups],
        &of_gateway,
    ]
    .concat();
    for &api in Api::ALL {
        assert!(
            of_nobody.contains(&api) || all.iter().any(|requested| requested.0 == api),
            "{api} is not tried"
        );
    }
    for (api, request, operation, resource) in all {
        let mut node = node(false);
        // A request that involves two resources, such as a group and its topics, needs permission for both.
        let of_id = Resource::transactional_id("transfers");
        match api {
            Api::ProduceInTransaction | Api::CommitInTransaction if resource.kind != of_id.kind => {
                permit(&mut node, Operation::Write, of_id);
            }
            Api::ProduceInTransaction => permit(&mut node, Operation::Write, Resource::topic("orders")),
            Api::CommitInTransaction => permit(&mut node, Operation::Read, Resource::group("billing")),
            Api::QueueFetch | Api::QueueFail | Api::QueueGroup => {
                let (group, topic) = (Resource::group("mailers"), Resource::topic("orders"));
                permit(&mut node, Operation::All, if resource == group { topic } else { group });
            }
            Api::CommitOffsets => permit(&mut node, Operation::Read, Resource::group("billing")),
            Api::DeleteOffsets => permit(&mut node, Operation::Delete, Resource::group("billing")),
            _ => {}
        }
        assert!(is_refused(&mut node, &request), "{api} without permission");
        permit(&mut node, Operation::Read, Resource::topic("salaries"));
        let is_somewhere = api == Api::InitProducer;
        assert!(is_somewhere || is_refused(&mut node, &request), "{api} with permission for something else");
        permit(&mut node, operation, resource);
        assert!(!is_refused(&mut node, &request), "{api} with {operation} on {resource}");
    }
}

#[test]
fn trial_mode_denies_nothing_and_counts_every_violation() {
    let mut node = node(true);
    for (api, request, ..) in about_the_cluster() {
        assert!(!is_refused(&mut node, &request), "{api}");
    }
    assert_eq!(node.shard(0).access.audit.refused(), about_the_cluster().len() as u64);
}

#[test]
fn lists_leave_out_what_may_not_be_seen() {
    let mut node = node(false);
    permit(&mut node, Operation::Read, Resource::topic("orders"));
    let connection = greet(&mut node);
    let mut operation = |request: Vec<u8>| {
        node.send(connection, &request);
        node.take_sent(connection)
    };
    let sent = operation(request(Api::ListTopics, &ListTopicsRequest { internal: true }, &[]));
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
    let topics = body::<ListTopicsResponse>(&response).topics;
    assert_eq!(topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["orders"]);
    let sent = operation(request(Api::Metadata, &MetadataRequest { topics: None }, &[]));
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
    assert_eq!(body::<MetadataResponse>(&response).topics.len(), 1);
    let sent = operation(request(Api::TopicSizes, &(), &[]));
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
    let sizes = body::<TopicSizesResponse>(&response).topics;
    assert_eq!(sizes.iter().map(|size| size.id).collect::<Vec<_>>(), [TOPIC]);
    let sent = operation(request(Api::ListGroups, &ListGroupsRequest::default(), &[]));
    assert!(frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().is_some());
}

#[test]
fn superuser_needs_no_acl() {
    let mut node = node(false);
    let user = User { is_super: true, ..User::default() };
    node.apply(&Record::SetUser { name: "root".to_owned(), user, secret: Secret::default() });
    for name in ["root", "ann"] {
        let connection = greet(&mut node);
        let client = node.shard_mut(0).clients.connections.get_mut(&connection).unwrap();
        client.log_in(name.into());
        node.send(connection, &request(Api::ListUsers, &(), &[]));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        assert_eq!(response.header.error == 0, name == "root", "{name}");
    }
}

/// Creates a node with the internal topics. The group `billing` has one setting.
fn node_with_internal_topics() -> TestNode {
    let mut node = node(false);
    for (name, id) in [(OFFSETS_TOPIC, 3), (TRANSACTIONS_TOPIC, 4), (KEYS_TOPIC, 5)] {
        let key = if name == OFFSETS_TOPIC { GROUP_KEY } else { "retention.ms" };
        let configs = vec![ConfigEntry { key: key.to_owned(), value: "50000".to_owned() }];
        let (id, name) = (TopicId([id; 16]), name.to_owned());
        node.apply(&Record::CreateTopic {
            id,
            name,
            partitions: 1,
            replication_factor: 1,
            configs,
            assignment: None,
        });
    }
    node
}

const GROUP_KEY: &str = "consumer.session.timeout.ms:billing";

/// Returns the keys of the settings in the response to a topic request.
fn shown_settings(node: &mut TestNode, request: &[u8]) -> Vec<String> {
    let connection = greet(node);
    node.send(connection, request);
    let sent = node.take_sent(connection);
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
    assert_eq!(response.header.error, 0);
    body::<TopicDescription>(&response).configs.into_iter().map(|entry| entry.key).collect()
}

#[test]
fn no_wildcard_opens_an_internal_topic_and_no_acl_the_idempotency_keys() {
    let mut node = node_with_internal_topics();
    permit(&mut node, Operation::All, Resource::topic("*"));
    for (name, is_ever_readable) in [(OFFSETS_TOPIC, true), (TRANSACTIONS_TOPIC, true), (KEYS_TOPIC, false)] {
        let topic = node.shard(0).catalog().by_name(name).unwrap().id;
        let parts = vec![FetchPart { topic, bytes_max: 1, ..FetchPart::default() }];
        let fetch = request(Api::Fetch, &FetchRequest { parts, ..FetchRequest::default() }, &[]);
        assert!(is_refused(&mut node, &fetch), "{name} with a wildcard");
        permit(&mut node, Operation::All, Resource::topic(name));
        assert_eq!(!is_refused(&mut node, &fetch), is_ever_readable, "{name} with an ACL of its own");
    }
}

#[test]
fn the_settings_of_a_group_need_its_permission_also_through_the_offsets_topic() {
    let mut node = node_with_internal_topics();
    permit(&mut node, Operation::All, Resource::topic(OFFSETS_TOPIC));
    let name = || OFFSETS_TOPIC.to_owned();
    let describe = request(Api::DescribeTopic, &DescribeTopicRequest { name: name() }, &[]);
    let unset = AlterTopicRequest { name: name(), set: Vec::new(), unset: vec![GROUP_KEY.to_owned()] };
    let unset = request(Api::AlterTopic, &unset, &[]);
    assert!(is_refused(&mut node, &unset));
    assert_eq!(shown_settings(&mut node, &describe), [""; 0]);
    permit(&mut node, Operation::AlterConfigs, Resource::group("billing"));
    assert_eq!(shown_settings(&mut node, &describe), [GROUP_KEY]);
    assert_eq!(shown_settings(&mut node, &unset), [""; 0]);
}

#[test]
fn the_settings_of_a_group_need_neither_the_offsets_topic_nor_a_permission_on_it() {
    let mut node = node(false);
    let (name, key) = (|| OFFSETS_TOPIC.to_owned(), "share.delivery.count.limit:mailers");
    let set = vec![ConfigEntry { key: key.to_owned(), value: "3".to_owned() }];
    let alter = request(Api::AlterTopic, &AlterTopicRequest { name: name(), set, unset: Vec::new() }, &[]);
    let describe = request(Api::DescribeTopic, &DescribeTopicRequest { name: name() }, &[]);
    assert!(is_refused(&mut node, &describe));
    permit(&mut node, Operation::AlterConfigs, Resource::group("billing"));
    assert!(is_refused(&mut node, &alter));
    permit(&mut node, Operation::AlterConfigs, Resource::group("mailers"));
    assert_eq!([alter, describe].map(|request| shown_settings(&mut node, &request)), [[key]; 2]);
}

#[test]
fn a_queue_is_described_without_hidden_topics() {
    let mut node = node(true);
    permit(&mut node, Operation::Describe, Resource::group("mailers"));
    // The first request may only create the offsets topic.
    let seek = queue_request(QueueAction::AlterOffsets(vec![(PARTITION, Offset(0))]));
    assert!([&seek, &seek, &join_queue()].iter().all(|request| !is_refused(&mut node, request)));
    for is_trial in [true, false] {
        node.apply(&Record::AlterAcls(AlterAcls { trial: Some(is_trial), ..AlterAcls::default() }));
        let connection = greet(&mut node);
        node.send(connection, &queue_request(QueueAction::Describe));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        let QueueGroupResponse::Described(queue) = body(&response) else { panic!("no description") };
        let member = &queue.members[0];
        let shown = [
            queue.partitions.len(),
            member.assignment.len(),
            member.heartbeat.topics.iter().flatten().count(),
        ];
        assert_eq!(shown, [usize::from(is_trial); 3]);
    }
}

#[test]
fn adding_partitions_shows_settings_only_with_describe_configs() {
    let mut node = node(false);
    let configs = vec![ConfigEntry { key: "retention.ms".to_owned(), value: "5000".to_owned() }];
    node.apply(&Record::AlterTopic { id: TOPIC, configs });
    let add = |partitions| {
        request(Api::AddPartitions, &AddPartitionsRequest { name: "orders".to_owned(), partitions }, &[])
    };
    permit(&mut node, Operation::Alter, Resource::topic("orders"));
    assert_eq!(shown_settings(&mut node, &add(2)), [""; 0]);
    permit(&mut node, Operation::DescribeConfigs, Resource::topic("orders"));
    assert_eq!(shown_settings(&mut node, &add(3)), ["retention.ms"]);
}
