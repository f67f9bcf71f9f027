//! Tracks the attempts to send one batch or request.

use ringmain_wire::native::errors::ErrorCode;

use crate::error::ClientError;
use crate::progress::{Failure, Progress};

/// Counts attempts, and how many of them are known to have had no effect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AttemptTracker {
    sent: u32,
    refused: u32,
}

impl AttemptTracker {
    /// Records that an attempt was handed to a connection.
    pub(super) const fn handle_sent(&mut self) {
        self.sent = self.sent.saturating_add(1);
    }

    /// Records that an attempt had no effect.
    pub(super) const fn handle_refused(&mut self) {
        self.refused = self.refused.saturating_add(1);
    }

    /// Handles a rejected request. A timeout is the only rejection after which the request may still have been executed.
    pub(super) fn handle_request_error(&mut self, error: &ClientError) {
        if error.code() != ErrorCode::TimedOut {
            self.handle_refused();
        }
    }

    /// Marks a failed request's error with how far it got. An unknown outcome is mentioned only if the request `changes` something.
    pub(super) fn explain(self, failure: Failure, changes: bool) -> ClientError {
        match (self.progress(), failure) {
            (Progress::Unknown, Failure::Error(error)) if !changes => error,
            // The rejections may include that of a controller which lost its leadership after it had replicated the change.
            (Progress::Refused, failure @ Failure::Timeout { .. }) => failure.into_error(Progress::Unknown),
            (progress, failure) => failure.into_error(progress),
        }
    }

    /// Returns how far the batch or request got, if it is abandoned now.
    pub(super) const fn progress(self) -> Progress {
        match self.sent {
            0 => Progress::NotSent,
            sent if sent == self.refused => Progress::Refused,
            _ => Progress::Unknown,
        }
    }
}
