//! Replication: the copies of a partition elect a leader, follow its log, and agree on what is committed.
//!
//! Raft, shaped for this log. Logic without IO over the shard's [`Store`]: messages and time in, messages out. One log holds votes,
//! epochs and records of all partitions of a shard, so what is durable is always a prefix of what was done. What a copy says of itself
//! goes out only when the log has come as far.
//!
//! Messages may be lost, and come late or in any order. These rules keep that safe; the simulator has to catch wrong variants of them
//! (`tests/sim/mutations/cluster`).
//!
//! | rule | kept by |
//! |---|---|
//! | A copy votes once an epoch, for no log behind its own, and says so when that is durable. | `handle_asked`, `give_vote`, `stand` |
//! | It follows nobody of an older epoch than it knows, and leads no longer once it knows a newer one. | `handle_append`, `handle_restart`, `observe` |
//! | Only a conflict cuts its log: behind the last position, epoch and offset, that both have. | `take` |
//! | It acknowledges what is durable and proven equal to its leader's log. | `acknowledge` |
//! | A record is committed when a majority of the newest voters has it, and the start of its leader's epoch. | `commit` |
//! | What a leader says to be committed counts as far as both logs are proven equal. | `handle_append`, `handle_committed` |
//! | A log gives way to the beginning of another only where it lacks that, and keeps its vote. | `LogShape::needs`, `handle_restart` |
//! | Who deletes records is told so when an entry behind that is committed, which no copy takes before the log start. | `take`, `look_for_deletions` |
//! | Voters change one at a time, once the start of the leader's epoch is committed. | `look_for_members` |
//! | A copy without a vote is sent nothing before that. | `feed` |
//! | Those of a partition that has moved change only by what was decided since its leader was elected. | `may_change_voters` |
//! | A copy that lost what it had acknowledged gives no vote before it has everything again. | `no_vote`, `look_for_votes` |
//! | One that may have forgotten a vote acknowledges nothing before all others follow the same leader. | `can_spare`, `note_follows` |
//! | Where most voters are lost for good, one goes on only if all copies that are left vote for it. | `inherit`, `are_enough` |
//! | It does so in a new million of epochs, in which nobody stands who has only heard of it. | `epoch_before`, `may_stand_after` |
//!
//! Reading order: `position` (logs compared), `message`, this file (the copies of a shard), `election`, `leading`, `follower`, `entries`,
//! `following`, `room`, `emptied`, `membership`, `moves`, `in_sync`, `status`, `transfer`, `stalls`, `full_disk`, `pause`, `balance`,
//! `refill`, `deletions`, `log_starts`, `catching_up`, `throttle`, `crowd`, `loss`, `roll_call`.

pub mod message;
pub mod moves;
pub mod position;
pub mod roll_call;
pub mod status;

mod balance;
mod catching_up;
mod contest;
mod copy;
mod crowd;
mod deletions;
mod election;
mod emptied;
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
mod refill;
mod room;
mod stalls;
#[cfg(test)]
mod testing;
mod throttle;
mod transfer;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId};
use ringmain_wire::peer::Peer;

use crate::effect::Effects;
use crate::store::Store;
use crate::time::Mono;

pub use catching_up::CATCH_UP_RATE_DEFAULT;

use catching_up::CatchingUp;
use contest::Elections;
use copy::{Copy, Role};
use message::{Body, Message};
use outbox::Outbox;
use pause::LOOKS_WITHIN;
use position::Position;
use refill::epoch_of;
use status::Looks;
use throttle::Throttle;
use transfer::{Succession, Transfer, succession};

/// A peer that says nothing for so long counts as gone; each says something several times in that time.
pub const SILENCE_MAX: Duration = Duration::from_millis(600);
/// How often a node says that it is there, when it has nothing else to say.
pub const HEARTBEAT_EVERY: Duration = Duration::from_millis(100);
/// When the next of those who may follow a lost leader stands, if the ones before did not.
const RANK_STEP: Duration = Duration::from_millis(40);
/// A candidate without an answer tries again after this and up to as much again.
const RETRY_AFTER: Duration = Duration::from_millis(150);

