//! The native API for the requests and bytes that nodes have served. It names topics only by ID.

#[cfg(test)]
mod tests;

use ringmain_node::host::components::Clients;
use ringmain_node::host::mail::ShardQuery;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::traffic::{Traffic, TrafficRequest, TrafficResponse};

use super::registry::apis;
use super::response::response_context;
use super::{NativeHeader, decode};

apis! {
    Traffic => Cluster(Describe), ReadOnly, |host, call| {
        let Some(TrafficRequest { this_node_only }) = decode(&mut host.clients, call.from, call.frame) else { return Flow::Next };
        let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
        let context = response_context(NativeHeader::of(call.frame));
        host.stats(call.from, context, ShardQuery::Traffic { this_node_only }, &all, call.effects)
    };
}

/// Counts a request that has failed as a whole, if it is a produce request.
pub(super) fn count_refusal(clients: &mut Clients, api: u16) {
    if matches!(Api::from_number(api), Some(Api::Produce | Api::ProduceToLeader | Api::ProduceInTransaction))
    {
        clients.turns.traffic.handle_failed_produce();
    }
}

/// Sums the shards' reports by node. A node of which a shard is missing has no sums, which would be too low.
pub(super) fn merge(
    authorizer: Authorizer<'_>,
    this_node_only: bool,
    shards: Vec<Traffic>,
) -> TrafficResponse {
    let mut nodes: SortedMap<NodeId, (u16, Traffic)> = SortedMap::new();
    for shard in shards {
        let (heard, sum) = nodes.entry(shard.node).or_default();
        (*heard, sum.node) = (*heard + 1, shard.node);
        sum.add(shard);
    }
    let mut unheard = Vec::new();
    if let Some(links) = authorizer.state.links.as_ref().filter(|_| !this_node_only) {
        let is_heard =
            |node| nodes.get(&node).is_some_and(|&(heard, _)| heard >= links.shards(node).unwrap_or(1));
        unheard.extend(links.others().filter(|&node| !is_heard(node)));
    }
    let nodes = nodes.into_values().map(|(_, sum)| sum).filter(|sum| !unheard.contains(&sum.node)).collect();
    TrafficResponse { nodes, unheard }
}
