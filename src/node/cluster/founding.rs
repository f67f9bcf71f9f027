//! Forms a cluster, once, from nodes that were given the same peers.
//!
//! Every node reports its status. When all have reported that they never had a peer, one of them founds the cluster: the one that has
//! topics, or else the one with the lowest ID. Its metadata log becomes the first replica of the cluster's; the others replicate it, and
//! vote once they have caught up. A node whose disk was replaced learns that its peers are in a cluster, and joins that one.

use ringmain_metadata::catalog::Record;
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{NodeId, Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::frame;
use ringmain_wire::peer::MembershipStatus;
use ringmain_wire::plural::agreeing;
use tracing::{info, warn};

use crate::host::ShardHost;
use crate::host::components::ShardState;

/// What a node knows about its peers before it is in a cluster with them.
#[derive(Debug)]
pub(super) struct Founding {
    pub(super) me: ReplicaId,
    nodes: SortedSet<NodeId>,
    pub(super) heard: SortedMap<NodeId, MembershipStatus>,
    /// The last problem that was logged.
    reported: Option<String>,
    /// A cluster has admitted this node, so it never founds one.
    is_admitted: bool,
    /// This run has founded a cluster.
    has_founded: bool,
}

/// The decision that follows from the peers' reports.
#[derive(Debug, PartialEq, Eq)]
enum FoundingDecision {
    /// Wait for more reports, or for the founder.
    Wait,
    /// This node founds the cluster with these members.
    Found(Vec<ReplicaId>),
    /// No cluster can be founded until an operator fixes this problem.
    Blocked(String),
}

impl Founding {
    pub(super) fn new(me: ReplicaId, peers: impl Iterator<Item = NodeId>) -> Self {
        Self {
            me,
            nodes: peers.chain([me.node]).collect(),
            heard: SortedMap::new(),
            reported: None,
            is_admitted: false,
            has_founded: false,
        }
    }

    /// Sets whether the node has been admitted to a cluster.
    pub(super) fn admitted(self, is_admitted: bool) -> Self {
        Self { is_admitted, ..self }
    }

    /// Forgets a node that has left the cluster.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.heard.remove(&node);
    }

    /// Returns a node's replica ID, as it last reported it.
    pub(super) fn replica_id(&self, node: NodeId) -> Option<ReplicaId> {
        if node == self.me.node {
            return Some(self.me);
        }
        self.heard.get(&node).map(|status| ReplicaId { node, copy: status.copy })
    }

    fn verdict(&self, has_data: bool) -> FoundingDecision {
        let others = || self.nodes.iter().filter(|node| **node != self.me.node);
        if self.is_admitted {
            return FoundingDecision::Wait;
        }
        // An existing cluster may have different nodes by now.
        let differs =
            |status: &MembershipStatus| status.cluster.is_none() && !status.nodes.iter().eq(&self.nodes);
        if let Some((node, status)) = self.heard.iter().find(|(_, status)| differs(status)) {
            let (theirs, ours) = (list(&status.nodes), list(&self.nodes));
            return FoundingDecision::Blocked(format!(
                "node {node} was started with the nodes {theirs} in --peers, this one with {ours}; give all nodes the same \
                 --peers"
            ));
        }
        let in_cluster = self.heard.iter().find(|(_, status)| status.cluster.is_some());
        if let Some((node, _)) = in_cluster.filter(|_| has_data) {
            return FoundingDecision::Blocked(format!(
                "node {node} is in one already, which cannot take over what this node has from running alone; start this one with an \
                 empty data directory"
            ));
        }
        let heard: Option<Vec<&MembershipStatus>> = others().map(|node| self.heard.get(node)).collect();
        let Some(heard) = heard else { return FoundingDecision::Wait };
        if heard.iter().any(|status| status.cluster.is_some()) {
            return FoundingDecision::Wait;
        }
        let with_data: Vec<NodeId> = self
            .nodes
            .iter()
            .copied()
            .filter(|node| self.heard.get(node).map_or(has_data, |status| status.has_data))
            .collect();
        if with_data.len() > 1 {
            let nodes = list(&with_data);
            return FoundingDecision::Blocked(format!(
                "the nodes {nodes} have data from running alone, and a cluster can take over that of one node only; start the \
                 others with empty data directories"
            ));
        }
        let founder = with_data.first().or(self.nodes.first()).copied();
        if founder != Some(self.me.node) {
            return FoundingDecision::Wait;
        }
        FoundingDecision::Found(self.nodes.iter().filter_map(|&node| self.replica_id(node)).collect())
    }

    /// Returns the new member list if it differs from `known`: initially all nodes, later the same nodes with their current disks.
    fn members(&self, known: &[ReplicaId]) -> Option<Vec<ReplicaId>> {
        let is_replaced =
            |member: &ReplicaId| self.replica_id(member.node).is_some_and(|replica| replica != *member);
        if !known.is_empty() && !known.iter().any(is_replaced) {
            // This runs in every iteration of the controller's shard, so return early.
            return None;
        }
        let mut members: Vec<ReplicaId> = if known.is_empty() {
            // A founder that restarts before the members are written must hear from all of them again.
            self.nodes.iter().map(|&node| self.replica_id(node)).collect::<Option<_>>()?
        } else {
            // A member that has not been heard from keeps its entry.
            known.iter().map(|&member| self.replica_id(member.node).unwrap_or(member)).collect()
        };
        members.sort_unstable();
        (members != known).then_some(members)
    }
}

