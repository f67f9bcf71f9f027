//! Google Cloud Storage.

use core::time::Duration;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper::{Request, Uri};
use object_store::CredentialProvider;
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use rustls::RootCertStore;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Credentials;
use crate::cloud::{Stores, no_retries};
use crate::http::Transport;
use crate::status::Provider;
use crate::variables::Variables;

const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
/// A token is replaced this long before it expires.
const RENEW_BEFORE: Duration = Duration::from_secs(2 * 60);

pub(crate) static GOOGLE: Provider = Provider {
    endpoint: "GOOGLE_BASE_URL",
    credential_endpoints: &[],
    authorities: "SSL_CERT_FILE",
    keys: "GOOGLE_APPLICATION_CREDENTIALS and this host's clock",
    secrets: &[],
    permissions: "grant the role roles/storage.objectUser",
    key_permissions: "grant the bucket's service agent the role roles/cloudkms.cryptoKeyEncrypterDecrypter",
    listing: "<ListBucketResult",
    may_ignore_start: false,
    // Every object has a generation, so responses do not show whether old ones are kept.
    lifecycle_rule: None,
};

pub(crate) fn open(
    bucket: &str,
    variables: Variables<'_>,
    credentials: Credentials,
) -> Result<Stores, String> {
    let endpoint =
        variables.get(GOOGLE.endpoint).unwrap_or_else(|| "https://storage.googleapis.com".to_owned());
    let transport = Transport::new(&GOOGLE, &endpoint, variables, credentials, RootCertStore::empty())?;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_base_url(endpoint.trim_end_matches('/'))
        .with_retry(no_retries());
    match credentials {
        Credentials::Keys => {
            let unset =
                format!("{KEY_FILE} is not set; set it, or choose another source with tier.credentials");
            builder = builder.with_service_account_path(variables.get(KEY_FILE).ok_or(unset)?);
        }
        Credentials::Instance => {
            let host =
                variables.get("GCE_METADATA_HOST").unwrap_or_else(|| "metadata.google.internal".to_owned());
            let url = format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token");
            let url = url.parse().map_err(|_| "GCE_METADATA_HOST must be HOST[:PORT]")?;
            let server =
                MetadataServer { client: HttpClient::new(transport.clone()), url, token: Mutex::default() };
            builder = builder.with_credentials(Arc::new(server));
        }
        Credentials::Container | Credentials::WebIdentity => {
            return Err(
                "tier.credentials must be keys or instance for gs://; instance also serves GKE and Cloud Run"
                    .to_owned(),
            );
        }
    }
    // The error could quote the key.
    let invalid = |_| format!("{KEY_FILE} must name a readable file with the JSON key of a service account");
    Ok(vec![Box::new(builder.with_http_connector(transport).build().map_err(invalid)?)])
}

/// The tokens of the instance's service account. The provider of `object_store` would prefer a login of `gcloud` in the home directory.
#[derive(Debug)]
struct MetadataServer {
    client: HttpClient,
    url: Uri,
    /// The last token, and when to replace it.
    token: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

impl MetadataServer {
    async fn fetch(
        &self,
    ) -> Result<(Arc<GcpCredential>, Instant), Box<dyn core::error::Error + Send + Sync>> {
        let request =
            Request::get(&self.url).header("metadata-flavor", "Google").body(HttpRequestBody::empty())?;
        let body = self.client.execute(request).await?.into_body().bytes().await?;
        let response: serde_json::Value = serde_json::from_slice(&body)?;
        let bearer = response["access_token"].as_str().filter(|token| !token.contains(char::is_control));
        let seconds = response["expires_in"].as_u64().and_then(|seconds| u32::try_from(seconds).ok());
        let (bearer, seconds) = bearer.zip(seconds).ok_or("the response has no token")?;
        let lifetime = Duration::from_secs(seconds.into()).saturating_sub(RENEW_BEFORE);
        Ok((Arc::new(GcpCredential { bearer: bearer.to_owned() }), Instant::now() + lifetime))
    }
}

impl CredentialProvider for MetadataServer {
    type Credential = GcpCredential;

    fn get_credential<'this: 'call, 'call>(
        &'this self,
    ) -> BoxFuture<'call, object_store::Result<Arc<GcpCredential>>> {
        Box::pin(async move {
            let mut token = self.token.lock().await;
            let current = match token.take().filter(|(_, renew_at)| Instant::now() < *renew_at) {
                Some(current) => current,
                None => self
                    .fetch()
                    .await
                    .map_err(|source| object_store::Error::Generic { store: "GCS", source })?,
            };
            Ok(Arc::clone(&token.insert(current).0))
        })
    }
}
