//! The cluster logic of a node: its partition replicas, its requests to other nodes, and cluster formation.
//!
//! Logic without IO. Each shard has its own state: its replicas communicate with those of the same partitions on other nodes, over the
//! shard's own [links](ringmain_peer). Shard 0 also has the metadata, which is a replicated partition like any other; its leader is the
//! controller.
//!
//! Reading order: this file (per-iteration work), `stream` and `replication` (replica messages), `founding`, `metadata` (applying decisions on
//! every node), `snapshot_transfer`, `remote` (outstanding requests to other nodes), `relay` (sending through another shard), `forwarding` (requests for
//! partitions that another node leads), `echoes` (whether that node receives them), `remote_reads` (records without a local replica),
//! `watermarks` (readers at the end of a replica), `clients` and `leader_hints` (clients that connect to leaders), `listing` (requests for all topics),
//! `lease` and `grants` (whether the local metadata is current), `metadata_freshness` and `fence` (what is served while it is not), `auth` (the
//! cluster's authentication mode), `master_keys`, `tombstone_horizon` (what may be discarded), `replica_status`, `health`, `behind` and `drivers` (reports for operators),
//! `full_disks` (full-disk errors for producers), `loss` (loss of most disks), `stale_directory` (a disk that its cluster has continued without),
//! `disk_rollback` (a disk that is an older copy), `leader_confirmation` (responses that only a leader may give), `growth` (adding and removing nodes,
//! moving partitions).

mod auth;
mod backlog;
mod clients;
mod connectivity;
pub(crate) mod disk_rollback;
pub(crate) mod drain;
pub(crate) mod drivers;
mod echoes;
pub(crate) mod fence;
mod forwarding;
mod founding;
mod full_disks;
mod grants;
pub(crate) mod growth;
pub(crate) mod health;
mod heat;
pub(crate) mod leader_confirmation;
pub(crate) mod leader_hints;
mod leaders;
pub(crate) mod lease;
mod listing;
mod loss;
pub(crate) mod master_keys;
mod metadata;
pub mod metadata_freshness;
mod reasons;
pub(crate) mod relay;
pub(crate) mod remote;
mod remote_reads;
mod replica_status;
mod replication;
mod replication_frames;
pub(crate) mod rollout;
pub(crate) mod routing;
pub(crate) mod safeguards;
pub mod shard_status;
mod snapshot_transfer;
mod stale_directory;
mod stream;
#[cfg(any(test, feature = "testing"))]
#[expect(clippy::unwrap_used, reason = "a test fixture")]
pub mod testing;
mod tombstone_horizon;
mod watermarks;

use bytes::Bytes;
use ringmain_metadata::placement;
use ringmain_peer::{Introduction, Kind, LinkEvent, Loss, Peer, PeerFrame, encode, replica_id_of};
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_shard::host::Transport;
use ringmain_shard::replica::drain::{Decline, handle_decline};
use ringmain_shard::replica::{HEARTBEAT_EVERY, Replicas};
use ringmain_shard::time::earliest;
use ringmain_shard::time::{Mono, Now};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId};

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::hot::handle_peer_throttle_rate;
use backlog::Backlog;
use clients::Announcements;
use disk_rollback::{PeerDisks, RollbackDetector};
use echoes::Echoes;
use forwarding::QueuedCommands;
use founding::Founding;
use health::Watch;
pub(crate) use leaders::Leaders;
pub(crate) use loss::Acceptance;
use remote::RemoteRequests;
pub(crate) use remote_reads::RemoteReads;
use stream::LinkStream;
use watermarks::Watermarks;

