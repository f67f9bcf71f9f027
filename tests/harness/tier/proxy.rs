//! An HTTP proxy on the loopback interface that injects faults into S3 requests and counts them.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// What the proxy does to requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    /// Forwards them.
    #[default]
    None,
    /// Forwards them after a delay, even if the client has given up.
    Slow(Duration),
    /// Answers PUT as a full MinIO does.
    Full,
    /// Answers with this status and body.
    Respond(u16, String),
    /// Forwards only the first half of each PUT's body.
    HalfUploads,
    /// Returns only the first half of each object that is read.
    HalfDownloads,
}

/// What the proxy has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// PUT requests.
    pub puts: u64,
    /// GET requests for objects.
    pub gets: u64,
    /// Listings.
    pub lists: u64,
    /// DELETE requests.
    pub deletes: u64,
    /// Requests that a fault was applied to.
    pub faults: u64,
    /// Accepted connections.
    pub connections: u64,
}

#[derive(Debug, Default)]
struct State {
    fault: Fault,
    counts: Counts,
    is_closed: bool,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    fault_changed: Condvar,
}

/// A running proxy. It stops accepting connections when dropped.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
}

impl Proxy {
    /// Starts a proxy for the server at `upstream`.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start(upstream: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = Self { address: listener.local_addr()?, shared: Arc::default() };
        let shared = Arc::clone(&proxy.shared);
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !shared.state().is_closed) {
                shared.state().counts.connections += 1;
                let shared = Arc::clone(&shared);
                // An error closes the connection, which is how the client learns of it.
                thread::spawn(move || shared.serve(&client, upstream));
            }
        });
        Ok(proxy)
    }

    /// Returns the address for clients.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Applies `fault` to later requests, and releases delayed ones.
    pub fn set(&self, fault: Fault) {
        self.shared.state().fault = fault;
        self.shared.fault_changed.notify_all();
    }

    /// Returns the counts since the start.
    pub fn counts(&self) -> Counts {
        self.shared.state().counts
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.state().is_closed = true;
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a request, and returns the fault that applies to it.
    fn admit(&self, head: &str) -> Fault {
        let State { fault, counts, .. } = &mut *self.state();
        let (is_put, is_list) = (head.starts_with("PUT"), head.contains("list-type="));
        let is_get = head.starts_with("GET") && !is_list;
        counts.puts += u64::from(is_put);
        counts.gets += u64::from(is_get);
        counts.lists += u64::from(is_list);
        counts.deletes += u64::from(head.starts_with("DELETE"));
        let applies = match fault {
            Fault::None => false,
            Fault::Full | Fault::HalfUploads => is_put,
            Fault::HalfDownloads => is_get,
            Fault::Slow(_) | Fault::Respond(..) => true,
        };
        counts.faults += u64::from(applies);
        if applies { fault.clone() } else { Fault::None }
    }

    fn serve(&self, mut client: &TcpStream, upstream: SocketAddr) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut requests = BufReader::new(client);
        loop {
            let head = read_head(&mut requests)?;
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            requests.read_exact(&mut body)?;
            let fault = self.admit(&head);
            if let Fault::Slow(delay) = fault {
                drop(
                    self.fault_changed.wait_timeout_while(self.state(), delay, |state| state.fault == fault),
                );
            }
            let canned = |status: u16, body: &str| {
                (format!("HTTP/1.1 {status} Fault\r\ncontent-length: {}\r\n", body.len()), body.into())
            };
            let (head, body) = match &fault {
                Fault::Full => canned(507, "<Error><Code>XMinioStorageFull</Code></Error>"),
                Fault::Respond(status, body) => canned(*status, body),
                Fault::HalfUploads => {
                    return send(upstream, &head, &body[..body.len() / 2])?.shutdown(Shutdown::Both);
                }
                _ => {
                    let mut response = BufReader::new(send(upstream, &head, &body)?);
                    let head = read_head(&mut response)?.replace("Connection: close\r\n", "");
                    body.clear();
                    response.read_to_end(&mut body)?;
                    (head, body)
                }
            };
            client.write_all(format!("{head}\r\n").as_bytes())?;
            if fault == Fault::HalfDownloads {
                return client.write_all(&body[..body.len() / 2]);
            }
            client.write_all(&body)?;
        }
    }
}

/// Sends a request on a connection of its own, so that the response ends where the stream does.
fn send(upstream: SocketAddr, head: &str, body: &[u8]) -> io::Result<TcpStream> {
    let mut server = TcpStream::connect(upstream)?;
    server.set_nodelay(true)?;
    server.write_all(format!("{head}connection: close\r\n\r\n").as_bytes())?;
    server.write_all(body)?;
    Ok(server)
}

/// Reads the first line and the headers, and returns them without the empty line that ends them.
///
/// # Errors
/// Fails if the stream ends before that line.
pub fn read_head(stream: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    head.truncate(head.len() - 2);
    Ok(head)
}
