//! What the core has for its carrier: effects first, then answers and records.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::ids::PartitionIndex;

use super::{
    ClientCore, Consumer, ConsumerKey, Delivery, Effect, Ends, Event, Fetched, Outage, ProducerKey, Record,
    RequestId,
};
use crate::error::ClientError;

impl ClientCore {
    /// The next thing that the carrier has to do; `None` when it has to wait.
    pub fn poll_effect(&mut self, now: Duration) -> Option<Effect> {
        if self.effects.is_empty() {
            self.advance(now);
        }
        self.effects.pop_front()
    }

    /// What happened that someone may wait for.
    pub fn poll_event(&mut self) -> Option<Event> {
        let answered = |(request, outcome)| Event::Answered { request, outcome };
        self.events.pop_front().or_else(|| self.requests.poll_answer().map(answered))
    }

    /// The next answer to [`ClientCore::ask_ends`].
    pub(crate) fn poll_ends(&mut self) -> Option<(RequestId, Result<Ends, ClientError>)> {
        self.ends.poll_answer()
    }

    /// The next answer to [`ClientCore::inquire`], as it came.
    pub(crate) fn poll_inquiry(&mut self) -> Option<(RequestId, Result<Bytes, ClientError>)> {
        self.inquiries.poll_answer()
    }

    /// The next connection that was lost, or is there again.
    pub(crate) fn poll_outage(&mut self) -> Option<Outage> {
        self.outages.poll()
    }

    /// The next outcome of a producer's records.
    pub fn poll_delivery(&mut self, producer: ProducerKey) -> Option<Delivery> {
        let mut delivery = self.producers.get_mut(&producer)?.poll_delivery()?;
        if let Err(error) = &mut delivery.outcome {
            self.outages.explain(self.breaker.now(), error);
        }
        self.breaker.handle_delivery(producer, &delivery);
        self.metrics.delivered(&delivery);
        Some(delivery)
    }

    /// Partitions of a consumer that are there no more, which nobody was told yet.
    pub(crate) fn lost(&self, consumer: ConsumerKey) -> impl Iterator<Item = (Arc<str>, PartitionIndex)> {
        self.consumers.get(&consumer).into_iter().flat_map(Consumer::lost)
    }

    /// The next records of a consumer.
    pub fn poll_fetched(&mut self, consumer: ConsumerKey) -> Option<Fetched> {
        let fetched = self.consumers.get_mut(&consumer)?.poll_fetched()?;
        self.metrics.fetched(&fetched);
        Some(fetched)
    }

    /// The next record of a consumer, or why a partition is read no further.
    pub fn poll_record(&mut self, consumer: ConsumerKey) -> Option<Result<Record, ClientError>> {
        let record = self.consumers.get_mut(&consumer)?.poll_record()?;
        self.metrics.records_consumed += u64::from(record.is_ok());
        Some(record)
    }
}
