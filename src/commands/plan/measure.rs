//! `--from-cluster`: samples every node twice, and reads a few records to estimate the compression ratio.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use ringmain_access::internal_topics::is_internal;
use ringmain_client::{
    Client, ClientError, ConsumerConfig, ErrorCode, Fetched, PartitionEnds, Record, Security, Start,
};
use ringmain_metadata::config::SettingsInForce;
use ringmain_wire::ids::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use serde::Serialize;

use super::forecast::{DiskOutlook, Sample, SamplePair, Topic, Traffic};
use super::units::{hundredths, whole};
use crate::clock::instant;
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::Progress;
use crate::session::{RESPONSE_TIMEOUT, TIMEOUT_DEFAULT, connect_to, with_connected};

/// How many of the busiest topics are sampled, and how many bytes of records are read from each.
const SAMPLED_TOPICS_MAX: usize = 8;
const SAMPLED_BYTES_MAX: usize = 1 << 20;

type EndOffsets = BTreeMap<PartitionId, PartitionEnds>;
/// Why nodes could not be measured.
type Reasons = BTreeMap<NodeId, String>;

/// The measured load of a cluster, with null for unknown values. Programs parse it, so fields may only be added.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Measured {
    pub(super) seconds: f64,
    pub(super) nodes: u32,
    /// The rate from producers, after compression.
    pub(super) sent_bytes_per_second: u128,
    pub(super) records_per_second: Option<f64>,
    pub(super) compression: Option<f64>,
    pub(super) replication_factor: Option<f64>,
    pub(super) retention_seconds: Option<f64>,
    /// Topics that receive writes and have no retention limit.
    pub(super) unlimited_topics: Vec<String>,
    pub(super) partitions: u64,
    /// The number of groups that have members.
    pub(super) groups: Option<u32>,
    /// The number of consumers in the largest group.
    pub(super) consumers: Option<u32>,
    /// This and `log_bytes` come from the node with the largest total log limit.
    pub(super) shards: u32,
    pub(super) log_bytes: u64,
    pub(super) disks: Vec<DiskOutlook>,
}

/// Measures a cluster for `length`. Topics without a retention limit are assumed to keep records for `unlimited_seconds`.
///
/// # Errors
/// Returns an error if the given broker does not respond.
pub(super) fn measure(
    broker: &BrokerArguments,
    length: Duration,
    unlimited_seconds: f64,
    format: Format,
) -> Result<Measured, Failure> {
    // Resolved once for all nodes, because the password may come from stdin.
    let security = broker.security()?;
    let connecting = connect_to(&broker.broker, security.clone(), broker.timeout.unwrap_or(TIMEOUT_DEFAULT));
    with_connected(connecting, async |client| {
        let cluster = client.describe_cluster().await?;
        let mut reasons = Reasons::new();
        let timeout = broker.timeout.unwrap_or(RESPONSE_TIMEOUT);
        let others = connect_others(&client, &security, timeout, &mut reasons).await?;
        let topics = describe_topics(&client).await?;
        let progress = Progress::new(format == Format::Text);
        progress.show(&format!("measuring for {length:?}"));
        let first_ends = ends(&client).await;
        let watched = sample_twice(&client, &others, length, &mut reasons).await?;
        let last_ends = ends(&client).await;
        drop(progress);
        if watched.is_empty() {
            let message = "no node answered both times: one was restarted, or has gone away";
            return Err(Failure::failed("not_measured", message).hint("try again"));
        }
        for member in &cluster.nodes {
            if !watched.iter().any(|node| node.node == member.node.get()) {
                let why =
                    reasons.get(&member.node).map_or("its address for clients is not known", String::as_str);
                let message = format!(
                    "node {} could not be measured, and counts as the mean of the others: {why}",
                    member.node
                );
                note(format, "not_asked", &message);
            }
        }
        let nodes = cluster.nodes.len().max(watched.len()) as u32;
        let traffic = Traffic::of(&watched, &topics, nodes, unlimited_seconds);
        let compression = match first_ends.as_ref().zip(last_ends.as_ref()) {
            Some(((_, first), (_, last))) => compression(&client, &topics, &traffic, first, last).await,
            None => None,
        };
        let members: Option<Vec<u32>> = with_short_timeout(client.list_groups(""))
            .await
            .map(|groups| groups.iter().map(|group| group.members).filter(|&members| members > 0).collect());
        let largest = watched.iter().map(|node| (node.after.log_bytes_max, node.after.shards.max(1))).max();
        let (logs_bytes, shards) = largest.unwrap_or((0, 1));
        Ok(Measured {
            seconds: length.as_secs_f64(),
            nodes,
            sent_bytes_per_second: whole(traffic.sent),
            records_per_second: first_ends
                .zip(last_ends)
                .map(|(first, last)| records_per_second(&first, &last)),
            compression,
            replication_factor: traffic.replication_factor,
            retention_seconds: traffic.retention_seconds,
            unlimited_topics: traffic.unlimited,
            partitions: topics.values().map(|topic| u64::from(topic.partitions)).sum(),
            groups: members.as_ref().map(|members| members.len() as u32),
            consumers: members.and_then(|members| members.into_iter().max()),
            shards,
            log_bytes: logs_bytes / u64::from(shards),
            disks: watched.iter().map(|node| node.outlook(&topics, nodes)).collect(),
        })
    })
}

