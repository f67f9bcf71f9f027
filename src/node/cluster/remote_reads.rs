//! Serves fetches for partitions without a local replica: reads the records from a node that has one, and caches them until a local client
//! takes them.
//!
//! Records that arrive too late for one fetch are available to the next, which requests the same offset.

use core::time::Duration;

use bytes::Bytes;
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::Batches;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{ReadOn, RecordsOn};

use super::reasons;
use super::remote::RemoteRequest;
use crate::data::{FetchPart, FetchedPart};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::{LocalFetch, RequestSender};

/// Maximum bytes per remote read, though one batch is always returned.
const READ_BYTES_MAX: usize = 1 << 20;
/// The cache size beyond which the oldest records are evicted.
const CACHED_BYTES_MAX: usize = 32 << 20;
/// Bounds on how long the other node waits for records.
const WAIT_MIN: Duration = Duration::from_millis(50);
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How long after that wait the response may arrive, and how long records are cached for the fetch that requested them.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A read position.
pub(crate) type ReadPosition = (PartitionId, Offset);

/// This shard's reads on other nodes, by position.
#[derive(Debug, Default)]
pub(crate) struct RemoteReads {
    reads: SortedMap<ReadPosition, RemoteRead>,
    cached_bytes: usize,
    /// Nothing expires before this time.
    due: Option<Mono>,
}

/// The remote read at one position.
#[derive(Debug)]
struct RemoteRead {
    /// The other node's last response.
    reported: FetchedPart,
    batches: Bytes,
    /// The number of the request in flight.
    in_flight: Option<u64>,
    /// The sub-fetches that wait for its response.
    waiting: Vec<RequestNumber>,
    /// How many of them have not taken the records yet.
    pending_readers: usize,
    /// The deadline for the response, or the expiry of the cached records.
    until: Mono,
}

