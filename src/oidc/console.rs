//! Logs console users in with the authorization code flow and PKCE (RFC 7636). The browser keeps the secret of a login in progress, so an
//! unauthenticated client leaves no state here.

use core::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hyper::StatusCode;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ringmain_access::tokens::{Identity, TokenError, TokenRefusal};
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::native::impersonation::Hidden;
use serde::Serialize;
use serde_json::Value;
use tokio::time::timeout;
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use crate::http::{parse_url, send};
use crate::{Provider, REFRESH_INTERVAL_MIN};

/// Scopes that providers require before they put the usual claims for names and roles into an ID token.
const OPTIONAL_SCOPES: [&str; 4] = ["profile", "email", "groups", "roles"];
/// Those that OpenID Connect defines, for a provider that lists none.
const STANDARD_SCOPES: [&str; 2] = ["profile", "email"];

/// How long a login lasts at least if the provider gives no refresh token. An ID token's own lifetime is often only minutes.
const UNRENEWABLE_LIFETIME_MS: i64 = 60 * 60 * 1_000;
/// A login is renewed this long before its end, so that requests in progress complete.
const RENEWAL_MARGIN: Duration = Duration::from_secs(20);
/// How long a renewal lasts if the provider sends neither an ID token nor a lifetime.
const RENEWAL_SECONDS_DEFAULT: i64 = 300;

/// A completed login.
#[derive(Debug)]
pub struct ConsoleLogin {
    /// The user, until the login has to be renewed.
    pub identity: Identity,
    refresh_token: Option<Hidden>,
    /// When the provider has last sent the roles.
    identified_at: TimestampMs,
}

/// Why a login or its renewal has failed.
#[derive(Debug)]
pub enum LoginError {
    /// The provider cannot be reached, or is failing.
    Unavailable(String),
    /// The provider has refused it.
    Refused(String),
    /// The provider's ID token is not acceptable.
    Token(TokenRefusal),
}

impl ConsoleLogin {
    /// Returns whether the login is valid until further notice, if it is [renewed](Provider::renew).
    pub const fn is_renewable(&self) -> bool {
        self.refresh_token.is_some()
    }
}

/// The console's registration with the provider.
#[derive(Clone, Debug)]
pub struct ConsoleClient {
    /// The client id.
    pub id: String,
    /// The client secret, unless it is a public client.
    pub secret: Option<Hidden>,
}

impl ConsoleClient {
    /// Returns the `Authorization` header and the body for a grant. Okta refuses a client that is named in both.
    pub(crate) fn form(&self, grant: &[(&str, &str)], uses_header: bool) -> (Option<String>, String) {
        let mut form = Serializer::new(String::new());
        form.extend_pairs(grant);
        if let Some(secret) = self.secret.as_ref().filter(|_| uses_header) {
            let credentials =
                [self.id.as_bytes(), &secret.0].map(|part| byte_serialize(part).collect::<String>());
            return (Some(format!("Basic {}", STANDARD.encode(credentials.join(":")))), form.finish());
        }
        let secret = self.secret.iter().map(|secret| ("client_secret", String::from_utf8_lossy(&secret.0)));
        (None, form.append_pair("client_id", &self.id).extend_pairs(secret).finish())
    }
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
        let is_wanted = |scope: &&str| {
            OPTIONAL_SCOPES.contains(scope)
                || self.settings.rules.roles_claim.split('.').next() == Some(scope)
        };
        let listed = metadata.scopes_supported.iter().map(String::as_str).filter(is_wanted);
        let optional =
            listed.chain(STANDARD_SCOPES.into_iter().filter(|_| metadata.scopes_supported.is_empty()));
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

    /// Completes a login with the code that its browser has come back with. `now` reads the clock.
    ///
    /// # Errors
    /// Returns why it has failed.
    pub async fn complete_login(
        &self,
        redirect_uri: &str,
        code: &str,
        verifier: &str,
        now: impl Fn() -> TimestampMs,
    ) -> Result<ConsoleLogin, LoginError> {
        let grant = [
            ("grant_type", "authorization_code"),
            ("redirect_uri", redirect_uri),
            ("code", code),
            ("code_verifier", verifier),
        ];
        let tokens = self.request_tokens(&grant).await?;
        let identity = self.identify(&tokens, Some(&challenge(verifier)), now()).await?;
        let mut identity =
            identity.ok_or_else(|| LoginError::Refused("the provider has sent no ID token".to_owned()))?;
        let refresh_token = refresh_token(&tokens);
        if refresh_token.is_none() {
            identity.expires = identity.expires.max(TimestampMs(now().get() + UNRENEWABLE_LIFETIME_MS));
        }
        Ok(ConsoleLogin { identity, refresh_token, identified_at: now() })
    }

