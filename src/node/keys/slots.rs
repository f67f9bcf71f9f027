//! The partitions that have a key index and that this shard leads.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_keys::{Index, Rules};
use ringmain_metadata::catalog::Topic;
use ringmain_schedules::Scheduler;
use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::partition::Partition;
use ringmain_shard::store::age_clock::AgeClock;
use ringmain_shard::time::{Mono, Now, earliest};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::keys::KeyStatus;

use super::surveys::misplaced_error;
use crate::host::components::ShardState;

/// How often the slots are compared with the metadata: at most, and at least while any topic has an index. The latter also finds what
/// mirrors have appended and what retention has removed.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(100);
pub(super) const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Identifies one tenure of a slot, so that the next one ignores the results of its operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotId {
    pub(super) partition: PartitionId,
    number: u64,
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) id: SlotId,
    /// The leader epoch, the partition's number of truncations, and whether it is damaged.
    term: (LeaderEpoch, u64, bool),
    pub(super) index: Index,
    pub(super) scheduler: Scheduler,
    /// A read for the index is queued or in flight.
    pub(super) is_reading: bool,
    pub(super) next_read_at: Mono,
    /// The index has covered all committed records at least once.
    pub(super) has_loaded: bool,
    /// Why the index cannot be loaded.
    pub(super) load_error: Option<String>,
    /// Why no schedule can be delivered.
    pub(super) delivery_error: Option<String>,
    /// The topic is read-only or follows another cluster, so its schedules are not meant to be delivered.
    pub(super) is_paused: bool,
    /// Whether the log has a warning about its current problem.
    pub(super) has_warned: bool,
    /// Whether it has one about misplaced records.
    pub(super) has_warned_of_misplaced: bool,
    /// Its part of the shard's totals.
    counted: (usize, usize),
    wake_at: Option<Mono>,
}

#[derive(Debug)]
pub(crate) struct Slots {
    slots: SortedMap<PartitionId, Slot>,
    last_number: u64,
    wakeups: SortedSet<(Mono, PartitionId)>,
    /// The slots that wait to read their next chunk, and the number of such reads in flight.
    pub(super) load_queue: VecDeque<SlotId>,
    pub(super) loads: usize,
    pub(super) bytes: usize,
    pub(super) bytes_max: usize,
    pub(super) in_flight_bytes: usize,
    refreshed_at: Mono,
    refresh_at: Option<Mono>,
    /// Unlike that of retention, it trusts the time at startup. Otherwise every long downtime would delay schedules by another hour.
    clock: AgeClock,
    /// The time of the last poll: the trusted one, and the wall clock's.
    pub(super) now: Now,
    pub(super) wall: TimestampMs,
    timers: Timers,
}

pub(crate) fn rules_of(state: &ShardState, topic: &Topic, id: PartitionId) -> Rules {
    let settings = topic.settings_in_force().keys;
    Rules { settings, partition: id.index, partitions: topic.partitions, secret: state.identity.seed }
}

impl Slots {
    pub(super) fn new(timers: Timers) -> Self {
        timers.wake(Task::Keys);
        Self {
            slots: SortedMap::new(),
            last_number: 0,
            wakeups: SortedSet::new(),
            load_queue: VecDeque::new(),
            loads: 0,
            bytes: 0,
            bytes_max: super::MEMORY_DEFAULT,
            in_flight_bytes: 0,
            refreshed_at: Mono(0),
            refresh_at: Some(Mono(0)),
            clock: AgeClock::default(),
            now: Now { mono: Mono(0), wall: TimestampMs(0) },
            wall: TimestampMs(0),
            timers,
        }
    }

    /// Records that topics or their leaders may have changed.
    pub(crate) fn note_moved(&mut self) {
        self.refresh_at = Some(self.refreshed_at + REFRESH_INTERVAL_MIN);
        self.set_timer();
    }

