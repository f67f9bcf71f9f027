//! Copies the offsets of groups, on the controller.
//!
//! Offsets trail the data. They are read first and the source's high watermarks afterwards, and they are committed here only when all
//! partitions have reached those. Otherwise a service could skip input whose output has not arrived. The exception is a partition that has
//! stalled while the source can be reached, because it would hold up all groups for as long as that lasts. Topics and
//! partitions that are new at the source are surveyed between the two readings, so that the offsets wait for their records too.

use core::time::Duration;
use std::rc::Rc;

use ringmain_metadata::mirror::Mirror;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::mirror::TopicState;

use crate::controller::{Copier, Session, about, leaders};
use crate::groups::Group;
use crate::host::{Committed, GroupOffsets, Progress};
use crate::service::local_name;
use crate::source::{Client, Metadata, Name, Position};
use crate::topics::Plan;
use crate::{Result, Service};

/// Unchanged offsets are sent again after this time, because the group may have been used here, or have another coordinator.
const RECOMMIT_INTERVAL: Duration = Duration::from_secs(10);
/// A partition has stalled if an error or an open transaction has kept it from advancing for this long.
const STALLED_AFTER: Duration = Duration::from_secs(30);
const GROUPS_PER_COMMIT: usize = 100;

#[derive(Default)]
pub(crate) struct OffsetCopier {
    /// Offsets that wait for their records.
    pending: Option<Snapshot>,
    /// The offsets that each group was last given, and when.
    committed: SortedMap<String, (GroupOffsets, Mono)>,
    /// Each partition's end, and when that last advanced or was the source's.
    advanced: SortedMap<PartitionId, (Option<Offset>, Mono)>,
    /// The id and the number of partitions of the source's topics in the last survey.
    surveyed: SortedMap<Rc<str>, (TopicId, usize)>,
    /// The topics that the surveys have failed to create or to extend, and since when.
    missing: SortedMap<Rc<str>, Mono>,
}

struct Snapshot {
    taken: Mono,
    /// Whether the source has listed all its groups.
    is_complete: bool,
    groups: Vec<Group>,
    ends: SortedMap<PartitionId, Offset>,
}

impl OffsetCopier {
    /// Makes the next commit repeat all offsets, which local consumers or operators may have changed.
    pub(crate) fn forget_commits(&mut self) {
        self.pending = None;
        self.committed.clear();
    }

    /// Handles an outage of the source, during which no partition counts as stalled.
    pub(crate) fn handle_source_lost(&mut self) {
        self.advanced.clear();
    }

    fn has_surveyed(&self, metadata: &Metadata) -> bool {
        metadata.topics.iter().all(|(name, it)| self.surveyed.get(name) == Some(&(it.id, it.leaders.len())))
    }

    /// Returns those of `partitions` that are behind, and have not advanced for a long time.
    fn find_still(
        &mut self,
        now: Mono,
        partitions: impl Iterator<Item = PartitionId>,
        progress: &SortedMap<PartitionId, Progress>,
    ) -> SortedSet<PartitionId> {
        let update = |id: PartitionId| {
            let (end, lag_ms) =
                progress.get(&id).map_or((None, None), |it| (it.status.end, it.status.lag_ms));
            let unchanged = self.advanced.get(&id).filter(|(before, _)| *before == end && lag_ms != Some(0));
            (id, unchanged.copied().unwrap_or((end, now)))
        };
        self.advanced = partitions.map(update).collect();
        self.advanced.iter().filter(|(_, (_, at))| now >= *at + STALLED_AFTER).map(|(&id, _)| id).collect()
    }
}

