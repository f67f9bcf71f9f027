//! Everything the kernel can be asked to do that touches memory, each with the memory it touches.

use std::ffi::CString;
use std::os::fd::{OwnedFd, RawFd};

use bytes::{Bytes, BytesMut};
use socket2::SockAddr;

use super::outgoing::Outgoing;
use super::pacing::PIECE_BYTES;
use crate::effect::{DialToken, FileId, FileToken, WriteSync};
use crate::event::ConnectionId;

/// One request. It owns all memory that the kernel reads or writes for it, except buffers that are lent, and is kept until its
/// completion has come. The descriptors belong to tables that close them only with nothing under way on them.
#[derive(Debug)]
pub(super) enum Operation {
    /// Wait for a client.
    Accept { listener: usize, socket: RawFd },
    /// Connect a socket; boxed, because the kernel reads the address when it gets to it.
    Connect { dial: DialToken, socket: OwnedFd, address: Box<SockAddr> },
    /// Receive into a buffer that is lent.
    ReceiveLent { connection: ConnectionId, socket: RawFd, poll_first: bool },
    /// Receive into the spare capacity of `buffer`.
    ReceiveInto { connection: ConnectionId, socket: RawFd, poll_first: bool, buffer: BytesMut },
    /// Send.
    Send { connection: ConnectionId, socket: RawFd, outgoing: Outgoing },
    /// Wait for the doorbell.
    Hear { doorbell: RawFd, count: Box<u64> },
    /// Work on a file.
    File { token: FileToken, call: FileCall },
}

/// A request about files. Any thread may have it carried out.
#[derive(Debug)]
pub(super) enum FileCall {
    /// Open a file.
    Open { file: FileId, directory: RawFd, path: CString, flags: i32 },
    /// Write to a file.
    Write { file: RawFd, position: u64, bytes: Bytes, sync: WriteSync },
    /// Read from a file into the spare capacity of `buffer`, of which `length` bytes are wanted in all.
    Read { file: RawFd, position: u64, length: usize, buffer: BytesMut },
    /// Make what was written to a file durable.
    Sync { file: RawFd },
    /// Open a directory in order to sync it.
    OpenDirectory { directory: RawFd, path: CString },
    /// Make the names in a directory durable, and close it.
    SyncDirectory { directory: OwnedFd },
    /// Close a file.
    Close { file: RawFd },
    /// Remove the name of a file, or with `AT_REMOVEDIR` that of a directory.
    Remove { directory: RawFd, path: CString, flags: i32 },
    /// Give a file another name.
    Rename { directory: RawFd, from: CString, to: CString },
    /// Give a file a further name.
    Link { directory: RawFd, from: CString, to: CString },
    /// Ask for the number of a file's names, and its length.
    Status { directory: RawFd, path: CString, status: Box<Status> },
    /// Give a file room.
    Allocate { file: RawFd, bytes: u64 },
    /// Make a directory.
    CreateDirectory { directory: RawFd, path: CString },
}

/// What is used of `struct statx` (include/uapi/linux/stat.h), which not every C library declares.
#[derive(Debug, Default)]
#[repr(C)]
pub(super) struct Status {
    _before_links: [u64; 2],
    pub(super) links: u32,
    _before_bytes: [u32; 5],
    pub(super) bytes: u64,
    _rest: [u64; 26],
}

const _: () = assert!(size_of::<Status>() == 256 && core::mem::offset_of!(Status, bytes) == 40);

/// The rights of new files, before the process's mask.
pub(super) const FILE_MODE: u32 = 0o640;
/// Those of new directories.
pub(super) const DIRECTORY_MODE: u32 = 0o750;
/// How a directory is opened that is to be synced.
pub(super) const DIRECTORY_FLAGS: i32 = libc::O_RDONLY | libc::O_DIRECTORY | libc::O_CLOEXEC;

impl Operation {
    /// Bytes that may be copied, or memory that may be laid out for them, while it is started. What is lent is bounded by
    /// its buffer.
    pub(super) fn piece_bytes(&self) -> usize {
        match self {
            // What a socket has yet to get is copied when it comes.
            Self::ReceiveInto { poll_first: true, .. } => 0,
            Self::ReceiveInto { buffer, .. } => (buffer.capacity() - buffer.len()).min(PIECE_BYTES),
            Self::Send { outgoing, .. } => outgoing.piece_bytes(),
            Self::File { call: FileCall::Read { length, buffer, .. }, .. } => length - buffer.len(),
            _ => 0,
        }
    }

    /// Whether it writes to a file.
    pub(super) const fn is_write(&self) -> bool {
        matches!(self, Self::File { call: FileCall::Write { .. }, .. })
    }
}
