//! An in-memory broker for tests. It speaks the native protocol over byte queues, keeps batches in order, and detects duplicates by
//! producer ID, epoch and sequence. A restart drops only the connections.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ringmain_wire::batch::{self, BatchHeader, RecordReader};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{
    LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, ProducerSequence,
    ShardId, TimestampMs, TopicId,
};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::fetch_session::{IncrementalFetchRequest, IncrementalFetchResponse};
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, FrameHeader};
use ringmain_wire::native::groups::{CommittedOffsetsResponse, GroupErrorCode};
use ringmain_wire::native::leaders::{LeadersResponse, NodeEndpoints, PartitionLeader, TopicLeaders};
use ringmain_wire::native::messages::*;

use crate::core::ConnectionId;

/// The port whose connections go to any shard.
pub(crate) const BOOTSTRAP_PORT: u16 = 7092;
/// The value of a record that makes the broker reject its batch.
pub(crate) const INVALID_VALUE: &str = "an invalid record";
const SHARD_PORTS: u16 = 7100;

#[derive(Debug)]
pub(crate) struct FakeBroker {
    pub(crate) shards: u16,
    /// Errors to inject, one per part of a produce request; `None` lets a part succeed.
    pub(crate) produce_errors: VecDeque<Option<ErrorCode>>,
    /// Whether the broker receives requests without processing them.
    pub(crate) frozen: bool,
    /// Freezes the broker after this many more responses.
    pub(crate) freeze_after: Option<u32>,
    /// Stalls produce requests and everything after them on the same connection.
    pub(crate) holds_produces: bool,
    /// The number of `AlterStorage` requests received. They get no response, and stall their connection.
    pub(crate) storage_requests: u32,
    /// Rejects every hello, as if at the connection limit.
    pub(crate) has_no_room: bool,
    /// Reports every topic as unknown.
    pub(crate) hides_topics: bool,
    /// Acts as a node that has not joined its cluster.
    pub(crate) has_not_joined: bool,
    /// The node that is isolated from all others.
    pub(crate) cut_off: Option<usize>,
    /// The node that knows no topics, even those it leads.
    pub(crate) behind: Option<usize>,
    /// The partition index, in every topic, whose offsets cannot be listed for lack of a leader.
    pub(crate) leaderless: Option<PartitionIndex>,
    /// Acts as if no group coordinator were reachable.
    pub(crate) has_no_coordinators: bool,
    /// Shifts the owner of every partition by this many shards.
    pub(crate) owner_shift: u16,
    /// The release that the handshake names.
    pub(crate) version: &'static str,
    /// The number of `Leaders` requests received.
    pub(crate) leaders_requests: u32,
    /// The API and replication factor of each topic creation.
    pub(crate) created: Vec<(Api, u16)>,
    /// Hosts of the simulated nodes, indexed by ID; empty for a single node. All nodes have all records.
    pub(crate) nodes: Vec<&'static str>,
    /// The node that leads every partition.
    pub(crate) leader: usize,
    epoch: LeaderEpoch,
    /// Every batch that arrived, stored or not.
    pub(crate) attempts: Vec<Attempt>,
    pub(crate) frame_bytes_max: u32,
    /// The actual shard ports, if they differ from [`SHARD_PORTS`].
    pub(crate) shard_ports: Vec<u16>,
    topics: SortedMap<String, (TopicId, u32)>,
    logs: SortedMap<PartitionId, Log>,
    connections: SortedMap<ConnectionId, Served>,
    producers: i64,
    topics_created: u8,
}

/// A batch that arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) node: usize,
    pub(crate) partition: PartitionIndex,
    pub(crate) producer: ProducerId,
    pub(crate) sequence: ProducerSequence,
    pub(crate) records: u32,
}

#[derive(Debug, Default)]
struct Log {
    batches: Vec<(BatchHeader, Vec<u8>)>,
    start: i64,
    end: i64,
    producers: SortedMap<(ProducerId, ProducerEpoch), Known>,
}

#[derive(Debug, Default)]
struct Known {
    next: ProducerSequence,
    recent: VecDeque<(ProducerSequence, Offset)>,
}

