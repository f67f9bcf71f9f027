//! The schedules of one partition on its leader.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ringmain_keys::{Change, Entry, Index, Log, due_time};
use ringmain_shard::time::{Mono, Now, earliest};
use ringmain_wire::batch::{BatchError, Batches, DECOMPRESSED_BYTES_MAX, RecordReader};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::batches::{Due, Route, Schedule};

/// The memory of a schedule, besides that of its key in the index.
const SCHEDULE_BYTES: usize = 32;
/// A round reads up to this many records, bytes and batches, and then delivers them together.
const ROUND_RECORDS: usize = 256;
const ROUND_BYTES: usize = 1 << 20;
const ROUND_READS: usize = 8;
/// The most bytes between being read and getting their tombstones.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How often it checks for something that comes without an event.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A failure is reported once the oldest schedule is this late, since most pass with the next election.
const REPORTED_AFTER_MS: u64 = 5_000;

/// What a scheduler sees of its shard.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The time. Its wall clock must not have jumped ahead.
    pub now: Now,
    /// The partition's index, which must cover the whole log.
    pub index: &'a Index,
    /// The partition.
    pub log: &'a dyn Log,
    /// The target.
    pub route: Route<'a>,
    /// Whether the shard has memory for another round.
    pub has_room: bool,
}

/// What a scheduler needs done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Read the batch with this offset, for [`Scheduler::handle_read`].
    Read(Offset),
    /// Confirm leadership and wait until the log is committed up to this offset, for [`Scheduler::handle_confirmed`].
    Confirm(Offset),
    /// Append a batch to the target, for [`Scheduler::handle_delivered`] with this number.
    Deliver(u64, PartitionId, Bytes),
    /// Append a batch to the scheduler's own partition before any other, or call [`Scheduler::handle_tombstones_refused`].
    Tombstones(Bytes),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Collecting,
    Reading(Entry),
    Confirming,
    Confirmed,
}

/// The state machine.
#[derive(Debug, Default)]
pub struct Scheduler {
    /// Every schedule is in one of these two. Those that have begun are also in one of the collections below.
    waiting: BTreeSet<Entry>,
    begun: BTreeSet<Entry>,
    phase: Phase,
    round: Vec<Due>,
    reads: usize,
    deliveries: SortedMap<u64, Vec<Schedule>>,
    last_delivery: u64,
    /// Those that lack only their tombstones, and when to try those next.
    delivered: VecDeque<Schedule>,
    tombstones_at: Mono,
    /// Those that have failed, and when to try some of them next.
    retries: VecDeque<Entry>,
    retry_at: Mono,
    /// Whether any has failed since the last retries.
    has_failed: bool,
    in_flight_bytes: usize,
    problem: Option<String>,
}

impl Scheduler {
    /// Returns the number of schedules without a tombstone.
    pub fn pending(&self) -> usize {
        self.waiting.len() + self.begun.len()
    }

    /// Returns their approximate memory.
    pub fn bytes(&self) -> usize {
        self.pending() * SCHEDULE_BYTES
    }

    /// Returns the size of the records that are being delivered.
    pub const fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Returns for how long the oldest schedule has been due.
    pub fn late_ms(&self, now: TimestampMs) -> u64 {
        let oldest = self.waiting.first().into_iter().chain(self.begun.first()).min();
        oldest.and_then(|entry| u64::try_from(now.get() - entry.due.get()).ok()).unwrap_or(0)
    }

    /// Returns why schedules are late.
    pub fn problem(&self, now: TimestampMs) -> Option<&str> {
        self.problem.as_deref().filter(|_| self.late_ms(now) >= REPORTED_AFTER_MS)
    }

    /// Follows a change of the index.
    pub fn handle_change(&mut self, change: Change) {
        match change {
            Change::Added(entry) => self.waiting.insert(entry),
            Change::Removed(entry) => self.begun.remove(&entry) || self.waiting.remove(&entry),
        };
    }

    /// Takes the next steps. Returns when to call it again, unless an event or a change comes first.
    pub fn poll(&mut self, cx: &Context<'_>, effects: &mut Vec<Effect>) -> Option<Mono> {
        self.poll_tombstones(cx, effects);
        if self.phase == Phase::Confirmed {
            self.deliver(cx, effects);
        }
        let round = (self.phase == Phase::Collecting).then(|| self.collect(cx, effects)).flatten();
        earliest([round, (!self.delivered.is_empty()).then_some(self.tombstones_at)])
    }

