//! The coordinator slot for one partition of `__transaction_state` on the shard that leads it: loads the partition from its start, then
//! serves its ids.

use core::time::Duration;

use ringmain_access::internal_topics::TRANSACTIONS_TOPIC;
use ringmain_coordinators::transactions::coordinator::{Append, Coordinator};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::ProduceOutcome;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{PartitionId, TimestampMs};
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::{Origin, StoreOperation, Task};
use crate::coordinator_runtime::{self, LoadStep, Log, Phase, SlotId, StateMachine, owned_partitions};
use crate::host::ShardHost;
use crate::host::mail::Mail;
use crate::host::requests::Waiting;

/// A coordinator slot: a partition led by this shard, and the coordinator of its transactional ids.
pub(super) type Slot = coordinator_runtime::Slot<Coordinator>;

impl StateMachine for Coordinator {
    const TOPIC: &str = TRANSACTIONS_TOPIC;
    const SUBJECT: &str = "transactions";
    /// One chunk is read per iteration, over all partitions.
    const CHUNK_BYTES: usize = 128 * 1024;
    const PENDING_READ: fn(SlotId) -> Waiting = |id| Waiting::ForTransaction(StoreOperation::Read(id));
    type Context = Now;

    fn apply(&mut self, now: &mut Now, _: &BatchHeader, batch: &[u8]) -> Result<bool, String> {
        let is_known = self.handle_batch(*now, batch).map_err(|error| error.to_string())?;
        // The record may be the outcome of a transaction, so nothing can be decided without it.
        if is_known { Ok(true) } else { Err("a record is not of this release".to_owned()) }
    }
}

impl Slot {
    /// Returns the coordinator, once loading is complete.
    pub(super) fn coordinator(&mut self) -> Option<&mut Coordinator> {
        matches!(self.phase, Phase::Serving).then_some(&mut self.state)
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        match self.phase {
            Phase::Loading(_) => self.resume,
            Phase::Serving => self.state.deadline(),
            Phase::Failed => None,
        }
    }

    /// Starts a coordinator if its partition is fully loaded, or else reads more if `may_read`. Returns whether it has read.
    fn load(&mut self, mut now: Now, mut log: Log<'_>, may_read: bool, effects: &mut Effects<Mail>) -> bool {
        let intact = log.store.partition(log.partition).filter(|log| !log.is_damaged());
        match self.next_step(now.mono, intact.ok_or(Reason::PartitionDamaged)) {
            Some(LoadStep::Done { .. }) => self.phase = Phase::Serving,
            Some(LoadStep::Read(from)) if may_read => {
                if self.read(&mut log, from, effects) {
                    self.resume = Some(now.mono);
                    self.apply(&mut now);
                }
                return true;
            }
            _ => {}
        }
        false
    }
}

impl super::Transactions {
    /// Has the partitions loaded again that could not be read.
    pub(crate) const fn retry_failed(&mut self) {
        self.slots.retry_failed();
    }
}

impl ShardHost {
    /// Opens slots for the partitions that this shard now leads, and closes those it no longer leads.
    pub(super) fn update_transaction_slots(&mut self) {
        if !core::mem::take(&mut self.transactions.slots.has_leadership_changed) {
            return;
        }
        let owned = owned_partitions(&self.state, TRANSACTIONS_TOPIC);
        let mut owned = owned.filter(|_| !self.transactions.is_closing).unwrap_or_default();
        self.create_queued_partitions(owned.iter().copied());
        let store = &self.state.store;
        owned.retain(|&id| store.partition(id).is_some());
        let is_stale = |slot: &Slot| !owned.contains(&slot.partition);
        let closed = self.transactions.slots.reconcile(&self.state, &owned, is_stale, |partition, epoch| {
            (Coordinator::new(epoch), store.partition(partition).map(Partition::end))
        });
        for (number, response) in closed.into_values().flat_map(|slot| slot.state.close()) {
            self.transactions.respond_by_number(number, response);
        }
    }

