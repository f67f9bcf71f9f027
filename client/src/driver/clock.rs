//! Derives record timestamps from the monotonic clock, which is read for each record anyway.

use std::time::Duration;

use ringmain_wire::ids::TimestampMs;

/// How long a wall-clock reading is reused, and so how long a clock adjustment may go unnoticed.
const READING_AGE_MAX: Duration = Duration::from_millis(10);

/// The most recent reading of the wall clock.
#[derive(Debug, Default)]
pub(super) struct WallClock {
    reading: Option<Reading>,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    /// The monotonic time of the reading.
    at: Duration,
    since_epoch: Duration,
}

impl WallClock {
    /// Returns the wall-clock time at `now`. `read` reads the wall clock, as time since 1970, and then the monotonic clock. That order
    /// ensures that derived timestamps are never in the future.
    pub(super) fn at(&mut self, now: Duration, read: impl FnOnce() -> (Duration, Duration)) -> TimestampMs {
        let passed = |reading: Reading| Some((reading, now.checked_sub(reading.at)?));
        let recent = self.reading.and_then(passed).filter(|&(_, passed)| passed < READING_AGE_MAX);
        let since_epoch = match recent {
            Some((reading, passed)) => reading.since_epoch + passed,
            None => {
                let (since_epoch, at) = read();
                self.reading = Some(Reading { at, since_epoch });
                since_epoch
            }
        };
        TimestampMs(since_epoch.as_millis() as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_goes_on_between_readings_and_a_clock_that_is_set_is_heeded() {
        let (mut clock, start) = (WallClock::default(), Duration::from_secs(5));
        let ms = Duration::from_millis;
        let read = |time, behind| move || (ms(time), start + ms(behind));
        let unread = || panic!("read again too soon");
        assert_eq!(clock.at(start, read(1_000, 0)), TimestampMs(1_000));
        assert_eq!(clock.at(start + ms(9), unread), TimestampMs(1_009));
        assert_eq!(clock.at(start + ms(10), read(400, 12)), TimestampMs(400));
        assert_eq!(
            clock.at(start + ms(13), unread),
            TimestampMs(401),
            "not ahead, however long it took to read"
        );
        assert_eq!(clock.at(start, read(390, 0)), TimestampMs(390), "not built upon what is yet to come");
    }
}
