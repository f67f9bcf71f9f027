//! The errors of parsing, validating and building batches.

use core::error::Error;
use core::fmt;

use super::Codec;

/// The reason why bytes are not a batch, or not an acceptable one. Every variant carries the offending values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchError {
    // The bytes: truncated, mixed up, corrupt or in another format.
    /// The bytes end before the header or the batch does.
    Truncated {
        /// The size of the header or the batch.
        needed_bytes: usize,
        /// The bytes available.
        given_bytes: usize,
    },
    /// A format that is not magic 2; Kafka dropped the older ones in 4.0 (KIP-724).
    Magic {
        /// The format's number.
        magic: i8,
    },
    /// The length field is negative or too small for a header.
    Length {
        /// The field's value.
        batch_length: i32,
    },
    /// Offsets that are negative or out of range.
    OffsetRange {
        /// The field's value.
        base_offset: i64,
        /// The field's value.
        last_offset_delta: i32,
    },
    /// The number of records is negative.
    RecordsNegative {
        /// The field's value.
        records: i32,
    },
    /// More bytes than the one batch that is allowed here.
    TrailingBytes {
        /// Bytes of the batch.
        batch_bytes: usize,
        /// The bytes available.
        given_bytes: usize,
    },
    /// The checksum does not match the bytes.
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The codec bits of the attributes name no codec.
    CodecBits {
        /// The three bits.
        bits: u8,
    },

    // Rules for producers: well-formed batches that a broker rejects.
    /// Larger than the broker or topic allows.
    TooLarge {
        /// Bytes of the batch.
        batch_bytes: u32,
        /// Bytes allowed.
        batch_bytes_max: u32,
    },
    /// A produced batch must have base offset 0. The leader assigns the real one.
    BaseOffset {
        /// The field's value.
        base_offset: i64,
    },
    /// A batch without records.
    NoRecords,
    /// The offsets of a produced batch must have no gaps.
    OffsetCount {
        /// The last offset minus the first.
        last_offset_delta: i32,
        /// The number of records.
        records: u32,
    },
    /// Only brokers write control batches.
    Control,
    /// A transactional batch must have a producer ID.
    Transactional,
    /// Every record of a compacted topic must have a key.
    KeyMissing {
        /// The record's index in its batch.
        record: u32,
    },
    /// Only brokers write append times.
    LogAppendTime,
    /// An idempotent producer must set its epoch and sequence.
    ProducerState {
        /// The producer id.
        producer: i64,
        /// The field's value.
        producer_epoch: i16,
        /// The field's value.
        base_sequence: i32,
    },

    // The compressed bytes.
    /// The records are not a valid stream of their codec.
    Compressed {
        /// The codec.
        codec: Codec,
    },
    /// The records decompress to more than the reader allows; decompression stopped there.
    Decompressed {
        /// The codec.
        codec: Codec,
        /// Bytes allowed.
        bytes_max: usize,
    },

    // The records.
    /// A record ends within one of its fields.
    RecordTruncated,
    /// A variable-length number that overflows its type.
    Varint {
        /// The maximum encoded size of that type.
        bytes_max: usize,
    },
    /// A length that is negative, or more than the bytes that remain.
    FieldLength {
        /// The declared length.
        length: i32,
        /// Bytes that remain for it.
        remaining_bytes: usize,
    },
    /// A negative number of record headers.
    HeaderCount {
        /// The declared number.
        headers: i32,
    },
    /// A record lies outside the offsets of its batch.
    RecordOffset {
        /// Its offset minus the base offset.
        offset_delta: i32,
        /// The batch's last offset minus the base offset.
        last_offset_delta: i32,
    },
    /// A record has bytes after its last header.
    RecordTrailing {
        /// The number of extra bytes.
        bytes: usize,
    },
    /// The batch has fewer records than its header declares.
    RecordsMissing {
        /// The number of records that the header declares.
        records: u32,
        /// The number of records found.
        found: u32,
    },
    /// The batch has bytes after the last record that its header declares.
    RecordsTrailing {
        /// The number of records that the header declares.
        records: u32,
        /// The number of extra bytes.
        bytes: usize,
    },

    // Errors of our own caller.
    /// A batch under construction outgrew the format's length field.
    Unencodable {
        /// Bytes of the batch.
        batch_bytes: usize,
    },
}

