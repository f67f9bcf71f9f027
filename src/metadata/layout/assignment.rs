//! Manual replica assignments for new partitions.

use core::fmt;
use core::str::FromStr;

use ringmain_wire::ids::{NodeId, PartitionIndex, TopicId};

use super::deciding::MoveError;
use super::placements::ReplicaLists;
use crate::catalog::{Catalog, PartitionChanges, Topic};

/// The most replicas in one assignment, which has to fit into a metadata record.
pub(crate) const REPLICAS_MAX: usize = 50_000;

/// The nodes of each new partition, preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment(pub Vec<Vec<NodeId>>);

/// Why an assignment is invalid.
#[derive(Debug)]
pub enum AssignmentError {
    /// A partition cannot be placed on its nodes.
    Nodes(MoveError),
    /// A partition has the first number of replicas, and should have the second.
    Replicas(usize, usize),
    /// The first number of partitions is assigned, and the second is created.
    Partitions(usize, u32),
    /// All nodes of this partition are down.
    Down(u32),
    /// It has more replicas than one request may assign.
    TooLarge,
}

impl FromStr for Assignment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.split([',', ':']).nth(REPLICAS_MAX).is_some() {
            return Err("it has too many replicas for one request");
        }
        let nodes = |list: &str| list.split(':').map(|node| node.trim().parse().map(NodeId)).collect();
        let partitions: Result<Vec<Vec<NodeId>>, core::num::ParseIntError> =
            text.split(',').map(nodes).collect();
        partitions.map(Self).map_err(
            |_| "write node ids with colons between replicas and commas between partitions, as in 1:2,2:3",
        )
    }
}

impl fmt::Display for Assignment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &Vec<NodeId>| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(":");
        out.write_str(&self.0.iter().map(list).collect::<Vec<_>>().join(","))
    }
}

impl Assignment {
    /// Returns the number of partitions.
    pub fn partitions(&self) -> u32 {
        u32::try_from(self.0.len()).unwrap_or(u32::MAX)
    }

    /// Returns the number of replicas of the first partition.
    pub fn replication_factor(&self) -> u16 {
        u16::try_from(self.0.first().map_or(0, Vec::len)).unwrap_or(u16::MAX)
    }

    /// Validates the assignment of the partitions that bring `topic`, or a new one, to `total`. A node that runs `alone` is no member.
    ///
    /// # Errors
    /// Returns the first problem.
    pub fn check(
        &self,
        catalog: &Catalog,
        alone: Option<NodeId>,
        topic: Option<&Topic>,
        total: u32,
    ) -> Result<(), AssignmentError> {
        let added = total.saturating_sub(topic.map_or(0, |topic| topic.partitions));
        if self.partitions() != added {
            return Err(AssignmentError::Partitions(self.0.len(), added));
        }
        if self.0.iter().map(Vec::len).sum::<usize>() > REPLICAS_MAX {
            return Err(AssignmentError::TooLarge);
        }
        let existing = topic.map(|topic| topic.placements.target(PartitionIndex(0)).len().max(1));
        let expected = existing.unwrap_or(self.replication_factor().into());
        for nodes in &self.0 {
            let problem = nodes.iter().enumerate().find_map(|(position, &node)| {
                if !catalog.is_member(node) && alone != Some(node) {
                    Some(MoveError::NotMember(node))
                } else if nodes[..position].contains(&node) {
                    Some(MoveError::Twice(node))
                } else {
                    catalog.layout.leaving.contains(&node).then_some(MoveError::Leaving(node))
                }
            });
            if let Some(problem) = problem.or(nodes.is_empty().then_some(MoveError::Nowhere)) {
                return Err(AssignmentError::Nodes(problem));
            }
            if nodes.len() != expected {
                return Err(AssignmentError::Replicas(nodes.len(), expected));
            }
        }
        Ok(())
    }
}

impl Catalog {
    /// Returns the topic with this name, and the number of partitions that it has once those of `assignment` are added.
    pub fn grown_by(&self, topic: &str, assignment: &Assignment) -> Option<(TopicId, u32)> {
        let topic = self.by_name(topic)?;
        Some((topic.id, topic.partitions.checked_add(assignment.partitions())?))
    }

    /// Raises a topic's number of partitions.
    pub(crate) fn add_partitions(
        &mut self,
        id: TopicId,
        partitions: u32,
        assignment: Option<Assignment>,
    ) -> PartitionChanges {
        let Some(topic) = self.topics.get_mut(&id) else { return PartitionChanges::default() };
        let before = topic.partitions;
        topic.partitions = before.max(partitions);
        let created = topic.partition_ids().skip(before as usize).collect();
        self.assign(id, before, assignment);
        PartitionChanges { created, ..PartitionChanges::default() }
    }

    /// Places a topic's new partitions, starting at index `first`: as assigned, or else automatically.
    pub(crate) fn assign(&mut self, id: TopicId, first: u32, assignment: Option<Assignment>) {
        let disks =
            |nodes: Vec<NodeId>| nodes.into_iter().map(|node| self.disk_of(node)).collect::<Option<Vec<_>>>();
        let rows: Option<Vec<_>> =
            assignment.and_then(|assignment| assignment.0.into_iter().map(disks).collect());
        let Some(mut rows) = rows else { return self.place(id, first) };
        // A partition uses the row at its index modulo the number of rows.
        let shift = first as usize % rows.len();
        rows.rotate_right(shift);
        self.topics
            .entry(id)
            .and_modify(|topic| topic.placements.begin(first, ReplicaLists::of(rows.into_iter())));
    }
}
