//! Deletes old records by age and by size: whole segments, and batches that are only in the log.

use core::time::Duration;

use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::partition::Partition;
use crate::partition::segments::SegmentAge;
use crate::partition::tail::TailBatch;
use crate::time::{Mono, Now};

use super::age_clock::AgeClock;
use super::{PartitionEntry, PartitionLimits, Store};

/// The schedule and clock of retention checks.
#[derive(Debug)]
pub struct Retention {
    /// The limits may be outdated, so neither retention nor compaction deletes anything.
    pub is_paused: bool,
    every: Duration,
    due: Option<Mono>,
    /// The time of the first check in this run. All recovered records had arrived by then.
    began: TimestampMs,
    clock: AgeClock,
    held_back: Option<HeldBack>,
}

/// Records that are kept although the wall clock says they have expired, because the clock jumped ahead and is not trusted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldBack {
    /// How far the clock is ahead of the elapsed time.
    pub ahead: Duration,
    /// Partitions that would lose records.
    pub partitions: usize,
}

impl Retention {
    pub(super) fn new(every: Duration) -> Self {
        Self {
            is_paused: false,
            every,
            due: None,
            began: TimestampMs::default(),
            clock: AgeClock::default(),
            held_back: None,
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.due
    }

    pub(super) fn set_last_seen(&mut self, time: TimestampMs) {
        self.clock.set_last_seen(time);
    }

    /// Returns the time for computing record ages. It lags the wall clock while that is not trusted.
    pub(super) fn time(&mut self, now: Now) -> TimestampMs {
        self.clock.read(now)
    }

    pub(super) fn held_back(&self) -> Option<HeldBack> {
        self.held_back
    }
}

/// Returns the time against which anything that expires has to be compared. It lags the wall clock while that is not trusted.
pub fn trusted_time(store: &Store, now: Now) -> TimestampMs {
    store.retention.clock.clone().read(now)
}

impl Store {
    /// Advances log start offsets past expired records, if a check is due.
    pub(super) fn retain(&mut self, now: Now) {
        let every = self.retention.every;
        let due = *self.retention.due.get_or_insert_with(|| {
            self.retention.began = now.wall;
            // A jump before the first check is noticed only against this reading.
            self.retention.clock.read(now);
            now.mono + every
        });
        if now.mono < due || self.closing {
            return;
        }
        self.retention.due = Some(now.mono + every);
        let time = self.retention.clock.read(now);
        if self.retention.is_paused {
            return;
        }
        self.partition_entries.iter_mut().flatten().for_each(|here| note_held_bytes(here, time));
        let began = self.retention.began;
        let starts: Vec<(PartitionId, Offset)> = leading(&self.partition_entries)
            .filter_map(|here| Some((here.partition.id(), retention_log_start(here, began, time)?)))
            .collect();
        self.retention.held_back = (time < now.wall).then(|| HeldBack {
            ahead: Duration::from_millis(now.wall.get().abs_diff(time.get())),
            partitions: leading(&self.partition_entries)
                .filter(|here| {
                    retention_log_start(here, began, now.wall) > retention_log_start(here, began, time)
                })
                .count(),
        });
        let doubted: Vec<(PartitionId, Offset)> = leading(&self.partition_entries)
            .filter_map(|here| Some((here.partition.id(), retained_for_unknown_age(here, began, time)?)))
            .collect();
        doubted.into_iter().for_each(|segment| self.request_newest_time(segment));
        for (id, start) in starts {
            let here = super::resident(&mut self.partition_entries, self.slots[&id]);
            here.partition.expired_upto = start;
            let start = start.min(here.limits.pinned_from(here.partition.leader_epoch()));
            if start > here.partition.log_start_logged() {
                // This fails only while the log is closing. The next run checks again.
                let _ = self.move_log_start(id, start, None);
            }
        }
    }
}

/// Returns the partitions led here, to which retention applies. Followers take their log start from the leader.
fn leading(partition_entries: &[Option<PartitionEntry>]) -> impl Iterator<Item = &PartitionEntry> {
    partition_entries.iter().flatten().filter(|here| here.partition.is_leading())
}

/// Notes the size of a partition whose retention has begun to be held. It may exceed its limit by that much until the hold ends.
fn note_held_bytes(here: &mut PartitionEntry, now: TimestampMs) {
    let PartitionEntry { partition, limits, held_bytes, .. } = here;
    let until = limits.retention_from;
    if now < until && limits.retention_bytes.is_some() && held_bytes.is_none_or(|(noted, _)| noted != until) {
        let in_log: u64 = partition.unsettled().map(|batch| batch.bytes.len() as u64).sum();
        *held_bytes = Some((until, partition.segments().bytes() + in_log));
    }
}

/// Returns the log start that retention calls for at `now`, if it is above the current or pending one.
fn retention_log_start(here: &PartitionEntry, began: TimestampMs, now: TimestampMs) -> Option<Offset> {
    let PartitionEntry { partition, limits: PartitionLimits { retention_ms, retention_bytes, .. }, .. } =
        here;
    let ages = Ages::of(here, began, now);
    let is_held = now < here.limits.retention_from;
    let by_age = retention_ms.filter(|_| !is_held).and_then(|age_ms| first_younger(partition, age_ms, ages));
    let held_bytes = here.held_bytes.filter(|_| is_held).map_or(0, |(_, bytes)| bytes);
    let by_size = retention_bytes.and_then(|bytes| first_within(partition, bytes.saturating_add(held_bytes)));
    by_age.max(by_size).filter(|&start| start > partition.log_start_logged())
}

/// Returns the base of the oldest retained segment, if it is retained only because it may hold newer records than is known.
fn retained_for_unknown_age(here: &PartitionEntry, began: TimestampMs, now: TimestampMs) -> Option<Offset> {
    let (ages, age_ms) = (Ages::of(here, began, now), here.limits.retention_ms?);
    let kept =
        here.partition.segments().ages().find(|&segment| !ages.is_old(ages.of_segment(segment), age_ms))?;
    let &SegmentExtent { base, created, max_timestamp: newest, .. } = kept.extent;
    let known = if newest.get() < 0 { created } else { newest };
    (kept.is_unverified && ages.is_old(known, age_ms)).then_some(base)
}

/// The reference times for computing the age of records. A timestamp in the future says nothing about age, so the arrival time, or its
/// earliest known upper bound, is used instead.
#[derive(Clone, Copy, Debug)]
struct Ages {
    now: TimestampMs,
    /// When this run began. All recovered records had arrived by then.
    began: TimestampMs,
    /// An upper bound on when the last segment was written to.
    flushed_at: TimestampMs,
}

impl Ages {
    fn of(here: &PartitionEntry, began: TimestampMs, now: TimestampMs) -> Self {
        Self { now, began, flushed_at: here.flushed_at.unwrap_or(began) }
    }

