//! The errors of a test broker.

use std::path::PathBuf;
use std::{fmt, io};

use ringmain_client::ClientError;
use ringmain_server::serve::ServeError;

/// The reason a [`TestBroker`](crate::TestBroker) cannot start or stop. `unwrap` prints it as a readable message.
#[non_exhaustive]
pub enum TestBrokerError {
    /// The temporary directory cannot be created.
    Directory {
        /// The parent directory.
        parent: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// No free ports were found.
    Ports(io::Error),
    /// The broker itself has failed.
    Broker(ServeError),
    /// A topic was not created.
    Topic {
        /// The topic's name.
        name: String,
        /// The cause.
        error: ClientError,
    },
}

impl fmt::Display for TestBrokerError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory { parent, error } => write!(
                out,
                "cannot make a directory for the test broker in {}: {error}; name another place with TMPDIR or `directory_in`",
                parent.display()
            ),
            Self::Ports(error) => {
                write!(out, "no ports of 127.0.0.1 for the test broker: {error}; run fewer tests at a time")
            }
            Self::Broker(error) => {
                write!(out, "the test broker has failed: {error}")?;
                error.hint().map_or(Ok(()), |hint| write!(out, "; {hint}"))
            }
            Self::Topic { name, error } => {
                write!(out, "the test broker has not created topic {name:?}: {error}")
            }
        }
    }
}

impl fmt::Debug for TestBrokerError {
    /// Uses the `Display` text, because tests print errors with `Debug`.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

impl std::error::Error for TestBrokerError {}
