//! A latency histogram.

use core::time::Duration;

/// The upper bounds of the buckets, in microseconds. One more bucket holds larger values.
const BOUNDS_US: [u64; 19] = [
    100,
    250,
    500,
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
];

/// A histogram of latencies, with buckets from 0.1 ms to 100 s that end at 1, 2.5 and 5 of each power of ten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latencies {
    counts: [u64; BOUNDS_US.len() + 1],
    sum: Duration,
}

impl Latencies {
    /// Returns the number of samples.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the sum of all samples.
    pub const fn sum(&self) -> Duration {
        self.sum
    }

    /// Returns each bucket's upper bound and cumulative count. [`Latencies::count`] also includes samples above the last bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + use<> {
        BOUNDS_US.into_iter().zip(self.counts).scan(0, |within, (bound, count)| {
            *within += count;
            Some((Duration::from_micros(bound), *within))
        })
    }

    /// Returns the upper bound of the bucket that contains the given quantile: 0.99 gives the 99th percentile, up to 2.5 times too high but
    /// never too low. Returns [`Duration::MAX`] beyond the last bucket, and `None` if there are no samples.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let count = self.count();
        let wanted = ((count as f64 * share).ceil() as u64).clamp(count.min(1), count);
        let bucket = self.buckets().find(|&(_, within)| within >= wanted);
        (count > 0).then(|| bucket.map_or(Duration::MAX, |(bound, _)| bound))
    }

    /// Returns the samples recorded since `earlier`, a snapshot from the same client.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            counts: core::array::from_fn(|index| self.counts[index].saturating_sub(earlier.counts[index])),
            sum: self.sum.saturating_sub(earlier.sum),
        }
    }

    /// Records `times` samples of duration `took`.
    pub(super) fn note(&mut self, took: Duration, times: u32) {
        let bucket = BOUNDS_US.partition_point(|&bound| Duration::from_micros(bound) < took);
        self.counts[bucket] += u64::from(times);
        self.sum = self.sum.saturating_add(took.saturating_mul(times));
    }

    /// Adds the samples of `other`.
    pub(super) fn add(&mut self, other: &Self) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.sum = self.sum.saturating_add(other.sum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn quantiles_are_never_too_short() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.quantile(0.5), None);
        latencies.note(MILLISECOND, 98);
        let earlier = latencies;
        latencies.note(30 * MILLISECOND, 1);
        latencies.note(Duration::from_secs(101), 1);
        let found = [0.0, 0.98, 0.99, 1.0, 7.0].map(|share| latencies.quantile(share).unwrap());
        assert_eq!(found, [MILLISECOND, MILLISECOND, 50 * MILLISECOND, Duration::MAX, Duration::MAX]);
        assert_eq!(latencies.buckets().last(), Some((Duration::from_secs(100), 99)));
        let since = latencies.since(&earlier);
        assert_eq!((since.count(), since.sum()), (2, 101_030 * MILLISECOND));
    }
}
