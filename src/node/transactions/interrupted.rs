//! Ends the transactions that were open in a partition when it lost records.
//!
//! The marker of such a transaction may be lost. Its coordinator would never send another, and the producer's next marker would decide on it.
//! So the producer's batches wait, and the leader aborts the transaction unless a coordinator that still owes its marker sends that soon.
//! A coordinator that has the transaction as ongoing refuses to commit it, because the metadata has the loss.

use core::time::Duration;

use ringmain_metadata::catalog::Catalog;
use ringmain_shard::store::Store;
use ringmain_shard::time::Mono;
use ringmain_wal::state::OpenTransaction;
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::{LeaderEpoch, PartitionId, ProducerId};
use ringmain_wire::peer::TransactionOperation;

use super::{ForwardScope, Origin, Transactions};
use crate::host::components::ShardState;

const MARKER_WAIT: Duration = Duration::from_secs(10);

/// Returns a producer's open transaction if that is older than a loss of records.
pub(super) fn find<'a>(
    catalog: &Catalog,
    store: &'a Store,
    id: PartitionId,
    producer: ProducerId,
) -> Option<&'a OpenTransaction> {
    let log = store.partition(id)?;
    log.transactions().open_of(producer).filter(|open| {
        catalog.restores().precedes_loss(id, open.first, log.epochs().at(open.first).unwrap_or_default())
            && catalog.cluster().is_some()
            && catalog.mirrors().unpromoted(id.topic).is_none()
    })
}

impl Transactions {
    /// Aborts the interrupted transactions that have waited long enough.
    pub(crate) fn abort_interrupted(&mut self, now: Mono, state: &ShardState) {
        let known = core::mem::take(&mut self.interrupted_since);
        for log in
            state.catalog.restores().partitions_with_losses().filter_map(|id| state.store.partition(id))
        {
            let is_ours = |open: &&OpenTransaction| {
                find(&state.catalog, &state.store, log.id(), open.producer).is_some()
                    && state.remote_leader(log.id()) == Ok(None)
            };
            for &OpenTransaction { producer, epoch, first } in log.transactions().open().filter(is_ours) {
                let since = known.get(&log.id()).copied().unwrap_or(now);
                if now < since + MARKER_WAIT {
                    self.interrupted_since.insert(log.id(), since);
                    break;
                }
                tracing::warn!(
                    "the transaction of producer {producer} from offset {first} of {} is aborted, because its outcome is lost; \
                     if it had committed, read its records with isolation.level=read_uncommitted and produce them again",
                    state.catalog.name_of(log.id())
                );
                let last = log.transactions().last_marker(producer);
                let coordinator_epoch =
                    last.map_or(LeaderEpoch(0), |last| last.decided.epoch.max(LeaderEpoch(0)));
                let marker = Marker {
                    producer,
                    epoch,
                    commits: false,
                    coordinator_epoch,
                    decided_at: None,
                    first: None,
                };
                self.submit(Origin::Nobody, log.id(), ForwardScope::Node, TransactionOperation::Mark(marker));
            }
        }
    }
}
