//! Simulates a cluster node: its process and disk, and its shards' iterations under the event loop's rules.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::{Mail, QUEUE_ROOM};
use ringmain_server::boot::{BootOptions, Claim, Entropy, boot, record_start};
use ringmain_shard::compaction::{Compacted, Compaction, CompactionError, CompactionEvent};
use ringmain_shard::effect::{Effect, Effects, FileId, StopReason};
use ringmain_shard::event::{ConnectionId, Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::inspection::{Inspected, Unsound};
use ringmain_shard::partition::Partition;
use ringmain_shard::time::{Mono, Now};
use ringmain_shard_tls::TlsHost;
use ringmain_wal::group::LogSalt;
use ringmain_wire::ids::{NodeId, ShardId, TimestampMs};

use super::agreement::Met;
use super::arrival::Arrival;
use super::faults::Ending;
use super::files::{Trouble, Work};
use super::identity::Flags;
use super::joining::EntryMode;
use super::plan::{MEMORY_BYTES, Plan};
use super::shards;
use super::transactions::KAFKA_PORT;
use super::wires::{Dial, Who, nanoseconds};
use super::{SimEvent, Step, World, stuck};
use crate::checker::Violation;
use crate::directory::SimDirectory;
use crate::disk::{Disk, Inode};
use crate::random::Random;
use crate::{MICROSECOND, MILLISECOND, SECOND};

/// The node's client port, and the first of the per-shard client ports.
pub(super) const CLIENT_PORT: u16 = 7092;
pub(super) const SHARD_PORT: u16 = 7100;
/// The peer port of the node's first shard.
pub(super) const PEER_PORT: u16 = 33092;
/// Wall clocks at the start, in milliseconds.
pub(super) const WALL_BEGINS: i64 = 1_700_000_000_000;
/// A node that was asked to stop is killed after this time.
const STOP_TIMEOUT: u64 = 10 * SECOND;
/// Failures per thousand startup steps on a failing disk.
pub(super) const BOOT_ERRORS: u64 = 20;

#[derive(Debug)]
pub(super) struct Node {
    pub(super) disk: Disk,
    /// Empty while the process is down.
    pub(super) shards: Vec<Shard>,
    /// Incremented whenever the process exits.
    pub(super) start: u64,
    /// Whether the host is powered off.
    pub(super) is_off: bool,
    pub(super) paused_until: u64,
    /// The disk's active faults.
    pub(super) trouble: Trouble,
    pub(super) salt: LogSalt,
    /// Whether bits were flipped on the disk.
    pub(super) is_corrupt: bool,
    /// Whether the disk was rolled back and the node has not rejected it yet.
    pub(super) is_on_older_copy: bool,
    /// Whether the node has permanently refused to start, with a stated reason.
    pub(super) is_given_up: bool,
    /// How the node enters the cluster.
    pub(super) entry_mode: EntryMode,
    /// If the node was asked to stop, the delay before it is restarted.
    pub(super) stopping: Option<u64>,
    peer_ports: Vec<u16>,
    pub(super) works: BTreeMap<u64, Work>,
    pub(super) works_made: u64,
    /// The offset of the node's monotonic clock, and its drift in thousandths.
    ahead: u64,
    drift: i64,
    /// The offset of the node's wall clock, in milliseconds.
    pub(super) wall_offset: i64,
}

#[derive(Debug)]
pub(super) struct Shard {
    pub(super) host: TlsHost<ShardHost>,
    arrivals: VecDeque<Arrival>,
    /// Incoming cross-shard messages, by sender.
    mail: Vec<VecDeque<Mail>>,
    pub(super) paused_until: u64,
    accepts: bool,
    has_stopped: bool,
    pub(super) files: BTreeMap<FileId, Inode>,
    pub(super) compaction: Option<Compaction>,
    /// The wire and wire end of each connection.
    pub(super) connections: BTreeMap<ConnectionId, (u64, usize)>,
    named: u32,
    turn: Option<(u64, u64)>,
    turns: u64,
}

impl Shard {
    /// Creates one shard of a node that has `shards` shards.
    pub(super) fn new(host: TlsHost<ShardHost>, shards: u16) -> Self {
        Self {
            host,
            arrivals: VecDeque::new(),
            mail: (0..shards).map(|_| VecDeque::new()).collect(),
            paused_until: 0,
            accepts: true,
            has_stopped: false,
            files: BTreeMap::new(),
            compaction: None,
            connections: BTreeMap::new(),
            named: 0,
            turn: None,
            turns: 0,
        }
    }

    /// Allocates a connection id for one end of a wire.
    pub(super) fn name(&mut self, wire: u64, end: usize) -> ConnectionId {
        self.named += 1;
        let connection = ConnectionId { slot: self.named, generation: 0 };
        self.connections.insert(connection, (wire, end));
        connection
    }

    /// Moves this iteration's events to the front and returns their count. Closed connections are reported first. As in the event loop, a
    /// connection with other pending events closes only in the next iteration, after the operations requested on it have completed.
    fn order_arrivals(&mut self) -> usize {
        if !self.arrivals.iter().any(|arrival| matches!(arrival, Arrival::Closed { .. })) {
            return self.arrivals.len();
        }
        let busy: BTreeSet<ConnectionId> = self.arrivals.iter().filter_map(Arrival::connection).collect();
        let (mut reported, mut others, mut later) = (Vec::new(), Vec::new(), Vec::new());
        for arrival in self.arrivals.drain(..) {
            match arrival {
                Arrival::Closed { connection } if busy.contains(&connection) => later.push(arrival),
                Arrival::Closed { .. } => reported.push(arrival),
                arrival => others.push(arrival),
            }
        }
        reported.append(&mut others);
        let count = reported.len();
        self.arrivals.extend(reported.into_iter().chain(later));
        count
    }
}

impl Node {
    pub(super) fn draw(random: &mut Random, plan: &Plan) -> Self {
        Self {
            disk: Disk::default(),
            shards: Vec::new(),
            start: 0,
            is_off: false,
            paused_until: 0,
            trouble: Trouble::default(),
            salt: LogSalt(0),
            is_corrupt: false,
            is_on_older_copy: false,
            is_given_up: false,
            entry_mode: EntryMode::Founder,
            stopping: None,
            peer_ports: Vec::new(),
            works: BTreeMap::new(),
            works_made: 0,
            ahead: random.below(1 << 40),
            drift: random.below(2 * plan.drift_max + 1) as i64 - plan.drift_max as i64,
            wall_offset: random.below(7_200_000) as i64 - 3_600_000,
        }
    }

    pub(super) fn is_down(&self) -> bool {
        self.shards.is_empty()
    }

    pub(super) fn is_up(&self, start: u64) -> bool {
        !self.is_down() && self.start == start
    }

    /// Returns the shard that listens on a port, and the kind of listener.
    pub(super) fn listening(&self, port: u16, draw: u64) -> Option<(u16, Listener)> {
        let shards = self.shards.len() as u16;
        if shards == 0 {
            return None;
        }
        let (shard, listener) = if port == CLIENT_PORT {
            ((draw % u64::from(shards)) as u16, Listener::Native)
        } else if port == KAFKA_PORT {
            ((draw % u64::from(shards)) as u16, Listener::Kafka)
        } else if let Some(shard) = self.peer_ports.iter().position(|peer| *peer == port) {
            (shard as u16, Listener::Peer)
        } else {
            (port.checked_sub(SHARD_PORT).filter(|shard| *shard < shards)?, Listener::Native)
        };
        self.shards[usize::from(shard)].accepts.then_some((shard, listener))
    }

    fn clocks(&self, now: u64) -> Now {
        let wall = WALL_BEGINS + (now / MILLISECOND) as i64 + self.wall_offset;
        let drifted = now.saturating_add_signed(now as i64 / 1_000 * self.drift);
        Now { mono: Mono(drifted + self.ahead), wall: TimestampMs(wall) }
    }

    /// Returns the simulated time at which the node's monotonic clock shows `at`.
    fn when(&self, Mono(at): Mono) -> u64 {
        (u128::from(at.saturating_sub(self.ahead)) * 1_000 / (1_000 + self.drift) as u128) as u64
    }

    /// Returns whether the node has replicas of the main topic and each of them has `voters` voters.
    pub(super) fn has_voters(&self, voters: usize) -> bool {
        let mut replicas =
            self.shards.iter().flat_map(|shard| shard.host.inner().store().partitions()).peekable();
        let has_all = |replica: &Partition| replica.voters().is_some_and(|named| named.0.len() == voters);
        replicas.peek().is_some() && replicas.all(has_all)
    }
}

// Processes.
impl World {
    pub(super) fn boot(&mut self, node: usize) -> Step {
        if !self.nodes[node].is_down() || self.nodes[node].is_given_up {
            return Ok(());
        }
        let drawn = self.random.between(1, 3) as u16;
        let shards =
            if self.plan.shards_vary { drawn } else { self.plan.shards[node % self.plan.shards.len()] };
        let mut entropy = Entropy {
            cluster_id: self.random.bytes(),
            disk_id: self.random.bytes(),
            salt: LogSalt(self.random.number()),
        };
        let Some(admission) = self.admission(node, &mut entropy.disk_id) else { return Ok(()) };
        let id = NodeId(self.original_of(node) as u32 + 1);
        let found = &mut self.nodes[node];
        found.is_off = false;
        found.disk.full = found.trouble.full_until > self.now;
        let errors = if found.trouble.fails_until > self.now { BOOT_ERRORS } else { 0 };
        let now = found.clocks(self.now).wall;
        let options = BootOptions { node: id, shards, tail_bytes_max: MEMORY_BYTES, now, entropy };
        let mut directory = SimDirectory::new(&mut found.disk, &mut self.random, None, errors);
        let booted = boot(&mut directory, options, &mut |_| ());
        let (has_trouble, is_corrupt) = (directory.trouble.is_some(), self.nodes[node].is_corrupt);
        let booted = match booted {
            Ok(booted) if !is_corrupt && !booted.report.rot.is_empty() => {
                let what = format!("node {id} tells of rot where there is none: {:?}", booted.report.rot);
                return Err(Violation { invariant: "I14", what });
            }
            Ok(booted) => booted,
            Err(_) if has_trouble => {
                self.report("start fails for its disk", [node as u64 + 1, 0, 0]);
                self.after(200 * MILLISECOND, SimEvent::Boot { node });
                return Ok(());
            }
            Err(_) if is_corrupt => {
                self.report("start refused for rot", [node as u64 + 1, 0, 0]);
                self.nodes[node].is_given_up = true;
                return Ok(());
            }
            Err(error) => return Err(stuck(format!("node {id} does not start: {error}"))),
        };
        self.changes.check_start_after_removal(node, &booted.catalog)?;
        if admission.is_none() && self.must_request_join_again(node, &booted) {
            return Ok(());
        }
        let Some(stops_if_claimed) = self.check_claim(node, &booted)? else { return Ok(()) };
        // In a run with losses, no disk ever comes back.
        let accepts_loss = self.recovery.take_flag(node) || self.has_losses();
        let flags = Flags { stops_if_claimed, accepts_loss, ..self.flags(node) };
        let (generation, salt) = (booted.superblock.generation, booted.superblock.log_salt);
        self.report("node starts", [node as u64 + 1, u64::from(shards), u64::from(generation.0)]);
        let (seed, tier) = (self.random.number(), self.start_tier(node, shards));
        let found = &mut self.nodes[node];
        let mut directory = SimDirectory::new(&mut found.disk, &mut self.random, None, errors);
        let history = record_start(&mut directory, &booted, seed);
        found.salt = salt;
        let free = 40_000 + (found.start % 100) as u16 * 8;
        found.peer_ports =
            (0..shards).map(|shard| if shard == 0 { PEER_PORT } else { free + shard }).collect();
        let ports = found.peer_ports.clone();
        found.shards = shards::make(booted, admission, (seed, history), &ports, &self.plan, &flags, tier);
        let now = found.clocks(self.now);
        found.shards.iter_mut().for_each(|shard| shard.host.begin(now));
        (0..shards).for_each(|shard| self.wake_shard(node, shard));
        Ok(())
    }

    /// Ends the process, with or without a power loss, and restarts it after `time`.
    pub(super) fn end(&mut self, node: usize, ending: Ending, time: u64) {
        let found = &mut self.nodes[node];
        if found.is_down() {
            return;
        }
        found.shards.clear();
        found.works.clear();
        found.start += 1;
        found.stopping = None;
        found.trouble.has_failed = false;
        self.agreement.forget(node);
        if ending == Ending::Power {
            found.is_off = true;
            found.disk.handle_power_loss(&mut self.random);
        } else {
            found.disk.handle_kill();
            self.cut_all(node);
        }
        self.after(time, SimEvent::Boot { node });
    }

    /// Asks the process to stop, and restarts it `time` later.
    pub(super) fn stop(&mut self, node: usize, time: u64) {
        let found = &mut self.nodes[node];
        if found.is_down() || found.stopping.is_some() {
            return;
        }
        found.stopping = Some(time);
        let (start, shards) = (found.start, found.shards.len() as u16);
        (0..shards).for_each(|shard| self.arrived(node, shard, Arrival::Shutdown));
        self.after(STOP_TIMEOUT, SimEvent::StopTimeout { node, start });
    }

    pub(super) fn stop_timed_out(&mut self, node: usize, start: u64) {
        if self.nodes[node].is_up(start) {
            self.report("killed because it does not stop", [node as u64 + 1, 0, 0]);
            self.end(node, Ending::Process, 0);
        }
    }

    /// Handles a shard's exit from its loop. The process exits with the last shard, or immediately if storage failed.
    fn shard_stops(&mut self, node: usize, shard_index: usize, reason: StopReason) -> Step {
        if let StopReason::StorageFailed { message } = &reason
            && let Some(address) = Claim::claimant(message)
        {
            return self.stop_claimed(node, address);
        }
        let found = &mut self.nodes[node];
        match reason {
            StopReason::StorageFailed { message } if !found.trouble.has_failed => {
                return Err(stuck(format!("node {} stops for its storage: {message}", node + 1)));
            }
            StopReason::StorageFailed { .. } => {
                found.trouble.has_failed = false;
                self.report("node ends for its disk", [node as u64 + 1, 0, 0]);
                self.end(node, Ending::Process, 100 * MILLISECOND);
            }
            StopReason::Shutdown => {
                found.shards[shard_index].has_stopped = true;
                let time = found.stopping.ok_or_else(|| stuck(format!("node {} stops unasked", node + 1)))?;
                if found.shards.iter().all(|shard| shard.has_stopped) {
                    self.report("node has stopped", [node as u64 + 1, 0, 0]);
                    self.end(node, Ending::Process, time);
                }
            }
        }
        Ok(())
    }
}

// Loop iterations.
impl World {
    pub(super) fn arrived(&mut self, node: usize, shard: u16, arrival: Arrival) {
        self.nodes[node].shards[usize::from(shard)].arrivals.push_back(arrival);
        self.wake_shard(node, shard);
    }

    pub(super) fn wake_shard(&mut self, node: usize, shard: u16) {
        let delay = self.random.between(1, 20) * MICROSECOND;
        self.set_turn(node, shard, self.now + delay);
    }

    fn set_turn(&mut self, node: usize, shard: u16, at: u64) {
        let found = &mut self.nodes[node];
        let (start, paused_until) = (found.start, found.paused_until);
        let turning = &mut found.shards[usize::from(shard)];
        let at = at.max(paused_until).max(turning.paused_until).max(self.now);
        if turning.has_stopped || turning.turn.is_some_and(|(set, _)| set <= at) {
            return;
        }
        turning.turns += 1;
        let ticket = turning.turns;
        turning.turn = Some((at, ticket));
        self.after(at - self.now, SimEvent::Turn { node, start, shard, ticket });
    }

    pub(super) fn turn(&mut self, node: usize, start: u64, shard: u16, ticket: u64) -> Step {
        let shard_index = usize::from(shard);
        if !self.nodes[node].is_up(start)
            || self.nodes[node].shards[shard_index].turn.is_none_or(|(_, set)| set != ticket)
        {
            return Ok(());
        }
        self.nodes[node].shards[shard_index].turn = None;
        if self.nodes[node].paused_until.max(self.nodes[node].shards[shard_index].paused_until) > self.now {
            self.set_turn(node, shard, self.now);
            return Ok(());
        }
        let now = self.nodes[node].clocks(self.now);
        let mut effects = core::mem::take(&mut self.effects);
        for _ in 0..self.nodes[node].shards[shard_index].order_arrivals() {
            let arrival = self.nodes[node].shards[shard_index].arrivals.pop_front();
            let Some(arrival) = arrival else { break };
            self.report_shard(node, shard_index, now, arrival, &mut effects);
        }
        let turning = &mut self.nodes[node].shards[shard_index];
        for from in 0..turning.mail.len() {
            while let Some(mail) = turning.mail[from].pop_front() {
                turning.host.handle(now, Event::Mail { from: ShardId(from as u16), mail }, &mut effects);
            }
        }
        self.finish_turn((node, shard_index), now, ticket, &mut effects);
        self.note("turn", [node as u64 + 1, u64::from(shard), effects.len() as u64]);
        self.watch_tier(node, shard_index)?;
        self.watch(node, shard_index)?;
        self.watch_transactions(node, shard_index)?;
        self.watch_queue(node, shard_index)?;
        for effect in effects.drain(..) {
            if !self.nodes[node].is_up(start) || self.nodes[node].shards[shard_index].has_stopped {
                return Ok(());
            }
            self.carry_out(node, shard, now, effect)?;
        }
        // Reuse the allocation in the next iteration.
        self.effects = effects;
        self.replace_refused(node)?;
        if !self.nodes[node].is_up(start) || self.nodes[node].shards[shard_index].has_stopped {
            return Ok(());
        }
        let turning = &self.nodes[node].shards[shard_index];
        if !turning.arrivals.is_empty() || turning.mail.iter().any(|mail| !mail.is_empty()) {
            self.wake_shard(node, shard);
        } else if let Some(deadline) = turning.host.deadline() {
            // Kernel timers fire late, never early.
            let late = self.random.between(1, 60) * MICROSECOND;
            let at = self.nodes[node].when(deadline);
            self.set_turn(node, shard, at.max(self.now) + late);
        }
        Ok(())
    }

    fn watch(&mut self, node: usize, shard_index: usize) -> Step {
        self.watch_replicas(node, shard_index)?;
        if self.recovery.is_given_up(node)
            || self.rollback.intact == Some(node)
            || node >= self.cluster_size()
        {
            return Ok(());
        }
        let mut met = Vec::new();
        if self.plan.growth.is_some() {
            let stores = || self.nodes[node].shards.iter().map(|shard| shard.host.inner().store());
            let gone = self
                .agreement
                .forget_removed_replicas(node, |id| stores().all(|store| store.partition(id).is_none()));
            gone.into_iter().for_each(|id| self.handle_replica_removed(node, shard_index, id));
        }
        let watched =
            self.agreement.watch(node, self.nodes[node].shards[shard_index].host.inner().store(), &mut met);
        for met in met {
            let epoch = if let Met::Leader(epoch) = met { epoch.get() as u64 } else { 0 };
            self.report(met.name(), [node as u64 + 1, epoch, 0]);
            if met == Met::OtherVoters {
                self.aim_at_voters(node);
            }
        }
        watched
    }

    fn report_shard(
        &mut self,
        node: usize,
        shard_index: usize,
        now: Now,
        arrival: Arrival,
        effects: &mut Effects<Mail>,
    ) {
        let wire_of = |world: &Self, connection| {
            world.nodes[node].shards[shard_index].connections.get(&connection).copied()
        };
        let event = match arrival {
            Arrival::Accepted { connection, listener, ends } => {
                Event::Accepted { connection, listener, ends, encryption: None }
            }
            Arrival::Connected { dial, connection } => {
                Event::Connected { dial, connection, encryption: None }
            }
            Arrival::Failed { dial, error } => Event::ConnectFailed { dial, error },
            Arrival::Received { connection, bytes, into } => {
                if wire_of(self, connection).is_none_or(|end| !self.is_open(end)) {
                    return;
                }
                let host = &mut self.nodes[node].shards[shard_index].host;
                let data = match into {
                    None => Received::Lent(&bytes),
                    Some(mut buffer) => {
                        buffer.extend_from_slice(&bytes);
                        Received::Filled(buffer)
                    }
                };
                return host.handle(now, Event::Received { connection, data }, effects);
            }
            Arrival::Sent { connection, segments } => Event::Sent { connection, segments },
            Arrival::Closed { connection } => {
                let end = self.nodes[node].shards[shard_index].connections.remove(&connection);
                let mut unsent = end.map(|end| self.forget(end)).unwrap_or_default();
                // As in the event loop, drop operations requested on this connection while another connection's close was being handled.
                effects.retain_mut(|effect| match effect {
                    Effect::Send { connection: named, segments } if *named == connection => {
                        unsent.append(segments);
                        false
                    }
                    Effect::Receive { connection: named, .. } | Effect::Close { connection: named } => {
                        *named != connection
                    }
                    _ => true,
                });
                Event::Closed { connection, unsent }
            }
            Arrival::File { token, result } => Event::File { token, result },
            Arrival::Computed { token, result } => Event::Computed { token, result },
            Arrival::Compacted { compacted } => Event::Compacted { compacted },
            Arrival::Shutdown => Event::Shutdown,
        };
        self.nodes[node].shards[shard_index].host.handle(now, event, effects);
    }

    fn carry_out(&mut self, node: usize, shard: u16, now: Now, effect: Effect<Mail>) -> Step {
        let shard_index = usize::from(shard);
        match effect {
            Effect::Receive { connection, into } => {
                let end = self.end_of(node, shard_index, connection)?;
                self.receive(end, into);
            }
            Effect::Send { connection, segments } => {
                let end = self.end_of(node, shard_index, connection)?;
                self.send(end, segments);
            }
            Effect::Close { connection } => {
                let end = self.end_of(node, shard_index, connection)?;
                self.close(end);
            }
            Effect::Connect { dial: token, address, within } => {
                let (to, port) =
                    self.route(&address).ok_or_else(|| stuck(format!("{address} is dialled")))?;
                let connection = ConnectionId { slot: 0, generation: 0 };
                let from = Who::Shard { node, start: self.nodes[node].start, shard, connection };
                self.dial(Dial { from, token, node: to, port }, nanoseconds(within));
            }
            Effect::File { token, operation } => self.start_file(node, shard, token, operation)?,
            Effect::Inspect { request } => {
                let inspected = Inspected { request, result: Err(Unsound::Unavailable) };
                let mut effects = Effects::new();
                let host = &mut self.nodes[node].shards[shard_index].host;
                host.handle(now, Event::Inspected { inspected }, &mut effects);
                effects.into_iter().try_for_each(|effect| self.carry_out(node, shard, now, effect))?;
            }
            Effect::Mail { to, mut mail } => {
                self.lessen_partitions(&mut mail);
                let receiver = &mut self.nodes[node].shards[usize::from(to.get())];
                if receiver.has_stopped {
                    return Ok(());
                }
                if receiver.mail[shard_index].len() == QUEUE_ROOM {
                    let what = format!("shard {shard} sends more mail to shard {to} than there is room for");
                    return Err(Violation { invariant: "bounds", what });
                }
                receiver.mail[shard_index].push_back(mail);
                self.wake_shard(node, to.get());
            }
            Effect::Compact { request } if self.plan.compacts => {
                self.start_compaction(node, shard, *request)?;
            }
            Effect::Compact { request } => {
                let news = CompactionEvent::Ended(Err(CompactionError::Unavailable));
                let compacted = Compacted { partition: request.partition, news };
                let mut effects = Effects::new();
                let host = &mut self.nodes[node].shards[shard_index].host;
                host.handle(now, Event::Compacted { compacted }, &mut effects);
                effects.into_iter().try_for_each(|effect| self.carry_out(node, shard, now, effect))?;
            }
            Effect::Compute { token, computation } => {
                let computed = Arrival::Computed { token, result: computation.carry_out() };
                self.arrived(node, shard, computed);
            }
            Effect::Stop { reason } => self.shard_stops(node, shard_index, reason)?,
            Effect::StopAccepting => self.nodes[node].shards[shard_index].accepts = false,
            Effect::CancelCompaction => self.cancel_compaction(node, shard),
            Effect::CancelInspection { .. } => {}
        }
        Ok(())
    }

    fn end_of(
        &self,
        node: usize,
        shard_index: usize,
        connection: ConnectionId,
    ) -> Result<(u64, usize), Violation> {
        let found = self.nodes[node].shards[shard_index].connections.get(&connection).copied();
        found.ok_or_else(|| Violation {
            invariant: "ring",
            what: format!("node {} asks for something on {connection:?} after its end", node + 1),
        })
    }
}