    fn is_old(self, time: TimestampMs, age_ms: u64) -> bool {
        let age_ms = i64::try_from(age_ms).unwrap_or(i64::MAX);
        self.now.get().saturating_sub(time.get()) > age_ms
    }

    /// A segment without timestamps is as old as its last modification, as in Kafka.
    fn of_segment(self, segment: SegmentAge<'_>) -> TimestampMs {
        let changed = segment.followed.unwrap_or(self.flushed_at);
        match segment.extent.max_timestamp {
            none if none.get() < 0 => changed,
            ahead if ahead > self.now => changed,
            newest if segment.is_unverified => newest.max(changed),
            newest => newest,
        }
    }

    /// An unflushed batch without a timestamp is retained.
    fn of_batch(self, batch: &TailBatch) -> Option<TimestampMs> {
        match batch.max_timestamp {
            none if none.get() < 0 => None,
            ahead if ahead > self.now => Some(batch.arrived.unwrap_or(self.began)),
            newest => Some(newest),
        }
    }
}

/// Returns the end of the longest prefix of records that are all older than `age_ms`.
fn first_younger(partition: &Partition, age_ms: u64, ages: Ages) -> Option<Offset> {
    let is_old = |time| ages.is_old(time, age_ms);
    let extents = partition.segments().extents();
    let times = partition.segments().ages().map(|segment| ages.of_segment(segment));
    let old = times.take_while(|&time| is_old(time)).count();
    let in_segments = old.checked_sub(1).map(|last| extents[last].end);
    if old < extents.len() {
        return in_segments;
    }
    let in_log = partition.unsettled().take_while(|batch| ages.of_batch(batch).is_some_and(is_old)).last();
    in_log.map(|batch| batch.next_offset).or(in_segments)
}

/// Returns the end of the longest prefix of segments and unflushed batches that can be deleted while at least `bytes` remain.
fn first_within(partition: &Partition, bytes: u64) -> Option<Offset> {
    let in_log = || partition.unsettled().map(|batch| (batch.next_offset, batch.bytes.len() as u64));
    let mut left = partition.segments().bytes() + in_log().map(|(_, bytes)| bytes).sum::<u64>();
    let in_segments = partition.segments().extents().iter().map(|extent| (extent.end, extent.bytes));
    let goes = |&(_, part_bytes): &(Offset, u64)| {
        left -= part_bytes;
        left >= bytes
    };
    in_segments.chain(in_log()).take_while(goes).last().map(|(end, _)| end)
}

#[cfg(test)]
mod tests {
    use ringmain_wal::group::{Generation, Sequence};
    use ringmain_wire::batch::BatchHeader;
    use ringmain_wire::ids::LeaderEpoch;

    use super::*;
    use crate::partition::tail::LogPosition;
    use crate::partition::testing::{batch, header};

    /// The arrival time of the records in the log.
    const ARRIVED: i64 = 700;

    /// Builds a partition with two segments of two records each, the newer with timestamp 2,000, and two records in the log with timestamp
    /// 1,001.
    fn partition() -> Partition {
        partition_with([1_000, 2_000], TimestampMs(1_001))
    }

