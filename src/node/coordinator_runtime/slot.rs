//! A coordinator slot: loads one partition of an internal topic, and appends to it.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Partition;
use ringmain_shard::partition::producers::NewProducerPolicy;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, ProduceOutcome, Read, Store, Terms, Until};
use ringmain_shard::time::Mono;
use ringmain_wire::batch::{BatchHeader, Batches, CoordinatorPosition};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};

use super::StateMachine;
use crate::host::mail::Mail;
use crate::host::requests::{Requests, Waiting, ticket};

/// The delay before a read or an append is retried.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Identifies one tenure of a slot, so that operations started for it are ignored by the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotId {
    pub(crate) partition: PartitionIndex,
    pub(crate) number: u64,
}

/// A partition that this shard leads, and the state of its coordinator.
#[derive(Debug)]
pub(crate) struct Slot<S> {
    pub(crate) id: SlotId,
    pub(crate) partition: PartitionId,
    pub(super) epoch: LeaderEpoch,
    pub(crate) phase: Phase,
    pub(crate) state: S,
    /// When to poll the slot again.
    pub(crate) resume: Option<Mono>,
    /// Whether no other replica can take over if this one is damaged.
    pub(super) is_sole_replica: bool,
    has_met_damage: bool,
}

#[derive(Debug)]
pub(crate) enum Phase {
    Loading(Cursor),
    Serving,
    /// The partition cannot be read.
    Failed,
}

/// The progress of loading a partition.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The offset after the last applied batch.
    next: Option<Offset>,
    /// The log end offset to load up to. Previous coordinators wrote the records before it, and all of them apply once they are committed.
    end: Option<Offset>,
    /// Batches that have been read but not applied yet.
    unapplied: VecDeque<Bytes>,
    /// A segment read is in flight.
    is_reading: bool,
    /// A segment read has failed for lack of file descriptors or memory, and must be retried after a delay.
    must_back_off: bool,
}

/// The next step in loading a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadStep {
    /// Read from this offset.
    Read(Offset),
    /// The next record is not committed yet. A retry is scheduled.
    AwaitCommit,
    /// All records are applied. `is_empty` if there were none.
    Done { is_empty: bool },
}

/// A coordinator's access to its partition.
pub(crate) struct Log<'a> {
    pub(crate) store: &'a mut Store,
    pub(crate) requests: &'a mut Requests,
    pub(crate) partition: PartitionId,
}

impl Log<'_> {
    /// Appends a coordinator's batch. If the outcome is `Waiting`, `pending` completes when the batch is committed or has failed.
    pub(crate) fn append(
        &mut self,
        batch: &[u8],
        enrolled: Option<CoordinatorPosition>,
        pending: Waiting,
    ) -> ProduceOutcome {
        let header = BatchHeader::parse(batch).expect("a coordinator's own batch parses");
        let number = self.requests.insert(pending);
        let terms = Terms { until: Until::Committed, newcomers: NewProducerPolicy::AtZero, enrolled };
        let outcome = self.store.produce_with_terms(
            terms,
            self.partition,
            (&header, batch),
            None,
            Some(ticket(number, 0)),
        );
        if outcome != ProduceOutcome::Waiting {
            self.requests.remove(number);
        }
        outcome
    }
}

impl<S: StateMachine> Slot<S> {
    /// Creates a slot that has not loaded anything yet and is due immediately. Without `end`, it loads up to the log end at its first step.
    pub(crate) fn new(seq: u64, log: PartitionId, epoch: LeaderEpoch, state: S, end: Option<Offset>) -> Self {
        let id = SlotId { partition: log.index, number: seq };
        let cursor = Cursor { end, ..Cursor::default() };
        Self {
            id,
            partition: log,
            epoch,
            phase: Phase::Loading(cursor),
            state,
            resume: Some(Mono(0)),
            is_sole_replica: false,
            has_met_damage: false,
        }
    }

    /// Returns whether the slot has failed at damage that only an operator can remove.
    pub(crate) const fn is_damaged(&self) -> bool {
        self.has_met_damage && self.is_sole_replica
    }

    pub(crate) fn is_loading(&self) -> bool {
        matches!(self.phase, Phase::Loading(_))
    }

