//! Limits how much is encrypted per iteration. Otherwise a hundred large responses at once would delay all other clients.

use std::collections::VecDeque;

use crate::event::ConnectionId;

/// Plaintext bytes of large chunks that may be encrypted per iteration, which takes 0.1 to 0.2 ms.
const TURN_BYTES: usize = 512 * 1024;
/// Chunks up to this size never wait.
const SMALL_BYTES: usize = 16 * 1024;

/// The iteration's encryption budget, and the connections waiting for it.
#[derive(Debug, Default)]
pub(super) struct EncryptionThrottle {
    turn_bytes: usize,
    held_back: VecDeque<ConnectionId>,
}

impl EncryptionThrottle {
    /// Returns whether `bytes` may be encrypted for a connection now. If not, [`begin_turn`](Self::begin_turn) later returns the
    /// connection.
    pub(super) fn admit(&mut self, connection: ConnectionId, bytes: usize) -> bool {
        if bytes <= SMALL_BYTES {
            return true;
        }
        if self.turn_bytes > 0 && self.turn_bytes + bytes > TURN_BYTES {
            self.held_back.push_back(connection);
            return false;
        }
        self.turn_bytes += bytes;
        true
    }

    /// Resets the budget and returns the deferred connections, oldest first.
    pub(super) fn begin_turn(&mut self) -> VecDeque<ConnectionId> {
        self.turn_bytes = 0;
        core::mem::take(&mut self.held_back)
    }

    /// Returns whether any connections are deferred.
    pub(super) fn holds_back(&self) -> bool {
        !self.held_back.is_empty()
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
        assert!(pace.admit(id(10), SMALL_BYTES) && pace.holds_back());
        assert_eq!(pace.begin_turn(), (4..10).map(id).collect::<VecDeque<_>>());
        assert!(pace.admit(id(4), 10 * TURN_BYTES), "whatever its size, the first gets on");
        assert!(!pace.admit(id(5), SMALL_BYTES + 1));
    }
}
