//! The queue of produce requests that the store cannot take yet, because it lacks room or their partition's window is full.
//!
//! They wait for a while instead of being refused. What a connection has sent behind such a request stays in its socket; batches that other
//! shards and nodes have forwarded are held here. Requests are admitted in order of arrival, except that those with [`Priority::High`]
//! do not join the queue while the store can take them.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::store::{MemoryOwner, Store};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{PartitionId, ShardId};

use super::ShardHost;
use super::mail::{Mail, RequestNumber};
use crate::data::produce::is_too_large;
use crate::data::{Acks, ForwardedBatch};
use crate::hot::{BulkWindows, Priority};
use crate::peer::Peer;

/// How long a request waits before it is refused: far longer than settling takes, far shorter than clients wait.
const TIMEOUT: Duration = Duration::from_secs(5);
/// What was sent on may take so much memory while it waits. Beyond that, what has waited longest goes to the store, which takes or
/// refuses it: if the newest did, it would overtake what its producer has sent before.
const SENT_ON_BYTES_MAX: usize = 16 << 20;

/// Who waits for room in the store of one shard.
#[derive(Debug, Default)]
pub(crate) struct Congestion {
    /// In the order of their coming.
    waiting: VecDeque<Waiting>,
    /// Was the first to wait, and is looked at again.
    admitted: Option<Admitted>,
    /// Were the first to wait, and then had to wait for another shard.
    passed: BTreeSet<ConnectionId>,
    /// Bytes of what was sent on and waits.
    sent_on_bytes: usize,
    /// Requests that have waited so far.
    waits: u64,
    /// For how long the queue has been occupied, up to when it last became empty, and since when it has been occupied again.
    waited: Duration,
    occupied_since: Option<Mono>,
}

/// What a produce request needs of this shard's store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    bytes: usize,
    priority: Priority,
}

impl Demand {
    /// The demand of these batches. Those of partitions that another node leads, and those that no topic takes, need nothing.
    pub(crate) fn of<'a>(
        host: &ShardHost,
        batches: impl Iterator<Item = (PartitionId, &'a [u8])> + Clone,
    ) -> Self {
        let stored = batches
            .filter(|&(partition, batch)| !is_too_large(batch) && !host.state.is_left_to_others(partition));
        let priority = host.hot.windows.priority(stored.clone().map(|(partition, _)| partition));
        Self { bytes: stored.map(|(_, batch)| batch.len()).sum(), priority }
    }

    /// Whether the store can take it now, or will refuse it however long it waits.
    fn fits(self, store: &mut Store, windows: &BulkWindows) -> bool {
        match self.priority {
            Priority::Bulk(partition) if windows.is_full(partition) => false,
            Priority::High if store.fits_now(self.bytes) => true,
            _ => store.has_room_for(self.bytes),
        }
    }
}

/// Batches that came to another shard or node first.
#[derive(Debug)]
pub(crate) enum SentOn {
    /// To another shard of this node, as a part of that request.
    Shard {
        /// Which one.
        shard: ShardId,
        /// Its number there.
        request: RequestNumber,
        /// What its producer waits for.
        acks: Acks,
        /// Those for partitions of this shard.
        batches: Vec<ForwardedBatch>,
    },
    /// To another node.
    Peer {
        /// Its shard.
        peer: Peer,
        /// Its number there.
        request: u64,
        /// Where it goes.
        partition: PartitionId,
        /// What its producer waits for.
        acks: Acks,
        /// As its producer has sent it.
        batch: Bytes,
    },
}

/// Who waits.
#[derive(Debug)]
enum Who {
    Connection(ConnectionId),
    SentOn(SentOn),
}

#[derive(Clone, Copy, Debug)]
struct Admitted {
    connection: ConnectionId,
    /// It has waited for too long: nothing that it has sent waits any longer, or its client would hear of the refusal only
    /// after as long again for each request behind it.
    is_overdue: bool,
    /// Its first request was taken. Further bulk requests that it has sent follow while they fit, which saves a turn for each.
    is_served: bool,
}

#[derive(Debug)]
struct Waiting {
    who: Who,
    demand: Demand,
    /// When it is refused, if there is no room then.
    due: Mono,
}

