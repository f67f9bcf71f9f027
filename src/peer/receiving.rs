//! Hands the bytes that connections have received to their owners, and starts the next receives.

use ringmain_shard::effect::Effects;
use ringmain_shard::event::{ConnectionId, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::native::frame::FrameError;

use crate::problems::{Party, ReportWhen};
use crate::{Arrived, Links, Peer, Sender, hello};

impl Links {
    /// Returns the peer that has sent a borrowed buffer on a connection, if that begins with a frame. The caller may handle whole frames by
    /// itself. It passes the rest to [`handle_received`](Self::handle_received), or starts the next receive if there is none.
    #[inline(always)]
    pub fn begin_frames(&mut self, now: Mono, connection: ConnectionId) -> Option<Peer> {
        let incoming = self.incoming.get_mut(&connection)?;
        let from = incoming.sender_between_frames()?;
        incoming.heard = now;
        Some(from.peer)
    }

    /// Handles bytes received on one of these connections. The result holds the peer's frames, and must be passed to
    /// [`give_back`](Self::give_back) afterwards.
    pub fn handle_received<'a, M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        data: Received<'a>,
        effects: &mut Effects<M>,
    ) -> Option<Arrived<'a>> {
        let Some(incoming) = self.incoming.get_mut(&connection) else {
            match self.outgoing.get(&connection) {
                Some(&to) => self.handle_response(now, to, connection, &data, effects),
                None => self.handle_probe_received(now, connection, &data, effects),
            }
            return None;
        };
        let Some(mut arrived) = incoming.handle_received(now, connection, data) else {
            self.close_connection(connection, effects);
            return None;
        };
        match arrived.from {
            None => arrived.from = self.handle_greeting(now, &mut arrived, effects),
            Some(from) if !core::mem::replace(&mut incoming.is_in_use, true) => {
                self.reconnected.insert(from.peer);
            }
            Some(_) => {}
        }
        Some(arrived)
    }

    /// Continues receiving after the arrived frames have been handled.
    pub fn give_back<M>(&mut self, now: Mono, arrived: Arrived<'_>, effects: &mut Effects<M>) {
        let connection = arrived.connection;
        let Some(incoming) = self.incoming.get_mut(&connection) else { return };
        if let Some(error) = arrived.error {
            return self.handle_malformed(now, connection, arrived.from, error, effects);
        }
        if let Some(from) = arrived.from.filter(|_| arrived.has_switched) {
            return self.handle_switch(connection, from.peer, effects);
        }
        incoming.retain_unconsumed(&arrived);
        if incoming.unverified.is_none() {
            effects.push(incoming.receive(connection));
        }
    }

    #[cold]
    fn handle_malformed<M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        from: Option<Sender>,
        error: FrameError,
        effects: &mut Effects<M>,
    ) {
        let (party, remedy) = match from {
            Some(from) => (Party::Node(from.peer.node), ""),
            None => (Party::Client, hello::CLIENT_PORTS_HINT),
        };
        let message = format!("sends data that is not of the protocol between nodes: {error}{remedy}");
        self.log_problem(now, party, &message, ReportWhen::Immediately);
        self.close_connection(connection, effects);
    }
}
