//! Transactions: records in many partitions and offsets of groups, committed atomically.
//!
//! Reading order: this file (the producer, and how a transaction ends), `open` (an open transaction), `line` (requests), `admin`.

mod admin;
mod line;
mod open;

use std::time::Duration;

use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode};
use tokio::runtime::Handle;

use self::line::Line;
pub use self::open::Transaction;
use super::Client;
use crate::core::ProducerConfig;
use crate::core::group::TransactionOutcome;
use crate::error::{ClientError, Fault};

/// Holds a transactional id, and has one [`Transaction`] at a time.
///
/// ```no_run
/// # use ringmain_client::*;
/// # async fn run(client: Client) -> Result<(), ClientError> {
/// let timeout = std::time::Duration::from_secs(60);
/// let mut producer = client.transactional_producer("billing-1", timeout, ProducerConfig::default()).await?;
/// let mut transaction = producer.begin().await?;
/// transaction.send("invoices", &ProduceRecord::new("invoice 7")).await?;
/// transaction.send("mails", &ProduceRecord::new("your invoice 7")).await?;
/// transaction.commit().await
/// # }
/// ```
#[derive(Debug)]
pub struct TransactionalProducer {
    line: Line,
    config: ProducerConfig,
    holder: Incarnation,
    status: TransactionStatus,
    /// That of the last transaction.
    outcome: TransactionOutcome,
    runtime: Handle,
}

/// The state of the last transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionStatus {
    Ended,
    /// It will be aborted unless it is committed.
    Open,
    /// Its commit has not returned and cannot take effect. A caller that stopped waiting for it must be notified.
    Uncommitted,
    /// The broker may have received the commit request.
    InDoubt,
}

impl Client {
    /// Takes over a transactional ID: its previous holder is fenced, and any transaction that it left open is aborted. The broker aborts a
    /// transaction that is open for longer than `timeout`, which may be at most 15 minutes unless the broker's `transaction.timeout_max` is
    /// set.
    ///
    /// In `config`, `acks` and `idempotent` have no effect. Every request is retried for up to its `delivery_timeout`.
    ///
    /// # Errors
    /// Returns the broker's error, or [`ClientError::TimedOut`].
    pub async fn transactional_producer(
        &self,
        id: &str,
        timeout: Duration,
        config: ProducerConfig,
    ) -> Result<TransactionalProducer, ClientError> {
        let line = Line::new(self, id, config.delivery_timeout);
        let holder = line.init(timeout).await?;
        Ok(TransactionalProducer {
            line,
            config,
            holder,
            status: TransactionStatus::Ended,
            outcome: TransactionOutcome::default(),
            runtime: Handle::current(),
        })
    }
}

impl TransactionalProducer {
    /// Returns the transactional ID.
    pub fn id(&self) -> &str {
        &self.line.id
    }

    /// Begins a transaction once the previous one has [ended](TransactionalProducer::resolve). Its timeout starts when the broker receives
    /// its first request.
    ///
    /// # Errors
    /// Those of [`TransactionalProducer::resolve`].
    pub async fn begin(&mut self) -> Result<Transaction<'_>, ClientError> {
        self.resolve().await?;
        (self.status, self.outcome) = (TransactionStatus::Open, TransactionOutcome::default());
        Ok(Transaction::new(self))
    }

    /// Completes the last transaction. A dropped transaction is aborted. After [`ClientError::CommitUnknown`], or a commit whose future was
    /// dropped, this returns the outcome of that commit: `Ok` means that the transaction is committed.
    ///
    /// # Errors
    /// Those of [`Transaction::commit`] if the outcome of a commit was not yet reported, otherwise those of [`Transaction::abort`].
    pub async fn resolve(&mut self) -> Result<(), ClientError> {
        match self.status {
            TransactionStatus::Ended => Ok(()),
            TransactionStatus::Open => self.abort().await,
            TransactionStatus::Uncommitted => {
                self.abort().await?;
                let message = Some(
                    "the transaction is aborted: its commit was abandoned before it was requested".to_owned(),
                );
                Err(ClientError::Transaction {
                    id: self.id().to_owned(),
                    code: TransactionErrorCode::InvalidState,
                    message,
                })
            }
            TransactionStatus::InDoubt => self.commit().await,
        }
    }

    async fn abort(&mut self) -> Result<(), ClientError> {
        self.holder = self.line.abort(self.holder).await?;
        self.status = TransactionStatus::Ended;
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), ClientError> {
        let mut was_requested =
            std::mem::replace(&mut self.status, TransactionStatus::InDoubt) == TransactionStatus::InDoubt;
        let mut attempts = self.line.attempts();
        let refusal = loop {
            match self.line.end(self.holder, true, attempts.timeout()).await {
                Ok(holder) => {
                    (self.holder, self.status) = (holder, TransactionStatus::Ended);
                    self.outcome.handle_committed();
                    return Ok(());
                }
                Err(error) if error.fault() == Fault::Caller && error != ClientError::Closed => break error,
                Err(error) => attempts.after(error).await.map_err(|cause| self.unknown(cause))?,
            }
            was_requested = true;
        };
        if !was_requested {
            self.status = TransactionStatus::Uncommitted;
        }
        // An earlier attempt may have been executed before another producer took the ID. A successful abort proves that none was.
        match self.abort().await {
            Err(cause) if was_requested => Err(self.unknown(cause)),
            _ => Err(refusal),
        }
    }

    fn unknown(&self, cause: ClientError) -> ClientError {
        ClientError::CommitUnknown { id: self.id().to_owned(), cause: Box::new(cause) }
    }
}
