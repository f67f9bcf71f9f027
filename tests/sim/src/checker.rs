//! Checks observations against the broker's guarantees. It knows only what it is notified of about the workload and the faults.
//!
//! The invariants are those of a single node: after every restart, an acknowledged record exists once, with the same bytes, at its
//! acknowledged offset (I1); offsets are dense (I7); a record that was visible never changes (I8); a batch of an idempotent producer is
//! stored once and in order (I11); watermarks and epochs never decrease; deleted topics stay deleted; and a batch's timestamp comes from
//! the source that its topic specifies.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ringmain_client::core::RecordTag;
use ringmain_shard::partition::Partition;
use ringmain_wire::batch::{self, BatchHeader, RecordReader, TimestampType};
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId, ProducerSequence, TopicId,
};

use super::actions::TIMED_TOPIC;
use super::records::{Values, slot_of, tag_of};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// How it was violated.
    pub what: String,
}

/// Fails with an invariant and a message.
macro_rules! ensure {
    ($holds:expr, $invariant:literal, $($what:tt)*) => {
        if !$holds {
            return Err(Violation { invariant: $invariant, what: format!($($what)*) });
        }
    };
}

mod power_loss;

/// Describes a record to the checker before it is given to a producer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intent {
    /// The target partition.
    pub(super) partition: PartitionId,
    /// The producer's number, unique across all clients.
    pub(super) producer: u64,
    /// Whether the record may be stored only once.
    pub(super) idempotent: bool,
    /// Size of the record's value.
    pub(super) value_bytes: usize,
}

#[derive(Debug)]
struct Sent {
    intent: Intent,
    acknowledged: bool,
    /// Acknowledged without an offset: the record is stored at an unknown offset.
    somewhere: bool,
}

/// What is known of one partition.
#[derive(Debug, Default)]
struct History {
    /// Records that were consumed, acknowledged or recovered. They must persist.
    shown: BTreeMap<Offset, RecordTag>,
    /// Records that were readable until a truncation removed them. Responses from before the truncation may arrive long after it.
    cut: BTreeSet<(Offset, RecordTag)>,
    /// Records below this offset may be gone.
    log_start_requested: Offset,
    log_start: Offset,
    high_watermark: Offset,
    /// Whether the partition was ever truncated, which explains gaps in a producer's sequence.
    ever_truncated: bool,
    /// Whether the partition was reported as damaged, which excuses missing records.
    damaged: bool,
    /// The partition's records when its node went down.
    held_at_end: Vec<(Offset, RecordTag)>,
    /// Whether power was lost since the partition was last served.
    lost_power: bool,
}

#[derive(Clone, Debug, Default)]
struct TopicLife {
    name: String,
    created: bool,
    gone: bool,
}

/// The checker of one run.
#[derive(Debug)]
pub(super) struct Checker {
    values: Values,
    records: Vec<Sent>,
    histories: BTreeMap<PartitionId, History>,
    topics: BTreeMap<TopicId, TopicLife>,
    /// The compacted topics.
    compacted: BTreeSet<TopicId>,
    /// Number of requested deletions with an unknown outcome, by topic name.
    deletions_open: BTreeMap<String, u64>,
    leader_epoch: Option<LeaderEpoch>,
}

type Checked = Result<(), Violation>;

impl Checker {
    pub(super) fn new() -> Self {
        Self {
            values: Values::new(),
            records: Vec::new(),
            histories: BTreeMap::new(),
            topics: BTreeMap::new(),
            compacted: BTreeSet::new(),
            deletions_open: BTreeMap::new(),
            leader_epoch: None,
        }
    }

    /// Returns the source of record values.
    pub(super) fn values(&self) -> &Values {
        &self.values
    }

    /// Returns the tag of the next record.
    pub(super) fn next_tag(&self) -> RecordTag {
        RecordTag(self.records.len() as u64)
    }

    /// Notes that the record with the next tag was given to a producer.
    pub(super) fn handle_sent(&mut self, intent: Intent) {
        self.records.push(Sent { intent, acknowledged: false, somewhere: false });
    }

