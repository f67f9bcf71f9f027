//! Recovers from the permanent loss of most disks, after which no majority can form. If an operator accepts losing the data that only those
//! disks had, the remaining replicas continue.
//!
//! If only one node of the cluster is left, it continues alone and the others are restored from it. If several have data, their metadata
//! replicas decide together which of them continues. Once the metadata log has a leader, the replicas of each leaderless partition do the
//! same.

use core::time::Duration;

use ringmain_metadata::health::DIVERGED_REMEDY;
use ringmain_shard::partition::Partition;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ShardId};
use tracing::{error, warn};

use super::Cluster;
use super::founding::{Founding, named};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::metadata::messages::MetadataMessage;

/// Once the metadata log has had a leader for this long, all partitions that can elect one have done so, and the metadata lists all new
/// disks.
const LEADER_ELECTION_GRACE: Duration = Duration::from_secs(5);

/// How an operator accepted a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acceptance {
    /// With a flag at the start of this node.
    Flag,
    /// With a command at runtime, for all nodes at once.
    Command,
}

impl Acceptance {
    const fn message(self) -> &'static str {
        match self {
            Self::Flag => "--accept-loss was given",
            Self::Command => "`cluster recover` was run",
        }
    }

    /// Returns what the operator has to do afterwards.
    const fn remedy(self) -> &'static str {
        match self {
            Self::Flag => "; leave that flag out at the next start",
            Self::Command => "",
        }
    }
}

impl Founding {
    /// Whether only this node has data of its cluster: all other members report that they are in no cluster, on unknown disks.
    fn is_sole_survivor(&self, members: &[ReplicaId]) -> bool {
        let is_new = |member: &ReplicaId| {
            self.heard.get(&member.node).is_some_and(|status| {
                status.copy != member.copy && status.cluster.is_none() && !status.has_data
            })
        };
        members.len() > 1
            && members.contains(&self.me)
            && members.iter().all(|member| *member == self.me || is_new(member))
    }

    /// Returns all surviving replicas of the metadata log, or `None` while a member has not reported its status.
    fn surviving_replicas(&self, members: &[ReplicaId]) -> Option<Voters> {
        let mut surviving_replicas = vec![self.me];
        for member in members.iter().filter(|member| member.node != self.me.node) {
            let status = self.heard.get(&member.node)?;
            if status.cluster.is_some() || status.has_data {
                surviving_replicas.push(ReplicaId { node: member.node, copy: status.copy });
            }
        }
        Some(Voters(surviving_replicas))
    }
}

impl ShardHost {
    /// On shard 0: continues without the lost disks if an operator has accepted the loss.
    pub(super) fn poll_loss(&mut self) {
        let Some(cluster) = &mut self.state.cluster else { return };
        let Some((accepted, founding)) = cluster.accepts_loss.zip(cluster.founding.as_ref()) else { return };
        let (given, remedy) = (accepted.message(), accepted.remedy());
        let is_replaced =
            |voter: &ReplicaId| founding.replica_id(voter.node).is_some_and(|replica| replica != *voter);
        cluster.replicas.resign_without(
            cluster.now,
            PartitionId::METADATA,
            is_replaced,
            &mut self.state.store,
        );
        // This node may have been the controller until just now.
        let leads_on =
            |node: NodeId| node != cluster.me.node || cluster.replicas.leads(PartitionId::METADATA);
        if cluster.loss_due.is_some() || cluster.leaders.of(PartitionId::METADATA).is_some_and(leads_on) {
            return self.poll_lost_partitions(accepted);
        }
        // A node's report from before it stopped says nothing about the disk that it restarts with.
        let is_reachable =
            |member: &ReplicaId| member.node == cluster.me.node || cluster.replicas.is_heard(member.node);
        let members = self.state.catalog.members();
        if members.is_empty() || self.state.catalog.loader.is_some() || !members.iter().all(is_reachable) {
            return;
        }
        if !founding.is_sole_survivor(members) {
            let Some(surviving_replicas) = founding.surviving_replicas(members) else { return };
            if cluster.replicas.inherit(
                cluster.now,
                PartitionId::METADATA,
                surviving_replicas,
                LeaderEpoch(0),
                &self.state.store,
            ) {
                warn!(
                    "most disks with the metadata of the cluster are lost, and {given}: this node goes on with what it has, unless \
                     another one has more, which this log names then; if there is still no controller after a minute, run \
                     `cluster recover`"
                );
                self.state.note_recovery();
            }
            return;
        }
        cluster.accepts_loss = None;
        warn!("all other nodes have new disks, and {given}: this one goes on with what it has{remedy}");
        self.state.note_recovery();
        for shard in 1..self.state.identity.shards {
            self.peers.metadata_outbox.push(ShardId(shard), MetadataMessage::AcceptPeerDataLoss);
        }
        self.state.abandon_lost_replicas();
    }

