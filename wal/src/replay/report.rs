//! The results of replay: commit groups, damage, and the end of the log.

use core::ops::Range;

use bytes::Bytes;

use crate::group::{EntryHead, Sequence};

/// A replayed commit group, or its intact part.
#[derive(Clone, Debug)]
pub struct ReplayedGroup {
    /// The group.
    pub sequence: Sequence,
    /// The file it lies in.
    pub file: u32,
    /// The group's byte range in that file, in whole blocks.
    pub range: Range<u64>,
    /// The intact entries, in order. The bytes are empty for kinds without a payload.
    pub entries: Vec<(EntryHead, Bytes)>,
    /// No group from this sequence up to the previous group has a metadata entry. `None` if that is unknown.
    pub no_metadata_since: Option<Sequence>,
}

/// Corruption of data that was durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The file's number.
    pub file: u32,
    /// The byte position at which the damage begins.
    pub position: u64,
    /// The first group hit.
    pub first: Sequence,
    /// The last group hit.
    pub last: Sequence,
    /// What is lost of these groups.
    pub lost: Lost,
}

/// The data lost to corruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// These entries of one group. All its other entries were returned.
    Entries(Vec<EntryHead>),
    /// Whole groups whose directories are unreadable. Any partition of the log may be affected.
    Groups,
}

/// A torn tail that was removed. All of it was or may have been written by this log, so it may have been acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The file's number.
    pub file: u32,
    /// Where the log now ends, in bytes.
    pub position: u64,
    /// The first group that was removed.
    pub first: Sequence,
    /// Number of intact groups after the cut.
    pub groups_complete: u32,
    /// Number of groups from the cut on that have an intact header but other damage, plus the first if its header is damaged or unreadable.
    pub groups_damaged: u32,
    /// Number of blocks from the cut on that are neither zero nor part of a recognisable group. In a reused file they include the rest of a
    /// partly overwritten old group, so on their own they do not indicate a loss.
    pub blocks_unknown: u64,
}

/// A corrected single-bit error in the header of a returned group. No durable LSN covered the group, so without the correction it would
/// have been taken for a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairedHeader {
    /// The file's number.
    pub file: u32,
    /// The position of the corrected byte in that file.
    pub position: u64,
    /// The group.
    pub sequence: Sequence,
    /// The byte's correct value.
    pub byte: u8,
}

/// The summary of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayReport {
    /// Number of groups returned.
    pub groups: u64,
    /// The last group returned, or 0 if there was none.
    pub last_sequence: Sequence,
    /// The end of the log: the file, and the position after its last group.
    pub end: (u32, u64),
    /// The highest durable LSN seen. Everything up to it was certainly durable.
    pub durable_upto: Sequence,
    /// Whether the log was closed cleanly.
    pub closed: bool,
    /// What was truncated, unless that was only zeroes, or whole groups of another generation or of the file's old contents.
    pub cut: Option<Cut>,
    /// The corruption of durable data, in order.
    pub rot: Vec<Corruption>,
    /// A file is missing and no group follows it. The number of lost groups is unknown, and the file may come back.
    pub is_end_lost: bool,
    /// Corrected errors that lost no data, in order. They are still on disk, and the owner must fix them before the groups count as
    /// durable.
    pub mended: Vec<RepairedHeader>,
}
