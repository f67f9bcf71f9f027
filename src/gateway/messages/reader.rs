//! Keeps the offsets of a group that reads over HTTP from expiring. Its clients are not members, so the gateway notifies the coordinator
//! that the offsets are in use.

use std::time::Duration;

use ringmain_client::{Client, GroupPartition, PartitionIndex};
use tokio::time::Instant;

use crate::traffic;

/// How often the coordinator is notified while a client reads.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(60);

/// A client that reads a topic for a group.
#[derive(Debug)]
pub(crate) struct Reader {
    group: String,
    last_notified: Option<Instant>,
}

impl Reader {
    pub(crate) fn of(group: String) -> Self {
        Self { group, last_notified: None }
    }

    /// Records that the client is reading these partitions. Does not wait for the coordinator.
    pub(crate) fn record_reading(
        &mut self,
        client: &Client,
        topic: &str,
        partitions: impl Iterator<Item = PartitionIndex>,
    ) {
        let now = traffic::now();
        if self.last_notified.is_some_and(|notified_at| now < notified_at + NOTIFY_INTERVAL) {
            return;
        }
        self.last_notified = Some(now);
        let partitions = partitions.map(|partition| GroupPartition { topic: topic.to_owned(), partition });
        let partitions: Vec<GroupPartition> = partitions.collect();
        let (client, group) = (client.clone(), self.group.clone());
        tokio::spawn(async move {
            if let Err(error) = client.committed_offsets_of(&group, partitions).await {
                // A client that keeps reading sends this again long before anything expires.
                tracing::debug!(%error, %group, "cannot notify a group's coordinator that its offsets are in use");
            }
        });
    }
}