impl Congestion {
    /// When the first to wait is looked at again, whether there is room or not.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.waiting.front().map(|first| first.due)
    }

    /// How many requests have had to wait.
    pub(crate) const fn waits(&self) -> u64 {
        self.waits
    }

    /// For how long at least one request has waited so far.
    pub(crate) fn waited(&self, now: Mono) -> Duration {
        self.waited + self.occupied_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// What was sent on and waits, with the batches in it that the store needs no room for. Those of connections are in their frames.
    pub(crate) const fn memory(&self) -> MemoryOwner {
        MemoryOwner { name: "waiting_batches", bytes: self.sent_on_bytes, bytes_max: Some(SENT_ON_BYTES_MAX) }
    }

    /// Whether the next request of `connection` has to wait; [`Congestion::admit`] says when it no longer has to.
    fn must_wait(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        demand: Demand,
        fits: impl FnOnce(Demand) -> bool,
    ) -> bool {
        if self.passed.remove(&connection) {
            return false;
        }
        let mut is_next = self.is_next(demand);
        if let Some(admitted) = self.admitted.as_mut().filter(|admitted| admitted.connection == connection) {
            if !core::mem::replace(&mut admitted.is_served, true) || admitted.is_overdue {
                return false;
            }
            is_next |= matches!(demand.priority, Priority::Bulk(_));
        }
        if is_next && fits(demand) {
            return false;
        }
        if !self.waiting.iter().any(|waiting| waiting.is_of(connection)) {
            self.push(now, Who::Connection(connection), demand);
        }
        true
    }

    /// The next request of `connection` has to wait for another shard. If it was its turn here, it does not wait here again: while both
    /// are busy, it would go from one queue to the other for ever.
    pub(crate) fn keep_turn(&mut self, connection: ConnectionId) {
        let has_turn = |admitted: &mut Admitted| {
            admitted.connection == connection && (!admitted.is_served || admitted.is_overdue)
        };
        if self.admitted.take_if(has_turn).is_some() {
            self.passed.insert(connection);
        }
    }

    /// Whether forwarded batches have to wait.
    fn must_hold(&self, demand: Demand, fits: impl FnOnce(Demand) -> bool) -> bool {
        demand.bytes > 0 && !(self.is_next(demand) && fits(demand))
    }

    /// Whether a request that arrives now goes before all that wait.
    fn is_next(&self, demand: Demand) -> bool {
        self.waiting.is_empty() || demand.priority == Priority::High
    }

    /// Whether something that was sent on for `partition` waits. What comes later must not overtake it, even if another node leads the
    /// partition and it needs no room.
    fn holds(&self, partition: PartitionId) -> bool {
        self.waiting.iter().any(|waiting| waiting.who.has_sent_on(partition))
    }

    /// They wait.
    fn hold(&mut self, now: Mono, sent_on: SentOn, demand: Demand) {
        let who = Who::SentOn(sent_on);
        self.sent_on_bytes += who.held_bytes();
        self.push(now, who, demand);
    }

    fn push(&mut self, now: Mono, who: Who, demand: Demand) {
        self.waiting.push_back(Waiting { who, demand, due: now + TIMEOUT });
        self.occupied_since.get_or_insert(now);
        self.waits += 1;
    }

    /// The first to wait, if there is room for its batches now, or it has waited for too long.
    fn admit(&mut self, now: Mono, fits: impl FnOnce(Demand) -> bool) -> Option<Who> {
        if self.waiting.is_empty() {
            (self.waited, self.occupied_since) = (self.waited(now), None);
        }
        let Waiting { who, due, .. } = self
            .waiting
            .pop_front_if(|first| first.due <= now || first.demand.bytes == 0 || fits(first.demand))?;
        if let Who::Connection(connection) = who {
            self.admitted = Some(Admitted { connection, is_overdue: due <= now, is_served: false });
        }
        self.sent_on_bytes -= who.held_bytes();
        Some(who)
    }

    /// What was sent on first, if too much of that waits.
    fn take_excess(&mut self) -> Option<Who> {
        if self.sent_on_bytes <= SENT_ON_BYTES_MAX {
            return None;
        }
        let first = self.waiting.iter().position(|waiting| matches!(waiting.who, Who::SentOn(_)))?;
        let Waiting { who, .. } = self.waiting.remove(first)?;
        self.sent_on_bytes -= who.held_bytes();
        Some(who)
    }

    /// `connection` has closed, or the request that it may have waited with needs no room any more: what it sends next has a turn of its
    /// own.
    pub(crate) fn forget(&mut self, connection: ConnectionId) {
        self.waiting.retain(|waiting| !waiting.is_of(connection));
        self.passed.remove(&connection);
        self.admitted =
            self.admitted.filter(|admitted| admitted.connection != connection || admitted.is_overdue);
    }

    /// The connection on which `lost` asks has ended: it has given up what it had sent on, and its clients ask again. While that stands
    /// it waits for answers, even if it is silent or this node's connection to it is lost.
    pub(crate) fn forget_peer(&mut self, lost: Peer) {
        self.waiting.retain(|Waiting { who, .. }| {
            let is_lost = matches!(who, Who::SentOn(SentOn::Peer { peer, .. }) if *peer == lost);
            self.sent_on_bytes -= if is_lost { who.held_bytes() } else { 0 };
            !is_lost
        });
    }
}

