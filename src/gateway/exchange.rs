//! Serves one request, including when the client stops sending before the request or response is complete.

use core::pin::Pin;
use core::task::{Context, Poll};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Request, Response, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tokio::time::sleep;

use super::connections::{self, Connection};
use super::link::Link;
use super::problem::Problem;
use super::traffic::now;

/// How long a read-only request may run after its client stops sending. Longer waits need a client that is present, and a half-closed
/// client looks like one that is gone.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves a request. A request that may change something always gets its response, because its client would otherwise resend it.
pub(super) async fn respond(
    router: TowerToHyperService<Router>,
    request: Request<Incoming>,
    link: Link,
    connection: Arc<Connection>,
) -> Response<Body> {
    let is_safe = request.method().is_safe();
    let is_whole = Arc::new(AtomicBool::new(request.body().is_end_stream()));
    connection.begin_request(now(), connections::Request { is_safe, is_whole: Arc::clone(&is_whole) });
    let mut request = request.map(|body| RequestBody { body, is_whole: Arc::clone(&is_whole) });
    request.extensions_mut().insert(link.clone());
    let is_gone = async {
        link.wait_for_eof().await;
        sleep(HALF_CLOSED_TIMEOUT).await;
    };
    let result = tokio::select! {
        biased;
        result = router.call(request) => result,
        () = is_gone, if is_safe => Ok(waits_in_vain().into_response()),
    };
    let Ok(mut response) = result;
    if !is_whole.load(Ordering::Relaxed) {
        // The unread bytes are not another request. The client may stop sending and must not reuse the connection.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    let is_stream = response.body().size_hint().exact().is_none();
    connection.end_request(now(), is_stream);
    if !is_stream {
        return response;
    }
    let client_eof = Box::pin(async move { link.wait_for_eof().await });
    response.map(|body| Body::new(Events { body, client_eof }))
}

/// Returns the response to a waiting request whose client has stopped sending.
pub(super) fn waits_in_vain() -> Problem {
    let detail =
        "a client that waits for something to happen has to keep its side of the connection open meanwhile";
    Problem::new(StatusCode::REQUEST_TIMEOUT, "timed_out", detail)
}

/// The body of a request.
struct RequestBody {
    body: Incoming,
    /// Whether the whole body has been read.
    is_whole: Arc<AtomicBool>,
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        if matches!(frame, Poll::Ready(None)) || self.body.is_end_stream() {
            self.is_whole.store(true, Ordering::Relaxed);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A streaming response, which ends when its client stops sending.
struct Events {
    body: Body,
    client_eof: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl HttpBody for Events {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.client_eof.as_mut().poll(context).is_ready() {
            return Poll::Ready(None);
        }
        Pin::new(&mut self.body).poll_frame(context)
    }
}

#[cfg(test)]
mod tests {
    use core::convert::Infallible;
    use core::future::pending;
    use std::net::SocketAddr;

    use axum::routing::{get, post};
    use futures_core::Stream;
    use ringmain_access::wrong_port::WrongPorts;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::sync::{mpsc, watch};
    use tokio::time::timeout;

    use super::*;
    use crate::protocol_detection::Acceptor;
    use crate::server::serve;

    const CONNECTIONS_MAX: usize = 4;

    /// Runs `client` against a server with these routes.
    fn converse<F: Future<Output = ()>>(router: Router, client: impl FnOnce(SocketAddr) -> F) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (_closing, is_closing) = watch::channel(false);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let entrance = Acceptor::new(WrongPorts::default(), None);
        runtime.block_on(async {
            tokio::select! {
                () = serve(listener, router, is_closing, CONNECTIONS_MAX, entrance) => panic!("it serves"),
                () = client(address) => {}
            }
        });
    }

    async fn read(client: &mut TcpStream) -> String {
        let mut response = Vec::new();
        client.read_to_end(&mut response).await.unwrap();
        String::from_utf8(response).unwrap()
    }

    /// A handler that responds only after the client has had time to half-close its connection.
    async fn take_a_while() -> &'static str {
        sleep(Duration::from_millis(100)).await;
        "done"
    }

    #[test]
    fn half_closed_client_gets_its_response() {
        let router = Router::new().route("/", post(take_a_while).get(take_a_while));
        converse(router, |address| async move {
            for request in [
                "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 2\r\n\r\n{}",
                "GET / HTTP/1.1\r\nhost: a\r\n\r\n",
            ] {
                let mut client = TcpStream::connect(address).await.unwrap();
                client.write_all(request.as_bytes()).await.unwrap();
                client.shutdown().await.unwrap();
                let response = read(&mut client).await;
                assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("done"), "{response:?}");
            }
        });
    }

    #[test]
    fn a_client_whose_body_is_refused_can_send_all_of_it_and_reads_why() {
        let router = Router::new().route("/", post(|| async { StatusCode::PAYLOAD_TOO_LARGE }));
        converse(router, |address| async move {
            let body = vec![b'x'; 32 << 20];
            let head = format!("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n", body.len());
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(head.as_bytes()).await.unwrap();
            client.write_all(&body).await.unwrap();
            let response = read(&mut client).await;
            assert!(
                response.starts_with("HTTP/1.1 413") && response.contains("connection: close"),
                "{response:?}"
            );
        });
    }

    #[test]
    fn long_poll_requires_the_client_to_stay_connected() {
        let router = Router::new().route("/", get(pending::<&'static str>));
        converse(router, |address| async move {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
            client.shutdown().await.unwrap();
            let response = read(&mut client).await;
            assert!(response.starts_with("HTTP/1.1 408"), "{response:?}");
        });
    }

    /// A stream that never yields.
    struct Silence(#[expect(dead_code, reason = "whoever listens hears when it goes")] mpsc::Sender<()>);

    impl Stream for Silence {
        type Item = Result<Bytes, Infallible>;

        fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            Poll::Pending
        }
    }

    #[test]
    fn events_end_with_their_client() {
        let (sender, mut ended) = mpsc::channel(1);
        let sender = std::sync::Mutex::new(Some(sender));
        let events = move || {
            let sender = sender.lock().unwrap().take().unwrap();
            async move { Body::from_stream(Silence(sender)) }
        };
        let events = Arc::new(events);
        let router = Router::new().route("/", get(move || events()));
        converse(router, |address| async move {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
            let mut first = [0; 12];
            client.read_exact(&mut first).await.unwrap();
            assert_eq!(&first, b"HTTP/1.1 200");
            drop(client);
            assert_eq!(timeout(Duration::from_secs(10), ended.recv()).await, Ok(None));
        });
    }
}
