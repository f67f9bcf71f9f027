//! Joins a cluster before the node has any shards: sends one request on a dedicated connection and retries until it gets a decision.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use ringmain_tls::NodeTls;
use ringmain_wire::native::frame;
use ringmain_wire::peer::{Admission, Application, Kind, Reason, Refusal, encode};
use rustls::{ClientConnection, StreamOwned};
use tracing::{info, warn};

use super::now;

/// How long to keep retrying, since hosts start in any order.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Failures that end within this time are not logged.
const WARN_AFTER: Duration = Duration::from_secs(1);
/// The delay between two rounds of requests.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for connecting, and for the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response.
const RESPONSE_BYTES_MAX: u32 = 64 << 10;

/// Why a node was not admitted.
enum JoinFailure {
    /// A retry may succeed.
    Retriable(String),
    /// An operator has to change something first.
    Fatal(String),
}

impl From<io::Error> for JoinFailure {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(error) => Self::Fatal(format!(
                "TLS fails: {error}; both need certificates of the authority in --tls-node-ca"
            )),
            None if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                Self::Retriable("it does not answer".to_owned())
            }
            None => Self::Retriable(error.to_string()),
        }
    }
}

/// Sends the join request to each of `nodes` in turn, for a node that listens for peers at `rpc`.
///
/// # Errors
/// Returns why the node was not admitted, and the remedy.
pub(super) fn apply_to_join(
    nodes: &[(String, u16)],
    rpc: SocketAddr,
    application: &Application,
    tls: Option<&NodeTls>,
) -> Result<Admission, String> {
    let (began, mut reported) = (now(), Vec::new());
    loop {
        let mut problems = Vec::new();
        for (host, port) in nodes {
            let address = format!("{host}:{port}");
            match request_join_from(&address, rpc, application, tls) {
                Ok(admission) => {
                    info!("admitted as node {} by the node at {address}", admission.node);
                    return Ok(admission);
                }
                Err(JoinFailure::Fatal(problem)) => {
                    return Err(format!("cannot join the cluster at {address}: {problem}"));
                }
                Err(JoinFailure::Retriable(problem)) => problems.push(format!("{address}: {problem}")),
            }
        }
        let waited = now().duration_since(began);
        if waited >= JOIN_TIMEOUT {
            let (seconds, problems) = (JOIN_TIMEOUT.as_secs(), problems.join(", "));
            return Err(format!("no node has let this one join within {seconds} s: {problems}"));
        }
        if waited >= WARN_AFTER && problems != reported {
            warn!("not in the cluster yet, retrying: {}", problems.join(", "));
            reported = problems;
        }
        std::thread::park_timeout(RETRY_INTERVAL);
    }
}

fn request_join_from(
    address: &str,
    rpc: SocketAddr,
    application: &Application,
    tls: Option<&NodeTls>,
) -> Result<Admission, JoinFailure> {
    let mut connected = Err(io::Error::other("that name has no address"));
    for found in address.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&found, RESPONSE_TIMEOUT));
    }
    let mut stream = connected?;
    let there = stream.peer_addr()?.ip();
    if rpc.ip().is_loopback() && !there.is_loopback() {
        let problem =
            format!("its nodes would not reach this one at {rpc}; use --rpc 0.0.0.0:{}", rpc.port());
        return Err(JoinFailure::Fatal(problem));
    }
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    match tls {
        Some(tls) => {
            let session =
                ClientConnection::new(Arc::clone(&tls.client), there.into()).map_err(io::Error::other)?;
            exchange(&mut StreamOwned::new(session, stream), application)
        }
        None => exchange(&mut stream, application),
    }
}

fn exchange(stream: &mut (impl Read + Write), application: &Application) -> Result<Admission, JoinFailure> {
    let no_node = || {
        let problem = "no node of this release listens there for others; give the address that its ready line has behind rpc=";
        JoinFailure::Fatal(problem.to_owned())
    };
    stream.write_all(&encode(Kind::Apply, application, []).concat())?;
    stream.flush()?;
    let (mut response, mut chunk) = (Vec::new(), [0; 4_096]);
    loop {
        let Some((frame, _)) = frame::split(&response, RESPONSE_BYTES_MAX).map_err(|_| no_node())? else {
            match stream.read(&mut chunk)? {
                0 => {
                    return Err(JoinFailure::Retriable(
                        "it hangs up; is that the port of --rpc, and does it need TLS?".to_owned(),
                    ));
                }
                bytes => response.extend_from_slice(&chunk[..bytes]),
            }
            continue;
        };
        return match Kind::from_number(frame.header.api) {
            Some(Kind::Admitted) => frame::decode(frame.body).map_err(|_| no_node()),
            Some(Kind::Refusal) => {
                let Refusal { reason, message } = frame::decode(frame.body).map_err(|_| no_node())?;
                Err(match Reason::from_number(reason) {
                    Some(Reason::NotYet) => JoinFailure::Retriable(message),
                    Some(_) => JoinFailure::Fatal(message),
                    None => no_node(),
                })
            }
            _ => Err(no_node()),
        };
    }
}
