//! What this shard has asked of the others, so that no queue between them ever fills.

use std::collections::{BTreeSet, VecDeque};

use ringmain_shard::event::ConnectionId;
use ringmain_wire::ids::ShardId;

use super::mail::{PRODUCES_MAX, REQUESTS_MAX};
use super::post::Post;
use crate::data::fetch_post::FetchPost;
use crate::metadata::post::MetadataPost;

/// What is counted apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asking {
    /// To take batches: they may wait until the other shard's store has room. There is room for [`PRODUCES_MAX`].
    Produce,
    /// The large and the pipelined ones among those. They take [slots](bulk_slots) here too, so that they never fill that lane.
    BulkProduce,
    /// Anything else that is answered as soon as the log allows. There is room for [`REQUESTS_MAX`].
    Request,
    /// Over when its answer's memory has gone back. It may wait long, and goes in letters: there is always room.
    Fetch,
}

/// How many there is room for, in the order of [`Asking`].
const OPEN_MAX: [usize; 4] = [PRODUCES_MAX, PRODUCES_MAX / 8 * 7, REQUESTS_MAX, usize::MAX];
/// The bytes of one slot of [`Asking::BulkProduce`]: a shard forwards about 7 MiB to another one at a time.
const SLOT_BYTES: usize = 32 << 10;
/// A connection that has this many responses outstanding is pipelining.
const PIPELINED_MIN: usize = 16;

/// The slots of [`Asking::BulkProduce`] that a request takes which forwards `bytes` to a shard, from a connection with `outstanding`
/// responses. A small request of a connection that is not pipelining takes none.
pub(crate) const fn bulk_slots(bytes: usize, outstanding: usize) -> usize {
    if bytes < SLOT_BYTES / 2 && outstanding < PIPELINED_MIN { 0 } else { bytes.div_ceil(SLOT_BYTES) }
}

/// The other shards of this node, and this one at its own place.
#[derive(Debug)]
pub(crate) struct Peers {
    peers: Vec<Peer>,
    /// The first to wait for room is looked at again, and has not asked yet.
    is_admitting: bool,
    /// What is to be said about fetches.
    pub(crate) fetch_post: Post<FetchPost>,
    /// And about metadata.
    pub(crate) metadata_post: Post<MetadataPost>,
}

#[derive(Debug)]
struct Peer {
    /// In the order of [`Asking`].
    lanes: [Lane; OPEN_MAX.len()],
    /// It will ask nothing more.
    drained: bool,
}

/// What is asked of a shard and counted together.
#[derive(Debug)]
struct Lane {
    /// What is not over yet.
    open: usize,
    open_max: usize,
    /// Connections whose next request waits for room, in the order of their coming.
    stalled: VecDeque<ConnectionId>,
    /// The same ones: each waits once, however often its next request is looked at meanwhile.
    waiting: BTreeSet<ConnectionId>,
}

impl Peers {
    /// `shards` shards, all with room.
    pub(crate) fn new(shards: u16) -> Self {
        let peers = (0..shards).map(|_| Peer { lanes: OPEN_MAX.map(Lane::new), drained: false }).collect();
        Self { peers, is_admitting: false, fetch_post: Post::new(shards), metadata_post: Post::new(shards) }
    }

    /// Whether `shard` can be asked once more. Not while others wait for the same room, unless it is their turn.
    pub(crate) fn has_room(&self, shard: ShardId, asking: Asking) -> bool {
        let lane = &self.peers[usize::from(shard.get())].lanes[asking as usize];
        (self.is_admitting || lane.stalled.is_empty()) && lane.has_room()
    }

    /// It is being asked.
    ///
    /// # Panics
    /// When there was no room.
    pub(crate) fn handle_asked(&mut self, shard: ShardId, asking: Asking) {
        let lane = self.lane_mut(shard, asking);
        assert!(lane.has_room(), "shard {shard} is asked beyond its room");
        lane.open += 1;
        self.is_admitting = false;
    }

    /// Something asked is over.
    pub(crate) fn handle_over(&mut self, shard: ShardId, asking: Asking) {
        self.lane_mut(shard, asking).open -= 1;
    }

    /// A request to `shard` takes slots of [`Asking::BulkProduce`]. It may take more than are left.
    pub(crate) fn take_bulk_slots(&mut self, shard: ShardId, slots: usize) {
        self.lane_mut(shard, Asking::BulkProduce).open += slots;
    }

    /// A request that took these slots is answered.
    pub(crate) fn release_bulk_slots(&mut self, shard: ShardId, slots: usize) {
        self.lane_mut(shard, Asking::BulkProduce).open -= slots;
    }

    /// `connection` waits for room; [`admit`](Self::admit) tells when there is some.
    pub(crate) fn stall(&mut self, shard: ShardId, asking: Asking, connection: ConnectionId) {
        let lane = self.lane_mut(shard, asking);
        if lane.waiting.insert(connection) {
            lane.stalled.push_back(connection);
        }
    }

