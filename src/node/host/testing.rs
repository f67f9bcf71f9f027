//! A multi-shard node without disk or network, for testing responses to clients.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_peer::{Introduction, Kind, encode};
use ringmain_shard::effect::{Effect, FileId, FileOperation};
use ringmain_shard::event::{ConnectionId, Encryption, Ends, Event, FileOutcome, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::partition::Partition;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_shard::store::{StoreConfig, UpkeepConfig};
use ringmain_shard::time::{Mono, Now};
use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::{Generation, LogId, LogSalt};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::messages::HelloRequest;
use ringmain_wire::peer::{VERSION, Welcome};

use super::mail::Mail;
use super::protocol::Protocols;
use super::{FormerLogs, HostConfig, Identity, LENT_BYTES_MAX_DEFAULT, ShardHost};

const EPOCH: LeaderEpoch = LeaderEpoch(3);
const MEMORY_BYTES: usize = 64 << 20;
const LOG_BYTES: u64 = 256 << 20;

/// Connects `host`, which must be node 1 with node 2 as its only peer, to node 2.
pub fn connect_with_other(host: &mut ShardHost) {
    let now = Now { mono: Mono(1_000_000_000), wall: TimestampMs(0) };
    let mut effects = Vec::new();
    host.poll_links(now.mono, &mut effects);
    let dial = effects.drain(..).find_map(|effect| match effect {
        Effect::Connect { dial, .. } => Some(dial),
        _ => None,
    });
    let (dial, connection) = (dial.unwrap(), ConnectionId { slot: 0, generation: 0 });
    host.handle(now, Event::Connected { dial, connection, encryption: None }, &mut effects);
    let from = Introduction { node: NodeId(2), ports: vec![1], ..Introduction::default() };
    let welcome = encode(Kind::Welcome, &Welcome { version: VERSION, from }, []).concat();
    host.handle(now, Event::Received { connection, data: Received::Lent(&welcome) }, &mut effects);
}

/// An in-memory node. File operations complete immediately and discard writes, and cross-shard messages arrive at once.
pub struct TestNode {
    shards: Vec<ShardHost>,
    /// File contents returned by reads, by path. All other files read as empty.
    pub files: SortedMap<String, Vec<u8>>,
    open: SortedMap<(usize, FileId), String>,
    /// The time of the next event.
    pub now: Now,
    queued: VecDeque<QueuedEvent>,
    /// Bytes sent on each connection that the test has not taken yet.
    sent: SortedMap<ConnectionId, Vec<u8>>,
    closed: SortedSet<ConnectionId>,
    next_slot: u32,
    /// Cross-shard traffic since a test last took this value.
    pub crossings: Crossings,
    /// A shard whose events stay queued.
    pub stalled: Option<usize>,
}

/// Statistics of cross-shard traffic.
#[derive(Debug, Default)]
pub struct Crossings {
    /// Messages sent to another shard.
    pub messages: usize,
    /// Shards that received messages and would have needed a wakeup.
    pub receivers: SortedSet<ShardId>,
    /// Bytes of batches copied in order to send them to another shard.
    pub copied_bytes: usize,
}

/// An event waiting to be delivered to a shard.
struct QueuedEvent {
    shard: usize,
    event: Event<'static, Mail>,
}

impl TestNode {
    /// Creates a running node, with each shard set up by `prepare`.
    pub fn new(shards: u16, prepare: impl Fn(ShardHost) -> ShardHost) -> Self {
        let hosts = (0..shards).map(|shard| ShardHost::new(config(ShardId(shard), shards)));
        Self::of(hosts.map(prepare).collect())
    }

    /// Creates a running node from `shards`.
    pub fn of(shards: Vec<ShardHost>) -> Self {
        let mut node = Self {
            shards,
            files: SortedMap::new(),
            open: SortedMap::new(),
            now: Now { mono: Mono(1_000_000_000), wall: TimestampMs(1_800_000_000_000) },
            queued: VecDeque::new(),
            sent: SortedMap::new(),
            closed: SortedSet::new(),
            next_slot: 0,
            crossings: Crossings::default(),
            stalled: None,
        };
        node.settle();
        assert!(node.shards.iter().all(ShardHost::is_ready));
        node
    }

    /// Lets the node serve clients. Until then it speaks no client protocol, since those are in a crate above this one.
    #[must_use]
    pub fn speaking(mut self, protocols: Protocols) -> Self {
        self.shards.iter_mut().for_each(|host| host.clients.protocols = protocols);
        self
    }

    /// Returns whether a shard throttles the producers of a hot partition.
    pub fn is_throttling_hot(&self, shard: usize) -> bool {
        self.shards[shard].hot.is_throttling_hot()
    }

    /// Returns a shard.
    pub fn shard(&self, shard: usize) -> &ShardHost {
        &self.shards[shard]
    }

    /// Returns a shard, for tests that drive its iterations themselves.
    pub fn shard_mut(&mut self, shard: usize) -> &mut ShardHost {
        &mut self.shards[shard]
    }

    /// Connects a client to a shard, with TLS if `listener` requires it.
    pub fn connect(&mut self, shard: usize, listener: Listener) -> ConnectionId {
        self.accept(shard, listener, (listener == Listener::KafkaTls).then(Encryption::default))
    }

    /// Connects a client to a shard, with or without encryption.
    pub fn accept(
        &mut self,
        shard: usize,
        listener: Listener,
        encryption: Option<Encryption>,
    ) -> ConnectionId {
        let ends =
            Ends { local: "127.0.0.1:9092".parse().unwrap(), remote: "127.0.0.1:40000".parse().unwrap() };
        self.accept_at(shard, listener, ends, encryption)
    }

    /// Connects a client to a shard, with the given local and remote addresses.
    pub fn accept_at(
        &mut self,
        shard: usize,
        listener: Listener,
        ends: Ends,
        encryption: Option<Encryption>,
    ) -> ConnectionId {
        let connection = ConnectionId { slot: self.next_slot, generation: u32::try_from(shard).unwrap() };
        self.next_slot += 1;
        self.queued.push_back(QueuedEvent {
            shard,
            event: Event::Accepted { connection, listener, ends: Some(ends), encryption },
        });
        self.settle();
        connection
    }

    /// Connects a native client to a shard and sends its hello.
    pub fn greet(&mut self, shard: usize) -> ConnectionId {
        let connection = self.connect(shard, Listener::Native);
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            ..HelloRequest::default()
        };
        self.send(connection, &request(Api::Hello, &hello, &[]));
        connection
    }

    /// Sends bytes from a client and runs the node until it is idle, without advancing time.
    pub fn send(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let shard = connection.generation as usize;
        let mut effects = Vec::new();
        let event = Event::Received { connection, data: Received::Lent(bytes) };
        self.shards[shard].handle(self.now, event, &mut effects);
        self.shards[shard].finish_turn(self.now, &mut effects);
        self.carry(shard, effects);
        self.settle();
    }

    /// Sends bytes from a client and resets its connection before the shard's iteration ends.
    pub fn send_and_reset(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let shard = connection.generation as usize;
        let mut effects = Vec::new();
        let received = Event::Received { connection, data: Received::Lent(bytes) };
        for event in [received, Event::Closed { connection, unsent: Vec::new() }] {
            self.shards[shard].handle(self.now, event, &mut effects);
        }
        self.carry(shard, effects);
        self.settle();
    }

    /// Sends from several clients at once: all bytes are queued before any are processed.
    pub fn send_at_once(&mut self, sent: impl IntoIterator<Item = (ConnectionId, BytesMut)>) {
        self.queued.extend(sent.into_iter().map(|(connection, bytes)| QueuedEvent {
            shard: connection.generation as usize,
            event: Event::Received { connection, data: Received::Filled(bytes) },
        }));
        self.settle();
    }

    /// Returns the bytes sent on a connection since the last call.
    pub fn take_sent(&mut self, connection: ConnectionId) -> Vec<u8> {
        self.sent.remove(&connection).unwrap_or_default()
    }

    /// Returns whether the broker has closed the connection.
    pub fn is_closed(&self, connection: ConnectionId) -> bool {
        self.closed.contains(&connection)
    }

    /// Applies a metadata change on every shard.
    pub fn apply(&mut self, change: &Record) {
        for shard in 0..self.shards.len() {
            let mut effects = Vec::new();
            self.shards[shard].apply(change, None, &mut effects);
            self.carry(shard, effects);
        }
        self.settle();
    }

    /// Advances time, running everything that becomes due.
    pub fn pass(&mut self, span: Duration) {
        let end = self.now.mono + span;
        while let Some(due) = self.shards.iter().filter_map(Host::deadline).min().filter(|&due| due <= end) {
            let elapsed = due.since(self.now.mono);
            self.now.mono = self.now.mono.max(due);
            self.now.wall.0 += i64::try_from(elapsed.as_millis()).unwrap();
            self.settle();
        }
        self.now.mono = end;
    }

    /// Runs the node until it is idle, without advancing time.
    pub fn settle(&mut self) {
        loop {
            while let Some(QueuedEvent { shard, event }) =
                self.next_event().and_then(|index| self.queued.remove(index))
            {
                let mut effects = Vec::new();
                self.shards[shard].handle(self.now, event, &mut effects);
                self.carry(shard, effects);
            }
            for shard in 0..self.shards.len() {
                let mut effects = Vec::new();
                self.shards[shard].finish_turn(self.now, &mut effects);
                self.carry(shard, effects);
            }
            if self.next_event().is_none() {
                return;
            }
        }
    }

    /// Returns the index of the first queued event that can be delivered.
    fn next_event(&self) -> Option<usize> {
        self.queued.iter().position(|event| Some(event.shard) != self.stalled)
    }

    fn carry(&mut self, shard: usize, effects: Vec<Effect<Mail>>) {
        for effect in effects {
            let (to, event) = match effect {
                Effect::Receive { .. } | Effect::StopAccepting | Effect::Inspect { .. } => continue,
                Effect::Send { connection, segments } => {
                    self.sent.entry(connection).or_default().extend(segments.concat());
                    (shard, Event::Sent { connection, segments })
                }
                Effect::Close { connection } => {
                    self.closed.insert(connection);
                    (shard, Event::Closed { connection, unsent: Vec::new() })
                }
                Effect::File { token, operation } => {
                    let outcome = match operation {
                        FileOperation::Open { file, path, .. } => {
                            self.open.insert((shard, file), path);
                            FileOutcome::Done
                        }
                        FileOperation::Read { file, position, .. } => {
                            let contents =
                                self.open.get(&(shard, file)).and_then(|path| self.files.get(path));
                            let from = usize::try_from(position).unwrap();
                            let rest = contents.and_then(|contents| contents.get(from..)).unwrap_or_default();
                            FileOutcome::Read(Bytes::copy_from_slice(rest))
                        }
                        _ => FileOutcome::Done,
                    };
                    (shard, Event::File { token, result: Ok(outcome) })
                }
                Effect::Mail { to, mail } => {
                    self.crossings.messages += 1;
                    self.crossings.receivers.insert(to);
                    if let Mail::Produce { batches, .. } = &mail {
                        self.crossings.copied_bytes += batches.iter().map(|it| it.batch.len()).sum::<usize>();
                    }
                    let from = ShardId(u16::try_from(shard).unwrap());
                    (usize::from(to.get()), Event::Mail { from, mail })
                }
                Effect::Compute { token, computation } => {
                    (shard, Event::Computed { token, result: computation.carry_out() })
                }
                effect => panic!("not in these tests: {effect:?}"),
            };
            self.queued.push_back(QueuedEvent { shard: to, event });
        }
    }
}

