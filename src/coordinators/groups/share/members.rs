//! The members of a share group, and their assignments. They are not logged: a new coordinator tells members to join again.
//!
//! Some clients fetch from one node at a time, so a record on another node would wait for their poll to end. Each member is therefore
//! assigned all partitions that one node leads. A node without members of its own is assigned to everybody, and a partition with a
//! [backlog](super::backlog) to all members whose own partitions have none.

use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::queues::{MEMBER_ID_BYTES_MAX, QueueError, QueueHeartbeat, QueueMember};

use super::ShareMetadata;
use super::backlog::Backlog;

const MEMBERS_MAX: usize = 1_000;
const JOINING_EPOCH: i32 = 0;
pub(super) const LEAVING_EPOCH: i32 = -1;

#[derive(Debug, Default)]
struct Member {
    /// Its identity and subscription, and the epoch that it last sent. That stays valid, because the response may be lost.
    heartbeat: QueueHeartbeat,
    epoch: i32,
    /// After this time it has missed a heartbeat, and its partitions are also assigned to others.
    live_until: Mono,
    node: Option<NodeId>,
    spans_nodes: bool,
    assignment: Vec<PartitionId>,
}

impl Member {
    fn bytes(&self) -> usize {
        heartbeat_bytes(&self.heartbeat) + size_of_val(self.assignment.as_slice())
    }
}

/// Estimates the memory of a member without its assignment.
pub(super) fn heartbeat_bytes(beat: &QueueHeartbeat) -> usize {
    let texts = beat.topics.iter().flatten().chain(&beat.rack).chain([&beat.client_id, &beat.client_host]);
    2 * size_of::<Member>() + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
}

#[derive(Debug, Default)]
pub(super) struct Members {
    by_id: SortedMap<String, Member>,
    pub(super) epoch: i32,
    pub(super) bytes: usize,
    /// The number of members with partitions of several nodes.
    pub(super) spanning_nodes: usize,
}

impl Members {
    pub(super) fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the ids of the members, unless one of them is live.
    pub(super) fn all_silent(&self, now: Mono) -> Option<Vec<String>> {
        self.by_id.iter().map(|(id, member)| (now >= member.live_until).then(|| id.clone())).collect()
    }

