//! The driver task that performs the core's effects, and one task per connection.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use ringmain_wire::collections::SortedMap;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::connecting::connect_first;
use super::encryption::Stream;
use super::{Phase, Shared};
use crate::core::{ConnectionId, Effect, Endpoint};
use crate::security::Tls;

/// A connection's task and the channel to it.
struct ConnectionTask {
    segments: mpsc::UnboundedSender<Vec<Bytes>>,
    task: AbortHandle,
}

impl Drop for ConnectionTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Maximum segments per system call.
const SEGMENTS_MAX: usize = 64;
/// The reason reported for a connection that the other side closed.
const CLOSED: &str = "closed by the other side";
/// The size of the read buffer.
const READ_BYTES: usize = 64 * 1024;

/// Closes the client on drop, which also covers the runtime shutting down first.
struct CloseGuard<'a>(&'a Shared);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Performs effects until the client is closed.
pub(super) async fn carry(shared: Arc<Shared>) {
    let _ending = CloseGuard(&shared);
    let mut lines = SortedMap::new();
    loop {
        let (deadline, has_room) = {
            let mut state = shared.lock();
            if matches!(state.phase, Phase::Closed) {
                break;
            }
            let now = shared.now();
            while let Some(effect) = state.core.poll_effect(now) {
                perform_effect(&shared, &mut lines, effect);
            }
            state.deliver_outcomes();
            if let Some(rejected) = shared.turned_away.as_ref().filter(|_| state.core.is_rejected()) {
                rejected.send_if_modified(|is_reported| !core::mem::replace(is_reported, true));
            }
            (state.core.deadline(now), state.core.take_producer_room())
        };
        shared.changed.notify_waiters();
        if has_room {
            shared.capacity_freed.notify_waiters();
        }
        // A deadline beyond the clock's range is treated as no deadline.
        match deadline.and_then(|deadline| shared.epoch.checked_add(deadline)) {
            Some(deadline) => {
                // Woken or timed out: either way there may be something to do.
                let _ = tokio::time::timeout_at(deadline, shared.work.notified()).await;
            }
            None => shared.work.notified().await,
        }
    }
}

fn perform_effect(shared: &Arc<Shared>, lines: &mut SortedMap<ConnectionId, ConnectionTask>, effect: Effect) {
    match effect {
        Effect::Connect { connection, endpoint } => {
            lines.retain(|_, line| !line.task.is_finished());
            let (segments, receiver) = mpsc::unbounded_channel();
            let task = tokio::spawn(run_connection(Arc::clone(shared), connection, endpoint, receiver))
                .abort_handle();
            lines.insert(connection, ConnectionTask { segments, task });
        }
        Effect::Send { connection, segments } => {
            if let Some(line) = lines.get(&connection) {
                // A task that has ended has reported it, or is about to.
                drop(line.segments.send(segments));
            }
        }
        Effect::Close { connection } => drop(lines.remove(&connection)),
    }
}

/// Establishes one connection and relays bytes in both directions until it ends.
async fn run_connection(
    shared: Arc<Shared>,
    connection: ConnectionId,
    endpoint: Endpoint,
    segments: mpsc::UnboundedReceiver<Vec<Bytes>>,
) {
    let problem = |error: &io::Error| shared.tls.as_ref()?.problem(error);
    let stream = match connect(&endpoint, shared.tls.as_ref(), shared.sends_tokens).await {
        Ok(stream) => stream,
        Err(error) => {
            return shared.command(|state, now| match problem(&error) {
                Some(problem) => state.core.handle_tls_failed(now, connection, problem),
                None => state.core.handle_connect_failed(now, connection, describe(&error)),
            });
        }
    };
    shared.command(|state, now| state.core.handle_connected(now, connection));
    let ended = match stream {
        Stream::Plain(stream) => {
            let (reader, writer) = stream.into_split();
            relay(&shared, connection, reader, writer, segments).await
        }
        Stream::Encrypted(stream) => {
            let (reader, writer) = tokio::io::split(*stream);
            relay(&shared, connection, reader, writer, segments).await
        }
    };
    shared.command(|state, now| match ended.as_ref().err().and_then(problem) {
        Some(problem) => state.core.handle_tls_failed(now, connection, problem),
        None => {
            let reason = ended.map_or_else(|error| describe(&error), |()| CLOSED.to_owned());
            state.core.handle_closed(now, connection, reason);
        }
    });
}

