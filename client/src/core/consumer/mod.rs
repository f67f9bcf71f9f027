//! Reading partitions from given offsets on: what to fetch next, what has been fetched, records out of batches.

mod config;
mod due;
mod range;
mod record;

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{FetchPart, FetchRequest, FetchResponse, FetchedPart};

pub use self::config::ConsumerConfig;
pub use self::record::{Fetched, Position, Record};

use self::due::Due;
use self::record::{next_offset, read_batch};
use super::Topic;
use super::backoff::Jitter;
use super::group::Partition;
use super::routes::NodeShard;
use crate::error::{ClientError, Fault};

/// Names the fetch of one partition in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentFetch {
    partition: PartitionId,
    offset: Offset,
    /// That of the assignment: an answer to a fetch from before a seek is thrown away.
    generation: u64,
}

/// One consumer: its assignments and what was fetched ahead. Owned by one client.
#[derive(Debug)]
pub(crate) struct Consumer {
    config: ConsumerConfig,
    assignments: BTreeMap<PartitionId, Assignment>,
    due: Due,
    fetched: VecDeque<Chunk>,
    /// The batch whose records are being taken.
    opened: Option<Opened>,
    /// Partitions that are fetched no further.
    failures: BTreeMap<PartitionId, ClientError>,
    /// The last offsets without records that were passed in each partition.
    skipped: BTreeMap<PartitionId, (Arc<str>, Range<Offset>)>,
    /// Bytes fetched and not taken, by the shard they came from.
    fetched_bytes: BTreeMap<NodeShard, usize>,
    /// Shards whose next fetch waits until no more than that is held.
    awaiting_room: BTreeMap<NodeShard, usize>,
    generation_next: u64,
    /// Moves the order of partitions in requests, so that none starves at the end of a full answer. Each shard has its own:
    /// with one for all, shards that are asked in turns could always begin with the same partition.
    rotations: BTreeMap<NodeShard, usize>,
    jitter: Jitter,
    /// Some partition was given an end.
    has_range: bool,
}

#[derive(Debug)]
struct Assignment {
    topic: Arc<str>,
    generation: u64,
    /// Where the next fetch begins.
    fetch_offset: Offset,
    position: Position,
    /// The first offset that is not to be read.
    end: Option<Offset>,
    in_fetch: bool,
    paused: bool,
    /// It was added to its topic just now, and nothing was fetched of it yet: it is read from its first record on, and its
    /// shard may not know of it as soon as others do.
    is_new: bool,
    retry_at: Duration,
    attempts: u32,
}

/// Whole batches of one partition, as they came.
#[derive(Debug)]
struct Chunk {
    partition: PartitionId,
    generation: u64,
    shard: NodeShard,
    high_watermark: Offset,
    batches: Bytes,
}

/// Records out of a batch that are not taken yet; never none.
#[derive(Debug)]
struct Opened {
    partition: PartitionId,
    generation: u64,
    records: VecDeque<Record>,
    /// The offset after the batch.
    next: Offset,
    high_watermark: Offset,
}

/// Partitions in one request, as many as every broker takes: those of a shard that has more take turns.
const FETCH_PARTS_MAX: usize = 16_383;
/// The smallest fetch: below it a long list of shards would fetch in crumbs.
const FETCH_BYTES_MIN: u32 = 64 * 1024;

impl Consumer {
    pub(crate) fn new(config: ConsumerConfig, seed: u64) -> Self {
        Self {
            config,
            assignments: BTreeMap::new(),
            due: Due::default(),
            fetched: VecDeque::new(),
            opened: None,
            failures: BTreeMap::new(),
            skipped: BTreeMap::new(),
            fetched_bytes: BTreeMap::new(),
            awaiting_room: BTreeMap::new(),
            generation_next: 0,
            rotations: BTreeMap::new(),
            jitter: Jitter::new(seed),
            has_range: false,
        }
    }

    /// Where it stands in a partition that it reads.
    pub(crate) fn position(&self, partition: PartitionId) -> Option<Position> {
        self.assignments.get(&partition).map(|assignment| assignment.position)
    }

    /// How far it is behind in each partition of which that is known.
    pub(crate) fn lags(&self) -> impl Iterator<Item = u64> {
        self.assignments.values().filter_map(|assignment| assignment.position.lag())
    }

