//! Checks that can only run at the end, after a reader has read everything.

use std::collections::BTreeMap;

use super::log::Log;
use super::{Anomaly, Fate, History, Partition, Value};

impl History {
    /// Adds findings for missing and reordered records. Call it when all faults are over and `reader` has read the whole partition.
    pub fn check_whole_partition(&mut self, reader: u32, partition: Partition) {
        self.check_replica_contents(reader, partition);
        self.check_writer_order(partition);
    }

    /// Adds findings for missing records after `reader` has read another replica of an already checked partition. Reordering in that
    /// replica shows up as a different record at an offset.
    pub fn check_replica_contents(&mut self, reader: u32, partition: Partition) {
        let end = self.next_of(reader, partition).unwrap_or_default();
        // A record that was read must persist, whether or not its writer got an acknowledgement.
        let must_stay = |sent: &super::Sent| match sent.fate {
            Fate::Stored => true,
            Fate::Unknown => sent.offset().is_some(),
            Fate::Refused => false,
        };
        let lost: Vec<Value> = self
            .values()
            .filter(|(_, sent)| sent.partition == partition && must_stay(sent))
            .filter(|(value, sent)| {
                let log = self.logs.get(&partition);
                let there = sent.offset().and_then(|offset| log?.get(offset).filter(|_| offset < end));
                there != Some(*value)
            })
            .map(|(value, _)| value)
            .collect();
        for value in lost {
            self.find(Anomaly::Lost, format!("{value:?} of partition {partition} was acknowledged or read"));
        }
    }

    /// Checks that the tailing `reader` has reached the end. Call it after writes have stopped and the reader has had time to catch up.
    pub fn check_tailing_reader(&mut self, reader: u32, partition: Partition) {
        if !self.has_all(reader, partition) {
            let (next, end) = (self.next_of(reader, partition), self.acknowledged_end(partition));
            let what =
                format!("reader {reader} of partition {partition} waits for {next:?}, and it ends at {end}");
            self.find(Anomaly::Withheld, what);
        }
    }

    /// Checks the order of each writer's records. A record that was never acknowledged may be stored late.
    fn check_writer_order(&mut self, partition: Partition) {
        let mut newest: BTreeMap<u16, Value> = BTreeMap::new();
        let mut wrong = Vec::new();
        for (offset, value) in self.logs.get(&partition).into_iter().flat_map(Log::records) {
            let sent = &self.sent[value.0 as usize];
            if sent.fate == Fate::Stored
                && let Some(before) = newest.insert(sent.writer, value).filter(|before| *before > value)
            {
                wrong.push(format!("{value:?} at {offset} of partition {partition} behind {before:?}"));
            }
        }
        for what in wrong {
            self.find(Anomaly::OutOfOrder, what);
        }
    }

