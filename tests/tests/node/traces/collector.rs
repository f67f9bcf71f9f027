//! A mock collector that sends the responses that the test chooses, and keeps what it receives.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use ringmain_client::Codec;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;

/// Only a failure makes any operation here take longer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Collector {
    pub(super) address: SocketAddr,
    requests: Receiver<Request>,
}

/// A received request. Its connection stays silent until the test responds.
pub(super) struct Request {
    /// The request line and headers, in lowercase.
    pub(super) head: String,
    pub(super) spans: Vec<Value>,
    pub(super) resource: Value,
    response: Sender<String>,
}

impl Request {
    pub(super) fn response(self, status: u16, body: &str) -> Vec<Value> {
        self.response
            .send(format!("HTTP/1.1 {status} So\r\ncontent-length: {}\r\n\r\n{body}", body.len()))
            .unwrap();
        self.spans
    }
}

impl Collector {
    pub(super) fn start(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, (sender, requests)) = (listener.local_addr().unwrap(), channel());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (sender, tls) = (sender.clone(), tls.clone());
                std::thread::spawn(move || match tls {
                    Some(tls) => {
                        serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), stream), &sender)
                    }
                    None => serve(stream, &sender),
                });
            }
        });
        Self { address, requests }
    }

    pub(super) fn next(&self) -> Request {
        self.requests.recv_timeout(TIMEOUT).expect("a request")
    }

    /// Accepts requests until `count` spans have arrived.
    pub(super) fn take(&self, count: usize) -> Vec<Value> {
        let mut spans = Vec::new();
        while spans.len() < count {
            spans.extend(self.next().response(200, "{}"));
        }
        assert_eq!(spans.len(), count, "{spans:?}");
        spans
    }
}

fn serve(stream: impl Read + Write, requests: &Sender<Request>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let head = head.to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; length.parse().unwrap()];
        stream.read_exact(&mut body)?;
        if head.contains("content-encoding: gzip") {
            Codec::Gzip.decompress(&std::mem::take(&mut body), 1 << 24, &mut body).unwrap();
        }
        let body: Value = serde_json::from_slice(&body).unwrap();
        let spans = body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap().clone();
        let resource = body["resourceSpans"][0]["resource"].clone();
        let (response, responded) = channel();
        drop(requests.send(Request { head, spans, resource, response }));
        // Dropping a request closes its connection.
        let Ok(response) = responded.recv() else { return Ok(()) };
        stream.get_mut().write_all(response.as_bytes())?;
        stream.get_mut().flush()?;
    }
}
