//! Replaces a topic of the old primary by a new copy, and keeps what the reverse mirror does not bring back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ringmain_admin::documents::mirror::printable;
use ringmain_client::{AlterTopicRequest, Client, ConfigEntry, GroupListing, GroupOffset};
use ringmain_metadata::config::is_for_tier;
use ringmain_metadata::mirror::COPIED_EPOCH;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};
use ringmain_wire::native::mirror::{MirrorStatus, TopicStatus};

use super::gap::Gap;
use super::groups;
use super::kept::{Kept, KeptGroup, KeptTopic};
use crate::common::Format;
use crate::failure::{Failure, note};

/// The deleted topics' settings and offsets that are the old primary's own.
pub(super) struct Replacements<'a> {
    old: &'a Client,
    /// The groups that the reverse mirror leaves out.
    groups: Vec<GroupListing>,
    kept: Kept,
    path: PathBuf,
}

impl<'a> Replacements<'a> {
    /// Continues any earlier attempt to reverse the `promoted` mirror that has used the same `directory`.
    pub(super) async fn new(
        old: &'a Client,
        is_copied: impl Fn(&String) -> bool,
        promoted: &MirrorStatus,
        directory: &Path,
    ) -> Result<Self, Failure> {
        let mut groups = old.list_groups("").await?;
        groups.retain(|it| !is_copied(&it.group));
        let id = promoted.topics.iter().map(|topic| topic.id).min().unwrap_or_default();
        let path = directory.join(format!("unfinished-{id}.json"));
        Ok(Self { old, groups, kept: Kept::load(&path)?, path })
    }

    /// Moves a topic to the trash. The new copy has other records from its `gaps` on, or with `None` at all offsets.
    pub(super) async fn delete(
        &mut self,
        topic: &str,
        gaps: Option<&[Gap]>,
        format: Format,
    ) -> Result<(), Failure> {
        let configs = self.old.describe_topic(topic).await?.configs.into_iter();
        let tier_settings = configs.filter(|it| is_for_tier(&it.key)).map(|it| (it.key, it.value)).collect();
        let mut kept = KeptTopic { tier_settings, groups: Vec::new() };
        for GroupListing { group, protocol_type, .. } in &self.groups {
            let mut offsets = groups::offsets_of(self.old, group).await?;
            offsets.retain(|it| it.topic == topic && it.offset >= Offset::ZERO);
            if offsets.is_empty() {
                continue;
            }
            let Some(gaps) = gaps else {
                let positions = Vec::from_iter(
                    offsets.iter().map(|it| format!("{topic}/{} at {}", it.partition, it.offset)),
                );
                let message = format!(
                    "group {group:?} is not mirrored, and loses its offsets in {}",
                    positions.join(", ")
                );
                note(format, "group_not_mirrored", &printable(&message));
                continue;
            };
            let before_gap = |it: GroupOffset| {
                let (partition, offset) = (it.partition.get(), it.offset.get());
                let gap = gaps.iter().find(|gap| gap.partition == partition && !gap.is_unrestored);
                (partition, gap.map_or(offset, |gap| offset.min(gap.from_offset)), it.metadata)
            };
            let offsets = offsets.into_iter().map(before_gap).collect();
            kept.groups.push(KeptGroup {
                name: group.clone(),
                protocol_type: protocol_type.clone(),
                offsets,
            });
        }
        if !kept.tier_settings.is_empty() || !kept.groups.is_empty() {
            self.kept.0.insert(topic.to_owned(), kept);
            self.kept.save(&self.path)?;
        }
        Ok(self.old.delete_topic(topic).await.map(drop)?)
    }

    /// Gives the new copies in `mirror` the settings and offsets of the topics that were deleted so far.
    pub(super) async fn restore(&mut self, mirror: &MirrorStatus) -> Result<(), Failure> {
        for topic in &mirror.topics {
            let Some(KeptTopic { tier_settings, groups }) = self.kept.0.remove(&topic.name) else { continue };
            if !tier_settings.is_empty() {
                let set = tier_settings.into_iter().map(|(key, value)| ConfigEntry { key, value }).collect();
                let name = topic.name.clone();
                self.old.alter_topic(AlterTopicRequest { name, set, ..AlterTopicRequest::default() }).await?;
            }
            for group in groups {
                self.restore_offsets(topic, group).await?;
            }
            self.kept.save(&self.path)?;
        }
        Ok(())
    }

    async fn restore_offsets(&self, topic: &TopicStatus, group: KeptGroup) -> Result<(), Failure> {
        let KeptGroup { name, protocol_type, mut offsets } = group;
        offsets.retain(|&(partition, ..)| (partition as usize) < topic.partitions.len());
        if offsets.is_empty() {
            return Ok(());
        }
        let offset = |(partition, offset, metadata)| GroupOffset {
            topic: topic.name.clone(),
            partition: PartitionIndex(partition),
            offset: Offset(offset),
            leader_epoch: COPIED_EPOCH,
            metadata,
            committed_at: TimestampMs(0),
        };
        let listing = GroupListing { group: name, state: String::new(), protocol_type, members: 0 };
        let (offsets, ids) =
            (offsets.into_iter().map(offset).collect(), BTreeMap::from([(&*topic.name, topic.id)]));
        groups::set_offsets(self.old, &listing, offsets, &ids).await.map_err(|error| {
            let message =
                format!("group {:?} cannot get its offsets in {} back: {error}", listing.group, topic.name);
            Failure::failed("offsets_not_set", printable(&message))
                .hint("stop its consumers on the old primary, and repeat the command")
        })
    }
}
