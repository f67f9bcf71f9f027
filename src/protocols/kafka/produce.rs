//! Produce: appends one batch per partition, as the client built it.

use ringmain_node::data::produce::is_too_large;
use ringmain_node::data::{Acks, Order, PartError, ProducePart, ProducedPart, RefusedRecord};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::{Clients, DataPath};
use ringmain_node::host::connection::Connection;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::Sender;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Appended;
use ringmain_wire::batch::{BatchHeader, Codec};
use ringmain_wire::kafka::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData,
    PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use ringmain_wire::kafka::produce_writer::ProduceResponseWriter;
use ringmain_wire::kafka::{ErrorCode as KafkaError, Records};
use smallvec::SmallVec;

use super::brokers::Broker;
use super::brokers::refuse_led_elsewhere;
use super::chunked_produce::begin_chunked_produce;
use super::chunked_produce::needs_chunking;
use super::chunked_produce::produce_chunks;
use super::errors::code_of;
use super::response_context::SavedRequest;
use super::topics::{NO_TOPIC, PartitionRejection, Topics, requested_topic, requested_topic_by_id};
use super::transactions::ID_DENIED;
use super::transactions::is_transactional_id_authorized;
use super::{Closing, IncomingRequest};

/// From this version on, batches may be compressed with zstd, which older consumers cannot read (KIP-110).
const VERSION_OF_ZSTD: i16 = 7;
/// From this version on, a producer can be told to abort its transaction and continue.
const VERSION_OF_ABORTABLE_ERRORS: i16 = 11;
/// From this version on, a batch implicitly adds its partition to the transaction (KIP-890).
const VERSION_OF_ENROLLING: i16 = 12;
/// From this version on, topics are identified by id (KIP-516).
const VERSION_OF_TOPIC_IDS: i16 = 13;

pub(super) fn kafka_produce(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ProduceRequest<'_> = context.decode()?;
    if host.data.chunked_produces.requests.contains_key(&context.from.connection) {
        return Ok(produce_chunks(host, context, &request, effects));
    }

    let of = |topic: &TopicProduceData<'_>| {
        let partitions = topic.partition_data.iter().map(|part| part.index).collect();
        if context.header.version < VERSION_OF_TOPIC_IDS {
            requested_topic(host.authorizer(), context, topic.name, partitions)
        } else {
            requested_topic_by_id(host.authorizer(), context, topic.topic_id, partitions)
        }
    };
    let mut topics = Topics::new(request.topic_data.iter().map(of));
    let acks = match request.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => {
            (0..topics.partitions())
                .for_each(|position| topics.refuse(position, KafkaError::InvalidRequiredAcks));
            return Ok(respond_all_refused(host, context, Acks::All, &topics));
        }
    };
    topics.refuse_unknown(|topic| match host.state.unknown_topic_error() {
        Reason::UnknownTopicOrPartition if topic.is_unknown_id => KafkaError::UnknownTopicId,
        reason => code_of(reason),
    });
    // The append checks the leader too, but its error cannot name another one.
    let accepts_records = |id| host.state.store.partition(id).is_some_and(Partition::is_leading);
    let is_led_here = topics
        .iter()
        .all(|topic| topic.partitions.iter().all(|&index| accepts_records(topic.partition(index))));
    if !is_led_here || host.state.knowledge().is_stale() {
        refuse_led_elsewhere(&host.state, &host.kafka, context.from, &mut topics);
    }
    if context.header.version < VERSION_OF_ZSTD {
        let parts = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
        let compressed = parts.enumerate().filter(|(_, part)| {
            BatchHeader::parse(batch_of(part)).is_ok_and(|header| header.codec() == Ok(Codec::Zstd))
        });
        compressed.for_each(|(position, _)| topics.refuse(position, KafkaError::UnsupportedCompressionType));
    }
    if request
        .transactional_id
        .is_some_and(|id| !is_transactional_id_authorized(host.authorizer(), context, id))
    {
        (0..topics.partitions()).for_each(|position| topics.refuse(position, ID_DENIED));
    }
    keep_order(&mut host.data, context, &mut topics, &request);
    let sender = sender_of(context, &request);
    let parts = accepted_parts(&topics, &request, sender.as_ref());
    if parts.is_empty() {
        return Ok(respond_all_refused(host, context, acks, &topics));
    }
    if needs_chunking(&host.state, &parts) {
        begin_chunked_produce(host, context, topics, acks);
        return Ok(produce_chunks(host, context, &request, effects));
    }
    let has_refused = parts.len() < topics.partitions();
    let response_context = context.keep(SavedRequest::Produce(topics));
    let flow =
        host.produce(context.now, context.from, Some(response_context), acks, parts.iter().copied(), effects);
    if flow == Flow::Next {
        host.charge_produced(context.now.mono, context.from.connection, context.body.len());
    }
    if flow == Flow::Next && acks == Acks::None && has_refused {
        close_for_refused(&mut host.clients, context.from.connection);
    }
    Ok(flow)
}

