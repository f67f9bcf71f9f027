//! The table of supported APIs. Each row has the versions, the required ACLs, the handler and whether the API is audited. ApiVersions
//! advertises nothing else.

use core::ops::RangeInclusive;

use ringmain_access::permissions::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::Impact::{self, Audited, ReadOnly, Traffic};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::Api;

use super::needs::{self, RequiredAcls};
use super::{
    Closing, IncomingRequest, acls, add_offsets_to_txn, add_partitions_to_txn, alter_client_quotas,
    alter_configs, alter_partition_reassignments, alter_replica_log_dirs, api_versions,
    consumer_group_describe, consumer_group_heartbeat, create_partitions, create_topics, delete_groups,
    delete_records, delete_topics, describe_client_quotas, describe_cluster, describe_configs,
    describe_groups, describe_log_dirs, describe_producers, describe_quorum, describe_topic_partitions,
    describe_transactions, elect_leaders, end_txn, fetch, find_coordinator, heartbeat,
    incremental_alter_configs, init_producer_id, join_group, leave_group, list_config_resources, list_groups,
    list_offsets, list_partition_reassignments, list_transactions, metadata, offset_commit, offset_delete,
    offset_fetch, offset_for_leader_epoch, produce, sasl, share, sync_group, txn_offset_commit, users,
    write_txn_markers,
};