    /// Builds the test partition with the given timestamps. The segments were created at time 500.
    fn partition_with(segments: [i64; 2], in_log: TimestampMs) -> Partition {
        let mut partition = Partition::new(PartitionId::default(), LeaderEpoch(1));
        for number in 0..3 {
            let header = BatchHeader { max_timestamp: in_log, ..header(1, 0, number * 2, 2) };
            let sequence = Sequence(u64::from(number.unsigned_abs()) + 1);
            partition.appended(&header, LogPosition { generation: Generation(1), sequence });
            partition.frozen(batch(1, 0, number * 2, 2), None, 4096, TimestampMs(ARRIVED));
        }
        partition.advance(Offset(6));
        for (base, max_timestamp) in [0, 2].into_iter().zip(segments) {
            partition.close_segment();
            partition.settled(SegmentExtent {
                base: Offset(base),
                end: Offset(base + 2),
                bytes: 100,
                created: TimestampMs(500),
                max_timestamp: TimestampMs(max_timestamp),
                revision: 0,
                shared: None,
            });
        }
        partition
    }

    fn wanted(retention_ms: Option<u64>, retention_bytes: Option<u64>, now: i64) -> Option<Offset> {
        let limits = PartitionLimits { retention_ms, retention_bytes, ..PartitionLimits::default() };
        let here = PartitionEntry { limits, ..PartitionEntry::new(partition()) };
        retention_log_start(&here, TimestampMs(now), TimestampMs(now))
    }

    fn ages(now: i64) -> Ages {
        Ages { now: TimestampMs(now), began: TimestampMs(900), flushed_at: TimestampMs(600) }
    }

    #[test]
    fn expired_records_are_removed_oldest_first() {
        assert_eq!(wanted(Some(500), None, 1_500), None, "not older than that");
        assert_eq!(wanted(Some(500), None, 1_501), Some(Offset(2)));
        assert_eq!(
            wanted(Some(500), None, 2_500),
            Some(Offset(2)),
            "what is younger keeps what is behind it"
        );
        assert_eq!(wanted(Some(500), None, 2_501), Some(Offset(6)), "also what lies in the log only");
    }

    #[test]
    fn records_without_a_timestamp_age_from_their_file_mtime_and_stay_until_they_have_a_file() {
        let none = TimestampMs(-1);
        let wanted = |segments, now| first_younger(&partition_with(segments, none), 500, ages(now));
        assert_eq!(wanted([-1, -1], 1_000), None);
        assert_eq!(wanted([-1, 2_000], 1_001), Some(Offset(2)));
        assert_eq!(wanted([-1, -1], 1_100), Some(Offset(2)), "the last one took something at 600");
        assert_eq!(wanted([-1, -1], 1_101), Some(Offset(4)), "what lies in the log only has no age");
    }

    #[test]
    fn future_timestamp_counts_as_the_arrival_time() {
        let wanted = |segments, in_log, now| {
            first_younger(&partition_with(segments, TimestampMs(in_log)), 50, ages(now))
        };
        let ahead = 9_000;
        assert_eq!(wanted([ahead, 0], 0, 550), None, "the next segment was begun at 500");
        assert_eq!(wanted([ahead, 0], 0, 551), Some(Offset(6)));
        assert_eq!(wanted([ahead, ahead], 0, 650), Some(Offset(2)), "the last one took something at 600");
        assert_eq!(wanted([ahead, ahead], 0, 651), Some(Offset(6)));
        assert_eq!(wanted([0, 0], ahead, ARRIVED + 50), Some(Offset(4)));
        assert_eq!(wanted([0, 0], ahead, ARRIVED + 51), Some(Offset(6)));
        assert_eq!(wanted([0, 0], ahead, ahead), Some(Offset(4)), "a time that has come counts again");
    }

    #[test]
    fn during_a_hold_only_growth_counts_towards_retention_bytes() {
        let (now, retention_from) = (TimestampMs(9), TimestampMs(10));
        let limits =
            PartitionLimits { retention_bytes: Some(1), retention_from, ..PartitionLimits::default() };
        let mut here = PartitionEntry { limits, ..PartitionEntry::new(partition()) };
        note_held_bytes(&mut here, now);
        assert_eq!(retention_log_start(&here, now, now), None);
        assert_eq!(retention_log_start(&here, now, retention_from), Some(Offset(4)));
        // It has grown by a segment and its limit.
        here.held_bytes = here.held_bytes.map(|(until, bytes)| (until, bytes - 101));
        note_held_bytes(&mut here, now);
        assert_eq!(retention_log_start(&here, now, now), Some(Offset(2)));
    }

    #[test]
    fn oldest_segments_are_removed_while_the_rest_meets_retention_bytes() {
        let in_log = batch(1, 0, 4, 2).len() as u64;
        assert_eq!(wanted(None, Some(in_log + 101), 0), None);
        assert_eq!(wanted(None, Some(in_log + 100), 0), Some(Offset(2)));
        assert_eq!(wanted(None, Some(in_log + 1), 0), Some(Offset(2)));
        assert_eq!(wanted(None, Some(in_log), 0), Some(Offset(4)));
        assert_eq!(wanted(None, Some(0), 0), Some(Offset(6)));
        assert_eq!(wanted(None, None, i64::MAX), None);
    }
}
