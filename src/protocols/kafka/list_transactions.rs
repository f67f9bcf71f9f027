//! ListTransactions: lists the transactional ids that this node coordinates. Clients query every node.

use regex_lite::{Regex, RegexBuilder};
use ringmain_coordinators::transactions::State;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::ForwardScope;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};
use ringmain_wire::native::transactions::{TransactionDescription, TransactionErrorCode as Code};
use ringmain_wire::peer::TransactionReply;

use super::respond;
use super::response_context::SavedRequest;
use super::transactions::code_of;
use super::{Closing, IncomingRequest};

/// Kafka transaction states that never occur here.
const OTHER_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// Maximum size of a compiled pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 16 * 1024;

/// The request's filters on transactional ids. An empty filter matches all.
#[derive(Debug)]
pub(super) struct Filter {
    states: SortedSet<String>,
    producers: SortedSet<i64>,
    open_for_ms: Option<u64>,
    pattern: Option<Regex>,
}

pub(super) fn kafka_list_transactions(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ListTransactionsRequest<'_> = context.decode()?;
    let whole =
        |pattern| RegexBuilder::new(&format!("^(?:{pattern})$")).size_limit(PATTERN_BYTES_MAX).build();
    let Ok(pattern) =
        request.transactional_id_pattern.filter(|pattern| !pattern.is_empty()).map(whole).transpose()
    else {
        let error_code = KafkaError::InvalidRegularExpression;
        return Ok(respond(
            &mut host.clients,
            context,
            &ListTransactionsResponse { error_code, ..Default::default() },
        ));
    };
    let filter = Filter {
        states: request.state_filters.into_iter().map(str::to_owned).collect(),
        producers: request.producer_id_filters.into_iter().collect(),
        open_for_ms: u64::try_from(request.duration_filter).ok(),
        pattern,
    };
    let requests = host.state.address_all_coordinators(ForwardScope::Node, filter.open_for_ms.is_some());
    Ok(host.send_transaction_requests(
        context.from,
        context.keep(SavedRequest::ListTransactions(Box::new(filter))),
        requests,
        None,
    ))
}

impl Filter {
    fn accepts(&self, description: &TransactionDescription) -> bool {
        (self.states.is_empty() || self.states.contains(&description.state))
            && (self.producers.is_empty() || self.producers.contains(&description.holder.producer.get()))
            && self.open_for_ms.is_none_or(|ms| description.open_ms.is_some_and(|open_ms| open_ms > ms))
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(&description.id))
    }

    pub(super) fn response(&self, responses: Vec<TransactionReply>) -> ListTransactionsResponse<'_> {
        let mut transaction_states = Vec::new();
        for response in responses {
            match response {
                TransactionReply::Described(all) => {
                    transaction_states.extend(
                        all.into_iter().filter(|description| self.accepts(description)).map(|description| {
                            TransactionState {
                                transactional_id: description.id.into(),
                                producer_id: description.holder.producer.get(),
                                transaction_state: description.state.into(),
                            }
                        }),
                    );
                }
                TransactionReply::Refused(Code::NotLeader, _) => {}
                response => {
                    return ListTransactionsResponse {
                        error_code: code_of(&response, true),
                        ..Default::default()
                    };
                }
            }
        }
        let is_known =
            |name: &str| State::ALL.map(State::name).contains(&name) || OTHER_STATES.contains(&name);
        let unknown = self.states.iter().filter(|name| !is_known(name)).map(Into::into);
        ListTransactionsResponse {
            unknown_state_filters: unknown.collect(),
            transaction_states,
            ..Default::default()
        }
    }
}
