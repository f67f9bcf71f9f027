//! The controller's part in keeping new partitions off nodes that are down: it writes the records of
//! [`availability`](ringmain_metadata::layout::availability).

use ringmain_metadata::catalog::Record;
use ringmain_metadata::level::Level;
use ringmain_metadata::storage::StorageChange;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex};
use ringmain_wire::peer::VERSION;
use tracing::warn;

use crate::cluster::founding::named;
use crate::host::ShardHost;

/// Called before the controller logs `change`. If it creates partitions, first logs the hosts that they are to be spread over and the
/// nodes that they are to avoid.
pub(crate) fn log_unavailable_nodes(host: &mut ShardHost, change: &Record) {
    let reported = host.state.growth.hosts.all(host.state.identity.node);
    if let Some(hosts) =
        host.state.catalog.hosts_to_record(reported, host.state.metadata_level(), Some(change))
    {
        host.state.log_automatic_change(&hosts);
    }
    let replicas = match change {
        Record::CreateTopic { replication_factor, .. } => usize::from(*replication_factor),
        // The restore of a whole cluster waits for all nodes, and must spread its partitions over them.
        Record::Storage(StorageChange::CreateRestored(topic)) if topic.id != topic.source.topic => {
            usize::from(topic.replication_factor)
        }
        Record::AddPartitions { id, .. } => {
            host.state.catalog.target(PartitionId::new(*id, PartitionIndex(0))).len()
        }
        _ => return,
    };
    // If every node gets a replica, there is no choice, and the preferred leaders stay evenly spread.
    let has_choice = replicas < host.state.catalog.staying().count();
    let unavailable: Vec<NodeId> = host
        .state
        .catalog
        .staying()
        .filter(|&node| has_choice && !host.state.can_host_replicas(node))
        .collect();
    if unavailable == host.state.catalog.unavailable_nodes() {
        return;
    }
    if host.state.metadata_level() >= Level::SAFEGUARDS {
        host.state.log_automatic_change(&Record::Unavailable(unavailable));
    } else {
        warn!(
            "new partitions cannot avoid {}, and may take no records while that is unavailable: finish the upgrade of {}",
            named(&unavailable),
            named(&host.state.nodes_below(Level::SAFEGUARDS))
        );
    }
}

/// Logs the members' protocol versions that have changed, for a later controller that has not heard from all of them.
pub(super) fn log_protocol_versions(host: &mut ShardHost) {
    let is_free =
        host.state.is_controller() && host.state.cluster.as_ref().is_some_and(|cluster| !cluster.is_changing);
    let Some(links) = host.state.links.as_ref().filter(|_| is_free) else { return };
    let version = |node| if node == host.state.identity.node { VERSION } else { links.version(node) };
    let versions = host.state.catalog.members().iter().map(|member| (member.node, version(member.node)));
    let changed: Vec<(NodeId, u16)> = versions
        .filter(|&(node, version)| version != 0 && version != host.state.catalog.recorded_protocol(node))
        .collect();
    if !changed.is_empty() {
        host.state.log_automatic_change(&Record::Protocols(changed));
    }
}
