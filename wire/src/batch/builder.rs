//! Builds batches record by record.

use bytes::Bytes;

use super::checksum;
use super::header::{CHECKED_FROM, CRC};
use super::stamp::stamp_crc;
use super::varint::{encoded_bytes, write_i64};
use super::{
    Attributes, BatchError, BatchHeader, Codec, HEADER_BYTES, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID, NO_PRODUCER_SEQUENCE,
};
use crate::ids::{Offset, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

/// A batch under construction. Records are encoded once, after space reserved for the header, so an uncompressed batch is finished in
/// place.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    codec: Codec,
    batch: Vec<u8>,
    /// The position up to which `records_crc` covers the records. Used only for uncompressed batches.
    checked_upto: usize,
    records_crc: u32,
    records: u32,
    base_timestamp: TimestampMs,
    max_timestamp: TimestampMs,
    producer: ProducerId,
    producer_epoch: ProducerEpoch,
    base_sequence: ProducerSequence,
    /// The batch's attributes, except for the codec.
    flags: Attributes,
}

impl BatchBuilder {
    /// An empty batch that `codec` will compress.
    pub fn new(codec: Codec) -> Self {
        Self::with_capacity(codec, 0)
    }

    /// An empty batch with space for `records_bytes` bytes of records before it has to grow.
    pub fn with_capacity(codec: Codec, records_bytes: usize) -> Self {
        Self::in_buffer(codec, Vec::with_capacity(HEADER_BYTES + records_bytes))
    }

    /// Creates an empty batch that reuses `buffer`, discarding its contents.
    pub fn in_buffer(codec: Codec, buffer: Vec<u8>) -> Self {
        let mut batch = buffer;
        batch.clear();
        batch.resize(HEADER_BYTES, 0);
        Self {
            codec,
            batch,
            checked_upto: HEADER_BYTES,
            records_crc: 0,
            records: 0,
            base_timestamp: TimestampMs(0),
            max_timestamp: TimestampMs(i64::MIN),
            producer: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_PRODUCER_SEQUENCE,
            flags: Attributes(0),
        }
    }

    /// Records so far.
    pub const fn records(&self) -> u32 {
        self.records
    }

    /// Whether there is no record yet.
    pub const fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Returns the size so far, including the header and before compression. This is what [`finish`](Self::finish) produces with
    /// [`Codec::None`].
    pub const fn size_estimate_bytes(&self) -> usize {
        self.batch.len()
    }

    /// Sets the idempotent producer and the sequence of the batch's first record (KIP-98).
    pub const fn set_producer(
        &mut self,
        producer: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: ProducerSequence,
    ) {
        self.producer = producer;
        self.producer_epoch = producer_epoch;
        self.base_sequence = base_sequence;
    }

    /// Marks the batch as part of the open transaction of its [producer](Self::set_producer).
    pub const fn set_transactional(&mut self) {
        self.flags = Attributes::OF_TRANSACTION;
    }

    pub(super) const fn set_flags(&mut self, flags: Attributes) {
        self.flags = flags;
    }

