//! Encodes requests and decodes responses in the native protocol.

use bytes::{Bytes, BytesMut};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex};
use ringmain_wire::native::errors::{Blame, ErrorCode};
use ringmain_wire::native::frame::{self, Api, Body, Frame, PROTOCOL_VERSION};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, CommittedOffsetsRequest, CommittedOffsetsResponse, GroupCaller, GroupOffset,
    GroupPartition, GroupResults,
};
use ringmain_wire::native::messages::{
    CreateTopicRequest, ErrorBody, FetchPart, FetchRequest, FetchResponse, HelloRequest,
};
use ringmain_wire::native::transactions::{
    AbortTarget, AbortTransactionRequest, CommitInTransactionRequest, EndTransactionRequest,
    InitTransactionsRequest, ListTransactionsRequest, ListTransactionsResponse, ProduceInTransactionRequest,
    TransactionErrorCode as Code, TransactionResponse,
};

use super::calls::{Operation, Reply};
use super::readers::{OFFSETS_IN, WAIT_MS};
use super::{TOPIC, Transactions, group_name, id_name};

pub(in super::super) fn framed(api: Api, body: &impl Body) -> Bytes {
    frame::encode(api.number(), false, 0, 0, body, 0)
}

/// Returns the hello frame that starts a connection.
pub(in super::super) fn hello() -> Bytes {
    let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
    framed(Api::Hello, &HelloRequest { version_min, version_max, ..HelloRequest::default() })
}

pub(super) fn request(operation: &Operation, all: &Transactions) -> Vec<Bytes> {
    vec![match *operation {
        Operation::Encoded(ref request) => return request.clone(),
        Operation::CreateTopic(ref configs) => {
            let request = CreateTopicRequest {
                configs: configs.clone(),
                ..CreateTopicRequest::new(TOPIC, all.habits.partitions)
            };
            framed(Api::CreateTopic, &request)
        }
        Operation::Describe { id } => framed(
            Api::ListTransactions,
            &ListTransactionsRequest { id: Some(id_name(id)), only_open: false },
        ),
        Operation::Abort { id, target, .. } => {
            let (request, target) = (AbortTransactionRequest { id: id_name(id) }, target.encode());
            let head =
                frame::encode(Api::AbortTransaction.number(), false, 0, 0, &request, target.len() as u32);
            return vec![head, target.into()];
        }
        Operation::Init { id, timeout_ms, .. } => {
            framed(Api::InitTransactions, &InitTransactionsRequest { id: id_name(id), timeout_ms })
        }
        Operation::Enrol { .. } | Operation::EnrolGroup { .. } => {
            unreachable!("the broker enrols for native clients")
        }
        Operation::Produce { by, partition, ref batch, .. } => {
            let request =
                ProduceInTransactionRequest { id: id_name(by.id), partition: all.partition(partition) };
            let head =
                frame::encode(Api::ProduceInTransaction.number(), false, 0, 0, &request, batch.len() as u32);
            return vec![head, batch.clone()];
        }
        Operation::Offsets { by, transaction } => {
            let offset = |partition| GroupOffset {
                topic: TOPIC.to_owned(),
                partition: PartitionIndex(partition),
                offset: Offset(transaction.into()),
                leader_epoch: LeaderEpoch(-1),
                ..GroupOffset::default()
            };
            let from = GroupCaller { group: group_name(by.id), generation: -1, ..GroupCaller::default() };
            let commit = CommitOffsetsRequest { from, offsets: OFFSETS_IN.map(offset).into() };
            let request = CommitInTransactionRequest { id: id_name(by.id), holder: by.incarnation, commit };
            framed(Api::CommitInTransaction, &request)
        }
        Operation::End { by, commits, .. } => framed(
            Api::EndTransaction,
            &EndTransactionRequest { id: id_name(by.id), holder: by.incarnation, commits },
        ),
        Operation::Fetch { partition, offset, bytes_max } => {
            let id = all.partition(partition);
            let part = FetchPart {
                topic: id.topic,
                partition: id.index,
                offset,
                bytes_max,
                leader_epoch: LeaderEpoch(-1),
            };
            framed(
                Api::Fetch,
                &FetchRequest { wait_ms_max: WAIT_MS, bytes_min: 1, bytes_max, parts: vec![part] },
            )
        }
        Operation::Committed { id } => {
            let partition =
                |index| GroupPartition { topic: TOPIC.to_owned(), partition: PartitionIndex(index) };
            let partitions = Some(OFFSETS_IN.map(partition).into());
            framed(Api::CommittedOffsets, &CommittedOffsetsRequest { group: group_name(id), partitions })
        }
        Operation::Open => {
            framed(Api::ListTransactions, &ListTransactionsRequest { id: None, only_open: true })
        }
    }]
}

