//! What the shards of a node hold and have done.

use std::collections::BTreeMap;

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, NO_NODE, NodeDescription, NodeDriver};
use ringmain_wire::native::messages::{ShardStats, StageLatency, StatsResponse};

use super::{LayoutDocument, answers};

answers! {
    /// The cluster's nodes.
    struct InfoDocument {
        cluster_id: String,
        /// The one that answers first, with its shards; the others as it sees them.
        nodes: Vec<NodeDocument>,
        /// The node that decides on topics; null if there is none now, or it is not known.
        controller: Option<u32>,
        /// Its members and what moves between them, where there are several or were.
        #[serde(skip_serializing_if = "Option::is_none")]
        layout: Option<LayoutDocument>,
    }

    /// A node.
    struct NodeDocument {
        node: u32,
        version: String,
        shards: Vec<ShardDocument>,
        /// How long produce requests have spent in each of their stages, where that was asked for.
        #[serde(skip_serializing_if = "Option::is_none")]
        stages: Option<Vec<StageDocument>>,
        /// Where other nodes find it; empty for the one that answers.
        address: String,
        reachable: bool,
        /// Where Kafka clients are told to connect to it. Empty if it serves none, or tells each the host that it has used.
        kafka_address: String,
        /// What carries out its IO, `uring` or `epoll`; null if it has not said that.
        driver: Option<String>,
        /// Why that is not io_uring, and what would allow it; null if it is.
        driver_reason: Option<String>,
    }

    /// A shard.
    struct ShardDocument {
        shard: u16,
        memory: Vec<MemoryDocument>,
        /// Numbers by name; those that end in `_total` count since the start of the node.
        counters: BTreeMap<String, u64>,
    }

    /// Memory of one owner.
    struct MemoryDocument {
        owner: String,
        bytes: u64,
        bytes_max: Option<u64>,
    }

    /// Latencies of one stage since the start of the node. Null where nothing was counted.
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
    /// The node that answered, with its latencies if they were asked for.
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
        let nodes = [here].into_iter().chain(others.map(NodeDocument::of_other));
        Self {
            cluster_id: uuid::Uuid::from_bytes(stats.cluster_id).to_string(),
            nodes: nodes.map(|node| node.driven(drivers)).collect(),
            controller: controller.map(NodeId::get),
            layout: None,
        }
    }
}

impl NodeDocument {
    fn of_other(node: &NodeDescription) -> Self {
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

    /// The same with what is known of its driver.
    fn driven(self, drivers: &[NodeDriver]) -> Self {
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
    /// One for each stage.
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

/// To a tenth.
fn microseconds(nanos: u64) -> f64 {
    (nanos as f64 / 100.0).round() / 10.0
}
