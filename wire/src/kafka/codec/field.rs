//! The types of message fields, with their decoding and encoding.

use core::ops::RangeBounds;
use std::borrow::Cow;

use super::{DecodeError, Reader, Writer};
use crate::ids::TopicId;
use crate::kafka::ErrorCode;

/// A value that can be a field of a message.
pub(in crate::kafka) trait Field<'a>: Sized {
    /// Minimum encoded size in any version. Used to bound the element count of an array.
    const BYTES_MIN: usize;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError>;

    fn write(&self, writer: &mut Writer);

    /// Reads a nullable value. Length-prefixed types encode null in the length; structures have a leading presence byte.
    fn read_nullable(reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        if i8::read(reader)? < 0 { Ok(None) } else { Self::read(reader).map(Some) }
    }

    /// Writes a value or null, as [`Field::read_nullable`] reads it.
    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        match value {
            Some(value) => {
                1_i8.write(writer);
                value.write(writer);
            }
            None => (-1_i8).write(writer),
        }
    }
}

/// Returns whether a field that exists in `versions` is present in `version`.
pub(in crate::kafka) fn covers(versions: impl RangeBounds<i16>, version: i16) -> bool {
    versions.contains(&version)
}

/// Returns whether a tagged field differs from its default and so must be written.
pub(in crate::kafka) fn differs<T: PartialEq>(value: &T, default: T) -> bool {
    *value != default
}

/// Reads a value that can be null in some versions only.
pub(in crate::kafka) fn read_maybe_null<'a, T: Field<'a>>(
    reader: &mut Reader<'a>,
    may_be_null: bool,
) -> Result<Option<T>, DecodeError> {
    let value = T::read_nullable(reader)?;
    if value.is_none() && !may_be_null { Err(DecodeError::Null) } else { Ok(value) }
}

/// Writes a value in a version in which the field is not nullable: `None` is written as empty.
pub(in crate::kafka) fn write_present<'a, T: Field<'a> + Default>(value: &Option<T>, writer: &mut Writer) {
    match value {
        Some(value) => value.write(writer),
        None => T::default().write(writer),
    }
}

macro_rules! numbers {
    ($($number:ty),+) => {$(
        impl Field<'_> for $number {
            const BYTES_MIN: usize = size_of::<$number>();

            #[inline]
            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                reader.array().map(<$number>::from_be_bytes)
            }

            #[inline]
            fn write(&self, writer: &mut Writer) {
                writer.put(&self.to_be_bytes());
            }
        }
    )+};
}

numbers!(i8, i16, u16, i32, i64, f64);

impl Field<'_> for bool {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(i8::read(reader)? != 0)
    }

    fn write(&self, writer: &mut Writer) {
        i8::from(*self).write(writer);
    }
}

impl Field<'_> for ErrorCode {
    const BYTES_MIN: usize = 2;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        i16::read(reader).map(Self::from_number)
    }

    fn write(&self, writer: &mut Writer) {
        self.number().write(writer);
    }
}

impl Field<'_> for [u8; 16] {
    const BYTES_MIN: usize = 16;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.array()
    }

    fn write(&self, writer: &mut Writer) {
        writer.put(self);
    }
}

impl Field<'_> for TopicId {
    const BYTES_MIN: usize = 16;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.array().map(Self)
    }

    fn write(&self, writer: &mut Writer) {
        writer.put(&self.0);
    }
}

impl<'a> Field<'a> for &'a str {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        reader.text()?.ok_or(DecodeError::Null)
    }

    fn write(&self, writer: &mut Writer) {
        writer.text(Some(self));
    }

    fn read_nullable(reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        reader.text()
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.text(value.copied());
    }
}

impl<'a> Field<'a> for Cow<'a, str> {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        <&str>::read(reader).map(Self::Borrowed)
    }

    fn write(&self, writer: &mut Writer) {
        writer.text(Some(self));
    }

    fn read_nullable(reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        Ok(reader.text()?.map(Self::Borrowed))
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.text(value.map(|text| &**text));
    }
}

impl<'a> Field<'a> for &'a [u8] {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        reader.bytes()?.ok_or(DecodeError::Null)
    }

    fn write(&self, writer: &mut Writer) {
        Self::write_nullable(Some(self), writer);
    }

    fn read_nullable(reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        reader.bytes()
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.length(value.map(|bytes| bytes.len()));
        writer.put(value.copied().unwrap_or_default());
    }
}

impl<'a, T: Field<'a>> Field<'a> for Vec<T> {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Self::read_nullable(reader)?.ok_or(DecodeError::Null)
    }

    fn write(&self, writer: &mut Writer) {
        Self::write_nullable(Some(self), writer);
    }

    fn read_nullable(reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        reader.count(T::BYTES_MIN)?.map(|count| read_elements(reader, count)).transpose()
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.length(value.map(Self::len));
        for element in value.map(Self::as_slice).unwrap_or_default() {
            element.write(writer);
        }
    }
}

/// Reads the elements of an array whose `count` has been read.
pub(super) fn read_elements<'a, T: Field<'a>>(
    reader: &mut Reader<'a>,
    count: usize,
) -> Result<Vec<T>, DecodeError> {
    let mut elements = Vec::with_capacity(count);
    for _ in 0..count {
        elements.push(T::read(reader)?);
    }
    Ok(elements)
}

impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    const BYTES_MIN: usize = 1;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        T::read_nullable(reader)
    }

    fn write(&self, writer: &mut Writer) {
        T::write_nullable(self.as_ref(), writer);
    }
}
