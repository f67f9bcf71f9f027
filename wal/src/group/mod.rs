//! The on-disk format of a commit group, which is one write to the log, and the detection of damage in it.
//!
//! ```text
//! header (64 bytes) | bytes of entry 0 | bytes of entry 1 | … | directory (56 bytes an entry) | padding to the block
//! ```
//!
//! Integers are little endian. The directory follows the entries so that a batch is copied only once, straight to its final position,
//! before the number of entries is known. Each entry's CRC-32C covers its bytes, the directory's covers the entry heads, and the header's
//! covers the header. Everything is covered exactly once, so that damage can be attributed to a partition. Padding is neither covered nor
//! meaningful, except for a note in the log that has the topic metadata: see `note`.

mod entry;
mod header;
pub(crate) mod note;

pub use entry::{ENTRY_HEAD_BYTES, EntryHead, EntryKind};
pub use header::{FORMAT_VERSION, GROUP_HEADER_BYTES, GroupHeader};

use core::fmt;

use crate::block::round_up;

/// The number of a run of the node. Each run writes its own logs. View: node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u32);

/// Identifies a log within its generation by the number of the shard that wrote it. View: node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId(pub u16);

impl LogId {
    /// The log that has the topic metadata.
    pub const METADATA: Self = Self(0);
}

/// The low bits of a log file's number, which distinguish the files of one log. A file is reused long before a tag repeats. View: one log
/// of one generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileTag(u16);

impl FileTag {
    /// The number of consecutive files that have distinct tags.
    pub const DISTINCT_TAGS: u32 = 1 << 16;

    /// The tag of file `number`.
    #[must_use]
    pub const fn of(number: u32) -> Self {
        Self((number % Self::DISTINCT_TAGS) as u16)
    }
}

/// The position of a commit group in its log. The first group is 1, and 0 is before it. View: one log of one generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(pub u64);

impl Sequence {
    /// Before the first group.
    pub const ZERO: Self = Self(0);

    /// The sequence after this one.
    #[inline]
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the previous sequence, saturating at [`Sequence::ZERO`].
    #[inline]
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, out)
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, out)
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, out)
    }
}

/// A secret of the data directory that is stored in every header, so that a record whose value is a well-formed group cannot pass for one.
///
/// It is generated once when the directory is created, kept in the superblock and never sent anywhere.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct LogSalt(pub u64);

impl fmt::Debug for LogSalt {
    /// Hides the value, so that the secret does not end up in log output.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("LogSalt(…)")
    }
}

/// The reason why bytes are not an intact group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupDamage {
    /// The magic is missing: zeroes, or the middle of something else.
    NotAGroup,
    /// The header's CRC does not match: a torn write or corruption.
    HeaderCrc,
    /// An intact header of another data directory, or a forged one.
    Foreign,
    /// An intact header of a format that this version does not know.
    FormatVersion {
        /// The version found.
        found: u16,
    },
    /// Lengths in an intact header or directory contradict each other or the bytes given.
    Bounds,
    /// The directory's CRC does not match, so the affected partitions are unknown.
    DirectoryCrc,
    /// An intact directory names a kind of entry, or a flag, that this version does not know.
    UnknownEntry {
        /// Index of the entry within the group.
        which: u32,
        /// The kind found.
        kind: u8,
        /// The flags found.
        flags: u8,
    },
    /// An entry's CRC does not match its bytes.
    EntryCrc {
        /// Index of the first such entry within the group.
        which: u32,
    },
}

impl fmt::Display for GroupDamage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAGroup => out.write_str("no log group starts here"),
            Self::HeaderCrc => out.write_str("the CRC of the group's header does not match"),
            Self::Foreign => out.write_str("the group belongs to another data directory"),
            Self::FormatVersion { found } => {
                write!(out, "the group has format version {found}, this version reads up to {FORMAT_VERSION}")
            }
            Self::Bounds => out.write_str("the group's lengths contradict each other"),
            Self::DirectoryCrc => out.write_str("the CRC of the group's directory does not match"),
            Self::UnknownEntry { which, kind, flags } => {
                write!(out, "entry {which} of the group has unknown kind {kind} or flags {flags:#04x}")
            }
            Self::EntryCrc { which } => write!(out, "the CRC of entry {which} of the group does not match"),
        }
    }
}

impl core::error::Error for GroupDamage {}

/// A view of an intact group in the bytes it was read from.
#[derive(Debug)]
pub struct GroupView<'a> {
    /// The header.
    pub header: GroupHeader,
    /// The entries, in the order in which they were appended.
    pub heads: Vec<EntryHead>,
    bytes: &'a [u8],
}

impl<'a> GroupView<'a> {
    /// Returns the payload of `head`, one of this view's entries. Empty for kinds without one.
    ///
    /// # Panics
    /// Panics if `head` belongs to another group.
    #[must_use]
    pub fn entry_bytes(&self, head: &EntryHead) -> &'a [u8] {
        &self.bytes[head.range()]
    }
}

/// Parses the group at the start of `bytes`, which may extend past it, and checks all its CRCs.
///
/// # Errors
/// Returns the first damage found, from the header inwards.
pub fn parse(bytes: &[u8], salt: LogSalt) -> Result<GroupView<'_>, GroupDamage> {
    let header = GroupHeader::decode(bytes, salt)?;
    let heads = parse_directory(&header, bytes)?;
    for (which, head) in (0..).zip(&heads) {
        if !head.matches(bytes) {
            return Err(GroupDamage::EntryCrc { which });
        }
    }
    Ok(GroupView { header, heads, bytes })
}

/// Parses the entry heads of the group with `header` at the start of `bytes`. The entries' payloads are bounds-checked but not verified.
///
/// # Errors
/// Returns an error if the group does not fit `bytes`, or its directory is damaged or not supported by this version.
pub fn parse_directory(header: &GroupHeader, bytes: &[u8]) -> Result<Vec<EntryHead>, GroupDamage> {
    let directory = bytes.get(header.directory_range()).ok_or(GroupDamage::Bounds)?;
    if bytes.len() < header.length as usize {
        return Err(GroupDamage::Bounds);
    }
    if crc32c::crc32c(directory) != header.directory_crc {
        return Err(GroupDamage::DirectoryCrc);
    }
    let mut heads = Vec::with_capacity(header.entries as usize);
    let mut position = GROUP_HEADER_BYTES;
    for (which, encoded) in (0..).zip(directory.chunks_exact(ENTRY_HEAD_BYTES)) {
        let head = EntryHead::decode(encoded, which)?;
        // Entries must be back to back, which rules out overlaps and gaps.
        if head.position as usize != position || head.kind.has_payload() != (head.length > 0) {
            return Err(GroupDamage::Bounds);
        }
        position = position.checked_add(head.length as usize).ok_or(GroupDamage::Bounds)?;
        heads.push(head);
    }
    if position != header.directory_position as usize {
        return Err(GroupDamage::Bounds);
    }
    Ok(heads)
}

/// Returns the size of a group with `entries` entries totalling `entry_bytes`, including padding.
#[must_use]
pub const fn group_bytes(entries: usize, entry_bytes: usize) -> usize {
    round_up(GROUP_HEADER_BYTES + entry_bytes + entries * ENTRY_HEAD_BYTES)
}

#[cfg(test)]
mod tests;
