//! EndTxn: commits or aborts a transaction. The response is sent once the outcome is logged; the markers are written afterwards.

use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::ForwardScope;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::end_txn::{EndTxnRequest, EndTxnResponse};
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::respond;
use super::response_context::SavedRequest;
use super::transactions::is_transactional_id_authorized;
use super::transactions::kafka_forward_to_transaction;
use super::transactions::{ID_DENIED, VERSION_OF_FENCING, code_of, incarnation};
use super::{Closing, IncomingRequest};

/// From this version on, each transaction has its own producer epoch (KIP-890).
const VERSION_OF_EPOCHS: i16 = 5;

pub(super) fn kafka_end_txn(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let EndTxnRequest { transactional_id: id, producer_id, producer_epoch, committed } = context.decode()?;
    if !is_transactional_id_authorized(host.authorizer(), context, id) {
        return Ok(respond(
            &mut host.clients,
            context,
            &EndTxnResponse { error_code: ID_DENIED, ..Default::default() },
        ));
    }
    let (holder, raises_epoch) =
        (incarnation(producer_id, producer_epoch), context.header.version >= VERSION_OF_EPOCHS);
    let routed =
        host.address(ForwardScope::Node, id, Action::End { holder, commits: committed, raises_epoch });
    Ok(kafka_forward_to_transaction(host, context, SavedRequest::EndTxn, routed))
}

pub(super) fn response(version: i16, response: &TransactionReply) -> EndTxnResponse {
    match response {
        TransactionReply::Holder(holder) if version >= VERSION_OF_EPOCHS => EndTxnResponse {
            producer_id: holder.producer.get(),
            producer_epoch: holder.epoch.get(),
            ..Default::default()
        },
        response => EndTxnResponse {
            error_code: code_of(response, version >= VERSION_OF_FENCING),
            ..Default::default()
        },
    }
}
