//! Serves a client's fetch. Each shard that owns requested partitions runs a [sub-fetch](super::fetch), and the client's shard gathers the
//! results.
//!
//! A connection has one fetch at a time, which starts only when all earlier responses have been sent. Fetch memory is therefore bounded by
//! one response per connection, even if the client never reads. The total is bounded by each shard's limit on borrowed memory (`lending`).

use core::time::Duration;

use ringmain_access::permissions::Operation;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::frame::Api;

use super::fetch_messages::FetchMail;
use super::fetch_session::{FetchSession, Watcher};
use super::fetch_watches::SessionChange;
use super::gathering::{FetchProgress, ProgressReporter};
use super::permissions::refuse_records;
use super::{FetchPart, FetchRequest, FetchedPart};
use crate::host::ShardHost;
use crate::host::components::{Clients, ShardState};
use crate::host::connection::{Connection, Phase, Segment};
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{FetchGather, FetchedParts, LocalFetch, RequestSender, Waiting};

/// The longest that a fetch waits.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(60);
/// The minimum size limit of a sub-fetch, if the client accepts that much, because the other sub-fetches may return nothing.
const SUB_FETCH_BYTES_MIN: usize = 32 * 1024;

impl ShardHost {
    /// Fetches from at most [`PARTS_MAX`](crate::host::requests::PARTS_MAX) partitions, on whichever shards own them. Only for connections
    /// that [may fetch](Clients::can_fetch).
    pub fn fetch(
        &mut self,
        now: Mono,
        from: &Requester,
        context: ResponseContext,
        request: FetchRequest,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        if let Some(connection) = self.clients.connections.get_mut(&from.connection) {
            let reply = Reply { key: connection.reserve_response(), context };
            self.start_fetch(now, from, reply, request, effects);
        }
        Flow::Next
    }

