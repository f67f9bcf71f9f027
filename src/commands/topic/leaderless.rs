//! Detects leaderless partitions, whose offset requests would never complete.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_client::Client;
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::cluster::NO_NODE;

use crate::common::BrokerArguments;
use crate::session::TIMEOUT_DEFAULT;

/// An election takes less than a second, so a partition that is leaderless for this long may stay so.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// The longer limit used if several brokers are given: after some seconds a client moves on from a broker that finds no leaders, because
/// another may.
const MULTI_BROKER_LEADER_TIMEOUT: Duration = Duration::from_secs(6);

/// Returns how long a partition may be leaderless before a command continues without it.
pub(super) fn leader_timeout(broker: &BrokerArguments) -> Duration {
    let usual = if broker.broker.contains(',') { MULTI_BROKER_LEADER_TIMEOUT } else { LEADER_TIMEOUT };
    // Must expire before the request itself times out.
    usual.min(broker.timeout.unwrap_or(TIMEOUT_DEFAULT) / 2)
}

/// Waits until `sought` (or any partition, if `None`) is leaderless, then returns all leaderless partitions of the topic. Failed queries
/// are retried, because the broker may only be slow.
pub(super) async fn find_leaderless(
    client: &Client,
    topic: &str,
    sought: Option<PartitionIndex>,
    leader_timeout: Duration,
) -> BTreeSet<PartitionIndex> {
    loop {
        tokio::time::sleep(leader_timeout).await;
        let Ok(topic) = client.describe_replicas(topic).await else { continue };
        let leaderless = topic.partitions.iter().filter(|partition| partition.leader == NO_NODE);
        let leaderless: BTreeSet<_> = leaderless.map(|partition| partition.index).collect();
        if sought.map_or(!leaderless.is_empty(), |sought| leaderless.contains(&sought)) {
            return leaderless;
        }
    }
}
