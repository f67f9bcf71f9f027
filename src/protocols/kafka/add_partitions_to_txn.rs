//! AddPartitionsToTxn: in the older transaction protocol, adds partitions to a transaction before it writes to them.

use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::ForwardScope;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopicResult,
};
use ringmain_wire::native::transactions::TransactionTopic;
use ringmain_wire::peer::TransactionalIdAction as Action;

use super::respond;
use super::response_context::SavedRequest;
use super::topics::requested_topic;
use super::topics::{PartitionRejection, Topic, Topics};
use super::transactions::is_transactional_id_authorized;
use super::transactions::kafka_forward_to_transaction;
use super::transactions::{ID_DENIED, incarnation};
use super::{Closing, IncomingRequest};

pub(super) fn kafka_add_partitions_to_txn(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: AddPartitionsToTxnRequest<'_> = incoming.decode()?;
    let (id, named) = (request.v3_and_below_transactional_id, request.v3_and_below_topics.into_iter());
    if !is_transactional_id_authorized(host.authorizer(), incoming, id) {
        let topics = Topics::new(named.map(|topic| Topic::unknown(topic.name, topic.partitions)));
        return Ok(respond(&mut host.clients, incoming, &topics.added(ID_DENIED)));
    }
    let mut topics = Topics::new(
        named.map(|topic| requested_topic(host.authorizer(), incoming, topic.name, topic.partitions.into())),
    );
    let all: Vec<_> = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|&index| topic.partition(index)))
        .collect();
    for (position, &partition) in all.iter().enumerate() {
        match host.state.catalog.visible_topic_of(partition) {
            Some(topic) if topic.is_internal() => topics.refuse(position, KafkaError::InvalidTopic),
            Some(_) => {}
            None => topics.refuse(position, KafkaError::UnknownTopicOrPartition),
        }
    }
    if all.is_empty() || (0..all.len()).any(|position| topics.is_refused(position)) {
        return Ok(respond(&mut host.clients, incoming, &topics.added(KafkaError::OperationNotAttempted)));
    }
    let enrolled = |topic: &Topic| TransactionTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.iter().map(|&index| topic.partition(index).index).collect(),
    };
    // A read-only topic rejects the batch. It is left out, because the marker of each retry would move its end. The transaction still
    // begins, so that the producer can abort it.
    let is_writable = |topic: &&Topic| {
        let found = topic
            .partitions
            .first()
            .and_then(|&index| host.state.catalog.visible_topic_of(topic.partition(index)));
        found.is_some_and(|found| !found.settings_in_force().is_read_only)
    };
    let action = Action::Enrol {
        holder: incarnation(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch),
        topics: topics.iter().filter(is_writable).map(enrolled).collect(),
        only_checks: false,
    };
    let operation = host.address(ForwardScope::Node, id, action);
    Ok(kafka_forward_to_transaction(host, incoming, SavedRequest::AddPartitions(topics), operation))
}

impl Topics {
    /// Builds the response, with `code` for every partition that was not rejected.
    pub(super) fn added(&self, code: KafkaError) -> AddPartitionsToTxnResponse<'_> {
        let partition = |_: &Topic, partition_index, result: Result<KafkaError, PartitionRejection>| {
            AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: result.unwrap_or_else(|refused| refused.code),
            }
        };
        let topic = |topic: &'_ Topic, results_by_partition| AddPartitionsToTxnTopicResult {
            name: topic.name.clone().into(),
            results_by_partition,
        };
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: self.responses(core::iter::repeat(code), partition, topic),
            ..Default::default()
        }
    }
}
