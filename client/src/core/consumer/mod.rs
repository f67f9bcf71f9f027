//! Reads partitions from given offsets: decides what to fetch next, buffers fetched batches, and decodes their records.

mod config;
mod due;
mod range;
mod record;
mod responses;
mod session;
mod truncation;

use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{FetchPart, FetchRequest};

pub use self::config::ConsumerConfig;
pub use self::record::{Fetched, Position, Record};

use self::due::FetchSchedule;
pub(crate) use self::record::read_batch;
pub(super) use self::session::FetchSession;
use self::truncation::Search;
use super::Topic;
use super::backoff::Jitter;
use super::group::Partition;
use super::routes::NodeShard;
use crate::error::ClientError;

/// Identifies one partition's part of a fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentFetch {
    pub(super) partition: PartitionId,
    offset: Offset,
    leader_epoch: LeaderEpoch,
    /// The assignment's generation. A response to a fetch sent before a seek is discarded.
    generation: u64,
}

/// One consumer: its assignments and prefetched batches. Owned by one client.
#[derive(Debug)]
pub(crate) struct Consumer {
    config: ConsumerConfig,
    assignments: SortedMap<PartitionId, Assignment>,
    due: FetchSchedule,
    fetched: VecDeque<Chunk>,
    /// The batch whose records are being taken.
    opened: Option<OpenBatch>,
    /// Partitions that have failed and are no longer fetched.
    failures: SortedMap<PartitionId, ClientError>,
    /// The most recently skipped range of offsets without records in each partition.
    skipped: SortedMap<PartitionId, (Arc<str>, Range<Offset>)>,
    /// The offsets to which partitions were set back after they had lost records.
    rewound: SortedMap<Partition, Offset>,
    /// Bytes fetched and not taken, by the shard they came from.
    fetched_bytes: SortedMap<NodeShard, usize>,
    /// Shards whose next fetch waits until their buffered bytes fall below this limit.
    awaiting_capacity: SortedMap<NodeShard, usize>,
    generation_next: u64,
    /// Rotates the order of partitions in requests, so that none starves at the end of full responses. It is kept per shard: with a single
    /// counter, shards that are fetched in turn could always start with the same partition.
    rotations: SortedMap<NodeShard, usize>,
    jitter: Jitter,
    /// Whether any partition was given an end offset.
    has_range: bool,
    /// The total size of the batches decoded so far, before decompression.
    pub(super) batch_bytes_read: u64,
}

#[derive(Debug)]
struct Assignment {
    topic: Arc<str>,
    generation: u64,
    /// Where the next fetch begins.
    fetch_offset: Offset,
    /// The leader epoch of the last batch that was fetched; -1 if there is none.
    epoch: LeaderEpoch,
    /// While this runs, it decides what is fetched.
    search: Option<Box<Search>>,
    position: Position,
    /// The first offset that is not to be read.
    end: Option<Offset>,
    in_fetch: bool,
    paused: bool,
    /// Whether the partition was just added to its topic and has not been fetched yet. It is read from its first record, and its shard may
    /// learn of it later than other shards.
    is_new: bool,
    retry_at: Duration,
    attempts: u32,
}

/// Whole batches of one partition, as received.
#[derive(Debug)]
struct Chunk {
    partition: PartitionId,
    generation: u64,
    shard: NodeShard,
    high_watermark: Offset,
    batches: Bytes,
}

/// The records of a batch that have not been taken yet; never empty.
#[derive(Debug)]
struct OpenBatch {
    partition: PartitionId,
    generation: u64,
    records: VecDeque<Record>,
    /// The offset after the batch.
    next: Offset,
    high_watermark: Offset,
}

/// Maximum partitions per request that every broker accepts. If a shard has more, they take turns.
const FETCH_PARTS_MAX: usize = 16_383;
/// Minimum fetch size, so that a consumer of many shards does not make tiny fetches.
const FETCH_BYTES_MIN: u32 = 64 * 1024;

impl Consumer {
    pub(crate) fn new(config: ConsumerConfig, seed: u64) -> Self {
        Self {
            config,
            assignments: SortedMap::new(),
            due: FetchSchedule::default(),
            fetched: VecDeque::new(),
            opened: None,
            failures: SortedMap::new(),
            skipped: SortedMap::new(),
            rewound: SortedMap::new(),
            fetched_bytes: SortedMap::new(),
            awaiting_capacity: SortedMap::new(),
            generation_next: 0,
            rotations: SortedMap::new(),
            jitter: Jitter::new(seed),
            has_range: false,
            batch_bytes_read: 0,
        }
    }

