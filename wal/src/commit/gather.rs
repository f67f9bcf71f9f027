//! Gathers entries into commit groups. Each group is built in place in an aligned chunk of memory that several groups share.

use std::collections::VecDeque;

use bytes::{BufMut, BytesMut};
use ringmain_wire::batch;

use super::entry::{AppendOptions, FlushBound};
use crate::block::{BLOCK_BYTES, aligned_with_capacity, is_whole_blocks, round_up};
use crate::group::{ENTRY_HEAD_BYTES, EntryHead, GROUP_HEADER_BYTES, group_bytes};

/// An entry larger than the chunk size divided by this gets a chunk this many times as large; one that fits no chunk gets exactly what it
/// needs. The unused rest of a chunk is unaccounted memory, which for entries of just over half a chunk would be as large as the entries
/// themselves.
const LARGE_CHUNK_FACTOR: usize = 4;
/// Number of blocks pre-faulted at a time.
const PREFAULT_BLOCKS: usize = 8;

/// A closed group, complete except for its header.
#[derive(Debug)]
pub(super) struct BufferedGroup {
    /// Whole blocks, aligned to the block; the header's bytes are zero.
    pub(super) bytes: BytesMut,
    pub(super) heads: Vec<EntryHead>,
    pub(super) directory_position: u32,
    pub(super) directory_crc: u32,
    pub(super) durability: GroupDurability,
}

/// The durability that a group's entries require together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupDurability {
    /// At least one entry needs stable storage, or there are no entries.
    Synced,
    /// All entries count as stored once written. Holds their record count and the tightest of their bounds.
    Written { records: u64, bound: FlushBound },
}

impl GroupDurability {
    /// Returns the durability after adding an entry. The first entry alone determines it.
    fn with(self, is_first: bool, records: u32, flush: Option<FlushBound>) -> Self {
        match (self, flush) {
            (_, None) => Self::Synced,
            (_, Some(bound)) if is_first => Self::Written { records: u64::from(records), bound },
            (Self::Synced, Some(_)) => Self::Synced,
            (Self::Written { records: before, bound: other }, Some(bound)) => {
                Self::Written { records: before + u64::from(records), bound: bound.min(other) }
            }
        }
    }
}

/// The open group, and the full groups that wait to be written.
#[derive(Debug)]
pub(super) struct GroupBuffer {
    group_bytes_max: usize,
    chunk_bytes: usize,
    /// Starts with the open group's bytes. Its capacity serves that group and later ones.
    chunk: BytesMut,
    /// Bytes of the chunk that no closed group has taken. Not its capacity, which depends on the allocation's address.
    chunk_left: usize,
    /// A large chunk allocated in advance.
    next_chunk: Option<BytesMut>,
    /// Bytes known to be pre-faulted, from the front of the chunk and on into the next one.
    prefaulted_bytes: usize,
    /// The open group's entries; a group is open if there are any.
    heads: Vec<EntryHead>,
    /// The durability that those entries require. Meaningless if there are none.
    durability: GroupDurability,
    closed: VecDeque<BufferedGroup>,
    closed_bytes: usize,
}

impl GroupBuffer {
    pub(super) fn new(group_bytes_max: usize, chunk_bytes: usize) -> Self {
        Self {
            group_bytes_max,
            chunk_bytes,
            chunk: BytesMut::new(),
            chunk_left: 0,
            next_chunk: None,
            prefaulted_bytes: 0,
            heads: Vec::new(),
            durability: GroupDurability::Synced,
            closed: VecDeque::new(),
            closed_bytes: 0,
        }
    }

