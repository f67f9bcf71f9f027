//! Transactions that wait instead of awaiting.

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::native::groups::GroupOffset;
use ringmain_wire::native::transactions::TransactionDescription;

use super::{Carrier, Client, GroupConsumer};
use crate::core::{ProduceRecord, ProducerConfig};
use crate::driver;
use crate::error::ClientError;

/// Holds a transactional id; see [`driver::TransactionalProducer`].
#[derive(Debug)]
pub struct TransactionalProducer {
    // Before the carrier: its end is told to a runtime that still runs.
    producer: driver::TransactionalProducer,
    carrier: Arc<Carrier>,
}

/// Records and offsets of which all count or none; see [`driver::Transaction`].
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'a> {
    transaction: driver::Transaction<'a>,
    carrier: &'a Carrier,
}

impl Client {
    /// See [`driver::Client::transactional_producer`].
    ///
    /// # Errors
    /// The same.
    pub fn transactional_producer(
        &self,
        id: &str,
        timeout: Duration,
        config: ProducerConfig,
    ) -> Result<TransactionalProducer, ClientError> {
        let producer = self.carrier.wait(self.client.transactional_producer(id, timeout, config))?;
        Ok(TransactionalProducer { producer, carrier: Arc::clone(&self.carrier) })
    }

    /// See [`driver::Client::list_transactions`].
    ///
    /// # Errors
    /// The same.
    pub fn list_transactions(&self, only_open: bool) -> Result<Vec<TransactionDescription>, ClientError> {
        self.carrier.wait(self.client.list_transactions(only_open))
    }

    /// See [`driver::Client::describe_transaction`].
    ///
    /// # Errors
    /// The same.
    pub fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        self.carrier.wait(self.client.describe_transaction(id))
    }

    /// See [`driver::Client::abort_transaction`].
    ///
    /// # Errors
    /// The same.
    pub fn abort_transaction(&self, id: &str) -> Result<(), ClientError> {
        self.carrier.wait(self.client.abort_transaction(id))
    }
}

impl TransactionalProducer {
    /// Its transactional id.
    pub fn id(&self) -> &str {
        self.producer.id()
    }

    /// See [`driver::TransactionalProducer::begin`].
    ///
    /// # Errors
    /// The same.
    pub fn begin(&mut self) -> Result<Transaction<'_>, ClientError> {
        let transaction = self.carrier.wait(self.producer.begin())?;
        Ok(Transaction { transaction, carrier: &self.carrier })
    }

    /// See [`driver::TransactionalProducer::resolve`].
    ///
    /// # Errors
    /// The same.
    pub fn resolve(&mut self) -> Result<(), ClientError> {
        self.carrier.wait(self.producer.resolve())
    }
}

impl Transaction<'_> {
    /// See [`driver::Transaction::send`].
    ///
    /// # Errors
    /// The same.
    pub fn send(&mut self, topic: &str, record: &ProduceRecord<'_>) -> Result<(), ClientError> {
        self.carrier.wait(self.transaction.send(topic, record))
    }

    /// See [`driver::Transaction::commit_consumed`].
    ///
    /// # Errors
    /// The same.
    pub fn commit_consumed(&mut self, consumer: &GroupConsumer) -> Result<(), ClientError> {
        self.carrier.wait(self.transaction.commit_consumed(&consumer.member))
    }

    /// See [`driver::Transaction::commit_offsets`].
    ///
    /// # Errors
    /// The same.
    pub fn commit_offsets(&mut self, group: &str, offsets: Vec<GroupOffset>) -> Result<(), ClientError> {
        self.carrier.wait(self.transaction.commit_offsets(group, offsets))
    }

    /// See [`driver::Transaction::flush`].
    ///
    /// # Errors
    /// The same.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        self.carrier.wait(self.transaction.flush())
    }

    /// See [`driver::Transaction::commit`].
    ///
    /// # Errors
    /// The same.
    pub fn commit(self) -> Result<(), ClientError> {
        self.carrier.wait(self.transaction.commit())
    }

    /// See [`driver::Transaction::abort`].
    ///
    /// # Errors
    /// The same.
    pub fn abort(self) -> Result<(), ClientError> {
        self.carrier.wait(self.transaction.abort())
    }
}
