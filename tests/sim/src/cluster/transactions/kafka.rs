//! Encodes requests and decodes responses in Kafka's older and newer transaction protocols.

use bytes::{Bytes, BytesMut};
use ringmain_wire::ids::{Offset, ProducerEpoch, ProducerId};
use ringmain_wire::kafka::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use ringmain_wire::kafka::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use ringmain_wire::kafka::end_txn::{EndTxnRequest, EndTxnResponse};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use ringmain_wire::kafka::{ErrorCode, Records, Request, Response, frame};
use ringmain_wire::native::transactions::Incarnation;

use super::calls::{Dialect, Holder, Operation, Reply};
use super::readers::{OFFSETS_IN, WAIT_MS};
use super::{TOPIC, group_name, id_name};

/// Returns the version that the Java client uses for a request.
fn version_of(request: &Operation, dialect: Dialect) -> i16 {
    let newer = i16::from(dialect == Dialect::Kafka);
    match request {
        Operation::Init { .. } => 5,
        Operation::Enrol { .. } => 3,
        Operation::EnrolGroup { .. } => 4,
        Operation::Produce { .. } => 11 + newer,
        Operation::Offsets { .. } | Operation::End { .. } => 4 + newer,
        Operation::Fetch { .. } => 12,
        Operation::CreateTopic(_)
        | Operation::Encoded(_)
        | Operation::Describe { .. }
        | Operation::Abort { .. }
        | Operation::Committed { .. }
        | Operation::Open => {
            unreachable!("native clients ask that")
        }
    }
}

fn named(by: Holder) -> (String, i64, i16) {
    (id_name(by.id), by.incarnation.producer.get(), by.incarnation.epoch.get())
}

pub(in super::super) fn framed<'a>(request: &impl Request<'a>, version: i16) -> Bytes {
    request.encode(0, "simulated", version).into_bytes()
}

pub(super) fn request(operation: &Operation, dialect: Dialect) -> Bytes {
    let version = version_of(operation, dialect);
    match *operation {
        Operation::Init { id, timeout_ms, held } => {
            let (id, transaction_timeout_ms) = (id_name(id), timeout_ms.cast_signed());
            let request = InitProducerIdRequest {
                transactional_id: Some(&id),
                transaction_timeout_ms,
                producer_id: held.map_or(-1, |held| held.producer.get()),
                producer_epoch: held.map_or(-1, |held| held.epoch.get()),
            };
            framed(&request, version)
        }
        Operation::Enrol { by, ref partitions } => {
            let (id, producer, epoch) = named(by);
            let partitions = partitions.iter().map(|index| index.cast_signed()).collect();
            let request = AddPartitionsToTxnRequest {
                transactions: Vec::new(),
                v3_and_below_transactional_id: &id,
                v3_and_below_producer_id: producer,
                v3_and_below_producer_epoch: epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: TOPIC, partitions }],
            };
            framed(&request, version)
        }
        Operation::EnrolGroup { by } => {
            let ((id, producer_id, producer_epoch), group) = (named(by), group_name(by.id));
            framed(
                &AddOffsetsToTxnRequest {
                    transactional_id: &id,
                    producer_id,
                    producer_epoch,
                    group_id: &group,
                },
                version,
            )
        }
        Operation::Produce { by, partition, ref batch, .. } => {
            let part =
                PartitionProduceData { index: partition.cast_signed(), records: Records::Within(batch) };
            let topic_data =
                TopicProduceData { name: TOPIC, partition_data: part.into(), ..Default::default() }.into();
            let id = id_name(by.id);
            framed(
                &ProduceRequest { transactional_id: Some(&id), acks: -1, timeout_ms: 3_000, topic_data },
                version,
            )
        }
        Operation::Offsets { by, transaction } => {
            let ((id, producer_id, producer_epoch), group) = (named(by), group_name(by.id));
            let offset = |index: u32| TxnOffsetCommitRequestPartition {
                partition_index: index.cast_signed(),
                committed_offset: transaction.into(),
                ..Default::default()
            };
            let request = TxnOffsetCommitRequest {
                transactional_id: &id,
                group_id: &group,
                producer_id,
                producer_epoch,
                topics: vec![TxnOffsetCommitRequestTopic {
                    name: TOPIC,
                    partitions: OFFSETS_IN.map(offset).into(),
                    ..Default::default()
                }],
                ..Default::default()
            };
            framed(&request, version)
        }
        Operation::End { by, commits, .. } => {
            let (id, producer_id, producer_epoch) = named(by);
            framed(
                &EndTxnRequest { transactional_id: &id, producer_id, producer_epoch, committed: commits },
                version,
            )
        }
        Operation::Fetch { partition, offset, bytes_max } => {
            let part = FetchPartition {
                partition: partition.cast_signed(),
                fetch_offset: offset.get(),
                partition_max_bytes: bytes_max.cast_signed(),
                ..Default::default()
            };
            let request = FetchRequest {
                max_wait_ms: WAIT_MS.cast_signed(),
                min_bytes: 1,
                isolation_level: 1,
                topics: vec![FetchTopic { topic: TOPIC, partitions: vec![part], ..Default::default() }],
                ..Default::default()
            };
            framed(&request, version)
        }
        Operation::CreateTopic(_)
        | Operation::Encoded(_)
        | Operation::Describe { .. }
        | Operation::Abort { .. }
        | Operation::Committed { .. }
        | Operation::Open => {
            unreachable!("it has no version")
        }
    }
}

