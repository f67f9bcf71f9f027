//! Serves `cluster drain`: starts or ends the drain of this node, and reports the partitions that depend on the node to be stopped.

use ringmain_shard::partition::Partition;
use ringmain_shard::replica::drain;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::drain::{DrainPartition, DrainResponse};

use crate::host::components::ShardState;

/// Applies a request about `node` on this shard, and returns the shard's part of the response.
pub(crate) fn handle_request(
    state: &mut ShardState,
    node: NodeId,
    is_drained: Option<bool>,
) -> DrainResponse {
    let this = state.identity.node;
    if let (Some(cluster), Some(is_drained)) = (&mut state.cluster, is_drained.filter(|_| node == this)) {
        cluster.replicas.availability.is_drained = is_drained;
    }
    let mut endpoints = state.native_endpoints();
    endpoints.retain(|other| state.links.as_ref().is_some_and(|links| links.reaches(other.node)));
    DrainResponse {
        node: this,
        is_drained: state.cluster.as_ref().is_some_and(|cluster| drain::is_drained(&cluster.replicas, this)),
        members: state.catalog.members().iter().map(|member| member.node).collect(),
        endpoints,
        partitions: state
            .store
            .partitions()
            .filter_map(|partition| describe(state, partition, node))
            .collect(),
    }
}

/// Describes a partition if it has a voter on `node`, and this is that node or its leader.
fn describe(state: &ShardState, partition: &Partition, node: NodeId) -> Option<DrainPartition> {
    let (id, this) = (partition.id(), state.identity.node);
    // A topic in the trash accepts no writes.
    if state.catalog.trashed_at(id.topic).is_some() {
        return None;
    }
    let (voters, caught_up) = match state.cluster.as_ref().filter(|_| partition.is_replicated()) {
        Some(cluster) => drain::voters(&cluster.replicas, &state.store, partition),
        None => (vec![this], [this].into()),
    };
    let majority = u32::try_from(voters.len() / 2 + 1).unwrap_or(u32::MAX);
    let needed = majority.max(state.catalog.topic_of(id).map_or(1, |topic| topic.min_insync_replicas()));
    (voters.contains(&node) && (node == this || !caught_up.is_empty())).then(|| DrainPartition {
        topic: id.topic,
        index: id.index,
        name: state.catalog.name_of(id),
        caught_up: caught_up.into_iter().collect(),
        needed,
    })
}

/// Returns the nodes that are drained, each with a message for `cluster health`.
pub(super) fn problems(state: &ShardState) -> impl Iterator<Item = (NodeId, String)> {
    let is_drained = |node: &NodeId| {
        state.cluster.as_ref().is_some_and(|cluster| drain::is_drained(&cluster.replicas, *node))
    };
    state.catalog.members().iter().map(|member| member.node).filter(is_drained).map(|node| {
        (node, format!("node {node} is drained: restart it, or run `ringmain cluster drain {node} --cancel`"))
    })
}