    /// On shard 0, once the metadata log has a leader: recovers the partitions that have lost their majorities.
    fn poll_lost_partitions(&mut self, accepted: Acceptance) {
        let Some(cluster) = &mut self.state.cluster else { return };
        let due = *cluster.loss_due.get_or_insert(cluster.now + LEADER_ELECTION_GRACE);
        if cluster.now < due || !cluster.leaders.are_current() {
            return;
        }
        // The acceptance does not cover later losses.
        cluster.accepts_loss = None;
        let (here, leaders) = (self.state.identity.node, &cluster.leaders);
        let is_orphan = |id: PartitionId| {
            leaders.of(id).is_none()
                && self.state.catalog.is_replicated(id)
                && self.state.catalog.has_replica(here, id)
        };
        let lacks_leader = self.state.catalog.partitions().any(is_orphan);
        if lacks_leader {
            warn!("{}, and partitions of this node have no leader{}", accepted.message(), accepted.remedy());
            self.state.note_recovery();
        } else if accepted == Acceptance::Flag {
            warn!(
                "--accept-loss changes nothing more: all partitions of this node have a leader; leave it out at the next start, or this \
                 node accepts a loss that nobody has looked at"
            );
        }
        // Only its own shard knows whether a replica has diverged.
        for shard in 1..self.state.identity.shards {
            self.peers.metadata_outbox.push(ShardId(shard), MetadataMessage::AcceptMajorityLoss);
        }
        self.state.recover_partitions();
    }
}

impl ShardState {
    /// On shard 0: returns the other members whose disk differs from the one in the metadata.
    pub(super) fn replaced_members(&self) -> Vec<NodeId> {
        let founding = self.cluster.as_ref().and_then(|cluster| cluster.founding.as_ref());
        let Some(founding) = founding else { return Vec::new() };
        let is_replaced = |member: &&ReplicaId| {
            member.node != self.identity.node
                && founding.replica_id(member.node).is_some_and(|replica| replica != **member)
        };
        self.catalog.members().iter().filter(is_replaced).map(|member| member.node).collect()
    }

    /// Lets this shard's leaderless partitions continue with their surviving replicas, if most of their disks are lost. Logs the outcome
    /// for each.
    pub(crate) fn recover_partitions(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        for (id, offset) in cluster.replicas.give_up_diverged() {
            warn!(
                "the replica of {} on this node gives up its records from offset {offset} on, which its leader lacks",
                self.catalog.name_of(id)
            );
        }
        let mut outcomes: SortedMap<(&str, String), Vec<String>> = SortedMap::new();
        let here: Vec<PartitionId> =
            self.store.partitions().filter(|log| log.is_replicated()).map(Partition::id).collect();
        for id in here {
            let Some(topic) = self.catalog.topic_of(id).filter(|_| cluster.leaders.of(id).is_none()) else {
                continue;
            };
            let surviving_replicas = self.catalog.present_replicas(id);
            cluster.replicas.resign_without(
                cluster.now,
                id,
                |voter| !surviving_replicas.contains(voter),
                &mut self.store,
            );
            let nodes = surviving_replicas.iter().map(|heir| &heir.node);
            let away = nodes.filter(|node| **node != cluster.me.node && !cluster.replicas.is_heard(**node));
            let away: Vec<NodeId> = away.copied().collect();
            let outcome = if let [node] = away[..] {
                format!(
                    "nothing is given up, because node {node} may come back with its records: start it, with an empty data directory if \
                     its disk is lost, and then run `cluster recover`"
                )
            } else if !away.is_empty() {
                format!(
                    "nothing is given up, because {} may come back with their records: start them, those whose disks are lost with \
                     empty data directories, and then run `cluster recover`",
                    named(&away)
                )
            } else if cluster.replicas.inherit(
                cluster.now,
                id,
                Voters(surviving_replicas),
                self.catalog.epoch_after_total_loss(id),
                &self.store,
            ) {
                "too few intact replicas are left; the replica here goes on, unless another node has more, which this log names then; if \
                 there is still no leader after a minute, run `cluster recover`"
                    .to_owned()
            } else {
                "nothing is given up, because most voting replicas are available".to_owned()
            };
            outcomes.entry((topic.name.as_str(), outcome)).or_default().push(id.index.to_string());
        }
        for ((topic, outcome), partitions) in outcomes {
            warn!("topic {topic}, partitions without a leader: {}: {outcome}", partitions.join(", "));
        }
    }

