//! What logic is told.

use core::fmt;
use core::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use ringmain_wire::ids::ShardId;

use crate::compaction::Compacted;
use crate::computation::{ComputationToken, Outcome, Uncomputed};
use crate::effect::{DialToken, FileToken};
use crate::inspection::Inspected;

/// Something that happened. `M` is what travels between shards.
#[derive(Debug)]
pub enum Event<'a, M> {
    /// A client connected. Nothing is received until logic asks for it.
    Accepted {
        /// Its name from now on.
        connection: ConnectionId,
        /// Where it came in.
        listener: Listener,
        /// Both ends of it; none where nobody needs to know.
        ends: Option<Ends>,
        /// How it is encrypted; none if it is plain.
        encryption: Option<Encryption>,
    },
    /// The connection that [`Effect::Connect`](crate::effect::Effect::Connect) asked for stands. From now on it is as one
    /// that was accepted.
    Connected {
        /// Which was asked for.
        dial: DialToken,
        /// Its name from now on.
        connection: ConnectionId,
        /// How it is encrypted; none if it is plain.
        encryption: Option<Encryption>,
    },
    /// It does not, and nothing of it is left.
    ConnectFailed {
        /// Which was asked for.
        dial: DialToken,
        /// Why.
        error: DialError,
    },
    /// A receive ended with bytes, or with none: the peer sends no more.
    Received {
        /// Where.
        connection: ConnectionId,
        /// What.
        data: Received<'a>,
    },
    /// A send is out whole.
    Sent {
        /// Where.
        connection: ConnectionId,
        /// The segments, so that memory goes back to the shard that owns it.
        segments: Vec<Bytes>,
    },
    /// A connection is gone: closed as asked, reset, or failed. Nothing is under way on it any more. Effects that named
    /// it before this event came to nothing; none may name it afterwards.
    Closed {
        /// Which; the name is never used again.
        connection: ConnectionId,
        /// All segments of a send that did not get out whole.
        unsent: Vec<Bytes>,
    },
    /// A file operation ended.
    File {
        /// The token it was started with.
        token: FileToken,
        /// What came of it.
        result: Result<FileOutcome, FileError>,
    },
    /// An inspection ended.
    Inspected {
        /// What it found.
        inspected: Inspected,
    },
    /// A compaction has written a segment, or has ended.
    Compacted {
        /// Which, and what.
        compacted: Compacted,
    },
    /// A computation has ended.
    Computed {
        /// The token it was started with.
        token: ComputationToken,
        /// What it gave.
        result: Result<Outcome, Uncomputed>,
    },
    /// A message from another shard.
    Mail {
        /// From whom.
        from: ShardId,
        /// What.
        mail: M,
    },
    /// Finish what was accepted, then stop.
    Shutdown,
}

/// Bytes of one receive.
#[derive(Debug)]
pub enum Received<'a> {
    /// Lent for this event; empty when the peer sends no more.
    Lent(&'a [u8]),
    /// The buffer that was given, longer than before; of the same length when the peer sends no more.
    Filled(BytesMut),
}

/// A connection: slot and generation, so that a late completion never meets a successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// Index of its slot; small and reused.
    pub slot: u32,
    /// Rises with every reuse of the slot.
    pub generation: u32,
}

/// Which protocol a connection speaks, by the listener it came in on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Listener {
    /// The native protocol, on the port all shards share or the shard's own.
    Native,
    /// The protocol between nodes, on the shard's own port for it.
    Peer,
    /// The Kafka protocol, on another port that all shards share. Its clients are told addresses, and told of.
    Kafka,
    /// The same, on a port for encrypted connections alone.
    KafkaTls,
}

/// What is known of an encrypted connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// The certificates that the other end has shown, as DER, its own first; none if it has shown none.
    pub certificates: Vec<Bytes>,
}

/// The addresses of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    /// What the client has dialled, as far as that arrives here.
    pub local: SocketAddr,
    /// The client's.
    pub remote: SocketAddr,
}

/// Why a connection could not be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DialError {
    /// The host is there, and nobody listens.
    Refused,
    /// Nobody answered in time.
    TimedOut,
    /// The address is not one, or has a name that leads nowhere; the text says what.
    Unresolved(String),
    /// The process has no descriptor, no thread or no memory left for it, or as many connections as it may have.
    Exhausted,
    /// The network failed, with the operating system's error number.
    Failed(i32),
    /// No encrypted connection can be had; the text says why.
    Insecure(String),
}

impl fmt::Display for DialError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused => out.write_str("connection refused"),
            Self::TimedOut => out.write_str("no answer in time"),
            Self::Unresolved(problem) => out.write_str(problem),
            Self::Exhausted => out.write_str("no descriptor, thread or memory is left for it"),
            Self::Failed(number) => write!(out, "operating system error {number}"),
            Self::Insecure(problem) => write!(out, "no encrypted connection: {problem}"),
        }
    }
}

impl core::error::Error for DialError {}

/// What a file operation gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileOutcome {
    /// It is done.
    Done,
    /// Bytes read; fewer than asked for mean the end of the file.
    Read(Bytes),
    /// What was asked of a file.
    Status {
        /// How many names it has.
        links: u32,
        /// How long it is.
        bytes: u64,
    },
}

/// The operating system's numbers for paths that lead to nothing that can be used (errno(3)).
const EPERM: i32 = 1;
const ENOENT: i32 = 2;
const EACCES: i32 = 13;
const EBUSY: i32 = 16;
const ENOTDIR: i32 = 20;
const EISDIR: i32 = 21;
const ELOOP: i32 = 40;
/// The same for operations that are not known.
const EXDEV: i32 = 18;
const EINVAL: i32 = 22;
const ENOSYS: i32 = 38;
const EOPNOTSUPP: i32 = 95;

/// Why a file operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileError {
    /// No room on the disk (`ENOSPC`, `EDQUOT`).
    Full,
    /// Nothing was opened or read, because the process or the system has no descriptor or no memory left (`EMFILE`,
    /// `ENFILE`, `ENOMEM`).
    Exhausted,
    /// A directory to be removed holds something (`ENOTEMPTY`).
    NotEmpty,
    /// The device or filesystem failed, with the operating system's error number.
    Failed(i32),
    /// Fewer bytes were read or written than there have to be.
    Short,
    /// A segment shares its file, and neither copy of the table there says where its batches lie.
    Unlisted,
}

impl FileError {
    /// Whether it says nothing about the disk's health, and the same may succeed later.
    pub const fn is_shortage(self) -> bool {
        matches!(self, Self::Full | Self::Exhausted)
    }

    /// Whether it says that a path leads to nothing that could be used: it is missing, something else than it should be, in use
    /// as a mount point, or closed to the broker. That is told of one file or directory and says nothing about the disk's health.
    pub const fn is_about_path(self) -> bool {
        matches!(self, Self::Failed(EPERM | ENOENT | EACCES | EBUSY | ENOTDIR | EISDIR | ELOOP))
    }

    /// Whether the kernel, a filter of system calls or the filesystem does not know the operation, or it would have to span two filesystems.
    pub const fn is_unsupported(self) -> bool {
        matches!(self, Self::Failed(EPERM | EXDEV | EINVAL | ENOSYS | EOPNOTSUPP))
    }

    /// Whether there is nothing of that name.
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
            Self::Failed(number) => write!(out, "operating system error {number}"),
            Self::Short => out.write_str("fewer bytes were read or written than there have to be"),
            Self::Unlisted => {
                out.write_str("the table at its end, which says where its batches lie, is damaged")
            }
        }
    }
}

impl core::error::Error for FileError {}
