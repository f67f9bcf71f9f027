use ringmain_node::host::audit::testing::{add_second_node, lines_after_hanging_up, take_lines};
use ringmain_node::host::reply::poll_pending_elections;
use ringmain_shard::event::Listener;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::{
    Request, add_offsets_to_txn, alter_client_quotas, alter_configs, alter_partition_reassignments,
    alter_share_group_offsets, alter_user_scram_credentials, create_acls, create_partitions, create_topics,
    delete_acls, delete_groups, delete_records, delete_share_group_offsets, delete_topics,
    describe_transactions, elect_leaders, incremental_alter_configs, init_producer_id, join_group,
    leave_group, metadata, offset_commit, offset_delete, txn_offset_commit, write_txn_markers,
};

use super::*;
use crate::kafka::describe_configs::{GROUP, TOPIC};
use crate::kafka::testing::{Client, batch, newest};

#[test]
fn only_what_the_codec_reads_is_served_and_each_once() {
    assert!(APIS.is_sorted_by_key(|row| row.api));
    for ApiEntry { api, versions, .. } in APIS {
        let known = api.versions();
        assert!(known.contains(versions.start()) && known.contains(versions.end()), "{api}");
        assert_eq!(APIS.iter().filter(|row| row.api == *api).count(), 1, "{api}");
    }
}

/// A node whose clients connect to its second shard, so that the controller's decision takes more than one iteration.
struct AuditedNode {
    client: Client,
    tried: SortedSet<Api>,
}

impl AuditedNode {
    fn lines<'a, T: Request<'a>>(&mut self, request: &T) -> Vec<String> {
        let request = request.encode(7, "test", newest(request)).into_bytes();
        let connection = self.client.node.connect(1, Listener::Kafka);
        lines_after_hanging_up(&mut self.client.node, connection, &request)
    }

    #[track_caller]
    fn expect<'a, T: Request<'a>>(&mut self, request: &T, changes: &[&str]) {
        let expected: Vec<String> = changes.iter().map(|change| format!("changed: {change}")).collect();
        assert_eq!(self.lines(request), expected, "{}", T::API);
        self.tried.extend((!changes.is_empty()).then_some(T::API));
    }

