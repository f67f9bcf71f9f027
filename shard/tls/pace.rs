//! Limits how much is encrypted per iteration. Otherwise a hundred large responses at once would delay all other clients.

use std::collections::VecDeque;

use ringmain_shard::event::ConnectionId;

/// Plaintext bytes of large chunks that may be encrypted per iteration, which takes 0.1 to 0.2 ms.
const ITERATION_BYTES: usize = 512 * 1024;
/// Chunks up to this size never wait.
const SMALL_BYTES: usize = 16 * 1024;

/// The iteration's encryption budget, and the connections waiting for it.
#[derive(Debug, Default)]
pub(super) struct EncryptionThrottle {
    iteration_bytes: usize,
    deferred: VecDeque<ConnectionId>,
}

impl EncryptionThrottle {
    /// Returns whether `bytes` may be encrypted for a connection now. If not, [`begin_iteration`](Self::begin_iteration) later returns the
    /// connection.
    pub(super) fn admit(&mut self, connection: ConnectionId, bytes: usize) -> bool {
        if bytes <= SMALL_BYTES {
            return true;
        }
        if self.iteration_bytes > 0 && self.iteration_bytes + bytes > ITERATION_BYTES {
            self.deferred.push_back(connection);
            return false;
        }
        self.iteration_bytes += bytes;
        true
    }

    /// Resets the budget and returns the deferred connections, oldest first.
    pub(super) fn begin_iteration(&mut self) -> VecDeque<ConnectionId> {
        self.iteration_bytes = 0;
        core::mem::take(&mut self.deferred)
    }

    /// Returns whether any connections are deferred.
    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_pieces_take_turns_and_small_ones_do_not_wait() {
        let id = |slot| ConnectionId { slot, generation: 0 };
        let mut pace = EncryptionThrottle::default();
        let admitted: Vec<u32> = (0..10).filter(|&slot| pace.admit(id(slot), 128 * 1024)).collect();
        assert_eq!(admitted, [0, 1, 2, 3]);
        assert!(pace.admit(id(10), SMALL_BYTES) && pace.has_deferred());
        assert_eq!(pace.begin_iteration(), (4..10).map(id).collect::<VecDeque<_>>());
        assert!(pace.admit(id(4), 10 * ITERATION_BYTES), "whatever its size, the first gets on");
        assert!(!pace.admit(id(5), SMALL_BYTES + 1));
    }
}
