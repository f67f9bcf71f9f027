//! Resolves positions to offsets in a topic's partitions. For a leaderless partition, a replica is queried instead.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_client::{Client, ClientError, Start};
use ringmain_wire::ids::{Offset, PartitionIndex};

use crate::common::{BrokerArguments, Format};
use crate::failure::note;
use crate::topic::leaderless::{find_leaderless, leader_timeout};

/// Looks up offsets of one topic.
pub(super) struct Lookup<'a> {
    client: &'a Client,
    topic: &'a str,
    format: Format,
    /// How long to wait for a partition to have a leader.
    leader_timeout: Duration,
    /// The partitions that stayed leaderless for that long.
    leaderless: BTreeSet<PartitionIndex>,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(client: &'a Client, topic: &'a str, broker: &BrokerArguments, format: Format) -> Self {
        Self { client, topic, format, leader_timeout: leader_timeout(broker), leaderless: BTreeSet::new() }
    }

    /// Resolves `start` to an offset in a partition. Prints a note, once, if the result is only one replica's view.
    ///
    /// # Errors
    /// Returns an error if the partition does not exist or the request times out.
    pub(super) async fn offset_of(
        &mut self,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<Offset, ClientError> {
        if !self.leaderless.contains(&partition) {
            let leaderless = tokio::select! {
                biased;
                found = self.client.offset_of(self.topic, partition, start) => return found,
                leaderless = find_leaderless(self.client, self.topic, Some(partition), self.leader_timeout) => leaderless,
            };
            if self.leaderless.is_empty() {
                note(self.format, "no_leader", &explain(self.topic, &leaderless));
            }
            self.leaderless.extend(leaderless);
        }
        self.client.known_offset_of(self.topic, partition, start).await
    }
}

fn explain(topic: &str, leaderless: &BTreeSet<PartitionIndex>) -> String {
    let which = match (leaderless.len(), leaderless.first()) {
        (1, Some(partition)) => format!("{topic}/{partition} has no leader"),
        (count, _) => format!("{count} partitions of {topic} have no leader"),
    };
    format!("{which}: reading only what the node that answers knows to be committed; see `cluster health`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_reads_without_a_leader_is_reported_that_there_may_be_more() {
        let explained =
            |partitions: &[u32]| explain("orders", &partitions.iter().copied().map(PartitionIndex).collect());
        let rest = ": reading only what the node that answers knows to be committed; see `cluster health`";
        assert_eq!(explained(&[4]), format!("orders/4 has no leader{rest}"));
        assert_eq!(explained(&[0, 4]), format!("2 partitions of orders have no leader{rest}"));
    }
}