/// Ensures that a batch rejected before it reaches its partition's shard is not overtaken by later batches of the same producer.
fn keep_order(
    data: &mut DataPath,
    context: &IncomingRequest<'_>,
    topics: &mut Topics,
    request: &ProduceRequest<'_>,
) {
    let mut position = 0;
    for (number, topic) in request.topic_data.iter().enumerate() {
        for part in &topic.partition_data {
            let (named, batch) = ((topic.name, &topic.topic_id, part.index), batch_of(part));
            if topics.is_refused(position) || is_too_large(batch) {
                data.refusals.note(context.now.mono, context.from.connection, named, batch);
                if topics.iter().nth(number).is_some_and(|topic| topic.is_unknown_id) {
                    // The topic may have been recreated, and then the later batches come with another id.
                    let any = ("", &NO_TOPIC, part.index);
                    data.refusals.note(context.now.mono, context.from.connection, any, batch);
                }
            } else if data.refusals.is_behind(context.now.mono, context.from.connection, named, batch) {
                topics.mark_after_refused(position);
            }
            position += 1;
        }
    }
}

/// Completes a request that has no batch left to append.
fn respond_all_refused(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    acks: Acks,
    topics: &Topics,
) -> Flow {
    // Leadership may have moved to another node since the request began to wait for capacity.
    host.data.congestion.forget(context.from.connection);
    host.charge_produced(context.now.mono, context.from.connection, context.body.len());
    if topics.has_refused() {
        host.clients.turns.traffic.handle_failed_produce();
    }
    if acks != Acks::None {
        let throttle_time_ms = host.throttle_time_ms(context.from.connection);
        let header = (context.header.correlation_id, context.header.version);
        let bytes = topics.produced(Vec::new(), header, &mut [], throttle_time_ms);
        host.clients.respond_immediately(context.from.connection, bytes.into());
        return Flow::Next;
    }
    if topics.partitions() > 0 {
        close_for_refused(&mut host.clients, context.from.connection);
    }
    Flow::Next
}

/// Closes the connection after an error that no response can report. As with Kafka, the client notices and refreshes its metadata.
pub(super) fn close_for_refused(clients: &mut Clients, id: ConnectionId) {
    clients.connections.entry(id).and_modify(Connection::close);
}

/// Returns the transactional producer, if the request has a transactional id.
pub(super) fn sender_of(context: &IncomingRequest<'_>, request: &ProduceRequest<'_>) -> Option<Sender> {
    let version = context.header.version;
    request.transactional_id.map(|id| Sender {
        id: id.into(),
        adds_partitions: version >= VERSION_OF_ENROLLING,
        can_abort: version >= VERSION_OF_ABORTABLE_ERRORS,
    })
}

/// Returns the batches of a request that have not been rejected.
#[inline(always)]
pub(super) fn accepted_parts<'a>(
    topics: &Topics,
    request: &ProduceRequest<'a>,
    sender: Option<&'a Sender>,
) -> SmallVec<[ProducePart<'a>; 2]> {
    let (mut accepted, mut position) = (SmallVec::new(), 0);
    for (topic, data) in topics.iter().zip(&request.topic_data) {
        for part in &data.partition_data {
            if !topics.is_refused(position) {
                let order = Order::ByBroker { is_behind: topics.is_after_refused(position) };
                accepted.push(ProducePart {
                    partition: topic.partition(part.index),
                    order,
                    sender,
                    batch: batch_of(part),
                });
            }
            position += 1;
        }
    }
    accepted
}