    /// Returns whether no entry waits.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.heads.is_empty() && self.closed.is_empty()
    }

    /// Returns the bytes of all waiting groups, including padding.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.closed_bytes + self.open_bytes(0, 0)
    }

    /// Returns the size on disk of the first waiting group, if it were written now.
    #[inline]
    pub(super) fn front_bytes(&self) -> Option<usize> {
        match self.closed.front() {
            Some(group) => Some(group.bytes.len()),
            None if self.heads.is_empty() => None,
            None => Some(self.open_bytes(0, 0)),
        }
    }

    /// Returns the number of closed groups, which are written before the open one.
    pub(super) fn closed_groups(&self) -> usize {
        self.closed.len()
    }

    /// Appends an entry to the open group or a new one, filling in the position, length and CRC of `head`.
    ///
    /// The bytes are copied once. For a batch, the base offset, the leader epoch and the append time, if any, are stamped into the copy.
    pub(super) fn append(&mut self, mut head: EntryHead, bytes: &[u8], options: AppendOptions) {
        let needed = self.open_bytes(1, bytes.len());
        if needed > self.group_bytes_max || needed > self.chunk_left {
            self.close();
        }
        if self.heads.is_empty() {
            self.open(bytes.len());
        }
        let start = self.chunk.len();
        self.chunk.extend_from_slice(bytes);
        let stored = &mut self.chunk[start..];
        if head.kind.is_batch() {
            batch::stamp(stored, head.offset, head.leader_epoch);
            if let Some(append_time) = options.append_time {
                batch::stamp_append_time(stored, append_time);
            }
        }
        head.position = u32::try_from(start).expect("groups are far below 4 GiB");
        head.length = u32::try_from(stored.len()).expect("groups are far below 4 GiB");
        head.crc = if options.is_verified { batch::whole_crc(stored) } else { crc32c::crc32c(stored) };
        self.durability = self.durability.with(self.heads.is_empty(), head.records, options.flush);
        self.heads.push(head);
    }

    /// Pre-faults the next group's first block. Otherwise the page fault would delay a record.
    #[inline]
    pub(super) fn prefault_next_block(&mut self) {
        if self.prefaulted_bytes == 0 && self.chunk.is_empty() && self.chunk_left > 0 {
            core::hint::black_box(self.chunk.spare_capacity_mut()[0].write(0));
            self.prefaulted_bytes = BLOCK_BYTES;
        }
    }

    /// Returns whether a full group might incur page faults, in this chunk or the next.
    pub(super) fn needs_prefault(&self) -> bool {
        self.prefaulted_bytes < 2 * self.group_bytes_max
    }

    /// Pre-faults a few more blocks.
    pub(super) fn prefault_more(&mut self) {
        for _ in 0..PREFAULT_BLOCKS {
            if !self.needs_prefault() {
                return;
            }
            let large_bytes = LARGE_CHUNK_FACTOR * self.chunk_bytes;
            let (chunk, position) = match self.prefaulted_bytes.checked_sub(self.chunk_left) {
                None => (&mut self.chunk, self.prefaulted_bytes),
                Some(position) => {
                    (self.next_chunk.get_or_insert_with(|| aligned_with_capacity(large_bytes)), position)
                }
            };
            if let Some(position) = position.checked_sub(chunk.len()) {
                core::hint::black_box(chunk.spare_capacity_mut()[position].write(0));
            }
            self.prefaulted_bytes += BLOCK_BYTES;
        }
    }

    /// Closes and removes the first waiting group. If none waits, returns one without entries.
    #[inline]
    pub(super) fn pop_front(&mut self) -> BufferedGroup {
        if let Some(group) = self.closed.pop_front() {
            self.closed_bytes -= group.bytes.len();
            return group;
        }
        if self.heads.is_empty() {
            self.open(0);
        }
        self.seal()
    }

    /// Recycles a group's list of heads for the next group, unless that has already begun.
    pub(super) fn recycle_heads(&mut self, mut heads: Vec<EntryHead>) {
        if self.heads.capacity() == 0 {
            heads.clear();
            self.heads = heads;
        }
    }

    /// Returns the size of the open group with `entries` more entries totalling `entry_bytes`, or 0 if it would have no entries.
    #[inline]
    fn open_bytes(&self, entries: usize, entry_bytes: usize) -> usize {
        let entries = self.heads.len() + entries;
        let filled = self.chunk.len().saturating_sub(GROUP_HEADER_BYTES);
        if entries == 0 { 0 } else { group_bytes(entries, filled + entry_bytes) }
    }

    /// Starts a group at the front of a chunk with capacity for one entry of `entry_bytes`.
    #[inline(always)]
    fn open(&mut self, entry_bytes: usize) {
        let needed = group_bytes(1, entry_bytes);
        if needed > self.chunk_left {
            self.switch_chunk(needed);
        }
        self.chunk.put_bytes(0, GROUP_HEADER_BYTES);
    }

    /// Abandons the rest of the chunk and switches to one of at least `needed` bytes.
    fn switch_chunk(&mut self, needed: usize) {
        let large_bytes = LARGE_CHUNK_FACTOR * self.chunk_bytes;
        if let Some(next) = self.next_chunk.take_if(|_| needed <= self.chunk_bytes) {
            self.prefaulted_bytes = self.prefaulted_bytes.saturating_sub(self.chunk_left);
            (self.chunk, self.chunk_left) = (next, large_bytes);
        } else {
            let is_large = (self.chunk_bytes / LARGE_CHUNK_FACTOR + 1..=self.chunk_bytes).contains(&needed);
            let bytes = if is_large { large_bytes } else { self.chunk_bytes.max(needed) };
            (self.chunk, self.chunk_left, self.prefaulted_bytes) = (aligned_with_capacity(bytes), bytes, 0);
        }
    }

    fn close(&mut self) {
        if !self.heads.is_empty() {
            let group = self.seal();
            self.closed_bytes += group.bytes.len();
            self.closed.push_back(group);
        }
    }

    #[inline(always)]
    fn seal(&mut self) -> BufferedGroup {
        let heads = std::mem::take(&mut self.heads);
        let directory_position = self.chunk.len();
        self.chunk.reserve(heads.len() * ENTRY_HEAD_BYTES);
        for head in &heads {
            self.chunk.extend_from_slice(&head.encode());
        }
        let directory_crc = ringmain_wire::crc::checksum(&self.chunk[directory_position..]);
        self.chunk.resize(round_up(self.chunk.len()), 0);
        let bytes = self.chunk.split();
        assert!(is_aligned(&bytes) && is_whole_blocks(bytes.len() as u64), "a group outgrew its chunk");
        self.chunk_left -= bytes.len();
        self.prefaulted_bytes = self.prefaulted_bytes.saturating_sub(bytes.len());
        let directory_position = u32::try_from(directory_position).expect("groups are far below 4 GiB");
        let durability = if heads.is_empty() { GroupDurability::Synced } else { self.durability };
        BufferedGroup { bytes, heads, directory_position, directory_crc, durability }
    }
}

