//! Kafka record batches (magic 2): in-place header validation, record reading and writing, and bounded decompression.
//!
//! A broker mostly needs the 61-byte header. [`check_produced`] validates what a producer sent, [`stamp`] assigns its position in the log,
//! and [`Batches`] iterates over the batches in a log or a response. None of them allocates or decompresses. [`RecordCheck`] reads a
//! batch's records once before the batch is accepted. To access the records themselves, read them with [`RecordReader`] and write them with
//! [`BatchBuilder`].
//!
//! Layout, all numbers big-endian (KIP-98; <https://kafka.apache.org/documentation/#recordbatch>):
//!
//! | bytes | field | bytes | field |
//! |---|---|---|---|
//! | 0..8 | base offset | 27..35 | base timestamp |
//! | 8..12 | length of all that follows | 35..43 | max timestamp |
//! | 12..16 | partition leader epoch | 43..51 | producer id |
//! | 16 | magic, 2 | 51..53 | producer epoch |
//! | 17..21 | CRC-32C of all that follows | 53..57 | base sequence |
//! | 21..23 | attributes | 57..61 | number of records |
//! | 23..27 | last offset delta | 61.. | records, compressed together |
//!
//! Base offset and leader epoch precede the checksummed part, so a broker can write them and keep the producer's checksum end to end. It
//! recomputes the checksum only to set the append time, if the topic requires it ([`stamp_append_time`]), or to correct the maximum
//! timestamp ([`stamp_max_timestamp`]).

mod attributes;
mod batches;
mod builder;
mod checksum;
mod codec;
mod error;
mod header;
mod marker;
mod newest;
mod record_check;
mod records;
mod refusal;
mod retain;
mod stamp;
mod validate;
mod varint;

pub use attributes::{Attributes, TimestampType};
pub use batches::Batches;
pub use builder::BatchBuilder;
pub use checksum::whole_crc;
pub use codec::{Codec, UnknownCodec};
pub use error::BatchError;
pub use header::{
    BatchHeader, HEADER_BYTES, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_PRODUCER_SEQUENCE,
};
pub use marker::{CoordinatorPosition, Marker};
pub use record_check::{RecordCheck, RecordFacts};
pub use records::{Headers, Record, RecordPosition, RecordReader, Records};
pub use refusal::{refusal_message, refused_records};
pub use retain::{blank, blanks, decompressed, edit_values, emptied, retain};
pub use stamp::{
    rewrite_header, stamp, stamp_append_time, stamp_max_timestamp, stamp_producer, strip_producer,
};
pub use validate::{ProduceLimits, check, check_produced};

/// The maximum decompressed size of a batch. Compaction cannot read the keys of a larger or malformed batch and keeps it whole. Compacted
/// topics reject such batches.
pub const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

#[cfg(test)]
mod tests;
