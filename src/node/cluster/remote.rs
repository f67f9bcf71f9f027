//! Tracks this shard's outstanding requests to other nodes: one table for all kinds, and one place that fails those without a response.

use ringmain_metadata::controller::Origin;
use ringmain_peer::Peer;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, ShardId};

use super::forwarding::no_decision_error;
use super::relay::Relayed;
use super::remote_reads::ReadPosition;
use super::routing::Awaiting;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber, ShardReport};

/// A request to a shard of another node, identified by what waits for its response here.
#[derive(Debug)]
pub(crate) enum RemoteRequest {
    /// A forwarded batch of this many bytes; the ticket completes as if this shard's log had accepted it.
    Produce(Ticket, usize),
    /// An offset lookup, with its sub-request and its index in that.
    Find(RequestNumber, usize),
    /// A command for the controller.
    Decide {
        /// The requester.
        origin: Origin,
        /// Whether the command is idempotent.
        is_repeatable: bool,
    },
    /// A query for the state of a topic's replicas, for a client's request.
    Replicas(RequestNumber),
    /// A query for a shard's busiest partitions, for a client's request.
    Heat(RequestNumber),
    /// A query for what a shard stores and leads, or has served, for a client's request.
    Status(RequestNumber),
    /// A read of records that have no local replica.
    Read(ReadPosition),
    /// A query for a partition's high watermark. Nothing waits for it; it is tracked only to avoid duplicates.
    Watermark(PartitionId),
    /// A request about a group, a transaction or a queue, for the leader of its partition.
    Routed(Awaiting),
    /// A request relayed for another local shard, which has no connection to the destination.
    Carried,
}

/// The lowest bits of a request number identify its shard.
const SHARD_BITS: u32 = u16::BITS;

/// Returns the shard that made a request.
pub(super) const fn requesting_shard_of(number: u64) -> ShardId {
    ShardId(number as u16)
}

/// The outstanding requests to other nodes.
#[derive(Debug, Default)]
pub(crate) struct RemoteRequests {
    last: u64,
    open: SortedMap<u64, (Peer, Mono, RemoteRequest)>,
    due: SortedSet<(Mono, u64)>,
    /// The number of forwarded batches in flight.
    produces: usize,
    /// Their bytes, for each shard that was ever sent any.
    produced_bytes: SortedMap<Peer, u64>,
}

impl RemoteRequests {
    /// Creates the table for the run with this `seed`. Each run uses its own numbers, because another node may still respond to an earlier
    /// run's requests.
    pub(super) fn new(seed: u64, shard: ShardId) -> Self {
        Self { last: seed << SHARD_BITS | u64::from(shard.get()), ..Self::default() }
    }

    /// Returns a unique request number.
    pub(crate) fn next_number(&mut self) -> u64 {
        self.last = self.last.wrapping_add(1 << SHARD_BITS);
        self.last
    }

    /// Registers a request that was sent to `to` and times out at `due`.
    pub(crate) fn insert(&mut self, number: u64, to: Peer, due: Mono, request: RemoteRequest) {
        self.due.insert((due, number));
        if let RemoteRequest::Produce(_, bytes) = request {
            self.produces += 1;
            *self.produced_bytes.entry(to).or_default() += bytes as u64;
        }
        self.open.insert(number, (to, due, request));
    }

    /// Returns the outstanding request with this number.
    pub(crate) fn get(&self, number: u64) -> Option<&RemoteRequest> {
        self.open.get(&number).map(|(.., request)| request)
    }

    /// Removes and returns the request that a response is for. Returns `None` if it is of another kind or no longer outstanding.
    pub(crate) fn respond(
        &mut self,
        number: u64,
        is_such: impl Fn(&RemoteRequest) -> bool,
    ) -> Option<RemoteRequest> {
        self.get(number).filter(|request| is_such(request))?;
        self.remove(number)
    }

    fn remove(&mut self, number: u64) -> Option<RemoteRequest> {
        let (to, due, request) = self.open.remove(&number)?;
        self.due.remove(&(due, number));
        if let RemoteRequest::Produce(_, bytes) = request {
            self.produces -= 1;
            self.produced_bytes.entry(to).and_modify(|pending| *pending -= bytes as u64);
        }
        Some(request)
    }

