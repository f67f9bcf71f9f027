//! The native transaction APIs: converts request bodies to requests for coordinators and leaders on any node, and their responses to
//! bodies.

use bytes::Bytes;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_coordinators::groups::{Request, native};
use ringmain_metadata::controller::Refusal;
use ringmain_node::data::permissions::refuse_records;
use ringmain_node::host::ShardHost;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::hot::push_back;
use ringmain_node::transactions::{ForwardScope, LeaderRequest, OffsetsToCommit};
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, BODY_BYTES_MAX, Frame};
use ringmain_wire::native::groups::GroupResults;
use ringmain_wire::native::transactions::{
    AbortTarget, AbortTransactionRequest, CommitInTransactionRequest, EndTransactionRequest,
    InitTransactionsRequest, ListTransactionsRequest, ListTransactionsResponse, ProduceInTransactionRequest,
    TransactionDescription, TransactionErrorCode as Code, TransactionResponse,
};
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::NativeHeader;
use super::decode;
use super::permissions::authorize_group_request;
use super::permissions::may;
use super::permissions::refuse_unauthorized;
use super::refuse;
use super::registry::apis;
use super::response::response_context;

apis! {
    InitTransactions => Named, Audited, |host, call| native_init_transactions(host, call.from, call.frame);
    ProduceInTransaction => Named, Traffic, |host, call| native_produce_in_transaction(host, call.now.mono, call.from, call.frame);
    CommitInTransaction => Named, Audited, |host, call| native_commit_in_transaction(host, call.from, call.frame);
    EndTransaction => Named, Traffic, |host, call| native_end_transaction(host, call.from, call.frame);
    AbortTransaction => Named, Audited, |host, call| native_abort_transaction(host, call.from, call.frame);
    ListTransactions => Named, ReadOnly, |host, call| native_list_transactions(host, call.from, call.frame);
}

