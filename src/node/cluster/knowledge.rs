//! How far the topics that this node knows may be relied on: others may have deleted one that it still has.
//!
//! A topic that is created again has another id. Some Kafka clients keep the first id that they get for as long as they run.

use core::time::Duration;

use ringmain_metadata::catalog::Topic;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::requester::Requester;

/// What is known here of a topic by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Knowledge {
    /// The node has a [lease](super::lease): none of its topics is one whose deletion was acknowledged.
    Recent,
    /// It has lost its lease and its controller, while a majority may go on deciding. Clients should turn to another node.
    CutOff,
    /// It has just started or stood still, or it hears a controller again. It is likely to have a lease in a moment.
    Behind,
    /// It has no lease, and too few other nodes run to decide anything. What it has is all that there is to be had.
    Alone,
}

impl Knowledge {
    /// Whether other nodes may know that a topic is gone which this one has.
    pub(crate) const fn is_stale(self) -> bool {
        matches!(self, Self::CutOff | Self::Behind)
    }
}

impl ShardHost {
    /// A topic by its name. None while the name may stand for another topic elsewhere: the client is then told to try again.
    pub(crate) fn topic_named(&self, name: &str) -> Option<&Topic> {
        self.state.catalog.by_name(name).filter(|_| !self.state.knowledge().is_stale())
    }

    /// [`topic_named`](Self::topic_named) for a native client. The gateway's own requests get what this node has: metrics go on.
    pub(crate) fn topic_named_for(&self, from: &Requester, name: &str) -> Option<&Topic> {
        if from.is_node_itself { self.state.catalog.by_name(name) } else { self.topic_named(name) }
    }
}

impl ShardState {
    /// How far the topics that are known here may be relied on.
    pub(crate) fn knowledge(&self) -> Knowledge {
        let Some(cluster) = &self.cluster else { return Knowledge::Recent };
        if cluster.replicas.has_just_woken() && self.catalog.members().len() > 1 {
            Knowledge::Behind
        } else if self.has_lease() {
            Knowledge::Recent
        } else if cluster.lease.is_alone() {
            Knowledge::Alone
        } else if cluster.lease.was_held() && cluster.leaders.of(PartitionId::METADATA).is_none() {
            Knowledge::CutOff
        } else {
            Knowledge::Behind
        }
    }

    /// Time passes for what is known here.
    pub(super) fn note_age(&mut self, now: Mono) {
        self.note_request_time(now);
        let is_behind = self.knowledge() == Knowledge::Behind;
        if let Some(cluster) = &mut self.cluster {
            cluster.behind_since = is_behind.then(|| cluster.behind_since.unwrap_or(now));
        }
    }

    /// Until when requests wait for the metadata, while this node is behind.
    pub(super) fn caught_up_by(&self, now: Mono, span: Duration) -> Option<Mono> {
        let cluster = self.cluster.as_ref().filter(|_| self.knowledge() == Knowledge::Behind)?;
        Some(cluster.behind_since.unwrap_or(now) + span).filter(|&due| now < due)
    }
}
