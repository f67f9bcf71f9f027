//! What a shard is told in its next turn.

use bytes::{Bytes, BytesMut};
use ringmain_shard::computation::{ComputationError, ComputationToken, Outcome};
use ringmain_shard::effect::{DialToken, FileToken};
use ringmain_shard::event::{ConnectionId, DialError, Ends, FileError, FileOutcome, Listener};

/// Something that waits for a shard's next turn.
#[derive(Debug)]
pub(super) enum Arrival {
    Accepted { connection: ConnectionId, listener: Listener, ends: Option<Ends> },
    Connected { dial: DialToken, connection: ConnectionId },
    Failed { dial: DialToken, error: DialError },
    Received { connection: ConnectionId, bytes: Bytes, into: Option<BytesMut> },
    Sent { connection: ConnectionId, segments: Vec<Bytes> },
    Closed { connection: ConnectionId },
    File { token: FileToken, result: Result<FileOutcome, FileError> },
    Computed { token: ComputationToken, result: Result<Outcome, ComputationError> },
    Shutdown,
}

impl Arrival {
    /// The connection that lives and that this is about.
    pub(super) const fn connection(&self) -> Option<ConnectionId> {
        match self {
            Self::Accepted { connection, .. }
            | Self::Connected { connection, .. }
            | Self::Received { connection, .. }
            | Self::Sent { connection, .. } => Some(*connection),
            Self::Failed { .. }
            | Self::Closed { .. }
            | Self::File { .. }
            | Self::Computed { .. }
            | Self::Shutdown => None,
        }
    }
}
