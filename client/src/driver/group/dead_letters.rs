//! Sends records that cannot be processed to a dead-letter topic.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;

use ringmain_wire::conditions::headers_of_copy;

use crate::core::group::Provenance;
use crate::core::{ProduceRecord, Record};
use crate::driver::{Delivered, Producer};
use crate::error::ClientError;

/// Sends records that cannot be processed to a dead-letter topic, so that their partition can continue. Cheap to clone.
///
/// A dead letter has the key, value and headers of its record, followed by the headers of its [`Provenance`]. Its timestamp is the time of
/// sending, so that retention counts from then.
#[derive(Clone, Debug)]
pub struct DeadLetters {
    producer: Producer,
    topic: Arc<str>,
    group: Arc<str>,
}

impl DeadLetters {
    /// Creates a sender to `topic`, which must exist. The dead letters name `group` as the group that failed to process them.
    pub fn new(producer: Producer, topic: &str, group: &str) -> Self {
        Self { producer, topic: topic.into(), group: group.into() }
    }

    /// Sends a record and waits until it is stored. Only then may the original be marked as done.
    ///
    /// # Errors
    /// Those of [`Producer::send`] and of its outcome.
    pub fn send<'a, R: Display>(
        &'a self,
        record: &'a Record,
        reason: R,
    ) -> impl Future<Output = Result<Delivered, ClientError>> + Send + use<'a, R> {
        // Computed outside the future, so that the future is `Send` whatever the type of `reason`.
        let provenance = Provenance::headers(record, &self.group, reason.to_string());
        async move {
            let own = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
            let added = provenance.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            let headers = headers_of_copy(own.chain(added));
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let envelope = ProduceRecord { key, value, headers: &headers, ..ProduceRecord::default() };
            self.producer.send(&self.topic, &envelope).await?.await
        }
    }
}