    /// Has the provider confirm a login that is about to end, and takes its current roles.
    ///
    /// # Errors
    /// Returns why it has failed.
    pub async fn renew(
        &self,
        login: &mut ConsoleLogin,
        now: impl Fn() -> TimestampMs,
    ) -> Result<(), LoginError> {
        let Some(token) =
            login.refresh_token.as_ref().filter(|_| login.identity.lifetime(now()) < RENEWAL_MARGIN)
        else {
            return Ok(());
        };
        let token = String::from_utf8_lossy(&token.0).into_owned();
        let tokens =
            self.request_tokens(&[("grant_type", "refresh_token"), ("refresh_token", &token)]).await?;
        // The old one may be valid only once.
        login.refresh_token = refresh_token(&tokens).or(login.refresh_token.take());
        match self.identify(&tokens, None, now()).await? {
            Some(identity) if identity.user != login.identity.user => {
                return Err(LoginError::Token(TokenError::OtherUser.into()));
            }
            Some(identity) => (login.identity, login.identified_at) = (identity, now()),
            None if now().get() >= login.identified_at.get() + UNRENEWABLE_LIFETIME_MS => {
                return Err(LoginError::Refused(
                    "the provider has not confirmed the user's roles; log in again".to_owned(),
                ));
            }
            None => {
                self.add_denials(&mut login.identity, &tokens)?;
                let seconds = tokens["expires_in"].as_i64().unwrap_or(RENEWAL_SECONDS_DEFAULT);
                login.identity.expires =
                    TimestampMs(now().get().saturating_add(seconds.saturating_mul(1_000)));
            }
        }
        Ok(())
    }

    /// Returns the token endpoint's response to a grant. A provider may support both ways to send the client's secret, and accept only
    /// the one that the client is registered with.
    async fn request_tokens(&self, grant: &[(&str, &str)]) -> Result<Value, LoginError> {
        let client = self.console_client().map_err(LoginError::Refused)?;
        let metadata = self.cached_metadata().await.map_err(LoginError::Unavailable)?;
        let url = parse_url(metadata.token_endpoint.as_deref().unwrap_or_default());
        let url = url.map_err(|problem| {
            LoginError::Refused(format!("the provider has no usable token endpoint: {problem}"))
        })?;
        let supports = |method| metadata.token_endpoint_auth_methods_supported.iter().any(|it| it == method);
        let uses_header = supports("client_secret_basic") || !supports("client_secret_post");
        let (mut status, mut body) = self.post(&url, client.form(grant, uses_header)).await?;
        if client.secret.is_some() && status.is_client_error() && body["error"] != "invalid_grant" {
            (status, body) = self.post(&url, client.form(grant, !uses_header)).await?;
        }
        match body["error"].as_str() {
            // A proxy or a maintenance page may succeed too.
            None if status.is_success()
                && ["id_token", "access_token"].iter().any(|name| body[name].is_string()) =>
            {
                Ok(body)
            }
            Some(error) if !status.is_server_error() && status.as_u16() != 429 => {
                Err(LoginError::Refused(format!("the provider has refused the login: {error:?}")))
            }
            _ => {
                Err(LoginError::Unavailable(format!("the provider has responded with {status} and no token")))
            }
        }
    }

    async fn post(
        &self,
        url: &Url,
        (header, form): (Option<String>, String),
    ) -> Result<(StatusCode, Value), LoginError> {
        let response = send(url, self.settings.tls.as_ref(), header.as_deref(), Some(form))
            .await
            .map_err(LoginError::Unavailable)?;
        Ok((response.status(), serde_json::from_slice(response.body()).unwrap_or_default()))
    }

    /// Returns the user of a token response, if that has an ID token.
    async fn identify(
        &self,
        tokens: &Value,
        nonce: Option<&str>,
        now: TimestampMs,
    ) -> Result<Option<Identity>, LoginError> {
        let Some(token) = tokens["id_token"].as_str() else { return Ok(None) };
        let client = self.console_client().map_err(LoginError::Refused)?;
        let verify = || self.verifier.verify_id_token(token, &client.id, nonce, now);
        let refreshed = self.has_refreshed.notified();
        let mut verified = verify();
        // The grant is spent, so the browser could not try again once a new key is loaded.
        if verified.as_ref().is_err_and(|refusal| refusal.error.is_transient())
            && timeout(2 * REFRESH_INTERVAL_MIN, refreshed).await.is_ok()
        {
            verified = verify();
        }
        let mut identity = verified.map_err(LoginError::Token)?;
        self.add_denials(&mut identity, tokens)?;
        Ok(Some(identity))
    }

    fn add_denials(&self, identity: &mut Identity, tokens: &Value) -> Result<(), LoginError> {
        self.verifier
            .add_denials(identity, tokens["access_token"].as_str().unwrap_or_default())
            .map_err(LoginError::Token)
    }

    fn console_client(&self) -> Result<&ConsoleClient, String> {
        self.settings.console.as_ref().ok_or_else(|| "the broker has no --oidc-client-id".to_owned())
    }
}

fn refresh_token(tokens: &Value) -> Option<Hidden> {
    tokens["refresh_token"].as_str().map(|token| Hidden(token.into()))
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