    /// Handles the heartbeat of a member that joins or stays. Returns its epoch, and its assignment unless it has that already.
    pub(super) fn heartbeat(
        &mut self,
        now: Mono,
        live_until: Mono,
        beat: QueueHeartbeat,
        (metadata, backlogs): (&ShareMetadata<'_>, &SortedMap<PartitionId, Backlog>),
    ) -> Result<(i32, Option<Vec<PartitionId>>), QueueError> {
        let is_joining = beat.epoch == JOINING_EPOCH;
        let lacks_topics = is_joining && beat.topics.as_ref().is_none_or(Vec::is_empty);
        if lacks_topics
            || beat.epoch < JOINING_EPOCH
            || !(1..=MEMBER_ID_BYTES_MAX).contains(&beat.member.len())
        {
            return Err(QueueError::InvalidRequest);
        }
        match self.by_id.get(&beat.member) {
            None if !is_joining => return Err(QueueError::UnknownMember),
            None if self.count() >= MEMBERS_MAX => return Err(QueueError::Full),
            Some(known) if ![JOINING_EPOCH, known.epoch, known.heartbeat.epoch].contains(&beat.epoch) => {
                return Err(QueueError::FencedMemberEpoch);
            }
            _ => {}
        }
        let (before, has_subscribed) = (self.take(&beat.member).unwrap_or_default(), beat.topics.is_some());
        let mut topics = beat.topics.or(before.heartbeat.topics).unwrap_or_default();
        topics.sort_unstable();
        topics.dedup();
        let heartbeat =
            QueueHeartbeat { topics: Some(topics), rack: beat.rack.or(before.heartbeat.rack), ..beat };
        let mut member = Member { heartbeat, live_until, ..before };
        if self.assign(now, &mut member, metadata, backlogs) || is_joining {
            member.epoch = self.next_epoch();
        }
        let is_outdated = has_subscribed || member.epoch != member.heartbeat.epoch;
        let response = (member.epoch, is_outdated.then(|| member.assignment.clone()));
        self.bytes += member.bytes();
        self.spanning_nodes += usize::from(member.spans_nodes);
        self.by_id.insert(member.heartbeat.member.clone(), member);
        Ok(response)
    }

    /// Updates the assignment of a member that is not in the map. Returns whether it has changed.
    fn assign(
        &self,
        now: Mono,
        member: &mut Member,
        metadata: &ShareMetadata<'_>,
        backlogs: &SortedMap<PartitionId, Backlog>,
    ) -> bool {
        let QueueHeartbeat { topics, reads_all, .. } = &member.heartbeat;
        let subscribed = topics.iter().flatten().filter_map(|name| metadata.catalog.by_name(name));
        let leader = |id| (metadata.leader)(id).filter(|_| !reads_all);
        let mut partitions: Vec<_> =
            subscribed.flat_map(|topic| topic.partition_ids()).map(|id| (id, leader(id))).collect();
        let peers: Vec<&Member> =
            self.by_id.values().filter(|it| now < it.live_until && it.heartbeat.topics == *topics).collect();

        let mut nodes: SortedMap<NodeId, NodeLoad> = SortedMap::new();
        for node in partitions.iter().filter_map(|&(_, leader)| leader) {
            nodes.entry(node).or_default().partitions += 1;
        }
        for node in peers.iter().filter_map(|peer| peer.node) {
            nodes.entry(node).and_modify(|load| load.members += 1);
        }
        let least_served = nodes
            .iter()
            .min_by_key(|&(&node, load)| (load.members_per_partition(), Some(node) != member.node));
        member.node = least_served.map(|(&node, _)| node);

        let backlog = |id| backlogs.get(&id).copied().unwrap_or_default();
        let keeps_up = !partitions.iter().any(|&(id, leader)| leader == member.node && backlog(id).lags(now));
        // A member gives a partition up only when another one has it.
        let has = |member: &Member, id| member.assignment.binary_search(&id).is_ok();
        partitions.retain(|&(id, leader)| {
            leader.is_none_or(|node| leader == member.node || nodes[&node].members == 0)
                || keeps_up && backlog(id).is_shared(now)
                || has(member, id) && !peers.iter().any(|peer| has(peer, id))
        });
        partitions.sort_unstable();
        member.spans_nodes = partitions.iter().any(|&(_, leader)| leader != member.node);
        let before =
            core::mem::replace(&mut member.assignment, partitions.iter().map(|&(id, _)| id).collect());
        before != member.assignment
    }

    /// Removes a member that has left or timed out. Returns its assignment.
    pub(super) fn remove(&mut self, id: &str) -> Result<Vec<PartitionId>, QueueError> {
        let member = self.take(id).ok_or(QueueError::UnknownMember)?;
        self.next_epoch();
        Ok(member.assignment)
    }

    fn take(&mut self, id: &str) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        self.bytes -= member.bytes();
        self.spanning_nodes -= usize::from(member.spans_nodes);
        Some(member)
    }

    fn next_epoch(&mut self) -> i32 {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.epoch
    }

    pub(super) fn describe(&self) -> Vec<QueueMember> {
        let describe = |member: &Member| QueueMember {
            heartbeat: QueueHeartbeat { epoch: member.epoch, ..member.heartbeat.clone() },
            assignment: member.assignment.clone(),
        };
        self.by_id.values().map(describe).collect()
    }
}

/// The subscribed partitions that a node leads, and the other members that fetch from it.
#[derive(Default)]
struct NodeLoad {
    partitions: u64,
    members: u64,
}

impl NodeLoad {
    /// Returns the ratio in fixed point.
    const fn members_per_partition(&self) -> u64 {
        (self.members << 32) / self.partitions
    }
}
