//! The released types of `ringmain-client` and `ringmain-testing`.

use super::*;

enums! {
    closed client::AcknowledgeType { Accept, Release, Reject, Renew, Undelivered }
    closed client::Acks { None, Leader, All }
    closed client::AppendError { Full, AwaitingMetadata, Refused { 0: client::ClientError } }
    closed client::BatchError { Truncated { needed_bytes: usize, given_bytes: usize }, Magic { magic: i8 }, Length { batch_length: i32
        }, OffsetRange { base_offset: i64, last_offset_delta: i32 }, RecordsNegative { records: i32 }, TrailingBytes { batch_bytes:
        usize, given_bytes: usize }, Crc { stored: u32, computed: u32 }, CodecBits { bits: u8 }, TooLarge { batch_bytes: u32,
        batch_bytes_max: u32 }, BaseOffset { base_offset: i64 }, NoRecords, OffsetCount { last_offset_delta: i32, records: u32 },
        Control, Transactional, KeyMissing { record: u32 }, LogAppendTime, ProducerState { producer: i64, producer_epoch: i16,
        base_sequence: i32 }, Compressed { codec: client::Codec }, Decompressed { codec: client::Codec, bytes_max: usize },
        RecordTruncated, Varint { bytes_max: usize }, FieldLength { length: i32, remaining_bytes: usize }, HeaderCount { headers: i32 },
        RecordOffset { offset_delta: i32, last_offset_delta: i32 }, RecordTrailing { bytes: usize }, RecordsMissing { records: u32,
        found: u32 }, RecordsTrailing { records: u32, bytes: usize }, Unencodable { batch_bytes: usize } }
    closed client::CircuitState { Closed, Open, HalfOpen }
    open client::ClientError { Connect { endpoint: client::Endpoint, reason: String }, Tls { endpoint: client::Endpoint, problem:
        client::TlsProblem }, ConnectionLost { request: &str }, TimedOut { waited_for: String }, Refused { code: client::ErrorCode,
        message: String }, Frame { 0: client::FrameError }, Protocol { violation: &str }, Batch { partition: Option<String>, error:
        client::BatchError }, Group { group: String, code: client::GroupErrorCode }, OrderBroken, Environment { reason: String },
        Closed, Transaction { id: String, code: client::TransactionErrorCode, message: Option<String> }, CommitUnknown { id: String,
        cause: Box<client::ClientError> }, CircuitOpen { retry_in: Duration, cause: Box<client::ClientError> }, EndOfRange, Queue {
        group: String, code: client::QueueError } }
    closed client::Codec { None, Gzip, Snappy, Lz4, Zstd }
    closed client::ErrorCode { None, MalformedRequest, UnsupportedVersion, Unsupported, InvalidRequest, InvalidTopicName, InvalidConfig,
        InvalidPartitions, TopicExists, UnknownTopicOrPartition, OffsetOutOfRange, InvalidBatch, CorruptBatch, MessageTooLarge,
        OutOfOrderSequence, ProducerFenced, UnknownProducer, DuplicateSequence, InvalidTimestamp, NotLeader, UnknownLeaderEpoch,
        FencedLeaderEpoch, ShuttingDown, TimedOut, OverBudget, DiskFull, PartitionDamaged, StorageFailed, Internal }
    closed client::Fault { Retriable, Fatal, Caller }
    closed client::Fetched { Records { records: Vec<client::Record>, high_watermark: client::Offset }, Failed { topic: Arc<str>,
        partition: client::PartitionIndex, error: client::ClientError } }
    closed client::FrameError { BadMagic { found: u16 }, UnknownFlags { flags: u8, reserved: u8 }, BadCrc { stored: u32, computed: u32
        }, TooLarge { bytes: u64, max: u32 }, Malformed }
    open client::GroupErrorCode { UnknownPartition, MetadataTooLarge, Loading, Unavailable, NotCoordinator, StaleGeneration,
        InconsistentProtocol, InvalidName, UnknownMember, InvalidSessionTimeout, Rebalancing, TooLarge, NotEmpty, UnknownGroup,
        MemberIdRequired, Full, FencedInstance, Subscribed }
    closed client::MetricValue { Counter { 0: f64 }, Gauge { 0: f64 }, Histogram { 0: Box<client::Latencies> } }
    open client::PoolError { Work { record: Box<client::Record>, error: () } }
    open client::Progress { NoRoom, NotSent, Refused, Unknown }
    open client::QueueError { NotLeader, Loading, Unavailable, UnknownPartition, Unreadable, LockNotHeld, InvalidRequest,
        InvalidGroupName, UnknownGroup, NotShareGroup, NotEmpty, Full, UnknownMember, FencedMemberEpoch, SessionNotFound,
        InvalidSessionEpoch, SessionLimitReached, GroupNotPermitted, TopicNotPermitted, UpgradeIncomplete }
    open client::RebalanceKind { Assigned, Revoked, Lost }
    closed client::Start { Beginning, End, Offset { 0: client::Offset }, Tail { 0: u64 }, Time { 0: client::TimestampMs } }
    open client::TlsProblem { Untrusted, WrongName { names: Vec<String> }, Expired { days: u64 }, NotYetValid { days: u64 }, Authority,
        Version1, CertificateDemanded, CertificateRefused { reason: String }, NotSpoken, HungUp, Other { reason: String } }
    open client::TransactionErrorCode { UnknownPartition, Loading, Unavailable, NotLeader, InvalidRequest, InvalidState,
        UnknownProducer, InvalidTimeout, Busy, OutdatedCoordinator, BatchRefused, Fenced, UnknownId, NotEnrolled }
    closed client_core::Answer { Metadata { 0: protocol::MetadataResponse }, Topic { 0: client::TopicDescription }, Topics { 0:
        protocol::ListTopicsResponse }, Stats { 0: protocol::StatsResponse }, Stages { 0: protocol::StagesResponse }, Deleted { 0:
        protocol::DeleteTopicResponse }, Offset { 0: client::ListedOffset } }
    closed client_core::Effect { Connect { connection: client_core::ConnectionId, endpoint: client::Endpoint }, Send { connection:
        client_core::ConnectionId, segments: Vec<client::Bytes> }, Close { connection: client_core::ConnectionId } }
    closed client_core::Event { Ready, ConnectFailed { 0: client::ClientError }, Answered { request: client_core::RequestId, outcome:
        Result<client_core::Answer, client::ClientError> } }
    closed client_core::Request { Metadata { 0: protocol::MetadataRequest }, CreateTopic { 0: client::CreateTopicRequest }, ListTopics {
        0: protocol::ListTopicsRequest }, Stats { 0: protocol::StatsRequest }, Stages { 0: protocol::StatsRequest }, DescribeTopic { 0:
        protocol::DescribeTopicRequest }, AlterTopic { 0: client::AlterTopicRequest }, AddPartitions { 0: protocol::AddPartitionsRequest
        }, DeleteTopic { 0: protocol::DeleteTopicRequest }, ListOffsets { topic: String, partition: client::PartitionIndex, timestamp:
        client::TimestampMs } }
    closed protocol::Api { Hello, Metadata, CreateTopic, ListTopics, DescribeTopic, AlterTopic, AddPartitions, DeleteTopic,
        InitProducer, Produce, Fetch, ListOffsets, Stats, Stages, JoinGroup, SyncGroup, GroupHeartbeat, LeaveGroup, CommitOffsets,
        CommittedOffsets, DeleteOffsets, ListGroups, DescribeGroup, DeleteGroup, DescribeCluster, DescribeReplicas,
        CreateTopicWithReplicas, Leaders, ProduceToLeader, Drivers, AlterUser, ListUsers, Login, AlterAcls, ListAcls, Vouch,
        CheckPassword, TopicSizes, AlterQuota, ListQuotas, Layout, Reassign, Decommission, Recover, InitTransactions,
        ProduceInTransaction, CommitInTransaction, EndTransaction, AbortTransaction, ListTransactions, HotPartitions, DescribeStorage,
        AlterStorage, ListDeletedTopics, UndeleteTopic, PurgeTopic, Drain, QueueFetch, QueueGroup, DescribeSettings, AlterSettings,
        ClusterStatus, AuthorizedOperations }
    closed protocol::Blame { Caller, Retry, Broker }
    closed testing::ServeError { Locked { path: PathBuf, holder: String }, Foreign { path: PathBuf, stranger: String }, Lock { 0:
        directory::DirectoryError }, DataDirectory { path: PathBuf, error: _ }, Boot { 0: boot::BootError }, Bind { address: SocketAddr,
        error: _ }, Ring { 0: _ }, Runtime { 0: _ }, Storage { 0: String }, ShardPanicked { 0: usize }, Interrupted, StopTookTooLong }
    open testing::TestBrokerError { Directory { parent: PathBuf, error: _ }, Ports { 0: _ }, Broker { 0: testing::ServeError }, Topic {
        name: String, error: client::ClientError } }
}

