//! Reads fields from the front of a message, with bounds checks.

use super::{DecodeError, RepairedTexts};

/// Maximum total number of array elements in a request. A request for 16,000 partitions uses a quarter of it.
pub const ELEMENTS_MAX: u32 = 128 * 1024;

/// Maximum string length. This is Kafka's limit, which also applies to flexible versions.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Truncates `text` to `TEXT_BYTES_MAX` at a character boundary.
pub(super) fn cut(text: &str) -> &str {
    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let end = (0..=TEXT_BYTES_MAX).rfind(|&end| text.is_char_boundary(end));
    &text[..end.unwrap_or(0)]
}

/// A cursor over the unread part of a message of a known version.
#[derive(Debug)]
pub(in crate::kafka) struct Reader<'a> {
    bytes: &'a [u8],
    version: i16,
    flexible: bool,
    elements_left: u32,
    elements_max: u32,
    /// Storage for strings that are not valid UTF-8. If `None`, such strings are an error.
    repaired: Option<&'a RepairedTexts>,
}

impl<'a> Reader<'a> {
    /// Creates a reader for a message of `version` whose arrays may have `elements_max` elements in total.
    pub(in crate::kafka) fn new(bytes: &'a [u8], version: i16, flexible: bool, elements_max: u32) -> Self {
        Self { bytes, version, flexible, elements_left: elements_max, elements_max, repaired: None }
    }

    /// Makes the reader decode invalid UTF-8 lossily, as Kafka does, storing the strings in `repaired`.
    pub(in crate::kafka) fn repairing(self, repaired: &'a RepairedTexts) -> Self {
        Self { repaired: Some(repaired), ..self }
    }

    pub(in crate::kafka) fn version(&self) -> i16 {
        self.version
    }

    /// Returns the unread bytes.
    pub(in crate::kafka) fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    pub(in crate::kafka) fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let Some((taken, rest)) = self.bytes.split_at_checked(length) else {
            return Err(self.truncated(length));
        };
        self.bytes = rest;
        Ok(taken)
    }

    pub(in crate::kafka) fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], DecodeError> {
        let Some((&taken, rest)) = self.bytes.split_first_chunk() else {
            return Err(self.truncated(LENGTH));
        };
        self.bytes = rest;
        Ok(taken)
    }

    /// Reads an unsigned varint: 7 bits per byte, least significant first.
    pub(in crate::kafka) fn varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0_u64;
        for position in 0..5 {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                return u32::try_from(value).map_err(|_| DecodeError::Varint);
            }
        }
        Err(DecodeError::Varint)
    }

    /// Reads a string. Its length prefix has 16 bits, except in flexible versions.
    pub(in crate::kafka) fn text(&mut self) -> Result<Option<&'a str>, DecodeError> {
        let length =
            if self.flexible { self.compact_length()? } else { i64::from(i16::from_be_bytes(self.array()?)) };
        if length > TEXT_BYTES_MAX as i64 {
            return Err(DecodeError::Length { length });
        }
        let Some(length) = present(length)? else { return Ok(None) };
        let bytes = self.take(length)?;
        if let Some(text) = as_text(bytes) {
            return Ok(Some(text));
        }
        let (text, rest) = self.repaired.ok_or(DecodeError::Text)?.keep(bytes);
        self.repaired = Some(rest);
        Ok(Some(cut(text)))
    }

    /// Reads length-prefixed bytes.
    pub(in crate::kafka) fn bytes(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = self.length()?;
        present(length)?.map(|length| self.take(length)).transpose()
    }

    /// Reads the element count of an array whose elements take at least `element_bytes_min` bytes each.
    #[inline]
    pub(in crate::kafka) fn count(&mut self, element_bytes_min: usize) -> Result<Option<usize>, DecodeError> {
        let length = self.length()?;
        let Some(count) = present(length)? else { return Ok(None) };
        let needed_bytes = count.saturating_mul(element_bytes_min.max(1));
        if needed_bytes > self.bytes.len() {
            return Err(self.truncated(needed_bytes));
        }
        let left = u32::try_from(count).ok().and_then(|count| self.elements_left.checked_sub(count));
        self.elements_left = left.ok_or(DecodeError::TooManyElements { elements_max: self.elements_max })?;
        Ok(Some(count))
    }

    /// Returns whether there are any of the tagged fields that end every structure in a flexible version. Reads an empty list.
    #[inline]
    pub(in crate::kafka) fn has_tagged_fields(&mut self) -> bool {
        if self.flexible
            && let [0, rest @ ..] = self.bytes
        {
            self.bytes = rest;
            return false;
        }
        self.flexible
    }

    #[inline]
    pub(in crate::kafka) fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        if self.has_tagged_fields() { self.each_tagged_field(&mut |_, _| Ok(false)) } else { Ok(()) }
    }

    /// Reads the tagged fields that there [are](Self::has_tagged_fields). `read` returns whether it knows the field; unknown fields are
    /// skipped. Compiled once for all structures.
    pub(in crate::kafka) fn each_tagged_field(
        &mut self,
        read: &mut dyn FnMut(u32, &mut Self) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let size = self.varint()? as usize;
            let value = self.take(size)?;
            let behind = core::mem::replace(&mut self.bytes, value);
            let known = read(tag, self)?;
            let left_bytes = core::mem::replace(&mut self.bytes, behind).len();
            if known && left_bytes > 0 {
                return Err(DecodeError::TaggedField { tag, left_bytes });
            }
        }
        Ok(())
    }

    fn length(&mut self) -> Result<i64, DecodeError> {
        if self.flexible { self.compact_length() } else { Ok(i64::from(i32::from_be_bytes(self.array()?))) }
    }

    /// Reads a compact length: flexible versions encode the length plus one, and null as 0.
    fn compact_length(&mut self) -> Result<i64, DecodeError> {
        Ok(i64::from(self.varint()?) - 1)
    }

    fn truncated(&self, needed_bytes: usize) -> DecodeError {
        DecodeError::Truncated { needed_bytes, left_bytes: self.bytes.len() }
    }
}

/// Converts a decoded length, mapping -1 (null) to `None`.
fn present(length: i64) -> Result<Option<usize>, DecodeError> {
    match length {
        -1 => Ok(None),
        _ => usize::try_from(length).map(Some).map_err(|_| DecodeError::Length { length }),
    }
}

/// Returns the bytes as text if they are valid UTF-8. Most are a few ASCII characters, which are checked in a fifth of the instructions.
#[inline]
#[expect(unsafe_code, reason = "the standard library cannot convert ASCII without validating it again")]
pub(in crate::kafka) fn as_text(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: ASCII is valid UTF-8.
        return Some(unsafe { core::str::from_utf8_unchecked(bytes) });
    }
    core::str::from_utf8(bytes).ok()
}
