//! Converts completions to events.
#![expect(unsafe_code, reason = "taking over what the kernel made: bytes in buffers, and descriptors")]

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use bytes::BytesMut;
use ringmain_wire::ids::ShardId;
use socket2::SockRef;

use super::connections::{ConnectionClass, Phase, Receive};
use super::engine::{Completion, Engine};
use super::event_loop::EventLoop;
use super::files::{WriteProgress, file_error, opening_error, should_continue_read, write_progress};
use super::operations::{FileCall, Operation};
use super::outgoing::Outgoing;
use super::tokens::{OperationId, Token};
use crate::background::Background;
use crate::effect::{Effect, FileToken};
use crate::event::{ConnectionId, Ends, Event, FileError, FileOutcome, Listener, Received};
use crate::host::Host;

impl<H: Host, N: Engine> EventLoop<H, N> {
    pub(super) fn complete(&mut self, completion: Completion) {
        let Completion { token, result, buffer, emptied } = completion;
        let id = match token {
            Token::Operation(id) => id,
            // Nothing to do: the mailbox is checked in every iteration.
            Token::Woken | Token::CancelFailed => return,
            Token::WakeFailed(shard) => return self.wake_failed(shard, result),
        };
        match (self.engine.receiver(id), result, buffer) {
            (Some(connection), Ok(length @ 1..), Some(buffer)) => {
                self.received_borrowed(id, connection, (buffer, length), emptied);
            }
            _ => self.complete_other(id, result, buffer, emptied),
        }
    }

    /// Handles any completion but that of a receive which has put bytes into a provided buffer.
    #[inline(never)]
    fn complete_other(
        &mut self,
        id: OperationId,
        result: Result<usize, i32>,
        buffer: Option<u16>,
        emptied: bool,
    ) {
        match self.engine.finish(id) {
            Operation::Accept { listener, .. } => self.accepted(listener, result),
            Operation::Connect { dial, socket, address } => {
                let address = address.as_socket().expect("only internet addresses are dialled");
                self.connected(dial, socket, address, result);
            }
            Operation::ReceiveProvided { connection, .. } => {
                self.received_nothing(connection, result, buffer, emptied);
            }
            Operation::ReceiveInto { connection, buffer, .. } => {
                self.received_into(connection, buffer, result, emptied);
            }
            Operation::Send { connection, outgoing, .. } => self.sent(connection, outgoing, result),
            Operation::ReadDoorbell { .. } => self.handle_doorbell(),
            Operation::File { token, call } => self.handle_file_completion(token, call, result),
        }
    }

    /// Handles the completion of a file operation.
    #[inline(always)]
    fn handle_file_completion(&mut self, token: FileToken, call: FileCall, result: Result<usize, i32>) {
        match call {
            FileCall::Open { file, .. } => {
                let opened = result.map(|descriptor| self.files.opened(file, adopt(descriptor)));
                self.file_done(token, opened.map_err(opening_error));
            }
            FileCall::Write { file, position, bytes, sync } => {
                match result.map(|count| write_progress(bytes.len(), count)) {
                    Ok(WriteProgress::Whole) => self.file_done(token, Ok(())),
                    Ok(WriteProgress::Partial { behind }) => {
                        let (position, bytes) = (position + behind as u64, bytes.slice(behind..));
                        self.call(token, FileCall::Write { file, position, bytes, sync });
                    }
                    Ok(WriteProgress::NoSpace) => self.file_done(token, Err(FileError::Full)),
                    Err(errno) => self.file_done(token, Err(file_error(errno))),
                }
            }
            FileCall::Read { file, position, length, buffer } => {
                let filled = result.map(|count| (count, filled(buffer, count)));
                match filled {
                    Ok((count, buffer)) if should_continue_read(buffer.len(), length, count) => {
                        self.call(token, FileCall::Read { file, position, length, buffer });
                    }
                    Ok((_, buffer)) => self.file_event(token, Ok(FileOutcome::Read(buffer.freeze()))),
                    Err(errno) => self.file_event(token, Err(opening_error(errno))),
                }
            }
            FileCall::OpenDirectory { .. } => match result {
                Ok(descriptor) => {
                    self.call(token, FileCall::SyncDirectory { directory: adopt(descriptor) });
                }
                Err(errno) => self.file_done(token, Err(opening_error(errno))),
            },
            FileCall::Status { status, .. } => {
                let status = result.map(|_| FileOutcome::Status { links: status.links, bytes: status.bytes });
                self.file_event(token, status.map_err(opening_error));
            }
            FileCall::Sync { .. }
            | FileCall::Link { .. }
            | FileCall::Allocate { .. }
            | FileCall::SyncDirectory { .. }
            | FileCall::Rename { .. }
            | FileCall::Close { .. } => {
                self.file_done(token, result.map(|_| ()).map_err(file_error));
            }
            FileCall::Remove { .. } => {
                self.file_done(token, ignore_errno(libc::ENOENT, result).map_err(file_error));
            }
            FileCall::CreateDirectory { .. } => {
                self.file_done(token, ignore_errno(libc::EEXIST, result).map_err(file_error));
            }
        }
    }

