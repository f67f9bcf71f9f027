//! The state of a mirrored partition on its leader.

use core::time::Duration;

use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::{BatchHeader, Batches, blanks};
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::kafka::fetch::PartitionData;
use ringmain_wire::kafka::{ErrorCode, Records};
use ringmain_wire::native::mirror::{MISSED_TOMBSTONES, PartitionStatus};

use crate::batches::{self, Converted};
use crate::connection::check;
use crate::host::Log;
use crate::source::{Leader, Name};

/// How long the source may hold a fetch that finds no records.
pub(crate) const FETCH_WAIT: Duration = Duration::from_millis(500);
/// An error is reported once it has lasted this long, which an election does not.
const REPORT_AFTER: Duration = Duration::from_secs(3);

pub(crate) const FETCH_REMEDY: &str = "allow the mirror's user to read the topic and its originals, or, if it is closed at the source, run `ringmain topic open` there";

/// Far above any real offset, and low enough that the empty batches up to it fit into memory.
const OFFSET_MAX: i64 = 1 << 48;

/// A partition during one epoch of this node's leadership.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) mirror: String,
    pub(crate) name: Name,
    pub(crate) source_id: TopicId,
    pub(crate) log: Log,
    /// `None` until the source's metadata has named one.
    pub(crate) leader: Option<Leader>,
    /// The id of the cluster whose metadata that was.
    pub(crate) cluster: String,
    /// `None` until both logs have been looked at.
    pub(crate) cursor: Option<Cursor>,
    /// Records below this offset are to be deleted.
    pub(crate) source_start: Offset,
    source_end: Option<Offset>,
    /// When the source last had no more than is here. Until it has caught up, when this node became the leader.
    current_at: Mono,
    pub(crate) has_caught_up: bool,
    /// The time of the last local record, once it has been read, and only until it has caught up. Zero if there is none.
    pub(crate) last_record_at: Option<TimestampMs>,
    /// The last response [may have had dead letters](batches::may_have_letters).
    pub(crate) may_have_letters: bool,
    /// The last response has only confirmed the last local batch, so the records after it may still fail.
    has_only_compared: bool,
    /// A high watermark that has not been reached yet, and when it was seen.
    next_goal: Option<(Offset, Mono)>,
    /// The last error, and since when nothing has succeeded.
    error: Option<(String, Mono)>,
}

/// Where a partition continues.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    /// The local end, once the batches that are being appended are there.
    pub(crate) end: Offset,
    pub(crate) fetch_at: Offset,
    /// The last local batch, until it has been compared.
    last: Option<BatchHeader>,
}

/// Why a partition does not continue.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Retry(String),
    Stop(String),
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::Retry(message)
    }
}

/// How compaction affects a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compaction {
    /// It has been behind for so long that the source may have dropped tombstones for keys that it has.
    pub(crate) is_overdue: bool,
}

impl Cursor {
    /// Decides where to continue a local log, whose last batch is `last`, from a source with the offsets `source`. An empty log begins at
    /// `first`. One that ends before the source's start must have no records left.
    pub(crate) fn new(
        end: Offset,
        last: Option<BatchHeader>,
        source: core::ops::Range<Offset>,
        first: Offset,
    ) -> Result<Self, Failure> {
        let first = first.max(source.start);
        if first.get() > OFFSET_MAX {
            Err(Failure::Retry(format!("the source begins at offset {first}, which is too high")))
        } else if end == Offset::ZERO {
            Ok(Self { end, fetch_at: first, last: None })
        } else if source.end < end {
            Err(Failure::Stop(format!(
                "the source was truncated: it ends at offset {}, and the mirror at {end}",
                source.end
            )))
        } else if source.start > end {
            Ok(Self { end, fetch_at: source.start, last: None })
        } else {
            let last = last.filter(|_| source.start < end);
            Ok(Self { end, fetch_at: if last.is_some() { Offset(end.get() - 1) } else { end }, last })
        }
    }
}

impl Follower {
    pub(crate) fn new(now: Mono, mirror: String, name: Name, source_id: TopicId, log: Log) -> Self {
        let (leader, cursor, source_start, source_end, next_goal, error) = Default::default();
        Self {
            mirror,
            name,
            source_id,
            log,
            leader,
            cluster: String::new(),
            cursor,
            source_start,
            source_end,
            current_at: now,
            has_caught_up: false,
            last_record_at: None,
            may_have_letters: false,
            has_only_compared: false,
            next_goal,
            error,
        }
    }

