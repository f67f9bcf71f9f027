//! Adds and removes this shard's replicas of partitions that have moved.
//!
//! This waits until the layout change is certain to survive a restart: with an older layout, the node would mistake an empty replica for
//! one that has voted, or omit one that has. So shard 0 publishes the edition up to which its log durably records the metadata as
//! committed.

use ringmain_coordinators::groups::Allowance;
use ringmain_shard::effect::Effects;
use ringmain_shard::replica::LeaderChange;
use ringmain_shard::time::Mono;
use ringmain_wal::group::Sequence;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, ShardId};

use super::GrowthMail;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// The cost in steps of processing one partition.
const PARTITION_STEPS: usize = 4;

/// The partitions of this shard that do not match the layout.
#[derive(Debug, Default)]
pub(super) struct Relocation {
    due: SortedSet<PartitionId>,
    /// Partitions that wait for the log, or for the files of an earlier replica to be removed.
    deferred: SortedSet<PartitionId>,
    /// The layout up to this edition survives a restart.
    durable: u64,
    /// On shard 0: the edition that survives a restart once this commit group is durable.
    logged: Option<(Sequence, u64)>,
}

impl Relocation {
    pub(super) fn new(durable: u64) -> Self {
        Self { durable, ..Self::default() }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        (!self.due.is_empty()).then_some(Mono(0))
    }

    /// Defers these partitions, which the newest edition affects.
    pub(super) fn wait(&mut self, partitions: Vec<PartitionId>) {
        self.deferred.extend(partitions);
    }

    pub(super) fn note_durable(&mut self, edition: u64) {
        self.durable = edition;
        self.retry_deferred();
    }

    pub(super) fn retry_deferred(&mut self) {
        self.due.append(&mut self.deferred);
    }
}

impl ShardHost {
    /// Processes as many partitions as this iteration's budget allows.
    pub(super) fn poll_relocation(&mut self, effects: &mut Effects<Mail>) {
        if self.state.identity.shard == ShardId(0) {
            self.poll_durable_layout();
        }
        if self.state.growth.relocation.due.is_empty() {
            return;
        }
        let (mut left, mut led) = (Allowance::new(self.clients.turns.steps()), Vec::new());
        while left.is_left()
            && let Some(id) = self.state.growth.relocation.due.pop_first()
        {
            left.spend(PARTITION_STEPS);
            if self.state.may_relocate(id) && self.state.is_obsolete_replica(id) {
                self.state.cluster.iter_mut().for_each(|cluster| cluster.replicas.remove(id));
                self.state.store.remove_local_replica(id, effects);
                self.state.damaged.remove(&id);
            }
            self.set_up_moved_partition(id);
            if let Some(replicas) =
                self.state.cluster.as_ref().map(|cluster| &cluster.replicas).filter(|all| all.leads(id))
            {
                let (epoch, leader) =
                    (replicas.epoch(id).unwrap_or_default(), Some(self.state.identity.node));
                led.push(LeaderChange { partition: id, epoch, leader });
            }
        }
        // The last thing that a removed replica heard was that there was an election.
        self.state.announce(&led);
    }

    fn poll_durable_layout(&mut self) {
        let relocation = &mut self.state.growth.relocation;
        if let Some((_, edition)) =
            relocation.logged.take_if(|(sequence, _)| *sequence <= self.state.store.durable_upto())
        {
            relocation.note_durable(edition);
            self.broadcast_growth_mail(|| GrowthMail::Durable(edition));
        }
        let (relocation, edition) =
            (&mut self.state.growth.relocation, self.state.catalog.layout().edition());
        let is_logged = self.state.cluster.as_ref().is_some_and(|cluster| cluster.logged >= cluster.applied);
        if relocation.logged.is_none() && edition > relocation.durable && is_logged {
            relocation.logged = Some((self.state.store.logged_upto(), edition));
        }
    }

    /// Sets up this shard's replica of a moved partition, now or as soon as possible.
    pub(in crate::cluster) fn set_up_moved_partition(&mut self, id: PartitionId) {
        if self.state.catalog.placed(id).is_none() || !self.life.is_serving() {
            return;
        }
        if !self.state.may_relocate(id) || self.state.is_obsolete_replica(id) {
            self.state.growth.relocation.deferred.insert(id);
            return;
        }
        let Some((me, cluster)) = self.state.desired_local_replica(id).zip(self.state.cluster.as_mut())
        else {
            return;
        };
        if cluster.replicas.local_replica_id(id).is_none() {
            if self.state.store.partition(id).is_some() {
                self.state.store.replicate(id);
            } else if self.state.store.create_incoming_replica(id) {
                self.state.store.log_committed(id);
            } else {
                self.state.growth.relocation.deferred.insert(id);
                return;
            }
            cluster.replicas.add(cluster.now, &self.state.store, id, me, self.state.catalog.first_voters(id));
            self.state.set_limits_of(id.topic, &[id]);
        }
        self.state.set_desired_replicas(id);
    }
}

impl ShardState {
    /// Whether a partition has moved, and that survives a restart.
    fn may_relocate(&self, id: PartitionId) -> bool {
        self.catalog.placed(id).is_some_and(|placed| placed.edition() <= self.growth.relocation.durable)
    }

    /// Returns the ID of a partition's replica on this node, if the node is to have one.
    fn desired_local_replica(&self, id: PartitionId) -> Option<ReplicaId> {
        let disk = self.cluster.as_ref()?.me;
        self.catalog.has_replica(disk.node, id).then(|| self.catalog.replica_on(disk, id))
    }

    /// Whether the store has data of a partition that is not the desired replica.
    fn is_obsolete_replica(&self, id: PartitionId) -> bool {
        let (Some(cluster), Some(partition)) = (&self.cluster, self.store.partition(id)) else {
            return false;
        };
        let Some(wanted) = self.desired_local_replica(id) else { return true };
        match cluster.replicas.local_replica_id(id) {
            Some(here) => here != wanted,
            // A new disk has replayed the period in which its node had the only replica.
            None => !partition.is_replicated() && self.catalog.first_voters(id).0 != [wanted],
        }
    }
}
