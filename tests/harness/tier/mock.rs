//! An in-memory object store with the XML API of S3 and Google Cloud Storage, on the loopback interface. A rule can respond first, to
//! imitate a store's peculiarities or a provider of credentials.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use percent_encoding::percent_decode_str;

use super::proxy::read_head;

/// The most keys in a page of a listing.
const PAGE_KEYS: usize = 1_000;

/// A request that the store has received.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method, or `LIST` for a listing.
    pub method: String,
    /// The decoded path, without the query. Through a proxy, it begins with the scheme and the host.
    pub path: String,
    /// The decoded parameters.
    pub query: BTreeMap<String, String>,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
}

/// A response of the store or of a rule.
#[derive(Debug)]
pub struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Response {
    /// Creates a response without special headers.
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: "etag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n".to_owned(),
            body: body.into(),
        }
    }

    /// Creates one of the store's errors.
    #[must_use]
    pub fn error(status: u16, code: &str, message: &str) -> Self {
        Self::new(status, format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
    }

    /// Adds a header.
    #[must_use]
    pub fn with(self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }
}

type Rule = Box<dyn FnMut(&Request) -> Option<Response> + Send>;

#[derive(Default)]
struct State {
    rule: Option<Rule>,
    /// The objects by their paths.
    objects: BTreeMap<String, Vec<u8>>,
    requests: Vec<Request>,
    is_closed: bool,
}

/// A running store. It stops accepting connections when dropped.
pub struct Mock {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Mock {
    /// Starts an empty store, in which every bucket exists.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mock = Self { address: listener.local_addr()?, state: Arc::default() };
        let state = Arc::clone(&mock.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !locked(&state).is_closed) {
                let state = Arc::clone(&state);
                thread::spawn(move || serve(&client, &state));
            }
        });
        Ok(mock)
    }

    /// Returns the store's URL.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Replaces the rule, which sees each request before the store does.
    pub fn set_rule(&self, rule: impl FnMut(&Request) -> Option<Response> + Send + 'static) {
        locked(&self.state).rule = Some(Box::new(rule));
    }

    /// Returns the requests since the last call.
    #[must_use]
    pub fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut locked(&self.state).requests)
    }

    /// Returns the paths of the objects that begin with `prefix`.
    #[must_use]
    pub fn paths(&self, prefix: &str) -> Vec<String> {
        locked(&self.state).objects.keys().filter(|path| path.starts_with(prefix)).cloned().collect()
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        locked(&self.state).is_closed = true;
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(mut client: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut requests = BufReader::new(client);
    loop {
        let mut request = parse(&read_head(&mut requests)?).ok_or(io::ErrorKind::InvalidData)?;
        requests.read_exact(&mut request.body)?;
        let Response { status, headers, body } = locked(state).respond(request);
        let head = format!("HTTP/1.1 {status} Mock\r\n{headers}content-length: {}\r\n\r\n", body.len());
        client.write_all(&[head.into_bytes(), body].concat())?;
    }
}

/// Parses the head of a request. The body has the right length, and is still to be read.
fn parse(head: &str) -> Option<Request> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (method, rest) = head.split_once(' ')?;
    let target = rest.split(' ').next()?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let query: BTreeMap<_, _> = query
        .split('&')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (decode(name), decode(value)))
        .collect();
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let method = if query.contains_key("list-type") { "LIST" } else { method }.to_owned();
    let body = vec![0; headers.get("content-length").map_or(Some(0), |length| length.parse().ok())?];
    Some(Request { method, path: decode(path), query, headers, body })
}

impl State {
    fn respond(&mut self, request: Request) -> Response {
        let response = self.rule.as_mut().and_then(|rule| rule(&request));
        let response = response.unwrap_or_else(|| match request.method.as_str() {
            "LIST" => self.list(&request),
            "PUT" => {
                self.objects.insert(request.path.clone(), request.body.clone());
                Response::new(200, "")
            }
            "DELETE" => {
                self.objects.remove(&request.path);
                Response::new(204, "")
            }
            _ => self.get(&request),
        });
        self.requests.push(request);
        response
    }

    fn get(&self, request: &Request) -> Response {
        let Some(object) = self.objects.get(&request.path) else {
            return Response::error(404, "NoSuchKey", "");
        };
        let range = request.headers.get("range").and_then(|range| {
            let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
            Some((first.parse::<usize>().ok()?, last.parse::<usize>().ok()?))
        });
        match range {
            None => Response::new(200, object.clone()),
            Some((first, _)) if first >= object.len() => Response::error(416, "InvalidRange", ""),
            Some((first, last)) => {
                let last = last.min(object.len() - 1);
                Response::new(206, &object[first..=last])
                    .with("content-range", &format!("bytes {first}-{last}/{}", object.len()))
            }
        }
    }

    fn list(&self, request: &Request) -> Response {
        let parameter = |name: &str| request.query.get(name).map_or("", String::as_str);
        let bucket = format!("{}/", request.path.trim_end_matches('/'));
        let after = parameter("continuation-token").max(parameter("start-after"));
        let keys = self.objects.keys().filter_map(|path| path.strip_prefix(&bucket));
        let keys: Vec<_> = keys.filter(|key| key.starts_with(parameter("prefix")) && *key > after).collect();
        let token = keys.get(PAGE_KEYS).map(|_| keys[PAGE_KEYS - 1]);
        listing(&keys[..keys.len().min(PAGE_KEYS)], token)
    }
}

/// Returns a page of a listing.
#[must_use]
pub fn listing(keys: &[&str], token: Option<&str>) -> Response {
    let entry = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let token = token.map(|token| format!("<NextContinuationToken>{token}</NextContinuationToken>"));
    let elements: String = keys.iter().map(entry).chain(token).collect();
    Response::new(200, format!("<ListBucketResult>{elements}</ListBucketResult>"))
}
