//! Blocking lookups by key, conditional appends and schedules.

use super::Client;
use crate::{ClientError, Delivered, Expect, ProduceRecord, Record, TimestampMs};

impl Client {
    /// See [`crate::Client::get`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn get(&self, topic: &str, key: impl AsRef<[u8]>) -> Result<Option<Record>, ClientError> {
        self.io_thread.wait(self.client.get(topic, key))
    }

    /// See [`crate::Client::append_if`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn append_if(
        &self,
        topic: &str,
        records: &[ProduceRecord<'_>],
        expect: Expect,
    ) -> Result<Delivered, ClientError> {
        self.io_thread.wait(self.client.append_if(topic, records, expect))
    }

    /// See [`crate::Client::schedule`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn schedule(
        &self,
        topic: &str,
        record: &ProduceRecord<'_>,
        at: TimestampMs,
    ) -> Result<Delivered, ClientError> {
        self.io_thread.wait(self.client.schedule(topic, record, at))
    }

    /// See [`crate::Client::cancel_schedule`].
    ///
    /// # Errors
    /// Fails in the same cases as the async method.
    pub fn cancel_schedule(&self, topic: &str, key: impl AsRef<[u8]>) -> Result<Delivered, ClientError> {
        self.io_thread.wait(self.client.cancel_schedule(topic, key))
    }
}
