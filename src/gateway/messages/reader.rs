//! A group that reads over HTTP: its clients are no members, so its coordinator hears from here that its offsets are in use.

use std::time::Duration;

use ringmain_client::{Client, GroupPartition, PartitionIndex};
use tokio::time::Instant;

use crate::traffic;

/// How often it is told while somebody reads on.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// Somebody who reads a topic for a group.
#[derive(Debug)]
pub(crate) struct Reader {
    group: String,
    told: Option<Instant>,
}

impl Reader {
    pub(crate) fn of(group: String) -> Self {
        Self { group, told: None }
    }

    /// It reads these partitions now. Nobody waits for the coordinator.
    pub(crate) fn reads(
        &mut self,
        client: &Client,
        topic: &str,
        partitions: impl Iterator<Item = PartitionIndex>,
    ) {
        let now = traffic::now();
        if self.told.is_some_and(|told| now < told + TOLD_EVERY) {
            return;
        }
        self.told = Some(now);
        let partitions = partitions.map(|partition| GroupPartition { topic: topic.to_owned(), partition });
        let partitions: Vec<GroupPartition> = partitions.collect();
        let (client, group) = (client.clone(), self.group.clone());
        tokio::spawn(async move {
            if let Err(error) = client.committed_offsets_of(&group, partitions).await {
                // Whoever reads on tells it again, long before anything expires.
                tracing::debug!(%error, %group, "a group's coordinator does not hear that its offsets are in use");
            }
        });
    }
}
