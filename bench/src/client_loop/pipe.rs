//! One socket of the client loop, with its send and receive buffers.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

use crate::target::Socket;

/// The initial size of the receive buffer. It doubles when a message does not fit.
const INCOMING_BYTES: usize = 16 * 1024;
/// As long as reads fill the receive buffer, it also doubles up to this size, regardless of message size. A protocol with many small
/// messages then needs no more reads than one with a few large ones.
const INCOMING_BYTES_EAGER: usize = 256 * 1024;
/// Sent bytes stay at the front of the send buffer until they exceed both this size and the unsent bytes. Compacting the buffer therefore
/// moves at most one byte per byte sent, however many are waiting.
const SENT_BYTES_KEPT: usize = 1 << 20;

/// A non-blocking socket with its buffers.
#[derive(Debug)]
pub(super) struct Pipe {
    socket: Socket,
    /// The send buffer, to which the protocol appends.
    pub(super) outgoing: Vec<u8>,
    outgoing_sent: usize,
    incoming: Vec<u8>,
    incoming_filled: usize,
}

impl Pipe {
    pub(super) fn new(socket: Socket) -> io::Result<Self> {
        socket.tcp().set_nonblocking(true)?;
        socket.tcp().set_nodelay(true)?;
        Ok(Self {
            socket,
            outgoing: Vec::new(),
            outgoing_sent: 0,
            incoming: vec![0; INCOMING_BYTES],
            incoming_filled: 0,
        })
    }

    /// See [`Socket::close`].
    pub(super) fn close(&self) {
        self.socket.close();
    }

    /// See [`Socket::holds_more`].
    pub(super) fn holds_more(&self) -> bool {
        self.socket.holds_more()
    }

    /// Sends as much as the socket accepts. Returns whether everything was sent.
    pub(super) fn flush(&mut self) -> io::Result<bool> {
        loop {
            let rest = &self.outgoing[self.outgoing_sent..];
            let is_last = rest.is_empty();
            let sent = if is_last { self.socket.flush().map(|()| 0) } else { self.socket.write(rest) };
            match sent {
                Ok(_) if is_last => break,
                Ok(sent) => self.outgoing_sent += sent,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if self.outgoing_sent > SENT_BYTES_KEPT.max(self.outgoing.len() / 2) {
                        self.outgoing.drain(..self.outgoing_sent);
                        self.outgoing_sent = 0;
                    }
                    return Ok(false);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.outgoing.clear();
        self.outgoing_sent = 0;
        Ok(true)
    }

    /// Reads once. Returns 0 if the peer has closed, and `None` if no data was available.
    pub(super) fn fill(&mut self) -> io::Result<Option<usize>> {
        if self.incoming_filled == self.incoming.len() {
            self.incoming.resize(self.incoming.len() * 2, 0);
        }
        match self.socket.read(&mut self.incoming[self.incoming_filled..]) {
            Ok(read) => {
                self.incoming_filled += read;
                let capacity = self.incoming.len();
                if self.incoming_filled == capacity && capacity < INCOMING_BYTES_EAGER {
                    self.incoming.resize(capacity * 2, 0);
                }
                Ok(Some(read))
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Passes the received bytes and the send buffer to `parse`, message by message. `parse` returns how many bytes it consumed; the loop
    /// ends when that is 0.
    pub(super) fn take_messages<E>(
        &mut self,
        mut parse: impl FnMut(&[u8], &mut Vec<u8>) -> Result<usize, E>,
    ) -> Result<(), E> {
        let mut taken = 0;
        loop {
            let rest = &self.incoming[taken..self.incoming_filled];
            match if rest.is_empty() { 0 } else { parse(rest, &mut self.outgoing)? } {
                0 => break,
                length => taken += length,
            }
        }
        assert!(taken <= self.incoming_filled, "took more than was received");
        if taken > 0 {
            self.incoming.copy_within(taken..self.incoming_filled, 0);
            self.incoming_filled -= taken;
        }
        Ok(())
    }
}

impl AsFd for Pipe {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn many_small_messages_are_read_in_large_chunks() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut peer, _) = listener.accept().unwrap();
        let writer = std::thread::spawn(move || while peer.write(&[7; INCOMING_BYTES]).is_ok() {});
        let waiting = socket.try_clone().unwrap();
        let mut pipe = Pipe::new(socket.into()).unwrap();
        for expected_bytes in [INCOMING_BYTES, 2 * INCOMING_BYTES, 4 * INCOMING_BYTES] {
            // Wait until that many bytes are ready to be read.
            while waiting.peek(&mut vec![0; expected_bytes]).unwrap_or(0) < expected_bytes {}
            assert_eq!(pipe.fill().unwrap(), Some(expected_bytes));
            pipe.take_messages(|bytes, _| Ok::<_, io::Error>(bytes.len().min(8))).unwrap();
        }
        drop((pipe, waiting));
        writer.join().unwrap();
    }
}
