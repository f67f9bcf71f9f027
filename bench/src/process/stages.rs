//! Measures the time that requests spent in each broker stage during the measured window.

use ringmain_wire::native::messages::StageLatency;

use crate::latency::Latencies;
use crate::result::{LatencyResult, Stage};
use crate::target::{StageCounts, TargetError};

/// An open measurement interval. A broker's counters are cumulative, so the initial values are subtracted.
pub(super) struct StageSpan {
    counts: StageCounts,
    before: Result<Vec<StageLatency>, TargetError>,
}

impl StageSpan {
    pub(super) fn begin(mut counts: StageCounts) -> Self {
        let before = counts();
        Self { counts, before }
    }

    /// Returns the stage latencies of the requests that completed during the interval.
    pub(super) fn end(mut self) -> Result<Vec<Stage>, TargetError> {
        let (before, after) = (self.before?, (self.counts)()?);
        let within = after.into_iter().map(|stage| {
            let earlier = before.iter().find(|earlier| earlier.stage == stage.stage);
            earlier.map_or_else(|| stage.clone(), |earlier| stage.since(earlier))
        });
        Ok(within.map(Stage::from).collect())
    }
}

impl From<StageLatency> for Stage {
    fn from(counted: StageLatency) -> Self {
        let mut latencies = Latencies::new();
        for bucket in &counted.buckets {
            latencies.record_many(bucket.upto_ns.min(counted.longest_ns), bucket.count);
        }
        Self { stage: counted.stage, latency: LatencyResult::from(&latencies) }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::LatencyBucket;

    use super::*;

    #[test]
    fn only_what_the_span_added_is_reported() {
        let mut responses = [(90, 0), (100, 40)].into_iter();
        let counts = move || {
            let (quick, slow) = responses.next().expect("asked at the beginning and at the end");
            let bucket = |upto_ns, count| LatencyBucket { upto_ns, count };
            let buckets = vec![bucket(1_000, quick), bucket(64_000, slow)];
            Ok(vec![StageLatency { stage: "write".to_owned(), longest_ns: 60_000, buckets }])
        };
        let [write] = &StageSpan::begin(Box::new(counts)).end().unwrap()[..] else { panic!("one stage") };
        let summary = &write.latency.summary;
        assert_eq!((write.stage.as_str(), summary.samples), ("write", 50));
        assert!(summary.p50_us.is_some_and(|p50| (59.9..60.1).contains(&p50)), "{summary:?}");
    }
}
