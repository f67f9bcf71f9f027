//! Records everything that any replica has committed, and when. The checks compare the bucket and restored clusters with this.

use core::ops::Range;
use std::collections::BTreeMap;

use bytes::Bytes;
use ringmain_metadata::catalog::{self, Catalog};
use ringmain_shard::partition::Partition;
use ringmain_wire::batch::{BatchHeader, Marker, RecordReader};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ProducerId};

/// The key and the value of a record.
pub(in super::super) type Content = (Option<Vec<u8>>, Option<Vec<u8>>);
/// A transaction's producer, and the offset of its decision in the coordinator's log.
pub(in super::super) type TransactionId = (ProducerId, Option<Offset>);

#[derive(Debug, Default)]
pub(in super::super) struct Logs {
    pub(in super::super) partitions: BTreeMap<PartitionId, Log>,
    /// The committed metadata. Nodes may lag behind it.
    pub(in super::super) catalog: Catalog,
}

#[derive(Debug, Default)]
pub(in super::super) struct Log {
    pub(in super::super) records: BTreeMap<Offset, Record>,
    pub(in super::super) end: Offset,
    /// The highest log start of any replica.
    pub(in super::super) local_start: Offset,
    /// The leader epoch and the time of the commit of each batch, by its end.
    commits: BTreeMap<Offset, (LeaderEpoch, u64)>,
    /// When a log first reached an end in an epoch.
    appends: BTreeMap<(LeaderEpoch, Offset), u64>,
    /// The records that have no marker yet.
    open: BTreeMap<ProducerId, Vec<Offset>>,
}

#[derive(Debug)]
pub(in super::super) struct Record {
    pub(in super::super) content: Content,
    pub(in super::super) outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Outcome {
    /// The record is in no transaction.
    Plain,
    Open,
    Aborted,
    Committed {
        marker: Offset,
        transaction: TransactionId,
    },
}

/// Returns the records of a batch. A marker has none.
pub(in super::super) fn records_of(batch: &[u8]) -> Vec<(Offset, Content)> {
    let reader = RecordReader::new(batch, 1 << 20).expect("batches stay as they were sent");
    if reader.header().is_control() {
        return Vec::new();
    }
    let records = reader.records().map(|record| record.expect("records stay as they were sent"));
    records.map(|it| (it.offset, (it.key.map(<[u8]>::to_vec), it.value.map(<[u8]>::to_vec)))).collect()
}

/// Checks that two sequences of records leave the same keys with the same values.
pub(super) fn compare_values<'a>(
    found: impl Iterator<Item = (Offset, &'a Content)>,
    expected: impl Iterator<Item = (Offset, &'a Content)>,
) -> Result<(), String> {
    let mut values = BTreeMap::<_, [Option<&Vec<u8>>; 2]>::new();
    for (side, (_, (key, value))) in found.map(|record| (0, record)).chain(expected.map(|record| (1, record)))
    {
        values.entry(key).or_default()[side] = value.as_ref();
    }
    match values.into_iter().find(|(_, [found, expected])| found != expected) {
        Some((key, [found, expected])) => {
            Err(format!("gives the key {key:?} the value {found:?}, not {expected:?}"))
        }
        None => Ok(()),
    }
}

impl Logs {
    /// Takes note of a replica after its shard's iteration. Returns whether the metadata or a log start has changed.
    pub(in super::super) fn watch(&mut self, now: u64, replica: &Partition) -> bool {
        let (log, end) = (self.partitions.entry(replica.id()).or_default(), replica.end());
        if end > log.end
            && let Some(epoch) = replica.epochs().at(Offset(end.get() - 1))
        {
            log.appends.entry((epoch, end)).or_insert(now);
        }
        let mut has_changed = replica.log_start() > log.local_start;
        log.local_start = log.local_start.max(replica.log_start());
        let known = log.end;
        if replica.high_watermark() <= known {
            return has_changed;
        }
        for batch in replica.tail().from(known).take_while(|it| it.next_offset <= replica.high_watermark()) {
            log.commit(now, &batch.bytes);
        }
        assert_eq!(log.end, replica.high_watermark(), "what is committed first is in memory");
        if replica.id() == PartitionId::METADATA {
            for (_, Record { content: (_, value), .. }) in log.records.range(known..) {
                let change = catalog::Record::decode(value.as_deref().unwrap_or_default());
                self.catalog.apply(&change.expect("the metadata log holds changes"));
                has_changed = true;
            }
        }
        has_changed
    }
}

impl Log {
    fn commit(&mut self, now: u64, batch: &Bytes) {
        let header = BatchHeader::parse(batch).expect("it was appended");
        assert_eq!(header.base_offset, self.end, "what is committed first is in memory");
        self.end = header.next_offset();
        self.commits.insert(self.end, (header.leader_epoch, now));
        if let Some(marker) = header.is_control().then(|| Marker::decode(batch)).flatten() {
            let transaction = (marker.producer, marker.decided_at);
            let committed = Outcome::Committed { marker: header.base_offset, transaction };
            for offset in self.open.remove(&marker.producer).unwrap_or_default() {
                let record = self.records.get_mut(&offset).expect("it was noted");
                record.outcome = if marker.commits { committed } else { Outcome::Aborted };
            }
        }
        for (offset, content) in records_of(batch) {
            let outcome = if header.is_transactional() { Outcome::Open } else { Outcome::Plain };
            if outcome == Outcome::Open {
                self.open.entry(header.producer).or_default().push(offset);
            }
            self.records.insert(offset, Record { content, outcome });
        }
    }

    /// Returns the records among `offsets` that readers of committed records get.
    pub(in super::super) fn visible(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = (Offset, &Content)> {
        let is_visible = |record: &Record| !matches!(record.outcome, Outcome::Open | Outcome::Aborted);
        let records = self.records.range(offsets).filter(move |(_, record)| is_visible(record));
        records.map(|(&offset, record)| (offset, &record.content))
    }

    /// Returns the leader epoch of the last committed batch.
    pub(in super::super) fn last_epoch(&self) -> LeaderEpoch {
        self.commits.values().next_back().map_or(LeaderEpoch(0), |&(epoch, _)| epoch)
    }

    /// Returns when the committed record before `end` was appended. Returns `None` unless a committed batch ends there.
    pub(super) fn appended_at(&self, end: Offset) -> Option<u64> {
        let &(epoch, committed) = self.commits.get(&end)?;
        let appended = self.appends.range((epoch, end)..).next().filter(|((other, _), _)| *other == epoch);
        Some(appended.map_or(committed, |(_, &at)| at.min(committed)))
    }

    /// Returns when the record at `offset` was committed, if it was.
    pub(in super::super) fn committed_at(&self, offset: Offset) -> Option<u64> {
        self.commits.range(offset.plus(1)..).next().map(|(_, &(_, at))| at)
    }
}