fn native_init_transactions(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(InitTransactionsRequest { id, timeout_ms }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    native_transaction_action(host, from, frame, &id, Action::Init { timeout_ms, held: None })
}

fn native_end_transaction(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(EndTransactionRequest { id, holder, commits }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    native_transaction_action(host, from, frame, &id, Action::End { holder, commits, raises_epoch: true })
}

fn native_abort_transaction(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(AbortTransactionRequest { id }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let action = match AbortTarget::decode(frame.payload) {
        Some(target) => Action::AbortOnly(target),
        None if frame.payload.is_empty() => Action::Abort,
        None => {
            let problem = "the payload of an abort is a producer id, an epoch and a start time";
            refuse(
                &mut host.clients,
                from,
                frame.header.api,
                frame.header.correlation,
                ErrorCode::MalformedRequest,
                problem,
            );
            return Flow::Next;
        }
    };
    native_transaction_action(host, from, frame, &id, action)
}

fn native_list_transactions(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(ListTransactionsRequest { id, only_open }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    match id {
        Some(id) => native_transaction_action(host, from, frame, &id, Action::Describe),
        None => host.send_transaction_requests(
            from,
            response_context(NativeHeader::of(frame)),
            host.state.address_all_coordinators(ForwardScope::Cluster, only_open),
            None,
        ),
    }
}

fn native_transaction_action(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    id: &str,
    action: Action,
) -> Flow {
    let operation = if action == Action::Describe { Operation::Describe } else { Operation::Write };
    if !may(&mut host.context(), from, frame, operation, Resource::transactional_id(id)) {
        return Flow::Next;
    }
    let request = host.address(ForwardScope::Cluster, id, action);
    host.send_transaction_requests(from, response_context(NativeHeader::of(frame)), vec![request], None)
}

fn native_produce_in_transaction(
    host: &mut ShardHost,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
) -> Flow {
    let Some(ProduceInTransactionRequest { id, partition }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if !may(&mut host.context(), from, frame, Operation::Write, Resource::transactional_id(&id)) {
        return Flow::Next;
    }
    let request = match refuse_records(
        host.authorizer(),
        from,
        &Api::ProduceInTransaction,
        Operation::Write,
        partition,
    ) {
        None => LeaderRequest::append(partition, id, frame.payload),
        Some(error) if error.reason == Reason::NotPermitted => {
            refuse_unauthorized(&mut host.clients, from, frame, &error.message.unwrap_or_default());
            return Flow::Next;
        }
        Some(error) => {
            Err(if error.reason.may_pass() { Code::NotLeader } else { Code::UnknownPartition }.into())
        }
    };
    if request.is_ok() {
        push_back(host, now, from.connection, partition, frame.payload.len());
    }
    host.charge_produced(now, from.connection, frame.body.len() + frame.payload.len());
    host.send_transaction_requests(from, response_context(NativeHeader::of(frame)), vec![request], None)
}

fn native_commit_in_transaction(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(CommitInTransactionRequest { id, holder, commit }) = decode(&mut host.clients, from, frame)
    else {
        return Flow::Next;
    };
    let original = host.state.cluster.is_some().then(|| commit.clone());
    let commit = native::commit(commit);
    if !may(&mut host.context(), from, frame, Operation::Write, Resource::transactional_id(&id))
        || !authorize_group_request(&mut host.context(), from, frame, &Request::Commit(commit.clone()))
    {
        return Flow::Next;
    }
    let request = host.address_add_group(ForwardScope::Cluster, (&id, holder), &commit.from.group, false);
    host.send_transaction_requests(
        from,
        response_context(NativeHeader::of(frame)),
        vec![request],
        Some(OffsetsToCommit { holder, commit, original }),
    )
}

/// Encodes the responses of coordinators or of a leader.
pub(super) fn encode_response(header: NativeHeader, mut responses: Vec<TransactionReply>) -> Bytes {
    if header.api == Api::ListTransactions.number() {
        return listed_transactions(header, responses);
    }
    let nothing = TransactionResponse::default();
    let response = match responses.pop() {
        Some(TransactionReply::Holder(holder)) => TransactionResponse { holder, ..nothing },
        Some(TransactionReply::Appended(base_offset)) => TransactionResponse { base_offset, ..nothing },
        Some(TransactionReply::Refused(code, message)) => {
            TransactionResponse { error: code.number(), message, ..nothing }
        }
        // A response from another node that does not match the request.
        _ => TransactionResponse { error: Code::Unavailable.number(), ..nothing },
    };
    if header.api == Api::CommitInTransaction.number() {
        return header.encode(&GroupResults { error: response.error, results: Vec::new() });
    }
    header.encode(&response)
}

fn listed_transactions(header: NativeHeader, responses: Vec<TransactionReply>) -> Bytes {
    let mut transactions = Vec::new();
    for result in responses {
        let code = match result {
            TransactionReply::Described(some) => {
                transactions.extend(some);
                continue;
            }
            TransactionReply::Refused(code, _) => code,
            _ => Code::Unavailable,
        };
        return header.encode(&ListTransactionsResponse { error: code.number(), transactions: Vec::new() });
    }
    if transactions.iter().map(bytes_max).sum::<usize>() > BODY_BYTES_MAX as usize {
        let message = format!(
            "{} transactional ids are too many for one list; list those that are open",
            transactions.len()
        );
        return super::encode_refusal(header, &Refusal { reason: Reason::MessageTooLarge, message });
    }
    transactions.sort_unstable_by(|one, other| one.id.cmp(&other.id));
    header.encode(&ListTransactionsResponse { error: 0, transactions })
}

/// Returns an upper bound on the encoded size of a description, in bytes.
fn bytes_max(description: &TransactionDescription) -> usize {
    let topics = description.topics.iter().map(|topic| 48 + topic.name.len() + 4 * topic.partitions.len());
    112 + description.id.len() + topics.sum::<usize>()
}
