//! Stores the offsets of the source's groups in this cluster. A group that has read further here than at the source is not set back.

use core::cell::RefCell;

use futures_util::future::join_all;
use ringmain_coordinators::groups::{
    self, Caller, CommitOffset, CommitOffsets, FetchOffsets, GroupError, GroupReply, OFFSETS_TOPIC, Request,
};
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::native::queues::{QueueAction, QueueDescription, QueueError, QueueGroupResponse};

use crate::Service;
use crate::groups::Group;
use crate::host::{Committed, GroupOffsets};

/// Unchanged offsets are committed again after this time, so that they do not expire.
const REFRESH_INTERVAL_MS: i64 = 60 * 60 * 1_000;

type Offsets = SortedMap<PartitionId, Offset>;

/// The offsets that this node has last copied, by group. Only those follow the source backwards, because any other may be a consumer's.
#[derive(Default)]
pub(crate) struct CopiedOffsets(RefCell<SortedMap<String, Offsets>>);

impl CopiedOffsets {
    pub(crate) fn clear(&self) {
        self.0.take();
    }

    /// Removes the offsets that must not replace the `local` ones. Returns whether there were any.
    fn keep_local(&self, group: &mut GroupOffsets, local: &Offsets) -> bool {
        let (all, count) = (self.0.borrow(), group.offsets.len());
        let is_copied = |id, offset| all.get(&group.group).and_then(|copied| copied.get(&id)) == Some(offset);
        group.offsets.retain(|&(id, offset, _)| {
            local.get(&id).is_none_or(|local| *local <= offset || is_copied(id, local))
        });
        group.offsets.len() < count
    }

    fn record(&self, GroupOffsets { group, offsets }: &GroupOffsets) {
        let mut all = self.0.borrow_mut();
        all.entry(group.clone()).or_default().extend(offsets.iter().map(|&(id, offset, _)| (id, offset)));
    }
}

impl Service<'_> {
    /// Has each group's coordinator store its offsets. Groups that have no result can be tried again.
    pub(crate) async fn store_offsets(&self, groups: &[Group]) -> SortedMap<String, Committed> {
        let of_kind =
            |is_queue| groups.iter().filter(move |it| it.is_queue == is_queue).map(|it| it.offsets.clone());
        let nodes = rpc::call_all::<Vec<(String, Committed)>>(
            &self.host.node,
            &Rpc::Commit(of_kind(false).collect()),
            rpc::TIMEOUT,
        )
        .await;
        let queues = join_all(of_kind(true).map(|queue| self.move_queue(queue))).await;
        nodes.into_values().flatten().chain(queues.into_iter().flatten()).collect()
    }

    /// Commits the offsets of those of `groups` that this node coordinates.
    pub(crate) async fn commit_here(&self, groups: Vec<GroupOffsets>) -> Vec<(String, Committed)> {
        join_all(groups.into_iter().map(|group| self.commit_group(group)))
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

    async fn commit_group(&self, mut group: GroupOffsets) -> Option<(String, Committed)> {
        let local = self.local_offsets(&group.group).await?;
        let offsets = local.iter().map(|(&id, committed)| (id, committed.offset)).collect();
        let result = if self.state.copied_offsets.keep_local(&mut group, &offsets) {
            Committed::InUse
        } else {
            Committed::Done
        };
        let fresh_from = self.host.now().wall.get() - REFRESH_INTERVAL_MS;
        let is_stored = |(id, offset, metadata): &(PartitionId, Offset, String)| {
            local.get(id).is_some_and(|it| {
                (it.offset, &it.metadata) == (*offset, metadata) && it.at.get() > fresh_from
            })
        };
        if group.offsets.iter().all(is_stored) {
            self.state.copied_offsets.record(&group);
            return Some((group.group, result));
        }
        let offset = |(id, offset, metadata): &(PartitionId, Offset, String)| {
            let (topic, metadata) = (self.unpromoted_name(*id)?, metadata.clone());
            Some(CommitOffset {
                topic,
                partition: id.index,
                offset: *offset,
                leader_epoch: LeaderEpoch(-1),
                metadata,
            })
        };
        let offsets = group.offsets.iter().map(offset).collect::<Option<_>>()?;
        let from = Caller { group: group.group.clone(), generation: -1, ..Caller::default() };
        let commit = Request::Commit(CommitOffsets { from, retention: None, offsets });
        let GroupReply::Commit(results) = self.host.call_group(commit).await else { return None };
        let result = match results.and_then(|results| results.into_iter().collect()) {
            Ok(()) => {
                self.state.copied_offsets.record(&group);
                result
            }
            Err(error) if is_transient(&error) => return None,
            Err(GroupError::UnknownMember | GroupError::StaleGeneration | GroupError::Rebalancing) => {
                Committed::InUse
            }
            Err(error) => Committed::Refused(format!("{error:?}")),
        };
        Some((group.group, result))
    }

    /// Sets the start offsets of a share group.
    async fn move_queue(&self, mut queue: GroupOffsets) -> Option<(String, Committed)> {
        let failed = |error| match error {
            QueueError::NotLeader
            | QueueError::Loading
            | QueueError::Unavailable
            | QueueError::UnknownPartition => None,
            QueueError::NotEmpty => Some(Committed::InUse),
            error => Some(Committed::Refused(format!("{error:?}"))),
        };
        let local: Offsets = match self.host.call_queue(&queue.group, QueueAction::Describe).await {
            QueueGroupResponse::Described(QueueDescription { partitions, .. }) => {
                partitions.into_iter().map(|it| (it.partition, it.start)).collect()
            }
            QueueGroupResponse::Failed(QueueError::UnknownGroup) => Offsets::new(),
            QueueGroupResponse::Failed(error) => return Some((queue.group, failed(error)?)),
            _ => return None,
        };
        let reads_own_topics =
            local.keys().any(|id| !self.host.catalog().mirrors().topics.contains_key(&id.topic));
        let is_in_use = self.state.copied_offsets.keep_local(&mut queue, &local) || reads_own_topics;
        let changed = queue.offsets.iter().filter(|(id, offset, _)| local.get(id) != Some(offset));
        let changed: Vec<_> = changed
            .map(|&(id, offset, _)| self.unpromoted_name(id).map(|_| (id, offset)))
            .collect::<Option<_>>()?;
        if !changed.is_empty()
            && let QueueGroupResponse::Failed(error) =
                self.host.call_queue(&queue.group, QueueAction::AlterOffsets(changed)).await
        {
            return Some((queue.group, failed(error)?));
        }
        self.state.copied_offsets.record(&queue);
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