    /// Appends a record; headers keep their order and may repeat a key.
    pub fn append(
        &mut self,
        timestamp: TimestampMs,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) {
        if self.is_empty() {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        // Wrapping subtraction matches the reader's wrapping addition, so any two timestamps have a valid delta.
        let timestamp_delta = timestamp.get().wrapping_sub(self.base_timestamp.get());
        let offset_delta = i64::from(self.records);

        let headers_bytes: usize =
            headers.iter().map(|&(key, value)| nullable_bytes(Some(key)) + nullable_bytes(value)).sum();
        let record_bytes = size_of_val(&RECORD_ATTRIBUTES)
            + encoded_bytes(timestamp_delta)
            + encoded_bytes(offset_delta)
            + nullable_bytes(key)
            + nullable_bytes(value)
            + encoded_bytes(headers.len() as i64)
            + headers_bytes;

        let out = &mut self.batch;
        out.reserve(encoded_bytes(record_bytes as i64) + record_bytes);
        write_i64(out, record_bytes as i64);
        let record_start = out.len();
        out.push(RECORD_ATTRIBUTES);
        write_i64(out, timestamp_delta);
        write_i64(out, offset_delta);
        write_nullable(out, key);
        write_nullable(out, value);
        write_i64(out, headers.len() as i64);
        for &(key, value) in headers {
            write_nullable(out, Some(key));
            write_nullable(out, value);
        }
        assert_eq!(out.len() - record_start, record_bytes, "a record is as long as it says");
        self.records += 1;
        if self.codec == Codec::None && self.batch.len() - self.checked_upto >= CHECKED_AT_ONCE_BYTES {
            self.check_records();
        }
    }

    /// Adds the bytes appended since the last call to the records' checksum.
    fn check_records(&mut self) {
        self.records_crc = crate::crc::append(self.records_crc, &self.batch[self.checked_upto..]);
        self.checked_upto = self.batch.len();
    }

    /// Compresses the records and writes the header: base offset 0, no leader epoch, checksum valid.
    ///
    /// # Errors
    /// [`BatchError::NoRecords`]; [`BatchError::Unencodable`] above 2 GiB, before or after compression.
    pub fn finish(self) -> Result<Bytes, BatchError> {
        let compressed = self.compressed();
        self.seal(compressed)
    }

    /// Like `finish`, but skips compression if it saves nothing. A batch within a size limit therefore stays within it.
    ///
    /// # Errors
    /// Returns the errors of [`finish`](Self::finish).
    pub fn finish_smallest(self) -> Result<Bytes, BatchError> {
        let compressed = self.compressed().filter(|compressed| compressed.len() < self.batch.len());
        self.seal(compressed)
    }

    /// Returns the compressed records, after space for the header, or `None` without a codec.
    fn compressed(&self) -> Option<Vec<u8>> {
        if self.codec == Codec::None {
            return None;
        }
        let mut batch = Vec::with_capacity(HEADER_BYTES + self.batch.len() / 2);
        batch.resize(HEADER_BYTES, 0);
        self.codec.compress(&self.batch[HEADER_BYTES..], &mut batch);
        Some(batch)
    }

    fn seal(mut self, compressed: Option<Vec<u8>>) -> Result<Bytes, BatchError> {
        if self.is_empty() {
            return Err(BatchError::NoRecords);
        }
        // Check the uncompressed size too, which ensures that no inner length field has overflowed.
        encodable(self.batch.len())?;
        let codec = if compressed.is_some() { self.codec } else { Codec::None };
        let mut header = BatchHeader {
            base_offset: Offset::ZERO,
            length: 0,
            leader_epoch: NO_LEADER_EPOCH,
            crc: 0,
            attributes: Attributes(Attributes::with_codec(codec).0 | self.flags.0),
            last_offset_delta: self.records as i32 - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer: self.producer,
            producer_epoch: self.producer_epoch,
            base_sequence: self.base_sequence,
            records: self.records,
        };
        let Some(mut batch) = compressed else {
            self.check_records();
            let mut batch = self.batch;
            header.length = encodable(batch.len())?;
            header.write(&mut batch);
            let header_crc = crate::crc::checksum(&batch[CHECKED_FROM..HEADER_BYTES]);
            let crc = checksum::join(header_crc, self.records_crc, batch.len() - HEADER_BYTES);
            batch[CRC].copy_from_slice(&crc.to_be_bytes());
            return Ok(batch.into());
        };
        header.length = encodable(batch.len())?;
        header.write(&mut batch);
        stamp_crc(&mut batch);
        Ok(batch.into())
    }
}

/// Records are checksummed in chunks of this size while they are still in the L1 cache. A whole batch would have left it by the time its
/// header is known.
const CHECKED_AT_ONCE_BYTES: usize = 16 * 1024;

const RECORD_ATTRIBUTES: u8 = 0;
const NULL_LENGTH: i64 = -1;

fn encodable(batch_bytes: usize) -> Result<u32, BatchError> {
    // The i32 length field excludes 12 bytes. That slightly higher limit is not worth a second constant.
    match i32::try_from(batch_bytes) {
        Ok(bytes) => Ok(bytes as u32),
        Err(_) => Err(BatchError::Unencodable { batch_bytes }),
    }
}

fn nullable_bytes(field: Option<&[u8]>) -> usize {
    match field {
        Some(bytes) => encoded_bytes(bytes.len() as i64) + bytes.len(),
        None => encoded_bytes(NULL_LENGTH),
    }
}

fn write_nullable(out: &mut Vec<u8>, field: Option<&[u8]>) {
    match field {
        Some(bytes) => {
            write_i64(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
        None => write_i64(out, NULL_LENGTH),
    }
}
