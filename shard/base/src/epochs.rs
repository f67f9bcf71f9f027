//! Leader epochs across recovery generations.

use ringmain_wire::ids::LeaderEpoch;

/// Returns the first epoch of the recovery generation after that of `epoch`.
pub const fn next_generation(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch((epoch.recovery_generation() + 1).saturating_mul(LeaderEpoch::PER_RECOVERY))
}

/// Returns the epoch of an unreplicated partition in the recovery generation of `base`, on a node whose epoch is `node_epoch`.
pub const fn unreplicated_epoch(node_epoch: LeaderEpoch, base: LeaderEpoch) -> LeaderEpoch {
    let first = base.get() - base.get() % LeaderEpoch::PER_RECOVERY;
    LeaderEpoch(node_epoch.get().saturating_add(first))
}
