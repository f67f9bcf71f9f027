//! Transactions on a shard: its coordinators, the requests to its partitions, and its requests to other shards.
//!
//! All events are queued and handled at the end of the iteration, so a response never arrives before its request has been registered.
//!
//! Reading order: `dispatch` (how a request reaches a partition's leader and its response returns), `clients` (client requests), `slot` (a
//! coordinator and its log), `topic` (creating that log), `partitions` (markers), `gate` (first batches), `refusals` (when a rejection may
//! be sent).

mod audit;
mod clients;
mod dispatch;
mod gate;
mod interrupted;
mod partitions;
mod refusals;
mod slot;
mod topic;

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, MemoryOwner};
use ringmain_shard::time::earliest;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Marker;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, ShardId};
use ringmain_wire::peer::{TransactionOperation, TransactionReply};

pub use self::clients::{OffsetsToCommit, RequestKind, RoutedRequest};
pub use self::dispatch::TransactionPost;
pub use self::gate::Sender;
use self::gate::{GateKey, Gates};
use self::refusals::Refusal;
use ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT;
use ringmain_coordinators::transactions::coordinator::{Coordinator, Delivery};
use ringmain_peer::Peer;
use ringmain_scheduling::outbox::Outbox;

use self::slot::Slot;
use self::topic::TopicCreation;
use crate::cluster::leader_confirmation::AwaitingConfirmation;
use crate::coordinator_runtime::{SlotId, Slots};
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};

/// The requester that waits for a response.
#[derive(Debug)]
pub(crate) enum Origin {
    Nobody,
    /// A client of this shard, for the given position in its request.
    Client(RequestNumber, usize),
    /// Batches that are held at a partition's gate.
    Gate(GateKey),
    /// A coordinator of this shard, for a marker.
    Coordinator(SlotId, Box<Delivery>),
    /// Another shard of this node, with its own request number.
    Shard(ShardId, u64),
    /// A shard of another node, with its own request number.
    Peer(Peer, u64),
}

/// How far a request may be forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardScope {
    /// To any shard of this node. The client contacts other nodes itself.
    Node,
    /// To any node.
    Cluster,
}

/// A request for the leader of a partition.
#[derive(Debug)]
pub struct LeaderRequest {
    partition: PartitionId,
    reach: ForwardScope,
    /// A client's marker ends only transactions of earlier producer epochs (KIP-1228). Such requests stay on their node.
    is_epoch_bumped: bool,
    operation: TransactionOperation,
    /// The batch to append, if any.
    batch: Bytes,
}

/// An operation that waits for the store.
#[derive(Debug)]
pub(crate) enum StoreOperation {
    /// The append of a coordinator's batch.
    Append(SlotId, u64),
    /// The read of a segment of a coordinator's partition.
    Read(SlotId),
    /// The append of a marker.
    Marker(Origin, PartitionId, Marker),
    /// The append of a batch that came with a request.
    Batch(Origin),
}

/// A queued event.
#[derive(Debug)]
enum Task {
    Request(Origin, LeaderRequest),
    Response(Origin, TransactionReply),
    /// A marker is committed and has to be passed to the groups stored in its partition.
    NotifyGroups(Origin, PartitionIndex, Marker),
    Appended(SlotId, u64, Option<Offset>),
    Read(SlotId, Result<Found, Reason>),
}

/// The transaction state of one shard.
#[derive(Debug)]
pub struct Transactions {
    tasks: VecDeque<Task>,
    /// The requesters that wait for a transaction or group coordinator of this shard, or for another shard.
    origins: SortedMap<u64, Origin>,
    request_counter: u64,
    shard_outbox: Outbox<TransactionPost>,
    slots: Slots<Coordinator>,
    /// The earliest deadline of any coordinator.
    due: Option<Mono>,
    gates: Gates,
    /// Since when this leader has had [`interrupted`] transactions in each partition.
    interrupted_since: SortedMap<PartitionId, Mono>,
    refusals: AwaitingConfirmation<Refusal>,
    topic: TopicCreation,
    is_closing: bool,
    /// The longest timeout that the coordinators of this shard grant.
    pub timeout_max: Duration,
}

impl Transactions {
    pub(crate) fn new(shards: u16) -> Self {
        Self {
            tasks: VecDeque::new(),
            origins: SortedMap::new(),
            request_counter: 0,
            shard_outbox: Outbox::new(shards),
            slots: Slots::new(),
            due: None,
            gates: Gates::default(),
            interrupted_since: SortedMap::new(),
            refusals: AwaitingConfirmation::default(),
            topic: TopicCreation::default(),
            is_closing: false,
            timeout_max: TIMEOUT_MAX_DEFAULT,
        }
    }

