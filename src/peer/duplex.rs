//! Replaces the two connections between two shards with one. TCP then sends its acknowledgements with frames, not in segments of their own.
//!
//! Both connections are opened and verified first. The shard of the node with the higher id then ends its own with [`Kind::Switch`]. Its
//! peer closes that one in response, and only then does the shard continue on the other, so frames stay in order. From then on, that
//! connection is both an incoming and an outgoing one, and its loss is that of both.

use core::time::Duration;

use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;

use super::{Links, Loss, Peer};

/// How long after a failed attempt a link tries to switch again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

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
                self.outgoing.insert(next, to);
                self.ready_links.push(to);
            }
            None => self.lose(now, to, Loss::Closed),
        }
    }
}
