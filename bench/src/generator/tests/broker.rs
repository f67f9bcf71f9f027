//! A small in-memory broker that speaks the native protocol and can simulate faults.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use ringmain_wire::batch::{self, BatchHeader};
use ringmain_wire::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, ShardId, TopicId,
};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, Frame};
use ringmain_wire::native::messages::*;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const TOPIC: TopicId = TopicId([7; 16]);
const FETCH_WAIT: Duration = Duration::from_millis(5);
pub(super) const PARTITIONS: usize = 2;

/// The fault that the broker simulates, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerBehavior {
    Honest,
    /// Acknowledges its fifth batch without storing it.
    Forgets,
    /// Stores its fifth batch twice.
    Repeats,
    /// Stores its fifth batch after the next batch of the same partition.
    Swaps,
    /// Refuses every third batch.
    Refuses,
    /// Rejects topic creation with this error code.
    CreatesNone(ErrorCode),
    /// Stops responding at the fifth batch.
    Dies,
}

/// Batches of each partition, and the name of the topic.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) partitions: [Vec<Vec<u8>>; PARTITIONS],
    next: [i64; PARTITIONS],
    held_back: [Option<Vec<u8>>; PARTITIONS],
    pub(super) produced: usize,
    pub(super) topic: Option<String>,
    pub(super) deleted: bool,
    /// Whether the broker has stopped responding.
    pub(super) gone: bool,
}

pub(super) fn start_broker(behavior: BrokerBehavior) -> (SocketAddr, Arc<Mutex<Stored>>) {
    start_broker_behind(behavior, None)
}

/// Starts the broker, with TLS if a configuration is given.
pub(super) fn start_broker_behind(
    behavior: BrokerBehavior,
    tls: Option<Arc<ServerConfig>>,
) -> (SocketAddr, Arc<Mutex<Stored>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let stored = Arc::new(Mutex::new(Stored::default()));
    let shared = Arc::clone(&stored);
    let arrived = Arc::new(Condvar::new());
    // The thread blocks in accept and ends with the test process.
    std::thread::spawn(move || {
        while let Ok((socket, _)) = listener.accept() {
            let (stored, arrived) = (Arc::clone(&shared), Arc::clone(&arrived));
            let tls = tls.clone();
            std::thread::spawn(move || match tls {
                None => serve(socket, &stored, &arrived, behavior, address.port()),
                Some(config) => {
                    let session = ServerConnection::new(config).unwrap();
                    let socket = StreamOwned::new(session, socket);
                    serve(socket, &stored, &arrived, behavior, address.port());
                }
            });
        }
    });
    (address, stored)
}

fn serve(
    mut socket: impl Read + Write,
    stored: &Mutex<Stored>,
    arrived: &Condvar,
    behavior: BrokerBehavior,
    port: u16,
) {
    let mut received = Vec::new();
    let mut chunk = [0; 4096];
    while let Ok(read @ 1..) = socket.read(&mut chunk) {
        received.extend_from_slice(&chunk[..read]);
        while let Some((request, length)) = frame::split(&received, FRAME_BYTES_MAX_DEFAULT).unwrap() {
            let mut stored = stored.lock().unwrap();
            if request.header.api == Api::Fetch.number() {
                // Wait for records, as a real broker does. Responding immediately would keep the reader too busy for other work.
                stored = arrived.wait_timeout(stored, FETCH_WAIT).unwrap().0;
            }
            if stored.gone {
                return;
            }
            let response = respond(&request, &mut stored, behavior, port);
            stored.gone = behavior == BrokerBehavior::Dies && stored.produced == 5;
            drop(stored);
            if request.header.api == Api::Produce.number() {
                arrived.notify_all();
            }
            received.drain(..length);
            if socket.write_all(&response).is_err() {
                return;
            }
        }
    }
}

