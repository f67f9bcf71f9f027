//! The start offset of each leader epoch, used for truncation by epoch and for clients' truncation detection (KIP-101, KIP-320).

pub use ringmain_base::epochs::{next_generation, unreplicated_epoch};
use ringmain_wire::ids::{LeaderEpoch, Offset};

/// Pairs of leader epoch and first offset, both ascending. Rebuilt from the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochTable {
    starts: Vec<(LeaderEpoch, Offset)>,
}

impl EpochTable {
    /// Returns the rows, oldest first.
    pub fn rows(&self) -> &[(LeaderEpoch, Offset)] {
        &self.starts
    }

    /// Returns the newest epoch with a record.
    pub fn last(&self) -> Option<LeaderEpoch> {
        self.starts.last().map(|&(epoch, _)| epoch)
    }

    /// Returns the epoch in which the record at `offset` was appended.
    pub fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.starts.partition_point(|&(_, start)| start <= offset);
        after.checked_sub(1).map(|index| self.starts[index].0)
    }

    /// Returns the rows that cover the offsets from `base` up to, but excluding, `end`.
    #[must_use]
    pub fn within(&self, base: Offset, end: Offset) -> Self {
        let before = self.starts.partition_point(|&(_, start)| start <= base);
        let after = self.starts.partition_point(|&(_, start)| start < end);
        Self { starts: self.starts[before.saturating_sub(1)..after.max(before)].to_vec() }
    }

    /// Records an append.
    ///
    /// # Panics
    /// Panics if `epoch` is older than the newest. An outdated leader must be fenced before it reaches the log.
    pub fn record(&mut self, epoch: LeaderEpoch, offset: Offset) {
        match self.last() {
            Some(last) if last == epoch => {}
            last => {
                assert!(last.is_none_or(|last| last < epoch), "leader epoch fell from {last:?} to {epoch}");
                self.starts.push((epoch, offset));
            }
        }
    }

    /// Records the start of an epoch, which may never get a record.
    ///
    /// # Panics
    /// Panics if `epoch` is not newer than the newest.
    pub fn begin(&mut self, epoch: LeaderEpoch, offset: Offset) {
        let last = self.last();
        assert!(last.is_none_or(|last| last < epoch), "leader epoch {epoch} begins behind {last:?}");
        self.starts.push((epoch, offset));
    }

    /// Repairs the table, given that the batch at `offset` was appended in `epoch`. Conflicting rows belong to truncated data, or rows have
    /// been lost.
    pub fn repair(&mut self, epoch: LeaderEpoch, offset: Offset) {
        if self.at(offset) == Some(epoch) {
            return;
        }
        self.starts.retain(|&(of, start)| (of <= epoch) == (start <= offset));
        if self.at(offset) != Some(epoch) {
            let index = self.starts.partition_point(|&(of, _)| of < epoch);
            self.starts.insert(index, (epoch, offset));
        }
    }

    /// Drops the epochs that ended before the record at `offset`. Epochs that began at the same offset as the record's own are kept,
    /// because a replica at exactly that offset must receive each of them.
    pub fn forget_before(&mut self, offset: Offset) {
        let led_from = self.starts.iter().rev().map(|&(_, start)| start).find(|&start| start <= offset);
        if let Some(led_from) = led_from {
            self.starts.retain(|&(_, start)| start >= led_from);
        }
    }

    /// Drops the epochs after `epoch`.
    pub fn cut(&mut self, epoch: LeaderEpoch) {
        self.starts.retain(|&(other, _)| other <= epoch);
    }

    /// Drops the epochs that began at or above `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.starts.retain(|&(_, start)| start < end);
    }
}

impl FromIterator<(LeaderEpoch, Offset)> for EpochTable {
    /// Builds a table from sorted rows.
    fn from_iter<T: IntoIterator<Item = (LeaderEpoch, Offset)>>(rows: T) -> Self {
        Self { starts: rows.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_epoch_of_an_offset_and_forgets_truncated_epochs() {
        let mut table = EpochTable::default();
        table.record(LeaderEpoch(1), Offset(0));
        table.record(LeaderEpoch(1), Offset(5));
        table.record(LeaderEpoch(4), Offset(9));
        assert_eq!(table.at(Offset(8)), Some(LeaderEpoch(1)));
        assert_eq!(table.at(Offset(9)), Some(LeaderEpoch(4)));
        table.record(LeaderEpoch(5), Offset(20));
        for (base, end, epochs) in
            [(0, 9, 0..1), (3, 10, 0..2), (9, 20, 1..2), (19, 21, 1..3), (30, 40, 2..3)]
        {
            let within = table.within(Offset(base), Offset(end));
            assert_eq!(within.rows(), &table.rows()[epochs], "{base} to {end}");
            let mut offsets = (base..end).map(Offset);
            assert!(offsets.all(|offset| within.at(offset) == table.at(offset)));
        }
        assert_eq!(EpochTable::default().within(Offset(0), Offset(9)), EpochTable::default());
        table.truncate(Offset(9));
        assert_eq!(table.last(), Some(LeaderEpoch(1)));
        assert_eq!(EpochTable::default().at(Offset(0)), None);
    }

    #[test]
    fn epochs_that_ended_before_a_record_are_forgotten() {
        let rows =
            [(1, 0), (2, 9), (3, 9), (4, 20)].map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start)));
        for (offset, left) in [(-1, 0..4), (8, 0..4), (9, 1..4), (19, 1..4), (20, 3..4), (99, 3..4)] {
            let mut table: EpochTable = rows.into_iter().collect();
            table.forget_before(Offset(offset));
            assert_eq!(table.rows(), &rows[left], "{offset}");
        }
    }

    #[test]
    fn batch_epoch_overrides_conflicting_rows() {
        type Rows = [(i32, i64)];
        let rows = |rows: &Rows| -> EpochTable {
            rows.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect()
        };
        let cases: [(&Rows, &Rows); 5] = [
            (&[], &[(4, 5)]),
            (&[(1, 0), (6, 9)], &[(1, 0), (4, 5), (6, 9)]),
            (&[(1, 0), (4, 2), (6, 9)], &[(1, 0), (4, 2), (6, 9)]),
            // The truncation of epoch 5 was lost, and so was that of an epoch 3 that started at a later offset.
            (&[(1, 0), (4, 2), (5, 3)], &[(1, 0), (4, 2)]),
            (&[(1, 0), (3, 8)], &[(1, 0), (4, 5)]),
        ];
        for (before, after) in cases {
            let mut table = rows(before);
            table.repair(LeaderEpoch(4), Offset(5));
            assert_eq!(table, rows(after), "{before:?}");
        }
    }
}
