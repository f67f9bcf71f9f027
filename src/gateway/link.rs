//! A client's HTTP connection, plaintext or TLS.

use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io::{self, ErrorKind, IoSlice};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use super::socket::{self, Socket};

/// A connection, shared between the code that reads and writes it and the code that watches for the client's EOF.
#[derive(Clone, Debug)]
pub(super) enum Link {
    Plain(Arc<TcpStream>),
    Encrypted(Arc<Mutex<Encrypted>>),
}

/// A TLS stream over a socket.
#[derive(Debug)]
pub(super) struct Encrypted {
    stream: TlsStream<Socket>,
    /// A byte that was read ahead, because detecting EOF requires a read.
    ahead: Option<u8>,
}

impl Link {
    pub(super) fn encrypted(stream: TlsStream<Socket>) -> Self {
        Self::Encrypted(Arc::new(Mutex::new(Encrypted { stream, ahead: None })))
    }

    /// Returns the client's certificate chain, leaf first.
    pub(super) fn certificates(&self) -> Option<Vec<Vec<u8>>> {
        let Self::Encrypted(encrypted) = self else { return None };
        let encrypted = lock(encrypted);
        let chain = encrypted.stream.get_ref().1.peer_certificates()?;
        Some(chain.iter().map(|certificate| certificate.to_vec()).collect())
    }

    /// Waits until a client that awaits its response stops sending. It may be gone, or just have no further request.
    pub(super) async fn wait_for_eof(&self) {
        match self {
            Self::Plain(stream) => socket::wait_for_eof(stream).await,
            Self::Encrypted(encrypted) => poll_fn(|context| lock(encrypted).poll_eof(context)).await,
        }
    }
}

fn lock(encrypted: &Mutex<Encrypted>) -> MutexGuard<'_, Encrypted> {
    encrypted.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Encrypted {
    /// Returns ready at the client's EOF. Stays pending once the client sends data, which is its next request.
    fn poll_eof(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.ahead.is_some() {
            return Poll::Pending;
        }
        let mut byte = [0];
        let mut buffer = ReadBuf::new(&mut byte);
        // A read error recurs on the next read.
        let _ = ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer));
        let Some(&byte) = buffer.filled().first() else { return Poll::Ready(()) };
        self.ahead = Some(byte);
        // The request reader may have polled already and would get no other wakeup.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn poll_read(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let ahead = self.ahead.take();
        if let Some(byte) = ahead {
            buffer.put_slice(&[byte]);
            if buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
        }
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            _ if ahead.is_some() => Poll::Ready(Ok(())),
            // Many clients close without a TLS close_notify. HTTP itself detects a truncated request.
            Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            read => read,
        }
    }
}

impl AsyncRead for Link {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(&mut Socket(Arc::clone(stream))).poll_read(context, buffer),
            Self::Encrypted(encrypted) => lock(encrypted).poll_read(context, buffer),
        }
    }
}

impl Link {
    /// Calls `act` with the underlying writer.
    fn write<T>(&self, act: impl FnOnce(Pin<&mut (dyn AsyncWrite + Unpin)>) -> T) -> T {
        match self {
            Self::Plain(stream) => act(Pin::new(&mut Socket(Arc::clone(stream)))),
            Self::Encrypted(encrypted) => act(Pin::new(&mut lock(encrypted).stream)),
        }
    }
}

impl AsyncWrite for Link {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.write(|writer| writer.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(|writer| writer.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(|writer| writer.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(|writer| writer.poll_shutdown(context))
    }
}
