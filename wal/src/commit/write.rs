//! The write and sync requests that group commit hands to its owner.

use bytes::Bytes;

use crate::group::{EntryHead, Sequence};

/// The write of one commit group: whole blocks at a block-aligned file position.
#[derive(Clone, Debug)]
pub struct GroupWrite {
    /// The group.
    pub sequence: Sequence,
    /// The file's number.
    pub file: u32,
    /// The byte position in the file.
    pub position: u64,
    /// Whether the group must be durable when it is reported written. Otherwise a [sync](SyncLog) comes later.
    pub durable: bool,
    /// The bytes to write, in block-aligned memory.
    pub bytes: Bytes,
    /// The entries in it, in order.
    pub entries: Vec<PlacedEntry>,
}

/// A sync of one log file: everything that was reported written to it must be durable when it is reported done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncLog {
    /// The file's number.
    pub file: u32,
    /// The last group that it makes durable.
    pub upto: Sequence,
}

/// An entry of a group that is being written.
#[derive(Clone, Debug)]
pub struct PlacedEntry {
    /// The entry's head.
    pub head: EntryHead,
    /// The entry's payload, a slice of the group. Empty for kinds without one.
    pub bytes: Bytes,
}

/// The lifecycle phase of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Open,
    Closing,
    /// The final group has been handed out.
    Closed,
    /// Nothing more is written, but what was written still has to be synced.
    Abandoned,
    Poisoned,
}
