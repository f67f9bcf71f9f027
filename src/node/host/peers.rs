//! Limits this shard's outstanding requests to the other shards, so that no queue between them ever fills.

use std::collections::VecDeque;

use ringmain_scheduling::outbox::Outbox;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::ShardId;

use super::mail::{Mail, PRODUCES_MAX, REQUESTS_MAX};
use crate::data::fetch_messages::FetchMail;
use crate::metadata::messages::MetadataMessage;
use crate::queues::QueueMessage;

/// The kinds of requests that are limited separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// Produce requests, which may wait for capacity in the other shard's store. Limited to [`PRODUCES_MAX`].
    Produce,
    /// Large or pipelined produce requests. They also take [slots](bulk_slots) here, so that they never fill the produce lane.
    BulkProduce,
    /// Any other request that completes as soon as the log allows. Limited to [`REQUESTS_MAX`].
    Request,
    /// A fetch, which ends when its response's memory has been returned. It may wait long and travels in envelopes, so it has no limit.
    Fetch,
}

/// The limit for each kind, in the order of [`RequestKind`].
const OPEN_MAX: [usize; 4] = [PRODUCES_MAX, PRODUCES_MAX / 8 * 7, REQUESTS_MAX, usize::MAX];
/// The bytes of one slot of [`RequestKind::BulkProduce`]: a shard forwards about 7 MiB to another one at a time.
const SLOT_BYTES: usize = 32 << 10;
/// A connection that has this many responses outstanding is pipelining.
const PIPELINED_MIN: usize = 16;

/// Returns the slots of [`RequestKind::BulkProduce`] taken by a request that forwards `bytes` to a shard, from a connection with `outstanding`
/// responses. A small request of a connection that is not pipelining takes none.
pub(crate) const fn bulk_slots(bytes: usize, outstanding: usize) -> usize {
    if bytes < SLOT_BYTES / 2 && outstanding < PIPELINED_MIN { 0 } else { bytes.div_ceil(SLOT_BYTES) }
}

/// The shards of this node, indexed by shard number and including this one.
#[derive(Debug)]
pub(crate) struct Peers {
    peers: Vec<Peer>,
    /// A waiting connection was just admitted and has not sent its request yet.
    is_admitting: bool,
    /// The number of connections in the queues of all lanes.
    stalled: usize,
    /// The outbox for fetch messages.
    pub(crate) fetch_outbox: Outbox<FetchMail>,
    /// The outbox for the messages of share groups.
    pub(crate) queue_outbox: Outbox<QueueMessage>,
    /// The outbox for metadata messages.
    pub(crate) metadata_outbox: Outbox<MetadataMessage>,
}

#[derive(Debug)]
struct Peer {
    /// In the order of [`RequestKind`].
    lanes: [Lane; OPEN_MAX.len()],
    /// The shard will send no more requests.
    drained: bool,
}

/// The requests of one kind to one shard.
#[derive(Debug)]
struct Lane {
    /// The number of outstanding requests.
    open: usize,
    open_max: usize,
    /// Connections whose next request waits for capacity, in order of arrival.
    stalled: VecDeque<ConnectionId>,
    /// The set of `stalled` connections, so that each is queued once however often its request is retried.
    waiting: SortedSet<ConnectionId>,
}

impl Peers {
    /// Creates the state for `shards` shards, with no outstanding requests.
    pub(crate) fn new(shards: u16) -> Self {
        let peers = (0..shards).map(|_| Peer { lanes: OPEN_MAX.map(Lane::new), drained: false }).collect();
        Self {
            peers,
            is_admitting: false,
            stalled: 0,
            fetch_outbox: Outbox::new(shards),
            queue_outbox: Outbox::new(shards),
            metadata_outbox: Outbox::new(shards),
        }
    }

    /// Whether another request can be sent to `shard`. False while others wait for the same lane, unless one of them is being admitted.
    pub(crate) fn has_room(&self, shard: ShardId, kind: RequestKind) -> bool {
        let lane = &self.peers[usize::from(shard.get())].lanes[kind as usize];
        (self.is_admitting || lane.stalled.is_empty()) && lane.has_room()
    }

