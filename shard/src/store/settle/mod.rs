//! Settling: moves what the log holds into segments, or further ahead in the log, so that old log files can go.
//!
//! In windows: when enough has been appended since the last one began, everything durable is settled, a few partitions
//! at a time. A tail too small to be worth a file write is carried: put into the log again behind its state. When all of
//! a window is durable, log files are recycled. The newest settled batches stay in memory (`cache`).

mod bucket;
mod cache;
mod config;
mod former_logs;
mod full_disk;
pub mod job;
mod obstacles;
mod pace;
mod salvage;
mod stranded;
mod windows;

use std::collections::VecDeque;

use ringmain_wal::commit::Refused;
use ringmain_wal::group::Sequence;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::effect::{Effect, Effects, FileId, FileOperation};
use crate::event::{FileError, FileOutcome};
use crate::partition::producers::PRODUCER_STATE_BYTES_MAX;
use crate::partition::tail::{LogPlace, TailBatch};
use crate::time::{Mono, Now};

use self::bucket::Bucket;
use self::cache::{Growth, Leaving, Marks};
pub use self::config::SettleConfig;
use self::job::{SettleJob, Settled};
use self::stranded::Stranded;
use self::windows::Window;
use super::aging::Aged;
use super::pending::PendingKind;
use super::removal::Void;
use super::sharing::Shares;
use super::token::StoreToken;
use super::{RETRY_AFTER, Store, resident};

/// Partitions looked at in one turn.
const PARTITIONS_PER_TURN: usize = 16;
/// File numbers of settle jobs begin here; log files have small ones.
const FILES_FROM: u32 = 1 << 31;

/// What settling is doing.
#[derive(Debug)]
pub(super) struct Settling {
    window: Option<Window>,
    /// A window ended in the last turn: the next one may begin, and who waits for room looks again.
    has_ended: bool,
    /// Everything up to here was settled, carried or put in a state by the last window.
    former_upto: LogPlace,
    marks: Marks,
    growth: Growth,
    pub(super) leaving: Leaving,
    /// Memory that log groups with records took since the last window began.
    gathered_since: usize,
    /// Records were refused since then, for want of memory or log.
    refused_since: bool,
    /// For want of log.
    lacked_log_since: bool,
    /// The last window left nothing in the log from before it.
    was_thorough: bool,
    /// What the states of all partitions take in the log, at most.
    states_bytes: u64,
    /// Partitions with records that are due in a closed segment.
    pub(super) aged: Aged,
    /// Partitions still to be looked at in this window.
    queue: VecDeque<PartitionId>,
    /// Those that wait for a job of theirs to end, or for the removal of a file in whose place one is to be made.
    blocked: Vec<PartitionId>,
    jobs: Vec<Option<Running>>,
    bucket: Bucket,
    /// When the bucket has enough for the next write.
    paused_until: Option<Mono>,
    /// The disk was full, or no descriptor was left: no job begins before.
    retry_at: Option<Mono>,
    /// The disk had no room for a segment; none was written since.
    disk_full: bool,
    /// Something still rests on logs of former starts.
    inherits: bool,
    /// The group whose header says that what rested on them is durable.
    marked_with: Option<Sequence>,
    /// A window has put batches into the log again that no majority has, and the log may still be longer for that, or too full for the next.
    carries_uncommitted: bool,
    /// As measured when the first window began, or when the last one ended.
    pub(super) stranded: Stranded,
    /// The oldest log file that was not promised to be removed.
    floor_file: u32,
    /// The group that says so, until it is durable.
    floor_logged: Option<Sequence>,
}

#[derive(Debug)]
struct Running {
    job: SettleJob,
    /// As it was when the job began: stale if it has moved.
    truncations: u64,
    step_under_way: bool,
    /// Its segment is old enough to be closed behind it.
    closes: bool,
}

