//! Serves `GET /metrics` for Prometheus: the data of `ringmain cluster info --counters`, plus topic, HTTP and process metrics.
//!
//! Labels are shards, memory owners, stages, APIs, routes, topics, partitions and groups. The number of client-chosen label values is bounded.
//!
//! A scrape always includes this node's own data. It waits only briefly for other nodes, because it is needed most when they are down.

mod ends;
mod exposition;
mod groups;
mod hot;
mod latest;
mod process;
mod queues;
mod replicas;
mod shards;
mod topics;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use ringmain_base::priority::BatchPolicy;
use ringmain_client::{ClientError, PartitionEnds};
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::native::messages::TopicMetadata;
use tokio::sync::Semaphore;

use self::exposition::{Exposition, Kind, label};
use self::groups::Groups;
use self::latest::Latest;
use self::replicas::{Replicas, ReplicationStatus, is_alone};
use super::App;
use super::broker::REQUEST_TIMEOUT;
use super::callers::RequestCaller;
use super::clock::now_ms;
use super::parameters::query_pairs;
use super::problem::Problem;
use super::traffic::{BUCKET_NANOS, Traffic, now};

const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Maximum number of concurrent scrapes. With many partitions, each holds megabytes.
const SCRAPES_MAX: usize = 4;
/// How long a scrape waits for other nodes.
const PEERS_TIMEOUT: Duration = Duration::from_millis(800);

/// With this query parameter, only the controller reports topics and groups. Without it, every node reports the same data, so that scraping
/// one node is enough.
const CONTROLLER_ONLY_PARAMETER: (&str, &str) = ("cluster", "once");

/// The state shared by scrapes.
#[derive(Debug)]
pub(super) struct Scrapes {
    scrape_permits: Semaphore,
    partitions: Latest<Partitions>,
    groups: Latest<Groups>,
}

/// Partition state reported by the leaders.
#[derive(Debug, Default)]
struct Partitions {
    ends: BTreeMap<PartitionId, PartitionEnds>,
    statuses: BTreeMap<PartitionId, ReplicationStatus>,
}

impl Default for Scrapes {
    fn default() -> Self {
        let permits = Semaphore::new(SCRAPES_MAX);
        Self { scrape_permits: permits, partitions: Latest::default(), groups: Latest::default() }
    }
}

/// Queries the broker and responds with all metrics.
pub(super) async fn scrape(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    uri: Uri,
) -> Result<Response, Problem> {
    let is_once = query_pairs(&uri).any(|(name, value)| (&*name, &*value) == CONTROLLER_ONLY_PARAMETER);
    let Scrapes { scrape_permits: permits, partitions, groups } = &app.scrapes;
    let _turn = permits.acquire().await;
    // A scrape can compute for many milliseconds, on a core that a shard is pinned to. Other requests must not wait for a busy shard's
    // time slice to end, so the thread does not keep this policy.
    let _policy = BatchPolicy::enter().inspect_err(|error| {
        tracing::debug!(%error, "cannot set the scheduling policy of a scrape; it may delay the shards");
    });
    // A caller that may not describe the cluster gets no topic or group metrics either.
    let cluster = caller.here.client().await?.describe_cluster().await?;
    let here = app.node.here.client().await?;
    // One request at a time: a shard would serve them all before its next client.
    let (stats, stages, served) = (here.stats().await?, here.stages().await?, here.traffic(true).await?);
    let heat = here.hot_partitions(HotRequest { this_node_only: true }).await?;
    let (topics, left_out) = topics::within_partition_limit(here.known_topics().await?);
    let mut exposition = Exposition::default();
    shards::write_stats(&mut exposition, &stats);
    shards::write_stages(&mut exposition, &stages);
    hot::write(&mut exposition, &heat);
    for node in &served.nodes {
        traffic::write(&mut exposition, node, &topics);
    }
    write_traffic(&mut exposition, &app.traffic);
    process::write(&mut exposition, &app.data_dir);
    if is_once && cluster.controller != cluster.node {
        return Ok(([("content-type", CONTENT_TYPE)], exposition.finish()).into_response());
    }
    let topics = Arc::new(topics);
    let is_alone = is_alone(&cluster.nodes);
    let until = now() + if is_alone { REQUEST_TIMEOUT } else { PEERS_TIMEOUT };
    let lookup = find_partitions(Arc::clone(&app), Arc::clone(&topics), is_alone);
    let partitions = partitions.get(until, lookup).await.unwrap_or_default();
    let lookup = find_groups(Arc::clone(&app), Arc::clone(&topics), Arc::clone(&partitions));
    let groups = groups.get(until, lookup).await.unwrap_or_default();
    let replicas = Replicas::new(&cluster.nodes, &partitions.statuses);
    topics::write(&mut exposition, &topics, &replicas, &partitions.ends, left_out);
    groups::write(&mut exposition, &groups, now_ms());
    Ok(([("content-type", CONTENT_TYPE)], exposition.finish()).into_response())
}

async fn find_partitions(
    app: Arc<App>,
    topics: Arc<Vec<TopicMetadata>>,
    is_alone: bool,
) -> Result<Partitions, ClientError> {
    if is_alone {
        let ends = ends::find(app.node.here.client().await?, &topics).await?;
        return Ok(Partitions { ends, statuses: BTreeMap::new() });
    }
    // Both come from the leaders.
    let others = app.node.broker.client().await?;
    let (ends, statuses) = tokio::join!(ends::find(others, &topics), replicas::find(others, &topics));
    Ok(Partitions { ends: ends?, statuses })
}

async fn find_groups(
    app: Arc<App>,
    topics: Arc<Vec<TopicMetadata>>,
    partitions: Arc<Partitions>,
) -> Result<Groups, ClientError> {
    // If a coordinator is missing or still loading its log, the next scrape retries.
    let client = app.node.broker.client().await?.clone().with_group_patience(Duration::ZERO);
    groups::find(&client, &topics, &partitions.ends).await
}

fn write_traffic(exposition: &mut Exposition, traffic: &Traffic) {
    let traffic = traffic.report();
    let name = "ringmain_http_request_duration_seconds";
    exposition.family(name, Kind::Histogram, "Duration of HTTP requests until the response began.");
    for (kind, times) in &traffic {
        let labels = [label("route", &kind.route), label("method", kind.method), label("code", kind.status)];
        let mut count = 0;
        let buckets = BUCKET_NANOS.iter().zip(&times.buckets).map(|(&upto, &more)| {
            count += more;
            (upto, count)
        });
        exposition.histogram(name, &labels.join(","), buckets, times.total.as_secs_f64(), times.count);
    }
}
