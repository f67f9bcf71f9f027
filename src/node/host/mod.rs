//! What one shard of a broker does with connections, requests and mail: logic without IO.
//!
//! Must never import: sockets, files, clocks, randomness, threads. [`ShardHost`] is a
//! [`Host`]; the ring drives it in production, the simulator in tests.
//!
//! Reading order: `connection` (bytes to frames), `dispatch` (frames to requests), `mail` and `requests` (what waits),
//! `lifecycle` (stopping). Records are dealt with in `data`, topics in [`metadata`](ringmain_metadata).

pub mod connection;
pub mod mail;

pub(crate) mod audit;
pub(crate) mod components;
pub(crate) mod congestion;
pub(crate) mod connection_limiter;
pub(crate) mod disk_space;
pub(crate) mod dispatch;
pub(crate) mod early_submit;
pub(crate) mod error_codes;
pub(crate) mod faults;
pub(crate) mod former_logs;
pub(crate) mod frame_budget;
pub(crate) mod incremental_responses;
pub(crate) mod kafka_settings;
pub(crate) mod lending;
pub(crate) mod lifecycle;
pub(crate) mod links;
pub(crate) mod logins;
pub(crate) mod mutations;
pub mod node_info;
pub(crate) mod outbox;
pub(crate) mod peers;
pub(crate) mod permissions;
pub(crate) mod phase;
pub(crate) mod protocol;
pub(crate) mod releasing;
pub(crate) mod reply;
pub(crate) mod requester;
pub(crate) mod requests;
pub(crate) mod response;
pub(crate) mod slow_clients;
pub(crate) mod stages;
pub(crate) mod stats;
pub(crate) mod throttling;
pub(crate) mod truncation;
pub(crate) mod turns;
pub(crate) mod views;

#[cfg(test)]
pub(crate) mod testing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ringmain_access::wrong_port::WrongPorts;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{self, Controller};
use ringmain_metadata::health::full_disk_message;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, Completion, Store, StoreConfig, Ticket};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ShardEndpoint;

use crate::cluster::Cluster;
pub use crate::cluster::disk_rollback::StartHistory;
use crate::cluster::drivers::Drivers;
use crate::cluster::growth::Growth;
pub use crate::cluster::growth::{DISK_LOST, claim_parts};
use ringmain_peer::Links;

use crate::data::PartError;
use crate::data::list_offsets::PendingOffsetLookups;
use crate::data::order::Refusals;
use crate::data::records::RecordValidator;
use crate::groups::Groups;
use crate::hot::{Hot, poll_heat};
use crate::kafka::KafkaWork;
use crate::kafka::chunked_produce::resume_chunked_produces;
use crate::kafka::elect_leaders::poll_pending_elections;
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
use frame_budget::FrameBudget;
use incremental_responses::IncrementalResponses;
use kafka_settings::KafkaSettings;
use lending::BorrowedMemory;
pub use lending::LENT_BYTES_MAX_DEFAULT;
use lifecycle::Lifecycle;
use logins::LoginManager;
use mail::Mail;
use peers::{Peers, RequestKind};
use requester::Requester;
use requests::{RequestSender, Requests, Waiting};
use slow_clients::SlowClients;
use stages::Stages;
use throttling::Throttling;
pub use truncation::Truncated;
use turns::Iterations;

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
}

/// One shard of a broker.
#[derive(Debug)]
pub struct ShardHost {
    pub(crate) state: ShardState,
    pub(crate) clients: Clients,
    pub(crate) access: AccessControl,
    pub(crate) data: DataPath,
    pub(crate) kafka_work: KafkaWork,
    pub(crate) metadata_work: MetadataWork,
    pub(crate) requests: Requests,
    pub(crate) peers: Peers,
    pub(crate) groups: Groups,
    pub(crate) faults: Faults,
    pub(crate) stages: Stages,
    pub(crate) throttling: Throttling,
    pub(crate) hot: Hot,
    pub(crate) life: Lifecycle,
    pub(crate) kafka: KafkaSettings,
    pub(crate) transactions: Transactions,
    pub(crate) traces: Option<Box<ringmain_traces::Traces>>,
    /// Set on shard 0 only.
    pub(crate) former_logs: Option<OldLogRemoval>,
    /// Whether shard 0 has been notified that this shard no longer depends on the WAL files of previous runs.
    pub(crate) has_reported_old_logs: bool,
}

