//! The 24-byte header of every native request and response, and the encoding and validated decoding of bodies.
//!
//! | offset | field | |
//! |---|---|---|
//! | 0 | magic `u16` | `0x4d52`, "RM" |
//! | 2 | api `u16` | [`Api`] |
//! | 4 | flags `u8` | bit 0: set in a response; the others are 0 |
//! | 5 | reserved `u8` | 0 |
//! | 6 | error `u16` | [`ErrorCode`] of a response; 0 in a request |
//! | 8 | correlation `u32` | chosen by the client, echoed in the response |
//! | 12 | body_length `u32` | bytes of the rkyv-archived body that follows the header |
//! | 16 | payload_length `u32` | bytes of record batches that follow the body |
//! | 20 | crc `u32` | CRC-32C over bytes 0..20 and the body; batches in the payload carry their own |
//!
//! All numbers are little-endian.

use core::fmt;

use bytes::Bytes;
use rkyv::api::high::{HighDeserializer, HighSerializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::{Failure, Fallible, Strategy};
use rkyv::ser::Writer;
use rkyv::ser::allocator::ArenaHandle;
use rkyv::vec::{ArchivedVec, VecResolver};
use rkyv::with::{AsVec, With};
use rkyv::{Archive, Deserialize, Place, Serialize, SerializeUnsized};

pub use super::api::Api;
use super::errors::ErrorCode;
use super::messages::ErrorBody;

/// Size of a frame header in bytes.
pub const HEADER_BYTES: usize = 24;

/// The protocol version that this code speaks.
pub const PROTOCOL_VERSION: u8 = 1;

/// Maximum body size. Far more than a request needs, so that the metadata of a million partitions fits.
pub const BODY_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Default maximum frame size, including the header: one batch of the maximum 16 MiB plus overhead.
pub const FRAME_BYTES_MAX_DEFAULT: u32 = 16 * 1024 * 1024 + 64 * 1024;

/// The first bytes of every frame. No other client protocol starts with them.
pub const FIRST_BYTES: [u8; 2] = MAGIC.to_le_bytes();

const MAGIC: u16 = 0x4d52;
const FLAG_RESPONSE: u8 = 1;
const CRC_AT: usize = 20;

const _: () = assert!(CRC_AT + 4 == HEADER_BYTES);
const _: () = assert!(BODY_BYTES_MAX < FRAME_BYTES_MAX_DEFAULT);

/// The decoded 24-byte header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// The [`Api`] number, kept raw so that a request from a newer version can still get an error response.
    pub api: u16,
    /// Whether the frame is a response.
    pub is_response: bool,
    /// The [`ErrorCode`] number of a response. If it is not 0, the body is an [`ErrorBody`].
    pub error: u16,
    /// Chosen by the client and echoed in the response.
    pub correlation: u32,
    /// Bytes of the body.
    pub body_length: u32,
    /// Bytes of the payload.
    pub payload_length: u32,
}

