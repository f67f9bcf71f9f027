//! Errors of the stress tests: a guarantee was violated, or the run could not continue.

use core::fmt;
use std::io;

use ringmain_tests::process::BrokerError;

use crate::crash::error::CrashError;
use crate::crash::session::SessionError;

/// Why a stress test failed.
#[derive(Debug)]
pub enum SiegeError {
    /// A guarantee was violated.
    Broken {
        /// The guarantee and how it was violated.
        promise: String,
    },
    /// The broker did not start, exited unexpectedly, or did not stop.
    Broker(BrokerError),
    /// The well-behaved client got an error.
    Healthy {
        /// What it was doing.
        during: &'static str,
        /// The error that it got.
        error: SessionError,
    },
    /// One of the test's own requests failed.
    Session(SessionError),
    /// The run's directory or ports are unavailable.
    Workspace(CrashError),
    /// An operation on a file, process or socket failed.
    Io {
        /// The operation that failed.
        during: &'static str,
        /// The error from the operating system.
        error: io::Error,
    },
}

impl SiegeError {
    pub(crate) fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { during, error }
    }

    pub(crate) fn broken(promise: impl Into<String>) -> Self {
        Self::Broken { promise: promise.into() }
    }
}

impl From<BrokerError> for SiegeError {
    fn from(error: BrokerError) -> Self {
        Self::Broker(error)
    }
}

impl From<SessionError> for SiegeError {
    fn from(error: SessionError) -> Self {
        Self::Session(error)
    }
}

impl From<CrashError> for SiegeError {
    fn from(error: CrashError) -> Self {
        Self::Workspace(error)
    }
}

impl fmt::Display for SiegeError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken { promise } => write!(out, "BROKEN: {promise}"),
            Self::Broker(error @ BrokerError::Io { .. }) => write!(out, "{error}"),
            Self::Broker(error) => write!(out, "BROKEN: {error}"),
            Self::Healthy { during, error } => {
                write!(out, "BROKEN: the client that means well, {during}: {error}")
            }
            Self::Session(error) => write!(out, "{error}"),
            Self::Workspace(error) => write!(out, "{error}"),
            Self::Io { during, error } => write!(out, "{during}: {error}"),
        }
    }
}

impl core::error::Error for SiegeError {}