/// Takes the next complete response, skipping the response to a hello.
pub(in super::super) fn take_response(received: &mut BytesMut) -> Option<BytesMut> {
    loop {
        let (frame, length) = split(received)?;
        let is_hello = frame.header.api == Api::Hello.number();
        let response = received.split_to(length);
        if !is_hello {
            return Some(response);
        }
    }
}

pub(in super::super) fn split(bytes: &[u8]) -> Option<(Frame<'_>, usize)> {
    frame::split(bytes, u32::MAX).expect("nodes say what can be read")
}

pub(in super::super) fn body<T: Body>(frame: &Frame<'_>) -> T {
    frame::decode(frame.body).expect("nodes say what can be read")
}

pub(super) fn reply(request: &Operation, response: &[u8]) -> Reply {
    let (frame, _) = split(response).expect("it is whole");
    if frame.header.error != 0 {
        let is_passing =
            ErrorCode::from_number(frame.header.error).is_some_and(|code| code.blame() == Blame::Retry);
        return if is_passing { Reply::Again } else { Reply::Refused(body::<ErrorBody>(&frame).message) };
    }
    match request {
        Operation::CreateTopic(_)
        | Operation::Encoded(_)
        | Operation::Enrol { .. }
        | Operation::EnrolGroup { .. } => Reply::Done,
        Operation::Describe { .. } => {
            let ListTransactionsResponse { transactions, .. } = body(&frame);
            transactions.first().and_then(AbortTarget::of).map_or(Reply::Done, Reply::Ongoing)
        }
        Operation::Init { .. }
        | Operation::Abort { .. }
        | Operation::End { .. }
        | Operation::Produce { .. } => {
            let TransactionResponse { error, message, holder, base_offset } = body(&frame);
            let is_batch = matches!(request, Operation::Produce { .. });
            refusal(error, message).unwrap_or(if is_batch {
                Reply::Stored(base_offset)
            } else {
                Reply::Holder(holder)
            })
        }
        Operation::Offsets { .. } => {
            let GroupResults { error, results } = body(&frame);
            [error].into_iter().chain(results).find_map(|code| refusal(code, None)).unwrap_or(Reply::Done)
        }
        Operation::Fetch { .. } => match body::<FetchResponse>(&frame).parts[0].error {
            0 => Reply::Batches(frame.payload.to_vec(), Vec::new()),
            _ => Reply::Again,
        },
        Operation::Committed { .. } => {
            let CommittedOffsetsResponse { error, offsets } = body(&frame);
            refusal(error, None).unwrap_or(Reply::Offsets(offsets.iter().map(|found| found.offset).collect()))
        }
        Operation::Open => {
            let ListTransactionsResponse { error, transactions } = body(&frame);
            refusal(error, None).unwrap_or(if transactions.is_empty() { Reply::Done } else { Reply::Again })
        }
    }
}

fn refusal(number: u16, message: Option<String>) -> Option<Reply> {
    (number != 0).then(|| match Code::from_number(number) {
        Some(Code::Fenced) => Reply::Fenced,
        // A node that has restarted empty may not know the topic yet.
        Some(code) if code.may_pass() || code == Code::UnknownPartition => Reply::Again,
        code => Reply::Refused(format!("{number}, {code:?}, {message:?}")),
    })
}
