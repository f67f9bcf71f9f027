//! One client, one fake broker, and a network between them that can be slow, break in the middle of a frame, and refuse connections.

use core::time::Duration;
use std::collections::VecDeque;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::TimestampMs;

use crate::core::*;
use crate::fake_broker::{BOOTSTRAP_PORT, FakeBroker};

pub(super) struct World {
    pub(super) core: ClientCore,
    pub(super) broker: FakeBroker,
    pub(super) now: Duration,
    /// Whether all connections are refused.
    pub(super) down: bool,
    /// A host that accepts connections but transfers no data.
    pub(super) hung: Option<&'static str>,
    /// A host that the client cannot connect to.
    pub(super) unreachable: Option<&'static str>,
    pub(super) faults: Faults,
    pub(super) events: Vec<Event>,
    /// Every endpoint that was dialled.
    pub(super) dialled: Vec<u16>,
    pub(super) random: ChaCha8Rng,
    pipes: SortedMap<ConnectionId, Pipe>,
}

/// Fault rates, per thousand steps.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    pub(super) cut: u32,
    pub(super) restart: u32,
    /// The rate of leader changes.
    pub(super) moves: u32,
    /// Whether bytes are transferred in chunks of random length.
    pub(super) pieces: bool,
}

#[derive(Debug, Default)]
struct Pipe {
    to_broker: VecDeque<u8>,
    to_client: VecDeque<u8>,
    sending: bool,
    host: String,
}

impl World {
    pub(super) fn new(shards: u16, seed: u64) -> Self {
        Self::with_config(shards, seed, ClientConfig::default())
    }

    pub(super) fn with_config(shards: u16, seed: u64, config: ClientConfig) -> Self {
        Self::with_brokers(&["broker"], shards, seed, config)
    }

    /// Creates one broker that is reachable at several hosts, like nodes that forward their requests.
    pub(super) fn with_brokers(hosts: &[&str], shards: u16, seed: u64, config: ClientConfig) -> Self {
        let endpoint = |host: &&str| Endpoint { host: (*host).to_owned(), port: BOOTSTRAP_PORT };
        Self {
            core: ClientCore::new(config, hosts.iter().map(endpoint).collect(), seed),
            broker: FakeBroker::new(shards),
            now: Duration::ZERO,
            down: false,
            hung: None,
            unreachable: None,
            faults: Faults::default(),
            events: Vec::new(),
            dialled: Vec::new(),
            random: ChaCha8Rng::seed_from_u64(seed),
            pipes: SortedMap::new(),
        }
    }

