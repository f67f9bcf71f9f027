//! What is done about clients that hold memory which others wait for: those that send half a frame and those that never
//! take their answers; and what is counted of those that send too much at once.

use std::time::Duration;

use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;

use super::mail::Mail;
use crate::host::components::Clients;

/// Between two looks for answers that nobody takes.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Between two lines about requests that are too large: their clients send them again and again.
const REPEAT_EVERY: Duration = Duration::from_secs(60);

/// What one shard knows of slow clients.
#[derive(Debug, Default)]
pub(crate) struct SlowClients {
    /// When answers that nobody takes are looked for next; `None` while nothing is sent.
    next_look: Option<Mono>,
    /// Connections that were cut off so far.
    cut_off: u64,
    /// When a request that is too large was told of last.
    told_at: Option<Mono>,
    /// Those that came since, and were not told of.
    untold: u64,
}

impl SlowClients {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.next_look
    }

    /// How many connections were cut off.
    pub(crate) fn cut_off(&self) -> u64 {
        self.cut_off
    }

    /// A connection ends because a request on it is too large. If that is to be told now: how many others were not.
    pub(crate) fn handle_too_large(&mut self, now: Mono) -> Option<u64> {
        self.cut_off += 1;
        if self.told_at.is_some_and(|told_at| now.since(told_at) < REPEAT_EVERY) {
            self.untold += 1;
            return None;
        }
        self.told_at = Some(now);
        Some(core::mem::take(&mut self.untold))
    }
}

impl Clients {
    /// Starts what a connection has to start.
    pub(crate) fn poll_connection(&mut self, now: Mono, id: ConnectionId, effects: &mut Effects<Mail>) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.poll(now, &mut self.frame_room, effects);
        if self.slow_clients.next_look.is_none() && connection.is_sending() {
            self.slow_clients.next_look = Some(now + LOOK_EVERY);
        }
    }

    /// Cuts off connections whose frames come too slowly while others wait, and those that have not taken an answer for
    /// long.
    pub(crate) fn cut_off_slow_clients(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        while let Some(id) = self.frame_room.poll_overdue(now) {
            if let Some(connection) = self.connections.get_mut(&id) {
                tracing::debug!(?id, "cut off: a large frame stopped half-way while others wait for room");
                connection.abort(effects);
                self.slow_clients.cut_off += 1;
            }
        }
        if self.slow_clients.next_look.is_some_and(|due| due <= now) {
            let mut is_any_sending = false;
            for (id, connection) in &mut self.connections {
                if connection.is_untaken(now) {
                    tracing::debug!(?id, "cut off: its client does not take its answers");
                    connection.abort(effects);
                    self.slow_clients.cut_off += 1;
                }
                is_any_sending |= connection.is_sending();
            }
            self.slow_clients.next_look = is_any_sending.then_some(now + LOOK_EVERY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_are_too_large_are_all_counted_and_seldom_told() {
        let (mut clients, start) = (SlowClients::default(), Mono(7_000_000_000));
        assert_eq!(clients.handle_too_large(start), Some(0));
        for _ in 0..3 {
            assert_eq!(clients.handle_too_large(start + REPEAT_EVERY / 2), None);
        }
        assert_eq!(clients.handle_too_large(start + REPEAT_EVERY), Some(3));
        assert_eq!(clients.cut_off(), 5);
    }
}