    /// Starts over, by looking for the source's leader.
    pub(crate) fn handle_error(&mut self, now: Mono, message: String) {
        (self.leader, self.cursor) = (None, None);
        self.error = Some((message, self.error.take().map_or(now, |(_, since)| since)));
    }

    /// Starts over if the mirror has been given a restored source, while the former one may still respond.
    pub(crate) fn handle_source(&mut self, cluster: &str) {
        if self.cluster != cluster {
            (self.leader, self.cursor) = (None, None);
        }
    }

    /// Returns whether the log is empty, or has been compared with that of `cluster` since the last error.
    pub(crate) fn is_prefix_in(&self, cluster: &str) -> bool {
        self.log.end == Offset::ZERO
            || self.cluster == cluster && self.cursor.is_some_and(|cursor| cursor.last.is_none())
    }

    /// Handles the response to a fetch at the cursor. Returns the batches to append, and moves the cursor past them.
    pub(crate) fn handle_fetched(
        &mut self,
        data: PartitionData<'_>,
        compaction: Option<Compaction>,
    ) -> Result<Vec<u8>, Failure> {
        check(data.error_code, "a fetch").map_err(|error| match data.error_code {
            ErrorCode::TopicAuthorizationFailed => format!("{error}; {FETCH_REMEDY}"),
            _ => error,
        })?;
        // No checksum covers offsets, and a wrong one would be filled up to.
        let mut headers = Batches::new(match data.records {
            Records::Within(fetched) => fetched,
            Records::Apart(_) => &[],
        })
        .map_while(Result::ok);
        let offsets = 0..data.high_watermark.min(OFFSET_MAX);
        if !headers.all(|(header, _)| offsets.contains(&header.base_offset.get())) {
            return Err(Failure::Retry("a batch lies beyond the source's high watermark".to_owned()));
        }
        let (Some(cursor), Records::Within(fetched)) = (self.cursor, data.records) else {
            return Ok(Vec::new());
        };
        let diverged = || {
            Failure::Stop(format!(
                "the source has other records than the mirror before offset {}",
                cursor.end
            ))
        };
        let Converted { mut batches, mut end, before_aborted, has_gaps, overlap } =
            batches::convert(fetched, data.aborted_transactions.unwrap_or_default(), cursor.end).map_err(
                |error| match error {
                    batches::Error::Corrupt(problem) => {
                        Failure::Retry(format!("a batch is corrupt or older than Kafka 0.11: {problem}"))
                    }
                    batches::Error::Diverged => diverged(),
                },
            )?;
        self.source_start = self.source_start.max(Offset(data.log_start_offset));
        self.source_end = Some(Offset(data.high_watermark));
        self.may_have_letters = !batches.is_empty() && batches::may_have_letters(fetched);
        self.has_only_compared =
            cursor.last.is_some() && end == cursor.end && end.get() < data.high_watermark;
        if fetched.is_empty() {
            if cursor.fetch_at <= end || cursor.fetch_at.get() < data.high_watermark {
                return Ok(batches);
            }
            // The source has no records, but its offsets do not begin at 0.
            (batches, end) = (blanks(end..cursor.fetch_at), cursor.fetch_at);
        } else if cursor
            .last
            .is_some_and(|last| !batches::matches(&last, overlap.as_ref(), compaction.is_some()))
        {
            return Err(diverged());
        } else if has_gaps && compaction.is_some_and(|compaction| compaction.is_overdue) {
            return Err(Failure::Stop(MISSED_TOMBSTONES.to_owned()));
        }
        let fetch_at = end;
        // One aborted batch looks like another, so a log that ended with one could not be compared. Their offsets are filled with the next
        // batch, at the latest with their marker. In a compacted topic that would look like a gap.
        if compaction.is_none() && !fetched.is_empty() {
            batches.truncate(before_aborted.0);
            end = before_aborted.1;
        }
        self.cursor = Some(Cursor { end, fetch_at, last: None });
        Ok(batches)
    }

    /// Records that these batches have been appended.
    pub(crate) fn handle_batches_appended(&mut self, batches: &[u8]) {
        if !self.has_caught_up {
            let times = Batches::new(batches).map_while(Result::ok).map(|(header, _)| header.max_timestamp);
            self.last_record_at = times.filter(|time| time.get() > 0).last().or(self.last_record_at);
        }
    }

