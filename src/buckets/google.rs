//! Google Cloud Storage.

use object_store::gcp::GoogleCloudStorageBuilder;
use rustls::RootCertStore;

use crate::Credentials;
use crate::cloud::{Stores, no_retries};
use crate::http::Transport;
use crate::status::Provider;
use crate::variables::Variables;

const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

pub(crate) static GOOGLE: Provider = Provider {
    endpoint: "GOOGLE_BASE_URL",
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
    let mut transport = Transport::new(&GOOGLE, &endpoint, variables, credentials, RootCertStore::empty())?;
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
            let server = variables.get("GCE_METADATA_HOST").map(|host| host.parse()).transpose();
            transport.metadata_server = server.map_err(|_| "GCE_METADATA_HOST must be HOST[:PORT]")?;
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
