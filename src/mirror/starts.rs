//! Finds the offsets at which a mirror's copies begin. They are stored in the metadata, so that all leaders use the same.

use std::rc::Rc;

use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_updates::{MirrorUpdate, StartKey};
use ringmain_wire::ids::{Offset, TopicId};
use ringmain_wire::native::mirror::{MirrorStart, TopicState};

use crate::controller::{NAMES_PER_COMMAND, about};
use crate::service::{local_name, source_name};
use crate::source::{Client, Metadata, Name, Position};
use crate::{Result, Service};

impl Service<'_> {
    /// Records where the source begins in the topics that lack this. Without it, the leader of an empty partition cannot tell records that
    /// were deleted uncopied from those that were gone before the copy began.
    pub(crate) async fn record_beginnings(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
    ) -> Result<()> {
        let topics = self.topics_without_beginning(mirror);
        let names = topics.iter().flat_map(|(_, topic)| metadata.partitions(topic));
        let leaders: Vec<_> =
            names.filter_map(|name| Some((name.clone(), metadata.leader(&name).ok()?.clone()))).collect();
        let starts = client.offsets(self.host, &leaders, Position::Start).await;
        // A partition that the source does not serve reports that itself, and its topic is tried again.
        let beginning = |(id, topic): &(TopicId, Rc<str>)| {
            let offsets = metadata.partitions(topic).map(|name| starts.get(&name)?.clone().ok());
            let mut offsets = offsets.collect::<Option<Vec<Offset>>>().filter(|it| !it.is_empty())?;
            offsets.truncate(offsets.iter().rposition(|&it| it > Offset::ZERO).map_or(0, |last| last + 1));
            Some((*id, offsets))
        };
        let beginnings: Vec<_> = topics.iter().filter_map(beginning).collect();
        for topics in beginnings.chunks(NAMES_PER_COMMAND) {
            self.submit_for(mirror, MirrorUpdate::Begin(topics.to_vec()).into_command()).await?;
        }
        Ok(())
    }

    /// Returns those topics, with their names at the source. A drill begins wherever it likes.
    fn topics_without_beginning(&self, mirror: &Mirror) -> Vec<(TopicId, Rc<str>)> {
        let catalog = self.host.catalog();
        if mirror.scratch.is_some() || !catalog.is_upgrade_final() {
            return Vec::new();
        }
        let topics = catalog
            .topics_of_mirror(&mirror.spec.name)
            .filter(|(topic, it)| it.state == TopicState::Mirroring && !catalog.has_beginning(topic.id));
        topics.map(|(topic, _)| (topic.id, Rc::from(source_name(mirror, &topic.name)))).collect()
    }

    /// Returns the starts of the topics that a mirror with `--start` would create now.
    pub(crate) async fn find_starts(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        start: MirrorStart,
    ) -> Result<Vec<(StartKey, Vec<Offset>)>> {
        let mut plan = self.plan_topics(client, mirror, metadata).await?;
        // The current state of a compacted topic needs its oldest records too.
        plan.topics.retain(|topic| {
            !plan.compacted.contains(topic)
                && self.host.catalog().by_name(&local_name(mirror, topic)).is_none()
        });
        let leader = |name: Name| {
            let leader = metadata.leader(&name).map_err(|error| about(&name, &error))?.clone();
            Ok((name, leader))
        };
        let leaders: Vec<_> = plan
            .topics
            .iter()
            .flat_map(|topic| metadata.partitions(topic))
            .map(leader)
            .collect::<Result<_>>()?;
        let mut starts = client.offsets(self.host, &leaders, Position::StableEnd).await;
        if let MirrorStart::Time(time) = start {
            let found = client.offsets(self.host, &leaders, Position::Time(time.get().max(0))).await;
            starts.extend(found.into_iter().filter(|(_, offset)| *offset != Ok(Offset(-1))));
        }
        let start = |name: Name| starts[&name].clone().map_err(|error| about(&name, &error));
        plan.topics
            .iter()
            .map(|topic| {
                Ok((
                    (local_name(mirror, topic), metadata.topics[topic].id),
                    metadata.partitions(topic).map(start).collect::<Result<_>>()?,
                ))
            })
            .collect()
    }
}
