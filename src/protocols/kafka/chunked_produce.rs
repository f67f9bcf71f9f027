//! Splits produce requests that exceed what the store accepts at once into chunks. The chunks are appended one after another, followed by a
//! single response.
//!
//! Meanwhile the frame stays in the receive buffer and is accounted for there. Later requests on the same connection wait.

use ringmain_node::data::chunks::Progress;
use ringmain_node::data::{Acks, ProducePart, ProducedPart};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::connection::{Phase, ResponseKey};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::hot::push_back;
use ringmain_scheduling::stages::ProduceTimes;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::kafka::RequestHeader;
use ringmain_wire::kafka::produce::ProduceRequest;

use super::IncomingRequest;
use super::produce::close_for_refused;
use super::produce::{accepted_parts, sender_of};
use super::topics::Topics;

/// Maximum bytes of batches in a chunk, unless a single batch is larger. Equals the most that a native client may send at once.
const PRODUCE_CHUNK_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A chunked request, which is at the front of its connection's receive buffer.
#[derive(Debug)]
struct ChunkedProduce {
    topics: Topics,
    acks: Acks,
    /// The response slot, or `None` with [`Acks::None`]. The connection does not close before the slot is filled.
    response: Option<ResponseKey>,
    version: i16,
    correlation_id: i32,
}

/// Responds to requests whose connections are no longer read, e.g. during shutdown. Unless clients learn what was appended, they resend it.
pub(crate) fn complete_interrupted_produces(host: &mut ShardHost, now: Mono) {
    let is_closing = |id: &ConnectionId| {
        host.clients.connections.get(id).is_some_and(|found| found.phase() == Phase::Closing)
    };
    let requests = host.data.chunked_produces.requests.iter();
    let cut_short = requests.filter(|&(id, request)| !request.is_in_flight && is_closing(id));
    for id in cut_short.map(|(&id, _)| id).collect::<Vec<_>>() {
        complete_chunked_produce(host, now, id);
    }
}

