//! Holds the connections of one shard to the paces that the leaders of hot partitions have set.
//!
//! As with quotas, a request is served first, and its connection then waits for all that the producers of that partition owe. So they take
//! turns, evenly spread in time.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};

use super::work_of;

/// Partitions of one shard that are hot at a time.
pub(super) const HOT_MAX: usize = 2;
/// A connection waits each time that it has sent so much work: small requests are cheaper some at a time. Where there are too many
/// connections for that, it waits after each request.
const TURN_WORK: u64 = 64 << 10;
/// No connection waits longer at a time: it may carry heartbeats, and its client gives up on requests.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// A pace that is not told again holds for so long.
const HOLDS_FOR: Duration = Duration::from_secs(5);

/// What a shard may let through for the hot partitions of another one, or its own.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pace {
    pub(super) partitions: [Option<PartitionId>; HOT_MAX],
    /// For all of them together.
    pub(super) work_per_second: f64,
}

#[derive(Debug)]
struct Lane {
    owner: ShardId,
    pace: Pace,
    told: Mono,
    /// When all that was let through is paid for.
    free_at: Mono,
}

/// One shard's.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// One for each shard that pushes back.
    lanes: Vec<Lane>,
}

impl Pacing {
    /// Whether nobody is pushed back.
    pub(super) fn is_idle(&self) -> bool {
        self.lanes.is_empty()
    }

    /// That is the pace of `owner` now.
    pub(super) fn set(&mut self, now: Mono, owner: ShardId, pace: Option<Pace>) {
        match (self.lanes.iter_mut().find(|lane| lane.owner == owner), pace) {
            (Some(lane), Some(pace)) => (lane.pace, lane.told) = (pace, now),
            (None, Some(pace)) => self.lanes.push(Lane { owner, pace, told: now, free_at: now }),
            (Some(_), None) => self.lanes.retain(|lane| lane.owner != owner),
            (None, None) => {}
        }
    }

    /// A batch is let through, of a connection that has sent `sent` work since it waited last. Gives how long it waits now.
    pub(super) fn charge(
        &mut self,
        now: Mono,
        partition: PartitionId,
        bytes: usize,
        sent: &mut u64,
    ) -> Duration {
        self.lanes.retain(|lane| now.since(lane.told) < HOLDS_FOR);
        let Some(lane) = self.lanes.iter_mut().find(|lane| lane.pace.partitions.contains(&Some(partition)))
        else {
            return Duration::ZERO;
        };
        let work = work_of(bytes);
        let cost = Duration::try_from_secs_f64(work as f64 / lane.pace.work_per_second).unwrap_or(WAIT_MAX);
        let owed = (lane.free_at.since(now) + cost.min(WAIT_MAX)).min(WAIT_MAX);
        lane.free_at = now + owed;
        *sent += work;
        if *sent < TURN_WORK && owed < WAIT_MAX {
            return Duration::ZERO;
        }
        *sent = 0;
        owed
    }
}
