//! Messages that report the requests and bytes that nodes have served since they started.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::{StageLatency, bodies};
use crate::ids::{NodeId, TopicId};

bodies! {
    /// Request of [`Api::Traffic`](super::frame::Api::Traffic).
    pub struct TrafficRequest {
        /// Whether to report only this node, with its APIs and topics, instead of the totals of every node.
        pub this_node_only: bool,
    }

    /// The response to a `TrafficRequest`.
    pub struct TrafficResponse {
        /// The nodes of which all shards have responded, ordered by ID.
        pub nodes: Vec<Traffic>,
        /// The other nodes: they are down, did not respond in time, or run a release without this request.
        pub unheard: Vec<NodeId>,
    }

    /// What a node, or one of its shards, has served.
    pub struct Traffic {
        /// The node.
        pub node: NodeId,
        /// The bytes of all topics, including deleted ones.
        pub bytes: TrafficBytes,
        /// Produce requests of which at least one batch was not acknowledged.
        pub failed_produces: u64,
        /// The latency of produce requests, from their arrival to the response.
        pub produce_latency: StageLatency,
        /// The APIs that have had requests.
        pub apis: Vec<ApiTraffic>,
        /// The topics that have had traffic.
        pub topics: Vec<(TopicId, TrafficBytes)>,
        /// The records that have failed their topic's schema validation. A topic may occur once for each shard.
        pub invalid_records: Vec<(TopicId, u64)>,
    }

    /// Bytes of record batches. Replication is not included.
    pub struct TrafficBytes {
        /// Accepted from producers as the partitions' leader.
        pub produced: u64,
        /// The size that those batches have without compression.
        pub uncompressed: u64,
        /// Sent to consumers and the workers of queues.
        pub fetched: u64,
    }

    /// The requests of one API.
    pub struct ApiTraffic {
        /// `native` or `kafka`.
        pub protocol: String,
        /// The API's name in that protocol.
        pub api: String,
        /// The number of requests, including those without a response.
        pub requests: u64,
        /// The time from a request's arrival until its response is handed to the socket.
        pub latency: StageLatency,
        /// The sum of those times, in microseconds.
        pub latency_sum_us: u64,
    }
}

impl Traffic {
    /// Adds the traffic of another shard of the same node.
    pub fn add(&mut self, other: Self) {
        self.bytes.add(&other.bytes);
        self.failed_produces += other.failed_produces;
        self.produce_latency.add(&other.produce_latency);
        for api in other.apis {
            match self.apis.iter_mut().find(|known| known.protocol == api.protocol && known.api == api.api) {
                Some(known) => {
                    known.requests += api.requests;
                    known.latency.add(&api.latency);
                    known.latency_sum_us += api.latency_sum_us;
                }
                None => self.apis.push(api),
            }
        }
        self.invalid_records.extend(other.invalid_records);
        self.topics.extend(other.topics);
        self.topics.sort_by_key(|&(id, _)| id);
        self.topics.dedup_by(|(id, bytes), (kept, sum)| {
            if id == kept {
                sum.add(bytes);
            }
            id == kept
        });
    }
}

impl TrafficBytes {
    /// Adds `other`.
    #[inline]
    pub const fn add(&mut self, other: &Self) {
        self.produced += other.produced;
        self.uncompressed += other.uncompressed;
        self.fetched += other.fetched;
    }
}