fn batch_of<'a>(part: &PartitionProduceData<'a>) -> &'a [u8] {
    match part.records {
        Records::Within(batch) => batch,
        Records::Apart(_) => unreachable!("what arrives lies in its frame"),
    }
}

fn refused_record<'a>(RefusedRecord { position, reason }: RefusedRecord) -> BatchIndexAndErrorMessage<'a> {
    BatchIndexAndErrorMessage {
        batch_index: i32::try_from(position).expect("the number of records is one"),
        batch_index_error_message: Some(reason.into()),
    }
}

/// Returns a partition's part of the response. Takes the texts out of its result.
fn partition_response<'a>(
    index: i32,
    part: Result<&mut ProducedPart, PartitionRejection>,
) -> PartitionProduceResponse<'a> {
    let failed =
        |error_code| PartitionProduceResponse { index, error_code, base_offset: -1, ..Default::default() };
    match part {
        Ok(&mut ProducedPart { result: Ok(Appended { base_offset, .. }), append_time, log_start }) => {
            PartitionProduceResponse {
                index,
                base_offset: base_offset.get(),
                log_append_time_ms: append_time.map_or(-1, |time| time.get()),
                log_start_offset: log_start.get(),
                ..Default::default()
            }
        }
        Ok(ProducedPart { result: Err(PartError { reason, message, records }), log_start, .. }) => {
            PartitionProduceResponse {
                log_start_offset: log_start.get(),
                record_errors: records.drain(..).map(refused_record).collect(),
                error_message: message.take().map(Into::into),
                ..failed(code_of(*reason))
            }
        }
        Err(PartitionRejection { code, leader: (leader_id, leader_epoch) }) => PartitionProduceResponse {
            current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
            ..failed(code)
        },
    }
}

