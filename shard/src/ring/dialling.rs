//! Opens the outgoing connections that logic requests. Names are resolved off the event loop, and addresses are tried in order.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use socket2::{Domain, Protocol, SockRef, Socket, Type};

use super::connections::ConnectionClass;
use super::dials::{ExpiredDial, Target};
use super::engine::Engine;
use super::event_loop::EventLoop;
use super::operations::Operation;
use super::sockets::{PEER_USER_TIMEOUT, tune_for_low_latency};
use crate::effect::DialToken;
use crate::event::{DialError, Event};
use crate::host::Host;

impl<H: Host, N: Engine> EventLoop<H, N> {
    pub(super) fn dial(&mut self, token: DialToken, address: &str, within: Duration) {
        let until = self.now.mono + within;
        let begun = Target::parse(address).and_then(|target| match target {
            Target::Address(address) => {
                self.dials.insert(token, address, until);
                Ok(true)
            }
            Target::Name { host, port } => {
                self.resolver.look_up(&host)?;
                self.dials.insert_named(token, host, port, until);
                Ok(false)
            }
        });
        match begun {
            Ok(true) => self.dial_next_address(token),
            Ok(false) => {}
            Err(error) => self.event(Event::ConnectFailed { dial: token, error }),
        }
    }

    /// Continues the connection attempts whose names have been resolved.
    pub(super) fn handle_resolved(&mut self) {
        while let Some(resolved) = self.resolver.poll() {
            for token in self.dials.handle_resolved(&resolved.host, &resolved.addresses) {
                self.dial_next_address(token);
            }
        }
    }

    /// Ends the attempts that have timed out. Returns the number of events delivered.
    pub(super) fn expire_dials(&mut self) -> usize {
        let mut count = 0;
        while let Some(late) = self.dials.poll_expired(self.now.mono) {
            match late {
                // Its completion will report the outcome.
                ExpiredDial::Connecting(operation) => self.engine.cancel(operation),
                ExpiredDial::Resolving(dial, error) => {
                    self.event(Event::ConnectFailed { dial, error });
                    count += 1;
                }
            }
        }
        count
    }

    /// Handles the completion of a connect operation.
    pub(super) fn connected(
        &mut self,
        token: DialToken,
        socket: OwnedFd,
        address: SocketAddr,
        result: Result<usize, i32>,
    ) {
        let error = match result {
            // A self-connection: the kernel chose the dialled port as the source port, and nothing listens there.
            Ok(_) if is_self_connect(&socket, address) => DialError::Refused,
            Ok(_) => match self.connections.insert(socket, ConnectionClass::Peer) {
                Some(connection) => {
                    self.dials.remove(token);
                    return self.event(Event::Connected { dial: token, connection, encryption: None });
                }
                None => DialError::Exhausted,
            },
            Err(errno) => error_of(errno),
        };
        self.dials.handle_failed(token, error);
        self.dial_next_address(token);
    }

    /// Tries the next address, or reports failure if there is none.
    fn dial_next_address(&mut self, token: DialToken) {
        loop {
            match self.dials.next(token, self.now.mono) {
                Ok((address, until)) => match socket_for(address) {
                    Ok(socket) => {
                        let connect =
                            Operation::Connect { dial: token, socket, address: Box::new(address.into()) };
                        let operation = self.engine.start(connect);
                        return self.dials.handle_started(token, operation, until);
                    }
                    Err(error) => {
                        self.dials.handle_failed(token, error_of(error.raw_os_error().unwrap_or(0)));
                    }
                },
                Err(error) => return self.event(Event::ConnectFailed { dial: token, error }),
            }
        }
    }
}

fn socket_for(address: SocketAddr) -> io::Result<OwnedFd> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    tune_for_low_latency(&socket)?;
    socket.set_tcp_user_timeout(Some(PEER_USER_TIMEOUT))?;
    Ok(socket.into())
}

fn is_self_connect(socket: &OwnedFd, dialled: SocketAddr) -> bool {
    SockRef::from(socket).local_addr().is_ok_and(|local| local.as_socket() == Some(dialled))
}

const fn error_of(errno: i32) -> DialError {
    match errno {
        libc::ECONNREFUSED => DialError::Refused,
        // A connect is cancelled when it times out.
        libc::ETIMEDOUT | libc::ECANCELED => DialError::TimedOut,
        libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::ENOBUFS => DialError::Exhausted,
        errno => DialError::Failed(errno),
    }
}
