//! A Kafka client of a [`TestNode`].

use core::time::Duration;

use ringmain_access::login::{Demand, Logins};
use ringmain_access::permissions::{ANONYMOUS, ANY, Acl, AlterAcls, Operation, Resource, USER};
use ringmain_metadata::catalog::Record;
use ringmain_node::host::testing::TestNode;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{TimestampMs, TopicId};
use ringmain_wire::kafka::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use ringmain_wire::kafka::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use ringmain_wire::kafka::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::{Api, ErrorCode, Records, Request, Response, frame};

use super::registry;
use ringmain_node::host::KafkaSettings;

/// A node with one client connection per shard.
pub(super) struct Client {
    pub(super) node: TestNode,
    connections: SortedMap<usize, ConnectionId>,
    /// Bytes received from the node that have not been returned as a response yet.
    received: Vec<u8>,
}

impl Client {
    pub(super) fn new(shards: u16) -> Self {
        Self::with(shards, &KafkaSettings::default())
    }

    pub(super) fn with(shards: u16, settings: &KafkaSettings) -> Self {
        let node = crate::testing::node(shards, |host| host.with_kafka(settings.clone()));
        Self { node, connections: SortedMap::new(), received: Vec::new() }
    }

    /// Creates an unauthenticated client that is allowed only the given operations on the given resources.
    pub(super) fn permitted(shards: u16, permitted: &[(Operation, Resource<'_>)]) -> Self {
        let mut client = Self::new(shards);
        let logins = || Logins::new(Demand::Optional, &[7; 32]);
        client.node = crate::testing::node(shards, |host| host.with_logins(logins()));
        client.permit(permitted, Some(false));
        client
    }

    /// Grants the client additional permissions. In trial mode, denied operations are carried out anyway.
    pub(super) fn permit(&mut self, permitted: &[(Operation, Resource<'_>)], trial: Option<bool>) {
        let acl = |&(operation, resource): &(Operation, Resource<'_>)| Acl {
            principal: format!("{USER}{ANONYMOUS}"),
            kind: resource.kind,
            name: resource.name.to_owned(),
            is_prefix: false,
            operation,
            is_allowed: true,
            host: ANY.to_owned(),
        };
        let add = permitted.iter().map(acl).collect();
        self.node.apply(&Record::AlterAcls(AlterAcls { add, remove: Vec::new(), trial }));
    }

    /// Returns the connection to a shard.
    pub(super) fn connection(&mut self, shard: usize) -> ConnectionId {
        *self.connections.entry(shard).or_insert_with(|| self.node.connect(shard, Listener::Kafka))
    }

    /// Sends a request to shard 0 in the [`newest`] version, and returns the response frame for [`read`].
    pub(super) fn send_request<'a>(&mut self, request: &impl Request<'a>) -> ResponseFrame {
        let version = newest(request);
        self.query_shard(0, version, request)
    }

    /// Sends a request to `shard` in the given version, and returns the response.
    pub(super) fn query_shard<'a>(
        &mut self,
        shard: usize,
        version: i16,
        request: &impl Request<'a>,
    ) -> ResponseFrame {
        let connection = self.connection(shard);
        self.send(connection, version, request);
        if let Some(response) = self.response(connection, version) {
            return response;
        }
        // The response may take several iterations.
        self.node.pass(Duration::ZERO);
        self.response(connection, version).expect("an answer that needs no time")
    }

    /// Sends a request.
    pub(super) fn send<'a>(&mut self, connection: ConnectionId, version: i16, request: &impl Request<'a>) {
        self.node.send(connection, &request.encode(7, "test", version).into_bytes());
    }

    /// Returns the next response, if it has arrived.
    pub(super) fn response(&mut self, connection: ConnectionId, version: i16) -> Option<ResponseFrame> {
        self.received.extend(self.node.take_sent(connection));
        let (frame, length) = frame::split(&self.received, u32::MAX).unwrap()?;
        let frame = frame.to_vec();
        self.received.drain(..length);
        Some(ResponseFrame { frame, version })
    }

    /// Creates a topic.
    pub(super) fn create(&mut self, name: &str, num_partitions: i32) {
        let topic = CreatableTopic { name, num_partitions, replication_factor: 1, ..Default::default() };
        let response = self.send_request(&CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        let created: CreateTopicsResponse<'_> = response.read();
        assert_eq!(created.topics[0].error_code, ErrorCode::None, "{created:?}");
    }

    /// Returns the id of a topic.
    pub(super) fn topic_id(&self, name: &str) -> TopicId {
        self.node.shard(0).state.catalog.by_name(name).expect("it exists").id
    }

    /// Changes a setting of a topic.
    pub(super) fn configure(&mut self, topic: &str, name: &str, value: &str) {
        let configs = vec![AlterableConfig { name, config_operation: 0, value: Some(value) }];
        let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: topic, configs }];
        let response = self.send_request(&IncrementalAlterConfigsRequest { resources, validate_only: false });
        let altered: IncrementalAlterConfigsResponse<'_> = response.read();
        assert_eq!(altered.responses[0].error_code, ErrorCode::None, "{altered:?}");
    }

    /// Deletes a topic.
    pub(super) fn delete(&mut self, name: &str) {
        let response = self.send_request(&DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: Some(name), ..Default::default() }],
            ..Default::default()
        });
        let deleted: DeleteTopicsResponse<'_> = response.read();
        assert_eq!(deleted.responses[0].error_code, ErrorCode::None, "{deleted:?}");
    }

    /// Appends a batch, whichever shard owns the partition.
    pub(super) fn produce(&mut self, name: &str, index: i32, batch: &[u8]) {
        let part = PartitionProduceData { index, records: Records::Within(batch) };
        let topic = TopicProduceData { name, partition_data: part.into(), ..Default::default() };
        // Use a separate connection, because the others may be blocked on a fetch.
        let connection = self.node.connect(0, Listener::Kafka);
        let request = ProduceRequest { acks: -1, topic_data: topic.into(), ..Default::default() };
        self.node.send(connection, &request.encode(7, "test", 11).into_bytes());
        let sent = self.node.take_sent(connection);
        let (_, response) = ProduceResponse::decode(&sent[frame::SIZE_BYTES..], 11).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None, "{response:?}");
    }
}

/// A response frame without its size prefix.
pub(super) struct ResponseFrame {
    frame: Vec<u8>,
    version: i16,
}

impl ResponseFrame {
    pub(super) fn read<'a, T: Response<'a>>(&'a self) -> T {
        let (correlation, response) = T::decode(&self.frame, self.version).unwrap();
        assert_eq!(correlation, 7);
        response
    }
}

/// Returns the newest supported version of a request; for producing and for offsets, the newest that identifies topics by name.
pub(super) fn newest<'a, T: Request<'a>>(_: &T) -> i16 {
    match T::API {
        Api::Produce => 12,
        Api::OffsetCommit | Api::OffsetFetch => 9,
        Api::TxnOffsetCommit => 5,
        api => *registry::find(api).expect("served").versions.end(),
    }
}

/// Builds a batch of these values, with timestamps one millisecond apart starting at `time`.
pub(super) fn batch(time: i64, values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for (position, value) in (0..).zip(values) {
        builder.append(TimestampMs(time + position), None, Some(value.as_bytes()), &[]);
    }
    builder.finish().unwrap().to_vec()
}
