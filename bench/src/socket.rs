//! A connected socket, plain or within TLS: the client loop and whoever prepares its connections read and write it alike.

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
    /// Whether the last read has left something that the kernel does not know of.
    holds_more: bool,
}

impl Socket {
    /// Encrypts a blocking connection to the one who has a certificate for `name`.
    ///
    /// # Errors
    /// Those of the handshake.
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

    /// The connection below.
    pub(crate) fn tcp(&self) -> &TcpStream {
        match &self.way {
            Way::Plain(stream) => stream,
            Way::Encrypted(encrypted) => encrypted.stream.get_ref(),
        }
    }

    /// Has the peer see that nothing more is asked or read here.
    pub(crate) fn close(&self) {
        // One that has closed it already needs to hear nothing.
        let _ = self.tcp().shutdown(Shutdown::Both);
    }

    /// Whether there may be more to read though no poller reports it.
    pub(crate) fn holds_more(&self) -> bool {
        matches!(&self.way, Way::Encrypted(encrypted) if encrypted.holds_more)
    }
}

impl Encrypted {
    /// As much as has arrived, and waits only where nothing has.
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
            // It is taken, and leaves with what comes next.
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
