//! The reader's end of a subscription: the records that another shard has [pushed](super::fetch_watches) for a session's partition, until
//! the client fetches them.
//!
//! Pushed records are only a cache. The reader may drop them at any time, and then fetches from the owner.

use bytes::Bytes;
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::Offset;

use super::{FetchPart, FetchedPart};

/// The most that an owner pushes at once. Beyond it, a sub-fetch is cheaper than the copy.
pub(super) const PUSH_BYTES_MAX: usize = 32 << 10;
/// The most that a session keeps for all its partitions.
pub(super) const SESSION_BYTES_MAX: usize = 2 * PUSH_BYTES_MAX;
/// The most pushes that a partition gets between two fetches. For a slower client, a sub-fetch is cheaper than waking its shard for each.
const PUSHES_MAX: u8 = 4;

/// All records that a partition has got since its last push.
#[derive(Debug)]
pub struct Push {
    /// What the owner has read.
    pub(super) part: FetchPart,
    /// The result, which has no error and no aborted transactions.
    pub(super) fetched: FetchedPart,
    /// The owner's memory. The reader copies it at once, so that a stalled client holds none of it.
    pub(super) batches: Vec<Bytes>,
    /// Where the next push begins.
    pub(super) end: Offset,
}

/// The pushes for one partition that the client has not fetched.
#[derive(Debug)]
pub(super) struct Subscription {
    /// The fetch to which `records` are the response.
    part: FetchPart,
    /// Where the next push begins.
    end: Offset,
    /// The offsets that came with the last push.
    fetched: FetchedPart,
    records: Vec<u8>,
    pushes: u8,
}

impl Subscription {
    /// Creates a subscription to the records from the offset of `part` on.
    pub(super) const fn new(part: FetchPart) -> Self {
        Self { part, end: part.offset, fetched: FetchedPart::PENDING, records: Vec::new(), pushes: 0 }
    }

    /// Returns the size of the records that wait for the client.
    pub(super) const fn bytes(&self) -> usize {
        self.records.len()
    }

    /// Returns whether the client reads what was subscribed to.
    pub(super) fn serves(&self, part: &FetchPart) -> bool {
        self.part == FetchPart { bytes_max: self.part.bytes_max, ..*part }
    }

    /// Keeps the records of a push. Returns false instead if they are not the next ones, if those before have been deleted, or if the client
    /// is too slow.
    pub(super) fn accept(&mut self, push: Push) -> bool {
        let is_next = push.part == FetchPart { offset: self.end, ..self.part };
        if !is_next || push.fetched.log_start > self.part.offset || self.pushes == PUSHES_MAX {
            return false;
        }
        self.records.reserve(push.fetched.bytes);
        push.batches.iter().for_each(|batch| self.records.extend_from_slice(batch));
        (self.end, self.fetched, self.pushes) = (push.end, push.fetched, self.pushes + 1);
        true
    }

    /// Returns the response to the client's fetch, and expects the next fetch to continue after it.
    pub(super) fn take(&mut self) -> (FetchedPart, Bytes) {
        let taken = core::mem::replace(self, Self::new(FetchPart { offset: self.end, ..self.part }));
        (FetchedPart { bytes: taken.records.len(), ..taken.fetched }, taken.records.into())
    }
}

/// Returns the offset that follows whole batches, if there are any.
pub(super) fn end_of(batches: &[u8]) -> Option<Offset> {
    Batches::new(batches).last()?.ok().map(|(header, _)| header.next_offset())
}

#[cfg(test)]
mod tests {
    use ringmain_shard::partition::Isolation;
    use ringmain_wire::ids::{LeaderEpoch, PartitionId};

    use super::*;

    fn part(offset: i64) -> FetchPart {
        FetchPart {
            partition: PartitionId::default(),
            offset: Offset(offset),
            bytes_max: u32::MAX,
            leader_epoch: LeaderEpoch(-1),
            from_leader: true,
            isolation: Isolation::Uncommitted,
        }
    }

    fn push(offset: i64, log_start: i64) -> Push {
        let fetched = FetchedPart { log_start: Offset(log_start), bytes: 1, ..FetchedPart::PENDING };
        Push { part: part(offset), fetched, batches: vec![Bytes::from_static(b"a")], end: Offset(offset + 1) }
    }

    #[test]
    fn a_push_is_refused_if_it_shows_that_the_kept_records_were_deleted() {
        for (log_start, is_accepted) in [(5, true), (6, false)] {
            let mut subscription = Subscription::new(part(5));
            assert!(subscription.accept(push(5, 0)));
            assert_eq!(subscription.accept(push(6, log_start)), is_accepted);
        }
    }
}
