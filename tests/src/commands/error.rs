//! Errors from command line trials.

use core::fmt;
use std::io;

use ringmain_tests::process::BrokerError;

/// A command misbehaved, or the trial could not be run.
#[derive(Debug)]
pub enum CommandsError {
    /// A guarantee was violated.
    Broken {
        /// Description of the violation.
        promise: String,
    },
    /// The broker failed to start, exited unexpectedly, or did not stop.
    Broker(BrokerError),
    /// A file, process or port could not be accessed.
    Io {
        /// The operation in progress.
        during: &'static str,
        /// The OS error.
        error: io::Error,
    },
}

impl CommandsError {
    pub(super) fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { during, error }
    }

    pub(super) fn broken(promise: impl Into<String>) -> Self {
        Self::Broken { promise: promise.into() }
    }
}

impl From<BrokerError> for CommandsError {
    fn from(error: BrokerError) -> Self {
        Self::Broker(error)
    }
}

impl fmt::Display for CommandsError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken { promise } => write!(out, "BROKEN: {promise}"),
            Self::Broker(error) => write!(out, "BROKEN: {error}"),
            Self::Io { during, error } => write!(out, "{during}: {error}"),
        }
    }
}

impl core::error::Error for CommandsError {}
