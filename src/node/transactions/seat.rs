//! The coordinator slot for one partition of `__transaction_state` on the shard that leads it: loads the partition from its start, then
//! serves its ids.

use core::time::Duration;

use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
use ringmain_coordinators::transactions::coordinator::{Append, Coordinator};
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, ProduceOutcome, Read};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::{BatchHeader, Batches};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::{TransactionAnswer as Answer, TransactionWish as Wish};

use super::{InStore, Origin, Task, Transactions};
use crate::host::ShardHost;
use crate::host::mail::Mail;
use crate::host::requests::{Waiting, ticket};

/// The number of bytes read per iteration, over all partitions. The shard's other work runs in between.
const CHUNK_BYTES: usize = 128 * 1024;
/// The delay before checking again whether more is committed or can be read.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Identifies one tenure of a slot, so that operations started for it are ignored by the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeatId {
    partition: PartitionId,
    number: u64,
}

/// A coordinator slot: a partition led by this shard, and the coordinator of its transactional ids.
#[derive(Debug)]
pub(super) struct Seat {
    id: SeatId,
    epoch: LeaderEpoch,
    coordinator: Coordinator,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Loading {
        /// The first record that has not been read.
        next: Offset,
        /// The partition's end when this shard became its leader. All records before it apply once they are committed.
        end: Offset,
        /// When reading continues. `None` while a segment read is in flight.
        due: Option<Mono>,
    },
    Serving,
    /// The partition cannot be read.
    Failed,
}

impl Seat {
    /// Returns the coordinator, once loading is complete.
    pub(super) fn coordinator(&mut self) -> Option<&mut Coordinator> {
        matches!(self.phase, Phase::Serving).then_some(&mut self.coordinator)
    }

    pub(super) const fn bytes(&self) -> usize {
        self.coordinator.bytes()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        match self.phase {
            Phase::Loading { due, .. } => due,
            Phase::Serving => self.coordinator.deadline(),
            Phase::Failed => None,
        }
    }

    /// Handles the result of reading part of the partition.
    pub(super) fn handle_read(&mut self, now: Now, found: Result<Found, Reason>) {
        let Phase::Loading { next, due, .. } = &mut self.phase else { return };
        *due = Some(now.mono);
        match found {
            Ok(Found::Batches(bytes)) => {
                for found in Batches::new(&bytes) {
                    let taken = found.and_then(|(header, batch)| {
                        *next = header.next_offset();
                        self.coordinator.handle_batch(now, batch)
                    });
                    match taken {
                        Ok(true) => {}
                        // The record may be the outcome of a transaction, so nothing can be decided without it.
                        Ok(false) => return self.fail(&"a record is not of this release"),
                        Err(error) => return self.fail(&error),
                    }
                }
            }
            Ok(Found::Moved) => {}
            Ok(other) => unreachable!("wanted batches and found {other:?}"),
            Err(Reason::OverBudget) => *due = Some(now.mono + RETRY_AFTER),
            Err(reason) => self.fail(&reason),
        }
    }

    fn fail(&mut self, problem: &dyn core::fmt::Display) {
        let index = self.id.partition.index;
        tracing::error!(%index, "transactions are unavailable, because their partition of {TRANSACTIONS_TOPIC} cannot be read: {problem}");
        self.phase = Phase::Failed;
    }
}

impl Transactions {
    /// Returns the slot with this id, unless it has been closed since.
    pub(super) fn seat(&mut self, id: SeatId) -> Option<&mut Seat> {
        self.seats.get_mut(&id.partition.index).filter(|seat| seat.id == id)
    }
}

impl ShardHost {
    /// Opens slots for the partitions that this shard now leads, and closes those it no longer leads.
    pub(super) fn take_transaction_seats(&mut self) {
        if !core::mem::take(&mut self.transactions.has_moved) {
            return;
        }
        let topic = self.state.catalog.by_name(TRANSACTIONS_TOPIC).filter(|_| !self.transactions.is_closing);
        let all = topic.into_iter().flat_map(|topic| topic.partition_ids());
        let owned: Vec<PartitionId> =
            all.filter(|&id| self.state.owner(id) == self.state.identity.shard).collect();
        self.adjust_first(owned.iter().copied());
        let mut before = core::mem::take(&mut self.transactions.seats);
        for partition in owned {
            let led = self
                .state
                .store
                .partition(partition)
                .filter(|_| self.state.led_elsewhere(partition) == Ok(None));
            let Some(log) = led else { continue };
            let (epoch, phase) = (
                self.state.leader(partition).1,
                Phase::Loading { next: log.log_start(), end: log.end(), due: Some(Mono(0)) },
            );
            let is_same = |seat: &Seat| (seat.id.partition, seat.epoch) == (partition, epoch);
            let kept =
                before.get(&partition.index).is_some_and(is_same).then(|| before.remove(&partition.index));
            let seat = kept.flatten().unwrap_or_else(|| {
                let id = SeatId { partition, number: self.transactions.next_number() };
                Seat { id, epoch, coordinator: Coordinator::new(epoch), phase }
            });
            self.transactions.seats.insert(partition.index, seat);
        }
        for (number, answer) in before.into_values().flat_map(|seat| seat.coordinator.close()) {
            self.transactions.answer_number(number, answer);
        }
    }

