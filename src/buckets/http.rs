//! The HTTP transport for `object_store`: hyper and rustls, with persistent connections.
//!
//! Every failure, including an error status, is returned with a [`BucketError`] as its source.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpService,
};
use ringmain_tier::bucket::{BucketError, ErrorKind};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::error;
use crate::status::{self, Secrets};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A request fails if it makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for a request that does make progress: 32 MiB at 300 kbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Older idle connections are not reused, because the server may be about to close them.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Request bodies are sent in pieces of at most this size, each of which counts as progress.
const CHUNK_BYTES: usize = 128 << 10;
/// Far above any object that the tier writes.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The scheme, host and port of a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    is_tls: bool,
    host: String,
    port: u16,
}

impl Origin {
    pub(crate) fn of(uri: &Uri) -> Option<Self> {
        let (is_tls, default_port) = match uri.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let host = uri.host()?;
        let port = if uri.authority()?.as_str() == host { default_port } else { uri.port_u16()? };
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        ServerName::try_from(host.as_str()).is_ok().then_some(Self { is_tls, host, port })
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Transport(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    endpoint: Origin,
    /// Whether hosts other than the endpoint may be asked for credentials.
    allows_other_hosts: bool,
    /// CAs that are trusted in addition to the host's.
    extra_roots: RootCertStore,
    secrets: Secrets,
    tls: OnceLock<Arc<ClientConfig>>,
    /// Idle connections to the endpoint, each with the time at which it expires.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// A connection, closed on drop.
#[derive(Debug)]
struct Connection {
    requests: SendRequest<Upload>,
    _task: JoinSet<hyper::Result<()>>,
}

impl Transport {
    pub(crate) fn new(
        endpoint: Origin,
        allows_other_hosts: bool,
        extra_roots: RootCertStore,
        secrets: Secrets,
    ) -> Self {
        let (tls, idle) = Default::default();
        Self(Arc::new(Shared { endpoint, allows_other_hosts, extra_roots, secrets, tls, idle }))
    }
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
            self.0.call(request).await.map_err(|cause| HttpError::new(HttpErrorKind::Unknown, cause))
        })
    }
}