impl ShardHost {
    /// Creates a shard that serves as soon as its log is ready; see [`is_ready`](Self::is_ready).
    pub fn new(config: HostConfig) -> Self {
        let topics: Vec<TopicId> = config.catalog.topics().map(|topic| topic.id).collect();
        let mut host = Self::of(config);
        topics.into_iter().for_each(|topic| host.state.set_limits(topic));
        host
    }

    fn of(config: HostConfig) -> Self {
        let HostConfig { identity, store, lent_bytes_max, catalog, partitions, damaged, former_logs } =
            config;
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
                producer_ids: ProducerIds::default(),
                adjustments: PendingAdjustments::default(),
                leaving: Leaving::default(),
            },
            kafka_work: KafkaWork::default(),
            data: DataPath {
                congestion: Congestion::default(),
                record_validator: RecordValidator::default(),
                refusals: Refusals::default(),
                lending: BorrowedMemory::within(lent_bytes_max),
                offset_lookups: PendingOffsetLookups::default(),
            },
            access: AccessControl {
                encryption: None,
                login_manager: LoginManager::default(),
                audit: Audit::default(),
            },
            clients: Clients {
                connections: BTreeMap::new(),
                frame_memory_budget: FrameBudget::new(
                    Protocol::Kafka.frame_bytes_max(identity.frame_bytes_max),
                ),
                slow_clients: SlowClients::default(),
                wrong_ports: WrongPorts::default(),
                turns: Iterations::default(),
                incremental_responses: IncrementalResponses::default(),
                touched: Vec::new(),
                resumed: Vec::new(),
            },
            state: ShardState {
                leader_epoch: store.leader_epoch,
                store: Store::new(store, partitions),
                growth: Growth::new(&catalog),
                catalog,
                damaged,
                controller: is_first.then(|| Controller::new(identity.seed)),
                links: None,
                cluster: None,
                drivers: Drivers::default(),
                truncated: VecDeque::new(),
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

    /// Records that free space is reserved in the data directory from now on.
    pub fn set_room_kept(&mut self) {
        self.state.store.set_room_kept();
    }

    /// Sets the time of the broker's last write.
    pub fn set_last_seen(&mut self, time: TimestampMs) {
        self.state.store.set_last_seen(time);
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

    fn handle_mail(&mut self, now: Now, from: ShardId, mail: Mail, effects: &mut Effects<Mail>) {
        match mail {
            Mail::Produce { request, acks, batches, sent } => {
                self.stages.handle_mail(now.mono, sent);
                self.handle_forwarded_by_shard(now, (from, request), acks, batches, effects);
            }
            Mail::Produced { request, parts, paces, sent } => {
                self.hot.handle_throttle_rates(now.mono, from, &paces);
                self.stages.handle_mail(now.mono, sent);
                self.peers.handle_request_completed(from, RequestKind::Produce);
                self.handle_forwarded_produce_results(now.mono, from, request, parts);
            }
            Mail::Fetches { letter: envelope } => {
                self.handle_fetch_envelope(now.mono, from, envelope, effects);
            }
            Mail::ListOffsets { request, parts } => {
                self.list_local_offsets(RequestSender::Shard(from, request), parts, effects);
            }
            Mail::ListedOffsets { request, parts } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_listed_offsets(request, parts);
            }
            Mail::Tasks { request, tasks } => self.run_local_tasks(from, request, &tasks, effects),
            Mail::TasksDone { request, parts } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_tasks_done(request, parts);
            }
            Mail::AskStats { request, question } => {
                let mail = Mail::Stats { request, report: self.report(question) };
                effects.push(Effect::Mail { to: from, mail });
            }
            Mail::Stats { request, report } => {
                self.peers.handle_request_completed(from, RequestKind::Request);
                self.handle_report(request, report);
            }
            Mail::Command { request, command } => {
                self.state.handle_command(controller::Origin { shard: from, request }, command);
            }
            Mail::Metadata { letter: envelope } => {
                self.handle_metadata_messages(now.mono, from, envelope, effects);
            }
            Mail::Applied => self.handle_applied(effects),
            Mail::Groups { letter: envelope } => self.handle_group_messages(now, from, envelope, effects),
            Mail::Transactions { letter: envelope } => self.handle_transaction_messages(from, envelope),
            Mail::Quotas { letter: envelope } => self.throttling.handle_messages(now.mono, from, envelope),
            Mail::FormerLogsSettled => self.handle_old_logs_released(effects),
            Mail::Drained => self.peers.handle_drained(from),
        }
    }