impl Topics {
    /// Encodes the response into `buffer`. `parts` has the results of the accepted partitions.
    pub(super) fn produced(
        &self,
        buffer: Vec<u8>,
        (correlation_id, version): (i32, i16),
        parts: &mut [ProducedPart],
        throttle_time_ms: i32,
    ) -> Vec<u8> {
        let mut writer = ProduceResponseWriter::new(buffer, correlation_id, version, self.iter().len());
        let (mut parts, mut position) = (parts.iter_mut(), 0);
        for topic in self.iter() {
            writer.topic(&topic.name, topic.id, topic.partitions.len(), |writer| {
                for &index in &topic.partitions {
                    let result = || Ok(parts.next().expect("each accepted partition has a result"));
                    writer.partition(&partition_response(
                        index,
                        self.rejection(position).map_or_else(result, Err),
                    ));
                    position += 1;
                }
            });
        }
        let endpoint = |broker: &Broker| NodeEndpoint {
            node_id: broker.id,
            host: broker.host.clone(),
            port: broker.port,
            rack: broker.rack.clone(),
        };
        writer.finish(throttle_time_ms, self.leaders().map(endpoint).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ringmain_access::permissions::{Operation, Resource};
    use ringmain_wire::batch::{BatchBuilder, stamp_max_timestamp, stamp_producer};
    use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};
    use ringmain_wire::kafka::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
    use ringmain_wire::kafka::list_offsets::{
        ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
    };
    use ringmain_wire::kafka::produce::ProduceResponse;

    use super::*;
    use crate::kafka::testing::{Client, batch};

    fn request<'a>(acks: i16, name: &'a str, parts: &[(i32, &'a [u8])]) -> ProduceRequest<'a> {
        let part = |&(index, batch): &(i32, &'a [u8])| PartitionProduceData {
            index,
            records: Records::Within(batch),
        };
        let topic =
            TopicProduceData { name, partition_data: parts.iter().map(part).collect(), ..Default::default() };
        ProduceRequest { acks, timeout_ms: 1_000, topic_data: topic.into(), ..Default::default() }
    }

    /// Returns the error and base offset of each partition.
    fn produced(client: &mut Client, request: &ProduceRequest<'_>) -> Vec<(KafkaError, i64)> {
        let reply = client.send_request(request);
        let response: ProduceResponse<'_> = reply.read();
        let parts = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        parts.map(|part| (part.error_code, part.base_offset)).collect()
    }

    #[test]
    fn batches_land_on_every_shard_and_each_error_is_its_own() {
        let mut client = Client::new(3);
        client.create("orders", 6);
        let (two, broken) = (batch(5, &["a", "b"]), [7; 80]);
        let parts: Vec<(i32, &[u8])> = (0..6).map(|index| (index, &two[..])).collect();
        for base in [0, 2] {
            let expected = vec![(KafkaError::None, base); 6];
            assert_eq!(produced(&mut client, &request(-1, "orders", &parts)), expected);
        }
        let parts = [(0, &broken[..]), (1, &two[..]), (6, &two[..]), (-1, &two[..])];
        let codes = produced(&mut client, &request(1, "orders", &parts));
        let unknown = (KafkaError::UnknownTopicOrPartition, -1);
        assert_eq!(codes, [(KafkaError::InvalidRecord, -1), (KafkaError::None, 4), unknown, unknown]);
        assert_eq!(produced(&mut client, &request(-1, "none", &[(0, &two)])), [unknown]);
        let invalid = (KafkaError::InvalidRequiredAcks, -1);
        assert_eq!(produced(&mut client, &request(2, "orders", &[(0, &two)])), [invalid]);
    }

    #[test]
    fn a_retry_is_acknowledged_with_the_stored_append_time() {
        let mut client = Client::new(1);
        client.create("orders", 1);
        client.configure("orders", "message.timestamp.type", "LogAppendTime");
        let mut append_time = |sequence| {
            client.node.now.wall = TimestampMs(client.node.now.wall.get() + 1_000);
            let mut batch = batch(5, &["a"]);
            stamp_producer(&mut batch, ProducerId(7), ProducerEpoch(0), ProducerSequence(sequence));
            let reply = client.send_request(&request(-1, "orders", &[(0, &batch)]));
            reply.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].log_append_time_ms
        };
        let stored: Vec<i64> = (0..12).map(&mut append_time).collect();
        assert!(stored.is_sorted_by(|earlier, later| earlier < later), "{stored:?}");
        assert_eq!((7..12).map(append_time).collect::<Vec<_>>(), stored[7..]);
    }

    #[test]
    fn acks_0_producer_learns_of_errors_by_losing_its_connection() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        let batch = batch(5, &["a"]);
        let connection = client.connection(1);
        client.send(connection, 11, &request(0, "orders", &[(0, &batch), (1, &batch)]));
        assert!(client.response(connection, 11).is_none() && !client.node.is_closed(connection));
        client.send(connection, 11, &request(0, "orders", &[(0, &batch), (9, &batch)]));
        assert!(client.response(connection, 11).is_none() && client.node.is_closed(connection));
    }

    #[test]
    fn a_batch_for_a_topic_that_may_not_be_written_to_lands_nowhere() {
        let orders = Resource::topic("orders");
        let mut client = Client::permitted(2, &[(Operation::Write, orders)]);
        client.permit(&[], Some(true));
        ["orders", "secrets"].into_iter().for_each(|name| client.create(name, 1));
        client.permit(&[], Some(false));
        let batch = batch(5, &["a"]);
        let parts = [(0, &batch[..]), (7, &batch[..])];
        let refused = (KafkaError::TopicAuthorizationFailed, -1);
        for name in ["secrets", "none"] {
            assert_eq!(produced(&mut client, &request(-1, name, &parts)), [refused; 2]);
        }
        assert_eq!(produced(&mut client, &request(-1, "orders", &parts[..1])), [(KafkaError::None, 0)]);
        let connection = client.connection(1);
        client.send(connection, 11, &request(0, "orders", &parts[..1]));
        assert!(!client.node.is_closed(connection));
        client.send(connection, 11, &request(0, "secrets", &parts[..1]));
        assert!(client.response(connection, 11).is_none() && client.node.is_closed(connection));
        client.permit(&[], Some(true));
        assert_eq!(produced(&mut client, &request(-1, "secrets", &parts[..1])), [(KafkaError::None, 0)]);
    }

    #[test]
    fn zstd_is_only_for_versions_whose_consumers_read_it() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        let mut builder = BatchBuilder::new(Codec::Zstd);
        builder.append(TimestampMs(5), None, Some(b"a"), &[]);
        let (packed, plain) = (builder.finish().unwrap(), batch(5, &["a"]));
        let mut operation = |version| {
            let reply = client.query_shard(0, version, &request(-1, "orders", &[(0, &packed), (1, &plain)]));
            let response: ProduceResponse<'_> = reply.read();
            let parts = &response.responses[0].partition_responses;
            [0, 1].map(|index| (parts[index].error_code, parts[index].base_offset))
        };
        assert_eq!(operation(6), [(KafkaError::UnsupportedCompressionType, -1), (KafkaError::None, 0)]);
        assert_eq!(operation(7), [(KafkaError::None, 0), (KafkaError::None, 1)]);
        // With acks=0, the disconnect signals the rejected batch, although the other batch was appended.
        let connection = client.connection(1);
        client.send(connection, 6, &request(0, "orders", &[(0, &packed), (1, &plain)]));
        assert!(client.response(connection, 6).is_none() && client.node.is_closed(connection));
        assert_eq!(produced(&mut client, &request(-1, "orders", &[(1, &plain)])), [(KafkaError::None, 3)]);
    }

