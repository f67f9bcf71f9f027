//! Partitions without a leader: nobody knows where they end, and whoever asks for that waits in vain.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_client::Client;
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::cluster::NO_NODE;

use crate::common::BrokerArguments;
use crate::session::TIMEOUT_DEFAULT;

/// Partitions have new leaders within a second: one that has none for so long may not get any soon.
const LEADERLESS_FOR: Duration = Duration::from_secs(2);
/// The same where several brokers are named: a client leaves one that finds no leaders after some seconds, because others may.
const LEADERLESS_EVERYWHERE_FOR: Duration = Duration::from_secs(6);

/// How long a partition may have no leader before a command goes on without one.
pub(super) fn patience(broker: &BrokerArguments) -> Duration {
    let usual = if broker.broker.contains(',') { LEADERLESS_EVERYWHERE_FOR } else { LEADERLESS_FOR };
    // Before the question itself is given up.
    usual.min(broker.timeout.unwrap_or(TIMEOUT_DEFAULT) / 2)
}

/// All partitions of a topic without a leader, once that `sought` is among them, or any where none is sought. Whoever does not answer may
/// only be slow.
pub(super) async fn find_leaderless(
    client: &Client,
    topic: &str,
    sought: Option<PartitionIndex>,
    patience: Duration,
) -> BTreeSet<PartitionIndex> {
    loop {
        tokio::time::sleep(patience).await;
        let Ok(topic) = client.describe_replicas(topic).await else { continue };
        let leaderless = topic.partitions.iter().filter(|partition| partition.leader == NO_NODE);
        let leaderless: BTreeSet<_> = leaderless.map(|partition| partition.index).collect();
        if sought.map_or(!leaderless.is_empty(), |sought| leaderless.contains(&sought)) {
            return leaderless;
        }
    }
}
