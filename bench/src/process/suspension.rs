//! Suspends processes while another one is measured.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, kill_process};

/// Tracks the suspended (SIGSTOP) processes, so that none is left suspended. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessSuspender {
    halted: Arc<Mutex<Halted>>,
}

#[derive(Debug, Default)]
struct Halted {
    pids: BTreeSet<u32>,
    /// The measurement has ended; no more processes are suspended.
    over: bool,
}

impl ProcessSuspender {
    /// Suspends the given processes.
    ///
    /// # Errors
    /// Fails if a process has exited or belongs to another user. The processes before it stay suspended.
    pub(crate) fn halt(&self, pids: &[u32]) -> rustix::io::Result<()> {
        let mut halted = self.lock();
        if halted.over {
            return Ok(());
        }
        for &number in pids {
            if let Some(pid) = pid(number) {
                kill_process(pid, Signal::STOP)?;
                halted.pids.insert(number);
            }
        }
        Ok(())
    }

    /// Resumes the given processes.
    pub(crate) fn resume(&self, pids: &[u32]) {
        let mut halted = self.lock();
        for number in pids {
            if halted.pids.remove(number) {
                wake(*number);
            }
        }
    }

    /// Resumes all processes and prevents further suspension.
    pub(crate) fn end(&self) {
        let mut halted = self.lock();
        halted.over = true;
        std::mem::take(&mut halted.pids).into_iter().for_each(wake);
    }

    fn lock(&self) -> MutexGuard<'_, Halted> {
        // The set remains valid even if a lock holder panicked.
        self.halted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn wake(number: u32) {
    if let Some(pid) = pid(number) {
        // A process that has exited does not need to be resumed.
        let _ = kill_process(pid, Signal::CONT);
    }
}

fn pid(number: u32) -> Option<Pid> {
    Pid::from_raw(i32::try_from(number).ok()?)
}