    fn topics(&mut self) {
        let topic = |name| create_topics::CreatableTopic {
            name,
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let topics = vec![topic("orders"), topic("a")];
        let create = create_topics::CreateTopicsRequest { topics, ..Default::default() };
        self.expect(&create, &[r#"topic "orders" created"#, r#"topic "a" created"#]);
        let topics = Some(vec![metadata::MetadataRequestTopic { name: Some("b"), ..Default::default() }]);
        let auto =
            metadata::MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
        self.expect(&auto, &[r#"topic "b" created"#]);
        self.expect(&auto, &[]);
        let topic = |name| delete_topics::DeleteTopicState { name: Some(name), ..Default::default() };
        let topics = ["a", "missing", "b"].map(topic).to_vec();
        let delete = delete_topics::DeleteTopicsRequest { topics, ..Default::default() };
        self.expect(&delete, &[r#"topic "a" deleted"#, r#"topic "b" deleted"#]);
        let topics =
            vec![create_partitions::CreatePartitionsTopic { name: "orders", count: 2, assignments: None }];
        let raise = create_partitions::CreatePartitionsRequest { topics, ..Default::default() };
        self.expect(&raise, &[r#"topic "orders" has 2 partitions"#]);

        self.client.produce("orders", 0, &batch(1, &["a", "b"]));
        let partition =
            |partition_index| delete_records::DeleteRecordsPartition { partition_index, offset: 1 };
        let topics = vec![delete_records::DeleteRecordsTopic {
            name: "orders",
            partitions: [0, 1].map(partition).to_vec(),
        }];
        let delete = delete_records::DeleteRecordsRequest { topics, ..Default::default() };
        self.expect(&delete, &["records deleted: orders/0 before offset 1"]);
    }

    fn settings(&mut self) {
        let configs = vec![alter_configs::AlterableConfig { name: "retention.ms", value: Some("-1") }];
        let resources = vec![alter_configs::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: "orders",
            configs,
        }];
        let alter = alter_configs::AlterConfigsRequest { resources, validate_only: false };
        self.expect(&alter, &[r#"settings of topic "orders": retention.ms and all others"#]);
        let (name, value) = ("consumer.session.timeout.ms", Some("50000"));
        let configs = vec![incremental_alter_configs::AlterableConfig { name, value, ..Default::default() }];
        let resources = vec![incremental_alter_configs::AlterConfigsResource {
            resource_type: GROUP,
            resource_name: "a\nb",
            configs,
        }];
        let alter =
            incremental_alter_configs::IncrementalAlterConfigsRequest { resources, validate_only: false };
        self.expect(&alter, &[r#"settings of topic "__consumer_offsets": consumer.session.timeout.ms:a\nb"#]);
    }

    fn groups(&mut self) {
        let group_id = "billing";
        let partitions =
            vec![offset_commit::OffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }];
        let topics = vec![offset_commit::OffsetCommitRequestTopic {
            name: "orders",
            partitions,
            ..Default::default()
        }];
        let reset = offset_commit::OffsetCommitRequest { group_id, topics, ..Default::default() };
        self.expect(&reset, &[r#"offsets of group "billing" set: "orders"/0 to 7"#]);
        let partitions = vec![offset_delete::OffsetDeleteRequestPartition { partition_index: 0 }];
        let topics = vec![offset_delete::OffsetDeleteRequestTopic { name: "orders", partitions }];
        let delete = offset_delete::OffsetDeleteRequest { group_id, topics };
        self.expect(&delete, &[r#"offsets of group "billing" deleted: "orders"/0"#]);
        let group_instance_id = Some("one");
        let join = join_group::JoinGroupRequest {
            group_id,
            group_instance_id,
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "consumer",
            protocols: vec![join_group::JoinGroupRequestProtocol { name: "range", metadata: b"" }],
            ..Default::default()
        };
        self.expect(&join, &[]);
        let delete = delete_groups::DeleteGroupsRequest { groups_names: vec!["missing", group_id] };
        self.expect(&delete, &[]);
        let members = vec![leave_group::MemberIdentity { group_instance_id, ..Default::default() }];
        let leave = leave_group::LeaveGroupRequest { group_id, members, ..Default::default() };
        self.expect(&leave, &[r#"members of group "billing" removed: "one""#]);
        self.lines(&reset);
        self.expect(&delete, &[r#"group "billing" deleted"#]);
    }

    fn share_groups(&mut self) {
        let (group_id, topic_name) = ("mailers", "orders");
        let partition = |partition_index| alter_share_group_offsets::RequestPartition {
            partition_index,
            start_offset: 1,
        };
        let topics = vec![alter_share_group_offsets::RequestTopic {
            topic_name,
            partitions: [0, 9].map(partition).to_vec(),
        }];
        let alter = alter_share_group_offsets::AlterShareGroupOffsetsRequest { group_id, topics };
        let topics = vec![delete_share_group_offsets::RequestTopic { topic_name }];
        let delete = delete_share_group_offsets::DeleteShareGroupOffsetsRequest { group_id, topics };
        self.expect(&delete, &[]);
        self.expect(&alter, &[r#"offsets of share group "mailers" set: "orders"/0 to 1"#]);
        self.expect(&delete, &[r#"offsets of share group "mailers" deleted: "orders""#]);
    }

    fn transactions(&mut self) {
        let (transactional_id, group_id) = ("payer", "billing");
        let init = init_producer_id::InitProducerIdRequest {
            transactional_id: Some(transactional_id),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        // The first request only creates the coordinators' topic.
        self.expect(&init, &[]);
        self.expect(&init, &[r#"transactional id "payer" taken over"#]);
        let describe =
            describe_transactions::DescribeTransactionsRequest { transactional_ids: vec![transactional_id] };
        let response = self.client.send_request(&describe);
        let response: describe_transactions::DescribeTransactionsResponse<'_> = response.read();
        let (producer_id, producer_epoch) =
            (response.transaction_states[0].producer_id, response.transaction_states[0].producer_epoch);
        self.expect(
            &add_offsets_to_txn::AddOffsetsToTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id,
            },
            &[],
        );
        let partitions = vec![txn_offset_commit::TxnOffsetCommitRequestPartition {
            committed_offset: 9,
            ..Default::default()
        }];
        let commit = txn_offset_commit::TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                name: "orders",
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        self.expect(&commit, &[r#"offsets of group "billing" set: "orders"/0 to 9"#]);
        let topics =
            vec![write_txn_markers::WritableTxnMarkerTopic { name: "orders", partition_indexes: vec![1] }];
        let markers =
            vec![write_txn_markers::WritableTxnMarker { producer_id: 77, topics, ..Default::default() }];
        self.expect(
            &write_txn_markers::WriteTxnMarkersRequest { markers },
            &["transaction of producer 77 aborted in orders/1"],
        );
    }

    fn access(&mut self) {
        let upsertions = vec![alter_user_scram_credentials::ScramCredentialUpsertion {
            name: "bob",
            mechanism: 1,
            iterations: 4_096,
            salt: b"salt",
            salted_password: &[7; 32],
        }];
        let alter = alter_user_scram_credentials::AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions,
        };
        self.expect(&alter, &[r#"user "bob": password set"#]);
        let entity = vec![alter_client_quotas::EntityData { entity_type: "user", entity_name: Some("bob") }];
        let ops = vec![alter_client_quotas::OpData { key: "producer_byte_rate", value: 1e6, remove: false }];
        let entries = vec![alter_client_quotas::AlteredEntry { entity, ops }];
        let alter = alter_client_quotas::AlterClientQuotasRequest { entries, validate_only: false };
        self.expect(&alter, &[r#"quotas of user "bob": producer_byte_rate=1000000"#]);
        let creation = create_acls::AclCreation {
            resource_type: TOPIC,
            resource_name: "orders",
            principal: "User:bob",
            host: "*",
            operation: 3,
            permission_type: 3,
            ..Default::default()
        };
        let create = create_acls::CreateAclsRequest { creations: vec![creation] };
        self.expect(&create, &[r#"permissions: added allow User:bob read on topic "orders""#]);
        let filter = delete_acls::DeleteAclsFilter {
            resource_type_filter: TOPIC,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        let delete = delete_acls::DeleteAclsRequest { filters: vec![filter] };
        self.expect(&delete, &[r#"permissions: removed allow User:bob read on topic "orders""#]);
    }

    fn layout(&mut self) {
        add_second_node(&mut self.client.node);
        let partitions = vec![alter_partition_reassignments::ReassignablePartition {
            partition_index: 0,
            replicas: Some(vec![2, 1]),
        }];
        let topics = vec![alter_partition_reassignments::ReassignableTopic { name: "shared", partitions }];
        let reassign = alter_partition_reassignments::AlterPartitionReassignmentsRequest {
            topics,
            ..Default::default()
        };
        self.expect(&reassign, &["partitions moved: shared/0 to 2,1"]);
        // The second node is not running, so the election does not end in time.
        let topics = vec![elect_leaders::TopicPartitions { topic: "shared", partitions: vec![0] }];
        let elect = elect_leaders::ElectLeadersRequest {
            topic_partitions: Some(topics),
            timeout_ms: 0,
            ..Default::default()
        };
        self.expect(&elect, &[]);
        let now = self.client.node.now.mono;
        poll_pending_elections(self.client.node.shard_mut(1), now);
        let line = r#"may have changed: preferred leaders elected: shared/0 user="ann" client=127.0.0.1"#;
        assert_eq!(take_lines(), [line]);
        self.tried.insert(Api::ElectLeaders);
    }
}

#[test]
fn every_audited_api_writes_its_lines_even_if_the_client_disconnects() {
    let mut client = Client::new(1);
    client.node = crate::testing::audited_node(2);
    let mut audited = AuditedNode { client, tried: SortedSet::new() };
    audited.topics();
    audited.settings();
    audited.groups();
    audited.share_groups();
    audited.transactions();
    audited.access();
    audited.layout();
    let registered = APIS.iter().filter(|row| row.impact == Audited).map(|row| row.api);
    assert_eq!(audited.tried, registered.collect());
}
