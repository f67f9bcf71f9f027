//! Measures a group's time lag from the timestamp of its first unread record.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_client::{Client, ConsumerConfig, Fetched, Offset, PartitionIndex, Start, TimestampMs};
use tokio::time::timeout;

use super::ConsumedPartition;

/// Maximum number of partitions to sample, those with the most unread records first. Each costs the read of a batch.
const SAMPLED_MAX: usize = 200;
/// The timeout for all reads together.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const PREFETCH_BYTES_MAX: u32 = 1 << 20;

/// A group's first unread record in a partition, and the lag from there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unread {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: PartitionIndex,
    pub(crate) offset: Offset,
    /// The group's lag in this partition, in records.
    pub lag: i64,
}

impl Unread {
    /// Returns the first unread record of a partition, if there is one.
    pub fn of(share: &ConsumedPartition) -> Option<Self> {
        let lag = share.lag().filter(|&lag| lag > 0)?;
        // Records that retention has deleted have no timestamp to read.
        let offset = share.position()?.max(share.ends?.start);
        // Records behind an open transaction cannot be read either.
        (offset < share.ends?.end).then(|| Self {
            topic: share.topic.clone(),
            partition: share.partition,
            offset,
            lag,
        })
    }
}

/// Returns the timestamps of these records, omitting those that cannot be read in time.
pub async fn first_unread(
    client: &Client,
    mut unread: Vec<Unread>,
) -> BTreeMap<(String, PartitionIndex), TimestampMs> {
    let mut found = BTreeMap::new();
    unread.sort_by_key(|entry| core::cmp::Reverse(entry.lag));
    unread.truncate(SAMPLED_MAX);
    let mut wanted = unread.len();
    if wanted == 0 {
        return found;
    }
    let config = ConsumerConfig { prefetch_bytes_max: PREFETCH_BYTES_MAX, ..ConsumerConfig::default() };
    let consumer = client.consumer(config);
    let read = async {
        let mut topics: BTreeMap<&str, Vec<(PartitionIndex, Start)>> = BTreeMap::new();
        for Unread { topic, partition, offset, .. } in &unread {
            topics.entry(topic).or_default().push((*partition, Start::Offset(*offset)));
        }
        for (topic, starts) in topics {
            if consumer.assign_all(topic, &starts).await.is_err() {
                // The topic may have been deleted since.
                wanted -= starts.len();
            }
        }
        while wanted > 0 {
            wanted -= 1;
            match consumer.next().await {
                Ok(Fetched::Records { records, .. }) => {
                    let Some(first) = records.first() else { continue };
                    found.insert((first.topic.to_string(), first.partition), first.timestamp);
                    consumer.unassign(&first.topic, first.partition);
                }
                Ok(Fetched::Failed { .. }) => {}
                Err(_) => return,
            }
        }
    };
    // Return whatever was found before the timeout.
    let _ = timeout(READ_TIMEOUT, read).await;
    found
}
