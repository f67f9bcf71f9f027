//! Describes the layout for operators: its current state, the changes in progress, and what they wait for.

use ringmain_base::units::{format_duration, format_size};
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::layout::{Rate, deciding, planning};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::layout::{LayoutResponse, MoveProgress, NodeLayout, TopicLayout};
use ringmain_wire::plural::{agreeing, counted};

use crate::cluster::founding::named;
use crate::host::components::ShardState;

impl ShardState {
    /// On shard 0: describes the layout.
    pub(crate) fn describe_layout(&self, with_topics: bool) -> LayoutResponse {
        let (layout, here) = (self.catalog.layout(), self.identity.node);
        let members = self.catalog.members().iter().map(|member| member.node);
        let is_alone = self.cluster.is_none();
        let node = |node: NodeId| NodeLayout {
            node,
            rack: self.rack_of(node).map(str::to_owned),
            votes: is_alone || self.catalog.voters().any(|voter| voter.node == node),
            is_leaving: layout.leaving().contains(&node),
            joined: layout.joined(node),
        };
        let topic = |topic: &Topic| {
            let nodes =
                |id: PartitionId| if is_alone { vec![here] } else { topic.placements.target(id.index) };
            TopicLayout { name: topic.name.clone(), partitions: topic.partition_ids().map(nodes).collect() }
        };
        let ceilings = members
            .clone()
            .flat_map(|node| [Rate::Sent, Rate::Received].map(|rate| layout.ceiling(node, rate)));
        let planned: Vec<PartitionId> = planning::unplanned(&self.catalog).map(|(id, _)| id).collect();
        LayoutResponse {
            nodes: members.chain(is_alone.then_some(here)).map(node).collect(),
            former_nodes: layout
                .former()
                .keys()
                .copied()
                .chain(self.growth.is_dismissed.then_some(here))
                .collect(),
            moves: layout.moving().iter().filter_map(|&id| self.move_progress(id)).collect(),
            moves_planned: planned.len() as u64,
            throttle: ceilings.flatten().min(),
            gain: self.growth.progress.gain(),
            under_way: if self.growth.is_dismissed { Vec::new() } else { self.under_way(&planned) },
            recoveries: layout.recoveries().to_vec(),
            topics: self.catalog.topics().filter(|_| with_topics).map(topic).collect(),
        }
    }

    /// Whether `nodes` is just this node, which runs alone and so has all data.
    pub fn is_standalone_only(&self, nodes: &[NodeId]) -> bool {
        self.cluster.is_none() && nodes == [self.identity.node]
    }

    /// Returns the rack of a node. This node knows its own before the metadata does.
    pub fn rack_of(&self, node: NodeId) -> Option<&str> {
        if node == self.identity.node {
            self.growth.site.rack.as_deref()
        } else {
            self.catalog.layout().rack(node)
        }
    }

    fn move_progress(&self, id: PartitionId) -> Option<MoveProgress> {
        let report = self.growth.progress.of(id);
        Some(MoveProgress {
            topic: self.catalog.visible_topic_of(id)?.name.clone(),
            index: id.index,
            from: self.catalog.settled(id),
            to: self.catalog.target(id),
            bytes_left: report.and_then(|report| report.bytes_left),
            waits_for: report.map(|report| report.waits_for.clone()).unwrap_or_default(),
        })
    }

    fn under_way(&self, planned: &[PartitionId]) -> Vec<String> {
        let layout = self.catalog.layout();
        let leaving = layout.leaving().iter().map(|&node| {
            match self.catalog.partitions().filter(|&id| self.catalog.has_replica(node, id)).count() {
                0 => format!("node {node} is being decommissioned, and gives up its part in the metadata"),
                count => format!(
                    "node {node} is being decommissioned, and still has {}",
                    counted(count, "partition")
                ),
            }
        });
        let growing = self.catalog.topics().filter(|topic| planning::grows(&self.catalog, topic));
        let growing: Vec<&str> = growing.map(|topic| topic.name.as_str()).collect();
        let growing = (!growing.is_empty()).then(|| {
            let (topics, get) =
                (agreeing(growing.len(), "topic", "topics"), agreeing(growing.len(), "gets", "get"));
            format!(
                "{topics} {} {get} three replicas, now that there are as many nodes",
                deciding::abbreviate_list(&growing)
            )
        });
        let stalled = !planned.is_empty() && layout.moving().is_empty();
        let away: Vec<NodeId> =
            self.catalog.staying().filter(|&node| stalled && !self.can_host_replicas(node)).collect();
        let stalled = (!away.is_empty()).then(|| {
            let waiting = counted(planned.len(), "partition");
            format!(
                "{waiting} cannot begin to move while {} cannot be reached, or has a full disk",
                named(&away)
            )
        });
        leaving
            .chain(growing)
            .chain(self.voting_message())
            .chain(self.moving_message())
            .chain(self.blocked_move_messages())
            .chain(stalled)
            .collect()
    }

