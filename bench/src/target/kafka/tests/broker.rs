//! A loopback test broker built on the `kafka-protocol` crate, which serves as the reference for requests and responses.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use ringmain_wire::batch::{self, Batches};
use ringmain_wire::ids::{LeaderEpoch, Offset};

const NODE: BrokerId = BrokerId(5);
const PEER: BrokerId = BrokerId(6);
const NOT_LEADER: i16 = 6;
const TOPIC_EXISTS: i16 = 36;
const TIMED_OUT: i16 = 7;
const UNKNOWN_TOPIC: i16 = 3;
const COORDINATOR_LOADING: i16 = 14;

/// The broker's state, which tests inspect.
#[derive(Debug, Default)]
pub(super) struct State {
    /// The log of each partition, by topic.
    pub(super) topics: BTreeMap<String, Vec<Vec<u8>>>,
    /// Settings that topics were created with.
    pub(super) settings: BTreeMap<String, String>,
    /// How many times to respond "not ready", as brokers do after startup and for new topics.
    pub(super) refusals: u32,
    /// Whether topic creation reports a timeout but still succeeds.
    pub(super) is_slow: bool,
    /// The port of another broker of its cluster, which leads every second partition.
    pub(super) peer: Option<u16>,
    /// The replication factor requested for the latest topic.
    pub(super) replicas: i16,
    port: u16,
    acks: Option<i16>,
}

/// Starts a broker that serves until the test ends.
pub(super) fn start(refusals: u32) -> (SocketAddr, Arc<Mutex<State>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let state = Arc::new(Mutex::new(State { refusals, port: address.port(), ..State::default() }));
    let shared = Arc::clone(&state);
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let state = Arc::clone(&shared);
            std::thread::spawn(move || serve(socket.unwrap(), &state));
        }
    });
    (address, state)
}

fn serve(mut socket: TcpStream, state: &Mutex<State>) {
    let mut length = [0; 4];
    while socket.read_exact(&mut length).is_ok() {
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        socket.read_exact(&mut request).unwrap();
        let response = state.lock().unwrap().handle(request.into());
        socket.write_all(&(response.len() as u32).to_be_bytes()).unwrap();
        socket.write_all(&response).unwrap();
    }
}

impl State {
    fn handle(&mut self, mut request: Bytes) -> BytesMut {
        let key = ApiKey::try_from(i16::from_be_bytes([request[0], request[1]])).unwrap();
        let version = i16::from_be_bytes([request[2], request[3]]);
        let header = RequestHeader::decode(&mut request, key.request_header_version(version)).unwrap();
        let body = RequestKind::decode(key, &mut request, version).unwrap();
        assert!(!request.has_remaining(), "{key:?} has bytes that its version {version} does not");
        let mut response = BytesMut::new();
        let response_header = ResponseHeader::default().with_correlation_id(header.correlation_id);
        response_header.encode(&mut response, key.response_header_version(version)).unwrap();
        self.respond(body).encode(&mut response, version).unwrap();
        response
    }

    /// Returns whether to respond "not ready".
    fn refuses(&mut self) -> bool {
        let refuses = self.refusals > 0;
        self.refusals = self.refusals.saturating_sub(1);
        refuses
    }

    fn respond(&mut self, request: RequestKind) -> ResponseKind {
        match request {
            RequestKind::ApiVersions(_) => ResponseKind::ApiVersions(greeting()),
            RequestKind::CreateTopics(request) => ResponseKind::CreateTopics(self.create(&request)),
            RequestKind::DeleteTopics(request) => {
                let name = &request.topic_names[0];
                let code = if self.topics.remove(name.as_str()).is_some() { 0 } else { UNKNOWN_TOPIC };
                let topic =
                    DeletableTopicResult::default().with_name(Some(name.clone())).with_error_code(code);
                ResponseKind::DeleteTopics(DeleteTopicsResponse::default().with_responses(vec![topic]))
            }
            RequestKind::Metadata(request) => ResponseKind::Metadata(self.describe(&request)),
            RequestKind::ListOffsets(request) => {
                let code = if self.refuses() { NOT_LEADER } else { 0 };
                let requested = &request.topics[0];
                let partitions = requested.partitions.iter().map(|partition| {
                    let index = partition.partition_index;
                    ListOffsetsPartitionResponse::default().with_partition_index(index).with_error_code(code)
                });
                let topic = ListOffsetsTopicResponse::default().with_name(requested.name.clone());
                let topics = vec![topic.with_partitions(partitions.collect())];
                ResponseKind::ListOffsets(ListOffsetsResponse::default().with_topics(topics))
            }
            RequestKind::InitProducerId(_) => {
                let code = if self.refuses() { COORDINATOR_LOADING } else { 0 };
                let response = InitProducerIdResponse::default().with_error_code(code);
                ResponseKind::InitProducerId(response.with_producer_id(ProducerId(70)).with_producer_epoch(3))
            }
            RequestKind::DescribeConfigs(_) => {
                let settings = self.settings.iter().map(|(key, value)| {
                    let setting = DescribeConfigsResourceResult::default().with_name(text(key));
                    setting.with_value(Some(text(value)))
                });
                let result = DescribeConfigsResult::default().with_configs(settings.collect());
                ResponseKind::DescribeConfigs(DescribeConfigsResponse::default().with_results(vec![result]))
            }
            RequestKind::Produce(request) => ResponseKind::Produce(self.append(&request)),
            RequestKind::Fetch(request) => ResponseKind::Fetch(self.read(&request)),
            other => panic!("{other:?} is not asked"),
        }
    }