    /// Returns whether a response waits for followers to confirm that this node still leads.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        self.refusals.deadline().is_some()
    }

    /// Returns whether there may be messages for other shards.
    pub(crate) fn has_messages(&self) -> bool {
        self.shard_outbox.is_dirty()
    }

    /// Returns when transactions next have work of their own to do.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        if self.slots.has_leadership_changed || !self.tasks.is_empty() {
            Some(Mono(0))
        } else {
            earliest([self.due, self.refusals.deadline()])
        }
    }

    /// Returns whether no request is outstanding.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks.is_empty()
            && self.origins.is_empty()
            && self.shard_outbox.is_empty()
            && self.refusals.is_empty()
    }

    /// Returns the memory used by the coordinators and by the batches that wait for one.
    pub(crate) fn memory(&self) -> MemoryOwner {
        let bytes =
            self.slots.open.values().map(|slot| slot.state.bytes()).sum::<usize>() + self.gates.bytes();
        MemoryOwner { name: "transactions", bytes, bytes_max: None }
    }

    /// Records that partitions have been created or have changed leaders.
    pub(crate) fn note_moved(&mut self) {
        self.slots.has_leadership_changed = true;
    }

    /// Queues a response for `origin`.
    pub(crate) fn respond(&mut self, origin: Origin, response: impl Into<TransactionReply>) {
        self.tasks.push_back(Task::Response(origin, response.into()));
    }

    /// Queues a response for the requester that waits under `number`.
    pub(crate) fn respond_by_number(&mut self, number: u64, response: impl Into<TransactionReply>) {
        let origin = self.origins.remove(&number).expect("each question is answered once");
        self.respond(origin, response);
    }

    fn submit(
        &mut self,
        origin: Origin,
        partition: PartitionId,
        reach: ForwardScope,
        request: TransactionOperation,
    ) {
        self.tasks.push_back(Task::Request(
            origin,
            LeaderRequest {
                partition,
                reach,
                is_epoch_bumped: false,
                operation: request,
                batch: Bytes::new(),
            },
        ));
    }

    /// Registers a waiting requester and returns its number.
    fn wait(&mut self, origin: Origin) -> u64 {
        self.request_counter += 1;
        self.origins.insert(self.request_counter, origin);
        self.request_counter
    }
}

impl ShardHost {
    /// Handles all queued transaction events. The resulting appends are written with this iteration's commit group.
    pub(crate) fn poll_transactions(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if !self.life.is_serving() && !core::mem::replace(&mut self.transactions.is_closing, true) {
            self.transactions.slots.has_leadership_changed = true;
            self.abandon_transaction_requests(now.mono, effects);
        }
        self.poll_transaction_refusals(now.mono, effects);
        if self.transactions.deadline().is_some_and(|due| due <= now.mono) {
            self.update_transaction_slots();
            self.run_transaction_tasks(now, effects);
            self.poll_transaction_slots(now, effects);
            // Responses and markers are sent in this iteration; coordinators handle the consequences in the next.
            self.run_transaction_tasks(now, effects);
            self.transactions.due = self.transactions.slots.open.values().filter_map(Slot::deadline).min();
        }
        self.poll_transactions_topic(now.mono, effects);
        self.transactions.poll_transaction_outbox(effects);
    }

    fn run_transaction_tasks(&mut self, mut now: Now, effects: &mut Effects<Mail>) {
        while let Some(task) = self.transactions.tasks.pop_front() {
            match task {
                Task::Request(origin, leader_request) => {
                    self.route_leader_request(now, origin, leader_request, effects);
                }
                Task::Response(origin, response) => self.route_response(now, origin, response, effects),
                Task::NotifyGroups(origin, partition, marker) => {
                    let number = self.transactions.wait(origin);
                    self.notify_groups_of_marker(now, number, partition, &marker, effects);
                }
                Task::Appended(id, number, offset) => {
                    if let Some(coordinator) = self.transactions.slots.get(id).and_then(Slot::coordinator) {
                        coordinator.handle_appended(now, number, offset);
                    }
                }
                Task::Read(id, found) => {
                    if let Some(slot) = self.transactions.slots.get(id) {
                        slot.handle_read(found);
                        slot.resume = Some(now.mono);
                        slot.apply(&mut now);
                    }
                }
            }
        }
    }
}
