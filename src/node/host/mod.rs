//! What one shard of a broker does with connections, requests and mail: logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads. [`ShardHost`] is a
//! [`Host`](ringmain_shard::host::Host); the ring drives it in production, the simulator in tests.
//!
//! Reading order: `connection` (bytes to frames), `mail` and `requests` (what waits), `reply` (responses), `lifecycle` (stopping).
//! Events arrive through `event_loop`. Records are dealt with in `data`, topics in [`metadata`](ringmain_metadata).

pub mod connection;
pub mod mail;

pub mod audit;
pub mod components;
pub mod congestion;
pub mod connection_limiter;

pub mod error_codes;
pub(crate) mod faults;
pub(crate) mod former_logs;
pub(crate) mod frame_budget;
pub mod incremental_responses;
pub mod kafka_settings;
pub mod lending;
pub(crate) mod lifecycle;
pub(crate) mod links;
pub mod logins;
pub mod mutations;
pub mod node_info;
pub(crate) mod partial_request;
pub(crate) mod peers;
pub mod permissions;
pub(crate) mod phase;
pub mod protocol;
pub(crate) mod releasing;
pub mod reply;
pub mod requester;
pub mod requests;
pub(crate) mod response;
pub(crate) mod slow_clients;
pub mod spares;
pub mod stats;
pub(crate) mod throttling;
pub mod token_logins;
pub(crate) mod truncation;
pub mod views;

#[cfg(any(test, feature = "testing"))]
#[expect(clippy::unwrap_used, reason = "a test fixture")]
pub mod testing;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

pub use self::node_info::set_keyring;
use crate::data::fetch_session::Watcher;
pub use crate::metadata::first_user::set_first_user;
use crate::metadata::runtime_settings::RuntimeSettings;
pub use crate::metadata::runtime_settings::{LogControl, restore_runtime_settings};
pub use crate::metadata::set_metadata_retention;
pub use crate::metadata::upgrade::set_holds_upgrade;
use ringmain_access::wrong_port::WrongPorts;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Controller;
use ringmain_metadata::trash::Purger;
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, Completion, ReservedSpace, Store, StoreConfig, Ticket};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ShardEndpoint;

pub use crate::cluster::disk_rollback::StartHistory;
use crate::cluster::drivers::Drivers;
use crate::cluster::growth::Growth;
pub use crate::cluster::growth::{DISK_LOST, REFOUNDED, claim_parts};
use crate::cluster::safeguards::OwnSafeguards;

use crate::data::PartError;
use crate::data::chunks::ChunkedProduces;
use crate::data::list_offsets::PendingOffsetLookups;
use crate::data::order::Refusals;
use crate::data::records::RecordValidator;
use crate::groups::Groups;
use crate::host::frame_budget::FrameBudget;
use crate::hot::Hot;
use crate::metadata::partition_removal::Leaving;
use crate::metadata::partition_updates::PendingAdjustments;
use crate::metadata::producer_ids::ProducerIds;
use crate::transactions::Transactions;
use audit::Audit;
use components::{AccessControl, Clients, DataPath, MetadataWork, ShardState};
use congestion::Congestion;
use connection::Protocol;
use faults::Faults;
pub use former_logs::FormerLogs;
use former_logs::OldLogRemoval;
use incremental_responses::IncrementalResponses;
pub use kafka_settings::KafkaSettings;
use lending::BorrowedMemory;
pub use lending::LENT_BYTES_MAX_DEFAULT;
use ringmain_scheduling::stages::Stages;

use lifecycle::Lifecycle;
use logins::LoginManager;
use mail::Mail;
use peers::Peers;
use protocol::Protocols;
use requests::{Requests, Waiting};
use ringmain_scheduling::turns::Iterations;
use slow_clients::SlowClients;
use throttling::Throttling;
pub use truncation::Truncated;

/// Identifies a shard within its node and cluster.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The permanent ID of the cluster.
    pub cluster_id: [u8; 16],
    /// The node.
    pub node: NodeId,
    /// This shard's number within the node.
    pub shard: ShardId,
    /// The number of shards on the node.
    pub shards: u16,
    /// The endpoint on which each shard listens.
    pub endpoints: Vec<ShardEndpoint>,
    /// Largest frame accepted, in bytes.
    pub frame_bytes_max: u32,
    /// Unique to this run of the node; topic IDs are derived from it.
    pub seed: u64,
}

/// The configuration and recovered state that a shard starts with.
#[derive(Debug)]
pub struct HostConfig {
    /// The shard's identity.
    pub identity: Identity,
    /// The configuration of its store.
    pub store: StoreConfig,
    /// Limit on the shard's memory held by responses that clients have not read yet, in bytes. May be exceeded by one batch.
    pub lent_bytes_max: usize,
    /// The topics, as the metadata log holds them.
    pub catalog: Catalog,
    /// The recovered partitions: all that the catalog assigns to this shard, plus the metadata log on shard 0.
    pub partitions: Vec<Partition>,
    /// Partitions of the whole node that were found damaged.
    pub damaged: BTreeSet<PartitionId>,
    /// The WAL files of previous runs. Set on shard 0 only.
    pub former_logs: Option<FormerLogs>,
    /// The client protocols.
    pub protocols: Protocols,
}

