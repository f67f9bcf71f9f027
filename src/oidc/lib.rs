//! The client of an OpenID Connect provider. It keeps a [`TokenVerifier`] supplied with the provider's keys, logs console users in, and
//! gets tokens for mirrors.

mod client_credentials;
mod console;
mod http;
mod saved_keys;

use core::convert::Infallible;
use core::pin::pin;
use core::time::Duration;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use ringmain_access::tokens::{KeySet, TokenRules, TokenVerifier};
use ringmain_client::Tls;
use ringmain_wire::text::decode;
use serde::Deserialize;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use url::Url;

pub use self::client_credentials::request_token;
pub use self::console::{Authorization, ConsoleClient, ConsoleLogin, LoginError};
use self::http::parse_url;
pub use self::saved_keys::SAVED_KEYS;
use self::saved_keys::SavedKeys;

/// How often the keys are refreshed. A key that the provider has withdrawn is accepted for this long.
const REFRESH_INTERVAL: Duration = Duration::from_hours(1);
/// The minimum time between two refreshes, however many tokens name unknown keys.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// How long a node that starts waits for the current keys before it uses the saved ones.
const SAVED_KEYS_DELAY: Duration = Duration::from_secs(1);

const NO_USABLE_KEY: &str = "the key set has no key for RS256, PS256 or ES256";

/// How to reach a provider, and which of its tokens to accept.
#[derive(Clone, Debug)]
pub struct Settings {
    rules: TokenRules,
    keys: KeySource,
    /// The authorities for the provider's certificate. `None` means those of the host.
    pub tls: Option<Tls>,
    /// A file with a bearer token for the discovery document and the keys. It is read for each request.
    pub token_file: Option<PathBuf>,
    /// Set if console users may log in through the provider.
    pub console: Option<ConsoleClient>,
}

#[derive(Clone, Debug)]
enum KeySource {
    Discovery,
    Url(Url),
    File(PathBuf),
}

impl Settings {
    /// Creates settings with the keys at `keys`, a URL or a path, or else with those that the issuer publishes.
    ///
    /// # Errors
    /// Returns a message if a URL is invalid or the file has no keys.
    pub fn new(rules: TokenRules, keys: Option<&str>) -> Result<Self, String> {
        let keys = match keys {
            None => discovery_url(&rules.issuer).map(|_| KeySource::Discovery)?,
            Some(url) if url.contains("://") => KeySource::Url(parse_url(url)?),
            Some(path) if read_keys(Path::new(path))?.is_empty() => {
                return Err(format!("{path}: {NO_USABLE_KEY}"));
            }
            Some(path) => KeySource::File(path.into()),
        };
        Ok(Self { rules, keys, tls: None, token_file: None, console: None })
    }
}

fn discovery_url(issuer: &str) -> Result<Url, String> {
    parse_url(issuer)?;
    parse_url(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))
}

fn read_keys(path: &Path) -> Result<KeySet, String> {
    let read = std::fs::read(path).and_then(decode).map_err(|error| error.to_string());
    read.and_then(|text| KeySet::parse(&text)).map_err(|problem| format!("{}: {problem}", path.display()))
}

/// The provider's discovery document.
#[derive(Clone, Debug, Deserialize)]
struct Metadata {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// The identity provider of a node.
#[derive(Debug)]
pub struct Provider {
    settings: Settings,
    verifier: Arc<TokenVerifier>,
    has_unknown_key: Arc<Notify>,
    has_refreshed: Notify,
    metadata: Mutex<Option<Metadata>>,
    saved_keys: SavedKeys,
}

impl Provider {
    /// Creates a provider whose keys are yet to be fetched by [`refresh_keys`](Self::refresh_keys).
    pub fn new(settings: Settings, data_dir: &Path) -> Self {
        let source = match &settings.keys {
            KeySource::Discovery => "",
            KeySource::Url(url) => url.as_str(),
            KeySource::File(_) => "file",
        };
        let saved_keys = SavedKeys::new(data_dir, &format!("{} {source}", settings.rules.issuer));
        let has_unknown_key = Arc::new(Notify::new());
        let notify = Arc::clone(&has_unknown_key);
        let verifier = Arc::new(TokenVerifier::new(settings.rules.clone(), move || notify.notify_one()));
        Self {
            settings,
            verifier,
            has_unknown_key,
            has_refreshed: Notify::new(),
            metadata: Mutex::default(),
            saved_keys,
        }
    }