    /// Logs the local replicas that do not continue despite --accept-loss, because another node has more records.
    pub(super) fn log_nodes_ahead(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        let mut ahead: SortedMap<NodeId, Vec<String>> = SortedMap::new();
        while let Some((id, node)) = cluster.replicas.poll_ahead() {
            ahead.entry(node).or_default().push(self.catalog.name_of(id));
        }
        for (node, names) in ahead {
            warn!(
                "node {node} has more of {} than this one, which therefore does not go on with what it has; if there is still no leader \
                 after a minute, run `cluster recover`",
                names.join(", ")
            );
        }
    }

    /// Logs the local replicas that have stopped following their leaders to keep committed records.
    pub(super) fn log_diverged_replicas(&mut self) {
        let Some(Cluster { replicas, .. }) = &mut self.cluster else { return };
        while let Some(id) = replicas.poll_diverged() {
            let Some(offset) = replicas.diverged_at(id) else { continue };
            error!(
                "the leader of {} lacks the committed records from offset {offset} on, so another node was rolled back to an older copy \
                 of its data directory; this node keeps them, and stops replicating that partition: {DIVERGED_REMEDY}",
                self.catalog.name_of(id)
            );
        }
    }

    /// Returns the number of this shard's replicas that keep committed records which their leaders lack.
    pub(crate) fn diverged(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.replicas.diverged())
    }

    /// Returns the first such record of a replica of this shard.
    #[inline]
    pub(crate) fn diverged_at(&self, id: PartitionId) -> Option<Offset> {
        self.cluster.as_ref()?.replicas.diverged_at(id)
    }

    /// Declares all known replicas lost except this node's own.
    pub(crate) fn abandon_lost_replicas(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        let me = cluster.me;
        let voters = self.store.partitions().filter_map(Partition::voters).flat_map(|voters| &voters.0);
        let first = self.store.partitions().flat_map(|partition| self.catalog.first_voters(partition.id()).0);
        let known = voters.chain(self.catalog.members()).copied().chain(first);
        let own =
            self.store.partitions().filter_map(|partition| cluster.replicas.local_replica_id(partition.id()));
        let own: SortedSet<ReplicaId> = own.chain([me]).collect();
        let lost = known.filter(|replica| !own.contains(replica)).collect();
        cluster.replicas.remove_lost_voters(cluster.now, lost, &mut self.store);
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_peer::{Introduction, Links, Peer, PeerAddress};
    use ringmain_shard::replica::LeaderChange;
    use ringmain_shard::replica::message::{Body, Message};
    use ringmain_wire::ids::{PartitionIndex, TopicId};
    use ringmain_wire::peer::MembershipStatus;

    use super::*;
    use crate::host::mail::Mail;
    use crate::host::testing::{TestNode, config};

    fn replica_id(node: u32, copy: u64) -> ReplicaId {
        ReplicaId { node: NodeId(node), copy }
    }

    /// Returns the members as recorded in the cluster metadata.
    fn members() -> Vec<ReplicaId> {
        vec![replica_id(1, 0), replica_id(2, 5), replica_id(3, 5)]
    }

    fn founded() -> Record {
        Record::Members { cluster: [1; 16], founder: NodeId(1), members: members() }
    }

    fn this() -> Introduction {
        Introduction { node: NodeId(1), ..Introduction::default() }
    }

    /// Records that `node` has reported a new disk, and whether it is nevertheless a cluster member.
    fn hear(host: &mut ShardHost, node: u32, is_member: bool) {
        let status = MembershipStatus {
            cluster: is_member.then_some([1; 16]),
            nodes: [1, 2, 3].map(NodeId).to_vec(),
            copy: 7,
            has_data: is_member,
        };
        let founding = host.state.cluster.as_mut().and_then(|cluster| cluster.founding.as_mut()).unwrap();
        founding.heard.insert(NodeId(node), status);
    }

    /// Returns whether a node whose peers have new disks ends up leading its cluster and admitting them. The peers may have stopped since
    /// they reported their disks.
    fn goes_on(accepts_loss: bool, has_other_member: bool, are_there: bool) -> bool {
        let mut node = TestNode::new(1, |host| {
            let cluster = Cluster::new(&this(), [2, 3].into_iter().map(NodeId), 1);
            // Messages to the peers are dropped.
            let host = host.linked(Links::new(this(), Vec::new()));
            host.in_cluster(cluster).with_loss_accepted(accepts_loss)
        });
        node.apply(&founded());
        let host = node.shard_mut(0);
        host.state.store.create_replica(PartitionId::METADATA);
        let cluster = host.state.cluster.as_mut().unwrap();
        let (now, me) = (cluster.now, cluster.me);
        cluster.replicas.add(now, &host.state.store, PartitionId::METADATA, me, Voters(members()));
        hear(host, 2, false);
        hear(host, 3, has_other_member);
        if are_there {
            let replicas = &mut host.state.cluster.as_mut().unwrap().replicas;
            for node in [2, 3].map(NodeId) {
                replicas.handle_peer_activity(now, Peer { node, shard: ShardId(0) });
            }
        }
        node.pass(Duration::from_secs(10));
        node.shard(0).catalog().members().contains(&replica_id(2, 7))
    }

    #[test]
    fn last_node_continues_alone_only_if_loss_is_accepted_and_no_other_has_data() {
        assert!(goes_on(true, false, true));
        assert!(!goes_on(false, false, true));
        assert!(!goes_on(true, true, true));
        assert!(!goes_on(true, false, false), "they may come back on the disks that they had");
    }

    /// Returns whether node 1 ends up leading a partition with replicas on nodes 1 and 2, while the metadata has a leader. Node 2's disk
    /// may have been replaced; the new replica would vote for node 1.
    fn partition_goes_on(accepts_loss: bool, is_replaced: bool, is_reachable: bool) -> bool {
        let mut node = TestNode::new(1, |host| {
            let cluster = Cluster::new(&this(), [NodeId(2)].into_iter(), 1);
            let host = host.linked(Links::new(this(), Vec::new()));
            host.in_cluster(cluster).with_loss_accepted(accepts_loss)
        });
        let members = |disk| Record::Members {
            cluster: [1; 16],
            founder: NodeId(1),
            members: vec![replica_id(1, 0), replica_id(2, disk)],
        };
        node.apply(&members(5));
        let id = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        node.apply(&Record::CreateTopic {
            id: id.topic,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 2,
            configs: Vec::new(),
            assignment: None,
        });
        if is_replaced {
            node.apply(&members(7));
        }
        let controller =
            LeaderChange { partition: PartitionId::METADATA, epoch: LeaderEpoch(4), leader: Some(NodeId(2)) };
        node.shard_mut(0).note_leaders(&[controller]);
        node.shard_mut(0).note_current(&mut Vec::new());
        for _ in 0..100 {
            let (now, host) = (node.now.mono, node.shard_mut(0));
            let replicas = &mut host.state.cluster.as_mut().unwrap().replicas;
            let peer = Peer { node: NodeId(2), shard: ShardId(0) };
            if is_reachable {
                replicas.handle_peer_activity(now, peer);
            }
            let known = replicas.epoch(id).unwrap();
            for (epoch, is_real) in [(LeaderEpoch(known.get() + 1), false), (known, true)] {
                let body = Body::Voted { granted: true, is_real };
                let message = Message { partition: id, epoch, from: replica_id(2, 7), body };
                replicas.handle_message::<Mail>(
                    now,
                    peer,
                    &message.as_received(),
                    &mut host.state.store,
                    &mut Vec::new(),
                );
            }
            node.pass(Duration::from_millis(100));
        }
        node.shard(0).state.cluster.as_ref().unwrap().replicas.leads(id)
    }

    #[test]
    fn partition_that_lost_its_majority_continues_although_the_cluster_has_one() {
        assert!(partition_goes_on(true, true, true));
        assert!(!partition_goes_on(false, true, true));
        assert!(!partition_goes_on(true, false, true), "its voters are all there");
        assert!(!partition_goes_on(true, true, false), "node 2 may come back with what it has");
    }

    #[test]
    fn operators_learn_which_disks_are_new_and_what_to_do() {
        let peer = |node| PeerAddress { node: NodeId(node), host: "broker".to_owned(), port: 1 };
        let links = Links::new(this(), vec![peer(2), peer(3)]);
        let mut host = ShardHost::new(config(ShardId(0), 1)).linked(links);
        host.state.catalog.apply(&founded());
        let problems = |host: &ShardHost| host.describe_cluster().problems.join("\n");
        let outcomes = problems(&host);
        assert!(outcomes.contains("no quorum: 1 of 3 nodes can be reached, "), "{outcomes}");
        assert!(outcomes.contains(" until 1 of the nodes 2, 3 can be reached again"), "{outcomes}");
        hear(&mut host, 2, false);
        let outcomes = problems(&host);
        assert!(outcomes.contains(", and the disk of node 2 is new; "), "{outcomes}");
        hear(&mut host, 3, false);
        let outcomes = problems(&host);
        assert!(
            outcomes.contains("the disks of the nodes 2, 3 are new") && outcomes.contains("cluster recover"),
            "{outcomes}"
        );
        let mut host = ShardHost::new(config(ShardId(0), 1)).linked(Links::new(this(), vec![peer(2)]));
        let members = vec![replica_id(1, 0), replica_id(2, 5)];
        host.state.catalog.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members });
        let outcomes = problems(&host);
        assert!(outcomes.contains(" until node 2 can be reached again"), "{outcomes}");
    }
}
