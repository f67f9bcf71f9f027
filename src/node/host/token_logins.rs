//! Authenticates clients with the tokens of an identity provider. A token cannot be guessed, so failures are not throttled.

use std::sync::Arc;
use std::time::Duration;

use ringmain_access::login::{Login, Way};
use ringmain_access::session::Session;
use ringmain_access::tokens::{Identity, TokenError, TokenRefusal, TokenVerifier, sasl};
use ringmain_shard::time::Now;

use super::connection::Protocol;
use super::requester::Requester;
use super::views::RequestContext;

/// How long a Kafka client's login waits for an unknown key, because kafkajs does not retry. Keys are refreshed at most every 5 s.
const KEY_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a native login waits for one. Its client gives up a connection attempt after 5 s.
const NATIVE_KEY_TIMEOUT: Duration = Duration::from_secs(4);

/// The next step of a login with a token.
#[derive(Clone, Copy, Debug)]
pub enum TokenStep {
    /// The client is authenticated.
    Accepted,
    /// The keys are being refreshed. The message is handled again when the connection is resumed.
    AwaitingKeys,
    /// The token is refused. A Kafka client is first sent [`sasl::REFUSAL`].
    Refused(TokenError),
    /// The client has acknowledged that.
    Acknowledged(TokenError),
}

impl RequestContext<'_> {
    /// Returns the verifier if this client may send a token: whoever reads one can use it, so it must not cross a network in plaintext.
    pub fn token_verifier(&self, from: &Requester) -> Option<&Arc<TokenVerifier>> {
        self.access.login_manager.logins.tokens.as_ref().filter(|_| from.is_encrypted() || from.is_local())
    }

    /// Handles the next message of a login with a token. Returns `None` if the client has not begun one.
    pub fn continue_token_login(&mut self, now: Now, from: &Requester, message: &[u8]) -> Option<TokenStep> {
        let verifier = Arc::clone(self.token_verifier(from)?);
        let connection = self.clients.connections.get_mut(&from.connection)?;
        match connection.admission.login {
            Login::Begun(Way::Token) => {}
            Login::TokenRefused(error) => return Some(TokenStep::Acknowledged(error)),
            _ => return None,
        }
        let limit =
            self.access.login_manager.logins.lifetime.filter(|_| connection.protocol() == Protocol::Kafka);
        let begun = sasl::authenticate(&verifier, message, now.wall).and_then(|identity| {
            let (lifetime, Identity { user, roles, .. }) = (identity.lifetime(now.wall), identity);
            let lifetime = limit.map_or(lifetime, |limit| limit.min(lifetime));
            let session = Session::new(Arc::clone(&user), Way::Token, now.mono, Some(lifetime));
            connection
                .begin_session(session, Some(roles))
                .map_err(|_| TokenRefusal { error: TokenError::OtherUser, user: Some(user) })
        });
        let Err(TokenRefusal { error, user }) = begun else { return Some(TokenStep::Accepted) };
        // A native session outlasts a refused renewal, so its requests need not wait.
        let is_kafka = connection.protocol() == Protocol::Kafka;
        let timeout = if is_kafka { KEY_TIMEOUT } else { NATIVE_KEY_TIMEOUT };
        if error.is_transient()
            && (is_kafka || connection.admission.session.is_none())
            && now.mono < *connection.admission.key_deadline.get_or_insert(now.mono + timeout)
        {
            self.access.login_manager.retry_later(now.mono, from.connection);
            return Some(TokenStep::AwaitingKeys);
        }
        connection.admission.login = Login::TokenRefused(error);
        self.access.login_manager.log_failure(
            now.mono,
            from,
            (Some(Way::Token), user.as_deref()),
            error.message(),
        );
        Some(TokenStep::Refused(error))
    }
}