    /// Records that the batches of a response that arrived at `seen` have been appended.
    pub(crate) fn handle_appended(&mut self, seen: Mono) {
        let Some((cursor, source_end)) = self.cursor.zip(self.source_end) else { return };
        self.error.take_if(|_| !self.has_only_compared);
        // Under a steady load the end is never that of the source, but it reaches earlier ones.
        if let Some((_, at)) = self.next_goal.take_if(|(goal, _)| *goal <= cursor.end) {
            (self.current_at, self.has_caught_up) = (at, true);
        }
        if source_end <= cursor.end {
            (self.current_at, self.has_caught_up) = (seen, true);
        } else {
            self.next_goal.get_or_insert((source_end, seen));
        }
    }

    /// Returns for how long the source may have had records that are not here. It had none at `recorded`, unless that is zero.
    pub(crate) fn behind_for(&self, now: Now, recorded: TimestampMs) -> Duration {
        if self.has_caught_up { now.mono.since(self.current_at) } else { age(now, recorded) }
    }

    /// Returns how long ago the source had no more than is committed here, if that is known. It had no more at `recorded`, unless that is
    /// zero.
    fn lag(&self, now: Now, recorded: TimestampMs) -> Option<Duration> {
        let elapsed = now.mono.since(self.current_at);
        if self.has_caught_up {
            // A fetch is waiting at the source, and would have returned with any record.
            let has_all = self.source_end.is_some_and(|source_end| source_end <= self.log.high_watermark);
            return Some(if has_all && elapsed < 2 * FETCH_WAIT { Duration::ZERO } else { elapsed });
        }
        // What an earlier leader knew is lost, but the missing records are no older than the last one here. That estimate is too high for
        // an idle topic, which catches up before it is used. A time after this leader's election comes from a clock that is ahead.
        let last_record_at = self.last_record_at.filter(|&at| age(now, at) >= elapsed).unwrap_or_default();
        let at = last_record_at.max(recorded);
        let is_known = at.get() > 0 && (elapsed >= REPORT_AFTER || self.error.is_some());
        is_known.then(|| age(now, at).max(elapsed))
    }

    /// Returns the status, given the time at which the metadata says that the topic was current, or zero.
    pub(crate) fn status(&self, now: Now, recorded: TimestampMs) -> PartitionStatus {
        let error = self.error.as_ref().filter(|(_, since)| now.mono >= *since + REPORT_AFTER);
        PartitionStatus {
            index: PartitionIndex(self.name.1.cast_unsigned()),
            source_start: self.source_start,
            end: Some(self.log.high_watermark),
            source_end: self.source_end,
            lag_ms: self.lag(now, recorded).map(|lag| lag.as_millis() as u64),
            problem: error.map(|(message, _)| message.clone()),
            is_stopped: false,
        }
    }
}

