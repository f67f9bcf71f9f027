//! Transactions on a shard: its coordinators, what its partitions are asked, and what it has asked others.
//!
//! All that happens is put into a queue first and dealt with when the turn ends, so no answer comes before its question is asked.
//!
//! Reading order: `routing` (how a question finds the leader of a partition, and the answer its way back), `clients` (what they ask),
//! `seat` (a coordinator and its log), `topic` (that log comes into being), `partitions` (markers), `gate` (first batches),
//! `refusals` (who may say no).

mod audit;
mod clients;
mod gate;
mod partitions;
mod refusals;
mod routing;
mod seat;
mod topic;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, MemoryOwner};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, ShardId};
use ringmain_wire::peer::{TransactionAnswer as Answer, TransactionQuestion as Question};

pub(crate) use self::clients::{Addressed, Asking, OffsetsToCommit};
pub use self::gate::Sender;
use self::gate::{GateKey, Gates};
use self::refusals::Refusal;
pub use self::routing::TransactionPost;
use ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT;
use ringmain_coordinators::transactions::coordinator::Delivery;

use self::seat::{Seat, SeatId};
use self::topic::TopicCreation;
use crate::cluster::certainty::Uncertain;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::post::Post;
use crate::peer::Peer;

/// Who waits for an answer.
#[derive(Debug)]
pub(crate) enum Origin {
    /// A client of this shard, for that place in its request.
    Client(RequestNumber, usize),
    /// Batches that wait in front of a partition.
    Gate(GateKey),
    /// A coordinator of this shard, for a marker.
    Coordinator(SeatId, Box<Delivery>),
    /// Another shard of this node, under a number of its own.
    Shard(ShardId, u64),
    /// One of another node, under a number of its own.
    Peer(Peer, u64),
}

/// How far a question is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// To any shard of this node: whoever asks goes to other nodes itself.
    Node,
    /// To any node.
    Cluster,
}

/// A question for the leader of a partition.
#[derive(Debug)]
pub struct Errand {
    partition: PartitionId,
    reach: Reach,
    question: Question,
    /// What is to be appended, if anything.
    batch: Bytes,
}

/// What waits for the store.
#[derive(Debug)]
pub(crate) enum InStore {
    /// A batch of a coordinator.
    Append(SeatId, u64),
    /// A segment of its partition.
    Read(SeatId),
    /// A marker.
    Marker(Origin, PartitionId, Marker),
    /// A batch that came with a question.
    Batch(Origin),
}

/// What has happened.
#[derive(Debug)]
enum Task {
    Ask(Origin, Errand),
    Answer(Origin, Answer),
    /// A marker is committed, of which the groups of its partition have to hear.
    TellGroups(Origin, PartitionIndex, Marker),
    Appended(SeatId, u64, Option<Offset>),
    Read(SeatId, Result<Found, Reason>),
}

/// The transactions' side of one shard.
#[derive(Debug)]
pub(crate) struct Transactions {
    tasks: VecDeque<Task>,
    /// Who waits for a coordinator of this shard, of transactions or of groups, or for another shard.
    origins: BTreeMap<u64, Origin>,
    numbered: u64,
    post: Post<TransactionPost>,
    seats: BTreeMap<PartitionIndex, Seat>,
    /// When one of them has something to do.
    due: Option<Mono>,
    /// Partitions may have come, or be led by others than before.
    has_moved: bool,
    gates: Gates,
    refusals: Uncertain<Refusal>,
    topic: TopicCreation,
    is_closing: bool,
    /// The longest timeout that the coordinators of this shard grant.
    pub(crate) timeout_max: Duration,
}

impl Transactions {
    pub(crate) fn new(shards: u16) -> Self {
        Self {
            tasks: VecDeque::new(),
            origins: BTreeMap::new(),
            numbered: 0,
            post: Post::new(shards),
            seats: BTreeMap::new(),
            due: None,
            has_moved: true,
            gates: Gates::default(),
            refusals: Uncertain::default(),
            topic: TopicCreation::default(),
            is_closing: false,
            timeout_max: TIMEOUT_MAX_DEFAULT,
        }
    }

