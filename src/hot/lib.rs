//! Detects hot partitions, which take most of a shard's writes, finds their frequent keys, and delays their producers to protect other
//! partitions. Logic without IO.
//!
//! The shard that leads a partition, and any that forwards its batches to the leader, counts them (`loads`), samples their keys (`keys`),
//! and evaluates both four times a second (`watch`). By default it protects other partitions by bounding the queue of each bulk partition
//! (`bulk`). With `--hot-share` it sets a rate instead (`control`), which every shard enforces on its own connections (`throttle`), on other
//! nodes too (`peers`).

use ringmain_wire::work::{BATCH_WORK, work_of};

pub mod bulk;
mod control;
pub mod keys;
pub mod loads;
pub mod peers;
pub mod throttle;
pub mod watch;

#[cfg(test)]
mod tests;

pub use bulk::{BulkWindows, Priority};
pub use throttle::ThrottleRate;

/// Rounds a number for reporting.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounded, and it saturates")]
pub fn whole(number: f64) -> u64 {
    number.round() as u64
}

/// Returns `part` as a fraction of `all`, in thousandths.
pub fn thousandths(part: f64, all: f64) -> u16 {
    u16::try_from(whole(1e3 * part / all).min(1_000)).expect("a thousand at most")
}
