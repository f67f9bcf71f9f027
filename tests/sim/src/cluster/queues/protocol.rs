//! Encodes a worker's requests and decodes their responses. Kafka's are translated from and to the native messages.

use bytes::{Bytes, BytesMut};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};
use ringmain_wire::kafka::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use ringmain_wire::kafka::share_fetch::{
    AcknowledgementBatch, AcquiredRecords, FetchPartition, FetchTopic, ShareFetchRequest, ShareFetchResponse,
};
use ringmain_wire::kafka::{ErrorCode, Records};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::queues::{
    AcknowledgeType, Acknowledgement, AcquiredRange, QueueError, QueueFetchRequest, QueueFetchResponse,
    QueueFetchResult,
};

use super::super::transactions::{kafka, native};

/// The errors of a partition in a `ShareFetch` that the Java client handles. It throws on others.
const SAFE_FETCH_ERRORS: [i16; 11] = [0, 3, 6, 9, 56, 74, 75, 78, 100, 103, -1];

/// The result for each partition, with its batches.
pub(super) type Response = Result<Vec<(QueueFetchResult, Vec<u8>)>, QueueError>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Protocol {
    #[default]
    Native,
    /// Kafka's, in this version. Version 1 acquires whole batches and cannot renew.
    Kafka(i16),
}

impl Protocol {
    /// Encodes a request. In Kafka's protocol, one that acquires nothing is a `ShareAcknowledge`.
    pub(super) fn encode(self, request: &QueueFetchRequest, epoch: i32) -> Bytes {
        let Self::Kafka(version) = self else { return native::framed(Api::QueueFetch, request) };
        let partitions = request.partitions.iter().map(|(id, ranges)| FetchPartition {
            partition_index: id.index.get().cast_signed(),
            acknowledgement_batches: ranges
                .chunk_by(|one, next| one.last.plus(1) == next.first)
                .map(batch_of)
                .collect(),
        });
        let topic = request
            .partitions
            .first()
            .map(|(id, _)| FetchTopic { topic_id: id.topic, partitions: partitions.collect() });
        let (group_id, member_id) = (Some(request.group.as_str()), Some(request.member.as_str()));
        let (topics, share_session_epoch) = (Vec::from_iter(topic), if request.is_last { -1 } else { epoch });
        if request.records_max == 0 {
            let mut ranges = request.partitions.iter().flat_map(|(_, ranges)| ranges);
            let is_renew_ack = ranges.any(|range| range.kind == AcknowledgeType::Renew);
            return kafka::framed(
                &ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics },
                version,
            );
        }
        let request = ShareFetchRequest {
            group_id,
            member_id,
            share_session_epoch,
            max_wait_ms: request.wait_ms.cast_signed(),
            min_bytes: 1,
            max_bytes: request.bytes_max.cast_signed(),
            max_records: request.records_max.cast_signed(),
            batch_size: request.records_max.cast_signed(),
            share_acquire_mode: i8::from(version > 1),
            topics,
            ..Default::default()
        };
        kafka::framed(&request, version)
    }

    /// Takes the response to `request`, if it is complete.
    pub(super) fn take_response(
        self,
        request: &QueueFetchRequest,
        received: &mut BytesMut,
    ) -> Option<Response> {
        Some(match self {
            Self::Native => decode_native(&native::take_response(received)?),
            Self::Kafka(version) if request.records_max == 0 => {
                decode_acknowledge(&kafka::take_response(received)?, version)
            }
            Self::Kafka(version) => decode_fetch(&kafka::take_response(received)?, version),
        })
    }
}

/// Combines the acknowledgements of consecutive single offsets.
fn batch_of(run: &[Acknowledgement]) -> AcknowledgementBatch {
    let is_uniform = run.iter().all(|it| it.kind == run[0].kind);
    let types = run.iter().take(if is_uniform { 1 } else { run.len() }).map(|it| match it.kind {
        AcknowledgeType::Accept => 1,
        AcknowledgeType::Release | AcknowledgeType::Undelivered => 2,
        AcknowledgeType::Reject => 3,
        AcknowledgeType::Renew => 4,
    });
    AcknowledgementBatch {
        first_offset: run[0].first.get(),
        last_offset: run[run.len() - 1].last.get(),
        acknowledge_types: types.collect(),
    }
}

fn decode_native(response: &[u8]) -> Response {
    let (frame, _) = native::split(response).expect("it is complete");
    if frame.header.error != 0 {
        return Err(QueueError::Unavailable);
    }
    let (QueueFetchResponse { error, partitions, .. }, mut payload) = (native::body(&frame), frame.payload);
    let results = partitions.into_iter().map(|result| {
        let batches = payload.split_off(..result.length as usize).expect("the payload has the batches");
        (result, batches.to_vec())
    });
    error.map_or(Ok(results.collect()), Err)
}

fn decode_fetch(response: &[u8], version: i16) -> Response {
    let (response, mut results) = (kafka::body::<ShareFetchResponse<'_>>(response, version), Vec::new());
    let range = |range: &AcquiredRecords| AcquiredRange {
        first: Offset(range.first_offset),
        last: Offset(range.last_offset),
        delivery_count: range.delivery_count.cast_unsigned(),
    };
    for topic in &response.responses {
        for part in &topic.partitions {
            assert!(
                SAFE_FETCH_ERRORS.contains(&part.error_code.number()),
                "a ShareFetch fails with {part:?}"
            );
            assert_ne!(part.current_leader.leader_id, 0, "a ShareFetch names a leader that is no node");
            let Records::Within(batches) = part.records else { unreachable!("they are decoded in place") };
            let result = QueueFetchResult {
                partition: PartitionId::new(
                    topic.topic_id,
                    PartitionIndex(part.partition_index.cast_unsigned()),
                ),
                acknowledge_error: error_of(part.acknowledge_error_code),
                fetch_error: error_of(part.error_code),
                acquired: part.acquired_records.iter().map(range).collect(),
                length: batches.len() as u32,
            };
            results.push((result, batches.to_vec()));
        }
    }
    error_of(response.error_code).map_or(Ok(results), Err)
}

fn decode_acknowledge(response: &[u8], version: i16) -> Response {
    let response: ShareAcknowledgeResponse<'_> = kafka::body(response, version);
    let results = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|part| QueueFetchResult {
            partition: PartitionId::new(topic.topic_id, PartitionIndex(part.partition_index.cast_unsigned())),
            acknowledge_error: error_of(part.error_code),
            fetch_error: None,
            acquired: Vec::new(),
            length: 0,
        })
    });
    error_of(response.error_code).map_or(Ok(results.map(|result| (result, Vec::new())).collect()), Err)
}

const fn error_of(code: ErrorCode) -> Option<QueueError> {
    Some(match code {
        ErrorCode::None => return None,
        ErrorCode::InvalidRecordState => QueueError::LockNotHeld,
        ErrorCode::InvalidRequest => QueueError::InvalidRequest,
        ErrorCode::ShareSessionNotFound => QueueError::SessionNotFound,
        ErrorCode::InvalidShareSessionEpoch => QueueError::InvalidSessionEpoch,
        _ => QueueError::Unavailable,
    })
}
