//! A model of a Kafka cluster's partitions, which remembers everything that they have ever held.

use std::collections::BTreeMap;

use ringmain_wire::batch::{self, BatchBuilder, Codec, Marker};
use ringmain_wire::ids::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs, TopicId,
};

use super::super::tier::logs::Content;
use crate::random::Random;

pub(super) const BROKERS: u64 = 3;
pub(super) const GROUP: &str = "source-group";
const PRODUCERS: u64 = 2;

#[derive(Debug)]
pub(super) struct Source {
    pub(super) random: Random,
    pub(super) topics: Vec<Topic>,
    /// Whether fetches name topics by id.
    pub(super) fetches_by_id: bool,
    /// Broken connections per thousand requests. As many responses are late.
    pub(super) failures: u64,
    /// What has happened since the run last looked.
    pub(super) met: Vec<&'static str>,
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    pub(super) id: TopicId,
    pub(super) is_compacted: bool,
    pub(super) partitions: Vec<Partition>,
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) leader: u64,
    pub(super) epoch: i32,
    pub(super) history: History,
    /// The histories that a truncation or a deletion of the topic has ended.
    pub(super) former: Vec<History>,
    /// The lowest offset at which the log was truncated.
    pub(super) truncated_at: Option<Offset>,
    /// A new leader's high watermark, until it reaches the log end.
    pub(super) lagging_at: Option<Offset>,
    /// The committed offset of [`GROUP`].
    pub(super) consumed: Offset,
}

/// All batches of a log, including those that were deleted or compacted.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) start: Offset,
    pub(super) batches: Vec<Batch>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<ProducerId, Offset>,
    pub(super) transactions: Vec<Transaction>,
}

#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) base: Offset,
    pub(super) end: Offset,
    pub(super) bytes: Vec<u8>,
    /// A marker has none.
    pub(super) records: Vec<Content>,
    producer: Option<ProducerId>,
    pub(super) is_aborted: bool,
    /// Compaction has removed it.
    pub(super) is_removed: bool,
}

/// A transaction that has ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transaction {
    pub(super) producer: ProducerId,
    pub(super) first: Offset,
    pub(super) marker: Offset,
    pub(super) commits: bool,
}

impl Source {
    pub(super) fn new(mut random: Random) -> Self {
        let topics = [("source-events", false, 3), ("source-table", true, 1)];
        let topics = topics.map(|(name, is_compacted, partitions)| Topic {
            name,
            id: TopicId::from_random([random.number(), random.number()]),
            is_compacted,
            partitions: (0..partitions).map(|leader| Partition { leader, ..Partition::default() }).collect(),
        });
        let (fetches_by_id, failures) = (random.chance(700), *random.pick(&[0, 20, 80]));
        Self { random, topics: topics.into(), fetches_by_id, failures, met: Vec::new() }
    }
}

impl History {
    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |batch| batch.end)
    }

    pub(super) fn stable_end(&self) -> Offset {
        self.open.values().copied().min().unwrap_or_else(|| self.end())
    }
}

impl Partition {
    pub(super) fn high_watermark(&self) -> Offset {
        self.lagging_at.unwrap_or_else(|| self.history.end())
    }

    pub(super) fn stable_end(&self) -> Offset {
        self.history.stable_end().min(self.high_watermark())
    }

    fn push(&mut self, bytes: &[u8], records: Vec<Content>, producer: Option<ProducerId>) {
        let (base, mut bytes) = (self.history.end(), bytes.to_vec());
        batch::stamp(&mut bytes, base, LeaderEpoch(self.epoch));
        let end = base.plus(records.len().max(1) as u32);
        let batch = Batch { base, end, bytes, records, producer, is_aborted: false, is_removed: false };
        self.history.batches.push(batch);
        self.lagging_at = None;
    }