impl Settling {
    pub(super) fn new(config: &SettleConfig, begins: LogPlace) -> Self {
        Self {
            window: None,
            has_ended: false,
            former_upto: begins,
            marks: Marks::default(),
            growth: Growth::new(config),
            leaving: Leaving::default(),
            gathered_since: 0,
            refused_since: false,
            lacked_log_since: false,
            was_thorough: false,
            states_bytes: 0,
            aged: Aged::default(),
            queue: VecDeque::new(),
            blocked: Vec::new(),
            jobs: (0..config.jobs_max).map(|_| None).collect(),
            bucket: Bucket::full(config.bytes_per_second, 4 * job::CHUNK_BYTES as u64),
            paused_until: None,
            retry_at: None,
            disk_full: false,
            inherits: true,
            marked_with: None,
            carries_uncommitted: false,
            stranded: Stranded::default(),
            floor_file: 0,
            floor_logged: None,
        }
    }

    /// A log group with records was frozen.
    pub(super) fn note_group(&mut self, place: LogPlace, bytes: usize, config: &SettleConfig) {
        self.marks.note_group(place, bytes, config);
        self.gathered_since += bytes;
        self.bucket.earn((bytes as u64).saturating_mul(config.bytes_per_byte));
    }

    /// Records of `bytes` are in memory that replay has found.
    pub(super) fn note_recovered(&mut self, bytes: usize) {
        self.marks.note_recovered(bytes);
    }

    /// A partition remembers one more producer.
    pub(super) fn note_producer(&mut self) {
        self.states_bytes += PRODUCER_STATE_BYTES_MAX as u64;
    }

    /// What the states of all partitions take in the log at most, in bytes.
    pub(super) fn states_bytes(&self) -> u64 {
        self.states_bytes
    }

    /// Records were refused for want of memory, or of log.
    pub(super) fn note_refusal(&mut self, lacks_log: bool) {
        self.refused_since = true;
        self.lacked_log_since |= lacks_log;
    }

    /// Whether the disk had no room for a segment.
    pub(super) fn is_disk_full(&self) -> bool {
        self.disk_full
    }

    /// Whether a job is running that writes this segment of `partition`, or any of its segments.
    pub(super) fn works_on(&self, partition: PartitionId, base: Option<Offset>) -> bool {
        let is_its =
            |job: &SettleJob| job.partition() == partition && base.is_none_or(|base| base == job.base());
        self.jobs.iter().flatten().any(|running| is_its(&running.job))
    }

    /// When there is something to do although nothing happens.
    pub(super) fn deadline(&self) -> Option<Mono> {
        if self.has_ended || !self.leaving.is_empty() {
            return Some(Mono::default());
        }
        if self.retry_at.is_some() {
            return self.retry_at;
        }
        let is_aged = self.window.is_none() && !self.aged.is_empty();
        let can_begin = is_aged || !self.queue.is_empty() && self.jobs.iter().any(Option::is_none);
        if can_begin { Some(Mono::default()) } else { self.paused_until }
    }

    /// Something of a partition was settled without a job: the window looks at it again, and at those that wait.
    pub(super) fn go_on_with(&mut self, partition: PartitionId) {
        self.queue.push_front(partition);
        self.unblock();
    }

    /// A job or a removal of some partition has ended.
    pub(super) fn unblock(&mut self) {
        self.queue.extend(self.blocked.drain(..));
    }
}

impl Store {
    /// Begins a window if it is time, goes on with the one there is, and ends it.
    pub(super) fn settle<M>(&mut self, now: Now, effects: &mut Effects<M>) {
        self.settling.has_ended = false;
        self.settling.retry_at = self.settling.retry_at.filter(|&retry_at| now.mono < retry_at);
        if self.kept_room.holds_settling_up() {
            self.settling.retry_at = Some(now.mono + RETRY_AFTER);
        }
        if self.settling.window.is_none() {
            if self.is_ready() && self.wants_window() {
                self.begin_window();
            } else if self.is_ready()
                && !self.closing
                && self.settling.retry_at.is_none()
                && !self.settling.aged.is_empty()
            {
                self.begin_partial_window();
            } else {
                return self.tend_memory(now.mono);
            }
        }
        for _ in 0..PARTITIONS_PER_TURN {
            let has_room = self.settling.jobs.iter().any(Option::is_none);
            if !has_room || self.settling.retry_at.is_some() {
                break;
            }
            let Some(id) = self.settling.queue.pop_front() else { break };
            if self.settle_partition(id, now).is_err() {
                // The log is being closed: the next start goes on.
                return;
            }
        }
        // Before it is looked at whether memory presses: what readers may want does not.
        self.tend_memory(now.mono);
        self.start_steps(now.mono, effects);
        self.start_sharing_steps(effects);
        if self.is_window_over() {
            self.end_window();
        }
    }