pub(super) fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Formats a list of node IDs, prefixed with "node" or "the nodes".
pub(super) fn named(nodes: &[NodeId]) -> String {
    format!("{} {}", agreeing(nodes.len(), "node", "the nodes"), list(nodes))
}

impl ShardHost {
    /// Returns why this node is not in a cluster, if it is not.
    pub(super) fn founding_problem(&self) -> Option<String> {
        if let Some(problem) = self.abandonment_problem() {
            return Some(problem);
        }
        let founding =
            self.state.cluster.as_ref()?.founding.as_ref().filter(|_| self.state.is_outside_cluster())?;
        // A replicated log holds the cluster's data, even if that is not confirmed yet.
        let is_replica =
            self.state.store.partition(PartitionId::METADATA).is_some_and(|log| log.is_replicated());
        if let FoundingDecision::Blocked(problem) = founding.verdict(self.state.has_metadata() && !is_replica)
        {
            return Some(format!("no cluster is founded: {problem}"));
        }
        let unheard = founding.nodes.iter().filter(|node| founding.replica_id(**node).is_none());
        let unheard = list(unheard);
        let members = founding.heard.iter().filter(|(_, status)| status.cluster.is_some());
        let members = list(members.map(|(node, _)| node));
        Some(if founding.is_admitted && members.is_empty() {
            "the node has been admitted to its cluster, and has yet to hear from the controller".to_owned()
        } else if !members.is_empty() {
            format!(
                "the node has not joined the cluster of its peers yet: it is let in once that has a majority; if that does not happen, \
                 `cluster health` says why, asked of a node that is in it: {members}"
            )
        } else if unheard.is_empty() {
            "the node has not joined the cluster of its peers yet: one of them is about to found it"
                .to_owned()
        } else {
            format!(
                "the node has not joined the cluster of its peers yet: each of them has to connect once; still missing: \
                 {unheard}; if those have left the cluster, replace --peers with --join and the address of a member"
            )
        })
    }
}

impl ShardState {
    /// Whether the local metadata log has any entries.
    fn has_metadata(&self) -> bool {
        self.store.partition(PartitionId::METADATA).is_some_and(|log| log.end() > Offset::ZERO)
    }

    /// Describes the nodes in `--peers` that the cluster was founded without, if any.
    pub(super) fn extra_nodes(&self) -> Option<String> {
        let founding = self.cluster.as_ref()?.founding.as_ref()?;
        let members: SortedSet<NodeId> = self.catalog.members().iter().map(|member| member.node).collect();
        let former = self.catalog.layout().former();
        let further: Vec<&NodeId> =
            founding.nodes.difference(&members).filter(|node| !former.contains_key(node)).collect();
        (!members.is_empty() && !further.is_empty() && !founding.is_admitted).then(|| {
            format!(
                "this cluster has the nodes {}, and --peers also names {}: start further nodes with --join instead; to replace one that \
                 is lost, start the new one with the same --node-id",
                list(&members),
                list(further)
            )
        })
    }