impl FrameHeader {
    /// Parses the header at the start of `bytes`. Returns `None` if fewer than [`HEADER_BYTES`] are available.
    ///
    /// The checksum also covers the body, so it is not verified here. Until [`split`] or [`FrameHeader::verify`] has checked it, use the
    /// lengths only to decide how much to receive.
    ///
    /// # Errors
    /// [`FrameError::BadMagic`] or [`FrameError::UnknownFlags`] if the peer does not speak this protocol.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<Option<Self>, FrameError> {
        let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let magic = u16_at(header, 0);
        if magic != MAGIC {
            return Err(FrameError::BadMagic { found: magic });
        }
        let (flags, reserved) = (header[4], header[5]);
        if flags & !FLAG_RESPONSE != 0 || reserved != 0 {
            return Err(FrameError::UnknownFlags { flags, reserved });
        }
        Ok(Some(Self {
            api: u16_at(header, 2),
            is_response: flags & FLAG_RESPONSE != 0,
            error: u16_at(header, 6),
            correlation: u32_at(header, 8),
            body_length: u32_at(header, 12),
            payload_length: u32_at(header, 16),
        }))
    }

    /// Returns the size of the whole frame: header, body and payload.
    pub const fn frame_bytes(&self) -> u64 {
        HEADER_BYTES as u64 + self.body_length as u64 + self.payload_length as u64
    }

    /// Rejects a frame larger than `frame_bytes_max` or a body larger than [`BODY_BYTES_MAX`], before memory is allocated for it.
    ///
    /// # Errors
    /// [`FrameError::TooLarge`].
    pub const fn check_size(&self, frame_bytes_max: u32) -> Result<(), FrameError> {
        if self.frame_bytes() > frame_bytes_max as u64 {
            return Err(FrameError::TooLarge { bytes: self.frame_bytes(), max: frame_bytes_max });
        }
        if self.body_length > BODY_BYTES_MAX {
            return Err(FrameError::TooLarge { bytes: self.body_length as u64, max: BODY_BYTES_MAX });
        }
        Ok(())
    }

    /// Verifies the checksum of header and body. `bytes` must start with the header and contain the whole body. For callers that receive a
    /// large payload into a separate buffer; [`split`] verifies whole frames.
    ///
    /// # Errors
    /// [`FrameError::BadCrc`].
    ///
    /// # Panics
    /// Panics if `bytes` is shorter than the header and body.
    #[inline(always)]
    pub fn verify(&self, bytes: &[u8]) -> Result<(), FrameError> {
        let body = &bytes[HEADER_BYTES..HEADER_BYTES + self.body_length as usize];
        let (stored, computed) = (u32_at(bytes, CRC_AT), checksum(&bytes[..CRC_AT], body));
        if stored == computed { Ok(()) } else { Err(FrameError::BadCrc { stored, computed }) }
    }
}

/// A whole frame, borrowed from the bytes that were received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Its header.
    pub header: FrameHeader,
    /// The archived body, not yet validated: see [`access`] and [`decode`].
    pub body: &'a [u8],
    /// Record batches, untouched.
    pub payload: &'a [u8],
}

/// A type that can be the body of a frame: any struct in [`messages`](super::messages).
pub trait Body:
    Sized
    + Archive<
        Archived: for<'a> CheckBytes<HighValidator<'a, Failure>>
                      + Deserialize<Self, HighDeserializer<Failure>>,
    > + for<'a> Serialize<HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>>
{
}

impl<T> Body for T where
    T: Archive<
            Archived: for<'a> CheckBytes<HighValidator<'a, Failure>>
                          + Deserialize<T, HighDeserializer<Failure>>,
        > + for<'a> Serialize<HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>>
{
}

/// Returns the frame at the start of `bytes` and its length, or `None` if more bytes are needed.
///
/// # Errors
/// Returns an error if the peer does not speak the protocol, the frame exceeds `frame_bytes_max`, or its checksum is wrong. The rest of the
/// stream cannot be trusted, so the connection must be closed.
#[inline(always)]
pub fn split(bytes: &[u8], frame_bytes_max: u32) -> Result<Option<(Frame<'_>, usize)>, FrameError> {
    let Some(header) = FrameHeader::parse(bytes)? else {
        return Ok(None);
    };
    header.check_size(frame_bytes_max)?;
    // Fits: no more than `frame_bytes_max`, which is a `u32`.
    let frame_bytes = header.frame_bytes() as usize;
    let Some(frame) = bytes.get(..frame_bytes) else {
        return Ok(None);
    };
    header.verify(frame)?;
    let (body, payload) = frame[HEADER_BYTES..].split_at(header.body_length as usize);
    Ok(Some((Frame { header, body, payload }, frame_bytes)))
}

/// Returns the body in place, after validating every length, pointer and string in it.
///
/// # Errors
/// [`FrameError::Malformed`] if the body is not an archived `T`.
#[inline]
pub fn access<T: Body>(body: &[u8]) -> Result<&T::Archived, FrameError> {
    rkyv::access::<T::Archived, Failure>(body).map_err(|Failure| FrameError::Malformed)
}

