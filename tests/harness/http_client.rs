//! A minimal HTTP/1.1 client for tests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;

/// Maximum number of bytes that an idle-priority thread passes to the kernel at once. Some kernels do not preempt a thread in a system
/// call, and megabytes keep it there for milliseconds.
pub const SYSCALL_BYTES_MAX: usize = 16 * 1024;

/// A response that takes longer is treated as hung.
const RESPOND_WITHIN: Duration = Duration::from_secs(20);

/// The header by which the gateway recognizes the console.
pub const CONSOLE_HEADER: (&str, &str) = ("ringmain-console", "1");

/// A client for one HTTP server.
#[derive(Clone, Debug)]
pub struct Http {
    address: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
}

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

/// Reads from a server, with or without TLS.
type Reader = BufReader<Box<dyn Read>>;

/// A stream of events.
pub struct Events {
    reader: Reader,
}

impl Http {
    /// Creates a client for the server at `address`.
    #[must_use]
    pub const fn at(address: SocketAddr) -> Self {
        Self { address, tls: None }
    }

    /// Makes the client use TLS.
    #[must_use]
    pub fn with_tls(self, config: Arc<ClientConfig>) -> Self {
        Self { tls: Some(config), ..self }
    }

    /// Sends a GET request.
    #[must_use]
    pub fn get(&self, path: &str) -> HttpResponse {
        self.send("GET", path, &[], b"")
    }

    /// Sends a POST request with a JSON body.
    #[must_use]
    pub fn post(&self, path: &str, body: &Value) -> HttpResponse {
        self.send("POST", path, &[("content-type", "application/json")], body.to_string().as_bytes())
    }

    /// Sends a request with the given headers and body.
    ///
    /// # Panics
    /// Panics if no complete response arrives in time.
    #[must_use]
    pub fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> HttpResponse {
        let mut reader = self.begin(method, path, headers, body);
        let mut response = HttpResponse::read_head(&mut reader);
        let length = response.header("content-length").map(|length| length.parse().expect("a length"));
        response.body = vec![0; length.unwrap_or(0)];
        for part in response.body.chunks_mut(SYSCALL_BYTES_MAX) {
            reader.read_exact(part).expect("the whole body");
        }
        response
    }

    /// Opens an event stream.
    ///
    /// # Panics
    /// Panics if the stream cannot be opened.
    #[must_use]
    pub fn follow(&self, path: &str, headers: &[(&str, &str)]) -> Events {
        let headers = [headers, &[("accept", "text/event-stream")]].concat();
        let mut reader = self.begin("GET", path, &headers, b"");
        let response = HttpResponse::read_head(&mut reader);
        assert_eq!((response.status, response.header("content-type")), (200, Some("text/event-stream")));
        Events { reader }
    }

    fn begin(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Reader {
        let stream = TcpStream::connect(self.address).expect("a connection");
        stream.set_read_timeout(Some(RESPOND_WITHIN)).expect("a time limit");
        let has = |name: &str| headers.iter().any(|(given, _)| *given == name);
        let mut head = format!("{method} {path} HTTP/1.1\r\nconnection: close\r\n");
        if !has("host") {
            head += &format!("host: {}\r\n", self.address);
        }
        if !has("content-length") {
            head += &format!("content-length: {}\r\n", body.len());
        }
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        let request = [head.as_bytes(), b"\r\n", body].concat();
        let reader: Box<dyn Read> = match &self.tls {
            Some(config) => {
                let client = ClientConnection::new(Arc::clone(config), self.address.ip().into());
                Box::new(sent(StreamOwned::new(client.expect("a client"), stream), &request))
            }
            None => Box::new(sent(stream, &request)),
        };
        BufReader::new(reader)
    }
}

fn sent<T: Write>(mut stream: T, request: &[u8]) -> T {
    stream.write_all(request).expect("a request");
    stream
}

impl HttpResponse {
    fn read_head(reader: &mut impl BufRead) -> Self {
        let mut line = || {
            let mut line = String::new();
            reader.read_line(&mut line).expect("an answer in time");
            line.trim_end().to_owned()
        };
        let first = line();
        let status = first.split(' ').nth(1).and_then(|status| status.parse().ok());
        let headers = std::iter::from_fn(|| {
            line().split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        });
        let headers = headers.collect();
        Self { status: status.unwrap_or_else(|| panic!("no status in {first:?}")), headers, body: Vec::new() }
    }

    /// Returns the `Cookie` header that a browser would send next.
    #[must_use]
    pub fn cookies(&self) -> String {
        let set = self.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("set-cookie"));
        set.filter_map(|(_, value)| value.split(';').next()).collect::<Vec<_>>().join("; ")
    }

    /// Returns the value of a header. `name` must be lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    /// Returns the body as text.
    ///
    /// # Panics
    /// Panics if the body is not text.
    #[must_use]
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("text")
    }

    /// Returns the body as JSON.
    ///
    /// # Panics
    /// Panics if the body is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Events {
    /// Returns the next line with content, skipping the size lines of a chunked body.
    ///
    /// # Panics
    /// Panics if none arrives in time.
    pub fn next_line(&mut self) -> String {
        loop {
            let mut line = String::new();
            assert!(self.reader.read_line(&mut line).expect("an event in time") > 0, "the stream has ended");
            let line = line.trim_end();
            if !line.is_empty() && u64::from_str_radix(line, 16).is_err() {
                return line.to_owned();
            }
        }
    }

    /// Reads everything up to the end of the stream.
    ///
    /// # Panics
    /// Panics if the stream does not end in time.
    pub fn rest(&mut self) -> String {
        let mut rest = String::new();
        self.reader.read_to_string(&mut rest).expect("an end in time");
        rest
    }

    /// Returns the next event's ID, which may be empty, and its data.
    ///
    /// # Panics
    /// Panics if none arrives in time.
    pub fn next_event(&mut self) -> (String, Value) {
        let mut id = String::new();
        loop {
            let line = self.next_line();
            if let Some(named) = line.strip_prefix("id: ") {
                id = named.to_owned();
            } else if let Some(data) = line.strip_prefix("data: ") {
                return (id, serde_json::from_str(data).expect("JSON"));
            }
        }
    }
}
