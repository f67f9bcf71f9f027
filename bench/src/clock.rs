//! Time measurement. This is the only module of the load generator that reads a clock.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Measures the time since it was started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts a stopwatch.
    #[expect(clippy::disallowed_methods, reason = "measuring time is what this package is for")]
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed()
    }

    /// Returns the time since the start, in nanoseconds.
    pub(crate) fn nanoseconds(self) -> u64 {
        nanoseconds(self.0.elapsed())
    }

    /// Returns the time since the start, in seconds.
    pub(crate) fn seconds(self) -> f64 {
        self.0.elapsed().as_secs_f64()
    }
}

/// Returns the milliseconds since the Unix epoch, for record timestamps.
#[expect(clippy::disallowed_methods, reason = "records carry the time at which they were made")]
pub(crate) fn unix_milliseconds() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// Converts a duration to nanoseconds, the unit of the client loop.
///
/// # Panics
/// Panics if the duration exceeds 500 years.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).expect("a run is shorter than 500 years")
}
