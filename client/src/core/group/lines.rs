//! Schedules records for a pool of tasks: records with the same key run in order, and the oldest runnable record starts first.

use ringmain_wire::collections::{Entry, SortedMap};
use std::collections::VecDeque;

use bytes::Bytes;

use super::loans::LoanStatus;
use super::positions::Partition;

/// The records of one partition that have the same key. A record without a key forms its own line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Line {
    pub(crate) partition: Partition,
    pub(crate) key: Option<Bytes>,
}

/// Records waiting to start, numbered in arrival order. The owner limits their number.
#[derive(Debug)]
pub(crate) struct KeyedQueue<T> {
    number_next: u64,
    /// The first record of each line that has no record in progress.
    ready: SortedMap<u64, (Line, T)>,
    /// The remaining records of each keyed line that has a record ready or in progress.
    behind: SortedMap<Line, VecDeque<(u64, T)>>,
    /// The number of the last record started in each partition.
    last_started: SortedMap<Partition, u64>,
    waiting: usize,
}

impl<T> KeyedQueue<T> {
    pub(crate) const fn new() -> Self {
        Self {
            number_next: 0,
            ready: SortedMap::new(),
            behind: SortedMap::new(),
            last_started: SortedMap::new(),
            waiting: 0,
        }
    }

    pub(crate) const fn waiting(&self) -> usize {
        self.waiting
    }

    pub(crate) fn push(&mut self, line: Line, record: T) {
        let number = self.number_next;
        self.number_next += 1;
        self.waiting += 1;
        if line.key.is_some() {
            match self.behind.entry(line.clone()) {
                Entry::Occupied(mut others) => return others.get_mut().push_back((number, record)),
                Entry::Vacant(vacant) => vacant.insert(VecDeque::new()),
            };
        }
        self.ready.insert(number, (line, record));
    }

    /// Returns the next record to start. Its line is blocked until [`KeyedQueue::finish`].
    ///
    /// In a partition that is being revoked, only records that precede an already started one are returned: a commit is a single offset, so
    /// the next member would otherwise repeat the started record. The others are dropped.
    pub(crate) fn poll(&mut self, status: impl Fn(&T) -> LoanStatus) -> Option<(Line, T)> {
        while let Some((number, (line, record))) = self.ready.pop_first() {
            self.waiting -= 1;
            let is_passed = self.last_started.get(&line.partition).is_some_and(|&last| number < last);
            match status(&record) {
                LoanStatus::Held | LoanStatus::Revoking if is_passed => return Some((line, record)),
                LoanStatus::Held => {
                    self.last_started.insert(line.partition.clone(), number);
                    return Some((line, record));
                }
                LoanStatus::Revoking | LoanStatus::Stale => self.finish(line),
            }
        }
        None
    }

    /// Allows the next record of `line` to start.
    pub(crate) fn finish(&mut self, line: Line) {
        match self.behind.get_mut(&line).and_then(VecDeque::pop_front) {
            Some((number, record)) => drop(self.ready.insert(number, (line, record))),
            None => drop(self.behind.remove(&line)),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::PartitionIndex;

    use super::*;

    /// Builds a line with the given key; `-` means no key.
    fn line(key: char) -> Line {
        Line {
            partition: ("orders".into(), PartitionIndex(0)),
            key: (key != '-').then(|| key.to_string().into()),
        }
    }

    fn lines(keys: &str) -> KeyedQueue<usize> {
        let mut lines = KeyedQueue::new();
        keys.chars().enumerate().for_each(|(offset, key)| lines.push(line(key), offset));
        lines
    }

    fn begin_all(lines: &mut KeyedQueue<usize>, status: LoanStatus) -> Vec<usize> {
        core::iter::from_fn(|| lines.poll(|_| status)).map(|(_, offset)| offset).collect()
    }

    #[test]
    fn records_wait_only_for_records_of_the_same_key() {
        let mut lines = lines("aab--ab");
        assert_eq!(begin_all(&mut lines, LoanStatus::Held), [0, 2, 3, 4]);
        "b-a".chars().for_each(|key| lines.finish(line(key)));
        assert_eq!(begin_all(&mut lines, LoanStatus::Held), [1, 6]);
        "ab".chars().for_each(|key| lines.finish(line(key)));
        assert_eq!(begin_all(&mut lines, LoanStatus::Held), [5]);
        lines.finish(line('a'));
        assert!(lines.waiting() == 0 && lines.behind.is_empty(), "{lines:?}");
    }

    #[test]
    fn before_revocation_gaps_are_completed_and_no_later_record_starts() {
        let mut lines = lines("aabab");
        assert_eq!(begin_all(&mut lines, LoanStatus::Held), [0, 2]);
        "ab".chars().for_each(|key| lines.finish(line(key)));
        assert_eq!(begin_all(&mut lines, LoanStatus::Revoking), [1]);
        lines.finish(line('a'));
        assert_eq!((begin_all(&mut lines, LoanStatus::Revoking), lines.waiting()), (vec![], 0));
    }

    #[test]
    fn no_record_of_a_lost_partition_starts() {
        let mut lines = lines("aab");
        assert_eq!(begin_all(&mut lines, LoanStatus::Held), [0, 2]);
        lines.finish(line('a'));
        assert_eq!((begin_all(&mut lines, LoanStatus::Stale), lines.waiting()), (vec![], 0));
    }
}
