//! Derives a cluster's load, and the time until each disk is full, from two samples of each node. No IO.

use std::collections::BTreeMap;

use ringmain_wire::ids::TopicId;
use serde::Serialize;

use super::sizing::UTILIZATION_MAX;
use super::units::{DAY, hundredths, whole};

/// Nothing is forecast beyond this time.
const HORIZON_SECONDS: f64 = 100.0 * 365.0 * DAY;

/// A topic's replication and retention settings.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) partitions: u32,
    pub(super) replication_factor: u16,
    /// `None` if there is no time-based retention.
    pub(super) retention_seconds: Option<f64>,
    /// The size limit per partition.
    pub(super) retention_bytes: Option<f64>,
    pub(super) segment_bytes: f64,
    pub(super) segment_seconds: f64,
    pub(super) is_compacted: bool,
}

/// A sample of a node's statistics.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    /// Bytes appended since the node started, including replicated ones.
    pub(super) appended_bytes: u64,
    pub(super) topic_bytes: BTreeMap<TopicId, u64>,
    pub(super) shards: u32,
    /// The total log size of all shards.
    pub(super) log_bytes: u64,
    pub(super) log_bytes_max: u64,
    /// The disk's size and free bytes. `None` if the node has not reported them.
    pub(super) disk: Option<(u64, u64)>,
}

/// Two samples of a node.
#[derive(Clone, Debug)]
pub(super) struct SamplePair {
    pub(super) node: u32,
    pub(super) seconds: f64,
    pub(super) before: Sample,
    pub(super) after: Sample,
}

/// The forecast for a node's disk. Programs parse it, so fields may only be added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct DiskOutlook {
    pub(super) node: u32,
    pub(super) received_bytes_per_second: u128,
    pub(super) record_bytes: u64,
    /// The growth over the next 24 hours: incoming data minus what retention removes.
    pub(super) growth_bytes_per_day: u128,
    pub(super) disk_bytes: Option<u64>,
    pub(super) free_bytes: Option<u64>,
    /// Null if this never happens or the disk size is unknown.
    pub(super) at_80_percent_in_seconds: Option<u128>,
    pub(super) full_in_seconds: Option<u128>,
}

/// The load of a whole cluster.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Traffic {
    /// Bytes per second sent by producers.
    pub(super) sent: f64,
    /// This and the retention are means weighted by write rate. `None` if nothing is written.
    pub(super) replication_factor: Option<f64>,
    pub(super) retention_seconds: Option<f64>,
    /// Topics that receive writes and have no retention limit.
    pub(super) unlimited: Vec<String>,
    /// Bytes per second for each topic, summed over all nodes.
    pub(super) topics: BTreeMap<TopicId, f64>,
}

impl SamplePair {
    fn received(&self) -> f64 {
        self.after.appended_bytes.saturating_sub(self.before.appended_bytes) as f64 / self.seconds
    }

    /// Estimates the bytes per second of each topic that receives writes. A node only counts the total, so the rates are derived from topic
    /// growth.
    fn rates(&self, topics: &BTreeMap<TopicId, Topic>) -> BTreeMap<TopicId, f64> {
        let before = |id: &TopicId| self.before.topic_bytes.get(id).copied().unwrap_or(0);
        let known = || self.after.topic_bytes.iter().filter(|(id, _)| topics.contains_key(id));
        let mut rates: BTreeMap<TopicId, f64> =
            known().map(|(id, now)| (*id, now.saturating_sub(before(id)) as f64 / self.seconds)).collect();
        let (grown, received) = (rates.values().sum::<f64>(), self.received());
        if grown > received {
            for rate in rates.values_mut() {
                *rate *= received / grown;
            }
        }
        // Bytes not explained by growth went to topics that lost segments in the meantime, which may include topics that grew. Divide them
        // among the likeliest candidates.
        let likelihood =
            |id: &TopicId, now: u64| (now != before(id), now < before(id) || topics[id].loses_records());
        let likeliest = known().map(|(id, &now)| likelihood(id, now)).max();
        let sharing: Vec<_> = known().filter(|&(id, &now)| Some(likelihood(id, now)) == likeliest).collect();
        for &(id, _) in &sharing {
            *rates.entry(*id).or_default() += (received - grown).max(0.0) / sharing.len() as f64;
        }
        rates.retain(|_, rate| *rate > 0.0);
        rates
    }