impl Shared {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, BucketError> {
        let origin = Origin::of(request.uri())
            .filter(|origin| self.allows_other_hosts || *origin == self.endpoint)
            .ok_or_else(|| error(ErrorKind::Rejected, "refused to contact a host other than the endpoint"))?;
        let progress = Arc::new(Notify::new());
        let stalled = async { while timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} };
        let response = tokio::select! {
            response = self.exchange(&origin, request, &progress) => response,
            _ = timeout(REQUEST_TIMEOUT, stalled) => Err(unavailable("timed out; check the store and the network")),
        };
        match response {
            Ok(response) if response.status().is_success() => Ok(response.map(Into::into)),
            Ok(response) if origin == self.endpoint => {
                let region =
                    response.headers().get("x-amz-bucket-region").and_then(|name| name.to_str().ok());
                Err(status::interpret(
                    response.status(),
                    region,
                    &String::from_utf8_lossy(response.body()),
                    &self.secrets,
                ))
            }
            Ok(response) => {
                let status = response.status();
                let is_transient = status.is_server_error() || status.as_u16() == 429;
                let kind = if is_transient { ErrorKind::Unavailable } else { ErrorKind::Rejected };
                let host = origin.host;
                Err(error(
                    kind,
                    format!(
                        "no credentials from {host} (HTTP {status}); check tier.credentials and the role"
                    ),
                ))
            }
            Err(cause) => Err(error(cause.kind, format!("{} port {}: {cause}", origin.host, origin.port))),
        }
    }

    async fn exchange(
        &self,
        origin: &Origin,
        request: HttpRequest,
        progress: &Arc<Notify>,
    ) -> Result<Response<Vec<u8>>, BucketError> {
        let (mut head, body) = request.into_parts();
        let host = head.uri.authority().and_then(|authority| authority.as_str().parse().ok());
        head.headers.entry(HOST).or_insert(host.expect("the URI has an origin"));
        head.headers
            .insert(USER_AGENT, HeaderValue::from_static(concat!("ringmain/", env!("CARGO_PKG_VERSION"))));
        head.uri = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let upload = Upload { body, rest: Bytes::new(), progress: Arc::clone(progress) };

        let mut connection = self.connection(origin).await?;
        let response = connection.requests.send_request(Request::from_parts(head, upload)).await;
        let (head, mut body) =
            response.map_err(|cause| unavailable(format!("no response: {cause}")))?.into_parts();
        let mut bytes = Vec::with_capacity(RESPONSE_BYTES_MAX.min(body.size_hint().lower() as usize));
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| {
                unavailable(format!("the response was cut short after {} bytes", bytes.len()))
            })?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            if bytes.len() > RESPONSE_BYTES_MAX {
                return Err(error(ErrorKind::Rejected, "the response is larger than 1 GiB"));
            }
            progress.notify_one();
        }
        // An error may arrive before the request has been sent completely.
        if *origin == self.endpoint && head.status.is_success() {
            let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
            idle.push((connection, Instant::now() + IDLE_TIMEOUT));
        }
        Ok(Response::from_parts(head, bytes))
    }

    async fn connection(&self, origin: &Origin) -> Result<Connection, BucketError> {
        while *origin == self.endpoint
            && let Some(mut connection) = self.take_idle()
        {
            if connection.requests.ready().await.is_ok() {
                return Ok(connection);
            }
        }
        let connected =
            timeout(CONNECT_TIMEOUT, TcpStream::connect((origin.host.as_str(), origin.port))).await;
        let stream = connected.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|cause| {
            unavailable(format!("cannot connect: {cause}; check that the store runs, and AWS_ENDPOINT_URL"))
        })?;
        stream.set_nodelay(true).map_err(unavailable)?;
        if !origin.is_tls {
            return Connection::over(stream).await;
        }
        let name = ServerName::try_from(origin.host.clone()).expect("checked by Origin::of");
        match TlsConnector::from(self.tls()).connect(name, stream).await {
            Ok(stream) => Connection::over(stream).await,
            Err(cause) if cause.kind() == std::io::ErrorKind::InvalidData => Err(error(
                ErrorKind::Rejected,
                format!(
                    "TLS: {cause}; name a private CA in AWS_CA_BUNDLE, or use http:// for a store without TLS"
                ),
            )),
            Err(cause) => Err(unavailable(format!("TLS: {cause}"))),
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        let (mut idle, now) = (self.idle.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        idle.retain(|(_, expiry)| now < *expiry);
        idle.pop().map(|(connection, _)| connection)
    }

    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the broker's only provider")]
    fn tls(&self) -> Arc<ClientConfig> {
        Arc::clone(self.tls.get_or_init(|| {
            let mut roots = self.extra_roots.clone();
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            let builder =
                ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
            let builder = builder.with_safe_default_protocol_versions().expect("ring supports them");
            Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
        }))
    }
}

impl Connection {
    async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Self, BucketError> {
        let (requests, driver) = handshake(TokioIo::new(stream)).await.map_err(unavailable)?;
        let mut task = JoinSet::new();
        task.spawn(driver);
        Ok(Self { requests, _task: task })
    }
}

/// A request body that reports its progress.
struct Upload {
    body: HttpRequestBody,
    /// The unsent part of the current frame.
    rest: Bytes,
    progress: Arc<Notify>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)) else {
                return Poll::Ready(None);
            };
            self.rest = frame?.into_data().unwrap_or_default();
        }
        self.progress.notify_one();
        let length = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64 + self.body.size_hint().lower())
    }
}

fn unavailable(message: impl ToString) -> BucketError {
    error(ErrorKind::Unavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_endpoint_is_contacted() {
        let listen = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (endpoint, other) = (listen(), listen());
        let uri = |listener: &std::net::TcpListener| -> Uri {
            format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap()
        };
        let transport = Transport::new(
            Origin::of(&uri(&endpoint)).unwrap(),
            false,
            RootCertStore::empty(),
            Secrets::default(),
        );
        let request = Request::get(uri(&other)).body(HttpRequestBody::empty()).unwrap();
        assert_eq!(transport.0.call(request).await.unwrap_err().kind, ErrorKind::Rejected);
        other.set_nonblocking(true).unwrap();
        assert!(other.accept().is_err());
    }
}