    /// A step of a job has ended.
    ///
    /// # Errors
    /// What failed, for people, when the disk cannot be trusted any more.
    pub(super) fn handle_settle_step<M>(
        &mut self,
        now: Now,
        place: u64,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) -> Result<(), String> {
        let place = usize::try_from(place).expect("jobs have small numbers");
        let running = self.settling.jobs[place].as_mut().expect("a step belongs to a job");
        running.step_under_way = false;
        let path = running.job.path();
        let is_stale = match self.slots.get(&running.job.partition()) {
            Some(&slot) => resident(&mut self.residents, slot).partition.truncations() != running.truncations,
            None => true,
        };
        match running.job.handle(result) {
            Ok(true) => {
                if let Some(Running { job, truncations, closes, .. }) = self.settling.jobs[place].take() {
                    self.finish_job(job, truncations, closes);
                }
            }
            Ok(false) if is_stale => {
                self.settling.queue.push_front(running.job.partition());
                self.give_up_job(place, effects);
            }
            Ok(false) => {}
            Err(error) if error.is_shortage() => {
                self.settling.retry_at = Some(now.mono + RETRY_AFTER);
                self.settling.disk_full |= error == FileError::Full;
                if self.settling.window.as_ref().is_some_and(|window| window.is_partial) {
                    // It can wait, and a window that makes room cannot.
                    self.settling.queue.clear();
                } else {
                    self.settling.queue.push_front(running.job.partition());
                }
                self.give_up_job(place, effects);
            }
            Err(error) if running.job.is_reading() || running.job.has_lost_segment(error) => {
                self.go_on_elsewhere(place, is_stale, error, effects);
            }
            Err(error) => return Err(format!("settling into {path} failed: {error}")),
        }
        Ok(())
    }

    /// More is committed: there is something to settle although nothing was appended.
    pub(super) fn note_committed(&mut self) {
        self.settling.was_thorough = false;
    }

