//! Detects nodes that do not receive this node's frames. A node can be heard and still receive nothing, so requests to it would wait in
//! vain. Each node that owes a response is therefore also sent a minimal request, and its requests are abandoned if it responds to nothing.

use core::time::Duration;

use ringmain_peer::{Kind, Peer, QUEUE_BYTES_MAX, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, TopicId};
use ringmain_wire::peer::ReplicasRequest;

use crate::host::ShardHost;
use crate::host::mail::Mail;

/// Interval between two checks of the peers that owe a response.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A peer that responds to nothing for this long is considered not to receive.
const ECHO_TIMEOUT: Duration = Duration::from_secs(1);
/// No topic has this ID, so the response is short.
const NO_TOPIC: TopicId = TopicId([0xff; 16]);

/// The outstanding echo requests, which only test that a peer receives.
#[derive(Debug, Default)]
pub(super) struct Echoes {
    checked_at: Mono,
    /// When each peer was sent the echo request since which it has not responded.
    sent_at: SortedMap<Peer, Mono>,
}

impl Echoes {
    /// Records a response of any kind from a peer.
    pub(super) fn handle_response(&mut self, from: Peer) {
        self.sent_at.remove(&from);
    }

    fn is_due(&self, now: Mono) -> bool {
        now >= self.checked_at + POLL_INTERVAL
    }

    /// Returns the peers among `owing` that have not responded to an echo request in time.
    fn find_unresponsive(&mut self, now: Mono, owing: &SortedSet<Peer>) -> SortedSet<Peer> {
        if now.since(self.checked_at) > 2 * POLL_INTERVAL {
            // This shard was paused, so responses may be waiting unread.
            self.sent_at.values_mut().for_each(|since| *since = now);
        }
        self.checked_at = now;
        self.sent_at.retain(|peer, _| owing.contains(peer));
        let unresponsive = self.sent_at.extract_if(.., |_, since| now.since(*since) >= ECHO_TIMEOUT);
        unresponsive.map(|(peer, _)| peer).collect()
    }
}

impl ShardHost {
    /// Abandons the requests to nodes that do not receive them. Clients retry, and by then find another leader or node.
    pub(super) fn poll_echoes(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Some(cluster) = self.state.cluster.as_mut().filter(|cluster| cluster.echoes.is_due(now)) else {
            return;
        };
        cluster.forwarded.note_controller(now, cluster.leaders.of(PartitionId::METADATA).is_some());
        let owing: SortedSet<Peer> = cluster.remote.peers().collect();
        let unresponsive = cluster.echoes.find_unresponsive(now, &owing);
        for &peer in owing.difference(&unresponsive) {
            // Behind a long queue, the echo request would itself be late.
            if !cluster.echoes.sent_at.contains_key(&peer)
                && let Some(links) =
                    self.state.links.as_mut().filter(|links| links.room(peer) >= QUEUE_BYTES_MAX / 2)
            {
                let echo = ReplicasRequest { request: cluster.remote.next_number(), topic: NO_TOPIC };
                if links.send(peer, encode(Kind::ReplicasRequest, &echo, [])).is_ok() {
                    cluster.echoes.sent_at.insert(peer, now);
                }
            }
        }
        for peer in unresponsive {
            self.abandon_peer_requests(now, peer, effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, ShardId};

    use super::*;

    const PEER: Peer = Peer { node: NodeId(2), shard: ShardId(0) };

    /// Checks the peer at each of `looks`, in milliseconds after the request, and returns the times at which it counts as unresponsive.
    fn deaf_at(looks: &[u64], responded_at: Option<u64>) -> Vec<u64> {
        let at = |millis| Mono(1_000_000_000) + Duration::from_millis(millis);
        let owing = SortedSet::from([PEER]);
        let mut echoes = Echoes { checked_at: at(0), sent_at: SortedMap::from([(PEER, at(0))]) };
        let mut unresponsive = Vec::new();
        for &millis in looks {
            if responded_at.is_some_and(|responded_at| responded_at < millis) {
                echoes.handle_response(PEER);
            }
            if !echoes.find_unresponsive(at(millis), &owing).is_empty() {
                unresponsive.push(millis);
            }
        }
        unresponsive
    }

    #[test]
    fn peer_without_a_response_for_a_second_is_unresponsive() {
        assert_eq!(deaf_at(&[500, 1_000], None), [1_000]);
        assert_eq!(deaf_at(&[500, 1_000, 1_500], Some(700)), [0; 0], "whatever it has answered");
    }

    #[test]
    fn responses_may_be_unread_after_this_shard_was_paused() {
        assert_eq!(deaf_at(&[500, 60_000, 60_500], None), [0; 0]);
        assert_eq!(deaf_at(&[500, 60_000, 60_500, 61_000], None), [61_000]);
    }

    #[test]
    fn peer_without_outstanding_requests_need_not_respond() {
        let mut echoes = Echoes { checked_at: Mono(0), sent_at: SortedMap::from([(PEER, Mono(0))]) };
        assert!(echoes.find_unresponsive(Mono(0) + ECHO_TIMEOUT, &SortedSet::new()).is_empty());
        assert!(echoes.sent_at.is_empty());
    }
}
