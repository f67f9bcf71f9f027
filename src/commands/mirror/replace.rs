//! Replaces a topic of the old primary by a new copy, and keeps what the reverse mirror does not bring back.

use std::collections::BTreeMap;

use ringmain_admin::documents::mirror::printable;
use ringmain_client::{AlterTopicRequest, Client, ConfigEntry, GroupListing, GroupOffset};
use ringmain_metadata::config::is_for_tier;
use ringmain_metadata::mirror::COPIED_EPOCH;
use ringmain_wire::ids::Offset;
use ringmain_wire::native::mirror::MirrorStatus;

use super::gap::Gap;
use super::groups;
use crate::common::Format;
use crate::failure::{Failure, note};

/// The deleted topics' settings and offsets that are the old primary's own.
pub(super) struct Replacements<'a> {
    old: &'a Client,
    /// The groups that the reverse mirror leaves out, with their offsets in the deleted topics.
    groups: Vec<(GroupListing, Vec<GroupOffset>)>,
    /// Each deleted topic's settings for its tier.
    topics: BTreeMap<String, Vec<ConfigEntry>>,
}

impl<'a> Replacements<'a> {
    pub(super) async fn new(old: &'a Client, is_copied: impl Fn(&String) -> bool) -> Result<Self, Failure> {
        let own = old.list_groups("").await?.into_iter().filter(|it| !is_copied(&it.group));
        let groups = own.map(|listing| (listing, Vec::new())).collect();
        Ok(Self { old, groups, topics: BTreeMap::new() })
    }

    /// Moves a topic to the trash. The new copy has other records from its `gaps` on, or with `None` at all offsets.
    pub(super) async fn delete(
        &mut self,
        topic: &str,
        gaps: Option<&[Gap]>,
        format: Format,
    ) -> Result<(), Failure> {
        let mut configs = self.old.describe_topic(topic).await?.configs;
        configs.retain(|entry| is_for_tier(&entry.key));
        for (listing, kept) in &mut self.groups {
            let mut offsets = groups::offsets_of(self.old, &listing.group).await?;
            offsets.retain(|it| it.topic == topic && it.offset >= Offset::ZERO);
            for it in &mut offsets {
                let gap = gaps
                    .into_iter()
                    .flatten()
                    .find(|gap| gap.partition == it.partition.get() && !gap.is_unrestored);
                it.offset = gap.map_or(it.offset, |gap| it.offset.min(Offset(gap.from_offset)));
            }
            // A repeated command would not find them.
            if !offsets.is_empty() {
                let positions: Vec<_> =
                    offsets.iter().map(|it| format!("{topic}/{} at {}", it.partition, it.offset)).collect();
                let outcome = if gaps.is_some() { "is to continue in" } else { "loses its offsets in" };
                let message = format!(
                    "group {:?} is not mirrored, and {outcome} {}",
                    listing.group,
                    positions.join(", ")
                );
                note(format, "group_not_mirrored", &printable(&message));
            }
            kept.extend(offsets.into_iter().filter(|_| gaps.is_some()));
        }
        self.topics.insert(topic.to_owned(), configs);
        Ok(self.old.delete_topic(topic).await.map(drop)?)
    }

    /// Gives the new copies in `mirror` the settings and offsets of the topics that were deleted so far.
    pub(super) async fn restore(&mut self, mirror: &MirrorStatus, format: Format) -> Result<(), Failure> {
        let topics: BTreeMap<&str, _> = mirror.topics.iter().map(|topic| (&*topic.name, topic)).collect();
        for (name, set) in core::mem::take(&mut self.topics) {
            if !set.is_empty() && topics.contains_key(&*name) {
                self.old.alter_topic(AlterTopicRequest { name, set, ..AlterTopicRequest::default() }).await?;
            }
        }
        let ids = topics.iter().map(|(&name, topic)| (name, topic.id)).collect();
        for (listing, kept) in &mut self.groups {
            let mut offsets = core::mem::take(kept);
            offsets.retain(|it| {
                topics
                    .get(&*it.topic)
                    .is_some_and(|topic| (it.partition.get() as usize) < topic.partitions.len())
            });
            offsets.iter_mut().for_each(|it| it.leader_epoch = COPIED_EPOCH);
            if !offsets.is_empty()
                && let Err(error) = groups::set_offsets(self.old, listing, offsets, &ids).await
            {
                let message = format!(
                    "group {:?} has lost its offsets in replaced topics ({error}); stop it, and set them with `ringmain group seek`",
                    listing.group
                );
                note(format, "offsets_lost", &printable(&message));
            }
        }
        Ok(())
    }
}
