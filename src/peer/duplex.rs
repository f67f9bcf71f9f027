//! Replaces the two connections between two shards with one. TCP then sends its acknowledgements with frames, not in segments of their own.
//!
//! Both connections are opened and verified first. The shard of the node with the higher id then ends its own with [`Kind::Switch`]. Its
//! peer closes that one in response, and only then does the shard continue on the other, so frames stay in order. From then on, that
//! connection is both an incoming and an outgoing one, and its loss is that of both.
//!
//! The peer's port is then unused until the next reconnect. A node's first shard probes it, so that a blocked port is reported before that.

use core::time::Duration;

use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::replica::SILENCE_MAX;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;

use super::greeting::peer_of;
use super::probes::{Outcome, Purpose};
use super::problems::ReportWhen;
use super::{Links, Loss, Peer};

/// How long after a failed attempt a link tries to switch again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between two tests of an unused port.
pub(super) const PORT_TEST_INTERVAL: Duration = Duration::from_secs(30);
/// How long after a failed test the next one follows.
pub(super) const PORT_RETEST_DELAY: Duration = Duration::from_secs(2);
/// How often a port is tested again before it is reported. Packets get lost, and a busy node is slow to complete a TLS handshake.
pub(super) const PORT_RETESTS: u32 = 5;

impl Links {
    /// Begins the switches that are due.
    pub(super) fn poll_switches<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        for (&to, link) in &mut self.links {
            if link.switch_at.take_if(|due| *due <= now).is_none() {
                continue;
            }
            let incoming = self.incoming.iter().find(|(_, incoming)| {
                incoming.is_in_use && !incoming.is_sending && link.is_up_with(to, incoming)
            });
            match incoming.and_then(|(&next, _)| link.begin_switch(now, next)) {
                Some((connection, segments)) => effects.push(Effect::Send { connection, segments }),
                None => link.switch_at = Some(now + RETRY_INTERVAL),
            }
        }
    }

    /// Handles the last frame on an incoming connection. Without a link to continue on, the peer has been disconnected.
    pub(super) fn handle_switch<M>(
        &mut self,
        connection: ConnectionId,
        from: Peer,
        effects: &mut Effects<M>,
    ) {
        if let Some((link, incoming)) = self.links.get(&from).zip(self.incoming.get(&connection))
            && link.is_up_with(from, incoming)
            && let Some(next) = link.connection().filter(|next| !self.incoming.contains_key(next))
            && let Some(incoming) = self.incoming.remove(&connection)
        {
            self.incoming.insert(next, incoming);
        }
        self.close_connection(connection, effects);
    }

    /// Handles that the peer has closed an outgoing connection, which completes a switch or loses the link. A peer that has not read the
    /// switch closes the other connection too, when frames arrive on it.
    pub(super) fn handle_end_of_stream(&mut self, now: Mono, to: Peer) {
        let Some(link) = self.links.get_mut(&to) else { return };
        match link.finish_switch().filter(|next| self.incoming.contains_key(next)) {
            Some(next) => {
                let test_at = (self.this.shard == ShardId(0)).then_some(now + PORT_TEST_INTERVAL);
                link.port_test_at = test_at;
                self.expect(test_at);
                self.outgoing.insert(next, to);
                self.ready_links.push(to);
            }
            None => self.lose(now, to, Loss::Closed),
        }
    }

    /// Starts the tests of unused ports that are due.
    pub(super) fn poll_port_tests(&mut self, now: Mono) {
        let due = self.links.iter_mut().filter_map(|(&to, link)| {
            *link.port_test_at.as_mut().filter(|due| **due <= now)? = now + PORT_TEST_INTERVAL;
            Some((to, link.address.clone()))
        });
        for (to, address) in due.collect::<Vec<_>>() {
            self.probe(now, Purpose::TestPort(to), address);
        }
    }

    /// Reports a port that has failed several tests in a row.
    pub(super) fn handle_port_tested(&mut self, now: Mono, to: Peer, outcome: &Outcome) {
        let Some(link) = self.links.get_mut(&to).filter(|link| link.port_test_at.is_some()) else { return };
        let is_open = match outcome {
            Outcome::Identified(identity) => peer_of(&identity.from) == to,
            Outcome::Unresponsive => true,
            Outcome::Vacant => false,
        };
        // A node that is silent on its connection too has another problem.
        let incoming = link.connection().and_then(|connection| self.incoming.get(&connection));
        if is_open || incoming.is_none_or(|incoming| now >= incoming.heard + SILENCE_MAX) {
            link.failed_port_tests = 0;
            return self.clear_problem(to.node);
        }
        link.port_test_at = Some(now + PORT_RETEST_DELAY);
        link.failed_port_tests = link.failed_port_tests.saturating_add(1);
        if link.failed_port_tests > PORT_RETESTS {
            let message = "accepts no new connections; open that port before either node restarts";
            self.record_problem(now, to, message, ReportWhen::Immediately);
        }
    }
}