    /// What this window does for one partition: settle a run of its batches, carry its tail, or renew its state.
    fn settle_partition(&mut self, id: PartitionId, now: Now) -> Result<(), Refused> {
        // Nothing waits for the files of one that is gone: they may be thousands.
        let Some(&slot) = self.slots.get(&id) else { return Ok(()) };
        if self.settling.works_on(id, None)
            || self.sharing.works_on(id, None)
            || self.removal.concerns_partition(id)
        {
            self.settling.blocked.push(id);
            return Ok(());
        }
        let (clock, aborted_kept) = (self.clock(now), self.aborted_kept());
        let is_aged = resident(&mut self.residents, slot).is_aged(clock, aborted_kept);
        if !is_aged && self.settling.window.as_ref().is_some_and(|window| window.is_partial) {
            // Another window has settled them meanwhile.
            return Ok(());
        }
        match self.share(id, now.wall) {
            Shares::Now => return Ok(()),
            Shares::Later => {
                self.settling.blocked.push(id);
                return Ok(());
            }
            Shares::Nothing => {}
        }
        let window = self.settling.window.as_ref().filter(|window| window.awaits_file && !is_aged);
        let is_copied = self.copies_batch(id, window.map(|window| window.upto));
        let config = &self.config.settle;
        let partition = &mut resident(&mut self.residents, slot).partition;
        let mut bytes = 0;
        let run: Vec<TailBatch> = partition
            .unsettled()
            .take(config.run_batches_max)
            .take_while(|batch| is_copied(batch))
            .take_while(|batch| {
                bytes += batch.bytes.len();
                bytes - batch.bytes.len() < config.run_bytes_max
            })
            .cloned()
            .collect();
        let Some(first) = run.first() else {
            let upto = self.settling.window.as_ref().map_or(LogPlace::default(), |window| window.upto);
            let uncommitted: Vec<TailBatch> = partition.uncommitted_since(upto).cloned().collect();
            return if uncommitted.is_empty() {
                self.log_state(id).map(drop)
            } else {
                self.settling.carries_uncommitted = true;
                self.carry(id, &uncommitted)
            };
        };
        let charge: usize = run.iter().map(|batch| batch.charge).sum();
        let gathered = self.commit.gathered_bytes() + charge;
        let has_ready_room = !self.preparation.is_disk_full() || self.has_ready_room(2 * gathered);
        let config = &self.config.settle;
        let here = resident(&mut self.residents, slot);
        let partition = &mut here.partition;
        let window = self.settling.window.as_mut().expect("partitions are looked at in a window");
        let may_carry = !is_aged
            && has_ready_room
            && bytes < config.small_tail_bytes
            && window.carried_bytes + charge <= config.carried_bytes_max
            && !partition.is_unproven()
            && run.last().is_some_and(|last| last.next_offset == partition.end());
        if may_carry {
            window.carried_bytes += charge;
            return self.carry(id, &run);
        }
        if let Some(open) = partition.segments().open() {
            let age_ms = now.wall.get().saturating_sub(open.created.get());
            let is_full = open.bytes + first.bytes.len() as u64 > here.limits.segment_bytes;
            let is_old = u64::try_from(age_ms).is_ok_and(|age_ms| age_ms > here.limits.segment_ms);
            if is_full || is_old || open.end != first.base_offset {
                self.close_open_segment(id);
            }
        }
        let here = resident(&mut self.residents, slot);
        let partition = &here.partition;
        let mut segment_bytes = partition.segments().open().map_or(0, |open| open.bytes);
        let fitting = run.iter().take_while(|batch| {
            segment_bytes += batch.bytes.len() as u64;
            segment_bytes <= here.limits.segment_bytes
        });
        let run = &run[..fitting.count().max(1)];
        let open = partition.segments().open().copied().zip(here.open_index.clone());
        let free = self.settling.jobs.iter().position(Option::is_none).expect("asked only with room");
        let file = FileId(FILES_FROM + u32::try_from(free).expect("jobs are few"));
        let is_new = open.is_none();
        if is_new && self.removal.concerns_segment(id, first.base_offset) {
            self.settling.blocked.push(id);
            return Ok(());
        }
        let job = SettleJob::new(file, id, open, here.has_directory, run, now.wall);
        if is_new {
            here.begun.insert(job.base());
            let oldest = here.partition.segments().extents().first().map_or(job.base(), |first| first.base);
            here.arrivals.begin(job.base(), clock.arrival(first), oldest);
        }
        here.settled_at = Some(now.wall);
        let truncations = here.partition.truncations();
        self.settling.jobs[free] = Some(Running { job, truncations, step_under_way: false, closes: is_aged });
        Ok(())
    }

    /// Nothing more is appended to the segment that is open, if there is one.
    pub(super) fn close_open_segment(&mut self, id: PartitionId) {
        let Some(&slot) = self.slots.get(&id) else { return };
        let here = resident(&mut self.residents, slot);
        if let Some(open) = here.partition.segments().open() {
            let closed = open.base;
            here.partition.close_segment();
            here.open_index = None;
            self.upkeep.want(id, closed);
        }
    }

    /// Puts a whole tail into the log again, behind a state of what is before it.
    fn carry(&mut self, id: PartitionId, tail: &[TailBatch]) -> Result<(), Refused> {
        let slot = self.slots[&id];
        self.log_state(id)?;
        for batch in tail {
            let partition = &resident(&mut self.residents, slot).partition;
            let epoch = partition.epochs().at(batch.base_offset).expect("every record has an epoch");
            let records = u32::try_from(batch.next_offset.get() - batch.base_offset.get())
                .expect("a batch has fewer than 4 billion records");
            let sequence = self.commit.append_carried(id, epoch, batch.base_offset, records, &batch.bytes)?;
            self.pending.push(sequence, slot, PendingKind::Carried { base_offset: batch.base_offset });
            self.note_logged(sequence);
        }
        Ok(())
    }

