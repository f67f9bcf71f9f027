//! The circuit breaker: after consecutive failures, records are rejected immediately instead of waiting for a failing broker.

use core::num::NonZeroU32;
use core::time::Duration;

use super::{BatchSerial, Delivery, ProducerKey};
use crate::error::{ClientError, Fault};

/// Configures when a client stops accepting records and when it tries again. By default, 5 failures open the breaker for 30 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CircuitBreaker {
    failures: u32,
    open_for: Duration,
}

impl Default for CircuitBreaker {
    fn default() -> Self {
        Self { failures: 5, open_for: Duration::from_secs(30) }
    }
}

impl CircuitBreaker {
    /// Sets the number of consecutive failures that opens the breaker. Default: 5.
    #[must_use]
    pub const fn after_failures(self, failures: NonZeroU32) -> Self {
        Self { failures: failures.get(), ..self }
    }

    /// Sets how long the breaker stays open before it allows one trial record. Default: 30 s.
    #[must_use]
    pub const fn open_for(self, open_for: Duration) -> Self {
        Self { open_for, ..self }
    }
}

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CircuitState {
    /// Records are accepted. A client without a breaker is always in this state.
    #[default]
    Closed,
    /// Records are rejected, except for the first one after the pause.
    Open,
    /// A trial record is in flight, and others are rejected until its outcome is known.
    HalfOpen,
}

/// The circuit breaker of one client, shared by all its producers.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// `None` means that the breaker never opens.
    settings: Option<CircuitBreaker>,
    /// The number of consecutive failures.
    failures: u32,
    open: Option<Open>,
    /// The latest time reported to the breaker. Stored because deliveries are polled without a time.
    now: Duration,
    pub(super) opened: u64,
    pub(super) rejected: u64,
}

#[derive(Debug)]
struct Open {
    until: Duration,
    cause: ClientError,
    /// The batch that contains the trial record.
    trial: Option<(ProducerKey, BatchSerial)>,
    /// Until this time, the trial is reserved for a waiting record. The reservation expires because its caller may cancel without notice.
    trial_reserved_until: Duration,
}

impl Breaker {
    pub(super) const fn set(&mut self, settings: CircuitBreaker) {
        self.settings = Some(settings);
    }

    pub(super) const fn state(&self) -> CircuitState {
        match &self.open {
            None => CircuitState::Closed,
            Some(Open { trial: None, .. }) => CircuitState::Open,
            Some(_) => CircuitState::HalfOpen,
        }
    }

    pub(super) fn handle_time(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    /// Returns the latest time reported to the breaker.
    pub(super) const fn now(&self) -> Duration {
        self.now
    }

    /// Checks whether a record may be accepted.
    pub(super) fn admit(&mut self, now: Duration) -> Result<(), ClientError> {
        self.refuse_if(now, |open| now < open.until || open.trial.is_some())
    }

    /// Checks whether an admitted record that cannot be buffered yet may wait for up to `timeout`.
    pub(super) fn admit_waiting(&mut self, now: Duration, timeout: Duration) -> Result<(), ClientError> {
        self.refuse_if(now, |open| now < open.until.max(open.trial_reserved_until) || open.trial.is_some())?;
        if let (Some(open), Some(settings)) = (&mut self.open, self.settings) {
            open.trial_reserved_until = now.saturating_add(timeout.min(settings.open_for));
        }
        Ok(())
    }

    fn refuse_if(&mut self, now: Duration, is_shut: impl Fn(&Open) -> bool) -> Result<(), ClientError> {
        let Some(open) = self.open.as_ref().filter(|open| is_shut(open)) else { return Ok(()) };
        self.rejected += 1;
        Err(ClientError::CircuitOpen {
            retry_in: open.until.saturating_sub(now),
            cause: Box::new(open.cause.clone()),
        })
    }

    /// Records that an admitted record was added to `batch`.
    pub(super) const fn handle_appended(&mut self, producer: ProducerKey, batch: BatchSerial) {
        if let Some(open) = &mut self.open {
            open.trial = Some((producer, batch));
            open.trial_reserved_until = Duration::ZERO;
        }
    }

    pub(super) fn handle_delivery(&mut self, producer: ProducerKey, delivery: &Delivery) {
        let Err(error) = &delivery.outcome else {
            (self.failures, self.open) = (0, None);
            return;
        };
        let is_trial = |trial: &mut _| *trial == (producer, delivery.batch);
        let was_trial = self.open.as_mut().is_some_and(|open| open.trial.take_if(is_trial).is_some());
        // A caller error says nothing about the broker: after such a trial, the next record becomes the trial.
        if error.fault() != Fault::Caller && (was_trial || self.open.is_none()) {
            self.count(delivery.records.len() as u32, error);
        }
    }

    /// Handles a record that gave up waiting to be buffered. After the pause, this counts as a failed trial.
    pub(super) fn handle_not_taken(&mut self, now: Duration, error: &ClientError) {
        self.handle_time(now);
        if self.open.as_ref().is_none_or(|open| now >= open.until && open.trial.is_none()) {
            self.count(1, error);
        }
    }

    /// Handles a connection rejected for lack of capacity. Connections are attempted even while the breaker is open, so they never extend
    /// the pause.
    pub(super) fn handle_no_connection(&mut self, now: Duration, error: &ClientError) {
        self.handle_time(now);
        if self.open.is_none() {
            self.count(1, error);
        }
    }

    fn count(&mut self, failures: u32, error: &ClientError) {
        let Some(settings) = self.settings else { return };
        self.failures = self.failures.saturating_add(failures);
        if self.failures >= settings.failures {
            let until = self.now.saturating_add(settings.open_for);
            self.open =
                Some(Open { until, cause: error.clone(), trial: None, trial_reserved_until: Duration::ZERO });
            self.opened += 1;
        }
    }
}
