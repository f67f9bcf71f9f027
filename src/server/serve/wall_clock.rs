//! Detects jumps of the wall clock. The broker itself uses a monotonic clock, but record timestamps do not.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_wire::ids::TimestampMs;
use rustix::io::Errno;
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use tokio::net::unix::pipe;
use tracing::warn;

/// Smaller jumps are routine corrections by time services.
const JUMP_MIN: Duration = Duration::from_secs(60);

/// How far the wall clock is ahead of the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClockOffset {
    seconds: i64,
}

impl ClockOffset {
    fn now() -> Self {
        // This clock advances during suspend, as the wall clock does.
        let steady = clock_gettime(ClockId::Boottime).tv_sec;
        Self { seconds: clock_gettime(ClockId::Realtime).tv_sec - steady }
    }

    /// Returns a warning if the clock has jumped significantly since `before`.
    fn jump_since(self, before: Self) -> Option<String> {
        let seconds = self.seconds.saturating_sub(before.seconds);
        let far = Duration::from_secs(seconds.unsigned_abs());
        let (direction, outcome) = if seconds > 0 {
            ("forward", "retention.ms deletes records that much earlier")
        } else {
            (
                "back",
                "retention.ms keeps records that much longer, and records with LogAppendTime are out of order",
            )
        };
        (far >= JUMP_MIN).then(|| {
            format!(
                "the wall clock was set {direction} by {} s: {outcome}; if that was not meant, put the clock right \
                 (timedatectl)",
                far.as_secs()
            )
        })
    }
}

/// Returns when a broker last wrote to its log in `data_dir`, by the wall clock at that time, or `None` if there is no log.
pub(super) fn last_written(data_dir: &Path) -> Option<TimestampMs> {
    let files = std::fs::read_dir(data_dir.join(LOG_DIRECTORY)).ok()?;
    let written = files.filter_map(|file| file.ok()?.metadata().ok()?.modified().ok());
    let since = written.max()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(TimestampMs(i64::try_from(since.as_millis()).ok()?))
}

/// Logs every jump of the wall clock, forever. It does not poll: the kernel wakes the task.
pub(super) async fn log_clock_jumps() -> Infallible {
    let watched = match watch() {
        Ok(watched) => watched,
        Err(error) => {
            tracing::debug!(%error, "jumps of the wall clock are not reported");
            return pending().await;
        }
    };
    let mut before = ClockOffset::now();
    loop {
        if watched.readable().await.is_err() {
            return pending().await;
        }
        if watched
            .try_read(&mut [0; 8])
            .is_err_and(|error| error.raw_os_error() == Some(Errno::CANCELED.raw_os_error()))
        {
            let now = ClockOffset::now();
            if let Some(warning) = now.jump_since(before) {
                warn!("{warning}");
            }
            before = now;
        }
    }
}

/// Creates a timer that never expires and is cancelled whenever the clock is set (timerfd_create(2)).
fn watch() -> io::Result<pipe::Receiver> {
    let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
    let timer = timerfd_create(TimerfdClockId::Realtime, flags)?;
    let never = Timespec { tv_sec: i64::from(u32::MAX), tv_nsec: 0 };
    let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: never };
    timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME | TimerfdTimerFlags::CANCEL_ON_SET, &once)?;
    // A timerfd can be read like a pipe.
    pipe::Receiver::from_owned_fd_unchecked(timer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_jump_by_much_is_worth_a_word() {
        let jump = |seconds: i64| {
            ClockOffset { seconds: 1_000 + seconds }.jump_since(ClockOffset { seconds: 1_000 })
        };
        assert_eq!((jump(0), jump(59), jump(-59)), (None, None, None));
        assert!(jump(7_200).is_some_and(|warning| warning.contains("forward by 7200 s")));
        assert!(jump(-60).is_some_and(|warning| warning.contains("back by 60 s")));
    }

    #[test]
    fn the_newest_log_file_reports_when_the_broker_was_there() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(last_written(directory.path()), None);
        std::fs::create_dir(directory.path().join(LOG_DIRECTORY)).unwrap();
        for (name, seconds) in [("a", 50), ("b", 90), ("c", 70)] {
            let file = std::fs::File::create(directory.path().join(LOG_DIRECTORY).join(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        }
        assert_eq!(last_written(directory.path()), Some(TimestampMs(90_000)));
    }

    #[test]
    fn the_kernel_takes_the_timer_and_keeps_it_still() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        runtime.block_on(async {
            let timer = watch().unwrap();
            let read = timer.try_read(&mut [0; 8]).unwrap_err();
            assert_eq!(read.kind(), io::ErrorKind::WouldBlock);
        });
    }
}