    /// Returns a partition's slot, which is opened, replaced or closed as necessary.
    pub(super) fn open<'a>(
        &mut self,
        state: &'a ShardState,
        id: PartitionId,
    ) -> Option<(&mut Slot, &'a Partition)> {
        let rules = state.catalog.visible_topic_of(id).map(|topic| rules_of(state, topic, id));
        let log = state.store.partition(id).filter(|log| log.is_led_here());
        let Some((rules, log)) = rules.filter(|rules| rules.settings.has_index).zip(log) else {
            self.close(id);
            return None;
        };
        let gaps = state.catalog.restores().gaps.get(&id);
        let is_damaged = log.is_damaged() || gaps.into_iter().flatten().any(|gap| !gap.is_acknowledged);
        let term = (log.leader_epoch(), log.truncations(), is_damaged);
        if !self.slots.get(&id).is_some_and(|slot| slot.term == term && slot.index.is_valid(&rules)) {
            self.close(id);
            self.last_number += 1;
            let slot = Slot {
                id: SlotId { partition: id, number: self.last_number },
                term,
                index: Index::new(rules, log.log_start()),
                scheduler: Scheduler::default(),
                is_reading: false,
                next_read_at: Mono(0),
                has_loaded: log.log_start() == log.end(),
                load_error: is_damaged.then(|| format!("{} is damaged or has gaps, so its keys may lack their latest records; see `ringmain cluster health`", state.catalog.name_of(id))),
                delivery_error: None,
                is_paused: false,
                has_warned: false,
                has_warned_of_misplaced: false,
                counted: (0, 0),
                wake_at: None,
            };
            self.slots.insert(id, slot);
            self.wake(id);
        }
        Some((self.slots.get_mut(&id)?, log))
    }

    /// Returns whether any partition of a topic has a slot.
    pub(super) fn has_topic(&self, topic: TopicId) -> bool {
        let [first, last] = [0, u32::MAX].map(|index| PartitionId::new(topic, PartitionIndex(index)));
        self.slots.range(first..last).next().is_some()
    }

    /// Returns the slot for which an operation has completed, and has it polled.
    pub(super) fn resume<'a>(
        &mut self,
        state: &'a ShardState,
        id: SlotId,
    ) -> Option<(&mut Slot, &'a Partition)> {
        self.wake(id.partition);
        self.open(state, id.partition).filter(|(slot, _)| slot.id == id)
    }

    pub(super) fn close(&mut self, id: PartitionId) {
        let Some(slot) = self.slots.remove(&id) else { return };
        self.bytes -= slot.counted.0;
        self.in_flight_bytes -= slot.counted.1;
        if let Some(at) = slot.wake_at {
            self.wakeups.remove(&(at, id));
        }
    }

    /// Passes the changes of a slot's index on to its scheduler and to the shard's totals.
    pub(super) fn handle_changed(&mut self, id: PartitionId) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        let changes = slot.index.take_changes();
        changes.iter().for_each(|&change| slot.scheduler.handle_change(change));
        let counted = (slot.index.bytes() + slot.scheduler.bytes(), slot.scheduler.in_flight_bytes());
        self.bytes = self.bytes + counted.0 - slot.counted.0;
        self.in_flight_bytes = self.in_flight_bytes + counted.1 - slot.counted.1;
        slot.counted = counted;
        if !changes.is_empty() {
            self.wake(id);
        }
    }

    /// Has a slot polled soon, after those that are already due.
    pub(super) fn wake(&mut self, id: PartitionId) {
        self.wake_at(id, Mono(self.now.mono.0 + 1));
    }

    pub(super) fn wake_at(&mut self, id: PartitionId, at: Mono) {
        let Some(slot) = self.slots.get_mut(&id).filter(|slot| slot.wake_at.is_none_or(|set| at < set))
        else {
            return;
        };
        if let Some(later) = slot.wake_at.replace(at) {
            self.wakeups.remove(&(later, id));
        }
        self.wakeups.insert((at, id));
        self.timers.schedule(Task::Keys, at);
    }

    pub(super) fn pop_due(&mut self) -> Option<PartitionId> {
        let &(_, id) = self.wakeups.first().filter(|&&(at, _)| at <= self.now.mono)?;
        self.wakeups.pop_first();
        self.slots.get_mut(&id)?.wake_at = None;
        Some(id)
    }

    pub(super) fn set_timer(&self) {
        if let Some(at) = earliest([self.refresh_at, self.wakeups.first().map(|&(at, _)| at)]) {
            self.timers.schedule(Task::Keys, at);
        }
    }

    /// Reads the clock, and opens and wakes all slots if that is due.
    pub(super) fn handle_time(&mut self, now: Now, state: &ShardState) {
        (self.now, self.wall) = (Now { wall: self.clock.read(now), ..now }, now.wall);
        if self.refresh_at.take_if(|at| *at <= now.mono).is_none() {
            return;
        }
        self.refreshed_at = now.mono;
        Vec::from_iter(self.slots.keys().copied()).into_iter().for_each(|id| self.wake(id));
        for topic in state.catalog.topics().filter(|topic| topic.settings_in_force().keys.has_index) {
            self.refresh_at = Some(now.mono + REFRESH_INTERVAL_MAX);
            for id in topic.partition_ids() {
                if !self.slots.contains_key(&id) && state.store.partition(id).is_some() {
                    self.open(state, id);
                }
            }
        }
    }

    /// Describes a partition that this shard leads.
    pub(crate) fn status(&mut self, state: &ShardState, id: PartitionId, now: TimestampMs) -> KeyStatus {
        let Some((slot, _)) = self.open(state, id) else { return KeyStatus::default() };
        let status = slot.status(now);
        let misplaced = || slot.index.has_misplaced().then(|| misplaced_error(&state.catalog, id));
        KeyStatus { problem: status.problem.or_else(misplaced), ..status }
    }

    pub(super) fn counters(&self) -> [(&'static str, u64); 7] {
        let all = Vec::from_iter(self.slots.values().map(|slot| slot.status(self.wall)));
        let sum = |of: fn(&KeyStatus) -> u64| all.iter().map(of).sum();
        let failed = self.slots.values().filter(|it| it.load_error.is_some() || it.index.has_misplaced());
        [
            ("key_index_keys", sum(|it| it.keys)),
            ("key_index_full", (self.bytes >= self.bytes_max).into()),
            ("key_indexes_loading", sum(|it| it.is_loading.into())),
            ("key_indexes_failed", failed.count() as u64),
            ("schedules_pending", sum(|it| it.pending)),
            ("schedules_late_ms", all.iter().map(|it| it.late_ms).max().unwrap_or(0)),
            ("schedule_partitions_stuck", sum(|it| (!it.is_loading && it.problem.is_some()).into())),
        ]
    }
}

impl Slot {
    pub(super) const fn is_damaged(&self) -> bool {
        self.term.2
    }

    pub(super) fn status(&self, now: TimestampMs) -> KeyStatus {
        let is_loading = !self.has_loaded || self.load_error.is_some();
        let late_ms = if is_loading || self.is_paused { 0 } else { self.scheduler.late_ms(now) };
        let late = self.delivery_error.as_deref().or(self.scheduler.problem(now)).filter(|_| late_ms > 0);
        KeyStatus {
            is_loading,
            keys: self.index.keys() as u64,
            pending: self.scheduler.pending() as u64,
            late_ms,
            problem: self.load_error.as_deref().or(late).map(str::to_owned),
        }
    }
}
