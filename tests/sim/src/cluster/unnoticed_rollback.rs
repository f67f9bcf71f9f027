//! Rolls a disk back while all nodes are down, so that none remembers its progress. Its node and one that is behind continue without
//! committed records. The third node must keep those until the operator replaces its disk.

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use super::faults::Ending;
use super::outage::counter;
use super::plan::Fault;
use super::{SimEvent, World, evaluation};
use crate::disk::Disk;
use crate::{MILLISECOND, SECOND};

/// The state of that scenario.
#[derive(Debug, Default)]
pub(super) struct UnnoticedRollback {
    older: Disk,
    /// The offsets below which every replica had all records when the disk was copied.
    common: Vec<(PartitionId, Offset)>,
    /// What the intact node knew to be committed: the end, and the epoch of the last record.
    committed: Vec<(PartitionId, Offset, Option<LeaderEpoch>)>,
    /// That node, while it runs on a history that the others have left. The other checks ignore it.
    pub(super) intact: Option<usize>,
}

impl World {
    /// Copies the disk that is rolled back later.
    pub(super) fn take_snapshot(&mut self, node: usize) {
        let ids = evaluation::partitions(&self.nodes).into_iter().flatten().chain([PartitionId::METADATA]);
        let common = |id| {
            let replicas = evaluation::replica_statuses(&self.nodes, id);
            (
                id,
                replicas
                    .map(|(_, it)| it.high_watermark().min(it.durable().offset))
                    .min()
                    .unwrap_or_default(),
            )
        };
        self.rollback.common = ids.map(common).collect();
        self.rollback.older = self.nodes[node].disk.clone();
        self.rollback.older.handle_power_loss(&mut self.random);
    }

    /// Notes the records that `node` must keep.
    pub(super) fn note_committed(&mut self, node: usize) {
        for id in evaluation::partitions(&self.nodes).into_iter().flatten() {
            for (_, replica) in evaluation::replica_statuses(&self.nodes, id).filter(|(of, _)| *of == node) {
                let end = replica.high_watermark();
                self.rollback.committed.push((id, end, replica.epochs().at(Offset(end.get() - 1))));
            }
        }
    }

    /// Starts `node` on the older disk, and the node that is `behind`.
    pub(super) fn roll_back(&mut self, node: usize, behind: usize) {
        self.report("older copy put back unnoticed", [node as u64 + 1, 0, 0]);
        self.nodes[node].disk = core::mem::take(&mut self.rollback.older);
        for (id, end) in core::mem::take(&mut self.rollback.common) {
            self.agreement.write_off(id, end);
            if id != PartitionId::METADATA {
                self.history.handle_loss(id.index.get(), end.get());
            }
        }
        self.restart_reader();
        for node in [node, behind] {
            self.after(0, SimEvent::Boot { node });
        }
    }

    /// Starts the node that has the records. Clients do not reach it, so that they see one history.
    pub(super) fn start_intact(&mut self, node: usize) {
        self.rollback.intact = Some(node);
        self.strike(Fault::CutFromClients, node, node, 3_600 * SECOND);
        self.after(0, SimEvent::Boot { node });
    }

    /// Checks that it still has them, and gives it an empty disk.
    pub(super) fn check_intact(&mut self, node: usize) {
        for &(id, end, epoch) in &self.rollback.committed {
            let mut replicas = evaluation::replica_statuses(&self.nodes, id);
            let is_kept = replicas.any(|(of, it)| {
                of == node && it.end() >= end && it.epochs().at(Offset(end.get() - 1)) == epoch
            });
            assert!(is_kept, "node {} has dropped records of {id} that were committed below {end}", node + 1);
        }
        if counter(&self.nodes[node], "partitions_diverged") > 0 {
            self.count("committed records kept against the leader");
        }
        self.end(node, Ending::Process, 50 * MILLISECOND);
        (self.nodes[node].disk, self.rollback.intact) = (Disk::default(), None);
    }
}
