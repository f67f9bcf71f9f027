//! Transactions: records of many partitions and offsets of groups, of which all count or none.
//!
//! Reading order: this file (the producer, and how a transaction ends), `open` (what one takes), `line` (requests), `questions`.

mod line;
mod open;
mod questions;

use std::time::Duration;

use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode};
use tokio::runtime::Handle;

use self::line::Line;
pub use self::open::Transaction;
use super::Client;
use crate::core::ProducerConfig;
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
    standing: Standing,
    runtime: Handle,
}

/// How the last transaction stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Ended,
    /// It is aborted, unless somebody commits it.
    Open,
    /// Its commit has not returned, and cannot hold: whoever has given up waiting for it is to be told.
    Uncommitted,
    /// The broker may have heard that it is to be committed.
    InDoubt,
}

impl Client {
    /// Takes a transactional id over: whoever had it is fenced, and what that one has left open is aborted. A transaction that is open
    /// for longer than `timeout` is aborted by the broker, which allows 15 minutes unless its `transaction.timeout_max` is set.
    ///
    /// Of `config`, `acks` and `idempotent` have no effect. Every request is tried again for its `delivery_timeout`.
    ///
    /// # Errors
    /// What the broker answered, or [`ClientError::TimedOut`].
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
            standing: Standing::Ended,
            runtime: Handle::current(),
        })
    }
}

impl TransactionalProducer {
    /// Its transactional id.
    pub fn id(&self) -> &str {
        &self.line.id
    }

    /// Begins a transaction, once the one before has [ended](TransactionalProducer::resolve). Its time-out counts from when the broker
    /// gets the first of it.
    ///
    /// # Errors
    /// Those of [`TransactionalProducer::resolve`].
    pub async fn begin(&mut self) -> Result<Transaction<'_>, ClientError> {
        self.resolve().await?;
        self.standing = Standing::Open;
        Ok(Transaction::new(self))
    }

    /// Brings the last transaction to its end. One that was dropped is aborted. After [`ClientError::CommitUnknown`], or a commit whose
    /// future was dropped, it gives the outcome of that commit: `Ok` says that the transaction is committed.
    ///
    /// # Errors
    /// Those of [`Transaction::commit`] where the outcome of a commit was not told, else those of [`Transaction::abort`].
    pub async fn resolve(&mut self) -> Result<(), ClientError> {
        match self.standing {
            Standing::Ended => Ok(()),
            Standing::Open => self.abort().await,
            Standing::Uncommitted => {
                self.abort().await?;
                let message = Some(
                    "the transaction is aborted: its commit was given up before it was asked for".to_owned(),
                );
                Err(ClientError::Transaction {
                    id: self.id().to_owned(),
                    code: TransactionErrorCode::InvalidState,
                    message,
                })
            }
            Standing::InDoubt => self.commit().await,
        }
    }

    async fn abort(&mut self) -> Result<(), ClientError> {
        self.holder = self.line.abort(self.holder).await?;
        self.standing = Standing::Ended;
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), ClientError> {
        let mut was_asked = std::mem::replace(&mut self.standing, Standing::InDoubt) == Standing::InDoubt;
        let mut attempts = self.line.attempts();
        let refusal = loop {
            match self.line.end(self.holder, true, attempts.timeout()).await {
                Ok(holder) => {
                    (self.holder, self.standing) = (holder, Standing::Ended);
                    return Ok(());
                }
                Err(error) if error.fault() == Fault::Caller && error != ClientError::Closed => break error,
                Err(error) => attempts.after(error).await.map_err(|cause| self.unknown(cause))?,
            }
            was_asked = true;
        };
        if !was_asked {
            self.standing = Standing::Uncommitted;
        }
        // An earlier attempt may have been carried out before another producer took the id. An abort that holds proves that none was.
        match self.abort().await {
            Err(cause) if was_asked => Err(self.unknown(cause)),
            _ => Err(refusal),
        }
    }

    fn unknown(&self, cause: ClientError) -> ClientError {
        ClientError::CommitUnknown { id: self.id().to_owned(), cause: Box::new(cause) }
    }
}