impl RemoteReads {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.due
    }

    fn expect(&mut self, until: Mono) {
        self.due = Some(self.due.map_or(until, |due| due.min(until)));
    }

    /// Returns the memory of the cached records.
    pub(crate) fn memory(&self) -> MemoryOwner {
        MemoryOwner {
            name: "other nodes' records",
            bytes: self.cached_bytes,
            bytes_max: Some(CACHED_BYTES_MAX),
        }
    }

    /// Returns the cached bytes at a position, or the error to report.
    fn readable(&self, index: ReadPosition) -> Result<usize, Reason> {
        match self.reads.get(&index) {
            Some(RemoteRead { reported: FetchedPart { error: Some(code), .. }, .. }) => Err(*code),
            Some(reading) => Ok(reading.batches.len()),
            None => Ok(0),
        }
    }

    /// Whether the records at a position have to be requested from the other node.
    fn lacks(&self, position: ReadPosition) -> bool {
        let is_settled = |reading: &RemoteRead| {
            reading.in_flight.is_some() || reading.reported.error.is_some() || !reading.batches.is_empty()
        };
        !self.reads.get(&position).is_some_and(is_settled)
    }

    fn mark_requested(&mut self, position: ReadPosition, request: u64, until: Mono) {
        self.expect(until);
        let reading = self.reads.entry(position).or_insert_with(|| RemoteRead::new(until));
        (reading.in_flight, reading.until) = (Some(request), until);
    }

    fn wait(&mut self, position: ReadPosition, number: RequestNumber) {
        if let Some(reading) = self.reads.get_mut(&position)
            && !reading.waiting.contains(&number)
        {
            reading.waiting.push(number);
        }
    }

    /// Stores the result of a remote read, and returns the sub-fetches that wait for it.
    fn respond(
        &mut self,
        (request, position): (u64, ReadPosition),
        reported: FetchedPart,
        batches: Bytes,
        until: Mono,
    ) -> Vec<RequestNumber> {
        // The entry may have been evicted and requested again.
        let reading = self.reads.get_mut(&position).filter(|reading| reading.in_flight == Some(request));
        let Some(reading) = reading else { return Vec::new() };
        self.cached_bytes += batches.len();
        (reading.reported, reading.batches, reading.in_flight, reading.until) =
            (reported, batches, None, until);
        let waiting = core::mem::take(&mut reading.waiting);
        reading.pending_readers = waiting.len();
        while self.cached_bytes > CACHED_BYTES_MAX {
            let kept =
                self.reads.iter().filter(|(other, kept)| **other != position && !kept.batches.is_empty());
            let Some((&oldest, _)) = kept.min_by_key(|(_, kept)| kept.until) else { break };
            self.forget(oldest);
        }
        waiting
    }

    /// Takes whole batches that fit in `room`, always including the first if `one_at_least`.
    fn take(&mut self, index: ReadPosition, room: usize, one_at_least: bool) -> (FetchedPart, Bytes) {
        let Some(reading) = self.reads.get_mut(&index) else {
            return (FetchedPart::PENDING, Bytes::new());
        };
        let (mut bytes, mut next) = (0, index.1);
        for (header, batch) in Batches::new(&reading.batches).map_while(Result::ok) {
            if bytes + batch.len() > room && !(one_at_least && bytes == 0) {
                break;
            }
            (bytes, next) = (bytes + batch.len(), header.next_offset());
        }
        let reported = reading.reported.clone();
        if bytes == 0 {
            if reported.error.is_some() {
                self.forget(index);
            }
            return (reported, Bytes::new());
        }
        let taken = reading.batches.slice(..bytes);
        reading.pending_readers = reading.pending_readers.saturating_sub(1);
        if reading.pending_readers == 0 {
            let (rest, until) = (reading.batches.slice(bytes..), reading.until);
            self.forget(index);
            let behind = (index.0, next);
            if !rest.is_empty() && !self.reads.contains_key(&behind) {
                self.cached_bytes += rest.len();
                self.reads.insert(
                    behind,
                    RemoteRead { reported: reported.clone(), batches: rest, ..RemoteRead::new(until) },
                );
            }
        }
        (FetchedPart { bytes, ..reported }, taken)
    }

    fn forget(&mut self, position: ReadPosition) {
        if let Some(reading) = self.reads.remove(&position) {
            self.cached_bytes -= reading.batches.len();
        }
    }
}

impl RemoteRead {
    fn new(until: Mono) -> Self {
        let reported = FetchedPart::PENDING;
        Self {
            reported,
            batches: Bytes::new(),
            in_flight: None,
            waiting: Vec::new(),
            pending_readers: 0,
            until,
        }
    }
}

impl ShardHost {
    /// Starts a sub-fetch for a client of this node.
    pub(crate) fn start_sub_fetch(&mut self, now: Mono, here: LocalFetch, effects: &mut Effects<Mail>) {
        self.create_queued_partitions(here.positions().map(|(partition, _)| partition));
        self.request_remote_records(&here);
        self.fetch_local(now, here, effects);
    }

    /// Requests from other nodes the remote records that a sub-fetch lacks.
    pub(crate) fn request_remote_records(&mut self, here: &LocalFetch) {
        let Some(now) = self.state.cluster.as_ref().map(|cluster| cluster.now) else { return };
        for (_, part) in &here.parts {
            let position = (part.partition, part.offset);
            let is_known = |host: &Self| {
                host.state.cluster.as_ref().is_none_or(|cluster| !cluster.remote_read_cache.lacks(position))
            };
            if !self.state.is_remote_part(here, part.partition) || is_known(self) {
                continue;
            }
            let peer = self.state.remote_leader(part.partition).ok().flatten();
            let (Some(cluster), Some(links)) = (&mut self.state.cluster, &mut self.state.links) else {
                return;
            };
            let request = cluster.remote.next_number();
            let wait = here.deadline.since(now).clamp(WAIT_MIN, WAIT_MAX);
            let bytes_max = here.bytes_max.min(part.bytes_max as usize).min(READ_BYTES_MAX);
            let body = ReadOn {
                request,
                partition: part.partition,
                offset: part.offset,
                bytes_max: u32::try_from(bytes_max).unwrap_or(u32::MAX),
                leader_epoch: part.leader_epoch,
                wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            };
            let sent = peer.filter(|&peer| links.send(peer, encode(Kind::Read, &body, [])).is_ok());
            let due = now + wait + TIMEOUT;
            cluster.remote_read_cache.mark_requested(position, request, due);
            if let Some(peer) = sent {
                cluster.remote.insert(request, peer, due, RemoteRequest::Read(position));
            } else {
                let failed = FetchedPart::failed(Reason::NotLeader);
                cluster.remote_read_cache.respond((request, position), failed, Bytes::new(), now + TIMEOUT);
            }
        }
    }

