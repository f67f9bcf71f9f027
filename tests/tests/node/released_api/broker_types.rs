//! The released types of `ringmain`.

use super::*;

enums! {
    closed boot::BootError { Directory { 0: directory::DirectoryError }, Identity { 0: String }, Replay { generation: _, log: _,
        first_file: u32, error: _ }, Log { 0: String }, NewerLog { path: String, newest: _ }, Checkpoint { 0: _ }, Stranger { path:
        String, expected: &str }, MetadataDamaged, Metadata { 0: catalog::UnreadableChange }, MetadataBatch { 0: client::BatchError },
        MetadataSegment { 0: String } }
    closed catalog::Change { CreateTopic { id: client::TopicId, name: String, partitions: u32, replication_factor: u16, configs:
        Vec<client::ConfigEntry> }, AlterTopic { id: client::TopicId, configs: Vec<client::ConfigEntry> }, AlterGroups { configs:
        Vec<client::ConfigEntry>, level: level::Level }, SetUser { name: String, user: users::User, secret: users::Secret }, AlterAcls {
        0: permissions::AlterAcls }, AlterQuota { 0: quotas::AlterQuota }, Layout { 0: layout::LayoutChange }, AddPartitions { id:
        client::TopicId, partitions: u32 }, DeleteTopic { id: client::TopicId }, ProducerIds { next: client::ProducerId }, Members {
        cluster: [u8; 16], founder: client::NodeId, members: Vec<_> } }
    closed catalog::UnreadableChange { Form { 0: u8 }, Kind { kind: u8, version: u8 }, Malformed }
    closed config::Cleanup { Delete, Compact, Both }
    closed connection::Answer { Made { 0: connection::Segment }, Gathered { 0: Vec<connection::Segment> } }
    closed connection::Phase { Greeting, LoggingIn, Serving, Closing }
    closed connection::Protocol { Native, Kafka }
    closed controller::Command { Create { 0: controller::CreateTopic }, Alter { 0: controller::AlterTopic }, AddPartitions { 0:
        controller::AddPartitions }, Delete { 0: controller::DeleteTopic }, ProducerIds { count: u32 }, AlterUser { 0: users::AlterUser
        }, AlterAcls { 0: permissions::AlterAcls }, AlterQuota { 0: quotas::AlterQuota }, Layout { 0: layout::LayoutChange } }
    closed controller::Decided { Topic { 0: client::TopicId }, Deleted { 0: client::TopicId }, ProducerIds { 0: Range<i64> }, Valid }
    closed controller::Step { Log { 0: catalog::Change }, Answer { 0: controller::Origin, 1: controller::Decision } }
    closed disk::LockError { Held { holder: String }, Foreign { stranger: String }, Failed { 0: directory::DirectoryError } }
    closed groups::Answer { Join { 0: Result<groups::Joined, groups::GroupError> }, Sync { 0: Result<groups::Synced, groups::GroupError>
        }, Heartbeat { 0: Result<(), groups::GroupError> }, Leave { 0: Result<Vec<Result<(), groups::GroupError>>, groups::GroupError>
        }, Commit { 0: Result<Vec<Result<(), groups::GroupError>>, groups::GroupError> }, FetchOffsets { 0:
        Result<Vec<groups::TopicOffsets>, groups::GroupError> }, DeleteOffsets { 0: Result<Vec<Result<(), groups::GroupError>>,
        groups::GroupError> }, ConsumerHeartbeat { 0: Result<groups::ConsumerHeard, groups::GroupError> }, Describe { 0:
        Result<groups::GroupDescription, groups::GroupError> }, DescribeConsumers { 0: Result<groups::ConsumerGroupDescription,
        groups::GroupError> }, List { 0: Result<Vec<groups::GroupSummary>, groups::GroupError> }, Delete { 0: Result<(),
        groups::GroupError> }, EndTransaction { 0: Result<(), groups::GroupError> } }
    closed groups::Cause { Joined, Changed, Asked, Left, Silent, NeverSynced, NotStored, NeverRevoked, NewPartitions, TookOver }
    closed groups::GroupError { Loading, Unavailable, NotCoordinator, InvalidName, UnknownGroup, NotEmpty, UnknownMember,
        FencedInstance, StaleGeneration, Rebalancing, MemberIdRequired { 0: groups::Name }, Full, InconsistentProtocol,
        InvalidSessionTimeout, MetadataTooLarge, TooLarge, Subscribed, UnknownPartition, OtherProtocol, InvalidRequest { 0: &str },
        FencedMemberEpoch, UnreleasedInstance, UnknownAssignor, StaleMemberEpoch, InvalidPattern, NotPermitted, HiddenTopic,
        FencedProducer }
    closed groups::GroupPost { Ask { request: _, place: u32, partition: Option<client::PartitionIndex>, ask: groups::Request }, Answer {
        request: _, place: u32, answer: groups::Answer } }
    closed groups::GroupState { Empty, PreparingRebalance, CompletingRebalance, Stable, Assigning, Reconciling }
    closed groups::GroupType { Classic, Consumer }
    closed groups::MemberStep { ToJoin, Joined, ToSync, Synced, Assigned, ToRelease, AwaitsRelease }
    closed groups::Request { Join { 0: groups::JoinGroup }, Sync { 0: groups::SyncGroup }, Heartbeat { 0: groups::Caller }, Leave { 0:
        groups::LeaveGroup }, Commit { 0: groups::CommitOffsets }, CommitInTransaction { 0: groups::Enrolment, 1: groups::CommitOffsets
        }, EndTransaction { 0: _ }, FetchOffsets { 0: groups::FetchOffsets }, DeleteOffsets { 0: groups::DeleteOffsets },
        ConsumerHeartbeat { 0: groups::ConsumerHeartbeat }, Describe { 0: String }, DescribeConsumers { 0: String }, List { 0:
        groups::ListGroups }, Delete { 0: String } }
    closed groups::TopicChange { Created { topic: String }, Deleted { topic: String, id: Option<client::TopicId>, at:
        Option<client::TimestampMs> }, Grown { topic: String, id: client::TopicId, partitions: Range<u32> } }
    closed layout::LayoutChange { Admit { node: Option<client::NodeId>, disk: u64, site: layout::Site, at: client::TimestampMs },
        Describe { 0: Vec<(client::NodeId, layout::Site)> }, Leave { node: client::NodeId, is_leaving: bool, throttle: Option<u64> },
        Forget { 0: client::NodeId }, Move { moves: Vec<layout::Move>, throttle: Option<u64>, is_planned: bool }, Advance { permitted:
        Vec<layout::Step>, done: Vec<layout::Step> }, Rates { node: Option<client::NodeId>, rates: Vec<(layout::Rate, Option<u64>)> },
        Recovered { node: client::NodeId, at: client::TimestampMs } }
    closed layout::Rate { Sent, Received, BetweenDirectories }
    closed login::Demand { Off, Optional, Required }
    closed mail::Mail { Produce { request: _, acks: _, batches: Vec<_>, sent: _ }, Produced { request: _, parts: Vec<(u32, _)>, paces:
        Vec<_>, sent: _ }, Fetches { letter: _ }, ListOffsets { request: _, parts: Vec<(u32, _)> }, ListedOffsets { request: _, parts:
        Vec<(u32, Result<_, _>)> }, Tasks { request: _, tasks: Vec<(u32, client::PartitionId, _)> }, TasksDone { request: _, parts:
        Vec<(u32, Result<_, _>)> }, AskStats { request: _, question: mail::Question }, Stats { request: _, report: mail::ShardReport },
        Command { request: _, command: controller::Command }, Metadata { letter: _ }, Applied, Groups { letter: _ }, Transactions {
        letter: _ }, Quotas { letter: _ }, FormerLogsSettled, Drained }
    closed mail::Question { Stats, Stages, Replicas { 0: client::TopicId }, Cluster, Drivers, Sizes, Quorum, Layout { with_topics: bool
        }, Loss, Drain { node: client::NodeId, is_drained: Option<bool> }, Heat { this_node_only: bool }, Status { all_sizes: bool } }
    closed mail::ShardReport { Stats { 0: protocol::ShardStats }, Stages { 0: protocol::ShardStages }, Replicas { 0:
        Vec<client::PartitionReplicas> }, Cluster { 0: client::ClusterDescription }, Drivers { 0: _ }, Sizes { 0:
        Vec<(client::PartitionId, u64)> }, Quorum { 0: mail::MetadataLog }, Layout { 0: Box<protocol::LayoutResponse> }, Loss { 0:
        Box<protocol::RecoverResponse>, 1: bool }, Drain { 0: Box<_>, 1: bool }, Heat { 0: Option<protocol::ShardHeat> }, Status { 0:
        Option<Box<_>> } }
    closed peer::Kind { Hello, Welcome, Refusal, Alive, Copies, Standing, Produce, Produced, Decide, Decided, Find, Found, Read,
        Records, AskReplicas, Replicas, Clock, Listens, Leads, AskGroup, GroupAnswered, Held, ShardPorts, DiskFull, GivenUp, Reached,
        Remembered, RunsOn, ListensTls, DecideUser, DecideAcls, DecideQuota, Apply, Admitted, Site, DecideLayout, Moves, GiveWay,
        AcceptLoss, AskTransaction, TransactionAnswered, AskHeat, HeatTold, PaceTold, SyncReport, Identify, Identity, LeaseRequest,
        LeaseGrant, AuthMode, Tier, Drained, ShareRequest, ShareResponse, StatusRequest, StatusResponse }
    closed peer::LinkEvent { Up { peer: peer::Peer, generation: u32 }, Lost { peer: peer::Peer, loss: peer::Loss } }
    closed peer::Loss { Closed, Refused, Silent }
    closed peer::Proof { Plain, Certificate { 0: Option<client::NodeId> } }
    closed peer::Unsent { Down, Full }
    closed permissions::Force { Open, Trial, Enforced }
    closed permissions::Kind { Topic, Group, Cluster, TransactionalId, DelegationToken, User }
    closed permissions::NamedBy { Either, Whole, Beginning, Matching }
    closed permissions::Operation { All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs,
        IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit }
    closed quotas::Key { Produce, Consume, Mutations, Connections }
    closed quotas::Name { Is { 0: String }, Default }
    closed quotas::Subject { User, Client, Address }
    closed scram::Refusal { Malformed, NotOffered, Changed, WrongProof, Nameless, OtherUser, NotTried, NotNow }
    closed serve::Driver { Uring, Epoll }
    closed transactions::TransactionPost { Ask { 0: u64, 1: transactions::Errand }, Answer { 0: u64, 1: _ } }
    closed verify::FindingKind { CopyDamaged, HeadUnusable, Refused, Unreadable, LogDamaged, TornTail, TopicsUnknown, PartitionReadOnly,
        SegmentMissing, SegmentDamaged, IndexUnusable, RecordsMissing, Unnamed }
}

