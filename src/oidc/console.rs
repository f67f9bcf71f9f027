//! Logs console users in with the authorization code flow and PKCE (RFC 7636). The browser keeps the secret of a login in progress, so an
//! unauthenticated client leaves no state here.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ringmain_access::tokens::{Identity, TokenError};
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::native::impersonation::Hidden;
use serde::Serialize;
use serde_json::Value;
use url::form_urlencoded::{Serializer, byte_serialize};

use crate::Provider;
use crate::http::{Form, parse_url, send};

/// Scopes that providers require before they put the usual claims for names and roles into an ID token.
const OPTIONAL_SCOPES: [&str; 3] = ["profile", "email", "groups"];

/// The console's registration with the provider.
#[derive(Clone, Debug)]
pub struct ConsoleClient {
    /// The client id.
    pub id: String,
    /// The client secret, unless it is a public client.
    pub secret: Option<Hidden>,
}

/// A login that has begun.
#[derive(Debug, Serialize)]
pub struct Authorization {
    /// The provider's page, where the browser goes next.
    url: String,
    /// The browser comes back with this, or else the login is not its own.
    state: String,
    /// The secret with which the browser completes the login.
    verifier: String,
}

impl Provider {
    /// Returns whether console users may log in through the provider.
    pub const fn has_console_client(&self) -> bool {
        self.settings.console.is_some()
    }

    /// Begins a login, after which the provider sends the browser to `redirect_uri`. The provider checks that against its registration.
    ///
    /// # Errors
    /// Returns a message if the provider cannot be reached or has no login page.
    pub async fn begin_login(&self, redirect_uri: &str) -> Result<Authorization, String> {
        let (client, metadata) = (self.console_client()?, self.cached_metadata().await?);
        let mut url =
            parse_url(metadata.authorization_endpoint.as_deref().ok_or("the provider has no login page")?)?;
        let (state, verifier) = (random()?, random()?);
        let optional = OPTIONAL_SCOPES
            .into_iter()
            .filter(|scope| metadata.scopes_supported.iter().any(|known| known == scope));
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &client.id),
            ("redirect_uri", redirect_uri),
            ("scope", &optional.fold("openid".to_owned(), |scopes, scope| scopes + " " + scope)),
            ("state", &state),
            ("nonce", &challenge(&verifier)),
            ("code_challenge", &challenge(&verifier)),
            ("code_challenge_method", "S256"),
        ]);
        Ok(Authorization { url: url.into(), state, verifier })
    }

    /// Exchanges the code with which a browser has come back for an ID token.
    ///
    /// # Errors
    /// Returns a message if the provider cannot be reached or refuses the code.
    pub async fn redeem(&self, redirect_uri: &str, code: &str, verifier: &str) -> Result<String, String> {
        let (client, metadata) = (self.console_client()?, self.cached_metadata().await?);
        let url = parse_url(metadata.token_endpoint.as_deref().ok_or("the provider has no token endpoint")?)?;
        let fields = [
            ("grant_type", "authorization_code"),
            ("client_id", &client.id),
            ("redirect_uri", redirect_uri),
            ("code", code),
            ("code_verifier", verifier),
        ];
        let body = Serializer::new(String::new()).extend_pairs(fields).finish();
        let authorization = client.secret.as_ref().map(|secret| {
            let credentials =
                [client.id.as_bytes(), &secret.0].map(|part| byte_serialize(part).collect::<String>());
            format!("Basic {}", STANDARD.encode(credentials.join(":")))
        });
        let (status, body) =
            send(&url, self.settings.tls.as_ref(), Some(Form { body, authorization })).await?;
        let response: Value = serde_json::from_str(&body).unwrap_or_default();
        match (response["id_token"].as_str(), response["error"].as_str()) {
            (Some(token), _) => Ok(token.to_owned()),
            (None, Some(error)) => Err(format!("the provider has refused the login: {error:?}")),
            (None, None) => Err(format!("the provider has responded with {status} and no ID token")),
        }
    }

    /// Verifies the ID token of the login with this `verifier`.
    ///
    /// # Errors
    /// Returns why the token is refused.
    pub fn verify_login(
        &self,
        token: &str,
        verifier: &str,
        now: TimestampMs,
    ) -> Result<Identity, TokenError> {
        let client = self.console_client().map_err(|_| TokenError::Audience)?;
        self.verifier.verify_id_token(token, &client.id, &challenge(verifier), now)
    }

    fn console_client(&self) -> Result<&ConsoleClient, String> {
        self.settings.console.as_ref().ok_or_else(|| "the broker has no --oidc-client-id".to_owned())
    }
}

/// Returns the PKCE challenge. It is also the nonce, which ties the ID token to the verifier even if the provider ignores PKCE.
fn challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()))
}

fn random() -> Result<String, String> {
    let bytes = ring::rand::generate::<[u8; 32]>(&SystemRandom::new())
        .map_err(|_| "the kernel gives no random numbers")?;
    Ok(URL_SAFE_NO_PAD.encode(bytes.expose()))
}
