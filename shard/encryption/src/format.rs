//! The layout of an encrypted batch. docs/storage.md describes it.
//!
//! The header stays readable, and its checksum covers the ciphertext, so replay, replication, scrubbing and uploads need no key. Its codec is
//! one that Kafka does not have: no producer can send such a batch, and no reader can mistake the ciphertext for records.

use ringmain_wire::batch::{Attributes, BatchHeader, HEADER_BYTES};
use ringmain_wire::ids::Offset;

const CODEC_BITS: u16 = 0b111;
const VERSION: u8 = 1;
pub(super) const TAG_BYTES: usize = 16;
const TRAILER_BYTES: usize = 38;

/// Identifies a master key without revealing it.
pub(super) type KeyId = [u8; 8];
/// Selects one of the keys that derive from a master key.
pub(super) type Salt = [u8; 16];

/// Returns whether a batch's records are encrypted.
#[inline]
pub const fn is_encrypted(header: &BatchHeader) -> bool {
    header.attributes.0 & CODEC_BITS == CODEC_BITS
}

/// Returns the offset of the last record of an encrypted batch. After compaction, it may be below the batch's last offset.
pub fn last_record_offset(header: &BatchHeader, batch: &[u8]) -> Option<Offset> {
    let (_, trailer) = Trailer::split(batch).filter(|_| is_encrypted(header))?;
    Some(header.base_offset.plus(trailer.last_record_delta))
}

/// What follows the ciphertext and its tag.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trailer {
    pub(super) key: KeyId,
    pub(super) salt: Salt,
    /// The nonce.
    pub(super) counter: u64,
    pub(super) last_record_delta: u32,
    /// The codec bits of the plaintext.
    pub(super) codec: u8,
}

impl Trailer {
    /// Returns the codec bits of a header, and the header with those of an encrypted batch.
    pub(super) fn mark(header: &BatchHeader) -> (u8, BatchHeader) {
        let Attributes(bits) = header.attributes;
        ((bits & CODEC_BITS) as u8, BatchHeader { attributes: Attributes(bits | CODEC_BITS), ..*header })
    }

    /// Returns the header with the codec of the plaintext.
    pub(super) fn unmark(&self, header: &BatchHeader) -> BatchHeader {
        BatchHeader {
            attributes: Attributes(header.attributes.0 & !CODEC_BITS | u16::from(self.codec)),
            ..*header
        }
    }

    /// Splits an encrypted batch into its header with the ciphertext and the tag, and its trailer.
    pub(super) fn split(batch: &[u8]) -> Option<(&[u8], Self)> {
        let (sealed, trailer) = batch.split_last_chunk::<TRAILER_BYTES>()?;
        let (&key, rest) = trailer.split_first_chunk()?;
        let (&salt, rest) = rest.split_first_chunk()?;
        let (&counter, rest) = rest.split_first_chunk()?;
        let (&delta, &[codec, VERSION]) = rest.split_first_chunk()? else { return None };
        let (counter, last_record_delta) = (u64::from_be_bytes(counter), u32::from_be_bytes(delta));
        (sealed.len() >= HEADER_BYTES + TAG_BYTES)
            .then_some((sealed, Self { key, salt, counter, last_record_delta, codec }))
    }

    pub(super) fn encode(&self) -> [u8; TRAILER_BYTES] {
        let (counter, delta) = (self.counter.to_be_bytes(), self.last_record_delta.to_be_bytes());
        concat(&[&self.key, &self.salt, &counter, &delta, &[self.codec, VERSION]])
    }

    /// Returns what is authenticated besides the records. It leaves out the fields that an append or a restore changes.
    pub(super) fn associated_data(&self, header: &BatchHeader) -> [u8; TRAILER_BYTES + 16] {
        let (last, time) =
            (header.last_offset_delta.to_be_bytes(), header.base_timestamp.get().to_be_bytes());
        concat(&[&self.encode(), &last, &time, &header.records.to_be_bytes()])
    }
}

fn concat<const BYTES: usize>(parts: &[&[u8]]) -> [u8; BYTES] {
    let (mut bytes, mut position) = ([0; BYTES], 0);
    for part in parts {
        bytes[position..position + part.len()].copy_from_slice(part);
        position += part.len();
    }
    bytes
}
