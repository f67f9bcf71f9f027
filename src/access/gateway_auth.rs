//! Authenticates a node's HTTP gateway to its shards, so that the gateway can impersonate users.

use core::fmt;
use core::sync::atomic::Ordering::SeqCst;
use core::sync::atomic::{AtomicU8, AtomicU64};
use std::sync::Arc;

use ring::hmac;

use super::login::Demand;
use super::throttle::LoginThrottle;

/// The internal topic in which the gateway records which requests were executed.
pub const KEYS_TOPIC: &str = "__idempotency_keys";

/// The client name in the gateway's hello. The name proves nothing: it only allows the gateway to present its secret.
pub const GATEWAY_NAME: &str = concat!("ringmain-http/", env!("CARGO_PKG_VERSION"));

/// Length of the secret.
const SECRET_BYTES: usize = 32;

/// Authentication state shared by the gateway and the shards of a node: a secret that is generated at each start and never leaves the
/// process, and the state that all ports have in common.
#[derive(Clone)]
pub struct ImpersonationAuth {
    secret: Arc<[u8; SECRET_BYTES]>,
    password_changes: Arc<AtomicU64>,
    demand: Arc<AtomicU8>,
    /// Throttles authentication attempts after failures.
    pub throttle: Arc<LoginThrottle>,
}

impl ImpersonationAuth {
    /// Creates the shared state. `secret` must be new for each run.
    pub fn new(secret: [u8; SECRET_BYTES]) -> Self {
        let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), b"throttle");
        let seed = u64::from_le_bytes(*seed.as_ref().first_chunk().expect("a digest of 256 bits"));
        let throttle = Arc::new(LoginThrottle::new(seed));
        Self { secret: Arc::new(secret), password_changes: Arc::default(), demand: Arc::default(), throttle }
    }

    /// Returns what the gateway sends to impersonate a caller: the secret, followed by the stamp of the caller's password if one was
    /// presented, or by the roles of its token.
    pub fn proof(&self, stamp: Option<&[u8]>) -> Vec<u8> {
        [self.secret(), stamp.unwrap_or_default()].concat()
    }

    /// Checks a [`proof`](Self::proof). Returns its stamp, which may be empty, or `None` if the secret is wrong.
    pub fn check_proof<'a>(&self, proof: &'a [u8]) -> Option<&'a [u8]> {
        let (secret, stamp) = proof.split_at_checked(SECRET_BYTES)?;
        self.matches_secret(secret).then_some(stamp)
    }

    /// Returns the authentication mode that the shards enforce. They check every request themselves, so the gateway may learn of a change
    /// late.
    pub fn demand(&self) -> Demand {
        Demand::of_number(self.demand.load(SeqCst))
    }

    /// Records the authentication mode that the shards now enforce.
    pub fn set_auth_mode(&self, demand: Demand) {
        self.demand.store(demand as u8, SeqCst);
    }

    /// Records that a shard has applied a password change.
    pub fn note_password_change(&self) {
        self.password_changes.fetch_add(1, SeqCst);
    }

    /// Returns a counter of password changes, from which the gateway detects that its cache is stale.
    pub fn password_changes(&self) -> u64 {
        self.password_changes.load(SeqCst)
    }

    fn secret(&self) -> &[u8] {
        &*self.secret
    }

    /// Compares `presented` with the secret in constant time.
    fn matches_secret(&self, presented: &[u8]) -> bool {
        hmac::verify(&self.key(), presented, hmac::sign(&self.key(), self.secret()).as_ref()).is_ok()
    }

    /// Returns a keyed digest of `texts`, which reveals nothing about them without the secret.
    pub fn digest(&self, texts: &[&[u8]]) -> hmac::Tag {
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

impl fmt::Debug for ImpersonationAuth {
    /// Omits the secret.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("ImpersonationAuth")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_has_the_secret_impersonates() {
        let impersonation = ImpersonationAuth::new([7; 32]);
        assert_eq!(impersonation.check_proof(&impersonation.proof(Some(b"stamp"))), Some(&b"stamp"[..]));
        for presented in [&[7; 31][..], &[], &[8; 32]] {
            assert_eq!(impersonation.check_proof(presented), None, "{presented:?}");
        }
        assert_eq!(format!("{impersonation:?}"), "ImpersonationAuth");
    }

    #[test]
    fn a_name_and_a_password_have_a_digest_of_their_own() {
        let impersonation = ImpersonationAuth::new([7; 32]);
        let digest = |user: &str, password: &str| {
            impersonation.digest(&[user.as_bytes(), password.as_bytes()]).as_ref().to_vec()
        };
        assert_eq!(digest("ann", "pencil"), digest("ann", "pencil"));
        assert_ne!(digest("ann", "pencil"), digest("annp", "encil"));
    }
}
