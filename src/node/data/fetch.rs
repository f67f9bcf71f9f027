//! Fetch: each shard that owns partitions reads its share, at once or when there is enough; the client's shard gathers.
//!
//! A connection has one fetch at a time, begun only when its socket has taken everything before, so what a fetch holds is
//! bounded by one answer a connection, and a socket that nobody reads holds no more than that. What all of them hold is
//! bounded by what a shard lends (`lending`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ringmain_access::permissions::Operation;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Read;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{LeaderEpoch, PartitionId, ShardId};

use super::fetch_post::FetchPost;
use super::gathering::{Tallied, Tally, Telling};
use super::list_offsets::check_epoch;
use super::{FetchPart, FetchRequest, FetchedPart, PartError};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::connection::{Connection, Segment};
use crate::host::dispatch::Flow;
use crate::host::lending::Allowance;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::Asking;
use crate::host::reply::{Form, Reply};
use crate::host::requester::Requester;
use crate::host::requests::{Asker, FetchGather, FetchedParts, LocalFetch, Waiting, ticket};
use crate::native::permissions::refuse_records;

/// Longest wait of a fetch.
const WAIT_AT_MOST: Duration = Duration::from_secs(60);
/// Partitions of which one share reads segments; the others have their turn when they stand further to the front.
const SEGMENT_READS_MAX: usize = 4;
/// For every so many bytes that a share may be given it reads segments of one partition: each gives a batch at least.
const SEGMENT_READ_BYTES: usize = 256 * 1024;
/// What a share may give at the least where its client takes as much: others may have nothing.
const SHARE_BYTES_MIN: usize = 32 * 1024;

impl ShardHost {
    /// Whether a fetch can begin on a connection. Not before everything else is out; then it is resumed.
    pub(crate) fn may_fetch(&self, id: ConnectionId) -> bool {
        self.clients.connections.get(&id).is_none_or(Connection::is_idle)
    }