    /// Removes and returns the requests that are due by `latest`.
    fn take_expired(&mut self, latest: Mono) -> Vec<(u64, RemoteRequest)> {
        let mut late = Vec::new();
        while let Some(&(_, number)) = self.due.first().filter(|(due, _)| *due <= latest) {
            late.extend(self.remove(number).map(|request| (number, request)));
        }
        late
    }

    /// Removes and returns the requests that match `is_wanted`.
    fn take(&mut self, is_wanted: impl Fn(Peer, &RemoteRequest) -> bool) -> Vec<(u64, RemoteRequest)> {
        let wanted = self.open.iter().filter(|(_, (to, _, request))| is_wanted(*to, request));
        let numbers: Vec<u64> = wanted.map(|(&number, _)| number).collect();
        numbers.into_iter().filter_map(|number| Some((number, self.remove(number)?))).collect()
    }

    /// Returns the number of unacknowledged forwarded batches.
    pub(super) fn produces(&self) -> usize {
        self.produces
    }

    /// Returns the bytes of unacknowledged batches forwarded to `peer`.
    pub(super) fn unacknowledged_forwarded_bytes(&self, peer: Peer) -> u64 {
        self.produced_bytes.get(&peer).copied().unwrap_or(0)
    }

    /// Returns the earliest request deadline.
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.due.first().map(|&(due, _)| due)
    }

    /// Returns the shards that owe responses which a request is waiting for.
    pub(super) fn peers(&self) -> impl Iterator<Item = Peer> {
        let is_awaited = |request: &RemoteRequest| {
            !matches!(
                request,
                RemoteRequest::Watermark(_)
                    | RemoteRequest::Replicas(_)
                    | RemoteRequest::Heat(_)
                    | RemoteRequest::Status(_)
            )
        };
        self.open.values().filter(move |(.., request)| is_awaited(request)).map(|&(to, ..)| to)
    }
}

impl ShardHost {
    /// Abandons the requests to a peer whose link was lost. Their outcome is unknown.
    pub(crate) fn abandon_peer_requests(&mut self, now: Mono, peer: Peer, effects: &mut Effects<Mail>) {
        self.abandon_requests_where(now, |to, _| to == peer, effects);
    }

    /// Abandons all outstanding group requests.
    pub(crate) fn abandon_group_requests(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.abandon_requests_where(
            now,
            |_, request| matches!(request, RemoteRequest::Routed(Awaiting::Group(_))),
            effects,
        );
    }

    /// Abandons all outstanding transaction requests.
    pub(crate) fn abandon_transaction_requests(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.abandon_requests_where(
            now,
            |_, request| matches!(request, RemoteRequest::Routed(Awaiting::Transaction(_))),
            effects,
        );
    }

    pub(crate) fn abandon_requests_where(
        &mut self,
        now: Mono,
        is_over: impl Fn(Peer, &RemoteRequest) -> bool,
        effects: &mut Effects<Mail>,
    ) {
        let over = self.state.cluster.as_mut().map(|cluster| cluster.remote.take(is_over));
        for (number, request) in over.into_iter().flatten() {
            self.abandon_remote_request(now, number, request, effects);
        }
    }

    /// Abandons the requests that are due by `latest`.
    pub(super) fn abandon_expired_requests(&mut self, now: Mono, latest: Mono, effects: &mut Effects<Mail>) {
        let late = self.state.cluster.as_mut().map(|cluster| cluster.remote.take_expired(latest));
        for (number, request) in late.into_iter().flatten() {
            self.abandon_remote_request(now, number, request, effects);
        }
    }