    /// Handles another node's request to read a local partition.
    pub(super) fn handle_remote_read_request(
        &mut self,
        now: Now,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(ReadOn { request, partition, offset, bytes_max, leader_epoch, wait_ms }) =
            frame::decode(frame.body)
        else {
            return;
        };
        // A replica that requests no bytes only wants the high watermark.
        let is_from_replica = bytes_max == 0 && self.state.catalog.has_replica(from.node, partition);
        let isolation = if is_from_replica { Isolation::Uncommitted } else { Isolation::Committed };
        let part = FetchPart { partition, offset, bytes_max, leader_epoch, from_leader: false, isolation };
        let wait = Duration::from_millis(u64::from(wait_ms)).min(WAIT_MAX);
        let here = LocalFetch {
            requester: RequestSender::Peer(from, request),
            parts: vec![(0, part)],
            bytes_min: 1,
            bytes_max: bytes_max as usize,
            reporter: None,
            deadline: now.mono + wait,
        };
        self.fetch_local(now.mono, here, effects);
    }

    /// Handles the response to a remote read.
    pub(super) fn handle_remote_read_response(&mut self, frame: &PeerFrame<'_>, effects: &mut Effects<Mail>) {
        let Ok(RecordsOn { request, error, high_watermark, log_start }) = frame::decode(frame.body) else {
            return;
        };
        let reported = FetchedPart {
            error: reasons::reason_of(error).map(map_remote_error),
            high_watermark,
            log_start,
            ..FetchedPart::PENDING
        };
        if self.state.handle_watermark(request, &reported) {
            return;
        }
        let is_read = |request: &RemoteRequest| matches!(request, RemoteRequest::Read(_));
        let in_flight =
            self.state.cluster.as_mut().and_then(|cluster| cluster.remote.respond(request, is_read));
        if let Some(RemoteRequest::Read(position)) = in_flight {
            self.complete_remote_read((request, position), reported, frame.keep(frame.payload), effects);
        }
    }

    /// Fails a remote read that timed out or whose node is gone.
    pub(super) fn fail_remote_read(
        &mut self,
        request: u64,
        position: ReadPosition,
        effects: &mut Effects<Mail>,
    ) {
        let failed = FetchedPart::failed(Reason::NotLeader);
        self.complete_remote_read((request, position), failed, Bytes::new(), effects);
    }

    fn complete_remote_read(
        &mut self,
        in_flight: (u64, ReadPosition),
        reported: FetchedPart,
        batches: Bytes,
        effects: &mut Effects<Mail>,
    ) {
        let Some(cluster) = &mut self.state.cluster else { return };
        let until = cluster.now + TIMEOUT;
        for number in cluster.remote_read_cache.respond(in_flight, reported, batches, until) {
            self.retry_local_fetch(number, effects);
        }
    }
}

impl ShardState {
    /// Whether a partition exists and is read on other nodes: there is no local replica, or it may be being added or removed.
    pub(crate) fn is_read_remotely(&self, id: PartitionId) -> bool {
        self.cluster.is_some()
            && match self.store.partition(id) {
                Some(replica) => !replica.is_led_here() && self.catalog.layout().moving().contains(&id),
                None => {
                    !self.catalog.has_replica(self.identity.node, id) || self.catalog.placed(id).is_some()
                }
            }
    }

