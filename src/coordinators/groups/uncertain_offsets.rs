//! Repairs offsets whose value in the log may differ from the one reported to members, because an append that timed out may still be
//! stored.
//!
//! The next coordinator would resume from the logged value, and members would skip records that they were told to read again. So the
//! reported value is logged again after the uncertain one.

use core::time::Duration;

use ringmain_base::time::Now;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionIndex;

use super::Name;
use super::coordinator::Coordinator;
use super::journal::AppendAction;
use super::record::Record;
use super::timers::Timer;

/// Identifies an offset, committed or not, by group, topic and partition.
pub(super) type GroupOffsetKey = (Name, String, PartitionIndex);

/// The delay before writing again to a log that was too slow.
const REWRITE_DELAY: Duration = Duration::from_secs(5);

impl Coordinator {
    /// Marks an offset whose value in the log may differ from the one reported to members.
    pub(super) fn mark_uncertain(&mut self, now: Now, key: GroupOffsetKey) {
        self.uncertain_keys.insert(key);
        self.out.timers.set_if_absent(Timer::UncertainOffsets, now.mono + REWRITE_DELAY);
    }

    /// Logs the reported value of every offset that is marked as uncertain.
    pub(super) fn rewrite_uncertain_offsets(&mut self, now: Now) {
        let in_flight = self.out.journal.unsettled().filter_map(Record::group_offset_key);
        let in_flight: SortedSet<GroupOffsetKey> = in_flight.collect();
        for key in core::mem::take(&mut self.uncertain_keys) {
            if in_flight.contains(&key) || self.pending.has(&key) {
                // The record would follow the newer, unfinished commit and undo it.
                self.mark_uncertain(now, key);
                continue;
            }
            let (group, topic, partition) = key.clone();
            let held = self.groups.get(&group).and_then(|group| group.offsets.get(&topic, partition));
            let committed = held.cloned();
            let record = Record::Offset { group, topic, partition, committed };
            self.write(now, vec![record], AppendAction::OffsetRewritten(key));
        }
    }
}
