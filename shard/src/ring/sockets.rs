//! Listening sockets. The main thread binds them, so that ports are known and errors surface early; they listen only once the shard serves.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};

use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};

use super::error::RingError;
use super::tokens::OperationId;
use crate::event::Listener;
use crate::time::Mono;

/// Length of each socket's accept queue.
const BACKLOG: i32 = 1024;
/// How long accepting pauses when the process or the system has no descriptor or memory left for a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Maximum number of unsent bytes that the kernel buffers for a connection. It asks for more when half are left, and at 10 Gbit/s that half
/// is sent in 0.2 ms.
const UNSENT_BYTES_MAX: i32 = 512 * 1024;

/// TCP keepalive: a connection that is idle for this long is probed, and again after each interval. It is closed if all probes are missed.
/// This detects machines that lost power or network.
const TCP_KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const TCP_KEEPALIVE_PROBES: u32 = 6;

/// How long data for another node may stay unacknowledged before the connection fails and is dialled again. TCP doubles the pause between
/// retransmissions up to two minutes, so the connection would otherwise stay silent for that long after a network partition has ended.
pub(super) const PEER_USER_TIMEOUT: Duration = Duration::from_secs(10);

/// How often binding a port that is in use is retried, and the pause between attempts.
const IN_USE_RETRIES: u32 = 60;
const IN_USE_PAUSE: Duration = Duration::from_millis(25);

/// A socket that is bound but not listening. Clients are refused until its shard serves.
#[derive(Debug)]
pub struct BoundSocket {
    socket: Socket,
    address: SocketAddr,
}

impl BoundSocket {
    /// Binds `address` exclusively for one shard.
    ///
    /// # Errors
    /// Returns the errors of `socket`, `setsockopt` and `bind`, including `AddrInUse` if another program has the port.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        Self::bind_with(address, false)
    }

    /// Binds `address` once for each of `shards` shards (`SO_REUSEPORT`), so that the kernel spreads clients over the listening sockets.
    /// For port 0, the first socket gets any free port and the others get the same one.
    ///
    /// # Errors
    /// Returns the errors of `socket`, `setsockopt` and `bind`, including `AddrInUse` if another program listens on the port.
    pub fn bind_shared(address: SocketAddr, shards: usize) -> io::Result<Vec<Self>> {
        // Bind exclusively first: another program that also uses SO_REUSEPORT would otherwise share the port and get half of our clients.
        let alone = Self::bind_with_retries(address)?;
        let address = alone.address;
        drop(alone);
        (0..shards).map(|_| Self::bind_with(address, true)).collect()
    }

    /// Returns the bound address, with the actual port if port 0 was requested.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Like [`bind`](Self::bind), but retries for a while if the port is in use. The kernel releases the sockets of a killed broker only
    /// after its ring's last operation has finished.
    ///
    /// # Errors
    /// Returns the same errors as `bind`.
    pub fn bind_with_retries(address: SocketAddr) -> io::Result<Self> {
        for _ in 0..IN_USE_RETRIES {
            match Self::bind_with(address, false) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    std::thread::park_timeout(IN_USE_PAUSE);
                }
                bound => return bound,
            }
        }
        Self::bind_with(address, false)
    }

    fn bind_with(address: SocketAddr, shared: bool) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        if shared {
            socket.set_reuse_port(true)?;
        }
        if address.is_ipv6() {
            // [::] means every address of the host, including IPv4.
            socket.set_only_v6(!address.ip().is_unspecified())?;
        }
        // Accepted connections inherit all of this from their listener.
        let keepalive =
            TcpKeepalive::new().with_time(TCP_KEEPALIVE_IDLE).with_interval(TCP_KEEPALIVE_INTERVAL);
        socket.set_tcp_keepalive(&keepalive.with_retries(TCP_KEEPALIVE_PROBES))?;
        tune_for_low_latency(&socket)?;
        socket.bind(&address.into())?;
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
        Ok(Self { socket, address })
    }
}

/// Tunes the socket for low latency: frames are sent immediately, and few bytes queue ahead of them.
pub(super) fn tune_for_low_latency(socket: &Socket) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    limit_unsent_bytes(socket)
}

/// Limits the kernel's unsent bytes for a connection to what keeps the peer busy. Otherwise the kernel buffers megabytes of unaccounted
/// responses for a client that is not reading, and further responses are read from disk for it.
#[expect(unsafe_code, reason = "an option that no safe wrapper knows")]
fn limit_unsent_bytes(socket: &Socket) -> io::Result<()> {
    let value: libc::c_int = UNSENT_BYTES_MAX;
    let (option, length) = ((&raw const value).cast(), size_of_val(&value) as libc::socklen_t);
    // SAFETY: the descriptor is open, and `option` points to `length` bytes that outlive the call.
    let outcome = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, option, length)
    };
    if outcome == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The sockets that one shard listens on.