    /// Returns the consumer's position in an assigned partition.
    pub(crate) fn position(&self, partition: PartitionId) -> Option<Position> {
        self.assignments.get(&partition).map(|assignment| assignment.position)
    }

    /// Returns the lag of each partition whose lag is known.
    pub(crate) fn lags(&self) -> impl Iterator<Item = u64> {
        self.assignments.values().filter_map(|assignment| assignment.position.lag())
    }

    /// Starts reading a partition at `offset`, or seeks there if it is already assigned.
    pub(crate) fn assign(&mut self, topic: &Topic, partition: PartitionId, offset: Offset) {
        let generation = self.generation_next;
        self.generation_next += 1;
        let paused = self.assignments.get(&partition).is_some_and(|assignment| assignment.paused);
        let assignment = Assignment {
            topic: Arc::clone(&topic.name),
            generation,
            fetch_offset: offset,
            epoch: LeaderEpoch(-1),
            search: None,
            position: Position { offset, high_watermark: None },
            end: None,
            in_fetch: false,
            paused,
            is_new: false,
            retry_at: Duration::ZERO,
            attempts: 0,
        };
        self.assignments.insert(partition, assignment);
        self.rewound.remove(&(Arc::clone(&topic.name), partition.index));
        self.failures.remove(&partition);
        self.due.add(partition);
        self.drop_stale_batches();
    }

    /// Starts reading a newly added partition, unless it is already assigned.
    pub(crate) fn assign_new(&mut self, topic: &Topic, partition: PartitionId) {
        if self.assignments.contains_key(&partition) {
            return;
        }
        self.assign(topic, partition, Offset::ZERO);
        if let Some(assignment) = self.assignments.get_mut(&partition) {
            assignment.is_new = true;
        }
    }

    /// Stops reading a partition and drops its prefetched batches.
    pub(crate) fn unassign(&mut self, partition: PartitionId) {
        self.assignments.remove(&partition);
        self.skipped.remove(&partition);
        self.failures.remove(&partition);
        self.due.remove(partition);
        self.drop_stale_batches();
    }

    /// Stops reading all partitions.
    pub(crate) fn unassign_all(&mut self) {
        self.assignments.clear();
        self.failures.clear();
        self.due = FetchSchedule::default();
        self.drop_stale_batches();
    }

    /// Pauses or resumes the delivery of a partition's records.
    pub(crate) fn set_paused(&mut self, partition: PartitionId, paused: bool) {
        let Some(assignment) = self.assignments.get_mut(&partition) else { return };
        if paused && !assignment.paused {
            // Prefetched batches would take buffer space from other partitions, so drop them and fetch them again later.
            assignment.generation = self.generation_next;
            assignment.fetch_offset = assignment.position.offset;
            assignment.in_fetch = false;
            self.generation_next += 1;
            // A failure that followed them will also recur, except for a deleted topic, which is never fetched again.
            let is_gone = |error: &ClientError| error.code() == ErrorCode::UnknownTopicOrPartition;
            if !self.failures.get(&partition).is_some_and(is_gone) {
                self.failures.remove(&partition);
            }
        }
        assignment.paused = paused;
        if paused {
            self.due.remove(partition);
        } else {
            self.due.add(partition);
        }
        self.drop_stale_batches();
    }

    /// Returns the partitions that have become due, and due partitions whose owner may have changed in this metadata edition. The caller
    /// must [record](Self::note_owner) their owners.
    pub(crate) fn poll_due(&mut self, now: Duration, edition: u64) -> Vec<PartitionId> {
        let mut due = self.due.poll_changed(now, edition);
        due.retain(|partition| {
            let assignment = self.assignments.get(partition);
            assignment.is_some_and(|it| {
                !it.in_fetch && !it.paused && now >= it.retry_at && it.is_before_end(it.fetch_offset)
            }) && !self.failures.contains_key(partition)
        });
        due
    }

    /// Records the owner of a due partition; `None` if it is unknown.
    pub(crate) fn note_owner(&mut self, partition: PartitionId, owner: Option<NodeShard>) {
        self.due.note_owner(partition, owner);
    }

    /// Returns the shards that own due partitions.
    pub(crate) fn shards_due(&self) -> Vec<NodeShard> {
        self.due.shards()
    }

