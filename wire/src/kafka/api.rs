//! The table of all APIs that have a codec here, one row each.

use core::fmt;
use core::ops::RangeInclusive;

/// Declares the APIs with their keys and versions. From the first flexible version on, lengths are compact and structures end with tagged
/// fields (KIP-482).
macro_rules! apis {
    ($( $(#[$about:meta])* $api:ident = $key:literal, versions $versions:expr, flexible $flexible:expr; )+) => {
        /// A Kafka API, which is a type of request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        #[non_exhaustive]
        pub enum Api {
            $( $(#[$about])* $api = $key, )+
        }

        impl Api {
            /// Every API, by key.
            pub const ALL: &'static [Self] = &[$( Self::$api ),+];

            /// Returns the API for a request's key.
            pub const fn from_key(key: i16) -> Option<Self> {
                match key {
                    $( $key => Some(Self::$api), )+
                    _ => None,
                }
            }

            /// Returns the API's name in Kafka.
            pub const fn name(self) -> &'static str {
                match self {
                    $( Self::$api => stringify!($api), )+
                }
            }

            /// Returns the versions that can be encoded and decoded: those of Kafka 4.4.
            pub const fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $( Self::$api => $versions, )+
                }
            }

            const fn flexible_from(self) -> i16 {
                match self {
                    $( Self::$api => $flexible, )+
                }
            }
        }
    };
}

apis! {
    /// Appends record batches to partitions.
    Produce = 0, versions 3..=13, flexible 9;
    /// Reads record batches from partitions.
    Fetch = 1, versions 4..=18, flexible 12;
    /// Looks up offsets by timestamp, and the earliest and latest offsets.
    ListOffsets = 2, versions 1..=11, flexible 6;
    /// Describes the brokers, and topics with their partitions, leaders and replicas.
    Metadata = 3, versions 0..=13, flexible 9;
    /// Commits offsets of a consumer group.
    OffsetCommit = 8, versions 2..=10, flexible 8;
    /// Reads the committed offsets of consumer groups.
    OffsetFetch = 9, versions 1..=10, flexible 6;
    /// Finds the node that coordinates a group or a transactional id.
    FindCoordinator = 10, versions 0..=6, flexible 3;
    /// Joins a consumer group, or begins its next generation.
    JoinGroup = 11, versions 0..=9, flexible 6;
    /// Reports that a group member is alive.
    Heartbeat = 12, versions 0..=4, flexible 4;
    /// Leaves a consumer group.
    LeaveGroup = 13, versions 0..=5, flexible 4;
    /// Distributes the group leader's assignments to the members.
    SyncGroup = 14, versions 0..=5, flexible 4;
    /// Describes consumer groups and their members.
    DescribeGroups = 15, versions 0..=6, flexible 5;
    /// Lists the groups that a node coordinates.
    ListGroups = 16, versions 0..=5, flexible 3;
    /// Chooses a SASL mechanism.
    SaslHandshake = 17, versions 0..=1, flexible NEVER;
    /// Lists the APIs and versions that a broker supports; the first request of a connection.
    ApiVersions = 18, versions 0..=5, flexible 3;
    /// Creates topics.
    CreateTopics = 19, versions 2..=7, flexible 5;
    /// Deletes topics.
    DeleteTopics = 20, versions 1..=6, flexible 4;
    /// Deletes records below an offset.
    DeleteRecords = 21, versions 0..=2, flexible 2;
    /// Gives a producer its id and epoch.
    InitProducerId = 22, versions 0..=5, flexible 2;
    /// Finds the end offset of a leader epoch, so that a consumer can detect log truncation.
    OffsetForLeaderEpoch = 23, versions 2..=4, flexible 4;
    /// Adds partitions to a transaction.
    AddPartitionsToTxn = 24, versions 0..=5, flexible 3;
    /// Adds the offsets of a group to a transaction.
    AddOffsetsToTxn = 25, versions 0..=4, flexible 3;
    /// Commits or aborts a transaction.
    EndTxn = 26, versions 0..=5, flexible 3;
    /// Ends a transaction in the partitions that it wrote to.
    WriteTxnMarkers = 27, versions 1..=2, flexible 1;
    /// Commits offsets of a consumer group within a transaction.
    TxnOffsetCommit = 28, versions 0..=6, flexible 3;
    /// Lists ACLs.
    DescribeAcls = 29, versions 1..=3, flexible 2;
    /// Creates ACLs.
    CreateAcls = 30, versions 1..=3, flexible 2;
    /// Deletes ACLs.
    DeleteAcls = 31, versions 1..=3, flexible 2;
    /// Describes the settings of topics, brokers and groups.
    DescribeConfigs = 32, versions 1..=4, flexible 4;
    /// Replaces all settings of topics and brokers.
    AlterConfigs = 33, versions 0..=2, flexible 2;
    /// Moves replicas between log directories of a broker.
    AlterReplicaLogDirs = 34, versions 1..=2, flexible 2;
    /// Describes the log directories of a broker.
    DescribeLogDirs = 35, versions 1..=5, flexible 2;
    /// Carries the tokens of a SASL mechanism.
    SaslAuthenticate = 36, versions 0..=2, flexible 2;
    /// Increases the partition count of topics.
    CreatePartitions = 37, versions 0..=3, flexible 2;
    /// Deletes consumer groups.
    DeleteGroups = 42, versions 0..=3, flexible 2;
    /// Elects leaders of partitions.
    ElectLeaders = 43, versions 0..=2, flexible 2;
    /// Changes individual settings of topics, brokers and groups.
    IncrementalAlterConfigs = 44, versions 0..=1, flexible 1;
    /// Reassigns partitions to other replicas.
    AlterPartitionReassignments = 45, versions 0..=1, flexible 0;
    /// Lists the partition reassignments in progress.
    ListPartitionReassignments = 46, versions 0..=0, flexible 0;
    /// Deletes committed offsets of a consumer group.
    OffsetDelete = 47, versions 0..=0, flexible NEVER;
    /// Describes the quotas of users, clients and addresses.
    DescribeClientQuotas = 48, versions 0..=1, flexible 1;
    /// Changes quotas of users, clients and addresses.
    AlterClientQuotas = 49, versions 0..=1, flexible 1;
    /// Describes the SCRAM credentials of users.
    DescribeUserScramCredentials = 50, versions 0..=0, flexible 0;
    /// Changes SCRAM credentials of users.
    AlterUserScramCredentials = 51, versions 0..=0, flexible 0;
    /// Describes the voters of the metadata log and their progress.
    DescribeQuorum = 55, versions 0..=2, flexible 0;
    /// Changes which features a cluster uses.
    UpdateFeatures = 57, versions 0..=2, flexible 0;
    /// Describes the cluster's brokers and controller.
    DescribeCluster = 60, versions 0..=2, flexible 0;
    /// Describes the producers known to a partition.
    DescribeProducers = 61, versions 0..=0, flexible 0;
    /// Describes transactions.
    DescribeTransactions = 65, versions 0..=0, flexible 0;
    /// Lists the transactions that a node coordinates.
    ListTransactions = 66, versions 0..=2, flexible 0;
    /// Joins, stays in or leaves a group of the consumer protocol (KIP-848).
    ConsumerGroupHeartbeat = 68, versions 0..=1, flexible 0;
    /// Describes groups of the consumer protocol (KIP-848).
    ConsumerGroupDescribe = 69, versions 0..=1, flexible 0;
    /// Lists the resources that have settings.
    ListConfigResources = 74, versions 0..=1, flexible 0;
    /// Describes topics and their partitions, one page at a time.
    DescribeTopicPartitions = 75, versions 0..=0, flexible 0;
    /// Joins, stays in or leaves a share group (KIP-932).
    ShareGroupHeartbeat = 76, versions 1..=1, flexible 0;
    /// Describes share groups and their members.
    ShareGroupDescribe = 77, versions 1..=1, flexible 0;
    /// Acknowledges records of a share group and acquires others.
    ShareFetch = 78, versions 1..=2, flexible 0;
    /// Acknowledges records of a share group.
    ShareAcknowledge = 79, versions 1..=2, flexible 0;
    /// Reads the start offsets and the lag of share groups.
    DescribeShareGroupOffsets = 90, versions 0..=1, flexible 0;
    /// Sets start offsets of an empty share group.
    AlterShareGroupOffsets = 91, versions 0..=0, flexible 0;
    /// Deletes an empty share group's state for some topics.
    DeleteShareGroupOffsets = 92, versions 0..=0, flexible 0;
}

/// The first flexible version of an API that has none.
const NEVER: i16 = i16::MAX;

impl Api {
    /// The number on the wire.
    pub const fn key(self) -> i16 {
        self as i16
    }

    /// Returns whether a version uses compact lengths and tagged fields.
    pub(super) const fn is_flexible(self, version: i16) -> bool {
        version >= self.flexible_from()
    }
}

impl fmt::Display for Api {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}