/// One shard of a broker.
#[derive(Debug)]
pub struct ShardHost {
    /// The shard's partitions and metadata.
    pub state: ShardState,
    /// The client connections.
    pub clients: Clients,
    /// Authentication, and the audit log.
    pub access: AccessControl,
    /// Produce, fetch and offset requests in progress.
    pub data: DataPath,
    pub(crate) metadata_work: MetadataWork,
    /// The pending requests.
    pub requests: Requests,
    pub(crate) peers: Peers,
    /// The group coordinators.
    pub groups: Groups,
    pub(crate) faults: Faults,
    /// The latency of each stage of produce requests.
    pub stages: Stages,
    /// The clients' quota usage.
    pub throttling: Throttling,
    pub(crate) hot: Hot,
    pub(crate) life: Lifecycle,
    /// The settings of the Kafka listener.
    pub kafka: KafkaSettings,
    /// The transaction coordinators.
    pub transactions: Transactions,
    pub(crate) traces: Option<Box<ringmain_traces::Traces>>,
    /// Set on shard 0 only.
    pub(crate) former_logs: Option<OldLogRemoval>,
    /// Whether shard 0 has been notified that this shard no longer depends on the WAL files of previous runs.
    pub(crate) has_reported_old_logs: bool,
}

impl ShardHost {
    /// Creates a shard that serves as soon as its log is ready; see [`is_ready`](Self::is_ready).
    pub fn new(config: HostConfig) -> Self {
        let topics: Vec<TopicId> = config.catalog.stored_topics().map(|topic| topic.id).collect();
        let mut host = Self::of(config);
        topics.into_iter().for_each(|topic| host.state.set_limits(topic));
        host
    }

    fn of(config: HostConfig) -> Self {
        let HostConfig {
            identity,
            store,
            lent_bytes_max,
            catalog,
            partitions,
            damaged,
            former_logs,
            protocols,
        } = config;
        let timers = ringmain_scheduling::timers::Timers::default();
        let is_first = identity.shard == ShardId(0);
        Self {
            requests: Requests::default(),
            peers: Peers::new(identity.shards),
            groups: Groups::new(identity.shards, identity.shard, identity.seed),
            faults: Faults::default(),
            stages: Stages::default(),
            throttling: Throttling::new(identity.shards),
            hot: Hot::new(identity.shards),
            life: Lifecycle::Serving,
            kafka: KafkaSettings::default(),
            transactions: Transactions::new(identity.shards),
            traces: None,
            former_logs: former_logs.map(|logs| OldLogRemoval::new(logs, identity.shards)),
            has_reported_old_logs: false,
            metadata_work: MetadataWork {
                first_user: None,
                upgrade: Default::default(),
                start_reports: Default::default(),
                redrive_reports: crate::metadata::redrives::RedriveReports::default(),
                producer_ids: ProducerIds::default(),
                adjustments: PendingAdjustments::default(),
                leaving: Leaving::default(),
                purger: Purger::default(),
            },
            data: DataPath {
                congestion: Congestion::default(),
                chunked_produces: ChunkedProduces::default(),
                record_validator: RecordValidator::default(),
                refusals: Refusals::default(),
                lending: BorrowedMemory::within(lent_bytes_max),
                subscribers: SortedMap::new(),
                offset_lookups: PendingOffsetLookups::default(),
                keys: crate::keys::Keys::new(timers.clone()),
                queues: crate::queues::Queues::new(identity.shard, identity.seed),
            },
            access: AccessControl {
                encryption: None,
                login_manager: LoginManager::new(timers.clone()),
                audit: Audit::new(timers.clone()),
            },
            clients: Clients {
                protocols,
                connections: SortedMap::new(),
                frame_memory_budget: FrameBudget::new(
                    Protocol::Kafka.frame_bytes_max(identity.frame_bytes_max),
                ),
                slow_clients: SlowClients::new(timers.clone()),
                wrong_ports: WrongPorts::default(),
                turns: Iterations::default(),
                incremental_responses: IncrementalResponses::default(),
                pending_elections: Vec::new(),
                touched: Vec::new(),
                resumed: Vec::new(),
            },
            state: ShardState {
                leader_epoch: store.leader_epoch,
                settings: RuntimeSettings::new(store.upkeep.scrub_bytes_per_second),
                store: Store::new(store, partitions),
                growth: Growth::new(&catalog),
                catalog,
                safeguards: OwnSafeguards::default(),
                damaged,
                controller: is_first.then(|| Controller::new(identity.seed)),
                links: None,
                cluster: None,
                drivers: Drivers::default(),
                peer_keys: Default::default(),
                truncated: VecDeque::new(),
                services: None,
                timers,
                renamed: Vec::new(),
                identity,
            },
        }
    }

    /// Whether records can be appended, which requires the first log file to exist.
    pub fn is_ready(&self) -> bool {
        self.state.store.is_ready()
    }

