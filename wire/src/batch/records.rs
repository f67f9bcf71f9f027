//! Reads the records of a batch, in place or, if they are compressed, from one buffer.

use core::fmt;
use core::iter::FusedIterator;
use std::borrow::Cow;

use super::varint::{read_i32, read_i64};
use super::{BatchError, BatchHeader, Codec, HEADER_BYTES, TimestampType};
use crate::ids::{Offset, TimestampMs};

/// A reader of one batch's records, which it borrows in place or decompresses into its own buffer.
///
/// [`next`](Self::next) returns one borrowed record at a time, and [`records`](Self::records) returns an iterator.
#[derive(Clone, Debug)]
pub struct RecordReader<'a> {
    header: BatchHeader,
    body: Cow<'a, [u8]>,
    position: RecordPosition,
    ended: bool,
}

/// A position between the records of a batch. The default is before the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordPosition {
    bytes: usize,
    records: u32,
}

impl RecordPosition {
    /// Returns the number of records before this position.
    pub const fn records(self) -> u32 {
        self.records
    }
}

/// An iterator over the records of a batch, in order.
///
/// Malformed bytes yield one error, after the valid records before them, and end the iteration. It ends without an error only if the batch
/// holds exactly the records that its header declares and nothing else.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: BatchHeader,
    rest: &'a [u8],
    found: u32,
    ended: bool,
}

/// A record, borrowed from its batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The record's offset in the partition. It derives from the batch's base offset, so it starts at 0 before the batch is stamped.
    pub offset: Offset,
    /// The time its producer gave it, or the batch's time of append.
    pub timestamp: TimestampMs,
    /// The key; absent is not the same as empty.
    pub key: Option<&'a [u8]>,
    /// The value. `None` is a tombstone on compacted topics.
    pub value: Option<&'a [u8]>,
    /// The headers.
    pub headers: Headers<'a>,
}

/// A lazily decoding iterator over the (key, value) headers of a record, in order and including duplicates.
///
/// Keys should be UTF-8, but are returned as their producer wrote them.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Headers<'a> {
    rest: &'a [u8],
    remaining: u32,
    has_reserved: bool,
}

impl<'a> RecordReader<'a> {
    /// Opens `batch`, which must be exactly one batch. Compressed records are decompressed immediately, to at most `decompressed_bytes_max`
    /// bytes. Uncompressed records are neither copied nor limited.
    ///
    /// The checksum is not verified: see [`check`](super::check). Reading arbitrary bytes is safe.
    ///
    /// # Errors
    /// Returns the errors of [`BatchHeader::parse`] and [`Codec::decompress`]; [`BatchError::Truncated`] or [`BatchError::TrailingBytes`]
    /// if the batch does not end where `batch` does; [`BatchError::CodecBits`].
    pub fn new(batch: &'a [u8], decompressed_bytes_max: usize) -> Result<Self, BatchError> {
        let mut decompressed = Vec::new();
        let (header, body) = open(batch, decompressed_bytes_max, &mut decompressed)?;
        let body = body.map_or(Cow::Owned(decompressed), Cow::Borrowed);
        Ok(Self { header, body, position: RecordPosition::default(), ended: false })
    }

    /// Like `new`, but decompresses into `buffer`, discarding its contents.
    ///
    /// # Errors
    /// Returns the errors of [`new`](Self::new).
    #[inline(always)]
    pub fn in_buffer(
        batch: &'a [u8],
        decompressed_bytes_max: usize,
        buffer: &'a mut Vec<u8>,
    ) -> Result<Self, BatchError> {
        buffer.clear();
        let (header, body) = open(batch, decompressed_bytes_max, buffer)?;
        let body = Cow::Borrowed(body.unwrap_or(&*buffer));
        Ok(Self { header, body, position: RecordPosition::default(), ended: false })
    }

    /// The header of the batch.
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the encoded records, decompressed.
    pub(super) fn body(&self) -> &[u8] {
        &self.body
    }

    /// Returns the position of the next record.
    pub const fn position(&self) -> RecordPosition {
        self.position
    }

    /// Continues at a [`position`](Self::position) of a reader of the same batch. That of another batch yields arbitrary records or errors.
    pub fn seek(&mut self, position: RecordPosition) {
        let records = position.records.min(self.header.records);
        self.position = RecordPosition { bytes: position.bytes.min(self.body.len()), records };
        self.ended = false;
    }

    /// Returns the next record, as [`Records`] would.
    #[expect(
        clippy::should_implement_trait,
        reason = "the record borrows from the reader, an Iterator cannot lend"
    )]
    pub fn next(&mut self) -> Option<Result<Record<'_>, BatchError>> {
        let rest = &self.body[self.position.bytes..];
        let mut records =
            Records { header: self.header, rest, found: self.position.records, ended: self.ended };
        let record = records.next();
        self.position =
            RecordPosition { bytes: self.body.len() - records.rest.len(), records: records.found };
        self.ended = records.ended;
        record
    }

    /// Returns an iterator over the records that [`next`](Self::next) has not consumed.
    #[inline(always)]
    pub fn records(&self) -> Records<'_> {
        let rest = &self.body[self.position.bytes..];
        Records { header: self.header, rest, found: self.position.records, ended: self.ended }
    }
}

