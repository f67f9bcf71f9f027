//! Caches the disk usage of topics, on this node and in the cluster, for all callers, because computing it scans every partition.

use std::sync::Arc;
use std::time::Duration;

use ringmain_client::ClientError;
use ringmain_wire::native::messages::TopicSize;
use ringmain_wire::native::status::PartitionSizes;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::callers::Caller;
use super::traffic::now;

/// How long the sizes are cached.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// The sizes of all topics.
#[derive(Debug)]
pub(super) struct TopicSizes {
    /// On this node.
    pub(super) local: Vec<TopicSize>,
    /// On the partitions' leaders.
    pub(super) cluster: Vec<PartitionSizes>,
}

/// The most recently fetched sizes.
#[derive(Debug, Default)]
pub(super) struct Sizes(Mutex<Option<(Instant, Arc<TopicSizes>)>>);

impl Sizes {
    /// Returns the sizes of all topics. The calling code must show each client only the topics that it may see.
    pub(super) async fn get(&self, node: &Caller) -> Result<Arc<TopicSizes>, ClientError> {
        let mut found = self.0.lock().await;
        if let Some((at, sizes)) = &*found
            && now() - *at < CACHE_TTL
        {
            return Ok(Arc::clone(sizes));
        }
        let client = node.here.client().await?;
        let (local, status) = tokio::try_join!(client.topic_sizes(), client.cluster_status(true))?;
        let sizes = Arc::new(TopicSizes { local, cluster: status.sizes });
        *found = Some((now(), Arc::clone(&sizes)));
        Ok(sizes)
    }
}