    /// Returns the shard's store, for tests and statistics.
    pub fn store(&self) -> &Store {
        &self.state.store
    }

    /// Returns the number of storage faults since startup: corruption found and failed reads.
    pub fn storage_faults(&self) -> u64 {
        self.faults.total()
    }

    /// Limits the number of segment files kept open for reading.
    pub fn set_segment_files_max(&mut self, files_max: usize) {
        self.state.store.set_segment_files_max(files_max);
    }

    /// Sets the longest transaction timeout that a producer may request.
    pub fn set_transaction_timeout_max(&mut self, timeout: Duration) {
        self.transactions.timeout_max = timeout;
    }

    /// Declares the disk space that is reserved for this shard.
    pub fn set_reserved_space(&mut self, space: ReservedSpace) {
        self.state.store.set_reserved_space(space);
    }

    /// Sets the time of the broker's last write.
    pub fn set_last_seen(&mut self, time: TimestampMs) {
        self.state.store.set_last_seen(time);
    }

    /// Throttles a hot partition that shares its shard, to no less than `percent` of its unthrottled rate, instead of bounding its queue.
    /// With 100, its producers never wait for the sake of other partitions.
    pub fn set_hot_share(&mut self, percent: u8) {
        self.hot.set_share(percent);
    }

    /// Returns the topic catalog.
    pub fn catalog(&self) -> &Catalog {
        &self.state.catalog
    }

    /// Advances the log start offset of one of this shard's partitions, so that records below `offset` can be deleted.
    ///
    /// # Errors
    /// See [`Store::move_log_start`].
    pub fn move_log_start(&mut self, partition: PartitionId, offset: Offset) -> Result<(), Reason> {
        self.state.store.move_log_start(partition, offset, None)
    }

    /// Handles the result of appending a batch, either locally or on the partition's leader.
    #[inline(never)]
    pub(crate) fn complete(
        &mut self,
        now: Mono,
        ticket: Ticket,
        result: Result<Appended, PartError>,
        effects: &mut Effects<Mail>,
    ) {
        self.trace_completed(now, ticket, &result);
        let (request, part) = requests::split_ticket(ticket);
        let waiting = self.requests.get_mut(request);
        if !matches!(
            waiting,
            Some(Waiting::Produce(_) | Waiting::RemoteProduce(_) | Waiting::PeerProduce { .. })
        ) {
            self.clients.turns.control.note(Input::Control);
        }
        match waiting {
            Some(Waiting::Produce(_)) => self.handle_produced(now, request, part, result),
            Some(Waiting::RemoteProduce(_)) => {
                self.handle_remote_produced(now, request, part, result, effects);
            }
            Some(&mut Waiting::PeerProduce { peer, request: theirs, append_time }) => {
                self.requests.remove(request);
                self.state.respond_to_forwarded_produce(peer, theirs, append_time, result);
            }
            Some(Waiting::LocalTasks(_)) => self.handle_records_deleted(request, part, result, effects),
            Some(Waiting::Change) => {
                self.requests.remove(request);
                self.handle_change_logged(result.map_err(PartError::for_broker), effects);
            }
            Some(&mut Waiting::GroupsAppend(partition, append)) => {
                self.requests.remove(request);
                self.groups.note_appended(partition, append, result.map_err(PartError::for_broker));
            }
            Some(Waiting::Tombstones) => drop(self.requests.remove(request)),
            Some(Waiting::QueueAppend(_)) => {
                crate::queues::handle_appended(&mut self.data.queues, &mut self.requests, request, result);
            }
            Some(Waiting::ForTransaction(_)) => self.handle_stored_for_transaction(request, result),
            other => unreachable!("a batch was taken that nobody waits for: {other:?}"),
        }
    }

    /// Processes what the store has completed: appends, fetch wakeups, reads and faults.
    #[inline]
    pub(crate) fn handle_store(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.trace_progress(now);
        while let Some(Completion { ticket, result }) = self.state.store.poll_completion() {
            let result = result.map_err(|code| match code {
                Reason::TimedOut => self.state.ack_timeout_error(),
                code => code.into(),
            });
            self.complete(now, ticket, result, effects);
        }
        let mut parked = None;
        while let Some(ticket) = self.state.store.poll_woken() {
            match Watcher::of(ticket) {
                Some(watcher) => {
                    parked.get_or_insert_with(|| self.requests.spares.watchers.take()).push(watcher);
                }
                None => self.retry_local_fetch(requests::split_ticket(ticket).0, effects),
            }
        }
        if let Some(parked) = parked {
            self.wake_fetch_sessions(parked, effects);
        }
        while self.state.store.has_completed_read()
            && let Some(read) = self.state.store.poll_read()
        {
            match self.state.cluster.as_mut().filter(|cluster| cluster.replicas.waits_for(read.ticket)) {
                Some(cluster) => cluster.replicas.handle_read(now, read, &self.state.store),
                None => self.handle_segment_read(now, read, effects),
            }
        }
        while let Some(fault) = self.state.store.poll_fault() {
            if let Some(reporter) = self.faults.handle(now, fault) {
                reporter.report(&self.state.catalog);
            }
        }
    }
}
