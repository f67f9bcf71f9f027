//! Checks the records that a reader received against those that were acknowledged.

use super::ranges::Ranges;

/// All records that one reader, or several that share the partitions, received.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    streams: Vec<Found>,
    /// Distinct records.
    found: u64,
    duplicated: u64,
    out_of_order: u64,
}

/// A reader's progress in one stream.
#[derive(Clone, Debug, Default)]
struct Found {
    /// One more than the latest sequence found.
    end: u64,
    /// Sequences below `end` that were skipped.
    missing: Ranges,
}

/// The result of comparing a reader's records with the acknowledgements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Distinct records found.
    pub(crate) found: u64,
    /// Acknowledged but not found, although a later record of the same stream was found.
    pub(crate) passed_over: u64,
    /// Acknowledged but not found, and no later record of the same stream was found.
    pub(crate) not_reached: u64,
    /// Found more than once.
    pub(crate) duplicated: u64,
    /// Found after a later record of the same stream.
    pub(crate) out_of_order: u64,
}

impl Reader {
    pub(crate) fn new(streams: usize) -> Self {
        Self { streams: vec![Found::default(); streams], found: 0, duplicated: 0, out_of_order: 0 }
    }

    /// Handles a received record. Returns `false` if the run has no such stream.
    pub(crate) fn handle_record(&mut self, stream: u32, sequence: u64) -> bool {
        let Some(found) = self.streams.get_mut(stream as usize) else { return false };
        if sequence >= found.end {
            found.missing.insert(found.end..sequence);
            found.end = sequence + 1;
        } else if found.missing.remove(sequence) {
            self.out_of_order += 1;
        } else {
            self.duplicated += 1;
            return true;
        }
        self.found += 1;
        true
    }

    /// Distinct records found.
    pub(crate) fn found(&self) -> u64 {
        self.found
    }

    /// Compares with the sequences that were acknowledged, by stream.
    pub(crate) fn evaluate(&self, acknowledged: &[Ranges]) -> Verdict {
        let (found, duplicated, out_of_order) = (self.found, self.duplicated, self.out_of_order);
        let mut verdict = Verdict { found, duplicated, out_of_order, ..Verdict::default() };
        for (found, acknowledged) in self.streams.iter().zip(acknowledged) {
            verdict.passed_over += acknowledged.count_shared(&found.missing);
            let mut behind = Ranges::default();
            behind.insert(found.end..u64::MAX);
            verdict.not_reached += acknowledged.count_shared(&behind);
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluated(found: &[u64], acknowledged: &[u64]) -> Verdict {
        let mut reader = Reader::new(2);
        assert!(found.iter().all(|&sequence| reader.handle_record(1, sequence)));
        let mut ranges = Ranges::default();
        acknowledged.iter().for_each(|&sequence| ranges.insert(sequence..sequence + 1));
        reader.evaluate(&[Ranges::default(), ranges])
    }

    #[test]
    fn what_was_acknowledged_and_found_once_in_order_is_well() {
        assert_eq!(evaluated(&[0, 1, 2], &[0, 1, 2]), Verdict { found: 3, ..Verdict::default() });
        // Rejected or without a response, but stored anyway.
        assert_eq!(evaluated(&[0, 1, 2], &[0, 2]), Verdict { found: 3, ..Verdict::default() });
        // Rejected and not stored.
        assert_eq!(evaluated(&[0, 2], &[0, 2]), Verdict { found: 2, ..Verdict::default() });
    }

    #[test]
    fn a_loss_is_reported_from_what_was_not_reached() {
        let lost = Verdict { found: 2, passed_over: 1, not_reached: 2, ..Verdict::default() };
        assert_eq!(evaluated(&[0, 2], &[0, 1, 2, 3, 4]), lost);
    }

    #[test]
    fn a_late_record_is_out_of_order_and_a_second_one_is_a_duplicate() {
        let late = Verdict { found: 4, out_of_order: 1, duplicated: 2, ..Verdict::default() };
        assert_eq!(evaluated(&[0, 2, 1, 1, 3, 0], &[0, 1, 2, 3]), late);
    }

    #[test]
    fn a_stream_that_there_is_not_is_reported() {
        assert!(!Reader::new(2).handle_record(2, 0));
    }
}
