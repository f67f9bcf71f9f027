//! Holds back responses that are valid only if this node still leads a partition. It may just have been replaced, so they wait until a
//! majority of the replicas has [confirmed its leadership](ringmain_shard::replica::leadership_check).

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_shard::replica::leadership_check::{Attendance, LeadershipCheck};
use ringmain_shard::store::Store;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;

use super::Cluster;

/// How long a response waits for confirmation before its client is told to retry.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

/// A response that is no longer held back.
#[derive(Debug)]
pub(crate) struct Released<T> {
    pub(crate) response: T,
    /// Whether leadership was confirmed. If not, the client must look up the leader again.
    pub(crate) holds: bool,
}

/// Responses that wait for leadership confirmation, oldest first for each partition.
#[derive(Debug)]
pub(crate) struct AwaitingConfirmation<T>(SortedMap<PartitionId, VecDeque<(LeadershipCheck, Mono, T)>>);

impl<T> Default for AwaitingConfirmation<T> {
    fn default() -> Self {
        Self(SortedMap::new())
    }
}

impl<T> AwaitingConfirmation<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_responses_of(&self, id: PartitionId) -> bool {
        self.0.contains_key(&id)
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.0.values().filter_map(VecDeque::front).map(|&(_, until, _)| until).min()
    }

    /// Holds a response that depends on leading partition `id`. Returns it immediately if no confirmation has to be awaited.
    pub(crate) fn hold(
        &mut self,
        now: Mono,
        cluster: Option<&mut Cluster>,
        store: &Store,
        id: PartitionId,
        response: T,
    ) -> Option<Released<T>> {
        // A cluster also has partitions that are not replicated.
        let Some(Cluster { replicas, .. }) = cluster.filter(|cluster| cluster.replicas.epoch(id).is_some())
        else {
            return Some(Released { response, holds: store.partition(id).is_some() });
        };
        let Some(call) = replicas.start_leadership_check(id) else {
            return Some(Released { response, holds: false });
        };
        if replicas.confirmation_status(call, store) == Attendance::Leads {
            return Some(Released { response, holds: true });
        }
        self.0.entry(id).or_default().push_back((call, now + CONFIRMATION_TIMEOUT, response));
        None
    }

    /// Returns the responses that are confirmed, refuted or timed out; all of them if the shard `is_closing`.
    pub(crate) fn release(
        &mut self,
        now: Mono,
        cluster: Option<&Cluster>,
        store: &Store,
        is_closing: bool,
    ) -> Vec<Released<T>> {
        let mut released = Vec::new();
        let Some(Cluster { replicas, .. }) = cluster else { return released };
        self.0.retain(|_, queue| {
            while let Some(&(call, until, _)) = queue.front() {
                let confirmation_status = replicas.confirmation_status(call, store);
                if confirmation_status == Attendance::Open && now < until && !is_closing {
                    break;
                }
                let holds = confirmation_status == Attendance::Leads;
                released.extend(queue.pop_front().map(|(.., response)| Released { response, holds }));
            }
            !queue.is_empty()
        });
        released
    }
}
