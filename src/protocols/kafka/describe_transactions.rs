//! DescribeTransactions: describes transactional ids that this node coordinates.

use ringmain_access::permissions::Resource;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::ForwardScope;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use ringmain_wire::native::transactions::{TransactionDescription, TransactionTopic};
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::needs::is_permitted;
use super::response_context::SavedRequest;
use super::transactions::{ID_DENIED, code_of};
use super::{Closing, IncomingRequest};

pub(super) fn kafka_describe_transactions(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeTransactionsRequest<'_> = context.decode()?;
    // Deduplicate ids, because a response entry can be far larger than a request entry.
    let mut seen = SortedSet::new();
    let ids = request.transactional_ids.into_iter().filter(|id| seen.insert(*id));
    let (mut saved, mut requests) = (Vec::new(), Vec::new());
    for id in ids {
        saved.push(id.to_owned());
        requests.push(if is_permitted(host.authorizer(), context, Resource::transactional_id(id)) {
            host.address(ForwardScope::Node, id, Action::Describe)
        } else {
            Err(TransactionReply::Described(Vec::new()))
        });
    }
    Ok(host.send_transaction_requests(
        context.from,
        context.keep(SavedRequest::DescribeTransactions(saved)),
        requests,
        None,
    ))
}

/// Builds the response. An empty description means that the client is not authorized for that id.
pub(super) fn response(ids: &[String], responses: Vec<TransactionReply>) -> DescribeTransactionsResponse<'_> {
    let reported = ids.iter().zip(responses).map(|(id, response)| {
        let state = match response {
            TransactionReply::Described(mut one) => one.pop().map(described).ok_or(ID_DENIED),
            response => Err(code_of(&response, true)),
        };
        let state = state.unwrap_or_else(|error_code| TransactionState { error_code, ..Default::default() });
        TransactionState { transactional_id: id.into(), ..state }
    });
    DescribeTransactionsResponse { transaction_states: reported.collect(), ..Default::default() }
}

fn described<'a>(reported: TransactionDescription) -> TransactionState<'a> {
    let topic = |topic: TransactionTopic| TopicData {
        topic: topic.name.into(),
        partitions: topic.partitions.iter().map(|index| index.get().cast_signed()).collect(),
    };
    TransactionState {
        transaction_state: reported.state.into(),
        transaction_timeout_ms: reported.timeout_ms.cast_signed(),
        transaction_start_time_ms: reported.started.get(),
        producer_id: reported.holder.producer.get(),
        producer_epoch: reported.holder.epoch.get(),
        topics: reported.topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}
