//! Who asks for all topics: a node that has yet to learn of some does not answer as if there were no others.

use core::time::Duration;

use ringmain_metadata::controller::Refusal;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;

use super::knowledge::Knowledge;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// How long Kafka clients wait: far longer than a node needs to learn of all topics where a majority is there.
const KNOWN_WITHIN: Duration = Duration::from_secs(5);

impl ShardHost {
    /// Lets those go on who waited, once all topics are known. Who has waited for too long is disconnected, and asks another node.
    pub(crate) fn poll_listings(&mut self, now: Mono) {
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.replicas.forget_pause(now);
        self.state.note_age(now);
        let is_behind = self.state.caught_up_by(now, KNOWN_WITHIN).is_some();
        let Some(cluster) = &mut self.state.cluster else { return };
        if !is_behind {
            self.clients.resumed.extend(core::mem::take(&mut cluster.namings).into_keys());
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
    /// Why this node does not say which topics there are; none where it can. One that is left alone says which there were when it
    /// last heard a controller, and one that ran alone and waits for its first peers has all that there are.
    pub(crate) fn refuse_to_list(&self) -> Option<Refusal> {
        let cluster = self.cluster.as_ref()?;
        let knows_all = if self.is_outside_cluster() {
            !self.awaits_founder() && self.catalog.topics().next().is_some()
        } else {
            cluster.leaders.have_caught_up() && !cluster.replicas.has_just_woken()
        };
        self.refuse_to_judge().filter(|_| !knows_all || self.knowledge().is_stale())
    }

    /// Whether a Kafka request for all topics waits, with all that its connection has sent behind it. There is no error that all clients
    /// would take for "ask again", and those who read topics by pattern would give up what is not listed.
    pub(crate) fn must_wait_for_topics(&mut self, now: Mono, connection: ConnectionId) -> bool {
        let must_wait = self.refuse_to_list().is_some();
        // The client of a node that is cut off is better served by another one at once.
        let due = if self.knowledge() == Knowledge::CutOff { now } else { now + KNOWN_WITHIN };
        if let Some(cluster) = self.cluster.as_mut().filter(|_| must_wait) {
            cluster.listings.entry(connection).or_insert(due);
        }
        must_wait
    }

    /// The same for a request that names topics of which others may know more. One that does not learn of that in time says so: it may be the
    /// only node that is left.
    pub(crate) fn must_wait_for_names(&mut self, now: Mono, connection: ConnectionId) -> bool {
        let due = self.caught_up_by(now, KNOWN_WITHIN);
        if let Some((cluster, due)) = self.cluster.as_mut().zip(due) {
            cluster.namings.insert(connection, due);
        }
        due.is_some()
    }
}