/// Who leads a partition has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    /// The partition.
    pub partition: PartitionId,
    /// The newest epoch known.
    pub epoch: LeaderEpoch,
    /// Who leads in it, as far as that is known. This node only once it can serve.
    pub leader: Option<NodeId>,
}

/// When a peer was heard.
#[derive(Clone, Copy, Debug)]
struct Heard {
    /// It has not been silent since.
    since: Mono,
    last: Mono,
    /// When it last said that its disk is full.
    disk_full_at: Option<Mono>,
    /// When it last said that its cluster has gone on without its data directory.
    given_up_at: Option<Mono>,
}

/// All copies that one shard has of replicated partitions.
#[derive(Debug)]
pub struct Replicas {
    node: NodeId,
    copies: BTreeMap<PartitionId, Copy>,
    outbox: Outbox,
    /// Peers that are there; those that were lost are not among them.
    heard: BTreeMap<Peer, Heard>,
    /// When copies without a leader stand.
    timers: BTreeSet<(Mono, PartitionId)>,
    elections: Elections,
    /// Partitions led here whose followers may have something to be told.
    due: BTreeSet<PartitionId>,
    /// Partitions led here whose followers owe an answer, or do not know the newest high watermark.
    open: BTreeSet<PartitionId>,
    /// Partitions led here with committed records that are not on as many copies as somebody wants.
    unanswered: BTreeSet<PartitionId>,
    /// Partitions followed here with a batch that found no room, and its bytes.
    without_room: BTreeMap<PartitionId, usize>,
    /// Partitions led here that commit nothing because full disks leave no majority.
    stuck: BTreeSet<PartitionId>,
    /// Nodes to which more waits to be sent than their connections take.
    congested: BTreeSet<NodeId>,
    changes: VecDeque<LeaderChange>,
    /// Peers that were silent for too long.
    silent: VecDeque<Peer>,
    /// Copies here that have been filled again.
    refilled: VecDeque<PartitionId>,
    /// Copies here that were to go on without most voters, and nodes that have more.
    ahead: VecDeque<(PartitionId, NodeId)>,
    /// Partitions led here that another copy is to lead.
    transfers: BTreeMap<PartitionId, Transfer>,
    /// Copies that are voters no longer, whatever logs say.
    lost: BTreeSet<ReplicaId>,
    /// Partitions that were led here until others were to.
    successions: BTreeMap<PartitionId, Succession>,
    /// Partitions led here whose voters may not be those that are wanted.
    changing: BTreeSet<PartitionId>,
    /// Partitions led here where somebody waits until a deletion lasts: behind which end of the log, and since when.
    deleting: BTreeMap<PartitionId, (Position, Mono)>,
    /// Partitions led here in place of the copy that is to lead.
    lent: BTreeSet<PartitionId>,
    balanced_at: Mono,
    /// The log hangs: nothing can be led here.
    is_stalled: bool,
    /// This node is about to stop, and leads nothing any more.
    is_leaving: bool,
    /// Copies here with something damaged.
    unsound: BTreeSet<PartitionId>,
    told_damage_at: Mono,
    catching_up: CatchingUp,
    throttle: Throttle,
    looks: Looks,
    looked_at: Mono,
    /// This shard stood still until then, and others may have decided something that it has not heard yet.
    woken_at: Option<Mono>,
    random: u64,
}

