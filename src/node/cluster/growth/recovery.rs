//! `cluster recover`: reports what continuing without [lost disks](crate::cluster::loss) costs, and makes all nodes accept the loss at
//! once.

use ringmain_metadata::layout::deciding;
use ringmain_metadata::restores::RestoreChange;
use ringmain_peer::{Kind, encode};
use ringmain_shard::partition::Partition;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::layout::{Orphan, RecoverResponse};
use tracing::warn;

use super::GrowthMail;
use super::reconciler::Recovery;
use crate::cluster::founding::named;
use crate::cluster::loss::Acceptance;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// What some shards of a node report to `cluster recover`.
#[derive(Debug, Default)]
pub struct LossReport {
    /// All but the replicas that have diverged.
    response: RecoverResponse,
    diverged: Vec<Diverged>,
}

/// A replica with committed records that its leader lacks.
#[derive(Debug)]
struct Diverged {
    /// It ends where its log does.
    orphan: Orphan,
    /// The first of those records.
    offset: Offset,
    /// The nodes with the other history, unless their disks are new. Only shard 0 knows that before the metadata does.
    rivals: Vec<NodeId>,
}

impl LossReport {
    /// Adds the report of a shard. The first shard supplies all fields but the partitions.
    pub(crate) fn merge(&mut self, mut other: Self, is_first: bool) {
        if is_first {
            core::mem::swap(self, &mut other);
        }
        self.response.partitions.append(&mut other.response.partitions);
        self.diverged.append(&mut other.diverged);
    }

    /// Returns the node's response. A replica that has diverged gives up its records only if the other history still exists.
    #[must_use]
    pub fn response(&self) -> RecoverResponse {
        let mut response = self.response.clone();
        for Diverged { orphan, offset, rivals } in &self.diverged {
            let continues = rivals.iter().all(|node| response.emptied.contains(node));
            let end = if continues { orphan.end } else { Some(*offset) };
            response.partitions.push(Orphan { end, ..orphan.clone() });
        }
        response
    }
}

impl ShardHost {
    /// Accepts the loss on behalf of an operator, for the cluster with this ID.
    ///
    /// # Errors
    /// Returns the reason why nothing is abandoned.
    pub fn accept_loss(&mut self, cluster_id: [u8; 16]) -> Result<(), String> {
        // A node without peers can only give up damaged records, which each shard does for itself.
        if self.state.cluster.is_none() && self.state.cluster_id() == cluster_id {
            return Ok(());
        }
        if self.state.catalog.cluster() != Some(cluster_id) {
            let name = uuid::Uuid::from_bytes(cluster_id);
            return Err(format!(
                "node {} has no data of a cluster {name}; ask a node that has",
                self.state.identity.node
            ));
        }
        let away = self.state.unavailable_members();
        if !away.is_empty() {
            return Err(format!(
                "nothing is given up while {} may come back with records: start all nodes, those whose disks are lost with empty \
                 data directories",
                named(&away)
            ));
        }
        if self.state.identity.shard == ShardId(0) {
            self.state.accept_loss_everywhere();
        } else {
            self.send_growth_mail(ShardId(0), GrowthMail::AcceptLoss);
        }
        Ok(())
    }
}

impl ShardState {
    /// Describes this shard's leaderless replicas. Shard 0 supplies the remaining fields, and the partitions without a replica on this
    /// node.
    pub(crate) fn describe_loss(&self) -> LossReport {
        let (emptied, away) = (self.replaced_members(), self.unavailable_members());
        let is_first = self.identity.shard == ShardId(0);
        let is_orphan = |&id: &PartitionId| {
            let (is_replicated, leader) = (self.catalog.is_replicated(id), self.known_leader(id).0);
            if self.catalog.awaits_disk(id) {
                is_first
            } else if self.catalog.has_replica(self.identity.node, id) {
                self.owner(id) == self.identity.shard
                    && is_replicated
                    && (leader.is_none() || self.diverged_at(id).is_some())
            } else if is_replicated {
                // The loss of a leader together with all its followers is never announced.
                is_first && leader.is_none_or(|node| emptied.contains(&node))
            } else {
                is_first
                    && self
                        .catalog
                        .replicas(id)
                        .iter()
                        .any(|only| emptied.contains(only) || away.contains(only))
            }
        };
        let orphans: Vec<PartitionId> = self.catalog.partitions().filter(is_orphan).collect();
        let orphan = |id: PartitionId| {
            let name = &self.catalog.topic_of(id)?.name;
            // Another topic may have the name of one that is deleted, or is being restored.
            let is_hidden = self.catalog.visible(id.topic).is_none();
            Some(Orphan {
                topic: if is_hidden { format!("{name} ({})", id.topic) } else { name.clone() },
                index: id.index,
                nodes: self.catalog.replicas(id),
                end: self.store.partition(id).filter(|it| !self.may_lack_disk_of(it)).map(Partition::end),
            })
        };
        let (mut partitions, mut diverged) = (Vec::new(), Vec::new());
        for (id, orphan) in orphans.into_iter().filter_map(|id| Some((id, orphan(id)?))) {
            match self.diverged_at(id) {
                Some(offset) => diverged.push(Diverged { orphan, offset, rivals: self.rivals(id) }),
                None => partitions.push(orphan),
            }
        }
        let damaged = |(id, base): (PartitionId, Offset)| {
            Some(Orphan { nodes: vec![self.identity.node], end: Some(base), ..orphan(id)? })
        };
        partitions.extend(self.damaged_logs().into_iter().filter_map(damaged));
        let response = RecoverResponse {
            cluster_id: self.cluster_id(),
            node: self.identity.node,
            has_controller: self
                .cluster
                .as_ref()
                .is_none_or(|cluster| cluster.leaders.of(PartitionId::METADATA).is_some()),
            is_empty: self.cluster.is_some() && self.catalog.cluster().is_none(),
            others: self
                .catalog
                .members()
                .iter()
                .map(|member| member.node)
                .filter(|node| *node != self.identity.node)
                .collect(),
            endpoints: self.native_endpoints(),
            away,
            emptied,
            partitions,
        };
        LossReport { response, diverged }
    }

