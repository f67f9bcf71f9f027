//! DescribeTopicPartitions: describes topics in name order, paginated by the client's partition limit.

use std::borrow::Cow;

use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::walk::TopicCursor;
use ringmain_node::cluster::metadata_freshness::MetadataFreshness;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::kafka::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic, NextCursor,
};
use ringmain_wire::kafka::{Elements, ErrorCode as KafkaError, Written};

use super::brokers::Brokers;
use super::brokers::brokers;
use super::brokers::placement_of;
use super::client_authorizer::client_authorizer;
use super::long_lists::respond_with_list;
use super::long_lists::{LongList, PARTITIONS_PER_STEP};
use super::metadata::missing_topic;
use super::needs::is_topic_permitted;
use super::topics::{DENIED, NO_TOPIC};
use super::{Closing, IncomingRequest};

/// Maximum number of partitions in one response (`max.request.partition.size.limit`).
const PARTITIONS_MAX: u32 = 2_000;

pub(super) fn kafka_describe_topic_partitions(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeTopicPartitionsRequest<'_> = context.decode()?;
    let is_for_all = request.topics.is_empty();
    if is_for_all && host.state.must_wait_for_topics(context.now.mono, context.from.connection) {
        return Ok(Flow::Wait);
    }
    let (first_name, first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name, u32::try_from(cursor.partition_index).unwrap_or(0)),
        None => ("", 0),
    };
    let names = request.topics.iter().map(|topic| topic.name).filter(|&name| name >= first_name);
    let names: Option<SortedSet<String>> = (!is_for_all).then(|| names.map(str::to_owned).collect());
    let denied = names
        .iter()
        .flatten()
        .filter(|name| !is_topic_permitted(host.authorizer(), context, name))
        .cloned()
        .collect();
    let partitions_left = u32::try_from(request.response_partition_limit).unwrap_or(0);
    let reported = ResponseBuilder {
        from: context.from.clone(),
        names,
        denied,
        first: (first_name.to_owned(), first_partition),
        walk: TopicCursor::from(first_name.to_owned()),
        partitions_left: partitions_left.clamp(1, PARTITIONS_MAX),
        next: None,
        brokers: brokers(&host.state, &host.kafka, context.from),
    };
    Ok(respond_with_list(host, context, reported))
}

fn described_partition(
    state: &ShardState,
    topic: &Topic,
    id: PartitionId,
    brokers: &Brokers,
) -> DescribeTopicPartitionsResponsePartition {
    let placement = placement_of(state, topic, id, brokers);
    DescribeTopicPartitionsResponsePartition {
        error_code: placement.error(),
        partition_index: id.index.get().cast_signed(),
        leader_id: placement.leader_id,
        leader_epoch: placement.leader_epoch,
        replica_nodes: placement.replicas,
        isr_nodes: placement.in_sync,
        offline_replicas: placement.offline,
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
    }
}

/// The state of a response that is built incrementally.
#[derive(Debug)]
struct ResponseBuilder {
    from: Requester,
    /// `None`: all topics.
    names: Option<SortedSet<String>>,
    /// Requested topics that the client is not authorized to describe.
    denied: SortedSet<String>,
    /// The topic and partition at which this page begins.
    first: (String, u32),
    /// Iterates over all topics if the request names none.
    walk: TopicCursor,
    partitions_left: u32,
    /// Where the next page begins.
    next: Option<(String, u32)>,
    brokers: Brokers,
}