fn is_aligned(bytes: &[u8]) -> bool {
    bytes.as_ptr().addr().is_multiple_of(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

    use super::super::entry::bare_head;
    use super::*;
    use crate::group::EntryKind;

    const CHUNK_BYTES: usize = 16 * BLOCK_BYTES;

    fn append(gather: &mut GroupBuffer, bytes: usize) {
        let head = bare_head(EntryKind::State, PartitionId::default(), LeaderEpoch(0), Offset::ZERO);
        gather.append(head, &vec![0xab; bytes], AppendOptions::default());
    }

    #[test]
    fn groups_of_any_size_leave_a_quarter_of_their_chunks_unused_at_most() {
        for blocks in 1..=80 {
            let (mut gather, mut taken, mut unused) = (GroupBuffer::new(CHUNK_BYTES, CHUNK_BYTES), 0, 0);
            for _ in 0..100 {
                let left = gather.chunk_left;
                append(&mut gather, blocks * BLOCK_BYTES - 500);
                let bytes = gather.pop_front().bytes.len();
                taken += bytes;
                unused += if bytes > left { left } else { 0 };
            }
            assert!(4 * unused <= taken + unused, "{blocks} blocks: {unused} of {taken}");
        }
    }

    #[test]
    fn finding_memory_ahead_comes_to_an_end_and_changes_no_group() {
        let [mut plain, mut touching] = [(); 2].map(|()| GroupBuffer::new(CHUNK_BYTES, CHUNK_BYTES));
        for bytes in [100, 40_000, 9_000, 60_000, 5 * CHUNK_BYTES, 100, 3 * CHUNK_BYTES, 40_000].repeat(5) {
            append(&mut plain, bytes);
            append(&mut touching, bytes);
            (0..4).for_each(|_| touching.prefault_more());
            assert!(!touching.needs_prefault());
            assert_eq!(touching.pop_front().bytes, plain.pop_front().bytes);
            assert!(touching.needs_prefault());
        }
    }
}