structs! {
    closed boot::BootOptions { node: client::NodeId, shards: u16, tail_bytes_max: usize, now: client::TimestampMs, entropy:
        boot::Entropy }
    open boot::BootReport { is_new: bool, groups: u64, batches: u64, log_bytes: u64, cuts: Vec<(boot::LogName, _)>, rot:
        Vec<(boot::LogName, _)>, mended: Vec<(boot::LogName, _)>, settled: bool, segments_missing: Vec<String> }
    closed boot::Booted { superblock: _, catalog: catalog::Catalog, partitions: Vec<Vec<_>>, damaged: BTreeSet<client::PartitionId>,
        report: boot::BootReport, former_logs: host::FormerLogs, former_ends: Vec<_> }
    closed boot::Entropy { cluster_id: [u8; 16], disk_id: [u8; 16], salt: _ }
    closed boot::LogName { generation: u32, log: u16 }
    closed catalog::PartitionChanges { created: Vec<client::PartitionId>, removed: Vec<client::PartitionId>, moved:
        Vec<client::PartitionId> }
    open catalog::Topic { name: String, id: client::TopicId, partitions: u32, replication_factor: u16, configs: BTreeMap<String, String>
        }
    open config::SettingsInForce { records: config::TopicSettings, min_insync_replicas: u32, cleanup: config::Cleanup, compaction: _,
        keeps_everything: bool, tier: _, is_read_only: bool, is_encrypted: bool, accepts_dead_letters: bool }
    closed config::TopicSettings { max_message_bytes: u32, retention_ms: Option<u64>, retention_bytes: Option<u64>, segment_bytes: u64,
        segment_ms: u64, timestamp_type: _, timestamp_after_max_ms: u64, timestamp_before_max_ms: u64, flush_messages: u64, flush_ms:
        u64 }
    closed connection::AnswerKey { connection: _, place: u64 }
    closed connection::Segment { bytes: client::Bytes, owner: Option<client::ShardId>, times: Option<_> }
    closed connection::Sending { owner: Option<client::ShardId>, times: Option<_> }
    closed controller::AddPartitions { name: String, partitions: u32 }
    closed controller::AlterTopic { name: String, set: Vec<client::ConfigEntry>, unset: Vec<String>, lists: Vec<_>, replaces_all: bool }
    closed controller::CreateTopic { name: String, partitions: u32, replication_factor: u16, configs: Vec<client::ConfigEntry>,
        validate_only: bool }
    closed controller::DeleteTopic { name: String, id: Option<client::TopicId> }
    closed controller::Origin { shard: client::ShardId, request: _ }
    closed controller::Refusal { reason: _, message: String }
    closed directory::DirectoryError { path: String, operation: &str, reason: String, errno: i32 }
    closed groups::Append { number: groups::AppendNumber, batch: client::Bytes, enrolled: Option<_> }
    closed groups::AppendNumber { 0: u64 }
    closed groups::Caller { group: String, member: String, instance: Option<String>, generation: i32 }
    closed groups::ClassicMember { session_timeout: Duration, protocols: Vec<groups::Protocol> }
    closed groups::CommitOffset { topic: String, partition: client::PartitionIndex, offset: client::Offset, leader_epoch:
        client::LeaderEpoch, metadata: String }
    closed groups::CommitOffsets { from: groups::Caller, retention: Option<Duration>, offsets: Vec<groups::CommitOffset> }
    closed groups::Committed { offset: client::Offset, leader_epoch: client::LeaderEpoch, metadata: String, at: client::TimestampMs,
        expires: Option<client::TimestampMs>, topic_id: Option<client::TopicId> }
    closed groups::ConsumerGroupDescription { state: groups::GroupState, epoch: i32, target_epoch: i32, assignor: &str, members:
        Vec<groups::ConsumerMemberDescription> }
    closed groups::ConsumerHeard { member: groups::Name, epoch: i32, heartbeat_every: Duration, assignment:
        Option<BTreeSet<client::PartitionId>> }
    closed groups::ConsumerHeartbeat { group: String, member: String, epoch: i32, instance: Option<String>, rack: Option<String>,
        client_id: String, client_host: String, user: Option<groups::Name>, rebalance_timeout: Option<Duration>, topics:
        Option<Vec<String>>, pattern: Option<String>, assignor: Option<String>, partitions: Option<BTreeSet<client::PartitionId>>,
        classic: Option<groups::ClassicMember> }
    closed groups::ConsumerMemberDescription { id: groups::Name, instance: Option<String>, rack: Option<String>, epoch: i32, client_id:
        String, client_host: String, topics: Vec<String>, pattern: Option<String>, kind: groups::GroupType, assigned:
        Vec<groups::TopicShare>, target: Vec<groups::TopicShare> }
    open groups::Coordinator { groups: BTreeMap<groups::Name, _> }
    closed groups::DeleteOffsets { group: String, partitions: Vec<(String, client::PartitionIndex)> }
    closed groups::Enrolment { holder: client::Incarnation, enrolled: _ }
    closed groups::FetchOffsets { group: String, topics: Option<Vec<(String, Vec<client::PartitionIndex>)>>, member: Option<(String,
        i32)>, wants_stable: bool }
    closed groups::GroupDescription { state: groups::GroupState, kind: groups::GroupType, since: client::TimestampMs, generation: i32,
        protocol_type: Option<String>, protocol: Option<String>, leader: Option<groups::Name>, members: Vec<groups::MemberDescription>,
        newcomers: usize, rebalances: Vec<groups::Rebalance> }
    closed groups::GroupSettings { initial_rebalance_delay: Duration, session_timeout_min: Duration, session_timeout_max: Duration,
        consumer_heartbeat_every: Duration, consumer_session_timeout: Duration, members_max: usize, offset_metadata_bytes_max: usize,
        offsets_retention: Duration, offsets_retention_check: Duration }
    closed groups::GroupSummary { group: groups::Name, state: groups::GroupState, kind: groups::GroupType, protocol_type:
        Option<String>, members: usize }
    closed groups::JoinGroup { group: String, member: String, instance: Option<String>, client_id: String, client_host: String,
        protocol_type: String, protocols: Vec<groups::Protocol>, session_timeout: Duration, rebalance_timeout: Duration,
        takes_member_id: bool, can_skip_assignment: bool, reason: Option<String> }
    closed groups::Joined { generation: i32, protocol_type: Option<String>, protocol: Option<String>, leader: groups::Name, member:
        groups::Name, skip_assignment: bool, members: Vec<groups::JoinedMember> }
    closed groups::JoinedMember { id: groups::Name, instance: Option<String>, metadata: client::Bytes }
    closed groups::LeaveGroup { group: String, members: Vec<groups::Leaving> }
    closed groups::Leaving { member: String, instance: Option<String> }
    closed groups::ListGroups { prefix: String, after: Option<groups::Name> }
    closed groups::MemberDescription { id: groups::Name, instance: Option<String>, client_id: String, client_host: String,
        session_timeout: Duration, rebalance_timeout: Duration, step: groups::MemberStep, silent_for: Duration, metadata: client::Bytes,
        assignment: client::Bytes }
    closed groups::OwnTimes { heartbeat_every: Option<Duration>, session_timeout: Option<Duration> }
    closed groups::Passed { unknown: u64, unreadable: u64 }
    closed groups::Protocol { name: String, metadata: client::Bytes }
    closed groups::Rebalance { at: client::TimestampMs, ended: Option<client::TimestampMs>, cause: groups::Cause, member: groups::Name,
        reason: Option<String> }
    closed groups::SyncGroup { from: groups::Caller, protocol_type: Option<String>, protocol: Option<String>, assignments: Vec<(String,
        client::Bytes)> }
    closed groups::Synced { protocol_type: Option<String>, protocol: Option<String>, assignment: client::Bytes }
    closed groups::Ticket { 0: u64 }
    closed groups::TopicOffsets { topic: String, partitions: Vec<(client::PartitionIndex, Option<groups::Committed>)>, unstable:
        BTreeSet<client::PartitionIndex> }
    closed groups::TopicShape { id: client::TopicId, partitions: u32 }
    closed groups::TopicShare { id: client::TopicId, topic: String, partitions: Vec<client::PartitionIndex> }
    closed host::FormerLogs { checkpoint_path: String, checkpoint_slots: VecDeque<(u64, client::Bytes)>, paths: VecDeque<String> }
    closed host::HostConfig { identity: host::Identity, store: _, lent_bytes_max: usize, catalog: catalog::Catalog, partitions: Vec<_>,
        damaged: BTreeSet<client::PartitionId>, former_logs: Option<host::FormerLogs> }
    closed host::Identity { cluster_id: [u8; 16], node: client::NodeId, shard: client::ShardId, shards: u16, endpoints: Vec<_>,
        frame_bytes_max: u32, seed: u64 }
    open kafka::KafkaSettings { port: u16, advertised_host: Option<String>, advertised_port: Option<u16>, data_dir: String,
        auto_create_topics: bool, partitions: u32, bound_host: Option<String>, published: Option<_>, disk: _, tls:
        Option<Box<kafka::KafkaSettings>> }
    closed layout::Move { partition: client::PartitionId, nodes: Option<Vec<client::NodeId>> }
    closed layout::Site { host: String, port: u16, rack: Option<String> }
    closed layout::Step { partition: client::PartitionId, serial: u64, epoch: client::LeaderEpoch }
    closed mail::MetadataLog { end: client::Offset, high_watermark: client::Offset, replicas: Vec<client::PartitionReplicas> }
    closed peer::Applicant { connection: _, application: _, reached_at: String }
    closed peer::Introduction { cluster: Option<[u8; 16]>, node: client::NodeId, disk: [u8; 16], generation: u32, shard:
        client::ShardId, ports: Vec<u16>, software: String }
    closed peer::Peer { node: client::NodeId, shard: client::ShardId }
    closed peer::PeerAddress { node: client::NodeId, host: String, port: u16 }
    open peer::PeerFrame { from: peer::Sender, kind: peer::Kind, body: &[u8], payload: &[u8] }
    closed peer::PeerStatus { node: client::NodeId, address: peer::PeerAddress, software: String, shards: u16, connected: u16, problem:
        Option<String> }
    closed peer::Sender { peer: peer::Peer, generation: u32 }
    closed permissions::Acl { principal: String, kind: permissions::Kind, name: String, is_prefix: bool, operation:
        permissions::Operation, is_allowed: bool, host: String }
    closed permissions::AclFilter { principal: Option<String>, kind: Option<permissions::Kind>, name: Option<String>, by:
        permissions::NamedBy, operation: Option<permissions::Operation>, is_allowed: Option<bool>, host: Option<String> }
    closed permissions::AlterAcls { add: Vec<permissions::Acl>, remove: Vec<permissions::Acl>, trial: Option<bool> }
    closed permissions::Caller { user: Option<&str>, address: Option<IpAddr> }
    closed permissions::Resource { kind: permissions::Kind, name: &str }
    closed plain::PlainLogin { user: &str, password: &str }
    closed quotas::AlterQuota { entity: quotas::Entity, limits: BTreeMap<quotas::Key, Option<quotas::Rate>> }
    closed serve::GroupLimits { in_flight: Option<usize>, bytes_max: Option<usize> }
    closed serve::ServeOptions { data_dir: PathBuf, node: client::NodeId, shards: u16, native: SocketAddr, native_shards: Option<u16>,
        spin: Duration, pin_cores: bool, memory_bytes: Option<usize>, log_bytes_max: u64, writes_once: bool, groups: serve::GroupLimits,
        upkeep: _, json: bool, warnings: Vec<String> }
    closed tls::NodeTls { server: Arc<_>, client: Arc<client::RustlsConfig> }
    open tls::TlsSettings { certificate: PathBuf, key: Option<PathBuf>, password: Option<PathBuf>, client_authorities: Option<PathBuf>,
        node_authorities: Option<PathBuf>, revocation_lists: Option<PathBuf>, is_required: bool }
    closed users::AlterUser { name: String, is_new: bool, must_exist: bool, is_super: Option<bool>, chance: Vec<u8>, logins: Vec<(_,
        Option<scram::Credentials>)> }
    closed users::Secret { 0: Vec<u8> }
    closed users::User { is_super: bool, logins: BTreeMap<_, scram::Credentials> }
    closed verify::Finding { kind: verify::FindingKind, path: String, position: Option<u64>, partition: Option<client::PartitionId>,
        topic: Option<String>, meaning: String }
    closed verify::Stopped {}
    closed verify::Summary { topics: u64, partitions: u64, segments: u64, segment_batches: u64, segment_records: u64, segment_bytes:
        u64, logs: u64, log_groups: u64, log_batches: u64, log_bytes: u64, torn_tails: u64, segments_missing: u64, unnamed: u64,
        damages: u64 }
}