fn respond(request: &Frame<'_>, stored: &mut Stored, behavior: BrokerBehavior, port: u16) -> Vec<u8> {
    fn reply<T: Body>(request: &Frame<'_>, body: &T, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap();
        let head = frame::encode(request.header.api, true, 0, request.header.correlation, body, length);
        [&head[..], payload].concat()
    }
    match Api::from_number(request.header.api).unwrap() {
        Api::Hello => {
            let shards = vec![ShardEndpoint { shard: ShardId(0), port }];
            let broker_version = "0.0.test".to_owned();
            reply(
                request,
                &HelloResponse { version: 1, shards, broker_version, ..HelloResponse::default() },
                &[],
            )
        }
        Api::CreateTopic | Api::CreateTopicWithReplicas => {
            let create: CreateTopicRequest = frame::decode(request.body).unwrap();
            assert_eq!(create.partitions as usize, PARTITIONS);
            stored.topic = Some(create.name);
            if let BrokerBehavior::CreatesNone(code) = behavior {
                let (api, correlation) = (request.header.api, request.header.correlation);
                return frame::encode_error(api, correlation, code, "not here").to_vec();
            }
            let partition = |index| PartitionMetadata {
                index: PartitionIndex(index),
                leader: NodeId(0),
                shard: ShardId(0),
                leader_epoch: LeaderEpoch(1),
                damaged: false,
            };
            let partitions = (0..create.partitions).map(partition).collect();
            reply(request, &TopicDescription { id: TOPIC, partitions, ..TopicDescription::default() }, &[])
        }
        Api::InitProducer => {
            reply(request, &InitProducerResponse { producer: ProducerId(1), epoch: ProducerEpoch(0) }, &[])
        }
        Api::Produce => {
            let requested: ProduceRequest = frame::decode(request.body).unwrap();
            assert_eq!((requested.acks, requested.parts.len(), requested.parts[0].topic), (-1, 1, TOPIC));
            reply(request, &append(stored, requested.parts[0].partition, request.payload, behavior), &[])
        }
        Api::Fetch => {
            let requested: FetchRequest = frame::decode(request.body).unwrap();
            let mut payload = Vec::new();
            let mut parts = Vec::new();
            for part in &requested.parts {
                let batches = &stored.partitions[part.partition.get() as usize];
                let wanted = batches
                    .iter()
                    .skip_while(|batch| BatchHeader::parse(batch).unwrap().base_offset < part.offset);
                // Return a few batches at a time, so that reading takes several fetches.
                let bytes: Vec<u8> = wanted.take(3).flatten().copied().collect();
                parts.push(FetchedPart {
                    length: u32::try_from(bytes.len()).unwrap(),
                    ..FetchedPart::default()
                });
                payload.extend(bytes);
            }
            reply(request, &FetchResponse { parts }, &payload)
        }
        Api::DeleteTopic => {
            let requested: DeleteTopicRequest = frame::decode(request.body).unwrap();
            assert_eq!(Some(requested.name), stored.topic);
            if stored.deleted {
                let (api, correlation) = (request.header.api, request.header.correlation);
                let unknown = ErrorCode::UnknownTopicOrPartition;
                return frame::encode_error(api, correlation, unknown, "there is none").to_vec();
            }
            stored.deleted = true;
            reply(request, &DeleteTopicResponse { id: TOPIC }, &[])
        }
        Api::PurgeTopic => reply(request, &DeleteTopicResponse { id: TOPIC }, &[]),
        api => panic!("{api} was not expected"),
    }
}

fn append(
    stored: &mut Stored,
    partition: PartitionIndex,
    bytes: &[u8],
    behavior: BrokerBehavior,
) -> ProduceResponse {
    let partition = partition.get() as usize;
    batch::check(bytes).unwrap();
    stored.produced += 1;
    let mut part = ProducedPart { base_offset: Offset(stored.next[partition]), ..ProducedPart::default() };
    if behavior == BrokerBehavior::Refuses && stored.produced.is_multiple_of(3) {
        part.error = ErrorCode::OverBudget.number();
        return ProduceResponse { parts: vec![part] };
    }
    let mut store = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        batch::stamp(&mut bytes, Offset(stored.next[partition]), LeaderEpoch(1));
        stored.next[partition] += i64::from(BatchHeader::parse(&bytes).unwrap().records);
        stored.partitions[partition].push(bytes);
    };
    match (behavior, stored.produced == 5) {
        (BrokerBehavior::Forgets, true) => {}
        (BrokerBehavior::Repeats, true) => (0..2).for_each(|_| store(bytes)),
        (BrokerBehavior::Swaps, true) => stored.held_back[partition] = Some(bytes.to_vec()),
        _ => {
            store(bytes);
            if let Some(held_back) = stored.held_back[partition].take() {
                store(&held_back);
            }
        }
    }
    ProduceResponse { parts: vec![part] }
}
