//! The queue of produce requests that the store cannot accept yet, because it lacks capacity or their partition's window is full.
//!
//! They wait for a while instead of being rejected. Data that a connection has sent after such a request stays in its socket; batches that
//! other shards and nodes have forwarded are held here. Requests are admitted in order of arrival, except that those with
//! [`Priority::High`] do not join the queue while the store can accept them, and that a full window holds back only its own partition.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ringmain_hot::{BulkWindows, Priority};
use ringmain_peer::Peer;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::store::{MemoryOwner, Store};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, ShardId};

use super::ShardHost;
use super::mail::{Mail, RequestNumber};
use crate::data::produce::is_too_large;
use crate::data::{Acks, ForwardedBatch};

/// How long a request waits before it is rejected: much longer than a flush takes, much shorter than client timeouts.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Memory limit for queued forwarded batches. Beyond it, the oldest are passed to the store, which accepts or rejects them. Passing the
/// newest instead would reorder a producer's batches.
const FORWARDED_BYTES_MAX: usize = 16 << 20;
/// How far the queue is searched for a request whose window is not full.
const OVERTAKEN_MAX: usize = 256;

/// The requests waiting for capacity in one shard's store.
#[derive(Debug, Default)]
pub struct Congestion {
    /// In order of arrival.
    waiting: VecDeque<Waiting>,
    /// The connection that was at the head of the queue and is being processed again.
    pub(crate) admitted: Option<Admitted>,
    /// Connections that reached the head of the queue and then had to wait for another shard.
    passed: SortedSet<ConnectionId>,
    /// Total size of the queued forwarded batches, in bytes.
    forwarded_bytes: usize,
    /// The number of requests that have had to wait.
    waits: u64,
    /// Total time the queue was non-empty, up to when it last became empty; `occupied_since` is when it became non-empty again.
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
    /// Computes the demand of these batches. Batches for partitions led by another node, and oversized batches, need nothing.
    pub(crate) fn of<'a>(
        host: &ShardHost,
        batches: impl Iterator<Item = (PartitionId, &'a [u8])> + Clone,
    ) -> Self {
        let stored = batches.filter(|&(partition, batch)| {
            !is_too_large(batch) && !host.state.is_led_by_other_node(partition)
        });
        let priority = host.hot.windows.priority(stored.clone().map(|(partition, _)| partition));
        Self { bytes: stored.map(|(_, batch)| batch.len()).sum(), priority }
    }

    /// Whether the store can accept the request now, or would reject it no matter how long it waits.
    #[inline(always)]
    pub(crate) fn fits(self, store: &mut Store, windows: &BulkWindows) -> bool {
        match self.priority {
            Priority::Bulk(partition) if windows.is_full(partition) => false,
            Priority::High if store.fits_now(self.bytes) => true,
            _ => store.has_capacity_for(self.bytes),
        }
    }
}

/// Batches forwarded by another shard or node.
#[derive(Debug)]
pub(crate) enum ForwardedProduce {
    /// Forwarded by another shard of this node, as part of one of its requests.
    Shard {
        /// The forwarding shard.
        shard: ShardId,
        /// The request's number on that shard.
        request: RequestNumber,
        /// The acknowledgement level that the producer requested.
        acks: Acks,
        /// The batches for partitions of this shard.
        batches: Vec<ForwardedBatch>,
    },
    /// Forwarded by another node.
    Peer {
        /// The forwarding shard of that node.
        peer: Peer,
        /// The request's number on that shard.
        request: u64,
        /// The target partition.
        partition: PartitionId,
        /// The acknowledgement level that the producer requested.
        acks: Acks,
        /// The batch as the producer sent it.
        batch: Bytes,
    },
}

/// The source of a queued request.
#[derive(Debug)]
pub(crate) enum RequestSource {
    Connection(ConnectionId),
    ForwardedProduce(ForwardedProduce),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Admitted {
    connection: ConnectionId,
    /// The request has timed out, so none of the connection's pipelined requests waits any longer. Otherwise each of them would delay the
    /// rejection by another timeout.
    is_overdue: bool,
    /// The first request was accepted. Further pipelined bulk requests follow while they fit, which saves an iteration for each.
    is_served: bool,
}

#[derive(Debug)]
struct Waiting {
    source: RequestSource,
    demand: Demand,
    /// When the request is rejected if there is still no capacity.
    due: Mono,
}

impl Congestion {
    /// Returns when the head of the queue is processed again, with or without capacity.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.waiting.front().map(|first| first.due)
    }

    /// How many requests have had to wait.
    pub(crate) const fn waits(&self) -> u64 {
        self.waits
    }

