//! Replication: the replicas of a partition elect a leader, follow its log, and agree on what is committed.
//!
//! This is Raft, adapted to this log, as logic without IO on top of the shard's [`Store`]: it takes messages and time, and returns
//! messages. One log holds the votes, epochs and records of all partitions of a shard, so the durable state is always a prefix of what was
//! done. A replica sends a message about its own state only once the log is durable that far.
//!
//! Messages may be lost, delayed or reordered. The following rules keep that safe. The simulator must catch incorrect variants of them
//! (`tests/sim/mutations/cluster`).
//!
//! | rule | enforced by |
//! |---|---|
//! | A replica votes once per epoch, never for a log behind its own, and responds once that is durable. | `handle_request`, `grant_vote`, `stand` |
//! | It follows no leader of an older epoch, and steps down when it learns of a newer one. | `handle_append`, `handle_restart`, `observe` |
//! | Only a conflict truncates its log, after the last position (epoch and offset) that both logs have. | `take` |
//! | It drops no record that it knows to be committed, unless an operator has accepted a loss. | `keeps_committed` |
//! | It acknowledges only what is durable and proven to match its leader's log. | `acknowledge` |
//! | A record is committed when a majority of the latest voters has it and the start of its leader's epoch. | `commit` |
//! | The leader's commit offset applies only as far as both logs are proven to match. | `handle_append`, `handle_committed` |
//! | A log is reset to the start of another only if it lacks that start, and it keeps its vote. | `LogShape::needs`, `handle_restart` |
//! | A deletion is acknowledged once a later entry is committed, which no replica takes before the log start. | `take`, `check_pending_deletions` |
//! | Voters change one at a time, once the start of the leader's epoch is committed. | `check_membership_changes` |
//! | A replica without a vote is sent nothing before then. | `send_appends` |
//! | The voters of a moved partition change only by decisions made since its leader was elected. | `may_change_voters` |
//! | A replica that lost acknowledged data does not vote until it has everything again. | `no_vote`, `restore_vote_if_refilled` |
//! | The vote of one that may have lost unsynced records counts only if all voters vote. | `are_quorum`, `resolve_doubt_if_caught_up` |
//! | One that may have lost a vote acknowledges nothing until all others follow the same leader. | `can_spare`, `note_follows` |
//! | If most voters are permanently lost, a replica continues only if all survivors vote for it. | `inherit`, `are_quorum` |
//! | It does so in a new range of a million epochs, in which no replica stands that has only heard of it. | `epoch_before`, `may_stand_after` |
//!
//! Reading order: `position` (log comparison), `message`, this file (the replicas of a shard), `table`, `election`, `quorum`, `leading`,
//! `follower`, `stream`, `entries`, `following`, `backpressure`, `empty_batches`, `membership`, `moves`, `in_sync`, `status`, `transfer`, `stalls`,
//! `full_disk`, `pause`, `balance`, `refill`, `deletions`, `log_starts`, `catching_up`, `throttle`, `uncommitted_reserve`, `loss`,
//! `divergence`, `leadership_check`.

pub mod drain;
pub mod leadership_check;
pub mod message;
pub mod moves;
pub mod position;
pub mod status;
pub mod stream;

mod backpressure;
mod balance;
mod catching_up;
mod deletions;
mod divergence;
mod election;
mod election_limit;
mod empty_batches;
mod entries;
mod follower;
mod following;
mod full_disk;
mod in_sync;
mod leading;
mod log_starts;
mod loss;
mod membership;
mod outbox;
mod pause;
mod quorum;
mod refill;
mod replica_state;
mod stalls;
mod table;
#[cfg(test)]
mod testing;
mod throttle;
mod timers;
mod transfer;
mod uncommitted_reserve;

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_wal::state::Vote;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId};
use ringmain_wire::peer::Peer;

use crate::effect::Effects;
use crate::store::Store;
use crate::time::Mono;
use crate::time::earliest;

pub use catching_up::CATCH_UP_RATE_DEFAULT;

