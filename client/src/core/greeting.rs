//! The handshake and authentication of a client's connections.

use core::time::Duration;

use ringmain_wire::native::impersonation::{Hidden, ImpersonateRequest};

use super::ClientCore;
use super::connection::Connection;
use crate::error::{ClientError, Fault};
use crate::security::{Logins, Opening};
use ringmain_wire::scram::AwaitsChallenge;

/// How often a client looks for a new token. Brokers accept a token for 30 s after its expiry time.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The identity with which all connections of a client authenticate.
#[derive(Debug, Default)]
pub(super) struct Authenticator {
    is: AuthIdentity,
    /// Whether the broker has rejected this identity, so that retrying will not help.
    is_rejected: bool,
    /// Why the broker has refused the latest handshake, unless one has succeeded since.
    pub(super) refusal: Option<ClientError>,
    /// When to look for a new token, if the client uses tokens.
    pub(super) token_check_at: Option<Duration>,
}

#[derive(Debug, Default)]
enum AuthIdentity {
    /// An anonymous client.
    #[default]
    Anonymous,
    /// A user that authenticates with a password or a token.
    User(Logins),
    /// A caller that the same node's gateway has authenticated.
    Impersonated(ImpersonateRequest),
}

/// The authentication step that a connection sends after the hello.
#[derive(Debug)]
pub(super) enum Introduction {
    /// A SCRAM login: this message first, then the proof.
    Login(AwaitsChallenge),
    /// A login with a token: only this message.
    Token(Hidden),
    /// Impersonation, which takes a single request.
    Impersonate(ImpersonateRequest),
}

impl Authenticator {
    fn auth_step(&mut self) -> Option<Introduction> {
        match &mut self.is {
            AuthIdentity::Anonymous => None,
            AuthIdentity::User(logins) => Some(match logins.begin() {
                Opening::Scram(login) => Introduction::Login(login),
                Opening::Token(message) => Introduction::Token(Hidden(message.into_bytes())),
            }),
            AuthIdentity::Impersonated(request) => Some(Introduction::Impersonate(request.clone())),
        }
    }

    /// Handles a failed handshake.
    pub(super) fn handle_failed(&mut self, error: &ClientError) {
        let is_refused = matches!(error, ClientError::Refused { .. });
        if is_refused && error.fault() == Fault::Caller {
            (self.is_rejected, self.refusal) = (true, Some(error.clone()));
        }
    }
}

impl ClientCore {
    /// Makes new connections authenticate with a password or a token.
    pub(crate) fn log_in(&mut self, logins: Logins) {
        self.authenticator.token_check_at = logins.uses_tokens().then_some(Duration::ZERO);
        self.authenticator.is = AuthIdentity::User(logins);
    }

    /// Sends the current token on the connections that have an older one.
    pub(super) fn renew_tokens(&mut self, now: Duration) {
        let Some(check_at) = self.authenticator.token_check_at.as_mut().filter(|at| **at <= now) else {
            return;
        };
        *check_at = now + TOKEN_CHECK_INTERVAL;
        let Some(Introduction::Token(message)) = self.authenticator.auth_step() else { return };
        let timeout = self.config.request_timeout;
        for lane in self.links.lanes() {
            if let Some(connection) = self.links.connection_mut(lane) {
                // The response comes after those of earlier requests, which may be parked.
                let earliest = connection.response_deadline().map_or(now, |deadline| deadline.max(now));
                connection.renew_token(&message, earliest.saturating_add(timeout));
            }
        }
    }

    /// Makes new connections act on behalf of a caller that the gateway has already authenticated.
    pub(crate) fn impersonate(&mut self, request: ImpersonateRequest) {
        self.authenticator.is = AuthIdentity::Impersonated(request);
    }

    /// Returns whether the broker has rejected the client's identity, so that retrying will not help.
    pub(crate) const fn is_rejected(&self) -> bool {
        self.authenticator.is_rejected
    }

    pub(crate) fn login_refusal(&self) -> Option<ClientError> {
        self.authenticator.refusal.clone()
    }

    /// Starts the handshake on a newly established connection.
    pub(super) fn start_handshake(&mut self, now: Duration) -> Connection {
        let deadline = now.saturating_add(self.config.connect_timeout);
        Connection::new(&self.config.client_name, self.authenticator.auth_step(), deadline)
    }
}