fn age(now: Now, time: TimestampMs) -> Duration {
    Duration::from_millis(now.wall.get().saturating_sub(time.get()).try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{self, BatchBuilder, Codec};
    use ringmain_wire::ids::{
        LeaderEpoch, PartitionId, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs,
    };
    use ringmain_wire::kafka::fetch::AbortedTransaction;

    use super::*;

    #[test]
    fn a_log_does_not_end_with_an_aborted_batch() {
        let zero = Offset::ZERO;
        let (partition, epoch) = (PartitionId::METADATA, LeaderEpoch(0));
        let log = Log { partition, epoch, start: zero, local_start: zero, high_watermark: zero, end: zero };
        let mut follower = Follower::new(Mono(0), String::new(), ("t".into(), 0), TopicId::default(), log);
        follower.cursor = Cursor::new(zero, None, zero..Offset(3), zero).ok();
        // Producer 1 aborts. Returns the number of batches to append, the new end, and the next offset to fetch.
        let mut fetch = |offset, producer| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(ProducerId(producer), ProducerEpoch(0), ProducerSequence(0));
            builder.set_transactional();
            builder.append(TimestampMs(5), None, None, &[]);
            let mut fetched = builder.finish().unwrap().to_vec();
            batch::stamp(&mut fetched, Offset(offset), epoch);
            let aborted_transactions = Some(vec![AbortedTransaction { producer_id: 1, first_offset: 1 }]);
            let data = PartitionData {
                records: Records::Within(&fetched),
                high_watermark: 3,
                aborted_transactions,
                ..Default::default()
            };
            let batches = follower.handle_fetched(data, None).unwrap();
            let cursor = follower.cursor.unwrap();
            (Batches::new(&batches).count(), cursor.end.get(), cursor.fetch_at.get())
        };
        assert_eq!([fetch(0, 2), fetch(1, 1), fetch(2, 2)], [(1, 1, 1), (0, 1, 2), (2, 3, 3)]);
    }

    #[test]
    fn a_batch_that_keeps_failing_is_reported_although_the_comparisons_in_between_succeed() {
        let (zero, end, epoch) = (Offset::ZERO, Offset(1), LeaderEpoch(0));
        let log = Log {
            partition: PartitionId::METADATA,
            epoch,
            start: zero,
            local_start: zero,
            high_watermark: end,
            end,
        };
        let mut follower = Follower::new(Mono(0), String::new(), ("t".into(), 0), TopicId::default(), log);
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(5), None, None, &[]);
        let last = builder.finish().unwrap().to_vec();
        let mut problem_after = |seconds, high_watermark| {
            let mono = Mono(0) + Duration::from_secs(seconds);
            follower.handle_error(mono, "too large".to_owned());
            follower.cursor =
                Cursor::new(end, BatchHeader::parse(&last).ok(), zero..Offset(high_watermark), zero).ok();
            let data =
                PartitionData { records: Records::Within(&last), high_watermark, ..Default::default() };
            assert_eq!(follower.handle_fetched(data, None), Ok(Vec::new()));
            follower.handle_appended(mono);
            follower.status(Now { mono, wall: TimestampMs(0) }, TimestampMs(0)).problem
        };
        assert_eq!(
            [problem_after(0, 2), problem_after(3, 2), problem_after(4, 1)],
            [None, Some("too large".to_owned()), None]
        );
    }

    #[test]
    fn a_new_leader_reports_the_age_of_its_last_record_or_no_lag_until_it_has_caught_up() {
        const ELECTED_MS: i64 = 100_000;
        let (zero, end, epoch) = (Offset::ZERO, Offset(1), LeaderEpoch(0));
        let log = Log {
            partition: PartitionId::METADATA,
            epoch,
            start: zero,
            local_start: zero,
            high_watermark: end,
            end,
        };
        let mut follower = Follower::new(Mono(0), String::new(), ("t".into(), 0), TopicId::default(), log);
        let mono = |ms: u64| Mono(0) + Duration::from_millis(ms);
        let lag_ms = |follower: &Follower, ms: u64| {
            let now = Now { mono: mono(ms), wall: TimestampMs(ELECTED_MS + ms.cast_signed()) };
            follower.status(now, TimestampMs(0)).lag_ms
        };
        // It has no record, or one from a clock that is ahead.
        for time in [0, ELECTED_MS + 2_000] {
            follower.last_record_at = Some(TimestampMs(time));
            assert_eq!([400, 3_000].map(|ms| lag_ms(&follower, ms)), [None, None]);
        }
        follower.last_record_at = Some(TimestampMs(ELECTED_MS - 41_000));
        assert_eq!([400, 3_000].map(|ms| lag_ms(&follower, ms)), [None, Some(44_000)]);

        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(ELECTED_MS - 20_000), None, None, &[]);
        follower.handle_batches_appended(&builder.finish().unwrap());
        assert_eq!(lag_ms(&follower, 3_000), Some(23_000));
        (follower.cursor, follower.source_end) = (Cursor::new(end, None, zero..end, zero).ok(), Some(end));
        follower.handle_appended(mono(3_000));
        assert_eq!([3_100, 5_000].map(|ms| lag_ms(&follower, ms)), [Some(0), Some(2_000)]);
    }

    #[test]
    fn a_log_continues_only_within_the_offsets_of_the_source() {
        let fetch_at = |end, source: core::ops::Range<i64>| {
            let cursor = Cursor::new(
                Offset(end),
                None,
                Offset(source.start)..Offset(source.end),
                Offset(source.start),
            );
            cursor.map(|cursor| cursor.fetch_at.get()).map_err(|failure| format!("{failure:?}"))
        };
        assert_eq!([fetch_at(0, 5..9), fetch_at(5, 5..9), fetch_at(9, 5..9)], [Ok(5), Ok(5), Ok(9)]);
        assert_eq!(fetch_at(4, 5..9), Ok(5));
        assert!(fetch_at(10, 5..9).unwrap_err().starts_with("Stop(\"the source was truncated"));
    }
}
