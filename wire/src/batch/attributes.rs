//! The attribute bits of a batch.

use super::{BatchError, Codec};

/// The attribute bits of a batch; bits 7 to 15 have no meaning yet and are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub u16);

/// What the timestamps of a batch mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// Each record carries the time its producer gave it.
    CreateTime,
    /// The broker wrote the time of the append into `max_timestamp`, and it holds for every record (KIP-32).
    LogAppendTime,
}

pub(super) const CODEC_MASK: u16 = 0b111;
const LOG_APPEND_TIME: u16 = 1 << 3;
const TRANSACTIONAL: u16 = 1 << 4;
const CONTROL: u16 = 1 << 5;
const DELETE_HORIZON: u16 = 1 << 6;

impl Attributes {
    /// The attributes of a transactional batch.
    pub(super) const OF_TRANSACTION: Self = Self(TRANSACTIONAL);
    /// The attributes of a transaction marker.
    pub(super) const OF_MARKER: Self = Self(TRANSACTIONAL | CONTROL);

    /// A plain batch of `codec` with timestamps from its producer.
    pub const fn with_codec(codec: Codec) -> Self {
        Self(codec.bits() as u16)
    }

    /// Returns these attributes with the timestamp type `LogAppendTime`.
    pub(super) const fn with_append_time(self) -> Self {
        Self(self.0 | LOG_APPEND_TIME)
    }

    /// Returns these attributes with the delete horizon flag, which makes the base timestamp the time at which tombstones may be removed.
    pub(super) const fn with_delete_horizon(self) -> Self {
        Self(self.0 | DELETE_HORIZON)
    }

    /// Returns the records' compression codec.
    ///
    /// # Errors
    /// [`BatchError::CodecBits`] for the three values that name no codec.
    pub fn codec(self) -> Result<Codec, BatchError> {
        let bits = (self.0 & CODEC_MASK) as u8;
        Codec::from_bits(bits).ok_or(BatchError::CodecBits { bits })
    }

    /// What the timestamps mean.
    pub const fn timestamp_type(self) -> TimestampType {
        if self.0 & LOG_APPEND_TIME == 0 { TimestampType::CreateTime } else { TimestampType::LogAppendTime }
    }

    /// Whether the batch belongs to a transaction.
    pub const fn is_transactional(self) -> bool {
        self.0 & TRANSACTIONAL != 0
    }

    /// Whether the batch holds markers written by a broker, which consumers skip.
    pub const fn is_control(self) -> bool {
        self.0 & CONTROL != 0
    }

    /// Whether the base timestamp is the time at which tombstones may be removed (KIP-534).
    pub const fn has_delete_horizon(self) -> bool {
        self.0 & DELETE_HORIZON != 0
    }
}
