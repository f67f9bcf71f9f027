//! Detects unresponsive nodes, since a hung process keeps its connections open.
//!
//! A response may be late for good reasons: a log waits for a majority, or a fetch waits for records. So when a node with pending requests
//! has been silent for a while, it is probed with a minimal request on a separate connection. The client leaves the node only if the probe
//! also gets no response: it replaces the home node with the next address, and a directly connected leader with the home node. If there is
//! no alternative, it stays.

use core::ops::Bound;
use core::time::Duration;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::leaders::{PartitionLeader, TopicLeaders};
use ringmain_wire::native::messages::MetadataRequest;

use super::links::Lane;
use super::routes::NodeTarget;
use super::{ClientCore, Effect, Purpose};

/// A node is probed once a response is this late.
const PROBE_AFTER: Duration = Duration::from_millis(150);
/// A node that is silent for this long is hung, or so busy that another node is a better choice.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(500);
/// Time to process pending input before leaving a node, because this process may be the one that stalled.
const GRACE: Duration = Duration::from_millis(30);
/// A node that may legitimately delay a response for minutes must still show activity at this interval.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How often `SILENCE_TIMEOUT` may double when successive addresses are silent, which suggests a slow network path.
const DOUBLINGS_MAX: u32 = 4;

/// Partitions get new leaders within a second, so a node that finds none for this long may be isolated. This also doubles.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);
/// A request that found no leader recurs within this time, even if the node searches for a controller before it responds.
const RETRY_WINDOW: Duration = Duration::from_secs(15);
/// Nodes left longer ago than this no longer count towards the doubling.
const FAILOVER_WINDOW: Duration = Duration::from_secs(300);

/// The liveness state of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pulse {
    last_received: Duration,
    /// When to leave the node, which has been silent for too long, unless it responds first.
    leave_at: Option<Duration>,
    /// The number of nodes left since one last responded.
    left: u32,
}

/// What a node needs leaders for. Success in one says nothing about the others, but a node that accepts batches is worth keeping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LeaderNeed {
    /// Accepting batches.
    Batches,
    /// Serving control requests.
    ControlRequests,
    /// Allocating producer IDs.
    Producers,
    /// Knowing all topics.
    Topics,
    /// Reporting leaders to readers.
    LeaderLookup,
    /// Serving fetches of a partition.
    Fetches(PartitionId),
}

/// Tracks whether the home node can find partition leaders.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// For each need, the times of the first and the last request that found no leader.
    missing: SortedMap<LeaderNeed, (Duration, Duration)>,
    /// The number of nodes left in a row, and when the last one was left.
    left: u32,
    last_failover_at: Duration,
}

impl Leaders {
    /// Handles a produce response.
    pub(super) fn handle_produced(&mut self, now: Duration, is_missing: bool) {
        if is_missing {
            self.handle_missing(now, LeaderNeed::Batches);
        } else {
            *self = Self::default();
        }
    }

    /// Records that the node found no leader for `need`. Returns whether this is new.
    pub(super) fn handle_missing(&mut self, now: Duration, need: LeaderNeed) -> bool {
        self.missing.retain(|_, (_, last)| now < *last + RETRY_WINDOW);
        if now >= self.last_failover_at + FAILOVER_WINDOW {
            self.left = 0;
        }
        let before = self.missing.get(&need).map(|&(since, _)| since);
        self.missing.insert(need, (before.unwrap_or(now), now));
        before.is_none()
    }

    /// Records that the node found a leader for `need`.
    pub(super) fn handle_found(&mut self, need: LeaderNeed) {
        self.missing.remove(&need);
    }

    /// Returns whether the node has found no leader for so long that another node is a better choice.
    fn should_fail_over(&self, now: Duration) -> bool {
        let timeout = LEADERLESS_TIMEOUT * (1 << self.left.min(DOUBLINGS_MAX));
        let is_over =
            |&(since, last): &(Duration, Duration)| last >= since + timeout && now < last + RETRY_WINDOW;
        self.missing.values().any(is_over)
    }
}

/// Returns whether the leaders that a node reports suggest that it is isolated: some partition has no leader, and no other node leads any.
pub(super) fn reports_no_leaders(home: NodeId, reported: &[TopicLeaders]) -> bool {
    let mut leaders = reported.iter().flat_map(|topic| &topic.partitions);
    // A partition whose only replica is on another node has no known epoch: its leader is assumed, not observed.
    let is_heard = |leader: &PartitionLeader| {
        leader.node != NO_NODE && leader.node != home && leader.epoch >= LeaderEpoch(0)
    };
    leaders.clone().any(|leader| leader.node == NO_NODE) && !leaders.any(is_heard)
}

impl Pulse {
    /// Records that data arrived from the node.
    pub(super) fn handle_activity(&mut self, now: Duration) {
        *self = Self { last_received: now, leave_at: None, left: 0 };
    }

