//! The batches that a share partition has looked into: for their keys, or to send only the few records that a fetch has acquired.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};

use bytes::Bytes;
use ringmain_wire::batch::{BatchError, BatchHeader, Codec, RecordReader, decompressed, retain};
use ringmain_wire::ids::Offset;
use ringmain_wire::native::queues::AcquiredRange;

use crate::cache::DECOMPRESSED_BYTES_MAX;
use crate::key_order::KeyHash;

/// The limits on what is kept beside the latest batch.
const BATCHES_MAX: usize = 64;
const BYTES_MAX: usize = 4 << 20;
/// A smaller batch is always sent whole.
const TRIMMED_BYTES_MIN: usize = 512;
/// The records of a batch that cannot be decoded are delivered one at a time.
const UNREADABLE: KeyHash = 0;

#[derive(Debug)]
struct Decoded {
    /// The batch without compression.
    plain: Bytes,
    records: Vec<(Offset, Option<KeyHash>)>,
}

impl Decoded {
    fn new(batch: &Bytes) -> Result<Self, BatchError> {
        let reader = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX)?;
        let hash = |key: &[u8]| {
            let mut hasher = DefaultHasher::new();
            hasher.write(key);
            hasher.finish()
        };
        let records = reader.records().map(|record| record.map(|it| (it.offset, it.key.map(hash))));
        let is_plain = reader.header().codec()? == Codec::None;
        let plain = if is_plain { batch.clone() } else { decompressed(&reader).into() };
        Ok(Self { plain, records: records.collect::<Result<_, _>>()? })
    }

    fn bytes(&self) -> usize {
        self.plain.len() + size_of_val(self.records.as_slice())
    }
}

/// The latest batches by their base offsets, newest first.
#[derive(Debug, Default)]
pub(crate) struct DecodedBatches {
    batches: VecDeque<(Offset, Option<Decoded>)>,
    bytes: usize,
}

impl DecodedBatches {
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn get(&mut self, base: Offset, batch: &Bytes) -> Option<&Decoded> {
        let index = self.batches.iter().position(|&(other, _)| other == base).unwrap_or_else(|| {
            while self.batches.len() >= BATCHES_MAX || self.bytes > BYTES_MAX {
                self.bytes -= self.batches.pop_back().and_then(|(_, it)| it).map_or(0, |it| it.bytes());
            }
            let decoded = Decoded::new(batch).ok();
            self.bytes += decoded.as_ref().map_or(0, Decoded::bytes);
            self.batches.push_front((base, decoded));
            0
        });
        self.batches[index].1.as_ref()
    }

    /// Returns the key of the record at `offset`, if it has one.
    pub(crate) fn key(&mut self, base: Offset, batch: &Bytes, offset: Offset) -> Option<KeyHash> {
        let Some(Decoded { records, .. }) = self.get(base, batch) else { return Some(UNREADABLE) };
        records[records.binary_search_by_key(&offset, |&(offset, _)| offset).ok()?].1
    }

    /// Returns a batch with only the `acquired` records if they are at most half of its own, and that is smaller.
    pub(crate) fn trim(&mut self, batch: &Bytes, acquired: &[AcquiredRange]) -> Option<Bytes> {
        let header = BatchHeader::parse(batch).ok().filter(|_| batch.len() >= TRIMMED_BYTES_MIN)?;
        let within = |range: &AcquiredRange| {
            (range.last.plus(1).min(header.next_offset()).0 - range.first.max(header.base_offset).0).max(0)
        };
        if 2 * acquired.iter().map(within).sum::<i64>() > header.records.into() {
            return None;
        }
        let Decoded { plain, records } = self.get(header.base_offset, batch)?;
        let mut stays = vec![false; records.len()];
        for range in acquired {
            let first = records.partition_point(|&(offset, _)| offset < range.first);
            stays[first..records.partition_point(|&(offset, _)| offset <= range.last)].fill(true);
        }
        let mut trimmed = Vec::new();
        retain(&RecordReader::new(plain, DECOMPRESSED_BYTES_MAX).ok()?, &stays, None, &mut trimmed).ok()?;
        (trimmed.len() < batch.len()).then(|| trimmed.into())
    }
}
