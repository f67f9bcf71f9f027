//! The server side of SCRAM (RFC 5802 and 7677) as Kafka implements it, and the stored form of passwords.
//!
//! Clients cannot learn whether a user exists. An unknown user gets a fake salt that is always the same for its name, and the login fails
//! at the end like one with a wrong password.

use core::fmt;
use core::num::NonZeroU32;

use ring::hmac;
use ringmain_wire::scram::{
    ITERATIONS_MIN, Mechanism, SaltedPassword, attribute, decode, encode, mask, stored_key, unescape,
};

/// The default iteration count for a new password, as in Kafka's tools. The fake credentials of unknown users have the same count.
pub const ITERATIONS_DEFAULT: u32 = ITERATIONS_MIN;
/// The maximum iteration count, as in Kafka. More would be too expensive for its clients.
pub const ITERATIONS_MAX: u32 = 16_384;
/// The maximum length of a stored salt, in bytes. Kafka's tools generate 26.
pub const SALT_BYTES_MAX: usize = 128;
/// The number of random bytes from which a salt is generated.
pub const SALT_SEED_BYTES: usize = 17;
/// The characters allowed in a nonce.
const PRINTABLE: core::ops::RangeInclusive<char> = '!'..='~';

/// The stored form of a user's password: enough to verify it, but not to log in with.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    mechanism: Mechanism,
    salt: Vec<u8>,
    iterations: NonZeroU32,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
    /// These are fake credentials for an unknown user, which reject every proof.
    is_fake: bool,
}

impl Credentials {
    /// Derives credentials from a password, which takes milliseconds. Returns `None` if `iterations` is out of range.
    pub fn of_password(mechanism: Mechanism, password: &str, salt: Vec<u8>, iterations: u32) -> Option<Self> {
        let salted = SaltedPassword::derive(mechanism, password.as_bytes(), &salt, allowed(iterations)?);
        Self::of_salted(mechanism, &salted, salt, iterations)
    }

    /// Derives credentials from a password that the client has salted, as Kafka's tools do. Returns `None` if `iterations` is out of range.
    pub fn of_salted(
        mechanism: Mechanism,
        salted: &SaltedPassword,
        salt: Vec<u8>,
        iterations: u32,
    ) -> Option<Self> {
        let (stored_key, server_key) = (salted.stored_key(), salted.server_key());
        Self::of_keys(mechanism, salt, iterations, stored_key, server_key)
    }

    /// Restores credentials from their [stored keys](Self::keys). Returns `None` if they are corrupt.
    pub fn of_keys(
        mechanism: Mechanism,
        salt: Vec<u8>,
        iterations: u32,
        stored_key: Vec<u8>,
        server_key: Vec<u8>,
    ) -> Option<Self> {
        let iterations = allowed(iterations)?;
        let is_whole = [&stored_key, &server_key].iter().all(|key| key.len() == mechanism.key_bytes());
        let is_fake = false;
        is_whole.then_some(Self { mechanism, salt, iterations, stored_key, server_key, is_fake })
    }

    /// Returns fake credentials for a user that does not exist. `secret` must be the same on all nodes and unknown outside the cluster.
    pub fn invented(mechanism: Mechanism, user: &str, secret: &[u8]) -> Self {
        let secret = mechanism.signing_key(secret);
        let derive = |purpose: &str| {
            let message = format!("{mechanism}\0{purpose}\0{user}");
            hmac::sign(&secret, message.as_bytes()).as_ref().to_vec()
        };
        let seed = *derive("salt").first_chunk().expect("a digest is longer than that");
        Self {
            mechanism,
            salt: salt(seed),
            iterations: NonZeroU32::new(ITERATIONS_DEFAULT).expect("it is not 0"),
            stored_key: derive("stored"),
            server_key: derive("server"),
            is_fake: true,
        }
    }

    /// Returns the mechanism that the credentials are for.
    pub const fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Returns the iteration count of the key derivation.
    pub const fn iterations(&self) -> u32 {
        self.iterations.get()
    }

