//! Compares the progress of groups and queues on two clusters.

use std::collections::BTreeMap;

use ringmain_admin::documents::mirror::printable;
use ringmain_client::{Client, ClientError, GroupListing, GroupOffset};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::groups::GroupPartition;
use ringmain_wire::native::queues::{QueuePartition, SHARE_PROTOCOL_TYPE};

use crate::common::Format;
use crate::failure::{Failure, note};

fn is_queue(listing: &GroupListing) -> bool {
    listing.protocol_type.as_deref() == Some(SHARE_PROTOCOL_TYPE)
}

/// Returns the offsets of a consumer group, or the start offsets of a queue.
pub(crate) async fn offsets_of(client: &Client, group: &str) -> Result<Vec<GroupOffset>, Failure> {
    if !client.list_groups(group).await?.iter().any(|it| it.group == group && is_queue(it)) {
        return Ok(client.committed_offsets(group).await?);
    }
    let offset = |it: QueuePartition| GroupOffset {
        topic: it.topic,
        partition: it.partition.index,
        offset: it.start,
        ..GroupOffset::default()
    };
    Ok(client.describe_queue(group).await?.partitions.into_iter().map(offset).collect())
}

/// Sets the groups of the old primary back to where they are on the promoted cluster, in the `topics` that continue in place. The reverse
/// mirror would keep their offsets, although what they wrote beyond those is given up.
pub(super) async fn set_back(
    (old, new): (&Client, &Client),
    topics: &BTreeMap<&str, TopicId>,
    is_copied: impl Fn(&String) -> bool,
    format: Format,
) -> Result<(), Failure> {
    for listing in old.list_groups("").await?.iter().filter(|it| is_copied(&it.group)) {
        let group = &listing.group;
        let current: BTreeMap<_, _> = offsets_of(old, group)
            .await?
            .into_iter()
            .map(|it| ((it.topic, it.partition), it.offset))
            .collect();
        let mut earlier = offsets_of(new, group).await?;
        // It has first committed these after the mirror last reached the old primary. Queues have no offsets to delete by partition.
        let is_unknown = |(topic, partition): &&(String, PartitionIndex)| {
            topics.contains_key(&**topic)
                && !is_queue(listing)
                && earlier.iter().all(|it| (&it.topic, it.partition) != (topic, *partition))
        };
        let unknown: Vec<_> = current
            .keys()
            .filter(is_unknown)
            .map(|(topic, partition)| GroupPartition { topic: topic.clone(), partition: *partition })
            .collect();
        earlier.retain(|it| {
            let is_ahead =
                current.get(&(it.topic.clone(), it.partition)).is_some_and(|&offset| offset > it.offset);
            is_ahead && it.offset >= Offset::ZERO && topics.contains_key(&*it.topic)
        });
        if earlier.is_empty() && unknown.is_empty() {
            continue;
        }
        let mut result = Ok(());
        if !earlier.is_empty() {
            result = set_offsets(old, listing, earlier, topics).await;
        }
        if result.is_ok() && !unknown.is_empty() {
            result = old.delete_offsets(group, unknown).await;
        }
        let message = match result {
            Ok(()) => format!("group {group:?} is set back to its offsets on the promoted cluster"),
            Err(_) if has_members(old, listing).await? => format!(
                "group {group:?} still runs on the old primary, and keeps its offsets there, which are further"
            ),
            Err(error) => return Err(error.into()),
        };
        note(format, "group_ahead", &printable(&message));
    }
    Ok(())
}

/// Sets the offsets of a consumer group, or the start offsets of a queue, in some of `topics`.
pub(super) async fn set_offsets(
    client: &Client,
    listing: &GroupListing,
    offsets: Vec<GroupOffset>,
    topics: &BTreeMap<&str, TopicId>,
) -> Result<(), ClientError> {
    if is_queue(listing) {
        let start = |it: &GroupOffset| (PartitionId::new(topics[&*it.topic], it.partition), it.offset);
        client.alter_queue_offsets(&listing.group, offsets.iter().map(start).collect()).await
    } else {
        let offsets = offsets.into_iter().map(|it| GroupOffset { leader_epoch: LeaderEpoch(-1), ..it });
        client.commit_offsets(&listing.group, offsets.collect()).await
    }
}

async fn has_members(client: &Client, listing: &GroupListing) -> Result<bool, Failure> {
    Ok(if is_queue(listing) {
        !client.describe_queue(&listing.group).await?.members.is_empty()
    } else {
        !client.describe_group(&listing.group).await?.members.is_empty()
    })
}
