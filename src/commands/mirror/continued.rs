//! The part of `mirror reverse` that decides which of the old primary's topics continue in place, and saves and deletes the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ringmain_client::TopicSummary;
use ringmain_metadata::config::ENCRYPTION;
use ringmain_metadata::config::keyed::SCHEDULE_TARGET;
use ringmain_metadata::topic_parts::TopicNames;
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::mirror::TopicStatus;
use ringmain_wire::plural::counted;

use super::fence::fence;
use super::gap::{self, Gap};
use super::replace::Replacements;
use super::reverse::Reversal;
use super::reversed::TopicDocument;
use crate::common::Format;
use crate::failure::{Failure, note};

/// The topics that are the same on both clusters.
#[derive(Default)]
pub(super) struct Continued {
    /// The old primary's ids of those that continue in place.
    pub(super) adopt: Vec<TopicId>,
    /// The old primary's ids of those that do not continue in place, each with the promoted cluster's, which may have deleted it.
    pub(super) detached: Vec<(TopicId, TopicId)>,
}

impl Reversal {
    /// Fences the old primary's topics, saves and deletes those with a gap, and returns the ids of the others.
    pub(super) async fn prepare(
        &self,
        mirror: &str,
        (promoted, existing): (&[&TopicStatus], &[TopicSummary]),
        replacements: &mut Replacements<'_>,
        replaces_diverged: bool,
        timeout: Option<Duration>,
        format: Format,
    ) -> Result<(Vec<TopicDocument>, Continued), Failure> {
        let id_of = |topic: &TopicStatus| existing.iter().find(|it| it.name == topic.name).map(|it| it.id);
        let present: Vec<_> = promoted.iter().filter(|topic| id_of(topic).is_some()).collect();
        let source_ids: BTreeMap<TopicId, TopicId> =
            self.new.mirror_details(mirror).await?.source_ids.into_iter().collect();
        let is_original = |topic: &TopicStatus| source_ids.get(&topic.id).copied() == id_of(topic);
        // A wrong --to must be noticed before anything changes.
        for topic in &present {
            self.gaps(topic, is_original(topic), replaces_diverged).await?;
        }
        let names: Vec<_> = present.iter().map(|topic| topic.name.as_str()).collect();
        fence(&self.old, &self.security, &names, timeout, format).await?;
        let mut all_gaps = BTreeMap::new();
        for topic in &present {
            all_gaps.insert(&*topic.name, self.gaps(topic, is_original(topic), replaces_diverged).await?);
        }
        all_gaps.retain(|_, gaps| !gaps.is_empty());
        super::members::require_no_readers(&self.old, &Vec::from_iter(all_gaps.keys().copied())).await?;
        let mut intact = BTreeSet::new();
        for &name in names.iter().filter(|&name| !all_gaps.contains_key(name)) {
            if !gap::must_be_replaced(&self.old, &self.new, name).await? {
                intact.insert(name);
            }
        }
        // The deletion of its target would close a schedule topic, which then delivers nothing.
        for name in intact.clone() {
            let configs = self.old.describe_topic(name).await?.configs;
            let target = configs.iter().find(|it| it.key == SCHEDULE_TARGET).map(|it| it.value.as_str());
            if target.is_some_and(|it| !intact.contains(it) && promoted.iter().any(|topic| topic.name == it))
            {
                intact.remove(name);
            }
        }
        let reversed: TopicNames = promoted.iter().map(|topic| &topic.name).collect();
        let is_replaced = |name: &str| !intact.contains(name) && promoted.iter().any(|it| it.name == name);
        let (mut topics, mut continued) = (Vec::new(), Continued::default());
        let trash = self.old.list_deleted_topics().await?;
        for topic in promoted {
            let name = topic.name.clone();
            let Some(id) = id_of(topic) else {
                topics.push(TopicDocument { name, action: "absent", gaps: Vec::new() });
                continue;
            };
            let mut gaps = all_gaps.remove(&*name).unwrap_or_default();
            for gap in &mut gaps {
                gap::save(&self.old, &name, id, gap, &self.save_to).await?;
                // The final report may never be printed.
                if let Some(loss) = gap.describe_loss(&name) {
                    note(format, "records_lost", &loss);
                }
                if let Some(file) = &gap.file {
                    note(format, "gap_saved", &format!("saved {} to {file}", counted(gap.records, "record")));
                }
            }
            let continues = intact.contains(&*name) && !reversed.owners_of(&name).any(is_replaced);
            let is_same = !topic.partitions.is_empty() && gaps.iter().all(|gap| !gap.diverged);
            if continues {
                continued.adopt.push(id);
            } else {
                replacements.delete(&name, is_same.then_some(&gaps), format).await?;
            }
            topics.push(TopicDocument { name, action: if continues { "adopted" } else { "replaced" }, gaps });
        }
        let has_records = |id: &TopicId| {
            existing.iter().any(|it| it.id == *id) || trash.iter().any(|it| it.topic.id == *id)
        };
        let adopted = BTreeSet::from_iter(continued.adopt.iter().copied());
        let originals = source_ids.into_iter().map(|(copy, original)| (original, copy));
        continued.detached = originals.filter(|(id, _)| !adopted.contains(id) && has_records(id)).collect();
        Ok((topics, continued))
    }

    async fn gaps(
        &self,
        topic: &TopicStatus,
        is_original: bool,
        replaces_diverged: bool,
    ) -> Result<Vec<Gap>, Failure> {
        let mut gaps = gap::find(&self.old, &self.new, topic, is_original).await?;

        if !topic.partitions.is_empty() {
            gaps.extend(gap::find_unrestored(&self.old, &self.new, &topic.name, &gaps).await?);
        }
        if !self.saves_plaintext && gaps.iter().any(|gap| gap.from_offset < gap.to_offset) {
            let configs = self.old.describe_topic(&topic.name).await?.configs;
            if configs.iter().any(|entry| entry.key == ENCRYPTION && entry.value == "on") {
                let message =
                    format!("{} is encrypted, and has records that would be saved in plaintext", topic.name);
                return Err(Failure::failed("encrypted", message).hint(
                    "choose a directory on an encrypted disk with --save-to, and add --save-plaintext",
                ));
            }
        }
        let Some(gap) = gaps.iter().find(|gap| gap.diverged && !replaces_diverged) else { return Ok(gaps) };
        let (name, partition, address) = (&topic.name, gap.partition, &self.old_address);
        let message =
            format!("{name}/{partition} on {address} cannot be shown to be what the mirror had copied");
        Err(Failure::failed("diverged", message).hint(
            "check --to; if it is right, --replace-diverged saves such partitions whole and copies them again",
        ))
    }
}
