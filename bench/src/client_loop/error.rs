//! Errors that end a run early.

use std::fmt;
use std::io;

use crate::target::ProtocolError;

/// Why a run ended early.
#[derive(Debug)]
pub enum LoopError {
    /// A system call failed.
    Io {
        /// The operation that failed.
        during: &'static str,
        /// The operating system's error.
        error: io::Error,
    },
    /// The target closed a connection.
    Closed {
        /// The connection's index, from 0: producers first, then consumers.
        connection: usize,
        /// Number of requests on the connection without a response.
        pending: usize,
    },
    /// A response matched no request in flight.
    Unsolicited {
        /// The connection on which the response arrived.
        connection: usize,
    },
    /// A response could not be decoded.
    Protocol(ProtocolError),
    /// A consumer received a record that this run did not write, or that was altered in transit.
    Foreign {
        /// Topic and partition, both from 0.
        partition: (u32, u32),
        /// The size of the record's value.
        value_bytes: usize,
    },
}

impl fmt::Display for LoopError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { during, error } => write!(out, "{during}: {error}"),
            Self::Closed { connection, pending } => {
                write!(out, "the target closed connection {connection} with {pending} requests unanswered")
            }
            Self::Unsolicited { connection } => {
                write!(out, "the target answered on connection {connection} without a request")
            }
            Self::Protocol(error) => error.fmt(out),
            Self::Foreign { partition: (topic, index), value_bytes } => write!(
                out,
                "partition {index} of topic {topic} gave a record of {value_bytes} bytes that this run did not write"
            ),
        }
    }
}

impl std::error::Error for LoopError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io { error, .. } => Some(error),
            Self::Protocol(error) => Some(error),
            Self::Closed { .. } | Self::Unsolicited { .. } | Self::Foreign { .. } => None,
        }
    }
}

impl From<ProtocolError> for LoopError {
    fn from(error: ProtocolError) -> Self {
        Self::Protocol(error)
    }
}
