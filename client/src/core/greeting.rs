//! The handshake and authentication of a client's connections.

use core::time::Duration;

use ringmain_wire::native::vouching::VouchRequest;

use super::ClientCore;
use super::connection::Connection;
use crate::error::{ClientError, Fault};
use crate::scram::AwaitsChallenge;
use crate::security::Logins;

/// The identity with which all connections of a client authenticate.
#[derive(Debug, Default)]
pub(super) struct Speaker {
    is: AuthIdentity,
    /// Whether the broker has rejected this identity, so that retrying will not help.
    is_turned_away: bool,
}

#[derive(Debug, Default)]
enum AuthIdentity {
    /// An anonymous client.
    #[default]
    Anonymous,
    /// A user that authenticates with a password.
    User(Logins),
    /// A caller that the same node's gateway has authenticated.
    Vouched(VouchRequest),
}

/// The authentication step that a connection sends after the hello.
#[derive(Debug)]
pub(super) enum Introduction {
    /// A SCRAM login: this message first, then the proof.
    Login(AwaitsChallenge),
    /// Impersonation, which takes a single request.
    Vouch(VouchRequest),
}

impl Speaker {
    fn introduce(&mut self) -> Option<Introduction> {
        match &mut self.is {
            AuthIdentity::Anonymous => None,
            AuthIdentity::User(logins) => Some(Introduction::Login(logins.begin())),
            AuthIdentity::Vouched(request) => Some(Introduction::Vouch(request.clone())),
        }
    }

    /// Handles a failed handshake.
    pub(super) fn handle_failed(&mut self, error: &ClientError) {
        let is_refused = matches!(error, ClientError::Refused { .. });
        self.is_turned_away |= is_refused && error.fault() == Fault::Caller;
    }
}

impl ClientCore {
    /// Makes new connections authenticate with a password.
    pub(crate) fn log_in(&mut self, logins: Logins) {
        self.speaker.is = AuthIdentity::User(logins);
    }

    /// Makes new connections act on behalf of a caller that the gateway has already authenticated.
    pub(crate) fn vouch(&mut self, request: VouchRequest) {
        self.speaker.is = AuthIdentity::Vouched(request);
    }

    /// Returns whether the broker has rejected the client's identity, so that retrying will not help.
    pub(crate) const fn is_turned_away(&self) -> bool {
        self.speaker.is_turned_away
    }

    /// Starts the handshake on a newly established connection.
    pub(super) fn greet(&mut self, now: Duration) -> Connection {
        let deadline = now.saturating_add(self.config.connect_timeout);
        Connection::new(&self.config.client_name, self.speaker.introduce(), deadline)
    }
}