    /// Returns the next step, or `None` if the slot has to wait or is not loading. An error in `log` fails the slot.
    pub(crate) fn next_step(&mut self, now: Mono, log: Result<&Partition, Reason>) -> Option<LoadStep> {
        let Phase::Loading(cursor @ Cursor { is_reading: false, .. }) = &mut self.phase else { return None };
        if !cursor.unapplied.is_empty() {
            self.yield_now(now);
            return None;
        }
        if core::mem::take(&mut cursor.must_back_off) {
            self.resume = Some(now + RETRY_AFTER);
            return None;
        }
        let Ok(log) = log else {
            self.fail(&log.err()?);
            return None;
        };
        let from = cursor.next.unwrap_or(log.log_start()).max(log.log_start());
        if from >= *cursor.end.get_or_insert(log.end()) {
            Some(LoadStep::Done { is_empty: cursor.next.is_none() })
        } else if from >= log.high_watermark() {
            self.resume = Some(now + RETRY_AFTER);
            Some(LoadStep::AwaitCommit)
        } else {
            Some(LoadStep::Read(from))
        }
    }

    /// Schedules the slot for the next event loop iteration.
    pub(crate) fn yield_now(&mut self, now: Mono) {
        self.resume = Some(Mono(now.0 + 1));
    }

    /// Reads one chunk from memory and returns `true`, or starts a segment read whose result goes to [`Self::handle_read`].
    pub(crate) fn read(&mut self, log: &mut Log<'_>, from: Offset, effects: &mut Effects<Mail>) -> bool {
        let Phase::Loading(cursor) = &mut self.phase else { return false };
        let (id, mut batches) = (log.partition, Vec::new());
        match log.store.read(id, from, S::CHUNK_BYTES, true, &mut batches) {
            Ok(Read::Given(_)) => {
                cursor.unapplied.extend(batches);
                return true;
            }
            Ok(Read::InSegment) => {
                let number = log.requests.insert(S::PENDING_READ(self.id));
                (cursor.is_reading, self.resume) = (true, None);
                let started = log.store.read_segment(ticket(number, 0), id, from, S::CHUNK_BYTES, effects);
                if let Err(reason) = started {
                    log.requests.remove(number);
                    self.fail(&reason);
                }
            }
            Err(reason) => self.fail(&reason),
        }
        false
    }

    /// Handles the result of a segment read.
    pub(crate) fn handle_read(&mut self, result: Result<Found, Reason>) {
        let Phase::Loading(cursor) = &mut self.phase else { return };
        cursor.is_reading = false;
        match result {
            Ok(Found::Batches(bytes)) => cursor.unapplied.push_back(bytes),
            // The read is retried.
            Ok(Found::Moved) => {}
            Ok(other) => unreachable!("wanted batches and found {other:?}"),
            Err(Reason::OverBudget) => cursor.must_back_off = true,
            Err(reason) => {
                self.has_met_damage = reason == Reason::PartitionDamaged;
                self.fail(&reason);
            }
        }
    }

    /// Applies the batches that have been read, as far as the budget permits.
    pub(crate) fn apply(&mut self, context: &mut S::Context) {
        let Phase::Loading(cursor) = &mut self.phase else { return };
        while S::has_budget(context)
            && let Some(chunk) = cursor.unapplied.front_mut()
        {
            match Batches::new(chunk).next() {
                None => drop(cursor.unapplied.pop_front()),
                Some(Err(error)) => return self.fail(&error),
                Some(Ok((header, batch))) => match self.state.apply(context, &header, batch) {
                    Ok(false) => {}
                    Ok(true) => {
                        cursor.next = Some(header.next_offset());
                        chunk.advance(batch.len());
                    }
                    Err(problem) => return self.fail(&problem),
                },
            }
        }
    }

    /// Stops loading. The coordinator is unavailable until the slot is reopened.
    fn fail(&mut self, problem: &dyn core::fmt::Display) {
        let index = self.id.partition;
        tracing::error!(%index, "{} are unavailable, because their partition of {} cannot be read: {problem}", S::SUBJECT, S::TOPIC);
        self.phase = Phase::Failed;
    }
}