use catching_up::CatchUpReads;
use divergence::Divergences;
use election_limit::Elections;
use message::{Body, Message};
use outbox::Outbox;
use pause::{PEER_CHECK_GAP_MAX, PeerLiveness};
use position::Position;
use refill::{epoch_of, is_refill_vote};
use replica_state::{LocalReplica, Role};
use stream::{AppendStream, durable_message};
use table::ReplicaTable;
use throttle::Throttle;
pub use transfer::Transfers;
use transfer::{Succession, succession};

/// A peer that is silent for this long is considered lost. Each peer sends several messages within this time.
pub const SILENCE_MAX: Duration = Duration::from_millis(600);
/// The interval between heartbeats when a node has nothing else to send.
pub const HEARTBEAT_EVERY: Duration = Duration::from_millis(100);
/// The delay between the election attempts of successive candidates after a leader is lost.
const ELECTION_STAGGER: Duration = Duration::from_millis(40);
/// A candidate without a response retries after this time plus a random delay of up to the same again.
const ELECTION_RETRY_DELAY: Duration = Duration::from_millis(150);

/// A change of a partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    /// The partition.
    pub partition: PartitionId,
    /// The newest known epoch.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, if known. This node is reported only once it can serve.
    pub leader: Option<NodeId>,
}

/// All replicas of replicated partitions on one shard.
#[derive(Debug)]
pub struct Replicas {
    node: NodeId,
    local_replicas: ReplicaTable,
    outbox: Outbox,
    /// The reachable peers. Lost peers are removed.
    liveness: SortedMap<Peer, PeerLiveness>,
    /// The election timers of replicas without a leader.
    timers: SortedSet<(Mono, PartitionId)>,
    elections: Elections,
    /// Partitions led here whose followers may need a message.
    due: SortedSet<PartitionId>,
    /// Partitions led here whose followers owe a response or do not know the latest high watermark.
    open: SortedSet<PartitionId>,
    /// Partitions led here whose committed records are not yet on as many replicas as a request requires.
    pending: SortedSet<PartitionId>,
    /// Partitions followed here with a batch that could not be appended for lack of capacity, and its size.
    awaiting_capacity: SortedMap<PartitionId, usize>,
    /// Partitions led here that cannot commit because full disks leave no majority.
    stuck: SortedSet<PartitionId>,
    /// Nodes for which more data is queued than their connections accept.
    congested: Vec<NodeId>,
    changes: VecDeque<LeaderChange>,
    /// Peers that were silent for too long.
    silent: VecDeque<Peer>,
    /// Local replicas that have been refilled.
    refilled: VecDeque<PartitionId>,
    /// Local replicas that were to continue without most voters, each with a node that has more data.
    ahead: VecDeque<(PartitionId, NodeId)>,
    /// Partitions whose leadership is being transferred from here to another replica.
    pub transfers: Transfers,
    /// Replicas that are no longer voters, regardless of what the logs record.
    lost: SortedSet<ReplicaId>,
    /// Partitions whose leadership was handed from here to other replicas.
    successions: SortedMap<PartitionId, Succession>,
    /// Partitions led here whose voters may differ from the desired ones.
    changing: SortedSet<PartitionId>,
    /// Partitions led here with a request waiting for a deletion to be committed: the log end at that point, and since when.
    deleting: SortedMap<PartitionId, (Position, Mono)>,
    /// Partitions led here instead of by their preferred leader.
    non_preferred: SortedSet<PartitionId>,
    balanced_at: Mono,
    /// The log is stalled, so nothing can be led here.
    is_stalled: bool,
    /// Whether this node wants to lead.
    pub availability: drain::Availability,
    /// Local replicas that are damaged.
    damaged_replicas: SortedSet<PartitionId>,
    damage_reported_at: Mono,
    divergences: Divergences,
    catching_up: CatchUpReads,
    throttle: Throttle,
    /// How often a follower was in sync at one sample and not at the next.
    isr_shrinks: u64,
    checked_at: Mono,
    /// When this shard resumed after a pause. Others may have made decisions that it has not received yet.
    resumed_at: Option<Mono>,
    random: u64,
}