    pub(super) fn call(&mut self, token: FileToken, call: FileCall) {
        self.engine.start(Operation::File { token, call });
    }

    /// Delivers an event to the host.
    pub(super) fn event(&mut self, event: Event<'_, H::Mail>) {
        self.host.handle(self.now, event, &mut self.effects);
    }

    fn file_event(&mut self, token: FileToken, result: Result<FileOutcome, FileError>) {
        self.event(Event::File { token, result });
    }

    fn file_done(&mut self, token: FileToken, result: Result<(), FileError>) {
        self.file_event(token, result.map(|()| FileOutcome::Done));
    }

    #[inline(never)]
    fn accepted(&mut self, listener: usize, result: Result<usize, i32>) {
        let socket = result.map(adopt);
        let Some(protocol) = self.listeners.completed(listener, socket.is_ok()) else { return };
        match socket {
            Ok(socket) => {
                let ends = ends(&socket);
                match self.connections.insert(socket, class(protocol)) {
                    Some(connection) => {
                        self.event(Event::Accepted {
                            connection,
                            listener: protocol,
                            ends,
                            encryption: None,
                        });
                    }
                    None => self.engine.counters().connections_refused += 1,
                }
            }
            // This client is gone, but another may be waiting.
            Err(libc::ECONNABORTED | libc::EINTR) => {}
            Err(errno) => {
                self.engine.counters().accept_pauses += 1;
                if self.listeners.pause(listener, self.now.mono) {
                    let error = std::io::Error::from_raw_os_error(errno);
                    tracing::warn!(%error, "cannot accept connections until descriptors or memory are free");
                }
            }
        }
    }

    #[inline(always)]
    fn received_borrowed(
        &mut self,
        operation: OperationId,
        id: ConnectionId,
        (buffer, length): (u16, usize),
        emptied: bool,
    ) {
        let connection = self.connections.get(id);
        let (socket, earlier) = (connection.as_raw_fd(), self.effects.len());
        if connection.phase == Phase::Open {
            let data = Received::Lent(self.engine.lent(buffer, length));
            self.host.handle(self.now, Event::Received { connection: id, data }, &mut self.effects);
        }
        self.engine.give_back(buffer);
        // Most events end with a request for the same receive.
        let is_repeated = self.effects.len() > earlier
            && matches!(self.effects.last(), Some(&Effect::Receive { connection, into: None }) if connection == id);
        if is_repeated && self.engine.try_repeat_receive(operation, socket, emptied) {
            // It owns nothing, and need not be copied out to be dropped.
            return core::mem::forget(self.effects.pop());
        }
        self.engine.finish(operation);
        self.receive_ended(id, emptied);
        self.connections.settle(id);
    }

    /// Handles the end of the stream, or an error, of a receive into a provided buffer.
    #[inline(never)]
    fn received_nothing(
        &mut self,
        id: ConnectionId,
        result: Result<usize, i32>,
        buffer: Option<u16>,
        emptied: bool,
    ) {
        if self.receive_ended(id, emptied) {
            match result {
                Ok(length) => {
                    assert_eq!(length, 0, "bytes come in a buffer");
                    self.event(Event::Received { connection: id, data: Received::Lent(&[]) });
                }
                Err(libc::ENOBUFS) => {
                    self.engine.counters().receives_without_buffer += 1;
                    self.connections.mark_starved(id);
                }
                Err(_) => self.fail(id),
            }
        }
        // Always return a selected buffer, whatever the outcome and the connection's state.
        if let Some(buffer) = buffer {
            self.engine.give_back(buffer);
        }
        self.connections.settle(id);
    }

    fn received_into(
        &mut self,
        id: ConnectionId,
        buffer: BytesMut,
        result: Result<usize, i32>,
        emptied: bool,
    ) {
        if self.receive_ended(id, emptied) {
            match result {
                Ok(count) => {
                    let data = Received::Filled(filled(buffer, count));
                    self.event(Event::Received { connection: id, data });
                }
                Err(_) => self.fail(id),
            }
        }
        self.connections.settle(id);
    }