    /// Appends a batch, which may belong to a transaction, or a marker.
    pub(super) fn write(&mut self, random: &mut Random, time: TimestampMs) {
        let producer = random.chance(600).then(|| ProducerId(random.below(PRODUCERS) as i64));
        let mut builder = BatchBuilder::new(Codec::None);
        if let Some(producer) = producer {
            if self.history.open.contains_key(&producer) && random.chance(600) {
                return self.end_transaction(producer, random.chance(500), time);
            }
            let end = self.history.end();
            self.history.open.entry(producer).or_insert(end);
            builder.set_producer(producer, ProducerEpoch(0), ProducerSequence(0));
            builder.set_transactional();
        }
        let record = |_| {
            let (key, value) = (random.bytes(), random.bytes());
            builder.append(time, Some(&key), Some(&value), &[]);
            (Some(key.to_vec()), Some(value.to_vec()))
        };
        // Mostly single records, so that the batches of two histories often have the same offsets.
        let records = (0..if time.get() % 4 == 0 { 3 } else { 1 }).map(record).collect();
        self.push(&builder.finish().expect("it is small"), records, producer);
    }

    fn end_transaction(&mut self, producer: ProducerId, commits: bool, time: TimestampMs) {
        let (history, marker) =
            (&mut self.history, Marker { producer, commits, ..Marker::OF_NO_TRANSACTION });
        let first = history.open.remove(&producer).expect("it is open");
        let own = history.batches.iter_mut().filter(|it| it.base >= first && it.producer == Some(producer));
        own.for_each(|batch| batch.is_aborted = !commits);
        history.transactions.push(Transaction { producer, first, marker: history.end(), commits });
        self.push(&marker.encode(time), Vec::new(), None);
    }

    /// Writes at least as much as any former history had, and ends all transactions.
    pub(super) fn finish(&mut self, random: &mut Random, time: TimestampMs) {
        let former = self.former.iter().map(History::end).max().unwrap_or_default();
        while self.history.end() <= former {
            self.write(random, time);
        }
        while let Some(&producer) = self.history.open.keys().next() {
            self.end_transaction(producer, random.chance(500), time);
        }
        (self.lagging_at, self.consumed) = (None, self.history.end());
    }

    /// Elects a leader, whose high watermark may be behind that of the last one.
    pub(super) fn elect(&mut self, random: &mut Random) {
        (self.leader, self.epoch) = (random.below(BROKERS), self.epoch + 1);
        let recent = self.history.batches.iter().rev().nth(random.below(4) as usize);
        self.lagging_at = recent.map(|batch| batch.base).filter(|&base| base >= self.history.start);
    }

    /// Elects a leader that lacks the batches from shortly before `near` on, and may write others. No transaction that has ended becomes open again.
    pub(super) fn truncate(&mut self, near: Offset, random: &mut Random, time: TimestampMs) -> bool {
        let History { start, batches, transactions, .. } = &self.history;
        let is_possible =
            |at: &Offset| at >= start && !transactions.iter().any(|it| it.first < *at && *at <= it.marker);
        let bases = batches.iter().rev().map(|batch| batch.base).filter(|&base| base < near);
        let Some(at) = bases.skip(random.below(3) as usize).find(is_possible) else { return false };
        let grows_to = if random.chance(700) { self.history.end() } else { at };
        self.former.push(self.history.clone());
        self.history.batches.retain(|batch| batch.base < at);
        self.history.transactions.retain(|transaction| transaction.marker < at);
        self.history.open.retain(|_, first| *first < at);
        self.truncated_at = Some(self.truncated_at.map_or(at, |earlier| earlier.min(at)));
        self.consumed = self.consumed.min(at);
        self.elect(random);
        while self.history.end() < grows_to {
            self.write(random, time);
        }
        true
    }

    /// Replaces the partition with that of a new topic.
    pub(super) fn create_again(&mut self, epoch: i32) {
        let mut former = core::mem::take(&mut self.former);
        former.push(core::mem::take(&mut self.history));
        *self = Self { leader: self.leader, epoch, former, ..Self::default() };
    }

    /// Removes one of the last stable batches, as if its keys had later values.
    pub(super) fn compact(&mut self, random: &mut Random) {
        let stable = self.stable_end();
        let older = self.history.batches.iter_mut().rev().filter(|it| it.end < stable);
        if let Some(batch) = older.filter(|it| !it.records.is_empty()).nth(random.below(3) as usize) {
            batch.is_removed = true;
        }
    }

    /// Moves the log start to the last batch boundary at or below `limit`.
    pub(super) fn delete_before(&mut self, limit: Offset) {
        let limit = limit.min(self.stable_end());
        let boundary = self.history.batches.iter().map(|batch| batch.end).rfind(|&end| end <= limit);
        self.history.start = self.history.start.max(boundary.unwrap_or_default());
    }
}
