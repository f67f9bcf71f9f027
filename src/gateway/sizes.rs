//! Caches the disk usage of topics on this node for all callers, because computing it scans every partition.

use std::sync::Arc;
use std::time::Duration;

use ringmain_client::ClientError;
use ringmain_wire::native::messages::TopicSize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::callers::Caller;
use super::traffic::now;

/// How long the sizes are cached.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// The most recently fetched sizes.
#[derive(Debug, Default)]
pub(super) struct Sizes(Mutex<Option<(Instant, Arc<[TopicSize]>)>>);

impl Sizes {
    /// Returns the sizes of all topics. The calling code must show each client only the topics that it may see.
    pub(super) async fn get(&self, node: &Caller) -> Result<Arc<[TopicSize]>, ClientError> {
        let mut found = self.0.lock().await;
        if let Some((at, sizes)) = &*found
            && now() - *at < CACHE_TTL
        {
            return Ok(Arc::clone(sizes));
        }
        let sizes: Arc<[TopicSize]> = node.here.client().await?.topic_sizes().await?.into();
        *found = Some((now(), Arc::clone(&sizes)));
        Ok(sizes)
    }
}