    /// Returns the salt.
    pub fn salt(&self) -> &[u8] {
        &self.salt
    }

    /// Returns the keys to store: the one that verifies the client's proof, and the one that signs the broker's.
    pub fn keys(&self) -> (&[u8], &[u8]) {
        (&self.stored_key, &self.server_key)
    }

    /// Verifies a plaintext password. Takes milliseconds, even for fake credentials.
    pub fn accept(&self, password: &str) -> bool {
        let salted = SaltedPassword::derive(self.mechanism, password.as_bytes(), &self.salt, self.iterations);
        self.matches_stored_key(&salted.stored_key())
    }

    /// Compares `key` with the stored key in constant time.
    fn matches_stored_key(&self, key: &[u8]) -> bool {
        // ring offers constant-time comparison only for signatures.
        let signing = self.mechanism.signing_key(&self.server_key);
        let signature = hmac::sign(&signing, &self.stored_key);
        hmac::verify(&signing, key, signature.as_ref()).is_ok() && !self.is_fake
    }
}

impl fmt::Debug for Credentials {
    /// Omits the keys.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { mechanism, iterations, .. } = self;
        let mut out = out.debug_struct("Credentials");
        out.field("mechanism", mechanism).field("iterations", iterations).finish_non_exhaustive()
    }
}

fn allowed(iterations: u32) -> Option<NonZeroU32> {
    NonZeroU32::new(iterations).filter(|_| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations))
}

/// Generates a salt from random bytes. Like those of Kafka's tools it is a 130-bit number in base 36, so that it does not reveal whether a
/// user is fake.
pub fn salt(mut seed: [u8; SALT_SEED_BYTES]) -> Vec<u8> {
    const BASE: u16 = 36;
    seed[0] &= 3;
    let mut digits = Vec::new();
    while seed.iter().any(|&byte| byte != 0) {
        let mut rest = 0;
        for byte in &mut seed {
            let value = rest << 8 | u16::from(*byte);
            // Both are below 256.
            (*byte, rest) = ((value / BASE) as u8, value % BASE);
        }
        digits.push(char::from_digit(rest.into(), BASE.into()).expect("a digit is below the base") as u8);
    }
    digits.reverse();
    digits
}

/// The reason why a login has failed. It is only logged; clients get the same error for all reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The message is not valid SCRAM.
    Malformed,
    /// The client has requested something unsupported: channel binding, acting as another user, or an extension.
    NotOffered,
    /// The client has responded to a different challenge, or its channel binding differs from its first message.
    Changed,
    /// The password is wrong, or there is no such user.
    WrongProof,
    /// The client has presented no password and a certificate that maps to no user.
    Nameless,
    /// The client has already logged in as a different user.
    OtherUser,
    /// The client has not tried to log in, although that is required.
    NotTried,
    /// The login cannot be verified right now. A retry may succeed soon.
    NotNow,
}

/// A client's first message.
#[derive(Debug, PartialEq, Eq)]
pub struct Opening {
    user: String,
    nonce: String,
    /// The GS2 header (channel binding and authorization identity), which the client has to repeat.
    header: String,
    /// The rest of the message, which is signed.
    signed: String,
}

/// A login that is waiting for the client's proof.
pub struct Challenge {
    credentials: Credentials,
    header: String,
    client_nonce: String,
    nonce: String,
    /// The messages that both sides have exchanged so far.
    login: String,
}

