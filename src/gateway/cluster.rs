//! Routes that report the cluster's status, and the responding node's contents, counters, current rates and health.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use ringmain_admin::consumers::open_transactions;
use ringmain_admin::documents::{
    ClusterStatusDocument, HealthDocument, HotDocument, InfoDocument, responses,
};
use ringmain_client::Client;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::native::messages::StageLatency;
use ringmain_wire::native::traffic::TrafficResponse;
use tokio::time::{Instant, sleep};

use super::callers::RequestCaller;
use super::live::{self, WantsStream};
use super::problem::Problem;
use super::{App, traffic};

/// The minimum interval over which rates are measured.
const RATE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Above this many partitions, they are not sampled every second.
const PARTITIONS_MAX: usize = 10_000;

responses! {
    /// The current rates of the node and of its cluster.
    struct RatesDocument {
        /// Null if there are too many partitions to sample.
        records_per_second: Option<f64>,
        /// Bytes of batches, as they are stored.
        bytes_per_second: f64,
        /// Produce requests.
        requests_per_second: f64,
        /// Null if nothing was produced.
        produce_p50_us: Option<f64>,
        produce_p99_us: Option<f64>,
        /// Native connections.
        connections: u64,
        topics: Vec<TopicRateDocument>,
        cluster: ClusterRatesDocument,
    }

    /// The current rates of all nodes together.
    struct ClusterRatesDocument {
        /// Bytes of batches from producers, without replication.
        produced_bytes_per_second: f64,
        /// Bytes of batches to consumers.
        fetched_bytes_per_second: f64,
        /// Null if nothing was produced.
        produce_p50_us: Option<f64>,
        produce_p99_us: Option<f64>,
        /// The nodes that these figures lack: they have not responded, have just started, or run a release that cannot report them.
        unheard_nodes: Vec<u32>,
    }

    /// The record count and rate of a topic.
    struct TopicRateDocument {
        name: String,
        /// Without those of unavailable partitions.
        records: i64,
        /// Whether some partition is unavailable.
        partial: bool,
        records_per_second: f64,
    }
}

/// A sample of the counters.
#[derive(Debug)]
struct Sample {
    at: Instant,
    bytes: u64,
    connections: u64,
    latency: StageLatency,
    /// The totals of every node.
    cluster: TrafficResponse,
    /// The partitions of each topic, or `None` if there are too many.
    topics: Option<BTreeMap<String, Vec<PartitionId>>>,
    /// The stored offsets of each available partition.
    offsets: BTreeMap<PartitionId, Range<i64>>,
}

/// `GET /v1/cluster`.
pub(super) async fn info(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        let client = caller.here.client().await?;
        let (stats, stages, cluster, drivers) =
            tokio::try_join!(client.stats(), client.stages(), client.describe_cluster(), client.drivers())?;
        Ok(InfoDocument::new(&stats, Some(&stages.of_all_shards()), Some(&cluster), &drivers))
    })
    .await
}

/// `GET /v1/cluster/status`.
pub(super) async fn status(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        Ok(ClusterStatusDocument::fetch(caller.here.client().await?).await?)
    })
    .await
}

/// `GET /v1/cluster/health`.
pub(super) async fn health(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        let client = caller.here.client().await?;
        let (stats, cluster) = tokio::try_join!(client.stats(), client.describe_cluster())?;
        let (open, hot) =
            tokio::join!(open_transactions(client), client.hot_partitions(HotRequest::default()));
        let health = HealthDocument::new(&stats, Some(&cluster)).with_transactions(open).with_hot(Some(hot?));
        Ok(health
            .with_tier(client, &stats)
            .await
            .with_mirrors(client, &stats)
            .await
            .with_lost_letters(client, &stats)
            .await
            .with_losses(client)
            .await)
    })
    .await
}

/// `GET /v1/cluster/hot`.
pub(super) async fn hot(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        Ok(HotDocument::new(caller.here.client().await?.hot_partitions(HotRequest::default()).await?))
    })
    .await
}