/// Runs an optional request with a short timeout. Returns `None` on any failure.
async fn with_short_timeout<T>(request: impl Future<Output = Result<T, ClientError>>) -> Option<T> {
    tokio::time::timeout(RESPONSE_TIMEOUT, request).await.ok()?.ok()
}

/// Connects to each other node that is reachable from this host.
async fn connect_others(
    client: &Client,
    security: &Security,
    timeout: Duration,
    reasons: &mut Reasons,
) -> Result<Vec<(NodeId, Client)>, Failure> {
    let mut others = Vec::new();
    for (node, endpoint) in client.other_nodes().await? {
        match connect_to(&endpoint.to_string(), security.clone(), timeout).await {
            Ok(other) => others.push((node, other)),
            Err(failure) => drop(reasons.insert(node, failure.text())),
        }
    }
    Ok(others)
}

async fn describe_topics(client: &Client) -> Result<BTreeMap<TopicId, Topic>, Failure> {
    let mut topics = BTreeMap::new();
    for listed in client.list_topics(false).await? {
        let found = match client.describe_topic(&listed.name).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => continue,
            found => found?,
        };
        let configs = found.configs.into_iter().map(|entry| (entry.key, entry.value));
        let limits = SettingsInForce::of(&configs.collect()).limits();
        let topic = Topic {
            name: found.name,
            partitions: listed.partitions,
            replication_factor: found.replication_factor,
            retention_seconds: limits.retention_ms.map(|ms| ms as f64 / 1e3),
            retention_bytes: limits.retention_bytes.map(|bytes| bytes as f64),
            segment_bytes: limits.segment_bytes as f64,
            segment_seconds: limits.segment_ms as f64 / 1e3,
            is_compacted: limits.compaction.is_some(),
        };
        topics.insert(found.id, topic);
    }
    Ok(topics)
}

/// Samples the nodes twice. Returns those that responded both times without restarting, ordered by id.
async fn sample_twice(
    first_client: &Client,
    others: &[(NodeId, Client)],
    length: Duration,
    reasons: &mut Reasons,
) -> Result<Vec<SamplePair>, Failure> {
    let mut first = sample_all(first_client, others, reasons).await?;
    tokio::time::sleep(length).await;
    let last = sample_all(first_client, others, reasons).await?;
    let both = last.into_iter().filter_map(|(node, (at, after))| {
        let (since, before) = first.remove(&node)?;
        let seconds = at.duration_since(since).as_secs_f64();
        if after.appended_bytes < before.appended_bytes {
            reasons.insert(node, "it was restarted meanwhile".to_owned());
            return None;
        }
        Some(SamplePair { node: node.get(), seconds, before, after })
    });
    Ok(both.collect())
}

async fn sample_all(
    first_client: &Client,
    others: &[(NodeId, Client)],
    reasons: &mut Reasons,
) -> Result<BTreeMap<NodeId, (Instant, Sample)>, Failure> {
    let mut samples = BTreeMap::from([sample_node(first_client).await?]);
    for (node, other) in others {
        match sample_node(other).await {
            Ok(found) => samples.extend([found]),
            Err(error) => drop(reasons.insert(*node, Failure::from(error).text())),
        }
    }
    Ok(samples)
}

