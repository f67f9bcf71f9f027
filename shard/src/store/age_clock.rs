//! The wall clock used to compute the age of records. A large jump takes effect only after a delay, because records that retention deletes
//! on the basis of a wrong clock are lost for good.

use core::time::Duration;

use ringmain_wire::ids::TimestampMs;

use crate::time::{Mono, Now};

/// A clock jump larger than this is not trusted immediately.
const JUMP_MIN: Duration = Duration::from_secs(60 * 60);
/// How long a jump is distrusted, which gives time services and operators a chance to correct it.
const DISTRUST_PERIOD: Duration = Duration::from_secs(60 * 60);

/// Tracks whether the wall clock can be trusted.
#[derive(Clone, Debug, Default)]
pub struct AgeClock {
    /// The last trusted reading.
    last_trusted: Option<Now>,
    /// The wall-clock time at which the broker last wrote before this run.
    last_seen: Option<TimestampMs>,
    /// Since when the wall clock has disagreed with the elapsed monotonic time.
    distrusted_since: Option<Mono>,
}

impl AgeClock {
    /// Records that the broker last wrote at `time`. Has an effect only before the first [`read`](Self::read).
    pub(super) fn set_last_seen(&mut self, time: TimestampMs) {
        self.last_seen = Some(time);
    }

    /// Returns the current time for computing record ages. It is never ahead of the wall clock.
    pub fn read(&mut self, now: Now) -> TimestampMs {
        let first = Now { wall: self.last_seen.unwrap_or(now.wall), ..now };
        let last_trusted = *self.last_trusted.get_or_insert(first);
        let passed_ms = now.mono.since(last_trusted.mono).as_millis();
        let passed_ms = i64::try_from(passed_ms).unwrap_or(i64::MAX);
        let expected = TimestampMs(last_trusted.wall.get().saturating_add(passed_ms));
        let jump_ms = expected.get().abs_diff(now.wall.get());
        if u128::from(jump_ms) > JUMP_MIN.as_millis() {
            let since = *self.distrusted_since.get_or_insert(now.mono);
            if now.mono.since(since) < DISTRUST_PERIOD {
                return expected.min(now.wall);
            }
        }
        self.last_trusted = Some(now);
        self.distrusted_since = None;
        now.wall
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn at(mono_ms: i64, wall_ms: i64) -> Now {
        Now { mono: Mono(mono_ms.unsigned_abs() * 1_000_000), wall: TimestampMs(wall_ms) }
    }

    /// Returns the age clock's reading for the given monotonic and wall clock times, in milliseconds.
    fn read(clock: &mut AgeClock, mono_ms: i64, wall_ms: i64) -> i64 {
        clock.read(at(mono_ms, wall_ms)).get()
    }

    #[test]
    fn steadily_advancing_clock_is_trusted() {
        let mut clock = AgeClock::default();
        assert_eq!(read(&mut clock, 5, 1_000), 1_000);
        assert_eq!(read(&mut clock, 5 + 90 * HOUR_MS, 90 * HOUR_MS), 90 * HOUR_MS, "time has passed");
        assert_eq!(read(&mut clock, 5 + 90 * HOUR_MS, 91 * HOUR_MS), 91 * HOUR_MS, "put right by little");
    }

    #[test]
    fn a_clock_that_was_set_ahead_counts_an_hour_later() {
        let mut clock = AgeClock::default();
        read(&mut clock, 0, 0);
        let ahead = 720 * HOUR_MS;
        assert_eq!(read(&mut clock, 1, ahead), 1);
        assert_eq!(read(&mut clock, HOUR_MS, ahead + HOUR_MS), HOUR_MS, "records go on ageing");
        assert_eq!(read(&mut clock, HOUR_MS + 1, ahead + HOUR_MS), ahead + HOUR_MS);
        assert_eq!(read(&mut clock, 9 * HOUR_MS, ahead + 9 * HOUR_MS), ahead + 9 * HOUR_MS, "and stays so");
    }

    #[test]
    fn clock_jump_corrected_in_time_is_never_trusted() {
        let mut clock = AgeClock::default();
        read(&mut clock, 0, 0);
        assert_eq!(read(&mut clock, 1, 720 * HOUR_MS), 1);
        assert_eq!(read(&mut clock, 2, 2), 2);
        assert_eq!(read(&mut clock, 2 * HOUR_MS, 720 * HOUR_MS), 2 * HOUR_MS, "its hour begins anew");
    }

    #[test]
    fn first_reading_is_compared_with_when_the_broker_last_ran() {
        let mut clock = AgeClock::default();
        clock.set_last_seen(TimestampMs(1_000 * HOUR_MS));
        assert_eq!(read(&mut clock, 0, 2_000 * HOUR_MS), 1_000 * HOUR_MS);
        // A host that loses the time while it is off, until a time service sets it.
        let mut clock = AgeClock::default();
        clock.set_last_seen(TimestampMs(1_000 * HOUR_MS));
        assert_eq!(read(&mut clock, 0, 0), 0);
        assert_eq!(read(&mut clock, 1, 1_000 * HOUR_MS + 2), 1_000 * HOUR_MS + 2);
    }
}
