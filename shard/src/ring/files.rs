//! Tracks the files that the logic has open and translates its file operations into system calls.

use std::ffi::CString;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd, RawFd};

use bytes::{Buf, BytesMut};
use ringmain_wire::collections::SortedMap;

use super::operations::FileCall;
use crate::effect::{FileId, FileOperation, OpenMode};
use crate::event::FileError;

/// Alignment of the position, length and memory of every read and write.
pub(super) const BLOCK_BYTES: usize = 4096;

/// Open files, keyed by the ID that the logic assigned.
#[derive(Debug)]
pub(super) struct Files {
    /// The data directory; all paths are relative to it.
    directory: OwnedFd,
    direct_io: bool,
    open: SortedMap<FileId, OwnedFd>,
}

impl Files {
    pub(super) const fn in_directory(directory: OwnedFd, direct_io: bool) -> Self {
        Self { directory, direct_io, open: SortedMap::new() }
    }

    /// Translates `operation` into a system call request.
    ///
    /// # Panics
    /// Panics if the file is not open, or if memory, position or length is not block-aligned.
    #[inline(always)]
    pub(super) fn call(&mut self, operation: FileOperation) -> FileCall {
        let directory = self.directory.as_raw_fd();
        match operation {
            FileOperation::Open { file, path, mode } => {
                assert!(!self.open.contains_key(&file), "{file:?} is open");
                FileCall::Open { file, directory, path: relative(path), flags: self.flags(mode) }
            }
            FileOperation::Write { file, position, bytes, sync } => {
                assert!(!bytes.is_empty(), "a write has at least a block");
                assert_aligned(position, bytes.len());
                assert!(bytes.as_ptr().addr().is_multiple_of(BLOCK_BYTES), "written memory is aligned");
                FileCall::Write { file: self.descriptor(file), position, bytes, sync }
            }
            FileOperation::Read { file, position, length } => {
                assert!(length > 0, "a read has at least a block");
                let length = length as usize;
                assert_aligned(position, length);
                let buffer = aligned_buffer(length);
                FileCall::Read { file: self.descriptor(file), position, length, buffer }
            }
            FileOperation::Sync { file } => FileCall::Sync { file: self.descriptor(file) },
            FileOperation::SyncDirectory { path } => {
                let path = if path.is_empty() { ".".to_owned() } else { path };
                FileCall::OpenDirectory { directory, path: relative(path) }
            }
            FileOperation::Close { file } => {
                let descriptor = self.open.remove(&file).unwrap_or_else(|| panic!("{file:?} is not open"));
                FileCall::Close { file: descriptor.into_raw_fd() }
            }
            FileOperation::Remove { path } => FileCall::Remove { directory, path: relative(path), flags: 0 },
            FileOperation::Rename { from, to } => {
                FileCall::Rename { directory, from: relative(from), to: relative(to) }
            }
            FileOperation::Link { from, to } => {
                FileCall::Link { directory, from: relative(from), to: relative(to) }
            }
            FileOperation::Status { path } => {
                FileCall::Status { directory, path: relative(path), status: Box::default() }
            }
            FileOperation::Allocate { file, bytes } => {
                FileCall::Allocate { file: self.descriptor(file), bytes }
            }
            FileOperation::CreateDirectory { path } => {
                FileCall::CreateDirectory { directory, path: relative(path) }
            }
            FileOperation::RemoveDirectory { path } => {
                FileCall::Remove { directory, path: relative(path), flags: libc::AT_REMOVEDIR }
            }
        }
    }

    /// Records the descriptor of the newly opened `file`.
    pub(super) fn opened(&mut self, file: FileId, descriptor: OwnedFd) {
        let before = self.open.insert(file, descriptor);
        assert!(before.is_none(), "{file:?} was opened twice");
    }

    #[inline(always)]
    fn descriptor(&self, file: FileId) -> RawFd {
        self.open.get(&file).unwrap_or_else(|| panic!("{file:?} is not open")).as_raw_fd()
    }

    fn flags(&self, mode: OpenMode) -> i32 {
        let access = match mode {
            OpenMode::Read => libc::O_RDONLY,
            OpenMode::Write => libc::O_RDWR,
            OpenMode::Create => libc::O_RDWR | libc::O_CREAT | libc::O_EXCL,
            OpenMode::Replace => libc::O_RDWR | libc::O_CREAT | libc::O_TRUNC,
        };
        access | libc::O_CLOEXEC | if self.direct_io { libc::O_DIRECT } else { 0 }
    }
}

/// Maps the errno of a failed open or read to a `FileError`.
pub(crate) const fn opening_error(errno: i32) -> FileError {
    match errno {
        libc::EMFILE | libc::ENFILE | libc::ENOMEM => FileError::Exhausted,
        _ => file_error(errno),
    }
}