    fn values(&self) -> impl Iterator<Item = (Value, &super::Sent)> {
        self.sent.iter().enumerate().map(|(number, sent)| (Value(number as u64), sent))
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::ClientError;
    use ringmain_wire::native::errors::ErrorCode;

    use super::*;

    /// Returns a history with three records from one writer, and the given acknowledgements and offsets.
    fn history(acknowledged: &[(u64, i64)]) -> History {
        let mut history = History::default();
        for _ in 0..3 {
            history.handle_sent(7, 0);
        }
        for &(value, offset) in acknowledged {
            history.handle_stored(Value(value), Some(offset));
        }
        history
    }

    /// Has a reader receive these records from the beginning, then runs all checks.
    fn evaluated(mut history: History, read: &[(i64, u64)]) -> Vec<Anomaly> {
        history.handle_assigned(1, 0, 0);
        for &(offset, value) in read {
            history.handle_read(1, 0, offset, Value(value));
        }
        history.check_whole_partition(1, 0);
        history.findings().iter().map(|finding| finding.anomaly).collect()
    }

    #[test]
    fn a_valid_history_has_no_findings() {
        let all = [(0, 0), (1, 1), (2, 2)];
        assert_eq!(evaluated(history(&all), &[(0, 0), (1, 1), (2, 2)]), []);
        // An unacknowledged record may be stored, stored late, or absent.
        assert_eq!(evaluated(history(&[(0, 0), (2, 1)]), &[(0, 0), (1, 2), (2, 1)]), []);
        assert_eq!(evaluated(history(&[(0, 0), (2, 1)]), &[(0, 0), (1, 2)]), []);
    }

    #[test]
    fn only_records_whose_loss_was_accepted_may_be_lost() {
        let after_loss = || {
            let mut history = history(&[(0, 0), (1, 1)]);
            history.handle_loss(0, 1);
            history
        };
        assert_eq!(evaluated(after_loss(), &[(0, 0)]), []);
        assert_eq!(evaluated(after_loss(), &[(0, 0), (1, 2)]), []);
        assert_eq!(evaluated(after_loss(), &[]), [Anomaly::Lost]);
    }

    #[test]
    fn read_records_must_persist_even_if_unacknowledged() {
        let read_by_another = |count: u64| {
            let mut history = history(&[(0, 0), (1, 1)]);
            (0..count).for_each(|value| history.handle_read(5, 0, value as i64, Value(value)));
            history
        };
        assert_eq!(evaluated(read_by_another(2), &[(0, 0), (1, 1)]), []);
        assert_eq!(evaluated(read_by_another(3), &[(0, 0), (1, 1), (2, 2)]), []);
        assert_eq!(evaluated(read_by_another(3), &[(0, 0), (1, 1)]), [Anomaly::Lost]);
    }

    #[test]
    fn all_replicas_have_the_same_records() {
        let found_in_second = |read: &[(i64, u64)]| {
            let mut history = history(&[(0, 0), (1, 1)]);
            for (reader, copy) in [(1, [(0, 0), (1, 1)].as_slice()), (2, read)] {
                history.handle_assigned(reader, 0, 0);
                copy.iter().for_each(|&(at, value)| history.handle_read(reader, 0, at, Value(value)));
                history.check_replica_contents(reader, 0);
            }
            history.findings().iter().map(|finding| finding.anomaly).collect::<Vec<_>>()
        };
        assert_eq!(found_in_second(&[(0, 0), (1, 1)]), []);
        assert_eq!(found_in_second(&[(0, 0)]), [Anomaly::Lost]);
        assert_eq!(found_in_second(&[(0, 0), (1, 2)]), [Anomaly::InconsistentOffset, Anomaly::Lost]);
    }

    #[test]
    fn a_tailing_reader_must_reach_the_end() {
        let mut history = history(&[(0, 0), (1, 1)]);
        history.handle_read(5, 0, 0, Value(0));
        history.check_tailing_reader(5, 0);
        assert_eq!(history.findings()[0].anomaly, Anomaly::Withheld);
        history.handle_read(5, 0, 1, Value(1));
        history.check_tailing_reader(5, 0);
        assert_eq!(history.findings().len(), 1);
    }

    #[test]
    fn of_very_many_findings_the_first_are_kept_and_all_are_counted() {
        let mut history = History::default();
        (0..1_000).for_each(|offset| history.handle_read(1, 0, offset, Value(9)));
        history.handle_committed_offset(1, 7, None);
        assert_eq!([Anomaly::Unsent, Anomaly::Uncommitted].map(|anomaly| history.times(anomaly)), [1_000, 1]);
        assert_eq!(history.findings().len(), 101);
        assert_eq!(size_of::<super::super::Sent>(), 16, "there are as many as records");
    }

    #[test]
    fn committed_group_offsets_must_persist() {
        let mut history = History::default();
        history.handle_committed_offset(1, 7, Some(7));
        assert!(history.findings().is_empty());
        history.handle_committed_offset(2, 7, None);
        history.handle_committed_offset(3, 7, Some(6));
        let found: Vec<Anomaly> = history.findings().iter().map(|finding| finding.anomaly).collect();
        assert_eq!(found, [Anomaly::Uncommitted; 2]);
    }

    #[test]
    fn a_record_rejected_as_invalid_must_be_absent() {
        let refused = |code| ClientError::refused(code, String::new());
        let found = |error: &ClientError| {
            let mut history = history(&[]);
            history.handle_failed(Value(0), error);
            evaluated(history, &[(0, 0)])
        };
        for code in [ErrorCode::MessageTooLarge, ErrorCode::CorruptBatch, ErrorCode::InvalidBatch] {
            assert_eq!(found(&refused(code)), [Anomaly::Unsent], "{code}");
        }
        // With these errors, the first attempt may have succeeded.
        let passing = [ErrorCode::TimedOut, ErrorCode::NotLeader, ErrorCode::UnknownTopicOrPartition];
        for error in passing.map(refused).into_iter().chain([ClientError::OrderBroken, ClientError::Closed]) {
            assert_eq!(found(&error), [], "{error}");
        }
    }

    #[test]
    fn each_anomaly_is_found() {
        use Anomaly::{
            Duplicate, InconsistentOffset, Lost, OutOfOrder, ReadAgain, Skipped, StaleEnd, Unsent,
        };
        let all = [(0, 0), (1, 1), (2, 2)];
        assert_eq!(evaluated(history(&all), &[(0, 0), (1, 1)]), [Lost], "its end is gone");
        let overwritten = evaluated(history(&[(0, 0), (1, 1)]), &[(0, 0), (1, 2)]);
        assert_eq!(overwritten, [InconsistentOffset, Lost], "another one is where it was");
        assert_eq!(evaluated(history(&[]), &[(0, 0), (1, 0)]), [Duplicate]);
        assert_eq!(evaluated(history(&[]), &[(0, 9)]), [Unsent]);
        assert_eq!(evaluated(history(&[(0, 1), (1, 0)]), &[(0, 1), (1, 0)]), [OutOfOrder]);
        assert_eq!(evaluated(history(&[]), &[(0, 0), (1, 1), (1, 1)]), [ReadAgain]);
        assert_eq!(evaluated(history(&[]), &[(0, 0), (2, 1)]), [Skipped]);
        let mut refused = history(&[]);
        refused.handle_refused(Value(0));
        assert_eq!(evaluated(refused, &[(0, 0)]), [Unsent]);
        let mut requested = history(&all);
        let least = requested.acknowledged_end(0);
        requested.handle_end(0, least, 2);
        assert_eq!(requested.findings()[0].anomaly, StaleEnd);
        let mut requested_twice = history(&[]);
        for end in [2, 3, 2] {
            let least = requested_twice.acknowledged_end(0);
            requested_twice.handle_end(0, least, end);
        }
        assert_eq!(requested_twice.findings().len(), 1, "it was longer before");
        let mut read = history(&[]);
        read.handle_read(1, 0, 0, Value(0));
        assert_eq!(read.acknowledged_end(0), 1);
    }
}
