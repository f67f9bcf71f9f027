//! Metrics under the names that Kafka's clients use: rates and averages between two snapshots.

use core::time::Duration;

use super::ClientMetrics;

impl ClientMetrics {
    /// Returns names and values for the period since the snapshot `earlier`, taken `elapsed` ago. Rates are per second and latencies are in
    /// milliseconds; an average of no samples is 0.
    ///
    /// ```
    /// # use ringmain_client::ClientMetrics;
    /// # let (earlier, now) = (ClientMetrics::default(), ClientMetrics::default());
    /// for (name, value) in now.named_since(&earlier, std::time::Duration::from_secs(10)) {
    ///     println!("{name} {value}");
    /// }
    /// ```
    pub fn named_since(&self, earlier: &Self, elapsed: Duration) -> Vec<(&'static str, f64)> {
        type Count = fn(&ClientMetrics) -> u64;
        let share = |sum: f64, of: f64| if of > 0.0 { sum / of } else { 0.0 };
        let grown = |count: Count| count(self).saturating_sub(count(earlier)) as f64;
        let rate = |count: Count| share(grown(count), elapsed.as_secs_f64());
        let latency = |time: fn(&Self) -> Duration, responses: Count| {
            share(time(self).saturating_sub(time(earlier)).as_secs_f64() * 1e3, grown(responses))
        };
        vec![
            ("record-send-rate", rate(|it| it.records_delivered)),
            ("record-error-rate", rate(|it| it.records_failed)),
            ("request-latency-avg", latency(|it| it.produce_time, |it| it.produces_answered)),
            ("batch-size-avg", share(grown(|it| it.batch_bytes_sent), grown(|it| it.batches_sent))),
            ("buffer-available-bytes", self.buffer_available_bytes as f64),
            ("records-consumed-rate", rate(|it| it.records_consumed)),
            ("records-lag-max", self.records_lag_max as f64),
            ("fetch-latency-avg", latency(|it| it.fetch_time, |it| it.fetches_answered)),
            ("commit-latency-avg", latency(|it| it.commit_time, |it| it.commits_answered)),
            ("connection-count", self.connections as f64),
            ("connection-creation-rate", rate(|it| it.connections_established)),
            ("connection-close-rate", rate(|it| it.connections_closed)),
        ]
    }
}