    /// Forecasts this node's disk usage at constant rates in a cluster of `nodes` nodes.
    pub(super) fn outlook(&self, topics: &BTreeMap<TopicId, Topic>, nodes: u32) -> DiskOutlook {
        // For each topic: its rate, and how much it can still grow before retention removes as much as arrives.
        let room = |(id, rate): (TopicId, f64)| {
            let topic = &topics[&id];
            let replicas = (topic.replicas() / f64::from(nodes)).ceil();
            let by_age = topic.retention_seconds.map_or(f64::INFINITY, |seconds| seconds * rate);
            let by_size = topic.retention_bytes.map_or(f64::INFINITY, |bytes| bytes * replicas);
            let segments = (topic.segment_bytes * replicas).min(topic.segment_seconds * rate);
            (rate, (by_age.min(by_size) + segments - self.after.topic_bytes[&id] as f64).max(0.0))
        };
        let mut growing: Vec<(f64, f64)> = self.rates(topics).into_iter().map(room).collect();
        let gain = |growing: &[(f64, f64)], seconds: f64| -> f64 {
            growing.iter().map(|&(rate, room)| (rate * seconds).min(room)).sum()
        };
        let growth_bytes_per_day = whole(gain(&growing, DAY));
        // Received data passes through the logs, which may grow to their limit.
        growing.push((self.received(), self.after.log_bytes_max.saturating_sub(self.after.log_bytes) as f64));
        let until = |fill: f64| {
            let (size, free) = self.after.disk?;
            let room = free as f64 - size as f64 * (1.0 - fill);
            seconds_until(|seconds| gain(&growing, seconds) >= room).map(whole)
        };
        DiskOutlook {
            node: self.node,
            received_bytes_per_second: whole(self.received()),
            record_bytes: self.after.topic_bytes.values().sum(),
            growth_bytes_per_day,
            disk_bytes: self.after.disk.map(|(size, _)| size),
            free_bytes: self.after.disk.map(|(_, free)| free),
            at_80_percent_in_seconds: until(UTILIZATION_MAX),
            full_in_seconds: until(1.0),
        }
    }
}

/// Returns the seconds until `holds` first becomes true. It must stay true from then on.
fn seconds_until(holds: impl Fn(f64) -> bool) -> Option<f64> {
    let (mut early, mut late) = (0.0, HORIZON_SECONDS);
    while late - early > 0.001 {
        let middle = f64::midpoint(early, late);
        if holds(middle) {
            late = middle;
        } else {
            early = middle;
        }
    }
    holds(late).then_some(late)
}

impl Topic {
    fn loses_records(&self) -> bool {
        self.retention_seconds.is_some() || self.retention_bytes.is_some() || self.is_compacted
    }

    fn replicas(&self) -> f64 {
        f64::from(self.partitions) * f64::from(self.replication_factor)
    }
}