    /// Handles the result of appending a batch, either locally or on the partition's leader.
    pub(crate) fn complete(
        &mut self,
        now: Mono,
        ticket: Ticket,
        result: Result<Appended, PartError>,
        effects: &mut Effects<Mail>,
    ) {
        self.trace_completed(now, ticket, &result);
        let (request, part) = requests::split_ticket(ticket);
        match self.requests.get_mut(request) {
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
            Some(Waiting::ForTransaction(_)) => self.handle_stored_for_transaction(request, result),
            other => unreachable!("a batch was taken that nobody waits for: {other:?}"),
        }
    }

    /// Delivers the store's append results to the requests waiting for them.
    fn handle_completions(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.trace_progress(now);
        while let Some(Completion { ticket, result }) = self.state.store.poll_completion() {
            let result = result.map_err(|code| match code {
                Reason::TimedOut => self.state.ack_timeout_error(),
                code => code.into(),
            });
            self.complete(now, ticket, result, effects);
        }
    }

    /// Processes what the store has completed: appends, fetch wakeups, reads and faults.
    pub(crate) fn handle_store(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.handle_completions(now, effects);
        while let Some(ticket) = self.state.store.poll_woken() {
            let (request, _) = requests::split_ticket(ticket);
            self.retry_local_fetch(request, effects);
        }
        while let Some(read) = self.state.store.poll_read() {
            match self.state.cluster.as_mut().filter(|cluster| cluster.replicas.waits_for(read.ticket)) {
                Some(cluster) => cluster.replicas.handle_read(now, read, &self.state.store),
                None => self.handle_segment_read(now, read, effects),
            }
        }
        while let Some(fault) = self.state.store.poll_fault() {
            if let Some(telling) = self.faults.handle(now, fault) {
                telling.tell(&self.state.catalog);
            }
        }
        let words = full_disk_message(self.state.cluster.is_some());
        self.faults.log_disk_space(self.state.identity.shard, self.state.store.lacks_disk_space(), words);
        self.faults.warn_clock_jump(self.state.identity.shard, self.state.store.held_back());
        self.poll_old_logs(effects);
    }
}

impl Host for ShardHost {
    type Mail = Mail;

    fn begin(&mut self, now: Now) {
        self.init_replicas(now.mono);
    }

    fn handle(&mut self, now: Now, event: Event<'_, Mail>, effects: &mut Effects<Mail>) {
        self.stages.handle_time(now.mono);
        self.state.store.handle_time(now.mono);
        if let Some(cluster) = &mut self.state.cluster {
            cluster.replicas.handle_time(now.mono, &mut self.state.store);
        }
        let Some(event) = self.handle_link(now, event, effects) else { return };
        match event {
            Event::Accepted { connection, listener, ends, encryption } => {
                let protocol = match listener {
                    Listener::Native => Protocol::Native,
                    Listener::Kafka | Listener::KafkaTls => Protocol::Kafka,
                    Listener::Peer => unreachable!("who has no peers does not listen for any"),
                };
                let encryption = encryption.map(Arc::new);
                let client =
                    Requester { connection, listener, ends, encryption, user: None, is_node_itself: false };
                self.handle_accepted(now.mono, client, protocol, effects);
            }
            Event::Received { connection, data: Received::Lent(data) } => {
                self.handle_borrowed_buffer(now, connection, data, effects);
            }
            Event::Received { connection, data: Received::Filled(buffer) } => {
                self.handle_filled_buffer(now, connection, buffer, effects);
            }
            Event::Sent { connection, segments } => self.handle_sent(now.mono, connection, segments),
            Event::Closed { connection, unsent } => self.handle_closed(connection, unsent, effects),
            Event::Connected { dial, .. } | Event::ConnectFailed { dial, .. } => {
                unreachable!("{dial:?} was not asked for")
            }
            Event::File { token, result } => {
                if !self.handle_old_log_removal_step(now.mono, token, &result, effects) {
                    self.state.store.handle_file(now, token, result, effects);
                    self.handle_store(now.mono, effects);
                }
            }
            Event::Inspected { inspected } => self.state.store.handle_inspected(now, inspected),
            Event::Compacted { compacted } => self.state.store.handle_compacted(now, compacted, effects),
            Event::Computed { token, result } => self.handle_password_checked(now.mono, token, result),
            Event::Mail { from, mail } => self.handle_mail(now, from, mail, effects),
            Event::Shutdown => self.handle_shutdown(now.mono, effects),
        }
    }