    /// Returns the coordinator of a partition that this shard leads, or the reason why there is none.
    pub(super) fn serving_slot(
        &mut self,
        now: Now,
        partition: PartitionId,
        effects: &mut Effects<Mail>,
    ) -> Result<&mut Coordinator, Code> {
        self.update_transaction_slots();
        let slot = self.transactions.slots.open.get_mut(&partition.index);
        let slot = slot.filter(|slot| slot.partition == partition).ok_or(Code::NotLeader)?;
        // Another node may be the leader by now, and a producer that got a fatal error would give up.
        let may_be_delayed =
            self.state.cluster.as_ref().is_some_and(|cluster| cluster.replicas.may_be_delayed(now.mono));
        if may_be_delayed || self.state.store.partition(partition).is_none_or(|log| !log.is_leading()) {
            return Err(Code::NotLeader);
        }
        // An empty partition finishes loading immediately.
        let log = Log { store: &mut self.state.store, requests: &mut self.requests, partition };
        slot.load(now, log, false, effects);
        match slot.phase {
            Phase::Serving => Ok(&mut slot.state),
            Phase::Loading(_) => Err(Code::Loading),
            Phase::Failed => Err(Code::Unavailable),
        }
    }

    pub(super) fn submit_to_transaction_slot(
        &mut self,
        now: Now,
        origin: Origin,
        partition: PartitionId,
        (id, action): (&str, Action),
        effects: &mut Effects<Mail>,
    ) {
        let number = self.transactions.wait(origin);
        let refusal = timeout_error(&action, self.transactions.timeout_max);
        let oldest = TimestampMs(
            now.wall.get().saturating_sub_unsigned(self.transactions.timeout_max.as_millis() as u64),
        );
        let losses = self.state.catalog.restores().resumed_since(oldest);
        match (self.serving_slot(now, partition, effects), refusal) {
            (Ok(coordinator), None) => {
                if !losses.is_empty() {
                    coordinator.abort_after_losses(now.mono, id, &losses);
                }
                coordinator.handle(now, number, id, action);
            }
            (Ok(_), Some(refusal)) => self.transactions.respond_by_number(number, refusal),
            (Err(code), _) => {
                let is_damaged =
                    self.transactions.slots.open.get(&partition.index).is_some_and(Slot::is_damaged);
                let problem = is_damaged.then(|| {
                    let name = self.state.catalog.name_of(partition);
                    format!("{name} is damaged; restore its files, or give up what cannot be read with `ringmain cluster recover`")
                });
                self.transactions.respond_by_number(number, TransactionReply::Refused(code, problem));
            }
        }
    }

    /// Drives the coordinators, including those that are still loading.
    pub(super) fn poll_transaction_slots(&mut self, now: Now, effects: &mut Effects<Mail>) {
        let slots = self.transactions.slots.open.values();
        let due = slots.filter(|slot| slot.deadline().is_some_and(|due| due <= now.mono));
        let due: Vec<SlotId> = due.map(|slot| slot.id).collect();
        let mut may_read = true;
        for id in due {
            // The slot is removed from the map while the shard works on it.
            let Some(mut slot) = self.transactions.slots.open.remove(&id.partition) else { continue };
            let partition = slot.partition;
            let log = Log { store: &mut self.state.store, requests: &mut self.requests, partition };
            may_read &= !slot.load(now, log, may_read, effects);
            self.run_coordinator(now, &mut slot, effects);
            self.transactions.slots.open.insert(id.partition, slot);
        }
    }

    fn run_coordinator(&mut self, now: Now, slot: &mut Slot, effects: &mut Effects<Mail>) {
        let (id, partition) = (slot.id, slot.partition);
        let Some(coordinator) = slot.coordinator() else { return };
        coordinator.work(now, &mut || self.take_producer_id(effects));
        let mut log = Log { store: &mut self.state.store, requests: &mut self.requests, partition };
        while let Some(Append { number: append, batch }) = coordinator.poll_append() {
            let pending = Waiting::ForTransaction(StoreOperation::Append(id, append));
            if log.append(&batch, None, pending) != ProduceOutcome::Waiting {
                self.transactions.tasks.push_back(Task::Appended(id, append, None));
            }
        }
        while let Some(delivery) = coordinator.poll_delivery() {
            self.deliver_marker(now.mono, id, delivery);
        }
        while let Some((number, response)) = coordinator.poll_response() {
            self.respond_for_coordinator(now.mono, partition, number, response);
        }
    }
}

/// Returns the error for a producer that requests a timeout of zero or above `timeout_max`.
fn timeout_error(action: &Action, timeout_max: Duration) -> Option<TransactionReply> {
    let &Action::Init { timeout_ms, .. } = action else { return None };
    let ms_max = timeout_max.as_millis();
    (!(1..=ms_max).contains(&timeout_ms.into())).then(|| {
        let problem = format!(
            "the timeout of a transaction is from 1 to {ms_max} ms, not {timeout_ms} ms; to allow more, raise transaction.timeout_max on every node"
        );
        TransactionReply::Refused(Code::InvalidTimeout, Some(problem))
    })
}
