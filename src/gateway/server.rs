//! Accepts HTTP connections, limits their number and duration, and closes them gracefully.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::connections::{Connection, Connections, SPARE_CONNECTIONS};
use super::exchange::respond;
use super::link::Link;
use super::protocol_detection::Acceptor;
use super::socket;
use super::traffic::now;

/// The timeout for a request head, and for an idle connection. It exceeds the usual 60 s of load balancers, so that the side that sends the
/// next request closes first.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(90);
/// The grace period for running requests when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// The delay after a failed accept, for example for lack of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The sender of a request.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    pub(super) address: IpAddr,
    /// Whether the connection uses TLS.
    pub(super) is_encrypted: bool,
    /// Whether clients need a certificate and this one presented none.
    pub(super) lacks_certificate: bool,
    /// The user named by the client's certificate.
    pub(super) user: Option<Arc<str>>,
    pub(super) connection: Arc<Connection>,
}

/// Serves until `closing` is set. Returns when the last request has finished or the grace period is over.
pub(super) async fn serve(
    listener: std::net::TcpListener,
    router: Router,
    mut closing: watch::Receiver<bool>,
    connections_max: usize,
    entrance: Acceptor,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "HTTP cannot be served"),
    };
    let connections = Connections::new(connections_max);
    let sockets_max = connections_max + SPARE_CONNECTIONS;
    let sockets = Arc::new(Semaphore::new(sockets_max));
    let entrance = Arc::new(entrance);
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = closed(&mut closing) => break,
        };
        match accepted {
            Ok((stream, address)) => {
                let (connection, evicted) = connections.open(now(), address.ip());
                // If another connection was evicted for this one, that has closed its socket before the next is accepted.
                let permit = Arc::clone(&sockets).acquire_owned().await.expect("it is never closed");
                let (router, mut closing, entrance) =
                    (router.clone(), closing.clone(), Arc::clone(&entrance));
                let connection = Arc::new(connection);
                let sender = Sender {
                    address: address.ip(),
                    is_encrypted: false,
                    lacks_certificate: false,
                    user: None,
                    connection: Arc::clone(&connection),
                };
                let serving = async move {
                    // Responses are written whole, so Nagle's algorithm only delays them. If this fails, they are merely late.
                    let _ = stream.set_nodelay(true);
                    let stream = Arc::new(stream);
                    if let Some((link, sender)) = entrance.admit(&stream, sender, &mut closing).await {
                        tokio::select! {
                            biased;
                            () = entrance.wait_for_revocation(link.clone()) => {
                                tracing::info!(%address, "an HTTP connection is closed, because its certificate has been revoked");
                            }
                            () = handle_connection(&stream, link, sender, router, closing) => {}
                        }
                    }
                };
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ = evicted => tracing::debug!(%address, "an HTTP connection is closed to make room"),
                        () = serving => {}
                    }
                    drop((connection, permit));
                });
            }
            Err(error) => {
                tracing::debug!(%error, "an HTTP connection could not be accepted");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    drop(listener);
    let all = u32::try_from(sockets_max).unwrap_or(u32::MAX);
    // Connections that are still open then are dropped.
    let _ = timeout(SHUTDOWN_GRACE, sockets.acquire_many(all)).await;
}

async fn handle_connection(
    stream: &TcpStream,
    link: Link,
    sender: Sender,
    router: Router,
    mut closing: watch::Receiver<bool>,
) {
    let router = TowerToHyperService::new(router);
    let watched = link.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(sender.clone());
        let responding = respond(router.clone(), request, watched.clone(), Arc::clone(&sender.connection));
        async move { Ok::<_, Infallible>(responding.await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        // A client may half-close before it gets its response.
        .half_close(true)
        .serve_connection(TokioIo::new(link), service);
    let ended = {
        let mut connection = pin!(connection);
        tokio::select! {
            ended = connection.as_mut() => ended,
            () = closed(&mut closing) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP connection broke");
    }
    tokio::select! {
        () = socket::close(stream) => {}
        // A stopping node does not wait for a client whose response is written.
        () = closed(&mut closing) => {}
    }
}

/// Waits until the node stops.
pub(super) async fn closed(closing: &mut watch::Receiver<bool>) {
    // The sender is dropped only after shutdown.
    drop(closing.wait_for(|closing| *closing).await);
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use ringmain_access::wrong_port::WrongPorts;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn send_request(address: SocketAddr, request: &[u8]) -> Vec<u8> {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(request).await.unwrap();
        let mut response = Vec::new();
        // The connection may be reset before the client has read to the end.
        let _ = client.read_to_end(&mut response).await;
        response
    }

    #[tokio::test]
    async fn silent_and_slow_connections_make_room_for_a_probe() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (_closing, is_closing) = watch::channel(false);
        let router = Router::new().route("/", axum::routing::any(async |_body: String| "alive"));
        let requesting = async {
            let mut stalled = Vec::new();
            let slow_body = "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n";
            for sent in ["", "GET / HT", slow_body, "GET / HTTP/1.1\r\nhost: a\r\n\r\n"] {
                for _ in 0..2 * SPARE_CONNECTIONS {
                    let mut client = TcpStream::connect(address).await.unwrap();
                    client.write_all(sent.as_bytes()).await.unwrap();
                    stalled.push(client);
                }
                let response =
                    send_request(address, b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").await;
                assert!(response.ends_with(b"alive"), "after {sent:?}: {}", response.escape_ascii());
            }
        };
        tokio::select! {
            () = serve(listener, router, is_closing, 4, Acceptor::new(WrongPorts::default(), None)) => panic!("it serves"),
            probed = timeout(Duration::from_secs(20), requesting) => probed.expect("the probe is answered"),
        }
    }

    #[test]
    fn kafka_client_is_disconnected_without_a_response() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (_closing, is_closing) = watch::channel(false);
        runtime.block_on(async {
            let requesting = async {
                let response = send_request(address, b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").await;
                assert!(response.starts_with(b"HTTP/1.1 404"), "{}", response.escape_ascii());
                let response = send_request(address, b"\0\0\0\x11\0\x12\0\x02\0\0\0\0\0\x07kafkajs").await;
                assert!(response.is_empty(), "{}", response.escape_ascii());
            };
            tokio::select! {
                () = serve(listener, Router::new(), is_closing, 4, Acceptor::new(WrongPorts::default(), None)) => panic!("it serves"),
                () = requesting => {}
            }
        });
    }
}
