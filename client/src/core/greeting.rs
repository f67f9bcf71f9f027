//! The handshake and authentication of a client's connections.

use core::time::Duration;

use ringmain_wire::native::vouching::VouchRequest;

use super::ClientCore;
use super::connection::Connection;
use crate::error::{ClientError, Fault};
use crate::scram::AwaitsChallenge;
use crate::security::ScramSessions;

/// The identity with which all connections of a client authenticate.
#[derive(Debug, Default)]
pub(super) struct Authenticator {
    is: AuthIdentity,
    /// Whether the broker has rejected this identity, so that retrying will not help.
    is_rejected: bool,
}

#[derive(Debug, Default)]
enum AuthIdentity {
    /// An anonymous client.
    #[default]
    Anonymous,
    /// A user that authenticates with a password.
    User(ScramSessions),
    /// A caller that the same node's gateway has authenticated.
    Impersonated(VouchRequest),
}

/// The authentication step that a connection sends after the hello.
#[derive(Debug)]
pub(super) enum Introduction {
    /// A SCRAM login: this message first, then the proof.
    Login(AwaitsChallenge),
    /// Impersonation, which takes a single request.
    Vouch(VouchRequest),
}

impl Authenticator {
    fn auth_step(&mut self) -> Option<Introduction> {
        match &mut self.is {
            AuthIdentity::Anonymous => None,
            AuthIdentity::User(logins) => Some(Introduction::Login(logins.begin())),
            AuthIdentity::Impersonated(request) => Some(Introduction::Vouch(request.clone())),
        }
    }

    /// Handles a failed handshake.
    pub(super) fn handle_failed(&mut self, error: &ClientError) {
        let is_refused = matches!(error, ClientError::Refused { .. });
        self.is_rejected |= is_refused && error.fault() == Fault::Caller;
    }
}

impl ClientCore {
    /// Makes new connections authenticate with a password.
    pub(crate) fn log_in(&mut self, logins: ScramSessions) {
        self.authenticator.is = AuthIdentity::User(logins);
    }

    /// Makes new connections act on behalf of a caller that the gateway has already authenticated.
    pub(crate) fn impersonate(&mut self, request: VouchRequest) {
        self.authenticator.is = AuthIdentity::Impersonated(request);
    }

    /// Returns whether the broker has rejected the client's identity, so that retrying will not help.
    pub(crate) const fn is_rejected(&self) -> bool {
        self.authenticator.is_rejected
    }

    /// Starts the handshake on a newly established connection.
    pub(super) fn start_handshake(&mut self, now: Duration) -> Connection {
        let deadline = now.saturating_add(self.config.connect_timeout);
        Connection::new(&self.config.client_name, self.authenticator.auth_step(), deadline)
    }
}
