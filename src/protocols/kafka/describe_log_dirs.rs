//! DescribeLogDirs: reports the size of each partition in this broker's single data directory.

use std::borrow::Cow;

use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::walk::TopicCursor;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::ResponseKey;
use ringmain_node::host::mail::{Mail, ShardQuery};
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::kafka::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ringmain_wire::kafka::{Elements, Written};

use super::long_lists::complete_with_list;
use super::long_lists::{LongList, PARTITIONS_PER_STEP};
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

/// The requested partitions, by topic. `None` selects all partitions.
#[derive(Debug)]
pub(super) struct Wanted(Option<SortedMap<String, SortedSet<i32>>>);

/// The state of a response that is built incrementally.
#[derive(Debug)]
struct ResponseBuilder {
    wanted: Wanted,
    /// Iterates over all topics if the request names none.
    walk: TopicCursor,
    /// The size of each partition in bytes, sorted by partition.
    sizes: Vec<(PartitionId, u64)>,
}

impl ResponseBuilder {
    /// Returns the sizes of a topic's partitions. Partitions not stored on this broker are omitted.
    fn partitions(&self, topic: &Topic, wanted: Option<&SortedSet<i32>>) -> Vec<DescribeLogDirsPartition> {
        let first = self.sizes.partition_point(|(id, _)| id.topic < topic.id);
        let sizes = self.sizes[first..].iter().take_while(|(id, _)| id.topic == topic.id);
        let partition = |&(id, bytes): &(PartitionId, u64)| DescribeLogDirsPartition {
            partition_index: id.index.get().cast_signed(),
            partition_size: i64::try_from(bytes).unwrap_or(i64::MAX),
            ..Default::default()
        };
        let is_wanted = |partition: &DescribeLogDirsPartition| {
            wanted.is_none_or(|wanted| wanted.contains(&partition.partition_index))
        };
        sizes.map(partition).filter(is_wanted).collect()
    }
}

impl LongList for ResponseBuilder {
    type Response<'a> = DescribeLogDirsResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, reported: &mut Written, left: &mut Allowance) -> bool {
        let (topic, indexes) = match &mut self.wanted.0 {
            Some(wanted) => match wanted.pop_first() {
                Some((name, indexes)) => (host.state.catalog.by_name(&name), Some(indexes)),
                None => return false,
            },
            None => match self.walk.next(&host.state.catalog) {
                Some(topic) => (Some(topic), None),
                None => return false,
            },
        };
        left.spend(1);
        if let Some(topic) = topic {
            let partitions = self.partitions(topic, indexes.as_ref());
            left.spend(partitions.len() / PARTITIONS_PER_STEP);
            if !partitions.is_empty() {
                reported.push(&DescribeLogDirsTopic { name: Cow::Borrowed(&topic.name), partitions });
            }
        }
        true
    }

    fn response<'a>(&self, host: &'a ShardHost, reported: Written) -> DescribeLogDirsResponse<'a> {
        let (total_bytes, usable_bytes) = host.kafka.disk.reported();
        let result = DescribeLogDirsResult {
            total_bytes,
            usable_bytes,
            log_dir: host.kafka.data_dir.as_str().into(),
            topics: Elements::Written(reported),
            ..Default::default()
        };
        DescribeLogDirsResponse { results: vec![result], ..Default::default() }
    }
}

pub(super) fn kafka_describe_log_dirs(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeLogDirsRequest<'_> = context.decode()?;
    let of = |topic: &DescribableLogDirTopic<'_>| {
        (topic.topic.to_owned(), topic.partitions.iter().copied().collect())
    };
    let wanted = Wanted(request.topics.map(|topics| topics.iter().map(of).collect()));
    let response_context = context.keep(SavedRequest::LogDirs(wanted));
    let shards: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    Ok(host.stats(context.from, response_context, ShardQuery::Sizes, &shards, effects))
}

/// Sends the response once all shards have reported their partition sizes.
pub(super) fn respond_with_sizes(
    host: &mut ShardHost,
    key: ResponseKey,
    (version, correlation_id): (i16, i32),
    wanted: Wanted,
    mut sizes: Vec<(PartitionId, u64)>,
) {
    sizes.sort_unstable();
    complete_with_list(
        host,
        key,
        version,
        correlation_id,
        ResponseBuilder { wanted, walk: TopicCursor::new(), sizes },
    );
}

#[cfg(test)]
mod tests {
    use ringmain_node::host::kafka_settings::KafkaSettings;

    use super::*;
    use crate::kafka::testing::{Client, batch};

    #[test]
    fn the_disk_is_reported_as_the_node_has_seen_it() {
        let settings = KafkaSettings::default();
        let mut client = Client::with(2, &settings);
        let mut reported = || {
            let reply = client.send_request(&DescribeLogDirsRequest { topics: None });
            let response: DescribeLogDirsResponse<'_> = reply.read();
            (response.results[0].total_bytes, response.results[0].usable_bytes)
        };
        assert_eq!(reported(), (-1, -1), "nobody has looked yet");
        settings.disk.report(1_000, 40);
        assert_eq!(reported(), (1_000, 40));
    }

    #[test]
    fn partitions_are_reported_with_the_bytes_of_their_batches() {
        let mut client = Client::new(3);
        client.create("a", 3);
        client.create("b", 1);
        let sent = batch(5, &["a", "b"]);
        client.produce("a", 2, &sent);
        client.produce("a", 2, &sent);
        let mut request = |topics| {
            let reply = client.send_request(&DescribeLogDirsRequest { topics });
            let response: DescribeLogDirsResponse<'_> = reply.read();
            let reported = response.results[0].topics.iter().map(|topic| {
                let sizes = topic.partitions.iter().map(|partition| partition.partition_size);
                (topic.name.to_string(), sizes.collect::<Vec<_>>())
            });
            reported.collect::<Vec<_>>()
        };
        let size = 2 * sent.len() as i64;
        assert_eq!(request(None), [("a".to_owned(), vec![0, 0, size]), ("b".to_owned(), vec![0])]);
        let one = DescribableLogDirTopic { topic: "a", partitions: vec![2, 7] };
        assert_eq!(request(Some(vec![one])), [("a".to_owned(), vec![size])]);
    }
}
