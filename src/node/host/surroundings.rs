//! What a shard is told of the node around it, and only tells on.

use std::sync::Arc;

use ringmain_access::wrong_port::{ClientPorts, WrongPorts};
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::tls::{TlsCounters, TlsMemory};
use ringmain_tls::Standing;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::messages::Counter;

use super::ShardHost;

/// What a node with a certificate tells of that, and of those who connect over TLS.
#[derive(Debug)]
pub struct EncryptionTold {
    /// The status of the node's certificate.
    pub certificate: Standing,
    /// The node's TLS handshake counters.
    pub handshakes: Arc<TlsCounters>,
    /// Of this shard alone.
    pub memory: Arc<TlsMemory>,
}

impl ShardHost {
    /// Clients at the wrong port are sent to these.
    pub fn set_client_ports(&mut self, ports: ClientPorts) {
        self.wrong_ports = WrongPorts::new(ports);
    }

    /// This node has a certificate, and counts who connects over TLS.
    pub fn set_encryption(&mut self, encryption: Option<EncryptionTold>) {
        self.encryption = encryption;
    }

    /// What encryption takes of its memory.
    pub(super) fn encryption_memory(&self) -> impl Iterator<Item = MemoryOwner> {
        self.encryption.iter().flat_map(|told| told.memory.owners())
    }

    /// How that stands. The first shard tells it for all of them.
    pub(super) fn encryption_counters(&self) -> impl Iterator<Item = Counter> {
        let told = self.encryption.iter().filter(|_| self.identity.shard == ShardId(0));
        let counters = told.flat_map(|EncryptionTold { certificate, handshakes, .. }| {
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
