//! A note about the topic metadata, stored in the padding after a commit group's directory.
//!
//! The note names the group since which no group has had a metadata entry, which shows whether lost groups had any. Only the log that has
//! the metadata has such notes, and only if the padding is large enough. Older versions ignore them. A note's CRC is seeded with the
//! header's, so that another group's note never passes for this one's.

use core::ops::Range;

use super::{GroupHeader, Sequence};
use crate::layout::{put, u32_at, u64_at};

/// Size of a note: a group's sequence and the CRC-32C.
const NOTE_BYTES: usize = 12;
const CRC_FIELD_OFFSET: usize = 8;

/// Writes the note that no group from `since` up to the previous one has a metadata entry. The header must already be in `group`.
pub(crate) fn write(header: &GroupHeader, since: Sequence, group: &mut [u8]) {
    let header_crc = GroupHeader::crc_at(group);
    let Some(note) = note_range(header).and_then(|note_range| group.get_mut(note_range)) else { return };
    put(note, 0, &since.0.to_le_bytes());
    let crc = ringmain_wire::crc::append(header_crc, &note[..CRC_FIELD_OFFSET]);
    put(note, CRC_FIELD_OFFSET, &crc.to_le_bytes());
}

/// Reads the group's note. Returns `None` if it is missing or damaged.
pub(crate) fn read(header: &GroupHeader, group: &[u8]) -> Option<Sequence> {
    let note = group.get(note_range(header)?)?;
    let crc = ringmain_wire::crc::append(GroupHeader::crc_at(group), &note[..CRC_FIELD_OFFSET]);
    let since = Sequence(u64_at(note, 0));
    // The first group has number 1, so zeroes are never a note, whatever the header's CRC.
    (crc == u32_at(note, CRC_FIELD_OFFSET) && since > Sequence::ZERO).then_some(since)
}

/// Returns the range of the note within the group, if it fits.
fn note_range(header: &GroupHeader) -> Option<Range<usize>> {
    let start = header.directory_range().end;
    let end = start + NOTE_BYTES;
    (end <= header.length as usize).then_some(start..end)
}