    fn start_fetch(
        &mut self,
        now: Mono,
        from: &Requester,
        reply: Reply,
        mut request: FetchRequest,
        effects: &mut Effects<Mail>,
    ) {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return };
        let own_shard = self.state.identity.shard;
        if let Some(session) = connection.fetch_session.as_mut().filter(|_| request.is_incremental) {
            // A fetch that starts over could not keep the bytes that it has gathered towards a larger minimum.
            request.parts = session.begin_fetch(request.bytes_min <= 1, |slot, part| {
                let (watcher, owner) = (
                    Watcher { shard: own_shard, connection: from.connection.slot, slot },
                    self.state.owner(part.partition),
                );
                if owner != own_shard {
                    self.peers.fetch_outbox.push(owner, FetchMail::Watch { watcher, part: *part });
                }
                owner != own_shard || self.state.watch_parked(watcher, part)
            });
        }
        connection.fetch_order.begin(&request.parts);
        let mut sub_fetches: SortedMap<ShardId, Vec<(u32, FetchPart)>> = SortedMap::new();
        let mut parts = vec![(FetchedPart::PENDING, Vec::new()); request.parts.len()];
        // The Kafka layer checks rights and leadership only for the partitions that a request names.
        let is_unchecked = request.is_incremental && reply.context.native.is_none();
        let api = reply.context.native_api().or(is_unchecked.then_some(Api::Fetch));
        let is_led_elsewhere = |state: &ShardState, id| {
            state.cluster.is_some()
                && (state.knowledge().is_stale() || state.known_leader(id).0 != Some(state.identity.node))
        };
        let mut has_refused = false;
        for position in self.clients.connections[&from.connection].fetch_order.indexes() {
            let part = request.parts[position as usize];
            let refused = api.and_then(|api| {
                refuse_records(self.authorizer(), from, &api, Operation::Read, part.partition)
            });
            let misdirected = || {
                (is_unchecked && is_led_elsewhere(&self.state, part.partition)).then_some(Reason::NotLeader)
            };
            if let Some(reason) = refused.map(|error| error.reason).or_else(misdirected) {
                parts[position as usize].0 = FetchedPart::failed(reason);
                has_refused = true;
            } else {
                sub_fetches.entry(self.state.owner(part.partition)).or_default().push((position, part));
            }
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return };
        // Errors are reported without waiting.
        let wait_max = if has_refused { Duration::ZERO } else { request.wait_max.min(FETCH_WAIT_MAX) };
        let deadline = now + wait_max;
        let bytes_max = request.bytes_max.min(connection.records_bytes_max());
        // A client that only wants the one guaranteed batch still waits for it.
        let bytes_min = request.bytes_min.min(bytes_max.max(1));
        let shards = sub_fetches.len();
        // No tally is needed if a single byte on any shard is enough.
        let progress = (shards > 1 && bytes_min > 1).then(|| FetchProgress::new(bytes_min, shards));
        let step_bytes = progress.as_ref().map(FetchProgress::step_bytes);
        let number = self.requests.insert(Waiting::Fetch(FetchGather {
            reply,
            parts,
            shards: sub_fetches.keys().copied().collect(),
            cancelled: false,
            progress,
            giving: 0,
            // The client's own limit: a sub-fetch may return a large batch even if the connection's limit is small.
            bytes_max: request.bytes_max,
            incremental: request.is_incremental.then_some((request.bytes_min, deadline)),
        }));
        connection.set_fetch(Some(number));
        if shards == 0 {
            let waits = request.is_incremental && bytes_min > 0 && deadline > now && self.life.is_serving();
            if waits {
                return self.requests.set_deadline(deadline, number);
            }
            return self.finish_gathered_fetch(number, effects);
        }
        // Divide the limit among as many shards as had records last time. If more have records now, the excess is dropped.
        let giving = connection.fetch_order.shards_with_records.map_or(shards, |giving| giving.min(shards));
        let bytes_max = (bytes_max / giving).max(bytes_min).max(SUB_FETCH_BYTES_MIN).min(bytes_max);
        let own = sub_fetches.remove(&own_shard);
        for (shard, parts) in sub_fetches {
            self.peers.handle_request_sent(shard, RequestKind::Fetch);
            let operation =
                FetchMail::Request { request: number, parts, bytes_min, bytes_max, step_bytes, deadline };
            self.peers.fetch_outbox.push(shard, operation);
        }
        // Run the local sub-fetch last: if served immediately it may cancel the others, and a cancellation must not overtake its request.
        if let Some(parts) = own {
            let (requester, reporter) =
                (RequestSender::Shard(own_shard, number), step_bytes.map(ProgressReporter::with_step));
            self.start_sub_fetch(
                now,
                LocalFetch { requester, parts, bytes_min, bytes_max, reporter, deadline },
                effects,
            );
        }
    }

    /// Handles the result of a sub-fetch on the gathering shard.
    pub(crate) fn handle_fetched(
        &mut self,
        from: ShardId,
        number: RequestNumber,
        fetched: FetchedParts,
        effects: &mut Effects<Mail>,
    ) {
        let foreign = from != self.state.identity.shard;
        if foreign && fetched.iter().all(|(.., batches)| batches.is_empty()) {
            // No memory has to be returned, so the request is complete now.
            self.peers.handle_request_completed(from, RequestKind::Fetch);
        }
        let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number) else {
            // The client is gone.
            let segments =
                fetched.into_iter().flat_map(|(.., batches)| batches).map(|bytes| (Some(from), bytes));
            self.release(segments);
            return;
        };
        gather.giving += usize::from(fetched.iter().any(|(_, part, _)| part.bytes > 0));
        for (position, part, batches) in fetched {
            let segments =
                batches.into_iter().map(|bytes| Segment { bytes, owner: Some(from), times: None }).collect();
            gather.parts[position as usize] = (part, segments);
        }
        gather.shards.remove(&from);
        if gather.shards.is_empty() || gather.has_records_or_error() {
            self.expedite_fetch(number, effects);
        }
    }

    /// Tells the outstanding sub-fetches to respond with what they have, or completes the fetch if there are none.
    pub(crate) fn expedite_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number) else { return };
        if gather.shards.is_empty() {
            self.finish_gathered_fetch(number, effects);
        } else if !core::mem::replace(&mut gather.cancelled, true) {
            let missing = gather.shards.clone();
            self.cancel_sub_fetches(number, missing, effects);
        }
    }

    /// Abandons a fetch whose client has disconnected.
    pub(crate) fn abandon_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::Fetch(gather)) = self.requests.remove(number) {
            gather.incremental.inspect(|&(_, deadline)| self.requests.clear_deadline(deadline, number));
            let held = gather.parts.into_iter().flat_map(|(_, segments)| segments);
            self.release(held.map(|segment| (segment.owner, segment.bytes)));
            if !gather.cancelled {
                self.cancel_sub_fetches(number, gather.shards, effects);
            }
        }
    }

    fn cancel_sub_fetches(
        &mut self,
        number: RequestNumber,
        shards: impl IntoIterator<Item = ShardId>,
        effects: &mut Effects<Mail>,
    ) {
        for shard in shards {
            if shard == self.state.identity.shard {
                self.cancel_local_fetch(shard, number, effects);
            } else {
                self.peers.fetch_outbox.push(shard, FetchMail::Cancel { request: number });
            }
        }
    }

    fn finish_gathered_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        let Some(Waiting::Fetch(gather)) = self.requests.remove(number) else { return };
        let is_empty = !gather.has_records_or_error();
        let FetchGather { reply, mut parts, giving, bytes_max, incremental, .. } = gather;
        let (id, now) = (reply.key.connection, self.stages.event_began());
        self.trim_to_limit(id, &mut parts, bytes_max);
        let Some(connection) = self.clients.connections.get_mut(&id) else {
            return reply.respond(self, Response::Fetched(parts));
        };
        connection.set_fetch(None);
        let order = &mut connection.fetch_order;
        if giving > 0 {
            let exists = |id| self.state.catalog.visible(id).is_some();
            for (position, partition) in order.partitions() {
                self.clients.turns.traffic.handle_fetched(
                    partition.topic,
                    parts[*position as usize].0.bytes,
                    exists,
                );
            }
        }
        order.finish(|position| parts[position as usize].0.bytes);
        order.shards_with_records = Some(giving).filter(|&giving| giving > 0).or(order.shards_with_records);
        let may_wait = is_empty && connection.phase() != Phase::Closing;
        if let Some(((bytes_min, deadline), session)) = incremental.zip(connection.fetch_session.as_mut()) {
            self.requests.clear_deadline(deadline, number);
            if may_wait && now < deadline && session.has_unfetched_changes() {
                let (from, wait_max) = (connection.client().clone(), deadline.since(now));
                let request =
                    FetchRequest { wait_max, bytes_min, bytes_max, parts: Vec::new(), is_incremental: true };
                return self.start_fetch(now, &from, reply, request, effects);
            }
            parts = session.finish_fetch(parts);
        }
        let has_session_ended = connection.fetch_session.as_deref().is_some_and(FetchSession::has_ended);
        reply.respond(self, Response::Fetched(parts));
        if has_session_ended {
            self.change_fetch_session(id, SessionChange::Close);
        }
    }
}

impl Clients {
    /// Whether a fetch can start on a connection. It cannot until all earlier responses are sent, at which point the connection is resumed.
    pub fn can_fetch(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_none_or(Connection::is_idle)
    }

    /// Returns a connection's fetch session.
    pub fn fetch_session(&self, id: ConnectionId) -> Option<&FetchSession> {
        self.connections.get(&id)?.fetch_session.as_deref()
    }
}
