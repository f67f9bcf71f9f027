//! Sends single HTTP requests to the provider. They are rare, so each has its own connection.

use core::error::Error;
use core::time::Duration;
use std::sync::LazyLock;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::handshake;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use ringmain_client::{ClientError, Tls};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use url::{Host, Position, Url};

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

static HOST_AUTHORITIES: LazyLock<Result<Tls, ClientError>> = LazyLock::new(Tls::trusting_host);

type Failure = Box<dyn Error + Send + Sync>;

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

/// The body of a POST request, and its `Authorization` header.
pub(crate) struct Form {
    pub(crate) body: String,
    pub(crate) authorization: Option<String>,
}

/// Sends a GET request, or a POST request if there is a form. Without `tls`, it trusts the host's authorities.
pub(crate) async fn send(
    url: &Url,
    tls: Option<&Tls>,
    form: Option<Form>,
) -> Result<(StatusCode, String), String> {
    match tokio::time::timeout(TIMEOUT, connect_and_send(url, tls, form)).await {
        Ok(response) => response.map_err(|error| format!("{url}: {error}")),
        Err(_) => Err(format!("{url}: no response within {} s", TIMEOUT.as_secs())),
    }
}

async fn connect_and_send(
    url: &Url,
    tls: Option<&Tls>,
    form: Option<Form>,
) -> Result<(StatusCode, String), Failure> {
    let request = Request::builder()
        .uri(&url[Position::BeforePath..Position::AfterQuery])
        .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
        .header(USER_AGENT, concat!("ringmain/", env!("CARGO_PKG_VERSION")))
        .header(ACCEPT, "application/json");
    let request = match form {
        None => request.body(Full::default())?,
        Some(Form { body, authorization }) => {
            let request = request.method("POST").header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            authorization
                .into_iter()
                .fold(request, |request, value| request.header(AUTHORIZATION, value))
                .body(body.into())?
        }
    };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, url.port_or_known_default().unwrap_or_default())).await?;
    if url.scheme() == "http" {
        return exchange(stream, request).await;
    }
    let tls = tls.map_or_else(|| HOST_AUTHORITIES.as_ref().map_err(ToString::to_string), Ok)?;
    let stream = TlsConnector::from(tls.rustls().clone())
        .connect(ServerName::try_from(host.to_owned())?, stream)
        .await;
    exchange(stream.map_err(|error| format!("TLS: {error}; see --oidc-ca"))?, request).await
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, String), Failure> {
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    // Dropping this closes the connection.
    let mut task = JoinSet::new();
    task.spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
    Ok((head.status, String::from_utf8_lossy(&body).into_owned()))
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
