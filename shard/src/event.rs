//! The events that the event loop delivers to logic.

use core::fmt;
use core::net::SocketAddr;

use bytes::{Bytes, BytesMut};
pub use ringmain_base::connection::ConnectionId;
use ringmain_wire::ids::ShardId;

use crate::compaction::Compacted;
use crate::computation::{ComputationError, ComputationToken, Outcome};
use crate::effect::{DialToken, FileToken};
use crate::inspection::Inspected;

/// An event for a shard's logic. `M` is the type of cross-shard messages.
#[derive(Debug)]
pub enum Event<'a, M> {
    /// A client connected. Nothing is received until logic requests it.
    Accepted {
        /// The id assigned to the connection.
        connection: ConnectionId,
        /// The listener that accepted it.
        listener: Listener,
        /// The local and remote addresses. `None` if they are not needed.
        ends: Option<Ends>,
        /// The TLS details. `None` for a plaintext connection.
        encryption: Option<Encryption>,
    },
    /// The connection requested with [`Effect::Connect`](crate::effect::Effect::Connect) is established. From now on it behaves like an
    /// accepted one.
    Connected {
        /// The token of the request.
        dial: DialToken,
        /// The id assigned to the connection.
        connection: ConnectionId,
        /// The TLS details. `None` for a plaintext connection.
        encryption: Option<Encryption>,
    },
    /// A connection attempt failed, and its resources have been released.
    ConnectFailed {
        /// The token of the request.
        dial: DialToken,
        /// The cause of the failure.
        error: DialError,
    },
    /// A receive completed. No bytes means that the peer has finished sending.
    Received {
        /// The connection that received the data.
        connection: ConnectionId,
        /// The received data.
        data: Received<'a>,
    },
    /// A send completed in full.
    Sent {
        /// The connection that sent the data.
        connection: ConnectionId,
        /// The sent segments, so that their memory can be returned to the shard that owns it.
        segments: Vec<Bytes>,
    },
    /// A connection was closed on request, was reset, or failed. It has no operations in flight. Pending effects for it were discarded, and
    /// no later effect may refer to it.
    Closed {
        /// The closed connection. Its id is never reused.
        connection: ConnectionId,
        /// All segments of a send that did not complete.
        unsent: Vec<Bytes>,
    },
    /// A file operation completed.
    File {
        /// The token it was started with.
        token: FileToken,
        /// The result of the operation.
        result: Result<FileOutcome, FileError>,
    },
    /// An inspection ended.
    Inspected {
        /// The result of the inspection.
        inspected: Inspected,
    },
    /// A compaction has written a segment, or has ended.
    Compacted {
        /// The partition and the progress of its compaction.
        compacted: Compacted,
    },
    /// A computation completed.
    Computed {
        /// The token it was started with.
        token: ComputationToken,
        /// The result of the computation.
        result: Result<Outcome, ComputationError>,
    },
    /// A message from another shard.
    Mail {
        /// The sending shard.
        from: ShardId,
        /// The message.
        mail: M,
    },
    /// A shutdown request: finish the accepted work, then stop.
    Shutdown,
}

/// The bytes of one receive.
#[derive(Debug)]
pub enum Received<'a> {
    /// Borrowed for the duration of this event. Empty if the peer has finished sending.
    Lent(&'a [u8]),
    /// The supplied buffer with the new bytes appended. Its length is unchanged if the peer has finished sending.
    Filled(BytesMut),
}

/// The listener that accepted a connection, which determines its protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Listener {
    /// The native protocol, on the port shared by all shards or on the shard's own port.
    Native,
    /// The inter-node protocol, on the shard's own port for it.
    Peer,
    /// The Kafka protocol, on another port shared by all shards. Its connections need their addresses, both for advertising and for
    /// describing clients.
    Kafka,
    /// The Kafka protocol, on a TLS-only port.
    KafkaTls,
}

/// The details of an encrypted connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// The peer's certificate chain in DER, its own certificate first. Empty if it presented none.
    pub certificates: Vec<Bytes>,
    /// The host name that the client asked for (SNI).
    pub server_name: Option<String>,
}

/// The addresses of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    /// The address that the client connected to, as seen on this host.
    pub local: SocketAddr,
    /// The client's address.
    pub remote: SocketAddr,
}