/// Maps the errno of any other failed file operation to a `FileError`. After a write or sync that failed for lack of memory, the state on
/// disk is unknown.
pub(crate) const fn file_error(errno: i32) -> FileError {
    match errno {
        libc::ENOSPC | libc::EDQUOT => FileError::Full,
        libc::ENOTEMPTY => FileError::NotEmpty,
        _ => FileError::Failed(errno),
    }
}

/// Returns whether a short read must be continued. A device never stops within a block, so a whole number of blocks may be one chunk or a
/// read that the kernel cut short, and any other count means end of file.
pub(crate) const fn should_continue_read(filled: usize, length: usize, last: usize) -> bool {
    last > 0 && filled < length && filled.is_multiple_of(BLOCK_BYTES)
}

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteProgress {
    /// All bytes were written.
    Whole,
    /// The blocks before this byte offset were written. The rest is retried, which reveals the cause of the short write.
    Partial { behind: usize },
    /// There was no space for even one block.
    NoSpace,
}

/// Classifies a write of `written` out of `length` bytes. When space runs out, write(2) writes what fits and returns no error.
pub(super) const fn write_progress(length: usize, written: usize) -> WriteProgress {
    let behind = written - written % BLOCK_BYTES;
    if written == length {
        WriteProgress::Whole
    } else if behind > 0 {
        WriteProgress::Partial { behind }
    } else {
        WriteProgress::NoSpace
    }
}

/// An empty buffer with spare capacity for `length` bytes that begins at a block boundary in memory.
fn aligned_buffer(length: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(length + BLOCK_BYTES);
    let address = buffer.as_ptr().addr();
    let skip = address.next_multiple_of(BLOCK_BYTES) - address;
    buffer.resize(skip, 0);
    buffer.advance(skip);
    assert!(buffer.spare_capacity_mut().as_ptr().addr().is_multiple_of(BLOCK_BYTES), "skipped to a boundary");
    buffer
}

#[inline(always)]
fn assert_aligned(position: u64, length: usize) {
    assert!(position.is_multiple_of(BLOCK_BYTES as u64), "position {position} is not at a block");
    assert!(length.is_multiple_of(BLOCK_BYTES), "{length} bytes are not whole blocks");
}

fn relative(path: String) -> CString {
    assert!(!path.starts_with('/'), "paths are relative to the data directory: {path}");
    CString::new(path).expect("logic makes paths without zero bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_buffers_are_aligned_and_large_enough() {
        for blocks in [1, 2, 3, 64] {
            let mut buffer = aligned_buffer(blocks * BLOCK_BYTES);
            assert!(buffer.is_empty());
            assert!(buffer.spare_capacity_mut().len() >= blocks * BLOCK_BYTES);
        }
    }

    #[test]
    fn a_full_disk_and_a_directory_that_is_not_empty_have_names_of_their_own() {
        assert_eq!(file_error(libc::ENOSPC), FileError::Full);
        assert_eq!(file_error(libc::EDQUOT), FileError::Full);
        assert_eq!(file_error(libc::ENOTEMPTY), FileError::NotEmpty);
        assert_eq!(file_error(libc::EIO), FileError::Failed(libc::EIO));
    }

    #[test]
    fn want_of_descriptors_or_memory_is_waited_for_where_nothing_is_written() {
        for errno in [libc::EMFILE, libc::ENFILE, libc::ENOMEM] {
            assert_eq!(opening_error(errno), FileError::Exhausted);
            assert_eq!(file_error(errno), FileError::Failed(errno));
        }
        assert_eq!(opening_error(libc::ENOSPC), FileError::Full);
        assert_eq!(opening_error(libc::ENOENT), FileError::Failed(libc::ENOENT));
    }

    #[test]
    fn a_write_cut_short_goes_on_at_a_block_until_there_is_no_room_for_one() {
        assert_eq!(write_progress(8192, 8192), WriteProgress::Whole);
        assert_eq!(write_progress(8192, 4096), WriteProgress::Partial { behind: 4096 });
        assert_eq!(write_progress(8192, 5000), WriteProgress::Partial { behind: 4096 });
        assert_eq!(write_progress(8192, 4095), WriteProgress::NoSpace);
        assert_eq!(write_progress(8192, 0), WriteProgress::NoSpace);
    }

    #[test]
    fn only_whole_blocks_before_the_end_are_read_on() {
        assert!(should_continue_read(4096, 8192, 4096));
        assert!(!should_continue_read(4096, 8192, 0), "the end of the file at a block");
        assert!(!should_continue_read(5000, 8192, 5000), "the end of the file within a block");
        assert!(!should_continue_read(8192, 8192, 8192), "all of it");
    }
}
