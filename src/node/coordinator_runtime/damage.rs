//! Finds the damage in coordinators' logs that no other replica can repair, and removes it once an operator has accepted the loss.

use ringmain_access::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::host::components::ShardState;

impl ShardState {
    /// Returns this shard's partitions with such damage, each with the base offset of its first damaged segment.
    pub(crate) fn damaged_logs(&self) -> Vec<(PartitionId, Offset)> {
        let topics =
            [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].map(|name| self.catalog.by_name(name).map(|it| it.id));
        let damaged = SortedSet::from_iter(self.store.unserved.iter().map(|&(id, _)| id));
        let is_log =
            |id: &PartitionId| topics.contains(&Some(id.topic)) && self.catalog.replicas(*id).len() <= 1;
        let first = |id| Some((id, *self.store.salvageable_segments(id).first()?));
        damaged.into_iter().filter(is_log).filter_map(first).collect()
    }

    /// Lets these partitions continue with their intact records.
    pub(crate) fn give_up_damaged_logs(&mut self) {
        for (id, base) in self.damaged_logs() {
            let name = self.catalog.name_of(id);
            tracing::warn!("the loss of the unreadable records of {name} from offset {base} on was accepted");
            self.store.give_up_damage(id);
        }
    }
}