    fn silence_timeout(&self) -> Duration {
        SILENCE_TIMEOUT * (1 << self.left.min(DOUBLINGS_MAX))
    }
}

impl ClientCore {
    /// Returns the node after `way` among those that ever responded; no other node can have anything outstanding. Runs on every wake-up.
    fn next_probe_target(&self, way: NodeTarget) -> Option<NodeTarget> {
        let behind = (Bound::Excluded(way), Bound::Unbounded);
        self.pulses.range(behind).next().map(|(&way, _)| way)
    }

    /// Returns since when a node has been silent with work outstanding. Returns `None` if it has none, or if there is no alternative node.
    fn silent_since(&self, way: NodeTarget) -> Option<Duration> {
        let has_alternative = match way {
            NodeTarget::Home => self.cluster.addresses.has_alternative(),
            NodeTarget::Direct(_) => self.links.is_ready(Lane::Control),
        };
        if !has_alternative {
            return None;
        }
        let last_received = self.pulses.get(&way).map_or(Duration::ZERO, |pulse| pulse.last_received);
        let owed =
            self.links.outstanding_since(way, self.config.connect_timeout, self.config.request_timeout);
        let parked = if way == NodeTarget::Home { self.links.parked_since() } else { None };
        let parked = parked.map(|since| since.max(last_received) + PROBE_INTERVAL);
        owed.map(|since| since.max(last_received)).into_iter().chain(parked).min()
    }

    /// Returns when [`probe_nodes`](Self::probe_nodes) next has work to do.
    pub(super) fn probe_deadline(&self, now: Duration) -> Option<Duration> {
        let ways = core::iter::successors(Some(NodeTarget::Home), |&way| self.next_probe_target(way));
        let deadlines = ways.filter_map(|way| {
            let since = self.silent_since(way)?;
            let pulse = self.pulses.get(&way).copied().unwrap_or_default();
            let times =
                [since + PROBE_AFTER, since + pulse.silence_timeout()].into_iter().chain(pulse.leave_at);
            times.filter(|&at| at > now).min()
        });
        deadlines.min()
    }

    /// Probes nodes whose responses are late, and leaves those that do not respond.
    pub(super) fn probe_nodes(&mut self, now: Duration) {
        let mut next = Some(NodeTarget::Home);
        while let Some(way) = next {
            self.probe_node(now, way);
            next = self.next_probe_target(way);
        }
    }

    fn probe_node(&mut self, now: Duration, way: NodeTarget) {
        let Some(since) = self.silent_since(way) else {
            self.pulses.entry(way).and_modify(|pulse| pulse.leave_at = None);
            return;
        };
        if now < since + PROBE_AFTER {
            return;
        }
        self.links.want(now, Lane::Pulse(way));
        let deadline = now.saturating_add(self.config.request_timeout);
        if let Some((_, wire)) = self.links.ready(Lane::Pulse(way))
            && wire.waiting() == 0
        {
            let body = MetadataRequest { topics: Some(Vec::new()) };
            wire.send(Api::Metadata, &body, Vec::new(), deadline, Purpose::Pulse);
        }
        let pulse = self.pulses.entry(way).or_default();
        if now < since + pulse.silence_timeout() {
            return;
        }
        let leave_at = pulse.leave_at;
        match leave_at {
            None => pulse.leave_at = Some(now + GRACE),
            Some(at) if now >= at => self.leave(now, way, "the node does not respond"),
            Some(_) => {}
        }
    }

    /// Leaves the home node if it has found no leaders for a long time, since another node may find them.
    pub(super) fn leave_if_leaderless(&mut self, now: Duration) {
        if self.leaders.should_fail_over(now) && self.cluster.addresses.has_alternative() {
            let left = self.leaders.left + 1;
            self.leaders = Leaders { missing: SortedMap::new(), left, last_failover_at: now };
            self.leave(
                now,
                NodeTarget::Home,
                "the node finds no leaders, and may be cut off from its cluster",
            );
        }
    }

    /// Closes the connections to a node. If it is the home node, moves on to the next address.
    fn leave(&mut self, now: Duration, way: NodeTarget, reason: &str) {
        let pulse = self.pulses.entry(way).or_default();
        *pulse = Pulse { last_received: now, leave_at: None, left: pulse.left + 1 };
        let was_ready = self.links.is_ready(Lane::Control);
        // No other node can take over a long request, which a short stall must not end.
        let is_left = |lane: &Lane| lane.way() == way && !matches!(lane, Lane::Dedicated(_));
        for lane in self.links.lanes().into_iter().filter(is_left) {
            self.effects.extend(self.links.connection(lane).map(|connection| Effect::Close { connection }));
            self.fail_link(now, lane, None, reason.to_owned());
        }
        if way != NodeTarget::Home {
            return;
        }
        if was_ready {
            // Otherwise the address has already been counted as failed.
            self.cluster.addresses.handle_failed();
        }
        self.links.redial(now, Lane::Control);
    }
}
