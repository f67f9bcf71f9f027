//! Replaces the two connections between two shards with one. TCP then sends its acknowledgements with frames, not in segments of their own.
//!
//! Both connections are opened and verified first. The shard of the node with the higher id then ends its own with [`Kind::Switch`], and
//! continues on the other one. Its peer handles nothing from there before it has read that frame, so frames stay in order. From then on, the
//! connection is both an incoming and an outgoing one, and its loss is that of both.

use core::time::Duration;

use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::peer::{Kind, encode};

use super::{Links, Peer};

/// How long after a failed attempt a link tries to switch again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Links {
    /// Switches the links that are due to their peers' connections.
    pub(super) fn poll_switches<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        for (&to, link) in &mut self.links {
            if link.switch_at.take_if(|due| *due <= now).is_none() {
                continue;
            }
            let incoming = self.incoming.iter().find(|(_, incoming)| {
                incoming.is_in_use && !incoming.is_sending && link.is_up_with(to, incoming)
            });
            let switched = incoming.and_then(|(&next, _)| Some((next, link.switch_to(next)?)));
            let Some((next, (connection, mut segments))) = switched else {
                link.switch_at = Some(now + RETRY_INTERVAL);
                continue;
            };
            segments.extend(encode(Kind::Switch, &(), []));
            effects.extend([Effect::Send { connection, segments }, Effect::Close { connection }]);
            self.outgoing.remove(&connection);
            self.outgoing.insert(next, to);
        }
    }

    /// Handles the last frame on an incoming connection. Without a link to continue on, the peer has been disconnected.
    pub(super) fn handle_switch<M>(
        &mut self,
        connection: ConnectionId,
        from: Peer,
        effects: &mut Effects<M>,
    ) {
        let link = self.links.get_mut(&from);
        let link =
            link.filter(|link| self.incoming.get(&connection).is_some_and(|it| link.is_up_with(from, it)));
        if let Some(link) = link
            && let Some(next) = link.connection().filter(|next| !self.incoming.contains_key(next))
            && let Some(mut incoming) = self.incoming.remove(&connection)
        {
            if let Some(bytes) = link.take_early_bytes() {
                // They are handled with the next ones, which a heartbeat brings at the latest.
                incoming.keep(&bytes);
                effects.push(incoming.receive(next));
            }
            self.incoming.insert(next, incoming);
        }
        self.close_connection(connection, effects);
    }
}