    /// Builds a fetch request for the due partitions of `shard`, one of the `shards` being read. Returns `None` while enough data from that
    /// shard is buffered. `epoch_of` returns the shard's leader epoch for a partition, or -1 to read whatever a non-leader has.
    pub(crate) fn poll_request(
        &mut self,
        shard: NodeShard,
        shards: usize,
        epoch_of: impl Fn(PartitionId) -> LeaderEpoch,
    ) -> Option<(FetchRequest, Vec<SentFetch>)> {
        // Half of a shard's budget may be buffered and the other half in flight.
        let budget = self.config.prefetch_bytes_max / (2 * shards.max(1) as u32);
        let bytes_max = budget.max(FETCH_BYTES_MIN);
        let held = self.fetched_bytes.get(&shard).copied().unwrap_or(0);
        if held >= bytes_max as usize {
            self.awaiting_capacity.insert(shard, bytes_max as usize);
            return None;
        }
        let mut order = self.due.take(shard);
        let partitions = order.len();
        if partitions == 0 {
            return None;
        }
        let rotation = self.rotations.entry(shard).or_default();
        order.rotate_left(*rotation % partitions);
        let others = order.split_off(partitions.min(FETCH_PARTS_MAX));
        let turn = if others.is_empty() { 1 } else { order.len() };
        *rotation = rotation.wrapping_add(turn);
        others.into_iter().for_each(|partition| self.due.note_owner(partition, Some(shard)));
        let (mut parts, mut sent) = (Vec::with_capacity(order.len()), Vec::with_capacity(order.len()));
        for partition in order {
            let Some(assignment) = self.assignments.get_mut(&partition) else { continue };
            assignment.in_fetch = true;
            let (offset, bytes_max) = match &assignment.search {
                Some(search) => (search.probe(), 1),
                None => (assignment.fetch_offset, bytes_max),
            };
            let leader_epoch = epoch_of(partition);
            parts.push(FetchPart {
                topic: partition.topic,
                partition: partition.index,
                offset,
                bytes_max,
                leader_epoch,
            });
            sent.push(SentFetch { partition, offset, leader_epoch, generation: assignment.generation });
        }
        let request = FetchRequest {
            wait_ms_max: u32::try_from(self.config.fetch_wait.as_millis()).unwrap_or(u32::MAX),
            bytes_min: self.config.fetch_bytes_min,
            bytes_max,
            parts,
        };
        Some((request, sent))
    }

    /// Returns how long a broker may hold a fetch, in addition to the normal request timeout.
    pub(crate) const fn fetch_wait(&self) -> Duration {
        self.config.fetch_wait
    }

    /// Handles a deleted topic: stops reading its partitions and drops their prefetched batches.
    pub(crate) fn handle_topic_gone(&mut self, topic: TopicId, error: &ClientError) {
        let gone: Vec<_> =
            self.assignments.keys().copied().filter(|partition| partition.topic == topic).collect();
        for partition in gone {
            if let Some(assignment) = self.assignments.get_mut(&partition) {
                assignment.generation = self.generation_next;
                self.generation_next += 1;
            }
            // This error is more informative than any failure not yet reported.
            self.failures.insert(partition, error.clone());
            self.due.remove(partition);
        }
        self.drop_stale_batches();
    }

    /// Returns the partitions that no longer exist and have not been reported yet.
    pub(crate) fn lost(&self) -> impl Iterator<Item = (Arc<str>, PartitionIndex)> {
        let is_gone = |error: &ClientError| error.code() == ErrorCode::UnknownTopicOrPartition;
        let lost = self.failures.iter().filter(move |failure| is_gone(failure.1));
        lost.filter_map(|(id, _)| Some((Arc::clone(&self.assignments.get(id)?.topic), id.index)))
    }

    /// Returns the next records or the failure of a partition, or `None` if neither is available.
    pub(crate) fn poll_fetched(&mut self) -> Option<Fetched> {
        if self.opened.is_none()
            && let Some(failed) = self.open_batch()
        {
            return Some(failed);
        }
        let OpenBatch { partition, records, next, high_watermark, .. } = self.opened.take()?;
        self.move_position(partition, next);
        Some(Fetched::Records { records: records.into(), high_watermark })
    }

    /// Returns the next record or the error that stopped a partition, or `None` if neither is available.
    pub(crate) fn poll_record(&mut self) -> Option<Result<Record, ClientError>> {
        if self.opened.is_none()
            && let Some(Fetched::Failed { error, .. }) = self.open_batch()
        {
            return Some(Err(error));
        }
        let opened = self.opened.as_mut()?;
        let record = opened.records.pop_front().expect("closed with its last record");
        let (partition, next) = (opened.partition, opened.next);
        if opened.records.is_empty() {
            self.opened = None;
            self.move_position(partition, next);
        } else {
            self.move_position(partition, record.offset.plus(1));
        }
        Some(Ok(record))
    }

