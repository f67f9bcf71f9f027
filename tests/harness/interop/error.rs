//! Errors of the interoperability tests.

use core::fmt;
use std::io;

use crate::process::BrokerError;

/// A client or the broker was unavailable or did not respond.
#[derive(Debug)]
pub enum InteropError {
    /// A client could not be installed.
    Install {
        /// The name of the package.
        what: &'static str,
        /// What went wrong.
        problem: String,
    },
    /// A client's program exited, timed out, or reported an error.
    Client {
        /// The name of the client.
        client: &'static str,
        /// What it did.
        problem: String,
    },
    /// All responses arrived, but a result was wrong.
    Wrong(String),
    /// The broker did not start, exited unexpectedly, or did not stop.
    Broker(BrokerError),
    /// Three nodes failed to form or re-form a cluster.
    Cluster(String),
    /// An operation on a file, process or port failed.
    Io {
        /// The operation that failed.
        during: &'static str,
        /// The error from the operating system.
        error: io::Error,
    },
}

impl InteropError {
    /// Returns a function that names the operation of an IO error.
    pub fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { during, error }
    }

    /// Returns the error of a client's program.
    pub fn client(client: &'static str, problem: impl Into<String>) -> Self {
        Self::Client { client, problem: problem.into() }
    }
}

impl From<BrokerError> for InteropError {
    fn from(error: BrokerError) -> Self {
        Self::Broker(error)
    }
}

impl fmt::Display for InteropError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Install { what, problem } => write!(out, "installing {what}: {problem}"),
            Self::Client { client, problem } => write!(out, "{client}: {problem}"),
            Self::Wrong(what) => out.write_str(what),
            Self::Broker(error) => write!(out, "BROKEN: {error}"),
            Self::Cluster(error) => write!(out, "BROKEN: {error}"),
            Self::Io { during, error } => write!(out, "{during}: {error}"),
        }
    }
}

impl core::error::Error for InteropError {}