/// The cluster state of one shard.
#[derive(Debug)]
pub struct Cluster {
    /// The ID of the replicas on this node's disk.
    me: ReplicaId,
    /// The shard's replicas and their elections.
    pub replicas: Replicas,
    /// Messages that did not fit into their connection's queue yet.
    backlog: Backlog,
    /// The known leader of each partition.
    pub leaders: Leaders,
    leader_hints: leader_hints::LeaderHints,
    /// Outstanding requests to other nodes.
    pub(crate) remote: RemoteRequests,
    forwarded: QueuedCommands,
    echoes: Echoes,
    pub(crate) remote_read_cache: RemoteReads,
    watermarks: Watermarks,
    watch: Watch,
    announcements: Announcements,
    pub(crate) lease: lease::Lease,
    grants: grants::LeaseGrants,
    peer_modes: auth::PeerModes,
    /// Since when this shard has been expecting current metadata shortly.
    behind_since: Option<Mono>,
    /// Kafka clients that wait until all topics are known here, with their deadlines.
    listings: SortedMap<ConnectionId, Mono>,
    /// Kafka clients that wait for topics that they requested by name, with their deadlines.
    topic_waiters: SortedMap<ConnectionId, Mono>,
    /// When to next check the progress of the replicas of compacted partitions.
    compaction_check_due: Mono,
    /// On shard 0: what it knows about the other nodes for forming the cluster.
    founding: Option<Founding>,
    /// On shard 0: the progress of the other nodes' disks.
    memory: Option<PeerDisks>,
    /// The progress of this node's disk, and which nodes remember a later state.
    pub(crate) past: RollbackDetector,
    /// Set if an operator has accepted the permanent loss of the disks that are missing now.
    pub(crate) accepts_loss: Option<Acceptance>,
    /// The cluster has continued without this node's data.
    is_given_up: bool,
    /// Local replicas that would lose records to their leader, with the leader's node, while it is unknown whether the cluster has
    /// continued without this node's data. `None` once this run has heard from a controller and has all earlier decisions.
    held_back: Option<SortedMap<PartitionId, NodeId>>,
    /// On shard 0: when to next check which partitions are leaderless because of lost disks. `None` until the metadata log has a leader.
    loss_due: Option<Mono>,
    /// On shard 0: the metadata below this offset is applied.
    pub(crate) applied: Offset,
    /// On shard 0: the WAL records that the metadata below this offset is committed.
    logged: Offset,
    snapshot_transfer: snapshot_transfer::SnapshotTransfer,
    /// An automatic change is in the metadata log and not applied yet.
    is_changing: bool,
    /// Decisions of another node's controller that wait for their metadata to arrive.
    decided: Vec<metadata::Decided>,
    now: Mono,
    pub(crate) has_started: bool,
    last_heartbeat: Option<Mono>,
}

impl Cluster {
    /// Creates the state for the shard described by `this`, among `peers`.
    pub fn new(this: &Introduction, peers: impl Iterator<Item = NodeId>, seed: u64) -> Self {
        let me = ReplicaId { node: this.node, copy: replica_id_of(this.disk) };
        // A node that was admitted knows its cluster from the start.
        let founding =
            (this.shard == ShardId(0)).then(|| Founding::new(me, peers).admitted(this.cluster.is_some()));
        Self {
            me,
            replicas: Replicas::new(this.node, seed ^ u64::from(this.shard.get()) << 48),
            backlog: Backlog::default(),
            leaders: Leaders::default(),
            leader_hints: leader_hints::LeaderHints::default(),
            remote: RemoteRequests::new(seed, this.shard),
            forwarded: QueuedCommands::default(),
            echoes: Echoes::default(),
            remote_read_cache: RemoteReads::default(),
            watermarks: Watermarks::default(),
            watch: Watch::default(),
            announcements: Announcements::default(),
            lease: lease::Lease::default(),
            grants: grants::LeaseGrants::default(),
            peer_modes: auth::PeerModes::default(),
            behind_since: None,
            listings: SortedMap::new(),
            topic_waiters: SortedMap::new(),
            compaction_check_due: Mono::default(),
            founding,
            memory: (this.shard == ShardId(0)).then(PeerDisks::default),
            past: RollbackDetector::new(this, seed),
            accepts_loss: None,
            is_given_up: false,
            held_back: Some(SortedMap::new()),
            loss_due: None,
            applied: Offset::ZERO,
            logged: Offset::ZERO,
            snapshot_transfer: snapshot_transfer::SnapshotTransfer::default(),
            is_changing: false,
            decided: Vec::new(),
            now: Mono::default(),
            has_started: false,
            last_heartbeat: None,
        }
    }

