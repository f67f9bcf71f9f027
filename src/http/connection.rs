//! A connection to a server, directly or through a proxy.

use core::time::Duration;
use std::io;

use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, PROXY_AUTHORIZATION};
use hyper::http::request::Parts;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::proxy::Proxy;
use crate::upload::Upload;
use crate::{Error, ErrorKind, Origin, TlsSource};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection, closed on drop.
pub(crate) struct Connection {
    pub(crate) origin: Origin,
    /// The proxy at the other end, which forwards each request. `None` for a tunnel, too.
    proxy: Option<Proxy>,
    requests: SendRequest<Upload>,
    _task: JoinSet<hyper::Result<()>>,
}

impl Connection {
    pub(crate) async fn open(origin: &Origin, proxy: Option<Proxy>, tls: &TlsSource) -> Result<Self, Error> {
        let Some(proxy) = proxy else {
            return Self::over(connect(origin, tls).await?, origin, None).await;
        };
        let address = proxy.origin.to_string();
        let blame = |error: Error| {
            Error::new(
                ErrorKind::Proxy,
                format!("proxy {address}: {error}; check the proxy, or add the host to NO_PROXY"),
            )
        };
        let stream = connect(&proxy.origin, tls).await.map_err(blame)?;
        let connection = Self::over(stream, origin, Some(proxy)).await.map_err(blame)?;
        if !origin.is_tls {
            return Ok(connection);
        }
        let tunnel = connection.into_tunnel().await.map_err(blame)?;
        Self::over(encrypt(tunnel, origin, tls).await?, origin, None).await
    }

    async fn over(stream: Box<dyn Stream>, origin: &Origin, proxy: Option<Proxy>) -> Result<Self, Error> {
        let (requests, driver) = handshake(TokioIo::new(stream)).await.map_err(no_response)?;
        let mut task = JoinSet::new();
        task.spawn(driver.with_upgrades());
        Ok(Self { origin: origin.clone(), proxy, requests, _task: task })
    }

    /// Has the proxy connect to the origin.
    async fn into_tunnel(mut self) -> Result<Box<dyn Stream>, Error> {
        let target = self.origin.to_string();
        let request =
            Request::connect(&target).header(HOST, &target).body(()).expect("an origin is an authority");
        let response = self.send(request.into_parts().0, Upload::default()).await?;
        if !response.status().is_success() {
            return Err(Error::new(
                ErrorKind::Proxy,
                format!("it refuses to connect (HTTP {})", response.status()),
            ));
        }
        Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(no_response)?)))
    }

    /// Waits until the connection can take a request. Returns false if it is closed.
    pub(crate) async fn is_ready(&mut self) -> bool {
        self.requests.ready().await.is_ok()
    }

    pub(crate) async fn send(&mut self, mut head: Parts, body: Upload) -> Result<Response<Incoming>, Error> {
        match &self.proxy {
            Some(proxy) => {
                head.headers.extend(proxy.authorization.clone().map(|value| (PROXY_AUTHORIZATION, value)));
            }
            None => head.uri = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default(),
        }
        self.requests.send_request(Request::from_parts(head, body)).await.map_err(no_response)
    }
}

async fn connect(origin: &Origin, tls: &TlsSource) -> Result<Box<dyn Stream>, Error> {
    let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect((origin.host.as_str(), origin.port))).await;
    let stream = connected
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .and_then(|stream| stream.set_nodelay(true).map(|()| Box::new(stream)))
        .map_err(|cause| Error::new(ErrorKind::Connect, format!("cannot connect: {cause}")))?;
    if origin.is_tls { encrypt(stream, origin, tls).await } else { Ok(stream) }
}

async fn encrypt(
    stream: Box<dyn Stream>,
    origin: &Origin,
    tls: &TlsSource,
) -> Result<Box<dyn Stream>, Error> {
    let config = tls().map_err(|problem| Error::new(ErrorKind::Tls, format!("TLS: {problem}")))?;
    let name = ServerName::try_from(origin.host.clone()).expect("checked by Origin::of");
    let stream = TlsConnector::from(config).connect(name, stream).await.map_err(|cause| {
        let kind =
            if cause.kind() == io::ErrorKind::InvalidData { ErrorKind::Tls } else { ErrorKind::Connect };
        Error::new(kind, format!("TLS: {cause}"))
    })?;
    Ok(Box::new(stream))
}

fn no_response(cause: hyper::Error) -> Error {
    Error::new(ErrorKind::Response, format!("no response: {cause}"))
}
