//! Hot partitions: which partitions take most of a shard's writing, for which keys, and how their producers are made to wait so that
//! others need not. Logic without IO.
//!
//! The shard that leads a partition, and one that forwards its batches to the leader, counts them (`loads`), samples their keys (`keys`),
//! and evaluates that four times a second (`watch`). By default it protects other partitions by bounding the queue of each bulk partition
//! (`bulk`). With `--hot-share` it sets a rate instead (`control`), which every shard enforces on its own connections (`pacing`), on other
//! nodes too (`peers`). `host` connects all that to requests, mail and frames.

use ringmain_wire::work::{BATCH_WORK, work_of};

mod bulk;
mod control;
pub(crate) mod host;
pub(crate) mod keys;
mod loads;
mod pacing;
mod peers;
mod watch;

#[cfg(test)]
mod tests;

pub(crate) use bulk::{BulkWindows, Priority};
pub(crate) use host::Hot;
pub(crate) use pacing::Pace;

/// A figure that is told.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounded, and it saturates")]
fn whole(number: f64) -> u64 {
    number.round() as u64
}

/// `part` of `all`, in thousandths.
fn thousandths(part: f64, all: f64) -> u16 {
    u16::try_from(whole(1e3 * part / all).min(1_000)).expect("a thousand at most")
}
