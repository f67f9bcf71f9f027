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
/// Maximum number of bytes per write. Some kernels do not preempt a thread in a system call, so a shard would wait for its core while
/// megabytes are copied.
const WRITE_BYTES_MAX: usize = 64 * 1024;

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
        let slices = Vec::from_iter(slices.iter().scan(WRITE_BYTES_MAX, |left, slice| {
            let bytes = slice.len().min(*left);
            *left -= bytes;
            Some(IoSlice::new(&slice[..bytes]))
        }));
        loop {
            ready!(self.0.poll_write_ready(context))?;
            if let Some(written) = unless_blocked(self.0.try_write_vectored(&slices)) {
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_write_passes_only_the_start_of_a_large_response_to_the_kernel() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = Socket(Arc::new(listener.accept().await.unwrap().0));
        let parts = [b"head".to_vec(), vec![b'x'; 4 * WRITE_BYTES_MAX], b"tail".to_vec()];
        let written = socket.write_vectored(&parts.each_ref().map(|part| IoSlice::new(part))).await.unwrap();
        assert!((1..=WRITE_BYTES_MAX).contains(&written), "{written}");
        drop(socket);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, parts.concat()[..written]);
    }
}