    /// Returns the error for a partition that the store does not have.
    pub(crate) fn missing_partition_error(&self, id: PartitionId) -> Reason {
        if self.catalog.placed(id).is_some() { Reason::NotLeader } else { Reason::UnknownTopicOrPartition }
    }

    /// Whether a sub-fetch reads a partition remotely. Only local clients' fetches do; other nodes request only what should be here.
    pub(crate) fn is_remote_part(&self, here: &LocalFetch, id: PartitionId) -> bool {
        matches!(here.requester, RequestSender::Shard(..)) && self.is_read_remotely(id)
    }

    /// Returns the cached bytes of a remote partition.
    pub(crate) fn remote_cached_bytes(&self, part: &FetchPart) -> Result<usize, Reason> {
        let remote_read_cache = self.cluster.as_ref().map(|cluster| &cluster.remote_read_cache);
        remote_read_cache
            .map_or(Ok(0), |remote_read_cache| remote_read_cache.readable((part.partition, part.offset)))
    }

    /// Registers a sub-fetch as waiting for remote reads.
    pub(crate) fn wait_for_remote_reads(&mut self, parts: &[ReadPosition], number: RequestNumber) {
        if let Some(cluster) = &mut self.cluster {
            parts.iter().for_each(|&position| cluster.remote_read_cache.wait(position, number));
        }
    }

    /// Takes the cached records of a remote partition.
    pub(crate) fn take_remote_records(
        &mut self,
        part: &FetchPart,
        room: usize,
        one_at_least: bool,
    ) -> (FetchedPart, Bytes) {
        let position = (part.partition, part.offset);
        let (mut reported, batches) =
            self.cluster.as_mut().map_or((FetchedPart::PENDING, Bytes::new()), |cluster| {
                cluster.remote_read_cache.take(position, room, one_at_least)
            });
        if reported.error.is_none() {
            // A reader at this offset has already been served all earlier records.
            reported.high_watermark = reported.high_watermark.max(part.offset);
            reported.stable_end = reported.high_watermark;
        }
        (reported, batches)
    }

    /// Sends another node the records that were read for it.
    pub(crate) fn respond_to_remote_read(
        &mut self,
        to: Peer,
        request: u64,
        part: &FetchedPart,
        batches: Vec<Bytes>,
    ) {
        let &FetchedPart { error, high_watermark, log_start, .. } = part;
        let body =
            RecordsOn { request, error: error.map_or(0, reasons::number_of), high_watermark, log_start };
        let Some(links) = &mut self.links else { return };
        if links.send(to, encode(Kind::Records, &body, batches)).is_err() {
            // If the link is down, the other node has abandoned the request; if its queue is full, the node retries.
            let body = RecordsOn { error: reasons::number_of(Reason::OverBudget), ..body };
            let _ = links.send(to, encode(Kind::Records, &body, []));
        }
    }

    /// Evicts the cached records that were not taken in time.
    pub(super) fn evict_expired_remote_reads(&mut self, now: Mono) {
        let Some(cluster) = &mut self.cluster else { return };
        let remote_read_cache = &mut cluster.remote_read_cache;
        if remote_read_cache.due.is_none_or(|due| due > now) {
            return;
        }
        let is_old = |reading: &RemoteRead| reading.until <= now && reading.in_flight.is_none();
        let old = remote_read_cache
            .reads
            .iter()
            .filter(|(_, reading)| is_old(reading))
            .map(|(&position, _)| position);
        for position in old.collect::<Vec<_>>() {
            remote_read_cache.forget(position);
        }
        remote_read_cache.due = remote_read_cache.reads.values().map(|reading| reading.until).min();
    }
}