/// `GET /v1/cluster/rates`: takes two samples and returns the difference.
pub(super) async fn rates(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    let last = Arc::new(Mutex::new(None));
    live::respond(app, by, watching, move |caller| {
        let last = Arc::clone(&last);
        async move {
            let client = caller.here.client().await?;
            let take = || last.lock().unwrap_or_else(PoisonError::into_inner).take();
            let before = match take() {
                Some(before) => before,
                None => {
                    let first = Sample::take(client).await?;
                    sleep(RATE_INTERVAL_MIN).await;
                    first
                }
            };
            let now = Sample::take(client).await?;
            let rates = now.since(&before);
            *last.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
            Ok(rates)
        }
    })
    .await
}

impl Sample {
    async fn take(client: &Client) -> Result<Self, Problem> {
        let (stats, stages, metadata, cluster) =
            tokio::try_join!(client.stats(), client.stages(), client.known_topics(), client.traffic(false))?;
        let counters = || stats.shards.iter().flat_map(|shard| &shard.counters);
        let total =
            |name| counters().filter(|counter| counter.name == name).map(|counter| counter.value).sum();
        let partitions: usize = metadata.iter().map(|topic| topic.partitions.len()).sum();
        let is_sampled = partitions <= PARTITIONS_MAX;
        let ends = if is_sampled { client.ends(&metadata).await? } else { BTreeMap::new() };
        let topics = metadata.into_iter().map(|topic| {
            let ids = topic
                .partitions
                .iter()
                .map(|partition| PartitionId::new(topic.id, partition.index))
                .collect();
            (topic.name, ids)
        });
        let latency = stages.of_all_shards().into_iter().find(|stage| stage.stage == "total");
        Ok(Self {
            at: traffic::now(),
            bytes: total("batch_bytes_appended_total"),
            connections: total("connections"),
            latency: latency.unwrap_or_default(),
            cluster,
            topics: is_sampled.then(|| topics.collect()),
            offsets: ends
                .into_iter()
                .map(|(id, ends)| (id, ends.start.get()..ends.stored_end.get()))
                .collect(),
        })
    }

    fn since(&self, before: &Self) -> RatesDocument {
        let seconds = (self.at - before.at).as_secs_f64().max(1e-3);
        let latency = self.latency.since(&before.latency);
        let microseconds = |part| latency.percentile_ns(part, 100).map(|nanos| nanos as f64 / 1e3);
        // A partition that is missing from either sample has no rate.
        let appended = |id| Some((self.offsets.get(id)?.end - before.offsets.get(id)?.end).max(0));
        let topics = self.topics.iter().flatten().map(|(name, ids)| TopicRateDocument {
            name: name.clone(),
            records: ids
                .iter()
                .filter_map(|id| self.offsets.get(id))
                .map(|stored| stored.end - stored.start)
                .sum(),
            partial: ids.iter().any(|id| !self.offsets.contains_key(id)),
            records_per_second: ids.iter().filter_map(appended).sum::<i64>() as f64 / seconds,
        });
        let topics: Vec<_> = topics.collect();
        RatesDocument {
            records_per_second: self
                .topics
                .as_ref()
                // An empty sum is -0.0, which users would see.
                .map(|_| topics.iter().map(|topic| topic.records_per_second).sum::<f64>() + 0.0),
            bytes_per_second: self.bytes.saturating_sub(before.bytes) as f64 / seconds,
            requests_per_second: latency.count() as f64 / seconds,
            produce_p50_us: microseconds(50),
            produce_p99_us: microseconds(99),
            connections: self.connections,
            topics,
            cluster: ClusterRatesDocument::between(&before.cluster, &self.cluster, seconds),
        }
    }
}