    /// Returns the deadline of all but the replicas.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let send_heartbeat =
            self.last_heartbeat.map_or(Mono::default(), |last_heartbeat| last_heartbeat + HEARTBEAT_EVERY);
        earliest([
            Some(send_heartbeat),
            self.remote.deadline(),
            self.forwarded.deadline(),
            self.remote_read_cache.deadline(),
            self.watch.deadline(),
        ])
    }

    /// Whether replication messages wait for room in their connections.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.backlog.queues.is_empty()
    }

    /// Whether no response is due by `latest`, no request waits for a controller, and no cached remote records have expired.
    fn has_nothing_due(&self, now: Mono, latest: Mono) -> bool {
        self.remote.deadline().is_none_or(|due| due > latest)
            && self.forwarded.deadline().is_none()
            && self.decided.is_empty()
            && self.remote_read_cache.deadline().is_none_or(|due| due > now)
    }
}

impl ShardHost {
    /// Dispatches a frame from another node.
    pub(crate) fn handle_peer_frame(&mut self, now: Now, frame: &PeerFrame<'_>, effects: &mut Effects<Mail>) {
        let from = frame.from.peer;
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.now = now.mono;
        cluster.replicas.handle_peer_activity(now.mono, from);
        if frame.kind.is_response() {
            cluster.echoes.handle_response(from);
        }
        if !matches!(
            frame.kind,
            Kind::Replication | Kind::Append | Kind::Durable | Kind::Alive | Kind::Reached
        ) {
            self.clients.turns.control.note(Input::Control);
        }
        match frame.kind {
            Kind::Replication | Kind::Append | Kind::Durable => {
                self.handle_replication_frame(now.mono, from, frame, effects);
            }
            Kind::Membership => self.state.handle_cluster_status(from, frame),
            Kind::Produce => self.handle_forwarded_produce(now, from, frame, effects),
            Kind::Produced => self.handle_forwarded_produce_response(now.mono, frame, effects),
            Kind::Decide
            | Kind::DecideUser
            | Kind::DecideAcls
            | Kind::DecideQuota
            | Kind::DecideLayout
            | Kind::DecideTyped => {
                self.handle_decide(from, frame);
            }
            Kind::Decided => self.handle_remote_decision(frame, effects),
            Kind::Find => self.handle_forwarded_lookup(from, frame, effects),
            Kind::Found => self.handle_forwarded_lookup_response(frame, effects),
            Kind::Read => self.handle_remote_read_request(now, from, frame, effects),
            Kind::Records => self.handle_remote_read_response(frame, effects),
            Kind::ReplicasRequest => self.state.handle_replicas_query(from, frame),
            Kind::Replicas => self.handle_replicas_report(frame),
            Kind::HeatRequest => self.handle_heat_query(from, frame),
            Kind::HeatResponse => self.handle_heat_report(frame),
            Kind::StatusRequest | Kind::TrafficRequest => shard_status::handle_request(self, from, frame),
            Kind::StatusResponse | Kind::TrafficReport => shard_status::handle_response(self, frame),
            Kind::ThrottleUpdate => handle_peer_throttle_rate(self, now.mono, from, frame),
            Kind::SyncReport => cluster.watch.reports.handle_report(now.mono, from, frame),
            Kind::LaggingReplicas => self.handle_lag_report(from, frame),
            Kind::Clock => self.state.handle_clock(now, from, frame),
            Kind::Listens => self.state.handle_kafka_address(from, Listener::Kafka, frame),
            Kind::ListensTls => self.state.handle_kafka_address(from, Listener::KafkaTls, frame),
            Kind::Leads => self.state.handle_leaderships(from, frame),
            Kind::LeaderHintsRequest => leader_hints::handle_request(&mut self.state, from, frame),
            Kind::LeaderHints => leader_hints::handle_response(
                &mut self.state,
                &mut self.peers.metadata_outbox,
                self.life,
                now.mono,
                frame,
            ),
            Kind::Held => self.state.handle_replicated_offsets(from, frame),
            Kind::ShardPorts => self.state.handle_shard_ports(from, frame),
            Kind::PeerGroupRequest => self.handle_forwarded_group_request(now, from, frame, effects),
            Kind::PeerGroupResponse => self.handle_group_response_frame(frame),
            Kind::PeerTransactionRequest => self.transactions.handle_peer_transaction_request(from, frame),
            Kind::PeerTransactionResponse => self.handle_peer_transaction_response(frame),
            Kind::ShareRequest => crate::queues::handle_peer_request(&mut self.data.queues, from, frame),
            Kind::ShareResponse => crate::queues::handle_peer_response(self, frame),
            Kind::DiskFull => cluster.replicas.handle_disk_full(now.mono, from),
            Kind::Drained => handle_decline(&mut cluster.replicas, now.mono, from, Decline::Drained),
            Kind::Degraded => handle_decline(&mut cluster.replicas, now.mono, from, Decline::Degraded),
            Kind::Unreachable => cluster.handle_unreachable(from.node, frame),
            Kind::GivenUp => cluster.replicas.handle_abandoned(now.mono, from),
            Kind::Reached => self.state.handle_disk_progress(from, frame),
            Kind::Remembered => self.handle_remembered_progress(from, frame),
            Kind::RunsOn => self.state.handle_driver_report(from, frame),
            Kind::Site => self.state.handle_site(from, frame),
            Kind::Host => self.state.growth.hosts.handle_report(from.node, frame),
            Kind::SnapshotRequest => crate::metadata::snapshots::handle_request(&mut self.state, frame),
            Kind::Moves => self.state.handle_moves(now.mono, frame),
            Kind::GiveWay => self.state.handle_elect_preferred(frame),
            Kind::LeaseRequest => self.state.handle_lease_request(from, frame),
            Kind::LeaseGrant => self.state.handle_lease_grant(from.node, frame),
            Kind::AuthMode => self.handle_auth_mode(from, frame, effects),
            Kind::MasterKeys => self.state.handle_master_keys(from, frame),
            Kind::AcceptLoss => self.state.handle_loss_accepted(),
            Kind::Tier => {
                let event =
                    || ringmain_service::port::Event::Peer(from.node, Bytes::copy_from_slice(frame.payload));
                self.state.service_port().inspect(|port| port.send(event()));
            }
            Kind::Alive
            | Kind::Switch
            | Kind::Hello
            | Kind::Welcome
            | Kind::Refusal
            | Kind::Apply
            | Kind::Admitted
            | Kind::Identify
            | Kind::Identity => {}
        }
    }

