//! The broker's HTTP client, for object stores, identity providers and trace collectors: HTTP/1.1 with persistent connections, TLS and
//! proxies. It does not retry, and follows no redirects.
//!
//! Error messages contain no path, header or body, because those may hold credentials.

mod connection;
mod origin;
mod proxy;
mod upload;

use core::fmt;
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::{Body, Incoming};
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper::http::response::Parts;
use rustls::ClientConfig;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use self::connection::Connection;
use self::upload::Upload;

pub use self::origin::Origin;
pub use self::proxy::Proxies;

/// Older idle connections are not reused, because the server may be about to close them.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the TLS settings, or why there are none. It is called for each connection that needs them.
type TlsSource = dyn Fn() -> Result<Arc<ClientConfig>, String> + Send + Sync;

/// A client, with its idle connections. Needs a tokio runtime.
pub struct Client {
    tls: Box<TlsSource>,
    proxies: Proxies,
    stall_timeout: Duration,
    idle: Mutex<Vec<Idle>>,
}

struct Idle {
    connection: Connection,
    expires: Instant,
}

/// A response whose body has not been read.
pub struct Response<'client> {
    /// The status and the headers.
    pub head: Parts,
    body: Incoming,
    connection: Connection,
    client: &'client Client,
}

/// A failed request.
#[derive(Debug)]
pub struct Error {
    /// How far the request came.
    pub kind: ErrorKind,
    message: String,
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The server cannot be reached. Nothing was sent to it.
    Connect,
    /// The proxy is not valid, cannot be reached, or refuses to connect to the server.
    Proxy,
    /// The server's certificate is not trusted, or it does not speak TLS.
    Tls,
    /// The response is missing or incomplete. The server may have carried out the request.
    Response,
    /// The response exceeds the caller's limit.
    TooLarge,
}

impl Client {
    /// Creates a client whose requests fail if they make no progress for `stall_timeout`.
    pub fn new(
        tls: impl Fn() -> Result<Arc<ClientConfig>, String> + Send + Sync + 'static,
        proxies: Proxies,
        stall_timeout: Duration,
    ) -> Self {
        Self { tls: Box::new(tls), proxies, stall_timeout, idle: Mutex::default() }
    }

    /// Sends a request, whose URL is absolute and whose body is the concatenation of its parts, and waits for the head of the response.
    ///
    /// # Errors
    /// Returns an error if no response arrives. An error status is a response.
    pub async fn send(&self, request: Request<Vec<Bytes>>) -> Result<Response<'_>, Error> {
        let (mut head, parts) = request.into_parts();
        let origin = Origin::of(&head.uri).ok_or_else(|| Error::new(ErrorKind::Connect, "invalid URL"))?;
        let host =
            head.uri.authority().and_then(|authority| authority.as_str().rsplit('@').next()?.parse().ok());
        head.headers.entry(HOST).or_insert(host.expect("the URL has an origin"));
        let agent = HeaderValue::from_static(concat!("ringmain/", env!("CARGO_PKG_VERSION")));
        head.headers.entry(USER_AGENT).or_insert(agent);

        let progress = Arc::new(Notify::new());
        let exchange = async {
            let mut connection = match self.reuse(&origin).await {
                Some(connection) => connection,
                None => {
                    Connection::open(&origin, self.proxies.select(&head.uri, &origin)?, &*self.tls).await?
                }
            };
            let response = connection.send(head, Upload::new(parts, Arc::clone(&progress))).await?;
            let (head, body) = response.into_parts();
            Ok(Response { head, body, connection, client: self })
        };
        let stalled = async { while timeout(self.stall_timeout, progress.notified()).await.is_ok() {} };
        tokio::select! {
            response = exchange => response,
            () = stalled => Err(self.stalled()),
        }
    }

    async fn reuse(&self, origin: &Origin) -> Option<Connection> {
        loop {
            let mut connection = {
                let (mut idle, now) = (self.idle(), Instant::now());
                idle.retain(|idle| now < idle.expires);
                let latest = idle.iter().rposition(|idle| idle.connection.origin == *origin)?;
                idle.remove(latest).connection
            };
            if connection.is_ready().await {
                return Some(connection);
            }
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stalled(&self) -> Error {
        Error::new(ErrorKind::Response, format!("no response within {:?}", self.stall_timeout))
    }
}

impl Response<'_> {
    /// Reads the body.
    ///
    /// # Errors
    /// Returns an error if the body is incomplete, or longer than `bytes_max`.
    pub async fn read(self, bytes_max: usize) -> Result<hyper::Response<Vec<u8>>, Error> {
        let Self { head, mut body, connection, client } = self;
        let mut bytes = Vec::with_capacity(bytes_max.min(body.size_hint().lower() as usize));
        while let Some(frame) =
            timeout(client.stall_timeout, body.frame()).await.map_err(|_| client.stalled())?
        {
            let frame = frame.map_err(|_| {
                Error::new(
                    ErrorKind::Response,
                    format!("the response was cut short after {} bytes", bytes.len()),
                )
            })?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            if bytes.len() > bytes_max {
                return Err(Error::new(
                    ErrorKind::TooLarge,
                    format!("the response has more than {bytes_max} bytes"),
                ));
            }
        }
        // An error may arrive before the request has been sent completely.
        if head.status.is_success() {
            client.idle().push(Idle { connection, expires: Instant::now() + IDLE_TIMEOUT });
        }
        Ok(hyper::Response::from_parts(head, bytes))
    }
}

impl Error {
    fn new(kind: ErrorKind, message: impl ToString) -> Self {
        Self { kind, message: message.to_string() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.message)
    }
}

impl core::error::Error for Error {}

#[cfg(test)]
mod tests;