impl ClusterRatesDocument {
    fn between(before: &TrafficResponse, now: &TrafficResponse, seconds: f64) -> Self {
        let (mut produced, mut fetched, mut latency) = (0, 0, StageLatency::default());
        let mut unheard_nodes: Vec<u32> = now.unheard.iter().map(|node| node.get()).collect();
        for node in &now.nodes {
            // A count that has fallen shows a restart.
            let earlier = before.nodes.iter().find(|earlier| {
                earlier.node == node.node
                    && earlier.bytes.produced <= node.bytes.produced
                    && earlier.bytes.fetched <= node.bytes.fetched
                    && earlier.produce_latency.count() <= node.produce_latency.count()
            });
            let Some(earlier) = earlier else {
                unheard_nodes.push(node.node.get());
                continue;
            };
            produced += node.bytes.produced - earlier.bytes.produced;
            fetched += node.bytes.fetched - earlier.bytes.fetched;
            latency.add(&node.produce_latency.since(&earlier.produce_latency));
        }
        unheard_nodes.sort_unstable();
        let microseconds = |part| latency.percentile_ns(part, 100).map(|nanos| nanos as f64 / 1e3);
        Self {
            produced_bytes_per_second: produced as f64 / seconds,
            fetched_bytes_per_second: fetched as f64 / seconds,
            produce_p50_us: microseconds(50),
            produce_p99_us: microseconds(99),
            unheard_nodes,
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, PartitionIndex, TopicId};
    use ringmain_wire::native::messages::LatencyBucket;
    use ringmain_wire::native::traffic::{Traffic, TrafficBytes};

    use super::*;

    #[test]
    fn cluster_rates_merge_the_nodes_and_name_those_that_are_silent_new_or_restarted() {
        let node = |(node, count): (u32, u64)| {
            let upto_ns = 1_000 * u64::from(node);
            let buckets = vec![LatencyBucket { upto_ns, count }];
            Traffic {
                node: NodeId(node),
                bytes: TrafficBytes { produced: count, uncompressed: count, fetched: 2 * count },
                produce_latency: StageLatency { longest_ns: upto_ns, buckets, ..StageLatency::default() },
                ..Traffic::default()
            }
        };
        let before = TrafficResponse {
            nodes: [(1, 10), (2, 500), (3, 50), (5, 9)].map(node).into(),
            unheard: vec![NodeId(4)],
        };
        let now = TrafficResponse {
            nodes: [(1, 100), (2, 510), (3, 7), (4, 900)].map(node).into(),
            unheard: vec![NodeId(5)],
        };
        let rates = ClusterRatesDocument::between(&before, &now, 2.0);
        assert_eq!((rates.produced_bytes_per_second, rates.fetched_bytes_per_second), (50.0, 100.0));
        assert_eq!((rates.produce_p50_us, rates.produce_p99_us), (Some(1.0), Some(2.0)));
        assert_eq!(rates.unheard_nodes, [3, 4, 5]);
    }

    #[test]
    fn rates_count_only_partitions_that_are_in_both_samples() {
        let began = traffic::now();
        let ids = [0, 1].map(|index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index)));
        let sample = |seconds: u64, ends: &[i64]| Sample {
            at: began + Duration::from_secs(seconds),
            bytes: 1_000 * seconds,
            connections: 3,
            latency: StageLatency::default(),
            cluster: TrafficResponse::default(),
            topics: Some([("orders".to_owned(), ids.to_vec())].into()),
            offsets: ids.into_iter().zip(ends.iter().map(|&end| 10..end)).collect(),
        };
        let (first, degraded, recovered) = (sample(0, &[30, 90]), sample(2, &[40]), sample(4, &[50, 98]));
        for (rates, expected) in [
            (degraded.since(&first), (30, true, Some(5.0))),
            (recovered.since(&degraded), (128, false, Some(5.0))),
            (recovered.since(&first), (128, false, Some(7.0))),
        ] {
            assert_eq!(
                (rates.topics[0].records, rates.topics[0].partial, rates.records_per_second),
                expected
            );
            assert_eq!((rates.bytes_per_second, rates.produce_p50_us), (1_000.0, None));
        }
        let nothing = Sample { topics: Some(BTreeMap::new()), ..degraded }.since(&first);
        assert!(nothing.records_per_second.is_some_and(f64::is_sign_positive));
    }
}
