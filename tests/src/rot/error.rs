//! Errors of the corruption test.

use core::fmt;
use std::io;

use ringmain_tests::process::BrokerError;

use super::files::Flip;
use crate::crash::error::CrashError;
use crate::crash::session::SessionError;

/// Why a run failed.
#[derive(Debug)]
pub enum CorruptionError {
    /// The effect of a flipped bit was not reported, or was worse than reported.
    Violation {
        /// The bit.
        flip: String,
        /// What went wrong.
        what: String,
    },
    /// The directory differs from what was acknowledged even before any corruption.
    Unsound(String),
    /// The run covered too little to be meaningful.
    InsufficientCoverage(String),
    /// An operation on the broker, a connection or a file failed.
    Run(CrashError),
}

impl CorruptionError {
    pub(crate) fn io(during: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Run(CrashError::Io { during, error })
    }

    /// Attaches the flipped bit to the error, if the error reports incorrect data.
    pub(super) fn after(self, flip: &Flip) -> Self {
        match self {
            Self::Unsound(what) => Self::Violation { flip: flip.to_string(), what },
            other => other,
        }
    }
}

impl From<CrashError> for CorruptionError {
    fn from(error: CrashError) -> Self {
        Self::Run(error)
    }
}

impl From<BrokerError> for CorruptionError {
    fn from(error: BrokerError) -> Self {
        Self::Run(error.into())
    }
}

impl From<SessionError> for CorruptionError {
    fn from(error: SessionError) -> Self {
        Self::Run(error.into())
    }
}

impl fmt::Display for CorruptionError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violation { flip, what } => write!(out, "VIOLATION: {flip}: {what}"),
            Self::Unsound(what) => write!(out, "the directory that was made is not sound: {what}"),
            Self::InsufficientCoverage(what) => write!(out, "the run proves too little: {what}"),
            Self::Run(error) => write!(out, "{error}"),
        }
    }
}

impl core::error::Error for CorruptionError {}
