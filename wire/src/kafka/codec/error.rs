//! Errors from decoding a message.

use core::fmt;

use crate::kafka::Api;

/// The reason a received message is malformed. The peer is at fault, and nothing is known about its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The input ends inside a field, or is too short for the declared number of elements.
    Truncated {
        /// Minimum size of the field or the elements, in bytes.
        needed_bytes: usize,
        /// Bytes that are left.
        left_bytes: usize,
    },
    /// A negative length that does not mean null, or a string longer than 32,767 bytes.
    Length {
        /// The decoded length.
        length: i64,
    },
    /// A variable-length number of more than 32 bits.
    Varint,
    /// Null in a field that is not nullable.
    Null,
    /// A string that is not valid UTF-8.
    Text,
    /// More elements than one request may have.
    TooManyElements {
        /// The limit.
        elements_max: u32,
    },
    /// A tagged field is shorter than its declared size.
    TaggedField {
        /// Its tag.
        tag: u32,
        /// Bytes of the field that were not consumed.
        left_bytes: usize,
    },
    /// No API has this key.
    UnknownApi {
        /// The key.
        key: i16,
    },
    /// The API has no such version.
    UnsupportedVersion {
        /// The API.
        api: Api,
        /// The version.
        version: i16,
    },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated { needed_bytes, left_bytes } => {
                write!(out, "{left_bytes} bytes are left where at least {needed_bytes} should follow")
            }
            Self::Length { length } => write!(out, "a length of {length}"),
            Self::Varint => out.write_str("a variable-length number of more than 32 bits"),
            Self::Null => out.write_str("null where a value has to be"),
            Self::Text => out.write_str("a text that is not UTF-8"),
            Self::TooManyElements { elements_max } => {
                write!(out, "more than the {elements_max} elements that a request may have")
            }
            Self::TaggedField { tag, left_bytes } => {
                write!(out, "tagged field {tag} ends {left_bytes} bytes before the size that it announces")
            }
            Self::UnknownApi { key } => write!(out, "no API has the key {key}"),
            Self::UnsupportedVersion { api, version } => {
                let versions = api.versions();
                write!(out, "{api} has versions {} to {}, not {version}", versions.start(), versions.end())
            }
        }
    }
}

impl core::error::Error for DecodeError {}
