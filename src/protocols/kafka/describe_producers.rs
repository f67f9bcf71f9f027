//! DescribeProducers: reports the idempotent producers that partitions keep state for.

use ringmain_node::data::partition_tasks::{ActiveProducerState, PartitionTask, TaskDone, TaskResult};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::Offset;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};

use super::brokers::refuse_led_elsewhere_unless;
use super::errors::code_of;
use super::respond;
use super::response_context::SavedRequest;
use super::topics::requested_topic;
use super::topics::{PartitionRejection, Topic, Topics};
use super::{Closing, IncomingRequest};

pub(super) fn kafka_describe_producers(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeProducersRequest<'_> = context.decode()?;
    // Deduplicate partitions, because a response entry is far larger than a request entry.
    let mut seen = SortedSet::new();
    let mut topics = Topics::new(request.topics.iter().map(|topic| {
        let indexes = topic.partition_indexes.iter().copied();
        let indexes = indexes.filter(|&index| seen.insert((topic.name, index)));
        requested_topic(host.authorizer(), context, topic.name, indexes.collect())
    }));
    // `kafka-transactions find-hanging --broker-id` queries all replicas on a node, including followers.
    refuse_led_elsewhere_unless(&host.state, &host.kafka, context.from, &mut topics, |id| {
        host.state.catalog.has_replica(host.state.identity.node, id)
    });
    let partitions =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(|&index| topic.partition(index)));
    let tasks = topics.accepted(partitions.map(|id| (id, PartitionTask::ListActiveProducers)));
    if tasks.is_empty() {
        return Ok(respond(&mut host.clients, context, &topics.producers(Vec::new())));
    }
    let response_context = context.keep(SavedRequest::DescribeProducers(topics));
    Ok(host.run_partition_tasks(context.from, response_context, tasks, effects))
}

impl Topics {
    pub(super) fn producers(&self, results: Vec<TaskResult>) -> DescribeProducersResponse<'_> {
        let partition = |_: &Topic, partition_index, result: Result<TaskResult, PartitionRejection>| {
            let (active_producers, error_code) = match result {
                Ok(Ok(TaskDone::Producers(producers))) => (producers, KafkaError::None),
                Ok(Ok(other)) => unreachable!("producers were to be told: {other:?}"),
                Ok(Err(reason)) => (Vec::new(), code_of(reason)),
                Err(refused) => (Vec::new(), refused.code),
            };
            let state = |producer_info: ActiveProducerState| ProducerState {
                producer_id: producer_info.producer.get(),
                producer_epoch: producer_info.epoch.get().into(),
                last_sequence: producer_info.sequence.get(),
                coordinator_epoch: producer_info.coordinator_epoch.get(),
                current_txn_start_offset: producer_info.open_since.map_or(-1, Offset::get),
                ..Default::default()
            };
            PartitionResponse {
                partition_index,
                error_code,
                error_message: None,
                active_producers: active_producers.into_iter().map(state).collect(),
            }
        };
        let topic =
            |topic: &'_ Topic, partitions| TopicResponse { name: topic.name.clone().into(), partitions };
        DescribeProducersResponse { topics: self.responses(results, partition, topic), ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::stamp_producer;
    use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence};
    use ringmain_wire::kafka::describe_producers::TopicRequest;

    use super::*;
    use crate::kafka::testing::{Client, batch};

    #[test]
    fn a_producer_is_reported_with_its_last_sequence() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        let mut sent = batch(5, &["a", "b"]);
        stamp_producer(&mut sent, ProducerId(9), ProducerEpoch(1), ProducerSequence(0));
        client.produce("orders", 1, &sent);
        client.produce("orders", 1, &batch(5, &["of nobody"]));
        let topics = vec![TopicRequest { name: "orders", partition_indexes: vec![0, 1, 2, 1] }];
        let reply = client.send_request(&DescribeProducersRequest { topics });
        let response: DescribeProducersResponse<'_> = reply.read();
        let producer_info = response.topics[0].partitions.iter().map(|part| {
            let producers = part.active_producers.iter();
            let producers =
                producers.map(|state| (state.producer_id, state.producer_epoch, state.last_sequence));
            (part.error_code, producers.collect::<Vec<_>>())
        });
        let expected = [
            (KafkaError::None, vec![]),
            (KafkaError::None, vec![(9, 1, 1)]),
            (KafkaError::UnknownTopicOrPartition, vec![]),
        ];
        assert_eq!(producer_info.collect::<Vec<_>>(), expected);
    }
}
