//! Tests a [`Leader`] against a log and a coordinator in memory.

mod model;
mod ordering;
mod traps;

use std::time::Duration;

use bytes::Bytes;
use ringmain_base::time::{Mono, Now};
use ringmain_metadata::share_settings::{BackoffMode, ShareSettings};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordReader};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};
use ringmain_wire::native::queues::{AcknowledgeType, Acknowledgement, QueueError};
use ringmain_wire::peer::queues::{
    Acquire, CoordinatorOperation, LeaderOperation, LoadedState, ShareReply, ShareSnapshot, ShareTimer,
};

use crate::{Effect, Environment, Event, Key, Leader, LogState, ReadResult};

#[derive(Default)]
struct Log {
    settings: ShareSettings,
    batches: Vec<Bytes>,
    start: Offset,
    end: Offset,
    is_compacted: bool,
    epoch: LeaderEpoch,
    epoch_starts: Vec<(LeaderEpoch, Offset)>,
    is_follower: bool,
    has_stale_metadata: bool,
    is_damaged: bool,
    is_transferring: bool,
    uncommitted: i64,
    has_default_letter_topic: bool,
}

impl Environment for Log {
    fn settings(&self, _: &str) -> ShareSettings {
        self.settings.clone()
    }

    fn log(&self, _: PartitionId, _: bool) -> Result<LogState<'_>, QueueError> {
        let &Self { start, end, epoch, ref epoch_starts, .. } = self;
        let is_metadata_current = !self.has_stale_metadata;
        let log = LogState {
            originals: None,
            is_encrypted: false,
            is_read_only: false,
            topic: "jobs",
            topic_partitions: 1,
            epoch,
            epoch_starts,
            start,
            reported_start: Default::default(),
            is_compacted: self.is_compacted,
            readable_end: end,
            high_watermark: Offset(end.0 - self.uncommitted),
            is_damaged: self.is_damaged,
            is_transferring: self.is_transferring,
            end,
            is_metadata_current,
        };
        if self.is_follower { Err(QueueError::NotLeader) } else { Ok(log) }
    }

    fn dead_letter_target(
        &self,
        source: PartitionId,
        topic: Option<&str>,
    ) -> Result<Option<(PartitionId, usize)>, String> {
        Ok((topic.is_some() || self.has_default_letter_topic).then_some((source, 4096)))
    }
}

#[derive(Default)]
struct World {
    log: Log,
    leader: Leader,
    time: Mono,
    stored: Option<ShareSnapshot>,
    timers: Vec<ShareTimer>,
    delivered_bytes: usize,
    is_coordinator_down: bool,
    is_controller_down: bool,
    read_failure: Option<fn() -> ReadResult>,
    letters: Vec<Bytes>,
    /// Whether the dead-letter topic refuses batches with a record that has no key, as a compacted one does.
    needs_keys: bool,
    /// Reads at the end of the log.
    waiting_reads: Vec<Effect>,
    replies: SortedMap<u64, ShareReply>,
    last_ticket: u64,
}

impl World {
    /// Returns a world in which a released record is available at once.
    fn without_backoff() -> Self {
        let mut world = Self::default();
        world.log.settings.backoff = BackoffMode::Off;
        world
    }

    fn now(&self) -> Now {
        Now { mono: self.time, wall: TimestampMs((self.time.0 / 1_000_000).cast_signed()) }
    }

    fn produce(&mut self, records: u32) {
        let mut builder = BatchBuilder::new(Codec::None);
        (0..records).for_each(|_| builder.append(TimestampMs(0), None, Some(b"job"), &[]));
        let mut batch = builder.finish().unwrap().to_vec();
        batch[..8].copy_from_slice(&self.log.end.0.to_be_bytes());
        self.log.batches.push(batch.into());
        self.log.end = self.log.end.plus(records);
        self.pass(Duration::ZERO);
    }

    /// Leads again after another replica has.
    fn elect(&mut self) {
        self.log.epoch.0 += 1;
        self.begin_epoch();
    }

    /// Elects a leader after a crash of the last one, whose locks were too young to be stored.
    fn elect_without_locks(&mut self) {
        self.leader = Leader::default();
        self.timers.retain(|timer| timer.holder.is_none());
        self.elect();
    }

    fn begin_epoch(&mut self) {
        self.log.epoch.0 += 1;
        self.log.epoch_starts.push((self.log.epoch, self.log.end));
    }

    /// Advances the time, and executes effects until none is left.
    fn pass(&mut self, span: Duration) {
        self.time = self.time + span;
        while self.leader.handle_time(self.now(), &self.log) {}
        core::mem::take(&mut self.waiting_reads).into_iter().for_each(|read| self.execute(read));
        while let Some(effect) = self.leader.poll_effect() {
            self.execute(effect);
        }
    }

