//! The controller's decisions on requests to change the layout.

use ringmain_base::reason::Reason;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::plural::counted;

use super::{LayoutChange, Move, Site, Step};
use crate::catalog::{Catalog, Record};
use crate::decision::{Decided, Refusal};

/// The maximum number of members. Every shard communicates with every shard of every other node.
pub(crate) const NODES_MAX: usize = 64;
/// The maximum number of partitions in one change.
pub const MOVES_MAX: usize = 10_000;
/// The maximum length of a rack or host name, in bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// The maximum number of partitions that a message lists by name.
const NAMED_MAX: usize = 10;

/// The reason why a partition cannot be moved to the requested nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveError {
    /// There is no such partition.
    Unknown,
    /// The list of nodes is empty.
    Nowhere,
    /// This node is listed more than once.
    Twice(NodeId),
    /// This node is not a member of the cluster.
    NotMember(NodeId),
    /// This node is leaving the cluster.
    Leaving(NodeId),
    /// The topic requires this many in-sync replicas.
    TooFewReplicas(u32),
    /// Its only replica is on a disk that its node does not have now.
    AwaitsDisk,
}

impl MoveError {
    /// Returns a message for users.
    pub fn message(&self) -> String {
        match self {
            Self::Unknown => "there is no such partition".to_owned(),
            Self::Nowhere => "it needs one node at least".to_owned(),
            Self::Twice(node) => format!("node {node} is named twice"),
            Self::NotMember(node) => format!("the cluster has no node {node}; see `cluster info`"),
            Self::Leaving(node) => format!("node {node} is being decommissioned, and takes nothing new"),
            Self::AwaitsDisk => {
                "its only replica is on a disk that its node lacks; see `cluster health`".to_owned()
            }
            Self::TooFewReplicas(needed) => {
                format!(
                    "its topic has min.insync.replicas={needed}, and would take no records; lower that first"
                )
            }
        }
    }
}

/// Checks that a partition can be moved to these nodes.
pub fn check_move(catalog: &Catalog, id: PartitionId, nodes: &[NodeId]) -> Result<(), MoveError> {
    let topic = catalog.topic_of(id).ok_or(MoveError::Unknown)?;
    if catalog.awaits_disk(id) {
        return Err(MoveError::AwaitsDisk);
    }
    let (replicas, mut named) = (topic.replicas(id.index), SortedSet::new());
    for &node in nodes {
        if !named.insert(node) {
            return Err(MoveError::Twice(node));
        }
        if !catalog.is_member(node) {
            return Err(MoveError::NotMember(node));
        }
        if catalog.layout.leaving.contains(&node) && !replicas.contains(&node) {
            return Err(MoveError::Leaving(node));
        }
    }
    if let Some(node) = blocked_leaving_node(catalog, nodes) {
        return Err(MoveError::Leaving(node));
    }
    let needed = topic.min_insync_replicas();
    match nodes.len() {
        0 => Err(MoveError::Nowhere),
        count if count < needed as usize && count < topic.placements.settled(id.index).len() => {
            Err(MoveError::TooFewReplicas(needed))
        }
        _ => Ok(()),
    }
}

/// Returns a node among `nodes` that is being decommissioned, if too few nodes would remain for a partition placed on all of them.
fn blocked_leaving_node(catalog: &Catalog, nodes: &[NodeId]) -> Option<NodeId> {
    let leaving = nodes.iter().copied().find(|node| catalog.layout.leaving.contains(node));
    leaving.filter(|_| nodes.len() > catalog.staying().count())
}

/// Validates a node's address and rack.
pub fn check_site(site: &Site) -> Result<(), String> {
    let is_host = |envelope: char| envelope.is_alphanumeric() || "-._:[]".contains(envelope);
    if site.host.len() > NAME_BYTES_MAX || !site.host.chars().all(is_host) || site.port == 0 {
        return Err("no node can be found at its address".to_owned());
    }
    site.rack.as_deref().map_or(Ok(()), check_rack)
}

/// Validates a rack name.
pub fn check_rack(rack: &str) -> Result<(), String> {
    check_domain("rack", rack)
}

/// Validates the name of a host as a failure domain.
pub fn check_host(host: &str) -> Result<(), String> {
    check_domain("host", host)
}

fn check_domain(kind: &str, name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(format!(
            "the name of a {kind} has 1 to {NAME_BYTES_MAX} bytes, and no control characters"
        ));
    }
    Ok(())
}

/// Lists the first few names and the number of remaining ones.
pub fn abbreviate_list(names: &[impl AsRef<str>]) -> String {
    listed(names.iter().map(|name| name.as_ref().to_owned()))
}

/// Lists the first few partitions by name and the number of remaining ones.
pub fn named(catalog: &Catalog, ids: &[PartitionId]) -> String {
    // List the users' own topics first, because they recognize those.
    let mut ids = ids.to_vec();
    ids.sort_by_key(|&id| catalog.topic_of(id).is_some_and(|topic| topic.is_internal()));
    listed(ids.into_iter().map(|id| catalog.name_of(id)))
}

fn listed(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let some = names.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if more == 0 { some } else { format!("{some} and {more} more") }
}

