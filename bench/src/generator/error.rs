//! Errors from running a load against a target.

use std::fmt;
use std::io;

use crate::client_loop::LoopError;
use crate::limit::LimitError;
use crate::scenario::ScenarioError;
use crate::target::TargetError;

/// The reason that a load could not be run against a target.
#[derive(Debug)]
pub enum MeasureError {
    /// The scenario is invalid.
    Scenario(ScenarioError),
    /// The target is unreachable or rejected a request.
    Target(TargetError),
    /// The measured load itself ended early.
    Client(LoopError),
    /// The bare durable echo that targets are compared with failed.
    Limit(LimitError),
    /// A system call failed.
    Io {
        /// The operation in progress.
        during: &'static str,
        /// The OS error.
        error: io::Error,
    },
    /// Another error occurred, and some of the run's topics could not be deleted.
    Left {
        /// The error that ended the run.
        error: Box<MeasureError>,
        /// The remaining topics, each with the reason.
        left: Vec<String>,
    },
}

impl fmt::Display for MeasureError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scenario(error) => error.fmt(out),
            Self::Target(error) => error.fmt(out),
            Self::Client(error) => error.fmt(out),
            Self::Limit(error) => error.fmt(out),
            Self::Io { during, error } => write!(out, "{during}: {error}"),
            Self::Left { error, left } => write!(out, "{error} ({})", left.join(", ")),
        }
    }
}

impl std::error::Error for MeasureError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Scenario(error) => Some(error),
            Self::Target(error) => Some(error),
            Self::Client(error) => Some(error),
            Self::Limit(error) => Some(error),
            Self::Io { error, .. } => Some(error),
            Self::Left { error, .. } => Some(error),
        }
    }
}

impl From<ScenarioError> for MeasureError {
    fn from(error: ScenarioError) -> Self {
        Self::Scenario(error)
    }
}

impl From<TargetError> for MeasureError {
    fn from(error: TargetError) -> Self {
        Self::Target(error)
    }
}

impl From<LoopError> for MeasureError {
    fn from(error: LoopError) -> Self {
        Self::Client(error)
    }
}

impl From<LimitError> for MeasureError {
    fn from(error: LimitError) -> Self {
        Self::Limit(error)
    }
}
