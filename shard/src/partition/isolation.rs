//! What readers are shown of transactions.

use bytes::Bytes;
use ringmain_wal::state::AbortedTransaction;
use ringmain_wire::batch::{BatchHeader, Batches, blank};
use ringmain_wire::ids::Offset;

use super::Partition;
use super::transactions::{AbortedSet, NONE, Transactions};

/// What a reader wants to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All batches below the high watermark.
    Uncommitted,
    /// Those below the last stable offset. It is told which transactions were aborted, and drops their records and all markers itself.
    Stable,
    /// The same for one that knows nothing of transactions: batches without records take the offsets of what is not for it.
    Committed,
}

impl Partition {
    /// Its transactions.
    pub fn transactions(&self) -> &Transactions {
        self.transactions.as_deref().unwrap_or(&NONE)
    }

    /// The last stable offset: all transactions with records below it have markers below the high watermark.
    pub fn stable_end(&self) -> Offset {
        let first = self.transactions.as_ref().and_then(|all| all.first_unstable(self.high_watermark));
        first.map_or(self.high_watermark, |first| first.max(self.log_start).min(self.high_watermark))
    }

    /// Where it ends for a reader.
    pub fn end_for(&self, isolation: Isolation) -> Offset {
        if isolation == Isolation::Uncommitted { self.high_watermark } else { self.stable_end() }
    }

    /// Leaves of `pieces`, whole batches that were read from it, what is for a reader. Gives the aborted transactions that this has to be
    /// told of, by their first offsets.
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
            *pieces = blanked(pieces, &aborted.collect());
            return Vec::new();
        }
        let mut aborted: Vec<AbortedTransaction> = aborted.collect();
        aborted.sort_unstable_by_key(|aborted| aborted.first);
        aborted
    }

    /// Up to where the log says durably that its records lie in segments.
    pub(crate) fn settled_durably(&self) -> Offset {
        self.settled_durably
    }

    /// Compaction has left no records of aborted transactions whose markers lie below `offset`.
    pub(crate) fn forget_aborted(&mut self, offset: Offset) {
        self.transactions.iter_mut().for_each(|transactions| transactions.forget_aborted(offset));
    }

    /// A batch comes to stand at its end.
    pub(crate) fn note_transactional(&mut self, header: &BatchHeader, batch: &[u8]) {
        if header.is_transactional() {
            let transactions = self.transactions.get_or_insert_with(|| Box::new(Transactions::new()));
            transactions.record(header, batch, self.end);
        }
    }
}

/// The same batches, and in place of markers and of aborted ones such as have no records.
fn blanked(pieces: &[Bytes], aborted: &AbortedSet) -> Vec<Bytes> {
    let mut shown = Vec::with_capacity(pieces.len());
    for piece in pieces {
        let (mut kept_from, mut place) = (0, 0);
        for (header, batch) in Batches::new(piece).map_while(Result::ok) {
            if header.is_control() || aborted.has(&header) {
                shown.push(piece.slice(kept_from..place));
                let blank = blank(header.base_offset, header.next_offset(), header.leader_epoch);
                shown.push(Bytes::copy_from_slice(&blank));
                kept_from = place + batch.len();
            }
            place += batch.len();
        }
        shown.push(piece.slice(kept_from..));
    }
    shown.retain(|piece| !piece.is_empty());
    shown
}
