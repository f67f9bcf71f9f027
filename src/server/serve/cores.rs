//! Chooses the core that each shard is pinned to.

use std::thread::available_parallelism;

use ringmain_shard::ring::allowed_cores;
use tracing::info;

/// Returns the core of each shard, in shard order. `None` leaves a shard to the scheduler, as for all shards unless `bound` is set.
pub(super) fn shard_cores(shards: u16, bound: bool) -> Vec<Option<usize>> {
    if !bound {
        return vec![None; usize::from(shards)];
    }
    let allowed = allowed_cores();
    let granted = available_parallelism().map_or(allowed.len(), usize::from);
    if granted < allowed.len() {
        info!(
            "this process may use the time of {granted} of {} cores: no shard is bound to one",
            allowed.len()
        );
    }
    assign_cores(&allowed, granted, shards)
}

/// Assigns the `allowed` cores to shards; the CPU quota is `granted` cores. With a smaller quota, other processes share these cores, so no
/// shard is pinned: all processes would crowd onto the first cores while the rest are idle.
fn assign_cores(allowed: &[usize], granted: usize, shards: u16) -> Vec<Option<usize>> {
    let is_bound = granted >= allowed.len() && allowed.len() >= usize::from(shards);
    (0..usize::from(shards)).map(|shard| allowed.get(shard).copied().filter(|_| is_bound)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_bound_to_cores_that_are_theirs() {
        assert_eq!(assign_cores(&[0, 1, 2, 3], 4, 2), [Some(0), Some(1)]);
        assert_eq!(assign_cores(&[2, 5], 2, 2), [Some(2), Some(5)], "as taskset and cpusets have it");
        assert_eq!(assign_cores(&[2, 5], 2, 3), [None; 3], "they take turns");
        assert_eq!(assign_cores(&[0, 1, 2, 3], 2, 2), [None; 2], "as a quota has it");
        assert_eq!(assign_cores(&[], 1, 1), [None], "the kernel does not say");
    }
}