    /// Handles a change in the state of the link to another node.
    pub fn handle_link_event(&mut self, now: Mono, event: LinkEvent, effects: &mut Effects<Mail>) {
        self.clients.turns.control.note(Input::Control);
        if let LinkEvent::Up { peer, .. } = event {
            self.state.send_remembered_progress(peer);
            self.state.drop_queued_restarts(peer);
        }
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.lease.handle_link_event(&event);
        match event {
            LinkEvent::Up { peer, .. } => {
                cluster.replicas.handle_peer_activity(now, peer);
                cluster.replicas.handle_connected(peer);
                cluster.watch.reports.handle_connected();
                self.state.growth.isr.handle_connected(now);
                self.state.report_master_keys(peer);
                self.state.send_cluster_status(peer);
                self.send_announcements(peer);
                self.state.send_driver_report(peer);
                self.state.send_site(peer);
                self.report_auth_mode(peer);
            }
            LinkEvent::Lost { peer, loss } => {
                cluster.backlog.retain(|other| other != peer);
                cluster.past.handle_lost(peer.node, loss);
                // A connection that merely closed is reopened immediately, which shows whether the process is gone.
                if loss != Loss::Closed {
                    cluster.replicas.handle_lost(now, peer, &mut self.state.store);
                }
                self.state.select_master_key();
                self.forget_lag_reports(now, peer.node);
                self.abandon_peer_requests(now, peer, effects);
            }
        }
    }

    /// Initializes this node's existing replicas, once. There may be very many, so this runs before the first iteration that serves
    /// clients.
    pub(crate) fn init_replicas(&mut self, now: Mono) {
        if let Some(cluster) = self.state.cluster.as_mut().filter(|cluster| !cluster.has_started) {
            (cluster.now, cluster.has_started) = (now, true);
            self.initialize_replicas();
        }
    }