    fn poll_awaited(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.submit_urgent_work(now, effects);
    }

    fn finish_turn(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.stages.handle_time(now.mono);
        self.poll_listings(now.mono);
        poll_heat(self, now.mono);
        self.unmute(now.mono);
        self.resume_connections(now, effects);
        self.resume_producers(now, effects);
        while let Some(request) = self.requests.pop_due(now.mono) {
            self.finish_local_fetch(request, effects);
        }
        self.state.store.time_out_stalled_requests(now.mono);
        self.retry_old_log_removal(now.mono, effects);
        self.handle_store(now.mono, effects);
        // Repeat until no more memory is borrowed or returned: after that, only an event can wake a waiting fetch.
        while self.poll_memory_waiters(effects) {
            self.handle_store(now.mono, effects);
        }
        self.poll_handing_over(now.mono, effects);
        self.poll_transactions(now, effects);
        self.poll_groups(now, effects);
        self.poll_adjusting(effects);
        self.poll_partition_removals(effects);
        self.poll_offset_lookups(effects);
        // Runs before the store, so that closing the log submits its last commit group in this same iteration.
        self.poll_lifecycle(now.mono, effects);
        resume_chunked_produces(self, now, effects);
        self.poll_cluster(now.mono, effects);
        self.poll_growth(now, effects, poll_pending_elections);
        self.fail_changes_on_full_disk(now.mono, effects);
        // The controller decides based on the applied metadata, which may have just changed.
        self.poll_controller(now.wall, effects);
        let before_writes = effects.len();
        self.state.store.finish_turn(now, effects);
        // Reads for lagging replicas are issued after the log's own write.
        self.state.feed_replicas(now.mono, effects);
        self.state.send_ahead_of(before_writes, now.mono, effects);
        self.check_cluster_health(now);
        self.clients.disconnect_slow_clients(now.mono, effects);
        self.disconnect_unauthenticated(now.mono, effects);
        self.access.audit.tell(now.mono);
        self.poll_incremental_responses();
        self.clients.poll_touched(now.mono, effects);
        while let Some(id) = self.clients.frame_memory_budget.poll_admitted(now.mono) {
            self.clients.poll_connection(now.mono, id, effects);
        }
        self.poll_links(now.mono, effects);
        self.poll_metadata_outbox(effects);
        self.poll_fetch_outbox(effects);
        self.poll_quota_outbox(now.mono, effects);
        self.stages.finish_turn();
    }

    fn handle_turn(&mut self, began: Mono, ended: Mono) {
        self.clients.turns.handle(began, ended);
    }

    fn handle_work(&mut self, took: Duration) {
        self.hot.handle_work(took);
    }

    fn deadline(&self) -> Option<Mono> {
        let former_logs = self.former_logs.as_ref().filter(|_| self.life == Lifecycle::Serving);
        let deadlines = [
            self.state.store.deadline(),
            self.requests.deadline(),
            self.life.deadline(),
            self.clients.frame_memory_budget.deadline(),
            self.data.congestion.deadline(),
            self.kafka_work.portions.deadline(),
            self.clients.slow_clients.deadline(),
            self.groups.deadline(),
            self.transactions.deadline(),
            self.clients.incremental_responses.deadline(),
            self.metadata_work.adjustments.deadline(),
            self.metadata_work.leaving.deadline(),
            self.data.offset_lookups.deadline(),
            self.access.login_manager.deadline(),
            self.access.audit.deadline(),
            self.throttling.deadline(self.state.catalog.quotas()),
            self.state.controller.as_ref().and_then(Controller::deadline),
            self.clients.turns.deadline(),
            self.state.growth.deadline(),
            former_logs.and_then(OldLogRemoval::deadline),
            self.state.links.as_ref().and_then(Links::deadline),
            self.state.cluster.as_ref().and_then(Cluster::deadline),
        ];
        deadlines.into_iter().flatten().min()
    }
}
