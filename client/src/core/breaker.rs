//! The circuit breaker: after failures in a row, records are refused at once instead of waiting for a broker that does not take them.

use core::num::NonZeroU32;
use core::time::Duration;

use super::{BatchSerial, Delivery, ProducerKey};
use crate::error::{ClientError, Fault};

/// When a client stops taking records, and when it tries again. By default 5 failures open it, for 30 s.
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
    /// The same, opened by so many failures in a row. Default: 5.
    #[must_use]
    pub const fn after_failures(self, failures: NonZeroU32) -> Self {
        Self { failures: failures.get(), ..self }
    }

    /// The same, which lets one record try after so long. Default: 30 s.
    #[must_use]
    pub const fn open_for(self, open_for: Duration) -> Self {
        Self { open_for, ..self }
    }
}

/// How a circuit breaker stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CircuitState {
    /// Records are taken; always so without a breaker.
    #[default]
    Closed,
    /// Records are refused, but for the first one after the pause.
    Open,
    /// That one is on its way, and others are refused until its outcome is known.
    HalfOpen,
}

/// That of one client, for all its producers.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// None: it never opens.
    settings: Option<CircuitBreaker>,
    /// In a row.
    failures: u32,
    open: Option<Open>,
    /// The latest time that it was told: outcomes are taken without one.
    now: Duration,
    pub(super) opened: u64,
    pub(super) rejected: u64,
}

#[derive(Debug)]
struct Open {
    until: Duration,
    cause: ClientError,
    /// The batch with the record that tries.
    trial: Option<(ProducerKey, BatchSerial)>,
    /// Until then a record waits to be taken, and no other may. It runs out by itself: its caller may go away without a word.
    awaited_until: Duration,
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

    /// The latest time that it was told.
    pub(super) const fn now(&self) -> Duration {
        self.now
    }

    /// Whether a record may be taken.
    pub(super) fn admit(&mut self, now: Duration) -> Result<(), ClientError> {
        self.refuse_if(now, |open| now < open.until || open.trial.is_some())
    }

    /// Whether one that was admitted and cannot be taken yet may wait, for at most `patience`.
    pub(super) fn admit_waiting(&mut self, now: Duration, patience: Duration) -> Result<(), ClientError> {
        self.refuse_if(now, |open| now < open.until.max(open.awaited_until) || open.trial.is_some())?;
        if let (Some(open), Some(settings)) = (&mut self.open, self.settings) {
            open.awaited_until = now.saturating_add(patience.min(settings.open_for));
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

    /// One that was admitted is in that batch.
    pub(super) const fn handle_taken(&mut self, producer: ProducerKey, batch: BatchSerial) {
        if let Some(open) = &mut self.open {
            open.trial = Some((producer, batch));
            open.awaited_until = Duration::ZERO;
        }
    }

    pub(super) fn handle_delivery(&mut self, producer: ProducerKey, delivery: &Delivery) {
        let Err(error) = &delivery.outcome else {
            (self.failures, self.open) = (0, None);
            return;
        };
        let is_trial = |trial: &mut _| *trial == (producer, delivery.batch);
        let was_trial = self.open.as_mut().is_some_and(|open| open.trial.take_if(is_trial).is_some());
        // What the caller has done wrong says nothing of the broker: after such a trial the next record tries.
        if error.fault() != Fault::Caller && (was_trial || self.open.is_none()) {
            self.count(delivery.records.len() as u32, error);
        }
    }

    /// A record has waited in vain to be taken. After the pause that was its try.
    pub(super) fn handle_not_taken(&mut self, now: Duration, error: &ClientError) {
        self.handle_time(now);
        if self.open.as_ref().is_none_or(|open| now >= open.until && open.trial.is_none()) {
            self.count(1, error);
        }
    }

    /// The broker has no room for a connection. Those are dialled whether it is open or not, so they never prolong that.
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
                Some(Open { until, cause: error.clone(), trial: None, awaited_until: Duration::ZERO });
            self.opened += 1;
        }
    }
}