async fn sample_node(client: &Client) -> Result<(NodeId, (Instant, Sample)), ClientError> {
    let (stats, sizes) = (client.stats().await?, client.topic_sizes().await?);
    let sum = |name: &str| -> u64 {
        let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
        counters.filter(|counter| counter.name == name).map(|counter| counter.value).sum()
    };
    let sample_node = Sample {
        appended_bytes: sum("batch_bytes_appended_total"),
        topic_bytes: sizes.iter().map(|size| (size.id, size.bytes)).collect(),
        shards: stats.shards.len() as u32,
        log_bytes: sum("log_bytes"),
        log_bytes_max: sum("log_bytes_max"),
        disk: Some((sum("disk_bytes"), sum("disk_free_bytes"))).filter(|&(size, _)| size > 0),
    };
    Ok((stats.node, (instant(), sample_node)))
}

/// Returns the end offsets of all partitions of user topics, and the time of the query.
async fn ends(client: &Client) -> Option<(Instant, EndOffsets)> {
    let mut topics = with_short_timeout(client.known_topics()).await?;
    topics.retain(|topic| !is_internal(&topic.name));
    let ends = with_short_timeout(client.ends(&topics)).await?;
    Some((instant(), ends))
}

fn records_per_second((since, first): &(Instant, EndOffsets), (at, last): &(Instant, EndOffsets)) -> f64 {
    let gain = |(id, ends): (&PartitionId, &PartitionEnds)| {
        Some((ends.stored_end.get() - first.get(id)?.stored_end.get()).max(0))
    };
    let records: i64 = last.iter().filter_map(gain).sum();
    hundredths(records as f64 / at.duration_since(*since).as_secs_f64())
}

/// Estimates the compression ratio as the mean over the busiest readable topics.
async fn compression(
    client: &Client,
    topics: &BTreeMap<TopicId, Topic>,
    traffic: &Traffic,
    first: &EndOffsets,
    last: &EndOffsets,
) -> Option<f64> {
    let mut busiest: Vec<_> = traffic.topics.iter().collect();
    busiest.sort_by(|one, other| other.1.total_cmp(one.1));
    let (mut plain, mut stored) = (0.0, 0.0);
    for (id, rate) in busiest.into_iter().take(SAMPLED_TOPICS_MAX) {
        let topic = &topics[id];
        // An earlier end offset is the start of a batch, so the sample consists of whole batches.
        let written = last
            .iter()
            .filter(|(partition, _)| partition.topic == *id)
            .filter_map(|(id, ends)| Some((id.index, first.get(id)?.end.max(ends.start)..ends.end)))
            .max_by_key(|(_, offsets)| offsets.end.get() - offsets.start.get());
        let Some((partition, offsets)) = written else { continue };
        let Some(ratio) = sample_ratio(client, &topic.name, partition, offsets).await else { continue };
        let sent = rate / f64::from(topic.replication_factor.max(1));
        plain += sent * ratio;
        stored += sent;
    }
    (stored > 0.0).then(|| hundredths(plain / stored))
}

/// Compares the size of the first records in `offsets` with the size of the batches that contain them.
async fn sample_ratio(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    offsets: Range<Offset>,
) -> Option<f64> {
    let consumer = client.consumer(ConsumerConfig::default());
    let mut plain = 0;
    // A sample that is cut short is still valid.
    with_short_timeout(async {
        consumer.assign(topic, partition, Start::Offset(offsets.start)).await?;
        while plain < SAMPLED_BYTES_MAX
            && consumer.position(topic, partition).is_some_and(|position| position.offset < offsets.end)
            && let Fetched::Records { records, .. } = consumer.next().await?
        {
            plain += records.iter().map(uncompressed_bytes).sum::<usize>();
        }
        Ok(())
    })
    .await;
    // A ratio below 1 only reflects batch headers, which producers do not count.
    (plain > 0).then(|| (plain as f64 / consumer.batch_bytes_read() as f64).max(1.0))
}

fn uncompressed_bytes(record: &Record) -> usize {
    let headers = record.headers.iter().flat_map(|(name, value)| [Some(name), value.as_ref()]);
    [record.key.as_ref(), record.value.as_ref()]
        .into_iter()
        .chain(headers)
        .flatten()
        .map(|part| part.len())
        .sum()
}
