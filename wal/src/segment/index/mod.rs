//! The sparse index of a segment, which gives the position from which to scan for an offset or a timestamp.
//!
//! On disk it is a header of 48 bytes and the entries, 24 bytes each, zero-padded to a whole block. Integers are little endian:
//!
//! | bytes | field | bytes | field |
//! |---|---|---|---|
//! | 0..8 | magic | 24..32 | end offset of the segment |
//! | 8..12 | format version | 32..40 | largest timestamp of the segment |
//! | 12..16 | CRC-32C of all else in header and entries | 40..44 | CRC-32C of the segment's bytes |
//! | 16..24 | bytes of the segment | 44..48 | number of entries |
//!
//! An entry is a base offset, a position and the largest timestamp before it, 8 bytes each.
//!
//! The entries are followed by a number that says how timestamps were determined, and its CRC-32C seeded with the header's, 4 bytes each.
//! Older versions neither write nor read this. They took timestamps from batch headers, which some producers leave unset.

mod builder;

use core::fmt;

use ringmain_wire::ids::{Offset, TimestampMs};

pub use builder::IndexBuilder;

use crate::block::round_up;
use crate::layout::{Reader, put, put_count, u32_at};

/// The format of indexes that this version writes and reads.
pub const FORMAT_VERSION: u32 = 1;

const MAGIC: [u8; 8] = *b"RMSEGIDX";
const CRC_FIELD_OFFSET: usize = 12;
const HEADER_BYTES: usize = 48;
const ENTRY_BYTES: usize = 24;
/// Marks an index whose timestamps were taken from the records.
const RECORD_TIMESTAMPS_MARKER: [u8; 4] = 1_u32.to_le_bytes();
const TIMESTAMP_TRAILER_BYTES: usize = 8;

/// The maximum size of an index file, in whole blocks.
pub const INDEX_FILE_BYTES_MAX: usize =
    round_up(HEADER_BYTES + builder::ENTRIES_MAX * ENTRY_BYTES + TIMESTAMP_TRAILER_BYTES);

/// A batch of the segment at which a scan can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The batch's base offset.
    pub base: Offset,
    /// Where it starts in the segment, in bytes.
    pub position: u64,
    /// The largest timestamp of all batches before it.
    pub max_timestamp_before: TimestampMs,
}

/// An index's summary of its whole segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexFooter {
    /// Bytes of the segment.
    pub segment_bytes: u64,
    /// Offset after its last record.
    pub end: Offset,
    /// The largest timestamp of its batches.
    pub max_timestamp: TimestampMs,
    /// CRC-32C of its bytes.
    pub segment_crc: u32,
}

/// The sparse entries of a segment, ordered by offset and position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Index {
    entries: Vec<IndexEntry>,
}

impl Index {
    /// The entries; the segment's first batch needs none.
    #[must_use]
    pub fn entries(&self) -> &[IndexEntry] {
        &self.entries
    }

    /// Returns the byte position from which to scan for `offset`: that of the last indexed batch that begins at or before it.
    #[must_use]
    pub fn position_for(&self, offset: Offset) -> u64 {
        self.position_before(self.entries.partition_point(|entry| entry.base <= offset))
    }

    /// Returns the byte position from which to scan for the first batch with a timestamp at or after `timestamp`. All earlier batches have
    /// only smaller ones.
    #[must_use]
    pub fn position_for_timestamp(&self, timestamp: TimestampMs) -> u64 {
        self.position_before(self.entries.partition_point(|entry| entry.max_timestamp_before < timestamp))
    }