impl Opening {
    /// Parses a client's first message.
    ///
    /// # Errors
    /// Returns an error if the message is malformed or requests something unsupported.
    pub fn parse(message: &[u8]) -> Result<Self, Refusal> {
        let message = str::from_utf8(message).map_err(|_| Refusal::Malformed)?;
        let mut parts = message.splitn(3, ',');
        let (binding, acts_as, signed) = match (parts.next(), parts.next(), parts.next()) {
            (Some(binding), Some(acts_as), Some(signed)) => (binding, acts_as, signed),
            _ => return Err(Refusal::Malformed),
        };
        match binding {
            // `y` means that the client supports channel binding but was not offered it.
            "n" | "y" => {}
            _ if binding.starts_with("p=") => return Err(Refusal::NotOffered),
            _ => return Err(Refusal::Malformed),
        }
        let mut parts = signed.split(',');
        if signed.starts_with("m=") {
            return Err(Refusal::NotOffered);
        }
        let user = attribute(&mut parts, 'n').and_then(unescape).filter(|user| is_name(user));
        let nonce = attribute(&mut parts, 'r').filter(|nonce| is_nonce(nonce));
        let (Some(user), Some(nonce)) = (user, nonce) else { return Err(Refusal::Malformed) };
        let acts_as = match acts_as {
            "" => None,
            name => Some(name.strip_prefix("a=").and_then(unescape).ok_or(Refusal::Malformed)?),
        };
        if acts_as.is_some_and(|acts_as| acts_as != user) {
            return Err(Refusal::NotOffered);
        }
        let header = message[..message.len() - signed.len()].to_owned();
        Ok(Self { nonce: nonce.to_owned(), header, signed: signed.to_owned(), user })
    }

    /// Returns the user who wants to log in.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Creates the challenge that asks for a proof. `nonce` must be fresh, unpredictable, and consist of printable characters other than a
    /// comma. For an unknown user, pass [fake](Credentials::invented) credentials.
    pub fn challenge(self, credentials: Credentials, nonce: &str) -> (Challenge, String) {
        let Self { nonce: client_nonce, header, signed, .. } = self;
        let nonce = format!("{client_nonce}{nonce}");
        let message = format!("r={nonce},s={},i={}", encode(credentials.salt()), credentials.iterations());
        let login = format!("{signed},{message}");
        (Challenge { credentials, header, client_nonce, nonce, login }, message)
    }
}

impl Challenge {
    /// Verifies the client's proof and returns the final message, which proves the broker's identity in turn.
    ///
    /// # Errors
    /// Returns an error if the client is rejected.
    pub fn finish(self, message: &[u8]) -> Result<String, Refusal> {
        let Self { credentials, header, client_nonce, nonce, login } = self;
        let message = str::from_utf8(message).map_err(|_| Refusal::Malformed)?;
        // The proof comes last, after any extensions.
        let (response, proof) = message.rsplit_once(",p=").ok_or(Refusal::Malformed)?;
        let mut parts = response.split(',');
        let binding = attribute(&mut parts, 'c').and_then(decode).ok_or(Refusal::Malformed)?;
        let echoed_nonce = attribute(&mut parts, 'r').ok_or(Refusal::Malformed)?;
        let proof = decode(proof).ok_or(Refusal::Malformed)?;
        // librdkafka before 2.6.1 sends its own nonce twice.
        let is_nonce_echoed =
            echoed_nonce == nonce || echoed_nonce.strip_prefix(&client_nonce) == Some(&nonce);
        if binding != header.as_bytes() || !is_nonce_echoed {
            return Err(Refusal::Changed);
        }
        let mechanism = credentials.mechanism;
        if proof.len() != mechanism.key_bytes() {
            return Err(Refusal::Malformed);
        }
        let login = format!("{login},{response}");
        let client_key = mask(mechanism, &credentials.stored_key, &login, &proof);
        if !credentials.matches_stored_key(&stored_key(mechanism, &client_key)) {
            return Err(Refusal::WrongProof);
        }
        let signature = hmac::sign(&mechanism.signing_key(&credentials.server_key), login.as_bytes());
        Ok(format!("v={}", encode(signature.as_ref())))
    }
}

impl fmt::Debug for Challenge {
    /// Omits the secrets.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Challenge").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

fn is_name(user: &str) -> bool {
    !user.is_empty() && !user.contains('\0')
}

fn is_nonce(nonce: &str) -> bool {
    !nonce.is_empty() && nonce.chars().all(|character| PRINTABLE.contains(&character))
}

#[cfg(test)]
mod tests;
