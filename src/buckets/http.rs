//! The HTTP transport for `object_store`.
//!
//! Every failure, including an error status, is returned with a [`BucketError`] as its source.

use core::time::Duration;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::{Method, Request, Response, StatusCode, Uri};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use ringmain_http::{Client, Origin, Proxies};
use ringmain_tier::bucket::{BucketError, ErrorKind};
use rustls::{ClientConfig, RootCertStore};

use crate::status::{self, Provider, Secrets};
use crate::variables::Variables;
use crate::{Credentials, error};

/// A request fails if it makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for a request that does make progress: 32 MiB at 300 kbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Far above any object that the tier writes.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

#[derive(Clone)]
pub(crate) struct Transport {
    provider: &'static Provider,
    endpoint: Origin,
    secrets: Secrets,
    store: Arc<Client>,
    /// The client for other hosts, if they may be asked for credentials.
    credentials: Option<Arc<Client>>,
}

impl Transport {
    /// Creates a transport for the store at `endpoint`, which trusts the host's authorities and `roots`.
    pub(crate) fn new(
        provider: &'static Provider,
        endpoint: &str,
        variables: Variables<'_>,
        credentials: Credentials,
        roots: RootCertStore,
    ) -> Result<Self, String> {
        let endpoint = origin(provider.endpoint, endpoint)?;
        // `object_store` panics on an invalid URL.
        for name in provider.credential_endpoints.iter().filter(|_| credentials != Credentials::Keys) {
            variables.get(name).map(|url| origin(name, &url)).transpose()?;
        }
        let client = |proxies| {
            let roots = roots.clone();
            let tls = move || Ok(tls_settings(roots.clone()));
            Arc::new(Client::new(tls, proxies, STALL_TIMEOUT))
        };
        let store = client(Proxies::new(&|name| variables.get(name)));
        let credentials = match credentials {
            Credentials::Keys => None,
            // A proxy would get the credentials of its own host.
            Credentials::Instance | Credentials::Container => Some(client(Proxies::default())),
            Credentials::WebIdentity => Some(Arc::clone(&store)),
        };
        let secrets = Secrets(provider.secrets.iter().filter_map(|name| variables.get(name)).collect());
        Ok(Self { provider, endpoint, secrets, store, credentials })
    }

    async fn request_store(&self, request: HttpRequest) -> Result<Response<Vec<u8>>, BucketError> {
        let is_listing = request.method() == Method::GET
            && request.uri().query().is_some_and(|query| query.contains("prefix="));
        let response = exchange(&self.store, request).await.map_err(|(kind, message)| {
            let Provider { endpoint, authorities, .. } = self.provider;
            let (kind, advice) = match kind {
                ringmain_http::ErrorKind::Connect => {
                    (ErrorKind::Unavailable, format!("; check that the store runs, and {endpoint}"))
                }
                ringmain_http::ErrorKind::Tls => (
                    ErrorKind::Rejected,
                    format!("; name a private CA in {authorities}, or use http:// for a store without TLS"),
                ),
                ringmain_http::ErrorKind::TooLarge => (ErrorKind::Rejected, String::new()),
                _ => (ErrorKind::Unavailable, String::new()),
            };
            error(kind, format!("{}: {message}{advice}", self.endpoint))
        })?;
        let is_valid = match response.status() {
            StatusCode::PARTIAL_CONTENT => !response.body().is_empty(),
            // Any XML or HTML would parse as an empty listing.
            _ if is_listing => String::from_utf8_lossy(response.body()).contains(self.provider.listing),
            _ => true,
        };
        if response.status().is_success() && is_valid {
            return Ok(response);
        }
        Err(status::interpret(self.provider, &response, &self.secrets))
    }

    async fn request_credentials(&self, request: HttpRequest) -> Result<Response<Vec<u8>>, BucketError> {
        let refused = || error(ErrorKind::Rejected, "refused to contact a host other than the endpoint");
        let client = self.credentials.as_ref().ok_or_else(refused)?;
        let origin = Origin::of(request.uri()).ok_or_else(refused)?;
        let (is_transient, problem) = match exchange(client, request).await {
            Ok(response) if response.status().is_success() => return Ok(response),
            Ok(response) => {
                let status = response.status();
                (status.is_server_error() || status.as_u16() == 429, format!("HTTP {status}"))
            }
            Err((kind, message)) => (kind != ringmain_http::ErrorKind::Tls, message),
        };
        let kind = if is_transient { ErrorKind::Unavailable } else { ErrorKind::Rejected };
        Err(error(
            kind,
            format!("no credentials from {origin} ({problem}); check tier.credentials and the role"),
        ))
    }
}

/// Returns the origin of the URL in the variable `name`.
fn origin(name: &str, url: &str) -> Result<Origin, String> {
    let uri = url.parse::<Uri>().ok().filter(|_| !url.contains(['@', '?', '#']));
    uri.and_then(|uri| Origin::of(&uri)).ok_or_else(|| {
        format!("{name} must be http://HOST[:PORT] or https://HOST[:PORT], without a user or query")
    })
}

async fn exchange(
    client: &Client,
    request: HttpRequest,
) -> Result<Response<Vec<u8>>, (ringmain_http::ErrorKind, String)> {
    let ((head, mut body), mut parts) = (request.into_parts(), Vec::new());
    while let Some(frame) = body.frame().await {
        parts.extend(frame.expect("the body is in memory").into_data());
    }
    let response =
        async { client.send(Request::from_parts(head, parts)).await?.read(RESPONSE_BYTES_MAX).await };
    match tokio::time::timeout(REQUEST_TIMEOUT, response).await {
        Ok(response) => response.map_err(|error| (error.kind, error.to_string())),
        Err(_) => {
            Err((ringmain_http::ErrorKind::Response, "timed out; check the store and the network".to_owned()))
        }
    }
}

fn tls_settings(mut roots: RootCertStore) -> Arc<ClientConfig> {
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    ringmain_http::tls_settings(roots)
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Transport {
    fn call<'this: 'call, 'call>(
        &'this self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>> {
        Box::pin(async move {
            let response = if Origin::of(request.uri()).as_ref() == Some(&self.endpoint) {
                self.request_store(request).await
            } else {
                self.request_credentials(request).await
            };
            response
                .map(|response| response.map(Into::into))
                .map_err(|cause| HttpError::new(HttpErrorKind::Unknown, cause))
        })
    }
}

impl core::fmt::Debug for Transport {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(out, "{}", self.endpoint)
    }
}

#[cfg(test)]
mod tests {
    use object_store::client::HttpRequestBody;

    use super::*;

    #[tokio::test]
    async fn with_keys_only_the_endpoint_is_contacted() {
        let listen = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (endpoint, other) = (listen(), listen());
        let url = |listener: &std::net::TcpListener| format!("http://{}/", listener.local_addr().unwrap());
        let (variables, roots) = (Variables(&|_| None), RootCertStore::empty());
        let transport = Transport::new(&crate::s3::S3, &url(&endpoint), variables, Credentials::Keys, roots);
        let request = Request::get(url(&other)).body(HttpRequestBody::empty()).unwrap();
        let error = transport.unwrap().call(request).await.unwrap_err();
        assert!(error.to_string().contains("refused to contact"), "{error}");
        other.set_nonblocking(true).unwrap();
        assert!(other.accept().is_err());
    }
}
