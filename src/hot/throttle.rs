//! Enforces, on one shard's connections, the throttle rates set by the leaders of hot partitions.
//!
//! As with quotas, a request is served first, and its connection then waits for the combined debt of the partition's producers. They
//! therefore alternate, evenly spread in time.

use core::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::peer::Peer;

use super::work_of;

/// Maximum number of hot partitions per shard.
pub(super) const HOT_MAX: usize = 2;
/// A connection waits each time it has sent this much work, because small requests are cheaper in bursts. If there are too many connections
/// for that, it waits after each request.
const WORK_PER_WAIT: u64 = 64 << 10;
/// The longest single wait: the connection may carry heartbeats, and the client's requests time out.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// A throttle rate expires after this time unless it is renewed.
pub(super) const THROTTLE_RATE_TTL: Duration = Duration::from_secs(5);

/// The rate that a shard may admit for the hot partitions of one shard, which may be itself.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ThrottleRate {
    pub(super) partitions: [Option<PartitionId>; HOT_MAX],
    /// The rate for all of these partitions together.
    pub(super) work_per_second: f64,
    /// The shard of another node that set the rate; `None` if the reporting shard set it.
    pub(super) set_by: Option<Peer>,
}

impl ThrottleRate {
    /// Whether this rate applies to `partition`.
    pub fn holds(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&Some(partition))
    }
}

#[derive(Debug)]
struct RateLimiter {
    owner: ShardId,
    pace: ThrottleRate,
    reported: Mono,
    /// When the debt for all admitted work is paid off.
    free_at: Mono,
}

impl RateLimiter {
    /// Charges `work` and returns the time until the debt is paid off.
    fn charge(&mut self, now: Mono, work: u64) -> Duration {
        let cost = Duration::try_from_secs_f64(work as f64 / self.pace.work_per_second).unwrap_or(WAIT_MAX);
        let owed = (self.free_at.since(now) + cost.min(WAIT_MAX)).min(WAIT_MAX);
        self.free_at = now + owed;
        owed
    }
}

/// The throttle rates that one shard enforces.
#[derive(Debug, Default)]
pub struct Pacing {
    /// One for each throttle rate.
    limiters: Vec<RateLimiter>,
}

impl Pacing {
    /// Whether no partition is throttled.
    pub fn is_idle(&self) -> bool {
        self.limiters.is_empty()
    }

    /// Replaces the throttle rates for the partitions of `owner`.
    pub fn set(&mut self, now: Mono, owner: ShardId, paces: &[ThrottleRate]) {
        let goes_on = |lane: &RateLimiter| paces.iter().any(|pace| pace.set_by == lane.pace.set_by);
        self.limiters.retain(|lane| lane.owner != owner || goes_on(lane));
        for &pace in paces {
            match self.limiters.iter_mut().find(|lane| lane.owner == owner && lane.pace.set_by == pace.set_by)
            {
                Some(lane) => (lane.pace, lane.reported) = (pace, now),
                None => self.limiters.push(RateLimiter { owner, pace, reported: now, free_at: now }),
            }
        }
    }

    /// Charges an admitted batch to a connection that has sent `sent` work since its last wait. Returns how long it must wait now.
    pub fn charge(&mut self, now: Mono, partition: PartitionId, bytes: usize, sent: &mut u64) -> Duration {
        self.limiters.retain(|lane| now.since(lane.reported) < THROTTLE_RATE_TTL);
        let work = work_of(bytes);
        // Both the leader and the forwarding shard may have set a rate.
        let limiters = self.limiters.iter_mut().filter(|lane| lane.pace.holds(partition));
        let Some(owed) = limiters.map(|lane| lane.charge(now, work)).max() else { return Duration::ZERO };
        *sent += work;
        if *sent < WORK_PER_WAIT && owed < WAIT_MAX {
            return Duration::ZERO;
        }
        *sent = 0;
        owed
    }
}