    /// Records a request sent to `shard`.
    ///
    /// # Panics
    /// If the lane is full.
    pub(crate) fn handle_request_sent(&mut self, shard: ShardId, kind: RequestKind) {
        let lane = self.lane_mut(shard, kind);
        assert!(lane.has_room(), "shard {shard} is asked beyond its room");
        lane.open += 1;
        self.is_admitting = false;
    }

    /// Records that a request to `shard` has completed.
    pub(crate) fn handle_request_completed(&mut self, shard: ShardId, kind: RequestKind) {
        self.lane_mut(shard, kind).open -= 1;
    }

    /// Takes slots of [`RequestKind::BulkProduce`] for a request to `shard`. It may take more than are left.
    pub(crate) fn take_bulk_slots(&mut self, shard: ShardId, slots: usize) {
        self.lane_mut(shard, RequestKind::BulkProduce).open += slots;
    }

    /// Releases the slots of a completed request.
    pub(crate) fn release_bulk_slots(&mut self, shard: ShardId, slots: usize) {
        self.lane_mut(shard, RequestKind::BulkProduce).open -= slots;
    }

    /// Queues `connection` for capacity; [`admit`](Self::admit) returns it when there is some.
    pub(crate) fn stall(&mut self, shard: ShardId, kind: RequestKind, connection: ConnectionId) {
        let lane = self.lane_mut(shard, kind);
        if lane.waiting.insert(connection) {
            lane.stalled.push_back(connection);
            self.stalled += 1;
        }
    }

    /// Returns whether a connection waits for room at another shard, or has just been given some.
    pub(crate) fn has_stalled(&self) -> bool {
        self.is_admitting || self.stalled > 0
    }

    /// Returns the next waiting connection that has capacity now. Process its requests before calling this again; no other connection is
    /// admitted in between.
    pub(crate) fn admit(&mut self) -> Option<ConnectionId> {
        let lanes = self.peers.iter_mut().flat_map(|peer| &mut peer.lanes);
        let admitted = lanes.filter(|lane| lane.has_room()).find_map(Lane::take_stalled);
        self.is_admitting = admitted.is_some();
        self.stalled -= usize::from(self.is_admitting);
        admitted
    }

    /// Sends the queued messages of fetches and share groups. Runs late in an iteration, because the earlier steps may add to them.
    #[inline(always)]
    pub(crate) fn poll_outboxes(&mut self, effects: &mut Effects<Mail>) {
        if !self.fetch_outbox.is_dirty() && !self.queue_outbox.is_dirty() {
            return;
        }
        for (to, letter) in self.fetch_outbox.poll_envelopes() {
            effects.push(Effect::Mail { to, mail: Mail::Fetches { letter } });
        }
        for (to, letter) in self.queue_outbox.poll_envelopes() {
            effects.push(Effect::Mail { to, mail: Mail::Queues { letter } });
        }
    }

    /// Whether no requests are outstanding and no messages of fetches or share groups remain to be sent.
    pub(crate) fn is_idle(&self) -> bool {
        let mut lanes = self.peers.iter().flat_map(|peer| &peer.lanes);
        lanes.all(|lane| lane.open == 0) && self.fetch_outbox.is_empty() && self.queue_outbox.is_empty()
    }

    /// Records that a shard will send no more requests.
    pub(crate) fn handle_drained(&mut self, shard: ShardId) {
        self.peers[usize::from(shard.get())].drained = true;
    }

    /// Whether all other shards have stopped sending requests.
    pub(crate) fn are_drained(&self, this: ShardId) -> bool {
        let mut others = self.peers.iter().enumerate().filter(|(index, _)| *index != usize::from(this.get()));
        others.all(|(_, peer)| peer.drained)
    }

