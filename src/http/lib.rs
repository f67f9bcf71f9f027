//! The broker's HTTP client, for object stores, identity providers and trace collectors: reqwest with the broker's rules for proxies,
//! time-outs and errors. It does not retry, and follows no redirects.
//!
//! Error messages contain no path, header or body, because those may hold credentials.

mod origin;
mod proxy;
mod upload;

use core::error::Error as StdError;
use core::time::Duration;
use core::{fmt, iter};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Body;
use hyper::http::response::Parts;
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::Notify;
use tokio::time::timeout;

use self::proxy::Proxy;
use self::upload::Upload;

pub use self::origin::Origin;
pub use self::proxy::Proxies;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Older idle connections are not reused, because the server may be about to close them.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the TLS settings, or why there are none. It is not called before a request needs them.
type TlsSource = dyn Fn() -> Result<Arc<ClientConfig>, String> + Send + Sync;

/// A client, with its idle connections. Needs a tokio runtime.
pub struct Client {
    tls: Box<TlsSource>,
    proxies: Proxies,
    stall_timeout: Duration,
    pools: Mutex<Vec<(Route, reqwest::Client)>>,
}

/// How requests reach their servers. A client has at most four routes.
#[derive(Clone, PartialEq)]
struct Route {
    proxy: Option<Proxy>,
    is_tls: bool,
}

/// A response whose body has not been read.
pub struct Response {
    /// The status and the headers.
    pub head: Parts,
    body: reqwest::Body,
    stall_timeout: Duration,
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
        Self { tls: Box::new(tls), proxies, stall_timeout, pools: Mutex::default() }
    }

    /// Sends a request, whose URL is absolute and whose body is the concatenation of its parts, and waits for the head of the response.
    ///
    /// # Errors
    /// Returns an error if no response arrives. An error status is a response.
    pub async fn send(&self, request: Request<Vec<Bytes>>) -> Result<Response, Error> {
        let invalid = || Error::new(ErrorKind::Connect, "invalid URL");
        let origin = Origin::of(request.uri()).ok_or_else(invalid)?;
        let route = Route { proxy: self.proxies.select(request.uri(), &origin)?, is_tls: origin.is_tls };
        let pool = self.pool(&route)?;
        // reqwest's own time-outs would also end an upload that is slow but steady.
        let progress = Arc::new(Notify::new());
        let request = request.map(|parts| reqwest::Body::wrap(Upload::new(parts, Arc::clone(&progress))));
        let request = request.try_into().map_err(|_| invalid())?;
        let stalled = async { while timeout(self.stall_timeout, progress.notified()).await.is_ok() {} };
        let response = tokio::select! {
            response = pool.execute(request) => response.map_err(|error| Error::of_request(error, route.proxy.as_ref()))?,
            () = stalled => return Err(Error::stalled(self.stall_timeout)),
        };
        let (head, body) = hyper::Response::from(response).into_parts();
        Ok(Response { head, body, stall_timeout: self.stall_timeout })
    }

    /// Returns the connections of a route.
    fn pool(&self, route: &Route) -> Result<reqwest::Client, Error> {
        let mut pools = self.pools.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, pool)) = pools.iter().find(|(known, _)| known == route) {
            return Ok(pool.clone());
        }
        let tls = if route.is_tls || route.proxy.as_ref().is_some_and(|proxy| proxy.origin.is_tls) {
            (self.tls)().map_err(|problem| Error::new(ErrorKind::Tls, format!("TLS: {problem}")))?
        } else {
            tls_settings(RootCertStore::empty())
        };
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(Arc::unwrap_or_clone(tls))
            .user_agent(concat!("ringmain/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
            .no_proxy();
        let failed = |error| Error::of_request(error, route.proxy.as_ref());
        if let Some(proxy) = &route.proxy {
            builder = builder.proxy(proxy.settings().map_err(failed)?);
        }
        let pool = builder.build().map_err(failed)?;
        pools.push((route.clone(), pool.clone()));
        Ok(pool)
    }
}

/// Returns TLS settings that trust only `roots`.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the broker's only provider")]
pub fn tls_settings(roots: RootCertStore) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("ring supports them");
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

impl Response {
    /// Reads the body.
    ///
    /// # Errors
    /// Returns an error if the body is incomplete, or longer than `bytes_max`.
    pub async fn read(self, bytes_max: usize) -> Result<hyper::Response<Vec<u8>>, Error> {
        let Self { head, mut body, stall_timeout } = self;
        let mut bytes = Vec::with_capacity(bytes_max.min(body.size_hint().lower() as usize));
        while let Some(frame) =
            timeout(stall_timeout, body.frame()).await.map_err(|_| Error::stalled(stall_timeout))?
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
        Ok(hyper::Response::from_parts(head, bytes))
    }
}

impl Error {
    fn new(kind: ErrorKind, message: impl ToString) -> Self {
        Self { kind, message: message.to_string() }
    }

    fn stalled(stall_timeout: Duration) -> Self {
        Self::new(ErrorKind::Response, format!("no response within {stall_timeout:?}"))
    }

    fn of_request(error: reqwest::Error, proxy: Option<&Proxy>) -> Self {
        let error = error.without_url();
        // The source of an IO error skips the error that it wraps.
        let causes = iter::successors(Some(&error as &dyn StdError), |&cause| {
            match cause.downcast_ref::<io::Error>() {
                Some(wrapper) => wrapper.get_ref().map(|inner| inner as &dyn StdError),
                None => cause.source(),
            }
        });
        let cause = causes.last().unwrap_or(&error);
        if !error.is_connect() {
            Self::new(ErrorKind::Response, format!("no response: {cause}"))
        } else if cause.is::<rustls::Error>() && error.proxy_url().is_none() {
            Self::new(ErrorKind::Tls, format!("TLS: {cause}"))
        } else if let Some(Proxy { origin, .. }) = proxy {
            Self::new(
                ErrorKind::Proxy,
                format!("proxy {origin}: {cause}; check the proxy, or add the host to NO_PROXY"),
            )
        } else {
            Self::new(ErrorKind::Connect, format!("cannot connect: {cause}"))
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.message)
    }
}

impl StdError for Error {}

#[cfg(test)]
mod tests;
