//! Names every public path of the released libraries, so that moving or renaming one does not compile. Lines are only ever added.
#![expect(unused_imports, reason = "naming them is the test")]

use ringmain::access::certificates::UserRules as _;
use ringmain::access::login::Demand as _;
use ringmain::access::permissions::{
    ANONYMOUS as _, ANY as _, Acl as _, AclFilter as _, AlterAcls as _, CLUSTER as _, Caller as _,
    Force as _, Kind as _, NamedBy as _, Operation as _, Permissions as _, Resource as _, USER as _,
};
use ringmain::access::plain::PlainLogin as _;
use ringmain::access::quotas::{
    AlterQuota as _, Entity as _, Key as _, Limits as _, Name as _, Quotas as _, Rate as _, Subject as _,
};
use ringmain::access::scram::{
    Challenge as _, Credentials as _, ITERATIONS_DEFAULT as _, ITERATIONS_MAX as _, Opening as _,
    Refusal as _, SALT_BYTES_MAX as _, SALT_SEED_BYTES as _, salt as _,
};
use ringmain::access::users::{AlterUser as _, Secret as _, User as _, Users as _, kept_of as _};
use ringmain::boot::directory::{Directory as _, DirectoryError as _, ReadDirectory as _};
use ringmain::boot::disk::{DataDirectory as _, LockError as _, StoppedDirectory as _};
use ringmain::boot::verify::{Finding as _, FindingKind as _, Stopped as _, Summary as _, verify as _};
use ringmain::boot::{
    BootError as _, BootOptions as _, BootReport as _, Booted as _, Entropy as _, LogName as _, boot as _,
    is_new as _, name_disk as _, owner as _,
};
use ringmain::cli::run as _;
use ringmain::groups::{
    Allowance as _, Answer as _, Append as _, AppendNumber as _, BATCH_BYTES_MAX as _, Caller as _,
    Cause as _, ClassicMember as _, CommitOffset as _, CommitOffsets as _, Committed as _,
    ConsumerGroupDescription as _, ConsumerHeard as _, ConsumerHeartbeat as _,
    ConsumerMemberDescription as _, Coordinator as _, DeleteOffsets as _, Enrolment as _, FetchOffsets as _,
    GROUP_BYTES_MAX as _, GroupDescription as _, GroupError as _, GroupPost as _, GroupSettings as _,
    GroupState as _, GroupSummary as _, GroupType as _, JoinGroup as _, Joined as _, JoinedMember as _,
    LeaveGroup as _, Leaving as _, ListGroups as _, Loading as _, MemberDescription as _, MemberStep as _,
    Name as _, OFFSETS_TOPIC as _, OwnTimes as _, Passed as _, Protocol as _, Rebalance as _, Request as _,
    SyncGroup as _, Synced as _, Ticket as _, TopicChange as _, TopicOffsets as _, TopicShape as _,
    TopicShare as _, Topics as _, partition_of as _,
};
use ringmain::host::catalog::{
    Catalog as _, Change as _, PartitionChanges as _, Topic as _, UnreadableChange as _,
};
use ringmain::host::config::{
    Cleanup as _, MAX_MESSAGE_BYTES_DEFAULT as _, MAX_MESSAGE_BYTES_LIMIT as _, SEGMENT_BYTES_MIN as _,
    SettingsInForce as _, TopicSettings as _, check as _, check_key as _, check_together as _,
};
use ringmain::host::connection::{
    Answer as _, AnswerKey as _, Connection as _, Phase as _, Protocol as _, Segment as _, Sending as _,
};
use ringmain::host::controller::{
    AddPartitions as _, AlterTopic as _, Command as _, Controller as _, CreateTopic as _, Decided as _,
    Decision as _, DeleteTopic as _, Origin as _, PARTITIONS_MAX as _, REPLICATION_FACTOR_DEFAULT as _,
    Refusal as _, Step as _, unknown_topic as _,
};
use ringmain::host::layout::{Layout as _, LayoutChange as _, Move as _, Rate as _, Site as _, Step as _};
use ringmain::host::level::Level as _;
use ringmain::host::mail::{
    Mail as _, MetadataLog as _, PRODUCES_MAX as _, QUEUE_ROOM as _, Question as _, REQUESTS_MAX as _,
    RequestNumber as _, ShardReport as _,
};
use ringmain::host::placement::owner as _;
use ringmain::host::{
    FormerLogs as _, HostConfig as _, Identity as _, LENT_BYTES_MAX_DEFAULT as _, ShardHost as _,
    Truncated as _,
};
use ringmain::kafka::KafkaSettings as _;
use ringmain::metadata::catalog::{
    Catalog as _, Change as _, PartitionChanges as _, Topic as _, UnreadableChange as _,
};
use ringmain::metadata::config::{
    Cleanup as _, MAX_MESSAGE_BYTES_DEFAULT as _, MAX_MESSAGE_BYTES_LIMIT as _, SEGMENT_BYTES_MIN as _,
    SettingsInForce as _, TopicSettings as _, check as _, check_key as _, check_together as _,
};
use ringmain::metadata::controller::{
    AddPartitions as _, AlterTopic as _, Command as _, Controller as _, CreateTopic as _, Decided as _,
    Decision as _, DeleteTopic as _, Origin as _, PARTITIONS_MAX as _, REPLICATION_FACTOR_DEFAULT as _,
    Refusal as _, Step as _, unknown_topic as _,
};
use ringmain::metadata::layout::{
    Layout as _, LayoutChange as _, Move as _, Rate as _, Site as _, Step as _,
};
use ringmain::metadata::level::Level as _;
use ringmain::metadata::placement::owner as _;
use ringmain::peer::{
    Applicant as _, Arrived as _, Introduction as _, Kind as _, LinkEvent as _, Links as _, Loss as _,
    Peer as _, PeerAddress as _, PeerFrame as _, PeerStatus as _, Proof as _, QUEUE_BYTES_MAX as _,
    Sender as _, Unsent as _, copy_of as _, encode as _, host_of as _,
};
use ringmain::serve::{
    Beside as _, Driver as _, GroupLimits as _, LoopbackPorts as _, ServeError as _, ServeOptions as _,
    Setup as _, TraceSettings as _, serve as _,
};
use ringmain::tls::{
    NodeTls as _, Tls as _, TlsError as _, TlsSettings as _, certified_node as _, node_of as _,
};
use ringmain::transactions::{
    Errand as _, Sender as _, TRANSACTIONS_TOPIC as _, TransactionPost as _, partition_of as _,
};
use ringmain_client::blocking::{
    Client as _, Committer as _, Consumer as _, DeadLetters as _, GroupConsumer as _, PendingDelivery as _,
    Producer as _, Records as _, Transaction as _, TransactionalProducer as _,
};
use ringmain_client::core::{
    Acks as _, Answer as _, AppendError as _, Appended as _, BatchSerial as _, CircuitBreaker as _,
    CircuitState as _, ClientConfig as _, ClientCore as _, ClientMetrics as _, ConnectionId as _,
    ConsumerConfig as _, ConsumerKey as _, Delivery as _, Effect as _, Endpoint as _, Event as _,
    Fetched as _, Latencies as _, Metric as _, MetricValue as _, PartitionEnds as _, Position as _,
    ProduceRecord as _, ProducerConfig as _, ProducerIdentity as _, ProducerKey as _, Record as _,
    RecordTag as _, Request as _, RequestId as _, SentRecord as _, Stored as _, Topic as _,
};
use ringmain_client::driver::{
    Chunk as _, Client as _, Committer as _, Consumer as _, DeadLetters as _, Delivered as _,
    GroupConfig as _, GroupConsumer as _, Job as _, Jobs as _, PORT_DEFAULT as _, PartitionLag as _,
    PendingDelivery as _, PoolError as _, Producer as _, Rebalance as _, RebalanceKind as _, Records as _,
    Start as _, Transaction as _, TransactionalProducer as _, WorkerPool as _, assigned_partitions as _,
    subscribed_topics as _,
};
use ringmain_client::protocol::{
    AclEntry as _, AclsResponse as _, AddPartitionsRequest as _, AlterAclsRequest as _,
    AlterUserRequest as _, Api as _, Blame as _, BusyPartition as _, CheckPasswordRequest as _,
    CheckPasswordResponse as _, Counter as _, DecommissionRequest as _, DeleteTopicRequest as _,
    DeleteTopicResponse as _, DescribeTopicRequest as _, FrequentKey as _, Heat as _, Hidden as _,
    HotRequest as _, HotResponse as _, KeptPassword as _, LatencyBucket as _, LayoutResponse as _,
    ListTopicsRequest as _, ListTopicsResponse as _, LoginChange as _, LoginDescription as _, MemoryUse as _,
    MetadataRequest as _, MetadataResponse as _, MoveProgress as _, NO_NODE as _, NodeEndpoints as _,
    NodeLayout as _, Orphan as _, PartitionMove as _, QuotaEntry as _, QuotaLimit as _, QuotaSubject as _,
    QuotasResponse as _, ReassignRequest as _, RecoverRequest as _, RecoverResponse as _, Recovery as _,
    ShardHeat as _, ShardStages as _, ShardStats as _, StageLatency as _, StagesResponse as _,
    StatsRequest as _, StatsResponse as _, TIMESTAMP_END as _, TIMESTAMP_KNOWN_END as _,
    TIMESTAMP_START as _, TopicLayout as _, TopicSize as _, UserDescription as _, VouchRequest as _,
    VouchedCaller as _,
};
use ringmain_client::{
    Acks as _, AlterTopicRequest as _, AppendError as _, BatchError as _, Bytes as _, Chunk as _,
    CircuitBreaker as _, CircuitState as _, Client as _, ClientConfig as _, ClientError as _,
    ClientMetrics as _, ClusterDescription as _, Codec as _, Committer as _, ConfigEntry as _, Consumer as _,
    ConsumerConfig as _, CreateTopicRequest as _, DeadLetters as _, Delivered as _,
    DescribeGroupResponse as _, Endpoint as _, ErrorCode as _, Fault as _, Fetched as _, FrameError as _,
    GroupConfig as _, GroupConsumer as _, GroupErrorCode as _, GroupListing as _,
    GroupMemberDescription as _, GroupOffset as _, GroupPartition as _, GroupRebalance as _,
    Incarnation as _, Job as _, Jobs as _, Latencies as _, LeaderEpoch as _, LeaveError as _,
    ListedOffset as _, Login as _, Metric as _, MetricValue as _, NodeDescription as _, NodeDriver as _,
    NodeId as _, Offset as _, PartitionEnds as _, PartitionId as _, PartitionIndex as _, PartitionLag as _,
    PartitionMetadata as _, PartitionReplicas as _, PendingDelivery as _, PoolError as _, Position as _,
    ProduceRecord as _, Producer as _, ProducerConfig as _, ProducerEpoch as _, ProducerId as _,
    ProducerIdentity as _, Progress as _, Provenance as _, Rebalance as _, RebalanceKind as _, Record as _,
    Records as _, ReplicaStatus as _, RustlsConfig as _, Security as _, ShardId as _, Start as _,
    TimestampMs as _, Tls as _, TlsProblem as _, Topic as _, TopicDescription as _, TopicId as _,
    TopicMetadata as _, TopicReplicas as _, TopicSummary as _, Transaction as _, TransactionDescription as _,
    TransactionErrorCode as _, TransactionTopic as _, TransactionalProducer as _, Uncommitted as _,
    UnknownCodec as _, WorkerPool as _, assigned_partitions as _, subscribed_topics as _,
};
use ringmain_testing::{ServeError as _, TestBroker as _, TestBrokerBuilder as _, TestBrokerError as _};
