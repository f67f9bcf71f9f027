//! The request types of the native protocol.

use core::fmt;

/// The type of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u16)]
pub enum Api {
    /// First request of a connection: version negotiation and shard map.
    Hello = 0,
    /// Topics and the owners of their partitions.
    Metadata = 1,
    /// Creates a topic.
    CreateTopic = 2,
    /// Lists topics.
    ListTopics = 3,
    /// Describes a topic with its settings.
    DescribeTopic = 4,
    /// Changes settings of a topic.
    AlterTopic = 5,
    /// Raises the number of partitions of a topic.
    AddPartitions = 6,
    /// Deletes a topic.
    DeleteTopic = 7,
    /// Allocates a producer id.
    InitProducer = 8,
    /// Appends batches.
    Produce = 9,
    /// Reads batches.
    Fetch = 10,
    /// Finds offsets by time.
    ListOffsets = 11,
    /// Returns the memory use and counters of a node's shards.
    Stats = 12,
    /// Returns the latency of each stage of produce requests.
    Stages = 13,
    /// Joins a consumer group, or its next generation.
    JoinGroup = 14,
    /// Returns a group member's assignment.
    SyncGroup = 15,
    /// Reports that a group member is alive.
    GroupHeartbeat = 16,
    /// Removes members of a group.
    LeaveGroup = 17,
    /// Commits a group's offsets.
    CommitOffsets = 18,
    /// Returns a group's committed offsets.
    CommittedOffsets = 19,
    /// Deletes a group's committed offsets for some partitions.
    DeleteOffsets = 20,
    /// Lists groups.
    ListGroups = 21,
    /// Describes a group with its members.
    DescribeGroup = 22,
    /// Deletes a group that has no members.
    DeleteGroup = 23,
    /// Describes the nodes of the cluster and any problems between them.
    DescribeCluster = 24,
    /// Returns the status of a topic's replicas.
    DescribeReplicas = 25,
    /// Creates a topic with exactly the given replication factor, even if that is 1.
    CreateTopicWithReplicas = 26,
    /// Returns topics, their partition leaders, and the client addresses of those nodes.
    Leaders = 27,
    /// Appends batches to partitions that the node leads. Batches for other partitions are rejected instead of forwarded.
    ProduceToLeader = 28,
    /// Returns the IO driver of each node in the cluster.
    Drivers = 29,
    /// Creates, changes or deletes a user.
    AlterUser = 30,
    /// Lists users.
    ListUsers = 31,
    /// Carries one message of an authentication exchange.
    Login = 32,
    /// Changes ACLs.
    AlterAcls = 33,
    /// Lists ACLs.
    ListAcls = 34,
    /// Names the caller on whose behalf the node's own gateway sends requests.
    Vouch = 35,
    /// Verifies a user's password.
    CheckPassword = 36,
    /// Returns the disk usage of topics on a node.
    TopicSizes = 37,
    /// Changes quotas of a user, a client or an address.
    AlterQuota = 38,
    /// Lists quotas.
    ListQuotas = 39,
    /// Returns the placement of partitions and the moves in progress.
    Layout = 40,
    /// Moves partitions.
    Reassign = 41,
    /// Takes a node out of the cluster.
    Decommission = 42,
    /// Continues without lost disks, or reports what data that would lose.
    Recover = 43,
    /// Takes over a transactional ID.
    InitTransactions = 44,
    /// Appends a batch to a transaction.
    ProduceInTransaction = 45,
    /// Commits offsets of a group with a transaction.
    CommitInTransaction = 46,
    /// Commits or aborts a transaction.
    EndTransaction = 47,
    /// Aborts another producer's transaction.
    AbortTransaction = 48,
    /// Lists transactional IDs.
    ListTransactions = 49,
    /// Returns the partitions that cause most of their shard's load, and their most frequent keys.
    HotPartitions = 50,
    /// Describes the tier and its backups.
    DescribeStorage = 51,
    /// Makes or restores a backup, or claims the tier.
    AlterStorage = 52,
    /// Lists the deleted topics that can be undeleted.
    ListDeletedTopics = 53,
    /// Takes a topic out of the trash.
    UndeleteTopic = 54,
    /// Deletes a topic in the trash for good.
    PurgeTopic = 55,
    /// Moves leaderships off a node, and reports the partitions that depend on it.
    Drain = 56,
    /// Acknowledges and acquires records of a queue.
    QueueFetch = 57,
    /// Sends a request to the coordinator of a queue.
    QueueGroup = 58,
    /// Lists the broker settings that can be changed at runtime.
    DescribeSettings = 59,
    /// Sets or resets such settings.
    AlterSettings = 60,
    /// What every node stores and leads, and the partitions that lack a leader or replicas.
    ClusterStatus = 61,
    /// Returns the operations that the client itself may perform.
    AuthorizedOperations = 62,
}

