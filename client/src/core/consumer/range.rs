//! Partitions that are read up to an offset, and consumers that come to an end with them.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};

use super::{Assignment, Consumer, Position, Record};
use crate::core::{ClientCore, ConsumerKey};

impl ClientCore {
    /// Reads a partition that was assigned just now up to `end`, and not that record. To assign it again takes the end away.
    pub(crate) fn end_at(&mut self, consumer: ConsumerKey, partition: PartitionId, end: Offset) {
        let Some(consumer) = self.consumers.get_mut(&consumer) else { return };
        let Some(assignment) = consumer.assignments.get_mut(&partition) else { return };
        assignment.end = Some(end);
        consumer.has_range = true;
        // It may have been due from its former place; whether it is from this one is still to be looked at.
        consumer.due.remove(partition);
    }

    /// Up to where a partition is read, if not for ever.
    pub(crate) fn range_end(&self, consumer: ConsumerKey, partition: PartitionId) -> Option<Offset> {
        self.consumers.get(&consumer)?.assignments.get(&partition)?.end
    }

    /// Whether a consumer was given a range, and has nothing more to give.
    pub(crate) fn is_at_end(&self, consumer: ConsumerKey) -> bool {
        self.consumers.get(&consumer).is_some_and(Consumer::is_at_end)
    }

    /// Where a consumer stands in all partitions that it reads.
    pub(crate) fn positions(&self, consumer: ConsumerKey) -> Vec<(Arc<str>, PartitionIndex, Position)> {
        let assignments = self.consumers.get(&consumer).into_iter().flat_map(|it| &it.assignments);
        assignments.map(|(id, it)| (Arc::clone(&it.topic), id.index, it.position)).collect()
    }
}

impl Consumer {
    fn is_at_end(&self) -> bool {
        // The cheap ones first: this is asked for every record.
        self.has_range
            && self.opened.is_none()
            && self.fetched.is_empty()
            && self.failures.is_empty()
            && self.assignments.values().all(|it| !it.reaches(it.position.offset))
    }
}

impl Assignment {
    /// Whether a record at that offset is to be read.
    pub(super) fn reaches(&self, offset: Offset) -> bool {
        self.end.is_none_or(|end| offset < end)
    }

    /// Fetched batches without those behind the one that comes to the end.
    pub(super) fn needed(&self, mut batches: Bytes) -> Bytes {
        if self.end.is_some() {
            let mut bytes = 0;
            let last = Batches::new(&batches).map_while(Result::ok).find(|(header, batch)| {
                bytes += batch.len();
                !self.reaches(header.next_offset())
            });
            if last.is_some() {
                batches.truncate(bytes);
            }
        }
        batches
    }

    /// The offset behind a batch and its records, both no further than the end.
    pub(super) fn within(&self, (next, mut records): (Offset, Vec<Record>)) -> (Offset, Vec<Record>) {
        let Some(end) = self.end else { return (next, records) };
        records.retain(|record| record.offset < end);
        (next.min(end), records)
    }
}
