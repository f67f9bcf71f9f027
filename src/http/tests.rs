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
    let client = Client::new(|| Err("no settings".to_owned()), proxies, Duration::from_secs(60));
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
    assert!(heads[1].starts_with("GET /a?b HTTP/1.1\r\nhost: 127.0.0.1:"), "{heads:?}");
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_and_its_login() {
    let (outcomes, heads) = exchange("http://127.0.0.2:1/a", "HTTP_PROXY", &[OK]).await;
    assert_eq!(outcomes[0].as_ref().unwrap(), b"ok");
    assert!(heads[0].starts_with("GET http://127.0.0.2:1/a HTTP/1.1\r\nhost: 127.0.0.2:1\r\n"), "{heads:?}");
    assert!(heads[0].contains("proxy-authorization: Basic YW5uOnBlbmNpbA=="), "{heads:?}");
}

#[tokio::test]
async fn a_proxy_that_refuses_a_tunnel_is_named() {
    let refusal = "HTTP/1.1 407 Login\r\ncontent-length: 0\r\n\r\n";
    let (mut outcomes, heads) = exchange("https://127.0.0.2:1/a", "HTTPS_PROXY", &[refusal]).await;
    let error = outcomes.remove(0).unwrap_err();
    assert!(heads[0].starts_with("CONNECT 127.0.0.2:1 HTTP/1.1\r\n"), "{heads:?}");
    assert_eq!(error.kind, ErrorKind::Proxy);
    assert!(error.message.contains("HTTP 407") && !error.message.contains("pencil"), "{error}");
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
