//! Serves sub-fetches: the part of a [fetch](super::client_fetch) that one shard's partitions have, immediately or once there is enough data.

use crate::tier::reads;
use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::ShardId;

use super::fetch_messages::FetchMail;
use super::gathering::ProgressAction;
use super::readable::decrypt;
use super::{FetchPart, FetchedPart};
use crate::host::ShardHost;
use crate::host::lending::Allowance;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::{FetchedParts, LocalFetch, RequestSender, Waiting, ticket};

/// Maximum number of partitions for which one sub-fetch reads segments; the others are read once they move up in the order.
const SEGMENT_READS_MAX: usize = 4;
/// A sub-fetch reads segments of one partition per this many bytes of allowance, because each read returns at least one batch.
const SEGMENT_READ_BYTES: usize = 256 * 1024;

impl ShardHost {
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

    /// Rechecks a waiting fetch or sub-fetch after one of its partitions has advanced.
    pub(crate) fn retry_local_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        match self.requests.get(number) {
            Some(Waiting::CaughtUpFetch(_)) => return self.resume_fetch(number, true, effects),
            Some(Waiting::LocalFetch(_)) => {}
            _ => return,
        }
        let Some(Waiting::LocalFetch(mut here)) = self.requests.remove(number) else { return };
        self.request_remote_records(&here);
        reads::start(&mut self.state, self.stages.event_began(), &mut here);
        let bytes = self.state.sub_fetch_bytes_available(&here);
        if bytes >= here.bytes_min {
            self.end_wait(number, &here);
            self.serve_fetch(here, effects);
        } else {
            let (wants_next, positions) = (here.bytes_min <= 1, Vec::from_iter(here.positions()));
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

    /// Serves a sub-fetch, or a fetch that has none, whose deadline has passed.
    pub(crate) fn finish_local_fetch(&mut self, number: RequestNumber, effects: &mut Effects<Mail>) {
        if let Some(Waiting::CaughtUpFetch(_)) = self.requests.get(number) {
            self.resume_fetch(number, false, effects);
        } else if let Some(Waiting::LocalFetch(here)) = self.requests.remove(number) {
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

    fn end_wait(&mut self, number: RequestNumber, here: &LocalFetch) {
        self.requests.clear_deadline(here.deadline, number);
        self.data.lending.call_off(number);
        self.state.tier_mut().into_iter().for_each(|tier| tier.port.cache.forget(number));
        for (partition, _) in here.positions() {
            self.state.store.unwatch(partition, ticket(number, 0));
        }
    }

    /// Reads a sub-fetch and passes it to the gathering shard, first reading from segments what is not in memory. Waits if too much of this
    /// shard's memory is borrowed.
    fn serve_fetch(&mut self, here: LocalFetch, effects: &mut Effects<Mail>) {
        let has_records = |(_, part): &(u32, FetchPart)| {
            self.state.remote_cached_bytes(part) != Ok(0)
                || reads::is_ready(&self.state, part)
                || self.state.readable(part).is_ok_and(|partition| part.bytes_in(partition, 1) > 0)
        };
        match self.data.lending.allowance() {
            Allowance::Bytes(bytes) => self.serve_within(here, bytes, effects),
            // An empty result needs no memory, and a stopping shard must not wait for clients that do not read.
            Allowance::Wait if !self.life.is_serving() || !here.parts.iter().any(has_records) => {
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
            let read =
                part.read_memory(self.state.readable(part).ok()?, 0, part.bytes_max > 0, &mut Vec::new());
            read.ok()?.filter(|&bytes| bytes > 0)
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
                    .unwrap_or_else(|| {
                        part.read_memory(self.state.readable(part)?, budget, one_at_least, &mut batches)
                            .map(Option::unwrap_or_default)
                    })
                    .inspect(|bytes| total += bytes)
                }
            };
            has_given |= matches!(read, Ok(1..));
            let fetched_part = read.and_then(|_| self.state.readable(part)).and_then(|partition| {
                let fetched = part.fetched(partition, &mut batches);
                decrypt(&self.state.catalog, &self.state.store, part.partition, &mut batches)?;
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
            self.trace_fetched(part, batches.iter());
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