    /// Notes that a record was acknowledged, and returns the partition that it was sent to.
    pub(super) fn handle_acknowledged(
        &mut self,
        tag: RecordTag,
        offset: Option<Offset>,
    ) -> Result<PartitionId, Violation> {
        let sent = &mut self.records[tag.0 as usize];
        ensure!(!sent.acknowledged, "I1", "record {} was acknowledged twice", tag.0);
        sent.acknowledged = true;
        let partition = sent.intent.partition;
        match offset {
            Some(offset) => self.show(partition, offset, tag, "acknowledged")?,
            None => sent.somewhere = true,
        }
        Ok(partition)
    }

    /// Checks a producer's out-of-order sequence error.
    pub(super) fn handle_sequence_refused(&mut self, tag: RecordTag) -> Checked {
        let partition = self.records[tag.0 as usize].intent.partition;
        let history = self.histories.entry(partition).or_default();
        ensure!(
            history.ever_truncated || history.damaged,
            "I11",
            "record {} for {partition} was refused for its sequence, though nothing was ever cut there",
            tag.0
        );
        Ok(())
    }

    /// Checks a produce error which says that the partition is damaged.
    pub(super) fn handle_refused_as_damaged(&mut self, tag: RecordTag) -> Checked {
        let partition = self.records[tag.0 as usize].intent.partition;
        ensure!(
            self.is_damaged(partition),
            "I14",
            "record {} for {partition} was refused as if that were damaged",
            tag.0
        );
        Ok(())
    }

    /// Returns whether any recovery has reported the partition as damaged.
    pub(super) fn is_damaged(&self, partition: PartitionId) -> bool {
        self.histories.get(&partition).is_some_and(|history| history.damaged)
    }

