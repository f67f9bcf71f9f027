//! Waits for sockets with nanosecond precision. Before Linux 5.11, epoll counts whole milliseconds, so poll waits for the remainder.

use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::Errno;

const NANOS_PER_MILLI: u32 = 1_000_000;

/// Waits until events arrive or `timeout` has passed, and appends the events, if any, to `events`.
pub(crate) fn wait(
    poller: &OwnedFd,
    events: &mut Vec<epoll::Event>,
    timeout: Option<Duration>,
) -> Result<(), Errno> {
    let Some(timeout) = timeout else { return take(poller, events, None) };
    let rest = Duration::from_nanos(u64::from(timeout.subsec_nanos() % NANOS_PER_MILLI));
    let (before, whole) = (events.len(), timeout - rest);
    if rest.is_zero() || !whole.is_zero() {
        take(poller, events, Some(whole))?;
        if rest.is_zero() || events.len() > before {
            return Ok(());
        }
    }
    match poll(&mut [PollFd::new(poller, PollFlags::IN)], Some(&timespec(rest))) {
        Ok(0) | Err(Errno::INTR) => Ok(()),
        Ok(_) => take(poller, events, Some(Duration::ZERO)),
        Err(error) => Err(error),
    }
}

fn take(poller: &OwnedFd, events: &mut Vec<epoll::Event>, timeout: Option<Duration>) -> Result<(), Errno> {
    match epoll::wait(poller, spare_capacity(events), timeout.map(timespec).as_ref()) {
        Ok(_) | Err(Errno::INTR) => Ok(()),
        Err(error) => Err(error),
    }
}

fn timespec(time: Duration) -> Timespec {
    Timespec::try_from(time).expect("nobody waits for longer than a run")
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::clock::Stopwatch;

    #[test]
    fn a_wait_ends_with_an_event_or_on_time() {
        let poller = epoll::create(epoll::CreateFlags::CLOEXEC).unwrap();
        let (here, mut there) = UnixStream::pair().unwrap();
        epoll::add(&poller, &here, epoll::EventData::new_u64(7), epoll::EventFlags::IN).unwrap();
        let mut events = Vec::with_capacity(4);
        for micros in [0, 300, 1_000, 2_400] {
            let (began, timeout) = (Stopwatch::start(), Duration::from_micros(micros));
            wait(&poller, &mut events, Some(timeout)).unwrap();
            assert!(events.is_empty() && began.elapsed() >= timeout, "{micros} µs");
        }
        there.write_all(b"x").unwrap();
        for timeout in [None, Some(Duration::ZERO), Some(Duration::from_micros(300))] {
            events.clear();
            wait(&poller, &mut events, timeout).unwrap();
            assert_eq!(events.len(), 1, "{timeout:?}");
        }
    }
}
