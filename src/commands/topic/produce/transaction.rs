//! `--transactional-id`: sends all input as one transaction.

use std::time::Duration;

use ringmain_client::{ClientError, ProduceRecord, Transaction, TransactionErrorCode};
use ringmain_wire::plural::counted;

use super::{INTERRUPT_TIMEOUT, ProduceRun, StopReason};
use crate::failure::Failure;

/// The default transaction timeout.
pub(super) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
/// How long to wait for a signal before committing. Ctrl-C also ends the process that writes the input, and the end of input may be noticed
/// first.
const SIGNAL_GRACE_PERIOD: Duration = Duration::from_millis(5);

impl ProduceRun<'_> {
    /// Sends one record of `bytes` bytes in the transaction.
    pub(super) async fn send_in_transaction(
        &mut self,
        record: &ProduceRecord<'_>,
        bytes: usize,
    ) -> Result<(), StopReason> {
        let transaction = self.transaction.as_mut().expect("asked only where there is one");
        let sent = tokio::select! {
            biased;
            sent = transaction.send(self.topic, record) => sent,
            () = self.interrupts.next() => return Err(StopReason::Interrupted),
        };
        sent.map_err(|error| match error {
            ClientError::Transaction { .. } => StopReason::Failed(explain(error)),
            _ => self.refused(error, self.line, bytes),
        })?;
        self.accepted += 1;
        Ok(())
    }

    /// Commits if the input ended normally, and aborts otherwise. Returns the command's result.
    pub(super) async fn commit_or_abort(
        mut self,
        mut transaction: Transaction<'_>,
        mut ending: StopReason,
    ) -> Result<(), Failure> {
        if matches!(ending, StopReason::InputDone) {
            let stored =
                async { tokio::join!(transaction.flush(), tokio::time::sleep(SIGNAL_GRACE_PERIOD)).0 };
            ending = tokio::select! {
                biased;
                () = self.interrupts.next() => StopReason::Interrupted,
                stored = stored => stored.map_or_else(|error| StopReason::Failed(explain(error)), |()| StopReason::InputDone),
            };
        }
        let aborted = format!("; the transaction is aborted with its {}", counted(self.accepted, "record"));
        let failure = match ending {
            StopReason::InputDone => return self.commit(transaction, &aborted).await,
            StopReason::Interrupted => Failure::failed("interrupted", "interrupted"),
            StopReason::Failed(failure) => failure,
        };
        let failure = failure.followed_by(&aborted);
        match tokio::time::timeout(INTERRUPT_TIMEOUT, transaction.abort()).await {
            Ok(Ok(()) | Err(ClientError::Transaction { code: TransactionErrorCode::Fenced, .. })) => Err(failure),
            _ => Err(failure.hint(
                "the broker has not confirmed that: readers may wait until its time-out, or `ringmain txn abort`",
            )),
        }
    }

    async fn commit(&mut self, transaction: Transaction<'_>, aborted: &str) -> Result<(), Failure> {
        let unknown = tokio::select! {
            biased;
            committed = transaction.commit() => match committed {
                Ok(()) => return Ok(()),
                Err(error @ ClientError::CommitUnknown { .. }) => Failure::from(error),
                Err(error @ ClientError::Transaction { .. }) => return Err(explain(error).followed_by(aborted)),
                // After such an error the abort may also have been rejected.
                Err(error) => return Err(Failure::from(error).followed_by("; nothing of the transaction counts, and it may be open until its time-out")),
            },
            () = self.interrupts.next() => {
                Failure::failed("commit_unknown", "interrupted: the transaction may or may not be committed")
            }
        };
        Err(unknown.hint("see `ringmain txn describe` before you repeat it"))
    }
}

/// Waits until the transaction fails. Never completes if there is no transaction.
pub(super) async fn failed(transaction: Option<&Transaction<'_>>) -> StopReason {
    match transaction {
        Some(transaction) => StopReason::Failed(explain(transaction.failed().await)),
        None => std::future::pending().await,
    }
}

fn explain(error: ClientError) -> Failure {
    match &error {
        ClientError::Transaction { id, code: TransactionErrorCode::Fenced, .. } => {
            let message =
                format!("the time-out of {id:?} is over, or somebody else has taken the id or ended it");
            Failure::failed("fenced", message)
                .hint("if it was the time-out, --transaction-timeout gives more time")
        }
        _ => error.into(),
    }
}