    /// Checks a record that a consumer received.
    pub(super) fn handle_consumed(
        &mut self,
        partition: PartitionId,
        offset: Offset,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Checked {
        let tag = self.recognise(partition, offset, key, value)?;
        self.show(partition, offset, tag, "consumed")
    }

    /// Notes a requested truncation: the partition's records from `end` on may be gone, or may reappear after a crash. `readable` is what
    /// could be read just before.
    pub(super) fn handle_truncation(
        &mut self,
        partition: PartitionId,
        end: Offset,
        readable: Vec<(Offset, RecordTag)>,
    ) {
        let history = self.histories.entry(partition).or_default();
        history.cut.extend(readable.into_iter().filter(|&(offset, _)| offset >= end));
        history.shown.split_off(&end);
        history.ever_truncated = true;
        history.high_watermark = history.high_watermark.min(end);
    }

    /// Notes that records below `offset` may be deleted.
    pub(super) fn handle_log_start(&mut self, partition: PartitionId, offset: Offset) {
        let history = self.histories.entry(partition).or_default();
        history.log_start_requested = history.log_start_requested.max(offset);
    }

    /// Notes that a topic was created.
    pub(super) fn handle_created(&mut self, topic: TopicId, name: &str) -> Checked {
        let life = self.topics.entry(topic).or_default();
        ensure!(!life.created, "topics", "topic {topic} was created twice");
        *life = TopicLife { name: name.to_owned(), created: true, gone: life.gone };
        Ok(())
    }

    /// Notes a request to delete whichever topic has this name when the request is executed.
    pub(super) fn handle_deletion_requested(&mut self, name: &str) {
        *self.deletions_open.entry(name.to_owned()).or_default() += 1;
    }

    /// Notes the response to a deletion: `topic` was deleted, or no topic was.
    pub(super) fn handle_deletion_response(&mut self, name: &str, topic: Option<TopicId>) {
        *self.deletions_open.entry(name.to_owned()).or_default() -= 1;
        if let Some(topic) = topic {
            self.topics.entry(topic).or_default().gone = true;
        }
    }

    /// Returns whether a topic of that name was deleted.
    pub(super) fn was_deleted(&self, name: &str) -> bool {
        self.topics.values().any(|life| life.gone && life.name == name)
    }

    /// Checks a partition's current watermarks. May be called at any time.
    pub(super) fn check_marks(&mut self, partition: &Partition) -> Checked {
        let id = partition.id();
        let (log_start, high_watermark, end) =
            (partition.log_start(), partition.high_watermark(), partition.end());
        let history = self.histories.entry(id).or_default();
        ensure!(
            history.high_watermark <= high_watermark,
            "I6",
            "the high watermark of {id} fell from {} to {high_watermark}",
            history.high_watermark
        );
        ensure!(
            history.log_start <= log_start,
            "I6",
            "the log start of {id} fell from {} to {log_start}",
            history.log_start
        );
        ensure!(
            log_start <= high_watermark && high_watermark <= end,
            "I7",
            "the marks of {id} are out of order: log start {log_start}, high watermark {high_watermark}, end {end}"
        );
        ensure!(
            log_start <= history.log_start_requested,
            "I1",
            "the log start of {id} is {log_start}, and only {} was asked for",
            history.log_start_requested
        );
        history.high_watermark = high_watermark;
        history.log_start = log_start;
        Ok(())
    }

    /// Checks the leader epoch of a node that has started.
    pub(super) fn handle_started(&mut self, epoch: LeaderEpoch) -> Checked {
        ensure!(
            self.leader_epoch.is_none_or(|before| before < epoch),
            "I5",
            "a start leads under {epoch}, the one before did under {:?}",
            self.leader_epoch
        );
        self.leader_epoch = Some(epoch);
        Ok(())
    }

    /// Checks the topics that a node knows while no change is in progress.
    pub(super) fn check_topics(&mut self, topics: &BTreeSet<TopicId>) -> Checked {
        for (topic, life) in &mut self.topics {
            let there = topics.contains(topic);
            let may_be_gone = self.deletions_open.get(&life.name).is_some_and(|&open| open > 0);
            ensure!(!(life.gone && there), "topics", "topic {topic} was deleted and is there");
            ensure!(
                there || !life.created || life.gone || may_be_gone,
                "topics",
                "topic {topic} ({}) was created and is gone",
                life.name
            );
            life.gone |= !there;
        }
        for &topic in topics {
            self.topics.entry(topic).or_default();
        }
        Ok(())
    }

    /// Checks a whole partition with all its visible batches, after recovery or when the system is quiescent.
    pub(super) fn check_contents(
        &mut self,
        partition: &Partition,
        stored: &[Bytes],
        recovered: bool,
        rot_reported: bool,
    ) -> Checked {
        let id = partition.id();
        let found = self.read(partition, stored)?;
        if recovered && !partition.is_damaged() {
            self.forgive_loss(id, partition.high_watermark())?;
        }
        let mut history = self.histories.remove(&id).unwrap_or_default();
        ensure!(
            !partition.is_damaged() || rot_reported || history.damaged,
            "I14",
            "{id} is read-only though nothing rotted"
        );
        history.damaged |= partition.is_damaged();
        if rot_reported {
            // The corruption may have hit the entry that moved the log start; no append can prove that there was no such entry.
            history.log_start = history.log_start.min(partition.log_start());
        }
        let checked = self.compare(&history, partition, &found);
        if recovered {
            history.shown = found.into_iter().collect();
            history.high_watermark = partition.high_watermark();
            history.log_start = partition.log_start();
        }
        self.histories.insert(id, history);
        checked
    }

    /// Notes that segments of a damaged partition are missing. The corruption may have hit the entry that released them.
    pub(super) fn handle_unreadable(&mut self, partition: &Partition) {
        let history = self.histories.entry(partition.id()).or_default();
        history.damaged = true;
        history.log_start = history.log_start.min(partition.log_start());
        history.high_watermark = history.high_watermark.min(partition.high_watermark());
    }

    fn compare(&self, history: &History, partition: &Partition, found: &[(Offset, RecordTag)]) -> Checked {
        let id = partition.id();
        if history.damaged {
            return Ok(());
        }
        let end = partition.high_watermark();
        ensure!(
            end >= history.high_watermark,
            "I6",
            "{id} has recovered to {end}, and {} was shown",
            history.high_watermark
        );
        ensure!(
            partition.log_start() >= history.log_start
                && partition.log_start() <= history.log_start_requested,
            "I6",
            "{id} begins at {}, it began at {} and {} was asked for",
            partition.log_start(),
            history.log_start,
            history.log_start_requested
        );
        let by_offset: BTreeMap<Offset, RecordTag> = found.iter().copied().collect();
        let mut last_of_key = BTreeMap::new();
        if self.is_compacted(id) {
            last_of_key.extend(found.iter().map(|&(offset, tag)| (slot_of(tag), offset)));
            // The record that superseded another one may have been truncated since.
            for &(offset, tag) in &history.cut {
                let last = last_of_key.entry(slot_of(tag)).or_insert(offset);
                *last = offset.max(*last);
            }
        }
        let is_replaced = |offset: Offset, tag: RecordTag| {
            last_of_key.get(&slot_of(tag)).is_some_and(|last| *last > offset)
        };
        for (&offset, &tag) in &history.shown {
            let holds = by_offset.get(&offset) == Some(&tag);
            ensure!(
                holds || history.may_lack(offset) || is_replaced(offset, tag),
                "I1",
                "record {} was shown or acknowledged at offset {offset} of {id}, and {:?} is there; log start {}, end {end}",
                tag.0,
                by_offset.get(&offset).map(|tag| tag.0),
                partition.log_start()
            );
        }
        let tags: BTreeSet<RecordTag> = found.iter().map(|&(_, tag)| tag).collect();
        for (number, sent) in self.records.iter().enumerate().filter(|(_, sent)| sent.somewhere) {
            let tag = RecordTag(number as u64);
            ensure!(
                sent.intent.partition != id
                    || tags.contains(&tag)
                    || last_of_key.contains_key(&slot_of(tag))
                    || history.ever_truncated
                    || partition.log_start() > Offset::ZERO,
                "I1",
                "record {number} was acknowledged without an offset, and {id} does not hold it"
            );
        }
        self.check_order(id, found)
    }

    /// Checks that each record of an idempotent producer appears once, and that acknowledged records are in send order.
    fn check_order(&self, id: PartitionId, found: &[(Offset, RecordTag)]) -> Checked {
        let mut seen = BTreeMap::new();
        let mut newest: BTreeMap<u64, RecordTag> = BTreeMap::new();
        for &(offset, tag) in found {
            let sent = &self.records[tag.0 as usize];
            if !sent.intent.idempotent {
                continue;
            }
            let before = seen.insert(tag, offset);
            ensure!(
                before.is_none(),
                "I11",
                "record {} of an idempotent producer is at offsets {before:?} and {offset} of {id}",
                tag.0
            );
            if sent.acknowledged {
                let before = newest.insert(sent.intent.producer, tag);
                ensure!(
                    before.is_none_or(|before| before < tag),
                    "I11",
                    "records {before:?} and {tag:?} of one producer are in the wrong order in {id}"
                );
            }
        }
        Ok(())
    }

    /// Returns the records in some batches of a partition.
    pub(super) fn records_in(
        &self,
        id: PartitionId,
        batches: &[Bytes],
    ) -> Result<Vec<(Offset, RecordTag)>, Violation> {
        let mut found = Vec::new();
        for batch in batches {
            let unreadable = |error| Violation {
                invariant: "I8",
                what: format!("{id} holds an unreadable batch: {error}"),
            };
            let mut records = RecordReader::new(batch, 1 << 20).map_err(unreadable)?;
            while let Some(record) = records.next() {
                let record = record.map_err(unreadable)?;
                found.push((record.offset, self.recognise(id, record.offset, record.key, record.value)?));
            }
        }
        Ok(found)
    }

    /// Reads a partition's visible records and validates their format.
    fn read(&self, partition: &Partition, stored: &[Bytes]) -> Result<Vec<(Offset, RecordTag)>, Violation> {
        let id = partition.id();
        let mut found = Vec::new();
        let mut batches: BTreeSet<(ProducerId, ProducerEpoch, ProducerSequence)> = BTreeSet::new();
        let (mut next, mut epoch) = (None, LeaderEpoch(0));
        for stored in stored {
            let header = batch::check(stored).map_err(|error| Violation {
                invariant: "I8",
                what: format!("{id} holds a bad batch: {error}"),
            })?;
            let base = header.base_offset;
            ensure!(
                next.is_none_or(|next| next == base) && (next.is_some() || base <= partition.log_start()),
                "I7",
                "{id} has a gap before offset {base}: expected {next:?}, log start {}",
                partition.log_start()
            );
            next = Some(header.next_offset());
            ensure!(
                header.leader_epoch >= epoch,
                "I7",
                "the leader epoch of {id} falls from {epoch} to {} at {base}",
                header.leader_epoch
            );
            epoch = header.leader_epoch;
            let once = (header.producer, header.producer_epoch, header.base_sequence);
            ensure!(
                !header.is_idempotent() || batches.insert(once),
                "I11",
                "{id} holds the batch {once:?} twice, the second time at {base}"
            );
            if id == PartitionId::METADATA {
                continue;
            }
            self.check_time(id, header)?;
            let records = self.records_in(id, core::slice::from_ref(stored))?;
            found.extend(records.into_iter().filter(|&(offset, _)| offset >= partition.log_start()));
        }
        ensure!(
            next.unwrap_or(partition.log_start()) == partition.high_watermark(),
            "I7",
            "{id} ends at {} and holds records to {next:?}, log start {}",
            partition.high_watermark(),
            partition.log_start()
        );
        Ok(found)
    }

    /// Notes that a topic is compacted, before it gets a record.
    pub(super) fn note_compacted(&mut self, topic: TopicId) {
        self.compacted.insert(topic);
    }

    /// Returns whether a partition belongs to a compacted topic.
    pub(super) fn is_compacted(&self, id: PartitionId) -> bool {
        self.compacted.contains(&id.topic)
    }

    /// Checks which clock set a batch's timestamp, if the topic's name is known.
    fn check_time(&self, id: PartitionId, header: BatchHeader) -> Checked {
        let Some(TopicLife { name, created: true, .. }) = self.topics.get(&id.topic) else { return Ok(()) };
        let is_timed = header.timestamp_type() == TimestampType::LogAppendTime;
        ensure!(
            is_timed == (name == TIMED_TOPIC),
            "times",
            "the batch at {} of {id} ({name}) has times of the {:?} kind",
            header.base_offset,
            header.timestamp_type()
        );
        Ok(())
    }

    /// Identifies a record. It must have been sent to this partition, with exactly these bytes.
    fn recognise(
        &self,
        partition: PartitionId,
        offset: Offset,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<RecordTag, Violation> {
        let reported = tag_of(key, value).filter(|(tag, _)| tag.0 < self.records.len() as u64);
        let Some((tag, value)) = reported else {
            let what = format!("{partition} holds something that nobody sent at offset {offset}");
            return Err(Violation { invariant: "I8", what });
        };
        let intent = self.records[tag.0 as usize].intent;
        ensure!(
            intent.partition == partition,
            "I8",
            "record {} was sent to {} and is in {partition}",
            tag.0,
            intent.partition
        );
        ensure!(
            value == Some(self.values.of(tag, intent.value_bytes)),
            "I8",
            "record {} has other bytes than it was sent with, at offset {offset} of {partition}",
            tag.0
        );
        Ok(tag)
    }

    /// Notes that a record was observed at an offset.
    fn show(&mut self, partition: PartitionId, offset: Offset, tag: RecordTag, how: &str) -> Checked {
        let history = self.histories.remove(&partition).unwrap_or_default();
        let outcome = match history.shown.get(&offset) {
            Some(before) if *before == tag => Ok(false),
            // The response predates the truncation, so it says nothing about what the node holds now.
            _ if history.cut.contains(&(offset, tag)) => Ok(false),
            None => Ok(true),
            Some(_) if history.may_lack(offset) => Ok(false),
            Some(before) => Err(Violation {
                invariant: "I8",
                what: format!(
                    "record {} was {how} at offset {offset} of {partition}, where record {} was shown before",
                    tag.0, before.0
                ),
            }),
        };
        let entry = self.histories.entry(partition).or_insert(history);
        if outcome? {
            entry.shown.insert(offset, tag);
        }
        Ok(())
    }
}

impl History {
    /// Returns whether a record observed at `offset` may be missing without a truncation.
    fn may_lack(&self, offset: Offset) -> bool {
        offset < self.log_start_requested || self.damaged
    }
}

#[cfg(test)]
mod tests;
