//! JSON documents for the contents and counters of a node's shards.

use std::collections::BTreeMap;

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, NO_NODE, NodeDescription, NodeDriver};
use ringmain_wire::native::messages::{ShardStats, StageLatency, StatsResponse};

use super::{LayoutDocument, responses};

responses! {
    /// The cluster's nodes.
    struct InfoDocument {
        cluster_id: String,
        /// The responding node first, with its shards, and then the others as it sees them.
        nodes: Vec<NodeDocument>,
        /// The controller, which manages topics; null if there is none or it is unknown.
        controller: Option<u32>,
        /// The members and the moves between them, if the cluster has or had several nodes.
        #[serde(skip_serializing_if = "Option::is_none")]
        layout: Option<LayoutDocument>,
    }

    /// A node.
    struct NodeDocument {
        node: u32,
        version: String,
        shards: Vec<ShardDocument>,
        /// The time that produce requests spent in each stage, if requested.
        #[serde(skip_serializing_if = "Option::is_none")]
        stages: Option<Vec<StageDocument>>,
        /// The address at which other nodes reach it; empty for the responding node.
        address: String,
        reachable: bool,
        /// The address advertised to Kafka clients. Empty if the node serves none, or advertises to each client the host that it used.
        kafka_address: String,
        /// The IO driver, `uring` or `epoll`; null if not reported.
        driver: Option<String>,
        /// Why the driver is not io_uring, and what would enable it; null if it is.
        driver_reason: Option<String>,
    }

    /// A shard.
    struct ShardDocument {
        shard: u16,
        memory: Vec<MemoryDocument>,
        /// Counters by name; those that end in `_total` count since the node started.
        counters: BTreeMap<String, u64>,
    }

    /// Memory of one owner.
    struct MemoryDocument {
        owner: String,
        bytes: u64,
        bytes_max: Option<u64>,
    }

    /// The latencies of one stage since the node started. Null if there are no samples.
    struct StageDocument {
        stage: String,
        count: u64,
        p50_us: Option<f64>,
        p99_us: Option<f64>,
        p999_us: Option<f64>,
        max_us: Option<f64>,
    }
}

impl InfoDocument {
    /// Describes the responding node, with its latencies if they were requested.
    pub fn new(
        stats: &StatsResponse,
        stages: Option<&[StageLatency]>,
        cluster: Option<&ClusterDescription>,
        drivers: &[NodeDriver],
    ) -> Self {
        let nodes = || cluster.iter().flat_map(|cluster| &cluster.nodes);
        let described = nodes().find(|node| node.node == stats.node);
        let here = NodeDocument {
            node: stats.node.get(),
            version: stats.broker_version.clone(),
            shards: stats.shards.iter().map(ShardDocument::new).collect(),
            stages: stages.map(StageDocument::of),
            address: String::new(),
            reachable: true,
            kafka_address: described.map(|node| node.kafka_address.clone()).unwrap_or_default(),
            driver: None,
            driver_reason: None,
        };
        let others = nodes().filter(|node| node.node != stats.node);
        let controller =
            cluster.map(|cluster| cluster.controller).filter(|controller| *controller != NO_NODE);
        let nodes = [here].into_iter().chain(others.map(NodeDocument::from_peer));
        Self {
            cluster_id: uuid::Uuid::from_bytes(stats.cluster_id).to_string(),
            nodes: nodes.map(|node| node.with_driver(drivers)).collect(),
            controller: controller.map(NodeId::get),
            layout: None,
        }
    }
}

impl NodeDocument {
    fn from_peer(node: &NodeDescription) -> Self {
        Self {
            node: node.node.get(),
            version: node.broker_version.clone(),
            shards: Vec::new(),
            stages: None,
            address: node.address.clone(),
            reachable: node.reachable,
            kafka_address: node.kafka_address.clone(),
            driver: None,
            driver_reason: None,
        }
    }

    /// Adds what is known about the node's driver.
    fn with_driver(self, drivers: &[NodeDriver]) -> Self {
        let known = drivers.iter().find(|driver| driver.node.get() == self.node);
        let said = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let driver = known.and_then(|known| said(&known.driver));
        Self { driver, driver_reason: known.and_then(|known| said(&known.reason)), ..self }
    }
}

impl ShardDocument {
    fn new(stats: &ShardStats) -> Self {
        let memory = stats.memory.iter().map(|held| MemoryDocument {
            owner: held.owner.clone(),
            bytes: held.bytes,
            bytes_max: held.bytes_max,
        });
        let counters = stats.counters.iter().map(|counter| (counter.name.clone(), counter.value));
        Self { shard: stats.shard.get(), memory: memory.collect(), counters: counters.collect() }
    }
}

impl StageDocument {
    /// Returns one document for each stage.
    pub fn of(stages: &[StageLatency]) -> Vec<Self> {
        stages.iter().map(Self::new).collect()
    }

    fn new(latency: &StageLatency) -> Self {
        let percentile = |part, of| latency.percentile_ns(part, of).map(microseconds);
        Self {
            stage: latency.stage.clone(),
            count: latency.count(),
            p50_us: percentile(50, 100),
            p99_us: percentile(99, 100),
            p999_us: percentile(999, 1_000),
            max_us: percentile(1, 1),
        }
    }
}

/// Converts to microseconds, rounded to a tenth.
fn microseconds(nanos: u64) -> f64 {
    (nanos as f64 / 100.0).round() / 10.0
}
