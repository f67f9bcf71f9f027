//! Overwrites header fields of a finished batch.

use super::header::{
    ATTRIBUTES, BASE_OFFSET, BASE_SEQUENCE, CHECKED_FROM, CRC, HEADER_BYTES, LEADER_EPOCH, MAX_TIMESTAMP,
    PRODUCER_EPOCH, PRODUCER_ID,
};
use super::{Attributes, BatchHeader};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

/// Sets a batch's base offset and leader epoch. Both precede the checksummed bytes, so the producer's checksum stays valid.
///
/// # Panics
/// Panics if `batch` is shorter than a header.
#[inline]
pub fn stamp(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    assert!(batch.len() >= HEADER_BYTES, "{} bytes are no batch", batch.len());
    batch[BASE_OFFSET].copy_from_slice(&base_offset.get().to_be_bytes());
    batch[LEADER_EPOCH].copy_from_slice(&leader_epoch.get().to_be_bytes());
}

/// Sets the append time for all records of one whole batch (KIP-32), and recomputes its checksum. The producer's base timestamp and deltas
/// stay in the batch but are ignored.
///
/// # Panics
/// Panics if `batch` is shorter than a header.
pub fn stamp_append_time(batch: &mut [u8], append_time: TimestampMs) {
    assert!(batch.len() >= HEADER_BYTES, "{} bytes are no batch", batch.len());
    let mut attributes = [0; size_of::<u16>()];
    attributes.copy_from_slice(&batch[ATTRIBUTES]);
    let Attributes(bits) = Attributes(u16::from_be_bytes(attributes)).with_append_time();
    batch[ATTRIBUTES].copy_from_slice(&bits.to_be_bytes());
    batch[MAX_TIMESTAMP].copy_from_slice(&append_time.get().to_be_bytes());
    stamp_crc(batch);
}

/// Sets the maximum timestamp of one whole batch whose producer left it unset or wrong, and recomputes its checksum.
///
/// # Panics
/// Panics if `batch` is shorter than a header.
pub fn stamp_max_timestamp(batch: &mut [u8], newest: TimestampMs) {
    assert!(batch.len() >= HEADER_BYTES, "{} bytes are no batch", batch.len());
    batch[MAX_TIMESTAMP].copy_from_slice(&newest.get().to_be_bytes());
    stamp_crc(batch);
}

/// Writes the identity of an idempotent producer (KIP-98) into one whole batch and recomputes its checksum. For clients that learn the
/// sequence only when they send.
///
/// # Panics
/// Panics if `batch` is shorter than a header.
pub fn stamp_producer(
    batch: &mut [u8],
    producer: ProducerId,
    producer_epoch: ProducerEpoch,
    base_sequence: ProducerSequence,
) {
    assert!(batch.len() >= HEADER_BYTES, "{} bytes are no batch", batch.len());
    batch[PRODUCER_ID].copy_from_slice(&producer.get().to_be_bytes());
    batch[PRODUCER_EPOCH].copy_from_slice(&producer_epoch.get().to_be_bytes());
    batch[BASE_SEQUENCE].copy_from_slice(&base_sequence.get().to_be_bytes());
    stamp_crc(batch);
}

/// Writes `header` to the start of one whole batch whose records have been replaced, with the batch's new length and checksum.
///
/// # Panics
/// Panics if `batch` is shorter than a header, or longer than any batch.
pub fn rewrite_header(batch: &mut [u8], header: &BatchHeader) {
    BatchHeader { length: u32::try_from(batch.len()).expect("batches are below 2 GiB"), ..*header }
        .write(batch);
    stamp_crc(batch);
}

/// Computes the checksum of one whole batch and writes it.
pub(super) fn stamp_crc(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[CHECKED_FROM..]);
    batch[CRC].copy_from_slice(&crc.to_be_bytes());
}

/// Turns one whole batch of an idempotent or transactional producer into a plain one, and recomputes its checksum.
///
/// # Panics
/// Panics if `batch` is shorter than a header.
pub fn strip_producer(batch: &mut [u8]) {
    let attributes = Attributes(u16::from_be_bytes([batch[ATTRIBUTES.start], batch[ATTRIBUTES.start + 1]]));
    batch[ATTRIBUTES].copy_from_slice(&(attributes.0 & !Attributes::OF_TRANSACTION.0).to_be_bytes());
    stamp_producer(batch, super::NO_PRODUCER_ID, super::NO_PRODUCER_EPOCH, super::NO_PRODUCER_SEQUENCE);
}