impl Replicas {
    /// Copies of node `node`; `seed` sets apart when candidates of several nodes try again.
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self {
            node,
            copies: BTreeMap::new(),
            outbox: Outbox::default(),
            heard: BTreeMap::new(),
            timers: BTreeSet::new(),
            elections: Elections::default(),
            due: BTreeSet::new(),
            open: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            without_room: BTreeMap::new(),
            stuck: BTreeSet::new(),
            congested: BTreeSet::new(),
            changes: VecDeque::new(),
            silent: VecDeque::new(),
            refilled: VecDeque::new(),
            ahead: VecDeque::new(),
            transfers: BTreeMap::new(),
            lost: BTreeSet::new(),
            successions: BTreeMap::new(),
            changing: BTreeSet::new(),
            deleting: BTreeMap::new(),
            lent: BTreeSet::new(),
            balanced_at: Mono::default(),
            is_stalled: false,
            is_leaving: false,
            unsound: BTreeSet::new(),
            told_damage_at: Mono::default(),
            catching_up: CatchingUp::default(),
            throttle: Throttle::default(),
            looks: Looks::default(),
            looked_at: Mono::default(),
            woken_at: None,
            random: seed | 1,
        }
    }

    /// Whether this shard has none.
    pub fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    /// Whether this node leads the partition and can serve it: what was committed before is known.
    pub fn leads(&self, id: PartitionId) -> bool {
        matches!(self.copies.get(&id).map(|copy| &copy.role), Some(Role::Leader(leading)) if leading.is_confirmed)
    }

    /// The newest epoch known of a partition.
    pub fn epoch(&self, id: PartitionId) -> Option<LeaderEpoch> {
        self.copies.get(&id).map(|copy| copy.epoch)
    }

    /// Whoever has all records below this has all that was committed when this copy last heard the leader. None while that is not known.
    pub fn committed_by_leader(&self, id: PartitionId, store: &Store) -> Option<Offset> {
        let (copy, partition) = (self.copies.get(&id)?, store.partition(id)?);
        match &copy.role {
            Role::Leader(leading) => leading.is_confirmed.then(|| partition.high_watermark()),
            Role::Follower(following) => {
                // A leader that was just elected may not know how much is committed. All of that stands before its epoch.
                let begun = partition.shape().start_of(copy.epoch)?;
                following.committed.map(|committed| committed.max(begun))
            }
            Role::Canvassing { .. } | Role::Candidate { .. } => None,
        }
    }

    /// The leader of that epoch says, apart from its appends, that records below `offset` are committed.
    pub fn handle_committed(&self, id: PartitionId, epoch: LeaderEpoch, offset: Offset, store: &mut Store) {
        let is_sound = store.partition(id).is_some_and(|partition| !partition.is_damaged());
        if let Some(copy) = self.copies.get(&id).filter(|copy| is_sound && copy.epoch == epoch)
            && let Role::Follower(following) = &copy.role
        {
            store.commit(id, offset.min(following.proven.offset));
        }
    }

    /// Takes up the copy `me` of a partition that the store has. `initial` are its voters until its log names others; the first
    /// of them stands first.
    pub fn add(&mut self, now: Mono, store: &Store, id: PartitionId, me: ReplicaId, initial: Voters) {
        self.disarm(id);
        let Some(partition) = store.partition(id) else { return };
        let epoch = epoch_of(partition.vote()).max(partition.epochs().last().unwrap_or_default());
        if partition.is_damaged() {
            self.unsound.insert(id);
        }
        let voters = partition.voters().unwrap_or(&initial);
        let rank = voters.0.iter().position(|voter| *voter == me).unwrap_or(voters.0.len());
        // One that arrives after others were given up is no survivor: it must not take itself for the only one left.
        let has_gone_on = !self.lost.is_empty() && !initial.0.contains(&me);
        self.copies.insert(id, Copy { has_gone_on, ..Copy::new(me, initial, epoch) });
        self.arm(id, now + RANK_STEP * u32::try_from(rank).unwrap_or(u32::MAX));
    }

    /// The partition is gone from this node.
    pub fn remove(&mut self, id: PartitionId) {
        self.disarm(id);
        self.copies.remove(&id);
        self.due.remove(&id);
        self.open.remove(&id);
        self.transfers.remove(&id);
        self.successions.remove(&id);
        self.lent.remove(&id);
        self.unsound.remove(&id);
        self.without_room.remove(&id);
        self.stuck.remove(&id);
    }

    /// A peer said something, whatever it was.
    pub fn handle_heard(&mut self, now: Mono, peer: Peer) {
        if let Some(heard) = self.heard.get_mut(&peer) {
            heard.last = now;
        } else {
            let heard = Heard { since: now, last: now, disk_full_at: None, given_up_at: None };
            self.heard.insert(peer, heard);
            self.wake_orphans(now);
            // While it seemed gone, its copies were told nothing.
            self.handle_connected(peer);
        }
    }

    /// A connection to a peer is there, anew perhaps: what was under way to it may be lost.
    pub fn handle_connected(&mut self, peer: Peer) {
        for (&id, copy) in &mut self.copies {
            if let Role::Leader(leading) = &mut copy.role
                && leading.begin_anew(peer.node)
            {
                self.due.insert(id);
            }
        }
    }

    /// A peer is gone: its process ended, or it was silent for too long.
    pub fn handle_lost(&mut self, now: Mono, peer: Peer, store: &mut Store) {
        self.heard.remove(&peer);
        let orphans: Vec<PartitionId> =
            self.copies.iter().filter(|(_, copy)| copy.leader() == Some(peer)).map(|(&id, _)| id).collect();
        for id in orphans {
            let rank = self.rank_behind(store, id, peer.node);
            self.forget_leader(id);
            self.arm(id, now + RANK_STEP * rank);
        }
        self.look_for_majorities(now, store);
    }

    /// A message of a peer.
    pub fn handle_message<M>(
        &mut self,
        now: Mono,
        peer: Peer,
        message: Message,
        store: &mut Store,
        effects: &mut Effects<M>,
    ) {
        let Message { partition: id, epoch, from, body } = message;
        if !self.copies.contains_key(&id) || store.partition(id).is_none() {
            // The catalog of this node is behind: its sender tries again.
            return;
        }
        match body {
            Body::Append(append) => self.handle_append(now, peer, (id, epoch, from), append, store, effects),
            Body::Restart(restart) => {
                self.handle_restart(now, peer, (id, epoch, from), &restart, store, effects);
            }
            Body::Appended { round, answer } => {
                self.handle_answer(now, (id, epoch, from), round, answer, store);
                self.note_follows(now, (id, epoch, from), round, store);
                self.note_attendance((id, epoch, from), round, answer);
            }
            Body::AskVote { position, is_real } => {
                self.note_ahead(id, from, position, store);
                self.handle_asked(now, peer, (id, epoch, from), position, is_real, store);
            }
            Body::Voted { granted, is_real } => {
                self.handle_voted(now, (id, epoch, from), granted, is_real, store);
            }
            Body::TimeoutNow => self.handle_timeout_now(now, (id, epoch, from), store),
        }
    }

    /// The log may have become durable further on, and batches may have left for it. To be called after whatever happened to
    /// the store.
    pub fn handle_store(&mut self, now: Mono, store: &mut Store) {
        while let Some(id) = store.poll_advanced() {
            match self.copies.get(&id).map(|copy| &copy.role) {
                Some(Role::Leader(_)) => self.commit(id, store),
                Some(_) => {
                    self.acknowledge(id, false, store);
                    self.look_for_votes(id, store);
                }
                None => {}
            }
        }
        self.tell_of_room(store);
        while let Some(id) = store.poll_damaged() {
            self.handle_damage(id);
        }
        while let Some(id) = store.poll_frozen() {
            // Who follows has nobody to feed.
            if self.is_leader(id) {
                self.due.insert(id);
            }
        }
        while let Some(message) = self.outbox.poll_own(store.durable_upto()) {
            let Message { partition: id, epoch, from, body } = message;
            if let Body::Voted { granted, is_real } = body {
                self.handle_voted(now, (id, epoch, from), granted, is_real, store);
            }
        }
    }

    /// Lets those stand whose time has come. To be called behind [`handle_store`](Self::handle_store), and before the store's turn
    /// ends, because it puts votes into the log.
    pub fn poll_timers(&mut self, now: Mono, store: &mut Store) {
        self.handle_time(now, store);
        if self.timers.first().is_some_and(|&(due, _)| due <= now) {
            self.handle_timers(now, store);
        }
        if now >= self.looked_at + HEARTBEAT_EVERY {
            self.look_around(now, store);
        }
    }

    /// The time has come for some who have no leader.
    fn handle_timers(&mut self, now: Mono, store: &mut Store) {
        // Nothing else can be decided without the metadata, so it waits for no other election.
        let metadata = self.copies.get(&PartitionId::METADATA).and_then(|copy| copy.stands_at);
        if metadata.is_some_and(|due| due <= now) {
            self.disarm(PartitionId::METADATA);
            self.canvass(now, PartitionId::METADATA, store);
        }
        while let Some(&(due, id)) = self.timers.first()
            && due <= now
            && self.elections.has_room_for(id)
        {
            self.disarm(id);
            self.canvass(now, id, store);
        }
    }

    /// Looks for what happens by nothing being heard.
    fn look_around(&mut self, now: Mono, store: &mut Store) {
        let span = now.since(self.looked_at);
        let has_paused = span > LOOKS_WITHIN;
        self.looked_at = now;
        self.look_for_rate(span, store);
        if has_paused {
            self.handle_pause(now, span, store);
        }
        self.look_for_silence(now, store);
        self.look_for_elections(now);
        // What was to be written before a pause may leave only now.
        if !has_paused {
            self.look_for_stall(now, store);
        }
        self.look_for_room(now, store);
        self.look_for_stuck(now, store);
        self.look_for_crowd(now, store);
        self.look_for_answers(now, store);
        self.look_for_copies(now, store);
        self.look_for_damage(now);
        self.look_for_first_copies(now, store);
        self.look_for_successors(now, store);
        self.look_for_members(now, store);
        self.look_for_deletions(now, store);
        self.look_for_paces(now, store);
    }

    /// Tells followers what there is to tell. To be called after the store's turn, when what was appended has left for the log.
    pub fn feed_followers<M>(&mut self, now: Mono, store: &mut Store, effects: &mut Effects<M>) {
        self.handle_store(now, store);
        while let Some(id) = self.due.pop_first() {
            self.feed(now, id, store, effects);
        }
        // Old records come behind all that is new.
        while let Some(id) = self.catching_up.next_turn(now) {
            self.feed(now, id, store, effects);
        }
        self.catching_up.finish_turn(store);
    }

    /// When [`poll_timers`](Self::poll_timers) is wanted next if nothing happens before.
    pub fn deadline(&self) -> Option<Mono> {
        let look = (!self.copies.is_empty()).then_some(self.looked_at + HEARTBEAT_EVERY);
        // Those who wait for room go on when an election has ended, or with the next look.
        let timer = self.timers.first().filter(|_| !self.elections.is_full()).map(|&(due, _)| due);
        look.into_iter().chain(timer).chain(self.catching_up.deadline()).min()
    }

    /// The next message to be sent.
    pub fn poll_message(&mut self, store: &Store) -> Option<(NodeId, Message)> {
        self.outbox.poll(store.durable_upto())
    }

    /// The next change of a leader.
    pub fn poll_change(&mut self) -> Option<LeaderChange> {
        self.changes.pop_front()
    }

    /// More waits for these nodes than their connections take: their copies are sent nothing new before that is out.
    pub fn note_congested(&mut self, nodes: BTreeSet<NodeId>) {
        if !self.congested.is_subset(&nodes) {
            self.due.extend(&self.open);
        }
        self.congested = nodes;
    }

    /// The next peer that was silent for too long: what it was asked may never be answered.
    pub fn poll_silent(&mut self) -> Option<Peer> {
        self.silent.pop_front()
    }

    /// The next copy on this node that has been filled again from the others.
    pub fn poll_refilled(&mut self) -> Option<PartitionId> {
        self.refilled.pop_front()
    }

    /// The next partition whose copy here does not go on as [`inherit`](Self::inherit) would have it, because that node has more of it.
    pub fn poll_ahead(&mut self) -> Option<(PartitionId, NodeId)> {
        self.ahead.pop_front()
    }

    /// The voters that count for a copy.
    fn voters(&self, id: PartitionId, store: &Store) -> Voters {
        if let Some(heirs) = self.copies.get(&id).and_then(|copy| copy.heirs.clone()) {
            return heirs;
        }
        let Voters(mut voters) = self.named_voters(id, store);
        // Disks that were given up may be found again, and vote again.
        if !self.lost.is_empty()
            && let Some(copy) = self.copies.get(&id).filter(|copy| !copy.has_gone_on)
        {
            voters.retain(|voter| !self.lost.contains(voter));
            if voters.is_empty() {
                // It did not vote yet, and is the only one left.
                voters.push(copy.me);
            }
        }
        Voters(voters)
    }

    /// The same with those that are lost.
    fn named_voters(&self, id: PartitionId, store: &Store) -> Voters {
        let named = store.partition(id).and_then(|partition| partition.voters().cloned());
        named.or_else(|| self.copies.get(&id).map(|copy| copy.initial.clone())).unwrap_or_default()
    }

    /// How many others come before this copy when `lost` no longer leads.
    fn rank_behind(&self, store: &Store, id: PartitionId, lost: NodeId) -> u32 {
        let successors = succession(id, &self.voters(id, store), lost);
        successors.iter().position(|voter| voter.node == self.node).unwrap_or(successors.len()) as u32
    }

    /// Peers that have been silent for too long are lost.
    fn look_for_silence(&mut self, now: Mono, store: &mut Store) {
        let silent = self.heard.iter().filter(|(_, heard)| now.since(heard.last) > SILENCE_MAX);
        for peer in silent.map(|(&peer, _)| peer).collect::<Vec<_>>() {
            self.silent.push_back(peer);
            self.handle_lost(now, peer, store);
        }
    }

    /// Who leads and hears no majority leads no longer: another may, and nobody is to wait here.
    fn look_for_majorities(&mut self, now: Mono, store: &mut Store) {
        let nodes: BTreeSet<NodeId> = self.heard.keys().map(|peer| peer.node).collect();
        let leading = self.copies.iter().filter(|(_, copy)| matches!(copy.role, Role::Leader(_)));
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

    fn arm(&mut self, id: PartitionId, due: Mono) {
        self.disarm(id);
        if let Some(copy) = self.copies.get_mut(&id) {
            copy.stands_at = Some(due);
            self.timers.insert((due, id));
        }
    }

    /// The same, at a time that differs from that of others.
    fn arm_for_retry(&mut self, now: Mono, id: PartitionId) {
        // Xorshift (Marsaglia, 2003).
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let more_ns = self.random % u64::try_from(RETRY_AFTER.as_nanos()).unwrap_or(1);
        // A disk on which votes take longer than that needs more time.
        let tries = |copy: &Copy| copy.tries.saturating_sub(1).max(copy.canvassed.saturating_sub(2)).min(5);
        let tries = self.copies.get(&id).map_or(0, tries);
        self.arm(id, now + RETRY_AFTER * (1 << tries) + Duration::from_nanos(more_ns));
    }

    fn disarm(&mut self, id: PartitionId) {
        if let Some(due) = self.copies.get_mut(&id).and_then(|copy| copy.stands_at.take()) {
            self.timers.remove(&(due, id));
        }
    }

    fn note_change(&mut self, id: PartitionId, leader: Option<NodeId>) {
        if let Some(copy) = self.copies.get(&id) {
            self.changes.push_back(LeaderChange { partition: id, epoch: copy.epoch, leader });
        }
    }
}
