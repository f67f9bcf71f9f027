//! Answers that are true only if this node still leads a partition. It may have been replaced a moment ago, so they wait until most copies
//! have [answered](ringmain_shard::replica::roll_call).

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use ringmain_shard::replica::roll_call::{Attendance, RollCall};
use ringmain_shard::store::Store;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::Cluster;

/// How long an answer waits for other nodes, before its client is told to ask again.
const PATIENCE: Duration = Duration::from_secs(3);

/// An answer that waits no longer.
#[derive(Debug)]
pub(crate) struct Released<T> {
    pub(crate) answer: T,
    /// Else its client is to look for the leader anew.
    pub(crate) holds: bool,
}

/// Answers that wait, oldest first for each partition.
#[derive(Debug)]
pub(crate) struct Uncertain<T>(BTreeMap<PartitionId, VecDeque<(RollCall, Mono, T)>>);

impl<T> Default for Uncertain<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Uncertain<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.0.values().filter_map(VecDeque::front).map(|&(_, until, _)| until).min()
    }

    /// Takes an answer that rests on that partition. Gives it back where nobody has to be asked.
    pub(crate) fn hold(
        &mut self,
        now: Mono,
        cluster: Option<&mut Cluster>,
        store: &Store,
        id: PartitionId,
        answer: T,
    ) -> Option<Released<T>> {
        // A cluster has partitions that are not replicated, too.
        let Some(Cluster { replicas, .. }) = cluster.filter(|cluster| cluster.replicas.epoch(id).is_some())
        else {
            return Some(Released { answer, holds: store.partition(id).is_some() });
        };
        let Some(call) = replicas.call_roll(id) else { return Some(Released { answer, holds: false }) };
        if replicas.attendance(call, store) == Attendance::Leads {
            return Some(Released { answer, holds: true });
        }
        self.0.entry(id).or_default().push_back((call, now + PATIENCE, answer));
        None
    }

    /// Those that have waited enough; all where the shard `is_closing`.
    pub(crate) fn release(
        &mut self,
        now: Mono,
        cluster: Option<&Cluster>,
        store: &Store,
        is_closing: bool,
    ) -> Vec<Released<T>> {
        let mut released = Vec::new();
        let Some(Cluster { replicas, .. }) = cluster else { return released };
        self.0.retain(|_, line| {
            while let Some(&(call, until, _)) = line.front() {
                let attendance = replicas.attendance(call, store);
                if attendance == Attendance::Open && now < until && !is_closing {
                    break;
                }
                let holds = attendance == Attendance::Leads;
                released.extend(line.pop_front().map(|(.., answer)| Released { answer, holds }));
            }
            !line.is_empty()
        });
        released
    }
}