traits! {
    [Clone + Copy + Debug + Default + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        level::Level, login::Demand;
    [Clone + Copy + Debug + Default + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for config::SettingsInForce,
        config::TopicSettings, groups::OwnTimes, groups::Passed, permissions::NamedBy, serve::GroupLimits, verify::Summary;
    [Clone + Copy + Debug + Display + Eq + Error + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        catalog::UnreadableChange;
    [Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        peer::Peer, permissions::Kind, permissions::Operation, quotas::Rate;
    [Clone + Copy + Debug + Display + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        groups::GroupState, groups::GroupType;
    [Clone + Copy + Debug + Display + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for groups::Cause,
        permissions::Resource<'_>, serve::Driver;
    [Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        groups::AppendNumber, groups::Ticket, peer::Kind, quotas::Key;
    [Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for boot::LogName,
        layout::Rate, peer::Loss, peer::Sender, quotas::Subject;
    [Clone + Copy + Debug + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for config::Cleanup,
        connection::AnswerKey, connection::Phase, connection::Protocol, controller::Origin, groups::Enrolment, groups::MemberStep,
        groups::TopicShape, layout::Step, mail::Question, peer::LinkEvent, peer::PeerFrame<'_>, peer::Proof, peer::Unsent,
        permissions::Force, scram::Refusal, verify::FindingKind, verify::Stopped;
    [Clone + Copy + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for boot::BootOptions, boot::Entropy, connection::Sending,
        groups::Allowance, permissions::Caller<'_>;
    [Clone + Debug + Default + Display + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        quotas::Entity;
    [Clone + Debug + Default + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for boot::BootReport,
        catalog::Catalog, catalog::PartitionChanges, controller::AddPartitions, controller::AlterTopic, controller::CreateTopic,
        controller::DeleteTopic, groups::Caller, groups::ClassicMember, groups::CommitOffset, groups::CommitOffsets,
        groups::ConsumerHeartbeat, groups::DeleteOffsets, groups::FetchOffsets, groups::GroupSettings, groups::JoinGroup,
        groups::LeaveGroup, groups::Leaving, groups::ListGroups, groups::SyncGroup, layout::Layout, layout::Site, peer::Introduction,
        permissions::AclFilter, permissions::AlterAcls, permissions::Permissions, quotas::Quotas, users::AlterUser, users::Secret,
        users::User, users::Users;
    [Clone + Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for certificates::UserRules, kafka::KafkaSettings,
        mail::MetadataLog;
    [Clone + Debug + Display + Eq + Error + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for directory::DirectoryError,
        groups::GroupError, tls::TlsError;
    [Clone + Debug + Display + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for
        permissions::Acl;
    [Clone + Debug + Display + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for peer::PeerAddress;
    [Clone + Debug + Eq + Ord + PartialEq + PartialOrd + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for quotas::Name;
    [Clone + Debug + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for catalog::Change, catalog::Topic,
        controller::Decided, controller::Refusal, groups::Answer, groups::Append, groups::Committed, groups::ConsumerGroupDescription,
        groups::ConsumerHeard, groups::ConsumerMemberDescription, groups::GroupDescription, groups::GroupSummary, groups::Joined,
        groups::JoinedMember, groups::MemberDescription, groups::Protocol, groups::Rebalance, groups::Request, groups::Synced,
        groups::TopicChange, groups::TopicOffsets, groups::TopicShare, layout::LayoutChange, layout::Move, peer::PeerStatus,
        quotas::AlterQuota, scram::Credentials, tls::TlsSettings, verify::Finding;
    [Clone + Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for connection::Answer, connection::Segment, controller::Command,
        host::FormerLogs, host::Identity, serve::ServeOptions, transactions::Sender;
    [Clone + Debug + Send + Sync + Unpin] for serve::Setup, serve::TraceSettings, tls::NodeTls;
    [Debug + Default + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for groups::Loading;
    [Debug + Display + Error + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for boot::BootError;
    [Debug + Eq + PartialEq + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for controller::Step, plain::PlainLogin<'_>,
        scram::Opening;
    [Debug + RefUnwindSafe + Send + Sync + Unpin + UnwindSafe] for boot::Booted, controller::Controller, disk::DataDirectory,
        disk::LockError, disk::StoppedDirectory, groups::Coordinator, groups::GroupPost, host::HostConfig, mail::Mail,
        mail::ShardReport, peer::Applicant, peer::Arrived<'_>, peer::Links, scram::Challenge, serve::LoopbackPorts,
        transactions::Errand, transactions::TransactionPost;
    [Debug + Send + Sync + Unpin] for connection::Connection, serve::Beside, tls::Tls;
    [Debug + Unpin] for host::ShardHost;
}
