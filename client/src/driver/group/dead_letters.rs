//! Records that cannot be done go to a topic for them.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;

use crate::core::group::Provenance;
use crate::core::{ProduceRecord, Record};
use crate::driver::{Delivered, Producer};
use crate::error::ClientError;

/// Sends records that cannot be done to a topic for them, so that their partition goes on. Cheap to clone.
///
/// A dead letter has the key, value and headers of its record, and behind these the headers of its [`Provenance`]. Its time is that of
/// sending it, so that retention counts from there.
#[derive(Clone, Debug)]
pub struct DeadLetters {
    producer: Producer,
    topic: Arc<str>,
    group: Arc<str>,
}

impl DeadLetters {
    /// Letters go to `topic`, which has to exist, and name `group` as who gave up on them.
    pub fn new(producer: Producer, topic: &str, group: &str) -> Self {
        Self { producer, topic: topic.into(), group: group.into() }
    }

    /// Sends a record, and waits until it is stored: only then may it be said to be done.
    ///
    /// # Errors
    /// Those of [`Producer::send`] and of its outcome.
    pub fn send<'a, R: Display>(
        &'a self,
        record: &'a Record,
        reason: R,
    ) -> impl Future<Output = Result<Delivered, ClientError>> + Send + use<'a, R> {
        // Not within the future, which is then `Send` whatever the reason is.
        let provenance = Provenance::headers(record, &self.group, reason.to_string());
        async move {
            let own = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
            let added = provenance.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            let headers: Vec<(&[u8], Option<&[u8]>)> = own.chain(added).collect();
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let letter = ProduceRecord { key, value, headers: &headers, ..ProduceRecord::default() };
            self.producer.send(&self.topic, &letter).await?.await
        }
    }
}
