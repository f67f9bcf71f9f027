//! The client's side of a SCRAM exchange. Each step has its own type, so none can be skipped.

use core::fmt;
use core::num::NonZeroU32;

use ring::hmac;

use super::message::{attribute, decode, encode, escape};
use super::{ITERATIONS_MIN, Mechanism, SaltedPassword, mask};

/// The header which states that this client has no channel binding, and its Base64 form for later messages.
const NO_BINDING: &str = "n,,";
const NO_BINDING_ENCODED: &str = "biws";
/// The maximum iteration count. A server that demanded more would keep this process busy for seconds.
const ITERATIONS_MAX: u32 = 1_000_000;

/// The reason a SCRAM exchange failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScramError {
    /// The server's message is not valid SCRAM.
    Malformed,
    /// The server's nonce does not belong to this exchange.
    OtherNonce,
    /// The server's iteration count is too low to be safe or too high to compute.
    Iterations(u32),
    /// The server rejected the login with this message.
    Refused(String),
    /// The server does not know the password, so it is not who it claims to be.
    Impostor,
}

/// An exchange that is waiting for the server's challenge.
pub struct AwaitsChallenge {
    mechanism: Mechanism,
    password: Vec<u8>,
    nonce: String,
    /// The signed part of the first message.
    client_first_bare: String,
}

/// An exchange that is waiting for the server's response to the proof.
pub struct AwaitsOutcome {
    server_key: hmac::Key,
    /// All messages of both sides so far (the RFC's `AuthMessage`).
    login: String,
}

impl AwaitsChallenge {
    /// Starts an exchange. `nonce` must be unique and unpredictable, and consist of printable characters other than a comma.
    pub fn new(mechanism: Mechanism, user: &str, password: &[u8], nonce: String) -> Self {
        let client_first_bare = format!("n={},r={nonce}", escape(user));
        Self { mechanism, password: password.to_vec(), nonce, client_first_bare }
    }

    /// Returns the client's first message.
    pub fn message(&self) -> String {
        format!("{NO_BINDING}{}", self.client_first_bare)
    }

    /// Computes the response to the server's first message. This takes milliseconds.
    ///
    /// # Errors
    /// Returns an error if the message is a rejection, is malformed, or has an unacceptable nonce or iteration count.
    pub fn handle_challenge(self, message: &[u8]) -> Result<(AwaitsOutcome, String), ScramError> {
        let message = read(message)?;
        let mut parts = message.split(',');
        let nonce = attribute(&mut parts, 'r').ok_or(ScramError::Malformed)?;
        let salt = attribute(&mut parts, 's').and_then(decode).ok_or(ScramError::Malformed)?;
        let iterations: u32 =
            attribute(&mut parts, 'i').and_then(|count| count.parse().ok()).ok_or(ScramError::Malformed)?;
        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err(ScramError::OtherNonce);
        }
        let rounds = NonZeroU32::new(iterations)
            .filter(|_| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations))
            .ok_or(ScramError::Iterations(iterations))?;
        let salted = SaltedPassword::derive(self.mechanism, &self.password, &salt, rounds);
        let response = format!("c={NO_BINDING_ENCODED},r={nonce}");
        let login = format!("{},{message},{response}", self.client_first_bare);
        let proof = mask(self.mechanism, &salted.stored_key(), &login, &salted.client_key());
        let server_key = self.mechanism.signing_key(&salted.server_key());
        Ok((AwaitsOutcome { server_key, login }, format!("{response},p={}", encode(&proof))))
    }
}

impl AwaitsOutcome {
    /// Verifies that the server accepted the client and proved that it knows the user's credential.
    ///
    /// # Errors
    /// Returns an error if it did not.
    pub fn handle_outcome(&self, message: &[u8]) -> Result<(), ScramError> {
        let message = read(message)?;
        let signature =
            attribute(&mut message.split(','), 'v').and_then(decode).ok_or(ScramError::Malformed)?;
        let checked = hmac::verify(&self.server_key, self.login.as_bytes(), &signature);
        checked.map_err(|_| ScramError::Impostor)
    }
}

/// Returns a server message as text, or an error if it is a rejection.
fn read(message: &[u8]) -> Result<&str, ScramError> {
    let message = str::from_utf8(message).map_err(|_| ScramError::Malformed)?;
    match attribute(&mut message.split(','), 'e') {
        Some(reason) => Err(ScramError::Refused(reason.to_owned())),
        None => Ok(message),
    }
}

impl fmt::Debug for AwaitsChallenge {
    /// Omits the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { mechanism, client_first_bare, .. } = self;
        let mut out = out.debug_struct("AwaitsChallenge");
        out.field("mechanism", mechanism).field("opening", client_first_bare).finish_non_exhaustive()
    }
}

impl fmt::Debug for AwaitsOutcome {
    /// Omits the key.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("AwaitsOutcome").finish_non_exhaustive()
    }
}

impl fmt::Display for ScramError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => out.write_str("the broker's response is not valid SCRAM"),
            Self::OtherNonce => out.write_str("the broker's response belongs to a different login"),
            Self::Iterations(count) => {
                write!(
                    out,
                    "the broker asks for {count} rounds, and {ITERATIONS_MIN} to {ITERATIONS_MAX} are safe"
                )
            }
            Self::Refused(reason) => write!(out, "the broker refuses the login: {reason}"),
            Self::Impostor => out.write_str("the broker does not know this user's password itself"),
        }
    }
}

impl core::error::Error for ScramError {}
