//! What is served, in which versions, to whom and by whom: one row an API. ApiVersions tells nothing else.

use core::ops::RangeInclusive;

use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::Api;

use super::needs::{self, Needs};
use super::{Asked, Closing, acls, alter_client_quotas, alter_replica_log_dirs, elect_leaders, users};
use crate::access::permissions::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use crate::host::ShardHost;
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;

type Handler = fn(&mut ShardHost, &Asked<'_>, &mut Effects<Mail>) -> Result<Flow, Closing>;

/// An API that is served.
pub(super) struct Row {
    pub(super) api: Api,
    /// Those of Kafka 4.1, unless a comment says why not.
    pub(super) versions: RangeInclusive<i16>,
    pub(super) needs: Needs,
    pub(super) handle: Handler,
}

/// All of them, by key.
pub(super) const ROWS: &[Row] = &[
    // Version 13 goes by topic ids.
    Row {
        api: Api::Produce,
        versions: 3..=12,
        needs: Needs::Topics(Write),
        handle: ShardHost::kafka_produce,
    },
    Row { api: Api::Fetch, versions: 4..=18, needs: Needs::Topics(Read), handle: ShardHost::kafka_fetch },
    Row {
        api: Api::ListOffsets,
        versions: 1..=10,
        needs: Needs::Topics(Describe),
        handle: ShardHost::kafka_list_offsets,
    },
    Row {
        api: Api::Metadata,
        versions: 0..=13,
        needs: Needs::Topics(Describe),
        handle: ShardHost::kafka_metadata,
    },
    // From version 10 on they go by topic ids.
    Row {
        api: Api::OffsetCommit,
        versions: 2..=9,
        needs: Needs::GroupsAndTopics(Read, Read),
        handle: ShardHost::kafka_offset_commit,
    },
    Row {
        api: Api::OffsetFetch,
        versions: 1..=9,
        needs: Needs::GroupsAndTopics(Describe, Describe),
        handle: ShardHost::kafka_offset_fetch,
    },
    Row {
        api: Api::FindCoordinator,
        versions: 0..=6,
        needs: Needs::Each(Describe),
        handle: ShardHost::kafka_find_coordinator,
    },
    Row {
        api: Api::JoinGroup,
        versions: 0..=9,
        needs: Needs::Groups(Read),
        handle: ShardHost::kafka_join_group,
    },
    Row {
        api: Api::Heartbeat,
        versions: 0..=4,
        needs: Needs::Groups(Read),
        handle: ShardHost::kafka_heartbeat,
    },
    Row {
        api: Api::LeaveGroup,
        versions: 0..=5,
        needs: Needs::Groups(Read),
        handle: ShardHost::kafka_leave_group,
    },
    Row {
        api: Api::SyncGroup,
        versions: 0..=5,
        needs: Needs::Groups(Read),
        handle: ShardHost::kafka_sync_group,
    },
    Row {
        api: Api::DescribeGroups,
        versions: 0..=6,
        needs: Needs::Groups(Describe),
        handle: ShardHost::kafka_describe_groups,
    },
    // Who may describe the cluster sees all groups.
    Row {
        api: Api::ListGroups,
        versions: 0..=5,
        needs: Needs::Groups(Describe),
        handle: ShardHost::kafka_list_groups,
    },
    Row {
        api: Api::SaslHandshake,
        versions: 0..=1,
        needs: Needs::Nothing,
        handle: ShardHost::kafka_sasl_handshake,
    },
    // Clients of Kafka 4.4 begin with version 5.
    Row {
        api: Api::ApiVersions,
        versions: 0..=5,
        needs: Needs::Nothing,
        handle: ShardHost::kafka_api_versions,
    },
    Row {
        api: Api::CreateTopics,
        versions: 2..=7,
        needs: Needs::TopicsOrCluster(Create, Create),
        handle: ShardHost::kafka_create_topics,
    },
    Row {
        api: Api::DeleteTopics,
        versions: 1..=6,
        needs: Needs::TopicsOrCluster(Delete, Delete),
        handle: ShardHost::kafka_delete_topics,
    },
    Row {
        api: Api::DeleteRecords,
        versions: 0..=2,
        needs: Needs::Topics(Delete),
        handle: ShardHost::kafka_delete_records,
    },
    // Write on any topic at all, or IdempotentWrite of the cluster, is enough.
    Row {
        api: Api::InitProducerId,
        versions: 0..=5,
        needs: Needs::Each(Write),
        handle: ShardHost::kafka_init_producer_id,
    },
    Row {
        api: Api::OffsetForLeaderEpoch,
        versions: 2..=4,
        needs: Needs::TopicsOrCluster(Describe, ClusterAction),
        handle: ShardHost::kafka_offset_for_leader_epoch,
    },
    // Later versions are for Kafka's brokers among themselves.
    Row {
        api: Api::AddPartitionsToTxn,
        versions: 0..=3,
        needs: Needs::Transaction(Write),
        handle: ShardHost::kafka_add_partitions_to_txn,
    },
    Row {
        api: Api::AddOffsetsToTxn,
        versions: 0..=4,
        needs: Needs::Transaction(Read),
        handle: ShardHost::kafka_add_offsets_to_txn,
    },
    Row {
        api: Api::EndTxn,
        versions: 0..=5,
        needs: Needs::Transaction(Write),
        handle: ShardHost::kafka_end_txn,
    },
    // ClusterAction of the cluster is enough, too.
    Row {
        api: Api::WriteTxnMarkers,
        versions: 1..=1,
        needs: Needs::Each(Alter),
        handle: ShardHost::kafka_write_txn_markers,
    },
    Row {
        api: Api::TxnOffsetCommit,
        versions: 0..=5,
        needs: Needs::Transaction(Read),
        handle: ShardHost::kafka_txn_offset_commit,
    },
    Row {
        api: Api::DescribeAcls,
        versions: 1..=3,
        needs: Needs::Cluster(Describe, needs::refuse_acls),
        handle: ShardHost::kafka_describe_acls,
    },
    Row {
        api: Api::CreateAcls,
        versions: 1..=3,
        needs: Needs::Cluster(Alter, acls::refuse_creations),
        handle: ShardHost::kafka_create_acls,
    },
    Row {
        api: Api::DeleteAcls,
        versions: 1..=3,
        needs: Needs::Cluster(Alter, acls::refuse_deletions),
        handle: ShardHost::kafka_delete_acls,
    },
    Row {
        api: Api::DescribeConfigs,
        versions: 1..=4,
        needs: Needs::Each(DescribeConfigs),
        handle: ShardHost::kafka_describe_configs,
    },
    Row {
        api: Api::AlterConfigs,
        versions: 0..=2,
        needs: Needs::Each(AlterConfigs),
        handle: ShardHost::kafka_alter_configs,
    },
    Row {
        api: Api::AlterReplicaLogDirs,
        versions: 1..=2,
        needs: Needs::Cluster(Alter, alter_replica_log_dirs::refuse),
        handle: ShardHost::kafka_alter_replica_log_dirs,
    },
    Row {
        api: Api::DescribeLogDirs,
        versions: 1..=4,
        needs: Needs::Cluster(Describe, needs::refuse_log_dirs),
        handle: ShardHost::kafka_describe_log_dirs,
    },
    Row {
        api: Api::SaslAuthenticate,
        versions: 0..=2,
        needs: Needs::Nothing,
        handle: ShardHost::kafka_sasl_authenticate,
    },
    Row {
        api: Api::CreatePartitions,
        versions: 0..=3,
        needs: Needs::Topics(Alter),
        handle: ShardHost::kafka_create_partitions,
    },
    Row {
        api: Api::DeleteGroups,
        versions: 0..=2,
        needs: Needs::Groups(Delete),
        handle: ShardHost::kafka_delete_groups,
    },
    Row {
        api: Api::ElectLeaders,
        versions: 0..=2,
        needs: Needs::Cluster(Alter, elect_leaders::refuse),
        handle: ShardHost::kafka_elect_leaders,
    },
    Row {
        api: Api::IncrementalAlterConfigs,
        versions: 0..=1,
        needs: Needs::Each(AlterConfigs),
        handle: ShardHost::kafka_incremental_alter_configs,
    },
    Row {
        api: Api::AlterPartitionReassignments,
        versions: 0..=1,
        needs: Needs::Cluster(Alter, needs::refuse_moves),
        handle: ShardHost::kafka_alter_partition_reassignments,
    },
    Row {
        api: Api::ListPartitionReassignments,
        versions: 0..=0,
        needs: Needs::Cluster(Describe, needs::refuse_reassignments),
        handle: ShardHost::kafka_list_partition_reassignments,
    },
    Row {
        api: Api::OffsetDelete,
        versions: 0..=0,
        needs: Needs::GroupsAndTopics(Delete, Read),
        handle: ShardHost::kafka_offset_delete,
    },
    Row {
        api: Api::DescribeClientQuotas,
        versions: 0..=1,
        needs: Needs::Cluster(DescribeConfigs, needs::refuse_quotas),
        handle: ShardHost::kafka_describe_quotas,
    },
    Row {
        api: Api::AlterClientQuotas,
        versions: 0..=1,
        needs: Needs::Cluster(AlterConfigs, alter_client_quotas::refuse),
        handle: ShardHost::kafka_alter_quotas,
    },
    Row {
        api: Api::DescribeUserScramCredentials,
        versions: 0..=0,
        needs: Needs::Cluster(Describe, needs::refuse_users),
        handle: ShardHost::kafka_describe_users,
    },
    Row {
        api: Api::AlterUserScramCredentials,
        versions: 0..=0,
        needs: Needs::Cluster(Alter, users::refuse),
        handle: ShardHost::kafka_alter_users,
    },
    Row {
        api: Api::DescribeQuorum,
        versions: 0..=2,
        needs: Needs::Cluster(Describe, needs::refuse_quorum),
        handle: ShardHost::kafka_describe_quorum,
    },
    Row {
        api: Api::DescribeCluster,
        versions: 0..=2,
        needs: Needs::Nothing,
        handle: ShardHost::kafka_describe_cluster,
    },
    Row {
        api: Api::DescribeProducers,
        versions: 0..=0,
        needs: Needs::Topics(Read),
        handle: ShardHost::kafka_describe_producers,
    },
    Row {
        api: Api::DescribeTransactions,
        versions: 0..=0,
        needs: Needs::Each(Describe),
        handle: ShardHost::kafka_describe_transactions,
    },
    Row {
        api: Api::ListTransactions,
        versions: 0..=2,
        needs: Needs::Each(Describe),
        handle: ShardHost::kafka_list_transactions,
    },
    Row {
        api: Api::ConsumerGroupHeartbeat,
        versions: 0..=1,
        needs: Needs::GroupsAndTopics(Read, Describe),
        handle: ShardHost::kafka_consumer_group_heartbeat,
    },
    Row {
        api: Api::ConsumerGroupDescribe,
        versions: 0..=1,
        needs: Needs::GroupsAndTopics(Describe, Describe),
        handle: ShardHost::kafka_consumer_group_describe,
    },
    Row {
        api: Api::ListConfigResources,
        versions: 0..=1,
        needs: Needs::Cluster(DescribeConfigs, needs::refuse_config_resources),
        handle: ShardHost::kafka_list_config_resources,
    },
    Row {
        api: Api::DescribeTopicPartitions,
        versions: 0..=0,
        needs: Needs::Topics(Describe),
        handle: ShardHost::kafka_describe_topic_partitions,
    },
];

/// The row of an API, if it is served.
pub(super) fn find(api: Api) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.api == api)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_codec_reads_is_served_and_each_once() {
        assert!(ROWS.is_sorted_by_key(|row| row.api));
        for Row { api, versions, .. } in ROWS {
            let known = api.versions();
            assert!(known.contains(versions.start()) && known.contains(versions.end()), "{api}");
            assert_eq!(ROWS.iter().filter(|row| row.api == *api).count(), 1, "{api}");
        }
    }
}
