//! Sends requests to a trace collector over one persistent connection.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, HOST, RETRY_AFTER, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use ringmain_traces::otlp;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::TraceSettings;

/// The timeout for a request and its response, including connecting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The cap on the delay that a collector can request.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Why a request failed.
#[derive(Debug)]
pub(super) struct Failure {
    /// The message to log. It contains nothing from the path, the headers or the response body, which may hold credentials.
    pub(super) description: String,
    /// The minimum delay before a retry, or `None` if a retry is pointless.
    pub(super) retry_after: Option<Duration>,
}

impl Failure {
    fn transient(error: impl ToString) -> Self {
        Self { description: error.to_string(), retry_after: Some(Duration::ZERO) }
    }
}

/// A connection, closed on drop.
struct Connection {
    requests: SendRequest<Body>,
    _connection_task: JoinSet<hyper::Result<()>>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) struct Collector {
    settings: TraceSettings,
    connection: Option<Connection>,
}

impl Collector {
    pub(super) const fn new(settings: TraceSettings) -> Self {
        Self { settings, connection: None }
    }

    pub(super) fn origin(&self) -> String {
        self.settings.origin()
    }

    /// Sends spans and returns how many of them were rejected.
    pub(super) async fn send(&mut self, body: Bytes) -> Result<u64, Failure> {
        let silent = || Failure::transient(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs()));
        let (connection, response) = tokio::time::timeout(REQUEST_TIMEOUT, self.exchange(body))
            .await
            .unwrap_or_else(|_| Err(silent()))?;
        // The spans were accepted, even if reading the rest of the response fails.
        let Ok(Ok(response)) =
            tokio::time::timeout(REQUEST_TIMEOUT, to_bytes(response, RESPONSE_BYTES_MAX)).await
        else {
            return Ok(0);
        };
        self.connection = Some(connection);
        Ok(otlp::rejected(&response))
    }

    /// Sends the request and waits for a success status.
    async fn exchange(&mut self, body: Bytes) -> Result<(Connection, Body), Failure> {
        let mut connection = match self.connection.take().filter(|kept| !kept.requests.is_closed()) {
            Some(kept) => kept,
            None => self.connect().await?,
        };
        let mut request = Request::post(self.settings.path.as_str())
            .header(HOST, self.settings.authority.as_str())
            .header(USER_AGENT, concat!("ringmain/", env!("CARGO_PKG_VERSION")))
            .header(CONTENT_TYPE, "application/json")
            .body(Body::from(body))
            .expect("path and host are parts of a URL");
        request.headers_mut().extend(self.settings.headers.clone());
        connection.requests.ready().await.map_err(Failure::transient)?;
        let (head, response) =
            connection.requests.send_request(request).await.map_err(Failure::transient)?.into_parts();
        if !head.status.is_success() {
            let requested_delay =
                head.headers.get(RETRY_AFTER).and_then(|seconds| seconds.to_str().ok()?.parse().ok());
            return Err(status_failure(head.status, Duration::from_secs(requested_delay.unwrap_or(0))));
        }
        Ok((connection, Body::new(response)))
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let host = self.settings.host();
        let plain = TcpStream::connect((host, self.settings.port())).await.map_err(Failure::transient)?;
        plain.set_nodelay(true).map_err(Failure::transient)?;
        let stream: Box<dyn Stream> = match &self.settings.tls {
            None => Box::new(plain),
            Some(tls) => {
                let name = ServerName::try_from(host.to_owned()).map_err(Failure::transient)?;
                let encrypted = TlsConnector::from(tls.rustls().clone()).connect(name, plain).await;
                Box::new(
                    encrypted
                        .map_err(|error| Failure::transient(format!("TLS: {error}; see --traces-ca")))?,
                )
            }
        };
        let (requests, carried) = handshake(TokioIo::new(stream)).await.map_err(Failure::transient)?;
        let mut carrier = JoinSet::new();
        carrier.spawn(carried);
        Ok(Connection { requests, _connection_task: carrier })
    }
}

/// Builds the failure for an error status. OTLP defines four statuses as retryable.
fn status_failure(status: StatusCode, requested_delay: Duration) -> Failure {
    let advice = match status.as_u16() {
        401 | 403 => "; --traces-headers-file gives it a login",
        404 | 405 | 415 => "; --traces takes the address for OTLP over HTTP, mostly port 4318",
        _ => "",
    };
    let is_retryable = matches!(status.as_u16(), 429 | 502 | 503 | 504);
    Failure {
        description: format!("it answers {status}{advice}"),
        retry_after: is_retryable.then(|| requested_delay.min(RETRY_AFTER_MAX)),
    }
}
