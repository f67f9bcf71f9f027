//! Queues frames for peers, and starts their sends.

use bytes::Bytes;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::host::Transport;
use ringmain_shard::time::Mono;
use ringmain_wire::native::frame::Body;
use ringmain_wire::peer::encode_head;

use crate::link::Link;
use crate::{Kind, Links, Peer, Unsent};

impl Links {
    /// Queues a frame, as built by [`encode`](crate::encode), for a peer.
    ///
    /// # Errors
    /// Returns an error, and drops the frame, if there is no connection or its queue is full.
    pub fn send(&mut self, to: Peer, mut frame: Vec<Bytes>) -> Result<(), Unsent> {
        self.links.get_mut(&to).ok_or(Unsent::Down)?.send(&[], &mut frame)?;
        self.ready_links.push(to);
        Ok(())
    }

    /// Like [`send`](Self::send), without allocating. Empties `payload`.
    ///
    /// # Errors
    /// See `send`.
    pub fn encode_and_send<T: Body>(
        &mut self,
        to: Peer,
        kind: Kind,
        body: &T,
        payload: &mut Vec<Bytes>,
    ) -> Result<(), Unsent> {
        self.encoded = encode_head(core::mem::take(&mut self.encoded), kind, body, payload);
        let sent =
            self.links.get_mut(&to).ok_or(Unsent::Down).and_then(|link| link.send(&self.encoded, payload));
        payload.clear();
        sent.map(|()| self.ready_links.push(to))
    }

    /// Queues a copy of a small frame, if the link has at least `room` left. Returns whether it has.
    #[inline(always)]
    pub fn send_small(&mut self, to: Peer, head: &[u8], payload: &[&[u8]], room: usize) -> bool {
        let Some(link) = self.links.get_mut(&to).filter(|link| link.room() >= room) else { return false };
        // Otherwise it is listed already, or will be when its send completes.
        if link.held_bytes() == 0 {
            self.ready_links.push(to);
        }
        link.queue.push_copy(head);
        for piece in payload {
            link.queue.push_copy(piece);
        }
        true
    }

    /// Sends the small frames that their connections take at once. [`poll`](Self::poll) starts the other sends.
    #[inline(always)]
    pub fn try_send(&mut self, transport: &mut dyn Transport) {
        let mut left = 0;
        for index in 0..self.ready_links.len() {
            let to = self.ready_links[index];
            if self.links.get_mut(&to).is_some_and(|link| !link.try_send(transport)) {
                self.ready_links[left] = to;
                left += 1;
            }
        }
        self.ready_links.truncate(left);
    }

    /// Handles a completed send.
    pub fn handle_sent(&mut self, connection: ConnectionId, segments: Vec<Bytes>) {
        if let Some(&to) = self.outgoing.get(&connection)
            && let Some(link) = self.links.get_mut(&to)
        {
            link.handle_sent(segments);
            if link.held_bytes() > 0 {
                self.ready_links.push(to);
            }
        } else if let Some(incoming) = self.incoming.get_mut(&connection) {
            incoming.is_sending = false;
        }
    }

    /// Starts the connects and sends that are due, and closes connections whose other end is silent.
    #[inline]
    pub fn poll<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.due.is_some_and(|due| due <= now) {
            self.handle_due(now, effects);
        }
        if !self.ready_links.is_empty() {
            self.start_sends(now, effects);
        }
    }

    #[inline(never)]
    fn start_sends<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        let mut ready_links = core::mem::take(&mut self.ready_links);
        // Sends run sequentially. Start with the smallest, so that a response does not wait behind old records for another node.
        let held_bytes = |to: &Peer| self.links.get(to).map_or(0, Link::held_bytes);
        if !ready_links.is_sorted_by_key(held_bytes) {
            ready_links.sort_by_key(held_bytes);
        }
        for to in ready_links.drain(..) {
            let Some(link) = self.links.get_mut(&to) else { continue };
            if let Some((connection, segments)) = link.poll_send(now) {
                let deadline = link.deadline();
                self.expect(deadline);
                effects.push(Effect::Send { connection, segments });
            }
        }
        // Reuse the allocation in the next iteration.
        self.ready_links = ready_links;
    }
}
