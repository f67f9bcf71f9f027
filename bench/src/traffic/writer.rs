//! Samples keys and lengths, and serializes records when their request is sent.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::partitioner::partition_for_key;
use ringmain_wire::trace_context::TraceParent;

use super::Draft;
use crate::scenario::{KeyBuffer, KeyChooser, Keys, LengthChooser, Scenario};
use crate::stamp::{STAMP_BYTES, Stamp};
use crate::target::Records;

/// Range of offsets into the filler at which values start, so that consecutive records differ.
const FILLER_BYTES: usize = 1 << 20;

/// Builds the records of successive requests in one reused buffer.
#[derive(Debug)]
pub(super) struct Writer {
    run: u64,
    keys: Option<KeyChooser>,
    kind_of_keys: Keys,
    lengths: LengthChooser,
    random: ChaCha8Rng,
    filler: Vec<u8>,
    records: Records,
    stream: u32,
    next_sequence: u64,
    time: TimestampMs,
    sampled_percent: Option<f64>,
}

impl Writer {
    pub(super) fn new(scenario: &Scenario, run: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(scenario.seed);
        let filler_bytes = FILLER_BYTES + scenario.record_bytes.largest() as usize;
        Self {
            run,
            keys: scenario.keys.chooser(),
            kind_of_keys: scenario.keys,
            lengths: scenario.record_bytes.chooser(),
            filler: filler(&mut random, filler_bytes),
            random,
            records: Records::default(),
            stream: 0,
            next_sequence: 0,
            time: TimestampMs(0),
            sampled_percent: scenario.sampled_percent,
        }
    }

    /// Bytes of each record's key.
    pub(super) fn key_bytes(&self) -> u64 {
        if self.keys.is_some() {
            self.kind_of_keys.spell(0, &mut KeyBuffer::default()).len() as u64
        } else {
            0
        }
    }

    /// Returns the partition for key number `key`.
    pub(super) fn partition_of(&self, key: u64, partitions: u32) -> usize {
        partition_for_key(self.kind_of_keys.spell(key, &mut KeyBuffer::default()), partitions).get() as usize
    }

    /// Samples the key and length of the next record.
    pub(super) fn draw(&mut self, producer: usize) -> (Option<u64>, u32) {
        let key = self.keys.as_ref().map(|keys| keys.choose(producer, &mut self.random));
        (key, self.lengths.choose(&mut self.random))
    }

    /// Starts a new request, discarding the records of the previous one.
    pub(super) fn begin(&mut self, stream: u32, first_sequence: u64, time: TimestampMs) {
        self.records.clear();
        (self.stream, self.next_sequence, self.time) = (stream, first_sequence, time);
    }

    pub(super) fn write(&mut self, draft: &Draft) {
        let value_bytes = draft.value_bytes as usize;
        let stamp = Stamp {
            run: self.run,
            stream: self.stream,
            value_bytes: draft.value_bytes,
            sequence: self.next_sequence,
            due: draft.due,
        };
        self.next_sequence += 1;
        // A value too short for a stamp gets a truncated one; such records are never read.
        let head = &stamp.to_bytes()[..value_bytes.min(STAMP_BYTES)];
        // A prime step spreads the offsets over the whole filler.
        let start_offset = (self.next_sequence as usize).wrapping_mul(4_099) % FILLER_BYTES;
        let body = &self.filler[start_offset..start_offset + value_bytes - head.len()];
        let mut key_buffer = KeyBuffer::default();
        let key = draft.key.map(|key| self.kind_of_keys.spell(key, &mut key_buffer));
        self.records.push(self.time, key, head, body);
        if let Some(percent) = self.sampled_percent {
            let span = self.random.next_u64().max(1);
            let is_sampled = f64::from(span as u32) < percent / 100.0 * 2_f64.powi(32);
            let trace = u128::from(self.run) << 64 | u128::from(span);
            self.records.push_parent(TraceParent { trace, span, flags: is_sampled.into() }.to_bytes());
        }
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }
}

/// Returns random text over sixteen letters, which compresses to about half, like much real data.
fn filler(random: &mut ChaCha8Rng, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    random.fill_bytes(&mut bytes);
    for byte in &mut bytes {
        *byte = b'a' + (*byte & 15);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec, RecordReader};

    use super::*;

    /// Returns how many of 10,000 records have a trace context, and how many are sampled.
    fn contexts(sampled_percent: Option<f64>) -> (usize, usize) {
        let mut writer = Writer::new(&Scenario { sampled_percent, ..Scenario::default() }, 1);
        let draft = Draft { due: 0, key: None, value_bytes: 8 };
        (0..10_000).for_each(|_| writer.write(&draft));
        let mut batch = BatchBuilder::new(Codec::None);
        writer.records().append_to(&mut batch);
        let batch = batch.finish().unwrap();
        let reader = RecordReader::new(&batch, 0).unwrap();
        let headers = reader.records().flat_map(|record| record.unwrap().headers);
        let parents: Vec<_> = headers.map(|(_, value)| TraceParent::parse(value.unwrap()).unwrap()).collect();
        (parents.len(), parents.iter().filter(|parent| parent.flags == 1).count())
    }

    #[test]
    fn all_records_have_a_context_and_a_share_of_them_is_sampled() {
        assert_eq!([None, Some(0.0), Some(100.0)].map(contexts), [(0, 0), (10_000, 0), (10_000, 10_000)]);
        assert!(matches!(contexts(Some(1.0)), (10_000, 70..=130)));
    }
}
