//! Fuzzes the client core, using the input as the broker's responses. Whatever it receives, the client must continue or close the
//! connection.
//!
//! The input is a sequence of frames, and each request takes the next one. The checksummed part of the frame is left unchanged, but the API
//! and correlation id are set to those of the request. Otherwise hardly any response would get past the framing.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_client::core::{
    ClientConfig, ClientCore, ConnectionId, ConsumerConfig, ConsumerKey, Effect, Endpoint, Event, Fetched,
    ProduceRecord, ProducerConfig, ProducerKey, RecordTag, Request,
};
use ringmain_wire::batch::{Codec, stamp};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, ShardId, TimestampMs, TopicId};
use ringmain_wire::native::frame::{self, Api, Body, FrameHeader, HEADER_BYTES};
use ringmain_wire::native::leaders::{LeadersResponse, PartitionLeader, TopicLeaders};
use ringmain_wire::native::messages::*;

use super::batch::built;
use super::bodies::Sample;
use super::frame::seal;
use crate::fuzz::Verdict;

const TOPIC: &str = "orders";
const TOPIC_ID: TopicId = TopicId([1; 16]);
/// Timeout for a request. The client's own timeouts are longer.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of deadlines that may expire while nothing else happens.
const DEADLINES_MAX: u32 = 20;
/// Maximum decompressed size of a response.
const DECOMPRESSED_BYTES_MAX: usize = 256 * 1024;

/// Replays the responses to a client that sends requests, produces and consumes.
pub(in crate::fuzz) fn run(input: &[u8]) -> Verdict {
    let mut rest = input;
    let understood = Session::new().run(|request| {
        let response = take_frame(&mut rest)?;
        Some(addressed(response, request))
    });
    if understood == Understood::default() { Verdict::Refused } else { Verdict::Accepted }
}

/// Returns a correct broker's responses to all of the client's requests, once per codec.
pub(in crate::fuzz) fn seeds() -> Vec<Vec<u8>> {
    [Codec::None, Codec::Zstd].map(|codec| recorded(codec).0).to_vec()
}

/// Returns the responses of one session in order, and what the client reported for them.
fn recorded(codec: Codec) -> (Vec<u8>, Understood) {
    let mut responses = Vec::new();
    let understood = Session::new().run(|request| {
        let response = valid_broker_response(request, codec)?;
        responses.extend_from_slice(&response);
        Some(response)
    });
    (responses, understood)
}

/// Takes the first frame, or all remaining bytes if no frame can be delimited.
fn take_frame(rest: &mut &[u8]) -> Option<Vec<u8>> {
    if rest.is_empty() {
        return None;
    }
    let frame_bytes = match FrameHeader::parse(rest) {
        Ok(Some(header)) => usize::try_from(header.frame_bytes()).unwrap_or(usize::MAX),
        _ => rest.len(),
    };
    let (taken, behind) = rest.split_at(frame_bytes.min(rest.len()));
    *rest = behind;
    Some(taken.to_vec())
}

/// Rewrites the frame to be the response to `request`.
fn addressed(mut response: Vec<u8>, request: &FrameHeader) -> Vec<u8> {
    if response.len() >= HEADER_BYTES {
        response[2..4].copy_from_slice(&request.api.to_le_bytes());
        response[8..12].copy_from_slice(&request.correlation.to_le_bytes());
        seal(&mut response);
    }
    response
}

/// A client with work to do, and its results.
#[derive(Debug)]
struct Session {
    core: ClientCore,
    producer: ProducerKey,
    consumer: ConsumerKey,
    now: Duration,
    is_consuming: bool,
    is_producing: bool,
    understood: Understood,
}

/// The successful results that the client reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Understood {
    responses: u32,
    batches_delivered: u32,
    records_fetched: usize,
}

impl Session {
    fn new() -> Self {
        let bootstrap = vec![Endpoint { host: "broker".to_owned(), port: 7092 }];
        let mut core = ClientCore::new(ClientConfig::default(), bootstrap, 1);
        let producer = core.open_producer(ProducerConfig::default());
        let consumer = core.open_consumer(ConsumerConfig {
            decompressed_bytes_max: DECOMPRESSED_BYTES_MAX,
            ..ConsumerConfig::default()
        });
        for request in [
            Request::CreateTopic(CreateTopicRequest::sample()),
            Request::ListTopics(ListTopicsRequest::default()),
            Request::Stats(StatsRequest::default()),
            Request::Stages(StatsRequest::default()),
            Request::DeleteTopic(DeleteTopicRequest::default()),
            Request::Metadata(MetadataRequest::default()),
        ] {
            core.ask(Duration::ZERO, request, TIMEOUT);
        }
        let (partition, timestamp) = (PartitionIndex(0), TIMESTAMP_END);
        core.ask(
            Duration::ZERO,
            Request::ListOffsets { topic: TOPIC.to_owned(), partition, timestamp },
            TIMEOUT,
        );
        Self {
            core,
            producer,
            consumer,
            now: Duration::ZERO,
            is_consuming: false,
            is_producing: false,
            understood: Understood::default(),
        }
    }