impl fmt::Display for BatchError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Truncated { needed_bytes, given_bytes } => {
                write!(out, "batch cut short: {given_bytes} of {needed_bytes} bytes")
            }
            Self::KeyMissing { record } => {
                write!(out, "record {record} of the batch has no key, which a compacted topic needs")
            }
            Self::Magic { magic } => write!(out, "record format {magic} is not supported, only 2"),
            Self::Length { batch_length } => {
                write!(out, "batch length field {batch_length} is less than the 49 of a header")
            }
            Self::OffsetRange { base_offset, last_offset_delta } => {
                write!(out, "batch at base offset {base_offset} with last offset delta {last_offset_delta}")
            }
            Self::RecordsNegative { records } => write!(out, "batch with {records} records"),
            Self::TrailingBytes { batch_bytes, given_bytes } => {
                write!(out, "{given_bytes} bytes where one batch of {batch_bytes} is expected")
            }
            Self::Crc { stored, computed } => {
                write!(out, "batch checksum {computed:#010x} where its header says {stored:#010x}")
            }
            Self::CodecBits { bits } => write!(out, "no codec has the number {bits}"),
            Self::TooLarge { batch_bytes, batch_bytes_max } => {
                write!(out, "batch of {batch_bytes} bytes, at most {batch_bytes_max} are allowed")
            }
            Self::BaseOffset { base_offset } => {
                write!(out, "produced batch at base offset {base_offset}, must be 0")
            }
            Self::NoRecords => out.write_str("batch without records"),
            Self::OffsetCount { last_offset_delta, records } => {
                write!(out, "produced batch of {records} records with last offset delta {last_offset_delta}")
            }
            Self::Control => out.write_str("control batch from a producer"),
            Self::Transactional => out.write_str("transactional batch without a producer id"),
            Self::LogAppendTime => out.write_str("append time in a batch from a producer"),
            Self::ProducerState { producer, producer_epoch, base_sequence } => write!(
                out,
                "batch of producer {producer} with epoch {producer_epoch} and sequence {base_sequence}",
            ),
            Self::Compressed { codec } => write!(out, "records are not valid {codec}"),
            Self::Decompressed { codec, bytes_max } => {
                write!(out, "{codec} records decompress to more than the {bytes_max} bytes allowed")
            }
            Self::RecordTruncated => out.write_str("record ends within a field"),
            Self::Varint { bytes_max } => {
                write!(out, "variable-length number leaves the range of its {bytes_max} bytes")
            }
            Self::FieldLength { length, remaining_bytes } => {
                write!(out, "record field of length {length} where {remaining_bytes} bytes remain")
            }
            Self::HeaderCount { headers } => write!(out, "record with {headers} headers"),
            Self::RecordOffset { offset_delta, last_offset_delta } => {
                write!(out, "record at offset delta {offset_delta} in a batch up to {last_offset_delta}")
            }
            Self::RecordTrailing { bytes } => write!(out, "{bytes} bytes after the last field of a record"),
            Self::RecordsMissing { records, found } => {
                write!(out, "{found} records in a batch whose header says {records}")
            }
            Self::RecordsTrailing { records, bytes } => {
                write!(out, "{bytes} bytes after the {records} records that the header announces")
            }
            Self::Unencodable { batch_bytes } => {
                write!(out, "batch of {batch_bytes} bytes, the format ends at {}", i32::MAX)
            }
        }
    }
}

impl Error for BatchError {}
