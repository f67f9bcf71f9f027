//! Validates record timestamps against `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`.

use core::fmt;

use crate::config::TopicSettings;
use ringmain_wire::batch::TimestampType;
use ringmain_wire::ids::TimestampMs;

/// How far a producer-assigned timestamp may be from the broker's clock.
#[derive(Clone, Copy, Debug)]
pub struct TimestampLimits {
    now: TimestampMs,
    after_max_ms: u64,
    before_max_ms: u64,
}

/// A rejected record timestamp.
#[derive(Clone, Copy, Debug)]
pub struct WrongTime {
    time: TimestampMs,
    /// How far it is ahead of the broker's clock; negative if it is behind.
    ahead_ms: i64,
    /// The setting that it violates; `limit` is its value.
    key: &'static str,
    limit: u64,
}

impl TimestampLimits {
    /// Returns a topic's limits at `now`, or `None` if the broker assigns the timestamps.
    pub fn of(settings: &TopicSettings, now: TimestampMs) -> Option<Self> {
        let &TopicSettings { timestamp_type, timestamp_after_max_ms, timestamp_before_max_ms, .. } = settings;
        (timestamp_type == TimestampType::CreateTime).then_some(Self {
            now,
            after_max_ms: timestamp_after_max_ms,
            before_max_ms: timestamp_before_max_ms,
        })
    }

    /// Returns why a timestamp is rejected, if it is. As in Kafka, a record without a timestamp is accepted.
    #[inline]
    pub fn refuse(&self, time: TimestampMs) -> Option<WrongTime> {
        if time.get() < 0 {
            return None;
        }
        let ahead_ms = time.get().saturating_sub(self.now.get());
        let (key, limit) = if ahead_ms > 0 {
            ("message.timestamp.after.max.ms", self.after_max_ms)
        } else {
            ("message.timestamp.before.max.ms", self.before_max_ms)
        };
        (ahead_ms.unsigned_abs() > limit).then_some(WrongTime { time, ahead_ms, key, limit })
    }
}

impl fmt::Display for WrongTime {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, ahead_ms, key, limit } = self;
        let (by_ms, direction) = (ahead_ms.unsigned_abs(), if *ahead_ms > 0 { "ahead of" } else { "behind" });
        write!(
            out,
            "a record has the time {time}, {by_ms} ms {direction} the broker's clock: {key} of its topic is {limit}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    fn refused(settings: TopicSettings, time: i64) -> Option<String> {
        Some(TimestampLimits::of(&settings, TimestampMs(NOW))?.refuse(TimestampMs(time))?.to_string())
    }

    #[test]
    fn without_limits_every_time_is_taken() {
        for time in [i64::MIN, -1, 0, NOW, i64::MAX] {
            assert_eq!(refused(TopicSettings::default(), time), None);
        }
    }

    #[test]
    fn a_record_has_to_be_within_the_limits() {
        let settings = TopicSettings {
            timestamp_after_max_ms: 100,
            timestamp_before_max_ms: 200,
            ..TopicSettings::default()
        };
        for time in [NOW + 100, NOW - 200, -1] {
            assert_eq!(refused(settings, time), None);
        }
        let message = refused(settings, NOW + 101).unwrap();
        assert!(message.contains("101 ms ahead of") && message.contains("after.max.ms"), "{message}");
        let message = refused(settings, NOW - 201).unwrap();
        assert!(message.contains("201 ms behind") && message.contains("before.max.ms"), "{message}");
        let appended = TopicSettings { timestamp_type: TimestampType::LogAppendTime, ..settings };
        assert_eq!([0, i64::MAX].map(|time| refused(appended, time)), [None, None]);
    }
}
