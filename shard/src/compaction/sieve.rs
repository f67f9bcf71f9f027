//! Which records of a batch stay, and what is left of it.

use std::collections::BTreeSet;

use ringmain_wire::batch::{BatchHeader, RecordReader, retain};
use ringmain_wire::ids::{Offset, ProducerId, TimestampMs};

use super::CompactionRequest;
use super::keys::KeyTable;
use crate::partition::transactions::AbortedSet;

/// The most that a batch may decompress to. One that is longer, or garbled, has no keys for compaction and stays whole;
/// topics that compact take none.
pub const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Notes the last offset of every key, and then judges records by it.
#[derive(Debug)]
pub(super) struct Sieve {
    keys: KeyTable,
    /// The keys of all records below are noted, from where the pass before ended.
    upto: Offset,
    compacted_upto: Offset,
    log_start: Offset,
    deletions_upto: Offset,
    /// Behind the last record without a value that went because its time had come.
    forgotten_upto: Offset,
    /// A batch stays whose keys are not known: whatever is deleted behind it may be in there.
    has_unread: bool,
    now: TimestampMs,
    /// What is deleted goes then, if this pass is the first that meets it.
    delete_horizon: TimestampMs,
    /// Which records of the batch in hand stay.
    stays: Vec<bool>,
    aborted: AbortedSet,
    /// Producers of whose transaction records have stayed: so does its marker.
    unmarked: BTreeSet<ProducerId>,
}

/// What is left of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    /// All of it, as it was.
    Whole,
    /// Some records: they were written behind what stood in the output.
    Part,
    /// No record.
    Nothing,
}

impl Sieve {
    pub(super) fn new(request: &CompactionRequest, records: u64) -> Self {
        let retention = i64::try_from(request.delete_retention_ms).unwrap_or(i64::MAX);
        Self {
            keys: KeyTable::new(request.secret.0, request.keys_max, records),
            upto: request.compacted_upto,
            compacted_upto: request.compacted_upto,
            log_start: request.log_start,
            deletions_upto: request.deletions_upto,
            forgotten_upto: Offset::ZERO,
            has_unread: false,
            now: request.now,
            delete_horizon: TimestampMs(request.now.get().saturating_add(retention)),
            stays: Vec::new(),
            aborted: request.aborted.clone(),
            unmarked: BTreeSet::new(),
        }
    }

    /// The keys of all records below this offset are known.
    pub(super) const fn upto(&self) -> Offset {
        self.upto
    }

    /// Of what was written so far, records without a value may be gone below this offset.
    pub(super) const fn forgotten_upto(&self) -> Offset {
        self.forgotten_upto
    }

    /// Notes the keys of the next batch. False when there is no room for all: then no further batch may be noted.
    pub(super) fn note(&mut self, header: &BatchHeader, batch: &[u8]) -> bool {
        let counts =
            header.next_offset() > self.log_start && !header.is_control() && !self.aborted.has(header);
        if let Some(reader) = counts.then(|| opened(batch)).flatten() {
            for record in reader.records().map_while(Result::ok) {
                if record.offset < self.upto {
                    continue;
                }
                if record.key.is_some_and(|key| !self.keys.note(key, record.offset)) {
                    self.upto = record.offset;
                    return false;
                }
            }
        }
        self.upto = self.upto.max(header.next_offset());
        true
    }

    /// Writes what is left of a batch behind `out`, if that is a part of it.
    pub(super) fn sift(&mut self, header: &BatchHeader, batch: &[u8], out: &mut Vec<u8>) -> Left {
        if header.records == 0 || header.next_offset() <= self.log_start || self.aborted.has(header) {
            return Left::Nothing;
        }
        if header.is_control() && self.unmarked.remove(&header.producer) {
            return Left::Whole;
        }
        let left = self.sift_records(header, batch, out);
        if header.is_transactional() && !header.is_control() && left != Left::Nothing {
            self.unmarked.insert(header.producer);
        }
        left
    }

    /// A marker that has nothing left to end goes as a record without a value does: when all copies have it, and readers have had their
    /// time.
    fn sift_records(&mut self, header: &BatchHeader, batch: &[u8], out: &mut Vec<u8>) -> Left {
        let Some(reader) = opened(batch) else {
            self.has_unread |= !header.is_control();
            return Left::Whole;
        };
        // Only what a pass has said counts: a producer may have set the bit.
        let horizon = header.delete_horizon().filter(|_| header.next_offset() <= self.compacted_upto);
        let are_deletions_due = !self.has_unread && horizon.is_some_and(|horizon| horizon <= self.now);
        let mut keeps_deletion = false;
        self.stays.clear();
        for record in &reader {
            let Ok(record) = record else {
                self.has_unread = true;
                return Left::Whole;
            };
            let key = record.key.filter(|_| !header.is_control());
            let is_deletion = header.is_control() || key.is_some() && record.value.is_none();
            let is_due = is_deletion && are_deletions_due && record.offset < self.deletions_upto;
            let is_replaced = || key.is_some_and(|key| self.keys.is_replaced(key, record.offset));
            let is_judged = record.offset < self.upto;
            let stays = !(is_judged && (is_due || is_replaced()));
            keeps_deletion |= stays && is_deletion;
            if is_judged && is_due {
                self.forgotten_upto = record.offset.plus(1);
            }
            self.stays.push(stays);
        }
        let is_first = keeps_deletion && horizon.is_none() && header.next_offset() <= self.upto;
        let new_horizon = is_first.then_some(self.delete_horizon);
        if !self.stays.contains(&true) {
            return Left::Nothing;
        }
        if new_horizon.is_none() && !self.stays.contains(&false) {
            return Left::Whole;
        }
        match retain(&reader, &self.stays, new_horizon, out) {
            Ok(()) => Left::Part,
            Err(error) => unreachable!("a batch was read and then could not be: {error}"),
        }
    }
}

fn opened(batch: &[u8]) -> Option<RecordReader<'_>> {
    RecordReader::new(batch, DECOMPRESSED_BYTES_MAX).ok()
}
