//! Guards requests for all topics: a node that may not know every topic yet must not return an incomplete list.

use core::time::Duration;

use ringmain_metadata::controller::Refusal;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;

use super::metadata_freshness::MetadataFreshness;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// How long Kafka clients wait: far longer than a node needs to learn all topics if a majority is available.
const TOPIC_WAIT_MAX: Duration = Duration::from_secs(5);

impl ShardHost {
    /// Resumes the waiting connections once all topics are known. Closes those that have waited too long, so that their clients try another
    /// node.
    pub(crate) fn poll_listings(&mut self, now: Mono) {
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.replicas.forget_pause(now);
        self.state.update_freshness(now);
        let is_behind = self.state.catch_up_deadline(now, TOPIC_WAIT_MAX).is_some();
        let Some(cluster) = &mut self.state.cluster else { return };
        if !is_behind {
            self.clients.resumed.extend(core::mem::take(&mut cluster.topic_waiters).into_keys());
        }
        if cluster.listings.is_empty() {
            return;
        }
        let knows_all = self.state.refuse_to_list().is_none();
        let Some(cluster) = &mut self.state.cluster else { return };
        if knows_all {
            self.clients.resumed.extend(core::mem::take(&mut cluster.listings).into_keys());
            return;
        }
        for (id, _) in cluster.listings.extract_if(.., |_, due| *due <= now) {
            if let Some(connection) = self.clients.connections.get_mut(&id) {
                tracing::debug!(
                    ?id,
                    "a Kafka connection is closed: this node still does not know all topics"
                );
                connection.close();
                self.clients.touched.push(id);
            }
        }
    }
}

impl ShardState {
    /// Returns why this node cannot list the topics; `None` if it can. A node that is left alone lists those as of its last controller, and
    /// a standalone node that waits for its first peers has them all.
    pub fn refuse_to_list(&self) -> Option<Refusal> {
        let cluster = self.cluster.as_ref()?;
        let knows_all = if self.is_outside_cluster() {
            !self.awaits_founder() && self.catalog.stored_topics().next().is_some()
        } else {
            cluster.leaders.have_caught_up() && !cluster.replicas.was_recently_paused()
        };
        self.refuse_if_metadata_stale().filter(|_| !knows_all || self.knowledge().is_stale())
    }

    /// Whether a Kafka request for all topics must wait, along with the connection's later requests. No error makes all clients retry, and
    /// clients that subscribe by pattern would drop the topics that are not listed.
    pub fn must_wait_for_topics(&mut self, now: Mono, connection: ConnectionId) -> bool {
        let must_wait = self.refuse_to_list().is_some();
        // If this node is cut off, its client should switch to another node immediately.
        let due = if self.knowledge() == MetadataFreshness::Isolated { now } else { now + TOPIC_WAIT_MAX };
        if let Some(cluster) = self.cluster.as_mut().filter(|_| must_wait) {
            cluster.listings.entry(connection).or_insert(due);
        }
        must_wait
    }

    /// Whether a Kafka request that names topics must wait for fresher metadata. If the node does not catch up in time, it responds anyway,
    /// since it may be the only one left.
    pub fn must_wait_for_names(&mut self, now: Mono, connection: ConnectionId) -> bool {
        let due = self.catch_up_deadline(now, TOPIC_WAIT_MAX);
        if let Some((cluster, due)) = self.cluster.as_mut().zip(due) {
            cluster.topic_waiters.insert(connection, due);
        }
        due.is_some()
    }
}
