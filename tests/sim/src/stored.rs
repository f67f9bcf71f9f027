//! Reads all visible batches of a partition for the checker, from its memory and from its segments as they were originally written,
//! ignoring later corruption.

use bytes::Bytes;
use ringmain_shard::partition::Partition;
use ringmain_wal::names::{SegmentName, segment_file_name};
use ringmain_wal::segment::shared::{Part, Table};
use ringmain_wire::batch;
use ringmain_wire::ids::{Offset, PartitionId};

use super::checker::Violation;
use super::disk::{Disk, Inode};
use super::random::Random;

/// The location of a segment's bytes.
pub(super) struct Segment {
    pub(super) inode: Inode,
    /// The segment's part of the file, if it is a linked segment.
    part: Option<Part>,
}

impl Segment {
    pub(super) fn find(disk: &Disk, partition: PartitionId, name: SegmentName) -> Option<Self> {
        let inode = disk.find(&segment_file_name(partition, name))?;
        let part = || Table::decode_trailer(&disk.written(inode))?.into_part(partition, name.base);
        Some(Self { inode, part: if name.is_linked { Some(part()?) } else { None } })
    }

    /// Returns the whole segment as it was written.
    pub(super) fn written(&self, disk: &Disk) -> Vec<u8> {
        let file = disk.written(self.inode);
        self.part.as_ref().map(|part| part.gather(&file)).unwrap_or(file)
    }

    /// Returns the positions of the segment's corrupt bytes.
    pub(super) fn rotten(&self, disk: &Disk) -> Vec<u64> {
        disk.rotten(self.inode).filter_map(|position| self.position_of(position)).collect()
    }

    /// Flips one bit of the segment and returns its position. Does nothing while the file is part of a log, because log corruption is
    /// checked separately.
    pub(super) fn flip(&self, disk: &mut Disk, random: &mut Random) -> Option<u64> {
        let Some(part) = &self.part else { return disk.flip(self.inode, random) };
        if disk.paths_of(self.inode).iter().any(|path| path.starts_with("logs/")) {
            return None;
        }
        let position = random.below(part.bytes());
        let byte = part.locate(position, 1).next()?;
        disk.flip_within(self.inode, &(byte.position.into()..byte.end()), random);
        Some(position)
    }

    /// Converts a position in the file to a position in the segment.
    fn position_of(&self, position: u64) -> Option<u64> {
        let Some(part) = &self.part else { return Some(position) };
        let before = part.pieces.iter().take_while(|piece| piece.end() <= position);
        let within = position.checked_sub(part.pieces.get(before.clone().count())?.position.into())?;
        Some(before.map(|piece| u64::from(piece.length)).sum::<u64>() + within)
    }
}

/// Returns every batch below `end`, oldest first.
pub(super) fn batches(disk: &Disk, partition: &Partition, end: Offset) -> Result<Vec<Bytes>, Violation> {
    let mut batches = Vec::new();
    for extent in partition.segments().extents() {
        let path = segment_file_name(partition.id(), extent.name());
        let bad = |what: String| Violation { invariant: "I8", what: format!("{path} {what}") };
        let Some(segment) = Segment::find(disk, partition.id(), extent.name()) else {
            return Err(bad("is gone, or its table is".to_owned()));
        };
        let mut bytes = segment.written(disk);
        bytes.truncate(extent.bytes as usize);
        let bytes = Bytes::from(bytes);
        let (mut position, mut next) = (0, extent.base);
        while next < extent.end {
            let length = length_at(&bytes, position).ok_or_else(|| bad(format!("ends at {next}")))?;
            let stored = bytes.slice(position..position + length);
            let header = batch::check(&stored)
                .map_err(|error| bad(format!("holds a bad batch at byte {position}: {error}")))?;
            next = header.next_offset();
            position += length;
            if next > partition.log_start() {
                batches.push(stored);
            }
        }
    }
    let flushed_end = partition.segments().extents().last().map_or(Offset::ZERO, |extent| extent.end);
    let in_memory = partition.tail().from(flushed_end.max(partition.flushed_end()));
    batches.extend(in_memory.filter(|stored| stored.next_offset <= end).map(|stored| stored.bytes.clone()));
    Ok(batches)
}

/// Returns the length of the batch at `position`, if the batch is complete.
fn length_at(bytes: &[u8], position: usize) -> Option<usize> {
    const BEFORE_LENGTH: usize = 8;
    const WITH_LENGTH: usize = 12;
    let field = bytes.get(position + BEFORE_LENGTH..position + WITH_LENGTH)?;
    let length = WITH_LENGTH + u32::from_be_bytes(field.try_into().ok()?) as usize;
    (position + length <= bytes.len()).then_some(length)
}
