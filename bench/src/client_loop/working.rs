//! Consumers that take time for their records: each asks for more when it has worked off those that it has.

use std::collections::{BTreeMap, BTreeSet};

/// All of a run. Times are nanoseconds since it began.
#[derive(Debug)]
pub(super) struct Working {
    nanoseconds_a_record: u64,
    /// By consumer.
    done_at: BTreeMap<usize, u64>,
    /// Connections whose next request waits, by when it leaves.
    waiting: BTreeSet<(u64, usize)>,
}

impl Working {
    /// Each works off so many records a second.
    pub(super) fn new(rate: f64) -> Self {
        Self { nanoseconds_a_record: (1e9 / rate) as u64, done_at: BTreeMap::new(), waiting: BTreeSet::new() }
    }

    /// A consumer got a record. Gives when it is done with it.
    pub(super) fn handle_record(&mut self, now: u64, consumer: usize) -> u64 {
        let done_at = self.done_at.entry(consumer).or_default();
        *done_at = now.max(*done_at) + self.nanoseconds_a_record;
        *done_at
    }

    /// A connection asks for more then.
    pub(super) fn hold(&mut self, until: u64, connection: usize) {
        self.waiting.insert((until, connection));
    }

    /// When the next connection goes on.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.waiting.first().map(|&(at, _)| at)
    }

    /// A connection that goes on by then.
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
