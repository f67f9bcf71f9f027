//! How the certificate in use stands: shards tell of it and read no files, so the node tells them now and then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Shared by all shards of a node.
#[derive(Clone, Debug, Default)]
pub struct Standing(Arc<(AtomicU64, AtomicBool)>);

impl Standing {
    /// So many days are left, and the files hold something else that cannot be used.
    pub(super) fn tell(&self, days_left: u64, is_renewal_refused: bool) {
        self.0.0.store(days_left, Ordering::Relaxed);
        self.0.1.store(is_renewal_refused, Ordering::Relaxed);
    }

    /// Whole days for which the certificate is valid.
    pub fn days_left(&self) -> u64 {
        self.0.0.load(Ordering::Relaxed)
    }

    /// Whether its files were changed to something that cannot be used.
    pub fn is_renewal_refused(&self) -> bool {
        self.0.1.load(Ordering::Relaxed)
    }
}