impl Replicas {
    /// Creates the replica set of `node`. `seed` randomizes election retries, so that nodes do not retry together.
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self {
            node,
            local_replicas: ReplicaTable::default(),
            outbox: Outbox::default(),
            liveness: SortedMap::new(),
            timers: SortedSet::new(),
            elections: Elections::default(),
            due: SortedSet::new(),
            open: SortedSet::new(),
            pending: SortedSet::new(),
            awaiting_capacity: SortedMap::new(),
            stuck: SortedSet::new(),
            congested: Vec::new(),
            changes: VecDeque::new(),
            silent: VecDeque::new(),
            refilled: VecDeque::new(),
            ahead: VecDeque::new(),
            transfers: Transfers::default(),
            lost: SortedSet::new(),
            successions: SortedMap::new(),
            changing: SortedSet::new(),
            deleting: SortedMap::new(),
            non_preferred: SortedSet::new(),
            balanced_at: Mono::default(),
            is_stalled: false,
            availability: drain::Availability::default(),
            damaged_replicas: SortedSet::new(),
            damage_reported_at: Mono::default(),
            divergences: Divergences::default(),
            catching_up: CatchUpReads::default(),
            throttle: Throttle::default(),
            isr_shrinks: 0,
            checked_at: Mono::default(),
            resumed_at: None,
            random: seed | 1,
        }
    }

    /// Returns whether this shard has no replicas.
    pub fn is_empty(&self) -> bool {
        self.local_replicas.is_empty()
    }

    /// Returns whether this node leads the partition and can serve it, which requires knowing what was committed before.
    pub fn leads(&self, id: PartitionId) -> bool {
        matches!(self.local_replicas.get(&id).map(|replica| &replica.role), Some(Role::Leader(leading)) if leading.is_confirmed)
    }

    /// Returns the newest known epoch of a partition.
    pub fn epoch(&self, id: PartitionId) -> Option<LeaderEpoch> {
        self.local_replicas.get(&id).map(|replica| replica.epoch)
    }

    /// Returns an offset that covers everything committed when this replica last heard from the leader, or `None` if that is not known yet.
    pub fn committed_by_leader(&self, id: PartitionId, store: &Store) -> Option<Offset> {
        let (replica, partition) = (self.local_replicas.get(&id)?, store.partition(id)?);
        match &replica.role {
            Role::Leader(leading) => leading.is_confirmed.then(|| partition.high_watermark()),
            Role::Follower(following) => {
                // A newly elected leader may not know the commit offset, but everything committed precedes its epoch.
                let begun = partition.shape().start_of(replica.epoch)?;
                following.committed.map(|committed| committed.max(begun))
            }
            Role::PreCandidate { .. } | Role::Candidate { .. } => None,
        }
    }

    /// Handles a notice from the leader of `epoch`, separate from its appends, that records below `offset` are committed.
    pub fn handle_committed(&self, id: PartitionId, epoch: LeaderEpoch, offset: Offset, store: &mut Store) {
        let is_sound = store.partition(id).is_some_and(|partition| !partition.is_damaged());
        if let Some(replica) =
            self.local_replicas.get(&id).filter(|replica| is_sound && replica.epoch == epoch)
            && let Role::Follower(following) = &replica.role
        {
            store.commit(id, offset.min(following.proven.offset));
        }
    }

    /// Adds the replica `me` of a partition that is in the store. `initial` are its voters until its log names others. The first of them
    /// stands for election first.
    pub fn add(&mut self, now: Mono, store: &Store, id: PartitionId, me: ReplicaId, initial: Voters) {
        self.disarm(id);
        let Some(partition) = store.partition(id) else { return };
        let mut epoch = epoch_of(partition.vote()).max(partition.epochs().last().unwrap_or_default());
        if partition.vote() == Vote::default() && partition.end() > Offset::ZERO {
            // A single node has led it in an epoch for each start, with or without records. Clients and the tier know those epochs.
            epoch = epoch.max(partition.leader_epoch());
        }
        if partition.is_damaged() {
            self.damaged_replicas.insert(id);
        }
        let voters = partition.voters().unwrap_or(&initial);
        let rank = voters.0.iter().position(|voter| *voter == me).unwrap_or(voters.0.len());
        // A replica that is added after others were declared lost is not a survivor, and must not consider itself the only one left.
        let elected_since_loss = !self.lost.is_empty() && !initial.0.contains(&me);
        let has_restarted = partition.epochs().last().is_some();
        self.local_replicas.insert(
            id,
            LocalReplica { elected_since_loss, has_restarted, ..LocalReplica::new(me, initial, epoch) },
        );
        self.arm(id, now + ELECTION_STAGGER * u32::try_from(rank).unwrap_or(u32::MAX));
    }

    /// Removes a partition's replica from this node.
    pub fn remove(&mut self, id: PartitionId) {
        self.disarm(id);
        self.local_replicas.remove(id);
        self.due.remove(&id);
        self.open.remove(&id);
        self.transfers.remove(id);
        self.successions.remove(&id);
        self.non_preferred.remove(&id);
        self.damaged_replicas.remove(&id);
        self.awaiting_capacity.remove(&id);
        self.stuck.remove(&id);
        self.divergences.remove(id);
    }

    /// Records that a message of any kind was received from a peer.
    #[inline(always)]
    pub fn handle_peer_activity(&mut self, now: Mono, peer: Peer) {
        if let Some(liveness) = self.liveness.get_mut(&peer) {
            liveness.last = now;
        } else {
            let liveness = PeerLiveness::new(now);
            self.liveness.insert(peer, liveness);
            self.wake_leaderless_replicas(now);
            // Its replicas were sent nothing while it was considered lost.
            self.handle_connected(peer);
        }
    }

    /// Handles a new connection to a peer. Messages in flight on a previous one may be lost.
    pub fn handle_connected(&mut self, peer: Peer) {
        for (&id, replica) in self.local_replicas.iter_mut() {
            if let Role::Leader(leading) = &mut replica.role
                && leading.start_over(peer.node)
            {
                self.due.insert(id);
            }
        }
    }

    /// Handles the loss of a peer, whose process ended or which was silent for too long.
    pub fn handle_lost(&mut self, now: Mono, peer: Peer, store: &mut Store) {
        self.liveness.remove(&peer);
        self.local_replicas.activate_all();
        let orphans: Vec<PartitionId> = self
            .local_replicas
            .iter()
            .filter(|(_, replica)| replica.leader() == Some(peer))
            .map(|(&id, _)| id)
            .collect();
        for id in orphans {
            let rank = self.succession_rank(store, id, peer.node);
            self.forget_leader(id);
            self.arm(id, now + ELECTION_STAGGER * rank);
        }
        self.check_leader_quorums(now, store);
    }

    /// Handles a message from a peer.
    #[inline(always)]
    pub fn handle_message<M>(
        &mut self,
        now: Mono,
        peer: Peer,
        message: &Message<&[u8]>,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let &Message { partition: id, epoch, from, ref body } = message;
        let (Some(replica), Some(partition)) = (self.local_replicas.get(&id), store.partition(id)) else {
            // This node's catalog is behind. The sender will retry.
            return;
        };
        match *body {
            Body::Append(ref append) => {
                if self.may_diverge(append.previous, partition) && self.keeps_committed(now, message, store) {
                    return;
                }
                self.handle_append(now, peer, (id, epoch, from), append, store, effects);
            }
            Body::Restart(ref restart) => {
                if !self.keeps_committed(now, message, store) {
                    self.handle_restart(now, peer, (id, epoch, from), restart, store, effects);
                }
            }
            Body::Appended { round, response } => {
                let is_awaited =
                    matches!(&replica.role, Role::Leader(leading) if leading.awaits_confirmations());
                self.handle_response(now, (id, epoch, from), round, response, store);
                if is_awaited {
                    self.note_follows(now, (id, epoch, from), round, store);
                    self.note_leadership_ack((id, epoch, from), round, response);
                }
            }
            Body::RequestVote { position, is_real } => {
                self.note_ahead(id, from, position, store);
                self.handle_request(now, peer, (id, epoch, from), position, is_real, store);
            }
            Body::Voted { .. } | Body::VotedInDoubt { .. } => {
                self.handle_vote_response(now, message, store, effects);
            }
            Body::TimeoutNow => self.handle_timeout_now(now, (id, epoch, from), store),
        }
    }

    /// Reacts to progress in the store, such as a higher durable position. Call this after every change to the store.
    #[inline(always)]
    pub fn handle_store<M>(
        &mut self,
        now: Mono,
        store: &mut Store,
        stream: &mut impl AppendStream,
        effects: &mut Effects<M>,
    ) {
        while let Some(id) = store.poll_advanced() {
            let Some(replica) = self.local_replicas.get_mut(&id) else { continue };
            if let Role::Leader(leading) = &replica.role {
                if !leading.awaits_followers() {
                    self.commit(id, store);
                }
            } else if let Some(partition) = store.partition(id) {
                // The stream must not overtake a message.
                if let Some((leader, durable)) = replica.poll_durable(partition, false)
                    && (self.outbox.has_messages() || !stream.try_acknowledge(leader, &durable))
                {
                    self.outbox.send(leader, durable_message(self.node, &durable));
                }
                if is_refill_vote(partition.vote()) {
                    self.restore_vote_if_refilled(id, store);
                }
            }
        }
        if !self.awaiting_capacity.is_empty() {
            self.report_freed_capacity(store);
        }
        while let Some(id) = store.poll_damaged() {
            self.handle_damage(id);
        }
        while let Some(message) = self.outbox.poll_own(store.durable_upto()) {
            self.handle_vote_response(now, &message, store, effects);
        }
    }

    /// Starts the elections that are due. Call this after [`handle_store`](Self::handle_store) and before the store's iteration ends,
    /// because it writes votes to the log.
    pub fn poll_timers(&mut self, now: Mono, store: &mut Store) {
        self.handle_time(now, store);
        // Nothing else can be decided without the metadata, so its election does not wait for others.
        let metadata = || self.local_replicas.get(&PartitionId::METADATA)?.election_at;
        if !self.timers.is_empty() && metadata().is_some_and(|due| due <= now) {
            self.disarm(PartitionId::METADATA);
            self.start_pre_vote(now, PartitionId::METADATA, store);
        }
        while let Some(&(due, id)) = self.timers.first()
            && due <= now
            && self.elections.has_capacity_for(id)
        {
            self.disarm(id);
            self.start_pre_vote(now, id, store);
        }
        if now >= self.checked_at + HEARTBEAT_EVERY {
            self.run_periodic_checks(now, store);
        }
    }

    /// Runs the periodic checks for conditions that no message signals.
    fn run_periodic_checks(&mut self, now: Mono, store: &mut Store) {
        let span = now.since(self.checked_at);
        let has_paused = span > PEER_CHECK_GAP_MAX;
        self.checked_at = now;
        self.update_live_rate(span, store);
        if has_paused {
            self.handle_pause(now, span, store);
        }
        self.check_silent_peers(now, store);
        self.expire_slow_elections(now);
        // Writes queued before a pause may only be submitted now, which is not a stall.
        if !has_paused {
            self.check_log_stall(now, store);
        }
        self.transfer_if_disk_full(now, store);
        drain::transfer_leaderships(self, now, store);
        self.check_stuck_partitions(now, store);
        self.grant_uncommitted_reserve(now, store);
        self.check_overdue_responses(now, store);
        self.check_min_in_sync(now, store);
        self.report_damage_to_leaders(now);
        self.check_preferred_leaders(now, store);
        self.check_transfers(now, store);
        self.check_membership_changes(now, store);
        self.check_pending_deletions(now, store);
        self.log_commit_offsets(now, self.is_sample_due(now), store);
        self.sample_follower_progress(now, store);
    }

    /// Returns when [`poll_timers`](Self::poll_timers) must be called next if no event arrives first.
    #[inline(always)]
    pub fn deadline(&self) -> Option<Mono> {
        let look = (!self.local_replicas.is_empty()).then_some(self.checked_at + HEARTBEAT_EVERY);
        if self.due.len() + self.changes.len() + self.refilled.len() + self.silent.len() > 0 {
            return Some(Mono(0));
        }
        let (has_timer, read) = (!self.timers.is_empty(), self.catching_up.deadline());
        if !has_timer && read.is_none() {
            return look;
        }
        // Replicas waiting for an election slot proceed when an election ends, or at the next periodic check.
        let timer = self.timers.first().filter(|_| !self.elections.is_full()).map(|&(due, _)| due);
        earliest([look, timer, read])
    }

    /// Returns the next message to send.
    #[inline(always)]
    pub fn poll_message(&mut self, store: &Store) -> Option<(NodeId, Message)> {
        self.outbox.poll(store.durable_upto())
    }

    /// Returns the next leader change.
    pub fn poll_change(&mut self) -> Option<LeaderChange> {
        self.changes.pop_front()
    }

    /// Sets the nodes whose connections are congested. Their replicas are sent nothing new until the backlog is sent.
    #[inline]
    pub fn note_congested(&mut self, nodes: Vec<NodeId>) {
        if self.congested.is_empty() && nodes.is_empty() {
            return;
        }
        if self.congested.iter().any(|node| !nodes.contains(node)) {
            self.due.extend(&self.open);
        }
        self.congested = nodes;
    }

    /// Returns the next peer that was silent for too long. Requests to it may never get a response.
    pub fn poll_silent(&mut self) -> Option<Peer> {
        self.silent.pop_front()
    }

    /// Returns the next local replica that has been refilled from the others.
    pub fn poll_refilled(&mut self) -> Option<PartitionId> {
        self.refilled.pop_front()
    }

    /// Returns the next partition whose local replica cannot continue as [`inherit`](Self::inherit) requested, and the node that has more
    /// data.
    pub fn poll_ahead(&mut self) -> Option<(PartitionId, NodeId)> {
        self.ahead.pop_front()
    }

    /// Returns the effective voters of a replica.
    fn voters(&self, id: PartitionId, store: &Store) -> Voters {
        if let Some(heirs) = self.local_replicas.get(&id).and_then(|replica| replica.heirs.clone()) {
            return heirs;
        }
        let Voters(mut voters) = self.configured_voters(id, store);
        // Disks that were declared lost may be found and vote again.
        if !self.lost.is_empty()
            && let Some(replica) = self.local_replicas.get(&id).filter(|replica| !replica.elected_since_loss)
        {
            voters.retain(|voter| !self.lost.contains(voter));
            if voters.is_empty() {
                // This replica was not a voter yet, and is the only one left.
                voters.push(replica.me);
            }
        }
        Voters(voters)
    }

    /// Returns the configured voters, including lost ones.
    fn configured_voters(&self, id: PartitionId, store: &Store) -> Voters {
        let named = store.partition(id).and_then(|partition| partition.voters().cloned());
        named
            .or_else(|| self.local_replicas.get(&id).map(|replica| replica.initial.clone()))
            .unwrap_or_default()
    }

    /// Returns this replica's rank among the successors of the leader `lost`.
    fn succession_rank(&self, store: &Store, id: PartitionId, lost: NodeId) -> u32 {
        let successors = succession(id, &self.voters(id, store), lost);
        successors.iter().position(|voter| voter.node == self.node).unwrap_or(successors.len()) as u32
    }

    /// Declares peers lost that have been silent for too long.
    fn check_silent_peers(&mut self, now: Mono, store: &mut Store) {
        let silent = self.liveness.iter().filter(|(_, liveness)| now.since(liveness.last) > SILENCE_MAX);
        for peer in silent.map(|(&peer, _)| peer).collect::<Vec<_>>() {
            self.silent.push_back(peer);
            self.handle_lost(now, peer, store);
        }
    }

    /// Steps down in every partition whose majority is unreachable. Another replica may lead, and requests must not wait here.
    fn check_leader_quorums(&mut self, now: Mono, store: &mut Store) {
        let nodes: SortedSet<NodeId> = self.liveness.keys().map(|peer| peer.node).collect();
        let leading =
            self.local_replicas.iter().filter(|(_, replica)| matches!(replica.role, Role::Leader(_)));
        let alone: Vec<PartitionId> = leading
            .map(|(&id, _)| id)
            .filter(|&id| {
                let Voters(voters) = self.voters(id, store);
                let there =
                    voters.iter().filter(|voter| voter.node == self.node || nodes.contains(&voter.node));
                there.count() * 2 <= voters.len()
            })
            .collect();
        for id in alone {
            self.step_down(now, id, store);
        }
    }

    fn note_change(&mut self, id: PartitionId, leader: Option<NodeId>) {
        if let Some(replica) = self.local_replicas.get(&id) {
            self.changes.push_back(LeaderChange { partition: id, epoch: replica.epoch, leader });
        }
    }
}
