//! The events that are delivered to a shard in its next loop iteration.

use bytes::{Bytes, BytesMut};
use ringmain_shard::compaction::Compacted;
use ringmain_shard::computation::{ComputationError, ComputationToken, Outcome};
use ringmain_shard::effect::{DialToken, FileToken};
use ringmain_shard::event::{ConnectionId, DialError, Ends, FileError, FileOutcome, Listener};

/// An event that waits for a shard's next iteration.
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
    Compacted { compacted: Compacted },
    Shutdown,
}

impl Arrival {
    /// Returns the live connection that this event concerns, if any.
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
            | Self::Compacted { .. }
            | Self::Shutdown => None,
        }
    }
}