impl Service<'_> {
    /// Notes which topics a survey has seen, and which of them this cluster still lacks.
    pub(crate) fn note_survey(
        &self,
        copier: &mut OffsetCopier,
        mirror: &Mirror,
        metadata: &Metadata,
        plan: &Plan,
    ) {
        let (catalog, now) = (self.host.catalog(), self.host.now().mono);
        let shapes = metadata.topics.iter().map(|(name, it)| (Rc::clone(name), (it.id, it.leaders.len())));
        copier.surveyed = shapes.collect();
        let is_missing = |name: &&Rc<str>| {
            catalog.by_name(&local_name(mirror, name)).is_none_or(|topic| {
                catalog.mirrors().unpromoted(topic.id).is_some()
                    && (topic.partitions as usize) < metadata.partitions(name).count()
            })
        };
        let since = |name: &Rc<str>| (Rc::clone(name), copier.missing.get(name).copied().unwrap_or(now));
        copier.missing = plan.topics.iter().filter(is_missing).map(since).collect();
    }

    /// Commits the pending offsets if their records have arrived, and reads the next ones.
    pub(crate) async fn copy_offsets(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
    ) -> Result<()> {
        let (whole, progress) = (copier, self.cluster_progress().await);
        let Copier { client, offsets: copier, hidden, .. } = &mut *whole;
        self.record_current(mirror, &progress).await?;
        let mut partitions = self.copied_partitions(mirror);
        let is_unknown = |id: &PartitionId| progress.get(id).is_none_or(|it| it.status.lag_ms.is_none());
        let unknown = partitions.values().copied().filter(is_unknown);
        session.report.borrow_mut().set_unknown_lags(self.host.now().mono, unknown);
        let still = copier.find_still(self.host.now().mono, partitions.values().copied(), &progress);
        let stalled = self.find_stalled(client, mirror, (&partitions, &still), &progress).await;
        let stalled = stalled.inspect_err(|_| copier.handle_source_lost())?;
        let end_of = |id: &PartitionId| progress.get(id)?.status.end;
        let has_arrived =
            |(id, &end): (&PartitionId, &Offset)| !self.is_copied(*id) || end_of(id) >= Some(end);
        if let Some(Snapshot { taken, is_complete, groups, ends }) =
            copier.pending.take_if(|it| it.ends.iter().all(has_arrived))
        {
            let had_queues = !session.report.borrow().queues.is_empty();
            let committed = self.commit(session, copier, groups, &ends).await;
            // Only queues have dead letters that could be hidden.
            hidden.take_if(|_| !had_queues && !session.report.borrow().queues.is_empty());
            committed?;
            if is_complete {
                session.report.borrow_mut().groups_at = Some(taken);
            }
        }
        // A partition is current without having reached its end if the source was truncated before those records were copied.
        let is_stale = |Snapshot { taken, ends, .. }: &Snapshot| {
            let is_current = |id| progress.get(id).is_some_and(|it| it.status.lag_ms == Some(0));
            let mut awaited = ends.iter().filter(|end| !has_arrived(*end));
            awaited.clone().any(|(id, _)| stalled.contains(id))
                || self.host.now().mono >= *taken + STALLED_AFTER && awaited.all(|(id, _)| is_current(id))
        };
        copier.pending.take_if(|pending| is_stale(pending));
        if let Some(Snapshot { ends, .. }) = &copier.pending {
            let problem = |(id, _)| Some((id, progress.get(id)?.status.problem.as_ref()?));
            let Some((&id, problem)) = ends.iter().filter(|end| !has_arrived(*end)).find_map(problem) else {
                return Ok(());
            };
            // The next snapshot may do without this partition.
            copier.pending = None;
            return Err(format!("they wait for {}: {problem}", self.host.catalog().name_of(id)));
        }
        let taken = self.host.now().mono;
        let metadata = client.metadata(self.host, Some(&mirror.cluster)).await;
        let mut metadata = metadata.inspect_err(|_| copier.handle_source_lost())?;
        // A topic that the source has deleted must not hold up the groups of the others.
        partitions.retain(|(topic, _), _| metadata.topics.contains_key(topic));
        let (mut groups, unlisted) =
            self.listed_groups(client, mirror, &metadata, &partitions, false).await?;
        if !groups.is_empty() {
            metadata = client.metadata(self.host, Some(&mirror.cluster)).await?;
            if !copier.has_surveyed(&metadata) {
                (metadata, _) = self.survey(session, whole, mirror).await?;
                partitions = self.copied_partitions(mirror);
            }
            partitions.retain(|(topic, _), _| metadata.topics.contains_key(topic));
            let mut missing = whole.offsets.missing.iter();
            if let Some((topic, _)) = missing.find(|(_, since)| taken < **since + STALLED_AFTER) {
                return Err(format!("they wait for topic {topic:?}, which is not created yet"));
            }
        }
        let Copier { client, offsets: copier, .. } = whole;
        let stalled: Vec<PartitionId> =
            partitions.values().copied().filter(|id| stalled.contains(id)).collect();
        session.report.borrow_mut().stalled =
            stalled.iter().map(|&id| self.host.catalog().name_of(id)).collect();
        let mut ends: SortedMap<_, _> = stalled.iter().filter_map(|id| Some((*id, end_of(id)?))).collect();
        let stalled = SortedSet::from_iter(stalled);
        partitions.retain(|_, id| !stalled.contains(id));
        for (name, end) in
            client.offsets(self.host, &leaders(&metadata, &partitions)?, Position::HighWatermark).await
        {
            ends.insert(partitions[&name], end.map_err(|error| about(&name, &error))?);
        }
        // A group whose topics are promoted is this cluster's own.
        let is_partial = self
            .host
            .catalog()
            .topics_of_mirror(&mirror.spec.name)
            .any(|(_, it)| it.state != TopicState::Mirroring);
        let is_complete = unlisted.is_none();
        if is_complete {
            let names = groups.iter().map(|group| &group.offsets.group).collect();
            session.report.borrow_mut().retain_groups(&names, is_partial);
        }
        let problem = unlisted.or_else(|| groups.iter().find_map(|group| group.problem.clone()));
        groups.retain(|group| group.problem.is_none());
        if mirror.scratch.is_none() && groups.iter().any(|group| group.is_queue) {
            // A failed job counts as finished, so a queue's progress waits for its dead-letter topic however long that takes.
            let awaited = self.topics_without_letters(mirror, &metadata);
            groups.retain(|it| {
                !it.is_queue || it.offsets.offsets.iter().all(|(id, ..)| !awaited.contains(&id.topic))
            });
        }
        copier.pending = Some(Snapshot { taken, is_complete, groups, ends });
        problem.map_or(Ok(()), Err)
    }

    /// Returns those of the `still` partitions that are not merely waiting for their turn.
    async fn find_stalled(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        (partitions, still): (&SortedMap<Name, PartitionId>, &SortedSet<PartitionId>),
        progress: &SortedMap<PartitionId, Progress>,
    ) -> Result<SortedSet<PartitionId>> {
        if still.is_empty() {
            return Ok(SortedSet::new());
        }
        let metadata = client.metadata(self.host, Some(&mirror.cluster)).await?;
        let names = partitions.iter().filter(|(_, id)| still.contains(id));
        let leaders: Vec<_> = names
            .clone()
            .filter_map(|(name, _)| Some((name.clone(), metadata.leader(name).ok()?.clone())))
            .collect();
        let stable_ends = client.offsets(self.host, &leaders, Position::StableEnd).await;
        let can_advance = |name, id| {
            let status = &progress.get(id)?.status;
            Some(status.problem.is_none() && status.end? < *stable_ends.get(name)?.as_ref().ok()?)
        };
        Ok(names.filter(|&(name, id)| can_advance(name, id) != Some(true)).map(|(_, &id)| id).collect())
    }

    /// Commits the offsets that have changed, of the partitions in `ends` and not beyond those.
    pub(crate) async fn commit(
        &self,
        session: &Session,
        copier: &mut OffsetCopier,
        mut groups: Vec<Group>,
        ends: &SortedMap<PartitionId, Offset>,
    ) -> Result<()> {
        let now = self.host.now().mono;
        copier.committed.retain(|_, (_, at)| now < *at + RECOMMIT_INTERVAL);
        let is_copied = |id: &PartitionId| self.is_copied(*id) && ends.contains_key(id);
        groups.retain(|Group { offsets: it, .. }| {
            it.offsets.is_empty() || it.offsets.iter().any(|(id, ..)| is_copied(id))
        });
        for Group { offsets: group, .. } in &mut groups {
            group.offsets.retain(|(id, ..)| is_copied(id));
            // Before the start, a consumer would find its offset out of range, and might skip to the end.
            let start = |id| self.host.catalog().mirrors().start(id);
            let before_start = &mut session.report.borrow_mut().before_start;
            if group.offsets.iter().any(|(id, offset, _)| *offset < start(*id)) {
                before_start.insert(group.group.clone());
            } else if !group.offsets.is_empty() {
                before_start.remove(&group.group);
            }
            group
                .offsets
                .iter_mut()
                .for_each(|(id, offset, _)| *offset = ends[id].min(start(*id).max(*offset)));
        }
        groups.retain(|Group { offsets: it, is_queue, .. }| {
            (*is_queue || !it.offsets.is_empty())
                && copier.committed.get(&it.group).is_none_or(|(last, _)| last != it)
        });
        let is_complete = |topic: &TopicId| {
            let catalog = self.host.catalog();
            catalog
                .by_id(*topic)
                .is_some_and(|it| it.partition_ids().all(|id| self.is_copied(id) && ends.contains_key(&id)))
        };
        let mut complete: SortedSet<TopicId> = ends.keys().map(|id| id.topic).collect();
        complete.retain(is_complete);
        let mut pending = None;
        for page in groups.chunks(GROUPS_PER_COMMIT) {
            let mut results = self.store_offsets(page, &complete).await;
            for Group { offsets: group, is_queue, .. } in page {
                let Some((name, result)) = results.remove_entry(&group.group) else {
                    pending = Some(format!("the coordinator of group {:?} is not ready", group.group));
                    continue;
                };
                if result == Committed::Done {
                    copier.committed.insert(name.clone(), (group.clone(), now));
                }
                let mut report = session.report.borrow_mut();
                report.queues.extend(is_queue.then(|| name.clone()));
                report.groups.insert(name, result);
            }
        }
        pending.map_or(Ok(()), Err)
    }
}
