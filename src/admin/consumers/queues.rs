//! Describes a queue (share group) in the form that all groups are shown in.

use std::collections::BTreeMap;

use ringmain_client::{
    Client, ClientError, DescribeGroupResponse, GroupMemberDescription, PartitionEnds, QueueDescription,
    QueueError, QueueMember, QueuePartition, TimestampMs, TopicId,
};
use ringmain_wire::consumer_protocol::encode_assignment;
use ringmain_wire::native::queues::SHARE_PROTOCOL_TYPE;

use super::{ConsumedPartition, GroupStatus};

/// Describes the queue with this name, if there is one.
pub(crate) async fn find(client: &Client, group: &str) -> Result<Option<QueueDescription>, ClientError> {
    use QueueError::{InvalidGroupName, NotShareGroup, UnknownGroup, UpgradeIncomplete};
    match client.describe_queue(group).await {
        Err(ClientError::Queue {
            code: UnknownGroup | NotShareGroup | InvalidGroupName | UpgradeIncomplete,
            ..
        }) => Ok(None),
        described => described.map(Some),
    }
}

/// Returns the sorted names of the topics in which a queue has state.
pub(crate) fn topics_of(queue: &QueueDescription) -> Vec<String> {
    let mut topics: Vec<String> = queue.partitions.iter().map(|it| it.topic.clone()).collect();
    topics.sort_unstable();
    topics.dedup();
    topics
}

impl ConsumedPartition {
    /// Converts a queue's progress. Its start offset takes the place of the committed offset, without a commit time.
    pub fn of_queue(queue: QueuePartition, ends: Option<PartitionEnds>) -> Self {
        Self {
            topic: queue.topic.clone(),
            partition: queue.partition.index,
            committed: Some((queue.start, TimestampMs(-1))),
            ends,
            queue: Some(queue),
            ..Self::default()
        }
    }
}

/// Converts the description, and adds the end offsets.
pub(crate) async fn status(
    client: &Client,
    name: &str,
    queue: QueueDescription,
) -> Result<GroupStatus, ClientError> {
    let topics = client.metadata(Some(topics_of(&queue))).await?;
    let ends = client.ends(&topics).await?;
    let names = topics.iter().map(|topic| (topic.id, topic.name.as_str())).collect();
    let group = DescribeGroupResponse {
        state: if queue.members.is_empty() { "Empty" } else { "Stable" }.to_owned(),
        generation: queue.epoch,
        protocol_type: Some(SHARE_PROTOCOL_TYPE.to_owned()),
        members: queue.members.into_iter().map(|it| member(it, &names)).collect(),
        ..DescribeGroupResponse::default()
    };
    let share = |queue: QueuePartition| {
        let ends = ends.get(&queue.partition).copied();
        ConsumedPartition::of_queue(queue, ends)
    };
    let mut shares: Vec<ConsumedPartition> = queue.partitions.into_iter().map(share).collect();
    shares.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(GroupStatus { name: name.to_owned(), group, shares })
}

fn member(
    QueueMember { heartbeat, assignment }: QueueMember,
    names: &BTreeMap<TopicId, &str>,
) -> GroupMemberDescription {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for partition in assignment {
        if let Some(name) = names.get(&partition.topic) {
            topics.entry(name).or_default().push(partition.index);
        }
    }
    GroupMemberDescription {
        member: heartbeat.member,
        client: heartbeat.client_id,
        host: heartbeat.client_host,
        step: "assigned".to_owned(),
        assignment: encode_assignment(topics.iter().map(|(name, indexes)| (*name, indexes.as_slice()))),
        ..GroupMemberDescription::default()
    }
}
