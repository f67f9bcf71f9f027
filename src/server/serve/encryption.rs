//! Builds the shards' TLS configuration from the node's settings.

use std::sync::Arc;

use ringmain_access::login::Demand;
use ringmain_shard::tls::{NodesConfig, TlsConfig, TlsCounters};
use ringmain_tls::Tls;

/// Returns the configuration for all shards of the node, which share its counters.
pub(super) fn of(tls: &Tls, logins: Demand) -> TlsConfig {
    let nodes = tls.nodes().map(|nodes| NodesConfig {
        server: Arc::clone(&nodes.server),
        client: Arc::clone(&nodes.client),
        // While a cluster migrates from plaintext to TLS, some nodes do not support TLS yet.
        allows_plaintext: !tls.is_required(),
    });
    let clients = if logins == Demand::Off { tls.server() } else { tls.server_with_logins() };
    TlsConfig { clients, nodes, counters: Arc::new(TlsCounters::default()) }
}
