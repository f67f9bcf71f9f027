//! SCRAM authentication (RFC 5802 and 7677) with SHA-256 and SHA-512, which never reveals the password. As in Kafka, there is no channel
//! binding and no SASLprep. This is pure logic: the caller supplies nonces.
//!
//! This module has the computations common to both sides, and the client's side. The broker's side is in `src/access/scram.rs`.

mod client;
mod message;
mod nonces;

use core::fmt;
use core::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};

pub use self::client::{AwaitsChallenge, AwaitsOutcome, ScramError};
pub use self::message::{attribute, decode, encode, escape, unescape};
pub use self::nonces::Nonces;

/// The minimum iteration count, as RFC 7677 recommends.
pub const ITERATIONS_MIN: u32 = 4096;

/// The hash function of a SCRAM exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl Mechanism {
    /// Every mechanism.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the SASL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns the mechanism with the given SASL name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Returns the size of its digests, and thus of all its keys, in bytes.
    pub fn key_bytes(self) -> usize {
        self.digest().output_len()
    }

    /// Returns an HMAC key for signing messages.
    pub fn signing_key(self, key: &[u8]) -> hmac::Key {
        hmac::Key::new(self.hmac(), key)
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn pbkdf2(self) -> pbkdf2::Algorithm {
        match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// A salted and iterated password hash. It is as good as the password for authenticating.
#[derive(Clone, PartialEq, Eq)]
pub struct SaltedPassword {
    mechanism: Mechanism,
    bytes: Vec<u8>,
}

impl SaltedPassword {
    /// Derives the hash from a password. This takes milliseconds.
    pub fn derive(mechanism: Mechanism, password: &[u8], salt: &[u8], iterations: NonZeroU32) -> Self {
        let mut bytes = vec![0; mechanism.key_bytes()];
        pbkdf2::derive(mechanism.pbkdf2(), iterations, salt, password, &mut bytes);
        Self { mechanism, bytes }
    }

    /// Wraps a hash that was derived elsewhere. Returns `None` if its length is wrong.
    pub fn from_bytes(mechanism: Mechanism, bytes: Vec<u8>) -> Option<Self> {
        (bytes.len() == mechanism.key_bytes()).then_some(Self { mechanism, bytes })
    }

    /// Returns the client key, whose possession the client proves.
    pub fn client_key(&self) -> Vec<u8> {
        self.sign(b"Client Key")
    }

    /// Returns the stored key, with which the server verifies the client's proof.
    pub fn stored_key(&self) -> Vec<u8> {
        stored_key(self.mechanism, &self.client_key())
    }

    /// Returns the server key, whose possession the server proves.
    pub fn server_key(&self) -> Vec<u8> {
        self.sign(b"Server Key")
    }

    fn sign(&self, label: &[u8]) -> Vec<u8> {
        hmac::sign(&self.mechanism.signing_key(&self.bytes), label).as_ref().to_vec()
    }
}

impl fmt::Debug for SaltedPassword {
    /// Omits the secret.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("SaltedPassword").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

/// Returns the hash of a client key, which is what the server stores.
pub fn stored_key(mechanism: Mechanism, client_key: &[u8]) -> Vec<u8> {
    digest::digest(mechanism.digest(), client_key).as_ref().to_vec()
}

/// XORs a key with the signature of the whole exchange. This both builds the client's proof and recovers the client key from it.
pub fn mask(mechanism: Mechanism, stored_key: &[u8], login: &str, key: &[u8]) -> Vec<u8> {
    let signature = hmac::sign(&mechanism.signing_key(stored_key), login.as_bytes());
    signature.as_ref().iter().zip(key).map(|(&signed, &key)| signed ^ key).collect()
}

#[cfg(test)]
mod tests;
