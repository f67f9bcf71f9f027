//! Whether a copy can go on with the log of a leader that has forgotten deletions.
//!
//! Compaction forgets a deletion when all copies have had it for long enough. A copy that begins anew may get what was deleted from
//! one leader and go on with the next, which has forgotten both: then nobody would ever tell it, and the record would be back once that
//! copy leads. So each copy remembers below which offset deletions may be gone from its log, and leaders say it with all that they
//! send. Who ends below that begins anew with this leader, as a damaged copy does. From then on that one forgets no deletion that this
//! copy does not have, so it goes on where it is: also in the leader's next epoch, and after a restart, for which the leader remembers
//! how far each copy has come.
//!
//! A copy that refuses an append says nothing of its log, as if that had been lost. None that votes has to: all copies had what is
//! forgotten, so only one that has begun anew since can end before it.

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use crate::store::Store;

use super::Replicas;

impl Replicas {
    /// Whether this copy hears of all deletions that concern it when it goes on with the log of the leader of `epoch`, from which those
    /// below `forgotten_upto` may be gone.
    pub(super) fn hears_of_deletions(
        &mut self,
        id: PartitionId,
        epoch: LeaderEpoch,
        forgotten_upto: Offset,
        store: &mut Store,
    ) -> bool {
        let (Some(copy), Some(partition)) = (self.copies.get_mut(&id), store.partition(id)) else {
            return false;
        };
        let (end, known_upto) = (partition.end(), partition.forgotten_upto());
        // Who has no records has none that was deleted; but it may wait for a marker, which goes as deletions do.
        let has_nothing = end == partition.log_start() && partition.transactions().open().next().is_none();
        let may_go_on = has_nothing || copy.heard_from.is_some_and(|(_, heard_in)| heard_in == epoch);
        let hears = end >= forgotten_upto
            || may_go_on
                && (forgotten_upto <= known_upto || store.note_forgotten(id, forgotten_upto).is_ok());
        if hears {
            copy.heard_from = copy.leader().map(|leader| (leader.node, epoch));
        }
        hears
    }
}
