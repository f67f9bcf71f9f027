//! Arrays whose elements can be encoded before the rest of the message, so that a long response can be built incrementally.

use core::fmt;
use core::ops::Deref;

use bytes::Bytes;

use super::{DecodeError, Field, Reader, Writer};
use crate::kafka::Api;

/// Once this many bytes are encoded, they become a chunk that is sent without copying.
const PIECE_BYTES: usize = 64 * 1024;

/// An array in a response.
#[derive(Clone, PartialEq)]
pub enum Elements<T> {
    /// Elements held in the message. Decoded arrays always use this variant.
    Within(Vec<T>),
    /// Elements that are already encoded, in the message's version.
    Written(Written),
}

/// The encoded elements of one array.
#[derive(Clone, Debug, PartialEq)]
pub struct Written {
    api: Api,
    pieces: Vec<Bytes>,
    /// Holds the bytes that follow `pieces`.
    writer: Writer,
    count: usize,
}

impl Written {
    /// Creates an empty array for a response of this API and version.
    pub fn new(api: Api, version: i16) -> Self {
        Self { api, pieces: Vec::new(), writer: begin(api, version), count: 0 }
    }

    /// Encodes and appends an element.
    #[expect(private_bounds, reason = "what can stand in a field is an element")]
    pub fn push<'a, T: Field<'a>>(&mut self, element: &T) {
        element.write(&mut self.writer);
        self.count += 1;
        if self.writer.written().len() >= PIECE_BYTES {
            let next = begin(self.api, self.writer.version());
            self.pieces.push(core::mem::replace(&mut self.writer, next).into_written());
        }
    }

    /// Returns the number of elements.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the encoded size in bytes.
    pub fn bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum::<usize>() + self.writer.written().len()
    }
}

fn begin(api: Api, version: i16) -> Writer {
    let mut writer = Writer::new(version);
    writer.set_flexible(api.is_flexible(version));
    writer
}

impl<T: fmt::Debug> fmt::Debug for Elements<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Within(elements) => elements.fmt(out),
            Self::Written(written) => written.fmt(out),
        }
    }
}

impl<T> Default for Elements<T> {
    fn default() -> Self {
        Self::Within(Vec::new())
    }
}

impl<T> FromIterator<T> for Elements<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self::Within(elements.into_iter().collect())
    }
}

impl<T> IntoIterator for Elements<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        match self {
            Self::Within(elements) => elements.into_iter(),
            Self::Written(_) => Vec::new().into_iter(),
        }
    }
}

impl<'e, T> IntoIterator for &'e Elements<T> {
    type Item = &'e T;
    type IntoIter = core::slice::Iter<'e, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Exposes the elements held in the message. An array that is already encoded appears empty.
impl<T> Deref for Elements<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match self {
            Self::Within(elements) => elements,
            Self::Written(_) => &[],
        }
    }
}

impl<'a, T: Field<'a>> Field<'a> for Elements<T> {
    const BYTES_MIN: usize = Vec::<T>::BYTES_MIN;

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Field::read(reader).map(Self::Within)
    }

    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Within(elements) => elements.write(writer),
            Self::Written(written) => {
                writer.length(Some(written.count));
                written.pieces.iter().for_each(|piece| writer.piece(piece.clone()));
                writer.put(written.writer.written());
            }
        }
    }
}