    fn execute(&mut self, effect: Effect) {
        let (handle, event) = match effect {
            Effect::Respond(ticket, reply) => return assert_eq!(self.replies.insert(ticket, reply), None),
            Effect::Deliver { ticket, ranges, batches, .. } => {
                self.delivered_bytes += batches.iter().map(Bytes::len).sum::<usize>();
                return self.execute(Effect::Respond(ticket, ShareReply::Acquired(ranges)));
            }
            Effect::Store(handle, operation) => (handle, Event::Stored(self.store(operation))),
            Effect::Read { from, .. } if from >= self.log.end => return self.waiting_reads.push(effect),
            Effect::Read { handle, from, .. } if from < self.log.start => {
                (handle, Event::Read(from, ReadResult::RemovedBelow(self.log.start)))
            }
            Effect::Read { handle, from, .. } if let Some(failure) = self.read_failure => {
                (handle, Event::Read(from, failure()))
            }
            Effect::Read { handle, from, .. } => {
                let first = self
                    .log
                    .batches
                    .partition_point(|batch| BatchHeader::parse(batch).unwrap().next_offset() <= from);
                (handle, Event::Read(from, ReadResult::Batches(self.log.batches[first..].concat().into())))
            }
            Effect::CreateDeadLetterTopic(handle) if self.is_controller_down => {
                (handle, Event::Created(Err("no controller".to_owned())))
            }
            Effect::CreateDeadLetterTopic(handle) => {
                self.log.has_default_letter_topic = true;
                (handle, Event::Created(Ok(())))
            }
            Effect::FindTime(handle, _) => (handle, Event::FoundTime(Ok(None))),
            Effect::Append(handle, _, batch)
                if self.needs_keys
                    && RecordReader::new(&batch, 1 << 20)
                        .unwrap()
                        .records()
                        .any(|it| it.unwrap().key.is_none()) =>
            {
                (handle, Event::Appended(ShareReply::Refused("no key".to_owned())))
            }
            Effect::Append(handle, _, batch) => {
                self.letters.push(batch);
                (handle, Event::Appended(ShareReply::Done))
            }
        };
        self.leader.handle_event(self.now(), &self.log, &handle, event);
    }

    fn store(&mut self, operation: CoordinatorOperation) -> ShareReply {
        let stored = |state| ShareReply::Stored { token: 1, state, spans_nodes: false };
        match operation {
            _ if self.is_coordinator_down => QueueError::NotLeader.into(),
            CoordinatorOperation::LoadState(load) => match self.stored.clone().or(load.initial) {
                Some(state) => {
                    let timers = self.timers.clone();
                    ShareReply::Loaded(Box::new(LoadedState { token: 1, state, timers, spans_nodes: false }))
                }
                None => QueueError::UnknownGroup.into(),
            },
            CoordinatorOperation::SaveState(save) => {
                if save.state.is_some() {
                    (self.stored, self.timers) = (save.state, save.timers);
                }
                stored(None)
            }
            CoordinatorOperation::Client(_)
            | CoordinatorOperation::BeginAtStart
            | CoordinatorOperation::CopyProgress(_)
            | CoordinatorOperation::Load { .. }
            | CoordinatorOperation::Write { .. } => {
                unreachable!("leaders send no such request")
            }
        }
    }

    /// Sends a request, and returns its ticket.
    fn send(&mut self, operation: LeaderOperation) -> u64 {
        self.last_ticket += 1;
        let key = Key { partition: PartitionId::default(), group: "workers".into() };
        self.leader.handle_request(self.now(), &self.log, self.last_ticket, &key, operation);
        self.pass(Duration::ZERO);
        self.last_ticket
    }

    fn start_fetch(&mut self, member: &str, records_max: u32, wait_ms: u32) -> u64 {
        let member = member.to_owned();
        self.send(LeaderOperation::Acquire(Acquire {
            member,
            records_max,
            wait_ms,
            bytes_max: u32::MAX,
            prefers_earliest: true,
            ..Acquire::default()
        }))
    }

    /// Returns the offsets and delivery counts that a fetch has acquired.
    fn acquired(&self, ticket: u64) -> Vec<(i64, u16)> {
        let Some(ShareReply::Acquired(ranges)) = self.replies.get(&ticket) else {
            panic!("{:?}", self.replies.get(&ticket))
        };
        ranges
            .iter()
            .flat_map(|range| (range.first.0..=range.last.0).map(|offset| (offset, range.delivery_count)))
            .collect()
    }

    fn fetch(&mut self, member: &str, records_max: u32) -> Vec<(i64, u16)> {
        let ticket = self.start_fetch(member, records_max, 0);
        self.acquired(ticket)
    }

    /// Acknowledges offsets, and returns the reply if there is one yet.
    fn acknowledge(&mut self, member: &str, offsets: &[i64], kind: AcknowledgeType) -> Option<ShareReply> {
        let ranges = offsets
            .iter()
            .map(|&offset| Acknowledgement { first: Offset(offset), last: Offset(offset), kind })
            .collect();
        let ticket =
            self.send(LeaderOperation::Acknowledge { member: member.to_owned(), ranges, is_last: false });
        self.replies.remove(&ticket)
    }
}
