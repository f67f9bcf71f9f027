//! Arrays that mostly have one element, and then need no allocation.

use core::ops::Deref;
use core::{fmt, slice};

use super::field::read_elements;
use super::{DecodeError, Field, Reader, Writer};

/// An array in a request. Unlike `SmallVec`, it is covariant, which elements that borrow from a frame need.
#[derive(Clone)]
pub enum ShortList<T> {
    /// Exactly one element.
    One(T),
    /// Any number of elements.
    Many(Vec<T>),
}

impl<T> Deref for ShortList<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match self {
            Self::One(only) => slice::from_ref(only),
            Self::Many(elements) => elements,
        }
    }
}

impl<'e, T> IntoIterator for &'e ShortList<T> {
    type Item = &'e T;
    type IntoIter = slice::Iter<'e, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T> Default for ShortList<T> {
    fn default() -> Self {
        Self::Many(Vec::new())
    }
}

impl<T> From<T> for ShortList<T> {
    fn from(only: T) -> Self {
        Self::One(only)
    }
}

impl<T> FromIterator<T> for ShortList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self::Many(elements.into_iter().collect())
    }
}

impl<T: PartialEq> PartialEq for ShortList<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: fmt::Debug> fmt::Debug for ShortList<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(out)
    }
}

impl<'a, T: Field<'a>> Field<'a> for ShortList<T> {
    const BYTES_MIN: usize = 1;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        match reader.count(T::BYTES_MIN)?.ok_or(DecodeError::Null)? {
            1 => T::read(reader).map(Self::One),
            count => read_elements(reader, count).map(Self::Many),
        }
    }

    fn write(&self, writer: &mut Writer) {
        writer.length(Some(self.len()));
        self.iter().for_each(|element| element.write(writer));
    }
}
