//! The gateway's wall clock, and the clock that it shares with the shards.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ringmain_base::time::Mono;
use rustix::time::{ClockId, clock_gettime};

/// Returns the milliseconds since 1970, as in record timestamps.
#[expect(
    clippy::disallowed_methods,
    reason = "keys of requests are kept for a stated time, also over a restart"
)]
pub(super) fn now_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the time on the shards' monotonic clock.
pub(super) fn monotonic() -> Mono {
    Mono(0)
        + Duration::try_from(clock_gettime(ClockId::Monotonic)).expect("the monotonic clock starts at boot")
}