    /// Encodes the index file, in whole blocks, for the segment that `footer` describes. Omits the entries of truncated batches beyond its
    /// end.
    #[must_use]
    pub fn encode(&self, footer: IndexFooter) -> Vec<u8> {
        let kept = self.entries.partition_point(|entry| entry.position < footer.segment_bytes);
        let mut bytes =
            Vec::with_capacity(round_up(HEADER_BYTES + kept * ENTRY_BYTES + TIMESTAMP_TRAILER_BYTES));
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&footer.segment_bytes.to_le_bytes());
        bytes.extend_from_slice(&footer.end.0.to_le_bytes());
        bytes.extend_from_slice(&footer.max_timestamp.0.to_le_bytes());
        bytes.extend_from_slice(&footer.segment_crc.to_le_bytes());
        put_count(&mut bytes, kept);
        for entry in &self.entries[..kept] {
            bytes.extend_from_slice(&entry.base.0.to_le_bytes());
            bytes.extend_from_slice(&entry.position.to_le_bytes());
            bytes.extend_from_slice(&entry.max_timestamp_before.0.to_le_bytes());
        }
        let crc = crc(&bytes);
        put(&mut bytes, CRC_FIELD_OFFSET, &crc.to_le_bytes());
        bytes.extend_from_slice(&timestamp_trailer(crc));
        bytes.resize(round_up(bytes.len()), 0);
        bytes
    }

    /// Decodes the index in `bytes`, which hold at least a whole file.
    ///
    /// # Errors
    /// Returns an error if the index is unreliable. It is then rebuilt from the segment.
    pub fn decode(bytes: &[u8]) -> Result<(Self, IndexFooter), IndexDamage> {
        if !bytes.starts_with(&MAGIC) {
            return Err(IndexDamage::NotAnIndex);
        }
        if bytes.len() < HEADER_BYTES {
            return Err(IndexDamage::Bounds);
        }
        let entries_bytes = (u32_at(bytes, HEADER_BYTES - 4) as usize).checked_mul(ENTRY_BYTES);
        let end = entries_bytes.and_then(|entries_bytes| entries_bytes.checked_add(HEADER_BYTES));
        let bytes = end.and_then(|end| bytes.get(..end)).ok_or(IndexDamage::Bounds)?;
        if crc(bytes) != u32_at(bytes, CRC_FIELD_OFFSET) {
            return Err(IndexDamage::Crc);
        }
        let found = u32_at(bytes, 8);
        if found != FORMAT_VERSION {
            return Err(IndexDamage::FormatVersion { found });
        }
        let mut reader = Reader::new(&bytes[CRC_FIELD_OFFSET + 4..]);
        let (footer, entries) = decode_fields(&mut reader).ok_or(IndexDamage::Bounds)?;
        if is_in_order(&entries, &footer) { Ok((Self { entries }, footer)) } else { Err(IndexDamage::Order) }
    }

    /// Returns whether the [decodable](Self::decode) index in `bytes` has its timestamps from the records. Otherwise an older version took
    /// them from batch headers, and they may be too small.
    #[must_use]
    pub fn has_record_timestamps(bytes: &[u8]) -> bool {
        let entries = bytes.get(..HEADER_BYTES).map(|header| u32_at(header, HEADER_BYTES - 4) as usize);
        let end = entries.and_then(|entries| entries.checked_mul(ENTRY_BYTES)?.checked_add(HEADER_BYTES));
        let found = end.and_then(|end| bytes.get(end..)?.first_chunk::<TIMESTAMP_TRAILER_BYTES>());
        found.is_some_and(|found| *found == timestamp_trailer(u32_at(bytes, CRC_FIELD_OFFSET)))
    }

    /// Returns whether timestamp searches may start later than the segment's start.
    #[must_use]
    pub fn has_timestamps(&self) -> bool {
        self.entries.first().is_none_or(|first| first.max_timestamp_before < TimestampMs(i64::MAX))
    }

    /// Returns the index with its timestamps discarded, so that every timestamp search starts at the segment's start.
    #[must_use]
    pub fn without_times(mut self) -> Self {
        self.entries.iter_mut().for_each(|entry| entry.max_timestamp_before = TimestampMs(i64::MAX));
        self
    }

    /// Returns the position of the entry before the given one, or the segment's start if there is none.
    fn position_before(&self, entry_index: usize) -> u64 {
        entry_index.checked_sub(1).map_or(0, |entry_index| self.entries[entry_index].position)
    }
}

/// The reason why an index is unreliable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexDamage {
    /// The magic is missing.
    NotAnIndex,
    /// The file is shorter than its header claims.
    Bounds,
    /// The CRC does not match.
    Crc,
    /// A format that this version does not know.
    FormatVersion {
        /// The version found.
        found: u32,
    },
    /// The entries are out of order or outside the segment, which is a bug in the writer.
    Order,
}

impl fmt::Display for IndexDamage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAnIndex => out.write_str("the file is not an index"),
            Self::Bounds => out.write_str("the index is cut short"),
            Self::Crc => out.write_str("the CRC of the index does not match"),
            Self::FormatVersion { found } => {
                write!(out, "the index has format version {found}, this version reads {FORMAT_VERSION}")
            }
            Self::Order => out.write_str("the index contradicts itself"),
        }
    }
}

impl core::error::Error for IndexDamage {}

/// Decodes the footer and the entries, which follow the CRC.
fn decode_fields(reader: &mut Reader<'_>) -> Option<(IndexFooter, Vec<IndexEntry>)> {
    let footer = IndexFooter {
        segment_bytes: reader.u64()?,
        end: reader.offset()?,
        max_timestamp: reader.timestamp()?,
        segment_crc: reader.u32()?,
    };
    let entries = reader.list(ENTRY_BYTES, |reader| {
        Some(IndexEntry {
            base: reader.offset()?,
            position: reader.u64()?,
            max_timestamp_before: reader.timestamp()?,
        })
    })?;
    Some((footer, entries))
}

fn is_in_order(entries: &[IndexEntry], footer: &IndexFooter) -> bool {
    entries.is_sorted_by(|a, b| a.base < b.base && a.position < b.position)
        && entries.is_sorted_by(|a, b| a.max_timestamp_before <= b.max_timestamp_before)
        && entries.last().is_none_or(|last| last.base < footer.end && last.position < footer.segment_bytes)
        && entries.last().is_none_or(|last| last.max_timestamp_before <= footer.max_timestamp)
}

/// Returns the trailer that marks the timestamps as taken from the records, for an index with this CRC.
fn timestamp_trailer(crc: u32) -> [u8; TIMESTAMP_TRAILER_BYTES] {
    let mut bytes = [0; TIMESTAMP_TRAILER_BYTES];
    let (times, times_crc) = bytes.split_at_mut(RECORD_TIMESTAMPS_MARKER.len());
    times.copy_from_slice(&RECORD_TIMESTAMPS_MARKER);
    times_crc.copy_from_slice(&crc32c::crc32c_append(crc, &RECORD_TIMESTAMPS_MARKER).to_le_bytes());
    bytes
}

/// Returns the CRC of header and entries, excluding the CRC field.
fn crc(bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&bytes[..CRC_FIELD_OFFSET]), &bytes[CRC_FIELD_OFFSET + 4..])
}

#[cfg(test)]
mod tests;
