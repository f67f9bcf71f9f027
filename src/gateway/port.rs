//! The HTTP port: bound before the broker recovers, and listening only once it serves.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;

use rustix::net::{
    AddressFamily, SocketFlags, SocketType, bind, getsockname, ipproto, listen, socket_with, sockopt,
};

/// Maximum number of connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1024;

/// A client that accepts no data for this long is considered gone.
const USER_TIMEOUT_MS: u32 = 120_000;

/// A bound port that is not listening yet.
#[derive(Debug)]
pub struct Port {
    socket: OwnedFd,
    address: SocketAddr,
    /// Whether any other port may be used.
    allows_fallback: bool,
}

impl Port {
    /// Binds `address`, or, with `allows_fallback`, a free port of the same host if that one is taken.
    ///
    /// # Errors
    /// Returns the operating system's error.
    pub fn bind(address: SocketAddr, allows_fallback: bool) -> io::Result<Self> {
        match Self::bind_exactly(address) {
            Ok((socket, address)) => Ok(Self { socket, address, allows_fallback }),
            Err(error) if allows_fallback && error.kind() == io::ErrorKind::AddrInUse => {
                let (socket, address) = Self::bind_exactly(SocketAddr::new(address.ip(), 0))?;
                Ok(Self { socket, address, allows_fallback })
            }
            Err(error) => Err(error),
        }
    }

    fn bind_exactly(address: SocketAddr) -> io::Result<(OwnedFd, SocketAddr)> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(family, SocketType::STREAM, flags, Some(ipproto::TCP))?;
        // A restart must not wait for the previous run's connections to time out.
        sockopt::set_socket_reuseaddr(&socket, true)?;
        // Accepted connections inherit this. Without it, a client that stops reading keeps its connection forever.
        sockopt::set_tcp_user_timeout(&socket, USER_TIMEOUT_MS)?;
        bind(&socket, &address)?;
        let address = SocketAddr::try_from(getsockname(&socket)?)?;
        Ok((socket, address))
    }

    /// Returns the bound address.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts listening.
    ///
    /// # Errors
    /// Returns the operating system's error.
    pub(crate) fn listen(self) -> io::Result<TcpListener> {
        let Self { mut socket, address, allows_fallback } = self;
        match listen(&socket, BACKLOG) {
            Ok(()) => {}
            // Two sockets can bind a port while neither listens; the first to listen gets it.
            Err(error) if allows_fallback && error == rustix::io::Errno::ADDRINUSE => {
                (socket, _) = Self::bind_exactly(SocketAddr::new(address.ip(), 0))?;
                listen(&socket, BACKLOG)?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(TcpListener::from(socket))
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    const ANY: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    #[test]
    fn a_port_refuses_connections_until_it_listens() {
        let port = Port::bind(ANY, false).unwrap();
        let address = port.address;
        assert!(TcpStream::connect(address).is_err());
        let listener = port.listen().unwrap();
        assert_eq!(listener.local_addr().unwrap(), address);
        let _client = TcpStream::connect(address).unwrap();
        listener.set_nonblocking(false).unwrap();
        let (connection, _) = listener.accept().unwrap();
        assert_eq!(sockopt::tcp_user_timeout(&connection).unwrap(), USER_TIMEOUT_MS);
    }

    #[test]
    fn a_taken_port_is_an_error_where_it_was_asked_for_and_another_one_elsewhere() {
        let taken = Port::bind(ANY, false).unwrap().listen().unwrap().local_addr();
        let listener = TcpListener::bind(ANY).unwrap();
        let address = listener.local_addr().unwrap();
        assert!(taken.is_ok());
        assert_eq!(Port::bind(address, false).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let other = Port::bind(address, true).unwrap().listen().unwrap().local_addr().unwrap();
        assert_ne!(other.port(), address.port());
    }

    #[test]
    fn of_two_who_took_a_port_the_first_to_listen_has_it() {
        let first = Port::bind(ANY, false).unwrap();
        let address = first.address;
        let (second, third) = (Port::bind(address, true).unwrap(), Port::bind(address, false).unwrap());
        let listener = first.listen().unwrap();
        assert_eq!(listener.local_addr().unwrap(), address);
        assert!(third.listen().is_err());
        assert_ne!(second.listen().unwrap().local_addr().unwrap(), address);
    }
}
