//! Connections that were lost, for people: that an address is gone, and that it is back, not each attempt in between.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ringmain_wire::ids::NodeId;

use super::Endpoint;
use crate::error::ClientError;

/// Who has just ended is not said to be out of reach: others lead soon what it has led, and nobody dials it any more.
const TOLD_AFTER: Duration = Duration::from_secs(3);
/// So long after a refusal it may be why something has timed out. A client that still lacks the connection is refused again meanwhile.
const BLAMED_FOR: Duration = Duration::from_secs(60);

/// Something that whoever reads the program's log should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// A connection that had served is no more. What was asked on it is asked again where that is safe.
    Began {
        /// Where it led.
        endpoint: Endpoint,
        /// What the operating system or the other side said.
        reason: String,
    },
    /// There is one again.
    Ended {
        /// Where it leads.
        endpoint: Endpoint,
    },
    /// A node that leads partitions cannot be reached: what is for it goes through another one.
    Roundabout {
        /// The node.
        node: NodeId,
        /// Where it is said to listen.
        endpoint: Endpoint,
        /// What the operating system or the other side said.
        reason: String,
    },
}

/// Those of one client.
#[derive(Debug, Default)]
pub(super) struct Outages {
    gone: BTreeSet<Endpoint>,
    /// Nodes that cannot be reached, since when, and whether that was told.
    unreached: BTreeMap<NodeId, (Duration, bool)>,
    untold: VecDeque<Outage>,
    /// When and why a broker last had no room for a connection, unless one was made since.
    no_room: Option<(Duration, String)>,
}

impl Outages {
    /// A connection ended that had served.
    pub(super) fn handle_lost(&mut self, endpoint: &Endpoint, reason: &str) {
        if self.gone.insert(endpoint.clone()) {
            let (endpoint, reason) = (endpoint.clone(), reason.to_owned());
            self.untold.push_back(Outage::Began { endpoint, reason });
        }
    }

    /// A broker has no room for another connection.
    pub(super) fn handle_no_room(&mut self, now: Duration, endpoint: &Endpoint, reason: &str) {
        self.handle_lost(endpoint, reason);
        self.no_room = Some((now, reason.to_owned()));
    }

    /// What has timed out soon after says so.
    pub(super) fn explain(&self, now: Duration, error: &mut ClientError) {
        if let (ClientError::TimedOut { waited_for }, Some((refused_at, reason))) = (error, &self.no_room)
            && now.saturating_sub(*refused_at) <= BLAMED_FOR
        {
            *waited_for = format!("{waited_for}; a connection was refused: {reason}");
        }
    }

    /// A connection serves. The first one to a broker brings a new map of its other addresses: old ones may never come back.
    pub(super) fn handle_ready(&mut self, endpoint: &Endpoint, has_new_map: bool) {
        self.no_room = None;
        if self.gone.remove(endpoint) {
            self.untold.push_back(Outage::Ended { endpoint: endpoint.clone() });
        }
        if has_new_map {
            self.gone.clear();
        }
    }

    /// A node could not be reached where it is said to listen.
    pub(super) fn handle_unreached(
        &mut self,
        now: Duration,
        node: NodeId,
        endpoint: &Endpoint,
        reason: String,
    ) {
        let (since, is_told) = self.unreached.entry(node).or_insert((now, false));
        if !*is_told && now >= *since + TOLD_AFTER {
            *is_told = true;
            self.untold.push_back(Outage::Roundabout { node, endpoint: endpoint.clone(), reason });
        }
    }

    /// It can.
    pub(super) fn handle_reached(&mut self, node: NodeId) {
        self.unreached.remove(&node);
    }

    pub(super) fn poll(&mut self) -> Option<Outage> {
        self.untold.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_refusal_explains_a_timeout() {
        let refused_at = Duration::from_secs(500);
        let outages = Outages { no_room: Some((refused_at, "full".to_owned())), ..Outages::default() };
        for (later, is_blamed) in [(BLAMED_FOR, true), (2 * BLAMED_FOR, false)] {
            let mut error = ClientError::TimedOut { waited_for: "an answer".to_owned() };
            outages.explain(refused_at + later, &mut error);
            assert_eq!(error.to_string().contains("refused: full"), is_blamed, "{error}");
        }
    }
}