    /// Runs until there are no more responses or nothing is pending.
    fn run(mut self, mut response: impl FnMut(&FrameHeader) -> Option<Vec<u8>>) -> Understood {
        let mut deadlines = 0;
        loop {
            let mut pending_requests = VecDeque::new();
            while let Some(effect) = self.core.poll_effect(self.now) {
                self.carry_out(effect, &mut pending_requests);
            }
            self.listen();
            self.use_topic();
            if pending_requests.is_empty() {
                let Some(at) = self.core.deadline(self.now).filter(|_| deadlines < DEADLINES_MAX) else {
                    return self.understood;
                };
                self.now = at.max(self.now + Duration::from_nanos(1));
                deadlines += 1;
            }
            for (connection, request) in pending_requests {
                let Some(bytes) = response(&request) else {
                    self.core.handle_closed(self.now, connection, "no answers are left".to_owned());
                    self.listen();
                    return self.understood;
                };
                let (first, second) = bytes.split_at(bytes.len() / 2);
                self.core.handle_received(self.now, connection, first);
                self.core.handle_received(self.now, connection, second);
            }
        }
    }

    fn carry_out(&mut self, effect: Effect, pending_requests: &mut VecDeque<(ConnectionId, FrameHeader)>) {
        match effect {
            Effect::Connect { connection, .. } => self.core.handle_connected(self.now, connection),
            Effect::Send { connection, segments } => {
                pending_requests.extend(requests(&segments).map(|request| (connection, request)));
                self.core.handle_sent(connection);
            }
            Effect::Close { .. } => {}
        }
    }

    /// Drains the client's events.
    fn listen(&mut self) {
        while let Some(event) = self.core.poll_event() {
            self.understood.responses += u32::from(matches!(event, Event::Answered { outcome: Ok(_), .. }));
        }
        while let Some(delivery) = self.core.poll_delivery(self.producer) {
            self.understood.batches_delivered += u32::from(delivery.outcome.is_ok());
        }
        while let Some(fetched) = self.core.poll_fetched(self.consumer) {
            if let Fetched::Records { records, .. } = fetched {
                assert!(!records.is_empty(), "a batch without records is told");
                assert!(records.is_sorted_by(|before, after| before.offset < after.offset));
                self.understood.records_fetched += records.len();
            }
        }
    }

    /// Produces to and consumes from the topic once it is known.
    fn use_topic(&mut self) {
        if !self.is_producing {
            let record = ProduceRecord {
                partition: Some(PartitionIndex(0)),
                timestamp: Some(TimestampMs(1_700_000_000_000)),
                key: Some(b"key"),
                value: Some(b"value"),
                headers: &[],
            };
            let appended = self.core.append(self.now, self.producer, TOPIC, &record, RecordTag(1));
            self.is_producing = appended.is_ok();
        }
        if !self.is_consuming
            && let Ok(Some(topic)) = self.core.topic(TOPIC)
        {
            let assigned = self.core.assign(self.consumer, &topic, PartitionIndex(0), Offset(0));
            self.is_consuming = assigned.is_ok();
        }
    }
}

/// Returns the headers of the requests in the sent data. Record batches are in separate segments.
fn requests(segments: &[Bytes]) -> impl Iterator<Item = FrameHeader> {
    let sent: Vec<u8> = segments.concat();
    let mut at = 0;
    core::iter::from_fn(move || {
        let header = FrameHeader::parse(&sent[at..]).expect("the client speaks the protocol")?;
        at += usize::try_from(header.frame_bytes()).expect("a frame in memory");
        Some(header)
    })
}

