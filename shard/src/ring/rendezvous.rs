//! A startup barrier at which the shards of a node wait first for all event loops, then for all hosts.

use std::os::fd::OwnedFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::Driver;
use super::error::RingError;

/// The startup barrier, shared by the shards of one node until all of them are serving.
#[derive(Debug)]
pub struct Rendezvous {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    /// The driver of the first shard to arrive. All others must use the same.
    driver: Option<Driver>,
    /// Each shard's wake descriptor, once its event loop exists.
    wake_fds: Vec<Option<Arc<OwnedFd>>>,
    /// Number of shards that have created their host.
    hosts: usize,
    /// A shard failed to start, so the others stop waiting.
    failed: bool,
}

impl Rendezvous {
    /// Creates the barrier for a node with `shards` shards.
    pub fn of(shards: usize) -> Arc<Self> {
        let state = State { driver: None, wake_fds: vec![None; shards], hosts: 0, failed: false };
        Arc::new(Self { state: Mutex::new(state), changed: Condvar::new() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until `complete` returns true or a shard fails.
    fn wait(&self, complete: impl Fn(&State) -> bool) -> Result<MutexGuard<'_, State>, RingError> {
        let mut state = self.lock();
        self.changed.notify_all();
        loop {
            if state.failed {
                return Err(RingError::PeerFailed);
            }
            if complete(&state) {
                return Ok(state);
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

/// One shard's handle to the rendezvous. Dropping it before the shard serves makes the other shards stop waiting.
#[derive(Debug)]
pub(super) struct Attendance {
    rendezvous: Arc<Rendezvous>,
    serving: bool,
}

impl Attendance {
    pub(super) const fn at(rendezvous: Arc<Rendezvous>) -> Self {
        Self { rendezvous, serving: false }
    }

    /// Registers the wake descriptor of `shard` and waits for those of all other shards. The returned descriptors are owned by the
    /// rendezvous, so a closed descriptor is never mistaken for a file that reused its number.
    ///
    /// # Panics
    /// Panics if another shard uses a different driver, because neither could wake the other.
    pub(super) fn exchange_wake_fds(
        &self,
        shard: usize,
        driver: Driver,
        wake: OwnedFd,
    ) -> Result<Vec<Arc<OwnedFd>>, RingError> {
        let mut state = self.rendezvous.lock();
        assert_eq!(*state.driver.get_or_insert(driver), driver, "all shards of a node have the same driver");
        let before = state.wake_fds[shard].replace(Arc::new(wake));
        assert!(before.is_none(), "shard {shard} runs twice");
        drop(state);
        let state = self.rendezvous.wait(|state| state.wake_fds.iter().all(Option::is_some))?;
        Ok(state.wake_fds.iter().flatten().cloned().collect())
    }

    /// Waits until all shards have created their hosts.
    pub(super) fn wait_for_all_hosts(&mut self) -> Result<(), RingError> {
        self.rendezvous.lock().hosts += 1;
        let state = self.rendezvous.wait(|state| state.hosts == state.wake_fds.len())?;
        drop(state);
        self.serving = true;
        Ok(())
    }
}

impl Drop for Attendance {
    fn drop(&mut self) {
        if !self.serving {
            self.rendezvous.lock().failed = true;
            self.rendezvous.changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use rustix::event::{EventfdFlags, eventfd};

    use super::*;

    fn any_descriptor() -> OwnedFd {
        eventfd(0, EventfdFlags::CLOEXEC).expect("descriptors are left")
    }

    #[test]
    fn everybody_leaves_with_all_rings_and_after_all_hosts() {
        let rendezvous = Rendezvous::of(3);
        let threads: Vec<_> = (0..3)
            .map(|shard| {
                let mut attendance = Attendance::at(Arc::clone(&rendezvous));
                thread::spawn(move || {
                    let wake_fds = attendance.exchange_wake_fds(shard, Driver::Uring, any_descriptor())?;
                    attendance.wait_for_all_hosts()?;
                    Ok::<_, RingError>(wake_fds.len())
                })
            })
            .collect();
        for thread in threads {
            assert_eq!(thread.join().expect("no panic"), Ok(3));
        }
    }

    #[test]
    fn nobody_waits_for_a_shard_that_failed() {
        let rendezvous = Rendezvous::of(2);
        let waiting = Attendance::at(Arc::clone(&rendezvous));
        let failing = Attendance::at(rendezvous);
        let thread =
            thread::spawn(move || waiting.exchange_wake_fds(0, Driver::Uring, any_descriptor()).map(|_| ()));
        drop(failing);
        assert_eq!(thread.join().expect("no panic"), Err(RingError::PeerFailed));
    }
}
