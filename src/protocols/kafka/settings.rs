//! Formats cluster ids, broker ids and client addresses as Kafka does.

use ringmain_node::host::components::ShardState;
use ringmain_node::host::requester::Requester;
use ringmain_wire::kafka::format_uuid;

use super::brokers::broker_id;

/// Returns the cluster id in Kafka's format.
pub(super) fn kafka_cluster_id(state: &ShardState) -> String {
    // A node that has joined a cluster takes the id from that cluster's metadata.
    format_uuid(&state.catalog.cluster().unwrap_or(state.identity.cluster_id))
}

/// Returns this node's Kafka broker id.
pub(super) fn kafka_node_id(state: &ShardState) -> i32 {
    broker_id(state.identity.node)
}

/// Returns a client's address as Kafka reports it for group members.
pub(super) fn client_host(from: &Requester) -> String {
    from.address().map_or_else(String::new, |address| format!("/{address}"))
}
