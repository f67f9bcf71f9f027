//! Log positions, and how two replicas of a partition find where their logs end and diverge.
//!
//! A log is a sequence of epochs, each with its start and its records. If two logs have a [`Position`] in common, they are identical up to
//! it, so replicas only need to exchange positions.

use ringmain_wire::ids::{LeaderEpoch, Offset};

/// A position in a partition's log: after the last record before `offset`, and after the start of `epoch`. Ordered by epoch first, as logs
/// are compared in elections. View: cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The epoch of the entry before this position.
    pub epoch: LeaderEpoch,
    /// The offset of the next record.
    pub offset: Offset,
}

/// The epochs, start and end of a log.
#[derive(Clone, Copy, Debug)]
pub struct LogShape<'a> {
    /// Epochs and their first offsets, oldest first. May include epochs before the log start.
    pub epochs: &'a [(LeaderEpoch, Offset)],
    /// The position of the log start. All zero if nothing was ever deleted.
    pub start: Position,
    /// The offset of the next record.
    pub end: Offset,
}

impl LogShape<'_> {
    /// Returns the position of the log's end.
    pub fn end_position(&self) -> Position {
        match self.epochs.last() {
            Some(&(epoch, _)) if epoch > self.start.epoch => Position { epoch, offset: self.end },
            _ if self.start == Position::default() => self.start,
            _ => Position { offset: self.end, ..self.start },
        }
    }

    /// Returns whether the log contains this position, including its start. Positions before the start are unknown.
    #[inline(always)]
    pub fn holds(&self, position: Position) -> bool {
        if position.epoch == LeaderEpoch(0) {
            return position == self.start;
        }
        // Most positions are in the newest epoch.
        let mut end = self.end;
        for &(epoch, start) in self.epochs.iter().rev().take_while(|&&(epoch, _)| epoch > self.start.epoch) {
            if epoch == position.epoch {
                return (start..=end).contains(&position.offset);
            }
            end = start;
        }
        position.epoch == self.start.epoch && (self.start.offset..=end).contains(&position.offset)
    }

    /// Returns where an epoch begins, or the log start if that is inside it. Returns `None` if the log has nothing of the epoch.
    pub fn start_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.rows().find(|&(of, _)| of == epoch).map(|(_, start)| start)
    }

    /// Returns whether this log must be replaced by one that starts at `position`. Otherwise it already contains that position or starts
    /// after it.
    pub fn needs(&self, position: Position) -> bool {
        position > self.start && !self.holds(position)
    }

    /// Returns the highest position not beyond `requested`, or the log start if there is none. A follower uses it to respond to a mismatched
    /// append, and the leader to interpret that response.
    pub fn at_most(&self, requested: Position) -> Position {
        for row in (0..self.rows().count()).rev() {
            let Some((epoch, start)) = self.rows().nth(row) else { continue };
            if epoch < requested.epoch {
                return Position { epoch, offset: self.end_of(row) };
            }
            if epoch == requested.epoch && start <= requested.offset {
                return Position { epoch, offset: self.end_of(row).min(requested.offset) };
            }
        }
        self.start
    }

    /// Returns the epochs from the log start on. The first is the one that contains the log start, as if it began there.
    fn rows(&self) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Offset)> {
        let start = self.start;
        let first = (start != Position::default()).then_some((start.epoch, start.offset));
        let behind = self.epochs.partition_point(|&(epoch, _)| epoch <= start.epoch);
        first.into_iter().chain(self.epochs[behind..].iter().copied())
    }

    fn end_of(&self, row: usize) -> Offset {
        self.rows().nth(row + 1).map_or(self.end, |(_, start)| start)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// A log entry in the model. The functions above never see individual entries.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Entry {
        Start(i32),
        /// A record with its epoch.
        Record(i32),
    }

    fn position(log: &[Entry]) -> Position {
        let records = log.iter().filter(|entry| matches!(entry, Entry::Record(_))).count() as i64;
        let epoch = match log.last() {
            None => 0,
            Some(&(Entry::Start(epoch) | Entry::Record(epoch))) => epoch,
        };
        Position { epoch: LeaderEpoch(epoch), offset: Offset(records) }
    }

    /// Returns the longest log prefix that ends at position `wanted`. If several prefixes do, the entries between them do not change the
    /// position.
    fn find(log: &[Entry], wanted: Position) -> Option<usize> {
        (0..=log.len()).rev().find(|&length| position(&log[..length]) == wanted)
    }

    struct Table {
        rows: Vec<(LeaderEpoch, Offset)>,
        start: Position,
        end: Offset,
    }

    impl Table {
        fn of(log: &[Entry], dropped: usize) -> Self {
            let starts = log.iter().enumerate().filter_map(|(index, entry)| match entry {
                Entry::Start(epoch) => Some((LeaderEpoch(*epoch), position(&log[..index]).offset)),
                Entry::Record(_) => None,
            });
            Self { rows: starts.collect(), start: position(&log[..dropped]), end: position(log).offset }
        }

        fn shape(&self) -> LogShape<'_> {
            LogShape { epochs: &self.rows, start: self.start, end: self.end }
        }
    }

    /// Builds a log from pairs of epoch and record count.
    fn log(epochs: &[(i32, usize)]) -> Vec<Entry> {
        let entries = |&(epoch, records): &(i32, usize)| {
            core::iter::once(Entry::Start(epoch)).chain(core::iter::repeat_n(Entry::Record(epoch), records))
        };
        epochs.iter().flat_map(entries).collect()
    }

    fn epochs() -> impl Strategy<Value = Vec<(i32, usize)>> {
        prop::collection::vec((1..3_i32, 0..3_usize), 0..5).prop_map(|steps| {
            let mut epoch = 0;
            let row = |(step, records)| {
                epoch += step;
                (epoch, records)
            };
            steps.into_iter().map(row).collect()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2_000,
            rng_seed: RngSeed::Fixed(4),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_table_of_epochs_knows_which_positions_a_log_has(
            epochs in epochs(), dropped in any::<prop::sample::Index>(), epoch in 0..9_i32, offset in 0..12_i64,
        ) {
            let log = log(&epochs);
            let dropped = dropped.index(log.len() + 1);
            let table = Table::of(&log, dropped);
            prop_assert_eq!(table.shape().end_position(), position(&log));
            let requested = Position { epoch: LeaderEpoch(epoch), offset: Offset(offset) };
            let held = find(&log, requested).is_some_and(|length| length >= dropped);
            prop_assert_eq!(table.shape().holds(requested), held);
            let largest = (dropped..=log.len()).map(|length| position(&log[..length])).rfind(|&own| own <= requested);
            let expected = largest.unwrap_or(position(&log[..dropped]));
            let response = table.shape().at_most(requested);
            // Records of an epoch that lie after the requested offset are still not beyond the requested epoch.
            prop_assert!(response >= expected && table.shape().holds(response), "{response:?} for {expected:?}");
            prop_assert!(response <= requested || response == table.start);
        }

        #[test]
        fn two_replicas_find_where_their_logs_diverge_in_a_few_rounds(
            common in epochs(), own in epochs(), other in epochs(),
        ) {
            let base = common.iter().map(|row| row.0).max().unwrap_or(0);
            let longer = |more: &[(i32, usize)], odd: i32| {
                // No epoch has two leaders, so the epochs after the common prefix differ.
                let more: Vec<_> = more.iter().map(|&(epoch, records)| (base + 2 * epoch + odd, records)).collect();
                [log(&common), log(&more)].concat()
            };
            let (leader, follower) = (longer(&own, 1), longer(&other, 0));
            let shared = leader.iter().zip(&follower).take_while(|(one, two)| one == two).count();
            let (of_leader, of_follower) = (Table::of(&leader, 0), Table::of(&follower, 0));
            let (leads, follows) = (of_leader.shape(), of_follower.shape());
            let mut requested = leads.end_position();
            let mut rounds = 0;
            while !follows.holds(requested) {
                requested = leads.at_most(follows.at_most(requested));
                rounds += 1;
                prop_assert!(rounds <= 10, "never ends");
            }
            prop_assert_eq!(requested, position(&leader[..shared]));
        }
    }
}
