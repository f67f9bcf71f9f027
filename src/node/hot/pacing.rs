//! Holds the connections of one shard to the paces that the leaders of hot partitions have set.
//!
//! As with quotas, a request is served first, and its connection then waits for all that the producers of that partition owe. So they take
//! turns, evenly spread in time.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};

use super::work_of;
use crate::peer::Peer;

/// Partitions of one shard that are hot at a time.
pub(super) const HOT_MAX: usize = 2;
/// A connection waits each time that it has sent so much work: small requests are cheaper some at a time. Where there are too many
/// connections for that, it waits after each request.
const TURN_WORK: u64 = 64 << 10;
/// No connection waits longer at a time: it may carry heartbeats, and its client gives up on requests.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// A pace that is not told again holds for so long.
pub(super) const HOLDS_FOR: Duration = Duration::from_secs(5);

/// What a shard may let through for the hot partitions of another one, or its own.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pace {
    pub(super) partitions: [Option<PartitionId>; HOT_MAX],
    /// For all of them together.
    pub(super) work_per_second: f64,
    /// The shard of another node that has set it; none if the shard that tells it has.
    pub(super) set_by: Option<Peer>,
}

impl Pace {
    pub(super) fn holds(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&Some(partition))
    }
}

#[derive(Debug)]
struct Lane {
    owner: ShardId,
    pace: Pace,
    told: Mono,
    /// When all that was let through is paid for.
    free_at: Mono,
}

impl Lane {
    /// Gives how long it takes until so much more is paid for.
    fn charge(&mut self, now: Mono, work: u64) -> Duration {
        let cost = Duration::try_from_secs_f64(work as f64 / self.pace.work_per_second).unwrap_or(WAIT_MAX);
        let owed = (self.free_at.since(now) + cost.min(WAIT_MAX)).min(WAIT_MAX);
        self.free_at = now + owed;
        owed
    }
}

/// One shard's.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// One for each pace.
    lanes: Vec<Lane>,
}

impl Pacing {
    /// Whether nobody is pushed back.
    pub(super) fn is_idle(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Those are the paces for the partitions of `owner` now.
    pub(super) fn set(&mut self, now: Mono, owner: ShardId, paces: &[Pace]) {
        let goes_on = |lane: &Lane| paces.iter().any(|pace| pace.set_by == lane.pace.set_by);
        self.lanes.retain(|lane| lane.owner != owner || goes_on(lane));
        for &pace in paces {
            match self.lanes.iter_mut().find(|lane| lane.owner == owner && lane.pace.set_by == pace.set_by) {
                Some(lane) => (lane.pace, lane.told) = (pace, now),
                None => self.lanes.push(Lane { owner, pace, told: now, free_at: now }),
            }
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
        let work = work_of(bytes);
        // Both its leader and the shard that sends it there may have set a pace.
        let lanes = self.lanes.iter_mut().filter(|lane| lane.pace.holds(partition));
        let Some(owed) = lanes.map(|lane| lane.charge(now, work)).max() else { return Duration::ZERO };
        *sent += work;
        if *sent < TURN_WORK && owed < WAIT_MAX {
            return Duration::ZERO;
        }
        *sent = 0;
        owed
    }
}
