//! Tracks the outcome of each transaction. The responses to its producer, the markers in its partitions and the offsets of its group all
//! reveal the outcome: the first observation fixes it, and every later one must agree.

use core::ops::Range;
use std::collections::BTreeMap;

use ringmain_wal::state::AbortedTransaction;
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::{Offset, ProducerEpoch, ProducerId};
use ringmain_wire::native::transactions::Incarnation;

use super::super::Step;
use super::broken;
use super::calls::Holder;
use crate::checker::Violation;

/// Identifies a record and serves as its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tag {
    transaction: u32,
    position: u32,
}

impl Tag {
    pub(super) fn of(key: Option<&[u8]>) -> Self {
        let number = key.and_then(|key| key.try_into().ok()).map(u64::from_be_bytes);
        let number = number.expect("keys stay as they were sent");
        Self { transaction: (number >> 32) as u32, position: number as u32 }
    }

    pub(super) fn key(self) -> [u8; 8] {
        ((u64::from(self.transaction) << 32) | u64::from(self.position)).to_be_bytes()
    }

    pub(super) const fn plus(self, records: u32) -> Self {
        Self { position: self.position + records, ..self }
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The transactions by number. Those of one id commit in this order.
    transactions: Vec<Transaction>,
    /// The producer to which each holder identity was granted.
    granted: BTreeMap<Holder, usize>,
    /// For each id, the latest incarnation granted to any producer.
    newest: BTreeMap<usize, Incarnation>,
    logs: BTreeMap<u32, Log>,
}

#[derive(Debug)]
struct Transaction {
    by: Holder,
    has_offsets: bool,
    /// Each record's partition, and its offset once committed there.
    records: Vec<(u32, Option<Offset>)>,
    /// Whether its producer requested the commit before another producer took over its id.
    may_commit: bool,
    is_acknowledged: bool,
    /// Whether the transaction committed, and the first source that showed this.
    outcome: Option<(bool, &'static str)>,
}

/// The data that any node has committed for a partition.
#[derive(Debug, Default)]
struct Log {
    end: Offset,
    /// Each record, with the offset of the marker that follows it and whether that marker is a commit.
    records: BTreeMap<Offset, (Tag, Option<(Offset, bool)>)>,
    /// Offsets of the records that have no marker yet.
    open: BTreeMap<ProducerId, Vec<Offset>>,
    /// The epoch of each producer's last marker.
    epochs: BTreeMap<ProducerId, ProducerEpoch>,
    aborted: Vec<AbortedTransaction>,
}

// Producer actions and responses.
impl Ledger {
    pub(super) fn begin(&mut self, by: Holder, has_offsets: bool) -> u32 {
        let (may_commit, is_acknowledged) = (false, false);
        self.transactions.push(Transaction {
            by,
            has_offsets,
            records: Vec::new(),
            may_commit,
            is_acknowledged,
            outcome: None,
        });
        self.transactions.len() as u32 - 1
    }

    /// Returns the number of transactions that have begun.
    pub(super) fn begun(&self) -> usize {
        self.transactions.len()
    }

    /// Returns whether a producer has itself ended a transaction that was not among the first `begun`.
    pub(super) fn has_ended_since(&self, by: Holder, begun: usize) -> bool {
        self.transactions[begun..]
            .iter()
            .any(|transaction| transaction.by == by && transaction.is_acknowledged)
    }

    /// Allocates tags for `count` more records and returns the first.
    pub(super) fn add_records(&mut self, transaction: u32, partition: u32, count: u32) -> Tag {
        let records = &mut self.transactions[transaction as usize].records;
        let position = records.len() as u32;
        records.extend((0..count).map(|_| (partition, None)));
        Tag { transaction, position }
    }

    pub(super) fn handle_granted(&mut self, producer: usize, holder: Holder) -> Step {
        let newest = self.newest.entry(holder.id).or_insert(holder.incarnation);
        if newest.producer != holder.incarnation.producer {
            return Err(broken(format!("{holder:?} is granted, and its id was that of {newest:?}")));
        }
        *newest = holder.incarnation.max(*newest);
        if *self.granted.entry(holder).or_insert(producer) != producer {
            return Err(broken(format!("two producers are told that they are {holder:?}")));
        }
        Ok(())
    }

