//! Requests to a scripted server on the loopback interface.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// Sends one GET request for each of `responses` to a server that accepts one connection, and that is the proxy if `variable` names one.
/// Returns the outcomes, and the heads of the requests that the server saw.
async fn exchange(
    url: &str,
    variable: &str,
    responses: &[&str],
) -> (Vec<Result<Vec<u8>, Error>>, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let proxies = Proxies::new(&|name| (name == variable).then(|| format!("http://ann:pencil@{address}")));
    let client = Client::new(|| Ok(tls_settings(RootCertStore::empty())), proxies, Duration::from_secs(60));
    let requests = async {
        let mut outcomes = Vec::new();
        for _ in responses {
            let request = Request::get(url.replace("ADDRESS", &address)).body(Vec::new()).unwrap();
            outcomes.push(async { Ok(client.send(request).await?.read(4).await?.into_body()) }.await);
        }
        outcomes
    };
    let server = async move {
        let (mut stream, mut heads) = (listener.accept().await.unwrap().0, Vec::new());
        drop(listener);
        for response in responses {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap().into());
            }
            heads.push(head);
            stream.write_all(response.as_bytes()).await.unwrap();
        }
        heads
    };
    tokio::join!(requests, server)
}

#[tokio::test]
async fn requests_share_a_connection() {
    let (outcomes, heads) = exchange("http://ADDRESS/a?b", "", &[OK, OK]).await;
    assert!(outcomes.iter().all(|outcome| outcome.as_ref().is_ok_and(|body| body == b"ok")), "{outcomes:?}");
    assert!(heads[1].starts_with("GET /a?b HTTP/1.1\r\n"), "{heads:?}");
    assert!(heads[1].contains("\r\nhost: 127.0.0.1:"), "{heads:?}");
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_and_its_login() {
    let (outcomes, heads) = exchange("http://127.0.0.2:1/a", "HTTP_PROXY", &[OK]).await;
    assert_eq!(outcomes[0].as_ref().unwrap(), b"ok");
    assert!(heads[0].starts_with("GET http://127.0.0.2:1/a HTTP/1.1\r\n"), "{heads:?}");
    assert!(heads[0].contains("\r\nhost: 127.0.0.2:1\r\n"), "{heads:?}");
    assert!(heads[0].contains("proxy-authorization: Basic YW5uOnBlbmNpbA=="), "{heads:?}");
}

#[tokio::test]
async fn a_proxy_that_refuses_a_tunnel_is_named() {
    let refusal = "HTTP/1.1 407 Login\r\ncontent-length: 0\r\n\r\n";
    let (mut outcomes, heads) = exchange("https://127.0.0.2:1/a", "HTTPS_PROXY", &[refusal]).await;
    let error = outcomes.remove(0).unwrap_err();
    assert!(heads[0].starts_with("CONNECT 127.0.0.2:1 HTTP/1.1\r\n"), "{heads:?}");
    assert!(heads[0].contains(": Basic YW5uOnBlbmNpbA=="), "{heads:?}");
    assert_eq!(error.kind, ErrorKind::Proxy);
    assert!(
        error.message.contains("proxy authorization required") && !error.message.contains("pencil"),
        "{error}"
    );
}

#[tokio::test]
async fn a_short_or_long_body_is_an_error() {
    for (body, kind) in [("abc", ErrorKind::Response), ("abcde", ErrorKind::TooLarge)] {
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n{body}");
        let (mut outcomes, _) = exchange("http://ADDRESS", "", &[&response]).await;
        assert_eq!(outcomes.remove(0).unwrap_err().kind, kind);
    }
}

#[tokio::test]
async fn a_silent_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::new(|| Err(String::new()), Proxies::default(), Duration::from_millis(10));
    let request =
        Request::get(format!("http://{}", listener.local_addr().unwrap())).body(Vec::new()).unwrap();
    assert_eq!(client.send(request).await.err().unwrap().message, "no response within 10ms");
}

#[tokio::test]
async fn a_redirect_is_a_response() {
    let redirect = "HTTP/1.1 307 Moved\r\nlocation: /b\r\ncontent-length: 2\r\n\r\nto";
    let (outcomes, _) = exchange("http://ADDRESS/a", "", &[redirect]).await;
    assert_eq!(outcomes[0].as_ref().unwrap(), b"to");
}

#[tokio::test]
async fn errors_say_how_far_the_request_came_without_its_path() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let client =
        Client::new(|| Ok(tls_settings(RootCertStore::empty())), Proxies::default(), Duration::from_secs(60));
    let kind = async |scheme: &str| {
        let request = Request::get(format!("{scheme}://{address}/secret")).body(Vec::new()).unwrap();
        let error = client.send(request).await.err().unwrap();
        assert!(!error.message.contains("secret"), "{error}");
        error.kind
    };
    let without_tls = async {
        let mut stream = listener.accept().await.unwrap().0;
        stream.write_all(OK.as_bytes()).await.unwrap();
        stream
    };
    assert_eq!(tokio::join!(kind("https"), without_tls).0, ErrorKind::Tls);
    let closing = async { drop(listener.accept().await.unwrap()) };
    assert_eq!(tokio::join!(kind("http"), closing).0, ErrorKind::Response);
    drop(listener);
    assert_eq!(kind("http").await, ErrorKind::Connect);
}
