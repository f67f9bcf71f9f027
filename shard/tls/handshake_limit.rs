//! Limits the accepted connections whose handshake is incomplete. Their peers are unauthenticated, so they share one fixed budget.

use ringmain_wire::collections::SortedSet;

use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;

/// Maximum number of such connections. Each holds a few kilobytes.
pub(super) const COUNT_MAX: usize = 4096;
/// Maximum total bytes received on them. A handshake with certificates takes a few kilobytes, and one that never ends takes far more.
pub(super) const BYTES_MAX: usize = 16 * 1024 * 1024;

/// Pending connections, ordered by deadline so that the oldest comes first.
#[derive(Debug, Default)]
pub(super) struct PendingSet {
    silent: SortedSet<(Mono, ConnectionId)>,
    active: SortedSet<(Mono, ConnectionId)>,
    bytes: usize,
}

impl PendingSet {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn enter(&mut self, until: Mono, id: ConnectionId) {
        self.silent.insert((until, id));
    }

    /// Records that a connection has received `bytes`.
    pub(super) fn note_received(&mut self, until: Mono, id: ConnectionId, bytes: usize) {
        if self.silent.remove(&(until, id)) {
            self.active.insert((until, id));
        }
        self.bytes += bytes;
    }

    /// Removes a connection that is established or closed, and had received `bytes`.
    pub(super) fn leave(&mut self, until: Mono, id: ConnectionId, bytes: usize) {
        if !self.silent.remove(&(until, id)) {
            self.active.remove(&(until, id));
        }
        self.bytes -= bytes;
    }

    /// Returns a connection to close if a limit is exceeded. Over the count limit it is one that has sent nothing, possibly the newest.
    pub(super) fn surplus(&self) -> Option<ConnectionId> {
        let candidates = if self.bytes > BYTES_MAX {
            &self.active
        } else if self.silent.len() + self.active.len() > COUNT_MAX {
            &self.silent
        } else {
            return None;
        };
        candidates.first().map(|&(_, id)| id)
    }
}
