//! Errors from measuring the physical limit.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::client_loop::LoopError;

/// The reason that the limit could not be measured.
#[derive(Debug)]
pub enum LimitError {
    /// An option is invalid.
    Option {
        /// The option's name.
        name: &'static str,
        /// The allowed values.
        wanted: &'static str,
    },
    /// The directory's filesystem keeps nothing after power loss, so there is no durable write to measure.
    NotDurable {
        /// The directory.
        directory: PathBuf,
        /// Its filesystem.
        filesystem: String,
    },
    /// The directory's filesystem does not support direct IO.
    NoDirectIo {
        /// The directory.
        directory: PathBuf,
        /// Its filesystem.
        filesystem: String,
    },
    /// The selected driver (io_uring, or epoll and threads) could not be set up.
    NoRing(io::Error),
    /// Reading or writing the probe file failed.
    File {
        /// The operation in progress.
        during: &'static str,
        /// The probe file's directory.
        directory: PathBuf,
        /// The OS error.
        error: io::Error,
    },
    /// Another system call failed.
    Io {
        /// The operation in progress.
        during: &'static str,
        /// The OS error.
        error: io::Error,
    },
    /// The client of the echo failed.
    Client(LoopError),
    /// The echo never responded to this many requests.
    NoResponse(u64),
}

impl LimitError {
    pub(super) fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { during, error }
    }
}

impl fmt::Display for LimitError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Option { name, wanted } => write!(out, "{name} must be {wanted}"),
            Self::NotDurable { directory, filesystem } => write!(
                out,
                "{} is on {filesystem}, which keeps nothing after power loss; name a directory on a disk with --dir",
                directory.display()
            ),
            Self::NoDirectIo { directory, filesystem } => write!(
                out,
                "{} is on {filesystem}, which does not support O_DIRECT; name a directory on ext4 or xfs with --dir",
                directory.display()
            ),
            Self::NoRing(error) => write!(out, "neither io_uring nor epoll could be set up: {error}"),
            Self::File { during, directory, error } => {
                write!(out, "{during} in {}: {error}", directory.display())
            }
            Self::Io { during, error } => write!(out, "{during}: {error}"),
            Self::Client(error) => write!(out, "the durable echo: {error}"),
            Self::NoResponse(requests) => {
                write!(out, "the durable echo left {requests} requests unanswered; the disk may be stalled")
            }
        }
    }
}

impl std::error::Error for LimitError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::NoRing(error) | Self::File { error, .. } | Self::Io { error, .. } => Some(error),
            Self::Client(error) => Some(error),
            Self::Option { .. } | Self::NotDurable { .. } | Self::NoDirectIo { .. } | Self::NoResponse(_) => {
                None
            }
        }
    }
}
