//! Builds the entries that a leader sends from its log: batches and epoch starts, in order.

use bytes::Bytes;
use ringmain_wire::ids::Offset;

use crate::partition::Partition;

use super::empty_batches::clipped;
use super::message::{Entries, Entry};
use super::position::Position;

/// The maximum size of the batches in one append. At least one batch is always sent.
const APPEND_BYTES_MAX: usize = 1 << 20;

/// Returns the in-memory entries after `position`, their end position and their size. Returns `None` if the first one is not in memory.
pub(super) fn entries_after_position(
    partition: &Partition,
    position: Position,
) -> Option<(Entries, Position, usize)> {
    let tail = partition.tail();
    if !tail.starts_at_or_before(position.offset) && partition.in_memory_from() > position.offset {
        return None;
    }
    if position.offset == partition.end() && position == partition.shape().end_position() {
        return Some((Entries::new(), position, 0));
    }
    let batches = tail.from(position.offset);
    let batches = batches.map(|batch| (batch.base_offset, batch.next_offset, batch.bytes.clone()));
    Some(entries_of(partition, position, batches))
}

/// Builds the entries after `position` from `batches`, each given as base offset, next offset and bytes.
pub(super) fn entries_of(
    partition: &Partition,
    position: Position,
    mut batches: impl Iterator<Item = (Offset, Offset, Bytes)>,
) -> (Entries, Position, usize) {
    let (mut entries, mut at, mut bytes) = (Entries::new(), position, 0);
    let epochs = partition.epochs().rows();
    let mut next_epochs = &epochs[epochs.partition_point(|&(epoch, _)| epoch <= position.epoch)..];
    loop {
        while let [(epoch, start), ref rest @ ..] = *next_epochs
            && start <= at.offset
        {
            entries.push(Entry::EpochStart { epoch, voters: partition.voters_of(epoch) });
            (at.epoch, next_epochs) = (epoch, rest);
        }
        let Some(batch) = batches.next() else { break };
        let (base_offset, next_offset, batch) = clipped(batch, position.offset);
        if base_offset != at.offset || bytes > 0 && bytes + batch.len() > APPEND_BYTES_MAX {
            break;
        }
        (at.offset, bytes) = (next_offset, bytes + batch.len());
        entries.push(Entry::Batch(batch));
    }
    (entries, at, bytes)
}
