//! The JSON document that describes a whole cluster, as one of its nodes sees it.

use ringmain_client::{Client, ClientError};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, NO_NODE, NodeDescription};
use ringmain_wire::native::layout::{HostsResponse, LayoutResponse, MoveProgress};
use ringmain_wire::native::status::{ClusterStatusResponse, UnhealthyPartition};

use super::layout::numbers;
use super::responses;

responses! {
    /// The nodes, partitions and moves of a cluster. A figure is null if it is unknown, because a node is down or has not reported in time.
    struct ClusterStatusDocument {
        cluster_id: String,
        /// The responding node.
        node: u32,
        /// Null if the responding node knows of none.
        controller: Option<u32>,
        nodes: Vec<NodeStatusDocument>,
        /// The number of partitions, including those of internal topics.
        partitions: u64,
        /// How many of them have a leader, and a replica that is not in sync.
        under_replicated: u64,
        /// How many have no leader that the responding node can reach.
        leaderless: u64,
        /// How many may be under-replicated, because their leader has not reported in time.
        unreported: u64,
        /// Leaderless, then under-replicated partitions of the topics that the caller may see; at most 1,000.
        unhealthy_partitions: Vec<UnhealthyDocument>,
        moves: Vec<MoveStatusDocument>,
        /// Further partitions that the cluster will move automatically after the current moves.
        moves_planned: u64,
        /// The lowest throttle rate for moves on any node; null if there is none.
        throttle_bytes_per_second: Option<u64>,
        /// How fast the data left to move has shrunk recently; negative if it grows.
        gain_bytes_per_second: Option<i64>,
        /// Descriptions of the operations in progress and what they wait for.
        under_way: Vec<String>,
        /// Problems between the nodes.
        problems: Vec<String>,
    }

    /// A node.
    struct NodeStatusDocument {
        node: u32,
        /// The first that applies of `down`, `leaving`, `drained` and `up`.
        state: &'static str,
        /// Whether the node is being decommissioned.
        leaving: bool,
        /// The address at which other nodes reach it.
        address: Option<String>,
        /// The address advertised to Kafka clients, if it is the same for all of them.
        kafka_address: Option<String>,
        rack: Option<String>,
        /// The failure domain below the rack.
        host: Option<String>,
        version: Option<String>,
        shards: Option<u16>,
        /// The number of partitions that it leads.
        leaders: Option<u64>,
        /// The number of replicas that are assigned to it.
        replicas: Option<u64>,
        /// The size of the records in its replicas.
        stored_bytes: Option<u64>,
        /// The space in use on the file system of its data directory.
        disk_used_bytes: Option<u64>,
        disk_free_bytes: Option<u64>,
        /// Includes reserved space, which is neither used nor free.
        disk_total_bytes: Option<u64>,
    }

    /// A partition that is leaderless or under-replicated.
    struct UnhealthyDocument {
        topic: String,
        partition: u32,
        leader: Option<u32>,
        replicas: Vec<u32>,
        in_sync: Vec<u32>,
    }

    /// The progress of a partition's move.
    struct MoveStatusDocument {
        topic: String,
        partition: u32,
        from: Vec<u32>,
        to: Vec<u32>,
        /// The approximate bytes that the new replicas lack.
        bytes_left: Option<u64>,
        /// The partition's size times the number of new replicas; never less than `bytes_left`.
        bytes_total: Option<u64>,
        /// Nodes that are down or whose disks are full.
        waits_for: Vec<u32>,
    }
}

impl ClusterStatusDocument {
    /// Queries one node, which queries the others.
    ///
    /// # Errors
    /// Returns an error if that node does not respond, or the caller may not describe the cluster.
    pub async fn fetch(client: &Client) -> Result<Self, ClientError> {
        let (cluster, layout, hosts, status) = tokio::join!(
            client.describe_cluster(),
            client.layout(false),
            client.hosts(),
            client.cluster_status(false)
        );
        Ok(Self::new(&cluster?, &layout?, &hosts?, &status?))
    }

    /// Combines the responses of one node.
    pub fn new(
        cluster: &ClusterDescription,
        layout: &LayoutResponse,
        hosts: &HostsResponse,
        status: &ClusterStatusResponse,
    ) -> Self {
        let unhealthy = |partition: &UnhealthyPartition| UnhealthyDocument {
            topic: partition.topic.clone(),
            partition: partition.index.get(),
            leader: partition.leader.map(NodeId::get),
            replicas: numbers(&partition.replicas),
            in_sync: numbers(&partition.in_sync),
        };
        Self {
            cluster_id: uuid::Uuid::from_bytes(cluster.cluster_id).to_string(),
            node: cluster.node.get(),
            controller: Some(cluster.controller).filter(|node| *node != NO_NODE).map(NodeId::get),
            nodes: cluster
                .nodes
                .iter()
                .map(|node| NodeStatusDocument::new(node, layout, hosts, status))
                .collect(),
            partitions: status.partitions,
            under_replicated: status.under_replicated,
            leaderless: status.leaderless,
            unreported: status.unreported,
            unhealthy_partitions: status.unhealthy.iter().map(unhealthy).collect(),
            moves: layout.moves.iter().map(|progress| MoveStatusDocument::new(progress, status)).collect(),
            moves_planned: layout.moves_planned,
            throttle_bytes_per_second: layout.throttle,
            gain_bytes_per_second: layout.gain,
            under_way: layout.under_way.clone(),
            problems: cluster.problems.clone(),
        }
    }
}

impl NodeStatusDocument {
    fn new(
        node: &NodeDescription,
        layout: &LayoutResponse,
        hosts: &HostsResponse,
        status: &ClusterStatusResponse,
    ) -> Self {
        let member = layout.nodes.iter().find(|member| member.node == node.node);
        let reported = status.nodes.iter().find(|other| other.node == node.node);
        let disk = reported.and_then(|reported| reported.disk.as_ref());
        let known = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let leaving = member.is_some_and(|member| member.is_leaving);
        let state = if !node.reachable {
            "down"
        } else if leaving {
            "leaving"
        } else if reported.is_some_and(|reported| reported.is_drained) {
            "drained"
        } else {
            "up"
        };
        Self {
            node: node.node.get(),
            state,
            leaving,
            // Only the responding node is described without an address.
            address: known(&node.address).or_else(|| status.address.clone()),
            kafka_address: known(&node.kafka_address),
            rack: member.and_then(|member| member.rack.clone()),
            host: hosts.of(node.node).map(str::to_owned),
            version: known(&node.broker_version),
            shards: Some(node.shards).filter(|&shards| shards > 0),
            leaders: reported.map(|reported| reported.leaders),
            replicas: reported.map(|reported| reported.replicas),
            stored_bytes: reported.and_then(|reported| reported.stored_bytes),
            disk_used_bytes: disk.map(|disk| disk.used),
            disk_free_bytes: disk.map(|disk| disk.free),
            disk_total_bytes: disk.map(|disk| disk.total),
        }
    }
}

impl MoveStatusDocument {
    fn new(progress: &MoveProgress, status: &ClusterStatusResponse) -> Self {
        let MoveProgress { topic, index, from, to, bytes_left, waits_for } = progress;
        let added = to.iter().filter(|node| !from.contains(node)).count() as u64;
        let size = status.size_of(topic, *index);
        Self {
            topic: topic.clone(),
            partition: index.get(),
            from: numbers(from),
            to: numbers(to),
            bytes_left: *bytes_left,
            bytes_total: size.map(|size| size.saturating_mul(added).max(bytes_left.unwrap_or(0))),
            waits_for: numbers(waits_for),
        }
    }
}
