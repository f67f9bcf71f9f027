//! Nonces that prevent the replay of an old login.

use core::fmt;

use ring::hmac;

use super::encode;

/// A generator of unpredictable, unique nonces.
pub struct Nonces {
    key: hmac::Key,
    made: u64,
}

impl Nonces {
    /// Creates a generator. `secret` must be freshly drawn for each one.
    pub fn new(secret: &[u8; 32]) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret), made: 0 }
    }

    /// Returns the next nonce.
    pub fn draw(&mut self) -> String {
        self.made += 1;
        encode(hmac::sign(&self.key, &self.made.to_le_bytes()).as_ref())
    }
}

impl fmt::Debug for Nonces {
    /// Omits the key.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Nonces").field("made", &self.made).finish_non_exhaustive()
    }
}