/// Takes the next complete response, without its size prefix.
pub(in super::super) fn take_response(received: &mut BytesMut) -> Option<BytesMut> {
    let (_, length) = frame::split(received, u32::MAX).expect("nodes say what can be read")?;
    Some(received.split_to(length).split_off(frame::SIZE_BYTES))
}

pub(in super::super) fn body<'a, T: Response<'a>>(response: &'a [u8], version: i16) -> T {
    T::decode(response, version).expect("nodes say what can be read").1
}

pub(super) fn reply(request: &Operation, dialect: Dialect, response: &[u8]) -> Reply {
    let version = version_of(request, dialect);
    let holder = |producer, epoch| {
        Reply::Holder(Incarnation { producer: ProducerId(producer), epoch: ProducerEpoch(epoch) })
    };
    match request {
        Operation::Init { .. } => {
            let said: InitProducerIdResponse = body(response, version);
            refusal(said.error_code).unwrap_or(holder(said.producer_id, said.producer_epoch))
        }
        Operation::Enrol { .. } => {
            let said: AddPartitionsToTxnResponse<'_> = body(response, version);
            let mut parts = said.results_by_topic_v3_and_below[0].results_by_partition.iter();
            parts.find_map(|part| refusal(part.partition_error_code)).unwrap_or(Reply::Done)
        }
        Operation::EnrolGroup { .. } => {
            refusal(body::<AddOffsetsToTxnResponse>(response, version).error_code).unwrap_or(Reply::Done)
        }
        Operation::Produce { .. } => {
            let said: ProduceResponse<'_> = body(response, version);
            let part = &said.responses[0].partition_responses[0];
            refusal(part.error_code).unwrap_or(Reply::Stored(Offset(part.base_offset)))
        }
        Operation::Offsets { .. } => {
            let said: TxnOffsetCommitResponse<'_> = body(response, version);
            said.topics[0].partitions.iter().find_map(|part| refusal(part.error_code)).unwrap_or(Reply::Done)
        }
        Operation::End { by, .. } => {
            let said: EndTxnResponse = body(response, version);
            let is_raised = dialect == Dialect::Kafka;
            let next = if is_raised {
                holder(said.producer_id, said.producer_epoch)
            } else {
                Reply::Holder(by.incarnation)
            };
            refusal(said.error_code).unwrap_or(next)
        }
        Operation::Fetch { .. } => {
            let said: FetchResponse<'_> = body(response, version);
            let part = said.responses.first().and_then(|topic| topic.partitions.first());
            let Some(part) = part.filter(|part| part.error_code == ErrorCode::None) else {
                return Reply::Again;
            };
            let Records::Within(batches) = part.records else { unreachable!("they arrive within") };
            let aborted = part.aborted_transactions.iter().flatten();
            Reply::Batches(
                batches.to_vec(),
                aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))).collect(),
            )
        }
        Operation::CreateTopic(_)
        | Operation::Encoded(_)
        | Operation::Describe { .. }
        | Operation::Abort { .. }
        | Operation::Committed { .. }
        | Operation::Open => {
            unreachable!("it has no version")
        }
    }
}

fn refusal(code: ErrorCode) -> Option<Reply> {
    Some(match code {
        ErrorCode::None => return None,
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => Reply::Fenced,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::RequestTimedOut
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::ConcurrentTransactions
        | ErrorCode::KafkaStorageError => Reply::Again,
        code => Reply::Refused(code.name().to_owned()),
    })
}
