//! Time types. Logic receives the current time as an argument and never reads a clock.

use core::ops::Add;
use core::time::Duration;

use ringmain_wire::ids::TimestampMs;

/// Nanoseconds on a monotonic clock with an arbitrary origin. All deadlines are measured on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mono(pub u64);

impl Mono {
    /// Returns the time since `earlier`, or zero if `earlier` is later.
    #[inline]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.nanos_since(earlier))
    }

    /// Like [`since`](Self::since), without the division that a `Duration` costs.
    pub const fn nanos_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Mono {
    type Output = Self;

    /// Saturates at the maximum value, about five hundred years.
    #[inline]
    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Readings of both clocks. The monotonic one is at most a few microseconds of work old, and the wall clock is read between iterations.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// For deadlines.
    pub mono: Mono,
    /// For record timestamps and retention, never for safety.
    pub wall: TimestampMs,
}

/// Returns the earliest of some deadlines. This is unrolled, unlike a flattened iterator.
#[inline(always)]
pub fn earliest<const N: usize>(deadlines: [Option<Mono>; N]) -> Option<Mono> {
    let earliest =
        deadlines.iter().fold(u64::MAX, |earliest, it| it.map_or(earliest, |it| it.0.min(earliest)));
    (earliest < u64::MAX).then_some(Mono(earliest))
}