    /// Reads a partition from `offset` on; one that is read already goes on there (seek).
    pub(crate) fn assign(&mut self, topic: &Topic, partition: PartitionId, offset: Offset) {
        let generation = self.generation_next;
        self.generation_next += 1;
        let paused = self.assignments.get(&partition).is_some_and(|assignment| assignment.paused);
        let assignment = Assignment {
            topic: Arc::clone(&topic.name),
            generation,
            fetch_offset: offset,
            position: Position { offset, high_watermark: None },
            end: None,
            in_fetch: false,
            paused,
            is_new: false,
            retry_at: Duration::ZERO,
            attempts: 0,
        };
        self.assignments.insert(partition, assignment);
        self.failures.remove(&partition);
        self.due.add(partition);
        self.drop_outdated();
    }

    /// Reads a partition that was added just now, unless it is read already.
    pub(crate) fn assign_new(&mut self, topic: &Topic, partition: PartitionId) {
        if self.assignments.contains_key(&partition) {
            return;
        }
        self.assign(topic, partition, Offset::ZERO);
        if let Some(assignment) = self.assignments.get_mut(&partition) {
            assignment.is_new = true;
        }
    }

    /// Reads a partition no further; what was fetched of it is dropped.
    pub(crate) fn unassign(&mut self, partition: PartitionId) {
        self.assignments.remove(&partition);
        self.skipped.remove(&partition);
        self.failures.remove(&partition);
        self.due.remove(partition);
        self.drop_outdated();
    }

    /// Reads nothing any more.
    pub(crate) fn unassign_all(&mut self) {
        self.assignments.clear();
        self.failures.clear();
        self.due = Due::default();
        self.drop_outdated();
    }

