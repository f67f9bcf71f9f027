//! The client's counters and gauges.

use core::time::Duration;

use super::producer::ProduceCommand;
use super::{CircuitState, ClientCore, Delivery, Fetched, Latencies};

/// Counters of one client since it started, summed over its producers and consumers, and some gauges. [`ClientMetrics::named_since`]
/// derives rates and averages from them; [`ClientMetrics::list`] returns each with its name and type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientMetrics {
    /// Records that were stored; with [`Acks::None`](super::Acks::None), that were sent.
    pub records_delivered: u64,
    /// Records whose outcome is an error, abandoned ones too.
    pub records_failed: u64,
    /// Requests that carried batches, retries included.
    pub produce_requests: u64,
    /// Batches sent, retries included.
    pub batches_sent: u64,
    /// Batches sent again after an error or a lost connection.
    pub batches_retried: u64,
    /// Bytes of batches sent, after compression, retries included.
    pub batch_bytes_sent: u64,
    /// Records returned by consumers.
    pub records_consumed: u64,
    /// Bytes of batches that consumers fetched, before decompression.
    pub batch_bytes_fetched: u64,
    /// Connections that were established.
    pub connections_established: u64,
    /// Connections that broke, timed out or could not be established.
    pub connections_failed: u64,
    /// Gauge: connections established now.
    pub connections: u64,
    /// Gauge: memory taken by records without an outcome, in bytes.
    pub buffered_bytes: u64,
    /// Gauge: free buffer space of all producers, in bytes.
    pub buffer_available_bytes: u64,
    /// Gauge: the largest [lag](super::Position::lag) of a partition that is read.
    pub records_lag_max: u64,
    /// Connections that were established and have ended, for whatever reason.
    pub connections_closed: u64,
    /// Connections rejected by a broker at capacity; they also count as failed.
    pub connections_refused: u64,
    /// Produce responses received.
    pub produces_answered: u64,
    /// Total latency of those produce requests.
    pub produce_time: Duration,
    /// Fetch responses received.
    pub fetches_answered: u64,
    /// Total latency of those fetches, including the wait for records.
    pub fetch_time: Duration,
    /// Offset commit responses received.
    pub commits_answered: u64,
    /// Total latency of those offset commits.
    pub commit_time: Duration,
    /// Gauge: the state of the circuit breaker.
    pub circuit: CircuitState,
    /// How often the circuit breaker has opened.
    pub circuit_opened: u64,
    /// Records rejected by the circuit breaker.
    pub records_rejected: u64,
    /// Time from accepting a record until it is stored, including linger and retries. Each record is counted with the latency of the first
    /// record in its batch.
    pub delivery_latency: Latencies,
    /// Gauge: the total [lag](super::Position::lag) of all partitions that are read.
    pub records_lag: u64,
}

impl ClientCore {
    /// Returns the total size of the batches that a consumer has decoded, before decompression.
    pub(crate) fn batch_bytes_read(&self, consumer: super::ConsumerKey) -> u64 {
        self.consumers.get(&consumer).map_or(0, |consumer| consumer.batch_bytes_read)
    }

    /// Returns a snapshot of the client's counters and gauges.
    pub fn metrics(&self) -> ClientMetrics {
        let buffered: usize = self.producers.values().map(super::Producer::buffered_bytes).sum();
        let available = self.producers.values().map(|producer| producer.available_bytes() as u64);
        let connections = self.links.established() as u64;
        let lags = || self.consumers.values().flat_map(super::Consumer::lags);
        let mut delivery_latency = self.metrics.delivery_latency;
        self.producers.values().for_each(|producer| delivery_latency.add(&producer.latencies));
        ClientMetrics {
            delivery_latency,
            records_lag: lags().fold(0, u64::saturating_add),
            connections,
            connections_closed: self.metrics.connections_established.saturating_sub(connections),
            buffer_available_bytes: available.fold(0, u64::saturating_add),
            records_lag_max: lags().max().unwrap_or(0),
            circuit: self.breaker.state(),
            circuit_opened: self.breaker.opened,
            records_rejected: self.breaker.rejected,
            buffered_bytes: buffered as u64,
            ..self.metrics
        }
    }
}

impl ClientMetrics {
    pub(super) fn requests_produced(&mut self, command: &ProduceCommand) {
        self.produce_requests += 1;
        self.batches_sent += command.payload.len() as u64;
        self.batches_retried += u64::from(command.retried);
        self.batch_bytes_sent += command.payload.iter().map(|batch| batch.len() as u64).sum::<u64>();
    }

    pub(super) fn delivered(&mut self, delivery: &Delivery) {
        let records = delivery.records.len() as u64;
        match delivery.outcome {
            Ok(_) => self.records_delivered += records,
            Err(_) => self.records_failed += records,
        }
    }

    pub(super) const fn fetched(&mut self, fetched: &Fetched) {
        if let Fetched::Records { records, .. } = fetched {
            self.records_consumed += records.len() as u64;
        }
    }
}