structs! {
    closed client::AlterTopicRequest { name: String, set: Vec<client::ConfigEntry>, unset: Vec<String> }
    open client::BackupReport { at: client::TimestampMs, partitions: u64, offsets: u64, bytes: u64, pause_us: u64, warnings:
        Vec<String>, problems: Vec<String> }
    closed client::ClientConfig { client_name: String, connect_timeout: Duration, request_timeout: Duration, idle_timeout: Duration }
    open client::ClientMetrics { records_delivered: u64, records_failed: u64, produce_requests: u64, batches_sent: u64, batches_retried:
        u64, batch_bytes_sent: u64, records_consumed: u64, batch_bytes_fetched: u64, connections_established: u64, connections_failed:
        u64, connections: u64, buffered_bytes: u64, buffer_available_bytes: u64, records_lag_max: u64, connections_closed: u64,
        connections_refused: u64, produces_answered: u64, produce_time: Duration, fetches_answered: u64, fetch_time: Duration,
        commits_answered: u64, commit_time: Duration, circuit: client::CircuitState, circuit_opened: u64, records_rejected: u64,
        delivery_latency: client::Latencies, records_lag: u64 }
    closed client::ClusterDescription { cluster_id: [u8; 16], node: client::NodeId, controller: client::NodeId, nodes:
        Vec<client::NodeDescription>, problems: Vec<String> }
    closed client::ConfigEntry { key: String, value: String }
    closed client::ConsumerConfig { prefetch_bytes_max: u32, fetch_wait: Duration, fetch_bytes_min: u32, decompressed_bytes_max: usize }
    closed client::CreateTopicRequest { name: String, partitions: u32, replication_factor: u16, configs: Vec<client::ConfigEntry>,
        validate_only: bool }
    closed client::Delivered { partition: client::PartitionIndex, offset: Option<client::Offset>, timestamp: client::TimestampMs,
        duplicate: bool }
    closed client::DescribeGroupResponse { error: u16, state: String, since: client::TimestampMs, generation: i32, protocol_type:
        Option<String>, protocol: Option<String>, leader: Option<String>, members: Vec<client::GroupMemberDescription>, newcomers: u32,
        rebalances: Vec<client::GroupRebalance> }
    closed client::Endpoint { host: String, port: u16 }
    closed client::GroupListing { group: String, state: String, protocol_type: Option<String>, members: u32 }
    closed client::GroupMemberDescription { member: String, instance: Option<String>, client: String, host: String, session_timeout_ms:
        u32, rebalance_timeout_ms: u32, step: String, silent_ms: u64, metadata: Vec<u8>, assignment: Vec<u8> }
    closed client::GroupOffset { topic: String, partition: client::PartitionIndex, offset: client::Offset, leader_epoch:
        client::LeaderEpoch, metadata: String, committed_at: client::TimestampMs }
    closed client::GroupPartition { topic: String, partition: client::PartitionIndex }
    closed client::GroupRebalance { at: client::TimestampMs, ended: Option<client::TimestampMs>, member: String, cause: String, reason:
        Option<String> }
    closed client::Incarnation { producer: client::ProducerId, epoch: client::ProducerEpoch }
    closed client::LeaderEpoch { 0: i32 }
    open client::LeaveError { group: String, uncommitted: Vec<client::Uncommitted>, cause: Option<Box<client::ClientError>> }
    closed client::ListedOffset { error: u16, offset: client::Offset, timestamp: client::TimestampMs, leader_epoch: client::LeaderEpoch
        }
    open client::Metric { name: &str, help: &str, value: client::MetricValue }
    closed client::NodeDescription { node: client::NodeId, address: String, broker_version: String, shards: u16, reachable: bool,
        kafka_address: String }
    closed client::NodeDriver { node: client::NodeId, driver: String, reason: String }
    closed client::NodeId { 0: u32 }
    open client::NodeTier { node: client::NodeId, url: String, problems: Vec<String>, backlog_bytes: u64, backed_up_at:
        Option<client::TimestampMs> }
    closed client::Offset { 0: i64 }
    open client::PartitionEnds { start: client::Offset, end: client::Offset, stored_end: client::Offset }
    closed client::PartitionId { topic: client::TopicId, index: client::PartitionIndex }
    closed client::PartitionIndex { 0: u32 }
    open client::PartitionLag { topic: Arc<str>, partition: client::PartitionIndex, offset: client::Offset, ends:
        Option<client::PartitionEnds> }
    closed client::PartitionMetadata { index: client::PartitionIndex, leader: client::NodeId, shard: client::ShardId, leader_epoch:
        client::LeaderEpoch, damaged: bool }
    closed client::PartitionReplicas { index: client::PartitionIndex, leader: client::NodeId, leader_epoch: client::LeaderEpoch,
        replicas: Vec<client::ReplicaStatus> }
    open client::PartitionTier { index: client::PartitionIndex, start: client::Offset, local_start: client::Offset, uploaded_end:
        client::Offset, end: client::Offset }
    closed client::Position { offset: client::Offset, high_watermark: Option<client::Offset> }
    closed client::ProduceRecord { partition: Option<client::PartitionIndex>, timestamp: Option<client::TimestampMs>, key:
        Option<&[u8]>, value: Option<&[u8]>, headers: &[(&[u8], Option<&[u8]>)] }
    closed client::ProducerConfig { acks: client::Acks, codec: client::Codec, linger: Duration, batch_bytes: usize, record_bytes_max:
        usize, buffer_bytes_max: usize, idempotent: bool, delivery_timeout: Duration }
    closed client::ProducerEpoch { 0: i16 }
    closed client::ProducerId { 0: i64 }
    closed client::ProducerIdentity { id: client::ProducerId, epoch: client::ProducerEpoch }
    open client::Provenance { topic: String, partition: client::PartitionIndex, offset: client::Offset, timestamp: client::TimestampMs,
        group: String, reason: String, delivery_count: Option<u16> }
    closed client::QueueDescription { epoch: i32, members: Vec<client::QueueMember>, partitions: Vec<client::QueuePartition> }
    closed client::QueueHeartbeat { member: String, epoch: i32, topics: Option<Vec<String>>, client_id: String, client_host: String,
        rack: Option<String>, reads_all: bool }
    closed client::QueueMember { heartbeat: client::QueueHeartbeat, assignment: Vec<client::PartitionId> }
    closed client::QueuePartition { partition: client::PartitionId, topic: String, start: client::Offset, lag: Option<u64>, locked: u32,
        delayed: u32, pending_dead_letters: u32, expired: u64, problem: Option<String> }
    open client::QueueRecord { record: client::Record, partition: client::PartitionId, delivery_count: u16 }
    open client::ReceivedJobs { lock: Duration, jobs: Vec<client::QueueRecord> }
    closed client::Record { topic: Arc<str>, partition: client::PartitionIndex, offset: client::Offset, timestamp: client::TimestampMs,
        key: Option<client::Bytes>, value: Option<client::Bytes>, headers: Vec<(client::Bytes, Option<client::Bytes>)> }
    closed client::ReplicaStatus { node: client::NodeId, in_sync: bool, lag: i64 }
    closed client::ShardId { 0: u16 }
    closed client::TimestampMs { 0: i64 }
    open client::Topic { name: Arc<str>, id: client::TopicId }
    closed client::TopicDescription { name: String, id: client::TopicId, replication_factor: u16, partitions:
        Vec<client::PartitionMetadata>, configs: Vec<client::ConfigEntry> }
    closed client::TopicId { 0: [u8; 16] }
    closed client::TopicMetadata { error: u16, name: String, id: client::TopicId, partitions: Vec<client::PartitionMetadata> }
    closed client::TopicReplicas { id: client::TopicId, partitions: Vec<client::PartitionReplicas> }
    closed client::TopicSummary { name: String, id: client::TopicId, partitions: u32, replication_factor: u16 }
    closed client::TransactionDescription { id: String, state: String, holder: client::Incarnation, timeout_ms: u32, started:
        client::TimestampMs, open_ms: Option<u64>, topics: Vec<client::TransactionTopic> }
    closed client::TransactionTopic { name: String, id: client::TopicId, partitions: Vec<client::PartitionIndex> }
    open client::Uncommitted { topic: Arc<str>, partition: client::PartitionIndex, offsets: Range<client::Offset> }
    closed client::UnknownCodec {}
    closed client_core::Appended { batch: client_core::BatchSerial, place: u32, is_due: bool }
    closed client_core::BatchSerial { 0: u64 }
    closed client_core::ConnectionId { 0: u64 }
    closed client_core::ConsumerKey { 0: u64 }
    closed client_core::Delivery { batch: client_core::BatchSerial, topic: Arc<str>, partition: client::PartitionIndex, records:
        Vec<client_core::SentRecord>, outcome: Result<client_core::Stored, client::ClientError> }
    closed client_core::ProducerKey { 0: u64 }
    closed client_core::RecordTag { 0: u64 }
    closed client_core::RequestId { 0: u64 }
    closed client_core::SentRecord { tag: client_core::RecordTag, timestamp: client::TimestampMs }
    closed client_core::Stored { base_offset: Option<client::Offset>, duplicate: bool }
    closed protocol::AclEntry { principal: String, kind: u8, name: String, is_prefix: bool, operation: u8, is_allowed: bool, host:
        String }
    closed protocol::AclsResponse { acls: Vec<protocol::AclEntry>, trial: Option<bool>, force: u8 }
    closed protocol::AddPartitionsRequest { name: String, partitions: u32 }
    closed protocol::AlterAclsRequest { add: Vec<protocol::AclEntry>, remove: Vec<protocol::AclEntry>, trial: Option<bool> }
    closed protocol::AlterUserRequest { name: String, is_new: bool, must_exist: bool, is_super: Option<bool>, logins:
        Vec<protocol::LoginChange> }
    closed protocol::AuthorizedOperationsRequest { topic: Option<String>, group: Option<String> }
    closed protocol::AuthorizedOperationsResponse { is_restricted: bool, cluster: Vec<String>, topic: Vec<String>, group: Vec<String>,
        transactional_id: Vec<String> }
    closed protocol::BusyPartition { topic: String, index: client::PartitionIndex, partitions: u32, records_per_second: u64,
        batches_per_second: u64, bytes_per_second: u64, share: u16, heat: Option<protocol::Heat>, keys:
        Option<Vec<protocol::FrequentKey>> }
    closed protocol::CheckPasswordRequest { address: [u8; 16], user: String, password: protocol::Hidden, stamp: Option<protocol::Hidden>
        }
    closed protocol::CheckPasswordResponse { stamp: protocol::Hidden }
    closed protocol::Counter { name: String, value: u64 }
    closed protocol::DecommissionRequest { node: client::NodeId, stays: bool, throttle: Option<u64> }
    closed protocol::DeleteTopicRequest { name: String }
    closed protocol::DeleteTopicResponse { id: client::TopicId }
    closed protocol::DeletedTopic { topic: client::TopicSummary, deleted_at: client::TimestampMs }
    closed protocol::DescribeTopicRequest { name: String }
    closed protocol::FrequentKey { head: Option<Vec<u8>>, length: u32, share: u16 }
    closed protocol::Heat { limit: String, for_ms: u64, is_pushed_back: bool }
    closed protocol::Hidden { 0: Vec<u8> }
    closed protocol::HotRequest { this_node_only: bool }
    closed protocol::HotResponse { shards: Vec<protocol::ShardHeat>, unheard: Vec<client::NodeId> }
    closed protocol::KeptPassword { salt: Vec<u8>, iterations: u32, stored_key: Vec<u8>, server_key: Vec<u8> }
    closed protocol::LatencyBucket { upto_ns: u64, count: u64 }
    closed protocol::LayoutResponse { nodes: Vec<protocol::NodeLayout>, former_nodes: Vec<client::NodeId>, moves:
        Vec<protocol::MoveProgress>, moves_planned: u64, throttle: Option<u64>, gain: Option<i64>, under_way: Vec<String>, recoveries:
        Vec<protocol::Recovery>, topics: Vec<protocol::TopicLayout> }
    closed protocol::ListTopicsRequest { internal: bool }
    closed protocol::ListTopicsResponse { topics: Vec<client::TopicSummary> }
    closed protocol::LoginChange { mechanism: u8, kept: Option<protocol::KeptPassword> }
    closed protocol::LoginDescription { mechanism: u8, iterations: u32 }
    closed protocol::MemoryUse { owner: String, bytes: u64, bytes_max: Option<u64> }
    closed protocol::MetadataRequest { topics: Option<Vec<String>> }
    closed protocol::MetadataResponse { topics: Vec<client::TopicMetadata> }
    closed protocol::MoveProgress { topic: String, index: client::PartitionIndex, from: Vec<client::NodeId>, to: Vec<client::NodeId>,
        bytes_left: Option<u64>, waits_for: Vec<client::NodeId> }
    closed protocol::NodeEndpoints { node: client::NodeId, host: String, ports: Vec<u16> }
    closed protocol::NodeLayout { node: client::NodeId, rack: Option<String>, votes: bool, is_leaving: bool, joined:
        Option<client::TimestampMs> }
    closed protocol::Orphan { topic: String, index: client::PartitionIndex, nodes: Vec<client::NodeId>, end: Option<client::Offset> }
    closed protocol::PartitionMove { topic: String, index: client::PartitionIndex, nodes: Option<Vec<client::NodeId>> }
    closed protocol::QuotaEntry { entity: Vec<protocol::QuotaSubject>, limits: Vec<protocol::QuotaLimit> }
    closed protocol::QuotaLimit { key: String, rate_bits: Option<u64> }
    closed protocol::QuotaSubject { kind: String, name: Option<String> }
    closed protocol::QuotasResponse { quotas: Vec<protocol::QuotaEntry> }
    closed protocol::ReassignRequest { moves: Vec<protocol::PartitionMove>, throttle: Option<u64> }
    closed protocol::RecoverRequest { cluster_id: Option<[u8; 16]> }
    closed protocol::RecoverResponse { cluster_id: [u8; 16], node: client::NodeId, has_controller: bool, away: Vec<client::NodeId>,
        emptied: Vec<client::NodeId>, is_empty: bool, others: Vec<client::NodeId>, endpoints: Vec<protocol::NodeEndpoints>, partitions:
        Vec<protocol::Orphan> }
    closed protocol::Recovery { node: client::NodeId, at: client::TimestampMs }
    closed protocol::SettingOverride { node: Option<client::NodeId>, key: String, value: Option<String> }
    closed protocol::SettingsResponse { node: client::NodeId, startup: Vec<client::ConfigEntry>, overrides:
        Vec<protocol::SettingOverride> }
    closed protocol::ShardHeat { node: client::NodeId, shard: client::ShardId, partitions: Vec<protocol::BusyPartition> }
    closed protocol::ShardStages { shard: client::ShardId, stages: Vec<protocol::StageLatency> }
    closed protocol::ShardStats { shard: client::ShardId, memory: Vec<protocol::MemoryUse>, counters: Vec<protocol::Counter> }
    closed protocol::StageLatency { stage: String, longest_ns: u64, buckets: Vec<protocol::LatencyBucket> }
    closed protocol::StagesResponse { shards: Vec<protocol::ShardStages> }
    closed protocol::StatsRequest { shards: Option<Vec<client::ShardId>> }
    closed protocol::StatsResponse { cluster_id: [u8; 16], node: client::NodeId, broker_version: String, shards:
        Vec<protocol::ShardStats> }
    closed protocol::TopicLayout { name: String, partitions: Vec<Vec<client::NodeId>> }
    closed protocol::TopicSize { id: client::TopicId, bytes: u64 }
    closed protocol::UserDescription { name: String, is_super: bool, logins: Vec<protocol::LoginDescription> }
    closed protocol::VouchRequest { secret: protocol::Hidden, caller: Option<protocol::VouchedCaller> }
    closed protocol::VouchedCaller { address: [u8; 16], user: Option<String>, has_certificate: bool }
}

