//! Routes that report the cluster's status, and the responding node's contents, counters, current rates and health.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use ringmain_admin::consumers::open_transactions;
use ringmain_admin::documents::{ClusterStatusDocument, HealthDocument, HotDocument, InfoDocument, answers};
use ringmain_client::Client;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::native::messages::StageLatency;
use tokio::time::{Instant, sleep};

use super::callers::RequestCaller;
use super::live::{self, WantsStream};
use super::problem::Problem;
use super::{App, traffic};

/// The minimum interval over which rates are measured.
const RATE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Above this many partitions, they are not sampled every second.
const PARTITIONS_MAX: usize = 10_000;

answers! {
    /// The node's current rates.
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
    }

    /// The record count and rate of a topic.
    struct TopicRateDocument {
        name: String,
        records: i64,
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
    /// The stored records and assigned offsets by topic, or `None` if there are too many partitions.
    topics: Option<BTreeMap<String, (i64, i64)>>,
}

/// `GET /v1/cluster`.
pub(super) async fn info(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::answer(app, by, watching, |caller| async move {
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
    live::answer(app, by, watching, |caller| async move {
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
    live::answer(app, by, watching, |caller| async move {
        let client = caller.here.client().await?;
        let (stats, cluster) = tokio::try_join!(client.stats(), client.describe_cluster())?;
        let (open, hot) =
            tokio::join!(open_transactions(client), client.hot_partitions(HotRequest::default()));
        let health = HealthDocument::new(&stats, Some(&cluster)).with_transactions(open).with_hot(Some(hot?));
        Ok(health.with_tier(client, &stats).await.with_mirrors(client, &stats).await)
    })
    .await
}

/// `GET /v1/cluster/hot`.
pub(super) async fn hot(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::answer(app, by, watching, |caller| async move {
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
    live::answer(app, by, watching, move |caller| {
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
        let (stats, stages, metadata) =
            tokio::try_join!(client.stats(), client.stages(), client.known_topics())?;
        let counters = || stats.shards.iter().flat_map(|shard| &shard.counters);
        let total =
            |name| counters().filter(|counter| counter.name == name).map(|counter| counter.value).sum();
        let partitions: usize = metadata.iter().map(|topic| topic.partitions.len()).sum();
        let topics = if partitions > PARTITIONS_MAX {
            None
        } else {
            let ends = client.ends(&metadata).await?;
            let counted = metadata.into_iter().map(|topic| {
                let ids =
                    topic.partitions.iter().map(|partition| PartitionId::new(topic.id, partition.index));
                let ends = ids.filter_map(|id| ends.get(&id));
                let sum = ends.fold((0, 0), |(stored, given), ends| {
                    (stored + ends.stored_end.get() - ends.start.get(), given + ends.stored_end.get())
                });
                (topic.name, sum)
            });
            Some(counted.collect())
        };
        let latency = stages.of_all_shards().into_iter().find(|stage| stage.stage == "total");
        Ok(Self {
            at: traffic::now(),
            bytes: total("batch_bytes_appended_total"),
            connections: total("connections"),
            latency: latency.unwrap_or_default(),
            topics,
        })
    }

    fn since(&self, before: &Self) -> RatesDocument {
        let seconds = (self.at - before.at).as_secs_f64().max(1e-3);
        let latency = self.latency.since(&before.latency);
        let microseconds = |part| latency.percentile_ns(part, 100).map(|nanos| nanos as f64 / 1e3);
        let none = BTreeMap::new();
        let known = before.topics.as_ref().unwrap_or(&none);
        let topics = self.topics.iter().flatten().map(|(name, &(records, given))| {
            let earlier = known.get(name).map_or(0, |&(_, given)| given);
            // A topic that was deleted and recreated starts from zero.
            let more = if given < earlier { given } else { given - earlier };
            TopicRateDocument { name: name.clone(), records, records_per_second: more as f64 / seconds }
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
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_differences_by_time() {
        let look = |at, bytes, topics: &[(&str, i64, i64)]| Sample {
            at,
            bytes,
            connections: 3,
            latency: StageLatency::default(),
            topics: Some(
                topics.iter().map(|&(name, stored, given)| (name.to_owned(), (stored, given))).collect(),
            ),
        };
        let began = traffic::now();
        let before = look(began, 1_000, &[("again", 90, 90), ("orders", 10, 30)]);
        let now = look(began + Duration::from_secs(2), 3_000, &[("again", 4, 4), ("orders", 5, 40)]);
        let rates = now.since(&before);
        assert_eq!((rates.bytes_per_second, rates.records_per_second), (1_000.0, Some(7.0)));
        let topics = rates.topics.iter().map(|topic| (topic.records, topic.records_per_second));
        assert_eq!(topics.collect::<Vec<_>>(), [(4, 2.0), (5, 5.0)]);
        assert_eq!(rates.produce_p50_us, None);
        let nothing = look(began, 0, &[]).since(&look(began, 0, &[]));
        assert!(nothing.records_per_second.is_some_and(f64::is_sign_positive));
    }
}