    /// Describes the designated metadata voters that do not vote yet. Until they do, the metadata depends on the current voters.
    fn voting_message(&self) -> Option<String> {
        let voters = self.store.partition(PartitionId::METADATA)?.voters()?;
        let wanted = self.catalog.voters().map(|voter| voter.node);
        let coming: Vec<NodeId> =
            wanted.filter(|node| voters.0.iter().all(|voter| voter.node != *node)).collect();
        let vote = agreeing(coming.len(), "votes", "vote");
        let away: Vec<NodeId> =
            coming.iter().copied().filter(|&node| !self.can_host_replicas(node)).collect();
        if !away.is_empty() {
            return Some(format!(
                "the metadata waits for {} to vote on it, which cannot be reached or has a full disk: repair or decommission that",
                named(&away)
            ));
        }
        (!coming.is_empty())
            .then(|| format!("the metadata is being copied, and then {} {vote} on it", named(&coming)))
    }

    fn moving_message(&self) -> Option<String> {
        let (count, progress) = (self.catalog.layout().moving().len(), &self.growth.progress);
        let left = progress.bytes_left();
        let time = match progress.gain() {
            _ if progress.is_falling_behind() => ", which never ends at this rate".to_owned(),
            Some(gain @ 1..) => format!(
                ", about {}",
                format_duration(
                    (left / gain.cast_unsigned())
                        .saturating_add(1)
                        .saturating_mul(1_000)
                        .try_into()
                        .unwrap_or(i64::MAX)
                )
            ),
            _ => String::new(),
        };
        let left = if left > 0 { format!(": {} left{time}", format_size(left)) } else { String::new() };
        (count > 0)
            .then(|| format!("{} {} moving{left}", counted(count, "partition"), agreeing(count, "is", "are")))
    }

    /// Describes what blocks the moves.
    fn blocked_move_messages(&self) -> Vec<String> {
        let reports = || self.growth.progress.reports();
        let nodes: SortedSet<NodeId> =
            reports().flat_map(|report| report.waits_for.iter().copied()).collect();
        let for_node = nodes.into_iter().map(|node| {
            let waiting: Vec<PartitionId> = reports()
                .filter(|report| report.waits_for.contains(&node))
                .map(|report| report.partition)
                .collect();
            let names = deciding::named(&self.catalog, &waiting);
            format!("waiting for node {node}, which cannot be reached or has a full disk: {names}")
        });
        let moving = self.catalog.layout().moving().iter().copied();
        let orphans: Vec<PartitionId> = moving.filter(|&id| self.known_leader(id).0.is_none()).collect();
        let for_leader = (!orphans.is_empty())
            .then(|| format!("waiting for a leader: {}", deciding::named(&self.catalog, &orphans)));
        for_node.chain(for_leader).collect()
    }

    /// On shard 0: describes the problem if new records outpace the moves.
    pub(in crate::cluster) fn endless_moves(&self) -> Option<String> {
        self.growth.progress.is_falling_behind().then(|| {
            "moving partitions never ends at this rate: new records come faster than they are copied; raise the throttle with \
             `cluster reassign --throttle SIZE`, or give up with `cluster reassign --cancel`"
                .to_owned()
        })
    }

    /// Returns why a node cannot be decommissioned now, if so: it is down, and partitions have no majority without it.
    pub fn refuse_decommission(&self, node: NodeId) -> Option<String> {
        let cluster =
            self.cluster.as_ref().filter(|_| node != self.identity.node && self.catalog.is_member(node))?;
        let needs_it = |&id: &PartitionId| {
            let replicas = self.catalog.settled(id);
            let is_there =
                |other: &&NodeId| **other == self.identity.node || cluster.replicas.is_heard(**other);
            replicas.contains(&node) && replicas.iter().filter(is_there).count() * 2 <= replicas.len()
        };
        let stuck: Vec<PartitionId> =
            self.catalog.partitions().filter(|_| !cluster.replicas.is_heard(node)).filter(needs_it).collect();
        (!stuck.is_empty()).then(|| {
            format!(
                "node {node} cannot be reached, and without it these partitions have no majority that could move them: {}; start \
                 the node, if need be with an empty data directory and then `cluster recover`, or delete their topics",
                deciding::named(&self.catalog, &stuck)
            )
        })
    }
}