    /// Returns a skipped range of offsets without records in some partition.
    pub(crate) fn poll_skipped(&mut self) -> Option<(Partition, Range<Offset>)> {
        self.skipped.pop_first().map(|(partition, (topic, offsets))| ((topic, partition.index), offsets))
    }

    /// Returns whether records taken since the last call freed space for a waiting fetch.
    pub(crate) fn take_room(&mut self) -> bool {
        let waiting = self.awaiting_capacity.len();
        let held = &self.fetched_bytes;
        self.awaiting_capacity.retain(|shard, below| held.get(shard).is_some_and(|held| held >= below));
        self.awaiting_capacity.len() < waiting
    }

    /// Returns the next retry time after `now`.
    pub(crate) fn deadline(&self, now: Duration) -> Option<Duration> {
        self.due.deadline(now)
    }

    /// Opens the next batch that has records to return. Returns a partition's failure instead, once all its prefetched records are taken.
    fn open_batch(&mut self) -> Option<Fetched> {
        let is_held = |partition| self.fetched.iter().any(|chunk| chunk.partition == partition);
        if let Some(partition) = self.failures.keys().copied().find(|&partition| !is_held(partition)) {
            let error = self.failures.remove(&partition).expect("found above");
            return self.end(partition, error);
        }
        while let Some(chunk) = self.fetched.front_mut() {
            let (partition, generation) = (chunk.partition, chunk.generation);
            let Some(assignment) = self.assignments.get_mut(&partition) else {
                unreachable!("chunks leave with their assignment")
            };
            let wanted = assignment.position.offset;
            let held = chunk.batches.len();
            let read = read_batch(
                &mut chunk.batches,
                &assignment.topic,
                partition.index,
                wanted,
                self.config.decompressed_bytes_max,
            );
            let (taken, high_watermark) = (held - chunk.batches.len(), chunk.high_watermark);
            *self.fetched_bytes.entry(chunk.shard).or_default() -= taken;
            self.batch_bytes_read += taken as u64;
            if chunk.batches.is_empty() {
                self.fetched.pop_front();
            }
            match read.map(|read| assignment.clamp_to_range(read)) {
                // A batch of markers, or of records below the wanted offset, yields no records.
                Ok((next, records)) if records.is_empty() => {
                    let next = next.max(wanted);
                    let before = self.skipped.get(&partition).filter(|(_, before)| before.end == wanted);
                    let from = before.map_or(wanted, |(_, before)| before.start);
                    self.skipped.insert(partition, (Arc::clone(&assignment.topic), from..next));
                    self.move_position(partition, next);
                }
                Ok((next, records)) => {
                    let records = records.into();
                    self.opened = Some(OpenBatch { partition, generation, records, next, high_watermark });
                    return None;
                }
                Err(error) => {
                    let name = Some(format!("{}/{} at offset {wanted}", assignment.topic, partition.index));
                    return self.end(partition, ClientError::Batch { partition: name, error });
                }
            }
        }
        None
    }

    fn move_position(&mut self, partition: PartitionId, offset: Offset) {
        if let Some(assignment) = self.assignments.get_mut(&partition) {
            assignment.position.offset = offset;
        }
    }

    /// Stops reading a partition and returns the failure to report.
    fn end(&mut self, partition: PartitionId, error: ClientError) -> Option<Fetched> {
        let topic = Arc::clone(&self.assignments.get(&partition)?.topic);
        self.unassign(partition);
        Some(Fetched::Failed { topic, partition: partition.index, error })
    }

    /// Drops batches that were fetched for assignments that no longer exist.
    fn drop_stale_batches(&mut self) {
        let (assignments, fetched_bytes) = (&self.assignments, &mut self.fetched_bytes);
        let is_current = |partition: PartitionId, generation| {
            assignments.get(&partition).is_some_and(|assignment| assignment.generation == generation)
        };
        self.opened.take_if(|opened| !is_current(opened.partition, opened.generation));
        self.fetched.retain(|chunk| {
            let current = is_current(chunk.partition, chunk.generation);
            if !current {
                *fetched_bytes.entry(chunk.shard).or_default() -= chunk.batches.len();
            }
            current
        });
    }
}
