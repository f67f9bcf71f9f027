//! The credentials of a client.

use core::fmt;
use std::sync::Arc;

use crate::scram::{AwaitsChallenge, Mechanism, Nonces};

/// A user name and password, for brokers that require authentication. The password is never sent: the client and the broker prove to each
/// other that they know it (SCRAM-SHA-256).
#[derive(Clone)]
pub struct Login {
    user: Arc<str>,
    password: Arc<str>,
}

impl Login {
    /// Creates credentials from a user name and password.
    pub fn new(user: impl Into<Arc<str>>, password: impl Into<Arc<str>>) -> Self {
        Self { user: user.into(), password: password.into() }
    }
}

impl fmt::Debug for Login {
    /// Omits the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Starts the SCRAM exchanges of one client's connections.
#[derive(Debug)]
pub(crate) struct ScramSessions {
    login: Login,
    nonces: Nonces,
}

impl ScramSessions {
    /// Creates the state for one client. `secret` must differ between clients.
    pub(crate) fn new(login: Login, secret: &[u8; 32]) -> Self {
        Self { login, nonces: Nonces::new(secret) }
    }

    /// Starts the exchange for a new connection.
    pub(crate) fn begin(&mut self) -> AwaitsChallenge {
        let Login { user, password } = &self.login;
        AwaitsChallenge::new(Mechanism::Sha256, user, password.as_bytes(), self.nonces.draw())
    }
}
