//! Holds a transaction's first batch for a partition until the coordinator has confirmed that the partition belongs to the transaction
//! (KIP-890). A late batch would otherwise open a transaction that is never ended. The producer's subsequent batches wait too.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_metadata::catalog::Topic;
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Admission;
use ringmain_shard::partition::producers::NewProducerPolicy;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode as Code, TransactionTopic};
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::{ForwardScope, Origin, Task};
use crate::data::produce::{Begun, is_too_large};
use crate::data::{Acks, Order, PartError, Within};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// The maximum size of the batches held on one shard, in bytes. Beyond it, producers are told to retry.
const HELD_BYTES_MAX: usize = 64 << 20;
/// The memory cost of a request to a coordinator, excluding its transactional id.
const REQUEST_BYTES: usize = 1024;

/// The producer of transactional batches, as described by its request.
#[derive(Clone, Debug)]
pub struct Sender {
    /// The transactional id.
    pub id: Arc<str>,
    /// A batch implicitly adds its partition to the transaction. Otherwise the producer must have added it explicitly.
    pub adds_partitions: bool,
    /// The producer supports being told to abort its transaction and continue.
    pub can_abort: bool,
}

/// The partition and the producer whose batches are held.
pub(crate) type GateKey = (PartitionId, Incarnation);

/// Batches that wait for coordinators.
#[derive(Debug, Default)]
pub(super) struct Gates {
    held: SortedMap<GateKey, Vec<HeldBatch>>,
    bytes: usize,
}

#[derive(Debug)]
struct HeldBatch {
    order: Order,
    can_abort: bool,
    batch: Bytes,
    /// The accounted size, including the coordinator request that the batch has caused.
    bytes: usize,
    ticket: Ticket,
    /// When the batch was received, for its tracing spans.
    received: Mono,
}

impl Gates {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl ShardHost {
    /// Appends a batch to a partition of this shard: now, or once its transaction coordinator has responded.
    pub(crate) fn produce_for_sender(
        &mut self,
        now: Now,
        partition: PartitionId,
        (acks, order): (Acks, Order),
        sender: Option<&Sender>,
        batch: &[u8],
        ticket: Ticket,
    ) -> Begun {
        let header =
            sender.and_then(|_| BatchHeader::parse(batch).ok()).filter(BatchHeader::is_transactional);
        let Some((sender, header)) = sender.zip(header).filter(|_| !is_too_large(batch)) else {
            return self.produce_in_order(now, partition, (acks, order, Within::Nothing), batch, ticket);
        };
        self.clients.turns.control.note(Input::Control);
        self.create_queued_partitions([partition]);
        if super::interrupted::find(&self.state.catalog, &self.state.store, partition, header.producer)
            .is_some()
        {
            self.data.refusals.record_partition_refusal(now.mono, partition, batch);
            return Begun {
                result: Some(Err(Reason::NotEnrolled.into())),
                append_time: None,
                log_start: Offset(-1),
            };
        }
        let holder = Incarnation { producer: header.producer, epoch: header.producer_epoch };
        let is_first = !self.transactions.gates.held.contains_key(&(partition, holder));
        let topic = self.state.catalog.visible_topic_of(partition).filter(|topic| !topic.is_internal());
        // A read-only topic rejects the batch. If it joined the transaction first, the marker of each retry would move its end.
        let needs_coordinator = |topic: &&Topic| {
            self.state.needs_verification(partition, &header) && !topic.settings_in_force().is_read_only
        };
        let Some(topic) = topic.filter(|topic| !is_first || needs_coordinator(topic)) else {
            return self.produce_in_transaction(
                now,
                partition,
                (order, Within::Transaction(None)),
                batch,
                ticket,
            );
        };
        let log_start = self.state.store.partition(partition).map_or(Offset(-1), |found| found.log_start());
        let bytes = batch.len() + if is_first { REQUEST_BYTES + 2 * sender.id.len() } else { 0 };
        if self.transactions.gates.bytes + bytes > HELD_BYTES_MAX {
            self.data.refusals.record_partition_refusal(now.mono, partition, batch);
            return Begun { result: Some(Err(Reason::OverBudget.into())), append_time: None, log_start };
        }
        if is_first {
            let topics = vec![TransactionTopic {
                name: topic.name.clone(),
                id: topic.id,
                partitions: vec![partition.index],
            }];
            let (action, origin) = (
                Action::Enrol { holder, topics, only_checks: !sender.adds_partitions },
                Origin::Gate((partition, holder)),
            );
            let task = match self.address(ForwardScope::Cluster, &sender.id, action) {
                Ok(leader_request) => Task::Request(origin, leader_request),
                Err(response) => Task::Response(origin, response),
            };
            self.transactions.tasks.push_back(task);
        }
        // In the newer protocol every transaction begins with sequence 0. If another batch overtook that one, it would be rejected or
        // treated as a duplicate.
        let order = match order {
            Order::ByBroker { .. } if sender.adds_partitions => Order::ByBroker { is_behind: true },
            order => order,
        };
        let received = self.traces.as_ref().map(|traces| traces.received).unwrap_or_default();
        let batch = Bytes::copy_from_slice(batch);
        let held = HeldBatch { order, can_abort: sender.can_abort, batch, bytes, ticket, received };
        self.transactions.gates.bytes += bytes;
        self.transactions.gates.held.entry((partition, holder)).or_default().push(held);
        Begun { result: None, append_time: None, log_start }
    }

    /// Appends or rejects the held batches once the coordinator has responded or could not be reached.
    pub(super) fn release_held_batches(
        &mut self,
        now: Now,
        key: GateKey,
        response: &TransactionReply,
        effects: &mut Effects<Mail>,
    ) {
        let (partition, _) = key;
        for HeldBatch { order, can_abort, batch, bytes, ticket, received } in
            self.transactions.gates.held.remove(&key).unwrap_or_default()
        {
            self.transactions.gates.bytes -= bytes;
            self.trace_received(received);
            let result = if let &TransactionReply::Enrolled(position) = response {
                let terms = (order, Within::Transaction(Some(position)));
                let begun = self.produce_in_transaction(now, partition, terms, &batch, ticket);
                begun.append_time.into_iter().for_each(|time| self.note_append_time(ticket, time));
                begun.result
            } else {
                self.data.refusals.record_partition_refusal(now.mono, partition, &batch);
                Some(Err(refusal(response, can_abort)))
            };
            result.into_iter().for_each(|result| self.complete(now.mono, ticket, result, effects));
        }
    }
}

impl ShardState {
    /// Returns whether a batch could be appended here but still needs its coordinator's confirmation.
    fn needs_verification(&self, partition: PartitionId, header: &BatchHeader) -> bool {
        self.store.partition(partition).is_some_and(|log| {
            log.transactions().check(header, None) == Err(Reason::NotEnrolled)
                && matches!(log.admit(header, NewProducerPolicy::Anywhere), Admission::Append { .. })
        })
    }
}

/// Returns the error for a producer whose coordinator has not confirmed the partition.
fn refusal(response: &TransactionReply, can_abort: bool) -> PartError {
    let code = if let TransactionReply::Refused(code, _) = response { *code } else { Code::Unavailable };
    let reason = match code {
        Code::Fenced => Reason::ProducerFenced,
        Code::UnknownProducer => Reason::UnknownTransaction,
        _ if code.may_pass() => Reason::NotEnrolled,
        _ if can_abort => Reason::TransactionAbortable,
        _ => Reason::InvalidTransactionState,
    };
    PartError::because(reason, code.to_string())
}
