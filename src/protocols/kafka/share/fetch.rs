//! ShareFetch and ShareAcknowledge. The latter is handled as a fetch that acquires nothing.

use ringmain_access::permissions::Resource;
use ringmain_metadata::offsets_topic::TEXT_BYTES_MAX;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::connection::{ResponseKey, Segment};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::reply::send_fetch_response;
use ringmain_node::host::requester::Requester;
use ringmain_node::queues;
use ringmain_queues::SessionRequest;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::kafka::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use ringmain_wire::kafka::share_acknowledge::{self, ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use ringmain_wire::kafka::share_fetch::{
    AcknowledgementBatch, AcquiredRecords, FetchPartition, FetchTopic, PartitionData, ShareFetchRequest,
    ShareFetchResponse, TopicResponse,
};
use ringmain_wire::kafka::{Api, ErrorCode as KafkaError, Records, Response};
use ringmain_wire::native::queues::{
    AcknowledgeType, Acknowledgement, MEMBER_ID_BYTES_MAX, QueueError, QueueFetchRequest, QueueFetchResponse,
    QueueFetchResult,
};

use super::errors::{OK, Status, acknowledge_status, fetch_status, invalid, status};
use super::partition_id;
use crate::kafka::brokers::{Broker, brokers, remote_leader_lookup};
use crate::kafka::needs::{is_permitted, is_topic_permitted};
use crate::kafka::response_context::ResponseContext;
use crate::kafka::response_context::SavedRequest;
use crate::kafka::{Closing, IncomingRequest, respond};

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

/// What a response needs besides the result of the fetch.
#[derive(Debug)]
pub(in crate::kafka) struct SavedFetch {
    is_fetch: bool,
    throttle_time_ms: i32,
    /// The errors that were found before the request was passed on.
    refused: Vec<QueueFetchResult>,
}

pub(in crate::kafka) fn kafka_share_fetch(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    if !host.clients.can_fetch(incoming.from.connection) {
        return Ok(Flow::Wait);
    }
    let mut request: ShareFetchRequest<'_> = incoming.decode()?;
    let Some((error_code, error_message)) = refusal(host, incoming, &request) else {
        retry_denied(&mut host.clients, incoming.from, &mut request);
        return Ok(start(host, incoming, &request));
    };
    Ok(respond(
        &mut host.clients,
        incoming,
        &ShareFetchResponse { error_code, error_message, ..Default::default() },
    ))
}

pub(in crate::kafka) fn kafka_share_acknowledge(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics } =
        incoming.decode()?;
    let request = ShareFetchRequest {
        group_id,
        member_id,
        share_session_epoch,
        is_renew_ack,
        topics,
        max_bytes: 0,
        ..Default::default()
    };
    let Some((error_code, error_message)) = refusal(host, incoming, &request) else {
        return Ok(start(host, incoming, &request));
    };
    Ok(respond(
        &mut host.clients,
        incoming,
        &ShareAcknowledgeResponse { error_code, error_message, ..Default::default() },
    ))
}

/// Returns why a whole request is refused. Its session's epoch then stays as it is.
fn refusal(
    host: &ShardHost,
    incoming: &IncomingRequest<'_>,
    request: &ShareFetchRequest<'_>,
) -> Option<Status> {
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    Some(match request.group_id.unwrap_or_default() {
        group if !(1..=TEXT_BYTES_MAX).contains(&group.len()) => invalid("Invalid group id in the request."),
        group if !is_permitted(host.authorizer(), incoming, Resource::group(group)) => {
            status(group, QueueError::GroupNotPermitted)
        }
        _ if !(1..=MEMBER_ID_BYTES_MAX).contains(&request.member_id.map_or(0, str::len)) => {
            invalid("Invalid member id in the request.")
        }
        _ if request.is_renew_ack && limits != [0; 4] => {
            invalid("maxWaitMs, minBytes, maxBytes and maxRecords must be 0 if isRenewAck is true.")
        }
        _ if !matches!(request.share_acquire_mode, BATCH_OPTIMIZED | RECORD_LIMIT) => {
            invalid("Invalid share acquire mode in the request.")
        }
        _ => return None,
    })
}

fn forgotten(request: &ShareFetchRequest<'_>) -> impl Iterator<Item = PartitionId> {
    let topics = request.forgotten_topics_data.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|&index| partition_id(topic.topic_id, index)))
}

/// Adds the partitions that were denied to the member's previous fetch. Clients assume that the session has them, and do not name them again.
fn retry_denied(clients: &mut Clients, from: &Requester, request: &mut ShareFetchRequest<'_>) {
    let denied = clients.connections.get_mut(&from.connection).and_then(|connection| {
        connection
            .denied_shares
            .take_if(|it| (request.group_id, request.member_id) == (Some(&*it.0), Some(&*it.1)))
    });
    let Some(denied) = denied.filter(|_| request.share_session_epoch > 0) else { return };
    let named = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| partition_id(topic.topic_id, it.partition_index)));
    let mut named: SortedSet<PartitionId> = named.chain(forgotten(request)).collect();
    for id in denied.2.into_iter().filter(|&id| named.insert(id)) {
        let partitions =
            vec![FetchPartition { partition_index: id.index.get().cast_signed(), ..Default::default() }];
        request.topics.push(FetchTopic { topic_id: id.topic, partitions });
    }
}

