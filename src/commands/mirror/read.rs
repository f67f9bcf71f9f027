//! Reads the ends and ranges of partitions, to compare two clusters.

use std::ops::Range;
use std::time::Duration;

use ringmain_client::{Client, ClientError, ConsumerConfig, Fetched, PartitionEnds, Record, Start};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};

use crate::clock::instant;
use crate::failure::Failure;
use crate::session::TIMEOUT_DEFAULT;

/// How long a fetch waits, and the interval between checks for a range that ends without a record.
const FETCH_WAIT: Duration = Duration::from_millis(10);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the ends of all partitions of a topic, or `None` if one has no leader.
pub(crate) async fn ends(client: &Client, topic: &str) -> Result<Option<Vec<PartitionEnds>>, Failure> {
    // Reads use the cached metadata, which must include added partitions.
    client.refreshed_topic(topic).await?;
    let topics = client.metadata(Some(vec![topic.to_owned()])).await?;
    let found = client.ends(&topics).await?;
    let ids =
        topics.iter().flat_map(|it| it.partitions.iter().map(|part| PartitionId::new(it.id, part.index)));
    Ok(ids.map(|id| found.get(&id).copied()).collect::<Option<Vec<_>>>().filter(|ends| !ends.is_empty()))
}

/// Like [`ends`], but waits for leaders, as those of a new topic, and fails if a partition gets none.
pub(crate) async fn known_ends(client: &Client, topic: &str) -> Result<Vec<PartitionEnds>, Failure> {
    let started = instant();
    loop {
        match ends(client, topic).await? {
            Some(ends) => return Ok(ends),
            None if started.elapsed() < TIMEOUT_DEFAULT => tokio::time::sleep(LEADER_POLL_INTERVAL).await,
            None => {
                return Err(Failure::failed("no_leader", format!("a partition of {topic} has no leader")));
            }
        }
    }
}

/// Returns whether a topic is compacted.
pub(crate) async fn is_compacted(client: &Client, topic: &str) -> Result<bool, Failure> {
    let configs = client.describe_topic(topic).await?.configs;
    Ok(configs.iter().any(|entry| entry.key == "cleanup.policy" && entry.value.contains("compact")))
}

/// Passes the committed records of a range to `each`. The partition must have the whole range.
pub(crate) async fn scan(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    range: Range<Offset>,
    mut each: impl FnMut(Record) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if range.is_empty() {
        return Ok(());
    }
    let consumer = client.consumer(ConsumerConfig { fetch_wait: FETCH_WAIT, ..ConsumerConfig::default() });
    consumer.assign(topic, partition, Start::Offset(range.start)).await?;
    let (mut reached, mut advanced) = (range.start, instant());
    while reached < range.end {
        match tokio::time::timeout(FETCH_WAIT, consumer.next()).await.ok().transpose()? {
            Some(Fetched::Records { records, .. }) => {
                records
                    .into_iter()
                    .filter(|record| range.contains(&record.offset))
                    .try_for_each(&mut each)?;
            }
            Some(Fetched::Failed { error, .. }) => return Err(error.into()),
            None => {}
        }
        // The position also passes markers and aborted records.
        let position = consumer.position(topic, partition).map_or(reached, |position| position.offset);
        if position > reached {
            (reached, advanced) = (position, instant());
        } else if advanced.elapsed() > TIMEOUT_DEFAULT {
            let waited_for = format!("offset {reached} of {topic}/{partition}");
            return Err(ClientError::timed_out(waited_for).into());
        }
    }
    Ok(())
}

/// Returns the committed records of a short range, without those that retention has removed.
pub(crate) async fn collect_retained(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    mut range: Range<Offset>,
) -> Result<Vec<Record>, Failure> {
    loop {
        let mut records = Vec::new();
        let keep = |record| {
            records.push(record);
            Ok(())
        };
        let Err(failure) = scan(client, topic, partition, range.clone(), keep).await else {
            return Ok(records);
        };
        let start = client.offset_of(topic, partition, Start::Beginning).await?;
        if start <= range.start {
            return Err(failure);
        }
        range.start = start;
    }
}

/// Returns whether two records are equal apart from their topics.
pub(crate) fn is_same(one: &Record, other: &Record) -> bool {
    (one.offset, one.timestamp, &one.key, &one.value, &one.headers)
        == (other.offset, other.timestamp, &other.key, &other.value, &other.headers)
}
