//! Pins a shard's thread to its core.

use rustix::io::{Errno, Result};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Returns the cores that the calling thread may run on, in ascending order.
pub fn allowed_cores() -> Vec<usize> {
    allowed().map_or_else(Vec::new, |set| (0..CpuSet::MAX_CPU).filter(|&core| set.is_set(core)).collect())
}

/// Returns the allowed cores as a set, or `None` if there are more than the set can hold.
pub(super) fn allowed() -> Option<CpuSet> {
    sched_getaffinity(None).ok()
}

/// Pins the calling thread to `core`. If that fails, logs a warning and leaves the thread unpinned.
pub(super) fn pin(core: usize) {
    if let Err(error) = try_pin(core) {
        tracing::warn!(
            core,
            %error,
            "cannot pin a shard to its core: latency may rise if other processes use the cores; --no-pin disables pinning"
        );
    }
}

fn try_pin(core: usize) -> Result<()> {
    if core >= CpuSet::MAX_CPU {
        return Err(Errno::INVAL);
    }
    let mut set = CpuSet::new();
    set.set(core);
    sched_setaffinity(None, &set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_bound_to_its_core_or_goes_on_as_it_was() {
        let allowed = allowed_cores();
        std::thread::spawn(move || {
            for unusable in [CpuSet::MAX_CPU - 1, usize::MAX] {
                assert_eq!(try_pin(unusable), Err(Errno::INVAL));
                pin(unusable);
                assert_eq!(allowed_cores(), allowed);
            }
            pin(allowed[0]);
            assert_eq!(allowed_cores(), allowed[..1]);
        })
        .join()
        .expect("no panic");
    }
}