traits! {
    [Clone + Copy + Debug + Default + Display + Eq + FromStr + Hash + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin
        + UnwindSafe] for client::Codec;
    [Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin +
        UnwindSafe] for client::LeaderEpoch, client::NodeId, client::Offset, client::PartitionId, client::PartitionIndex,
        client::ProducerEpoch, client::ProducerId, client::ShardId, client::TimestampMs, client::TopicId;
    [Clone + Copy + Debug + Default + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        client::Incarnation;
    [Clone + Copy + Debug + Default + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::Acks,
        client::CircuitBreaker, client::CircuitState, client::ClientMetrics, client::Latencies;
    [Clone + Copy + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::ProduceRecord<'_>;
    [Clone + Copy + Debug + Display + Eq + Error + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::BatchError,
        client::FrameError, client::QueueError, client::TransactionErrorCode, client::UnknownCodec;
    [Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        client::ErrorCode, client::GroupErrorCode, protocol::Api;
    [Clone + Copy + Debug + Eq + Hash + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::Progress;
    [Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        client_core::BatchSerial, client_core::ConnectionId, client_core::ConsumerKey, client_core::ProducerKey, client_core::RecordTag,
        client_core::RequestId;
    [Clone + Copy + Debug + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::AcknowledgeType,
        client::Delivered, client::Fault, client::PartitionEnds, client::Position, client::ProducerIdentity, client::RebalanceKind,
        client::Start, client_core::Appended, client_core::SentRecord, client_core::Stored, protocol::Blame;
    [Clone + Copy + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::WorkerPool;
    [Clone + Debug + Default + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::AlterTopicRequest,
        client::BackupReport, client::ClientConfig, client::ClusterDescription, client::ConfigEntry, client::ConsumerConfig,
        client::CreateTopicRequest, client::DescribeGroupResponse, client::GroupListing, client::GroupMemberDescription,
        client::GroupOffset, client::GroupPartition, client::GroupRebalance, client::ListedOffset, client::NodeDescription,
        client::NodeDriver, client::NodeTier, client::PartitionMetadata, client::PartitionReplicas, client::PartitionTier,
        client::ProducerConfig, client::QueueDescription, client::QueueHeartbeat, client::ReplicaStatus, client::TopicDescription,
        client::TopicMetadata, client::TopicReplicas, client::TopicSummary, client::TransactionDescription, client::TransactionTopic,
        protocol::AclEntry, protocol::AclsResponse, protocol::AddPartitionsRequest, protocol::AlterAclsRequest,
        protocol::AlterUserRequest, protocol::AuthorizedOperationsRequest, protocol::AuthorizedOperationsResponse,
        protocol::BusyPartition, protocol::CheckPasswordRequest, protocol::CheckPasswordResponse, protocol::Counter,
        protocol::DecommissionRequest, protocol::DeleteTopicRequest, protocol::DeleteTopicResponse, protocol::DeletedTopic,
        protocol::DescribeTopicRequest, protocol::FrequentKey, protocol::Heat, protocol::Hidden, protocol::HotRequest,
        protocol::HotResponse, protocol::KeptPassword, protocol::LatencyBucket, protocol::LayoutResponse, protocol::ListTopicsRequest,
        protocol::ListTopicsResponse, protocol::LoginChange, protocol::LoginDescription, protocol::MemoryUse, protocol::MetadataRequest,
        protocol::MetadataResponse, protocol::MoveProgress, protocol::NodeEndpoints, protocol::NodeLayout, protocol::Orphan,
        protocol::PartitionMove, protocol::QuotaEntry, protocol::QuotaLimit, protocol::QuotaSubject, protocol::QuotasResponse,
        protocol::ReassignRequest, protocol::RecoverRequest, protocol::RecoverResponse, protocol::Recovery, protocol::SettingOverride,
        protocol::SettingsResponse, protocol::ShardHeat, protocol::ShardStages, protocol::ShardStats, protocol::StageLatency,
        protocol::StagesResponse, protocol::StatsRequest, protocol::StatsResponse, protocol::TopicLayout, protocol::TopicSize,
        protocol::UserDescription, protocol::VouchRequest, protocol::VouchedCaller;
    [Clone + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::GroupConfig, client::QueueConfig,
        testing::TestBrokerBuilder;
    [Clone + Debug + Default + Send + Sync + Unpin] for client::Security;
    [Clone + Debug + Display + Eq + Error + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::ClientError,
        client::LeaveError, client::TlsProblem;
    [Clone + Debug + Display + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        client::Endpoint;
    [Clone + Debug + Display + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::Uncommitted;
    [Clone + Debug + Display + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::Metric;
    [Clone + Debug + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::AppendError, client::Fetched,
        client::PartitionLag, client::Provenance, client::QueueMember, client::QueuePartition, client::QueueRecord,
        client::ReceivedJobs, client::Record, client::Topic, client_core::Answer, client_core::Delivery, client_core::Effect,
        client_core::Event, client_core::Request;
    [Clone + Debug + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::MetricValue;
    [Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::Login;
    [Clone + Debug + Send + Sync + Unpin] for blocking::Client, blocking::Committer, blocking::Consumer, blocking::DeadLetters,
        blocking::Producer, client::Client, client::Committer, client::Consumer, client::DeadLetters, client::Producer, client::Tls;
    [Debug + Default + Send + Sync + Unpin] for client::Chunk;
    [Debug + Display + Error + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::PoolError<core::fmt::Error>;
    [Debug + Display + Error + Send + Sync + Unpin] for testing::ServeError, testing::TestBrokerError;
    [Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for client::PendingDelivery, client::Rebalance;
    [Debug + Send + Sync + Unpin] for blocking::GroupConsumer, blocking::PendingDelivery, blocking::QueueJob, blocking::QueueWorker,
        blocking::Transaction<'_>, blocking::TransactionalProducer, client::GroupConsumer, client::Job, client::QueueJob,
        client::QueueWorker, client::Transaction<'_>, client::TransactionalProducer, testing::TestBroker;
    [Debug + Send + Unpin] for blocking::Records, client::Jobs<'_>, client::Records, client_core::ClientCore;
}
