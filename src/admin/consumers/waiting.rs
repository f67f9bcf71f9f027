//! For how long records wait for a group: the time of the first that it has not read, out of that record itself.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_client::{Client, ConsumerConfig, Fetched, Offset, PartitionIndex, Start, TimestampMs};
use tokio::time::timeout;

use super::Share;

/// Partitions that are looked into at once, those with most unread records first: each costs the read of a batch.
const PLACES_MAX: usize = 200;
/// How long all of that may take.
const WITHIN: Duration = Duration::from_secs(1);
const PREFETCH_BYTES_MAX: u32 = 1 << 20;

/// A record that a group has not read, with others behind it.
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
    /// The first of a partition, if there is one.
    pub fn of(share: &Share) -> Option<Self> {
        let lag = share.lag().filter(|&lag| lag > 0)?;
        // What retention has taken has no time any more.
        let offset = share.committed?.0.max(share.ends?.start);
        // Nor can be read what stands behind an open transaction.
        (offset < share.ends?.end).then(|| Self {
            topic: share.topic.clone(),
            partition: share.partition,
            offset,
            lag,
        })
    }
}

/// When those records were written. What cannot be read in time is left out.
pub async fn first_unread(
    client: &Client,
    mut places: Vec<Unread>,
) -> BTreeMap<(String, PartitionIndex), TimestampMs> {
    let mut found = BTreeMap::new();
    places.sort_by_key(|place| core::cmp::Reverse(place.lag));
    places.truncate(PLACES_MAX);
    let mut wanted = places.len();
    if wanted == 0 {
        return found;
    }
    let config = ConsumerConfig { prefetch_bytes_max: PREFETCH_BYTES_MAX, ..ConsumerConfig::default() };
    let consumer = client.consumer(config);
    let read = async {
        let mut topics: BTreeMap<&str, Vec<(PartitionIndex, Start)>> = BTreeMap::new();
        for Unread { topic, partition, offset, .. } in &places {
            topics.entry(topic).or_default().push((*partition, Start::Offset(*offset)));
        }
        for (topic, starts) in topics {
            if consumer.assign_all(topic, &starts).await.is_err() {
                // It may have been deleted since.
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
    // Whatever was found by then is told.
    let _ = timeout(WITHIN, read).await;
    found
}
