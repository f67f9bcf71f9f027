//! Little-endian fields at fixed offsets, and a bounds-checked reader for lists of them.

use ringmain_wire::ids::{Offset, TimestampMs};

/// Writes `field` at `position` of `bytes`.
#[inline]
pub(crate) fn put(bytes: &mut [u8], position: usize, field: &[u8]) {
    bytes[position..position + field.len()].copy_from_slice(field);
}

/// Appends a list's item count in the format that [`Reader::list`] reads.
pub(crate) fn put_count(out: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("lists are far below 4 billion items");
    out.extend_from_slice(&count.to_le_bytes());
}

/// The `N` bytes at `position`; the caller has checked the length.
#[inline]
pub(crate) fn array<const N: usize>(bytes: &[u8], position: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[position..position + N]);
    field
}

/// The `u16` at `position`.
#[inline]
pub(crate) fn u16_at(bytes: &[u8], position: usize) -> u16 {
    u16::from_le_bytes(array(bytes, position))
}

/// The `u32` at `position`.
#[inline]
pub(crate) fn u32_at(bytes: &[u8], position: usize) -> u32 {
    u32::from_le_bytes(array(bytes, position))
}

/// The `u64` at `position`.
#[inline]
pub(crate) fn u64_at(bytes: &[u8], position: usize) -> u64 {
    u64::from_le_bytes(array(bytes, position))
}

/// Reads fields from the front of `bytes`. Missing bytes yield `None`, never a panic.
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    pub(crate) fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.bytes.split_first_chunk::<N>()?;
        self.bytes = rest;
        Some(*field)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    pub(crate) fn i16(&mut self) -> Option<i16> {
        self.take().map(i16::from_le_bytes)
    }

    pub(crate) fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_le_bytes)
    }

    pub(crate) fn i64(&mut self) -> Option<i64> {
        self.take().map(i64::from_le_bytes)
    }

    pub(crate) fn offset(&mut self) -> Option<Offset> {
        self.i64().map(Offset)
    }

    pub(crate) fn timestamp(&mut self) -> Option<TimestampMs> {
        self.i64().map(TimestampMs)
    }

    /// Reads a count of items of at least `item_bytes` each. Returns `None` if the remaining bytes cannot hold that many.
    fn count(&mut self, item_bytes: usize) -> Option<usize> {
        let count = self.u32()? as usize;
        (count.checked_mul(item_bytes)? <= self.bytes.len()).then_some(count)
    }

    /// Reads a counted list of items of at least `item_bytes` each, calling `item` for each one.
    pub(crate) fn list<T>(
        &mut self,
        item_bytes: usize,
        mut item: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        (0..self.count(item_bytes)?).map(|_| item(self)).collect()
    }

    /// Returns the unread bytes.
    pub(crate) fn rest(self) -> &'a [u8] {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}