fn start(host: &mut ShardHost, incoming: &IncomingRequest<'_>, request: &ShareFetchRequest<'_>) -> Flow {
    let (mut partitions, mut refused, mut denied) = (Vec::new(), Vec::new(), Vec::new());
    for topic in &request.topics {
        let known = host.state.catalog.visible(topic.topic_id);
        let is_denied =
            known.is_some_and(|topic| !is_topic_permitted(host.authorizer(), incoming, &topic.name));
        let fetch_error = is_denied.then_some(QueueError::TopicNotPermitted);
        for requested in &topic.partitions {
            let partition = partition_id(topic.topic_id, requested.partition_index);
            let batches = &requested.acknowledgement_batches;
            let ranges = fetch_error.map_or_else(|| acknowledgements(batches, request.is_renew_ack), Err);
            if let Err(error) = ranges {
                let acknowledge_error = (!batches.is_empty()).then_some(error);
                refused.push(QueueFetchResult {
                    partition,
                    acknowledge_error,
                    fetch_error,
                    acquired: Vec::new(),
                    length: 0,
                });
            }
            if !is_denied {
                partitions.push((partition, ranges.unwrap_or_default()));
            } else if host.state.catalog.topic_of(partition).is_some() {
                denied.push(partition);
            }
        }
    }
    let limit = |value: i32| value.max(0).cast_unsigned();
    let mut fetch = QueueFetchRequest {
        group: request.group_id.unwrap_or_default().to_owned(),
        member: request.member_id.unwrap_or_default().to_owned(),
        partitions,
        ..QueueFetchRequest::default()
    };
    let mut throttle_time_ms = 0;
    if request.max_records > 0 {
        match host.admit_fetch(incoming.now.mono, incoming.from.connection) {
            Some(quota_bytes) => {
                fetch.records_max = limit(request.max_records);
                fetch.bytes_max =
                    limit(request.max_bytes).min(u32::try_from(quota_bytes).unwrap_or(u32::MAX));
                fetch.wait_ms = limit(request.max_wait_ms);
            }
            // The acknowledgements still apply, and the session's epoch advances.
            None => throttle_time_ms = host.throttle_time_ms(incoming.from.connection),
        }
    }
    let is_fetch = incoming.header.api == Api::ShareFetch;
    if is_fetch
        && !denied.is_empty()
        && let Some(connection) = host.clients.connections.get_mut(&incoming.from.connection)
    {
        connection.denied_shares = Some(Box::new((fetch.group.clone(), fetch.member.clone(), denied)));
    }
    let session = SessionRequest {
        epoch: request.share_session_epoch,
        forgotten: forgotten(request).collect(),
        is_fetch,
        whole_batches: request.share_acquire_mode == BATCH_OPTIMIZED,
        // Version 1 is what librdkafka sends.
        is_serial: incoming.header.version == 1 || request.share_acquire_mode == RECORD_LIMIT,
    };
    let context = incoming.keep(SavedRequest::ShareFetch(SavedFetch { is_fetch, throttle_time_ms, refused }));
    queues::fetch(host, incoming.from, context, fetch, Some(session), None)
}

/// Converts a partition's acknowledgements to ranges of one type each.
fn acknowledgements(
    batches: &[AcknowledgementBatch],
    may_renew: bool,
) -> Result<Vec<Acknowledgement>, QueueError> {
    let mut ranges = Vec::with_capacity(batches.len());
    for batch in batches {
        let (mut first, last, types) = (batch.first_offset, batch.last_offset, &batch.acknowledge_types);
        if first < 0
            || !(first..i64::MAX).contains(&last)
            || ![1, last - first + 1].contains(&(types.len() as i64))
        {
            return Err(QueueError::InvalidRequest);
        }
        for run in types.chunk_by(i8::eq) {
            let kind = match run[0] {
                1 => AcknowledgeType::Accept,
                2 => AcknowledgeType::Release,
                // Every acquired offset has a record, so a gap (0) is a job that the client could not read.
                0 | 3 => AcknowledgeType::Reject,
                4 if may_renew => AcknowledgeType::Renew,
                _ => return Err(QueueError::InvalidRequest),
            };
            let last = if types.len() == 1 { last } else { first + run.len() as i64 - 1 };
            ranges.push(Acknowledgement { first: Offset(first), last: Offset(last), kind });
            first = last + 1;
        }
    }
    Ok(ranges)
}