    /// Fails a request that will get no response, so that its requester retries, possibly elsewhere.
    fn abandon_remote_request(
        &mut self,
        now: Mono,
        number: u64,
        request: RemoteRequest,
        effects: &mut Effects<Mail>,
    ) {
        match request {
            RemoteRequest::Produce(ticket, _) => {
                self.complete(now, ticket, Err(Reason::NotLeader.into()), effects);
            }
            RemoteRequest::Find(sub_request, position) => {
                self.handle_lookup_result(sub_request, position, Err(Reason::NotLeader), effects);
            }
            RemoteRequest::Decide { origin, is_repeatable } => {
                self.send_decision(origin, Err(no_decision_error(is_repeatable)), effects);
            }
            RemoteRequest::Replicas(request) => {
                self.handle_report(request, ShardReport::Replicas(Vec::new()));
            }
            RemoteRequest::Heat(request) => self.handle_report(request, ShardReport::Heat(None)),
            RemoteRequest::Status(request) => self.handle_report(request, ShardReport::Status(None)),
            RemoteRequest::Read(position) => self.fail_remote_read(number, position, effects),
            RemoteRequest::Watermark(partition) => {
                if let Some(cluster) = &mut self.state.cluster {
                    cluster.watermarks.forget(partition, number);
                }
            }
            RemoteRequest::Routed(awaiting) => self.fail_routed(awaiting),
            RemoteRequest::Carried => self.return_to_requester(number, Relayed::NoResponse),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, ShardId};

    use super::*;

    const PEERS: [Peer; 2] =
        [Peer { node: NodeId(2), shard: ShardId(0) }, Peer { node: NodeId(3), shard: ShardId(0) }];

    /// Creates two requests to each of two nodes, alternating. Later requests have earlier deadlines.
    fn requested() -> RemoteRequests {
        let mut requests = RemoteRequests::new(0, ShardId(0));
        for (to, due) in PEERS.into_iter().cycle().zip([40, 30, 20, 10]) {
            let number = requests.next_number();
            requests.insert(number, to, Mono(due), RemoteRequest::Replicas(number));
        }
        requests
    }

    #[test]
    fn response_completes_only_a_request_of_its_kind() {
        let mut requests = requested();
        let first = 1 << SHARD_BITS;
        assert!(requests.respond(first, |request| matches!(request, RemoteRequest::Find(..))).is_none());
        assert!(requests.respond(first, |_| true).is_some() && requests.respond(first, |_| true).is_none());
        assert_eq!((requests.open.len(), requests.deadline()), (3, Some(Mono(10))));
    }

    #[test]
    fn requests_end_on_timeout_or_when_their_node_is_lost() {
        let mut requests = requested();
        let late = requests.take_expired(Mono(20));
        assert_eq!(late.iter().map(|(number, _)| *number >> SHARD_BITS).collect::<Vec<_>>(), [4, 3]);
        assert_eq!(requests.take(|to, _| to == PEERS[0]).len(), 1);
        assert_eq!((requests.open.len(), requests.deadline()), (1, Some(Mono(30))));
    }

    #[test]
    fn forwarded_bytes_are_accounted_to_their_shard_whatever_the_outcome() {
        let mut requests = RemoteRequests::new(0, ShardId(0));
        for (number, to, bytes) in [(1, 0, 100), (2, 0, 20), (3, 0, 3), (4, 1, 7)] {
            requests.insert(number, PEERS[to], Mono(number), RemoteRequest::Produce(Ticket(number), bytes));
        }
        assert_eq!(PEERS.map(|peer| requests.unacknowledged_forwarded_bytes(peer)), [123, 7]);
        requests.take_expired(Mono(1));
        requests.respond(2, |_| true);
        requests.take(|to, _| to == PEERS[1]);
        assert_eq!(PEERS.map(|peer| requests.unacknowledged_forwarded_bytes(peer)), [3, 0]);
    }

    #[test]
    fn responses_to_requests_of_another_generation_are_ignored() {
        let mut numbers = [7 << 40, 3 << 40, 5 << 40].map(|seed| {
            let mut requests = RemoteRequests::new(seed, ShardId(9));
            [requests.next_number(), requests.next_number(), requests.next_number()]
        });
        numbers.sort_unstable();
        assert!(numbers.windows(2).all(|starts| starts[0][2] < starts[1][0]), "{numbers:?}");
        assert!(numbers.as_flattened().iter().all(|&number| requesting_shard_of(number) == ShardId(9)));
    }
}
