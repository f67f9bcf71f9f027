//! Tests of three replicas of a partition, each on a store with its own disk. Messages are delayed or lost, and nodes crash and lose power.

mod commits;
mod declines;
mod deletions;
mod full_disks;
mod health;
mod leadership;
mod links;
mod loss;
mod lost_votes;
mod power;
mod refill;
mod rollbacks;
mod stream;
mod votes;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use ringmain_wal::group::Generation;
use ringmain_wal::names::{parse_log_file_name, segment_file_name};
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordReader};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{NodeId, PartitionIndex, ShardId, TimestampMs, TopicId};
use ringmain_wire::peer::Peer;

use self::stream::{Frames, Streaming};
use super::disk::Disk;
use super::limits::flush_config;
use super::node::store_config;
use super::replayed::{Served, replay};
use crate::inspection::{Inspected, Unsound};
use crate::partition::producers::NewProducerPolicy;
use crate::replica::drain::handle_decline;
use crate::replica::message::Message;
use crate::replica::{HEARTBEAT_EVERY, Replicas};
use crate::store::*;

const NODES: usize = 3;
const ID: PartitionId = PartitionId::new(TopicId([9; 16]), PartitionIndex(0));
/// The ticket of requests that delete records.
const DELETION: Ticket = Ticket(u64::MAX);

fn peer(node: usize) -> Peer {
    Peer { node: NodeId(node as u32), shard: ShardId(0) }
}

struct Member {
    copy: ReplicaId,
    store: Store,
    disk: Disk,
    replicas: Replicas,
    /// The leader that this node reports to its clients.
    reported: Option<NodeId>,
    generation: Generation,
    served: Served,
    /// Whether the node is isolated in both directions.
    is_cut_off: bool,
    /// The offset up to which the node's committed records were compared with those of the others.
    compared: Offset,
}

struct Cluster {
    members: Vec<Member>,
    now: Now,
    under_way: Vec<(usize, usize, Message)>,
    /// Broken links: no message from the first node reaches the second.
    cut: SortedSet<(usize, usize)>,
    random: ChaCha8Rng,
    /// Values of committed records by offset, as on the node that committed them first.
    committed: SortedMap<Offset, u64>,
    /// Sent values by ticket, with the offset at which each was acknowledged.
    sent: SortedMap<u64, Option<Offset>>,
    failed: Vec<(u64, Reason)>,
    /// The offset below which a deletion of records was acknowledged.
    deleted_upto: Offset,
    /// The errors of deletions that were not acknowledged.
    not_deleted: Vec<Reason>,
    beaten: Mono,
    leaders_elected: usize,
    /// The voters until the log names others.
    initial: Voters,
    streaming: Streaming,
}

fn value_of(batch: &[u8]) -> u64 {
    let mut records = RecordReader::new(batch, 1 << 20).unwrap();
    let record = records.next().unwrap().unwrap();
    u64::from_le_bytes(record.value.unwrap()[..8].try_into().unwrap())
}

impl Cluster {
    /// Creates a cluster with `founders` initial voters. The other replicas start as learners.
    fn new(seed: u64, founders: usize) -> Self {
        let replicas = (0..NODES).map(|node| ReplicaId { node: NodeId(node as u32), copy: 1 });
        let mut cluster = Self {
            members: Vec::new(),
            now: Now { mono: Mono(1), wall: TimestampMs(36_000_000) },
            under_way: Vec::new(),
            cut: SortedSet::new(),
            random: ChaCha8Rng::seed_from_u64(seed),
            committed: SortedMap::new(),
            sent: SortedMap::new(),
            failed: Vec::new(),
            deleted_upto: Offset::ZERO,
            not_deleted: Vec::new(),
            beaten: Mono(0),
            leaders_elected: 0,
            initial: Voters(replicas.clone().take(founders).collect()),
            streaming: Streaming::default(),
        };
        for (node, copy) in replicas.enumerate() {
            let generation = Generation(1);
            cluster.members.push(Member {
                copy,
                store: Store::new(store_config(generation, &flush_config()), Vec::new()),
                disk: Disk::new(),
                replicas: Replicas::new(NodeId(node as u32), seed ^ node as u64),
                reported: None,
                generation,
                served: Served::new(),
                is_cut_off: false,
                compared: Offset::ZERO,
            });
        }
        (0..NODES).for_each(|node| cluster.begin(node));
        cluster
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u64() as usize % bound
    }

