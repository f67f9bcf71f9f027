//! Nonces that prevent the replay of an old login.

use core::fmt;

use ring::hmac;

use super::encode;

/// A generator of unpredictable, unique nonces.
pub struct Nonces {
    key: hmac::Key,
    counter: u64,
}

impl Nonces {
    /// Creates a generator. `secret` must be freshly drawn for each one.
    pub fn new(secret: &[u8; 32]) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret), counter: 0 }
    }

    /// Returns the next nonce.
    pub fn draw(&mut self) -> String {
        self.counter += 1;
        encode(hmac::sign(&self.key, &self.counter.to_le_bytes()).as_ref())
    }
}

impl fmt::Debug for Nonces {
    /// Omits the key.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Nonces").field("made", &self.counter).finish_non_exhaustive()
    }
}
