//! Applies decided changes to the layout. A change that is no longer valid when it is applied is ignored, identically on every node.

use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::layout::Recovery;

use super::placements::ReplicaLists;
use super::spread::{self, Avoided, Location};
use super::{LayoutChange, Move, Placed, Step, planning};
use crate::catalog::{Catalog, REPLICATION_FACTOR_DEFAULT};

/// Returns the current replica id of the node of `replica`.
fn current(members: &[ReplicaId], replica: ReplicaId) -> ReplicaId {
    members.iter().copied().find(|member| member.node == replica.node).unwrap_or(replica)
}

impl Catalog {
    /// Returns the members that can take new replicas, with their racks and hosts.
    pub(super) fn locations(&self) -> Vec<Location<'_>> {
        self.staying()
            .map(|node| Location { node, rack: self.layout.rack(node), host: self.layout.host(node) })
            .collect()
    }

    /// Places a topic's new partitions, starting at index `first`. Each replica votes with its node's current disk: a lost disk never
    /// votes, and two of those would leave no majority.
    pub(crate) fn place(&mut self, id: TopicId, first: u32) {
        let Some(topic) = self.topics.get(&id).filter(|topic| first < topic.partitions) else { return };
        let added = topic.partitions - first;
        let width = match first {
            0 => usize::from(topic.replication_factor),
            _ => topic.placements.target(PartitionIndex(0)).len(),
        };
        let mut followers = self.layout.followers.take();
        let rows = if self.has_layout() {
            let replicas_needed = (width / 2 + 1).max(topic.min_insync_replicas() as usize);
            let avoided = Avoided { nodes: self.unavailable_nodes(), replicas_needed };
            let nodes = self.locations();
            let mut rows = spread::rows(&nodes, width, (first, self.layout.placed), avoided);
            if let Some(followers) = &mut followers {
                rows = spread::even_out(rows, &nodes, first..topic.partitions, avoided, followers);
            }
            let disks = |row: Vec<NodeId>| row.into_iter().filter_map(|node| self.disk_of(node)).collect();
            ReplicaLists::of(rows.into_iter().map(disks))
        } else if first == 0 {
            ReplicaLists::round(&self.members, width)
        } else {
            topic.placements.initial_placement(|replica| current(&self.members, replica))
        };
        self.layout.followers = followers;
        self.layout.placed += u64::from(added);
        self.topics.entry(id).and_modify(|topic| topic.placements.begin(first, rows));
    }

    /// Records the founding members of the cluster, or their new disks.
    pub(crate) fn set_members(&mut self, founder: NodeId, members: &[ReplicaId]) {
        members.iter().for_each(|&disk| self.note_replaced_disk(disk));
        self.layout.former_disks += self.members.iter().filter(|&&it| current(members, it) != it).count();
        if self.has_layout() && !self.members.is_empty() {
            // Other nodes may have joined or left since this change was logged.
            self.members.iter_mut().for_each(|member| *member = current(members, *member));
            return;
        }
        self.members = members.to_vec();
        self.members.sort_unstable();
        let founder: Vec<ReplicaId> = self.disk_of(founder).into_iter().collect();
        for topic in self.topics.values_mut().filter(|topic| topic.placements.is_empty()) {
            topic.placements.begin(0, ReplicaLists::round(&founder, 1));
        }
    }

    /// Drops the moves of a deleted topic.
    pub(crate) fn drop_moves(&mut self, topic: TopicId) {
        let before = self.layout.moving.len();
        self.layout.moving.retain(|id| id.topic != topic);
        if self.layout.moving.len() < before {
            self.clear_throttle();
        }
    }

    /// Applies a layout change and returns the affected partitions.
    pub(crate) fn change_layout(&mut self, change: &LayoutChange) -> Vec<PartitionId> {
        self.layout.edition += 1;
        let voters: Vec<NodeId> = self.voters().map(|voter| voter.node).collect();
        let mut affected = Vec::new();
        match change {
            &LayoutChange::Admit { node: Some(node), disk, ref site, at } if !self.is_member(node) => {
                self.members.push(ReplicaId { node, copy: disk });
                self.members.sort_unstable();
                self.layout.sites.insert(node, site.clone());
                self.layout.joined.insert(node, at);
                self.layout.former.remove(&node);
            }
            LayoutChange::Admit { .. } => {}
            LayoutChange::Describe(sites) => {
                let members: Vec<_> =
                    sites.iter().filter(|(node, _)| self.is_member(*node)).cloned().collect();
                self.layout.sites.extend(members);
            }
            &LayoutChange::Leave { node, is_leaving, throttle } => {
                if !is_leaving {
                    self.layout.leaving.remove(&node);
                } else if self.is_member(node) {
                    self.layout.leaving.insert(node);
                }
                self.set_throttle(throttle);
            }
            &LayoutChange::Forget(node) => self.forget_node(node),
            LayoutChange::Move { moves, throttle, is_planned } => {
                affected = moves.iter().filter_map(|wanted| self.send(wanted, *is_planned)).collect();
                self.set_throttle(*throttle);
            }
            LayoutChange::Advance { permitted, done } => affected = self.advance(permitted, done),
            LayoutChange::Rates { node, rates } => {
                for &(rate, bytes) in rates {
                    match bytes {
                        Some(bytes) => self.layout.rates.insert((*node, rate), bytes),
                        None => self.layout.rates.remove(&(*node, rate)),
                    };
                }
            }
            &LayoutChange::Recovered { node, at } => self.layout.recoveries.push(Recovery { node, at }),
        }
        self.layout.voters = spread::voters(&self.locations(), &voters);
        self.update_replication_factors(&affected);
        self.clear_throttle();
        affected
    }

    fn set_throttle(&mut self, throttle: Option<u64>) {
        if let Some(bytes) = throttle {
            self.layout.throttle = Some(bytes).filter(|&bytes| bytes > 0);
        }
    }

    /// Returns whether any moves are in progress or will be started automatically.
    pub(super) fn has_moves(&self) -> bool {
        let grows = |topic| planning::grows(self, topic);
        !self.layout.moving.is_empty() || !self.layout.leaving.is_empty() || self.stored_topics().any(grows)
    }

    fn clear_throttle(&mut self) {
        if self.layout.throttle.is_some() && !self.has_moves() {
            self.layout.throttle = None;
        }
    }

    fn forget_node(&mut self, node: NodeId) {
        let Some(member) = self.disk_of(node).filter(|_| self.layout.leaving.contains(&node)) else { return };
        self.members.retain(|other| *other != member);
        self.layout.former_disks += 1;
        self.layout.leaving.remove(&node);
        self.layout.sites.remove(&node);
        self.layout.hosts.remove(&node);
        self.layout.joined.remove(&node);
        self.layout.availability.forget(node);
        self.layout.rates.retain(|(of, _), _| *of != Some(node));
        self.layout.former.insert(node, member.copy);
    }

    fn send(&mut self, Move { partition: id, nodes }: &Move, is_planned: bool) -> Option<PartitionId> {
        // Cancelling a move or requesting a different number of replicas counts as choosing the replication factor.
        let has_chosen =
            !is_planned && nodes.as_ref().is_none_or(|nodes| nodes.len() != self.target(*id).len());
        let nodes = nodes.clone().unwrap_or_else(|| self.settled(*id));
        let is_possible =
            !nodes.is_empty() && !self.awaits_disk(*id) && nodes.iter().all(|node| self.is_member(*node));
        let topic = self
            .topics
            .get_mut(&id.topic)
            .filter(|topic| is_possible && id.index.get() < topic.partitions)?;
        topic.wants_replicas &= !has_chosen;
        if topic
            .placements
            .send(id.index, &nodes, self.layout.edition, |replica| current(&self.members, replica))
        {
            self.layout.moving.insert(*id);
        } else {
            self.layout.moving.remove(id);
        }
        Some(*id)
    }

    fn advance(&mut self, permitted: &[Step], done: &[Step]) -> Vec<PartitionId> {
        let (edition, mut affected) = (self.layout.edition, Vec::new());
        for step in permitted {
            if let Some(placed) = self.placed_mut(step.partition).filter(|placed| placed.lacks_permit(step)) {
                placed.permit(step.epoch, edition);
                affected.push(step.partition);
            }
        }
        for step in done {
            if let Some(placed) = self.placed_mut(step.partition).filter(|placed| placed.ends_with(step)) {
                placed.settle(edition);
                self.layout.moving.remove(&step.partition);
                affected.push(step.partition);
            }
        }
        affected
    }

    fn placed_mut(&mut self, id: PartitionId) -> Option<&mut Placed> {
        self.topics.get_mut(&id.topic)?.placements.placed_mut(id.index)
    }

    /// Updates the replication factor of the topics of these partitions. As in Kafka, it is that of the first partition.
    fn update_replication_factors(&mut self, affected: &[PartitionId]) {
        let topics: SortedSet<TopicId> = affected.iter().map(|id| id.topic).collect();
        for id in topics {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            let replicas = |index| topic.placements.settled(PartitionIndex(index)).len();
            let (first, last) = (replicas(0), replicas(topic.partitions - 1));
            // Partitions get their replicas in order, so checking the last one usually suffices.
            let lacks = |count: usize| count < usize::from(REPLICATION_FACTOR_DEFAULT);
            topic.wants_replicas =
                topic.wants_replicas && (lacks(last) || (0..topic.partitions).map(replicas).any(lacks));
            topic.replication_factor = u16::try_from(first).unwrap_or(u16::MAX);
        }
    }
}