    /// Reads partitions, at most [`PARTS_MAX`](crate::host::requests::PARTS_MAX), wherever they are. Only for connections
    /// that [may fetch](Self::may_fetch).
    pub(crate) fn fetch(
        &mut self,
        now: Mono,
        from: &Requester,
        form: Form,
        request: FetchRequest,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let mut shares: BTreeMap<ShardId, Vec<(u32, FetchPart)>> = BTreeMap::new();
        let mut parts = vec![(FetchedPart::UNHEARD, Vec::new()); request.parts.len()];
        let (api, mut has_refused) = (form.native_api(), false);
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        connection.fetch_order.begin(&request.parts);
        for place in self.clients.connections[&from.connection].fetch_order.indexes() {
            let part = request.parts[place as usize];
            let refused =
                api.and_then(|api| refuse_records(self, from, &api, Operation::Read, part.partition));
            if let Some(PartError { reason, .. }) = refused {
                parts[place as usize].0 = FetchedPart::failed(reason);
                has_refused = true;
            } else {
                shares.entry(self.state.owner(part.partition)).or_default().push((place, part));
            }
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let reply = Reply { key: connection.reserve_answer(), form };
        if shares.is_empty() {
            self.answer_fetched(reply, parts);
            return Flow::Next;
        }
        // An error is told at once.
        let wait_max = if has_refused { Duration::ZERO } else { request.wait_max.min(WAIT_AT_MOST) };
        let deadline = now + wait_max;
        let bytes_max = request.bytes_max.min(connection.records_bytes_max());
        // Who wants nothing but the one batch that is always given waits for it nevertheless.
        let bytes_min = request.bytes_min.min(bytes_max.max(1));
        let shards = shares.len();
        // A single byte is enough wherever it is.
        let tally = (shards > 1 && bytes_min > 1).then(|| Tally::new(bytes_min, shards));
        let step_bytes = tally.as_ref().map(Tally::step_bytes);
        let number = self.requests.insert(Waiting::Fetch(FetchGather {
            reply,
            parts,
            shards: shares.keys().copied().collect(),
            cancelled: false,
            tally,
            giving: 0,
            // What its client takes: a share may give a large batch where it is given little at once.
            bytes_max: request.bytes_max,
        }));
        connection.set_fetch(Some(number));
        // Those that had something the last time share what there is room for. If others have something now, that is left out.
        let giving = connection.fetch_order.giving_shards.map_or(shards, |giving| giving.min(shards));
        let bytes_max = (bytes_max / giving).max(bytes_min).max(SHARE_BYTES_MIN).min(bytes_max);
        let own = shares.remove(&self.state.identity.shard);
        for (shard, parts) in shares {
            self.peers.handle_asked(shard, Asking::Fetch);
            let ask = FetchPost::Ask { request: number, parts, bytes_min, bytes_max, step_bytes, deadline };
            self.peers.fetch_post.push(shard, ask);
        }
        // Last: served at once, it may call the others off, and that must not overtake what it calls off.
        if let Some(parts) = own {
            let here = LocalFetch {
                asker: Asker::Shard(self.state.identity.shard, number),
                parts,
                bytes_min,
                bytes_max,
                telling: step_bytes.map(Telling::in_steps),
                deadline,
            };
            self.fetch_share(now, here, effects);
        }
        Flow::Next
    }

    /// This shard's share of a fetch: served now, or when there is enough.
    pub(crate) fn fetch_here(&mut self, now: Mono, here: LocalFetch, effects: &mut Effects<Mail>) {
        let bytes = self.state.bytes_there(&here);
        if bytes >= here.bytes_min || here.deadline <= now || !self.life.is_serving() {
            self.serve_fetch(here, effects);
            return;
        }
        let places: Vec<_> = here.places().collect();
        let deadline = here.deadline;
        let number = self.requests.insert(Waiting::LocalFetch(here));
        self.requests.set_deadline(deadline, number);
        self.state.wait_for_distant(&places, number);
        self.state.ask_for_watermarks(&places);
        for (partition, _) in places {
            self.state.store.watch(partition, ticket(number, 0));
        }
        self.tell_bytes(number, bytes, effects);
    }

    /// A partition that a share waits on has moved.
    pub(crate) fn retry_fetch_here(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        let Some(Waiting::LocalFetch(here)) = self.requests.get_mut(number) else { return };
        let places: Vec<_> = here.places().collect();
        let Some(Waiting::LocalFetch(here)) = self.requests.remove(number) else { return };
        self.read_elsewhere(&here);
        let bytes = self.state.bytes_there(&here);
        if bytes >= here.bytes_min {
            self.end_wait(number, &here);
            self.serve_fetch(here, effects);
        } else {
            let wants_next = here.bytes_min <= 1;
            self.requests.put_back(number, Waiting::LocalFetch(here));
            self.state.wait_for_distant(&places, number);
            // Who waits for many records would have a leader asked after each of them.
            if wants_next {
                self.state.ask_for_watermarks(&places);
            }
            for (partition, _) in places {
                // The one that moved has forgotten its watchers; the others must not be told twice.
                self.state.store.unwatch(partition, ticket(number, 0));
                self.state.store.watch(partition, ticket(number, 0));
            }
            self.tell_bytes(number, bytes, effects);
        }
    }

    /// A share that waits has `bytes`. Others may have the rest of what its client waits for.
    fn tell_bytes(&mut self, number: RequestNumber, bytes: usize, effects: &mut Effects<Mail>) {
        let Some(Waiting::LocalFetch(here)) = self.requests.get_mut(number) else { return };
        let Asker::Shard(shard, request) = here.asker else { return };
        if !here.telling.as_mut().is_some_and(|telling| telling.is_due(bytes)) {
            return;
        }
        if shard == self.state.identity.shard {
            self.handle_share_bytes(shard, request, bytes, effects);
        } else {
            self.peers.fetch_post.push(shard, FetchPost::Bytes { request, bytes });
        }
    }

    /// A share has so many bytes, and waits on.
    pub(crate) fn handle_share_bytes(
        &mut self,
        from: ShardId,
        number: RequestNumber,
        bytes: usize,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number) else { return };
        let tallied = gather.tally.as_mut().map_or(Tallied::Wait, |tally| tally.handle_told(from, bytes));
        match tallied {
            Tallied::Wait => {}
            Tallied::Enough => self.hurry_fetch(number, effects),
            Tallied::Finer(step_bytes) => {
                let here = self.state.identity.shard;
                for &shard in gather.shards.iter().filter(|&&shard| shard != here) {
                    self.peers.fetch_post.push(shard, FetchPost::Step { request: number, step_bytes });
                }
                // Last: what it tells may make the steps finer still.
                self.set_fetch_step(here, number, step_bytes, effects);
            }
        }
    }

