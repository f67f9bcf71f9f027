//! Admin requests about topics and offsets, with one method per request.

use std::collections::BTreeMap;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId, TimestampMs, TopicId};
use ringmain_wire::native::messages::{
    AddPartitionsRequest, AlterTopicRequest, CreateTopicRequest, DeleteTopicRequest, DescribeTopicRequest,
    ListTopicsRequest, ListedOffset, MetadataRequest, StagesResponse, StatsRequest, StatsResponse,
    TopicDescription, TopicMetadata, TopicSummary,
};

use super::Client;
use crate::core::{Answer, Call, ENDS_PARTITIONS_MAX, PartitionEnds, Request, decode_ends};
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout. Errors are the broker's error, [`ClientError::TimedOut`], or
/// [`ClientError::ConnectionLost`] if a retry might execute the request twice.
impl Client {
    /// Creates a topic, which is usable everywhere when this returns. A replication factor of 1 selects the cluster's default, as 0
    /// does; see [`Client::create_topic_with_replicas`].
    ///
    /// # Errors
    /// As above.
    pub async fn create_topic(&self, request: CreateTopicRequest) -> Result<TopicDescription, ClientError> {
        self.describe(Request::CreateTopic(request)).await
    }

    /// Creates a topic with exactly the replication factor in `request`, even if that is 1; 0 selects the default.
    ///
    /// # Errors
    /// As above.
    pub async fn create_topic_with_replicas(
        &self,
        request: CreateTopicRequest,
    ) -> Result<TopicDescription, ClientError> {
        let timeout = self.shared().request_timeout;
        topic_of(self.request_with(|core, now| core.create_topic(now, request, timeout)).await?)
    }

    /// Lists all topics by name. With `internal`, includes the broker's internal topics.
    ///
    /// # Errors
    /// As above.
    pub async fn list_topics(&self, internal: bool) -> Result<Vec<TopicSummary>, ClientError> {
        match self.query(Request::ListTopics(ListTopicsRequest { internal })).await? {
            Answer::Topics(topics) => Ok(topics.topics),
            other => unreachable!("the core has matched {other:?} to its request"),
        }
    }

    /// Returns the memory use and counters of the responding node's shards.
    ///
    /// # Errors
    /// As above.
    pub async fn stats(&self) -> Result<StatsResponse, ClientError> {
        match self.query(Request::Stats(StatsRequest { shards: None })).await? {
            Answer::Stats(stats) => Ok(stats),
            other => unreachable!("the core has matched {other:?} to its request"),
        }
    }

    /// Returns the latency of each stage of produce requests, for every shard of the responding node.
    ///
    /// # Errors
    /// As above.
    pub async fn stages(&self) -> Result<StagesResponse, ClientError> {
        match self.query(Request::Stages(StatsRequest { shards: None })).await? {
            Answer::Stages(stages) => Ok(stages),
            other => unreachable!("the core has matched {other:?} to its request"),
        }
    }

    /// Describes a topic with its partitions and settings.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, ClientError> {
        self.describe(Request::DescribeTopic(DescribeTopicRequest { name: name.to_owned() })).await
    }

    /// Changes settings of a topic.
    ///
    /// # Errors
    /// As above.
    pub async fn alter_topic(&self, request: AlterTopicRequest) -> Result<TopicDescription, ClientError> {
        self.describe(Request::AlterTopic(request)).await
    }

    /// Raises the number of partitions of a topic to `partitions`.
    ///
    /// # Errors
    /// As above.
    pub async fn add_partitions(&self, name: &str, partitions: u32) -> Result<TopicDescription, ClientError> {
        self.describe(Request::AddPartitions(AddPartitionsRequest { name: name.to_owned(), partitions }))
            .await
    }

    /// Deletes a topic, which the broker keeps in its [trash](Self::list_deleted_topics) for a while. Returns the deleted topic's ID.
    ///
    /// # Errors
    /// As above.
    pub async fn delete_topic(&self, name: &str) -> Result<TopicId, ClientError> {
        match self.query(Request::DeleteTopic(DeleteTopicRequest { name: name.to_owned() })).await? {
            Answer::Deleted(deleted) => Ok(deleted.id),
            other => unreachable!("the core has matched {other:?} to its request"),
        }
    }

    /// Returns the partition owners of the given topics, or of all topics.
    ///
    /// # Errors
    /// As above. A topic that does not exist is reported in its own error field.
    pub async fn metadata(&self, topics: Option<Vec<String>>) -> Result<Vec<TopicMetadata>, ClientError> {
        match self.query(Request::Metadata(MetadataRequest { topics })).await? {
            Answer::Metadata(metadata) => Ok(metadata.topics),
            other => unreachable!("the core has matched {other:?} to its request"),
        }
    }

    /// Looks up the first record of a partition that is not older than `timestamp`, or the partition's start or end.
    ///
    /// # Errors
    /// As above.
    pub async fn list_offset(
        &self,
        topic: &str,
        partition: PartitionIndex,
        timestamp: TimestampMs,
    ) -> Result<ListedOffset, ClientError> {
        match self.query(Request::ListOffsets { topic: topic.to_owned(), partition, timestamp }).await? {
            Answer::Offset(found) => Ok(found),
            other => unreachable!("the core has matched {other:?} to its request"),
        }
    }

    /// Returns the start and end offsets of all partitions of `topics`, with many partitions per request. Partitions whose lookup fails are
    /// omitted, since a topic may have been deleted after `topics` was fetched.
    ///
    /// # Errors
    /// As above.
    pub async fn ends(
        &self,
        topics: &[TopicMetadata],
    ) -> Result<BTreeMap<PartitionId, PartitionEnds>, ClientError> {
        let mut owned: SortedMap<ShardId, Vec<PartitionId>> = SortedMap::new();
        for topic in topics {
            for partition in &topic.partitions {
                let id = PartitionId::new(topic.id, partition.index);
                owned.entry(partition.shard).or_default().push(id);
            }
        }
        let mut requests = Vec::new();
        for (&shard, partitions) in &owned {
            for partitions in partitions.chunks(ENDS_PARTITIONS_MAX) {
                let call = self.start_call(Call::ends(shard, partitions), self.shared().request_timeout)?;
                requests.push((partitions, call));
            }
        }
        let mut found = BTreeMap::new();
        for (partitions, call) in requests {
            let ends = decode_ends(&call.outcome().await?.body, partitions.len())?;
            let known = partitions.iter().zip(ends).filter_map(|(&id, ends)| Some((id, ends.ok()?)));
            found.extend(known);
        }
        Ok(found)
    }

    async fn describe(&self, request: Request) -> Result<TopicDescription, ClientError> {
        topic_of(self.query(request).await?)
    }

    async fn query(&self, request: Request) -> Result<Answer, ClientError> {
        self.ask(request, self.shared().request_timeout).await
    }
}

fn topic_of(response: Answer) -> Result<TopicDescription, ClientError> {
    match response {
        Answer::Topic(topic) => Ok(topic),
        other => unreachable!("the core has matched {other:?} to its request"),
    }
}
