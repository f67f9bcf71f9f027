//! A latency histogram that is cheap enough to be always enabled.

use core::time::Duration;

use crate::time::Mono;

/// The number of buckets per doubling. A bucket's bounds are within an eighth of any latency in it.
const BUCKETS_PER_DOUBLING: u64 = 8;
/// The resolution as a power of two in nanoseconds: 64 ns.
const UNIT_BITS: u32 = 6;
/// Covers up to 18 minutes. Longer latencies are counted in the last bucket.
const BUCKETS: usize = 256;

/// Latencies since startup. Owned by its shard; view: core. Recording one costs a shift and an addition.
#[derive(Clone, Debug)]
pub struct Latencies {
    counts: Box<[u64; BUCKETS]>,
    longest_ns: u64,
}

impl Default for Latencies {
    fn default() -> Self {
        Self { counts: Box::new([0; BUCKETS]), longest_ns: 0 }
    }
}

impl Latencies {
    /// Records `latency` as having occurred `times` times.
    pub fn record(&mut self, latency: Duration, times: u64) {
        self.record_span(Mono(0), Mono(0) + latency, times);
    }

    /// Records the time from `began` to `ended` as having occurred `times` times.
    #[inline]
    pub fn record_span(&mut self, began: Mono, ended: Mono, times: u64) {
        let nanos = ended.nanos_since(began);
        self.counts[bucket_of(nanos)] += times;
        self.longest_ns = self.longest_ns.max(nanos);
    }

    /// Returns the longest recorded latency.
    pub const fn longest(&self) -> Duration {
        Duration::from_nanos(self.longest_ns)
    }

    /// Returns the upper bound and count of each non-empty bucket, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        let counts = self.counts.iter().enumerate().filter(|&(_, &count)| count > 0);
        counts.map(|(bucket, &count)| (Duration::from_nanos(upper_bound_nanos(bucket as u64)), count))
    }
}

#[inline]
fn bucket_of(nanos: u64) -> usize {
    let units = nanos >> UNIT_BITS;
    let bucket = match units.checked_ilog2() {
        Some(doubling) if units >= BUCKETS_PER_DOUBLING => {
            let steps = BUCKETS_PER_DOUBLING.ilog2();
            u64::from(doubling - steps) * BUCKETS_PER_DOUBLING + (units >> (doubling - steps))
        }
        _ => units,
    };
    usize::try_from(bucket).map_or(BUCKETS - 1, |bucket| bucket.min(BUCKETS - 1))
}

/// The inverse of `bucket_of`: returns a bucket's inclusive upper bound in nanoseconds.
fn upper_bound_nanos(bucket: u64) -> u64 {
    let (doubling, step) = (bucket / BUCKETS_PER_DOUBLING, bucket % BUCKETS_PER_DOUBLING);
    let next_units = match doubling {
        0 => step + 1,
        _ => (BUCKETS_PER_DOUBLING + step + 1) << (doubling - 1),
    };
    (next_units << UNIT_BITS) - 1
}

/// Latencies of batches since startup, for metrics.
#[derive(Clone, Debug, Default)]
pub struct StoreStages {
    /// From the end of the event that brought a batch until the write of its commit group begins.
    pub queue: Latencies,
    /// From the start of that write until the batch is on stable storage, or written if that suffices for its topic.
    pub write: Latencies,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_follow_each_other_without_gaps_and_an_eighth_apart() {
        for bucket in 0..BUCKETS as u64 - 1 {
            let last = upper_bound_nanos(bucket);
            assert_eq!(bucket_of(last), bucket as usize);
            assert_eq!(bucket_of(last + 1), bucket as usize + 1);
            let width = upper_bound_nanos(bucket + 1) - last;
            assert!(
                width <= 64 || width * BUCKETS_PER_DOUBLING <= last + 1,
                "bucket {bucket} is {width} ns wide"
            );
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
        assert!(upper_bound_nanos(BUCKETS as u64 - 1) > 1_000 * 1_000_000_000);
    }

    #[test]
    fn what_was_counted_is_reported_shortest_first() {
        let mut latencies = Latencies::default();
        latencies.record(Duration::from_micros(200), 3);
        latencies.record(Duration::ZERO, 1);
        latencies.record(Duration::from_micros(201), 1);
        latencies.record(Duration::from_secs(10_000), 1);
        let reported: Vec<_> = latencies.buckets().collect();
        assert_eq!(reported.iter().map(|&(_, count)| count).collect::<Vec<_>>(), [1, 4, 1]);
        assert!(
            reported[1].0 >= Duration::from_micros(201) && reported[1].0 < Duration::from_micros(230),
            "{reported:?}"
        );
        assert_eq!(latencies.longest(), Duration::from_secs(10_000));
    }
}
