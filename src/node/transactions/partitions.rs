//! Appends to partitions on behalf of transactions: markers, and batches that come with a leader request. Also handles the results of all
//! store operations for transactions.

use core::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::transactions::coordinator::Delivery;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, Found, Marked};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::{TransactionOperation, TransactionReply};

use super::{ForwardScope, Origin, Sender, SlotId, StoreOperation, Task};
use crate::data::{Acks, Order, PartError};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::RequestNumber;
use crate::host::requests::{Waiting, ticket};

/// A node may learn of a topic later than of a transaction in it. So an unknown topic that it has not seen deleted counts as deleted only
/// after this time.
const METADATA_CATCH_UP_TIME: Duration = Duration::from_secs(60);

impl ShardHost {
    /// Sends a coordinator's marker, unless its partition has been deleted.
    pub(super) fn deliver_marker(&mut self, now: Mono, slot: SlotId, delivery: Delivery) {
        let Delivery { partition, marker, since, .. } = delivery;
        let origin = Origin::Coordinator(slot, Box::new(delivery));
        if self.state.catalog.topic_of(partition).is_some() {
            return self.transactions.submit(
                origin,
                partition,
                ForwardScope::Cluster,
                TransactionOperation::Mark(marker),
            );
        }
        let is_gone = self.state.cluster.is_none()
            || self.state.catalog.was_deleted(partition.topic)
            || now >= since + METADATA_CATCH_UP_TIME && !self.state.may_lack_topics();
        self.transactions
            .respond(origin, if is_gone { TransactionReply::Marked } else { Code::NotLeader.into() });
    }

    /// Ends a transaction in a partition that this shard leads.
    pub(super) fn write_marker(&mut self, now: Now, origin: Origin, partition: PartitionId, marker: Marker) {
        if self.state.catalog.mirrors().unpromoted(partition.topic).is_some() {
            // The transaction has no records here, and a marker would take an offset of the source.
            return self.transactions.respond(origin, TransactionReply::Marked);
        }
        // A commit raises the epoch by one at most, so this is that of a later transaction, whose records here are lost.
        let interrupted =
            super::interrupted::find(&self.state.catalog, &self.state.store, partition, marker.producer);
        let is_of_later =
            interrupted.is_some_and(|open| marker.epoch.get() > open.epoch.get().saturating_add(1));
        let marker = Marker { commits: marker.commits && !is_of_later, ..marker };
        let number = self.requests.next_number();
        let end = self.state.store.partition(partition).map(|log| log.end()).unwrap_or_default();
        let marked = self.state.store.mark(partition, &marker, now.wall, ticket(number, 0));
        self.data.keys.handle_appended(&self.state, partition, end, None);
        match marked {
            Ok(Marked::Waiting) => drop(
                self.requests
                    .insert(Waiting::ForTransaction(StoreOperation::Marker(origin, partition, marker))),
            ),
            // The first sender may have given up before the marker was passed to the groups.
            Ok(Marked::Before) => self.handle_marker_committed(origin, partition, marker),
            Ok(Marked::Needless) => self.transactions.respond(origin, TransactionReply::Marked),
            Err(reason) => self.transactions.respond(origin, refusal(reason.into())),
        }
    }

    /// Handles a committed marker. It is confirmed only once the offsets that it commits are visible.
    fn handle_marker_committed(&mut self, origin: Origin, partition: PartitionId, marker: Marker) {
        if self.state.stores_groups(partition) {
            self.transactions.tasks.push_back(Task::NotifyGroups(origin, partition.index, marker));
        } else {
            self.transactions.respond(origin, TransactionReply::Marked);
        }
    }

    /// Appends a batch of a native client's transaction to a partition that this shard leads.
    pub(super) fn append_native_batch(
        &mut self,
        now: Now,
        origin: Origin,
        partition: PartitionId,
        id: &str,
        batch: &[u8],
    ) {
        let number = self.requests.insert(Waiting::ForTransaction(StoreOperation::Batch(origin)));
        let sender = Sender { id: id.into(), adds_partitions: true, can_abort: true };
        let terms = (Acks::All, Order::ByClient);
        self.trace_received(now.mono);
        if let Some(result) =
            self.produce_for_sender(now, partition, terms, Some(&sender), batch, ticket(number, 0)).result
        {
            self.handle_stored_for_transaction(number, result);
        }
    }

    /// Handles the result of an append: committed, rejected, or with an unknown outcome.
    pub(crate) fn handle_stored_for_transaction(
        &mut self,
        number: RequestNumber,
        result: Result<Appended, PartError>,
    ) {
        let Some(Waiting::ForTransaction(waiting)) = self.requests.remove(number) else { return };
        match (waiting, result) {
            (StoreOperation::Append(slot, append), result) => {
                let offset = result.ok().map(|appended| appended.base_offset);
                self.transactions.tasks.push_back(Task::Appended(slot, append, offset));
            }
            (StoreOperation::Marker(origin, partition, marker), Ok(_)) => {
                self.handle_marker_committed(origin, partition, marker);
            }
            (StoreOperation::Batch(origin), Ok(appended)) => {
                self.transactions.respond(origin, TransactionReply::Appended(appended.base_offset));
            }
            (StoreOperation::Marker(origin, partition, marker), Err(error)) => {
                if self.state.stores_groups(partition) {
                    self.groups.note_missed_marker(partition.index, &marker);
                }
                self.transactions.respond(origin, refusal(error));
            }
            (StoreOperation::Batch(origin), Err(error)) => self.transactions.respond(origin, refusal(error)),
            (StoreOperation::Read(_), _) => unreachable!("nothing was appended for a read"),
        }
    }

    /// Handles a completed segment read for a coordinator that is loading.
    pub(crate) fn handle_read_for_transaction(
        &mut self,
        number: RequestNumber,
        found: Result<Found, Reason>,
    ) {
        if let Some(Waiting::ForTransaction(StoreOperation::Read(slot))) = self.requests.remove(number) {
            self.transactions.tasks.push_back(Task::Read(slot, found));
        }
    }
}

impl ShardState {
    fn stores_groups(&self, partition: PartitionId) -> bool {
        self.catalog.by_name(OFFSETS_TOPIC).is_some_and(|topic| topic.id == partition.topic)
    }
}

/// Returns the response for an append that a partition has rejected.
fn refusal(PartError { reason, message, .. }: PartError) -> TransactionReply {
    let code = match reason {
        Reason::ProducerFenced => Code::Fenced,
        Reason::FencedLeaderEpoch => Code::OutdatedCoordinator,
        Reason::UnknownTransaction => Code::UnknownProducer,
        Reason::InvalidTransactionState | Reason::TransactionAbortable => Code::InvalidState,
        Reason::UnknownTopicOrPartition => Code::UnknownPartition,
        Reason::NotLeader | Reason::ShuttingDown => Code::NotLeader,
        reason if reason.may_pass() => Code::Unavailable,
        _ => Code::BatchRefused,
    };
    let is_self_explanatory = !matches!(code, Code::Unavailable | Code::BatchRefused);
    TransactionReply::Refused(code, message.or_else(|| (!is_self_explanatory).then(|| reason.to_string())))
}