/// Deserializes the body into an owned value.
///
/// # Errors
/// [`FrameError::Malformed`] if the body is not an archived `T`.
#[inline]
pub fn decode<T: Body>(body: &[u8]) -> Result<T, FrameError> {
    let archived = access::<T>(body)?;
    rkyv::deserialize::<T, Failure>(archived).map_err(|Failure| FrameError::Malformed)
}

/// Encodes header and body into one buffer. The caller must send `payload_length` bytes of batches after it.
///
/// `error` is 0 in requests and successful responses. A body larger than [`BODY_BYTES_MAX`] is still encoded; the receiver rejects it.
///
/// # Panics
/// Panics if the body does not fit 32-bit lengths, which is far beyond any real body.
pub fn encode<T: Body>(
    api: u16,
    response: bool,
    error: u16,
    correlation: u32,
    body: &T,
    payload_length: u32,
) -> Bytes {
    Bytes::from(encode_in(Vec::new(), (api, response, error, correlation), body, payload_length))
}

/// Like [`encode`], in the memory of `frame`.
pub(crate) fn encode_in<T: for<'a> Serialize<HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>>>(
    mut frame: Vec<u8>,
    header: (u16, bool, u16, u32),
    body: &T,
    payload_length: u32,
) -> Vec<u8> {
    frame.clear();
    frame.reserve(FRAME_CAPACITY);
    frame.extend_from_slice(&[0; HEADER_BYTES]);
    // Only a body beyond the reach of 32-bit pointers can fail to serialise into memory.
    let mut frame =
        rkyv::api::high::to_bytes_in::<_, Failure>(body, frame).expect("a body within 32-bit lengths");
    write_header(&mut frame, header, payload_length);
    frame
}

/// Fills in the zeroed header of `frame`, which ends with the body.
#[inline(always)]
pub(crate) fn write_header(
    frame: &mut [u8],
    (api, response, error, correlation): (u16, bool, u16, u32),
    payload_length: u32,
) {
    let body_length = u32::try_from(frame.len() - HEADER_BYTES).expect("a body within 32-bit lengths");
    frame[0..2].copy_from_slice(&MAGIC.to_le_bytes());
    frame[2..4].copy_from_slice(&api.to_le_bytes());
    frame[4] = if response { FLAG_RESPONSE } else { 0 };
    frame[6..8].copy_from_slice(&error.to_le_bytes());
    frame[8..12].copy_from_slice(&correlation.to_le_bytes());
    frame[12..16].copy_from_slice(&body_length.to_le_bytes());
    frame[16..20].copy_from_slice(&payload_length.to_le_bytes());
    let crc = checksum(&frame[..CRC_AT], &frame[HEADER_BYTES..]);
    frame[CRC_AT..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
}

/// Encodes the response to a request that failed as a whole.
pub fn encode_error(api: u16, correlation: u32, error: ErrorCode, message: impl Into<String>) -> Bytes {
    encode(api, true, error.number(), correlation, &ErrorBody { message: message.into() }, 0)
}

/// The reason a frame is invalid or its body does not match its API. The peer is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameError {
    /// The first two bytes are not those of this protocol.
    BadMagic {
        /// The value found instead.
        found: u16,
    },
    /// Bits are set that this version does not define.
    UnknownFlags {
        /// The flags.
        flags: u8,
        /// The reserved byte.
        reserved: u8,
    },
    /// The header or body was corrupted in transit.
    BadCrc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// The frame or its body is larger than what is accepted.
    TooLarge {
        /// The size in bytes.
        bytes: u64,
        /// The limit in bytes.
        max: u32,
    },
    /// The body is not an archive of the expected type.
    Malformed,
}

impl FrameError {
    /// Returns the error code to respond with before closing the connection.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::BadMagic { .. } | Self::UnknownFlags { .. } | Self::BadCrc { .. } | Self::Malformed => {
                ErrorCode::MalformedRequest
            }
        }
    }
}

