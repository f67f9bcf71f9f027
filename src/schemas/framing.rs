//! How a record names its schemas, and the integers of binary payloads.

use core::fmt;

use uuid::Uuid;

use crate::Malformed;

pub(crate) const TRUNCATED: Malformed = "it ends too early";
pub(crate) const TOO_DEEP: Malformed = "it is nested too deeply";
pub(crate) const NOT_UTF_8: Malformed = "a string is not UTF-8";
pub(crate) const TOO_LARGE: Malformed = "it is too large to show";

/// The part of a record that a schema describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// Identifies a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// The id that the registry has given it.
    Number(i32),
    /// The hash of its content.
    Guid(Uuid),
}

/// A key or a value, after its schema's id.
#[derive(Clone, Copy, Debug)]
pub struct Payload<'a> {
    /// What follows the id, if that is in a header. For Protobuf, the position of the message follows the id.
    pub(crate) header: Option<&'a [u8]>,
    pub(crate) bytes: &'a [u8],
}

impl Part {
    /// Returns `key` or `value`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// Returns the header that can have the id in place of the first bytes.
    pub const fn header(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }

    /// Separates the schema's id from this part of a record.
    #[inline]
    pub fn split<'a>(
        self,
        bytes: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<(SchemaId, Payload<'a>)> {
        let header = headers.filter(|(name, _)| *name == self.header()).last().and_then(|(_, value)| value);
        let (id, rest) = match header.unwrap_or(bytes) {
            [0, rest @ ..] => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest))?,
            [1, rest @ ..] => {
                rest.split_first_chunk().map(|(id, rest)| (SchemaId::Guid(Uuid::from_bytes(*id)), rest))?
            }
            _ => return None,
        };
        Some((
            id,
            if header.is_some() {
                Payload { header: Some(rest), bytes }
            } else {
                Payload { header, bytes: rest }
            },
        ))
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(out),
            Self::Guid(guid) => guid.fmt(out),
        }
    }
}

#[inline]
pub(crate) fn read_varint(input: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for index in 0..10 {
        let &byte = input.split_off_first().ok_or(TRUNCATED)?;
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err("a number is out of range")
}

#[inline]
pub(crate) fn read_zigzag(input: &mut &[u8]) -> Result<i64, Malformed> {
    read_varint(input).map(|value| (value >> 1).cast_signed() ^ -(value & 1).cast_signed())
}

#[inline]
pub(crate) fn read_bytes<'a>(input: &mut &'a [u8], length: u64) -> Result<&'a [u8], Malformed> {
    usize::try_from(length).ok().and_then(|length| input.split_off(..length)).ok_or(TRUNCATED)
}

#[inline]
pub(crate) fn check_utf_8(bytes: &[u8]) -> Result<(), Malformed> {
    if bytes.is_ascii() || str::from_utf8(bytes).is_ok() { Ok(()) } else { Err(NOT_UTF_8) }
}
