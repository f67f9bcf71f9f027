//! The table of supported APIs. Each row has the versions, the required ACLs, the handler and whether the API is audited. ApiVersions
//! advertises nothing else.

use core::ops::RangeInclusive;

use ringmain_access::permissions::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::Api;

use super::needs::{self, Needs};
use super::{
    Asked, Closing, acls, add_offsets_to_txn, add_partitions_to_txn, alter_client_quotas, alter_configs,
    alter_partition_reassignments, alter_replica_log_dirs, api_versions, consumer_group_describe,
    consumer_group_heartbeat, create_partitions, create_topics, delete_groups, delete_records, delete_topics,
    describe_client_quotas, describe_cluster, describe_configs, describe_groups, describe_log_dirs,
    describe_producers, describe_quorum, describe_topic_partitions, describe_transactions, elect_leaders,
    end_txn, fetch, find_coordinator, heartbeat, incremental_alter_configs, init_producer_id, join_group,
    leave_group, list_config_resources, list_groups, list_offsets, list_partition_reassignments,
    list_transactions, metadata, offset_commit, offset_delete, offset_fetch, offset_for_leader_epoch,
    produce, sasl, sync_group, txn_offset_commit, users, write_txn_markers,
};
use crate::host::ShardHost;
use crate::host::audit::Impact::{self, Audited, ReadOnly, Traffic};
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;

