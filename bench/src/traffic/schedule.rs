//! Computes when each record of an open loop is due. Slow responses never shift this schedule.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::SeedableRng;
use rand_distr::{Distribution, Exp1};
use serde::{Deserialize, Serialize};

const NANOSECONDS_PER_SECOND: f64 = 1e9;

/// How scheduled records are spaced in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Arrivals {
    /// At equal intervals.
    #[default]
    Fixed,
    /// A Poisson process, as from many independent users: one second may have twice as many records as the next.
    Poisson,
}

/// Generates due times, in nanoseconds since the run began. They do not depend on when earlier records were sent or acknowledged, so a
/// stalled target cannot hide its latency (coordinated omission).
#[derive(Debug)]
pub(crate) struct Schedule {
    records_per_second: f64,
    /// Time from the start to the next record, in mean intervals.
    intervals: f64,
    random: Option<ChaCha8Rng>,
}

impl Schedule {
    /// # Panics
    /// Panics unless the rate is finite and positive.
    pub(crate) fn new(records_per_second: f64, arrivals: Arrivals, seed: u64) -> Self {
        assert!(
            records_per_second.is_finite() && records_per_second > 0.0,
            "a rate of {records_per_second} records per second has no schedule"
        );
        let random = (arrivals == Arrivals::Poisson).then(|| {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            // Lengths and keys use the same seed and must not correlate with the intervals.
            random.set_stream(1);
            random
        });
        Self { records_per_second, intervals: 0.0, random }
    }

    /// When the next record is due.
    pub(crate) fn next_due(&self) -> u64 {
        // Fixed intervals are counted in whole numbers, so no rounding error accumulates over a long run.
        (self.intervals * NANOSECONDS_PER_SECOND / self.records_per_second) as u64
    }

    /// Takes the next due time if it is before `until` and not after `now`.
    pub(crate) fn take_due(&mut self, now: u64, until: u64) -> Option<u64> {
        let due = self.next_due();
        if due > now || due >= until {
            return None;
        }
        self.intervals += self.random.as_mut().map_or(1.0, |random| Exp1.sample(random));
        Some(due)
    }

    /// Returns the remaining due times before `until`.
    pub(crate) fn remaining(mut self, until: u64) -> impl Iterator<Item = u64> {
        std::iter::from_fn(move || self.take_due(u64::MAX, until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: u64 = 1_000_000;

    fn fixed(rate: f64) -> Schedule {
        Schedule::new(rate, Arrivals::Fixed, 0)
    }

    #[test]
    fn records_are_due_at_their_rate_and_not_before() {
        let mut schedule = fixed(500.0);
        assert_eq!(schedule.take_due(0, u64::MAX), Some(0));
        assert_eq!(schedule.take_due(2 * MILLISECOND - 1, u64::MAX), None);
        assert_eq!(schedule.take_due(2 * MILLISECOND, u64::MAX), Some(2 * MILLISECOND));
    }

    #[test]
    fn a_stall_leaves_the_due_times_where_they_were() {
        let mut schedule = fixed(500.0);
        let due: Vec<u64> = std::iter::from_fn(|| schedule.take_due(9 * MILLISECOND, u64::MAX)).collect();
        assert_eq!(due, [0, 2, 4, 6, 8].map(|at| at * MILLISECOND));
    }

    #[test]
    fn nothing_is_due_at_or_after_the_end() {
        let mut schedule = fixed(1_000.0);
        let taken = std::iter::from_fn(|| schedule.take_due(u64::MAX, 5 * MILLISECOND)).count();
        assert_eq!(taken, 5);
        assert_eq!(schedule.take_due(u64::MAX, 5 * MILLISECOND), None);
        assert_eq!(
            schedule.remaining(7 * MILLISECOND).collect::<Vec<_>>(),
            [5 * MILLISECOND, 6 * MILLISECOND]
        );
    }

    #[test]
    fn an_uneven_rate_does_not_drift() {
        assert_eq!(fixed(3_333.0).remaining(1_000_000 * MILLISECOND).count(), 3_333_000);
    }

    #[test]
    fn a_poisson_process_keeps_its_rate_and_scatters_as_one() {
        let mut schedule = Schedule::new(1_000.0, Arrivals::Poisson, 3);
        let seconds: Vec<f64> = (1..=1_000)
            .map(|second| {
                std::iter::from_fn(|| schedule.take_due(u64::MAX, second * 100 * MILLISECOND)).count() as f64
            })
            .collect();
        let mean = seconds.iter().sum::<f64>() / 1_000.0;
        let variance = seconds.iter().map(|count| (count - mean).powi(2)).sum::<f64>() / 999.0;
        // 100 records are due in 100 ms; the variance of a Poisson process is its mean.
        assert!((mean - 100.0).abs() < 2.0 && (variance - 100.0).abs() < 20.0, "{mean} {variance}");
        let dues = |seed| Schedule::new(1_000.0, Arrivals::Poisson, seed).remaining(MILLISECOND * 500);
        assert!(dues(3).eq(dues(3)) && dues(3).ne(dues(4)));
    }
}
