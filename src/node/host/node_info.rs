//! Node-level information that a shard is given only to report it: client ports and TLS state.

use std::sync::Arc;

use ringmain_access::wrong_port::{ClientPorts, WrongPorts};
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::tls::{TlsCounters, TlsMemory};
use ringmain_tls::Standing;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::messages::Counter;

use super::ShardHost;
use crate::host::components::AccessControl;

/// The certificate state and TLS statistics of a node that has a certificate.
#[derive(Debug)]
pub struct EncryptionStats {
    /// The status of the node's certificate.
    pub certificate: Standing,
    /// The node's TLS handshake counters.
    pub handshakes: Arc<TlsCounters>,
    /// The TLS memory of this shard only.
    pub memory: Arc<TlsMemory>,
}

impl ShardHost {
    /// Sets the ports to which clients on the wrong port are referred.
    #[doc(hidden)]
    pub fn set_client_ports(&mut self, ports: ClientPorts) {
        self.clients.wrong_ports = WrongPorts::new(ports);
    }

    /// Sets the node's certificate state and TLS statistics.
    #[doc(hidden)]
    pub fn set_encryption(&mut self, encryption: Option<EncryptionStats>) {
        self.access.encryption = encryption;
    }

    /// Returns the certificate and handshake counters. Only the first shard reports them.
    pub(super) fn encryption_counters(&self) -> impl Iterator<Item = Counter> {
        let stats = self.access.encryption.iter().filter(|_| self.state.identity.shard == ShardId(0));
        let counters = stats.flat_map(|EncryptionStats { certificate, handshakes, .. }| {
            [
                ("certificate_days_left", certificate.days_left()),
                ("certificate_renewal_refused", u64::from(certificate.is_renewal_refused())),
                ("tls_handshakes_total", handshakes.completed()),
                ("tls_handshakes_failed_total", handshakes.failed()),
                ("tls_connections_refused_total", handshakes.refused()),
            ]
        });
        counters.map(|(name, value)| Counter { name: name.to_owned(), value })
    }
}

impl AccessControl {
    /// Returns the memory that this shard uses for TLS.
    pub(super) fn encryption_memory(&self) -> impl Iterator<Item = MemoryOwner> {
        self.encryption.iter().flat_map(|stats| stats.memory.owners())
    }
}
