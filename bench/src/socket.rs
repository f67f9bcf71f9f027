//! A connected socket, plain or TLS, with one interface for the client loop and for connection setup.

use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use rustls::ClientConnection;
use rustls::pki_types::ServerName;

/// Size of the buffer that serves the 4 KiB reads of rustls, so that they do not each go to the kernel.
const CIPHERTEXT_BYTES: usize = 64 * 1024;

/// A connection to a target.
#[derive(Debug)]
pub struct Socket {
    way: Way,
}

#[derive(Debug)]
enum Way {
    Plain(TcpStream),
    Encrypted(Box<Encrypted>),
}

#[derive(Debug)]
struct Encrypted {
    session: ClientConnection,
    stream: BufReader<TcpStream>,
    /// Whether the last read may have left buffered data that the kernel does not know about.
    holds_more: bool,
}

impl Socket {
    /// Performs a TLS handshake on a blocking connection, with a server that must have a certificate for `name`.
    ///
    /// # Errors
    /// Returns an error if the handshake fails.
    pub(crate) fn encrypt(
        mut stream: TcpStream,
        config: &Arc<rustls::ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let mut session = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut stream)?;
        }
        let stream = BufReader::with_capacity(CIPHERTEXT_BYTES, stream);
        Ok(Self { way: Way::Encrypted(Box::new(Encrypted { session, stream, holds_more: false })) })
    }

    /// Returns the underlying TCP connection.
    pub(crate) fn tcp(&self) -> &TcpStream {
        match &self.way {
            Way::Plain(stream) => stream,
            Way::Encrypted(encrypted) => encrypted.stream.get_ref(),
        }
    }

    /// Shuts the connection down in both directions, so that the peer sees the close.
    pub(crate) fn close(&self) {
        // The peer may already have closed the connection, so errors are ignored.
        let _ = self.tcp().shutdown(Shutdown::Both);
    }

    /// Returns whether there may be more to read although no poller reports it.
    pub(crate) fn holds_more(&self) -> bool {
        matches!(&self.way, Way::Encrypted(encrypted) if encrypted.holds_more)
    }
}

impl Encrypted {
    /// Reads as much as has arrived, and waits only if nothing has.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < out.len() {
            match self.session.reader().read(&mut out[filled..]) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if filled > 0 && self.stream.buffer().is_empty() => break,
                Err(_) => {
                    if self.session.read_tls(&mut self.stream)? == 0 {
                        break;
                    }
                    self.session.process_new_packets().map_err(io::Error::other)?;
                }
            }
        }
        self.holds_more = filled == out.len();
        Ok(filled)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        let taken = self.session.writer().write(bytes)?;
        match self.flush() {
            // If the flush would block, the bytes are buffered and are sent with the next write.
            Err(error) if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                Err(error)
            }
            _ => Ok(taken),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            self.session.write_tls(self.stream.get_mut())?;
        }
        Ok(())
    }
}

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Self {
        Self { way: Way::Plain(stream) }
    }
}

impl Read for Socket {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match &mut self.way {
            Way::Plain(stream) => stream.read(out),
            Way::Encrypted(encrypted) => encrypted.read(out),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.way {
            Way::Plain(stream) => stream.write(bytes),
            Way::Encrypted(encrypted) => encrypted.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.way {
            Way::Plain(_) => Ok(()),
            Way::Encrypted(encrypted) => encrypted.flush(),
        }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tcp().as_fd()
    }
}