impl fmt::Display for FrameError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadMagic { found } => {
                write!(out, "not the native protocol: begins with {found:#06x} instead of {MAGIC:#06x}")
            }
            Self::UnknownFlags { flags, reserved } => {
                write!(out, "flags {flags:#04x} {reserved:#04x} are of a newer protocol version")
            }
            Self::BadCrc { stored, computed } => {
                write!(out, "checksum is {computed:#010x} instead of {stored:#010x}: corrupted in transit")
            }
            Self::TooLarge { bytes, max } => write!(out, "{bytes} bytes, above the limit of {max}"),
            Self::Malformed => out.write_str("body cannot be parsed"),
        }
    }
}

impl std::error::Error for FrameError {}

/// Initial capacity, large enough to encode the header and body of a typical request with one allocation.
const FRAME_CAPACITY: usize = 256;

#[inline(always)]
fn checksum(header: &[u8], body: &[u8]) -> u32 {
    crate::crc::checksum_of_two(header.first_chunk::<CRC_AT>().expect("a whole header"), body)
}

#[inline]
fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

#[inline]
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// The fields of a request that its response echoes.
#[derive(Clone, Copy, Debug)]
pub struct NativeHeader {
    /// The number of the API.
    pub api: u16,
    /// The client's number for the request.
    pub correlation: u32,
}

impl NativeHeader {
    /// Returns the fields of the request in `frame`.
    pub fn of(frame: &Frame<'_>) -> Self {
        Self { api: frame.header.api, correlation: frame.header.correlation }
    }

    /// Encodes a successful response.
    pub fn encode<T: Body>(self, response: &T) -> Bytes {
        encode(self.api, true, 0, self.correlation, response, 0)
    }

    /// Encodes a successful response into `buffer`. The caller must send `payload_length` bytes of batches after it.
    pub fn encode_in<T: Body>(self, buffer: Vec<u8>, response: &T, payload_length: u32) -> Vec<u8> {
        encode_in(buffer, (self.api, true, 0, self.correlation), response, payload_length)
    }

    /// Like [`encode_in`](Self::encode_in), for a response whose only field is the list `parts`.
    pub fn encode_parts_in<T: Body>(self, buffer: Vec<u8>, parts: &[T], payload_length: u32) -> Vec<u8> {
        let response = With::<_, AsVec>::cast(&parts);
        encode_in(buffer, (self.api, true, 0, self.correlation), response, payload_length)
    }

    /// Like [`encode_parts_in`](Self::encode_parts_in), for one part that has no lists and no payload.
    pub fn encode_part_in<T: Serialize<Strategy<Vec<u8>, Failure>>>(
        self,
        mut buffer: Vec<u8>,
        part: &T,
    ) -> Vec<u8> {
        buffer.clear();
        buffer.extend_from_slice(&[0; HEADER_BYTES]);
        rkyv::api::serialize_using::<_, Failure>(&OnePart(part), &mut buffer)
            .expect("a body within 32-bit lengths");
        write_header(&mut buffer, (self.api, true, 0, self.correlation), 0);
        buffer
    }
}

/// Is archived as a list of one element, without the scratch space that longer lists need.
struct OnePart<'a, T>(&'a T);

impl<T: Archive> Archive for OnePart<'_, T> {
    type Archived = ArchivedVec<T::Archived>;
    type Resolver = VecResolver;

    fn resolve(&self, resolver: VecResolver, out: Place<Self::Archived>) {
        ArchivedVec::resolve_from_len(1, resolver, out);
    }
}

impl<T: Serialize<S>, S: Fallible + Writer + ?Sized> Serialize<S> for OnePart<'_, T> {
    fn serialize(&self, serializer: &mut S) -> Result<VecResolver, S::Error> {
        self.0.serialize_unsized(serializer).map(VecResolver::from_pos)
    }
}

#[cfg(test)]
mod tests;