/// Handles a request. Only handlers that start asynchronous work take the whole host; the others are wrapped in `with_context!`.
type Handler = fn(&mut ShardHost, &Asked<'_>, &mut Effects<Mail>) -> Result<Flow, Closing>;

/// Makes a [`Handler`] from a function that receives only a [`RequestContext`](crate::host::views::RequestContext), and the effects if it
/// names them. Unlike an enum of handler kinds, this adds no branch to the dispatch of produce and fetch requests.
macro_rules! with_context {
    ($handler:path) => {
        |host, asked, _| $handler(&mut host.context(), asked)
    };
    ($handler:path, effects) => {
        |host, asked, effects| $handler(&mut host.context(), asked, effects)
    };
}

/// A supported API.
pub(super) struct Row {
    pub(super) api: Api,
    /// The versions of Kafka 4.1, unless a comment on the row explains a difference.
    pub(super) versions: RangeInclusive<i16>,
    pub(super) needs: Needs,
    impact: Impact,
    pub(super) handle: Handler,
}

/// All supported APIs, ordered by API key.
pub(super) const ROWS: &[Row] = &[
    // Version 13 uses topic ids.
    Row {
        api: Api::Produce,
        versions: 3..=12,
        needs: Needs::Topics(Write),
        impact: Traffic,
        handle: produce::kafka_produce,
    },
    Row {
        api: Api::Fetch,
        versions: 4..=18,
        needs: Needs::Topics(Read),
        impact: ReadOnly,
        handle: fetch::kafka_fetch,
    },
    Row {
        api: Api::ListOffsets,
        versions: 1..=10,
        needs: Needs::Topics(Describe),
        impact: ReadOnly,
        handle: list_offsets::kafka_list_offsets,
    },
    Row {
        api: Api::Metadata,
        versions: 0..=13,
        needs: Needs::Topics(Describe),
        impact: Audited,
        handle: metadata::kafka_metadata,
    },
    // From version 10 on, OffsetCommit and OffsetFetch use topic ids.
    Row {
        api: Api::OffsetCommit,
        versions: 2..=9,
        needs: Needs::GroupsAndTopics(Read, Read),
        impact: Audited,
        handle: offset_commit::kafka_offset_commit,
    },
    Row {
        api: Api::OffsetFetch,
        versions: 1..=9,
        needs: Needs::GroupsAndTopics(Describe, Describe),
        impact: ReadOnly,
        handle: offset_fetch::kafka_offset_fetch,
    },
    Row {
        api: Api::FindCoordinator,
        versions: 0..=6,
        needs: Needs::Each(Describe),
        impact: ReadOnly,
        handle: find_coordinator::kafka_find_coordinator,
    },
    Row {
        api: Api::JoinGroup,
        versions: 0..=9,
        needs: Needs::Groups(Read),
        impact: Traffic,
        handle: join_group::kafka_join_group,
    },
    Row {
        api: Api::Heartbeat,
        versions: 0..=4,
        needs: Needs::Groups(Read),
        impact: Traffic,
        handle: heartbeat::kafka_heartbeat,
    },
    Row {
        api: Api::LeaveGroup,
        versions: 0..=5,
        needs: Needs::Groups(Read),
        impact: Audited,
        handle: leave_group::kafka_leave_group,
    },
    Row {
        api: Api::SyncGroup,
        versions: 0..=5,
        needs: Needs::Groups(Read),
        impact: Traffic,
        handle: sync_group::kafka_sync_group,
    },
    Row {
        api: Api::DescribeGroups,
        versions: 0..=6,
        needs: Needs::Groups(Describe),
        impact: ReadOnly,
        handle: describe_groups::kafka_describe_groups,
    },
    // A client that may describe the cluster sees all groups.
    Row {
        api: Api::ListGroups,
        versions: 0..=5,
        needs: Needs::Groups(Describe),
        impact: ReadOnly,
        handle: list_groups::kafka_list_groups,
    },
    Row {
        api: Api::SaslHandshake,
        versions: 0..=1,
        needs: Needs::Nothing,
        impact: ReadOnly,
        handle: with_context!(sasl::kafka_sasl_handshake),
    },
    // Clients of Kafka 4.4 begin with version 5.
    Row {
        api: Api::ApiVersions,
        versions: 0..=5,
        needs: Needs::Nothing,
        impact: ReadOnly,
        handle: with_context!(api_versions::kafka_api_versions),
    },
    Row {
        api: Api::CreateTopics,
        versions: 2..=7,
        needs: Needs::TopicsOrCluster(Create, Create),
        impact: Audited,
        handle: create_topics::kafka_create_topics,
    },
    Row {
        api: Api::DeleteTopics,
        versions: 1..=6,
        needs: Needs::TopicsOrCluster(Delete, Delete),
        impact: Audited,
        handle: delete_topics::kafka_delete_topics,
    },
    Row {
        api: Api::DeleteRecords,
        versions: 0..=2,
        needs: Needs::Topics(Delete),
        impact: Audited,
        handle: delete_records::kafka_delete_records,
    },
    // Write on any topic, or IdempotentWrite on the cluster, is sufficient.
    Row {
        api: Api::InitProducerId,
        versions: 0..=5,
        needs: Needs::Each(Write),
        impact: Audited,
        handle: init_producer_id::kafka_init_producer_id,
    },
    Row {
        api: Api::OffsetForLeaderEpoch,
        versions: 2..=4,
        needs: Needs::TopicsOrCluster(Describe, ClusterAction),
        impact: ReadOnly,
        handle: offset_for_leader_epoch::kafka_offset_for_leader_epoch,
    },
    // Later versions are only used between Kafka brokers.
    Row {
        api: Api::AddPartitionsToTxn,
        versions: 0..=3,
        needs: Needs::Transaction(Write),
        impact: Traffic,
        handle: add_partitions_to_txn::kafka_add_partitions_to_txn,
    },
    Row {
        api: Api::AddOffsetsToTxn,
        versions: 0..=4,
        needs: Needs::Transaction(Read),
        impact: Traffic,
        handle: add_offsets_to_txn::kafka_add_offsets_to_txn,
    },
    Row {
        api: Api::EndTxn,
        versions: 0..=5,
        needs: Needs::Transaction(Write),
        impact: Traffic,
        handle: end_txn::kafka_end_txn,
    },
    // ClusterAction on the cluster is also sufficient.
    Row {
        api: Api::WriteTxnMarkers,
        versions: 1..=1,
        needs: Needs::Each(Alter),
        impact: Audited,
        handle: write_txn_markers::kafka_write_txn_markers,
    },
    Row {
        api: Api::TxnOffsetCommit,
        versions: 0..=5,
        needs: Needs::Transaction(Read),
        impact: Audited,
        handle: txn_offset_commit::kafka_txn_offset_commit,
    },
    Row {
        api: Api::DescribeAcls,
        versions: 1..=3,
        needs: Needs::Cluster(Describe, needs::refuse_acls),
        impact: ReadOnly,
        handle: acls::kafka_describe_acls,
    },
    Row {
        api: Api::CreateAcls,
        versions: 1..=3,
        needs: Needs::Cluster(Alter, acls::refuse_creations),
        impact: Audited,
        handle: acls::kafka_create_acls,
    },
    Row {
        api: Api::DeleteAcls,
        versions: 1..=3,
        needs: Needs::Cluster(Alter, acls::refuse_deletions),
        impact: Audited,
        handle: acls::kafka_delete_acls,
    },
    Row {
        api: Api::DescribeConfigs,
        versions: 1..=4,
        needs: Needs::Each(DescribeConfigs),
        impact: ReadOnly,
        handle: describe_configs::kafka_describe_configs,
    },
    Row {
        api: Api::AlterConfigs,
        versions: 0..=2,
        needs: Needs::Each(AlterConfigs),
        impact: Audited,
        handle: alter_configs::kafka_alter_configs,
    },
    Row {
        api: Api::AlterReplicaLogDirs,
        versions: 1..=2,
        needs: Needs::Cluster(Alter, alter_replica_log_dirs::refuse),
        impact: ReadOnly,
        handle: with_context!(alter_replica_log_dirs::kafka_alter_replica_log_dirs),
    },
    Row {
        api: Api::DescribeLogDirs,
        versions: 1..=4,
        needs: Needs::Cluster(Describe, needs::refuse_log_dirs),
        impact: ReadOnly,
        handle: describe_log_dirs::kafka_describe_log_dirs,
    },
    Row {
        api: Api::SaslAuthenticate,
        versions: 0..=2,
        needs: Needs::Nothing,
        impact: ReadOnly,
        handle: with_context!(sasl::kafka_sasl_authenticate, effects),
    },
    Row {
        api: Api::CreatePartitions,
        versions: 0..=3,
        needs: Needs::Topics(Alter),
        impact: Audited,
        handle: create_partitions::kafka_create_partitions,
    },
    Row {
        api: Api::DeleteGroups,
        versions: 0..=2,
        needs: Needs::Groups(Delete),
        impact: Audited,
        handle: delete_groups::kafka_delete_groups,
    },
    Row {
        api: Api::ElectLeaders,
        versions: 0..=2,
        needs: Needs::Cluster(Alter, elect_leaders::refuse),
        impact: Audited,
        handle: elect_leaders::kafka_elect_leaders,
    },
    Row {
        api: Api::IncrementalAlterConfigs,
        versions: 0..=1,
        needs: Needs::Each(AlterConfigs),
        impact: Audited,
        handle: incremental_alter_configs::kafka_incremental_alter_configs,
    },
    Row {
        api: Api::AlterPartitionReassignments,
        versions: 0..=1,
        needs: Needs::Cluster(Alter, needs::refuse_moves),
        impact: Audited,
        handle: alter_partition_reassignments::kafka_alter_partition_reassignments,
    },
    Row {
        api: Api::ListPartitionReassignments,
        versions: 0..=0,
        needs: Needs::Cluster(Describe, needs::refuse_reassignments),
        impact: ReadOnly,
        handle: with_context!(list_partition_reassignments::kafka_list_partition_reassignments),
    },
    Row {
        api: Api::OffsetDelete,
        versions: 0..=0,
        needs: Needs::GroupsAndTopics(Delete, Read),
        impact: Audited,
        handle: offset_delete::kafka_offset_delete,
    },
    Row {
        api: Api::DescribeClientQuotas,
        versions: 0..=1,
        needs: Needs::Cluster(DescribeConfigs, needs::refuse_quotas),
        impact: ReadOnly,
        handle: describe_client_quotas::kafka_describe_quotas,
    },
    Row {
        api: Api::AlterClientQuotas,
        versions: 0..=1,
        needs: Needs::Cluster(AlterConfigs, alter_client_quotas::refuse),
        impact: Audited,
        handle: alter_client_quotas::kafka_alter_quotas,
    },
    Row {
        api: Api::DescribeUserScramCredentials,
        versions: 0..=0,
        needs: Needs::Cluster(Describe, needs::refuse_users),
        impact: ReadOnly,
        handle: with_context!(users::kafka_describe_users),
    },
    Row {
        api: Api::AlterUserScramCredentials,
        versions: 0..=0,
        needs: Needs::Cluster(Alter, users::refuse),
        impact: Audited,
        handle: users::kafka_alter_users,
    },
    Row {
        api: Api::DescribeQuorum,
        versions: 0..=2,
        needs: Needs::Cluster(Describe, needs::refuse_quorum),
        impact: ReadOnly,
        handle: describe_quorum::kafka_describe_quorum,
    },
    Row {
        api: Api::DescribeCluster,
        versions: 0..=2,
        needs: Needs::Nothing,
        impact: ReadOnly,
        handle: with_context!(describe_cluster::kafka_describe_cluster),
    },
    Row {
        api: Api::DescribeProducers,
        versions: 0..=0,
        needs: Needs::Topics(Read),
        impact: ReadOnly,
        handle: describe_producers::kafka_describe_producers,
    },
    Row {
        api: Api::DescribeTransactions,
        versions: 0..=0,
        needs: Needs::Each(Describe),
        impact: ReadOnly,
        handle: describe_transactions::kafka_describe_transactions,
    },
    Row {
        api: Api::ListTransactions,
        versions: 0..=2,
        needs: Needs::Each(Describe),
        impact: ReadOnly,
        handle: list_transactions::kafka_list_transactions,
    },
    Row {
        api: Api::ConsumerGroupHeartbeat,
        versions: 0..=1,
        needs: Needs::GroupsAndTopics(Read, Describe),
        impact: Traffic,
        handle: consumer_group_heartbeat::kafka_consumer_group_heartbeat,
    },
    Row {
        api: Api::ConsumerGroupDescribe,
        versions: 0..=1,
        needs: Needs::GroupsAndTopics(Describe, Describe),
        impact: ReadOnly,
        handle: consumer_group_describe::kafka_consumer_group_describe,
    },
    Row {
        api: Api::ListConfigResources,
        versions: 0..=1,
        needs: Needs::Cluster(DescribeConfigs, needs::refuse_config_resources),
        impact: ReadOnly,
        handle: list_config_resources::kafka_list_config_resources,
    },
    Row {
        api: Api::DescribeTopicPartitions,
        versions: 0..=0,
        needs: Needs::Topics(Describe),
        impact: ReadOnly,
        handle: describe_topic_partitions::kafka_describe_topic_partitions,
    },
];

// Compile-time check: every API that requires a mutating ACL must be audited.
const _: () = {
    let mut index = 0;
    while index < ROWS.len() {
        let Row { api, needs, impact, .. } = &ROWS[index];
        // A broker has one log directory, so that request has nothing to change.
        let is_exempt = matches!(api, Api::AlterReplicaLogDirs);
        assert!(!needs.is_mutating() || is_exempt || matches!(impact, Audited));
        index += 1;
    }
};

/// Returns the row of an API, if it is supported.
pub(super) fn find(api: Api) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.api == api)
}

#[cfg(test)]
mod tests;