    /// Returns the other nodes that lead a partition, or have a replica of it on a disk that the metadata has not replaced.
    fn rivals(&self, id: PartitionId) -> Vec<NodeId> {
        let (first, leader) = (self.catalog.first_voters(id), self.known_leader(id).0);
        let voters = self.store.partition(id).and_then(Partition::voters).unwrap_or(&first);
        let is_new = |it: &ReplicaId| voters.0.iter().any(|voter| voter.node == it.node && voter != it);
        let holders = self.catalog.present_replicas(id).into_iter().filter(|it| !is_new(it));
        holders.map(|it| it.node).chain(leader).filter(|&node| node != self.identity.node).collect()
    }

    /// On the controller, before the metadata records these disks: logs the partitions whose only replica was on a replaced disk, and
    /// which do not wait for it.
    pub(in crate::cluster) fn log_lost_sole_replicas(&self, members: &[ReplicaId]) {
        for &disk @ ReplicaId { node, .. } in members {
            let lost = self.catalog.lost_with(disk);
            let outcome = if self.catalog.storage().claim.is_some() {
                "continue after what the bucket has of them"
            } else {
                "keep only what this disk has, and their groups and queues go back to offset 0"
            };
            if !lost.is_empty() {
                warn!(
                    "node {node} has a new disk, and the previous one had the only replica of {}: these {outcome}",
                    deciding::named(&self.catalog, &lost)
                );
            }
        }
    }

    /// Describes the partitions that wait for the disk with their only replica, for each node.
    pub(in crate::cluster) fn missing_disk_problems(&self) -> Vec<(NodeId, String)> {
        let mut waiting: SortedMap<NodeId, Vec<PartitionId>> = SortedMap::new();
        self.catalog.awaiting_disks().for_each(|(id, node)| waiting.entry(node).or_default().push(id));
        let describe = |(node, partitions): (NodeId, Vec<PartitionId>)| {
            let message = format!(
                "node {node} runs on another data directory than the one with the only replica of {}, so nothing is read or written \
                 there; restart it with its disk mounted, or, if that is lost, give the records up with `cluster recover`",
                deciding::named(&self.catalog, &partitions)
            );
            (node, message)
        };
        waiting.into_iter().map(describe).collect()
    }

    /// On shard 0: returns the change that lets this node's sole replicas continue on its disk, once an operator has accepted the loss.
    pub(super) fn disks_to_give_up(&self, at: TimestampMs) -> Option<RestoreChange> {
        let me = self.cluster.as_ref().filter(|cluster| cluster.accepts_loss.is_some())?.me;
        let waiting = self.catalog.awaiting_disks().filter(|&(_, node)| node == me.node);
        let waiting: Vec<PartitionId> = waiting.map(|(id, _)| id).collect();
        (!waiting.is_empty() && self.catalog.members().contains(&me)).then(|| {
            warn!(
                "the loss of the disk with the only replica of {} was accepted: this node goes on without it",
                deciding::named(&self.catalog, &waiting)
            );
            RestoreChange::ReplaceDisk { node: me.node, disk: me.copy, at }
        })
    }

    fn unavailable_members(&self) -> Vec<NodeId> {
        let Some(cluster) = &self.cluster else { return Vec::new() };
        let members = self.catalog.members().iter().map(|member| member.node);
        members.filter(|&node| node != self.identity.node && !cluster.replicas.is_heard(node)).collect()
    }

    /// On shard 0: makes all nodes accept the loss. Of several surviving replicas, the most complete one continues, on whichever node.
    pub(super) fn accept_loss_everywhere(&mut self) {
        for peer in self.first_shards() {
            // If this is lost, the operator sees which partitions are still leaderless, and retries.
            let _ = self.links.as_mut().map(|links| links.send(peer, encode(Kind::AcceptLoss, &(), [])));
        }
        self.handle_loss_accepted();
        self.note_recovery();
    }

    /// On shard 0: handles an operator's acceptance of the loss, on this node or another.
    pub(in crate::cluster) fn handle_loss_accepted(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            (cluster.accepts_loss, cluster.loss_due) = (Some(Acceptance::Command), None);
        }
    }

    /// On shard 0: schedules recording in the metadata that the cluster has continued without lost disks.
    pub(in crate::cluster) fn note_recovery(&mut self) {
        if self.growth.steward.recovery == Recovery::None {
            self.growth.steward.recovery = Recovery::Begun;
        }
    }
}
