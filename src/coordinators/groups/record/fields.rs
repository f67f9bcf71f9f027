//! Encodes and decodes record fields: big-endian numbers, and length-prefixed strings and bytes.

use core::time::Duration;

use super::{TEXT_BYTES_MAX, UnreadableRecord};

/// The initial capacity, enough for the key or value of most offsets with one allocation.
const CAPACITY: usize = 64;

/// Writes a key or value, which begins with its version.
#[derive(Debug)]
pub(super) struct Writer {
    bytes: Vec<u8>,
    /// Whether the flexible encoding is used, as in [`Reader`].
    flexible: bool,
}

impl Writer {
    pub(super) fn new(version: i16) -> Self {
        let mut bytes = Vec::with_capacity(CAPACITY);
        bytes.extend_from_slice(&version.to_be_bytes());
        Self { bytes, flexible: false }
    }

    /// Creates a writer for a flexible version, in which lengths are varints and structures end with tagged fields.
    pub(super) fn flexible(version: i16) -> Self {
        Self { flexible: true, ..Self::new(version) }
    }

    /// Creates a writer for the contents of a tagged field.
    pub(super) fn tagged() -> Self {
        Self { bytes: Vec::new(), flexible: true }
    }

    pub(super) fn i8(&mut self, number: i8) {
        self.bytes.extend_from_slice(&number.to_be_bytes());
    }

    pub(super) fn uuid(&mut self, id: [u8; 16]) {
        self.bytes.extend_from_slice(&id);
    }

    pub(super) fn i32(&mut self, number: i32) {
        self.bytes.extend_from_slice(&number.to_be_bytes());
    }

    pub(super) fn i64(&mut self, number: i64) {
        self.bytes.extend_from_slice(&number.to_be_bytes());
    }

    /// Writes a duration, saturating at the largest one that fits.
    pub(super) fn milliseconds(&mut self, span: Duration) {
        self.i32(i32::try_from(span.as_millis()).unwrap_or(i32::MAX));
    }

    pub(super) fn count(&mut self, count: usize) {
        if self.flexible {
            self.varint(count + 1);
        } else {
            self.i32(i32::try_from(count).expect("what a record holds was bounded when it was taken"));
        }
    }

    pub(super) fn text(&mut self, text: &str) {
        assert!(text.len() <= TEXT_BYTES_MAX, "text was measured when it was taken");
        if self.flexible {
            self.varint(text.len() + 1);
        } else {
            self.bytes.extend_from_slice(&(text.len() as i16).to_be_bytes());
        }
        self.bytes.extend_from_slice(text.as_bytes());
    }

    pub(super) fn optional_text(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.text(text),
            None if self.flexible => self.varint(0),
            None => self.bytes.extend_from_slice(&(-1_i16).to_be_bytes()),
        }
    }

    /// Ends a structure without tagged fields.
    pub(super) fn end_structure(&mut self) {
        self.varint(0);
    }

    /// Ends a structure with these tagged fields.
    pub(super) fn end_structure_with(&mut self, fields: impl IntoIterator<Item = (usize, Self)>) {
        let fields: Vec<(usize, Self)> = fields.into_iter().collect();
        self.varint(fields.len());
        for (tag, field) in fields {
            self.varint(tag);
            self.varint(field.bytes.len());
            self.bytes.extend_from_slice(&field.bytes);
        }
    }

    fn varint(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

/// Reads what a [`Writer`] wrote, without trusting the input.
#[derive(Debug)]
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    /// Lengths are varints, and each structure ends with tagged fields (KIP-482).
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Reads the version and returns it with a reader for the rest, which is flexible from version `flexible_from` on.
    pub(super) fn new(bytes: &'a [u8], flexible_from: i16) -> Result<(i16, Self), UnreadableRecord> {
        let mut reader = Self { rest: bytes, flexible: false };
        let version = reader.i16()?;
        reader.flexible = version >= flexible_from;
        Ok((version, reader))
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], UnreadableRecord> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(UnreadableRecord::Malformed)?;
        self.rest = rest;
        Ok(*array)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], UnreadableRecord> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(UnreadableRecord::Malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    pub(super) const fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn i8(&mut self) -> Result<i8, UnreadableRecord> {
        self.array().map(i8::from_be_bytes)
    }

    pub(super) fn uuid(&mut self) -> Result<[u8; 16], UnreadableRecord> {
        self.array()
    }

    fn i16(&mut self) -> Result<i16, UnreadableRecord> {
        self.array().map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32, UnreadableRecord> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64, UnreadableRecord> {
        self.array().map(i64::from_be_bytes)
    }

    fn varint(&mut self) -> Result<usize, UnreadableRecord> {
        let mut number = 0;
        for shift in (0..32).step_by(7) {
            let [byte] = self.array()?;
            number |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(UnreadableRecord::Malformed)
    }

    /// Reads a length prefix. Returns `None` for a null value.
    fn length(
        &mut self,
        fixed: impl FnOnce(&mut Self) -> Result<i32, UnreadableRecord>,
    ) -> Result<Option<usize>, UnreadableRecord> {
        if self.flexible {
            self.varint().map(|length| length.checked_sub(1))
        } else {
            fixed(self).map(|length| usize::try_from(length).ok())
        }
    }

    pub(super) fn milliseconds(&mut self) -> Result<Duration, UnreadableRecord> {
        Ok(Duration::from_millis(u64::try_from(self.i32()?).unwrap_or(0)))
    }

    pub(super) fn count(&mut self) -> Result<usize, UnreadableRecord> {
        Ok(self.length(Self::i32)?.unwrap_or(0))
    }

    pub(super) fn text(&mut self) -> Result<&'a str, UnreadableRecord> {
        self.optional_text()?.ok_or(UnreadableRecord::Malformed)
    }

    pub(super) fn optional_text(&mut self) -> Result<Option<&'a str>, UnreadableRecord> {
        let Some(length) = self.length(|reader| reader.i16().map(i32::from))? else { return Ok(None) };
        str::from_utf8(self.take(length)?).map(Some).map_err(|_| UnreadableRecord::Malformed)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], UnreadableRecord> {
        let length = self.length(Self::i32)?.ok_or(UnreadableRecord::Malformed)?;
        self.take(length)
    }

    /// Ends a structure, skipping its tagged fields.
    pub(super) fn end_structure(&mut self) -> Result<(), UnreadableRecord> {
        self.end_structure_with([])?;
        Ok(())
    }

    /// Ends a structure and returns a reader for each field in `tags` that is present. Other tagged fields are skipped.
    pub(super) fn end_structure_with<const TAGS: usize>(
        &mut self,
        tags: [usize; TAGS],
    ) -> Result<[Option<Self>; TAGS], UnreadableRecord> {
        let mut found = [const { None }; TAGS];
        if self.flexible {
            for _ in 0..self.varint()? {
                let known = self.varint()?;
                let length = self.varint()?;
                let rest = self.take(length)?;
                if let Some(index) = tags.iter().position(|&tag| tag == known) {
                    found[index] = Some(Self { rest, flexible: true });
                }
            }
        }
        Ok(found)
    }
}
