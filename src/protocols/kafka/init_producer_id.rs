//! InitProducerId: allocates ids for idempotent producers and lets a producer take over a transactional id.

use ringmain_metadata::controller::Refusal;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::ForwardScope;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::ProducerId;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::errors::code_of;
use super::respond;
use super::response_context::SavedRequest;
use super::transactions::is_transactional_id_authorized;
use super::transactions::kafka_forward_to_transaction;
use super::transactions::{self, ID_DENIED, incarnation};
use super::{Closing, IncomingRequest};

/// From this version on, a fenced producer gets a dedicated error code.
const VERSION_OF_FENCING: i16 = 4;
/// The newest version that kafkajs uses. Unlike other clients, it does not retry AddOffsetsToTxn while the offsets topic is being created.
const VERSION_OF_KAFKAJS: i16 = 1;

pub(super) fn kafka_init_producer_id(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: InitProducerIdRequest<'_> = context.decode()?;
    if let Some(id) = request.transactional_id {
        if !is_transactional_id_authorized(host.authorizer(), context, id) {
            return Ok(respond(
                &mut host.clients,
                context,
                &InitProducerIdResponse { error_code: ID_DENIED, ..Default::default() },
            ));
        }
        if context.header.version <= VERSION_OF_KAFKAJS {
            host.groups.request_topic();
        }
        let held =
            (request.producer_id >= 0).then(|| incarnation(request.producer_id, request.producer_epoch));
        let timeout_ms = u32::try_from(request.transaction_timeout_ms).unwrap_or(0);
        let routed = host.address(ForwardScope::Node, id, Action::Init { timeout_ms, held });
        return Ok(kafka_forward_to_transaction(host, context, SavedRequest::ProducerId, routed));
    }
    if !host.authorizer().permits_producer(context.from, &context.header.api) {
        let error_code = KafkaError::ClusterAuthorizationFailed;
        return Ok(respond(
            &mut host.clients,
            context,
            &InitProducerIdResponse { error_code, ..Default::default() },
        ));
    }
    // As in Kafka, a producer that requests a newer epoch for its existing id gets a new id instead.
    Ok(host.init_producer(context.from, context.keep(SavedRequest::ProducerId), effects))
}

pub(super) fn response(producer: Result<ProducerId, &Refusal>) -> InitProducerIdResponse {
    match producer {
        Ok(producer) => InitProducerIdResponse { producer_id: producer.get(), ..Default::default() },
        Err(refusal) => InitProducerIdResponse {
            error_code: match refusal.reason {
                // All producers retry after this code. After other codes some fail permanently.
                Reason::NotLeader
                | Reason::ShuttingDown
                | Reason::TimedOut
                | Reason::OverBudget
                | Reason::DiskFull => KafkaError::CoordinatorLoadInProgress,
                code => code_of(code),
            },
            producer_epoch: -1,
            ..Default::default()
        },
    }
}

/// Builds the response from the transaction coordinator's result.
pub(super) fn of_coordinator(version: i16, response: &TransactionReply) -> InitProducerIdResponse {
    let holder = if let TransactionReply::Holder(holder) = response { *holder } else { incarnation(-1, -1) };
    InitProducerIdResponse {
        error_code: transactions::code_of(response, version >= VERSION_OF_FENCING),
        producer_id: holder.producer.get(),
        producer_epoch: holder.epoch.get(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_asks_again_while_there_is_no_controller_or_no_room_on_its_disk() {
        let refused = |reason| response(Err(&Refusal { reason, message: String::new() })).error_code;
        assert_eq!(refused(Reason::NotLeader), KafkaError::CoordinatorLoadInProgress);
        assert_eq!(refused(Reason::DiskFull), KafkaError::CoordinatorLoadInProgress);
        assert_eq!(refused(Reason::StorageFailed), KafkaError::KafkaStorageError);
    }
}
