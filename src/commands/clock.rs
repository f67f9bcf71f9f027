//! The only place where the command line reads a clock.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use ringmain_wire::ids::TimestampMs;

/// Returns the current time as a record timestamp.
#[expect(clippy::disallowed_methods, reason = "records carry the time at which they were read")]
pub fn now() -> TimestampMs {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
}

/// Returns the current instant, for measuring durations.
#[expect(clippy::disallowed_methods, reason = "commands time their waits, and the demo its latencies")]
pub fn instant() -> Instant {
    Instant::now()
}
