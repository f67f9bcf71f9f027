//! Loses two of three disks and has the operator continue with the third. Its data, and everything acknowledged afterwards, must persist,
//! even if the two lost disks are found and their nodes are started on them by mistake.

use core::time::Duration;

use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::layout::RecoverRequest;

use super::clients::Client;
use super::faults::Ending;
use super::plan::Fault;
use super::{NODES, SimEvent, Step, World, evaluation, stuck};
use crate::disk::Disk;
use crate::{MILLISECOND, SECOND};

/// The operator's retry interval and maximum number of attempts.
const REQUEST_INTERVAL: u64 = SECOND;
const REQUEST_COUNT: u64 = 60;

/// The state of a run that loses a majority of its disks.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    survivor: usize,
    /// The disks that are not in use, with their nodes.
    shelf: Vec<(usize, Disk)>,
    /// Whether the other nodes are running on the abandoned disks.
    are_lost_disks_in_use: bool,
    /// Whether the survivor's next start has `--accept-loss`.
    has_flag: bool,
    /// The client that runs `cluster recover`, or `None` if the operator uses the flag.
    operator: Option<usize>,
    requested: u64,
}

impl Recovery {
    /// Returns whether a node runs on an abandoned disk. Whatever it does there is ignored.
    pub(super) const fn is_given_up(&self, node: usize) -> bool {
        self.are_lost_disks_in_use && node != self.survivor
    }

    /// Returns whether a node that starts now gets the flag to accept the loss, and clears the flag.
    pub(super) fn take_flag(&mut self, node: usize) -> bool {
        node == self.survivor && core::mem::take(&mut self.has_flag)
    }

    fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let survivor = self.survivor;
        (0..NODES).filter(move |&node| node != survivor)
    }
}

impl World {
    /// Chooses a random survivor, which often lacks the newest records.
    pub(super) fn choose_survivor(&mut self) {
        let survivor = self.random.below(NODES as u64) as usize;
        self.recovery.survivor = survivor;
        if self.random.chance(600) {
            self.strike(Fault::Isolate, survivor, survivor, 2 * SECOND);
        }
    }

    /// Restarts the other nodes with empty disks.
    pub(super) fn lose_most_disks(&mut self) {
        self.report("most disks lost", [self.recovery.survivor as u64 + 1, 0, 0]);
        self.recovery.shelf = self.recovery.others().map(|node| (node, Disk::default())).collect();
        self.swap_disks();
    }

    /// From now on, requires only the records that the survivor knows to be committed.
    pub(super) fn write_off(&mut self) {
        let survivor = self.recovery.survivor;
        let topic = evaluation::partitions(&self.nodes).unwrap_or_default();
        for id in topic.into_iter().chain([PartitionId::METADATA]) {
            let replica = evaluation::replica_statuses(&self.nodes, id).find(|(node, _)| *node == survivor);
            let end = replica.map(|(_, replica)| replica.high_watermark()).unwrap_or_default();
            if self.agreement.write_off(id, end) {
                self.report("committed records lost", [end.get().cast_unsigned(), 0, 0]);
            }
            if id != PartitionId::METADATA {
                self.history.handle_loss(id.index.get(), end.get());
            }
        }
        self.restart_reader();
    }

    /// Accepts the loss, with either the flag or the command.
    pub(super) fn accept_loss(&mut self) {
        let survivor = self.recovery.survivor;
        if self.random.chance(500) {
            self.report("loss accepted by the flag", [survivor as u64 + 1, 0, 0]);
            self.recovery.has_flag = true;
            self.end(survivor, Ending::Process, 50 * MILLISECOND);
        } else {
            self.report("loss accepted by the command", [survivor as u64 + 1, 0, 0]);
            self.recovery.operator = Some(self.clients.len());
            self.clients.push(Client::of_node(self.clients.len(), survivor, self.random.number()));
        }
    }

    /// Waits until the survivor has refilled the other nodes, then continues the scenario with `scene`.
    pub(super) fn wait_for_recovery(&mut self, scene: usize) -> Step {
        let differs = evaluation::difference_of_voters(&self.nodes, NODES);
        let Some(differs) = differs else {
            self.report("recovered", [0; 3]);
            self.after(0, SimEvent::Scene { number: scene });
            return Ok(());
        };
        self.recovery.requested += 1;
        if self.recovery.requested > REQUEST_COUNT {
            return Err(stuck(format!("a minute after the loss was accepted: {differs}")));
        }
        let survivor = self.nodes[self.recovery.survivor].shards.first().map(|shard| shard.host.inner());
        let has_controller = evaluation::replica_statuses(&self.nodes, PartitionId::METADATA)
            .any(|(_, replica)| replica.is_replicated() && replica.is_leading());
        if let Some((operator, host)) = self.recovery.operator.zip(survivor).filter(|_| !has_controller) {
            let request = RecoverRequest { cluster_id: host.catalog().cluster() };
            let now = Duration::from_nanos(self.now);
            self.clients[operator].core.recover(now, request, Duration::from_nanos(REQUEST_INTERVAL));
            self.wake_client(operator, 0);
        }
        self.after(REQUEST_INTERVAL, SimEvent::Recover { scene });
        Ok(())
    }

    /// Starts the other nodes on the lost disks. They form a majority of the voters that they know, so clients must not reach them.
    pub(super) fn bring_back_lost_disks(&mut self) {
        self.report("lost disks are back", [0; 3]);
        self.swap_disks();
        self.recovery.are_lost_disks_in_use = true;
        for node in self.recovery.others() {
            self.strike(Fault::CutFromClients, node, node, 3_600 * SECOND);
        }
    }

    /// Makes the survivor briefly unreachable, while the other nodes may know its epoch but not have its log.
    pub(super) fn disrupt_survivor(&mut self) {
        let fault = *self.random.pick(&[Fault::Isolate, Fault::Kill, Fault::PowerLoss, Fault::Freeze]);
        let (survivor, time) = (self.recovery.survivor, self.random.between(20, 2_000) * MILLISECOND);
        self.strike(fault, survivor, survivor, time);
    }

    /// Corrects the mistake by restarting the nodes on the disks that the cluster continued with.
    pub(super) fn put_away_lost_disks(&mut self) {
        self.swap_disks();
        self.recovery.are_lost_disks_in_use = false;
    }

    fn swap_disks(&mut self) {
        let mut shelf = core::mem::take(&mut self.recovery.shelf);
        for (node, disk) in &mut shelf {
            let down = self.random.between(20, 400) * MILLISECOND;
            self.end(*node, Ending::Process, down);
            core::mem::swap(&mut self.nodes[*node].disk, disk);
        }
        self.recovery.shelf = shelf;
    }
}