    /// When it has something to do by itself.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        if self.has_moved || !self.tasks.is_empty() {
            Some(Mono(0))
        } else {
            self.due.into_iter().chain(self.refusals.deadline()).min()
        }
    }

    /// Whether nobody waits for anything here.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks.is_empty() && self.origins.is_empty() && self.post.is_empty() && self.refusals.is_empty()
    }

    /// What its coordinators and the batches take that wait for one.
    pub(crate) fn memory(&self) -> MemoryOwner {
        let bytes = self.seats.values().map(Seat::bytes).sum::<usize>() + self.gates.bytes();
        MemoryOwner { name: "transactions", bytes, bytes_max: None }
    }

    /// Partitions have come, or are led by others than before.
    pub(crate) fn note_moved(&mut self) {
        self.has_moved = true;
    }

    /// That is the answer for whoever waits.
    pub(crate) fn answer(&mut self, origin: Origin, answer: impl Into<Answer>) {
        self.tasks.push_back(Task::Answer(origin, answer.into()));
    }

    /// The same for who waits under a number.
    pub(crate) fn answer_number(&mut self, number: u64, answer: impl Into<Answer>) {
        let origin = self.origins.remove(&number).expect("each question is answered once");
        self.answer(origin, answer);
    }

    fn ask(&mut self, origin: Origin, partition: PartitionId, reach: Reach, question: Question) {
        self.tasks.push_back(Task::Ask(origin, Errand { partition, reach, question, batch: Bytes::new() }));
    }

    /// A number that nothing else here has.
    fn next_number(&mut self) -> u64 {
        self.numbered += 1;
        self.numbered
    }

    /// Somebody waits under the number that this gives.
    fn wait(&mut self, origin: Origin) -> u64 {
        let number = self.next_number();
        self.origins.insert(number, origin);
        number
    }
}

impl ShardHost {
    /// Deals with all that has happened to transactions. What is appended for them leaves with the log group of this turn.
    pub(crate) fn poll_transactions(&mut self, now: Now, effects: &mut Effects<Mail>) {
        if !self.life.is_serving() && !core::mem::replace(&mut self.transactions.is_closing, true) {
            self.transactions.has_moved = true;
            self.give_up_transaction_requests(now.mono, effects);
        }
        self.poll_transaction_refusals(now.mono, effects);
        if self.transactions.deadline().is_some_and(|due| due <= now.mono) {
            self.take_transaction_seats();
            self.do_transaction_tasks(now, effects);
            self.poll_transaction_seats(now, effects);
            // Answers and markers leave in this turn; what follows from them for coordinators, in the next.
            self.do_transaction_tasks(now, effects);
            self.transactions.due = self.transactions.seats.values().filter_map(Seat::deadline).min();
        }
        self.poll_transactions_topic(now.mono, effects);
        self.poll_transaction_post(effects);
    }

    fn do_transaction_tasks(&mut self, now: Now, effects: &mut Effects<Mail>) {
        while let Some(task) = self.transactions.tasks.pop_front() {
            match task {
                Task::Ask(origin, errand) => self.route_errand(now, origin, errand, effects),
                Task::Answer(origin, answer) => self.route_answer(now, origin, answer, effects),
                Task::TellGroups(origin, partition, marker) => {
                    let number = self.transactions.wait(origin);
                    self.tell_groups_of_marker(now, number, partition, &marker, effects);
                }
                Task::Appended(id, number, offset) => {
                    if let Some(coordinator) = self.transactions.seat(id).and_then(Seat::coordinator) {
                        coordinator.handle_appended(now, number, offset);
                    }
                }
                Task::Read(id, found) => {
                    if let Some(seat) = self.transactions.seat(id) {
                        seat.handle_read(now, found);
                    }
                }
            }
        }
    }
}
