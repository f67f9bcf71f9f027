//! Serves a client's fetch. If its shard has the records of all partitions in memory, as their leader or by a
//! [subscription](super::subscription), it reads them directly. Otherwise each shard
//! that owns some runs a [sub-fetch](super::fetch), and the client's shard gathers the results.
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
use super::fetch_watches::{SessionChange, subscribe};
use super::gathering::{FetchProgress, ProgressReporter};
use super::permissions::refuse_records;
use super::{FetchPart, FetchRequest, FetchedPart};
use crate::host::ShardHost;
use crate::host::components::Clients;
use crate::host::connection::{Connection, Phase, Segment};
use crate::host::lending::Allowance;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{
    ClientFetch, FetchGather, FetchedParts, LocalFetch, RequestSender, Waiting, ticket,
};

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
            let deadline = now + request.wait_max.min(FETCH_WAIT_MAX);
            self.start_fetch(now, ClientFetch { reply, request, deadline }, effects);
        }
        Flow::Next
    }

    /// Selects, orders and authorizes the parts of a fetch, and then waits or reads.
    fn start_fetch(&mut self, now: Mono, mut fetch: ClientFetch, effects: &mut Effects<Mail>) {
        let ClientFetch { reply, request, deadline } = &mut fetch;
        let (id, own_shard) = (reply.key.connection, self.state.identity.shard);
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        if let Some(session) = connection.fetch_session.as_mut().filter(|_| request.is_incremental) {
            session.begin_fetch(request, |slot, part| {
                let watcher = Watcher { shard: own_shard, connection: id.slot, slot };
                self.state.owner(part.partition) == own_shard && self.state.watch_parked(watcher, part)
            });
        }
        connection.fetch_order.begin(&request.parts);
        // The Kafka layer checks rights and leadership only for the partitions that a request changes.
        let is_unchecked = request.is_incremental && reply.context.native.is_none();
        let mut refused = Vec::new();
        if let Some(api) = reply.context.native_api().or(is_unchecked.then_some(Api::Fetch)) {
            let from = self.clients.connections[&id].client();
            for (position, &FetchPart { partition, .. }) in request.parts.iter().enumerate() {
                if let Some(error) = refuse_records(self.authorizer(), from, &api, Operation::Read, partition)
                {
                    refused.push((position, error.reason));
                } else if is_unchecked && self.state.is_led_elsewhere(partition) {
                    refused.push((position, Reason::NotLeader));
                }
            }
        }
        // Errors are reported without waiting.
        if !refused.is_empty() || request.bytes_min == 0 || !self.life.is_serving() {
            *deadline = now;
        }
        if !refused.is_empty() {
            return self.gather_fetch(now, fetch, &refused, effects);
        }
        let is_caught_up = |part| self.state.readable(part).is_ok_and(|it| FetchPart::is_caught_up(part, it));
        if *deadline <= now || !request.parts.iter().all(is_caught_up) {
            return self.read_fetch(now, fetch, effects);
        }
        let number = self.requests.next_number();
        request.parts.iter().for_each(|part| self.state.store.watch(part.partition, ticket(number, 0)));
        self.requests.set_deadline(*deadline, number);
        self.requests.insert(Waiting::CaughtUpFetch(fetch));
        if let Some(connection) = self.clients.connections.get_mut(&id) {
            connection.set_fetch(Some(number));
        }
    }

    /// Ends the wait of a fetch that was caught up. Drops it if its client is gone.
    pub(super) fn resume_fetch(
        &mut self,
        number: RequestNumber,
        may_wait: bool,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::CaughtUpFetch(mut fetch)) = self.requests.remove(number) else { return };
        self.requests.clear_deadline(fetch.deadline, number);
        fetch.request.parts.iter().for_each(|it| self.state.store.unwatch(it.partition, ticket(number, 0)));
        let (id, now) = (fetch.reply.key.connection, self.stages.event_began());
        if !may_wait {
            fetch.deadline = now;
        }
        if fetch.request.is_incremental
            && self.clients.fetch_session(id).is_some_and(FetchSession::has_unfetched_changes)
        {
            self.start_fetch(now, fetch, effects);
        } else {
            self.read_fetch(now, fetch, effects);
        }
    }

    /// Responds from this shard's memory if it can, and starts sub-fetches otherwise.
    fn read_fetch(&mut self, now: Mono, fetch: ClientFetch, effects: &mut Effects<Mail>) {
        let Some(connection) = self.clients.connections.get_mut(&fetch.reply.key.connection) else { return };
        let (state, request, own_shard) = (&self.state, &fetch.request, self.state.identity.shard);
        let spares = &mut self.requests.spares;
        let (mut parts, mut batches) = (spares.fetched.take(), spares.batches.take());
        let mut read = || {
            let Allowance::Bytes(allowance) = self.data.lending.allowance() else { return None };
            let (bytes_max, mut total) =
                (request.bytes_max.min(connection.records_bytes_max()).min(allowance), 0);
            let mut session = connection.fetch_session.as_deref_mut().filter(|_| request.is_incremental);
            let is_foreign =
                |part: &FetchPart| state.identity.shards > 1 && state.owner(part.partition) != own_shard;
            if session.is_none() && request.parts.iter().any(is_foreign) {
                return None;
            }
            request.parts.iter().for_each(|_| parts.push((FetchedPart::PENDING, Vec::new())));
            for position in connection.fetch_order.indexes() {
                let (part, (fetched, segments)) =
                    (&request.parts[position as usize], &mut parts[position as usize]);
                let budget = bytes_max.saturating_sub(total).min(part.bytes_max as usize);
                *fetched = if is_foreign(part) {
                    session.as_mut()?.take_pushed(position as usize, budget, &mut batches)?
                } else {
                    let partition = state.readable(part).ok().filter(|it| it.is_led_here())?;
                    let is_first = total == 0 && part.bytes_max > 0;
                    state.fetch_memory(part, partition, (budget, is_first), &mut batches)?
                };
                total += fetched.bytes;
                if !batches.is_empty() {
                    *segments = spares.segments.take();
                    segments.extend(batches.drain(..).map(|bytes| Segment { bytes, owner: Some(own_shard) }));
                }
            }
            (total >= request.bytes_min || fetch.deadline <= now).then_some(total)
        };
        let total = read();
        spares.batches.put(batches);
        let Some(total) = total else {
            spares.fetched.put(parts);
            return self.gather_fetch(now, fetch, &[], effects);
        };
        for ((fetched, segments), part) in parts.iter().zip(&request.parts) {
            self.trace_fetched(part, segments.iter().map(|segment| &segment.bytes));
            self.data.lending.acquire(fetched.bytes);
        }
        self.finish_fetch(fetch, parts, usize::from(total > 0), effects);
    }

    /// Starts sub-fetches for all parts but the `refused` ones.
    fn gather_fetch(
        &mut self,
        now: Mono,
        fetch: ClientFetch,
        refused: &[(usize, Reason)],
        effects: &mut Effects<Mail>,
    ) {
        let Some(connection) = self.clients.connections.get_mut(&fetch.reply.key.connection) else { return };
        let (request, deadline, own_shard) = (&fetch.request, fetch.deadline, self.state.identity.shard);
        if let Some(session) = connection.fetch_session.as_mut().filter(|_| request.is_incremental) {
            session.drop_fetched_subscriptions();
        }
        let mut parts = vec![(FetchedPart::PENDING, Vec::new()); request.parts.len()];
        refused.iter().for_each(|&(position, reason)| parts[position].0 = FetchedPart::failed(reason));
        let mut sub_fetches: SortedMap<ShardId, Vec<(u32, FetchPart)>> = SortedMap::new();
        for position in connection.fetch_order.indexes().filter(|&it| parts[it as usize].0.error.is_none()) {
            let part = request.parts[position as usize];
            sub_fetches.entry(self.state.owner(part.partition)).or_default().push((position, part));
        }
        if sub_fetches.is_empty() {
            return self.finish_fetch(fetch, parts, 0, effects);
        }
        let bytes_max = request.bytes_max.min(connection.records_bytes_max());
        // A client that only wants the one guaranteed batch still waits for it.
        let bytes_min = request.bytes_min.min(bytes_max.max(1));
        let shards = sub_fetches.len();
        // No tally is needed if a single byte on any shard is enough.
        let progress = (shards > 1 && bytes_min > 1).then(|| FetchProgress::new(bytes_min, shards));
        let step_bytes = progress.as_ref().map(FetchProgress::step_bytes);
        let number = self.requests.insert(Waiting::Fetch(Box::new(FetchGather {
            fetch,
            parts,
            shards: sub_fetches.keys().copied().collect(),
            cancelled: false,
            progress,
            giving: 0,
        })));
        connection.set_fetch(Some(number));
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
            let segments = batches.into_iter().map(|bytes| Segment { bytes, owner: Some(from) }).collect();
            gather.parts[position as usize] = (part, segments);
        }
        gather.shards.remove(&from);
        if gather.shards.is_empty() || gather.has_records_or_error() {
            self.expedite_fetch(number, effects);
        }
    }

    /// Tells the outstanding sub-fetches to respond with what they have, or completes the fetch if there are none.
    pub(crate) fn expedite_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        let gather = match self.requests.get_mut(number) {
            Some(Waiting::Fetch(gather)) => gather,
            Some(Waiting::CaughtUpFetch(fetch)) => {
                let id = fetch.reply.key.connection;
                self.resume_fetch(number, false, effects);
                // It may have started sub-fetches.
                let pending = self.clients.connections.get(&id).and_then(Connection::fetch);
                return pending.into_iter().for_each(|number| self.expedite_fetch(number, effects));
            }
            _ => return,
        };
        if gather.shards.is_empty() {
            let Some(Waiting::Fetch(mut gather)) = self.requests.remove(number) else { return };
            // The client's own limit: a sub-fetch may return a large batch even if the connection's limit is small.
            self.trim_to_limit(
                gather.fetch.reply.key.connection,
                &mut gather.parts,
                gather.fetch.request.bytes_max,
            );
            self.finish_fetch(gather.fetch, gather.parts, gather.giving, effects);
        } else if !core::mem::replace(&mut gather.cancelled, true) {
            let missing = gather.shards.clone();
            self.cancel_sub_fetches(number, missing, effects);
        }
    }

    /// Abandons a fetch whose client has disconnected.
    pub(crate) fn abandon_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::CaughtUpFetch(_)) = self.requests.get(number) {
            self.resume_fetch(number, false, effects);
        } else if let Some(Waiting::Fetch(gather)) = self.requests.remove(number) {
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

    /// Responds with what `giving` shards have returned, or starts over if that is nothing and a parked partition has changed.
    fn finish_fetch(
        &mut self,
        fetch: ClientFetch,
        mut parts: Vec<(FetchedPart, Vec<Segment>)>,
        giving: usize,
        effects: &mut Effects<Mail>,
    ) {
        let (id, now) = (fetch.reply.key.connection, self.stages.event_began());
        let Some(connection) = self.clients.connections.get_mut(&id) else {
            return fetch.reply.respond(self, Response::Fetched(parts));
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
        order.handle_errors(|position| parts[position as usize].0.error.is_some());
        order.shards_with_records = Some(giving).filter(|&giving| giving > 0).or(order.shards_with_records);
        let is_empty = giving == 0 && parts.iter().all(|(part, _)| part.error.is_none());
        let may_wait = is_empty && now < fetch.deadline && connection.phase() != Phase::Closing;
        if let Some(session) = connection.fetch_session.as_mut().filter(|_| fetch.request.is_incremental) {
            if may_wait && session.has_unfetched_changes() {
                return self.start_fetch(now, fetch, effects);
            }
            if self.state.identity.shards > 1 && self.life.is_serving() {
                let results = fetch.request.parts.iter().zip(&parts);
                subscribe(session, id, results, &self.state, &mut self.peers.fetch_outbox);
            }
            session.finish_fetch(&mut parts);
        }
        let has_session_ended = connection.fetch_session.as_deref().is_some_and(FetchSession::has_ended);
        self.requests.spares.fetch_parts.put(fetch.request.parts);
        fetch.reply.respond(self, Response::Fetched(parts));
        if has_session_ended {
            self.change_fetch_session(id, SessionChange::Close);
        }
    }
}

impl Clients {
    /// Whether a fetch can start on a connection. It cannot until all earlier responses are sent, at which point the connection is resumed.
    #[inline]
    pub fn can_fetch(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_none_or(Connection::is_idle)
    }

    /// Returns a connection's fetch session.
    #[inline]
    pub fn fetch_session(&self, id: ConnectionId) -> Option<&FetchSession> {
        self.connections.get(&id)?.fetch_session.as_deref()
    }
}
