//! Stops a member of a group or queue: an interrupt ends the reading, and the member then has limited time to leave.

use std::time::Duration;

use ringmain_client::ClientError;
use tokio::time::timeout;

use super::ConsumeArguments;
use crate::failure::Failure;
use crate::session::{Interrupts, TIMEOUT_DEFAULT};

/// How long an interrupted command waits for the printed records to be committed or acknowledged.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Shutdown {
    interrupts: Interrupts,
    leave_timeout: Duration,
}

impl Shutdown {
    pub(super) fn new(interrupts: Interrupts, arguments: &ConsumeArguments) -> Self {
        Self { interrupts, leave_timeout: arguments.broker.timeout.unwrap_or(TIMEOUT_DEFAULT) }
    }

    /// Runs `reading` until it ends or is interrupted.
    pub(super) async fn read(
        &mut self,
        reading: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        tokio::select! {
            biased;
            () = self.interrupts.next() => {
                self.leave_timeout = self.leave_timeout.min(INTERRUPT_TIMEOUT);
                Ok(())
            }
            ended = reading => ended,
        }
    }

    /// Runs `leaving` until it ends, times out or is interrupted.
    pub(super) async fn leave(
        mut self,
        leaving: impl Future<Output = Result<(), ClientError>>,
        waited_for: &str,
    ) -> Result<(), Failure> {
        let left = tokio::select! {
            biased;
            left = timeout(self.leave_timeout, leaving) => left.ok(),
            () = self.interrupts.next() => None,
        };
        left.ok_or_else(|| ClientError::timed_out(waited_for.to_owned()))?.map_err(Failure::from)
    }
}