/// Handles a request. Only handlers that start asynchronous work take the whole host; the others are wrapped in `with_context!`.
type Handler = fn(&mut ShardHost, &IncomingRequest<'_>, &mut Effects<Mail>) -> Result<Flow, Closing>;

/// Makes a [`Handler`] from a function that receives only a [`RequestContext`](ringmain_node::host::views::RequestContext), and the effects if it
/// names them. Unlike an enum of handler kinds, this adds no branch to the dispatch of produce and fetch requests.
macro_rules! with_context {
    ($handler:path) => {
        |host, incoming, _| $handler(&mut host.context(), incoming)
    };
    ($handler:path, effects) => {
        |host, incoming, effects| $handler(&mut host.context(), incoming, effects)
    };
}

/// A supported API.
pub(super) struct ApiEntry {
    pub(super) api: Api,
    /// The versions of Kafka 4.4, unless a comment on the row explains a difference.
    pub(super) versions: RangeInclusive<i16>,
    pub(super) needs: RequiredAcls,
    impact: Impact,
    pub(super) handle: Handler,
}

/// All supported APIs, ordered by API key.
pub(super) const APIS: &[ApiEntry] = &[
    ApiEntry {
        api: Api::Produce,
        versions: 3..=13,
        needs: RequiredAcls::Topics(Write),
        impact: Traffic,
        handle: produce::kafka_produce,
    },
    ApiEntry {
        api: Api::Fetch,
        versions: 4..=18,
        needs: RequiredAcls::Topics(Read),
        impact: ReadOnly,
        handle: fetch::kafka_fetch,
    },
    ApiEntry {
        api: Api::ListOffsets,
        versions: 1..=11,
        needs: RequiredAcls::Topics(Describe),
        impact: ReadOnly,
        handle: list_offsets::kafka_list_offsets,
    },
    ApiEntry {
        api: Api::Metadata,
        versions: 0..=13,
        needs: RequiredAcls::Topics(Describe),
        impact: Audited,
        handle: metadata::kafka_metadata,
    },
    ApiEntry {
        api: Api::OffsetCommit,
        versions: 2..=10,
        needs: RequiredAcls::GroupsAndTopics(Read, Read),
        impact: Audited,
        handle: offset_commit::kafka_offset_commit,
    },
    ApiEntry {
        api: Api::OffsetFetch,
        versions: 1..=10,
        needs: RequiredAcls::GroupsAndTopics(Describe, Describe),
        impact: ReadOnly,
        handle: offset_fetch::kafka_offset_fetch,
    },
    ApiEntry {
        api: Api::FindCoordinator,
        versions: 0..=6,
        needs: RequiredAcls::Each(Describe),
        impact: ReadOnly,
        handle: find_coordinator::kafka_find_coordinator,
    },
    ApiEntry {
        api: Api::JoinGroup,
        versions: 0..=9,
        needs: RequiredAcls::Groups(Read),
        impact: Traffic,
        handle: join_group::kafka_join_group,
    },
    ApiEntry {
        api: Api::Heartbeat,
        versions: 0..=4,
        needs: RequiredAcls::Groups(Read),
        impact: Traffic,
        handle: heartbeat::kafka_heartbeat,
    },
    ApiEntry {
        api: Api::LeaveGroup,
        versions: 0..=5,
        needs: RequiredAcls::Groups(Read),
        impact: Audited,
        handle: leave_group::kafka_leave_group,
    },
    ApiEntry {
        api: Api::SyncGroup,
        versions: 0..=5,
        needs: RequiredAcls::Groups(Read),
        impact: Traffic,
        handle: sync_group::kafka_sync_group,
    },
    ApiEntry {
        api: Api::DescribeGroups,
        versions: 0..=6,
        needs: RequiredAcls::Groups(Describe),
        impact: ReadOnly,
        handle: describe_groups::kafka_describe_groups,
    },
    // A client that may describe the cluster sees all groups.
    ApiEntry {
        api: Api::ListGroups,
        versions: 0..=5,
        needs: RequiredAcls::Groups(Describe),
        impact: ReadOnly,
        handle: list_groups::kafka_list_groups,
    },
    ApiEntry {
        api: Api::SaslHandshake,
        versions: 0..=1,
        needs: RequiredAcls::Nothing,
        impact: ReadOnly,
        handle: with_context!(sasl::kafka_sasl_handshake),
    },
    ApiEntry {
        api: Api::ApiVersions,
        versions: 0..=5,
        needs: RequiredAcls::Nothing,
        impact: ReadOnly,
        handle: with_context!(api_versions::kafka_api_versions),
    },
    ApiEntry {
        api: Api::CreateTopics,
        versions: 2..=7,
        needs: RequiredAcls::TopicsOrCluster(Create, Create),
        impact: Audited,
        handle: create_topics::kafka_create_topics,
    },
    ApiEntry {
        api: Api::DeleteTopics,
        versions: 1..=6,
        needs: RequiredAcls::TopicsOrCluster(Delete, Delete),
        impact: Audited,
        handle: delete_topics::kafka_delete_topics,
    },
    ApiEntry {
        api: Api::DeleteRecords,
        versions: 0..=2,
        needs: RequiredAcls::Topics(Delete),
        impact: Audited,
        handle: delete_records::kafka_delete_records,
    },
    // Write on any topic, or IdempotentWrite on the cluster, is sufficient.
    ApiEntry {
        api: Api::InitProducerId,
        versions: 0..=5,
        needs: RequiredAcls::Each(Write),
        impact: Audited,
        handle: init_producer_id::kafka_init_producer_id,
    },
    ApiEntry {
        api: Api::OffsetForLeaderEpoch,
        versions: 2..=4,
        needs: RequiredAcls::TopicsOrCluster(Describe, ClusterAction),
        impact: ReadOnly,
        handle: offset_for_leader_epoch::kafka_offset_for_leader_epoch,
    },
    // Later versions are only used between Kafka brokers.
    ApiEntry {
        api: Api::AddPartitionsToTxn,
        versions: 0..=3,
        needs: RequiredAcls::Transaction(Write),
        impact: Traffic,
        handle: add_partitions_to_txn::kafka_add_partitions_to_txn,
    },
    ApiEntry {
        api: Api::AddOffsetsToTxn,
        versions: 0..=4,
        needs: RequiredAcls::Transaction(Read),
        impact: Traffic,
        handle: add_offsets_to_txn::kafka_add_offsets_to_txn,
    },
    ApiEntry {
        api: Api::EndTxn,
        versions: 0..=5,
        needs: RequiredAcls::Transaction(Write),
        impact: Traffic,
        handle: end_txn::kafka_end_txn,
    },
    // ClusterAction on the cluster is also sufficient.
    ApiEntry {
        api: Api::WriteTxnMarkers,
        versions: 1..=2,
        needs: RequiredAcls::Each(Alter),
        impact: Audited,
        handle: write_txn_markers::kafka_write_txn_markers,
    },
    ApiEntry {
        api: Api::TxnOffsetCommit,
        versions: 0..=6,
        needs: RequiredAcls::Transaction(Read),
        impact: Audited,
        handle: txn_offset_commit::kafka_txn_offset_commit,
    },
    ApiEntry {
        api: Api::DescribeAcls,
        versions: 1..=3,
        needs: RequiredAcls::Cluster(Describe, needs::refuse_acls),
        impact: ReadOnly,
        handle: acls::kafka_describe_acls,
    },
    ApiEntry {
        api: Api::CreateAcls,
        versions: 1..=3,
        needs: RequiredAcls::Cluster(Alter, acls::refuse_creations),
        impact: Audited,
        handle: acls::kafka_create_acls,
    },
    ApiEntry {
        api: Api::DeleteAcls,
        versions: 1..=3,
        needs: RequiredAcls::Cluster(Alter, acls::refuse_deletions),
        impact: Audited,
        handle: acls::kafka_delete_acls,
    },
    ApiEntry {
        api: Api::DescribeConfigs,
        versions: 1..=4,
        needs: RequiredAcls::Each(DescribeConfigs),
        impact: ReadOnly,
        handle: describe_configs::kafka_describe_configs,
    },
    ApiEntry {
        api: Api::AlterConfigs,
        versions: 0..=2,
        needs: RequiredAcls::Each(AlterConfigs),
        impact: Audited,
        handle: alter_configs::kafka_alter_configs,
    },
    ApiEntry {
        api: Api::AlterReplicaLogDirs,
        versions: 1..=2,
        needs: RequiredAcls::Cluster(Alter, alter_replica_log_dirs::refuse),
        impact: ReadOnly,
        handle: with_context!(alter_replica_log_dirs::kafka_alter_replica_log_dirs),
    },
    ApiEntry {
        api: Api::DescribeLogDirs,
        versions: 1..=5,
        needs: RequiredAcls::Cluster(Describe, needs::refuse_log_dirs),
        impact: ReadOnly,
        handle: describe_log_dirs::kafka_describe_log_dirs,
    },
    ApiEntry {
        api: Api::SaslAuthenticate,
        versions: 0..=2,
        needs: RequiredAcls::Nothing,
        impact: ReadOnly,
        handle: with_context!(sasl::kafka_sasl_authenticate, effects),
    },
    ApiEntry {
        api: Api::CreatePartitions,
        versions: 0..=3,
        needs: RequiredAcls::Topics(Alter),
        impact: Audited,
        handle: create_partitions::kafka_create_partitions,
    },
    ApiEntry {
        api: Api::DeleteGroups,
        versions: 0..=3,
        needs: RequiredAcls::Groups(Delete),
        impact: Audited,
        handle: delete_groups::kafka_delete_groups,
    },
    ApiEntry {
        api: Api::ElectLeaders,
        versions: 0..=2,
        needs: RequiredAcls::Cluster(Alter, elect_leaders::refuse),
        impact: Audited,
        handle: elect_leaders::kafka_elect_leaders,
    },
    ApiEntry {
        api: Api::IncrementalAlterConfigs,
        versions: 0..=1,
        needs: RequiredAcls::Each(AlterConfigs),
        impact: Audited,
        handle: incremental_alter_configs::kafka_incremental_alter_configs,
    },
    ApiEntry {
        api: Api::AlterPartitionReassignments,
        versions: 0..=1,
        needs: RequiredAcls::Cluster(Alter, needs::refuse_moves),
        impact: Audited,
        handle: alter_partition_reassignments::kafka_alter_partition_reassignments,
    },
    ApiEntry {
        api: Api::ListPartitionReassignments,
        versions: 0..=0,
        needs: RequiredAcls::Cluster(Describe, needs::refuse_reassignments),
        impact: ReadOnly,
        handle: with_context!(list_partition_reassignments::kafka_list_partition_reassignments),
    },
    ApiEntry {
        api: Api::OffsetDelete,
        versions: 0..=0,
        needs: RequiredAcls::GroupsAndTopics(Delete, Read),
        impact: Audited,
        handle: offset_delete::kafka_offset_delete,
    },
    ApiEntry {
        api: Api::DescribeClientQuotas,
        versions: 0..=1,
        needs: RequiredAcls::Cluster(DescribeConfigs, needs::refuse_quotas),
        impact: ReadOnly,
        handle: describe_client_quotas::kafka_describe_quotas,
    },
    ApiEntry {
        api: Api::AlterClientQuotas,
        versions: 0..=1,
        needs: RequiredAcls::Cluster(AlterConfigs, alter_client_quotas::refuse),
        impact: Audited,
        handle: alter_client_quotas::kafka_alter_quotas,
    },
    ApiEntry {
        api: Api::DescribeUserScramCredentials,
        versions: 0..=0,
        needs: RequiredAcls::Cluster(Describe, needs::refuse_users),
        impact: ReadOnly,
        handle: with_context!(users::kafka_describe_users),
    },
    ApiEntry {
        api: Api::AlterUserScramCredentials,
        versions: 0..=0,
        needs: RequiredAcls::Cluster(Alter, users::refuse),
        impact: Audited,
        handle: users::kafka_alter_users,
    },
    ApiEntry {
        api: Api::DescribeQuorum,
        versions: 0..=2,
        needs: RequiredAcls::Cluster(Describe, needs::refuse_quorum),
        impact: ReadOnly,
        handle: describe_quorum::kafka_describe_quorum,
    },
    ApiEntry {
        api: Api::DescribeCluster,
        versions: 0..=2,
        needs: RequiredAcls::Nothing,
        impact: ReadOnly,
        handle: with_context!(describe_cluster::kafka_describe_cluster),
    },
    ApiEntry {
        api: Api::DescribeProducers,
        versions: 0..=0,
        needs: RequiredAcls::Topics(Read),
        impact: ReadOnly,
        handle: describe_producers::kafka_describe_producers,
    },
    ApiEntry {
        api: Api::DescribeTransactions,
        versions: 0..=0,
        needs: RequiredAcls::Each(Describe),
        impact: ReadOnly,
        handle: describe_transactions::kafka_describe_transactions,
    },
    ApiEntry {
        api: Api::ListTransactions,
        versions: 0..=2,
        needs: RequiredAcls::Each(Describe),
        impact: ReadOnly,
        handle: list_transactions::kafka_list_transactions,
    },
    ApiEntry {
        api: Api::ConsumerGroupHeartbeat,
        versions: 0..=1,
        needs: RequiredAcls::GroupsAndTopics(Read, Describe),
        impact: Traffic,
        handle: consumer_group_heartbeat::kafka_consumer_group_heartbeat,
    },
    ApiEntry {
        api: Api::ConsumerGroupDescribe,
        versions: 0..=1,
        needs: RequiredAcls::GroupsAndTopics(Describe, Describe),
        impact: ReadOnly,
        handle: consumer_group_describe::kafka_consumer_group_describe,
    },
    ApiEntry {
        api: Api::ListConfigResources,
        versions: 0..=1,
        needs: RequiredAcls::Cluster(DescribeConfigs, needs::refuse_config_resources),
        impact: ReadOnly,
        handle: list_config_resources::kafka_list_config_resources,
    },
    ApiEntry {
        api: Api::DescribeTopicPartitions,
        versions: 0..=0,
        needs: RequiredAcls::Topics(Describe),
        impact: ReadOnly,
        handle: describe_topic_partitions::kafka_describe_topic_partitions,
    },
    ApiEntry {
        api: Api::ShareGroupHeartbeat,
        versions: 1..=1,
        needs: RequiredAcls::GroupsAndTopics(Read, Describe),
        impact: Traffic,
        handle: share::heartbeat::kafka_share_group_heartbeat,
    },
    ApiEntry {
        api: Api::ShareGroupDescribe,
        versions: 1..=1,
        needs: RequiredAcls::GroupsAndTopics(Describe, Describe),
        impact: ReadOnly,
        handle: share::describe::kafka_share_group_describe,
    },
    ApiEntry {
        api: Api::ShareFetch,
        versions: 1..=2,
        needs: RequiredAcls::GroupsAndTopics(Read, Read),
        impact: Traffic,
        handle: share::fetch::kafka_share_fetch,
    },
    ApiEntry {
        api: Api::ShareAcknowledge,
        versions: 1..=2,
        needs: RequiredAcls::GroupsAndTopics(Read, Read),
        impact: Traffic,
        handle: share::fetch::kafka_share_acknowledge,
    },
    ApiEntry {
        api: Api::DescribeShareGroupOffsets,
        versions: 0..=1,
        needs: RequiredAcls::GroupsAndTopics(Describe, Describe),
        impact: ReadOnly,
        handle: share::describe::kafka_describe_share_group_offsets,
    },
    ApiEntry {
        api: Api::AlterShareGroupOffsets,
        versions: 0..=0,
        needs: RequiredAcls::GroupsAndTopics(Read, Read),
        impact: Audited,
        handle: share::offsets::kafka_alter_share_group_offsets,
    },
    ApiEntry {
        api: Api::DeleteShareGroupOffsets,
        versions: 0..=0,
        needs: RequiredAcls::GroupsAndTopics(Delete, Read),
        impact: Audited,
        handle: share::offsets::kafka_delete_share_group_offsets,
    },
];

// Compile-time check: every API that requires a mutating ACL must be audited.
const _: () = {
    let mut index = 0;
    while index < APIS.len() {
        let ApiEntry { api, needs, impact, .. } = &APIS[index];
        // A broker has one log directory, so that request has nothing to change.
        let is_exempt = matches!(api, Api::AlterReplicaLogDirs);
        assert!(!needs.is_mutating() || is_exempt || matches!(impact, Audited));
        index += 1;
    }
};

/// Returns the row of an API, if it is supported.
pub(super) fn find(api: Api) -> Option<&'static ApiEntry> {
    APIS.iter().find(|row| row.api == api)
}

#[cfg(test)]
mod tests;
