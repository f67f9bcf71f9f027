//! Requests about the cluster itself: its nodes and the status of a topic's replicas.

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, DriversResponse, NodeDriver, TopicReplicas};
use ringmain_wire::native::frame::{self, Api, Body};
use ringmain_wire::native::hot::{HotRequest, HotResponse};
use ringmain_wire::native::leaders::{LeadersResponse, NodeEndpoints};
use ringmain_wire::native::messages::{
    DescribeTopicRequest, MetadataRequest, TopicMetadata, TopicSize, TopicSizesResponse,
};
use ringmain_wire::native::traffic::{TrafficRequest, TrafficResponse};

use super::Client;
use crate::Endpoint;
use crate::core::Call;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout.
impl Client {
    /// Describes the cluster's nodes as the responding node sees them, and any problems between them.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        self.send_admin(Call::query(Api::DescribeCluster, ())).await
    }

    /// Asks the broker once whether it serves clients. This needs no permission.
    ///
    /// # Errors
    /// Returns its refusal, which other requests would retry until they time out.
    pub async fn ping(&self) -> Result<(), ClientError> {
        let call = Call::query(Api::Metadata, MetadataRequest { topics: Some(Vec::new()) }).once();
        self.call(call, self.shared().request_timeout).await.map(drop)
    }

    /// Returns the IO driver of each node, as far as the responding node knows.
    ///
    /// # Errors
    /// As above.
    pub async fn drivers(&self) -> Result<Vec<NodeDriver>, ClientError> {
        let response: DriversResponse = self.send_admin(Call::query(Api::Drivers, ())).await?;
        Ok(response.nodes)
    }

    /// Returns the leader and replica status of each partition of a topic.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_replicas(&self, topic: &str) -> Result<TopicReplicas, ClientError> {
        self.send_admin(Call::query(Api::DescribeReplicas, DescribeTopicRequest { name: topic.to_owned() }))
            .await
    }

    /// Returns the topics that the responding node knows, with the shards that own their partitions. Unlike [`Client::metadata`], this does
    /// not wait until that node has learned of all topics in its cluster.
    ///
    /// # Errors
    /// As above.
    pub async fn known_topics(&self) -> Result<Vec<TopicMetadata>, ClientError> {
        let response: LeadersResponse =
            self.send_admin(Call::query(Api::Leaders, MetadataRequest { topics: None })).await?;
        Ok(response.topics)
    }

    /// Returns the client addresses of the cluster's other nodes, as far as the responding node knows them.
    ///
    /// # Errors
    /// As above.
    pub async fn other_nodes(&self) -> Result<Vec<(NodeId, Endpoint)>, ClientError> {
        let response: LeadersResponse =
            self.send_admin(Call::query(Api::Leaders, MetadataRequest { topics: None })).await?;
        let first_shard =
            |NodeEndpoints { node, host, ports }| Some((node, Endpoint { host, port: *ports.first()? }));
        Ok(response.nodes.into_iter().filter_map(first_shard).collect())
    }

    /// Returns the disk usage of each topic on the responding node, in bytes.
    ///
    /// # Errors
    /// As above.
    pub async fn topic_sizes(&self) -> Result<Vec<TopicSize>, ClientError> {
        let response: TopicSizesResponse = self.send_admin(Call::query(Api::TopicSizes, ())).await?;
        Ok(response.topics)
    }

    /// Returns the partitions that cause most of their shard's load, whether the shards keep up, and the keys that cause most of that load.
    ///
    /// # Errors
    /// As above.
    pub async fn hot_partitions(&self, request: HotRequest) -> Result<HotResponse, ClientError> {
        self.send_admin(Call::query(Api::HotPartitions, request)).await
    }

    /// Returns the totals of every node's traffic, or the responding node's traffic with its APIs and topics.
    ///
    /// # Errors
    /// As above.
    #[doc(hidden)]
    pub async fn traffic(&self, this_node_only: bool) -> Result<TrafficResponse, ClientError> {
        self.send_admin(Call::query(Api::Traffic, TrafficRequest { this_node_only })).await
    }

    pub(super) async fn send_admin<T: Body>(&self, request: Call) -> Result<T, ClientError> {
        Ok(frame::decode(&self.call(request, self.shared().request_timeout).await?.body)?)
    }
}