    /// A share is to tell in finer steps what it has.
    pub(crate) fn set_fetch_step(
        &mut self,
        shard: ShardId,
        request: RequestNumber,
        step_bytes: usize,
        effects: &mut Effects<Mail>,
    ) {
        let Some(number) = self.requests.fetch_here_of(shard, request) else { return };
        // One that reads from segments answers soon.
        let Some(Waiting::LocalFetch(here)) = self.requests.get_mut(number) else { return };
        if let Some(telling) = &mut here.telling {
            telling.set_step(step_bytes);
        }
        if let Some(Waiting::LocalFetch(here)) = self.requests.get(number) {
            let bytes = self.state.bytes_there(here);
            self.tell_bytes(number, bytes, effects);
        }
    }

    /// A share has waited long enough.
    pub(crate) fn finish_fetch_here(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::LocalFetch(here)) = self.requests.remove(number) {
            self.end_wait(number, &here);
            self.serve_fetch(here, effects);
        }
    }

    /// A share is no longer waited for: it is served with what there is, and with nothing if that is memory.
    pub(crate) fn call_off_fetch_here(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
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
                self.hand_over(&here, &BTreeMap::new(), effects);
            }
        }
    }

    /// Another shard wants its answer now.
    pub(crate) fn cancel_fetch_here(
        &mut self,
        shard: ShardId,
        request: RequestNumber,
        effects: &mut Effects<Mail>,
    ) {
        if let Some(number) = self.requests.fetch_here_of(shard, request) {
            self.call_off_fetch_here(number, effects);
        }
    }

    /// A share has arrived at the shard that gathers.
    pub(crate) fn handle_fetched(
        &mut self,
        from: ShardId,
        number: RequestNumber,
        fetched: FetchedParts,
        effects: &mut Effects<Mail>,
    ) {
        let foreign = from != self.state.identity.shard;
        if foreign && fetched.iter().all(|(.., batches)| batches.is_empty()) {
            // Nothing has to go back, so the request is over now.
            self.peers.handle_over(from, Asking::Fetch);
        }
        let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number) else {
            // The client is gone.
            let segments =
                fetched.into_iter().flat_map(|(.., batches)| batches).map(|bytes| (Some(from), bytes));
            self.release(segments);
            return;
        };
        gather.giving += usize::from(fetched.iter().any(|(_, part, _)| part.bytes > 0));
        for (place, part, batches) in fetched {
            let segments =
                batches.into_iter().map(|bytes| Segment { bytes, owner: Some(from), times: None }).collect();
            gather.parts[place as usize] = (part, segments);
        }
        gather.shards.remove(&from);
        if gather.shards.is_empty() {
            self.answer_fetch(number);
        } else if gather.has_something() {
            self.hurry_fetch(number, effects);
        }
    }

    /// Calls in the missing shares of a fetch as they are.
    pub(crate) fn hurry_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::Fetch(gather)) = self.requests.get_mut(number)
            && !gather.cancelled
        {
            gather.cancelled = true;
            let missing = gather.shards.clone();
            self.cancel_shares(number, missing, effects);
        }
    }

    /// The client of a fetch is gone.
    pub(crate) fn give_up_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::Fetch(gather)) = self.requests.remove(number) {
            let held = gather.parts.into_iter().flat_map(|(_, segments)| segments);
            self.release(held.map(|segment| (segment.owner, segment.bytes)));
            if !gather.cancelled {
                self.cancel_shares(number, gather.shards, effects);
            }
        }
    }

    fn cancel_shares(
        &mut self,
        number: RequestNumber,
        shards: impl IntoIterator<Item = ShardId>,
        effects: &mut Effects<Mail>,
    ) {
        for shard in shards {
            if shard == self.state.identity.shard {
                self.cancel_fetch_here(shard, number, effects);
            } else {
                self.peers.fetch_post.push(shard, FetchPost::Cancel { request: number });
            }
        }
    }

    fn answer_fetch(&mut self, number: RequestNumber) {
        let Some(Waiting::Fetch(gather)) = self.requests.remove(number) else { return };
        let FetchGather { reply, mut parts, giving, bytes_max, .. } = gather;
        self.fit(reply.key.connection, &mut parts, bytes_max);
        if let Some(connection) = self.clients.connections.get_mut(&reply.key.connection) {
            connection.set_fetch(None);
            let order = &mut connection.fetch_order;
            order.finish(|place| parts[place as usize].0.bytes);
            order.giving_shards = Some(giving).filter(|&giving| giving > 0).or(order.giving_shards);
        }
        self.answer_fetched(reply, parts);
    }

    fn end_wait(&mut self, number: RequestNumber, here: &LocalFetch) {
        self.requests.clear_deadline(here.deadline, number);
        for (partition, _) in here.places() {
            self.state.store.unwatch(partition, ticket(number, 0));
        }
    }

    /// Reads a share and hands it to the shard that gathers; first out of segments what lies only there. Waits if too
    /// much of this shard's memory is out.
    fn serve_fetch(&mut self, here: LocalFetch, effects: &mut Effects<Mail>) {
        match self.data.lending.allowance() {
            Allowance::Bytes(bytes) => self.serve_within(here, bytes, effects),
            // Where nothing is to be given nothing is waited for, and who stops must not wait for clients that do not read.
            Allowance::Wait if !self.life.is_serving() || !self.state.has_records(&here) => {
                self.serve_without_waiting(here, effects);
            }
            Allowance::Wait => {
                let number = self.requests.insert(Waiting::LocalFetch(here));
                self.data.lending.wait(number);
            }
        }
    }

    /// Serves the shares of fetches that waited for memory, as far as it has come back. Whether there was one.
    pub(crate) fn poll_lending(&mut self, effects: &mut Effects<Mail>) -> bool {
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
        // Another node that wants no bytes only asks what is committed.
        let wants_bytes = |part: &FetchPart| part.bytes_max > 0 || matches!(here.asker, Asker::Shard(..));
        let mut in_segments: Vec<usize> = (0..here.parts.len())
            .filter(|&place| {
                wants_bytes(&here.parts[place].1) && self.state.lies_in_segment(&here.parts[place].1)
            })
            .take(SEGMENT_READS_MAX)
            .collect();
        let Some(&first_in_segment) = in_segments.first() else {
            self.hand_over(&here, &BTreeMap::new(), effects);
            return;
        };
        // The first part with records is given a batch in any case. Those before that one have theirs in memory.
        let first_batch = here.parts[..first_in_segment].iter().find_map(|(_, part)| {
            let read = self.state.read_memory(part, 0, part.bytes_max > 0, &mut Vec::new());
            read.ok().filter(|&bytes| bytes > 0)
        });
        // They come first, so segments get only the room that they leave.
        let in_memory = here.parts[..first_in_segment].iter().filter_map(|(_, part)| {
            let bytes_max = here.bytes_max.min(part.bytes_max as usize);
            Some(part.bytes_in(self.state.readable(part).ok()?, bytes_max).min(bytes_max))
        });
        let room = here.bytes_max.saturating_sub(in_memory.sum::<usize>().max(first_batch.unwrap_or(0)));
        if room == 0 && first_batch.is_some() {
            // Reading a segment gives a batch at least, for which there is no room any more.
            self.hand_over(&here, &BTreeMap::new(), effects);
        } else {
            in_segments.truncate((room / SEGMENT_READ_BYTES).max(1));
            self.read_segments(here, &in_segments, room, effects);
        }
    }

    /// Gathers what was `found` in segments, by place in the share, and what lies in memory, and hands it over.
    pub(crate) fn hand_over(
        &mut self,
        here: &LocalFetch,
        found: &BTreeMap<usize, Result<Bytes, Reason>>,
        effects: &mut Effects<Mail>,
    ) {
        let mut fetched: FetchedParts = Vec::with_capacity(here.parts.len());
        let mut total = found.values().flatten().map(Bytes::len).sum();
        let mut has_given = false;
        for (index, (place, part)) in here.parts.iter().enumerate() {
            let room = here.bytes_max.saturating_sub(total).min(part.bytes_max as usize);
            if self.state.is_read_elsewhere(here, part.partition) {
                let one_at_least = !has_given && part.bytes_max > 0;
                let (fetched_part, bytes) = self.state.take_distant(part, room, one_at_least);
                has_given |= !bytes.is_empty();
                total += bytes.len();
                self.data.lending.lend(bytes.len());
                let batches = Some(bytes).filter(|bytes| !bytes.is_empty()).into_iter().collect();
                fetched.push((*place, fetched_part, batches));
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
                    self.state
                        .read_memory(part, room, one_at_least, &mut batches)
                        .inspect(|bytes| total += bytes)
                }
            };
            has_given |= matches!(read, Ok(1..));
            let fetched_part = match read.and_then(|_| self.state.readable(part)) {
                Ok(partition) => part.fetched(partition, &mut batches),
                Err(code) => {
                    batches.clear();
                    self.state.fetch_error(part.partition, code)
                }
            };
            self.trace_fetched(part, &batches);
            if let Asker::Peer(peer, request) = here.asker {
                // What is sent to another node waits on its connection, which has a bound of its own.
                self.state.answer_read(peer, request, &fetched_part, batches);
                continue;
            }
            self.data.lending.lend(batches.iter().map(Bytes::len).sum());
            fetched.push((*place, fetched_part, batches));
        }
        match here.asker {
            Asker::Shard(shard, request) if shard == self.state.identity.shard => {
                self.handle_fetched(shard, request, fetched, effects);
            }
            Asker::Shard(shard, request) => {
                self.peers.fetch_post.push(shard, FetchPost::Answer { request, parts: fetched });
            }
            Asker::Peer(..) => {}
        }
    }
}

