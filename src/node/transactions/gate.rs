//! The first batch of a transaction in a partition waits until its coordinator has said that the partition belongs to it (KIP-890). One
//! that comes late would open a transaction that nobody ends. What its producer has sent behind it waits, too.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Admission;
use ringmain_shard::partition::producers::Newcomers;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode as Code, TransactionTopic};
use ringmain_wire::peer::{TransactionAnswer as Answer, TransactionWish as Wish};

use super::{Origin, Reach, Task};
use crate::data::produce::{Begun, is_too_large};
use crate::data::{Acks, Order, PartError, Within};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// Batches that wait in front of the partitions of one shard, in bytes. Beyond that their producers are told to send them again.
const HELD_BYTES_MAX: usize = 64 << 20;
/// What a question for a coordinator takes beside its transactional id.
const QUESTION_BYTES: usize = 1024;

/// The producer of transactional batches, as its request tells of it.
#[derive(Clone, Debug)]
pub struct Sender {
    /// Its transactional id.
    pub(crate) id: Arc<str>,
    /// A batch makes its partition belong to the transaction; else the producer has to have done that.
    pub(crate) enrols: bool,
    /// It understands that it is to abort, and can go on then.
    pub(crate) can_abort: bool,
}

/// Who waits in front of which partition.
pub(crate) type GateKey = (PartitionId, Incarnation);

/// Batches that wait for coordinators.
#[derive(Debug, Default)]
pub(super) struct Gates {
    held: BTreeMap<GateKey, Vec<Held>>,
    bytes: usize,
}

#[derive(Debug)]
struct Held {
    order: Order,
    can_abort: bool,
    batch: Bytes,
    /// With the question that it has caused.
    bytes: usize,
    ticket: Ticket,
    /// For its spans.
    received: Mono,
}

impl Gates {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl ShardHost {
    /// Appends a batch to a partition of this shard: now, or when the coordinator of its transaction has answered.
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
        self.adjust_first([partition]);
        let holder = Incarnation { producer: header.producer, epoch: header.producer_epoch };
        let is_first = !self.transactions.gates.held.contains_key(&(partition, holder));
        let topic = self.state.catalog.topic_of(partition).filter(|topic| !topic.is_internal());
        let Some(topic) = topic.filter(|_| !is_first || self.state.needs_enrolment(partition, &header))
        else {
            return self.produce_in_transaction(
                now,
                partition,
                (order, Within::Transaction(None)),
                batch,
                ticket,
            );
        };
        let log_start = self.state.store.partition(partition).map_or(Offset(-1), |found| found.log_start());
        let bytes = batch.len() + if is_first { QUESTION_BYTES + 2 * sender.id.len() } else { 0 };
        if self.transactions.gates.bytes + bytes > HELD_BYTES_MAX {
            self.data.refusals.note_at_partition(now.mono, partition, batch);
            return Begun { result: Some(Err(Reason::OverBudget.into())), append_time: None, log_start };
        }
        if is_first {
            let topics = vec![TransactionTopic {
                name: topic.name.clone(),
                id: topic.id,
                partitions: vec![partition.index],
            }];
            let (wish, origin) = (
                Wish::Enrol { holder, topics, only_checks: !sender.enrols },
                Origin::Gate((partition, holder)),
            );
            let task = match self.address(Reach::Cluster, &sender.id, wish) {
                Ok(errand) => Task::Ask(origin, errand),
                Err(answer) => Task::Answer(origin, answer),
            };
            self.transactions.tasks.push_back(task);
        }
        // In the newer protocol every transaction begins with sequence 0. A batch that has overtaken that one would have it refused, or
        // taken for stored.
        let order = match order {
            Order::ByBroker { .. } if sender.enrols => Order::ByBroker { is_behind: true },
            order => order,
        };
        let (batch, received) = (Bytes::copy_from_slice(batch), self.traced_since());
        let held = Held { order, can_abort: sender.can_abort, batch, bytes, ticket, received };
        self.transactions.gates.bytes += bytes;
        self.transactions.gates.held.entry((partition, holder)).or_default().push(held);
        Begun { result: None, append_time: None, log_start }
    }

    /// The coordinator has answered, or could not be asked.
    pub(super) fn open_gate(&mut self, now: Now, key: GateKey, answer: &Answer, effects: &mut Effects<Mail>) {
        let (partition, _) = key;
        for Held { order, can_abort, batch, bytes, ticket, received } in
            self.transactions.gates.held.remove(&key).unwrap_or_default()
        {
            self.transactions.gates.bytes -= bytes;
            self.trace_received(received);
            let result = if let &Answer::Enrolled(position) = answer {
                let terms = (order, Within::Transaction(Some(position)));
                let begun = self.produce_in_transaction(now, partition, terms, &batch, ticket);
                begun.append_time.into_iter().for_each(|time| self.note_append_time(ticket, time));
                begun.result
            } else {
                self.data.refusals.note_at_partition(now.mono, partition, &batch);
                Some(Err(refusal(answer, can_abort)))
            };
            result.into_iter().for_each(|result| self.complete(now.mono, ticket, result, effects));
        }
    }
}

impl ShardState {
    /// Whether a batch would be appended here, but for its coordinator's word.
    fn needs_enrolment(&self, partition: PartitionId, header: &BatchHeader) -> bool {
        self.store.partition(partition).is_some_and(|log| {
            log.transactions().check(header, None) == Err(Reason::NotEnrolled)
                && matches!(log.admit(header, Newcomers::Anywhere), Admission::Append { .. })
        })
    }
}

/// What a producer is told whose coordinator has not said yes.
fn refusal(answer: &Answer, can_abort: bool) -> PartError {
    let code = if let Answer::Refused(code, _) = answer { *code } else { Code::Unavailable };
    let reason = match code {
        Code::Fenced => Reason::ProducerFenced,
        Code::UnknownProducer => Reason::UnknownTransaction,
        _ if code.may_pass() => Reason::NotEnrolled,
        _ if can_abort => Reason::TransactionAbortable,
        _ => Reason::InvalidTransactionState,
    };
    PartError::because(reason, code.to_string())
}
