//! AddOffsetsToTxn: in the older transaction protocol, adds a group to a transaction before it commits offsets for that group.

use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::ForwardScope;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::groups::refuse_group;
use super::respond;
use super::response_context::SavedRequest;
use super::transactions::is_transactional_id_authorized;
use super::transactions::kafka_forward_to_transaction;
use super::transactions::{ID_DENIED, incarnation};
use super::{Closing, IncomingRequest};

pub(super) fn kafka_add_offsets_to_txn(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let AddOffsetsToTxnRequest { transactional_id: id, producer_id, producer_epoch, group_id } =
        incoming.decode()?;
    let denied = if is_transactional_id_authorized(host.authorizer(), incoming, id) {
        refuse_group(host.authorizer(), incoming, group_id).map(|_| KafkaError::GroupAuthorizationFailed)
    } else {
        Some(ID_DENIED)
    };
    if let Some(error_code) = denied {
        return Ok(respond(
            &mut host.clients,
            incoming,
            &AddOffsetsToTxnResponse { error_code, ..Default::default() },
        ));
    }
    let request = host.address_add_group(
        ForwardScope::Node,
        (id, incarnation(producer_id, producer_epoch)),
        group_id,
        false,
    );
    Ok(kafka_forward_to_transaction(host, incoming, SavedRequest::AddOffsets, request))
}