    /// Returns the total time during which at least one request was waiting.
    pub(crate) fn waited(&self, now: Mono) -> Duration {
        self.waited + self.occupied_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Returns the memory of queued forwarded requests, including batches that need no store capacity. Batches from connections count as
    /// frames.
    pub(crate) const fn memory(&self) -> MemoryOwner {
        MemoryOwner {
            name: "waiting_batches",
            bytes: self.forwarded_bytes,
            bytes_max: Some(FORWARDED_BYTES_MAX),
        }
    }

    /// Whether the next request of `connection` has to wait; [`Congestion::admit`] returns it when it can proceed.
    #[inline(always)]
    fn must_wait(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        demand: Demand,
        fits: impl FnOnce(Demand) -> bool,
    ) -> bool {
        if !self.passed.is_empty() && self.passed.remove(&connection) {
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
        if !self.waiting.iter().any(|waiting| waiting.is_from(connection)) {
            self.push(now, RequestSource::Connection(connection), demand);
        }
        true
    }

    /// Called when the next request of `connection` has to wait for another shard. If it was already admitted here, it does not queue here
    /// again: it would otherwise alternate between the two queues for as long as both shards are busy.
    pub(crate) fn keep_admission(&mut self, connection: ConnectionId) {
        let is_admitted = |admitted: &mut Admitted| {
            admitted.connection == connection && (!admitted.is_served || admitted.is_overdue)
        };
        if self.admitted.take_if(is_admitted).is_some() {
            self.passed.insert(connection);
        }
    }

    /// Whether forwarded batches have to wait.
    fn must_queue(&self, demand: Demand, fits: impl FnOnce(Demand) -> bool) -> bool {
        demand.bytes > 0 && !(self.is_next(demand) && fits(demand))
    }

    /// Whether a newly arrived request goes ahead of all queued ones.
    fn is_next(&self, demand: Demand) -> bool {
        self.waiting.is_empty() || demand.priority == Priority::High
    }

    /// Whether a forwarded batch for `partition` is queued. Later batches must not overtake it, even if another node leads the partition
    /// and they need no capacity.
    fn holds(&self, partition: PartitionId) -> bool {
        self.waiting
            .iter()
            .flat_map(|waiting| waiting.source.forwarded_partitions())
            .any(|held| held == partition)
    }

    /// Queues forwarded batches.
    fn hold(&mut self, now: Mono, forwarded: ForwardedProduce, demand: Demand) {
        let source = RequestSource::ForwardedProduce(forwarded);
        self.forwarded_bytes += source.held_bytes();
        self.push(now, source, demand);
    }

    fn push(&mut self, now: Mono, source: RequestSource, demand: Demand) {
        self.waiting.push_back(Waiting { source, demand, due: now + TIMEOUT });
        self.occupied_since.get_or_insert(now);
        self.waits += 1;
    }

    /// Dequeues the first request if it has timed out, or else the first that no full window holds back, if its batches fit now.
    pub(crate) fn admit(
        &mut self,
        now: Mono,
        is_window_full: impl Fn(PartitionId) -> bool,
        fits: impl FnOnce(Demand) -> bool,
    ) -> Option<RequestSource> {
        if self.waiting.is_empty() {
            (self.waited, self.occupied_since) = (self.waited(now), None);
        }
        let index = if self.waiting.front()?.due <= now {
            0
        } else {
            let index = self.first_unblocked(is_window_full)?;
            let demand = self.waiting[index].demand;
            (demand.bytes == 0 || fits(demand)).then_some(index)?
        };
        let Waiting { source, due, .. } = self.waiting.remove(index)?;
        if let RequestSource::Connection(connection) = source {
            self.admitted = Some(Admitted { connection, is_overdue: due <= now, is_served: false });
        }
        self.forwarded_bytes -= source.held_bytes();
        Some(source)
    }

    /// Finds the first request whose window is not full, and whose forwarded batches would overtake none of the same partition.
    fn first_unblocked(&self, is_window_full: impl Fn(PartitionId) -> bool) -> Option<usize> {
        let mut blocked = SortedSet::new();
        self.waiting.iter().take(OVERTAKEN_MAX).position(|Waiting { source, demand, .. }| {
            let is_blocked = matches!(demand.priority, Priority::Bulk(partition) if is_window_full(partition))
                || source.forwarded_partitions().any(|partition| blocked.contains(&partition));
            if is_blocked {
                blocked.extend(source.forwarded_partitions());
            }
            !is_blocked
        })
    }

    /// Dequeues the oldest forwarded request if the forwarded batches exceed their memory limit.
    fn take_excess(&mut self) -> Option<ForwardedProduce> {
        if self.forwarded_bytes <= FORWARDED_BYTES_MAX {
            return None;
        }
        let first = self
            .waiting
            .iter()
            .position(|waiting| matches!(waiting.source, RequestSource::ForwardedProduce(_)))?;
        let Waiting { source, .. } = self.waiting.remove(first)?;
        self.forwarded_bytes -= source.held_bytes();
        let RequestSource::ForwardedProduce(forwarded) = source else { return None };
        Some(forwarded)
    }

    /// Removes `connection` from the queue because it has closed or its request no longer needs capacity. Its next request queues again.
    pub fn forget(&mut self, connection: ConnectionId) {
        self.waiting.retain(|waiting| !waiting.is_from(connection));
        self.passed.remove(&connection);
        self.admitted =
            self.admitted.filter(|admitted| admitted.connection != connection || admitted.is_overdue);
    }

    /// Drops the batches forwarded by `lost`, whose request connection has closed: it has abandoned them and its clients retry. While that
    /// connection is open the peer waits for responses, even if it is silent or this node's connection to it is lost.
    pub(crate) fn forget_peer(&mut self, lost: Peer) {
        self.waiting.retain(|Waiting { source, .. }| {
            let is_lost =
                matches!(source, RequestSource::ForwardedProduce(ForwardedProduce::Peer { peer, .. }) if *peer == lost);
            self.forwarded_bytes -= if is_lost { source.held_bytes() } else { 0 };
            !is_lost
        });
    }
}

impl RequestSource {
    /// Returns the size of the batches held in the queue for this request.
    fn held_bytes(&self) -> usize {
        match self {
            Self::Connection(_) => 0,
            Self::ForwardedProduce(ForwardedProduce::Shard { batches, .. }) => {
                batches.iter().map(|sent| sent.batch.len()).sum()
            }
            Self::ForwardedProduce(ForwardedProduce::Peer { batch, .. }) => batch.len(),
        }
    }

    /// Iterates over the partitions of the forwarded batches that this request holds.
    fn forwarded_partitions(&self) -> impl Iterator<Item = PartitionId> {
        let (from_shard, from_peer) = match self {
            Self::Connection(_) => (&[][..], None),
            Self::ForwardedProduce(ForwardedProduce::Shard { batches, .. }) => (&batches[..], None),
            Self::ForwardedProduce(ForwardedProduce::Peer { partition, .. }) => (&[][..], Some(*partition)),
        };
        from_shard.iter().map(|sent| sent.partition).chain(from_peer)
    }
}

impl Waiting {
    fn is_from(&self, connection: ConnectionId) -> bool {
        matches!(self.source, RequestSource::Connection(waiting) if waiting == connection)
    }
}

impl ShardHost {
    /// Whether a produce request with this demand on the shard's own store has to wait.
    #[inline(always)]
    pub(crate) fn must_wait_for_capacity(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        demand: Demand,
    ) -> bool {
        if demand.bytes == 0 {
            // Another node may have become the leader of its partitions while it was waiting.
            self.data.congestion.forget(connection);
            return false;
        }
        self.data.congestion.must_wait(now, connection, demand, |demand| {
            demand.fits(&mut self.state.store, &self.hot.windows)
        })
    }

    pub(crate) fn resume_forwarded(
        &mut self,
        now: Now,
        forwarded: ForwardedProduce,
        effects: &mut Effects<Mail>,
    ) {
        match forwarded {
            ForwardedProduce::Shard { shard, request, acks, batches } => {
                self.produce_for_shard(now, shard, request, acks, &batches, effects);
            }
            ForwardedProduce::Peer { peer, request, partition, acks, batch } => {
                self.produce_for_peer(now, peer, request, partition, acks, &batch);
            }
        }
    }

    /// Queues `forwarded` until its demand fits.
    fn hold(&mut self, now: Now, forwarded: ForwardedProduce, demand: Demand, effects: &mut Effects<Mail>) {
        self.data.congestion.hold(now.mono, forwarded, demand);
        while let Some(forwarded) = self.data.congestion.take_excess() {
            self.resume_forwarded(now, forwarded, effects);
        }
    }

    /// Handles batches that another shard has forwarded from its clients.
    pub(crate) fn handle_forwarded_by_shard(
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
            .must_queue(demand, |demand| demand.fits(&mut self.state.store, &self.hot.windows))
            || batches.iter().any(|sent| self.data.congestion.holds(sent.partition))
        {
            self.hold(now, ForwardedProduce::Shard { shard, request, acks, batches }, demand, effects);
        } else {
            self.produce_for_shard(now, shard, request, acks, &batches, effects);
        }
    }

    /// Handles a batch that another node has forwarded.
    pub(crate) fn handle_forwarded_by_peer(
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
            .must_queue(demand, |demand| demand.fits(&mut self.state.store, &self.hot.windows))
            || self.data.congestion.holds(partition)
        {
            let batch = Bytes::copy_from_slice(batch);
            self.hold(now, ForwardedProduce::Peer { peer, request, partition, acks, batch }, demand, effects);
        } else {
            self.produce_for_peer(now, peer, request, partition, acks, batch);
        }
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
