//! Runs in which the main topic has `flush.ms`, so that replicas acknowledge records before they sync them.
//!
//! The manual promises that such records survive the power failure of one node. So only one node at a time loses power, nothing is written
//! off, and the usual checks require every committed record of every leader, and every acknowledged one of the readers.

use ringmain_shard::partition::Partition;
use ringmain_wire::native::messages::ConfigEntry;

use super::faults::Ending;
use super::node::Node;
use super::plan::{Fault, Plan};
use super::{World, evaluation};
use crate::random::Random;

/// The name of the scenario that always has such a topic.
pub(super) const SCENARIO: &str = "power-lost-with-unsynced-records";

/// The faults that lose no data on a second node.
const FAULTS: [Fault; 14] = [
    Fault::Kill,
    Fault::KillAll,
    Fault::PowerLoss,
    Fault::Stop,
    Fault::Freeze,
    Fault::FreezeShard,
    Fault::Isolate,
    Fault::CutOneWay,
    Fault::CutBetween,
    Fault::CutFromClients,
    Fault::BreakConnection,
    Fault::SlowDisk,
    Fault::HangingDisk,
    Fault::WallClockJump,
];

impl Plan {
    /// Gives such a topic and power failures to half of the runs whose faults allow it.
    pub(super) fn draw_unsynced(&mut self, seed: u64) {
        self.defers_sync = self.faults.iter().all(|fault| FAULTS.contains(fault))
            && Random::new(seed, 0xf1a5_000c).chance(500);
        self.faults.extend(self.defers_sync.then_some(Fault::PowerLoss));
    }

    /// Returns the setting of the main topic, if it has one.
    pub(super) fn flush_config(&self) -> Option<ConfigEntry> {
        self.defers_sync.then(|| ConfigEntry { key: "flush.ms".to_owned(), value: "60000".to_owned() })
    }
}

impl World {
    /// Counts the partitions of which only one replica has all committed records. The other two must not elect a leader.
    pub(super) fn count_last_replicas(&mut self) {
        for id in evaluation::partitions(&self.nodes).unwrap_or_default() {
            let replicas = evaluation::replica_statuses(&self.nodes, id);
            if replicas.filter(|(_, replica)| replica.end() < self.agreement.end_of(id)).count() == 2 {
                self.count("committed records are on one replica only");
            }
        }
    }

    /// Returns how a node that is to lose power ends. Only its process does while another node may still lack what it has acknowledged.
    pub(super) fn power_failure_of(&self, node: usize) -> Ending {
        let is_whole = |other: &Node| {
            let mut replicas = other.shards.iter().flat_map(|shard| shard.host.inner().store().partitions());
            !other.is_down() && !replicas.any(Partition::is_in_doubt)
        };
        let is_alone = self.nodes.iter().enumerate().all(|(index, other)| index == node || is_whole(other));
        if is_alone || !self.plan.defers_sync { Ending::Power } else { Ending::Process }
    }
}
