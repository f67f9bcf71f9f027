//! The header of a commit group: its log and file, its position in the chain, and the durable LSN when it was written.

use core::ops::Range;

use super::{ENTRY_HEAD_BYTES, FileTag, Generation, GroupDamage, LogId, LogSalt, Sequence};
use crate::block::{BLOCK_BYTES, is_whole_blocks, round_up};
use crate::layout::{put, u16_at, u32_at, u64_at};

/// Bytes of a group's header.
pub const GROUP_HEADER_BYTES: usize = 64;

/// The format of groups that this version writes. It reads those of version 1 as well, which do not name their file.
pub const FORMAT_VERSION: u16 = 2;
/// The format version whose groups do not name their file. Their files were zero-filled beforehand.
const FORMAT_VERSION_WITHOUT_FILE: u16 = 1;

const MAGIC: [u8; 4] = *b"RMGL";
/// Marks the last group of a log that was closed cleanly.
const FLAG_CLOSED: u16 = 1;
/// Offset of the CRC, which covers everything before it.
const CRC_FIELD_OFFSET: usize = GROUP_HEADER_BYTES - 4;

const _: () = assert!(GROUP_HEADER_BYTES.is_multiple_of(8) && GROUP_HEADER_BYTES < BLOCK_BYTES);

/// The header of a commit group. The module documentation describes the rest of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupHeader {
    /// Whether this is the last group of a log that was closed cleanly.
    pub closed: bool,
    /// The log's generation.
    pub generation: Generation,
    /// The log.
    pub log: LogId,
    /// The file that the group was written to; `None` in groups of format version 1.
    pub file: Option<FileTag>,
    /// The group's position in the log, counted from 1 without gaps.
    pub sequence: Sequence,
    /// Every group up to this one was durable when this one was handed out for writing.
    pub durable_upto: Sequence,
    /// The header CRC of the group before, 0 for the first.
    pub previous_crc: u32,
    /// Bytes of the whole group, padding included; a multiple of the block.
    pub length: u32,
    /// Where the directory starts, in bytes from the start of the group; the entries end there.
    pub directory_position: u32,
    /// CRC-32C of the directory.
    pub directory_crc: u32,
    /// Number of entries in the directory; 0 in a group that only records the durable LSN.
    pub entries: u32,
}

impl GroupHeader {
    /// Writes the header to the start of `bytes` and returns its CRC, which is the next group's `previous_crc`.
    ///
    /// # Panics
    /// Panics if `bytes` is shorter than [`GROUP_HEADER_BYTES`].
    #[inline(always)]
    pub fn encode(&self, salt: LogSalt, bytes: &mut [u8]) -> u32 {
        let bytes = &mut bytes[..GROUP_HEADER_BYTES];
        bytes.fill(0);
        put(bytes, 0, &MAGIC);
        let version = if self.file.is_some() { FORMAT_VERSION } else { FORMAT_VERSION_WITHOUT_FILE };
        put(bytes, 4, &version.to_le_bytes());
        put(bytes, 6, &(if self.closed { FLAG_CLOSED } else { 0 }).to_le_bytes());
        put(bytes, 8, &salt.0.to_le_bytes());
        put(bytes, 16, &self.sequence.0.to_le_bytes());
        put(bytes, 24, &self.durable_upto.0.to_le_bytes());
        put(bytes, 32, &self.generation.0.to_le_bytes());
        put(bytes, 36, &self.log.0.to_le_bytes());
        put(bytes, 38, &self.file.map_or(0, |file| file.0).to_le_bytes());
        put(bytes, 40, &self.previous_crc.to_le_bytes());
        put(bytes, 44, &self.length.to_le_bytes());
        put(bytes, 48, &self.directory_position.to_le_bytes());
        put(bytes, 52, &self.directory_crc.to_le_bytes());
        put(bytes, 56, &self.entries.to_le_bytes());
        let crc = ringmain_wire::crc::checksum(&bytes[..CRC_FIELD_OFFSET]);
        put(bytes, CRC_FIELD_OFFSET, &crc.to_le_bytes());
        crc
    }

