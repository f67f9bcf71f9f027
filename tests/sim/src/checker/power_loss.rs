//! Checks what a power loss may remove from relaxed partitions, whose records are acknowledged without a sync.

use ringmain_client::core::RecordTag;
use ringmain_wire::ids::{Offset, PartitionId};

use super::super::actions::{RELAXED_RECORDS, RELAXED_TOPIC};
use super::{Checked, Checker, Violation};

impl Checker {
    /// Returns whether a partition may be relaxed. This can be uncertain, because its topic's name may be unknown.
    pub(crate) fn may_be_relaxed(&self, partition: PartitionId) -> bool {
        let life = self.topics.get(&partition.topic);
        partition != PartitionId::METADATA
            && life.is_none_or(|life| !life.created || life.name == RELAXED_TOPIC)
    }

    /// Records the contents of a relaxed partition when the node goes down.
    pub(crate) fn handle_ending(&mut self, partition: PartitionId, held: Vec<(Offset, RecordTag)>) {
        self.histories.entry(partition).or_default().held_at_end = held;
    }

    /// Notes a power loss, after which unsynced records may be gone.
    pub(crate) fn handle_power_loss(&mut self) {
        self.histories.values_mut().for_each(|history| history.lost_power = true);
    }

    /// Accepts that a power loss removed a bounded number of records from a relaxed partition, and treats them as truncated from then on.
    pub(super) fn forgive_loss(&mut self, id: PartitionId, end: Offset) -> Checked {
        let history = self.histories.entry(id).or_default();
        let held = core::mem::take(&mut history.held_at_end);
        let lost = history.high_watermark.get() - end.get();
        if core::mem::take(&mut history.lost_power) && lost > 0 && !history.damaged && self.may_be_relaxed(id)
        {
            ensure!(
                lost < RELAXED_RECORDS,
                "I1",
                "{id} has lost {lost} records with the power, and ends at {end}"
            );
            self.handle_truncation(id, end, held);
        }
        Ok(())
    }
}