    pub(super) fn handle_stored(&self, first: Tag, offset: Offset) -> Step {
        match self.transactions[first.transaction as usize].records[first.position as usize] {
            (_, Some(committed)) if committed == offset => Ok(()),
            (partition, committed) => Err(broken(format!(
                "{first:?} is acknowledged at {offset} of partition {partition}, and committed at {committed:?}"
            ))),
        }
    }

    pub(super) fn handle_commit_request(&mut self, transaction: u32) {
        let found = &mut self.transactions[transaction as usize];
        found.may_commit |=
            self.newest.get(&found.by.id).is_none_or(|newest| *newest <= found.by.incarnation);
    }

    pub(super) fn handle_ended(&mut self, transaction: u32, commits: bool) -> Step {
        self.transactions[transaction as usize].is_acknowledged = true;
        self.settle(transaction, commits, "its producer is told so")
    }

    /// Records a transaction's outcome as observed by `witness`.
    pub(super) fn settle(&mut self, transaction: u32, commits: bool, witness: &'static str) -> Step {
        let found = &mut self.transactions[transaction as usize];
        let word = |commits| if commits { "committed" } else { "aborted" };
        let (before, first_witness) = *found.outcome.get_or_insert((commits, witness));
        let but = if before != commits {
            format!("it is {}: {first_witness}", word(before))
        } else if commits && !found.may_commit {
            "its producer has not asked for that, or was fenced before".to_owned()
        } else {
            return Ok(());
        };
        Err(broken(format!(
            "transaction {transaction} of {:?} is {}: {witness}; but {but}",
            found.by,
            word(commits)
        )))
    }
}

// Data committed by partitions.
impl Ledger {
    pub(super) fn end_of(&self, partition: u32) -> Offset {
        self.logs.get(&partition).map_or(Offset::ZERO, |log| log.end)
    }

    /// Notes that the partition's log is known completely up to `end`.
    pub(super) fn set_end(&mut self, partition: u32, end: Offset) {
        self.logs.entry(partition).or_default().end = end;
    }

    pub(super) fn handle_record(&mut self, partition: u32, offset: Offset, tag: Tag) -> Step {
        let (log, found) =
            (self.logs.entry(partition).or_default(), &mut self.transactions[tag.transaction as usize]);
        let Incarnation { producer, epoch } = found.by.incarnation;
        let position = format_args!("{tag:?} of {:?} stands at {offset} of partition {partition}", found.by);
        let before = core::mem::replace(&mut found.records[tag.position as usize], (partition, Some(offset)));
        if before != (partition, None) {
            return Err(broken(format!("{position}, and has its place at {before:?}")));
        }
        if let Some(newer) = log.epochs.get(&producer).filter(|newer| **newer > epoch) {
            return Err(broken(format!("{position}, behind a marker of epoch {newer}")));
        }
        log.records.insert(offset, (tag, None));
        log.open.entry(producer).or_default().push(offset);
        Ok(())
    }

    pub(super) fn handle_marker(&mut self, partition: u32, offset: Offset, marker: &Marker) -> Step {
        let Marker { producer, commits, .. } = *marker;
        let log = self.logs.entry(partition).or_default();
        log.epochs.insert(producer, marker.epoch);
        let ended = log.open.remove(&producer).unwrap_or_default();
        if let Some(&first) = ended.first().filter(|_| !commits) {
            log.aborted.push(AbortedTransaction { producer, first, marker: offset });
        }
        let mut transactions = Vec::new();
        for record in ended {
            let (tag, end) = log.records.get_mut(&record).expect("it was noted");
            *end = Some((offset, commits));
            transactions.push(tag.transaction);
        }
        transactions
            .into_iter()
            .try_for_each(|transaction| self.settle(transaction, commits, "a marker says so"))
    }

    /// Returns the first record within `offsets` whose marker is not below `high_watermark`.
    pub(super) fn first_undecided(
        &self,
        partition: u32,
        offsets: Range<Offset>,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let mut records = self.logs.get(&partition)?.records.range(offsets);
        let found = records.find(|(_, (_, end))| end.is_none_or(|(marker, _)| marker >= high_watermark));
        found.map(|(offset, _)| *offset)
    }