/// Returns whether these batches are too large to be appended at once.
pub(super) fn needs_chunking(state: &ShardState, parts: &[ProducePart<'_>]) -> bool {
    first_produce_chunk(parts, produce_chunk_bytes_max(state)).len() < parts.len()
}

pub(super) fn begin_chunked_produce(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    topics: Topics,
    acks: Acks,
) {
    let (id, began) = (context.from.connection, context.now.mono);
    let RequestHeader { correlation_id, version, .. } = context.header;
    let Some(connection) = host.clients.connections.get_mut(&id) else { return };
    let response = (acks != Acks::None).then(|| connection.reserve_response());
    host.stages.handle_request(began, connection.arrived());
    let request = ChunkedProduce { topics, acks, response, version, correlation_id };
    host.clients.save_partial_request(id, request);
    host.data
        .chunked_produces
        .requests
        .insert(id, Progress { began, results: Vec::new(), is_in_flight: false });
}

/// Starts the next chunk of a request if the previous one has completed, and responds after the last one.
pub(super) fn produce_chunks(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    request: &ProduceRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let (id, bytes_max) = (context.from.connection, produce_chunk_bytes_max(&host.state));
    let Some(begun) = host.clients.partial_request::<ChunkedProduce>(id) else { return Flow::Next };
    let sender = sender_of(context, request);
    let (acks, parts) = (begun.acks, accepted_parts(&begun.topics, request, sender.as_ref()));
    while let Some(begun) = host.data.chunked_produces.requests.get_mut(&id) {
        if begun.is_in_flight {
            return Flow::Wait;
        }
        let chunk = first_produce_chunk(&parts[begun.results.len()..], bytes_max);
        if chunk.is_empty() {
            break;
        }
        // Set this first: the whole chunk may complete before `produce` returns.
        begun.is_in_flight = true;
        let flow = host.produce(context.now, context.from, None, acks, chunk.iter().copied(), effects);
        if flow == Flow::Wait {
            // The chunk is waiting for capacity, so none of it is in flight.
            host.data.chunked_produces.requests.entry(id).and_modify(|begun| begun.is_in_flight = false);
            return Flow::Wait;
        }
    }
    parts.iter().for_each(|part| push_back(host, context.now.mono, id, part.partition, part.batch.len()));
    host.charge_produced(context.now.mono, id, context.body.len());
    complete_chunked_produce(host, context.now.mono, id);
    Flow::Next
}

/// Responds with the results of the batches. Batches that have not been appended by now never will be.
fn complete_chunked_produce(host: &mut ShardHost, now: Mono, id: ConnectionId) {
    let Some(Progress { mut results, .. }) = host.data.chunked_produces.requests.remove(&id) else { return };
    let Some(request) = host.clients.take_partial_request(id) else { return };
    let ChunkedProduce { topics, response, version, correlation_id, .. } = request;
    let accepted = topics.accepted(0..topics.partitions()).len();
    let left_out = ProducedPart { result: Err(Reason::ShuttingDown.into()), ..ProducedPart::PENDING };
    results.resize(accepted, left_out);
    let has_failed = topics.has_refused() || results.iter().any(|part| part.result.is_err());
    if has_failed {
        host.clients.turns.traffic.handle_failed_produce();
    }
    let Some(key) = response else {
        if has_failed {
            close_for_refused(&mut host.clients, id);
        }
        return;
    };
    let bytes =
        topics.produced(Vec::new(), (correlation_id, version), &mut results, host.throttle_time_ms(id));
    if let Some(connection) = host.clients.connections.get(&id) {
        let times = ProduceTimes { arrived: connection.arrived(), settled: now };
        host.clients.respond_timed(key, bytes, times);
    }
}

fn produce_chunk_bytes_max(state: &ShardState) -> usize {
    PRODUCE_CHUNK_BYTES_MAX.min(state.store.capacity_bytes_max())
}

/// Returns the leading batches that fit into one chunk: at least one, unless there are none.
fn first_produce_chunk<'p, 'a>(parts: &'p [ProducePart<'a>], bytes_max: usize) -> &'p [ProducePart<'a>] {
    let mut bytes = 0;
    let fits = |part: &&ProducePart<'_>| {
        bytes += part.batch.len();
        bytes <= bytes_max
    };
    let count = parts.iter().take_while(fits).count().max(1);
    &parts[..count.min(parts.len())]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::BytesMut;
    use ringmain_node::host::protocol::REQUEST_BYTES_MAX;
    use ringmain_shard::event::{Event, Listener, Received};
    use ringmain_shard::host::Host;
    use ringmain_wire::kafka::produce::{PartitionProduceData, ProduceResponse, TopicProduceData};
    use ringmain_wire::kafka::{Api, ErrorCode as KafkaError, Records, Request};

    use super::*;
    use crate::kafka::testing::{Client, batch};

    const VERSION: i16 = 11;
    /// Longer than any request waits for capacity.
    const A_WHILE: Duration = Duration::from_secs(20);

    /// Encodes a produce request with these batches for the first partitions of a topic.
    fn request<'a>(acks: i16, batches: &[&'a [u8]]) -> BytesMut {
        let part = |(index, &batch): (i32, &&'a [u8])| PartitionProduceData {
            index,
            records: Records::Within(batch),
        };
        let partition_data = (0..).zip(batches).map(part).collect();
        let topic = TopicProduceData { name: "orders", partition_data, ..Default::default() };
        let request =
            ProduceRequest { acks, timeout_ms: 1_000, topic_data: topic.into(), ..Default::default() };
        BytesMut::from(&request.encode(7, "test", VERSION).into_bytes()[..])
    }

    /// Returns the error and base offset of each partition.
    fn produced(client: &mut Client, connection: ConnectionId) -> Vec<(KafkaError, i64)> {
        let reply = client.response(connection, VERSION).expect("an answer");
        let response: ProduceResponse<'_> = reply.read();
        let parts = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        parts.map(|part| (part.error_code, part.base_offset)).collect()
    }

    /// A batch that is nearly as large as a topic allows by default.
    fn legal_batch() -> Vec<u8> {
        batch(5, &[&"x".repeat(1_000_000)])
    }

    #[test]
    fn large_request_gets_its_response_once_all_chunks_are_appended() {
        let mut client = Client::new(4);
        client.create("orders", 42);
        let legal = legal_batch();
        let sent = request(-1, &[&legal[..]; 42]);
        assert!(sent.len() > 40 << 20);
        let connection = client.connection(1);
        client.node.send_at_once([(connection, sent)]);
        client.node.pass(A_WHILE);
        assert_eq!(produced(&mut client, connection), vec![(KafkaError::None, 0); 42]);

        // Repeat with a producer that expects no response (acks=0).
        client.node.send_at_once([(connection, request(0, &[&legal[..]; 18]))]);
        client.node.pass(A_WHILE);
        assert!(client.response(connection, VERSION).is_none() && !client.node.is_closed(connection));
        client.node.send_at_once([(connection, request(-1, &[&batch(5, &["a"])[..]; 18]))]);
        assert_eq!(produced(&mut client, connection), vec![(KafkaError::None, 2); 18]);
        assert!(client.node.shard(1).data.chunked_produces.requests.is_empty());
    }

    #[test]
    fn oversized_batch_does_not_block_the_other_batches() {
        let mut client = Client::new(2);
        client.create("orders", 4);
        let (small, too_large) = (batch(5, &["a"]), batch(5, &[&"x".repeat(17 << 20)]));
        let refused = (KafkaError::MessageTooLarge, -1);
        let connection = client.connection(0);
        client.node.send_at_once([(connection, request(-1, &[&small, &too_large, &too_large, &small]))]);
        let stored = (KafkaError::None, 0);
        assert_eq!(produced(&mut client, connection), [stored, refused, refused, stored]);
        client.node.send_at_once([(connection, request(-1, &[&too_large]))]);
        assert_eq!(produced(&mut client, connection), [refused]);
    }

    #[test]
    fn several_large_requests_at_once_wait_for_each_other_and_all_get_in() {
        for shards in [1, 2] {
            let mut client = Client::new(shards);
            client.create("orders", 18);
            let legal = legal_batch();
            let sent = request(-1, &[&legal[..]; 18]);
            let connections = [0; 3].map(|shard| client.node.connect(shard, Listener::Kafka));
            client.node.send_at_once(connections.map(|connection| (connection, sent.clone())));
            client.node.pass(A_WHILE);
            // With two shards, the requests wait for the cross-shard lane instead.
            assert!(
                shards > 1 || client.node.shard(0).produces_held_back() > 0,
                "there is no room for all at once"
            );
            let responses = connections.map(|connection| produced(&mut client, connection));
            for partition in 0..18 {
                let mut positions = responses.each_ref().map(|response| response[partition]);
                positions.sort_by_key(|&(_, base_offset)| base_offset);
                assert_eq!(positions, [0, 1, 2].map(|base_offset| (KafkaError::None, base_offset)));
            }
        }
    }

    #[test]
    fn client_that_disconnects_midway_leaves_nothing_behind() {
        let mut client = Client::new(1);
        client.create("orders", 18);
        let legal = legal_batch();
        let sent = request(-1, &[&legal[..]; 18]);
        let connection = client.connection(0);
        let (now, host, mut effects) = (client.node.now, client.node.shard_mut(0), Vec::new());
        host.handle(now, Event::Received { connection, data: Received::Filled(sent) }, &mut effects);
        assert!(host.data.chunked_produces.requests.contains_key(&connection));
        host.handle(now, Event::Closed { connection, unsent: Vec::new() }, &mut effects);
        host.data.chunked_produces.handle_completed(now.mono, connection, Vec::new());
        assert!(
            host.data.chunked_produces.requests.is_empty() && host.data.chunked_produces.deadline().is_none()
        );
    }

    #[test]
    fn closing_connection_reports_which_batches_were_appended() {
        let mut client = Client::new(1);
        client.create("orders", 18);
        let legal = legal_batch();
        let sent = request(-1, &[&legal[..]; 18]);
        let connection = client.connection(0);
        let (now, host) = (client.node.now, client.node.shard_mut(0));
        host.handle(now, Event::Received { connection, data: Received::Filled(sent) }, &mut Vec::new());
        assert!(host.data.chunked_produces.requests[&connection].is_in_flight);
        // As happens when the node shuts down.
        host.clients.connections.get_mut(&connection).unwrap().close();
        client.node.send_at_once([]);
        client.node.pass(A_WHILE);
        let codes = produced(&mut client, connection).into_iter().map(|(code, _)| code);
        let (stored, left_out): (Vec<_>, Vec<_>) = codes.partition(|code| *code == KafkaError::None);
        assert!(!stored.is_empty() && !left_out.is_empty(), "{stored:?} {left_out:?}");
        assert!(left_out.iter().all(|code| *code == KafkaError::NotLeaderOrFollower), "{left_out:?}");
        assert!(client.node.is_closed(connection));
    }

    #[test]
    fn only_requests_above_the_limit_close_their_connection() {
        let mut client = Client::new(1);
        let most = i32::try_from(REQUEST_BYTES_MAX).unwrap();
        let is_closed = [most, most + 1].map(|size| {
            let connection = client.node.connect(0, Listener::Kafka);
            client.node.send(connection, &size.to_be_bytes());
            client.node.is_closed(connection)
        });
        assert_eq!(is_closed, [false, true]);
        assert_eq!(client.node.shard(0).clients.slow_clients.disconnected(), 1);

        // Only record batches can make a request this large.
        let mut metadata = BytesMut::from(&(17_i32 << 20).to_be_bytes()[..]);
        metadata.extend_from_slice(&Api::Metadata.key().to_be_bytes());
        metadata.resize((17 << 20) + 4, 0);
        let connection = client.connection(0);
        client.node.send_at_once([(connection, metadata)]);
        assert!(client.node.is_closed(connection));
        assert_eq!(client.node.shard(0).clients.slow_clients.disconnected(), 2);
    }
}