    fn begin(&mut self, node: usize) {
        let (now, wanted) = (self.now.mono, self.wanted());
        let member = &mut self.members[node];
        member.store.create_replica(ID);
        member.replicas.add(now, &member.store, ID, member.copy, self.initial.clone());
        member.replicas.want(now, ID, wanted, &member.store);
        self.turn(node);
    }

    fn wanted(&self) -> Voters {
        Voters(self.members.iter().map(|member| member.copy).collect())
    }

    /// Replaces the disk of a node with an empty one.
    fn replace_disk(&mut self, node: usize) {
        self.empty_disk(node);
        self.want_members();
    }

    /// Replaces the disk of a node with an empty one, without updating the metadata yet.
    fn empty_disk(&mut self, node: usize) {
        let member = &mut self.members[node];
        member.disk = Disk::new();
        member.served = Served::new();
        member.copy.copy += 1;
        self.crash(node, true);
    }

    /// Updates the metadata to name the replicas on the current disks.
    fn want_members(&mut self) {
        let (now, wanted) = (self.now.mono, self.wanted());
        for member in &mut self.members {
            member.replicas.want(now, ID, wanted.clone(), &member.store);
        }
    }

    /// Finishes an iteration of a node: starts its operations, sends its messages, and compares its visible records with those of the
    /// others.
    fn turn(&mut self, node: usize) {
        let now = self.now;
        let member = &mut self.members[node];
        let mut effects: Effects<()> = Vec::new();
        let stream =
            &mut Frames { from: node, under_way: self.streaming.sends.then_some(&mut self.under_way) };
        member.replicas.handle_store(now.mono, &mut member.store, stream, &mut effects);
        member.replicas.poll_timers(now.mono, &mut member.store);
        member.store.finish_turn(now, &mut effects);
        while let Some(read) = member.store.poll_read() {
            assert!(member.replicas.waits_for(read.ticket));
            member.replicas.handle_read(now.mono, read, &member.store);
        }
        member.replicas.send_to_followers(now.mono, &mut member.store, stream, &mut effects);
        while let Some((to, message)) = member.replicas.poll_message(&member.store) {
            self.under_way.push((node, to.get() as usize, message));
        }
        while let Some(change) = member.replicas.poll_change() {
            self.leaders_elected += usize::from(change.leader == Some(NodeId(node as u32)));
            member.reported = change.leader;
        }
        while let Some(Completion { ticket, result }) = member.store.poll_completion() {
            match result {
                Ok(deleted) if ticket == DELETION => {
                    self.deleted_upto = self.deleted_upto.max(deleted.base_offset);
                }
                Err(code) if ticket == DELETION => self.not_deleted.push(code),
                Ok(appended) => {
                    let before = self.sent.insert(ticket.0, Some(appended.base_offset));
                    assert_eq!(before, Some(None), "{ticket:?} is answered once");
                }
                Err(code) => self.failed.push((ticket.0, code)),
            }
        }
        if !member.store.needs_previous_logs() {
            let served_from = member.generation;
            let is_needed = |path: &str| {
                parse_log_file_name(path).is_none_or(|(generation, ..)| generation >= served_from)
            };
            member.disk.retain(is_needed);
        }
        self.carry(node, effects);
        self.compare(node);
    }

