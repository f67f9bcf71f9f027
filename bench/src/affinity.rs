//! Pins threads to CPUs.

use std::io;

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Returns the allowed CPUs, in the order in which a broker's shards take them.
pub(crate) fn allowed_cpus() -> Vec<usize> {
    let allowed = sched_getaffinity(None).ok();
    (0..CpuSet::MAX_CPU).filter(|&cpu| allowed.is_some_and(|allowed| allowed.is_set(cpu))).collect()
}

/// Runs `work` with this thread pinned to `cpu`, if there is one.
pub(crate) fn pinned<T>(cpu: Option<usize>, work: impl FnOnce() -> T) -> io::Result<T> {
    let Some(cpu) = cpu else { return Ok(work()) };
    let (allowed, mut only) = (sched_getaffinity(None)?, CpuSet::new());
    only.set(cpu);
    sched_setaffinity(None, &only)?;
    let result = work();
    sched_setaffinity(None, &allowed)?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_pinned_only_for_the_work() {
        let before = allowed_cpus();
        let last = before[before.len() - 1];
        assert_eq!(pinned(Some(last), allowed_cpus).unwrap(), [last]);
        assert_eq!(allowed_cpus(), before);
    }
}