    /// Returns the aborted transactions from `start` on, in the order of their markers.
    pub(super) fn aborted_from(&self, partition: u32, start: Offset) -> Vec<AbortedTransaction> {
        let all = self.logs.get(&partition).into_iter().flat_map(|log| &log.aborted);
        all.filter(|aborted| aborted.marker >= start).copied().collect()
    }
}

// Data received by readers.
impl Ledger {
    /// Checks a read that covered `offsets`. Returns whether the range contains aborted records.
    pub(super) fn handle_read(
        &self,
        partition: u32,
        offsets: Range<Offset>,
        shown: &[(Offset, Tag)],
    ) -> Result<bool, Violation> {
        let position = format_args!("a reader of {offsets:?} of partition {partition}");
        if offsets.is_empty() {
            return Ok(false);
        }
        let Some(log) = self.logs.get(&partition).filter(|log| offsets.end <= log.end) else {
            return Err(broken(format!("{position} is beyond what is committed")));
        };
        let (mut committed, mut has_aborted) = (Vec::new(), false);
        for (&offset, &(tag, end)) in log.records.range(offsets.clone()) {
            match end {
                Some((_, true)) => committed.push((offset, tag)),
                Some((_, false)) => has_aborted = true,
                None => {
                    return Err(broken(format!("{position} comes over {tag:?} at {offset}, which is open")));
                }
            }
        }
        if shown != committed {
            let surplus = shown.iter().find(|record| !committed.contains(record));
            let missing = committed.iter().find(|record| !shown.contains(record));
            return Err(broken(format!(
                "{position} is shown {surplus:?}, which is not committed, and not {missing:?}, which is"
            )));
        }
        Ok(has_aborted)
    }

    fn last_with_offsets(&self, id: usize, counts: impl Fn(&Transaction) -> bool) -> Option<u32> {
        let is_requested =
            |it: &Transaction| it.by.id == id && it.has_offsets && matches!(it.outcome, Some((true, _)));
        self.transactions.iter().rposition(|it| is_requested(it) && counts(it)).map(|number| number as u32)
    }

    pub(super) fn last_acknowledged_with_offsets(&self, id: usize) -> Option<u32> {
        self.last_with_offsets(id, |transaction| transaction.is_acknowledged)
    }

    pub(super) fn last_committed_with_offsets(&self, id: usize) -> Option<u32> {
        self.last_with_offsets(id, |_| true)
    }

    /// Checks the stable offsets read for an id's group. They must be those of `floor` or of a later transaction.
    pub(super) fn handle_offsets(&mut self, id: usize, floor: Option<u32>, offsets: &[Offset]) -> Step {
        let wrong =
            |why: String| Err(broken(format!("the stable offsets of group {id} are {offsets:?}: {why}")));
        let number = match offsets {
            [one, other] if one == other => u32::try_from(one.get()).ok(),
            _ => return wrong("no transaction has committed these".to_owned()),
        };
        if number < floor {
            return wrong(format!("transaction {floor:?} was committed before they were asked for"));
        }
        let Some(number) = number else { return Ok(()) };
        if self.transactions.get(number as usize).is_none_or(|it| it.by.id != id || !it.has_offsets) {
            return wrong("no transaction has committed these".to_owned());
        }
        self.settle(number, true, "its offsets are given out")
    }

    /// Checks at the end that each committed transaction has all its records. Returns how many of those transactions were not acknowledged.
    pub(super) fn check_whole_partition(&self) -> Result<usize, Violation> {
        let committed =
            || self.transactions.iter().enumerate().filter(|(_, it)| matches!(it.outcome, Some((true, _))));
        let is_there = |&(partition, offset): &(u32, Option<Offset>)| {
            let found =
                self.logs.get(&partition).zip(offset).and_then(|(log, offset)| log.records.get(&offset));
            matches!(found, Some((_, Some((_, true)))))
        };
        match committed().find(|(_, it)| !it.records.iter().all(is_there)) {
            Some((number, torn)) => {
                Err(broken(format!("transaction {number} is committed in part: {torn:?}")))
            }
            None => Ok(committed().filter(|(_, it)| !it.is_acknowledged).count()),
        }
    }
}
