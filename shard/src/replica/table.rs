//! The replicas of a shard, and which of them are active.
//!
//! A replica is *idle* while it is healthy and nothing happens to it. Health checks leave idle replicas out, so their cost does not grow
//! with the number of partitions. Any mutable access makes a replica active again.

use core::ops::Deref;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::PartitionId;

use crate::time::Mono;

use super::replica_state::{LocalReplica, Role};

#[derive(Debug, Default)]
pub(super) struct ReplicaTable {
    replicas: SortedMap<PartitionId, LocalReplica>,
    active: SortedSet<PartitionId>,
    sampled_at: Mono,
}

impl Deref for ReplicaTable {
    type Target = SortedMap<PartitionId, LocalReplica>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.replicas
    }
}

impl ReplicaTable {
    pub(super) fn insert(&mut self, id: PartitionId, replica: LocalReplica) {
        self.replicas.insert(id, replica);
        self.active.insert(id);
    }

    pub(super) fn remove(&mut self, id: PartitionId) {
        self.replicas.remove(&id);
        self.active.remove(&id);
    }

    #[inline(always)]
    pub(super) fn get_mut(&mut self, id: &PartitionId) -> Option<&mut LocalReplica> {
        let replica = self.replicas.get_mut(id)?;
        if replica.is_idle {
            activate(&mut self.active, *id, replica, self.sampled_at);
        }
        Some(replica)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&PartitionId, &mut LocalReplica)> {
        self.activate_all();
        self.replicas.iter_mut()
    }

    /// Call this when the health of any replica may have changed, as when a peer is lost.
    pub(super) fn activate_all(&mut self) {
        for (&id, replica) in self.replicas.iter_mut().filter(|(_, replica)| replica.is_idle) {
            activate(&mut self.active, id, replica, self.sampled_at);
        }
    }

    pub(super) fn active(&self) -> impl Iterator<Item = (PartitionId, &LocalReplica)> {
        self.active.iter().map(|id| (*id, &self.replicas[id]))
    }

    pub(super) const fn sampled_at(&self) -> Mono {
        self.sampled_at
    }

    /// Calls `sample` for each active replica. One for which that returns true becomes idle.
    pub(super) fn sample(
        &mut self,
        now: Mono,
        mut sample: impl FnMut(PartitionId, &mut LocalReplica) -> bool,
    ) {
        self.sampled_at = now;
        self.active.retain(|id| {
            let replica = self.replicas.get_mut(id).expect("active replicas are in the table");
            replica.is_idle = sample(*id, replica);
            if replica.is_idle {
                // The store takes records before their replica is activated. Its followers must not seem to lag then.
                set_caught_up(replica, Mono(u64::MAX));
            }
            !replica.is_idle
        });
    }
}

#[cold]
fn activate(
    active: &mut SortedSet<PartitionId>,
    id: PartitionId,
    replica: &mut LocalReplica,
    sampled_at: Mono,
) {
    replica.is_idle = false;
    set_caught_up(replica, sampled_at);
    active.insert(id);
}

/// Records when the followers of an idle replica last had everything.
fn set_caught_up(replica: &mut LocalReplica, at: Mono) {
    let Role::Leader(leading) = &mut replica.role else { return };
    for follower in &mut leading.followers {
        follower.pace.handle_caught_up(at);
        follower.said.iter_mut().for_each(|said| said.pace.handle_caught_up(at));
    }
}