    /// Returns the coordinator of a partition that this shard leads, or the reason why there is none.
    pub(super) fn serving_seat(
        &mut self,
        now: Now,
        partition: PartitionId,
        effects: &mut Effects<Mail>,
    ) -> Result<&mut Coordinator, Code> {
        self.take_transaction_seats();
        let seat =
            self.transactions.seats.get(&partition.index).filter(|seat| seat.id.partition == partition);
        let id = seat.ok_or(Code::NotLeader)?.id;
        // Another node may be the leader by now, and a producer that got a fatal error would give up.
        let reads_late =
            self.state.cluster.as_ref().is_some_and(|cluster| cluster.replicas.reads_late(now.mono));
        if reads_late || self.state.store.partition(partition).is_none_or(|log| !log.is_leading()) {
            return Err(Code::NotLeader);
        }
        // An empty partition finishes loading immediately.
        self.load_transactions(now, id, false, effects);
        let seat = self.transactions.seat(id).ok_or(Code::NotLeader)?;
        match seat.phase {
            Phase::Serving => Ok(&mut seat.coordinator),
            Phase::Loading { .. } => Err(Code::Loading),
            Phase::Failed => Err(Code::Unavailable),
        }
    }

    pub(super) fn ask_transaction_seat(
        &mut self,
        now: Now,
        origin: Origin,
        partition: PartitionId,
        (id, wish): (&str, Wish),
        effects: &mut Effects<Mail>,
    ) {
        let number = self.transactions.wait(origin);
        let refusal = refuse_timeout(&wish, self.transactions.timeout_max);
        match (self.serving_seat(now, partition, effects), refusal) {
            (Ok(coordinator), None) => coordinator.handle(now, number, id, wish),
            (Ok(_), Some(refusal)) => self.transactions.answer_number(number, refusal),
            (Err(code), _) => self.transactions.answer_number(number, code),
        }
    }

    /// Drives the coordinators, including those that are still loading.
    pub(super) fn poll_transaction_seats(&mut self, now: Now, effects: &mut Effects<Mail>) {
        let due = self
            .transactions
            .seats
            .values()
            .filter(|seat| seat.deadline().is_some_and(|due| due <= now.mono));
        let due: Vec<SeatId> = due.map(|seat| seat.id).collect();
        let mut may_read = true;
        for id in due {
            may_read &= !self.load_transactions(now, id, may_read, effects);
            // The slot is removed from the map while the shard works on it.
            let Some(mut seat) = self.transactions.seats.remove(&id.partition.index) else { continue };
            if let Some(coordinator) = seat.coordinator() {
                self.run_coordinator(now, id, coordinator, effects);
            }
            self.transactions.seats.insert(id.partition.index, seat);
        }
    }

    fn run_coordinator(
        &mut self,
        now: Now,
        id: SeatId,
        coordinator: &mut Coordinator,
        effects: &mut Effects<Mail>,
    ) {
        coordinator.work(now, &mut || self.take_producer_id(effects));
        while let Some(Append { number: append, batch }) = coordinator.poll_append() {
            let header = BatchHeader::parse(&batch).expect("a coordinator's own batch parses");
            let number = self.requests.insert(Waiting::ForTransaction(InStore::Append(id, append)));
            if self.state.store.produce(id.partition, &header, &batch, None, Some(ticket(number, 0)))
                != ProduceOutcome::Waiting
            {
                self.requests.remove(number);
                self.transactions.tasks.push_back(Task::Appended(id, append, None));
            }
        }
        while let Some(delivery) = coordinator.poll_delivery() {
            self.deliver_marker(now.mono, id, delivery);
        }
        while let Some((number, answer)) = coordinator.poll_answer() {
            self.answer_for_coordinator(now.mono, id.partition, number, answer);
        }
    }

    /// Starts a coordinator if its partition is fully loaded, or else reads more if `may_read`. Returns whether it has read.
    fn load_transactions(
        &mut self,
        now: Now,
        id: SeatId,
        may_read: bool,
        effects: &mut Effects<Mail>,
    ) -> bool {
        let Some(seat) = self.transactions.seat(id) else { return false };
        let Phase::Loading { next, end, due: due @ Some(_) } = &mut seat.phase else { return false };
        let Some(log) = self.state.store.partition(id.partition).filter(|log| !log.is_damaged()) else {
            seat.fail(&Reason::PartitionDamaged);
            return false;
        };
        let from = log.log_start().max(*next);
        if from >= *end {
            seat.phase = Phase::Serving;
            return false;
        }
        if from >= log.high_watermark() {
            *due = Some(now.mono + RETRY_AFTER);
            return false;
        }
        if !may_read {
            return false;
        }
        let mut batches = Vec::new();
        let found = match self.state.store.read(id.partition, from, CHUNK_BYTES, true, &mut batches) {
            Ok(Read::Given(_)) => Ok(Found::Batches(batches.concat().into())),
            Ok(Read::InSegment) => {
                let number = self.requests.insert(Waiting::ForTransaction(InStore::Read(id)));
                let Err(reason) = self.state.store.read_segment(
                    ticket(number, 0),
                    id.partition,
                    from,
                    CHUNK_BYTES,
                    effects,
                ) else {
                    *due = None;
                    return true;
                };
                self.requests.remove(number);
                Err(reason)
            }
            Err(reason) => Err(reason),
        };
        seat.handle_read(now, found);
        true
    }
}

/// Returns the error for a producer that requests a timeout of zero or above `timeout_max`.
fn refuse_timeout(wish: &Wish, timeout_max: Duration) -> Option<Answer> {
    let &Wish::Init { timeout_ms, .. } = wish else { return None };
    let ms_max = timeout_max.as_millis();
    (!(1..=ms_max).contains(&timeout_ms.into())).then(|| {
        let problem = format!(
            "the timeout of a transaction is from 1 to {ms_max} ms, not {timeout_ms} ms; to allow more, raise transaction.timeout_max on every node"
        );
        Answer::Refused(Code::InvalidTimeout, Some(problem))
    })
}
