//! DeleteRecords: deletes the oldest records of partitions immediately, regardless of their age.

use ringmain_metadata::config::Cleanup;
use ringmain_node::data::partition_tasks::{PartitionTask, TaskDone, TaskResult};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::Offset;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
    DeleteRecordsTopicResult,
};

use super::brokers::refuse_led_elsewhere;
use super::errors::code_of;
use super::respond;
use super::response_context::SavedRequest;
use super::topics::requested_topic;
use super::topics::{PartitionRejection, Topic, Topics};
use super::{Closing, IncomingRequest};

/// The offset that means the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(super) fn kafka_delete_records(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DeleteRecordsRequest<'_> = incoming.decode()?;
    let of = |topic: &DeleteRecordsTopic<'_>| {
        requested_topic(
            host.authorizer(),
            incoming,
            topic.name,
            topic.partitions.iter().map(|part| part.partition_index).collect(),
        )
    };
    let mut topics = Topics::new(request.topics.iter().map(of));
    refuse_led_elsewhere(&host.state, &host.kafka, incoming.from, &mut topics);
    let wanted = request.topics.iter().flat_map(|wanted| {
        let topic = host.state.catalog.by_name(wanted.name);
        wanted.partitions.iter().map(move |part| (topic, part))
    });
    for (position, (topic, part)) in wanted.enumerate() {
        let is_compact_only = topic.is_some_and(|topic| {
            let is_there = (0..topic.partitions).contains(&part.partition_index.cast_unsigned());
            is_there && topic.settings_in_force().cleanup == Cleanup::Compact
        });
        // The mirror would not copy the records again, and a reversal would delete them at the source.
        let is_mirrored =
            topic.is_some_and(|topic| host.state.catalog.mirrors().unpromoted(topic.id).is_some());
        if topic.is_some_and(|topic| topic.is_internal()) {
            topics.refuse(position, KafkaError::InvalidTopic);
        } else if is_compact_only || is_mirrored {
            topics.refuse(position, KafkaError::PolicyViolation);
        } else if part.offset < HIGH_WATERMARK {
            topics.refuse(position, KafkaError::OffsetOutOfRange);
        }
    }
    let tasks = topics.iter().zip(&request.topics).flat_map(|(topic, wanted)| {
        wanted.partitions.iter().map(|part| {
            let before = (part.offset != HIGH_WATERMARK).then_some(Offset(part.offset));
            (topic.partition(part.partition_index), PartitionTask::DeleteBefore(before))
        })
    });
    let tasks = topics.accepted(tasks);
    if tasks.is_empty() {
        return Ok(respond(&mut host.clients, incoming, &topics.deleted(Vec::new())));
    }
    let context = incoming.keep(SavedRequest::DeleteRecords(topics));
    Ok(host.run_partition_tasks(incoming.from, context, tasks, effects))
}

impl Topics {
    pub(super) fn deleted(&self, results: Vec<TaskResult>) -> DeleteRecordsResponse<'_> {
        let partition = |_: &Topic, partition_index, result: Result<TaskResult, PartitionRejection>| {
            let (low_watermark, error_code) = match result {
                Ok(Ok(TaskDone::LogStart(offset))) => (offset.get(), KafkaError::None),
                Ok(Ok(other)) => unreachable!("records were to be deleted: {other:?}"),
                Ok(Err(reason)) => (-1, code_of(reason)),
                Err(refused) => (-1, refused.code),
            };
            DeleteRecordsPartitionResult { partition_index, low_watermark, error_code }
        };
        let topic = |topic: &'_ Topic, partitions| DeleteRecordsTopicResult {
            name: topic.name.clone().into(),
            partitions,
        };
        DeleteRecordsResponse { topics: self.responses(results, partition, topic), ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::create_topics::{
        CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
    };
    use ringmain_wire::kafka::delete_records::DeleteRecordsPartition;

    use super::*;
    use crate::kafka::testing::{Client, batch};

    fn delete(client: &mut Client, name: &str, partition_index: i32, offset: i64) -> (KafkaError, i64) {
        let partitions = vec![DeleteRecordsPartition { partition_index, offset }];
        let topics = vec![DeleteRecordsTopic { name, partitions }];
        let reply = client.send_request(&DeleteRecordsRequest { topics, ..Default::default() });
        let response: DeleteRecordsResponse<'_> = reply.read();
        let part = &response.topics[0].partitions[0];
        (part.error_code, part.low_watermark)
    }

    #[test]
    fn records_go_up_to_the_high_watermark_and_no_further() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        client.produce("orders", 1, &batch(1, &["a", "b", "c"]));
        let mut delete = |index, offset| delete(&mut client, "orders", index, offset);
        assert_eq!(delete(1, 2), (KafkaError::None, 2));
        assert_eq!(delete(1, 1), (KafkaError::None, 2), "what is gone does not come back");
        assert_eq!(delete(1, 4), (KafkaError::OffsetOutOfRange, -1));
        assert_eq!(delete(1, -2), (KafkaError::OffsetOutOfRange, -1));
        assert_eq!(delete(1, -1), (KafkaError::None, 3));
        assert_eq!(delete(0, -1), (KafkaError::None, 0));
        assert_eq!(delete(2, 0), (KafkaError::UnknownTopicOrPartition, -1));
    }

    #[test]
    fn a_topic_that_is_only_compacted_keeps_its_records() {
        let mut client = Client::new(2);
        let topic = |name, policy| CreatableTopic {
            name,
            num_partitions: 1,
            replication_factor: 1,
            configs: vec![CreatableTopicConfig { name: "cleanup.policy", value: Some(policy) }],
            ..Default::default()
        };
        let topics = vec![topic("table", "compact"), topic("both", "compact,delete")];
        let response = client.send_request(&CreateTopicsRequest { topics, ..Default::default() });
        let created: CreateTopicsResponse<'_> = response.read();
        assert!(created.topics.iter().all(|topic| topic.error_code == KafkaError::None), "{created:?}");
        assert_eq!(delete(&mut client, "table", 0, HIGH_WATERMARK), (KafkaError::PolicyViolation, -1));
        assert_eq!(
            delete(&mut client, "table", 1, HIGH_WATERMARK),
            (KafkaError::UnknownTopicOrPartition, -1)
        );
        assert_eq!(delete(&mut client, "both", 0, HIGH_WATERMARK), (KafkaError::None, 0));
    }
}
