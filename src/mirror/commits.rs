//! Stores the offsets of the source's groups in this cluster. A group that has read further here than at the source is not set back.

use futures_util::future::join_all;
use ringmain_coordinators::groups::{
    self, Caller, CommitOffset, CommitOffsets, DeleteOffsets, FetchOffsets, GroupError, GroupReply,
    OFFSETS_TOPIC, Request,
};
use ringmain_metadata::mirror::{COPIED_EPOCH, is_copied};
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use ringmain_wire::native::queues::{
    QueueAction, QueueDescription, QueueError, QueueGroupResponse, QueuePartition,
};

use crate::Service;
use crate::groups::Group;
use crate::host::{Committed, GroupOffsets};

/// Unchanged offsets are committed again after this time, so that they do not expire.
const REFRESH_INTERVAL_MS: i64 = 60 * 60 * 1_000;

/// Removes the offsets that would set back what consumers have `read` here. Returns whether there were any.
fn keep_local(group: &mut GroupOffsets, read: &SortedMap<PartitionId, Offset>) -> bool {
    let count = group.offsets.len();
    group.offsets.retain(|(id, offset, _)| read.get(id).is_none_or(|local| local <= offset));
    group.offsets.len() < count
}

impl Service<'_> {
    /// Has each group's coordinator store its offsets. In the `complete` topics the source has no others, so those that were copied
    /// earlier are dropped. Groups that have no result can be tried again.
    pub(crate) async fn store_offsets(
        &self,
        groups: &[Group],
        complete: &SortedSet<TopicId>,
    ) -> SortedMap<String, Committed> {
        let of_kind = |is_queue| groups.iter().filter(move |it| it.is_queue == is_queue);
        let offsets = of_kind(false).map(|it| it.offsets.clone()).collect();
        let request = Rpc::ReplaceOffsets(Box::new((offsets, complete.iter().copied().collect())));
        let nodes = rpc::call_all::<Vec<(String, Committed)>>(&self.host.node, &request, rpc::TIMEOUT).await;
        let queues = join_all(
            of_kind(true).map(|queue| self.move_queue(queue.offsets.clone(), &queue.lost, complete)),
        )
        .await;
        nodes.into_values().flatten().chain(queues.into_iter().flatten()).collect()
    }

    /// Commits the offsets of those of `groups` that this node coordinates.
    pub(crate) async fn commit_here(
        &self,
        groups: Vec<GroupOffsets>,
        complete: Vec<TopicId>,
    ) -> Vec<(String, Committed)> {
        let complete = SortedSet::from_iter(complete);
        join_all(groups.into_iter().map(|group| self.commit_group(group, &complete)))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns the name of a partition's topic, unless that is promoted: its consumers may have advanced since.
    fn unpromoted_name(&self, id: PartitionId) -> Option<String> {
        let catalog = self.host.catalog();
        Some(catalog.mirrors().unpromoted(id.topic).and(catalog.by_id(id.topic))?.name.clone())
    }

    /// Returns a consumer group's offsets, if this node is its coordinator.
    async fn local_offsets(&self, group: &str) -> Option<SortedMap<PartitionId, groups::Committed>> {
        if self.host.catalog().by_name(OFFSETS_TOPIC).is_none() {
            return Some(SortedMap::new());
        }
        let fetch = FetchOffsets { group: group.to_owned(), ..FetchOffsets::default() };
        let GroupReply::FetchOffsets(fetched) = self.host.call_group(Request::FetchOffsets(fetch)).await
        else {
            return None;
        };
        // The commit reports why a group cannot have offsets.
        let topics =
            fetched.or_else(|error| if is_transient(&error) { Err(error) } else { Ok(Vec::new()) }).ok()?;
        let (catalog, mut offsets) = (self.host.catalog(), SortedMap::new());
        for (topic, fetched) in
            topics.iter().filter_map(|it| Some((catalog.by_name(&it.topic)?.id, &it.partitions)))
        {
            offsets.extend(
                fetched.iter().filter_map(|(index, it)| Some((PartitionId::new(topic, *index), it.clone()?))),
            );
        }
        Some(offsets)
    }

    async fn commit_group(
        &self,
        mut group: GroupOffsets,
        complete: &SortedSet<TopicId>,
    ) -> Option<(String, Committed)> {
        let local = self.local_offsets(&group.group).await?;
        let wanted: SortedSet<PartitionId> = group.offsets.iter().map(|(id, ..)| *id).collect();
        let stale = local.iter().filter(|(id, it)| {
            it.leader_epoch == COPIED_EPOCH && complete.contains(&id.topic) && !wanted.contains(id)
        });
        let partitions: Vec<_> =
            stale.filter_map(|(id, _)| Some((self.unpromoted_name(*id)?, id.index))).collect();
        if !partitions.is_empty() {
            let delete = Request::DeleteOffsets(DeleteOffsets { group: group.group.clone(), partitions });
            let GroupReply::DeleteOffsets(results) = self.host.call_group(delete).await else { return None };
            if let Err(error) = results.and_then(|results| results.into_iter().collect::<Result<(), _>>()) {
                return (!is_transient(&error)).then_some((group.group, Committed::InUse));
            }
        }
        let read = local
            .iter()
            .filter(|(_, it)| !is_copied(it.leader_epoch))
            .map(|(&id, it)| (id, it.offset))
            .collect();
        let result = if keep_local(&mut group, &read) { Committed::InUse } else { Committed::Done };
        let fresh_from = self.host.now().wall.get() - REFRESH_INTERVAL_MS;
        let is_stored = |(id, offset, metadata): &(PartitionId, Offset, String)| {
            local.get(id).is_some_and(|it| {
                (it.offset, &it.metadata) == (*offset, metadata)
                    && it.leader_epoch == COPIED_EPOCH
                    && it.at.get() > fresh_from
            })
        };
        if group.offsets.iter().all(is_stored) {
            return Some((group.group, result));
        }
        let offset = |(id, offset, metadata): &(PartitionId, Offset, String)| {
            let (topic, metadata) = (self.unpromoted_name(*id)?, metadata.clone());
            Some(CommitOffset {
                topic,
                partition: id.index,
                offset: *offset,
                leader_epoch: COPIED_EPOCH,
                metadata,
            })
        };
        let offsets = group.offsets.iter().map(offset).collect::<Option<_>>()?;
        let from = Caller { group: group.group.clone(), generation: -1, ..Caller::default() };
        let commit = Request::Commit(CommitOffsets { from, retention: None, offsets });
        let GroupReply::Commit(results) = self.host.call_group(commit).await else { return None };
        let result = match results.and_then(|results| results.into_iter().collect()) {
            Ok(()) => result,
            Err(error) if is_transient(&error) => return None,
            Err(GroupError::UnknownMember | GroupError::StaleGeneration | GroupError::Rebalancing) => {
                Committed::InUse
            }
            Err(error) => Committed::Refused(format!("{error:?}")),
        };
        Some((group.group, result))
    }

    /// Returns whether a queue has partitions that are not mirrored.
    pub(crate) fn has_own_topics(&self, partitions: &[QueuePartition]) -> bool {
        partitions.iter().any(|it| !self.host.catalog().mirrors().topics.contains_key(&it.partition.topic))
    }

    /// Sets the start offsets of a share group, and the jobs that it has `lost`.
    async fn move_queue(
        &self,
        mut queue: GroupOffsets,
        lost: &SortedMap<PartitionId, u64>,
        complete: &SortedSet<TopicId>,
    ) -> Option<(String, Committed)> {
        let is_unused = queue.offsets.is_empty();
        let failed = |error| match error {
            QueueError::NotLeader
            | QueueError::Loading
            | QueueError::Unavailable
            | QueueError::UnknownPartition => None,
            QueueError::NotEmpty => Some(Committed::InUse),
            // Nothing is lost.
            _ if is_unused => Some(Committed::InUse),
            error => Some(Committed::Refused(format!("{error:?}"))),
        };
        let (partitions, states) = match self.host.call_queue(&queue.group, QueueAction::Describe).await {
            (QueueGroupResponse::Described(QueueDescription { partitions, .. }), states) => {
                (partitions, states)
            }
            (QueueGroupResponse::Failed(QueueError::UnknownGroup), _) => Default::default(),
            (QueueGroupResponse::Failed(error), _) => return Some((queue.group, failed(error)?)),
            _ => return None,
        };
        // The source does not say where the queue would begin further topics, and their jobs must not be skipped.
        if !self.has_own_topics(&partitions)
            && let Err(error) = self.host.begin_queue_at_start(&queue.group).await
        {
            return Some((queue.group, failed(error)?));
        }
        let local: SortedMap<_, _> =
            partitions.iter().map(|it| (it.partition, (it.start, it.expired))).collect();
        // A state has no epoch until a leader has delivered from it.
        let read = partitions.iter().zip(states).filter(|(_, state)| state.leader_epoch >= LeaderEpoch(0));
        let read: SortedMap<_, _> = read.map(|(it, _)| (it.partition, it.start)).collect();
        let needed: SortedSet<TopicId> =
            queue.offsets.iter().map(|(id, ..)| id).chain(read.keys()).map(|id| id.topic).collect();
        let stale = local.keys().filter(|id| complete.contains(&id.topic) && !needed.contains(&id.topic));
        let stale: SortedSet<TopicId> =
            stale.filter_map(|id| self.unpromoted_name(*id).map(|_| id.topic)).collect();
        if !stale.is_empty()
            && let (QueueGroupResponse::Failed(error), _) = self
                .host
                .call_queue(&queue.group, QueueAction::DeleteOffsets(stale.into_iter().collect()))
                .await
        {
            return Some((queue.group, failed(error)?));
        }
        let is_in_use = keep_local(&mut queue, &read);
        // A state at the source's offset is replaced too, so that it follows a later seek backwards.
        let wanted =
            queue.offsets.iter().map(|&(id, offset, _)| (id, offset, lost.get(&id).copied().unwrap_or(0)));
        let changed = wanted
            .filter(|&(id, offset, lost)| local.get(&id) != Some(&(offset, lost)) || read.contains_key(&id));
        let changed: Vec<_> =
            changed.map(|it| self.unpromoted_name(it.0).map(|_| it)).collect::<Option<_>>()?;
        if !changed.is_empty()
            && let QueueGroupResponse::Failed(error) = self.host.copy_progress(&queue.group, changed).await
        {
            return Some((queue.group, failed(error)?));
        }
        Some((queue.group, if is_in_use { Committed::InUse } else { Committed::Done }))
    }
}

const fn is_transient(error: &GroupError) -> bool {
    matches!(
        error,
        GroupError::NotCoordinator
            | GroupError::Loading
            | GroupError::Unavailable
            | GroupError::UnknownPartition
    )
}
