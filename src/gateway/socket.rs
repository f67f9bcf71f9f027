//! A client's socket, shared between the request handler and the EOF watcher, and closed in stages.

use core::future::pending;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::{Shutdown, shutdown};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::yield_now;
use tokio::time::timeout;

/// How long a client may keep sending after its response, and how long it may stay silent before it closes.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);
const LINGER_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The chunk size in which remaining input is discarded.
const DISCARD_BYTES: usize = 16 * 1024;

/// The socket for reading requests and writing responses.
#[derive(Debug)]
pub(super) struct Socket(pub(super) Arc<TcpStream>);

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(context))?;
            if let Some(read) = unless_blocked(self.0.try_read_buf(buffer)) {
                return Poll::Ready(read.map(drop));
            }
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(context))?;
            if let Some(written) = unless_blocked(self.0.try_write_vectored(slices)) {
                return Poll::Ready(written);
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(shutdown(&*self.0, Shutdown::Write).map_err(io::Error::from))
    }
}

fn unless_blocked(result: io::Result<usize>) -> Option<io::Result<usize>> {
    (!result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock)).then_some(result)
}

/// Waits until a client that awaits its response stops sending. It may be gone, or just have no further request.
pub(super) async fn wait_for_eof(stream: &TcpStream) {
    if matches!(stream.peek(&mut [0]).await, Ok(1..)) {
        // The data is the client's next request.
        pending::<()>().await;
    }
}

/// Closes a connection after everything is written. Closing a socket while the client still sends resets the connection, and the client
/// loses its unread response. So input is discarded until the client closes too (RFC 9112, section 9.6).
pub(super) async fn close(stream: &TcpStream) {
    if shutdown(stream, Shutdown::Write).is_err() {
        // The client is gone.
        return;
    }
    let discard = async {
        let mut discarded = Vec::new();
        while timeout(LINGER_IDLE_TIMEOUT, stream.readable()).await.is_ok_and(|readable| readable.is_ok()) {
            discarded.resize(DISCARD_BYTES, 0);
            match unless_blocked(stream.try_read(&mut discarded)) {
                Some(Ok(0) | Err(_)) => return,
                Some(Ok(_)) | None => yield_now().await,
            }
        }
    };
    // A slower client is disconnected.
    let _ = timeout(LINGER_TIMEOUT, discard).await;
}