impl Traffic {
    /// Computes the traffic of a cluster of `nodes` nodes. Nodes that were not sampled count as the mean of the others. Topics without a
    /// retention limit are assumed to keep records for `unlimited_seconds`.
    pub(super) fn of(
        watched: &[SamplePair],
        topics: &BTreeMap<TopicId, Topic>,
        nodes: u32,
        unlimited_seconds: f64,
    ) -> Self {
        let scale = f64::from(nodes) / watched.len() as f64;
        let mut rates: BTreeMap<TopicId, f64> = BTreeMap::new();
        for (id, rate) in watched.iter().flat_map(|node| node.rates(topics)) {
            *rates.entry(id).or_default() += rate * scale;
        }
        let (mut sent, mut received, mut kept) = (0.0, 0.0, 0.0);
        let mut unlimited = Vec::new();
        for (id, &rate) in &rates {
            let topic = &topics[id];
            let by_size = topic.retention_bytes.map(|bytes| bytes * topic.replicas() / rate);
            let seconds = topic.retention_seconds.into_iter().chain(by_size).reduce(f64::min);
            if seconds.is_none() {
                unlimited.push(topic.name.clone());
            }
            sent += rate / f64::from(topic.replication_factor.max(1));
            received += rate;
            kept += rate * seconds.unwrap_or(unlimited_seconds);
        }
        unlimited.sort();
        let is_written = sent > 0.0;
        Self {
            sent,
            replication_factor: is_written.then(|| hundredths(received / sent)),
            retention_seconds: is_written.then(|| (kept / received).round()),
            unlimited,
            topics: rates,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDERS: TopicId = TopicId([1; 16]);
    const CLICKS: TopicId = TopicId([2; 16]);

    fn topic(replication_factor: u16, retention_seconds: Option<f64>) -> Topic {
        Topic {
            name: "t".to_owned(),
            partitions: 1,
            replication_factor,
            retention_seconds,
            retention_bytes: None,
            segment_bytes: 1000.0,
            segment_seconds: 7.0 * DAY,
            is_compacted: false,
        }
    }

    /// Builds ten seconds of observations of a node with 1 MB of disk, half of it free.
    fn watched(appended_bytes: u64, sizes: &[(TopicId, u64, u64)]) -> SamplePair {
        let before =
            Sample { topic_bytes: sizes.iter().map(|size| (size.0, size.1)).collect(), ..Sample::default() };
        let after = Sample {
            appended_bytes,
            topic_bytes: sizes.iter().map(|size| (size.0, size.2)).collect(),
            disk: Some((1_000_000, 500_000)),
            ..Sample::default()
        };
        SamplePair { node: 1, seconds: 10.0, before, after }
    }

    #[test]
    fn replication_is_not_counted_as_producer_traffic() {
        let topics = BTreeMap::from([(ORDERS, topic(3, Some(60.0)))]);
        let node = watched(1000, &[(ORDERS, 0, 1000)]);
        for requested in [3, 2] {
            let traffic = Traffic::of(&vec![node.clone(); requested], &topics, 3, DAY);
            assert_eq!((traffic.sent, traffic.replication_factor), (100.0, Some(3.0)));
            assert_eq!(traffic.retention_seconds, Some(60.0));
        }
    }

    #[test]
    fn a_topic_that_loses_segments_still_has_its_rate() {
        let topics = BTreeMap::from([(ORDERS, topic(1, None)), (CLICKS, topic(1, Some(100.0)))]);
        let traffic =
            Traffic::of(&[watched(4000, &[(ORDERS, 0, 1000), (CLICKS, 9000, 5000)])], &topics, 1, 500.0);
        assert_eq!(traffic.topics, BTreeMap::from([(ORDERS, 100.0), (CLICKS, 300.0)]));
        assert_eq!((traffic.retention_seconds, traffic.unlimited.len()), (Some(200.0), 1));
    }

    #[test]
    fn a_disk_fills_unless_retention_comes_first() {
        let times = |retention, log_bytes_max| {
            let mut node = watched(1000, &[(ORDERS, 0, 1000)]);
            node.after.log_bytes_max = log_bytes_max;
            let outlook = node.outlook(&BTreeMap::from([(ORDERS, topic(1, retention))]), 1);
            (outlook.at_80_percent_in_seconds, outlook.full_in_seconds)
        };
        assert_eq!(times(None, 0), (Some(3000), Some(5000)));
        assert_eq!(times(None, 100_000), (Some(2000), Some(4000)));
        assert_eq!(times(Some(4000.0), 0), (Some(3000), None));
        assert_eq!(times(Some(60.0), 0), (None, None));
    }

    #[test]
    fn an_idle_cluster_has_no_load_and_may_be_too_full_already() {
        let topics = BTreeMap::from([(ORDERS, topic(1, None))]);
        let mut node = watched(0, &[(ORDERS, 5, 5)]);
        node.after.disk = Some((1000, 100));
        let outlook = node.outlook(&topics, 1);
        assert_eq!((outlook.at_80_percent_in_seconds, outlook.full_in_seconds), (Some(0), None));
        let traffic = Traffic::of(&[node], &topics, 1, DAY);
        assert_eq!((traffic.sent, traffic.retention_seconds), (0.0, None));
    }

    #[test]
    fn the_rates_of_topics_add_up_to_what_was_received() {
        let rates = |orders_retention, appended, orders, clicks| {
            let topics =
                BTreeMap::from([(ORDERS, topic(1, orders_retention)), (CLICKS, topic(1, Some(100.0)))]);
            let rates = watched(appended, &[(ORDERS, 9000, orders), (CLICKS, 9000, clicks)]).rates(&topics);
            [ORDERS, CLICKS].map(|id| rates.get(&id).copied().map(whole))
        };
        assert_eq!(rates(None, 4000, 10_000, 9500), [Some(100), Some(300)], "lost a segment, and grew");
        assert_eq!(rates(Some(60.0), 4000, 10_000, 5000), [Some(250), Some(150)], "both may have lost some");
        assert_eq!(rates(Some(60.0), 4000, 9000, 9500), [None, Some(400)], "one is idle");
        assert_eq!(rates(None, 4000, 9000, 9000), [None, Some(400)], "lost as much as came");
        assert_eq!(rates(None, 1000, 10_000, 10_000), [Some(50), Some(50)], "grew by more than came");
    }
}