    /// Runs the cluster work that must precede the store's end of iteration, because votes are written to its log.
    pub(crate) fn poll_cluster(&mut self, Now { mono: now, wall }: Now, effects: &mut Effects<Mail>) {
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.now = now;
        self.init_replicas(now);
        self.state.poll_founding(wall);
        self.poll_loss();
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.replicas.handle_store(now, &mut self.state.store, &mut (), effects);
        cluster.replicas.poll_timers(now, &mut self.state.store);
        while let Some(peer) = self.state.cluster.as_mut().and_then(|cluster| cluster.replicas.poll_silent())
        {
            self.abandon_peer_requests(now, peer, effects);
        }
        while let Some(id) = self.state.cluster.as_mut().and_then(|cluster| cluster.replicas.poll_refilled())
        {
            let name = self.state.catalog.name_of(id);
            tracing::info!("the replica of {name} on this node has been restored from the other replicas");
        }
        self.state.log_nodes_ahead();
        self.state.log_diverged_replicas();
        self.poll_leaders();
        // A request that waits for a change of this node's controller applies that change itself.
        self.handle_store(now, effects);
        self.apply_metadata(Offset(i64::MAX), effects);
        self.poll_caught_up(effects);
        self.poll_lease(now, effects);
        if let Some(cluster) = self.state.cluster.as_mut().filter(|cluster| cluster.applied > cluster.logged)
            && self.state.store.log_committed(PartitionId::METADATA)
        {
            cluster.logged = cluster.applied;
        }
        self.poll_echoes(now, effects);
        self.poll_forwarded(now, effects);
        self.state.poll_replicated_offsets(now);
    }
}

impl ShardState {
    /// Acts on the log's progress: leaders commit and send what is being written, and followers report. The sends take longer than the
    /// local disk operations, which are the effects from index `start` on, so they go ahead of those.
    #[inline(always)]
    pub(crate) fn feed_replicas(
        &mut self,
        start: usize,
        now: Mono,
        transport: &mut dyn Transport,
        effects: &mut Effects<Mail>,
    ) {
        let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else { return };
        cluster.now = now;
        let is_open = !cluster.is_given_up && !cluster.has_backlog();
        let stream = &mut LinkStream { links, past: &cluster.past, is_open };
        if cluster.replicas.send_to_followers(now, &mut self.store, stream, effects) || cluster.has_backlog()
        {
            self.send_replication_messages();
        }
        let disk = effects.len() - start;
        if let Some(links) = &mut self.links {
            links.try_send(transport);
            links.poll(now, effects);
        }
        if effects.len() - start > disk {
            effects[start..].rotate_left(disk);
        }
    }

    /// Sends a heartbeat, along with any condition that holds this node's replicas back.
    pub(crate) fn send_heartbeat(&mut self, now: Mono) {
        let has_lease = self.has_lease();
        let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else { return };
        if cluster.last_heartbeat.is_some_and(|last_heartbeat| now < last_heartbeat + HEARTBEAT_EVERY) {
            return;
        }
        cluster.last_heartbeat = Some(now);
        let is_full = self.store.lacks_disk_space();
        cluster
            .replicas
            .availability
            .set_degraded(now, !has_lease || cluster.lease.status.is_worse_connected);
        let decline = cluster.replicas.availability.decline().map(|decline| match decline {
            Decline::Degraded => Kind::Degraded,
            Decline::Drained => Kind::Drained,
        });
        for peer in links.connected() {
            // A link whose queue is full has enough other traffic to act as a heartbeat.
            let _ = links.send(peer, encode(Kind::Alive, &(), []));
            if is_full {
                let _ = links.send(peer, encode(Kind::DiskFull, &(), []));
            }
            if let Some(kind) = decline {
                let _ = links.send(peer, encode(kind, &(), []));
            }
            if cluster.is_given_up {
                let _ = links.send(peer, encode(Kind::GivenUp, &(), []));
            }
        }
        self.send_disk_progress();
    }

    /// Returns the shard of another node that owns a partition there.
    #[inline(always)]
    pub fn counterpart(&self, node: NodeId, partition: PartitionId) -> Option<Peer> {
        let shards = self.links.as_ref()?.shards(node)?;
        Some(Peer { node, shard: placement::owner(partition, shards) })
    }
}
