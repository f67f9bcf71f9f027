//! Fuzz target for input on the Kafka port: frames, headers, and the body of every request.

use ringmain_wire::kafka::*;

use crate::fuzz::Verdict;

/// Far above the longest input.
const FRAME_BYTES_MAX: u32 = 1 << 20;

/// Splits requests off the front of the input, as a listener does with received bytes. It continues after a malformed request, so that
/// later ones are reached.
pub(in crate::fuzz) fn run(input: &[u8]) -> Verdict {
    let mut rest = input;
    let mut verdict = Verdict::Refused;
    loop {
        match frame::split(rest, FRAME_BYTES_MAX) {
            Ok(Some((request, frame_bytes))) => {
                assert_eq!(request.len() + frame::SIZE_BYTES, frame_bytes);
                rest = &rest[frame_bytes..];
                match read(request) {
                    Ok(()) => verdict = Verdict::Accepted,
                    Err(error) => assert!(!error.to_string().is_empty()),
                }
            }
            Ok(None) => return verdict,
            Err(error) => {
                assert!(!error.to_string().is_empty());
                return verdict;
            }
        }
    }
}

macro_rules! requests {
    ($($api:ident: $module:ident::$request:ident;)+) => {
        fn read(frame: &[u8]) -> Result<(), DecodeError> {
            let (RequestHeader { api, version, .. }, body) = RequestHeader::split(frame)?;
            match api {
                $( Api::$api => $module::$request::decode(body, version).map(drop), )+
                _ => unreachable!("{api} has no row here"),
            }
        }

        /// Returns one session with an empty request of every kind, in its first and last version.
        fn empty_requests() -> Vec<u8> {
            let mut session = Vec::new();
            $( for version in [*Api::$api.versions().start(), *Api::$api.versions().end()] {
                session.extend($module::$request::default().encode(7, "fuzz", version).into_bytes());
            } )+
            session
        }
    };
}

requests! {
    Produce: produce::ProduceRequest;
    Fetch: fetch::FetchRequest;
    ListOffsets: list_offsets::ListOffsetsRequest;
    Metadata: metadata::MetadataRequest;
    OffsetCommit: offset_commit::OffsetCommitRequest;
    OffsetFetch: offset_fetch::OffsetFetchRequest;
    FindCoordinator: find_coordinator::FindCoordinatorRequest;
    JoinGroup: join_group::JoinGroupRequest;
    Heartbeat: heartbeat::HeartbeatRequest;
    LeaveGroup: leave_group::LeaveGroupRequest;
    SyncGroup: sync_group::SyncGroupRequest;
    DescribeGroups: describe_groups::DescribeGroupsRequest;
    ListGroups: list_groups::ListGroupsRequest;
    SaslHandshake: sasl_handshake::SaslHandshakeRequest;
    ApiVersions: api_versions::ApiVersionsRequest;
    CreateTopics: create_topics::CreateTopicsRequest;
    DeleteTopics: delete_topics::DeleteTopicsRequest;
    DeleteRecords: delete_records::DeleteRecordsRequest;
    InitProducerId: init_producer_id::InitProducerIdRequest;
    OffsetForLeaderEpoch: offset_for_leader_epoch::OffsetForLeaderEpochRequest;
    AddPartitionsToTxn: add_partitions_to_txn::AddPartitionsToTxnRequest;
    AddOffsetsToTxn: add_offsets_to_txn::AddOffsetsToTxnRequest;
    EndTxn: end_txn::EndTxnRequest;
    WriteTxnMarkers: write_txn_markers::WriteTxnMarkersRequest;
    TxnOffsetCommit: txn_offset_commit::TxnOffsetCommitRequest;
    DescribeAcls: describe_acls::DescribeAclsRequest;
    CreateAcls: create_acls::CreateAclsRequest;
    DeleteAcls: delete_acls::DeleteAclsRequest;
    DescribeConfigs: describe_configs::DescribeConfigsRequest;
    AlterConfigs: alter_configs::AlterConfigsRequest;
    AlterReplicaLogDirs: alter_replica_log_dirs::AlterReplicaLogDirsRequest;
    DescribeLogDirs: describe_log_dirs::DescribeLogDirsRequest;
    SaslAuthenticate: sasl_authenticate::SaslAuthenticateRequest;
    CreatePartitions: create_partitions::CreatePartitionsRequest;
    DeleteGroups: delete_groups::DeleteGroupsRequest;
    ElectLeaders: elect_leaders::ElectLeadersRequest;
    IncrementalAlterConfigs: incremental_alter_configs::IncrementalAlterConfigsRequest;
    AlterPartitionReassignments: alter_partition_reassignments::AlterPartitionReassignmentsRequest;
    ListPartitionReassignments: list_partition_reassignments::ListPartitionReassignmentsRequest;
    OffsetDelete: offset_delete::OffsetDeleteRequest;
    DescribeClientQuotas: describe_client_quotas::DescribeClientQuotasRequest;
    AlterClientQuotas: alter_client_quotas::AlterClientQuotasRequest;
    DescribeUserScramCredentials: describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
    AlterUserScramCredentials: alter_user_scram_credentials::AlterUserScramCredentialsRequest;
    DescribeQuorum: describe_quorum::DescribeQuorumRequest;
    UpdateFeatures: update_features::UpdateFeaturesRequest;
    DescribeCluster: describe_cluster::DescribeClusterRequest;
    DescribeProducers: describe_producers::DescribeProducersRequest;
    DescribeTransactions: describe_transactions::DescribeTransactionsRequest;
    ListTransactions: list_transactions::ListTransactionsRequest;
    ConsumerGroupHeartbeat: consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
    ConsumerGroupDescribe: consumer_group_describe::ConsumerGroupDescribeRequest;
    ListConfigResources: list_config_resources::ListConfigResourcesRequest;
    DescribeTopicPartitions: describe_topic_partitions::DescribeTopicPartitionsRequest;
    ShareGroupHeartbeat: share_group_heartbeat::ShareGroupHeartbeatRequest;
    ShareGroupDescribe: share_group_describe::ShareGroupDescribeRequest;
    ShareFetch: share_fetch::ShareFetchRequest;
    ShareAcknowledge: share_acknowledge::ShareAcknowledgeRequest;
    DescribeShareGroupOffsets: describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
    AlterShareGroupOffsets: alter_share_group_offsets::AlterShareGroupOffsetsRequest;
    DeleteShareGroupOffsets: delete_share_group_offsets::DeleteShareGroupOffsetsRequest;
}

/// Returns the requests of a producer, a group consumer and an admin client.
pub(in crate::fuzz) fn seeds() -> Vec<Vec<u8>> {
    let topic = "orders";
    let mut sessions = vec![empty_requests()];
    for (produce_version, fetch_version) in [(3, 4), (9, 12)] {
        let partition = produce::PartitionProduceData {
            index: 3,
            records: Records::Within(b"a batch, as far as this goes"),
        };
        let topic_data =
            produce::TopicProduceData { name: topic, partition_data: partition.into(), ..Default::default() }
                .into();
        let produce =
            produce::ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        let partition = fetch::FetchPartition {
            partition: 3,
            fetch_offset: 7,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topics = vec![fetch::FetchTopic { topic, partitions: vec![partition], ..Default::default() }];
        let fetch = fetch::FetchRequest { max_wait_ms: 500, min_bytes: 1, topics, ..Default::default() };
        sessions.push(
            [produce.encode(1, "fuzz", produce_version), fetch.encode(2, "fuzz", fetch_version)]
                .map(Encoded::into_bytes)
                .concat(),
        );
    }
    sessions
}