/// Parses `batch`, which must be exactly one batch. Returns its header and its records in place, or `None` for the records if they were
/// appended to `decompressed`.
#[inline(always)]
fn open<'a>(
    batch: &'a [u8],
    decompressed_bytes_max: usize,
    decompressed: &mut Vec<u8>,
) -> Result<(BatchHeader, Option<&'a [u8]>), BatchError> {
    let header = BatchHeader::parse_whole(batch)?;
    let body = &batch[HEADER_BYTES..];
    match header.codec()? {
        Codec::None => Ok((header, Some(body))),
        // A batch that compaction emptied keeps its codec and has no stream.
        _ if body.is_empty() => Ok((header, Some(body))),
        codec => {
            codec.decompress(body, decompressed_bytes_max, decompressed)?;
            Ok((header, None))
        }
    }
}

impl<'a> IntoIterator for &'a RecordReader<'_> {
    type Item = Result<Record<'a>, BatchError>;
    type IntoIter = Records<'a>;

    fn into_iter(self) -> Records<'a> {
        self.records()
    }
}

impl<'a> Records<'a> {
    #[inline(always)]
    fn take_record(&mut self) -> Result<Record<'a>, BatchError> {
        let record = Record::take(&mut self.rest, &self.header)?;
        self.found += 1;
        Ok(record)
    }

    fn end(&self) -> Result<(), BatchError> {
        let records = self.header.records;
        if self.found < records {
            return Err(BatchError::RecordsMissing { records, found: self.found });
        }
        if !self.rest.is_empty() {
            return Err(BatchError::RecordsTrailing { records, bytes: self.rest.len() });
        }
        Ok(())
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, BatchError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        if self.found < self.header.records && !self.rest.is_empty() {
            let record = self.take_record();
            self.ended = record.is_err();
            return Some(record);
        }
        self.ended = true;
        self.end().err().map(Err)
    }
}

impl FusedIterator for Records<'_> {}

impl<'a> Record<'a> {
    #[inline(always)]
    fn take(input: &mut &'a [u8], header: &BatchHeader) -> Result<Self, BatchError> {
        let length = read_i32(input)?;
        let mut fields = take_bytes(input, length)?;
        // The attributes of a record have no meaning yet.
        let Some((_attributes, rest)) = fields.split_first() else {
            return Err(BatchError::RecordTruncated);
        };
        fields = rest;
        let timestamp_delta = read_i64(&mut fields)?;
        let offset_delta = read_i32(&mut fields)?;
        if offset_delta < 0 || offset_delta > header.last_offset_delta {
            let last_offset_delta = header.last_offset_delta;
            return Err(BatchError::RecordOffset { offset_delta, last_offset_delta });
        }
        let key = take_nullable(&mut fields)?;
        let value = take_nullable(&mut fields)?;
        let headers = Headers::take(&mut fields)?;
        if !fields.is_empty() {
            return Err(BatchError::RecordTrailing { bytes: fields.len() });
        }
        let timestamp = match header.timestamp_type() {
            TimestampType::CreateTime => {
                TimestampMs(header.base_timestamp.get().wrapping_add(timestamp_delta))
            }
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        let offset = header.base_offset.plus(offset_delta as u32);
        Ok(Self { offset, timestamp, key, value, headers })
    }
}

impl<'a> Headers<'a> {
    /// Returns whether any header of the record has a name that begins with `ringmain`.
    #[inline(always)]
    pub const fn has_reserved(&self) -> bool {
        self.has_reserved
    }

    /// Consumes the headers at the start of `input`. All are decoded once here, so that iterating cannot fail.
    #[inline(always)]
    fn take(input: &mut &'a [u8]) -> Result<Self, BatchError> {
        let count = read_i32(input)?;
        let remaining = u32::try_from(count).map_err(|_| BatchError::HeaderCount { headers: count })?;
        let (all, mut has_reserved) = (*input, false);
        for _ in 0..remaining {
            has_reserved |= take_header(input)?.0.first_chunk() == Some(b"ringmain");
        }
        Ok(Self { rest: &all[..all.len() - input.len()], remaining, has_reserved })
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some(take_header(&mut self.rest).expect("decoded once when its record was"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining as usize, Some(self.remaining as usize))
    }
}

impl ExactSizeIterator for Headers<'_> {}

impl FusedIterator for Headers<'_> {}

impl fmt::Debug for Headers<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.clone()).finish()
    }
}

#[inline]
fn take_header<'a>(input: &mut &'a [u8]) -> Result<(&'a [u8], Option<&'a [u8]>), BatchError> {
    let key_bytes = read_i32(input)?;
    let key = take_bytes(input, key_bytes)?;
    Ok((key, take_nullable(input)?))
}

#[inline(always)]
fn take_nullable<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    const NULL: i32 = -1;
    match read_i32(input)? {
        NULL => Ok(None),
        length => take_bytes(input, length).map(Some),
    }
}

#[inline]
fn take_bytes<'a>(input: &mut &'a [u8], length: i32) -> Result<&'a [u8], BatchError> {
    let split = usize::try_from(length).ok().and_then(|length| input.split_at_checked(length));
    let (taken, rest) = split.ok_or(BatchError::FieldLength { length, remaining_bytes: input.len() })?;
    *input = rest;
    Ok(taken)
}
