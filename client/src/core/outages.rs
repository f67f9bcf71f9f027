//! Tracks lost connections for logging: reports when an address goes down and when it is back, but not each attempt in between.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::NodeId;

use super::Endpoint;
use crate::error::ClientError;

/// Delay before a node is reported unreachable. If it has just stopped, others soon lead its partitions and it is no longer dialled.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// How long a rejected connection is cited as a possible cause of timeouts. A client that still needs the connection is rejected again
/// within this time.
const REJECTION_HINT_TTL: Duration = Duration::from_secs(60);

/// A connectivity event to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// A working connection was lost. Its requests are retried where that is safe.
    Began {
        /// The remote endpoint.
        endpoint: Endpoint,
        /// The error reported by the operating system or the remote side.
        reason: String,
    },
    /// A connection to the endpoint was reestablished.
    Ended {
        /// The remote endpoint.
        endpoint: Endpoint,
    },
    /// A node that leads partitions is unreachable, so its requests go through another node.
    Rerouted {
        /// The node.
        node: NodeId,
        /// Its advertised address.
        endpoint: Endpoint,
        /// The error reported by the operating system or the remote side.
        reason: String,
    },
}

/// The outages of one client.
#[derive(Debug, Default)]
pub(super) struct Outages {
    disconnected: SortedSet<Endpoint>,
    /// Unreachable nodes, each with the start of the outage and whether it was reported.
    unreachable_nodes: SortedMap<NodeId, (Duration, bool)>,
    unreported: VecDeque<Outage>,
    /// When and why a broker last rejected a connection, unless one has succeeded since.
    last_rejection: Option<(Duration, String)>,
}

impl Outages {
    /// Handles the loss of a working connection.
    pub(super) fn handle_lost(&mut self, endpoint: &Endpoint, reason: &str) {
        if self.disconnected.insert(endpoint.clone()) {
            let (endpoint, reason) = (endpoint.clone(), reason.to_owned());
            self.unreported.push_back(Outage::Began { endpoint, reason });
        }
    }

    /// Handles a connection that a broker has rejected, because it is at capacity or no longer accepts the credentials.
    pub(super) fn handle_rejected(&mut self, now: Duration, endpoint: &Endpoint, reason: &str) {
        self.handle_lost(endpoint, reason);
        self.last_rejection = Some((now, reason.to_owned()));
    }

    /// Adds a recently rejected connection to the message of a timeout error.
    pub(super) fn explain(&self, now: Duration, error: &mut ClientError) {
        if let Some((refused_at, reason)) = &self.last_rejection
            && now.saturating_sub(*refused_at) <= REJECTION_HINT_TTL
            && let ClientError::TimedOut { waited_for, .. } = error
        {
            *waited_for = format!("{waited_for}; a connection was refused: {reason}");
        }
    }

    /// Handles a completed handshake. The first connection to a broker brings a new shard map, whose old addresses may never return.
    pub(super) fn handle_ready(&mut self, endpoint: &Endpoint, has_new_map: bool) {
        self.last_rejection = None;
        if self.disconnected.remove(endpoint) {
            self.unreported.push_back(Outage::Ended { endpoint: endpoint.clone() });
        }
        if has_new_map {
            self.disconnected.clear();
        }
    }

    /// Handles a failure to reach a node at its advertised address.
    pub(super) fn handle_unreached(
        &mut self,
        now: Duration,
        node: NodeId,
        endpoint: &Endpoint,
        reason: String,
    ) {
        let (since, is_reported) = self.unreachable_nodes.entry(node).or_insert((now, false));
        if !*is_reported && now >= *since + REPORT_DELAY {
            *is_reported = true;
            self.unreported.push_back(Outage::Rerouted { node, endpoint: endpoint.clone(), reason });
        }
    }

    /// Records that a node is reachable.
    pub(super) fn handle_reached(&mut self, node: NodeId) {
        self.unreachable_nodes.remove(&node);
    }

    /// Like [`explain`](Self::explain), for the outcome of a request.
    pub(super) fn explained<T>(
        &self,
        now: Duration,
        mut outcome: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        outcome.as_mut().err().into_iter().for_each(|error| self.explain(now, error));
        outcome
    }

    pub(super) fn poll(&mut self) -> Option<Outage> {
        self.unreported.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_refusal_explains_a_timeout() {
        let refused_at = Duration::from_secs(500);
        let outages = Outages { last_rejection: Some((refused_at, "full".to_owned())), ..Outages::default() };
        for (later, is_blamed) in [(REJECTION_HINT_TTL, true), (2 * REJECTION_HINT_TTL, false)] {
            let mut error = ClientError::timed_out("an answer");
            outages.explain(refused_at + later, &mut error);
            assert_eq!(error.to_string().contains("refused: full"), is_blamed, "{error}");
        }
    }
}