#[derive(Debug, Default)]
pub struct Sockets {
    /// The shard's socket on the port shared by all shards.
    pub shared: Option<BoundSocket>,
    /// The shard's own port.
    pub own: Option<BoundSocket>,
    /// The shard's own port for other nodes.
    pub peer: Option<BoundSocket>,
    /// The shard's socket on the shared port for Kafka clients.
    pub kafka: Option<BoundSocket>,
    /// The shard's socket on the shared port for Kafka clients that use TLS.
    pub kafka_tls: Option<BoundSocket>,
}

/// The listening sockets of a shard, and the accept in flight on each.
#[derive(Debug)]
pub(super) struct Listeners {
    all: Vec<ListenSocket>,
    closed: bool,
    /// The number of accepts in flight.
    accepting: usize,
}

#[derive(Debug)]
struct ListenSocket {
    socket: Socket,
    protocol: Listener,
    state: AcceptState,
    /// The last accept failed, so the next failure is not reported again.
    failing: bool,
}

/// The accept state of a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AcceptState {
    /// No accept is in flight.
    Idle,
    /// An accept is in flight.
    UnderWay(OperationId),
    /// Descriptors or memory ran out.
    PausedUntil(Mono),
}

impl Listeners {
    /// Starts listening on all sockets.
    pub(super) fn listen(sockets: Sockets) -> Result<Self, RingError> {
        let mut all = Vec::new();
        let Sockets { shared, own, peer, kafka, kafka_tls } = sockets;
        let sockets = [
            (shared, Listener::Native),
            (own, Listener::Native),
            (peer, Listener::Peer),
            (kafka, Listener::Kafka),
            (kafka_tls, Listener::KafkaTls),
        ];
        for (bound, protocol) in sockets {
            let Some(bound) = bound else { continue };
            let timeout = (protocol == Listener::Peer).then_some(PEER_USER_TIMEOUT);
            let configured = bound.socket.set_tcp_user_timeout(timeout);
            configured.and_then(|()| bound.socket.listen(BACKLOG)).map_err(|error| RingError::Listen {
                address: bound.address,
                errno: error.raw_os_error().unwrap_or(0),
            })?;
            all.push(ListenSocket {
                socket: bound.socket,
                protocol,
                state: AcceptState::Idle,
                failing: false,
            });
        }
        Ok(Self { all, closed: false, accepting: 0 })
    }

    /// Returns a socket on which an accept should start now. The caller then calls [`started`](Self::started).
    #[inline]
    pub(super) fn poll_start(&self, now: Mono) -> Option<(usize, RawFd)> {
        if self.accepting == self.all.len() || self.closed {
            return None;
        }
        let ready = |listening: &ListenSocket| match listening.state {
            AcceptState::Idle => true,
            AcceptState::UnderWay(_) => false,
            AcceptState::PausedUntil(end) => end <= now,
        };
        let index = self.all.iter().position(ready)?;
        Some((index, self.all[index].socket.as_raw_fd()))
    }

    pub(super) fn started(&mut self, listener: usize, operation: OperationId) {
        self.all[listener].state = AcceptState::UnderWay(operation);
        self.accepting += 1;
    }

    /// Records that the accept on `listener` completed. Returns the listener's protocol, or `None` if it has been closed.
    pub(super) fn completed(&mut self, listener: usize, succeeded: bool) -> Option<Listener> {
        let listening = &mut self.all[listener];
        self.accepting -= usize::from(matches!(listening.state, AcceptState::UnderWay(_)));
        listening.state = AcceptState::Idle;
        listening.failing &= !succeeded;
        (!self.closed).then_some(listening.protocol)
    }

    /// Pauses accepting on `listener`. Returns whether this is the first failure in a row.
    pub(super) fn pause(&mut self, listener: usize, now: Mono) -> bool {
        let listening = &mut self.all[listener];
        listening.state = AcceptState::PausedUntil(now + ACCEPT_PAUSE);
        !core::mem::replace(&mut listening.failing, true)
    }