    fn carry(&mut self, node: usize, effects: Effects<()>) {
        let member = &mut self.members[node];
        for effect in effects {
            match effect {
                Effect::File { token, operation } => member.disk.start(token, operation),
                Effect::Inspect { request } => {
                    let inspected = Inspected { request, result: Err(Unsound::Unavailable) };
                    member.store.handle_inspected(self.now, inspected);
                }
                Effect::CancelInspection { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    }

    /// Checks that a node's visible records match what every other node exposes or will expose.
    fn compare(&mut self, node: usize) {
        let member = &mut self.members[node];
        let partition = member.store.partition(ID).unwrap();
        let upto = partition.high_watermark();
        for batch in partition.tail().from(member.compared).take_while(|batch| batch.next_offset <= upto) {
            let value = value_of(&batch.bytes);
            let known = *self.committed.entry(batch.base_offset).or_insert(value);
            assert_eq!(value, known, "node {node} shows another record at {}", batch.base_offset);
        }
        member.compared = member.compared.max(upto);
    }

    fn produce(&mut self, node: usize) {
        self.produce_until(node, Until::Committed);
    }

    fn produce_until(&mut self, node: usize, until: Until) {
        let ticket = self.sent.len() as u64;
        let mut builder = BatchBuilder::new(Codec::None);
        let mut value = ticket.to_le_bytes().to_vec();
        value.resize(8 + self.below(1_500), 7);
        builder.append(self.now.wall, None, Some(&value), &[]);
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        let member = &mut self.members[node];
        let terms = Terms { until, newcomers: NewProducerPolicy::AtZero, enrolled: None };
        let outcome =
            member.store.produce_with_terms(terms, ID, (&header, &batch), None, Some(Ticket(ticket)));
        if outcome == ProduceOutcome::Waiting {
            self.sent.insert(ticket, None);
        }
        self.turn(node);
    }

    fn step(&mut self, node: usize) -> bool {
        let under_way = self.members[node].disk.under_way().len();
        if under_way == 0 {
            return false;
        }
        let position = self.below(under_way);
        let member = &mut self.members[node];
        let (token, result) = member.disk.complete(position);
        let mut effects: Effects<()> = Vec::new();
        member.store.handle_file(self.now, token, result, &mut effects);
        self.carry(node, effects);
        self.turn(node);
        true
    }

    /// Delivers or loses one random message in flight.
    fn deliver(&mut self, loses: bool) -> bool {
        if self.under_way.is_empty() {
            return false;
        }
        let index = self.below(self.under_way.len().min(6));
        let (from, to, message) = self.under_way.remove(index);
        if loses || !self.reaches(from, to) {
            return true;
        }
        self.hear(from, to, message);
        true
    }

    /// Delivers a message.
    fn hear(&mut self, from: usize, to: usize, message: Message) {
        let mut effects: Effects<()> = Vec::new();
        let member = &mut self.members[to];
        if self.streaming.try_receive(self.now.mono, from, &message, member) {
            return self.turn(to);
        }
        member.replicas.handle_peer_activity(self.now.mono, peer(from));
        member.replicas.handle_message(
            self.now.mono,
            peer(from),
            &message.as_received(),
            &mut member.store,
            &mut effects,
        );
        self.carry(to, effects);
        self.turn(to);
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.members[from].is_cut_off && !self.members[to].is_cut_off && !self.cut.contains(&(from, to))
    }

    fn pass(&mut self, milliseconds: u64) {
        self.now.mono = Mono(self.now.mono.0 + milliseconds * 1_000_000);
        self.now.wall = TimestampMs(self.now.wall.get() + milliseconds as i64);
        if self.now.mono >= self.beaten + HEARTBEAT_EVERY {
            self.beaten = self.now.mono;
            for (from, to) in (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to))) {
                if from != to && self.reaches(from, to) {
                    self.members[to].replicas.handle_peer_activity(self.now.mono, peer(from));
                    if self.members[from].store.lacks_disk_space() {
                        self.members[to].replicas.handle_disk_full(self.now.mono, peer(from));
                    }
                    if let Some(decline) = self.members[from].replicas.availability.decline() {
                        handle_decline(&mut self.members[to].replicas, self.now.mono, peer(from), decline);
                    }
                }
            }
        }
        (0..NODES).for_each(|node| self.turn(node));
    }

    fn crash(&mut self, node: usize, loses_power: bool) {
        let partition = self.recover(node, loses_power);
        assert!(!partition.is_damaged(), "node {node}");
        let found = if partition.is_replicated() { vec![partition] } else { Vec::new() };
        self.start(node, found);
    }

    /// Kills a node's process and returns the replica that the next process recovers.
    fn recover(&mut self, node: usize, loses_power: bool) -> Partition {
        let member = &mut self.members[node];
        if loses_power {
            member.disk.lose_power();
        } else {
            member.disk.kill();
        }
        let mut recovered = replay(&member.disk, &mut member.served);
        member.disk.sync_logs();
        let partition = recovered.take(ID, LeaderEpoch(0));
        let extents = partition.segments().extents().iter();
        let named: SortedSet<String> = extents.map(|extent| segment_file_name(ID, extent.name())).collect();
        member.disk.retain(|path| path.starts_with(LOG_DIRECTORY) || named.contains(path));
        partition
    }

    /// Loses the log of a node: a restart finds only corruption in place of its replica.
    fn lose_log(&mut self, node: usize) {
        self.members[node].disk.kill();
        let mut rotten = Partition::new_replica(ID);
        rotten.mark_damaged();
        self.start(node, vec![rotten]);
    }

    /// Starts a process with the partitions recovered from its node's disk.
    fn start(&mut self, node: usize, found: Vec<Partition>) {
        let member = &mut self.members[node];
        member.generation = Generation(member.generation.0 + 1);
        member.store = Store::new(store_config(member.generation, &flush_config()), found);
        member.replicas =
            Replicas::new(NodeId(node as u32), u64::from(member.generation.0) << 8 | node as u64);
        member.compared = Offset::ZERO;
        // The node's connections are gone, along with their messages in flight.
        self.under_way.retain(|(from, to, _)| *from != node && *to != node);
        self.begin(node);
        for other in (0..NODES).filter(|&other| other != node) {
            let (now, member) = (self.now.mono, &mut self.members[other]);
            member.replicas.handle_lost(now, peer(node), &mut member.store);
            member.replicas.handle_peer_activity(now, peer(node));
            member.replicas.handle_connected(peer(node));
            self.turn(other);
        }
    }

    /// Ends all faults and runs until all nodes expose the same records.
    fn heal(&mut self) {
        self.members.iter_mut().for_each(|member| member.is_cut_off = false);
        self.cut.clear();
        for from in 0..NODES {
            for to in (0..NODES).filter(|&to| to != from) {
                self.members[to].replicas.handle_peer_activity(self.now.mono, peer(from));
                self.members[to].replicas.handle_connected(peer(from));
            }
        }
        for _ in 0..400 {
            for _ in 0..200 {
                let has_stepped = (0..NODES).map(|node| self.step(node)).fold(false, |any, one| any | one);
                if !self.deliver(false) && !has_stepped {
                    break;
                }
            }
            self.pass(10);
            let ends: SortedSet<_> = self
                .members
                .iter()
                .map(|member| member.store.partition(ID).unwrap())
                .map(|partition| (partition.shape().end_position(), partition.high_watermark()))
                .collect();
            let led = self.members.iter().filter(|member| member.replicas.leads(ID)).count();
            let mut wanted = self.wanted();
            wanted.0.sort_unstable();
            let voting = self.members.iter().all(|member| {
                let mut voters = member.store.partition(ID).unwrap().voters().cloned().unwrap_or_default();
                voters.0.sort_unstable();
                let is_whole = member.store.partition(ID).unwrap().vote().epoch < LeaderEpoch(i32::MAX / 2);
                voters == wanted && is_whole
            });
            if voting && led == 1 && ends.len() == 1 && ends.iter().all(|(end, shown)| end.offset == *shown) {
                self.check_deleted();
                return;
            }
        }
        let state = |member: &Member| {
            let partition = member.store.partition(ID).unwrap();
            let (end, shown, voters) =
                (partition.shape().end_position(), partition.high_watermark(), partition.voters());
            format!(
                "{end:?}, shown to {shown}, {voters:?}, damaged {}: {:?}",
                partition.is_damaged(),
                member.replicas
            )
        };
        panic!("never agree: {}", self.members.iter().map(state).collect::<Vec<_>>().join("\n"));
    }

    /// Asks a node to shut down.
    fn leave(&mut self, node: usize) {
        let member = &mut self.members[node];
        member.replicas.leave(self.now.mono, &mut member.store);
        self.turn(node);
    }

    /// Runs disk operations and delivers messages without advancing time.
    fn settle(&mut self) {
        for _ in 0..200 {
            for node in 0..NODES {
                self.step(node);
            }
            self.deliver(false);
        }
    }

    /// Checks that every leader has deleted the records whose deletion was acknowledged.
    fn check_deleted(&self) {
        for member in self.members.iter().filter(|member| member.replicas.leads(ID)) {
            let log_start = member.store.partition(ID).unwrap().log_start();
            assert!(log_start >= self.deleted_upto, "{log_start} after {}", self.deleted_upto);
        }
    }

    fn check_acknowledged(&self) {
        assert!(self.failed.iter().all(|(_, code)| *code == Reason::NotLeader), "{:?}", self.failed);
        for (ticket, base) in &self.sent {
            if let Some(base) = base {
                assert_eq!(self.committed.get(base), Some(ticket), "an acknowledged record is lost");
            }
        }
        let values: SortedSet<u64> = self.committed.values().copied().collect();
        assert_eq!(values.len(), self.committed.len(), "a record is there twice");
    }
}

/// Runs one simulation with all kinds of faults. Returns the numbers of acknowledged records and elected leaders, and whether any deletion
/// was acknowledged.
fn run(seed: u64, steps: usize) -> (usize, usize, bool) {
    let mut cluster = Cluster::new(seed, if seed.is_multiple_of(3) { 1 } else { NODES });
    (cluster.streaming.sends, cluster.streaming.receives) = (seed % 2 == 1, seed % 2 == 1);
    for _ in 0..steps {
        let node = cluster.below(NODES);
        match cluster.below(1_000) {
            0..300 => {
                cluster.step(node);
            }
            300..700 => {
                cluster.deliver(false);
            }
            700..715 => {
                cluster.deliver(true);
            }
            715..845 => cluster.produce(node),
            845..850 => {
                if let Some(partition) = cluster.members[node].store.partition(ID)
                    && partition.is_leading()
                {
                    let offset = partition.high_watermark();
                    cluster.members[node].store.move_log_start(ID, offset, Some(DELETION)).unwrap();
                    cluster.turn(node);
                }
            }
            850..985 => {
                let milliseconds = cluster.below(20) as u64;
                cluster.pass(milliseconds);
            }
            985..990 => cluster.members[node].is_cut_off ^= true,
            990..994 => {
                let loses_power = cluster.below(2) == 0;
                cluster.crash(node, loses_power);
            }
            994 => cluster.pass(700),
            995 => (0..7).for_each(|_| cluster.pass(100)),
            996 => {
                // As if a reader or the scrub had found corruption in the stored data.
                let member = &mut cluster.members[node];
                member.replicas.handle_damage(ID);
                cluster.turn(node);
            }
            997 => {
                cluster.heal();
                cluster.replace_disk(node);
                cluster.heal();
            }
            _ => cluster.heal(),
        }
    }
    cluster.heal();
    cluster.check_acknowledged();
    let has_deleted = cluster.deleted_upto > Offset::ZERO;
    (cluster.sent.values().flatten().count(), cluster.leaders_elected, has_deleted)
}

#[test]
fn records_on_a_majority_survive_crashes_and_isolated_leaders() {
    let (mut acknowledged, mut elected, mut deleted) = (0, 0, 0);
    for seed in 0..60 {
        let (records, leaders, has_deleted) = run(seed, 3_000);
        deleted += usize::from(has_deleted);
        acknowledged += records;
        elected += leaders;
    }
    assert!(acknowledged > 3_000 && elected > 300, "{acknowledged} records, {elected} leaders");
    assert!(deleted > 20, "records deleted in {deleted} runs");
}

#[test]
fn replicas_learn_before_they_vote_and_an_empty_disk_is_a_new_replica() {
    let mut cluster = Cluster::new(2, 1);
    cluster.heal();
    for replaced in [1, 2] {
        let leads = |member: &Member| member.replicas.leads(ID);
        let leader = cluster.members.iter().position(leads).unwrap();
        cluster.produce(leader);
        cluster.heal();
        cluster.replace_disk(replaced);
        cluster.heal();
    }
    let partition = cluster.members[2].store.partition(ID).unwrap();
    assert_eq!(partition.high_watermark(), Offset(2));
    assert!(partition.voters().unwrap().0.contains(&ReplicaId { node: NodeId(2), copy: 2 }));
}

#[test]
fn the_first_voter_leads_and_records_are_committed_by_a_majority() {
    let mut cluster = Cluster::new(1, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.members[1].is_cut_off = true;
    cluster.produce(0);
    cluster.heal();
    assert_eq!(cluster.sent.values().flatten().count(), 1);
    for member in &cluster.members[1..] {
        assert_eq!(member.store.partition(ID).unwrap().high_watermark(), Offset(1));
    }
}