    /// Marks the receive as completed. Returns whether its outcome should be delivered.
    fn receive_ended(&mut self, id: ConnectionId, emptied: bool) -> bool {
        let connection = self.connections.get(id);
        connection.receive = Receive::Idle;
        connection.is_drained = emptied;
        connection.phase == Phase::Open
    }

    fn sent(&mut self, id: ConnectionId, mut outgoing: Outgoing, result: Result<usize, i32>) {
        let connection = self.connections.get(id);
        connection.send = None;
        match result {
            Ok(count) if outgoing.advance(count) => {
                let segments = outgoing.into_segments();
                self.event(Event::Sent { connection: id, segments });
            }
            Ok(count) if count > 0 => self.continue_send(id, outgoing),
            Ok(_) | Err(_) => {
                connection.unsent.extend(outgoing.into_segments());
                self.fail(id);
            }
        }
        self.connections.settle(id);
    }

    /// Sends the rest of a partial send.
    fn continue_send(&mut self, id: ConnectionId, outgoing: Outgoing) {
        let connection = self.connections.get(id);
        let socket = connection.as_raw_fd();
        connection.send = Some(self.engine.start(Operation::Send { connection: id, socket, outgoing }));
    }

    /// Marks a connection as ended by the peer or the network, and shuts it down.
    fn fail(&mut self, id: ConnectionId) {
        let connection = self.connections.get(id);
        if connection.phase == Phase::Open {
            connection.phase = Phase::Failed;
        }
        connection.shut_down();
    }

    #[inline(never)]
    fn handle_doorbell(&mut self) {
        if self.doorbell.shutdown_requested() && !self.shutdown_delivered {
            self.shutdown_delivered = true;
            self.event(Event::Shutdown);
        }
        while let Some(inspected) = self.background.as_mut().and_then(Background::poll) {
            self.event(Event::Inspected { inspected });
        }
        while let Some(compacted) = self.background.as_mut().and_then(Background::poll_compacted) {
            self.event(Event::Compacted { compacted });
        }
        while let Some((token, result)) = self.computations.poll() {
            self.event(Event::Computed { token, result });
        }
        self.handle_resolved();
        self.arm_doorbell();
    }

    /// Handles a failed wake-up. A shard that has exited needs none. Any other must be woken, or its mail would never be handled.
    fn wake_failed(&mut self, shard: ShardId, result: Result<usize, i32>) {
        match result {
            Ok(_) | Err(libc::EOWNERDEAD | libc::EBADFD | libc::ECANCELED) => {}
            Err(libc::ENOMEM | libc::EAGAIN | libc::EOVERFLOW) => self.wake(shard),
            Err(errno) => panic!("waking shard {shard} failed: {}", std::io::Error::from_raw_os_error(errno)),
        }
    }
}

const fn class(protocol: Listener) -> ConnectionClass {
    match protocol {
        Listener::Native | Listener::Kafka | Listener::KafkaTls => ConnectionClass::Client,
        Listener::Peer => ConnectionClass::Peer,
    }
}

/// Treats the error `already`, which means that the step was already done, as success.
fn ignore_errno(already: i32, result: Result<usize, i32>) -> Result<(), i32> {
    match result {
        Err(errno) if errno != already => Err(errno),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Takes ownership of a descriptor returned by a completion.
pub(super) fn adopt(descriptor: usize) -> OwnedFd {
    let descriptor = i32::try_from(descriptor).expect("a completion's result has 31 bits");
    // SAFETY: a successful accept or open created this descriptor for us, and each completion is processed once.
    unsafe { OwnedFd::from_raw_fd(descriptor) }
}

/// Returns the addresses of a connection, or `None` if it is already gone.
fn ends(socket: &OwnedFd) -> Option<Ends> {
    let socket = SockRef::from(socket);
    let local = socket.local_addr().ok()?.as_socket()?;
    let remote = socket.peer_addr().ok()?.as_socket()?;
    Some(Ends { local, remote })
}

/// Extends `buffer` by the `count` bytes that the kernel has written after its contents.
fn filled(mut buffer: BytesMut, count: usize) -> BytesMut {
    let length = buffer.len() + count;
    assert!(length <= buffer.capacity(), "the kernel writes within the spare capacity that it was given");
    // SAFETY: the length is within capacity, as asserted. A completion with `count` means that the kernel has written that many bytes from
    // the start of the spare capacity, which is where the operation pointed it.
    unsafe { buffer.set_len(length) };
    buffer
}