    fn stamped(sequence: i32, epoch: i16, value: &str) -> Vec<u8> {
        let mut batch = batch(5, &[value]);
        stamp_producer(&mut batch, ProducerId(9), ProducerEpoch(epoch), ProducerSequence(sequence));
        batch
    }

    #[test]
    fn a_retry_of_an_idempotent_producer_lands_once() {
        let mut client = Client::new(2);
        client.create("orders", 1);
        let mut send = |sequence, epoch| {
            produced(&mut client, &request(-1, "orders", &[(0, &stamped(sequence, epoch, "a"))]))[0]
        };
        assert_eq!([send(0, 1), send(0, 1), send(1, 1)].map(|(_, base)| base), [0, 0, 1]);
        assert_eq!(send(5, 1).0, KafkaError::OutOfOrderSequenceNumber);
        assert_eq!(send(0, 0).0, KafkaError::InvalidProducerEpoch);
    }

    /// Builds a batch of these records whose header claims a record count of `reported`.
    fn miscounted(codec: Codec, values: &[&str], reported: i32) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        values.iter().for_each(|value| builder.append(TimestampMs(5), None, Some(value.as_bytes()), &[]));
        let mut batch = builder.finish().unwrap().to_vec();
        batch[23..27].copy_from_slice(&(reported - 1).to_be_bytes());
        batch[57..61].copy_from_slice(&reported.to_be_bytes());
        // Recomputes the checksum.
        stamp_max_timestamp(&mut batch, TimestampMs(5));
        batch
    }

    #[test]
    fn records_that_consumers_could_not_read_are_refused() {
        let mut client = Client::new(1);
        client.create("orders", 1);
        for codec in Codec::ALL {
            let mut send = |batch: &[u8]| produced(&mut client, &request(-1, "orders", &[(0, batch)]))[0].0;
            assert_eq!(send(&miscounted(codec, &["a"], 2)), KafkaError::InvalidRecord, "{codec}");
            assert_eq!(send(&miscounted(codec, &["a", "b"], 1)), KafkaError::InvalidRecord, "{codec}");
            let mut garbage = miscounted(codec, &["a", "b"], 2);
            let end = garbage.len();
            garbage[end - 12..].fill(0x7f);
            stamp_max_timestamp(&mut garbage, TimestampMs(5));
            assert_eq!(send(&garbage), KafkaError::InvalidRecord, "{codec}");
            assert_eq!(send(&miscounted(codec, &["a", "b"], 2)), KafkaError::None, "{codec}");
        }
    }

    #[test]
    fn rejected_record_is_reported_by_its_index() {
        let mut client = Client::new(1);
        let configs =
            vec![CreatableTopicConfig { name: "message.timestamp.after.max.ms", value: Some("1000") }];
        let topic = CreatableTopic {
            name: "orders",
            num_partitions: 1,
            replication_factor: 1,
            configs,
            ..Default::default()
        };
        client.send_request(&CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        let mut builder = BatchBuilder::new(Codec::None);
        for time in [5, i64::MAX / 2, 5] {
            builder.append(TimestampMs(time), None, Some(b"a"), &[]);
        }
        let mut batch = builder.finish().unwrap().to_vec();
        // The header carries no timestamp.
        stamp_max_timestamp(&mut batch, TimestampMs(-1));
        let reply = client.send_request(&request(-1, "orders", &[(0, &batch)]));
        let response: ProduceResponse<'_> = reply.read();
        let part = &response.responses[0].partition_responses[0];
        assert_eq!(part.error_code, KafkaError::InvalidTimestamp);
        let [refused] = &part.record_errors[..] else { panic!("{part:?}") };
        assert_eq!((refused.batch_index, &refused.batch_index_error_message), (1, &part.error_message));
    }

    #[test]
    fn header_without_a_max_timestamp_is_corrected() {
        let mut client = Client::new(2);
        client.create("orders", 1);
        for time in [1_000, 2_000, 3_000] {
            let mut batch = batch(time, &["a", "b"]);
            stamp_max_timestamp(&mut batch, TimestampMs(-1));
            client.produce("orders", 0, &batch);
        }
        let partition = ListOffsetsPartition { timestamp: 2_001, ..Default::default() };
        let topic = ListOffsetsTopic { name: "orders", partitions: vec![partition] };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let reply = client.send_request(&request);
        let response: ListOffsetsResponse<'_> = reply.read();
        let found = &response.topics[0].partitions[0];
        assert_eq!((found.offset, found.timestamp), (3, 2_001));
    }

    #[test]
    fn batches_after_a_rejected_batch_wait_for_it() {
        let mut client = Client::new(3);
        let send = |client: &mut Client, index, sequence, value: &str| {
            produced(client, &request(-1, "orders", &[(index, &stamped(sequence, 1, value))]))[0]
        };
        // No partition knows the producer, so each would accept any sequence number from it.
        let again = (KafkaError::RequestTimedOut, -1);
        assert_eq!(send(&mut client, 0, 4, "a"), (KafkaError::UnknownTopicOrPartition, -1));
        client.create("orders", 3);
        assert_eq!(send(&mut client, 0, 5, "b"), again);
        assert_eq!([4, 5].map(|sequence| send(&mut client, 0, sequence, "a").1), [0, 1]);
        // The Java client splits an oversized batch and resends the parts.
        let too_large = "x".repeat(2 << 20);
        for index in 1..3 {
            assert_eq!(send(&mut client, index, 4, &too_large), (KafkaError::MessageTooLarge, -1));
            assert_eq!(send(&mut client, index, 5, "b"), again);
            assert_eq!([4, 5].map(|sequence| send(&mut client, index, sequence, "a").1), [0, 1]);
        }
        // A known producer likewise gets no sequence error for a gap that it can still close.
        assert_eq!(send(&mut client, 1, 6, &too_large), (KafkaError::MessageTooLarge, -1));
        assert_eq!(send(&mut client, 1, 7, "b"), again);
        client.node.pass(Duration::from_secs(60));
        assert_eq!(send(&mut client, 1, 7, "b"), (KafkaError::OutOfOrderSequenceNumber, -1), "it gave up");
    }

    #[test]
    fn recreated_topic_accepts_producers_at_their_current_sequence() {
        let mut client = Client::new(2);
        for sequence in [0, 2, 4] {
            client.create("orders", 1);
            let mut send = |sequence| {
                produced(&mut client, &request(-1, "orders", &[(0, &stamped(sequence, 1, "a"))]))[0]
            };
            let landed = [sequence, sequence + 1, sequence].map(&mut send);
            assert_eq!(landed, [0, 1, 0].map(|base| (KafkaError::None, base)));
            client.delete("orders");
        }
    }
}