    /// Returns the verifier for the provider's tokens.
    pub const fn verifier(&self) -> &Arc<TokenVerifier> {
        &self.verifier
    }

    /// Fetches the keys now, then hourly and whenever a token names an unknown one. After a failure, the old keys stay in use, even
    /// those of the previous run.
    pub async fn refresh_keys(&self) -> Infallible {
        let (mut last_failure, mut saved) = (None, self.saved_keys.load());
        loop {
            let mut fetch = pin!(self.fetch_keys());
            let prompt = timeout(SAVED_KEYS_DELAY, &mut fetch).await;
            if let Some(keys) = saved.take().filter(|_| !matches!(prompt, Ok(Ok(_)))) {
                self.verifier.set_keys(keys);
            }
            let fetched = match prompt {
                Ok(fetched) => fetched,
                Err(_) => fetch.await,
            };
            // A key set without a usable key withdraws the earlier ones too.
            let loaded = fetched.map(|keys| self.verifier.set_keys(keys));
            match loaded.and_then(|has_changed| {
                self.verifier.has_keys().then_some(has_changed).ok_or_else(|| NO_USABLE_KEY.to_owned())
            }) {
                Ok(has_changed) => {
                    if last_failure.take().is_some() || has_changed {
                        tracing::info!(
                            "loaded the keys of the identity provider {}",
                            self.settings.rules.issuer
                        );
                    }
                }
                Err(problem) if last_failure.as_ref() == Some(&problem) => {}
                Err(problem) => {
                    let effect = if self.verifier.has_keys() {
                        "keeping the earlier ones"
                    } else {
                        "refusing all tokens"
                    };
                    tracing::warn!(
                        "the identity provider's keys cannot be loaded; retrying, and {effect}: {problem}"
                    );
                    last_failure = Some(problem);
                }
            }
            self.has_refreshed.notify_waiters();
            sleep(REFRESH_INTERVAL_MIN).await;
            if last_failure.is_none() {
                // Either outcome means that a refresh is due.
                let _ = timeout(REFRESH_INTERVAL, self.has_unknown_key.notified()).await;
            }
        }
    }

    async fn fetch_keys(&self) -> Result<KeySet, String> {
        let url = match &self.settings.keys {
            KeySource::File(path) => return read_keys(path),
            KeySource::Url(url) => url.clone(),
            KeySource::Discovery => parse_url(&self.discover().await?.jwks_uri)?,
        };
        let text = self.get(&url).await?;
        let keys = KeySet::parse(&text).map_err(|problem| format!("{url}: {problem}"))?;
        if let Err(error) = self.saved_keys.save(&text) {
            tracing::warn!("the identity provider's keys cannot be saved in {SAVED_KEYS}: {error}");
        }
        Ok(keys)
    }

    /// Fetches the discovery document, and caches it.
    async fn discover(&self) -> Result<Metadata, String> {
        let (issuer, url) = (&self.settings.rules.issuer, discovery_url(&self.settings.rules.issuer)?);
        let metadata: Metadata =
            serde_json::from_str(&self.get(&url).await?).map_err(|error| format!("{url}: {error}"))?;
        if metadata.issuer != *issuer {
            return Err(format!(
                "the provider's issuer is {:?}, but --oidc-issuer is {issuer:?}",
                metadata.issuer
            ));
        }
        *self.metadata.lock().unwrap_or_else(PoisonError::into_inner) = Some(metadata.clone());
        Ok(metadata)
    }

    async fn cached_metadata(&self) -> Result<Metadata, String> {
        let cached = self.metadata.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match cached {
            Some(metadata) => Ok(metadata),
            None => self.discover().await,
        }
    }

    async fn get(&self, url: &Url) -> Result<String, String> {
        let read = |path: &PathBuf| {
            let token = std::fs::read(path)
                .and_then(decode)
                .map_err(|error| format!("{}: {error}", path.display()))?;
            Ok::<_, String>(format!("Bearer {}", token.trim()))
        };
        let authorization = self.settings.token_file.as_ref().map(read).transpose()?;
        http::get(url, self.settings.tls.as_ref(), authorization.as_deref()).await
    }
}