/// Encodes a native protocol request.
pub fn request<T: Body>(api: Api, body: &T, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap();
    [&frame::encode(api.number(), false, 0, 1, body, length)[..], payload].concat()
}

/// Returns the configuration of a shard on an empty node.
pub fn config(shard: ShardId, shards: u16) -> HostConfig {
    let upkeep = UpkeepConfig { scrub_every: None, ..UpkeepConfig::default() };
    let metadata = || vec![Partition::new(PartitionId::METADATA, EPOCH)];
    HostConfig {
        identity: Identity {
            cluster_id: [7; 16],
            node: NodeId(1),
            shard,
            shards,
            endpoints: Vec::new(),
            frame_bytes_max: FRAME_BYTES_MAX_DEFAULT,
            seed: 1,
        },
        store: StoreConfig {
            commit: GroupCommitConfig {
                log_bytes_max: LOG_BYTES,
                ..GroupCommitConfig::new(Generation(3), LogId(shard.get()), LogSalt(5))
            },
            leader_epoch: EPOCH,
            tail_bytes_max: MEMORY_BYTES,
            gathered_bytes_max: MEMORY_BYTES / 4,
            settle: SegmentFlushConfig::within(MEMORY_BYTES, LOG_BYTES),
            upkeep,
        },
        lent_bytes_max: LENT_BYTES_MAX_DEFAULT,
        catalog: Catalog::default(),
        partitions: if shard == ShardId(0) { metadata() } else { Vec::new() },
        damaged: BTreeSet::new(),
        protocols: Protocols {
            handle_native_frame: |_, _, _, _, _, _| panic!("this node speaks no client protocol"),
            handle_kafka_frame: |_, _, _, _, _, _| panic!("this node speaks no client protocol"),
            finish_iteration: |_, _| (),
        },
        former_logs: (shard == ShardId(0)).then(no_former_logs),
    }
}

fn no_former_logs() -> FormerLogs {
    FormerLogs {
        checkpoint_path: "checkpoint".to_owned(),
        checkpoint_slots: [(0, Bytes::from(vec![0; 4096]))].into(),
        paths: VecDeque::new(),
    }
}