async fn connect(endpoint: &Endpoint, tls: Option<&Tls>, sends_tokens: bool) -> io::Result<Stream> {
    let addresses = match endpoint.host.parse::<IpAddr>() {
        Ok(address) => vec![SocketAddr::new(address, endpoint.port)],
        Err(_) => {
            let (host, port) = (endpoint.host.clone(), endpoint.port);
            resolve_on_thread(move || Ok((host.as_str(), port).to_socket_addrs()?.collect::<Vec<_>>()))
                .await?
        }
    };
    let stream = connect_first(addresses, TcpStream::connect).await?;
    if sends_tokens && tls.is_none() && !is_within_host(stream.local_addr()?.ip(), stream.peer_addr()?.ip()) {
        return Err(io::Error::other(
            "a token is sent to another host only over TLS; give the broker's certificate authority with --ca",
        ));
    }
    stream.set_nodelay(true)?;
    Stream::new(stream, &endpoint.host, tls).await
}

fn is_within_host(local: IpAddr, remote: IpAddr) -> bool {
    remote.to_canonical().is_loopback() || remote == local
}

/// Relays bytes in both directions until the other side closes the connection.
async fn relay(
    shared: &Shared,
    connection: ConnectionId,
    reader: impl AsyncRead + Unpin,
    writer: impl AsyncWrite + Unpin,
    segments: mpsc::UnboundedReceiver<Vec<Bytes>>,
) -> io::Result<()> {
    let mut receiving = pin!(receive(shared, connection, reader));
    tokio::select! {
        ended = &mut receiving => ended,
        Err(error) = send(shared, connection, writer, segments) => {
            // The other side may have sent a reason before closing.
            receiving.await.and(Err(error))
        }
    }
}

/// Runs a name lookup on its own thread. A lookup cannot be cancelled, and a runtime that shuts down waits for all work on its own threads.
async fn resolve_on_thread<T: Send + 'static>(
    look_up: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, found) = oneshot::channel();
    let thread = std::thread::Builder::new().name("ringmain-lookup".to_owned());
    // The caller may have stopped waiting.
    thread.spawn(move || drop(sender.send(look_up())))?;
    found.await.unwrap_or_else(|_| Err(io::Error::other("the look-up of the name has panicked")))
}

async fn receive(
    shared: &Shared,
    connection: ConnectionId,
    mut reader: impl AsyncRead + Unpin,
) -> io::Result<()> {
    let mut buffer = BytesMut::with_capacity(READ_BYTES);
    while reader.read_buf(&mut buffer).await? > 0 {
        let now = shared.now();
        let completed = shared.lock().core.handle_received(now, connection, &buffer);
        if completed {
            shared.work.notify_one();
        }
        buffer.clear();
    }
    Ok(())
}

async fn send(
    shared: &Shared,
    connection: ConnectionId,
    mut writer: impl AsyncWrite + Unpin,
    mut segments: mpsc::UnboundedReceiver<Vec<Bytes>>,
) -> io::Result<()> {
    while let Some(segments) = segments.recv().await {
        let mut unsent = VecDeque::from(segments);
        release(&mut unsent, 0);
        while !unsent.is_empty() {
            let mut slices = [IoSlice::new(&[]); SEGMENTS_MAX];
            for (slice, segment) in slices.iter_mut().zip(&unsent) {
                *slice = IoSlice::new(segment);
            }
            let written = writer.write_vectored(&slices[..unsent.len().min(SEGMENTS_MAX)]).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            release(&mut unsent, written);
        }
        // Encrypted data may still be buffered.
        writer.flush().await?;
        shared.command(|state, _| state.core.handle_sent(connection));
    }
    Ok(())
}

/// Drops the bytes already written. Their response may arrive before the rest is sent, and their memory is then reused.
fn release(unsent: &mut VecDeque<Bytes>, mut written: usize) {
    while let Some(first) = unsent.front_mut() {
        if first.len() > written {
            first.advance(written);
            return;
        }
        written -= first.len();
        unsent.pop_front();
    }
}

/// Describes an IO error without the OS error number.
fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::ConnectionReset => "connection reset".to_owned(),
        // TLS requires a close notification, which a killed process does not send.
        io::ErrorKind::UnexpectedEof => CLOSED.to_owned(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_runtime_ends_while_a_name_is_looked_up() {
        let (response, responded) = std::sync::mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let hanging = resolve_on_thread(move || responded.recv().map_err(io::Error::other));
        runtime.block_on(async {
            tokio::time::timeout(Duration::from_millis(10), hanging).await.unwrap_err();
        });
        // Dropping the runtime would block if the lookup ran on it.
        drop(runtime);
        response.send(()).unwrap();
    }
}
