//! The methods with which the driver polls the core: effects first, then responses and records.

use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::ids::PartitionIndex;

use super::{
    ClientCore, Consumer, ConsumerKey, Delivery, Effect, Event, Fetched, Outage, ProducerKey, Record,
    RequestId, Response,
};
use crate::error::ClientError;

impl ClientCore {
    /// Returns the next effect for the driver to perform, or `None` if it has to wait.
    pub fn poll_effect(&mut self, now: Duration) -> Option<Effect> {
        if self.effects.is_empty() {
            self.advance(now);
        }
        self.effects.pop_front()
    }

    /// Returns the next event that a caller may be waiting for.
    pub fn poll_event(&mut self) -> Option<Event> {
        let responded = |(request, outcome)| Event::Answered {
            request,
            outcome: self.outages.explained(self.breaker.now(), outcome),
        };
        self.events.pop_front().or_else(|| self.calls.poll_answer().map(responded))
    }

    /// Returns the next outcome of a [`ClientCore::call`].
    pub(crate) fn poll_response(&mut self) -> Option<(RequestId, Result<Response, ClientError>)> {
        let (request, outcome) = self.calls.poll_response()?;
        Some((request, self.outages.explained(self.breaker.now(), outcome)))
    }

    /// Returns the next report of a lost or restored connection.
    pub(crate) fn poll_outage(&mut self) -> Option<Outage> {
        self.outages.poll()
    }

    /// Returns the next outcome of a producer's records.
    pub fn poll_delivery(&mut self, producer: ProducerKey) -> Option<Delivery> {
        let mut delivery = self.producers.get_mut(&producer)?.poll_delivery()?;
        if let Err(error) = &mut delivery.outcome {
            self.outages.explain(self.breaker.now(), error);
        }
        self.breaker.handle_delivery(producer, &delivery);
        self.metrics.delivered(&delivery);
        Some(delivery)
    }

    /// Returns a consumer's partitions that no longer exist and have not been reported yet.
    pub(crate) fn lost(&self, consumer: ConsumerKey) -> impl Iterator<Item = (Arc<str>, PartitionIndex)> {
        self.consumers.get(&consumer).into_iter().flat_map(Consumer::lost)
    }

    /// Returns the next records of a consumer.
    pub fn poll_fetched(&mut self, consumer: ConsumerKey) -> Option<Fetched> {
        let fetched = self.consumers.get_mut(&consumer)?.poll_fetched()?;
        self.metrics.fetched(&fetched);
        Some(fetched)
    }

    /// Returns the next record of a consumer, or the error that stopped the reading of a partition.
    pub fn poll_record(&mut self, consumer: ConsumerKey) -> Option<Result<Record, ClientError>> {
        let record = self.consumers.get_mut(&consumer)?.poll_record()?;
        self.metrics.records_consumed += u64::from(record.is_ok());
        Some(record)
    }
}
