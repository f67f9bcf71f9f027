//! The status of the certificate in use. Shards report it but read no files, so the node updates it periodically.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The certificate status, shared by all shards of a node.
#[derive(Clone, Debug, Default)]
pub struct Standing(Arc<(AtomicU64, AtomicBool)>);

impl Standing {
    /// Stores the remaining days, and whether the files hold a renewal that cannot be used.
    pub(super) fn tell(&self, days_left: u64, is_renewal_refused: bool) {
        self.0.0.store(days_left, Ordering::Relaxed);
        self.0.1.store(is_renewal_refused, Ordering::Relaxed);
    }

    /// Returns the whole days until the certificate expires.
    pub fn days_left(&self) -> u64 {
        self.0.0.load(Ordering::Relaxed)
    }

    /// Returns whether the files were changed to contents that cannot be used.
    pub fn is_renewal_refused(&self) -> bool {
        self.0.1.load(Ordering::Relaxed)
    }
}
