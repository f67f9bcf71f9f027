//! Queue metrics: unfinished jobs by state, and the age of the oldest.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ringmain_admin::consumers::{ConsumedPartition, Unread, first_unread};
use ringmain_client::{Client, GroupListing, PartitionEnds, PartitionId};
use tokio::task::JoinSet;

use super::exposition::{Exposition, Kind, label};
use super::groups::GROUP_PARTITIONS_MAX;
use crate::queues::CONCURRENT_REQUESTS_MAX;

/// The most offsets of one partition at which the oldest job is read. Each needs a consumer of its own.
const SAMPLES_PER_PARTITION_MAX: usize = 4;

/// The queue data that a scrape found.
#[derive(Debug, Default)]
pub(super) struct Queues {
    listed: Vec<GroupListing>,
    shares: Vec<(String, ConsumedPartition)>,
    pub(super) omitted: usize,
}

/// Describes the listed queues. One that was deleted meanwhile, or has no coordinator, gets no partition series.
pub(super) async fn find(
    client: &Client,
    listed: Vec<GroupListing>,
    ends: &BTreeMap<PartitionId, PartitionEnds>,
) -> Queues {
    let (mut shares, mut omitted) = (Vec::new(), 0);
    for queues in listed.chunks(CONCURRENT_REQUESTS_MAX) {
        let mut requests = JoinSet::new();
        for queue in queues {
            let (client, name) = (client.clone(), queue.group.clone());
            requests.spawn(async move { (client.describe_queue(&name).await.unwrap_or_default(), name) });
        }
        for (queue, name) in requests.join_all().await {
            if shares.len() + queue.partitions.len() > GROUP_PARTITIONS_MAX {
                omitted += 1;
                continue;
            }
            shares.extend(queue.partitions.into_iter().map(|it| {
                let ends = ends.get(&it.partition).copied();
                (name.clone(), ConsumedPartition::of_queue(it, ends))
            }));
        }
    }
    add_timestamps(client, &mut shares).await;
    Queues { listed, shares, omitted }
}

/// Reads the timestamps of the oldest jobs, in each partition for the queues with the most jobs.
async fn add_timestamps(client: &Client, shares: &mut [(String, ConsumedPartition)]) {
    shares.sort_by_key(|(_, share)| Reverse(share.lag()));
    let mut partitions: BTreeMap<_, Vec<(usize, Unread)>> = BTreeMap::new();
    for (index, (_, share)) in shares.iter().enumerate() {
        partitions
            .entry((&share.topic, share.partition))
            .or_default()
            .extend(Unread::of(share).map(|it| (index, it)));
    }
    let mut reads = JoinSet::new();
    for rank in 0..SAMPLES_PER_PARTITION_MAX {
        let (indexes, unread): (Vec<_>, Vec<_>) =
            partitions.values().filter_map(|it| it.get(rank).cloned()).unzip();
        let client = client.clone();
        reads.spawn(async move { (indexes, first_unread(&client, unread).await) });
    }
    for (indexes, found) in reads.join_all().await {
        for index in indexes {
            let (_, share) = &mut shares[index];
            share.waits_since = found.get(&(share.topic.clone(), share.partition)).copied();
        }
    }
}

/// Writes all queue metrics.
pub(super) fn write(exposition: &mut Exposition, queues: &Queues, now_ms: i64) {
    exposition.family(
        "ringmain_queue_workers",
        Kind::Gauge,
        "Members of the queue; HTTP workers are not members.",
    );
    for queue in &queues.listed {
        exposition.sample("ringmain_queue_workers", &label("group", &queue.group), queue.members);
    }
    let mut family = |name, help, value: &dyn Fn(&ConsumedPartition) -> Option<f64>| {
        exposition.family(name, Kind::Gauge, help);
        // Without a lag, the leader has not responded and nothing is known. A lag of zero says nothing in a damaged log.
        let is_known =
            |share: &ConsumedPartition| share.lag().is_some_and(|lag| lag > 0 || !share.is_unreadable());
        for (group, share) in queues.shares.iter().filter(|(_, share)| is_known(share)) {
            if let Some(value) = value(share) {
                let labels = [
                    label("group", group),
                    label("partition", share.partition),
                    label("topic", &share.topic),
                ];
                exposition.sample(name, &labels.join(","), value);
            }
        }
    };
    family("ringmain_queue_lag", "Unfinished jobs.", &|it| Some(it.lag()? as f64));
    family("ringmain_queue_locked", "Jobs that workers hold.", &|it| Some(it.queue.as_ref()?.locked.into()));
    family("ringmain_queue_delayed", "Jobs in their backoff.", &|it| Some(it.queue.as_ref()?.delayed.into()));
    family("ringmain_queue_oldest_job_age_seconds", "Age of the first unfinished job.", &|it| match it
        .lag()?
    {
        0 => Some(0.0),
        _ => Some(now_ms.saturating_sub(it.waits_since?.get()).max(0) as f64 / 1e3),
    });
}