impl LongList for ResponseBuilder {
    type Response<'a> = DescribeTopicPartitionsResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, reported: &mut Written, left: &mut Allowance) -> bool {
        let name = match &mut self.names {
            _ if self.next.is_some() => None,
            Some(names) => names.pop_first(),
            None => self.walk.next(&host.state.catalog).map(|topic| topic.name.clone()),
        };
        let Some(name) = name else { return false };
        left.spend(1);
        let authorizer = client_authorizer(host.authorizer(), &self.from);
        if self.names.is_none() && !authorizer.is_topic_visible(&name) {
            return true;
        }
        if self.denied.contains(&name) {
            let name = Some(Cow::Owned(name));
            reported.push(&DescribeTopicPartitionsResponseTopic {
                error_code: DENIED,
                name,
                ..Default::default()
            });
            return true;
        }
        let topic_authorized_operations = authorizer.operations(Resource::topic(&name));
        let Some(topic) = host.state.topic_named(&name) else {
            reported.push(&DescribeTopicPartitionsResponseTopic {
                error_code: missing_topic(host, &name, None),
                name: Some(Cow::Owned(name)),
                topic_authorized_operations,
                ..Default::default()
            });
            return true;
        };
        let first = if name == self.first.0 { self.first.1.min(topic.partitions) } else { 0 };
        let count = (topic.partitions - first).min(self.partitions_left);
        if count > 0 || first == 0 && self.partitions_left > 0 {
            left.spend(count as usize / PARTITIONS_PER_STEP);
            let described = topic.partition_ids().skip(first as usize).take(count as usize);
            let is_recent = host.state.knowledge() == MetadataFreshness::Recent;
            reported.push(&DescribeTopicPartitionsResponseTopic {
                error_code: KafkaError::None,
                name: Some(Cow::Borrowed(&topic.name)),
                topic_id: if is_recent { topic.id } else { NO_TOPIC },
                is_internal: topic.is_listed_as_internal(),
                partitions: described
                    .map(|id| described_partition(&host.state, topic, id, &self.brokers))
                    .collect(),
                topic_authorized_operations,
            });
        }
        self.partitions_left -= count;
        if first + count < topic.partitions {
            self.next = Some((name, first + count));
        }
        true
    }

    fn response<'a>(&self, _host: &'a ShardHost, reported: Written) -> DescribeTopicPartitionsResponse<'a> {
        let cursor = |(name, index): (String, u32)| NextCursor {
            topic_name: Cow::Owned(name),
            partition_index: index.cast_signed(),
        };
        let next_cursor = self.next.clone().map(cursor);
        DescribeTopicPartitionsResponse {
            topics: Elements::Written(reported),
            next_cursor,
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::describe_topic_partitions::{Cursor, TopicRequest};

    use super::*;
    use crate::kafka::testing::Client;

    #[test]
    fn topics_come_in_pages_of_so_many_partitions() {
        let mut client = Client::new(2);
        for (name, partitions) in [("a", 3), ("b", 2), ("c", 4)] {
            client.create(name, partitions);
        }
        let (mut cursor, mut pages) = (None::<(String, i32)>, Vec::new());
        loop {
            let from =
                cursor.as_ref().map(|(name, index)| Cursor { topic_name: name, partition_index: *index });
            let request = DescribeTopicPartitionsRequest {
                topics: Vec::new(),
                response_partition_limit: 4,
                cursor: from,
            };
            let reply = client.send_request(&request);
            let response: DescribeTopicPartitionsResponse<'_> = reply.read();
            let page = response.topics.iter().map(|topic| {
                let indexes = topic.partitions.iter().map(|partition| partition.partition_index.to_string());
                format!("{}{}", topic.name.as_deref().unwrap(), indexes.collect::<String>())
            });
            pages.push(page.collect::<Vec<_>>());
            match response.next_cursor {
                Some(next) => cursor = Some((next.topic_name.into_owned(), next.partition_index)),
                None => break,
            }
        }
        assert_eq!(pages, [vec!["a012", "b0"], vec!["b1", "c012"], vec!["c3"]]);
        let wanted =
            DescribeTopicPartitionsRequest { topics: vec![TopicRequest { name: "x" }], ..Default::default() };
        let reply = client.send_request(&wanted);
        let response: DescribeTopicPartitionsResponse<'_> = reply.read();
        assert_eq!(response.topics[0].error_code, KafkaError::UnknownTopicOrPartition);
    }
}
