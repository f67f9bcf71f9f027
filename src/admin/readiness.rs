//! Decides whether a node can serve, for `/readyz` and `cluster health --ready`.

use ringmain_client::{Client, ClientError};
use ringmain_metadata::health::{CLOSED, NO_LEASE};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::messages::StatsResponse;

/// Returns what keeps the node from serving. A node that is waiting for its peers to found a cluster serves its records, which no other
/// node has. If it has none, or has learned of other nodes' data, it cannot serve until it has joined.
///
/// # Errors
/// Returns an error if the node does not respond, or refuses the client.
pub async fn not_ready_reason(client: &Client) -> Result<Option<&'static str>, ClientError> {
    // A node in contact with too few others knows no controller; a single node is its own.
    let cluster = client.describe_cluster().await?;
    let has_controller = cluster.controller != NO_NODE;
    if has_controller && cluster.problems.is_empty() {
        // Not having joined would be listed as a problem. The shards only need to respond: collecting their counters would scan each
        // partition several times while producers wait.
        client.stages().await?;
        return Ok(None);
    }
    if cluster.problems.iter().any(|problem| problem == NO_LEASE) {
        return Ok(Some("does not have the current metadata of its cluster"));
    }
    if has_controller && cluster.problems.iter().any(|problem| problem.starts_with(CLOSED)) {
        return Ok(Some("is closed; `ringmain cluster health` says why"));
    }
    let stats = client.stats().await?;
    if counts(&stats, "outside_cluster") && (has_controller || client.known_topics().await?.is_empty()) {
        return Ok(Some("has not joined the cluster of its peers yet"));
    }
    // If the cluster is unreachable, at least its metadata log has no leader.
    let is_cut_off = !has_controller && counts(&stats, "partitions_without_leader");
    Ok(is_cut_off.then_some("hears no majority of its cluster"))
}

/// Returns whether any shard has a counter of this name above zero.
pub fn counts(stats: &StatsResponse, name: &str) -> bool {
    let mut counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    counters.any(|counter| counter.name == name && counter.value > 0)
}
