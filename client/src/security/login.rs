//! The credentials of a client.

use core::fmt;
use core::panic::RefUnwindSafe;
use std::sync::Arc;

use ringmain_wire::scram::{AwaitsChallenge, Mechanism, Nonces};

/// Credentials for brokers that require authentication: a user name and password, or tokens of an identity provider.
#[derive(Clone)]
pub struct Login(Credentials);

#[derive(Clone)]
enum Credentials {
    Password { user: Arc<str>, password: Arc<str> },
    Token(Arc<dyn Fn() -> String + Send + Sync + RefUnwindSafe>),
}

impl Login {
    /// Creates credentials from a user name and password. The password is never sent: the client and the broker prove to each other that they
    /// know it (SCRAM-SHA-256).
    pub fn new(user: impl Into<Arc<str>>, password: impl Into<Arc<str>>) -> Self {
        Self(Credentials::Password { user: user.into(), password: password.into() })
    }

    /// Creates credentials from OpenID Connect access tokens, which are sent only over TLS or within this host. `current_token` is called for
    /// each new connection and every few seconds. It must return quickly, so obtain the next token elsewhere. Open connections switch to it.
    pub fn with_tokens(current_token: impl Fn() -> String + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self(Credentials::Token(Arc::new(current_token)))
    }

    pub(crate) const fn uses_tokens(&self) -> bool {
        matches!(self.0, Credentials::Token(_))
    }
}

impl fmt::Debug for Login {
    /// Omits the password or token.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = out.debug_struct("Login");
        if let Credentials::Password { user, .. } = &self.0 {
            out.field("user", user);
        }
        out.finish_non_exhaustive()
    }
}

/// The start of a login.
pub(crate) enum Opening {
    Scram(AwaitsChallenge),
    /// The only message of OAUTHBEARER.
    Token(String),
}

/// Starts the logins of one client's connections.
#[derive(Debug)]
pub(crate) struct Logins {
    login: Login,
    nonces: Nonces,
}

impl Logins {
    /// Creates the state for one client. `secret` must differ between clients.
    pub(crate) fn new(login: Login, secret: &[u8; 32]) -> Self {
        Self { login, nonces: Nonces::new(secret) }
    }

    pub(crate) const fn uses_tokens(&self) -> bool {
        self.login.uses_tokens()
    }

    /// Starts the login of a new connection.
    pub(crate) fn begin(&mut self) -> Opening {
        match &self.login.0 {
            Credentials::Password { user, password } => Opening::Scram(AwaitsChallenge::new(
                Mechanism::Sha256,
                user,
                password.as_bytes(),
                self.nonces.draw(),
            )),
            Credentials::Token(current) => {
                Opening::Token(format!("n,,\x01auth=Bearer {}\x01\x01", current().trim()))
            }
        }
    }
}
