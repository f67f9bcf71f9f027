//! Every aborted transaction of which records are left stands in its partition's state. Where they get too many, the segments that have
//! such records are written anew without them, whatever the topic keeps otherwise: a [compaction](super::compaction) that goes by no keys.

use ringmain_wal::state::{SegmentExtent, TransactionsState};
use ringmain_wire::ids::Offset;

use super::{Resident, Slot, Store, resident};
use crate::partition::transactions::ABORTED_MAX;

/// Those of all partitions may take one such part of the log,
const PARTS_OF_LOG: u64 = 32;
/// and of each partition so many stay at the least, and at most: others come while it is done.
const KEPT: (usize, usize) = (100, ABORTED_MAX / 10);

impl Resident {
    /// Whether it is to be looked at now and then.
    pub(super) fn may_be_compacted(&self) -> bool {
        self.limits.compaction.is_some() || self.partition.transactions().aborted_count() > 0
    }

    /// Whether more than `kept` were aborted behind its last closed segment: their records have to come into one.
    pub(super) fn has_aborted_unclosed(&self, kept: usize) -> bool {
        let (partition, transactions) = (&self.partition, self.partition.transactions());
        let closed_end = partition.segments().open().map_or(partition.settled_end(), |open| open.base);
        transactions.aborted_count() > kept && transactions.aborted_from(closed_end) > kept
    }

    /// The segments that are to be written anew, if more than `kept` aborted transactions end in such as can be.
    pub(super) fn purgeable(&self, kept: usize) -> Option<Vec<SegmentExtent>> {
        let (partition, transactions) = (&self.partition, self.partition.transactions());
        if transactions.aborted_count() <= kept {
            return None;
        }
        let open = partition.segments().open().map_or(Offset(i64::MAX), |open| open.base);
        let upto = open.min(partition.stable_end()).min(partition.settled_durably());
        let closed = partition.segments().extents().iter().take_while(|extent| extent.end <= upto);
        let has_aborted =
            |extent: &SegmentExtent| transactions.aborted_within(extent.base..extent.end).next().is_some();
        let extents: Vec<SegmentExtent> = closed.copied().filter(has_aborted).collect();
        let ended = transactions.aborted_count() - transactions.aborted_from(extents.last()?.end);
        (ended > kept).then_some(extents)
    }
}

impl Store {
    /// So many aborted transactions of a partition are no reason to write anything anew.
    pub(super) fn aborted_kept(&self) -> usize {
        let [.., bytes_each] = TransactionsState::BYTES_EACH;
        let bytes = usize::try_from(self.config.commit.log_bytes_max / PARTS_OF_LOG).unwrap_or(usize::MAX);
        (bytes / bytes_each / self.slots.len().max(1)).clamp(KEPT.0, KEPT.1)
    }

    /// No segment below `end` has records of aborted transactions any more, and from now on neither has memory.
    pub(super) fn handle_purged(&mut self, slot: Slot, end: Offset) {
        let partition = &mut resident(&mut self.residents, slot).partition;
        let charged = partition.tail().charged_bytes();
        self.settling.leaving.push(partition.let_go_below(end));
        self.tail_bytes -= charged - partition.tail().charged_bytes();
        partition.forget_aborted(end);
    }
}