#[derive(Debug)]
struct Served {
    node: usize,
    shard: ShardId,
    greeted: bool,
    is_stalled: bool,
    received: Vec<u8>,
    output: Vec<u8>,
    parked: Option<(FrameHeader, FetchRequest, Duration)>,
}

impl FakeBroker {
    pub(crate) fn new(shards: u16) -> Self {
        Self {
            shards,
            produce_errors: VecDeque::new(),
            frozen: false,
            freeze_after: None,
            holds_produces: false,
            storage_requests: 0,
            has_no_room: false,
            hides_topics: false,
            has_not_joined: false,
            cut_off: None,
            behind: None,
            leaderless: None,
            has_no_coordinators: false,
            owner_shift: 0,
            version: env!("CARGO_PKG_VERSION"),
            leaders_requests: 0,
            created: Vec::new(),
            nodes: Vec::new(),
            leader: 0,
            epoch: LeaderEpoch(0),
            attempts: Vec::new(),
            frame_bytes_max: FRAME_BYTES_MAX_DEFAULT,
            shard_ports: Vec::new(),
            topics: SortedMap::new(),
            logs: SortedMap::new(),
            connections: SortedMap::new(),
            producers: 0,
            topics_created: 0,
        }
    }

    pub(crate) fn create_topic(&mut self, name: &str, partitions: u32) -> TopicId {
        self.topics_created += 1;
        let id = TopicId([self.topics_created; 16]);
        self.topics.insert(name.to_owned(), (id, partitions));
        id
    }

    pub(crate) fn set_partitions(&mut self, name: &str, partitions: u32) {
        self.topics.get_mut(name).unwrap().1 = partitions;
    }

    pub(crate) fn delete_topic(&mut self, name: &str) {
        self.topics.remove(name);
    }

    /// Returns the shard that listens on a port, if any.
    pub(crate) fn listener(&self, port: u16) -> Option<ShardId> {
        match port {
            BOOTSTRAP_PORT => Some(ShardId(0)),
            _ => port.checked_sub(SHARD_PORTS).filter(|&shard| shard < self.shards).map(ShardId),
        }
    }

    pub(crate) fn open(&mut self, connection: ConnectionId, shard: ShardId) {
        self.open_at(0, connection, shard);
    }

    /// Opens a connection to a shard of the given node.
    pub(crate) fn open_at(&mut self, node: usize, connection: ConnectionId, shard: ShardId) {
        let (received, output) = (Vec::new(), Vec::new());
        let served =
            Served { node, shard, greeted: false, is_stalled: false, received, output, parked: None };
        self.connections.insert(connection, served);
    }

    /// Transfers leadership to another node.
    pub(crate) fn move_leader(&mut self, to: usize) {
        self.leader = to;
        self.epoch.0 += 1;
    }

    pub(crate) fn close(&mut self, connection: ConnectionId) {
        self.connections.remove(&connection);
    }

    pub(crate) fn restart(&mut self, shards: u16) {
        self.connections.clear();
        self.shards = shards;
    }

    pub(crate) fn receive(&mut self, now: Duration, connection: ConnectionId, bytes: &[u8]) {
        if let Some(served) = self.connections.get_mut(&connection) {
            served.received.extend_from_slice(bytes);
        }
        self.serve(now);
    }

    /// Serves all requests that can make progress.
    pub(crate) fn serve(&mut self, now: Duration) {
        let connections: Vec<_> = self.connections.keys().copied().collect();
        for connection in connections {
            while !self.frozen && self.serve_next(now, connection) {
                if let Some(left) = &mut self.freeze_after {
                    *left -= 1;
                    self.frozen = *left == 0;
                }
            }
        }
    }

    pub(crate) fn take_output(&mut self, connection: ConnectionId) -> Vec<u8> {
        self.connections
            .get_mut(&connection)
            .map(|served| core::mem::take(&mut served.output))
            .unwrap_or_default()
    }

