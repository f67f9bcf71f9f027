//! Isolates the invalid records of a rejected batch: it is halved and resent, until each part is stored or has only invalid records.
//!
//! Every record keeps its sequence number, so a part is recognised as a duplicate if an earlier attempt has stored the whole. The parts
//! share the batch's serial. They are at the front of the queue, and go one at a time.

use bytes::Bytes;
use ringmain_wire::batch::{BatchBuilder, Codec, RecordReader};
use ringmain_wire::conditions::EXPECT_PREVIOUS;
use ringmain_wire::ids::ProducerSequence;

use super::{Batch, Content, Queue};
use crate::core::attempts::AttemptTracker;
use crate::core::producer::{ProduceRecord, RECORD_OVERHEAD_BYTES, record_bytes};
use crate::progress::Progress;

/// The two parts of a batch.
struct Halves {
    front: Bytes,
    back: Bytes,
    /// What the records of `back` count against the producer's buffer.
    back_bytes: usize,
}

impl Queue {
    /// Handles a batch that was rejected because of its records, of which `invalid` are known to be invalid. Returns whether it is resent,
    /// which it is not if none of its records can be stored.
    pub(in crate::core::producer) fn split(&mut self, serial: u64, invalid: usize, codec: Codec) -> bool {
        let Some(position) = self.position(serial) else { return false };
        if self.batches[position].records.len() <= invalid {
            return false;
        }
        if position == 0 {
            let Some(back) = self.batches[0].split_off(codec) else { return false };
            if back.sequence.is_some() {
                self.ordinal_next += 1;
                self.batches.iter_mut().skip(1).for_each(|later| later.ordinal += 1);
            }
            self.batches.insert(1, back);
        }
        // A batch behind others is split when it is rejected at the front.
        self.handle_gap(serial);
        true
    }

    /// Handles a part that this attempt has stored. That proves that no attempt of the whole has stored the parts behind it.
    pub(super) fn handle_part_stored(&mut self, serial: u64) {
        for part in self.batches.iter_mut().take_while(|batch| batch.serial == serial) {
            (part.may_be_stored, part.may_be_replicated) = (false, false);
            part.tries = AttemptTracker::default();
        }
    }

    /// Gives the sequence numbers of a failed part to the records behind it, so that invalid records do not each cost a producer ID. Returns
    /// whether it has, which needs every attempt with these numbers to be known to have had no effect.
    pub(super) fn reuse_sequence(&mut self, failed: &Batch, sequence: ProducerSequence) -> bool {
        let had_no_effect = |batch: &Batch| batch.tries.progress() != Progress::Unknown;
        let is_safe = failed.is_part()
            && self.identity.is_some()
            && had_no_effect(failed)
            && self.batches.iter().all(had_no_effect);
        if is_safe {
            (self.sequence_next, self.ordinal_next) = (sequence, failed.ordinal);
            self.batches.iter_mut().for_each(|batch| batch.sequence = None);
        }
        is_safe
    }
}

impl Batch {
    /// Returns whether this is a part of a batch that was split.
    pub(super) const fn is_part(&self) -> bool {
        self.first > 0 || !self.is_last
    }

    /// Keeps the first half of the records and returns the second, unless they must stay together.
    fn split_off(&mut self, codec: Codec) -> Option<Self> {
        let Content::Sealed(sealed) = &self.content else { return None };
        let kept = self.records.len() / 2;
        let Halves { front, back, back_bytes } = halve(sealed, kept, codec)?;
        let back = Self {
            content: Content::Sealed(back),
            records: self.records.split_off(kept),
            bytes: back_bytes,
            first: self.first + kept as u32,
            sequence: self.sequence.map(|sequence| sequence.plus(kept as u32)),
            ordinal: self.ordinal + 1,
            in_flight: false,
            ..*self
        };
        (self.content, self.is_last) = (Content::Sealed(front), false);
        self.bytes -= back_bytes;
        Some(back)
    }
}

/// Encodes the first `kept` records of a batch and the others as two batches. Returns `None` if a record asks to share the outcome of the
/// one before it.
fn halve(sealed: &[u8], kept: usize, codec: Codec) -> Option<Halves> {
    let reader = RecordReader::new(sealed, usize::MAX).ok()?;
    let header = reader.header();
    let (mut front, mut back, mut back_bytes) = (BatchBuilder::new(codec), BatchBuilder::new(codec), 0);
    if header.is_idempotent() {
        front.set_producer(header.producer, header.producer_epoch, header.base_sequence);
        back.set_producer(header.producer, header.producer_epoch, header.base_sequence.plus(kept as u32));
    }
    for (index, record) in reader.records().enumerate() {
        let record = record.ok()?;
        let (key, value, headers) = (record.key, record.value, Vec::from_iter(record.headers));
        if headers.iter().any(|(name, _)| *name == EXPECT_PREVIOUS.as_bytes()) {
            return None;
        }
        if index < kept {
            front.append(record.timestamp, key, value, &headers);
        } else {
            back.append(record.timestamp, key, value, &headers);
            let record = ProduceRecord { key, value, headers: &headers, ..ProduceRecord::default() };
            back_bytes += record_bytes(&record) + RECORD_OVERHEAD_BYTES;
        }
    }
    Some(Halves { front: front.finish_smallest().ok()?, back: back.finish_smallest().ok()?, back_bytes })
}
