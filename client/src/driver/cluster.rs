//! Questions about the cluster itself: its nodes, and how the replicas of a topic stand.

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::{ClusterDescription, DriversResponse, NodeDriver, TopicReplicas};
use ringmain_wire::native::frame::{self, Body};
use ringmain_wire::native::hot::{HotRequest, HotResponse};
use ringmain_wire::native::leaders::{LeadersResponse, NodeEndpoints};
use ringmain_wire::native::messages::{TopicMetadata, TopicSize, TopicSizesResponse};
use tokio::sync::oneshot;

use super::{Client, Forget, Phase};
use crate::Endpoint;
use crate::core::Inquiry;
use crate::error::ClientError;

/// Every method waits for at most the client's request timeout. A broker of a release before these questions refuses them with
/// [`ErrorCode::UnsupportedVersion`](crate::ErrorCode::UnsupportedVersion).
impl Client {
    /// The nodes of the cluster as the one sees them that answers, and what is wrong between them.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        self.inquire(Inquiry::Cluster).await
    }

    /// What carries out the IO of each node, as far as the one knows that answers.
    ///
    /// # Errors
    /// As above.
    pub async fn drivers(&self) -> Result<Vec<NodeDriver>, ClientError> {
        let answer: DriversResponse = self.inquire(Inquiry::Drivers).await?;
        Ok(answer.nodes)
    }

    /// Who leads the partitions of a topic, and how their replicas stand.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_replicas(&self, topic: &str) -> Result<TopicReplicas, ClientError> {
        self.inquire(Inquiry::Replicas(topic.to_owned())).await
    }

    /// The topics that the node knows which answers, and its shards that own their partitions. Unlike [`Client::metadata`] it does not
    /// wait until that node has learnt of all topics of its cluster.
    ///
    /// # Errors
    /// As above.
    pub async fn known_topics(&self) -> Result<Vec<TopicMetadata>, ClientError> {
        let answer: LeadersResponse = self.inquire(Inquiry::Topics).await?;
        Ok(answer.topics)
    }

    /// Where clients reach the other nodes of the cluster, as far as the one knows that answers.
    ///
    /// # Errors
    /// As above.
    pub async fn other_nodes(&self) -> Result<Vec<(NodeId, Endpoint)>, ClientError> {
        let answer: LeadersResponse = self.inquire(Inquiry::Topics).await?;
        let first_shard =
            |NodeEndpoints { node, host, ports }| Some((node, Endpoint { host, port: *ports.first()? }));
        Ok(answer.nodes.into_iter().filter_map(first_shard).collect())
    }

    /// What each topic takes on the disks of the node that answers, in bytes.
    ///
    /// # Errors
    /// As above.
    pub async fn topic_sizes(&self) -> Result<Vec<TopicSize>, ClientError> {
        let answer: TopicSizesResponse = self.inquire(Inquiry::TopicSizes).await?;
        Ok(answer.topics)
    }

    /// The partitions that take most of the work of their shards, whether these keep up, and the keys with most of that work.
    ///
    /// # Errors
    /// As above.
    pub async fn hot_partitions(&self, request: HotRequest) -> Result<HotResponse, ClientError> {
        self.inquire(Inquiry::Hot(request)).await
    }

    pub(super) async fn inquire<T: Body>(&self, inquiry: Inquiry) -> Result<T, ClientError> {
        let (sender, receiver) = oneshot::channel();
        let id = self.shared().command(|state, now| {
            if matches!(state.phase, Phase::Closed) {
                return Err(ClientError::Closed);
            }
            let id = state.core.inquire(now, inquiry, self.shared().request_timeout);
            state.inquiries.insert(id, sender);
            Ok(id)
        })?;
        let _forget = Forget { shared: self.shared(), id };
        let body = receiver.await.unwrap_or(Err(ClientError::Closed))?;
        Ok(frame::decode(&body)?)
    }
}
