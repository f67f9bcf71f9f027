//! Code shared by all transaction requests: authorization, routing and mapping of error codes.

use bytes::Bytes;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_node::host::ShardHost;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_node::transactions::RoutedRequest;
use ringmain_wire::ids::{ProducerEpoch, ProducerId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::add_offsets_to_txn::AddOffsetsToTxnResponse;
use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode as Code};
use ringmain_wire::peer::TransactionReply;

use super::response_context::{ResponseContext, SavedRequest};
use super::{IncomingRequest, describe_transactions, end_txn, init_producer_id, write_txn_markers};

/// The error for a client that is not authorized to use a transactional id.
pub(super) const ID_DENIED: KafkaError = KafkaError::TransactionalIdAuthorizationFailed;
/// From this version on, most of these requests have a dedicated error code for a fenced producer.
pub(super) const VERSION_OF_FENCING: i16 = 2;

/// Converts the producer id and epoch of a request.
pub(super) const fn incarnation(producer: i64, epoch: i16) -> Incarnation {
    Incarnation { producer: ProducerId(producer), epoch: ProducerEpoch(epoch) }
}

/// Returns whether a client is authorized to produce with a transactional id.
pub(super) fn is_transactional_id_authorized(
    authorizer: Authorizer<'_>,
    context: &IncomingRequest<'_>,
    id: &str,
) -> bool {
    authorizer.permits(context.from, &context.header.api, Operation::Write, Resource::transactional_id(id))
}

/// Forwards a request to the transaction coordinator. The client gets its response once the coordinator has responded.
pub(super) fn kafka_forward_to_transaction(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    saved: SavedRequest,
    routed: RoutedRequest,
) -> Flow {
    host.send_transaction_requests(context.from, context.keep(saved), vec![routed], None)
}

/// Returns the Kafka error code that makes a client react correctly to a coordinator's response.
pub(super) fn code_of(response: &TransactionReply, knows_fencing: bool) -> KafkaError {
    match response {
        TransactionReply::Refused(Code::Fenced, _) if !knows_fencing => KafkaError::InvalidProducerEpoch,
        TransactionReply::Refused(code, _) => KafkaError::from_number(code.number().cast_signed()),
        _ => KafkaError::None,
    }
}

impl ResponseContext {
    /// Encodes the response from the results of coordinators or partition leaders.
    pub(crate) fn transactions(self, responses: Vec<TransactionReply>) -> Bytes {
        let version = self.version;
        let code = || code_of(&responses[0], version >= VERSION_OF_FENCING);
        match &self.saved {
            SavedRequest::ProducerId => {
                self.encode(&init_producer_id::of_coordinator(version, &responses[0]))
            }
            SavedRequest::AddPartitions(topics) => self.encode(&topics.added(code())),
            SavedRequest::AddOffsets => {
                self.encode(&AddOffsetsToTxnResponse { error_code: code(), ..Default::default() })
            }
            SavedRequest::EndTxn => self.encode(&end_txn::response(version, &responses[0])),
            SavedRequest::TxnOffsetCommit(named) => {
                self.encode(&named.encode_txn_rejected(version, &responses[0]))
            }
            SavedRequest::Markers(markers) => self.encode(&write_txn_markers::response(markers, &responses)),
            SavedRequest::DescribeTransactions(ids) => {
                self.encode(&describe_transactions::response(ids, responses))
            }
            SavedRequest::ListTransactions(filter) => self.encode(&filter.response(responses)),
            saved => unreachable!("nothing about transactions is asked by {saved:?}"),
        }
    }
}

#[cfg(test)]
mod tests;