    /// Puts the state of a partition into the log. Gives the group that it is durable with.
    pub(super) fn log_state(&mut self, id: PartitionId) -> Result<Sequence, Refused> {
        let slot = self.slots[&id];
        let partition = &mut resident(&mut self.residents, slot).partition;
        let settled_end = partition.settled_end();
        let sequence = self.commit.append_state(id, settled_end, &partition.state().encode())?;
        partition.state_logging(LogPlace { generation: self.config.commit.generation, sequence });
        let truncations = partition.truncations();
        self.pending.push(sequence, slot, PendingKind::State { settled_end, truncations });
        self.note_logged(sequence);
        Ok(sequence)
    }

    /// The window under way ends only when group `sequence` is durable.
    pub(super) fn note_logged(&mut self, sequence: Sequence) {
        if let Some(window) = &mut self.settling.window {
            window.last_logged = window.last_logged.max(sequence);
        }
    }

    /// Starts the next step of every job that has none under way, as far as the bucket allows.
    fn start_steps<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        self.settling.paused_until = None;
        let pressed = self.is_pressed();
        let is_late =
            pressed || self.settling.begins_to_fall_behind(self.counters.settled_bytes, &self.config.settle);
        let Some(piece_bytes) = self.piece_beside_log(is_late) else { return };
        for (place, running) in self.settling.jobs.iter_mut().enumerate() {
            let Some(running) = running.as_mut().filter(|running| !running.step_under_way) else { continue };
            let bytes = running.job.next_bytes(piece_bytes) as u64;
            if let Err(due) = self.settling.bucket.take(now, bytes)
                && !pressed
            {
                self.settling.paused_until = Some(due);
                break;
            }
            if let Some(operation) = running.job.poll(piece_bytes) {
                running.step_under_way = true;
                let token = StoreToken::Settle(place as u64).encode();
                effects.push(Effect::File { token, operation });
            }
        }
    }

    fn finish_job(&mut self, job: SettleJob, truncations: u64, closes: bool) {
        let id = job.partition();
        self.settling.unblock();
        self.settling.disk_full = false;
        self.tell_of_obstacles(&job);
        let Settled { extent, index } = job.finish();
        let Some(&slot) = self.slots.get(&id) else { return };
        let here = resident(&mut self.residents, slot);
        here.has_directory = true;
        let partition = &here.partition;
        if partition.truncations() != truncations {
            // What is left of it has still to be settled, or told.
            self.settling.queue.push_front(id);
            return;
        }
        if extent.end <= partition.log_start() {
            // Let go meanwhile.
            self.removal.remove(Void::Segments(id, vec![extent.name()]));
            self.settling.queue.push_front(id);
            return;
        }
        self.counters.settled_bytes += extent.bytes
            - partition
                .segments()
                .open()
                .filter(|open| open.base == extent.base)
                .map_or(0, |open| open.bytes);
        here.begun.remove(&extent.base);
        here.open_index = Some(index.clone());
        self.learn_index(id, extent.name(), &index);
        let partition = &mut resident(&mut self.residents, slot).partition;
        partition.settled(extent);
        let upto = self.settling.window.as_ref().map_or(LogPlace::default(), |window| window.upto);
        if partition.unsettled().next().is_some_and(|batch| batch.place <= upto) {
            // Another run; one state tells of all.
            self.settling.queue.push_front(id);
        } else {
            // Refused only when the log is being closed: then the next start settles these batches again.
            let _ = self.log_state(id);
            if closes {
                self.close_open_segment(id);
                self.compaction.add(id);
            }
        }
    }

    /// Drops a job whose work is void; its file is closed.
    fn give_up_job<M>(&mut self, place: usize, effects: &mut Effects<M>) {
        if let Some(Running { job, .. }) = self.settling.jobs[place].take() {
            if job.is_open() {
                let file = FileId(FILES_FROM + u32::try_from(place).expect("jobs are few"));
                let operation = FileOperation::Close { file };
                effects.push(Effect::File { token: StoreToken::Tidy.encode(), operation });
            }
            self.settling.unblock();
        }
    }
}