    /// Handles the result of [`Effect::Read`]: a batch, or why there is none.
    pub fn handle_read(&mut self, now: Now, result: Result<&[u8], String>) {
        let Phase::Reading(wanted) = core::mem::take(&mut self.phase) else {
            unreachable!("a read ends once")
        };
        let result = result
            .and_then(|batch| self.take_due(now.wall, wanted.offset, batch).map_err(|it| it.to_string()));
        if self.waiting.remove(&wanted) {
            self.begun.insert(wanted);
            self.retries.push_back(wanted);
            let cause = result.err().unwrap_or_else(|| "it is not in the log".to_owned());
            self.fail(
                now.mono,
                [],
                format!("the schedule at offset {} cannot be read: {cause}", wanted.offset),
            );
        }
    }

    /// Handles the result of [`Effect::Confirm`].
    pub fn handle_confirmed(&mut self, now: Mono, is_confirmed: bool) {
        self.phase = Phase::Confirmed;
        if !is_confirmed {
            let round = core::mem::take(&mut self.round).into_iter().map(|it| it.schedule);
            self.fail(now, round, "most replicas of the schedules do not respond".to_owned());
        }
    }

    /// Handles the result of [`Effect::Deliver`]. Returns the number of delivered records.
    pub fn handle_delivered(&mut self, now: Mono, number: u64, result: Result<(), String>) -> usize {
        let schedules = self.deliveries.remove(&number).expect("a delivery ends once");
        if let Err(cause) = result {
            let problem = format!(
                "the target has not taken the schedule at offset {}: {cause}",
                schedules[0].entry.offset
            );
            self.fail(now, schedules, problem);
            return 0;
        }
        let count = schedules.len();
        self.delivered.extend(schedules);
        self.tombstones_at = now;
        count
    }

    /// Handles the rejection of [`Effect::Tombstones`]. Their records are not delivered again meanwhile.
    pub fn handle_tombstones_refused(&mut self, now: Mono, cause: &str) {
        // If the first is too large, it must not hold up the others.
        self.delivered.rotate_left(self.delivered.len().min(1));
        self.tombstones_at = now + RETRY_DELAY;
        self.problem = Some(format!("delivered schedules cannot be removed: {cause}"));
    }

    fn poll_tombstones(&mut self, cx: &Context<'_>, effects: &mut Vec<Effect>) {
        if cx.now.mono < self.tombstones_at {
            return;
        }
        // The others have their tombstones, or have been replaced.
        self.delivered.retain(|it| {
            let is_latest = self.begun.contains(&it.entry);
            self.in_flight_bytes -= if is_latest { 0 } else { it.bytes };
            is_latest
        });
        // A tombstone would also remove what an open transaction has scheduled.
        let unlocked = self.delivered.iter().filter(|it| cx.index.locked_since(&it.key).is_none());
        match cx.route.tombstones(unlocked.take(4 * ROUND_RECORDS), cx.now.wall) {
            Some(batch) => effects.push(Effect::Tombstones(batch)),
            None => self.tombstones_at = cx.now.mono + RETRY_DELAY,
        }
    }