impl ShardState {
    /// What can be read for a share, in bytes, counted no further than it waits for. An error is told at once, as if it were as much.
    fn bytes_there(&self, here: &LocalFetch) -> usize {
        let mut readable = 0;
        for (_, part) in &here.parts {
            if self.is_read_elsewhere(here, part.partition) {
                match self.distant_bytes(part) {
                    Ok(bytes) => readable += bytes,
                    Err(_) => return here.bytes_min,
                }
                continue;
            }
            match self.readable(part) {
                Ok(partition) => {
                    readable += part.bytes_in(partition, here.bytes_min - readable.min(here.bytes_min));
                }
                Err(_) => return here.bytes_min,
            }
        }
        readable
    }

    /// Whether there is something to read for a share.
    fn has_records(&self, here: &LocalFetch) -> bool {
        here.parts.iter().any(|(_, part)| {
            self.distant_bytes(part) != Ok(0)
                || self.readable(part).is_ok_and(|partition| part.bytes_in(partition, 1) > 0)
        })
    }

    /// What lies in memory; nothing of what would have to be read out of a segment.
    fn read_memory(
        &self,
        part: &FetchPart,
        room: usize,
        one_at_least: bool,
        batches: &mut Vec<Bytes>,
    ) -> Result<usize, Reason> {
        if part.offset >= self.readable(part)?.end_for(part.isolation) {
            return Ok(0);
        }
        match self.store.read_records(part.partition, part.offset, room, one_at_least, batches)? {
            Read::Given(bytes) => Ok(bytes),
            Read::InSegment => Ok(0),
        }
    }

