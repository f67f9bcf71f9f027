//! A node of several shards without disk and network, for tests of what clients are answered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ringmain_metadata::catalog::{Catalog, Change};
use ringmain_shard::effect::{Effect, FileId, FileOperation};
use ringmain_shard::event::{ConnectionId, Encryption, Ends, Event, FileOutcome, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::partition::Partition;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_shard::store::{StoreConfig, UpkeepConfig};
use ringmain_shard::time::{Mono, Now};
use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::{Generation, LogId, LogSalt};
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::messages::HelloRequest;
use ringmain_wire::peer::{VERSION, Welcome};

use super::mail::Mail;
use super::{FormerLogs, HostConfig, Identity, LENT_BYTES_MAX_DEFAULT, ShardHost};
use crate::peer::{Introduction, Kind, encode};

const EPOCH: LeaderEpoch = LeaderEpoch(3);
const MEMORY_BYTES: usize = 64 << 20;
const LOG_BYTES: u64 = 256 << 20;

/// Connects `host`, which is node 1 and was linked with node 2 alone, with that one.
pub(crate) fn connect_with_other(host: &mut ShardHost) {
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

/// The node. Files are there at once and keep nothing that is written; mail is never late.
pub(crate) struct TestNode {
    shards: Vec<ShardHost>,
    /// What is read, by path; nothing of all others.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    open: BTreeMap<(usize, FileId), String>,
    pub(crate) now: Now,
    queued: VecDeque<QueuedEvent>,
    /// What was sent on each connection and not taken yet.
    sent: BTreeMap<ConnectionId, Vec<u8>>,
    closed: BTreeSet<ConnectionId>,
    next_slot: u32,
    /// Since a test took it last.
    pub(crate) crossings: Crossings,
}

/// What has gone from shard to shard.
#[derive(Debug, Default)]
pub(crate) struct Crossings {
    pub(crate) messages: usize,
    /// Who got some, and would have had to be woken.
    pub(crate) receivers: BTreeSet<ShardId>,
    /// Of batches that were copied for that.
    pub(crate) copied_bytes: usize,
}

/// Something that a shard is about to be told.
struct QueuedEvent {
    shard: usize,
    event: Event<'static, Mail>,
}

impl TestNode {
    /// A node that serves, each shard made ready by `prepare`.
    pub(crate) fn new(shards: u16, prepare: impl Fn(ShardHost) -> ShardHost) -> Self {
        let hosts = (0..shards).map(|shard| ShardHost::new(config(ShardId(shard), shards)));
        Self::of(hosts.map(prepare).collect())
    }

    /// A node of these shards, which serves.
    pub(crate) fn of(shards: Vec<ShardHost>) -> Self {
        let mut node = Self {
            shards,
            files: BTreeMap::new(),
            open: BTreeMap::new(),
            now: Now { mono: Mono(1_000_000_000), wall: TimestampMs(1_800_000_000_000) },
            queued: VecDeque::new(),
            sent: BTreeMap::new(),
            closed: BTreeSet::new(),
            next_slot: 0,
            crossings: Crossings::default(),
        };
        node.settle();
        assert!(node.shards.iter().all(ShardHost::is_ready));
        node
    }

    pub(crate) fn shard(&self, shard: usize) -> &ShardHost {
        &self.shards[shard]
    }

    /// A shard whose turns a test takes itself.
    pub(crate) fn shard_mut(&mut self, shard: usize) -> &mut ShardHost {
        &mut self.shards[shard]
    }

    /// A client connects to a shard, as that listener wants it.
    pub(crate) fn connect(&mut self, shard: usize, listener: Listener) -> ConnectionId {
        self.accept(shard, listener, (listener == Listener::KafkaTls).then(Encryption::default))
    }

    /// The same, encrypted or not.
    pub(crate) fn accept(
        &mut self,
        shard: usize,
        listener: Listener,
        encryption: Option<Encryption>,
    ) -> ConnectionId {
        let ends =
            Ends { local: "127.0.0.1:9092".parse().unwrap(), remote: "127.0.0.1:40000".parse().unwrap() };
        self.accept_at(shard, listener, ends, encryption)
    }

    /// The same between these addresses.
    pub(crate) fn accept_at(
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

    /// The same with the native protocol's hello.
    pub(crate) fn greet(&mut self, shard: usize) -> ConnectionId {
        let connection = self.connect(shard, Listener::Native);
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            ..HelloRequest::default()
        };
        self.send(connection, &request(Api::Hello, &hello, &[]));
        connection
    }

    /// It sends bytes, and everything comes of them that needs no time.
    pub(crate) fn send(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let shard = connection.generation as usize;
        let mut effects = Vec::new();
        let event = Event::Received { connection, data: Received::Lent(bytes) };
        self.shards[shard].handle(self.now, event, &mut effects);
        self.shards[shard].finish_turn(self.now, &mut effects);
        self.carry(shard, effects);
        self.settle();
    }

    /// It sends bytes and resets its connection before the shard's turn ends.
    pub(crate) fn send_and_reset(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let shard = connection.generation as usize;
        let mut effects = Vec::new();
        let received = Event::Received { connection, data: Received::Lent(bytes) };
        for event in [received, Event::Closed { connection, unsent: Vec::new() }] {
            self.shards[shard].handle(self.now, event, &mut effects);
        }
        self.carry(shard, effects);
        self.settle();
    }

    /// Several clients send at once: all of that is there before anything comes of it.
    pub(crate) fn send_at_once(&mut self, sent: impl IntoIterator<Item = (ConnectionId, BytesMut)>) {
        self.queued.extend(sent.into_iter().map(|(connection, bytes)| QueuedEvent {
            shard: connection.generation as usize,
            event: Event::Received { connection, data: Received::Filled(bytes) },
        }));
        self.settle();
    }

    /// What was sent on a connection since this was asked last.
    pub(crate) fn take_sent(&mut self, connection: ConnectionId) -> Vec<u8> {
        self.sent.remove(&connection).unwrap_or_default()
    }

    /// Whether the broker has closed it.
    pub(crate) fn is_closed(&self, connection: ConnectionId) -> bool {
        self.closed.contains(&connection)
    }

    /// The metadata says that something has changed.
    pub(crate) fn apply(&mut self, change: &Change) {
        for shard in 0..self.shards.len() {
            let mut effects = Vec::new();
            self.shards[shard].apply(change, &mut effects);
            self.carry(shard, effects);
        }
        self.settle();
    }

    /// Time passes, with all that is due meanwhile.
    pub(crate) fn pass(&mut self, span: Duration) {
        let end = self.now.mono + span;
        while let Some(due) = self.shards.iter().filter_map(Host::deadline).min().filter(|&due| due <= end) {
            let elapsed = due.since(self.now.mono);
            self.now.mono = self.now.mono.max(due);
            self.now.wall.0 += i64::try_from(elapsed.as_millis()).unwrap();
            self.settle();
        }
        self.now.mono = end;
    }

    /// Until nothing happens any more without time.
    fn settle(&mut self) {
        loop {
            while let Some(QueuedEvent { shard, event }) = self.queued.pop_front() {
                let mut effects = Vec::new();
                self.shards[shard].handle(self.now, event, &mut effects);
                self.carry(shard, effects);
            }
            for shard in 0..self.shards.len() {
                let mut effects = Vec::new();
                self.shards[shard].finish_turn(self.now, &mut effects);
                self.carry(shard, effects);
            }
            if self.queued.is_empty() {
                return;
            }
        }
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

/// A request of the native protocol.
pub(crate) fn request<T: Body>(api: Api, body: &T, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap();
    [&frame::encode(api.number(), false, 0, 1, body, length)[..], payload].concat()
}

/// What a shard starts with on a node that has nothing yet.
pub(crate) fn config(shard: ShardId, shards: u16) -> HostConfig {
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
