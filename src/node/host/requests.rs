//! Requests that wait: for the log, for other shards, for time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ringmain_coordinators::groups::AppendNumber;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::kafka::ELEMENTS_MAX;

use super::connection::Segment;
use super::mail::RequestNumber;
use super::reply::Reply;
use super::stats::StatsGather;
use crate::cluster::growth::Admitting;
use crate::data::gathering::{Tally, Telling};
use crate::data::list_offsets::{ListingOffsets, LocalListOffsets, TimeSearch};
use crate::data::partition_tasks::{LocalTasks, TaskGather};
use crate::data::produce::{Producing, RemoteProduce};
use crate::data::{FetchPart, FetchedPart};
use crate::groups::{GroupGather, SeatId};
use crate::metadata::topics::Deciding;
use crate::peer::Peer;
use crate::transactions::{Asking, InStore};

/// Parts that one request may have: any that a Kafka client gets into one, each of which is an element of it.
pub(crate) const PARTS_MAX: usize = 1 << PART_BITS;
const PART_BITS: u32 = 17;

const _: () = assert!(ELEMENTS_MAX as usize <= PARTS_MAX);

/// What a request waits for, and what it has so far.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// A produce of a client of this shard.
    Produce(Producing),
    /// Batches that another shard sent here.
    RemoteProduce(RemoteProduce),
    /// A batch that another node sent on.
    PeerProduce {
        /// The node's shard,
        peer: Peer,
        /// and its request.
        request: u64,
        /// The time that its records were given.
        append_time: Option<TimestampMs>,
    },
    /// The log entry of a change of metadata.
    Change,
    /// A fetch of a client of this shard.
    Fetch(FetchGather),
    /// Partitions of this shard that a fetch waits on.
    LocalFetch(LocalFetch),
    /// A share of a fetch whose records are being read out of segments.
    FetchReading(FetchReading),
    /// A search for the first record of a time in a segment.
    TimeSearch(TimeSearch),
    /// A search for the batch at which a partition is to be cut.
    Truncation {
        /// The partition.
        partition: PartitionId,
    },
    /// A search for offsets by a client of this shard.
    ListOffsets(ListingOffsets),
    /// The share of such a search that lies in partitions of this shard.
    LocalListOffsets(LocalListOffsets),
    /// What partitions have to do for a client of this shard.
    Tasks(TaskGather),
    /// The share of that which is done by partitions of this shard.
    LocalTasks(LocalTasks),
    /// Decisions of the controller for a client of this shard.
    Decisions(Deciding),
    /// The same for another node.
    PeerDecision {
        /// Its first shard,
        peer: Peer,
        /// and that one's request.
        request: u64,
    },
    /// The same for a node that wants to join.
    Admission(Admitting),
    /// The same for what the cluster does by itself.
    Steward,
    /// What other shards hold and have done.
    Stats(StatsGather),
    /// A block of producer ids.
    ProducerIds,
    /// Coordinators of groups, for a client of this shard.
    Groups(GroupGather),
    /// What a coordinator has appended to its partition.
    GroupsAppend(SeatId, AppendNumber),
    /// A segment of that partition, to be read when it is opened.
    GroupsRead(SeatId),
    /// The topic that groups are kept in.
    OffsetsTopic,
    /// Answers about transactions, for a client of this shard.
    Transactions(Asking),
    /// The store, for something of a transaction.
    ForTransaction(InStore),
    /// The topic that transactional ids are kept in.
    TransactionsTopic,
}

impl Waiting {
    /// Of a share of a fetch that a shard of this node gathers: that shard, and its request.
    fn share(&self) -> Option<(ShardId, RequestNumber)> {
        let (Self::LocalFetch(here) | Self::FetchReading(FetchReading { here, .. })) = self else {
            return None;
        };
        if let Asker::Shard(shard, request) = here.asker { Some((shard, request)) } else { None }
    }
}

/// A fetch, gathered from the shards that own its partitions.
#[derive(Debug)]
pub(crate) struct FetchGather {
    /// Where its answer goes.
    pub(crate) reply: Reply,
    /// Results so far, with their batches.
    pub(crate) parts: Vec<(FetchedPart, Vec<Segment>)>,
    /// Shards whose results are missing.
    pub(crate) shards: BTreeSet<ShardId>,
    /// The missing ones were asked to answer at once.
    pub(crate) cancelled: bool,
    /// What the shares have meanwhile, where one alone may have too little.
    pub(crate) tally: Option<Tally>,
    /// Shards that had records.
    pub(crate) giving: usize,
    /// The answer has no more than that, but one batch if there is one.
    pub(crate) bytes_max: usize,
}

/// Who gathers what a shard gives its share of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    /// A shard of this node, for that request of its own.
    Shard(ShardId, RequestNumber),
    /// One of another node, for that request of its own.
    Peer(Peer, u64),
}

/// The share of a fetch that one shard serves.
#[derive(Debug)]
pub(crate) struct LocalFetch {
    /// Who gathers it.
    pub(crate) asker: Asker,
    /// What to read, with its place in the request.
    pub(crate) parts: Vec<(u32, FetchPart)>,
    /// Wait for that many bytes.
    pub(crate) bytes_min: usize,
    /// Give no more than that, but one batch if there is one.
    pub(crate) bytes_max: usize,
    /// Whoever gathers it wants to know how much there is meanwhile.
    pub(crate) telling: Option<Telling>,
    /// Answer at this time at the latest, unless records that are there have to wait for memory.
    pub(crate) deadline: Mono,
}

impl LocalFetch {
    /// Whoever gathers it has enough: from now on it waits for nothing, neither records nor memory.
    pub(crate) fn call_off(&mut self) {
        self.deadline = Mono::default();
    }