    /// Whether this run of this node has founded its cluster.
    pub(super) fn has_founded(&self) -> bool {
        self.cluster
            .as_ref()
            .and_then(|cluster| cluster.founding.as_ref())
            .is_some_and(|founding| founding.has_founded)
    }

    /// Sends this node's cluster status to a peer.
    pub(super) fn send_cluster_status(&mut self, peer: Peer) {
        let has_data = self.has_metadata();
        // After a restart, the committed metadata may be unknown, but the existence of a cluster is known.
        let is_replica = self.store.partition(PartitionId::METADATA).is_some_and(|log| log.is_replicated());
        let (Some(cluster), Some(links)) = (&self.cluster, &mut self.links) else { return };
        let Some(founding) = cluster.founding.as_ref().filter(|_| peer.shard == ShardId(0)) else { return };
        let status = MembershipStatus {
            cluster: self.catalog.cluster().or(is_replica.then_some([0; 16])),
            nodes: founding.nodes.iter().copied().collect(),
            copy: cluster.me.copy,
            has_data,
        };
        // If this connection is lost, the next one resends it.
        let _ = links.send(peer, encode(Kind::Membership, &status, []));
    }

    /// Handles a peer's cluster status.
    pub(super) fn handle_cluster_status(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(status) = frame::decode::<MembershipStatus>(frame.body) else { return };
        if let Some(founding) = self.cluster.as_mut().and_then(|cluster| cluster.founding.as_mut()) {
            founding.heard.insert(from.node, status);
        }
    }

    /// Founds a cluster if this node is the founder. As the controller, also records replaced disks.
    pub(super) fn poll_founding(&mut self, wall: TimestampMs) {
        let is_ready = self.store.is_ready();
        let Some(cluster) = self.cluster.as_mut().filter(|cluster| is_ready && !cluster.is_given_up) else {
            return;
        };
        let (now, me) = (cluster.now, cluster.me);
        let Some(founding) = &mut cluster.founding else { return };
        let log = self.store.partition(PartitionId::METADATA);
        if log.is_none_or(|log| !log.is_replicated()) {
            let has_data = log.is_some_and(|log| log.end() > Offset::ZERO);
            match founding.verdict(has_data) {
                FoundingDecision::Wait => {}
                FoundingDecision::Blocked(problem) => {
                    if founding.reported.as_ref() != Some(&problem) {
                        warn!("no cluster is founded: {problem}");
                        founding.reported = Some(problem);
                    }
                }
                FoundingDecision::Found(members) => {
                    let nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
                    info!("founding a cluster of {}", named(&nodes));
                    founding.has_founded = true;
                    self.store.create_replica(PartitionId::METADATA);
                    cluster.replicas.add(now, &self.store, PartitionId::METADATA, me, Voters(vec![me]));
                }
            }
            return;
        }
        if !cluster.replicas.leads(PartitionId::METADATA) {
            // A change in progress may be truncated.
            cluster.is_changing = false;
            return;
        }
        if cluster.is_changing || log.is_some_and(|log| cluster.applied < log.log_start()) {
            return;
        }
        let Some(members) = founding.members(self.catalog.members()) else { return };
        if let Some(change) = members.iter().find_map(|&disk| self.catalog.prepare_disk(disk, wall)) {
            return self.log_automatic_change(&change);
        }
        let cluster = self.catalog.cluster().unwrap_or(self.identity.cluster_id);
        self.log_automatic_change(&Record::Members { cluster, founder: me.node, members: members.clone() });
        if self.cluster.as_ref().is_some_and(|cluster| cluster.is_changing) {
            self.log_lost_sole_replicas(&members);
        }
    }

    /// Joins the cluster whose leader offers its metadata log, if this node has none of its own.
    pub(super) fn join(&mut self) {
        let has_data = self.has_metadata();
        let log = self.store.partition(PartitionId::METADATA);
        if has_data || log.is_none_or(|log| log.is_replicated()) {
            return;
        }
        let Some(cluster) = &mut self.cluster else { return };
        info!("joining the cluster of its peers");
        self.store.create_replica(PartitionId::METADATA);
        cluster.replicas.add(cluster.now, &self.store, PartitionId::METADATA, cluster.me, Voters::default());
    }
}

