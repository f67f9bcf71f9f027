//! Finds the leaders and in-sync replicas of partitions. A single node leads all of them; in a cluster, the leaders are queried topic by
//! topic.

use std::collections::BTreeMap;

use ringmain_client::{Client, ReplicaStatus};
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::cluster::{NO_NODE, NodeDescription};
use ringmain_wire::native::messages::TopicMetadata;
use tokio::task::JoinSet;

/// Maximum number of topics queried concurrently.
const CONCURRENT_QUERIES_MAX: usize = 64;

/// The replication state of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReplicationStatus {
    /// `None` while no leader is known.
    pub(super) leader: Option<NodeId>,
    pub(super) replicas: usize,
    pub(super) in_sync: usize,
}

/// The known replication state of the cluster.
#[derive(Debug)]
pub(super) struct Replicas<'a> {
    /// The number of reachable nodes.
    pub(super) nodes: usize,
    /// `None` on a single node.
    pub(super) statuses: Option<&'a BTreeMap<PartitionId, ReplicationStatus>>,
}

impl<'a> Replicas<'a> {
    /// Combines the cluster's nodes with the states that the leaders reported.
    pub(super) fn new(
        nodes: &[NodeDescription],
        statuses: &'a BTreeMap<PartitionId, ReplicationStatus>,
    ) -> Self {
        if is_alone(nodes) {
            return Self { nodes: 1, statuses: None };
        }
        let reachable = nodes.iter().filter(|node| node.reachable).count();
        Self { nodes: reachable, statuses: Some(statuses) }
    }
}

/// Returns whether the node has no peers.
pub(super) const fn is_alone(nodes: &[NodeDescription]) -> bool {
    nodes.len() < 2
}

/// Queries the leaders for the state of all partitions of these topics.
pub(super) async fn find(
    client: &Client,
    topics: &[TopicMetadata],
) -> BTreeMap<PartitionId, ReplicationStatus> {
    let mut statuses = BTreeMap::new();
    for topics in topics.chunks(CONCURRENT_QUERIES_MAX) {
        let mut requests = JoinSet::new();
        for topic in topics {
            let (client, name) = (client.clone(), topic.name.clone());
            requests.spawn(async move { client.describe_replicas(&name).await });
        }
        // Skip topics that were deleted meanwhile.
        for response in requests.join_all().await.into_iter().flatten() {
            statuses.extend(response.partitions.iter().map(|partition| {
                let leader = Some(partition.leader).filter(|&leader| leader != NO_NODE);
                let status = ReplicationStatus {
                    leader,
                    replicas: partition.replicas.len(),
                    in_sync: partition
                        .replicas
                        .iter()
                        .filter(|replica: &&ReplicaStatus| replica.in_sync)
                        .count(),
                };
                (PartitionId::new(response.id, partition.index), status)
            }));
        }
    }
    statuses
}