    /// The next connection that waited and has room now. What it has sent is to be looked at before this is called again:
    /// nobody else is admitted meanwhile.
    pub(crate) fn admit(&mut self) -> Option<ConnectionId> {
        let lanes = self.peers.iter_mut().flat_map(|peer| &mut peer.lanes);
        let admitted = lanes.filter(|lane| lane.has_room()).find_map(Lane::take_stalled);
        self.is_admitting = admitted.is_some();
        admitted
    }

    /// Whether nothing is asked of any, and nothing is left to be said about fetches.
    pub(crate) fn is_idle(&self) -> bool {
        let mut lanes = self.peers.iter().flat_map(|peer| &peer.lanes);
        lanes.all(|lane| lane.open == 0) && self.fetch_post.is_empty()
    }

    /// A shard will ask nothing more.
    pub(crate) fn handle_drained(&mut self, shard: ShardId) {
        self.peers[usize::from(shard.get())].drained = true;
    }

    /// Whether no other shard will ask anything more.
    pub(crate) fn are_drained(&self, this: ShardId) -> bool {
        let mut others = self.peers.iter().enumerate().filter(|(place, _)| *place != usize::from(this.get()));
        others.all(|(_, peer)| peer.drained)
    }

    fn lane_mut(&mut self, shard: ShardId, asking: Asking) -> &mut Lane {
        &mut self.peers[usize::from(shard.get())].lanes[asking as usize]
    }
}

impl Lane {
    const fn new(open_max: usize) -> Self {
        Self { open: 0, open_max, stalled: VecDeque::new(), waiting: BTreeSet::new() }
    }

    const fn has_room(&self) -> bool {
        self.open < self.open_max
    }

    /// The first connection that waits. It waits no longer.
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
    fn who_waits_for_room_is_served_before_newcomers_and_fetches_do_not_stop_requests() {
        let mut peers = Peers::new(2);
        for _ in 0..2 * REQUESTS_MAX {
            peers.handle_asked(PEER, Asking::Fetch);
        }
        for _ in 0..REQUESTS_MAX {
            assert!(peers.has_room(PEER, Asking::Request));
            peers.handle_asked(PEER, Asking::Request);
        }
        assert!(!peers.has_room(PEER, Asking::Request));
        let waits = |slot| ConnectionId { slot, generation: 1 };
        (0..3).for_each(|slot| peers.stall(PEER, Asking::Request, waits(slot)));
        peers.handle_over(PEER, Asking::Fetch);
        assert_eq!(peers.admit(), None);
        peers.handle_over(PEER, Asking::Request);
        assert!(!peers.has_room(PEER, Asking::Request), "others came first");
        assert_eq!(peers.admit(), Some(waits(0)));
        assert!(peers.has_room(PEER, Asking::Request));
        peers.handle_asked(PEER, Asking::Request);
        assert_eq!(peers.admit(), None, "one place, one connection");
        peers.handle_over(PEER, Asking::Request);
        assert_eq!(peers.admit(), Some(waits(1)));
        // It has gone, or asks another shard now.
        assert_eq!(peers.admit(), Some(waits(2)));
        assert_eq!(peers.admit(), None);
        assert!(peers.has_room(PEER, Asking::Request));
    }

    #[test]
    fn who_waits_already_does_not_wait_once_more() {
        let mut peers = Peers::new(2);
        (0..REQUESTS_MAX).for_each(|_| peers.handle_asked(PEER, Asking::Request));
        let waits = ConnectionId { slot: 0, generation: 1 };
        for _ in 0..2 {
            // Its next request is looked at again with each answer that its client takes.
            (0..3).for_each(|_| peers.stall(PEER, Asking::Request, waits));
            peers.handle_over(PEER, Asking::Request);
            assert_eq!(peers.admit(), Some(waits));
            peers.handle_asked(PEER, Asking::Request);
        }
        peers.handle_over(PEER, Asking::Request);
        assert_eq!(peers.admit(), None);
    }

    #[test]
    fn batches_that_wait_at_another_shard_hold_up_nothing_else() {
        let mut peers = Peers::new(2);
        let waits = |slot| ConnectionId { slot, generation: 1 };
        for asking in [Asking::Produce, Asking::Request] {
            assert!(peers.has_room(PEER, asking), "{asking:?}");
            while peers.has_room(PEER, asking) {
                peers.handle_asked(PEER, asking);
            }
            peers.stall(PEER, asking, waits(asking as u32));
        }
        peers.handle_over(PEER, Asking::Request);
        assert_eq!(
            peers.admit(),
            Some(waits(Asking::Request as u32)),
            "although one with batches came first"
        );
        peers.handle_asked(PEER, Asking::Request);
        assert_eq!(peers.admit(), None);
        peers.handle_over(PEER, Asking::Produce);
        assert_eq!(peers.admit(), Some(waits(Asking::Produce as u32)));
    }
}
