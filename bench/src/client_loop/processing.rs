//! Simulates per-record processing time: each consumer fetches again only after it has processed the records it holds.

use std::collections::{BTreeMap, BTreeSet};

/// Processing state of all consumers in a run. Times are nanoseconds since the run began.
#[derive(Debug)]
pub(super) struct Working {
    nanoseconds_per_record: u64,
    /// When each consumer finishes processing its records.
    done_at: BTreeMap<usize, u64>,
    /// Connections whose next request is delayed, ordered by send time.
    waiting: BTreeSet<(u64, usize)>,
}

impl Working {
    /// Creates the state for consumers that each process `rate` records per second.
    pub(super) fn new(rate: f64) -> Self {
        Self {
            nanoseconds_per_record: (1e9 / rate) as u64,
            done_at: BTreeMap::new(),
            waiting: BTreeSet::new(),
        }
    }

    /// Handles a record received by `consumer`. Returns when the consumer finishes processing it.
    pub(super) fn handle_record(&mut self, now: u64, consumer: usize) -> u64 {
        let done_at = self.done_at.entry(consumer).or_default();
        *done_at = now.max(*done_at) + self.nanoseconds_per_record;
        *done_at
    }

    /// Delays the next fetch of `connection` until `until`.
    pub(super) fn hold(&mut self, until: u64, connection: usize) {
        self.waiting.insert((until, connection));
    }

    /// Returns when the next delayed connection resumes.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.waiting.first().map(|&(at, _)| at)
    }

    /// Removes and returns a connection that is due to resume by `now`.
    pub(super) fn poll_done(&mut self, now: u64) -> Option<usize> {
        self.deadline().filter(|&at| at <= now)?;
        self.waiting.pop_first().map(|(_, connection)| connection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_consumer_does_one_record_after_the_other_and_then_asks_for_more() {
        let mut working = Working::new(1e6);
        let done =
            [(0, 0), (0, 0), (0, 1), (9_000, 0)].map(|(now, consumer)| working.handle_record(now, consumer));
        assert_eq!(done, [1_000, 2_000, 1_000, 10_000]);
        working.hold(10_000, 7);
        working.hold(1_000, 8);
        assert_eq!([999, 1_000, 1_000].map(|now| working.poll_done(now)), [None, Some(8), None]);
        assert_eq!(working.deadline(), Some(10_000));
    }
}
