//! How the HTTP gateway of a node shows its shards that it may speak for others.

use core::fmt;
use std::sync::Arc;

use ring::hmac;

/// The topic in which the gateway keeps which requests were carried out. It is the node's own.
pub(crate) const KEYS_TOPIC: &str = "__idempotency_keys";

/// What the gateway calls itself in its hello. That proves nothing, and only gets it the chance to show its secret.
pub(crate) const GATEWAY_NAME: &str = concat!("ringmain-http/", env!("CARGO_PKG_VERSION"));

/// Bytes that are drawn at each start, and that only the threads of this process have.
#[derive(Clone)]
pub(crate) struct Voucher(Arc<[u8; 32]>);

impl Voucher {
    /// `secret` has to be new with each start.
    pub(crate) fn new(secret: [u8; 32]) -> Self {
        Self(Arc::new(secret))
    }

    /// What is said to the shards.
    pub(crate) fn secret(&self) -> &[u8] {
        &*self.0
    }

    /// Whether somebody who says that has it, too. Takes as long whatever is said.
    pub(crate) fn is_known_by(&self, said: &[u8]) -> bool {
        hmac::verify(&self.key(), said, hmac::sign(&self.key(), self.secret()).as_ref()).is_ok()
    }

    /// Stands for these texts, and tells nobody else which they are.
    pub(crate) fn digest(&self, texts: &[&[u8]]) -> hmac::Tag {
        let mut context = hmac::Context::with_key(&self.key());
        for text in texts {
            context.update(&(text.len() as u64).to_le_bytes());
            context.update(text);
        }
        context.sign()
    }

    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.secret())
    }
}

impl fmt::Debug for Voucher {
    /// Without the secret.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Voucher")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_has_the_secret_vouches() {
        let voucher = Voucher::new([7; 32]);
        assert!(voucher.is_known_by(&[7; 32]));
        for said in [&[7; 31][..], &[], &[8; 32]] {
            assert!(!voucher.is_known_by(said), "{said:?}");
        }
        assert_eq!(format!("{voucher:?}"), "Voucher");
    }

    #[test]
    fn a_name_and_a_password_have_a_digest_of_their_own() {
        let voucher = Voucher::new([7; 32]);
        let digest = |user: &str, password: &str| {
            voucher.digest(&[user.as_bytes(), password.as_bytes()]).as_ref().to_vec()
        };
        assert_eq!(digest("ann", "pencil"), digest("ann", "pencil"));
        assert_ne!(digest("ann", "pencil"), digest("annp", "encil"));
    }
}