    fn lane_mut(&mut self, shard: ShardId, kind: RequestKind) -> &mut Lane {
        &mut self.peers[usize::from(shard.get())].lanes[kind as usize]
    }
}

impl Lane {
    const fn new(open_max: usize) -> Self {
        Self { open: 0, open_max, stalled: VecDeque::new(), waiting: SortedSet::new() }
    }

    const fn has_room(&self) -> bool {
        self.open < self.open_max
    }

    /// Removes and returns the first waiting connection.
    fn take_stalled(&mut self) -> Option<ConnectionId> {
        let first = self.stalled.pop_front()?;
        self.waiting.remove(&first);
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: ShardId = ShardId(1);

    #[test]
    fn waiters_are_served_before_newcomers_and_fetches_do_not_block_requests() {
        let mut peers = Peers::new(2);
        for _ in 0..2 * REQUESTS_MAX {
            peers.handle_request_sent(PEER, RequestKind::Fetch);
        }
        for _ in 0..REQUESTS_MAX {
            assert!(peers.has_room(PEER, RequestKind::Request));
            peers.handle_request_sent(PEER, RequestKind::Request);
        }
        assert!(!peers.has_room(PEER, RequestKind::Request));
        let waits = |slot| ConnectionId { slot, generation: 1 };
        (0..3).for_each(|slot| peers.stall(PEER, RequestKind::Request, waits(slot)));
        peers.handle_request_completed(PEER, RequestKind::Fetch);
        assert_eq!(peers.admit(), None);
        peers.handle_request_completed(PEER, RequestKind::Request);
        assert!(!peers.has_room(PEER, RequestKind::Request), "others came first");
        assert_eq!(peers.admit(), Some(waits(0)));
        assert!(peers.has_room(PEER, RequestKind::Request));
        peers.handle_request_sent(PEER, RequestKind::Request);
        assert_eq!(peers.admit(), None, "one place, one connection");
        peers.handle_request_completed(PEER, RequestKind::Request);
        assert_eq!(peers.admit(), Some(waits(1)));
        // The client has disconnected, or is now sending to another shard.
        assert_eq!(peers.admit(), Some(waits(2)));
        assert_eq!(peers.admit(), None);
        assert!(peers.has_room(PEER, RequestKind::Request));
    }

    #[test]
    fn waiting_connection_is_not_queued_twice() {
        let mut peers = Peers::new(2);
        (0..REQUESTS_MAX).for_each(|_| peers.handle_request_sent(PEER, RequestKind::Request));
        let waits = ConnectionId { slot: 0, generation: 1 };
        for _ in 0..2 {
            // The connection's next request is checked again each time its client reads a response.
            (0..3).for_each(|_| peers.stall(PEER, RequestKind::Request, waits));
            peers.handle_request_completed(PEER, RequestKind::Request);
            assert_eq!(peers.admit(), Some(waits));
            peers.handle_request_sent(PEER, RequestKind::Request);
        }
        peers.handle_request_completed(PEER, RequestKind::Request);
        assert_eq!(peers.admit(), None);
    }

    #[test]
    fn batches_that_wait_at_another_shard_hold_up_nothing_else() {
        let mut peers = Peers::new(2);
        let waits = |slot| ConnectionId { slot, generation: 1 };
        for kind in [RequestKind::Produce, RequestKind::Request] {
            assert!(peers.has_room(PEER, kind), "{kind:?}");
            while peers.has_room(PEER, kind) {
                peers.handle_request_sent(PEER, kind);
            }
            peers.stall(PEER, kind, waits(kind as u32));
        }
        peers.handle_request_completed(PEER, RequestKind::Request);
        assert_eq!(
            peers.admit(),
            Some(waits(RequestKind::Request as u32)),
            "although one with batches came first"
        );
        peers.handle_request_sent(PEER, RequestKind::Request);
        assert_eq!(peers.admit(), None);
        peers.handle_request_completed(PEER, RequestKind::Produce);
        assert_eq!(peers.admit(), Some(waits(RequestKind::Produce as u32)));
    }
}
