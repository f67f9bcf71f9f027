//! Keeps the access tokens with which a node logs in to sources, so that not every connection asks the provider.

use core::cell::RefCell;
use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::native::mirror::{Secret, SourceLogin, TokenEndpoint};

use crate::Result;
use crate::host::Host;

/// The lifetime that is assumed if the provider states none, and the longest that is believed.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(60);
const LIFETIME_MAX: Duration = Duration::from_secs(60 * 60);
/// How soon a token is replaced after a login with it has failed.
const REFUSED_RENEWAL_DELAY: Duration = Duration::from_secs(3);

/// A node's tokens.
#[derive(Default)]
pub struct Tokens(RefCell<Vec<Token>>);

struct Token {
    endpoint: TokenEndpoint,
    client: SourceLogin,
    text: Secret,
    /// After this time it is only used while the provider fails.
    renew_at: Mono,
    expires_at: Mono,
}

impl Host {
    /// Has a token replaced. It may have expired early, or its key may be withdrawn.
    pub(crate) fn handle_token_refused(&self, text: &Secret) {
        for token in self.tokens.0.borrow_mut().iter_mut().filter(|token| token.text == *text) {
            token.renew_at = token.renew_at.min(self.now().mono + REFUSED_RENEWAL_DELAY);
        }
    }

    /// Returns a token that has not expired.
    pub(crate) async fn token(&self, endpoint: &TokenEndpoint, client: &SourceLogin) -> Result<Secret> {
        let (now, tokens) = (self.now().mono, &self.tokens.0);
        let is_wanted = |token: &Token| (&token.endpoint, &token.client) == (endpoint, client);
        let cached = |until: fn(&Token) -> Mono| {
            tokens
                .borrow()
                .iter()
                .find(|token| is_wanted(token) && self.now().mono < until(token))
                .map(|token| token.text.clone())
        };
        if let Some(text) = cached(|token| token.renew_at) {
            return Ok(text);
        }
        let (text, lifetime) = match self.connector.request_token(endpoint, client).await {
            Ok(issued) => issued,
            Err(error) => {
                return cached(|token| token.expires_at)
                    .ok_or_else(|| format!("there is no access token: {error}"));
            }
        };
        let lifetime = lifetime.unwrap_or(LIFETIME_DEFAULT).min(LIFETIME_MAX);
        let (endpoint, client, mut tokens) = (endpoint.clone(), client.clone(), tokens.borrow_mut());
        tokens.retain(|token| !is_wanted(token) && now < token.expires_at);
        tokens.push(Token {
            endpoint,
            client,
            text: text.clone(),
            renew_at: now + lifetime / 2,
            expires_at: now + lifetime,
        });
        Ok(text)
    }
}
