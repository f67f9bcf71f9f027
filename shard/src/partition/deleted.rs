//! Tells deleted records from deleted offsets that no reader would have received.
//!
//! Many consumers commit the offset after their last record. If only markers and aborted records follow, they lose nothing with those.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::Offset;

use super::Partition;

impl Partition {
    /// Returns the lowest offset from which only markers and aborted records are known to have come before `start`.
    pub fn records_end_before(&self, start: Offset) -> Offset {
        let Some(transactions) = self.transactions.as_deref() else { return start };
        let just = |offset: Offset| (offset.plus(1), offset);
        // The ranges without records for readers, each as its end and its start.
        let mut blanks: SortedMap<Offset, Offset> = transactions.marker_offsets().map(just).collect();
        for aborted in transactions.aborted_within(self.log_start..start) {
            blanks.extend([just(aborted.marker)]);
            for batch in self.producers.batches_of(aborted.producer) {
                if (aborted.first..aborted.marker).contains(&batch.base_offset) {
                    blanks.insert(batch.next_offset, batch.base_offset);
                } else if batch.next_offset.plus(1) == aborted.first {
                    // The one offset between two transactions of a producer is the marker of the first.
                    blanks.extend([just(batch.next_offset)]);
                }
            }
        }
        blanks.insert(self.deleted_blank.end, self.deleted_blank.start);
        let mut end = start;
        while let Some(lower) = blanks.remove(&end) {
            end = lower;
        }
        end
    }
}
