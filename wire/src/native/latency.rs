//! Computes percentiles from stage latency histograms, and combines histograms across shards or over a time span.

use std::collections::BTreeMap;

use super::messages::{LatencyBucket, StageLatency, StagesResponse};

impl StageLatency {
    /// Returns the number of samples.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.count).sum()
    }

    /// Returns the latency in nanoseconds at the quantile `part` / `of`: 99 of 100 is the 99th percentile. The result may be up to an
    /// eighth too high but is never too low. Returns `None` if there are no samples.
    ///
    /// # Panics
    /// Panics if `of` is 0.
    pub fn percentile_ns(&self, part: u32, of: u32) -> Option<u64> {
        let within = (u128::from(self.count()) * u128::from(part)).div_ceil(u128::from(of));
        let mut seen = 0;
        let reaches = |bucket: &&LatencyBucket| {
            seen += u128::from(bucket.count);
            seen >= within
        };
        self.buckets.iter().find(reaches).map(|bucket| bucket.upto_ns.min(self.longest_ns))
    }

    /// Adds the samples of `other`.
    pub fn add(&mut self, other: &Self) {
        self.longest_ns = self.longest_ns.max(other.longest_ns);
        let mut counts = self.counts();
        for bucket in &other.buckets {
            *counts.entry(bucket.upto_ns).or_default() += bucket.count;
        }
        self.buckets = buckets(counts);
    }

    /// Returns the samples recorded since `earlier`, which must come from the same run of the same node.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let mut counts = self.counts();
        for bucket in &earlier.buckets {
            counts.entry(bucket.upto_ns).and_modify(|count| *count = count.saturating_sub(bucket.count));
        }
        let buckets = buckets(counts);
        // An unchanged maximum says nothing about this span, so use the upper bound of the span's highest bucket.
        let upto_ns = buckets.last().map_or(0, |bucket| bucket.upto_ns);
        let longest_ns = if self.longest_ns > earlier.longest_ns { self.longest_ns } else { upto_ns };
        Self { stage: self.stage.clone(), longest_ns: longest_ns.min(self.longest_ns), buckets }
    }

    fn counts(&self) -> BTreeMap<u64, u64> {
        self.buckets.iter().map(|bucket| (bucket.upto_ns, bucket.count)).collect()
    }
}

impl StagesResponse {
    /// Returns the stages, in order, each summed over all shards.
    pub fn of_all_shards(&self) -> Vec<StageLatency> {
        let mut all: Vec<StageLatency> = Vec::new();
        for stage in self.shards.iter().flat_map(|shard| &shard.stages) {
            match all.iter_mut().find(|known| known.stage == stage.stage) {
                Some(known) => known.add(stage),
                None => all.push(stage.clone()),
            }
        }
        all
    }
}

fn buckets(counts: BTreeMap<u64, u64>) -> Vec<LatencyBucket> {
    let counts = counts.into_iter().filter(|&(_, count)| count > 0);
    counts.map(|(upto_ns, count)| LatencyBucket { upto_ns, count }).collect()
}

#[cfg(test)]
mod tests {
    use super::super::messages::ShardStages;
    use super::*;

    fn stage(longest_ns: u64, counts: &[(u64, u64)]) -> StageLatency {
        let counts = counts.iter().copied().collect();
        StageLatency { stage: "write".into(), longest_ns, buckets: buckets(counts) }
    }

    #[test]
    fn percentiles_are_the_ends_of_their_buckets_and_never_beyond_the_longest() {
        let write = stage(950, &[(100, 98), (500, 1), (1_000, 1)]);
        assert_eq!(write.count(), 100);
        let reported =
            [(50, 100), (98, 100), (99, 100), (999, 1_000)].map(|(part, of)| write.percentile_ns(part, of));
        assert_eq!(reported, [Some(100), Some(100), Some(500), Some(950)]);
        assert_eq!(stage(0, &[]).percentile_ns(50, 100), None);
    }

    #[test]
    fn shards_are_reported_together() {
        let of = |stages: Vec<StageLatency>| ShardStages { stages, ..ShardStages::default() };
        let queue = StageLatency { stage: "queue".into(), ..stage(7, &[(10, 1)]) };
        let shards =
            vec![of(vec![stage(90, &[(100, 2)])]), of(vec![stage(9, &[(10, 1), (100, 1)]), queue.clone()])];
        assert_eq!(StagesResponse { shards }.of_all_shards(), [stage(90, &[(10, 1), (100, 3)]), queue]);
    }

    #[test]
    fn a_span_knows_its_longest_only_if_none_was_longer_before() {
        let before = stage(950, &[(100, 5), (1_000, 1)]);
        assert_eq!(
            stage(950, &[(100, 7), (200, 1), (1_000, 1)]).since(&before),
            stage(200, &[(100, 2), (200, 1)])
        );
        assert_eq!(
            stage(1_990, &[(100, 5), (1_000, 1), (2_000, 1)]).since(&before),
            stage(1_990, &[(2_000, 1)])
        );
        assert_eq!(before.since(&before), stage(0, &[]));
    }
}
