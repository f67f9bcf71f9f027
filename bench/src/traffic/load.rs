//! The pacing and duration of a load.

use std::time::Duration;

use super::Arrivals;

/// Determines when records are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ThrottleRate {
    /// On a schedule, spread over the producers; latency counts from when a record was due.
    OpenLoop {
        /// The total rate of all producers.
        records_per_second: f64,
        /// How records are spaced in time.
        arrivals: Arrivals,
        /// Makes random arrivals repeatable.
        seed: u64,
    },
    /// As soon as a response frees capacity; latency counts from when a request was sent. Measures a target's capacity, not the latency
    /// that its users see under load.
    ClosedLoop,
}

/// The pacing, batching and duration of a load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    /// When records are sent.
    pub(crate) pace: ThrottleRate,
    /// Maximum outstanding requests per producer.
    pub(crate) outstanding_per_producer: u32,
    /// Records per request: the maximum in an open loop, the exact number in a closed loop.
    pub(crate) batch_records: u32,
    /// How long a scheduled record waits to be batched with others.
    pub(crate) linger: Duration,
    /// Length of the warm-up, which is excluded from all figures except request counts.
    pub(crate) warm_up: Duration,
    /// Length of the measured window.
    pub(crate) measured: Duration,
    /// How long to wait for the last responses, and for consumers to catch up.
    pub(crate) drain: Duration,
    /// Records per second that each consumer processes; `None` if processing takes no time.
    pub(crate) consumer_rate: Option<f64>,
}
