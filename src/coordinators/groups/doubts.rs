//! Offsets of which the log may have others than members are told: it may take a batch that nobody waits for any longer.
//!
//! Whoever coordinates next would go on from there, and members would skip what they were told to read again. So what they are told is
//! written down behind it.

use core::time::Duration;
use std::collections::BTreeSet;

use ringmain_shard::time::Now;
use ringmain_wire::ids::PartitionIndex;

use super::Name;
use super::coordinator::Coordinator;
use super::journal::Then;
use super::record::Record;
use super::timers::Timer;

/// The partition of a topic that a group has committed an offset for, or has not.
pub(super) type OffsetPlace = (Name, String, PartitionIndex);

/// After a log that took something too late is given something again.
const AGAIN_AFTER: Duration = Duration::from_secs(5);

impl Coordinator {
    /// The log may have another offset than members are told.
    pub(super) fn doubt(&mut self, now: Now, place: OffsetPlace) {
        self.doubts.insert(place);
        self.out.timers.set_once(Timer::Doubts, now.mono + AGAIN_AFTER);
    }

    /// Writes down what members are told, wherever the log may have something else.
    pub(super) fn settle_doubts(&mut self, now: Now) {
        let coming = self.out.journal.unsettled().filter_map(Record::offset_place);
        let coming: BTreeSet<OffsetPlace> = coming.collect();
        for place in core::mem::take(&mut self.doubts) {
            if coming.contains(&place) || self.pending.has(&place) {
                // It would stand behind that, and take it back.
                self.doubt(now, place);
                continue;
            }
            let (group, topic, partition) = place.clone();
            let held = self.groups.get(&group).and_then(|group| group.offsets.get(&topic, partition));
            let committed = held.cloned();
            let record = Record::Offset { group, topic, partition, committed };
            self.write(now, vec![record], Then::Restated(place));
        }
    }
}