/// Sends the response, with the batches of each partition between its encoded parts.
pub(in crate::kafka) fn complete(
    host: &mut ShardHost,
    key: ResponseKey,
    context: ResponseContext,
    fetched: QueueFetchResponse,
    batches: Vec<Vec<Segment>>,
) {
    let SavedRequest::ShareFetch(SavedFetch { is_fetch, throttle_time_ms, refused }) = context.saved else {
        unreachable!("only a share fetch has such a result")
    };
    let results = fetched.partitions.into_iter().zip(batches);
    let mut results: SortedMap<PartitionId, _> = results.map(|result| (result.0.partition, result)).collect();
    for refused in refused.into_iter().filter(|_| fetched.error.is_none()) {
        results
            .entry(refused.partition)
            .and_modify(|(result, _)| result.acknowledge_error = refused.acknowledge_error)
            .or_insert((refused, Vec::new()));
    }
    let (results, batches): (Vec<_>, Vec<_>) = results.into_values().unzip();
    let topics = results.chunk_by(|one, other| one.partition.topic == other.partition.topic).map(|results| {
        let topic_id = results[0].partition.topic;
        let is_known = host.state.catalog.visible(topic_id).is_some();
        TopicResponse {
            topic_id,
            partitions: results.iter().map(|result| partition_data(result, is_known)).collect(),
        }
    });
    let mut response = ShareFetchResponse {
        throttle_time_ms,
        acquisition_lock_timeout_ms: fetched.lock_ms.cast_signed(),
        responses: topics.collect(),
        ..Default::default()
    };
    (response.error_code, response.error_message) =
        fetched.error.map_or(OK, |error| acknowledge_status(error, true));
    if let Some(from) = host.clients.requester(key.connection) {
        add_leaders(host, from, &mut response);
    }
    if is_fetch {
        send_fetch_response(
            host,
            key,
            Vec::new(),
            response.encode(context.correlation_id, context.version).weave(batches, Segment::made),
        );
    } else {
        host.clients.respond_owned(
            key,
            acknowledged(response).encode(context.correlation_id, context.version).into_bytes(),
        );
    }
}

fn partition_data(result: &QueueFetchResult, is_topic_known: bool) -> PartitionData<'static> {
    let (error_code, error_message) =
        result.fetch_error.map_or(OK, |error| fetch_status(error, is_topic_known));
    let (acknowledge_error_code, acknowledge_error_message) =
        result.acknowledge_error.map_or(OK, |error| acknowledge_status(error, is_topic_known));
    let acquired = result.acquired.iter().map(|range| AcquiredRecords {
        first_offset: range.first.get(),
        last_offset: range.last.get(),
        delivery_count: range.delivery_count.cast_signed(),
    });
    PartitionData {
        partition_index: result.partition.index.get().cast_signed(),
        error_code,
        error_message,
        acknowledge_error_code,
        acknowledge_error_message,
        current_leader: LeaderIdAndEpoch::default(),
        records: Records::Apart(result.length),
        acquired_records: acquired.collect(),
    }
}

/// Names the leaders of the partitions that another node is known to lead.
fn add_leaders(host: &ShardHost, from: &Requester, response: &mut ShareFetchResponse<'_>) {
    let mut all = None;
    for topic in &mut response.responses {
        for data in &mut topic.partitions {
            let id = partition_id(topic.topic_id, data.partition_index);
            if [data.error_code, data.acknowledge_error_code].contains(&KafkaError::NotLeaderOrFollower)
                && let Some((Some(node), epoch)) = remote_leader_lookup(&host.state)(id)
                && epoch.get() >= 0
                && let Some(leader) =
                    all.get_or_insert_with(|| brokers(&host.state, &host.kafka, from)).of(node)
            {
                data.current_leader = LeaderIdAndEpoch { leader_id: leader.id, leader_epoch: epoch.get() };
                if response.node_endpoints.iter().all(|endpoint| endpoint.node_id != leader.id) {
                    let Broker { id: node_id, host, port, rack } = leader.clone();
                    response.node_endpoints.push(NodeEndpoint { node_id, host, port, rack });
                }
            }
        }
    }
}

/// Reduces a response to its results for acknowledgements.
fn acknowledged(response: ShareFetchResponse<'_>) -> ShareAcknowledgeResponse<'_> {
    let topics = response.responses.into_iter().map(|TopicResponse { topic_id, partitions }| {
        let partitions = partitions.into_iter().map(|data| share_acknowledge::PartitionData {
            partition_index: data.partition_index,
            error_code: data.acknowledge_error_code,
            error_message: data.acknowledge_error_message,
            current_leader: data.current_leader,
        });
        share_acknowledge::TopicResponse { topic_id, partitions: partitions.collect() }
    });
    ShareAcknowledgeResponse {
        throttle_time_ms: response.throttle_time_ms,
        error_code: response.error_code,
        error_message: response.error_message,
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: topics.collect(),
        node_endpoints: response.node_endpoints,
    }
}
