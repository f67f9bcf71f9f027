//! Builds the shards' TLS configuration from the node's settings.

use std::sync::Arc;

use ringmain_shard_tls::{NodesConfig, RevocationCheck, TlsConfig, TlsCounters};
use ringmain_tls::{Revocations, Tls};

/// Returns the configuration for all shards of the node, which share its counters.
pub(super) fn of(tls: &Tls, may_have_logins: bool) -> TlsConfig {
    let nodes = tls.nodes().map(|nodes| NodesConfig {
        server: Arc::clone(&nodes.server),
        client: Arc::clone(&nodes.client),
        // While a cluster migrates from plaintext to TLS, some nodes do not support TLS yet.
        allows_plaintext: !tls.is_required(),
    });
    let clients = if may_have_logins { tls.server_with_logins() } else { tls.server() };
    let revocations = tls.revocations().map(|lists| Arc::new(Lists(lists)) as Arc<dyn RevocationCheck>);
    TlsConfig { clients, nodes, revocations, counters: Arc::new(TlsCounters::default()) }
}

/// Gives the shards access to the node's revocation lists.
#[derive(Debug)]
struct Lists(Revocations);

impl RevocationCheck for Lists {
    fn generation(&self) -> u64 {
        self.0.generation()
    }

    fn is_revoked(&self, chain: &[&[u8]]) -> bool {
        self.0.is_revoked(chain)
    }
}