/// Maps another node's error for an existing partition: if that node does not know the partition, its metadata is stale.
pub(super) fn map_remote_error(reason: Reason) -> Reason {
    if reason == Reason::UnknownTopicOrPartition { Reason::NotLeader } else { reason }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec, stamp};
    use ringmain_wire::ids::{LeaderEpoch, TimestampMs};

    use super::*;

    const LATER: Mono = Mono(9);

    fn position(offset: i64) -> ReadPosition {
        (PartitionId::default(), Offset(offset))
    }

    /// Builds `count` single-record batches, starting at `offset`.
    fn batches(offset: i64, count: i64) -> Bytes {
        let one = |offset| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.append(TimestampMs(0), None, Some(b"one"), &[]);
            let mut batch = builder.finish().unwrap().to_vec();
            stamp(&mut batch, Offset(offset), LeaderEpoch(1));
            batch
        };
        (offset..offset + count).flat_map(one).collect::<Vec<u8>>().into()
    }

    fn reported() -> FetchedPart {
        FetchedPart { high_watermark: Offset(7), log_start: Offset(0), ..FetchedPart::PENDING }
    }

    #[test]
    fn records_that_do_not_fit_are_kept_for_the_next_read() {
        let mut remote_read_cache = RemoteReads::default();
        assert!(remote_read_cache.lacks(position(3)));
        remote_read_cache.mark_requested(position(3), 1, LATER);
        remote_read_cache.wait(position(3), 70);
        assert!(!remote_read_cache.lacks(position(3)), "it is asked once");
        let three = batches(3, 3);
        let length = three.len() / 3;
        assert_eq!(remote_read_cache.respond((1, position(3)), reported(), three.clone(), LATER), [70]);
        assert_eq!(remote_read_cache.readable(position(3)), Ok(3 * length));
        assert_eq!(remote_read_cache.take(position(3), 0, false).1, Bytes::new());
        let (part, taken) = remote_read_cache.take(position(3), 0, true);
        assert_eq!((part.bytes, taken), (length, three.slice(..length)));
        let (part, taken) = remote_read_cache.take(position(4), usize::MAX, false);
        assert_eq!((part.high_watermark, taken), (Offset(7), three.slice(length..)));
        assert_eq!((remote_read_cache.cached_bytes, remote_read_cache.reads.len()), (0, 0));
    }

    #[test]
    fn all_waiters_for_the_same_records_get_them() {
        let mut remote_read_cache = RemoteReads::default();
        remote_read_cache.mark_requested(position(0), 1, LATER);
        remote_read_cache.wait(position(0), 70);
        remote_read_cache.wait(position(0), 71);
        let one = batches(0, 1);
        assert_eq!(remote_read_cache.respond((1, position(0)), reported(), one.clone(), LATER), [70, 71]);
        assert_eq!(remote_read_cache.take(position(0), 9, true).1, one);
        assert_eq!(remote_read_cache.take(position(0), 9, true).1, one);
        assert!(remote_read_cache.lacks(position(0)) && remote_read_cache.cached_bytes == 0);
    }

    #[test]
    fn errors_are_reported_once() {
        let mut remote_read_cache = RemoteReads::default();
        remote_read_cache.mark_requested(position(3), 1, LATER);
        remote_read_cache.wait(position(3), 70);
        assert!(
            remote_read_cache.respond((2, position(3)), reported(), Bytes::new(), LATER).is_empty(),
            "it answers an older one"
        );
        remote_read_cache.respond(
            (1, position(3)),
            FetchedPart::failed(Reason::NotLeader),
            Bytes::new(),
            LATER,
        );
        assert_eq!(remote_read_cache.readable(position(3)), Err(Reason::NotLeader));
        assert_eq!(remote_read_cache.take(position(3), 9, true).0.error, Some(Reason::NotLeader));
        assert!(remote_read_cache.lacks(position(3)), "the next one asks again");
    }

    #[test]
    fn empty_response_is_requested_again_and_its_watermarks_are_kept() {
        let mut remote_read_cache = RemoteReads::default();
        remote_read_cache.mark_requested(position(7), 1, LATER);
        remote_read_cache.respond((1, position(7)), reported(), Bytes::new(), LATER);
        assert!(remote_read_cache.lacks(position(7)));
        assert_eq!(remote_read_cache.take(position(7), 9, true).0.high_watermark, Offset(7));
    }
}