/// Returns the response of a broker with one single-partition topic, or `None` for requests that are not used here.
fn valid_broker_response(request: &FrameHeader, codec: Codec) -> Option<Vec<u8>> {
    let api = Api::from_number(request.api)?;
    Some(match api {
        Api::Hello => encoded(request, &hello(), &[]),
        Api::Metadata => encoded(request, &MetadataResponse { topics: vec![topic()] }, &[]),
        Api::Leaders => encoded(request, &leaders(), &[]),
        Api::CreateTopic => encoded(request, &TopicDescription::sample(), &[]),
        Api::ListTopics => encoded(request, &ListTopicsResponse::sample(), &[]),
        Api::DeleteTopic => encoded(request, &DeleteTopicResponse::sample(), &[]),
        Api::Stats => encoded(request, &StatsResponse::sample(), &[]),
        Api::Stages => encoded(request, &StagesResponse::sample(), &[]),
        Api::InitProducer => encoded(request, &InitProducerResponse::sample(), &[]),
        Api::ListOffsets => encoded(request, &ListOffsetsResponse::sample(), &[]),
        Api::Produce | Api::ProduceToLeader => {
            encoded(request, &ProduceResponse { parts: vec![ProducedPart::default()] }, &[])
        }
        Api::Fetch => {
            let mut batch = built(codec, 5);
            stamp(&mut batch, Offset(0), LeaderEpoch(1));
            let length = batch.len() as u32;
            let part = FetchedPart { high_watermark: Offset(5), length, ..FetchedPart::default() };
            encoded(request, &FetchResponse { parts: vec![part] }, &batch)
        }
        Api::DescribeTopic
        | Api::AlterTopic
        | Api::AddPartitions
        | Api::JoinGroup
        | Api::SyncGroup
        | Api::GroupHeartbeat
        | Api::LeaveGroup
        | Api::CommitOffsets
        | Api::CommittedOffsets
        | Api::DeleteOffsets
        | Api::ListGroups
        | Api::DescribeGroup
        | Api::DeleteGroup
        | Api::ListOvertakenGroups
        | Api::GroupLosses
        | Api::AcknowledgeLosses
        | Api::DescribeCluster
        | Api::DescribeReplicas
        | Api::Drivers
        | Api::ClusterStatus
        | Api::Traffic
        | Api::AlterUser
        | Api::DeleteUser
        | Api::ListUsers
        | Api::Login
        | Api::AlterAcls
        | Api::ListAcls
        | Api::AlterQuota
        | Api::AuthorizedOperations
        | Api::ListQuotas
        | Api::DescribeSettings
        | Api::AlterSettings
        | Api::Layout
        | Api::Hosts
        | Api::RetentionHold
        | Api::DeletedLetters
        | Api::LookupKey
        | Api::KeyFeatures
        | Api::KeyStatus
        | Api::SchemaRegistry
        | Api::Reassign
        | Api::Decommission
        | Api::Recover
        | Api::Impersonate
        | Api::CheckPassword
        | Api::TopicSizes
        | Api::HotPartitions
        | Api::DescribeStorage
        | Api::AlterStorage
        | Api::DescribeBackups
        | Api::AlterBackups
        | Api::CreateMirror
        | Api::IncrementalFetch
        | Api::ListDeletedTopics
        | Api::UndeleteTopic
        | Api::PurgeTopic
        | Api::Drain
        | Api::QueueFetch
        | Api::QueueFail
        | Api::QueueGroup
        | Api::InitTransactions
        | Api::ProduceInTransaction
        | Api::CommitInTransaction
        | Api::EndTransaction
        | Api::AbortTransaction
        | Api::ListTransactions
        | Api::CreateTopicWithReplicas => return None,
    })
}

fn encoded<T: Body>(request: &FrameHeader, body: &T, payload: &[u8]) -> Vec<u8> {
    let header = frame::encode(request.api, true, 0, request.correlation, body, payload.len() as u32);
    [&header[..], payload].concat()
}

fn hello() -> HelloResponse {
    let shards = vec![ShardEndpoint { shard: ShardId(0), port: 7100 }];
    let broker_version = env!("CARGO_PKG_VERSION").to_owned();
    HelloResponse { shard: ShardId(0), shards, broker_version, ..HelloResponse::sample() }
}

fn topic() -> TopicMetadata {
    let leader_epoch = LeaderEpoch(1);
    let partition = PartitionMetadata { leader: NodeId(1), leader_epoch, ..PartitionMetadata::default() };
    TopicMetadata { error: 0, name: TOPIC.to_owned(), id: TOPIC_ID, partitions: vec![partition] }
}

fn leaders() -> LeadersResponse {
    let leader = PartitionLeader { node: NodeId(1), epoch: LeaderEpoch(1), ..PartitionLeader::default() };
    let leaders = vec![TopicLeaders { partitions: vec![leader] }];
    LeadersResponse { topics: vec![topic()], leaders, ..LeadersResponse::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_reaches_every_kind_of_answer() {
        for codec in [Codec::None, Codec::Zstd] {
            let understood = recorded(codec).1;
            assert_eq!((understood.responses, understood.batches_delivered), (7, 1), "{codec}");
            assert!(understood.records_fetched >= 5, "{codec}");
        }
    }
}