    /// Returns the earliest deadline of a parked fetch.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.connections.values().filter_map(|served| served.parked.as_ref()).map(|(_, _, at)| *at).min()
    }

    /// Returns the offsets and values of a partition by decoding its batches.
    pub(crate) fn values(&self, partition: PartitionId) -> Vec<(i64, Vec<u8>)> {
        let mut values = Vec::new();
        for (_, bytes) in self.logs.get(&partition).map(|log| log.batches.as_slice()).unwrap_or_default() {
            let reader = RecordReader::new(bytes, usize::MAX).unwrap();
            for record in reader.records() {
                let record = record.unwrap();
                values.push((record.offset.get(), record.value.unwrap_or_default().to_vec()));
            }
        }
        values
    }

    /// Simulates retention by deleting the records below `start`.
    pub(crate) fn delete_records(&mut self, partition: PartitionId, start: i64) {
        self.logs.get_mut(&partition).unwrap().start = start;
    }

    /// Returns the record count of each batch of a partition.
    pub(crate) fn batch_sizes(&self, partition: PartitionId) -> Vec<u32> {
        self.logs
            .get(&partition)
            .map_or(Vec::new(), |log| log.batches.iter().map(|(header, _)| header.records).collect())
    }

    /// Serves a connection's parked fetch or next request. Returns whether it completed.
    fn serve_next(&mut self, now: Duration, connection: ConnectionId) -> bool {
        let served = self.connections.get_mut(&connection).unwrap();
        if let Some((header, request, deadline)) = served.parked.take() {
            return self.serve_fetch(now, connection, header, request, deadline);
        }
        let Some((found, bytes)) = frame::split(&served.received, self.frame_bytes_max).unwrap() else {
            return false;
        };
        let (header, body, payload) = (found.header, found.body.to_vec(), found.payload.to_vec());
        let is_produce = [Api::Produce, Api::ProduceToLeader].map(Api::number).contains(&header.api);
        if self.holds_produces && is_produce || served.is_stalled {
            return false;
        }
        served.received.drain(..bytes);
        assert!(!header.is_response, "a client sent an answer");
        let api = Api::from_number(header.api).unwrap();
        assert_eq!(served.greeted, api != Api::Hello, "{api} before the greeting, or greeted twice");
        match api {
            Api::Hello if self.has_no_room => self.refuse(connection, &header, ErrorCode::OverBudget),
            Api::Hello => {
                served.greeted = true;
                let port =
                    |shard| self.shard_ports.get(usize::from(shard)).copied().unwrap_or(SHARD_PORTS + shard);
                let shards =
                    (0..self.shards).map(|shard| ShardEndpoint { shard: ShardId(shard), port: port(shard) });
                let hello = HelloResponse {
                    version: 1,
                    broker_version: self.version.to_owned(),
                    node: NodeId(served.node as u32),
                    shard: served.shard,
                    shards: shards.collect(),
                    frame_bytes_max: self.frame_bytes_max,
                    ..HelloResponse::default()
                };
                self.respond(connection, &header, &hello);
            }
            Api::Metadata => {
                let request: MetadataRequest = frame::decode(&body).unwrap();
                let topics = request.topics.unwrap().iter().map(|name| self.metadata(name)).collect();
                self.respond(connection, &header, &MetadataResponse { topics });
            }
            Api::Leaders => {
                let request: MetadataRequest = frame::decode(&body).unwrap();
                let names = request.topics.unwrap();
                self.leaders_requests += 1;
                let topics: Vec<_> = names.iter().map(|name| self.metadata(name)).collect();
                let node = self.connections[&connection].node;
                let leaders = topics.iter().map(|topic| self.leaders(node, topic)).collect();
                let nodes = self.nodes_besides(node);
                let response = LeadersResponse { nodes, topics, leaders, ..LeadersResponse::default() };
                self.respond(connection, &header, &response);
            }
            Api::CreateTopic | Api::CreateTopicWithReplicas => {
                let request: CreateTopicRequest = frame::decode(&body).unwrap();
                self.created.push((api, request.replication_factor));
                let id = self.create_topic(&request.name, request.partitions);
                self.respond(
                    connection,
                    &header,
                    &TopicDescription { name: request.name, id, ..Default::default() },
                );
            }
            Api::ListTopics => {
                let summary = |(name, &(id, partitions)): (&String, &(TopicId, u32))| TopicSummary {
                    name: name.clone(),
                    id,
                    partitions,
                    replication_factor: 1,
                };
                let topics = self.topics.iter().map(summary).collect();
                self.respond(connection, &header, &ListTopicsResponse { topics });
            }
            Api::AlterStorage => {
                (served.is_stalled, self.storage_requests) = (true, self.storage_requests + 1);
            }
            Api::Stats => self.respond(connection, &header, &StatsResponse::default()),
            Api::Stages => self.respond(connection, &header, &StagesResponse::default()),
            Api::InitProducer | Api::CommittedOffsets if self.has_not_joined => {
                self.refuse(connection, &header, ErrorCode::NotLeader);
            }
            Api::InitProducer => {
                self.producers += 1;
                let response =
                    InitProducerResponse { producer: ProducerId(self.producers), epoch: ProducerEpoch(0) };
                self.respond(connection, &header, &response);
            }
            Api::Produce | Api::ProduceToLeader => {
                self.serve_produce(connection, &header, &frame::decode(&body).unwrap(), &payload);
            }
            Api::Fetch => {
                let request: FetchRequest = frame::decode(&body).unwrap();
                let deadline = now + Duration::from_millis(request.wait_ms_max.into());
                return self.serve_fetch(now, connection, header, request, deadline);
            }
            // It keeps no session, so each request names all partitions.
            Api::IncrementalFetch => {
                let IncrementalFetchRequest { is_first, fetch, .. } = frame::decode(&body).unwrap();
                assert!(is_first, "a fetch in a session that has ended");
                let deadline = now + Duration::from_millis(fetch.wait_ms_max.into());
                return self.serve_fetch(now, connection, header, fetch, deadline);
            }
            Api::ListOffsets => {
                let request: ListOffsetsRequest = frame::decode(&body).unwrap();
                let parts = request.parts.iter().map(|part| {
                    let partition = PartitionId::new(part.topic, part.partition);
                    let end = self.logs.get(&partition).map_or(0, |log| log.end);
                    let offset = Offset(if part.timestamp == TIMESTAMP_START { 0 } else { end });
                    let is_led = self.leaderless != Some(part.partition);
                    ListedOffset {
                        error: if is_led { 0 } else { ErrorCode::NotLeader.number() },
                        offset,
                        timestamp: TimestampMs(-1),
                        leader_epoch: LeaderEpoch(0),
                    }
                });
                let parts = parts.collect();
                self.respond(connection, &header, &ListOffsetsResponse { parts });
            }
            // No offset has ever been committed.
            Api::CommittedOffsets => {
                let missing = GroupErrorCode::NotCoordinator.number();
                let error = if self.has_no_coordinators { missing } else { 0 };
                let response = CommittedOffsetsResponse { error, ..Default::default() };
                self.respond(connection, &header, &response);
            }
            _ => self.refuse(connection, &header, ErrorCode::Unsupported),
        }
        true
    }

    fn metadata(&self, name: &str) -> TopicMetadata {
        if self.has_not_joined {
            let error = ErrorCode::NotLeader.number();
            return TopicMetadata { error, name: name.to_owned(), ..TopicMetadata::default() };
        }
        let Some(&(id, partitions)) = self.topics.get(name).filter(|_| !self.hides_topics) else {
            let error = ErrorCode::UnknownTopicOrPartition.number();
            return TopicMetadata { error, name: name.to_owned(), ..TopicMetadata::default() };
        };
        let partition = |index| PartitionMetadata {
            index: PartitionIndex(index),
            leader: NodeId(0),
            shard: self.owner(PartitionIndex(index)),
            leader_epoch: LeaderEpoch(0),
            damaged: false,
        };
        TopicMetadata {
            error: 0,
            name: name.to_owned(),
            id,
            partitions: (0..partitions).map(partition).collect(),
        }
    }

    /// Returns the leaders of a topic as known to `node`.
    fn leaders(&self, node: usize, topic: &TopicMetadata) -> TopicLeaders {
        let known = if self.cut_off == Some(node) { NO_NODE } else { NodeId(self.leader as u32) };
        let (node, epoch) = (known, self.epoch);
        let leader = |partition: &PartitionMetadata| PartitionLeader { node, shard: partition.shard, epoch };
        TopicLeaders { partitions: topic.partitions.iter().map(leader).collect() }
    }

    fn nodes_besides(&self, node: usize) -> Vec<NodeEndpoints> {
        let others = self.nodes.iter().enumerate().filter(|&(other, _)| other != node);
        let endpoints = others.map(|(other, host)| NodeEndpoints {
            node: NodeId(other as u32),
            host: (*host).to_owned(),
            ports: (0..self.shards).map(|shard| SHARD_PORTS + shard).collect(),
        });
        endpoints.collect()
    }

    fn owner(&self, partition: PartitionIndex) -> ShardId {
        ShardId((partition.get() as u16 + self.owner_shift) % self.shards)
    }

    fn serve_produce(
        &mut self,
        connection: ConnectionId,
        header: &FrameHeader,
        request: &ProduceRequest,
        mut payload: &[u8],
    ) {
        assert!((1..=PRODUCE_PARTS_MAX).contains(&request.parts.len()), "{} batches", request.parts.len());
        let mut parts = Vec::new();
        for part in &request.parts {
            let (bytes, rest) = payload.split_at(part.length as usize);
            payload = rest;
            let partition = PartitionId::new(part.topic, part.partition);
            let is_refused = header.api == Api::ProduceToLeader.number()
                && self.connections[&connection].node != self.leader;
            let appended = if is_refused {
                Err(ErrorCode::NotLeader)
            } else {
                self.append(connection, partition, bytes)
            };
            parts.push(match appended {
                Ok((base_offset, duplicate)) => {
                    ProducedPart { base_offset, duplicate, ..ProducedPart::default() }
                }
                Err(code) => {
                    let message = (code == ErrorCode::InvalidBatch)
                        .then(|| batch::refusal_message("a record is invalid", invalid_records(bytes)));
                    ProducedPart { error: code.number(), message, ..ProducedPart::default() }
                }
            });
        }
        assert!(payload.is_empty(), "payload beyond the parts");
        if request.acks != 0 {
            self.respond(connection, header, &ProduceResponse { parts });
        }
    }

    fn append(
        &mut self,
        connection: ConnectionId,
        partition: PartitionId,
        bytes: &[u8],
    ) -> Result<(Offset, bool), ErrorCode> {
        let header = batch::check(bytes).unwrap();
        self.attempts.push(Attempt {
            node: self.connections[&connection].node,
            partition: partition.index,
            producer: header.producer,
            sequence: header.base_sequence,
            records: header.records,
        });
        if let Some(Some(error)) = self.produce_errors.pop_front() {
            return Err(error);
        }
        let is_behind = self.behind == Some(self.connections[&connection].node);
        if is_behind
            || !self
                .topics
                .values()
                .any(|&(id, partitions)| id == partition.topic && partition.index.get() < partitions)
        {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        if self.owner(partition.index) != self.connections[&connection].shard {
            return Err(ErrorCode::NotLeader);
        }
        if invalid_records(bytes) > 0 {
            return Err(ErrorCode::InvalidBatch);
        }
        let log = self.logs.entry(partition).or_default();
        let base_offset = Offset(log.end);
        if header.is_idempotent() {
            let identity = (header.producer, header.producer_epoch);
            if !log.producers.contains_key(&identity) && header.base_sequence != ProducerSequence(0) {
                return Err(ErrorCode::UnknownProducer);
            }
            let known = log.producers.entry(identity).or_default();
            if let Some(&(_, offset)) =
                known.recent.iter().find(|(sequence, _)| *sequence == header.base_sequence)
            {
                return Ok((offset, true));
            }
            if header.base_sequence != known.next {
                return Err(ErrorCode::OutOfOrderSequence);
            }
            known.next = header.base_sequence.plus(header.records);
            known.recent.push_back((header.base_sequence, base_offset));
            if known.recent.len() > 5 {
                known.recent.pop_front();
            }
        }
        let mut bytes = bytes.to_vec();
        batch::stamp(&mut bytes, base_offset, LeaderEpoch(0));
        log.end += i64::from(header.records);
        log.batches.push((BatchHeader::parse(&bytes).unwrap(), bytes));
        Ok((base_offset, false))
    }

    fn serve_fetch(
        &mut self,
        now: Duration,
        connection: ConnectionId,
        header: FrameHeader,
        request: FetchRequest,
        deadline: Duration,
    ) -> bool {
        assert!((1..16_384).contains(&request.parts.len()), "{} partitions", request.parts.len());
        let (mut parts, mut payload) = (Vec::new(), Vec::new());
        for part in &request.parts {
            let partition = PartitionId::new(part.topic, part.partition);
            let empty = Log::default();
            let log = self.logs.get(&partition).unwrap_or(&empty);
            let (high_watermark, log_start) = (Offset(log.end), Offset(log.start));
            let mut fetched = FetchedPart { high_watermark, log_start, ..FetchedPart::default() };
            let &Served { node, shard, .. } = &self.connections[&connection];
            let is_for_leader = part.leader_epoch >= LeaderEpoch(0);
            if self.behind == Some(node) {
                fetched.error = ErrorCode::UnknownTopicOrPartition.number();
            } else if self.owner(part.partition) != shard || is_for_leader && node != self.leader {
                fetched.error = ErrorCode::NotLeader.number();
            } else if is_for_leader && part.leader_epoch != self.epoch {
                fetched.error = ErrorCode::FencedLeaderEpoch.number();
            } else if !(log.start..=log.end).contains(&part.offset.get()) {
                fetched.error = ErrorCode::OffsetOutOfRange.number();
            } else {
                for (header, bytes) in
                    log.batches.iter().filter(|(header, _)| header.next_offset() > part.offset)
                {
                    let fits = payload.len() + bytes.len() <= request.bytes_max as usize;
                    if !payload.is_empty() && !fits {
                        break;
                    }
                    assert!(header.length as usize == bytes.len());
                    payload.extend_from_slice(bytes);
                    fetched.length += header.length;
                }
            }
            parts.push(fetched);
        }
        let served = self.connections.get_mut(&connection).unwrap();
        if payload.is_empty() && now < deadline && parts.iter().all(|part| part.error == 0) {
            served.parked = Some((header, request, deadline));
            return false;
        }
        let length = payload.len() as u32;
        let response = if header.api == Api::Fetch.number() {
            frame::encode(header.api, true, 0, header.correlation, &FetchResponse { parts }, length)
        } else {
            let ids = request.parts.iter().map(|part| PartitionId::new(part.topic, part.partition));
            let response = IncrementalFetchResponse { has_session: false, parts: ids.zip(parts).collect() };
            frame::encode(header.api, true, 0, header.correlation, &response, length)
        };
        served.output.extend_from_slice(&response);
        served.output.extend_from_slice(&payload);
        true
    }

    fn refuse(&mut self, connection: ConnectionId, header: &FrameHeader, code: ErrorCode) {
        let bytes = frame::encode_error(header.api, header.correlation, code, "not faked");
        self.connections.get_mut(&connection).unwrap().output.extend_from_slice(&bytes);
    }

    fn respond<T: Body>(&mut self, connection: ConnectionId, header: &FrameHeader, body: &T) {
        let bytes: Bytes = frame::encode(header.api, true, 0, header.correlation, body, 0);
        self.connections.get_mut(&connection).unwrap().output.extend_from_slice(&bytes);
    }
}

fn invalid_records(batch: &[u8]) -> usize {
    let reader = RecordReader::new(batch, usize::MAX).unwrap();
    reader.records().filter(|record| record.as_ref().unwrap().value == Some(INVALID_VALUE.as_bytes())).count()
}
