//! The request types of the native protocol. To add one, add a row with the next number.

use core::fmt;

macro_rules! apis {
    ($($(#[$doc:meta])* $number:literal $api:ident $name:literal;)*) => {
        /// The type of a request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u16)]
        pub enum Api {
            $($(#[$doc])* $api = $number,)*
        }

        impl Api {
            /// Every API, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$api),*];

            /// A stable lower-case name, for logs and metrics.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$api => $name,)*
                }
            }
        }

        $(const _: () = assert!(Api::ALL[$number].number() == $number, "numbers have no gaps");)*
    };
}

apis! {
    /// First request of a connection: version negotiation and shard map.
    0 Hello "hello";
    /// Topics and the owners of their partitions.
    1 Metadata "metadata";
    /// Creates a topic.
    2 CreateTopic "create_topic";
    /// Lists topics.
    3 ListTopics "list_topics";
    /// Describes a topic with its settings.
    4 DescribeTopic "describe_topic";
    /// Changes settings of a topic.
    5 AlterTopic "alter_topic";
    /// Raises the number of partitions of a topic.
    6 AddPartitions "add_partitions";
    /// Deletes a topic.
    7 DeleteTopic "delete_topic";
    /// Allocates a producer id.
    8 InitProducer "init_producer";
    /// Appends batches.
    9 Produce "produce";
    /// Reads batches.
    10 Fetch "fetch";
    /// Finds offsets by time.
    11 ListOffsets "list_offsets";
    /// Returns the memory use and counters of a node's shards.
    12 Stats "stats";
    /// Returns the latency of each stage of produce requests.
    13 Stages "stages";
    /// Joins a consumer group, or its next generation.
    14 JoinGroup "join_group";
    /// Returns a group member's assignment.
    15 SyncGroup "sync_group";
    /// Reports that a group member is alive.
    16 GroupHeartbeat "group_heartbeat";
    /// Removes members of a group.
    17 LeaveGroup "leave_group";
    /// Commits a group's offsets.
    18 CommitOffsets "commit_offsets";
    /// Returns a group's committed offsets.
    19 CommittedOffsets "committed_offsets";
    /// Deletes a group's committed offsets for some partitions.
    20 DeleteOffsets "delete_offsets";
    /// Lists groups.
    21 ListGroups "list_groups";
    /// Describes a group with its members.
    22 DescribeGroup "describe_group";
    /// Deletes a group that has no members.
    23 DeleteGroup "delete_group";
    /// Describes the nodes of the cluster and any problems between them.
    24 DescribeCluster "describe_cluster";
    /// Returns the status of a topic's replicas.
    25 DescribeReplicas "describe_replicas";
    /// Creates a topic with exactly the given replication factor, even if that is 1.
    26 CreateTopicWithReplicas "create_topic_with_replicas";
    /// Returns topics, their partition leaders, and the client addresses of those nodes.
    27 Leaders "leaders";
    /// Appends batches to partitions that the node leads. Batches for other partitions are rejected instead of forwarded.
    28 ProduceToLeader "produce_to_leader";
    /// Returns the IO driver of each node in the cluster.
    29 Drivers "drivers";
    /// Creates, changes or deletes a user.
    30 AlterUser "alter_user";
    /// Lists users.
    31 ListUsers "list_users";
    /// Carries one message of an authentication exchange.
    32 Login "login";
    /// Changes ACLs.
    33 AlterAcls "alter_acls";
    /// Lists ACLs.
    34 ListAcls "list_acls";
    /// Names the caller on whose behalf the node's own gateway sends requests.
    35 Impersonate "vouch";
    /// Verifies a user's password.
    36 CheckPassword "check_password";
    /// Returns the disk usage of topics on a node.
    37 TopicSizes "topic_sizes";
    /// Changes quotas of a user, a client or an address.
    38 AlterQuota "alter_quota";
    /// Lists quotas.
    39 ListQuotas "list_quotas";
    /// Returns the placement of partitions and the moves in progress.
    40 Layout "layout";
    /// Moves partitions.
    41 Reassign "reassign";
    /// Takes a node out of the cluster.
    42 Decommission "decommission";
    /// Continues without lost disks, or reports what data that would lose.
    43 Recover "recover";
    /// Takes over a transactional ID.
    44 InitTransactions "init_transactions";
    /// Appends a batch to a transaction.
    45 ProduceInTransaction "produce_in_transaction";
    /// Commits offsets of a group with a transaction.
    46 CommitInTransaction "commit_in_transaction";
    /// Commits or aborts a transaction.
    47 EndTransaction "end_transaction";
    /// Aborts another producer's transaction.
    48 AbortTransaction "abort_transaction";
    /// Lists transactional IDs.
    49 ListTransactions "list_transactions";
    /// Returns the partitions that cause most of their shard's load, and their most frequent keys.
    50 HotPartitions "hot_partitions";
    /// Describes the tier and its backups.
    51 DescribeStorage "describe_storage";
    /// Makes or restores a backup, or claims the tier.
    52 AlterStorage "alter_storage";
    /// Lists the deleted topics that can be undeleted.
    53 ListDeletedTopics "list_deleted_topics";
    /// Takes a topic out of the trash.
    54 UndeleteTopic "undelete_topic";
    /// Deletes a topic in the trash for good.
    55 PurgeTopic "purge_topic";
    /// Moves leaderships off a node, and reports the partitions that depend on it.
    56 Drain "drain";
    /// Acknowledges and acquires records of a queue.
    57 QueueFetch "queue_fetch";
    /// Sends a request to the coordinator of a queue.
    58 QueueGroup "queue_group";
    /// Lists the broker settings that can be changed at runtime.
    59 DescribeSettings "describe_settings";
    /// Sets or resets such settings.
    60 AlterSettings "alter_settings";
    /// What every node stores and leads, and the partitions that lack a leader or replicas.
    61 ClusterStatus "cluster_status";
    /// Returns the operations that the client itself may perform.
    62 AuthorizedOperations "authorized_operations";
    /// Lists the gaps of restored topics, or finds the records of lost partitions in the bucket.
    63 DescribeBackups "describe_backups";
    /// Makes a full backup, restores a topic without gaps, acknowledges gaps, or resumes a restored mirror.
    64 AlterBackups "alter_backups";
    /// Creates a mirror with options that `AlterStorage` lacks.
    65 CreateMirror "create_mirror";
    /// Reads batches of the partitions that the connection remembers.
    66 IncrementalFetch "incremental_fetch";
    /// Like `QueueFetch`, with a delay and an error text for the records that it releases or rejects.
    67 QueueFail "queue_fail";
    /// Returns the requests and bytes that nodes have served.
    68 Traffic "traffic";
    /// Lists the hosts of the nodes, as failure domains.
    69 Hosts "hosts";
    /// Returns the latest record of a key.
    70 LookupKey "lookup_key";
    /// Returns whether a topic has conditions, a key index or schedules.
    71 KeyFeatures "key_features";
    /// Returns the numbers of keys and schedules in a partition.
    72 KeyStatus "key_status";
    /// Carries a request of the schema registry's REST API.
    73 SchemaRegistry "schema_registry";
    /// Lists the groups and queues that have lost records.
    74 ListOvertakenGroups "list_overtaken_groups";
    /// Returns the records that were deleted before a group or queue had finished them.
    75 GroupLosses "group_losses";
    /// Acknowledges those losses.
    76 AcknowledgeLosses "acknowledge_losses";
    /// Returns until when retention spares a restored or promoted topic.
    77 RetentionHold "retention_hold";
    /// Lists the partitions of dead-letter topics that have lost their first records.
    78 DeletedLetters "deleted_letters";
    /// Deletes a user and revokes the rights of its name.
    79 DeleteUser "delete_user";
}

impl Api {
    /// Returns the wire encoding.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the API for a wire number, or `None` for an API of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

impl fmt::Display for Api {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}
