//! Plans automatic moves: away from nodes that are being decommissioned, and to add replicas to topics that had too few for lack of nodes.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, PartitionId};

use super::Move;
use super::deciding::MOVES_MAX;
use super::spread::{Location, sharing};
use crate::catalog::{Catalog, REPLICATION_FACTOR_DEFAULT, Topic};

const REPLICAS_WANTED: usize = REPLICATION_FACTOR_DEFAULT as usize;

/// The number of replicas and leaderships per node, including planned ones.
#[derive(Debug, Default)]
struct Counts {
    replicas: SortedMap<NodeId, usize>,
    leaderships: SortedMap<NodeId, usize>,
}

impl Counts {
    fn add(&mut self, nodes: &[NodeId]) {
        nodes.iter().for_each(|node| *self.replicas.entry(*node).or_default() += 1);
        nodes.iter().take(1).for_each(|node| *self.leaderships.entry(*node).or_default() += 1);
    }

    fn remove(&mut self, nodes: &[NodeId]) {
        nodes.iter().for_each(|node| *self.replicas.entry(*node).or_default() -= 1);
        nodes.iter().take(1).for_each(|node| *self.leaderships.entry(*node).or_default() -= 1);
    }
}

/// Returns whether a topic should get more replicas now.
pub fn grows(catalog: &Catalog, topic: &Topic) -> bool {
    topic.wants_replicas && catalog.has_layout() && catalog.staying().count() >= REPLICAS_WANTED
}

/// Returns the partitions that need a move, each with its intended number of replicas.
pub fn unplanned(catalog: &Catalog) -> impl Iterator<Item = (PartitionId, usize)> {
    let leaving = catalog.layout.leaving();
    let hidden = catalog.storage().hidden.keys().filter_map(|&id| catalog.by_id(id));
    let topics = catalog.topics().chain(hidden).map(|topic| (topic, grows(catalog, topic)));
    topics.filter(|(_, grows)| *grows || !leaving.is_empty()).flat_map(move |(topic, grows)| {
        topic.partition_ids().filter_map(move |id| {
            let target = topic.placements.target(id.index);
            let wanted = if grows { target.len().max(REPLICAS_WANTED) } else { target.len() };
            (wanted > target.len() || target.iter().any(|node| leaving.contains(node)))
                .then_some((id, wanted))
        })
    })
}

/// Plans at most `moves_max` new moves, only to nodes that are available.
pub fn plan(catalog: &Catalog, is_there: impl Fn(NodeId) -> bool, moves_max: usize) -> Vec<Move> {
    let unplanned: SortedMap<PartitionId, usize> = unplanned(catalog).collect();
    if unplanned.is_empty() {
        return Vec::new();
    }
    let mut counts = Counts::default();
    // Partitions that gain replicas are placed afresh, so their current nodes do not count.
    let counts_already =
        |id: &PartitionId| unplanned.get(id).is_none_or(|&wanted| wanted == catalog.target(*id).len());
    catalog.partitions().filter(counts_already).for_each(|id| counts.add(&catalog.target(id)));
    let (staying, mut moves, mut moves_left) = (catalog.locations(), Vec::new(), moves_max);
    let free: Vec<Location<'_>> = staying.iter().copied().filter(|it| is_there(it.node)).collect();
    for (&id, &wanted) in &unplanned {
        if moves.len() == MOVES_MAX {
            break;
        }
        // Redirecting an ongoing move away from a leaving node does not count against the limit.
        let is_new = !catalog.layout.moving().contains(&id);
        if is_new && moves_left == 0 || catalog.awaits_disk(id) {
            continue;
        }
        let before = catalog.target(id);
        let Some(nodes) = choose(&before, wanted, &staying, &free, &counts) else { continue };
        moves_left -= usize::from(is_new);
        if counts_already(&id) {
            counts.remove(&before);
        }
        counts.add(&nodes);
        moves.push(Move { partition: id, nodes: Some(nodes) });
    }
    moves
}

/// Chooses the nodes of `before` that stay, plus as many `free` nodes as are missing. Returns `None` if there are too few, or if a rack
/// or a host would get an extra replica only because a node in another one is unavailable.
fn choose(
    before: &[NodeId],
    wanted: usize,
    staying: &[Location<'_>],
    free: &[Location<'_>],
    counts: &Counts,
) -> Option<Vec<NodeId>> {
    let stays = |node: &NodeId| staying.iter().copied().find(|other| other.node == *node);
    let mut chosen: Vec<Location<'_>> = before.iter().filter_map(stays).collect();
    let keeps_leader = chosen.first().map(|it| &it.node) == before.first() && wanted == before.len();
    let count = |counts: &SortedMap<NodeId, usize>, node| counts.get(&node).copied().unwrap_or(0);
    while chosen.len() < wanted {
        let others = free.iter().copied().filter(|other| !chosen.contains(other));
        let best =
            others.min_by_key(|&other| (sharing(other, &chosen), count(&counts.replicas, other.node)))?;
        let mut unchosen = staying.iter().filter(|other| !chosen.contains(other));
        if unchosen.any(|&other| sharing(other, &chosen) < sharing(best, &chosen)) {
            return None;
        }
        chosen.push(best);
    }
    if !keeps_leader {
        let least = (0..chosen.len()).min_by_key(|&index| count(&counts.leaderships, chosen[index].node))?;
        chosen.swap(0, least);
    }
    Some(chosen.into_iter().map(|it| it.node).collect())
}
