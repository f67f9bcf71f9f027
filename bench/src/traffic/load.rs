//! At what pace and for how long.

use std::time::Duration;

use super::Arrivals;

/// When records leave.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Pace {
    /// On a schedule, spread over the producers; latency counts from when a record was due.
    OpenLoop {
        /// Over all producers.
        records_per_second: f64,
        /// How they follow one another.
        arrivals: Arrivals,
        /// Makes random arrivals repeatable.
        seed: u64,
    },
    /// As soon as an answer makes room; latency counts from when a request was sent. Says what a target can take, not
    /// what users of a busy one see.
    ClosedLoop,
}

/// A pace, what shares a request, and how long it is kept up.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    /// When records leave.
    pub(crate) pace: Pace,
    /// Requests that each producer may have without an answer.
    pub(crate) unanswered_per_producer: u32,
    /// Records of one request: at most on a schedule, exactly in a closed loop.
    pub(crate) batch_records: u32,
    /// How long a record of a schedule waits for others to share its request.
    pub(crate) linger: Duration,
    /// Left out of every figure but the counts of requests.
    pub(crate) warm_up: Duration,
    /// What the figures are of.
    pub(crate) measured: Duration,
    /// How long to wait for the last answers, and for consumers to catch up.
    pub(crate) drain: Duration,
    /// Records a second that each consumer works off, if it takes any time for them.
    pub(crate) consumer_rate: Option<f64>,
}
