//! Blocking transactions.

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::native::groups::GroupOffset;
use ringmain_wire::native::transactions::TransactionDescription;

use super::{Client, GroupConsumer, IoThread};
use crate::core::{ProduceRecord, ProducerConfig};
use crate::driver;
use crate::error::ClientError;

/// Holds a transactional id; see [`driver::TransactionalProducer`].
#[derive(Debug)]
pub struct TransactionalProducer {
    // Declared before `io_thread`, so that it is dropped while the runtime is still running.
    producer: driver::TransactionalProducer,
    io_thread: Arc<IoThread>,
}

/// Records and offsets that are committed atomically; see [`driver::Transaction`].
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    transaction: driver::Transaction<'a>,
    io_thread: &'a IoThread,
}

impl Client {
    /// See [`driver::Client::transactional_producer`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn transactional_producer(
        &self,
        id: &str,
        timeout: Duration,
        config: ProducerConfig,
    ) -> Result<TransactionalProducer, ClientError> {
        let producer = self.io_thread.wait(self.client.transactional_producer(id, timeout, config))?;
        Ok(TransactionalProducer { producer, io_thread: Arc::clone(&self.io_thread) })
    }

    /// See [`driver::Client::list_transactions`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn list_transactions(&self, only_open: bool) -> Result<Vec<TransactionDescription>, ClientError> {
        self.io_thread.wait(self.client.list_transactions(only_open))
    }

    /// See [`driver::Client::describe_transaction`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        self.io_thread.wait(self.client.describe_transaction(id))
    }

    /// See [`driver::Client::abort_transaction`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn abort_transaction(&self, id: &str) -> Result<(), ClientError> {
        self.io_thread.wait(self.client.abort_transaction(id))
    }
}

impl TransactionalProducer {
    /// Returns the transactional ID.
    pub fn id(&self) -> &str {
        self.producer.id()
    }

    /// See [`driver::TransactionalProducer::begin`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn begin(&mut self) -> Result<Transaction<'_>, ClientError> {
        let transaction = self.io_thread.wait(self.producer.begin())?;
        Ok(Transaction { transaction, io_thread: &self.io_thread })
    }

    /// See [`driver::TransactionalProducer::resolve`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn resolve(&mut self) -> Result<(), ClientError> {
        self.io_thread.wait(self.producer.resolve())
    }
}

impl Transaction<'_> {
    /// See [`driver::Transaction::send`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn send(&mut self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        self.io_thread.wait(self.transaction.send(topic, record))
    }

    /// See [`driver::Transaction::commit_consumed`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit_consumed(&mut self, consumer: &GroupConsumer) -> Result<(), ClientError> {
        self.io_thread.wait(self.transaction.commit_consumed(&consumer.member))
    }

    /// See [`driver::Transaction::commit_offsets`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit_offsets(&mut self, group: &str, offsets: Vec<GroupOffset>) -> Result<(), ClientError> {
        self.io_thread.wait(self.transaction.commit_offsets(group, offsets))
    }

    /// See [`driver::Transaction::flush`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        self.io_thread.wait(self.transaction.flush())
    }

    /// See [`driver::Transaction::commit`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn commit(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.transaction.commit())
    }

    /// See [`driver::Transaction::abort`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn abort(self) -> Result<(), ClientError> {
        self.io_thread.wait(self.transaction.abort())
    }
}
