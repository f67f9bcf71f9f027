//! Metrics of the memory that TLS uses in a shard.

use core::sync::atomic::{AtomicUsize, Ordering};

use super::handshake_limit;
use ringmain_shard::store::MemoryOwner;

/// Clients and other nodes each have their own budget for pending handshakes.
const PEER_KINDS: usize = 2;

/// The TLS memory usage of one shard, at most a second old.
#[derive(Debug, Default)]
pub struct TlsMemory {
    handshaking: AtomicUsize,
    open: AtomicUsize,
}

impl TlsMemory {
    pub(super) fn set(&self, handshaking: usize, open: usize) {
        self.handshaking.store(handshaking, Ordering::Relaxed);
        self.open.store(open, Ordering::Relaxed);
    }

    /// Returns the memory held by established connections, beyond what their host counts, and by handshakes in progress.
    pub fn owners(&self) -> [MemoryOwner; 2] {
        let (open, handshaking) =
            (self.open.load(Ordering::Relaxed), self.handshaking.load(Ordering::Relaxed));
        [
            MemoryOwner { name: "tls", bytes: open, bytes_max: None },
            MemoryOwner {
                name: "tls_handshakes",
                bytes: handshaking,
                bytes_max: Some(PEER_KINDS * handshake_limit::BYTES_MAX),
            },
        ]
    }
}
