//! The only place where a shard reads the time.
#![expect(unsafe_code, reason = "clock_gettime: the standard library hides the monotonic clock's value")]

use core::time::Duration;

use ringmain_wire::ids::TimestampMs;

use crate::time::{Mono, Now};

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const NANOS_PER_MILLISECOND: i64 = 1_000_000;
/// A step of the wall clock is noticed within this time.
const WALL_CLOCK_INTERVAL: Duration = Duration::from_millis(50);
/// The largest error of the offset between the two clocks.
const READINGS_GAP_MAX: Duration = Duration::from_micros(20);

/// Reads both clocks.
pub(super) fn now() -> Now {
    let mono = monotonic();
    Now { mono, wall: WallClock::default().at(mono) }
}

/// Derives the wall clock from the monotonic one. NTP slews both alike, so their offset changes only when the wall clock is set.
#[derive(Default)]
pub(super) struct WallClock {
    offset_ns: i64,
    valid_until: Mono,
}

impl WallClock {
    /// Returns the wall clock's time at a recent reading of the monotonic clock.
    #[inline]
    pub(super) fn at(&mut self, now: Mono) -> TimestampMs {
        if now >= self.valid_until {
            self.measure(now);
        }
        TimestampMs((now.0.cast_signed() + self.offset_ns) / NANOS_PER_MILLISECOND)
    }

    #[cold]
    fn measure(&mut self, now: Mono) {
        let wall = read(libc::CLOCK_REALTIME);
        let offset_ns = wall.tv_sec * NANOS_PER_SECOND.cast_signed() + wall.tv_nsec - now.0.cast_signed();
        // The error of a measurement must not set the time back.
        if Duration::from_nanos(offset_ns.abs_diff(self.offset_ns)) > READINGS_GAP_MAX {
            self.offset_ns = offset_ns;
        }
        // If the thread was descheduled between the two readings, the offset holds only for `now`.
        if monotonic() < now + READINGS_GAP_MAX {
            self.valid_until = now + WALL_CLOCK_INTERVAL;
        }
    }
}

/// Reads the monotonic clock, which is the same for all threads of the machine.
#[inline]
pub(crate) fn monotonic() -> Mono {
    let time = read(libc::CLOCK_MONOTONIC);
    let seconds = u64::try_from(time.tv_sec).expect("the monotonic clock starts at boot");
    let nanos = u64::try_from(time.tv_nsec).expect("a part of a second is not negative");
    Mono(seconds * NANOS_PER_SECOND + nanos)
}

#[inline]
fn read(clock: libc::clockid_t) -> libc::timespec {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid timespec that the call may overwrite.
    let outcome = unsafe { libc::clock_gettime(clock, &raw mut time) };
    assert_eq!(outcome, 0, "both clocks exist on every Linux");
    time
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_used_until_it_expires_and_only_if_its_readings_were_close() {
        let mut clock = WallClock { offset_ns: 7_000_000, valid_until: Mono(2_000_000) };
        assert_eq!(clock.at(Mono(1_999_999)), TimestampMs(8));
        let before = now().wall;
        let measured = [Mono(2_000_000), Mono(40_000_000)].map(|stale| clock.at(stale));
        assert!(before <= measured[0] && measured[1] <= now().wall, "{before} and {measured:?}");
    }

    #[test]
    fn clocks_agree_with_the_standard_library() {
        let earlier = monotonic();
        #[expect(clippy::disallowed_methods, reason = "the judge of this module's clock")]
        let wall = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
        let now = now();
        assert!(now.mono >= earlier);
        let wall_ms = i64::try_from(wall.as_millis()).expect("before the year 292 million");
        assert!((now.wall.get() - wall_ms).abs() < 1_000, "{} and {wall_ms}", now.wall);
    }
}