    fn collect(&mut self, cx: &Context<'_>, effects: &mut Vec<Effect>) -> Option<Mono> {
        let Now { mono, wall } = cx.now;
        // Retries give way to first attempts, so that failing schedules do not hold up the others.
        let is_idle = self.round.is_empty() && self.waiting.first().is_none_or(|it| it.due > wall);
        if self.retries.is_empty() {
            self.problem.take_if(|_| is_idle && self.begun.is_empty());
        } else if mono >= self.retry_at + if is_idle { Duration::ZERO } else { 4 * RETRY_DELAY } {
            let retried = self.retries.drain(..self.retries.len().min(ROUND_RECORDS));
            self.waiting.extend(retried.filter(|entry| self.begun.remove(entry)));
            (self.retry_at, self.has_failed) = (mono + POLL_INTERVAL, false);
        }
        let has_room = cx.has_room && self.in_flight_bytes < IN_FLIGHT_BYTES_MAX;
        let is_full = self.reads >= ROUND_READS
            || self.round.len() >= ROUND_RECORDS
            || self.round_bytes() >= ROUND_BYTES;
        let due = self.waiting.iter().take_while(|it| it.due <= wall);
        let next = due.take(ROUND_RECORDS).find(|it| it.offset < cx.log.high_watermark());
        if let Some(&entry) = next.filter(|_| has_room && (!is_full || self.round.is_empty())) {
            (self.phase, self.reads) = (Phase::Reading(entry), self.reads + 1);
            effects.push(Effect::Read(entry.offset));
            None
        } else if let Some(last) = self.round.last() {
            (self.phase, self.reads) = (Phase::Confirming, 0);
            effects.push(Effect::Confirm(cx.index.visible_at(Some(last.schedule.entry))));
            None
        } else {
            let wait = |entry: &Entry| match u64::try_from(entry.due.get() - wall.get()) {
                // The wall clock may be set meanwhile.
                Ok(ms @ 1..) => Duration::from_millis(ms.min(1_000)),
                _ => POLL_INTERVAL,
            };
            let retry = (!self.retries.is_empty()).then(|| self.retry_at.max(mono + POLL_INTERVAL));
            earliest([self.waiting.first().map(|entry| mono + wait(entry)), retry])
        }
    }

    fn round_bytes(&self) -> usize {
        self.round.iter().map(|it| it.schedule.bytes).sum()
    }

    /// Adds the due records of the first batch to the round, from `from` on.
    fn take_due(&mut self, now: TimestampMs, from: Offset, batches: &[u8]) -> Result<(), BatchError> {
        let Some((header, batch)) = Batches::new(batches).next().transpose()? else { return Ok(()) };
        let (reader, mut bytes) = (RecordReader::new(batch, DECOMPRESSED_BYTES_MAX)?, self.round_bytes());
        // While few are due, the search ends with the last of them that is in this batch.
        let due = Vec::from_iter(
            self.waiting.iter().take_while(|it| it.due <= now).take(ROUND_RECORDS).map(|it| it.offset),
        );
        let last =
            due.iter().filter(|&&it| it < header.next_offset()).max().filter(|_| due.len() < ROUND_RECORDS);
        for record in reader.records() {
            let record = record?;
            if self.round.len() >= ROUND_RECORDS
                || bytes >= ROUND_BYTES
                || last.is_some_and(|&it| record.offset > it)
            {
                break;
            }
            if record.offset >= from
                && let Some(due) = due_time(&record).filter(|&due| due <= now)
                && let Some(entry) = self.waiting.take(&Entry { due, offset: record.offset })
            {
                let due = Due::new(entry, &record, header.codec()?);
                bytes += due.schedule.bytes;
                self.in_flight_bytes += due.schedule.bytes;
                self.begun.insert(entry);
                self.round.push(due);
            }
        }
        Ok(())
    }

    fn deliver(&mut self, cx: &Context<'_>, effects: &mut Vec<Effect>) {
        self.phase = Phase::Collecting;
        let mut round = core::mem::take(&mut self.round);
        let removed = round.extract_if(.., |it| !self.begun.contains(&it.schedule.entry));
        self.in_flight_bytes -= removed.map(|it| it.schedule.bytes).sum::<usize>();
        let locked = Vec::from_iter(
            round
                .extract_if(.., |it| cx.index.locked_since(&it.schedule.key).is_some())
                .map(|it| it.schedule),
        );
        if let Some(first) = locked.first() {
            let problem = format!(
                "an open transaction replaces or cancels the schedule at offset {}; see `txn list`",
                first.entry.offset
            );
            self.fail(cx.now.mono, locked, problem);
        }
        for (partition, batch, schedules) in cx.route.deliveries(round, cx.now.wall) {
            self.last_delivery += 1;
            self.deliveries.insert(self.last_delivery, schedules);
            effects.push(Effect::Deliver(self.last_delivery, partition, batch));
        }
    }

    fn fail(&mut self, now: Mono, schedules: impl IntoIterator<Item = Schedule>, problem: String) {
        for schedule in schedules {
            self.in_flight_bytes -= schedule.bytes;
            self.retries.push_back(schedule.entry);
        }
        // A stream of new failures must not postpone the retries for ever.
        if !core::mem::replace(&mut self.has_failed, true) {
            self.retry_at = now + RETRY_DELAY;
        }
        self.problem = Some(problem);
    }
}
