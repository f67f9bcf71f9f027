//! Monitors the broker's memory during a stress test and checks it against a bound.

use core::fmt;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::error::SiegeError;
use super::owners::Owners;
use super::process::Process;

const EVERY: Duration = Duration::from_millis(20);
/// Memory that the broker may use beyond the limits of its memory owners.
const OTHER_BYTES_MAX: u64 = 96 << 20;

/// Periodically samples the broker's memory on a separate thread.
#[derive(Debug)]
pub(super) struct MemoryWatch {
    before: u64,
    /// Dropping this stops the sampling.
    stop: Sender<()>,
    thread: JoinHandle<Result<u64, SiegeError>>,
}

/// The observed memory usage, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemorySeen {
    before: u64,
    highest: u64,
    after: u64,
    /// The upper bound.
    bytes_max: u64,
}

impl MemoryWatch {
    pub(super) fn start(process: Process) -> Result<Self, SiegeError> {
        let before = process.resident_bytes()?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut highest = before;
            while stopped.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                highest = highest.max(process.resident_bytes()?);
            }
            Ok(highest)
        });
        Ok(Self { before, stop, thread })
    }

    /// Stops sampling and returns the result. The bound is the combined limit of all `owners`, plus an allowance for the program and memory
    /// retained by its allocator.
    pub(super) fn finish(self, process: &Process, owners: &Owners) -> Result<MemorySeen, SiegeError> {
        drop(self.stop);
        let highest = self.thread.join().expect("the watch does not panic")?;
        let after = process.resident_bytes()?;
        let bytes_max = owners.bytes_max() + OTHER_BYTES_MAX;
        Ok(MemorySeen { before: self.before, highest: highest.max(after), after, bytes_max })
    }
}

impl MemorySeen {
    /// Returns the peak usage as a multiple of the initial usage.
    pub(super) fn growth(&self) -> f64 {
        self.highest as f64 / self.before as f64
    }

    /// Checks that the usage stayed within its bound.
    pub(super) fn check(&self) -> Result<(), SiegeError> {
        if self.highest <= self.bytes_max {
            return Ok(());
        }
        Err(SiegeError::broken(format!("the broker's memory is bounded: {self}")))
    }
}

impl fmt::Display for MemorySeen {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { before, highest, after, bytes_max } = self;
        let [before, highest, after, bound] = [before, highest, after, bytes_max].map(|bytes| bytes >> 20);
        write!(
            out,
            "resident memory {before} MiB before, {highest} MiB at most, {after} MiB after; bound {bound} MiB"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_above_the_bound_breaks_the_promise() {
        let seen = |highest| MemorySeen { before: 10, highest, after: 5, bytes_max: 30 };
        assert!(seen(30).check().is_ok());
        assert!(seen(31).check().is_err());
    }
}
