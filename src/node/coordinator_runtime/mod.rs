//! The runtime for coordinators that store their state in an internal topic.
//!
//! [`Slots`] has the topic created on demand, opens a [`Slot`] for each partition that this shard leads, and closes it when the leader
//! epoch ends. A slot replays its partition into a [`StateMachine`], which then serves requests and appends to the [`Log`]. The caller
//! schedules these steps, so each kind of coordinator has its own work budget.

mod damage;
mod slot;

use ringmain_metadata::controller::Decision;
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ShardId};

pub(crate) use self::slot::{LoadStep, Log, Phase, RETRY_AFTER, Slot, SlotId};
use crate::host::components::ShardState;
use crate::host::peers::{Peers, RequestKind};
use crate::host::requests::Waiting;

/// The state that one kind of coordinator builds from a partition of its topic.
pub(crate) trait StateMachine {
    /// The name of the internal topic.
    const TOPIC: &str;
    /// What the coordinator manages, as a plural noun for log messages.
    const SUBJECT: &str;
    /// The size of one read, in bytes. The shard's other work runs between reads.
    const CHUNK_BYTES: usize;
    /// Creates the pending request that routes a segment read back to the slot.
    const PENDING_READ: fn(SlotId) -> Waiting;
    /// What applying a batch needs from the caller, such as a work budget.
    type Context;

    /// Returns whether more records may be applied in this event loop iteration.
    fn has_budget(_: &Self::Context) -> bool {
        true
    }

    /// Applies records of a batch. Returns `false` to be called again with the same batch. An error fails the slot.
    fn apply(&mut self, cx: &mut Self::Context, header: &BatchHeader, batch: &[u8]) -> Result<bool, String>;
}

/// The slots of one kind of coordinator on a shard.
#[derive(Debug)]
pub(crate) struct Slots<S> {
    pub(crate) open: SortedMap<PartitionIndex, Slot<S>>,
    /// Partitions may have been created or may have changed leaders.
    pub(crate) has_leadership_changed: bool,
    /// A client needs the topic.
    pub(crate) is_topic_wanted: bool,
    /// The controller has not responded to the create command yet.
    pub(crate) is_creating_topic: bool,
    /// Damage has been removed, so the failed slots load again.
    retries_failed: bool,
    opened: u64,
}

impl<S: StateMachine> Slots<S> {
    pub(crate) fn new() -> Self {
        Self {
            open: SortedMap::new(),
            has_leadership_changed: true,
            is_topic_wanted: false,
            is_creating_topic: false,
            retries_failed: false,
            opened: 0,
        }
    }

    /// Has the failed slots opened again.
    pub(crate) const fn retry_failed(&mut self) {
        (self.retries_failed, self.has_leadership_changed) = (true, true);
    }

    /// Returns the slot with this id, unless it has been closed since.
    pub(crate) fn get(&mut self, id: SlotId) -> Option<&mut Slot<S>> {
        self.open.get_mut(&id.partition).filter(|slot| slot.id == id)
    }

    /// Returns whether the caller must send the create command now: none is in flight, and the controller's shard has capacity for it.
    pub(crate) fn begin_topic_creation(&mut self, shard: &ShardState, peers: &Peers) -> bool {
        let has_capacity =
            shard.identity.shard == ShardId(0) || peers.has_room(ShardId(0), RequestKind::Request);
        let may_send = has_capacity && !self.is_creating_topic;
        if may_send {
            (self.is_creating_topic, self.is_topic_wanted) = (true, false);
        }
        may_send
    }

    /// Handles the controller's decision. Returns why the topic is still missing; another shard or node may have created it concurrently.
    pub(crate) fn end_topic_creation(&mut self, shard: &ShardState, decision: &Decision) -> Option<String> {
        self.is_creating_topic = false;
        let refusal = decision.as_ref().err()?;
        shard.catalog.by_name(S::TOPIC).is_none().then(|| refusal.message.clone())
    }

    /// Closes the slots that are stale or whose leader epoch has ended, and opens one for each `owned` partition that this shard leads.
    /// `open` returns the last arguments of [`Slot::new`]. The caller must respond to the pending requests of the returned, closed slots.
    pub(crate) fn reconcile(
        &mut self,
        shard: &ShardState,
        owned: &[PartitionId],
        mut is_stale: impl FnMut(&Slot<S>) -> bool,
        mut open: impl FnMut(PartitionId, LeaderEpoch) -> (S, Option<Offset>),
    ) -> SortedMap<PartitionIndex, Slot<S>> {
        let retries = core::mem::take(&mut self.retries_failed);
        let mut is_closed = |slot: &Slot<S>| is_stale(slot) || retries && matches!(slot.phase, Phase::Failed);
        let mut closed: SortedMap<_, _> = self.open.extract_if(.., |_, slot| is_closed(slot)).collect();
        for &partition in owned {
            let epoch = (shard.remote_leader(partition) == Ok(None)).then(|| shard.leader(partition).1);
            if self.open.get(&partition.index).map(|slot| slot.epoch) == epoch {
                continue;
            }
            closed.extend(self.open.remove_entry(&partition.index));
            if let Some(epoch) = epoch {
                self.opened += 1;
                let (state, end) = open(partition, epoch);
                let mut slot = Slot::new(self.opened, partition, epoch, state, end);
                slot.is_sole_replica = shard.catalog.replicas(partition).len() <= 1;
                self.open.insert(partition.index, slot);
            }
        }
        closed
    }
}

/// Returns the partitions of `topic` that this shard owns, or `None` if the topic does not exist.
pub(crate) fn owned_partitions(shard: &ShardState, topic: &str) -> Option<Vec<PartitionId>> {
    let all = shard.catalog.by_name(topic)?.partition_ids();
    Some(all.filter(|&id| shard.owner(id) == shard.identity.shard).collect())
}
