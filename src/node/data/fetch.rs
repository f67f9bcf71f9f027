//! Serves fetches. Each shard that owns requested partitions runs a sub-fetch, immediately or once it has enough data, and the client's
//! shard gathers the results.
//!
//! A connection has one fetch at a time, which starts only when all earlier responses have been sent. Fetch memory is therefore bounded by
//! one response per connection, even if the client never reads. The total is bounded by each shard's limit on borrowed memory (`lending`).

use std::time::Duration;

use crate::tier::reads;
use bytes::Bytes;
use ringmain_access::permissions::Operation;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::ShardId;

use super::fetch_messages::FetchMail;
use super::gathering::{FetchProgress, ProgressAction, ProgressReporter};
use super::{FetchPart, FetchRequest, FetchedPart, PartError};
use crate::data::permissions::refuse_records;
use crate::host::ShardHost;
use crate::host::components::Clients;
use crate::host::connection::{Connection, Segment};
use crate::host::lending::Allowance;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{FetchGather, FetchedParts, LocalFetch, RequestSender, Waiting, ticket};

/// The longest that a fetch waits.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum number of partitions for which one sub-fetch reads segments; the others are read once they move up in the order.
const SEGMENT_READS_MAX: usize = 4;
/// A sub-fetch reads segments of one partition per this many bytes of allowance, because each read returns at least one batch.
const SEGMENT_READ_BYTES: usize = 256 * 1024;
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
        let mut sub_fetches: SortedMap<ShardId, Vec<(u32, FetchPart)>> = SortedMap::new();
        let mut parts = vec![(FetchedPart::PENDING, Vec::new()); request.parts.len()];
        let (api, mut has_refused) = (context.native_api(), false);
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        connection.fetch_order.begin(&request.parts);
        for position in self.clients.connections[&from.connection].fetch_order.indexes() {
            let part = request.parts[position as usize];
            let refused = api.and_then(|api| {
                refuse_records(self.authorizer(), from, &api, Operation::Read, part.partition)
            });
            if let Some(PartError { reason, .. }) = refused {
                parts[position as usize].0 = FetchedPart::failed(reason);
                has_refused = true;
            } else {
                sub_fetches.entry(self.state.owner(part.partition)).or_default().push((position, part));
            }
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let reply = Reply { key: connection.reserve_response(), context };
        if sub_fetches.is_empty() {
            reply.respond(self, Response::Fetched(parts));
            return Flow::Next;
        }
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
        }));
        connection.set_fetch(Some(number));
        // Divide the limit among as many shards as had records last time. If more have records now, the excess is dropped.
        let giving = connection.fetch_order.shards_with_records.map_or(shards, |giving| giving.min(shards));
        let bytes_max = (bytes_max / giving).max(bytes_min).max(SUB_FETCH_BYTES_MIN).min(bytes_max);
        let own = sub_fetches.remove(&self.state.identity.shard);
        for (shard, parts) in sub_fetches {
            self.peers.handle_request_sent(shard, RequestKind::Fetch);
            let operation =
                FetchMail::Request { request: number, parts, bytes_min, bytes_max, step_bytes, deadline };
            self.peers.fetch_outbox.push(shard, operation);
        }
        // Run the local sub-fetch last: if served immediately it may cancel the others, and a cancellation must not overtake its request.
        if let Some(parts) = own {
            let here = LocalFetch {
                requester: RequestSender::Shard(self.state.identity.shard, number),
                parts,
                bytes_min,
                bytes_max,
                reporter: step_bytes.map(ProgressReporter::with_step),
                deadline,
            };
            self.start_sub_fetch(now, here, effects);
        }
        Flow::Next
    }

    /// Runs this shard's sub-fetch: serves it now, or waits until there is enough data.
    pub(crate) fn fetch_local(&mut self, now: Mono, mut here: LocalFetch, effects: &mut Effects<Mail>) {
        reads::start(&mut self.state, now, &mut here);
        let bytes = self.state.sub_fetch_bytes_available(&here);
        if bytes >= here.bytes_min || here.deadline <= now || !self.life.is_serving() {
            self.serve_fetch(here, effects);
            return;
        }
        let positions: Vec<_> = here.positions().collect();
        let deadline = here.deadline;
        let number = self.requests.insert(Waiting::LocalFetch(here));
        self.requests.set_deadline(deadline, number);
        if let Some(Waiting::LocalFetch(here)) = self.requests.get(number) {
            reads::wait(&mut self.state, here, number);
        }
        self.state.wait_for_remote_reads(&positions, number);
        self.state.query_watermarks(&positions);
        for (partition, _) in positions {
            self.state.store.watch(partition, ticket(number, 0));
        }
        self.report_available_bytes(number, bytes, effects);
    }

    /// Rechecks a waiting sub-fetch after one of its partitions has advanced.
    pub(crate) fn retry_local_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        let Some(Waiting::LocalFetch(here)) = self.requests.get_mut(number) else { return };
        let positions: Vec<_> = here.positions().collect();
        let Some(Waiting::LocalFetch(mut here)) = self.requests.remove(number) else { return };
        self.request_remote_records(&here);
        reads::start(&mut self.state, self.stages.event_began(), &mut here);
        let bytes = self.state.sub_fetch_bytes_available(&here);
        if bytes >= here.bytes_min {
            self.end_wait(number, &here);
            self.serve_fetch(here, effects);
        } else {
            let wants_next = here.bytes_min <= 1;
            reads::wait(&mut self.state, &here, number);
            self.requests.put_back(number, Waiting::LocalFetch(here));
            self.state.wait_for_remote_reads(&positions, number);
            // For a fetch that waits for many records, this would query the leader after every record.
            if wants_next {
                self.state.query_watermarks(&positions);
            }
            for (partition, _) in positions {
                // The partition that advanced has dropped its watchers; the others must not register this one twice.
                self.state.store.unwatch(partition, ticket(number, 0));
                self.state.store.watch(partition, ticket(number, 0));
            }
            self.report_available_bytes(number, bytes, effects);
        }
    }

    /// Reports that a waiting sub-fetch has `bytes` available, since other sub-fetches may have the rest of the client's minimum.
    fn report_available_bytes(&mut self, number: RequestNumber, bytes: usize, effects: &mut Effects<Mail>) {
        let Some(Waiting::LocalFetch(here)) = self.requests.get_mut(number) else { return };
        let RequestSender::Shard(shard, request) = here.requester else { return };
        if !here.reporter.as_mut().is_some_and(|reporter| reporter.is_due(bytes)) {
            return;
        }
        if shard == self.state.identity.shard {
            self.handle_sub_fetch_progress(shard, request, bytes, effects);
        } else {
            self.peers.fetch_outbox.push(shard, FetchMail::Bytes { request, bytes });
        }
    }

    /// Handles the progress report of a sub-fetch that is still waiting.
    pub(crate) fn handle_sub_fetch_progress(
        &mut self,
        from: ShardId,
        number: RequestNumber,
        bytes: usize,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number) else { return };
        let tallied = gather
            .progress
            .as_mut()
            .map_or(ProgressAction::Wait, |progress| progress.handle_report(from, bytes));
        match tallied {
            ProgressAction::Wait => {}
            ProgressAction::Enough => self.expedite_fetch(number, effects),
            ProgressAction::ReduceStep(step_bytes) => {
                let here = self.state.identity.shard;
                for &shard in gather.shards.iter().filter(|&&shard| shard != here) {
                    self.peers.fetch_outbox.push(shard, FetchMail::Step { request: number, step_bytes });
                }
                // Update the local sub-fetch last: its report may reduce the step again.
                self.set_fetch_step(here, number, step_bytes, effects);
            }
        }
    }

    /// Reduces the step in which a sub-fetch reports its available bytes.
    pub(crate) fn set_fetch_step(
        &mut self,
        shard: ShardId,
        request: RequestNumber,
        step_bytes: usize,
        effects: &mut Effects<Mail>,
    ) {
        let Some(number) = self.requests.local_fetch_of(shard, request) else { return };
        // A sub-fetch that is reading segments responds soon anyway.
        let Some(Waiting::LocalFetch(here)) = self.requests.get_mut(number) else { return };
        if let Some(reporter) = &mut here.reporter {
            reporter.set_step(step_bytes);
        }
        if let Some(Waiting::LocalFetch(here)) = self.requests.get(number) {
            let bytes = self.state.sub_fetch_bytes_available(here);
            self.report_available_bytes(number, bytes, effects);
        }
    }

    /// Serves a sub-fetch whose deadline has passed.
    pub(crate) fn finish_local_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::LocalFetch(here)) = self.requests.remove(number) {
            self.end_wait(number, &here);
            self.serve_fetch(here, effects);
        }
    }

    /// Cancels the wait of a sub-fetch: it is served with what is available, or with nothing if it would have to wait for memory.
    pub(crate) fn cancel_local_fetch_wait(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::FetchReading(reading)) = self.requests.get_mut(number) {
            return reading.here.call_off();
        }
        if let Some(Waiting::LocalFetch(mut here)) = self.requests.remove(number) {
            self.end_wait(number, &here);
            here.call_off();
            self.data.lending.call_off(number);
            self.serve_without_waiting(here, effects);
        }
    }

    pub(super) fn serve_without_waiting(&mut self, mut here: LocalFetch, effects: &mut Effects<Mail>) {
        match self.data.lending.allowance() {
            Allowance::Bytes(bytes) => self.serve_within(here, bytes, effects),
            Allowance::Wait => {
                here.parts.iter_mut().for_each(|(_, part)| part.bytes_max = 0);
                self.deliver_sub_fetch(&here, &SortedMap::new(), effects);
            }
        }
    }

    /// Handles the gathering shard's request to respond immediately.
    pub(crate) fn cancel_local_fetch(
        &mut self,
        shard: ShardId,
        request: RequestNumber,
        effects: &mut Effects<Mail>,
    ) {
        if let Some(number) = self.requests.local_fetch_of(shard, request) {
            self.cancel_local_fetch_wait(number, effects);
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
        if gather.shards.is_empty() {
            self.finish_gathered_fetch(number);
        } else if gather.has_records_or_error() {
            self.expedite_fetch(number, effects);
        }
    }

    /// Tells the outstanding sub-fetches to respond with what they have.
    pub(crate) fn expedite_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number)
            && !gather.cancelled
        {
            gather.cancelled = true;
            let missing = gather.shards.clone();
            self.cancel_sub_fetches(number, missing, effects);
        }
    }

    /// Abandons a fetch whose client has disconnected.
    pub(crate) fn abandon_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::Fetch(gather)) = self.requests.remove(number) {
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

    fn finish_gathered_fetch(&mut self, number: RequestNumber) {
        let Some(Waiting::Fetch(gather)) = self.requests.remove(number) else { return };
        let FetchGather { reply, mut parts, giving, bytes_max, .. } = gather;
        self.trim_to_limit(reply.key.connection, &mut parts, bytes_max);
        if let Some(connection) = self.clients.connections.get_mut(&reply.key.connection) {
            connection.set_fetch(None);
            let order = &mut connection.fetch_order;
            order.finish(|position| parts[position as usize].0.bytes);
            order.shards_with_records =
                Some(giving).filter(|&giving| giving > 0).or(order.shards_with_records);
        }
        reply.respond(self, Response::Fetched(parts));
    }

    fn end_wait(&mut self, number: RequestNumber, here: &LocalFetch) {
        self.requests.clear_deadline(here.deadline, number);
        self.state.tier_mut().into_iter().for_each(|tier| tier.port.cache.forget(number));
        for (partition, _) in here.positions() {
            self.state.store.unwatch(partition, ticket(number, 0));
        }
    }

    /// Reads a sub-fetch and passes it to the gathering shard, first reading from segments what is not in memory. Waits if too much of this
    /// shard's memory is borrowed.
    fn serve_fetch(&mut self, here: LocalFetch, effects: &mut Effects<Mail>) {
        match self.data.lending.allowance() {
            Allowance::Bytes(bytes) => self.serve_within(here, bytes, effects),
            // An empty result needs no memory, and a stopping shard must not wait for clients that do not read.
            Allowance::Wait if !self.life.is_serving() || !self.state.has_records(&here) => {
                self.serve_without_waiting(here, effects);
            }
            Allowance::Wait => {
                let number = self.requests.insert(Waiting::LocalFetch(here));
                self.data.lending.wait(number);
            }
        }
    }

    /// Serves the sub-fetches that were waiting for memory, as far as it has been returned. Returns whether any was served.
    pub(crate) fn poll_memory_waiters(&mut self, effects: &mut Effects<Mail>) -> bool {
        let mut has_served = false;
        while let Some((number, bytes)) = self.data.lending.poll_admitted() {
            let Some(Waiting::LocalFetch(here)) = self.requests.remove(number) else {
                unreachable!("a share that waits for memory waits for nothing else")
            };
            self.serve_within(here, bytes, effects);
            has_served = true;
        }
        has_served
    }

    fn serve_within(&mut self, mut here: LocalFetch, bytes: usize, effects: &mut Effects<Mail>) {
        here.bytes_max = here.bytes_max.min(bytes);
        // Another node that requests no bytes only wants the high watermark.
        let wants_bytes =
            |part: &FetchPart| part.bytes_max > 0 || matches!(here.requester, RequestSender::Shard(..));
        let mut in_segments: Vec<usize> = (0..here.parts.len())
            .filter(|&index| {
                wants_bytes(&here.parts[index].1) && self.state.is_only_in_segment(&here.parts[index].1)
            })
            .take(SEGMENT_READS_MAX)
            .collect();
        let Some(&first_in_segment) = in_segments.first() else {
            self.deliver_sub_fetch(&here, &SortedMap::new(), effects);
            return;
        };
        // The first part with records always gets one batch. The parts before `first_in_segment` have their records in memory.
        let first_batch = here.parts[..first_in_segment].iter().find_map(|(_, part)| {
            let read = self.state.read_memory(part, 0, part.bytes_max > 0, &mut Vec::new());
            read.ok().filter(|&bytes| bytes > 0)
        });
        // Those parts come first, so segment reads get only the budget that they leave.
        let in_memory = here.parts[..first_in_segment].iter().filter_map(|(_, part)| {
            let bytes_max = here.bytes_max.min(part.bytes_max as usize);
            Some(part.bytes_in(self.state.readable(part).ok()?, bytes_max).min(bytes_max))
        });
        let budget = here.bytes_max.saturating_sub(in_memory.sum::<usize>().max(first_batch.unwrap_or(0)));
        if budget == 0 && first_batch.is_some() {
            // A segment read returns at least one batch, for which no budget is left.
            self.deliver_sub_fetch(&here, &SortedMap::new(), effects);
        } else {
            in_segments.truncate((budget / SEGMENT_READ_BYTES).max(1));
            self.read_segments(here, &in_segments, budget, effects);
        }
    }

    /// Combines what was `found` in segments, by index in the sub-fetch, with the records in memory, and passes the result to the gatherer.
    pub(crate) fn deliver_sub_fetch(
        &mut self,
        here: &LocalFetch,
        found: &SortedMap<usize, Result<Bytes, Reason>>,
        effects: &mut Effects<Mail>,
    ) {
        let mut fetched: FetchedParts = Vec::with_capacity(here.parts.len());
        let mut total = found.values().flatten().map(Bytes::len).sum();
        let mut has_given = false;
        for (index, (position, part)) in here.parts.iter().enumerate() {
            let budget = here.bytes_max.saturating_sub(total).min(part.bytes_max as usize);
            if self.state.is_remote_part(here, part.partition) {
                let one_at_least = !has_given && part.bytes_max > 0;
                let (fetched_part, bytes) = self.state.take_remote_records(part, budget, one_at_least);
                has_given |= !bytes.is_empty();
                total += bytes.len();
                self.data.lending.acquire(bytes.len());
                let batches = Some(bytes).filter(|bytes| !bytes.is_empty()).into_iter().collect();
                fetched.push((*position, fetched_part, batches));
                continue;
            }
            let mut batches: Vec<Bytes> = Vec::new();
            let read = match found.get(&index) {
                Some(Ok(bytes)) => {
                    batches.extend(Some(bytes.clone()).filter(|bytes| !bytes.is_empty()));
                    Ok(bytes.len())
                }
                Some(Err(code)) => Err(*code),
                None => {
                    let one_at_least = !has_given && part.bytes_max > 0;
                    reads::take(
                        &mut self.state,
                        self.stages.event_began(),
                        part,
                        (budget, one_at_least),
                        &mut batches,
                    )
                    .unwrap_or_else(|| self.state.read_memory(part, budget, one_at_least, &mut batches))
                    .inspect(|bytes| total += bytes)
                }
            };
            has_given |= matches!(read, Ok(1..));
            let fetched_part = read.and_then(|_| self.state.readable(part)).and_then(|partition| {
                let fetched = part.fetched(partition, &mut batches);
                self.state.decrypt(part.partition, &mut batches)?;
                let (log_start, bytes) =
                    (self.state.start_of(partition), batches.iter().map(Bytes::len).sum());
                Ok(FetchedPart { log_start, bytes, ..fetched })
            });
            let fetched_part = match fetched_part {
                Ok(fetched_part) => fetched_part,
                Err(code) => {
                    batches.clear();
                    self.state.fetch_error(part.partition, code)
                }
            };
            self.trace_fetched(part, &batches);
            if let RequestSender::Queue(number) = here.requester {
                return crate::queues::handle_read(self, number, &fetched_part, &batches);
            }
            if let RequestSender::Peer(peer, request) = here.requester {
                // Data for another node is queued on its connection, which has its own limit.
                self.state.respond_to_remote_read(peer, request, &fetched_part, batches);
                continue;
            }
            self.data.lending.acquire(batches.iter().map(Bytes::len).sum());
            fetched.push((*position, fetched_part, batches));
        }
        match here.requester {
            RequestSender::Shard(shard, request) if shard == self.state.identity.shard => {
                self.handle_fetched(shard, request, fetched, effects);
            }
            RequestSender::Shard(shard, request) => {
                self.peers.fetch_outbox.push(shard, FetchMail::Response { request, parts: fetched });
            }
            RequestSender::Peer(..) | RequestSender::Queue(_) => {}
        }
    }
}

impl Clients {
    /// Whether a fetch can start on a connection. It cannot until all earlier responses are sent, at which point the connection is resumed.
    pub fn can_fetch(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_none_or(Connection::is_idle)
    }
}
