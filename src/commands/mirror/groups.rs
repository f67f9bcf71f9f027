//! Compares the progress of groups and queues on two clusters.

use std::collections::BTreeMap;

use ringmain_admin::documents::mirror::printable;
use ringmain_client::{Client, ClientError, GroupListing, GroupOffset, Start};
use ringmain_metadata::mirror::{COPIED_EPOCH, KEPT_EPOCH};

use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::queues::{QueuePartition, SHARE_PROTOCOL_TYPE};

use super::members::{self, Until, has_members};
use crate::common::Format;
use crate::failure::{Failure, note};

pub(super) fn is_queue(listing: &GroupListing) -> bool {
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
/// mirror would keep their offsets, although what they wrote beyond those is given up. If `has_gaps`, that may be all that a group has
/// written for a partition in which the promoted cluster has no offset, so it begins again there.
///
/// The offsets that stay are written again too, so that the reverse mirror does not take them for those of consumers that still run here.
pub(super) async fn set_back(
    (old, new): (&Client, &Client),
    (topics, has_gaps): (&BTreeMap<&str, TopicId>, bool),
    (is_mirrored, is_copied): (impl Fn(&String) -> bool, impl Fn(&String) -> bool),
    format: Format,
) -> Result<(), Failure> {
    let (started, mut listings) = (crate::clock::instant(), old.list_groups("").await?);
    listings.retain(|it| is_mirrored(&it.group));
    members::remove_stopped(old, &listings, started, Until::Heard).await?;
    for listing in &listings {
        let group = &listing.group;
        let promoted = if is_copied(group) { offsets_of(new, group).await? } else { Vec::new() };
        let promoted = promoted.into_iter().filter(|it| it.offset >= Offset::ZERO);
        let mut promoted: BTreeMap<_, _> =
            promoted.map(|it| ((it.topic.clone(), it.partition), it)).collect();
        let (mut offsets, mut is_ahead, mut repeated) = (offsets_of(old, group).await?, false, Vec::new());
        let mut is_behind = false;
        offsets.retain(|it| topics.contains_key(&*it.topic) && it.offset >= Offset::ZERO);
        for it in &mut offsets {
            let promoted = promoted.remove(&(it.topic.clone(), it.partition));
            it.leader_epoch = if promoted.is_none() && is_copied(group) { KEPT_EPOCH } else { COPIED_EPOCH };
            let earlier = match promoted {
                Some(promoted) => GroupOffset { leader_epoch: COPIED_EPOCH, ..promoted },
                None if has_gaps && is_copied(group) => {
                    let offset = old.offset_of(&it.topic, it.partition, Start::Beginning).await?;
                    repeated.extend(
                        (offset < it.offset)
                            .then(|| format!("{}/{} at {}", it.topic, it.partition, it.offset)),
                    );
                    GroupOffset { offset, ..it.clone() }
                }
                None => continue,
            };
            is_behind |= earlier.offset > it.offset;
            if earlier.offset < it.offset {
                (*it, is_ahead) = (earlier, true);
            }
        }
        // Members keep both this command and the mirror from setting offsets, and without those the group would skip or repeat records.
        let needs_offsets = is_behind || !promoted.is_empty() || has_gaps && is_ahead;
        if needs_offsets {
            members::remove_stopped(old, core::slice::from_ref(listing), started, Until::Empty).await?;
        }
        if needs_offsets && !is_ahead && has_members(old, listing).await? {
            let message = format!(
                "group {group:?} still runs on the old primary, and gets the promoted cluster's offsets only once it has no members there"
            );
            note(format, "group_in_use", &printable(&message));
            continue;
        }
        if offsets.is_empty() {
            continue;
        }
        let message = match set_offsets(old, listing, offsets, topics).await {
            Ok(()) if !is_ahead => continue,
            Err(error) if !is_ahead => {
                format!("group {group:?} may not follow a seek backwards on the promoted cluster: {error}")
            }
            Ok(()) if repeated.is_empty() => {
                format!("group {group:?} is set back to its offsets on the promoted cluster")
            }
            Ok(()) => format!(
                "group {group:?} is set back to its offsets on the promoted cluster, and to the first record where that has none; it was in {}",
                repeated.join(", ")
            ),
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
        client.commit_offsets(&listing.group, offsets).await
    }
}
