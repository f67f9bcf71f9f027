//! Sends single HTTP requests to the provider. They are rare, so each has its own connection.

use core::time::Duration;
use std::sync::LazyLock;

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use hyper::{Request, Response};
use ringmain_client::{ClientError, Tls};
use ringmain_http::{Client, ErrorKind, Proxies};
use url::{Host, Position, Url};

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 5;
/// Kubernetes serves its keys only as the second type.
const MEDIA_TYPES: &str = "application/json, application/jwk-set+json";

static HOST_AUTHORITIES: LazyLock<Result<Tls, ClientError>> = LazyLock::new(Tls::trusting_host);

/// Parses a URL of the provider. Whoever can alter its responses can log in as anybody, so it needs TLS unless it is on this host.
pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("{text:?} is not a URL: {error}"))?;
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    match url.scheme() {
        "https" => Ok(url),
        "http" if is_loopback => Ok(url),
        _ => Err(format!("{text:?} does not begin with https://, and is not on this host")),
    }
}

/// Returns the document at `url`, following redirects. `authorization` is sent only to the origin of `url`.
pub(crate) async fn get(url: &Url, tls: Option<&Tls>, authorization: Option<&str>) -> Result<String, String> {
    let mut next = url.clone();
    for _ in 0..=REDIRECTS_MAX {
        let response =
            send(&next, tls, authorization.filter(|_| next.origin() == url.origin()), None).await?;
        let (status, location) =
            (response.status(), response.headers().get(LOCATION).and_then(|it| it.to_str().ok()));
        match location.filter(|_| status.is_redirection()).and_then(|location| next.join(location).ok()) {
            Some(target) if target.scheme() != "https" && next.scheme() == "https" => {
                return Err(format!("{next}: it redirects to a URL without TLS"));
            }
            Some(target) => next = parse_url(target.as_str())?,
            None if status.is_success() => return Ok(String::from_utf8_lossy(response.body()).into_owned()),
            None => {
                let hint = if matches!(status.as_u16(), 401 | 403) { "; see --oidc-token-file" } else { "" };
                return Err(format!("{next}: the response has the status {status}{hint}"));
            }
        }
    }
    Err(format!("{url}: it redirects more than {REDIRECTS_MAX} times"))
}

/// Sends a GET request, or a POST request if there is a form. Without `tls`, it trusts the host's authorities.
pub(crate) async fn send(
    url: &Url,
    tls: Option<&Tls>,
    authorization: Option<&str>,
    form: Option<String>,
) -> Result<Response<Vec<u8>>, String> {
    let request = Request::builder().uri(&url[..Position::AfterQuery]).header(ACCEPT, MEDIA_TYPES);
    let request =
        authorization.into_iter().fold(request, |request, value| request.header(AUTHORIZATION, value));
    let request = match form {
        None => request.body(Vec::new()),
        Some(form) => request
            .method("POST")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(vec![form.into()]),
    };
    let request = request.map_err(|error| format!("{url}: {error}"))?;
    let tls = tls.cloned();
    let tls = move || {
        let tls = tls.as_ref().map_or_else(|| HOST_AUTHORITIES.as_ref().map_err(ToString::to_string), Ok)?;
        Ok(tls.rustls().clone())
    };
    // A request without TLS must stay on this host, and a local proxy may pass it on.
    let proxies = if url.scheme() == "https" { Proxies::of_process() } else { Proxies::default() };
    let client = Client::new(tls, proxies, TIMEOUT);
    let response = async { client.send(request).await?.read(RESPONSE_BYTES_MAX).await };
    match tokio::time::timeout(TIMEOUT, response).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) if error.kind == ErrorKind::Tls => Err(format!("{url}: {error}; see --oidc-ca")),
        Ok(Err(error)) => Err(format!("{url}: {error}")),
        Err(_) => Err(format!("{url}: no response within {} s", TIMEOUT.as_secs())),
    }
}

#[test]
fn only_this_host_is_reached_without_tls() {
    for url in
        ["https://login.example/realm", "http://localhost:8080", "http://127.0.0.1", "http://[::1]:1/a"]
    {
        assert!(parse_url(url).is_ok(), "{url}");
    }
    for url in [
        "http://login.example",
        "http://localhost.example",
        "http://127.0.0.1@login.example",
        "login.example",
        "file:///a",
    ] {
        assert!(parse_url(url).is_err(), "{url}");
    }
}
