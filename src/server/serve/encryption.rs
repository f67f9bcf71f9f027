//! How the shards of a node encrypt, by its settings.

use std::sync::Arc;

use ringmain_access::login::Demand;
use ringmain_shard::tls::{NodesConfig, TlsConfig, TlsCounters};
use ringmain_tls::Tls;

/// For all of its shards, which count together.
pub(super) fn of(tls: &Tls, logins: Demand) -> TlsConfig {
    let nodes = tls.nodes().map(|nodes| NodesConfig {
        server: Arc::clone(&nodes.server),
        client: Arc::clone(&nodes.client),
        // While a cluster goes from plain to secure, some nodes know no TLS yet.
        or_plainly: !tls.is_required(),
    });
    let clients = if logins == Demand::Off { tls.server() } else { tls.server_with_logins() };
    TlsConfig { clients, nodes, counters: Arc::new(TlsCounters::default()) }
}
