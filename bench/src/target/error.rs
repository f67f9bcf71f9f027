//! Why a target cannot be measured.

use std::fmt;
use std::io;

use ringmain_client::TlsProblem;

/// Why a target cannot be measured, by who has to act.
#[derive(Debug)]
pub enum TargetError {
    /// The URL is not one of a target, or asks for something that the target does not have.
    Url {
        /// The URL.
        url: String,
        /// What is wrong, and what would be right.
        message: String,
    },
    /// The scenario asks for something that the target does not have.
    Unsupported {
        /// What, and of which target.
        message: String,
    },
    /// Nobody answers there.
    Connect {
        /// Host and port, or the address.
        address: String,
        /// The kernel's answer.
        error: io::Error,
    },
    /// Somebody answers there, and not over TLS as was wanted.
    Tls {
        /// The address.
        address: String,
        /// What stood in the way.
        problem: TlsProblem,
    },
    /// A system call failed.
    Io {
        /// What was being done.
        during: &'static str,
        /// The kernel's answer.
        error: io::Error,
    },
    /// The broker refused the request.
    Refused {
        /// What was asked, such as `CreateTopics`.
        request: String,
        /// What the broker says about it.
        message: String,
    },
    /// The broker said something that cannot be understood.
    Protocol(ProtocolError),
}

impl fmt::Display for TargetError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url { url, message } => write!(out, "{url}: {message}"),
            Self::Unsupported { message } => out.write_str(message),
            Self::Connect { address, error } => {
                write!(out, "no broker at {address}: {error}; start it first")
            }
            Self::Tls { address, problem } => {
                write!(out, "no encrypted connection to {address}: {problem}; {}", problem.remedy())
            }
            Self::Io { during, error } => write!(out, "{during}: {error}"),
            Self::Refused { request, message } => write!(out, "{request} was refused: {message}"),
            Self::Protocol(error) => error.fmt(out),
        }
    }
}

impl std::error::Error for TargetError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Connect { error, .. } | Self::Io { error, .. } => Some(error),
            Self::Protocol(error) => Some(error),
            Self::Tls { problem, .. } => Some(problem),
            Self::Url { .. } | Self::Unsupported { .. } | Self::Refused { .. } => None,
        }
    }
}

impl From<ProtocolError> for TargetError {
    fn from(error: ProtocolError) -> Self {
        Self::Protocol(error)
    }
}

/// Bytes that are not what the protocol promises, in words: nobody but a person can do anything about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError {
    message: String,
    has_moved: bool,
}

impl ProtocolError {
    /// `message` says what came and what was expected.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), has_moved: false }
    }

    /// The node understood, and does not serve that any more: another one does, or will.
    pub(crate) fn moved(message: impl Into<String>) -> Self {
        Self { message: message.into(), has_moved: true }
    }

    /// Whether another node can be asked.
    pub(crate) fn has_moved(&self) -> bool {
        self.has_moved
    }
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "unexpected answer from the broker: {}", self.message)
    }
}

impl std::error::Error for ProtocolError {}