impl Api {
    /// Every API, for tables and tests.
    pub const ALL: &'static [Self] = &[
        Self::Hello,
        Self::Metadata,
        Self::CreateTopic,
        Self::ListTopics,
        Self::DescribeTopic,
        Self::AlterTopic,
        Self::AddPartitions,
        Self::DeleteTopic,
        Self::InitProducer,
        Self::Produce,
        Self::Fetch,
        Self::ListOffsets,
        Self::Stats,
        Self::Stages,
        Self::JoinGroup,
        Self::SyncGroup,
        Self::GroupHeartbeat,
        Self::LeaveGroup,
        Self::CommitOffsets,
        Self::CommittedOffsets,
        Self::DeleteOffsets,
        Self::ListGroups,
        Self::DescribeGroup,
        Self::DeleteGroup,
        Self::DescribeCluster,
        Self::DescribeReplicas,
        Self::CreateTopicWithReplicas,
        Self::Leaders,
        Self::ProduceToLeader,
        Self::Drivers,
        Self::AlterUser,
        Self::ListUsers,
        Self::Login,
        Self::AlterAcls,
        Self::ListAcls,
        Self::Vouch,
        Self::CheckPassword,
        Self::TopicSizes,
        Self::AlterQuota,
        Self::ListQuotas,
        Self::Layout,
        Self::Reassign,
        Self::Decommission,
        Self::Recover,
        Self::InitTransactions,
        Self::ProduceInTransaction,
        Self::CommitInTransaction,
        Self::EndTransaction,
        Self::AbortTransaction,
        Self::ListTransactions,
        Self::HotPartitions,
        Self::DescribeStorage,
        Self::AlterStorage,
        Self::ListDeletedTopics,
        Self::UndeleteTopic,
        Self::PurgeTopic,
        Self::Drain,
        Self::QueueFetch,
        Self::QueueGroup,
        Self::DescribeSettings,
        Self::AlterSettings,
        Self::ClusterStatus,
        Self::AuthorizedOperations,
    ];

    /// Returns the wire encoding.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the API for a wire number, or `None` for an API of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }

    /// A stable lower-case name, for logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hello => "hello",
            Self::Metadata => "metadata",
            Self::CreateTopic => "create_topic",
            Self::ListTopics => "list_topics",
            Self::DescribeTopic => "describe_topic",
            Self::AlterTopic => "alter_topic",
            Self::AddPartitions => "add_partitions",
            Self::DeleteTopic => "delete_topic",
            Self::InitProducer => "init_producer",
            Self::Produce => "produce",
            Self::Fetch => "fetch",
            Self::ListOffsets => "list_offsets",
            Self::Stats => "stats",
            Self::Stages => "stages",
            Self::JoinGroup => "join_group",
            Self::SyncGroup => "sync_group",
            Self::GroupHeartbeat => "group_heartbeat",
            Self::LeaveGroup => "leave_group",
            Self::CommitOffsets => "commit_offsets",
            Self::CommittedOffsets => "committed_offsets",
            Self::DeleteOffsets => "delete_offsets",
            Self::ListGroups => "list_groups",
            Self::DescribeGroup => "describe_group",
            Self::DeleteGroup => "delete_group",
            Self::DescribeCluster => "describe_cluster",
            Self::DescribeReplicas => "describe_replicas",
            Self::CreateTopicWithReplicas => "create_topic_with_replicas",
            Self::Leaders => "leaders",
            Self::ProduceToLeader => "produce_to_leader",
            Self::Drivers => "drivers",
            Self::AlterUser => "alter_user",
            Self::ListUsers => "list_users",
            Self::Login => "login",
            Self::AlterAcls => "alter_acls",
            Self::ListAcls => "list_acls",
            Self::Vouch => "vouch",
            Self::CheckPassword => "check_password",
            Self::TopicSizes => "topic_sizes",
            Self::AlterQuota => "alter_quota",
            Self::ListQuotas => "list_quotas",
            Self::Layout => "layout",
            Self::Reassign => "reassign",
            Self::Decommission => "decommission",
            Self::Recover => "recover",
            Self::InitTransactions => "init_transactions",
            Self::ProduceInTransaction => "produce_in_transaction",
            Self::CommitInTransaction => "commit_in_transaction",
            Self::EndTransaction => "end_transaction",
            Self::AbortTransaction => "abort_transaction",
            Self::ListTransactions => "list_transactions",
            Self::HotPartitions => "hot_partitions",
            Self::DescribeStorage => "describe_storage",
            Self::AlterStorage => "alter_storage",
            Self::ListDeletedTopics => "list_deleted_topics",
            Self::UndeleteTopic => "undelete_topic",
            Self::PurgeTopic => "purge_topic",
            Self::Drain => "drain",
            Self::QueueFetch => "queue_fetch",
            Self::QueueGroup => "queue_group",
            Self::ClusterStatus => "cluster_status",
            Self::AuthorizedOperations => "authorized_operations",
            Self::DescribeSettings => "describe_settings",
            Self::AlterSettings => "alter_settings",
        }
    }
}

impl fmt::Display for Api {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}