    /// Decodes the header at the start of `bytes`, and checks its CRC, salt, version and the consistency of its lengths.
    ///
    /// # Errors
    /// Returns the damage found. Salt and version are checked only after the CRC has shown them to be intact.
    pub fn decode(bytes: &[u8], salt: LogSalt) -> Result<Self, GroupDamage> {
        let Some(bytes) = bytes.first_chunk::<GROUP_HEADER_BYTES>() else { return Err(GroupDamage::Bounds) };
        if !bytes.starts_with(&MAGIC) {
            return Err(GroupDamage::NotAGroup);
        }
        if crc32c::crc32c(&bytes[..CRC_FIELD_OFFSET]) != u32_at(bytes, CRC_FIELD_OFFSET) {
            return Err(GroupDamage::HeaderCrc);
        }
        if u64_at(bytes, 8) != salt.0 {
            return Err(GroupDamage::Foreign);
        }
        let found = u16_at(bytes, 4);
        let file = FileTag(u16_at(bytes, 38));
        let file = match found {
            FORMAT_VERSION => Some(file),
            FORMAT_VERSION_WITHOUT_FILE if file.0 == 0 => None,
            FORMAT_VERSION_WITHOUT_FILE => return Err(GroupDamage::Bounds),
            _ => return Err(GroupDamage::FormatVersion { found }),
        };
        let flags = u16_at(bytes, 6);
        let header = Self {
            closed: flags & FLAG_CLOSED != 0,
            generation: Generation(u32_at(bytes, 32)),
            log: LogId(u16_at(bytes, 36)),
            file,
            sequence: Sequence(u64_at(bytes, 16)),
            durable_upto: Sequence(u64_at(bytes, 24)),
            previous_crc: u32_at(bytes, 40),
            length: u32_at(bytes, 44),
            directory_position: u32_at(bytes, 48),
            directory_crc: u32_at(bytes, 52),
            entries: u32_at(bytes, 56),
        };
        if flags & !FLAG_CLOSED == 0 && header.is_consistent() {
            Ok(header)
        } else {
            Err(GroupDamage::Bounds)
        }
    }

    /// Returns whether the group belongs to file `number` of this log, rather than to another log or to the file's contents before reuse.
    #[must_use]
    pub fn is_of(&self, generation: Generation, log: LogId, number: u32) -> bool {
        let is_of_log = (self.generation, self.log) == (generation, log);
        is_of_log && self.file.is_none_or(|file| file == FileTag::of(number))
    }

    /// Returns the CRC of the header at the start of `bytes`, from which the header was decoded.
    pub(crate) fn crc_at(bytes: &[u8]) -> u32 {
        u32_at(bytes, CRC_FIELD_OFFSET)
    }

    /// Returns whether `bytes` are a damaged header that is still recognisable as that of group `sequence`.
    pub(crate) fn is_damaged_header_of(
        bytes: &[u8; GROUP_HEADER_BYTES],
        salt: LogSalt,
        sequence: Sequence,
    ) -> bool {
        let is_damaged =
            matches!(Self::decode(bytes, salt), Err(GroupDamage::NotAGroup | GroupDamage::HeaderCrc));
        is_damaged && u64_at(bytes, 8) == salt.0 && u64_at(bytes, 16) == sequence.0
    }

    /// Returns the range of the directory within the group.
    pub(crate) fn directory_range(&self) -> Range<usize> {
        let start = self.directory_position as usize;
        start..start + self.entries as usize * ENTRY_HEAD_BYTES
    }

    fn is_consistent(&self) -> bool {
        let directory_end = (self.entries as usize)
            .checked_mul(ENTRY_HEAD_BYTES)
            .and_then(|bytes| bytes.checked_add(self.directory_position as usize));
        self.sequence > self.durable_upto
            && is_whole_blocks(u64::from(self.length))
            && self.directory_position as usize >= GROUP_HEADER_BYTES
            && directory_end.is_some_and(|end| round_up(end) == self.length as usize)
    }
}