/// Why a connection could not be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DialError {
    /// The host is reachable, but nothing listens on the port.
    Refused,
    /// The attempt timed out.
    TimedOut,
    /// The address is malformed or its name cannot be resolved. The string has the details.
    Unresolved(String),
    /// The process is out of descriptors, threads or memory, or has reached its connection limit.
    Exhausted,
    /// The network failed, with the operating system's error number.
    Failed(i32),
    /// An encrypted connection could not be established. The string has the reason.
    Insecure(String),
}

impl fmt::Display for DialError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused => out.write_str("connection refused"),
            Self::TimedOut => out.write_str("no answer in time"),
            Self::Unresolved(problem) => out.write_str(problem),
            Self::Exhausted => out.write_str("no descriptor, thread or memory is left for it"),
            Self::Failed(number) => write!(out, "{}", std::io::Error::from_raw_os_error(*number)),
            Self::Insecure(problem) => write!(out, "no encrypted connection: {problem}"),
        }
    }
}

impl core::error::Error for DialError {}

/// The result of a successful file operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileOutcome {
    /// The operation completed and returns no data.
    Done,
    /// The bytes read. Fewer than requested means the end of the file.
    Read(Bytes),
    /// The status of a file.
    Status {
        /// The number of hard links.
        links: u32,
        /// The size of the file.
        bytes: u64,
    },
}

/// Error numbers that indicate an unusable path (errno(3)).
const EPERM: i32 = 1;
const ENOENT: i32 = 2;
const EACCES: i32 = 13;
const EBUSY: i32 = 16;
const ENOTDIR: i32 = 20;
const EISDIR: i32 = 21;
const ELOOP: i32 = 40;
/// Error numbers that indicate an unsupported operation.
const EXDEV: i32 = 18;
const EINVAL: i32 = 22;
const ENOSYS: i32 = 38;
const EOPNOTSUPP: i32 = 95;

/// Why a file operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileError {
    /// No space left on the disk (`ENOSPC`, `EDQUOT`).
    Full,
    /// Nothing was opened or read, because the process or the system has no descriptor or no memory left (`EMFILE`,
    /// `ENFILE`, `ENOMEM`).
    Exhausted,
    /// The directory to be removed is not empty (`ENOTEMPTY`).
    NotEmpty,
    /// The device or filesystem failed, with the operating system's error number.
    Failed(i32),
    /// Fewer bytes were read or written than required.
    Short,
    /// Neither copy of the table in a linked segment's file locates the segment's batches.
    NotInTable,
}

impl FileError {
    /// Returns whether this is a resource shortage, which implies no disk fault and may succeed on retry.
    pub const fn is_shortage(self) -> bool {
        matches!(self, Self::Full | Self::Exhausted)
    }

    /// Returns whether the path is unusable: missing, of the wrong type, in use as a mount point, or not accessible to the broker. Such an
    /// error concerns one file or directory and implies no disk fault.
    pub const fn is_path_error(self) -> bool {
        matches!(self, Self::Failed(EPERM | ENOENT | EACCES | EBUSY | ENOTDIR | EISDIR | ELOOP))
    }

    /// Returns whether the kernel, a system call filter or the filesystem does not support the operation, or it would span two filesystems.
    pub const fn is_unsupported(self) -> bool {
        matches!(self, Self::Failed(EPERM | EXDEV | EINVAL | ENOSYS | EOPNOTSUPP))
    }

    /// Returns whether the path does not exist.
    pub const fn is_missing(self) -> bool {
        matches!(self, Self::Failed(ENOENT))
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => out.write_str("no room on the disk"),
            Self::Exhausted => out.write_str("no descriptor or no memory is left for it"),
            Self::NotEmpty => out.write_str("the directory is not empty"),
            Self::Failed(number) => write!(out, "{}", std::io::Error::from_raw_os_error(*number)),
            Self::Short => out.write_str("fewer bytes were read or written than there have to be"),
            Self::NotInTable => out.write_str("the table at its end, which locates its batches, is damaged"),
        }
    }
}

impl core::error::Error for FileError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_numbers_are_described() {
        assert_eq!(DialError::Failed(113).to_string(), "No route to host (os error 113)");
    }
}
