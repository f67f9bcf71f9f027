//! Consumers that take time for their records: each asks for more when it has worked off those that it has.

use std::collections::{BTreeMap, BTreeSet};

/// All of a run. Times are nanoseconds since it began.
#[derive(Debug)]
pub(super) struct Working {
    nanoseconds_a_record: f64,
    /// By consumer.
    done_at: BTreeMap<usize, u64>,
    /// Connections whose next request waits, by when it leaves.
    waiting: BTreeSet<(u64, usize)>,
}

impl Working {
    /// Each works off so many records a second.
    pub(super) fn new(rate: f64) -> Self {
        Self { nanoseconds_a_record: 1e9 / rate, done_at: BTreeMap::new(), waiting: BTreeSet::new() }
    }

    /// A consumer got records on a connection, which waits until they are worked off, but not beyond `ends`.
    pub(super) fn handle_records(
        &mut self,
        now: u64,
        ends: u64,
        (consumer, connection): (usize, usize),
        records: u64,
    ) {
        let done_at = self.done_at.entry(consumer).or_default();
        *done_at = now.max(*done_at) + (records as f64 * self.nanoseconds_a_record) as u64;
        self.waiting.insert((ends.min(*done_at), connection));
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
    fn the_connections_of_one_consumer_share_its_time_until_the_run_ends() {
        let mut working = Working::new(1e6);
        working.handle_records(0, 50_000, (0, 7), 10);
        working.handle_records(0, 50_000, (0, 8), 10);
        working.handle_records(0, 50_000, (1, 9), 1_000);
        assert_eq!(working.poll_done(9_999), None);
        let mut next = || working.deadline().map(|at| (at, working.poll_done(at)));
        assert_eq!(
            [next(), next(), next()],
            [(10_000, 7), (20_000, 8), (50_000, 9)].map(|(at, id)| Some((at, Some(id))))
        );
    }
}
