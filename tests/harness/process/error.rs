//! Errors from running a broker process.

use core::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A broker misbehaved or could not be run.
#[derive(Debug)]
pub enum BrokerError {
    /// The broker misbehaved.
    Problem {
        /// What went wrong.
        problem: BrokerProblem,
        /// Path of the broker's log.
        log: PathBuf,
        /// The last line of the log.
        said: String,
    },
    /// The broker's process or log could not be accessed.
    Io {
        /// The operation in progress.
        during: &'static str,
        /// The OS error.
        error: io::Error,
    },
}

/// A way in which a broker misbehaved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerProblem {
    /// The broker exited before it was ready.
    EndedWhileStarting,
    /// The broker was not ready in time.
    NotReady,
    /// The broker printed something other than its ready line.
    UnexpectedOutput,
    /// The broker exited without being stopped.
    ExitedUnexpectedly,
    /// The broker took too long to stop.
    NotStopped,
    /// The broker was stopped and exited with a failure.
    StoppedBadly,
    /// The broker should have exited but kept running.
    DidNotExit,
    /// The broker exited as expected, but with a panic, a signal or a success code.
    WrongExitStatus,
}

impl BrokerError {
    /// Returns a function that names the operation of an IO error.
    pub fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { during, error }
    }

    /// Creates an error that includes the last line of the log, because the log may be gone when the error is read.
    pub(super) fn problem(problem: BrokerProblem, log: &Path) -> Self {
        let text = fs::read_to_string(log).unwrap_or_default();
        let said = text.lines().next_back().unwrap_or_default().to_owned();
        Self::Problem { problem, log: log.to_owned(), said }
    }
}

impl fmt::Display for BrokerProblem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::EndedWhileStarting => "ended while starting",
            Self::NotReady => "did not become ready",
            Self::UnexpectedOutput => "printed something else than that it is ready",
            Self::ExitedUnexpectedly => "ended by itself",
            Self::NotStopped => "did not stop in time",
            Self::StoppedBadly => "did not stop well",
            Self::DidNotExit => "served on",
            Self::WrongExitStatus => "did not end as one does whose storage failed",
        })
    }
}

impl fmt::Display for BrokerError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Problem { problem, log, said } => {
                write!(out, "the broker {problem}; its log is {} and ends with {said:?}", log.display())
            }
            Self::Io { during, error } => write!(out, "{during}: {error}"),
        }
    }
}

impl core::error::Error for BrokerError {}

impl From<BrokerError> for io::Error {
    fn from(error: BrokerError) -> Self {
        Self::other(error)
    }
}
