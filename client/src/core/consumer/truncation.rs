//! Finds the offset from which a partition has other records than those that a consumer has fetched.
//!
//! A partition that has lost records with its disks continues in a later [recovery generation](LeaderEpoch::recovery_generation), and gives
//! their offsets to new records. A consumer that meets such a generation searches backwards for its first record, a batch at a time.

use core::ops::Range;
use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::FetchedPart;

use super::{Consumer, SentFetch};
use crate::core::group::Partition;
use crate::error::ClientError;

/// A search for the first offset that has a record of a later generation, or none yet.
#[derive(Debug)]
pub(super) struct Search {
    /// The generation of the last batch that was fetched before the search, and the offset after that batch.
    generation: i32,
    fetched_end: Offset,
    /// The offsets that have not been ruled out. The result is the end, once there are none.
    unknown: Range<i64>,
    /// How far before that end the next fetch begins, at most. Few records are lost, and early ones may be slow to read.
    step: i64,
    /// The partition is known to be in a later generation. Otherwise nothing tells new records from old ones.
    is_recovered: bool,
}

impl Search {
    const fn new(epoch: LeaderEpoch, fetched_end: Offset) -> Self {
        Self {
            generation: epoch.recovery_generation(),
            fetched_end,
            unknown: 0..fetched_end.get(),
            step: 1,
            is_recovered: false,
        }
    }

    /// Returns the offset to fetch next.
    pub(super) fn probe(&self) -> Offset {
        Offset(self.unknown.start.midpoint(self.unknown.end).max(self.unknown.end - self.step))
    }

    /// Handles the response to a fetch at `offset`, which begins with the batch `first`. Returns the result once it is known.
    fn narrow(&mut self, offset: Offset, part: &FetchedPart, first: Option<&BatchHeader>) -> Option<Offset> {
        let Range { start, end } = &mut self.unknown;
        (*start, *end) = (part.log_start.get().max(*start), part.high_watermark.get().min(*end));
        match first {
            Some(batch) if batch.leader_epoch.recovery_generation() > self.generation => {
                self.is_recovered = true;
                *end = batch.base_offset.min(offset).get().min(*end);
            }
            Some(batch) => *start = batch.next_offset().get().max(*start),
            None => {}
        }
        self.step = self.step.saturating_mul(2);
        (start >= end).then_some(Offset(*end).max(part.log_start))
    }
}

impl Consumer {
    /// Returns a partition that is read again from an earlier offset, because the records that were returned from there on are lost.
    pub(crate) fn poll_rewound(&mut self) -> Option<(Partition, Offset)> {
        self.rewound.pop_first()
    }

    /// Returns the leader epoch of the last batch that was fetched from a partition, or -1.
    pub(crate) fn epoch(&self, partition: PartitionId) -> LeaderEpoch {
        self.assignments.get(&partition).map_or(LeaderEpoch(-1), |assignment| assignment.epoch)
    }

    /// Begins or continues a search if a partition's response calls for that. Returns whether it has, and so handled the response.
    pub(super) fn handle_truncation(
        &mut self,
        now: Duration,
        sent: SentFetch,
        part: &FetchedPart,
        batches: &[u8],
    ) -> bool {
        let is_out_of_range = part.error == ErrorCode::OffsetOutOfRange.number();
        let Some(assignment) = self.current(sent).filter(|_| part.error == 0 || is_out_of_range) else {
            return false;
        };
        let first = BatchHeader::parse(batches).ok();
        let (known, is_beyond_end) = (assignment.epoch, is_out_of_range && sent.offset > part.high_watermark);
        let is_later = |epoch: LeaderEpoch| epoch.recovery_generation() > known.recovery_generation();
        let is_suspect = is_beyond_end || first.as_ref().is_some_and(|batch| is_later(batch.leader_epoch));
        if assignment.search.is_none() && known >= LeaderEpoch(0) && is_suspect {
            let search =
                Search { is_recovered: is_later(sent.leader_epoch), ..Search::new(known, sent.offset) };
            assignment.search = Some(Box::new(search));
        }
        let Some(search) = &mut assignment.search else { return false };
        (assignment.in_fetch, assignment.attempts) = (false, 0);
        if let Some(first_new) = search.narrow(sent.offset, part, first.as_ref()) {
            let Search { fetched_end, is_recovered, .. } = **search;
            assignment.search = None;
            if first_new >= fetched_end {
                assignment.epoch = LeaderEpoch(-1);
            } else if is_recovered {
                self.rewind(sent.partition, first_new);
            } else {
                let error = ClientError::from_response(ErrorCode::OffsetOutOfRange.number(), String::new());
                self.handle_error(now, SentFetch { offset: fetched_end, ..sent }, error);
                return true;
            }
        }
        self.due.add(sent.partition);
        true
    }

    /// Drops a partition's prefetched batches, and continues at `first_new` if the consumer is beyond that.
    fn rewind(&mut self, partition: PartitionId, first_new: Offset) {
        let Some(assignment) = self.assignments.get_mut(&partition) else { return };
        let (topic, position) = (&assignment.topic, &mut assignment.position.offset);
        if first_new < *position {
            tracing::warn!(
                "{topic}/{} has lost the records that were read at offsets {first_new} to {}; reading continues at {first_new}",
                partition.index,
                position.get() - 1
            );
            *position = first_new;
            self.skipped.remove(&partition);
            self.rewound.insert((Arc::clone(topic), partition.index), first_new);
        }
        (assignment.fetch_offset, assignment.epoch) = (*position, LeaderEpoch(-1));
        assignment.generation = self.generation_next;
        self.generation_next += 1;
        self.drop_stale_batches();
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::blank;

    use super::*;

    /// Searches a log of batches with three offsets each, whose new generation begins at `first_new`. Also returns the number of fetches.
    fn search(log: &Range<i64>, first_new: i64, fetched_end: i64) -> (i64, usize) {
        let (mut search, mut offset) =
            (Search::new(LeaderEpoch(7), Offset(fetched_end)), Offset(fetched_end));
        let part = FetchedPart {
            error: 0,
            high_watermark: Offset(log.end),
            log_start: Offset(log.start),
            length: 0,
        };
        let mut fetches = 1;
        loop {
            let base = Offset(offset.get() / 3 * 3);
            let epoch = LeaderEpoch(if base.get() < first_new { 9 } else { LeaderEpoch::PER_RECOVERY });
            let batch = BatchHeader::parse(&blank(base, base.plus(3), epoch)).unwrap();
            match search.narrow(offset, &part, log.contains(&offset.get()).then_some(&batch)) {
                Some(found) => return (found.get(), fetches),
                None => (offset, fetches) = (search.probe(), fetches + 1),
            }
        }
    }

    #[test]
    fn the_search_finds_the_first_offset_that_was_used_again() {
        for log in [0..0, 0..30, 4..30, 12..15] {
            for first_new in (0..=log.end).step_by(3) {
                for fetched_end in first_new.max(log.start)..40 {
                    assert_eq!(search(&log, first_new, fetched_end).0, first_new.max(log.start));
                }
            }
        }
    }

    #[test]
    fn the_fetches_depend_on_the_number_of_lost_records_and_not_on_the_log() {
        let end = 3 << 40;
        assert_eq!(search(&(0..end + 3), end, end), (end, 2));
        let (found, fetches) = search(&(0..end), end - 3_000, end);
        assert!(found == end - 3_000 && fetches < 30, "{found} after {fetches}");
    }
}