#[cfg(test)]
mod tests {
    use ringmain_peer::{Introduction, Links, PeerAddress};

    use super::*;
    use crate::host::testing;

    fn founding(node: u32, heard: &[(u32, bool, bool)]) -> Founding {
        let me = ReplicaId { node: NodeId(node), copy: 7 };
        let mut founding =
            Founding::new(me, [1, 2, 3].into_iter().map(NodeId).filter(|peer| *peer != me.node));
        for &(node, is_member, has_data) in heard {
            let status = MembershipStatus {
                cluster: is_member.then_some([1; 16]),
                nodes: vec![NodeId(1), NodeId(2), NodeId(3)],
                copy: 7,
                has_data,
            };
            founding.heard.insert(NodeId(node), status);
        }
        founding
    }

    fn founds(node: u32, heard: &[(u32, bool, bool)], has_data: bool) -> bool {
        matches!(founding(node, heard).verdict(has_data), FoundingDecision::Found(members) if members.len() == 3)
    }

    #[test]
    fn the_node_with_topics_founds_the_cluster_or_else_the_first() {
        let fresh = |node| (node, false, false);
        assert!(founds(1, &[fresh(2), fresh(3)], false));
        assert!(!founds(2, &[fresh(1), fresh(3)], false));
        assert!(founds(2, &[fresh(1), fresh(3)], true));
        assert!(!founds(1, &[fresh(2), (3, false, true)], false));
        assert!(!founds(1, &[fresh(2)], false), "not before all have answered");
        assert!(!founds(1, &[fresh(2), (3, true, false)], false), "there is a cluster already");
    }

    #[test]
    fn the_members_are_all_nodes_from_the_first_and_change_only_their_disks() {
        let copy = |node, copy| ReplicaId { node: NodeId(node), copy };
        let all = [1, 2, 3].map(|node| copy(node, 7));
        let fresh = |node| (node, false, false);
        let (started_again, whole) = (founding(1, &[fresh(2)]), founding(1, &[fresh(2), fresh(3)]));
        assert_eq!(started_again.members(&[]), None, "node 3 is not heard yet");
        assert_eq!(whole.members(&[]), Some(all.to_vec()));
        assert_eq!(whole.members(&all), None);
        let before = [1, 2, 3].map(|node| copy(node, 5));
        assert_eq!(started_again.members(&before), Some(vec![copy(1, 7), copy(2, 7), copy(3, 5)]));
        assert_eq!(whole.members(&all[..2]), None, "node 3 does not join");
    }

    #[test]
    fn a_node_that_cannot_join_is_named() {
        let peer = |node| PeerAddress { node: NodeId(node), host: "broker".to_owned(), port: 1 };
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let links = Links::new(this, vec![peer(2), peer(4)]);
        let mut host = ShardHost::new(testing::config(ShardId(0), 1)).linked(links);
        assert_eq!(host.state.extra_nodes(), None, "there is no cluster yet");
        assert!(host.founding_problem().is_some(), "without a problem the node counts as ready");
        let members = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 7 }).to_vec();
        host.state.catalog.apply(&Record::Members { cluster: [7; 16], founder: NodeId(1), members });
        let reported = host.state.extra_nodes().unwrap();
        assert!(
            reported.starts_with("this cluster has the nodes 1, 2, 3, and --peers also names 4: "),
            "{reported}"
        );
    }

    #[test]
    fn what_people_have_to_put_right_is_reported() {
        let FoundingDecision::Blocked(problem) =
            founding(1, &[(2, false, true), (3, false, true)]).verdict(false)
        else {
            panic!("two nodes have data")
        };
        assert!(problem.starts_with("the nodes 2, 3 have data from running alone"), "{problem}");
        let mut other = founding(1, &[(2, false, false)]);
        other.heard.get_mut(&NodeId(2)).unwrap().nodes.pop();
        assert!(matches!(other.verdict(false), FoundingDecision::Blocked(_)));
        let late = founding(1, &[(2, true, false)]);
        assert_eq!(late.verdict(false), FoundingDecision::Wait, "it is let in");
        assert!(matches!(late.verdict(true), FoundingDecision::Blocked(_)));
    }
}