    /// Whether that has happened.
    pub(crate) fn is_called_off(&self) -> bool {
        self.deadline == Mono::default()
    }

    /// The partitions it reads, and from where on.
    pub(crate) fn places(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        self.parts.iter().map(|(_, part)| (part.partition, part.offset))
    }
}

/// A share of a fetch that waits for segments to be read.
#[derive(Debug)]
pub(crate) struct FetchReading {
    /// The share.
    pub(crate) here: LocalFetch,
    /// What was read, by place in the share.
    pub(crate) found: BTreeMap<usize, Result<Bytes, Reason>>,
    /// The aborted transaction that each of these partitions had forgotten last when reading began.
    pub(crate) forgotten: Vec<(usize, Option<Offset>)>,
    /// Reads that have not ended.
    pub(crate) missing: usize,
    /// Bytes wanted of each.
    pub(crate) room: usize,
}

/// What one shard read for a fetch.
pub(crate) type FetchedParts = Vec<(u32, FetchedPart, Vec<Bytes>)>;

/// All requests of a shard that wait, and when those give up that do not wait for ever.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    waiting: BTreeMap<RequestNumber, Waiting>,
    /// The shares of fetches among them, by the shard that gathers and its request.
    shares: BTreeMap<(ShardId, RequestNumber), RequestNumber>,
    next: RequestNumber,
    deadlines: BTreeSet<(Mono, RequestNumber)>,
}

impl Requests {
    /// Whether those that wait do so for other nodes only, which ask again elsewhere.
    pub(crate) fn are_for_other_nodes(&self) -> bool {
        let is_theirs = |waiting: &Waiting| match waiting {
            Waiting::PeerProduce { .. } | Waiting::PeerDecision { .. } | Waiting::Change => true,
            Waiting::LocalListOffsets(listing) => matches!(listing.asker, Asker::Peer(..)),
            _ => false,
        };
        self.waiting.values().all(is_theirs)
    }

    /// The number that the next request gets.
    pub(crate) fn next_number(&self) -> RequestNumber {
        self.next
    }

    /// A request begins to wait.
    pub(crate) fn insert(&mut self, waiting: Waiting) -> RequestNumber {
        let number = self.next;
        self.next += 1;
        self.put_back(number, waiting);
        number
    }

    /// What a request waits for; none when it was answered or given up.
    pub(crate) fn get(&self, number: RequestNumber) -> Option<&Waiting> {
        self.waiting.get(&number)
    }

    /// The same, to be changed.
    pub(crate) fn get_mut(&mut self, number: RequestNumber) -> Option<&mut Waiting> {
        self.waiting.get_mut(&number)
    }

    /// A request waits on, under the number it had.
    pub(crate) fn put_back(&mut self, number: RequestNumber, waiting: Waiting) {
        if let Some(share) = waiting.share() {
            self.shares.insert(share, number);
        }
        self.waiting.insert(number, waiting);
    }

    /// A request no longer waits.
    pub(crate) fn remove(&mut self, number: RequestNumber) -> Option<Waiting> {
        let waiting = self.waiting.remove(&number)?;
        if let Some(share) = waiting.share() {
            self.shares.remove(&share);
        }
        Some(waiting)
    }

    /// Wakes a request at `deadline`.
    pub(crate) fn set_deadline(&mut self, deadline: Mono, number: RequestNumber) {
        self.deadlines.insert((deadline, number));
    }

    /// Takes a wake-up back.
    pub(crate) fn clear_deadline(&mut self, deadline: Mono, number: RequestNumber) {
        self.deadlines.remove(&(deadline, number));
    }

    /// The next wake-up.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// A request whose time has come.
    pub(crate) fn pop_due(&mut self, now: Mono) -> Option<RequestNumber> {
        let &(deadline, number) = self.deadlines.first()?;
        (deadline <= now).then(|| {
            self.deadlines.remove(&(deadline, number));
            number
        })
    }

    /// Shares of fetches that wait here, by number.
    pub(crate) fn fetches_here(&self) -> Vec<RequestNumber> {
        let fetches = self.waiting.iter().filter(|(_, waiting)| matches!(waiting, Waiting::LocalFetch(_)));
        fetches.map(|(&number, _)| number).collect()
    }

    /// The share that waits here of another shard's fetch.
    pub(crate) fn fetch_here_of(&self, shard: ShardId, request: RequestNumber) -> Option<RequestNumber> {
        self.shares.get(&(shard, request)).copied()
    }
}

/// The ticket of part `part` of a request.
pub(crate) fn ticket(request: RequestNumber, part: usize) -> Ticket {
    assert!(part < PARTS_MAX, "requests have fewer parts");
    Ticket(request << PART_BITS | part as u64)
}

/// The inverse of [`ticket`].
pub(crate) fn of_ticket(ticket: Ticket) -> (RequestNumber, usize) {
    (ticket.0 >> PART_BITS, (ticket.0 & (PARTS_MAX as u64 - 1)) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_found_by_who_gathers_it_while_it_waits() {
        let (one, other) = (ShardId(1), ShardId(2));
        let asker = Asker::Shard(one, 7);
        let here = LocalFetch {
            asker,
            parts: Vec::new(),
            bytes_min: 1,
            bytes_max: 1,
            telling: None,
            deadline: Mono(0),
        };
        let mut requests = Requests::default();
        requests.insert(Waiting::Change);
        let number = requests.insert(Waiting::LocalFetch(here));
        assert_eq!(requests.fetch_here_of(one, 7), Some(number));
        assert_eq!(requests.fetch_here_of(other, 7), None);
        let waiting = requests.remove(number).unwrap();
        assert_eq!(requests.fetch_here_of(one, 7), None);
        requests.put_back(number, waiting);
        assert_eq!(requests.fetch_here_of(one, 7), Some(number));
    }
}