/// Decides on a layout change. `outdated` has the nodes that have not reported that they can read layout records.
pub(crate) fn decide(
    catalog: &Catalog,
    requested: LayoutChange,
) -> Result<(Decided, Option<Record>), Refusal> {
    let change = match requested {
        LayoutChange::Admit { node, disk, site, at } => admit(catalog, node, disk, &site)?
            .map(|node| LayoutChange::Admit { node: Some(node), disk, site, at }),
        LayoutChange::Leave { node, is_leaving, throttle } => {
            (leave(catalog, node, is_leaving)? || throttle.is_some()).then_some(requested)
        }
        LayoutChange::Forget(node) => {
            let is_empty = || !catalog.partitions().any(|id| catalog.has_replica(node, id));
            (catalog.layout.leaving.contains(&node) && is_empty()).then_some(requested)
        }
        LayoutChange::Move { moves, throttle, is_planned } => {
            let moves = changed_moves(catalog, moves)?;
            let has_effect = !moves.is_empty() || throttle.is_some() && catalog.has_moves();
            has_effect.then_some(LayoutChange::Move { moves, throttle, is_planned })
        }
        LayoutChange::Advance { mut permitted, mut done } => {
            let placed = |step: &Step| catalog.placed(step.partition);
            permitted.retain(|step| placed(step).is_some_and(|placed| placed.lacks_permit(step)));
            done.retain(|step| placed(step).is_some_and(|placed| placed.ends_with(step)));
            (!permitted.is_empty() || !done.is_empty()).then_some(LayoutChange::Advance { permitted, done })
        }
        LayoutChange::Rates { node, mut rates } => {
            // Tools remove rates that were never set, and the metadata log keeps every change forever.
            rates.retain(|&(rate, bytes)| catalog.layout.rate(node, rate) != bytes);
            (!rates.is_empty()).then_some(LayoutChange::Rates { node, rates })
        }
        LayoutChange::Recovered { node, at } => {
            let mut known = catalog.layout.recoveries.iter();
            (!known.any(|known| (known.node, known.at) == (node, at))).then_some(requested)
        }
        LayoutChange::Describe(_) => Some(requested),
    };
    Ok((Decided::Valid, change.map(Record::Layout)))
}

fn refuse<T>(message: String) -> Result<T, Refusal> {
    Err(Refusal { reason: Reason::InvalidRequest, message })
}

/// Returns the id for a joining node, or `None` if it is already a member.
fn admit(catalog: &Catalog, node: Option<NodeId>, disk: u64, site: &Site) -> Result<Option<NodeId>, Refusal> {
    let (members, layout) = (catalog.members(), &catalog.layout);
    if members.iter().any(|member| member.copy == disk) {
        return Ok(None);
    }
    if layout.former.values().any(|former| *former == disk) {
        return refuse(
            "it was decommissioned with this data directory; start it with an empty one".to_owned(),
        );
    }
    if members.len() >= NODES_MAX {
        return refuse(format!("a cluster has {NODES_MAX} nodes at most"));
    }
    let has_same_address =
        |(_, other): &(NodeId, &Site)| (&other.host, other.port) == (&site.host, site.port);
    if let Some((other, _)) = layout.sites().find(has_same_address) {
        return refuse(format!(
            "node {other} is at {}:{}; give this one another --rpc, or --node-id {other} if it is to replace that node",
            site.host, site.port
        ));
    }
    let is_free = |node: &NodeId| !catalog.is_member(*node) && !layout.former.contains_key(node);
    match node {
        Some(node) if catalog.is_member(node) => refuse(format!("the cluster has a node {node} already")),
        Some(node) => Ok(Some(node)),
        None => Ok((1..).map(NodeId).find(is_free)),
    }
}

/// Validates a request to start or cancel decommissioning a node, and returns whether it changes anything.
fn leave(catalog: &Catalog, node: NodeId, is_leaving: bool) -> Result<bool, Refusal> {
    if !catalog.is_member(node) {
        if is_leaving && catalog.layout.former.contains_key(&node) {
            return Ok(false);
        }
        return refuse(MoveError::NotMember(node).message());
    }
    if is_leaving == catalog.layout.leaving.contains(&node) {
        return Ok(false);
    }
    let left = catalog.staying().filter(|other| *other != node).count();
    if is_leaving && left == 0 {
        return refuse(format!("node {node} is the last one of its cluster"));
    }
    let stuck: Vec<PartitionId> =
        catalog.partitions().filter(|&id| is_leaving && catalog.target(id).len() > left).collect();
    if !stuck.is_empty() {
        return refuse(format!(
            "{} would be left without node {node}, too few for the replicas of {}; let another node join first, or give these \
             fewer replicas with `cluster reassign`",
            counted(left, "node"),
            named(catalog, &stuck)
        ));
    }
    Ok(true)
}

/// Validates the moves and returns those that change something.
fn changed_moves(catalog: &Catalog, mut moves: Vec<Move>) -> Result<Vec<Move>, Refusal> {
    if moves.len() > MOVES_MAX {
        return refuse(format!("{MOVES_MAX} partitions at most are moved by one request"));
    }
    for Move { partition, nodes } in &moves {
        let problem = match nodes {
            Some(nodes) => check_move(catalog, *partition, nodes).err(),
            None => blocked_leaving_node(catalog, &catalog.settled(*partition)).map(MoveError::Leaving),
        };
        if let Some(problem) = problem {
            return refuse(format!("{} is not moved: {}", catalog.name_of(*partition), problem.message()));
        }
    }
    moves.retain(|Move { partition, nodes }| match nodes {
        Some(nodes) => *nodes != catalog.target(*partition),
        None => catalog.target(*partition) != catalog.settled(*partition),
    });
    Ok(moves)
}
