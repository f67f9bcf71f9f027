//! What is known of the attempts at one batch or request.

use ringmain_wire::native::errors::ErrorCode;

use crate::error::ClientError;
use crate::progress::Progress;

/// Counts attempts, and those of them that are known to have left nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tries {
    sent: u32,
    refused: u32,
}

impl Tries {
    /// One is given to a connection.
    pub(super) const fn handle_sent(&mut self) {
        self.sent = self.sent.saturating_add(1);
    }

    /// Nothing of one was done.
    pub(super) const fn handle_refused(&mut self) {
        self.refused = self.refused.saturating_add(1);
    }

    /// The broker has refused a question. A time-out is the one refusal that may have been carried out all the same.
    pub(super) fn handle_refusal_of_question(&mut self, error: &ClientError) {
        if error.code() != ErrorCode::TimedOut {
            self.handle_refused();
        }
    }

    /// Why a question is given up, with how far it has come. One that `changes` nothing leaves no doubt worth telling.
    pub(super) fn explain(self, error: ClientError, changes: bool) -> ClientError {
        match self.progress() {
            Progress::NotSent => error.after(Progress::NotSent),
            Progress::Unknown if changes => error.after(Progress::Unknown),
            _ => error,
        }
    }

    /// How far it has come, if it is given up now.
    pub(super) const fn progress(self) -> Progress {
        match self.sent {
            0 => Progress::NotSent,
            sent if sent == self.refused => Progress::Refused,
            _ => Progress::Unknown,
        }
    }
}
