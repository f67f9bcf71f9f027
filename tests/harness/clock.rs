//! Real-time measurement. This is the only module of these tests that reads a clock.

use std::time::{Duration, Instant, SystemTime};

/// Returns the milliseconds since 1970.
#[expect(
    clippy::disallowed_methods,
    reason = "records have the time at which they are sent, or retention takes them"
)]
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// Measures the time since it was started.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts a stopwatch.
    #[expect(
        clippy::disallowed_methods,
        reason = "kills land in real time, and every wait for a process is bounded"
    )]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }

    /// Returns the remainder of `limit`, or `None` once it has passed.
    pub fn left_of(self, limit: Duration) -> Option<Duration> {
        limit.checked_sub(self.elapsed()).filter(|left| !left.is_zero())
    }
}