    /// Returns when the earliest pause ends.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        let pauses = self.all.iter().filter_map(|listening| match listening.state {
            AcceptState::PausedUntil(end) if !self.closed => Some(end),
            _ => None,
        });
        if self.accepting == self.all.len() { None } else { pauses.min() }
    }

    /// Stops accepting. Returns the in-flight accepts for the caller to cancel.
    pub(super) fn close(&mut self) -> Vec<OperationId> {
        self.closed = true;
        let under_way = self.all.iter().filter_map(|listening| match listening.state {
            AcceptState::UnderWay(operation) => Some(operation),
            _ => None,
        });
        let under_way = under_way.collect();
        for listening in &self.all {
            // Refuse the clients in the backlog immediately instead of after the cancellation. The descriptor stays open until the shard
            // stops, because the accept may still refer to it.
            let _ = listening.socket.shutdown(std::net::Shutdown::Both);
        }
        under_way
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpStream;

    use super::*;

    fn loopback() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 0))
    }

    #[test]
    fn shards_share_a_port_that_refuses_clients_until_they_listen() {
        let sockets = BoundSocket::bind_shared(loopback(), 3).expect("a port is free");
        let address = sockets[0].address();
        assert_ne!(address.port(), 0);
        assert!(sockets.iter().all(|socket| socket.address() == address));

        let refused = TcpStream::connect(address).expect_err("nobody listens");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);

        let shared = sockets.into_iter().next();
        let listeners = Listeners::listen(Sockets { shared, ..Sockets::default() }).expect("bound");
        TcpStream::connect(address).expect("somebody listens");
        drop(listeners);
    }

    #[test]
    fn port_in_use_is_reported_even_if_its_owner_shares_it() {
        let unauthenticated = BoundSocket::bind_shared(loopback(), 1).expect("a port is free");
        let address = unauthenticated[0].address();
        let shared = unauthenticated.into_iter().next();
        let listeners = Listeners::listen(Sockets { shared, ..Sockets::default() }).expect("bound");
        let refused = BoundSocket::bind_shared(address, 2).expect_err("in use");
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
        drop(listeners);
    }

    #[test]
    fn a_client_that_has_vanished_is_noticed() {
        let own = BoundSocket::bind(loopback()).expect("a port is free");
        let address = own.address();
        let listeners = Listeners::listen(Sockets { own: Some(own), ..Sockets::default() }).expect("bound");
        let client = TcpStream::connect(address).expect("listens");
        let (accepted, _) = listeners.all[0].socket.accept().expect("connected");
        assert!(accepted.keepalive().expect("readable"));
        assert_eq!(accepted.tcp_keepalive_time().expect("readable"), TCP_KEEPALIVE_IDLE);
        assert_eq!(accepted.tcp_keepalive_interval().expect("readable"), TCP_KEEPALIVE_INTERVAL);
        assert_eq!(accepted.tcp_keepalive_retries().expect("readable"), TCP_KEEPALIVE_PROBES);
        drop(client);
    }

    #[test]
    fn every_address_of_a_host_includes_those_of_ipv4() {
        let is_only_v6 = |address: &str| {
            let bound = BoundSocket::bind(address.parse().expect("an address"));
            bound.and_then(|bound| bound.socket.only_v6())
        };
        // Some containers have no IPv6 at all.
        let without = |error: &io::Error| {
            matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
        };
        for (address, expected) in [("[::]:0", false), ("[::1]:0", true)] {
            let found = is_only_v6(address);
            assert!(found.as_ref().map_or_else(without, |&only| only == expected), "{address}: {found:?}");
        }
    }

    #[test]
    fn accepted_connections_do_not_wait_to_fill_packets() {
        let own = BoundSocket::bind(loopback()).expect("a port is free");
        let address = own.address();
        let listeners = Listeners::listen(Sockets { own: Some(own), ..Sockets::default() }).expect("bound");
        let client = TcpStream::connect(address).expect("listens");
        let (accepted, _) = listeners.all[0].socket.accept().expect("connected");
        assert!(accepted.tcp_nodelay().expect("readable"));
        drop(client);
    }

    #[test]
    fn kernel_buffers_little_for_clients_that_do_not_read() {
        let own = BoundSocket::bind(loopback()).expect("a port is free");
        let address = own.address();
        let listeners = Listeners::listen(Sockets { own: Some(own), ..Sockets::default() }).expect("bound");
        let client = Socket::new(Domain::IPV4, Type::STREAM, None).expect("descriptors are left");
        client.set_recv_buffer_size(64 * 1024).expect("settable");
        client.connect(&address.into()).expect("listens");
        let (mut accepted, _) = listeners.all[0].socket.accept().expect("connected");
        accepted.set_nonblocking(true).expect("settable");
        let piece = [0; 16 * 1024];
        let taken: usize = core::iter::from_fn(|| accepted.write(&piece).ok()).sum();
        assert!(taken < 2 * UNSENT_BYTES_MAX as usize, "{taken}");
        drop(client);
    }

    #[test]
    fn accepting_pauses_when_descriptors_run_out() {
        let own = Some(BoundSocket::bind(loopback()).expect("a port is free"));
        let mut listeners = Listeners::listen(Sockets { own, ..Sockets::default() }).expect("bound");
        let now = Mono(1_000);
        let (listener, _) = listeners.poll_start(now).expect("idle");
        listeners.started(listener, OperationId { slot: 0, generation: 0 });
        assert_eq!(listeners.poll_start(now), None);

        assert_eq!(listeners.completed(listener, false), Some(Listener::Native));
        assert!(listeners.pause(listener, now), "news");
        assert!(!listeners.pause(listener, now), "no news");
        assert_eq!(listeners.poll_start(now), None);
        let end = listeners.deadline().expect("paused");
        assert_eq!(end.since(now), ACCEPT_PAUSE);
        assert!(listeners.poll_start(end).is_some());

        listeners.close();
        assert_eq!(listeners.poll_start(end), None);
        assert_eq!(listeners.deadline(), None);
    }
}
