//! Reads partitions up to an end offset, and detects when a consumer has finished its range.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};

use super::{Assignment, Consumer, Position, Record};
use crate::core::{ClientCore, ConsumerKey};

impl ClientCore {
    /// Sets the exclusive end offset of a partition that was just assigned. Assigning it again clears the end.
    pub(crate) fn end_at(&mut self, consumer: ConsumerKey, partition: PartitionId, end: Offset) {
        let Some(consumer) = self.consumers.get_mut(&consumer) else { return };
        let Some(assignment) = consumer.assignments.get_mut(&partition) else { return };
        assignment.end = Some(end);
        consumer.has_range = true;
        // The partition may have been due at its previous position; it must be checked again for the new one.
        consumer.due.remove(partition);
    }

    /// Returns the end offset of a partition's range, if it has one.
    pub(crate) fn range_end(&self, consumer: ConsumerKey, partition: PartitionId) -> Option<Offset> {
        self.consumers.get(&consumer)?.assignments.get(&partition)?.end
    }

    /// Returns whether a consumer has a range and has returned all its records.
    pub(crate) fn is_at_end(&self, consumer: ConsumerKey) -> bool {
        self.consumers.get(&consumer).is_some_and(Consumer::is_at_end)
    }

    /// Returns a consumer's positions in all assigned partitions.
    pub(crate) fn positions(&self, consumer: ConsumerKey) -> Vec<(Arc<str>, PartitionIndex, Position)> {
        let assignments = self.consumers.get(&consumer).into_iter().flat_map(|it| &it.assignments);
        assignments.map(|(id, it)| (Arc::clone(&it.topic), id.index, it.position)).collect()
    }
}

impl Consumer {
    fn is_at_end(&self) -> bool {
        // Cheap checks first: this runs for every record.
        self.has_range
            && self.opened.is_none()
            && self.fetched.is_empty()
            && self.failures.is_empty()
            && self.assignments.values().all(|it| !it.is_before_end(it.position.offset))
    }
}

impl Assignment {
    /// Returns whether `offset` is before the end of the range.
    pub(super) fn is_before_end(&self, offset: Offset) -> bool {
        self.end.is_none_or(|end| offset < end)
    }

    /// Truncates fetched batches after the one that reaches the end of the range.
    pub(super) fn truncate_to_range(&self, mut batches: Bytes) -> Bytes {
        if self.end.is_some() {
            let mut bytes = 0;
            let last = Batches::new(&batches).map_while(Result::ok).find(|(header, batch)| {
                bytes += batch.len();
                !self.is_before_end(header.next_offset())
            });
            if last.is_some() {
                batches.truncate(bytes);
            }
        }
        batches
    }

    /// Limits a batch's next offset and records to the end of the range.
    pub(super) fn clamp_to_range(&self, (next, mut records): (Offset, Vec<Record>)) -> (Offset, Vec<Record>) {
        let Some(end) = self.end else { return (next, records) };
        records.retain(|record| record.offset < end);
        (next.min(end), records)
    }
}