    /// Creates nodes at all these hosts. The client bootstraps from the first `reported` of them.
    pub(super) fn clustered(nodes: &[&'static str], reported: usize, seed: u64) -> Self {
        let mut world = Self::with_brokers(&nodes[..reported], 2, seed, ClientConfig::default());
        world.broker.nodes = nodes.to_vec();
        world
    }

    /// Makes a host unreachable.
    pub(super) fn lose(&mut self, host: &'static str) {
        self.unreachable = Some(host);
        let lost = self.pipes.iter().filter(|(_, pipe)| pipe.host == host);
        for connection in lost.map(|(&connection, _)| connection).collect::<Vec<_>>() {
            self.cut(connection);
        }
    }

    /// Processes effects and bytes until idle, without advancing time.
    pub(super) fn settle(&mut self) {
        while self.step() {}
    }

    /// Runs and advances time until `done` returns true or `limit` has passed.
    pub(super) fn run(&mut self, limit: Duration, mut done: impl FnMut(&mut Self) -> bool) -> bool {
        let end = self.now + limit;
        loop {
            while self.step() {
                if done(self) {
                    return true;
                }
                self.inflict();
            }
            if done(self) {
                return true;
            }
            let times = [self.core.deadline(self.now), self.broker.deadline()];
            match times.into_iter().flatten().min() {
                Some(at) if at <= end => self.now = at.max(self.now + Duration::from_nanos(1)),
                _ => {
                    self.now = end;
                    self.settle();
                    return done(self);
                }
            }
        }
    }

    pub(super) fn advance(&mut self, by: Duration) {
        let end = self.now + by;
        self.run(by, |_| false);
        assert_eq!(self.now, end);
    }

    /// Breaks every connection. Data in flight is lost in both directions.
    pub(super) fn cut_all(&mut self) {
        for connection in self.pipes.keys().copied().collect::<Vec<_>>() {
            self.cut(connection);
        }
    }

    pub(super) fn append(
        &mut self,
        producer: ProducerKey,
        topic: &str,
        partition: Option<u32>,
        key: Option<&str>,
        value: &str,
        tag: u64,
    ) -> Result<(), AppendError> {
        let record = ProduceRecord {
            partition: partition.map(PartitionIndex),
            timestamp: Some(TimestampMs(1_000 + tag as i64)),
            key: key.map(str::as_bytes),
            value: Some(value.as_bytes()),
            headers: &[],
        };
        self.core.append(self.now, producer, topic, &record, RecordTag(tag)).map(drop)
    }

    pub(super) fn deliveries(&mut self, producer: ProducerKey) -> Vec<Delivery> {
        core::iter::from_fn(|| self.core.poll_delivery(producer)).collect()
    }

    /// A world whose client is connected and knows the topic.
    pub(super) fn with_topic(shards: u16, topic: &str, partitions: u32) -> Self {
        let mut world = Self::new(shards, 1);
        world.broker.create_topic(topic, partitions);
        world.settle();
        assert_eq!(world.core.topic(topic), Ok(None));
        world.settle();
        assert!(matches!(world.core.topic(topic), Ok(Some(_))));
        world
    }

    /// Processes effects and transfers some bytes. Returns whether anything happened.
    fn step(&mut self) -> bool {
        let mut moved = false;
        while let Some(effect) = self.core.poll_effect(self.now) {
            self.carry_out(effect);
            moved = true;
        }
        while let Some(event) = self.core.poll_event() {
            self.events.push(event);
        }
        self.broker.serve(self.now);
        for connection in self.pipes.keys().copied().collect::<Vec<_>>() {
            moved |= self.carry(connection);
        }
        moved
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { connection, endpoint } => {
                self.dialled.push(endpoint.port);
                let is_reached = !self.down && Some(endpoint.host.as_str()) != self.unreachable;
                match self.broker.listener(endpoint.port) {
                    Some(shard) if is_reached => {
                        let node = self.broker.nodes.iter().position(|host| *host == endpoint.host);
                        self.broker.open_at(node.unwrap_or(0), connection, shard);
                        let pipe = Pipe { host: endpoint.host, ..Pipe::default() };
                        self.pipes.insert(connection, pipe);
                        self.core.handle_connected(self.now, connection);
                    }
                    _ => {
                        self.core.handle_connect_failed(
                            self.now,
                            connection,
                            "connection refused".to_owned(),
                        );
                    }
                }
            }
            Effect::Send { connection, segments } => {
                let Some(pipe) = self.pipes.get_mut(&connection) else { return };
                assert!(!pipe.sending, "two sends under way on one connection");
                pipe.sending = true;
                pipe.to_broker.extend(segments.iter().flatten());
            }
            Effect::Close { connection } => {
                self.pipes.remove(&connection);
                self.broker.close(connection);
            }
        }
    }

    fn carry(&mut self, connection: ConnectionId) -> bool {
        let mut moved = false;
        if self.pipes.get(&connection).is_some_and(|pipe| Some(pipe.host.as_str()) == self.hung) {
            return false;
        }
        let output = self.broker.take_output(connection);
        let Some(pipe) = self.pipes.get_mut(&connection) else { return false };
        pipe.to_client.extend(output);
        if !pipe.to_broker.is_empty() {
            let length = piece(&mut self.random, self.faults, pipe.to_broker.len());
            let bytes: Vec<u8> = pipe.to_broker.drain(..length).collect();
            self.broker.receive(self.now, connection, &bytes);
            moved = true;
        } else if pipe.sending {
            pipe.sending = false;
            self.core.handle_sent(connection);
            moved = true;
        }
        let Some(pipe) = self.pipes.get_mut(&connection) else { return moved };
        if !pipe.to_client.is_empty() {
            let length = piece(&mut self.random, self.faults, pipe.to_client.len());
            let bytes: Vec<u8> = pipe.to_client.drain(..length).collect();
            self.core.handle_received(self.now, connection, &bytes);
            moved = true;
        }
        moved
    }

    fn inflict(&mut self) {
        if self.happens(self.faults.cut)
            && let Some(connection) = {
                let index = self.random.next_u32() as usize % self.pipes.len().max(1);
                self.pipes.keys().nth(index).copied()
            }
        {
            self.cut(connection);
        }
        if self.faults.moves > 0 && self.happens(self.faults.moves) {
            let leader = self.random.next_u32() as usize % self.broker.nodes.len();
            self.broker.move_leader(leader);
        }
        if self.happens(self.faults.restart) {
            let shards = 1 + (self.random.next_u32() % 4) as u16;
            self.broker.restart(shards);
            self.cut_all();
        }
    }

    fn happens(&mut self, per_mille: u32) -> bool {
        self.random.next_u32() % 1000 < per_mille
    }

    fn cut(&mut self, connection: ConnectionId) {
        self.pipes.remove(&connection);
        self.broker.close(connection);
        self.core.handle_closed(self.now, connection, "cut".to_owned());
    }
}

fn piece(random: &mut ChaCha8Rng, faults: Faults, length: usize) -> usize {
    if faults.pieces { 1 + random.next_u32() as usize % length.min(400) } else { length }
}
