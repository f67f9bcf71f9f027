//! Applies isolation levels to reads of transactional data.

use bytes::Bytes;
use ringmain_wal::state::AbortedTransaction;
use ringmain_wire::batch::{BatchHeader, Batches, blank};
use ringmain_wire::ids::Offset;

use super::Partition;
use super::transactions::{AbortedSet, NONE, Transactions};

/// A reader's isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All batches below the high watermark.
    Uncommitted,
    /// Batches below the last stable offset. The reader receives the aborted transactions, and drops their records and all markers itself.
    Stable,
    /// Like `Stable`, for a reader unaware of transactions. Markers and aborted batches are replaced by empty batches.
    Committed,
}

impl Partition {
    /// Returns the partition's transactions.
    pub fn transactions(&self) -> &Transactions {
        self.transactions.as_deref().unwrap_or(&NONE)
    }

    /// Returns whether it has any state of transactions.
    pub(crate) const fn has_transactions(&self) -> bool {
        self.transactions.is_some()
    }

    /// Returns the last stable offset. All transactions with records below it have markers below the high watermark.
    pub fn stable_end(&self) -> Offset {
        let first = self.transactions.as_ref().and_then(|all| all.first_unstable(self.high_watermark));
        first.map_or(self.high_watermark, |first| first.max(self.log_start).min(self.high_watermark))
    }

    /// Returns the end offset for a reader with the given isolation level.
    pub fn end_for(&self, isolation: Isolation) -> Offset {
        if isolation == Isolation::Uncommitted { self.high_watermark } else { self.stable_end() }
    }

    /// Filters `pieces`, which are whole batches read from this partition, for an isolation level. Returns the aborted transactions to
    /// report to the reader, ordered by first offset.
    pub fn isolate(&self, isolation: Isolation, pieces: &mut Vec<Bytes>) -> Vec<AbortedTransaction> {
        let Some(transactions) = self.transactions.as_ref().filter(|_| isolation != Isolation::Uncommitted)
        else {
            return Vec::new();
        };
        let (stable_end, mut offsets) = (self.stable_end(), None);
        pieces.retain_mut(|piece| {
            let mut bytes = 0;
            let batches = Batches::new(piece).map_while(Result::ok);
            for (header, batch) in batches.take_while(|(header, _)| header.next_offset() <= stable_end) {
                offsets.get_or_insert(header.base_offset..header.base_offset).end = header.next_offset();
                bytes += batch.len();
            }
            piece.truncate(bytes);
            bytes > 0
        });
        let Some(offsets) = offsets else { return Vec::new() };
        let aborted = transactions.aborted_within(offsets);
        if isolation == Isolation::Committed {
            *pieces = blank_aborted(pieces, &aborted.collect());
            return Vec::new();
        }
        let mut aborted: Vec<AbortedTransaction> = aborted.collect();
        aborted.sort_unstable_by_key(|aborted| aborted.first);
        aborted
    }

    /// Returns the offset up to which the log durably records that the records are in segments.
    pub(crate) fn flushed_durably(&self) -> Offset {
        self.flushed_durably
    }

    /// Drops the aborted transactions whose markers are below `offset`, after compaction has removed their records.
    pub(crate) fn forget_aborted(&mut self, offset: Offset) {
        self.transactions.iter_mut().for_each(|transactions| transactions.forget_aborted(offset));
    }

    /// Updates the transaction state for a batch that is being appended.
    #[inline(always)]
    pub(crate) fn note_transactional(&mut self, header: &BatchHeader, batch: &[u8]) {
        if header.is_transactional() {
            let transactions = self.transactions.get_or_insert_with(|| Box::new(Transactions::new()));
            transactions.record(header, batch, self.end);
        }
    }
}

/// Returns the batches with markers and aborted batches replaced by empty ones.
pub fn blank_aborted(pieces: &[Bytes], aborted: &AbortedSet) -> Vec<Bytes> {
    let mut visible = Vec::with_capacity(pieces.len());
    for piece in pieces {
        let (mut kept_from, mut position) = (0, 0);
        for (header, batch) in Batches::new(piece).map_while(Result::ok) {
            if header.is_control() || aborted.has(&header) {
                visible.push(piece.slice(kept_from..position));
                let blank = blank(header.base_offset, header.next_offset(), header.leader_epoch);
                visible.push(Bytes::copy_from_slice(&blank));
                kept_from = position + batch.len();
            }
            position += batch.len();
        }
        visible.push(piece.slice(kept_from..));
    }
    visible.retain(|piece| !piece.is_empty());
    visible
}