    fn create(&mut self, request: &CreateTopicsRequest) -> CreateTopicsResponse {
        let topic = &request.topics[0];
        let setting = |value: &StrBytes| value.as_str().to_owned();
        let settings = topic.configs.iter();
        self.settings =
            settings.map(|one| (setting(&one.name), setting(one.value.as_ref().unwrap()))).collect();
        self.replicas = topic.replication_factor;
        let exists = self.topics.contains_key(topic.name.as_str());
        let code = if exists { TOPIC_EXISTS } else { TIMED_OUT * i16::from(self.is_slow) };
        let logs = vec![Vec::new(); usize::try_from(topic.num_partitions).unwrap()];
        self.topics.entry(setting(&topic.name)).or_insert(logs);
        let result = CreatableTopicResult::default().with_name(topic.name.clone()).with_error_code(code);
        CreateTopicsResponse::default().with_topics(vec![result])
    }

    fn describe(&mut self, request: &MetadataRequest) -> MetadataResponse {
        assert!(!request.allow_auto_topic_creation);
        let brokers = [(NODE, Some(self.port)), (PEER, self.peer)].into_iter().filter_map(|(node, port)| {
            let broker = MetadataResponseBroker::default().with_node_id(node).with_host(text("127.0.0.1"));
            Some(broker.with_port(i32::from(port?)))
        });
        let response = MetadataResponse::default().with_brokers(brokers.collect());
        let Some(topic) = request.topics.as_ref().unwrap().first() else { return response };
        let name = topic.name.clone().unwrap();
        let led = if self.refuses() { 1 } else { self.topics[name.as_str()].len() };
        let partitions = (0..led).map(|index| {
            let leader = if self.peer.is_some() && index % 2 == 1 { PEER } else { NODE };
            let partition = MetadataResponsePartition::default().with_partition_index(index as i32);
            partition.with_leader_id(leader).with_replica_nodes(vec![leader]).with_isr_nodes(vec![leader])
        });
        let topic = MetadataResponseTopic::default().with_name(Some(name));
        response.with_topics(vec![topic.with_partitions(partitions.collect())])
    }

    fn append(&mut self, request: &ProduceRequest) -> ProduceResponse {
        assert_eq!(*self.acks.get_or_insert(request.acks), request.acks);
        let (topic, partition) = (&request.topic_data[0], &request.topic_data[0].partition_data[0]);
        let log = &mut self.topics.get_mut(topic.name.as_str()).unwrap()[partition.index as usize];
        let end = Batches::new(log).last().map_or(Offset::ZERO, |last| last.unwrap().0.next_offset());
        let mut records = partition.records.as_ref().unwrap().to_vec();
        let header = batch::check(&records).unwrap();
        // Kafka rejects a sequence gap. With a single producer, the expected sequence is the log end offset.
        let code = if i64::from(header.base_sequence.get()) == end.get() { 0 } else { 45 };
        if code == 0 {
            batch::stamp(&mut records, end, LeaderEpoch(1));
            log.extend(records);
        }
        let response = PartitionProduceResponse::default().with_index(partition.index).with_error_code(code);
        let topic = TopicProduceResponse::default().with_name(topic.name.clone());
        ProduceResponse::default().with_responses(vec![topic.with_partition_responses(vec![response])])
    }

    /// Returns all batches, starting with the one that contains the requested offset.
    fn read(&mut self, request: &FetchRequest) -> FetchResponse {
        let topics = request.topics.iter().map(|topic| {
            let logs = &self.topics[topic.topic.as_str()];
            let partitions = topic.partitions.iter().map(|requested| {
                let batches = Batches::new(&logs[requested.partition as usize]).map(Result::unwrap);
                let wanted =
                    batches.filter(|(header, _)| header.next_offset().get() > requested.fetch_offset);
                let records: Vec<u8> = wanted.flat_map(|(_, batch)| batch.to_vec()).collect();
                PartitionData::default()
                    .with_partition_index(requested.partition)
                    .with_records(Some(records.into()))
            });
            let response = FetchableTopicResponse::default().with_topic(topic.topic.clone());
            response.with_partitions(partitions.collect())
        });
        FetchResponse::default().with_responses(topics.collect())
    }
}

fn greeting() -> ApiVersionsResponse {
    let versions = ApiKey::iter().map(|key| {
        let versions = key.valid_versions();
        let version = ApiVersion::default().with_api_key(key as i16);
        version.with_min_version(versions.min).with_max_version(versions.max)
    });
    let feature = FinalizedFeatureKey::default().with_name(text("metadata.version"));
    let features = vec![feature.with_max_version_level(30).with_min_version_level(30)];
    ApiVersionsResponse::default().with_api_keys(versions.collect()).with_finalized_features(features)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