    fn fetch_error(&self, id: PartitionId, code: Reason) -> FetchedPart {
        match self.store.partition(id) {
            Some(partition) => FetchedPart {
                high_watermark: partition.high_watermark(),
                stable_end: partition.stable_end(),
                log_start: partition.log_start(),
                ..FetchedPart::failed(code)
            },
            None => FetchedPart::failed(code),
        }
    }

    /// The partition, if the client may read it where it wants to (KIP-320).
    pub(crate) fn readable(&self, part: &FetchPart) -> Result<&Partition, Reason> {
        let id = part.partition;
        self.catalog.topic_of(id).ok_or_else(|| self.why_unknown())?;
        if self.awaits_founder() {
            return Err(Reason::NotLeader);
        }
        let partition = self.store.partition(id).ok_or_else(|| self.why_absent(id))?;
        // Who names an epoch wants to read from its leader.
        let is_for_leader = part.from_leader || part.leader_epoch >= LeaderEpoch(0);
        if is_for_leader && !partition.is_led_here() {
            return Err(Reason::NotLeader);
        }
        let is_behind = partition.is_replicated() && part.offset > partition.high_watermark();
        if is_behind && !is_beyond(part, partition) {
            // Another copy showed it before this one hears that it is committed.
            return Ok(partition);
        }
        check_epoch(partition, part.leader_epoch)?;
        if part.offset < partition.log_start() || part.offset > partition.high_watermark() {
            return Err(Reason::OffsetOutOfRange);
        }
        Ok(partition)
    }
}

/// Whether nobody can have shown records up to where a client wants to read: the copy here leads, so it has all that was ever
/// committed. A client that also reads from other copies may come from one that follows a newer leader.
fn is_beyond(part: &FetchPart, partition: &Partition) -> bool {
    let names_none = part.leader_epoch < LeaderEpoch(0);
    let is_of_epoch = part.leader_epoch == partition.leader_epoch() || names_none;
    partition.is_leading() && part.from_leader && is_of_epoch && part.offset > partition.end()
}

impl FetchGather {
    /// Whether a share came with more than nothing: then it had its part of what was wanted, and the rest are not
    /// waited for.
    fn has_something(&self) -> bool {
        self.parts.iter().any(|(part, _)| part.error.is_some() || part.bytes > 0)
    }
}
