//! Reads the files of one log for replay, a bounded chunk at a time.

use core::fmt;
use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

use super::ReplayError;
use crate::block::BLOCK_BYTES;

/// The filler for unreadable blocks. It looks like neither a header nor the end of a log, and is unlikely to match real records.
const UNREADABLE_FILLER: u8 = 0xe7;
/// Up to this many unreadable blocks count as isolated bad sectors. More indicate a failing device that may yet recover, so no conclusions
/// are drawn.
const UNREADABLE_BLOCKS_MAX: usize = 256;

/// A failed read, with the operating system's error number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadFailed {
    /// The error's number (`errno`).
    pub errno: i32,
}

impl ReadFailed {
    /// Returns whether the device could not return the stored data (`EIO`), which says nothing about neighbouring data.
    const fn is_device_error(self) -> bool {
        const EIO: i32 = 5;
        self.errno == EIO
    }
}

impl fmt::Display for ReadFailed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", std::io::Error::from_raw_os_error(self.errno))
    }
}

impl core::error::Error for ReadFailed {}

/// Access to the files of one (generation, log), provided by their owner.
pub trait LogSource {
    /// Reads from `position` of file `file` into `buffer`. Returns the number of bytes read, which is 0 only at the end.
    ///
    /// # Errors
    /// Returns an error if the device or the filesystem fails the read.
    fn read_at(&mut self, file: u32, position: u64, buffer: &mut [u8]) -> Result<usize, ReadFailed>;

    /// Returns the size of file `file` in bytes, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the size cannot be determined.
    fn file_bytes(&mut self, file: u32) -> Result<Option<u64>, ReadFailed>;
}

/// Returns the size of file `file`, rounded down to whole blocks. `None` if it is missing or the device cannot even report its size.
pub(super) fn usable_bytes(source: &mut dyn LogSource, file: u32) -> Result<Option<u64>, ReplayError> {
    match source.file_bytes(file) {
        Ok(bytes) => Ok(bytes.map(|bytes| bytes - bytes % BLOCK_BYTES as u64)),
        Err(error) if error.is_device_error() => Ok(None),
        Err(error) => Err(ReplayError::Read { file, position: 0, error }),
    }
}

/// A buffered range of one file, which advances as it is consumed.
#[derive(Debug)]
pub(super) struct ReadWindow {
    /// Bytes read at a time, unless more are requested.
    window_bytes: usize,
    file: u32,
    /// Where `bytes` start in the file.
    position: u64,
    bytes: BytesMut,
    /// Blocks found unreadable so far, by file and position. For a missing file, the positions that were requested.
    unreadable: BTreeSet<(u32, u64)>,
}

impl ReadWindow {
    pub(super) fn new(window_bytes: usize) -> Self {
        Self { window_bytes, file: 0, position: 0, bytes: BytesMut::new(), unreadable: BTreeSet::new() }
    }

    /// Returns whether any of the `length` bytes peeked at `position` of `file` were unreadable.
    pub(super) fn has_unreadable(&self, file: u32, position: u64, length: usize) -> bool {
        self.unreadable.range((file, position)..(file, position + length as u64)).next().is_some()
    }

    /// Returns the `length` bytes at `position` of `file`: fewer at the end of the file, and only those already buffered if it is missing.
    /// Unreadable blocks are filled with bytes that cannot be a group.
    pub(super) fn peek(
        &mut self,
        source: &mut dyn LogSource,
        file: u32,
        position: u64,
        length: usize,
    ) -> Result<&[u8], ReplayError> {
        self.move_to(file, position);
        if self.bytes.len() < length {
            let Some(usable) = usable_bytes(source, file)? else {
                self.unreadable.insert((file, position));
                return Ok(&self.bytes);
            };
            let left = usable.saturating_sub(position);
            let wanted = length.max(self.window_bytes).min(usize::try_from(left).unwrap_or(usize::MAX));
            if self.bytes.len() < wanted {
                self.read(source, wanted)?;
            }
        }
        Ok(&self.bytes[..length.min(self.bytes.len())])
    }

    /// Overwrites the start of the bytes just peeked at with `bytes`.
    pub(super) fn replace(&mut self, bytes: &[u8]) {
        if let Some(first) = self.bytes.get_mut(..bytes.len()) {
            first.copy_from_slice(bytes);
        }
    }

    /// Consumes the `length` bytes just peeked at.
    pub(super) fn take(&mut self, length: usize) -> Bytes {
        self.position += length as u64;
        self.bytes.split_to(length).freeze()
    }

    fn move_to(&mut self, file: u32, position: u64) {
        let ahead = position.checked_sub(self.position).and_then(|ahead| usize::try_from(ahead).ok());
        match ahead {
            Some(ahead) if file == self.file && ahead <= self.bytes.len() => drop(self.bytes.split_to(ahead)),
            _ => self.bytes.clear(),
        }
        (self.file, self.position) = (file, position);
    }

    /// Fills a new buffer, since slices of the previous one may have been handed out. After a device error, reads one block at a time.
    fn read(&mut self, source: &mut dyn LogSource, wanted: usize) -> Result<(), ReplayError> {
        let mut filled = self.bytes.len();
        let mut bytes = BytesMut::zeroed(wanted);
        bytes[..filled].copy_from_slice(&self.bytes);
        let mut is_refused = false;
        while filled < wanted {
            let position = self.position + filled as u64;
            let in_block = position % BLOCK_BYTES as u64;
            let end = if is_refused { wanted.min(filled + BLOCK_BYTES - in_block as usize) } else { wanted };
            match source.read_at(self.file, position, &mut bytes[filled..end]) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.is_device_error() && !is_refused => is_refused = true,
                Err(error) if error.is_device_error() && self.unreadable.len() < UNREADABLE_BLOCKS_MAX => {
                    self.unreadable.insert((self.file, position - in_block));
                    bytes[filled..end].fill(UNREADABLE_FILLER);
                    filled = end;
                }
                Err(error) => return Err(ReplayError::Read { file: self.file, position, error }),
            }
        }
        bytes.truncate(filled);
        self.bytes = bytes;
        Ok(())
    }
}