    /// Gives out no more of a partition until it is resumed.
    pub(crate) fn set_paused(&mut self, partition: PartitionId, paused: bool) {
        let Some(assignment) = self.assignments.get_mut(&partition) else { return };
        if paused && !assignment.paused {
            // What was fetched ahead would take the room of others meanwhile: it is fetched again.
            assignment.generation = self.generation_next;
            assignment.fetch_offset = assignment.position.offset;
            assignment.in_fetch = false;
            self.generation_next += 1;
            // So is why nothing more came behind that; but nobody fetches from a topic that is gone.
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
        self.drop_outdated();
    }

    /// Partitions that have come to be due, and those that were and may have other owners in this edition of the metadata. Their
    /// owners are to be [noted](Self::note_owner).
    pub(crate) fn poll_due(&mut self, now: Duration, edition: u64) -> Vec<PartitionId> {
        let mut due = self.due.poll_changed(now, edition);
        due.retain(|partition| {
            let assignment = self.assignments.get(partition);
            assignment.is_some_and(|it| {
                !it.in_fetch && !it.paused && now >= it.retry_at && it.reaches(it.fetch_offset)
            }) && !self.failures.contains_key(partition)
        });
        due
    }

    /// Who owns a partition that is due; `None` where that is not known.
    pub(crate) fn note_owner(&mut self, partition: PartitionId, owner: Option<NodeShard>) {
        self.due.note_owner(partition, owner);
    }

    /// Shards that own partitions which are due.
    pub(crate) fn shards_due(&self) -> Vec<NodeShard> {
        self.due.shards()
    }

    /// A request for what is due of `shard`, one of `shards` that are read; `None` while enough of that shard is held.
    /// `epoch_of` tells since when it leads a partition; -1 where it does not, and gives what it has.
    pub(crate) fn poll_request(
        &mut self,
        shard: NodeShard,
        shards: usize,
        epoch_of: impl Fn(PartitionId) -> LeaderEpoch,
    ) -> Option<(FetchRequest, Vec<SentFetch>)> {
        // Half of a shard's share may be held, the other half be under way.
        let share = self.config.prefetch_bytes_max / (2 * shards.max(1) as u32);
        let bytes_max = share.max(FETCH_BYTES_MIN);
        let held = self.fetched_bytes.get(&shard).copied().unwrap_or(0);
        if held >= bytes_max as usize {
            self.awaiting_room.insert(shard, bytes_max as usize);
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
            let offset = assignment.fetch_offset;
            parts.push(FetchPart {
                topic: partition.topic,
                partition: partition.index,
                offset,
                bytes_max,
                leader_epoch: epoch_of(partition),
            });
            sent.push(SentFetch { partition, offset, generation: assignment.generation });
        }
        let request = FetchRequest {
            wait_ms_max: u32::try_from(self.config.fetch_wait.as_millis()).unwrap_or(u32::MAX),
            bytes_min: self.config.fetch_bytes_min,
            bytes_max,
            parts,
        };
        Some((request, sent))
    }

    /// How long a broker may take to answer a fetch, on top of what any request may take.
    pub(crate) const fn fetch_wait(&self) -> Duration {
        self.config.fetch_wait
    }

    /// The broker answered a fetch. Returns the partitions whose owner has to be asked for again.
    ///
    /// # Errors
    /// When the answer does not fit the request.
    pub(crate) fn handle_answer(
        &mut self,
        now: Duration,
        shard: NodeShard,
        sent: &[SentFetch],
        answer: &FetchResponse,
        mut payload: Bytes,
    ) -> Result<Vec<PartitionId>, ClientError> {
        let lengths: u64 = answer.parts.iter().map(|part| u64::from(part.length)).sum();
        if answer.parts.len() != sent.len() || lengths != payload.len() as u64 {
            self.handle_lost(now, sent);
            return Err(ClientError::Protocol { violation: "a fetch answer that does not fit its request" });
        }
        let mut moved = Vec::new();
        for (sent, part) in sent.iter().zip(&answer.parts) {
            let batches = payload.split_to(part.length as usize);
            moved.extend(self.handle_part(now, shard, *sent, part, batches));
        }
        Ok(moved)
    }

    /// The broker refused a fetch as a whole.
    pub(crate) fn handle_refused(&mut self, now: Duration, sent: &[SentFetch], error: &ClientError) {
        for sent in sent {
            self.handle_error(now, *sent, error.clone());
        }
    }

    /// The connection was lost before the answer: everything is fetched again.
    pub(crate) fn handle_lost(&mut self, now: Duration, sent: &[SentFetch]) {
        for sent in sent {
            if let Some(assignment) = self.current(*sent) {
                assignment.in_fetch = false;
                assignment.retry_at = now;
                self.due.add_at(now, sent.partition);
            }
        }
    }

    /// The topic is gone: its partitions are read no further, and what was fetched of them is dropped.
    pub(crate) fn handle_topic_gone(&mut self, topic: TopicId, error: &ClientError) {
        let gone: Vec<_> =
            self.assignments.keys().copied().filter(|partition| partition.topic == topic).collect();
        for partition in gone {
            if let Some(assignment) = self.assignments.get_mut(&partition) {
                assignment.generation = self.generation_next;
                self.generation_next += 1;
            }
            // Says more than any failure that is not told yet.
            self.failures.insert(partition, error.clone());
            self.due.remove(partition);
        }
        self.drop_outdated();
    }

    /// Partitions that are there no more, which is not told yet.
    pub(crate) fn lost(&self) -> impl Iterator<Item = (Arc<str>, PartitionIndex)> {
        let is_gone = |error: &ClientError| error.code() == ErrorCode::UnknownTopicOrPartition;
        let lost = self.failures.iter().filter(move |failure| is_gone(failure.1));
        lost.filter_map(|(id, _)| Some((Arc::clone(&self.assignments.get(id)?.topic), id.index)))
    }

    /// The next records, or a partition that is read no further; `None` when nothing is there.
    pub(crate) fn poll_fetched(&mut self) -> Option<Fetched> {
        if self.opened.is_none()
            && let Some(failed) = self.open_batch()
        {
            return Some(failed);
        }
        let Opened { partition, records, next, high_watermark, .. } = self.opened.take()?;
        self.move_position(partition, next);
        Some(Fetched::Records { records: records.into(), high_watermark })
    }

    /// The next record, or why a partition is read no further; `None` when nothing is there.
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

    /// Offsets without records that were passed in some partition.
    pub(crate) fn poll_skipped(&mut self) -> Option<(Partition, Range<Offset>)> {
        self.skipped.pop_first().map(|(partition, (topic, offsets))| ((topic, partition.index), offsets))
    }

    /// Whether what was taken since the last call made room for a fetch that waits for it.
    pub(crate) fn take_room(&mut self) -> bool {
        let waiting = self.awaiting_room.len();
        let held = &self.fetched_bytes;
        self.awaiting_room.retain(|shard, below| held.get(shard).is_some_and(|held| held >= below));
        self.awaiting_room.len() < waiting
    }

    /// When time alone changes something after `now`.
    pub(crate) fn deadline(&self, now: Duration) -> Option<Duration> {
        self.due.deadline(now)
    }

    /// Opens the next batch that has records to give. Returns a partition that is read no further instead, once all that
    /// was fetched of it is taken.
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
            if chunk.batches.is_empty() {
                self.fetched.pop_front();
            }
            match read.map(|read| assignment.within(read)) {
                // A batch of markers or of records below the wanted offset gives none.
                Ok((next, records)) if records.is_empty() => {
                    let next = next.max(wanted);
                    let before = self.skipped.get(&partition).filter(|(_, before)| before.end == wanted);
                    let from = before.map_or(wanted, |(_, before)| before.start);
                    self.skipped.insert(partition, (Arc::clone(&assignment.topic), from..next));
                    self.move_position(partition, next);
                }
                Ok((next, records)) => {
                    let records = records.into();
                    self.opened = Some(Opened { partition, generation, records, next, high_watermark });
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

    /// Reads a partition no further, and tells so.
    fn end(&mut self, partition: PartitionId, error: ClientError) -> Option<Fetched> {
        let topic = Arc::clone(&self.assignments.get(&partition)?.topic);
        self.unassign(partition);
        Some(Fetched::Failed { topic, partition: partition.index, error })
    }

    fn handle_part(
        &mut self,
        now: Duration,
        shard: NodeShard,
        sent: SentFetch,
        part: &FetchedPart,
        batches: Bytes,
    ) -> Option<PartitionId> {
        if part.error == ErrorCode::OffsetOutOfRange.number()
            && let Some(assignment) = self.current(sent).filter(|assignment| assignment.is_new)
            && part.log_start > sent.offset
        {
            // Its first records have gone meanwhile.
            (assignment.fetch_offset, assignment.position.offset) = (part.log_start, part.log_start);
            assignment.in_fetch = false;
            self.due.add(sent.partition);
            return None;
        }
        if part.error != 0 {
            return self.handle_error(now, sent, ClientError::refused(part.error, String::new()));
        }
        self.due.add(sent.partition);
        let assignment = self.current(sent)?;
        assignment.in_fetch = false;
        assignment.is_new = false;
        assignment.attempts = 0;
        assignment.position.high_watermark = Some(part.high_watermark);
        if batches.is_empty() {
            return None;
        }
        let batches = assignment.needed(batches);
        match next_offset(&batches, sent.offset) {
            Ok(next) => {
                assignment.fetch_offset = next;
                *self.fetched_bytes.entry(shard).or_default() += batches.len();
                self.fetched.push_back(Chunk {
                    partition: sent.partition,
                    generation: sent.generation,
                    shard,
                    high_watermark: part.high_watermark,
                    batches,
                });
            }
            Err(error) => self.fail(sent.partition, error),
        }
        None
    }

    fn handle_error(&mut self, now: Duration, sent: SentFetch, error: ClientError) -> Option<PartitionId> {
        let attempts = self.current(sent)?.attempts;
        let delay = self.jitter.delay(attempts);
        let assignment = self.current(sent)?;
        assignment.in_fetch = false;
        let is_unheard_of = assignment.is_new && error.code() == ErrorCode::UnknownTopicOrPartition;
        // A node whose storage failed stops; its records are there after the restart.
        let will_pass = is_unheard_of || error.code() == ErrorCode::StorageFailed;
        if error.fault() == Fault::Retriable || will_pass {
            assignment.retry_at = now + delay;
            assignment.attempts += 1;
            self.due.add_at(now + delay, sent.partition);
            return Some(sent.partition);
        }
        let error = match error {
            ClientError::Refused { code, message } => {
                let (topic, index, offset) = (&assignment.topic, sent.partition.index, sent.offset);
                let message = match code {
                    ErrorCode::OffsetOutOfRange => format!("{topic}/{index} does not hold offset {offset}"),
                    ErrorCode::PartitionDamaged => format!(
                        "{topic}/{index} is damaged at offset {offset}: the broker's log says where; records further on \
                         may be readable from their own offset"
                    ),
                    _ => message,
                };
                ClientError::Refused { code, message }.naming_topic(topic)
            }
            other => other,
        };
        // What the client knows of the topic is out of date then.
        let is_unknown = error.code() == ErrorCode::UnknownTopicOrPartition;
        self.fail(sent.partition, error);
        is_unknown.then_some(sent.partition)
    }

    /// The assignment that a fetch was made for, unless it is another one by now.
    fn current(&mut self, sent: SentFetch) -> Option<&mut Assignment> {
        self.assignments
            .get_mut(&sent.partition)
            .filter(|assignment| assignment.generation == sent.generation)
    }

    /// Nothing more of a partition can be fetched: told behind what was.
    fn fail(&mut self, partition: PartitionId, error: ClientError) {
        self.failures.entry(partition).or_insert(error);
    }

    /// Drops what was fetched for assignments that are no more.
    fn drop_outdated(&mut self) {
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