impl Who {
    /// Memory of the batches that wait here.
    fn held_bytes(&self) -> usize {
        match self {
            Self::Connection(_) => 0,
            Self::SentOn(SentOn::Shard { batches, .. }) => batches.iter().map(|sent| sent.batch.len()).sum(),
            Self::SentOn(SentOn::Peer { batch, .. }) => batch.len(),
        }
    }

    /// Whether a batch for `partition` is among what was sent on.
    fn has_sent_on(&self, partition: PartitionId) -> bool {
        match self {
            Self::Connection(_) => false,
            Self::SentOn(SentOn::Shard { batches, .. }) => {
                batches.iter().any(|sent| sent.partition == partition)
            }
            Self::SentOn(SentOn::Peer { partition: waiting, .. }) => *waiting == partition,
        }
    }
}

impl Waiting {
    fn is_of(&self, connection: ConnectionId) -> bool {
        matches!(self.who, Who::Connection(waiting) if waiting == connection)
    }
}

impl ShardHost {
    /// Whether a produce request with this demand on the shard's own store has to wait.
    pub(crate) fn must_wait_for_room(&mut self, now: Mono, connection: ConnectionId, demand: Demand) -> bool {
        if demand.bytes == 0 {
            // Another node may lead its partitions since it began to wait.
            self.data.congestion.forget(connection);
            return false;
        }
        self.data.congestion.must_wait(now, connection, demand, |demand| {
            demand.fits(&mut self.state.store, &self.hot.windows)
        })
    }

    /// Looks again at the requests that there is room for now.
    pub(crate) fn resume_producers(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.hot
            .windows
            .handle_progress(now.mono, |id| Some(self.state.store.partition(id)?.high_watermark()));
        while let Some(who) = self
            .data
            .congestion
            .admit(now.mono, |demand| demand.fits(&mut self.state.store, &self.hot.windows))
        {
            self.resume_producer(now, who, effects);
        }
    }

    fn resume_producer(&mut self, now: Now, who: Who, effects: &mut Effects<Mail>) {
        match who {
            Who::Connection(id) => {
                self.resume_connection(now, id, effects);
                // It may have gone, or have too many answers due to be read.
                self.data.congestion.admitted = None;
            }
            Who::SentOn(SentOn::Shard { shard, request, acks, batches }) => {
                self.produce_for(now, shard, request, acks, &batches, effects);
            }
            Who::SentOn(SentOn::Peer { peer, request, partition, acks, batch }) => {
                self.produce_for_peer(now, peer, request, partition, acks, &batch);
            }
        }
    }

    /// `sent_on` waits until its demand fits.
    fn hold(&mut self, now: Now, sent_on: SentOn, demand: Demand, effects: &mut Effects<Mail>) {
        self.data.congestion.hold(now.mono, sent_on, demand);
        while let Some(who) = self.data.congestion.take_excess() {
            self.resume_producer(now, who, effects);
        }
    }

    /// Another shard has sent batches on that its clients sent it.
    pub(super) fn handle_sent_by_shard(
        &mut self,
        now: Now,
        (shard, request): (ShardId, RequestNumber),
        acks: Acks,
        batches: Vec<ForwardedBatch>,
        effects: &mut Effects<Mail>,
    ) {
        let demand = Demand::of(self, batches.iter().map(|sent| (sent.partition, &sent.batch[..])));
        if self
            .data
            .congestion
            .must_hold(demand, |demand| demand.fits(&mut self.state.store, &self.hot.windows))
            || batches.iter().any(|sent| self.data.congestion.holds(sent.partition))
        {
            self.hold(now, SentOn::Shard { shard, request, acks, batches }, demand, effects);
        } else {
            self.produce_for(now, shard, request, acks, &batches, effects);
        }
    }

    /// Another node has sent a batch on.
    pub(crate) fn handle_sent_by_peer(
        &mut self,
        now: Now,
        (peer, request): (Peer, u64),
        partition: PartitionId,
        acks: Acks,
        batch: &[u8],
        effects: &mut Effects<Mail>,
    ) {
        let demand = Demand::of(self, [(partition, batch)].into_iter());
        if self
            .data
            .congestion
            .must_hold(demand, |demand| demand.fits(&mut self.state.store, &self.hot.windows))
            || self.data.congestion.holds(partition)
        {
            let batch = Bytes::copy_from_slice(batch);
            self.hold(now, SentOn::Peer { peer, request, partition, acks, batch }, demand, effects);
        } else {
            self.produce_for_peer(now, peer, request, partition, acks, batch);
        }
    }
}

#[cfg(test)]
mod tests;
