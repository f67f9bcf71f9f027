//! Non-blocking socket system calls for the epoll engine.
#![expect(unsafe_code, reason = "sendmsg with a list of segments that outlives the call")]

use std::io;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd, RawFd};

use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::{RecvFlags, SendFlags, SocketFlags, accept_with, recv, send};
use socket2::{SockAddr, SockRef};

use super::borrow;
use super::watched::{Direction, Owner};
use crate::ring::operations::Operation;
use crate::ring::outgoing::{Outgoing, Piece};
use crate::ring::pacing::CHUNK_BYTES;

/// The outcome of attempting an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The operation has ended.
    Ended {
        /// A count or a descriptor, or the operating system's error number.
        result: Result<usize, i32>,
        /// There is no more to read, as far as is known.
        emptied: bool,
    },
    /// The operation would block.
    Waits,
}

/// Returns an operation's descriptor, the descriptor's owner and the readiness that the operation waits for.
///
/// # Panics
/// Panics for a file operation, which does not use epoll.
pub(super) fn position(operation: &Operation) -> (RawFd, Owner, Direction) {
    match operation {
        Operation::Accept { socket, .. } => (*socket, Owner::Shard, Direction::In),
        Operation::ReadDoorbell { doorbell, .. } => (*doorbell, Owner::Shard, Direction::In),
        Operation::Connect { socket, .. } => (socket.as_raw_fd(), Owner::Dial, Direction::Out),
        Operation::ReceiveProvided { connection, socket, .. }
        | Operation::ReceiveInto { connection, socket, .. } => {
            (*socket, Owner::Connection(*connection), Direction::In)
        }
        Operation::Send { connection, socket, .. } => {
            (*socket, Owner::Connection(*connection), Direction::Out)
        }
        Operation::File { .. } => unreachable!("files are the threads' matter"),
    }
}

/// Makes `socket` non-blocking, for accept and connect, which have no per-call flag for it.
pub(super) fn make_nonblocking(socket: RawFd) {
    ioctl_fionbio(borrow(socket), true).expect("every socket can be asked not to block");
}

/// Attempts `operation`. A receive without its own buffer writes to `lent`.
pub(super) fn attempt(operation: &mut Operation, lent: &mut [u8]) -> Attempt {
    loop {
        let attempt = attempt_once(operation, lent);
        if !matches!(attempt, Attempt::Ended { result: Err(libc::EINTR), .. }) {
            return attempt;
        }
    }
}

fn attempt_once(operation: &mut Operation, lent: &mut [u8]) -> Attempt {
    match operation {
        Operation::Accept { socket, .. } => {
            ended(accept_with(borrow(*socket), SocketFlags::CLOEXEC).map(number), false)
        }
        Operation::Connect { socket, address, .. } => connect(socket, address),
        Operation::ReceiveProvided { socket, .. } => {
            let length = lent.len();
            received(recv(borrow(*socket), lent, RecvFlags::DONTWAIT).map(|(_, count)| count), length)
        }
        Operation::ReceiveInto { socket, buffer, .. } => {
            let spare = buffer.spare_capacity_mut();
            let length = spare.len().min(CHUNK_BYTES);
            let count = recv(borrow(*socket), &mut spare[..length], RecvFlags::DONTWAIT);
            received(count.map(|(_, count)| count), length)
        }
        Operation::Send { socket, outgoing, .. } => ended(send_chunk(*socket, outgoing), false),
        // The eventfd's counter is irrelevant; only the wake-up matters.
        Operation::ReadDoorbell { .. } => ended(Ok(0), true),
        Operation::File { .. } => unreachable!("files are the threads' matter"),
    }
}

/// Converts the result of a receive. A receive that fills less than `capacity` has drained the socket.
fn received(count: Result<usize, Errno>, capacity: usize) -> Attempt {
    ended(count, count.is_ok_and(|count| count < capacity))
}

fn ended(outcome: Result<usize, Errno>, emptied: bool) -> Attempt {
    match outcome {
        Err(Errno::AGAIN) => Attempt::Waits,
        outcome => Attempt::Ended { result: outcome.map_err(Errno::raw_os_error), emptied },
    }
}

/// Starts connecting or, when called again, returns the outcome that the kernel reports.
fn connect(socket: &OwnedFd, address: &SockAddr) -> Attempt {
    let outcome = match SockRef::from(socket).connect(address) {
        Ok(()) => Ok(0),
        Err(error) => Err(errno_of(&error)),
    };
    match outcome {
        Err(Errno::INPROGRESS | Errno::ALREADY) => Attempt::Waits,
        Err(Errno::ISCONN) => ended(Ok(0), false),
        outcome => ended(outcome, false),
    }
}

fn send_chunk(socket: RawFd, outgoing: &mut Outgoing) -> Result<usize, Errno> {
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    match outgoing.next_send() {
        Piece::One(bytes) => send(borrow(socket), bytes, flags),
        Piece::Several(message) => {
            // SAFETY: the message points to a list of segments, and `outgoing` keeps both alive. The call only reads them.
            let sent = unsafe { libc::sendmsg(socket, message, flags.bits().cast_signed()) };
            usize::try_from(sent).map_err(|_| last_error())
        }
    }
}

/// Returns the errno of the libc call that just failed.
pub(super) fn last_error() -> Errno {
    errno_of(&io::Error::last_os_error())
}

fn errno_of(error: &io::Error) -> Errno {
    Errno::from_io_error(error).unwrap_or(Errno::IO)
}

/// Converts a descriptor into a completion result. Ownership passes to the receiver of the completion.
pub(super) fn number(descriptor: OwnedFd) -> usize {
    usize::try_from(descriptor.into_raw_fd()).expect("open descriptors are not negative")
}
