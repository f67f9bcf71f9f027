//! Disconnects clients that hold memory which others wait for, by sending a partial frame or never reading their responses. Also counts
//! clients that send oversized requests.

use std::time::Duration;

use ringmain_scheduling::stages::Stages;
use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::host::Transport;
use ringmain_shard::time::Mono;

use super::mail::Mail;
use super::spares::Pool;
use crate::host::components::Clients;

/// Interval between two checks for unread responses.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between two log lines about oversized requests, since clients keep retrying them.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// One shard's state for detecting slow clients.
#[derive(Debug, Default)]
pub struct SlowClients {
    /// The number of connections closed so far.
    disconnected: u64,
    /// When an oversized request was last logged.
    logged_at: Option<Mono>,
    /// Oversized requests since then that were not logged.
    unreported: u64,
    timers: Timers,
}

impl SlowClients {
    pub(crate) fn new(timers: Timers) -> Self {
        Self { timers, ..Self::default() }
    }

    /// Returns the number of connections closed.
    pub fn disconnected(&self) -> u64 {
        self.disconnected
    }

    /// Counts a connection closed for an oversized request. If it is to be logged now, returns how many others were not.
    pub fn handle_too_large(&mut self, now: Mono) -> Option<u64> {
        self.disconnected += 1;
        if self.logged_at.is_some_and(|logged_at| now.since(logged_at) < LOG_INTERVAL) {
            self.unreported += 1;
            return None;
        }
        self.logged_at = Some(now);
        Some(core::mem::take(&mut self.unreported))
    }
}

impl Clients {
    /// Starts the pending sends and receives of the touched connections, and of those that they have left memory to.
    #[inline]
    pub(crate) fn poll_touched(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if !self.touched.is_empty() || !self.frame_memory_budget.has_no_waiters() {
            self.poll_connections(now, effects);
        }
    }

    /// Sends the responses to producers and consumers that their connections take at once.
    #[inline(never)]
    pub(crate) fn try_send(
        &mut self,
        now: Mono,
        transport: &mut dyn Transport,
        stages: &mut Stages,
        buffers: &mut Pool<u8>,
    ) {
        let mut needs_poll = false;
        for id in &self.touched {
            let Some(connection) = self.connections.get_mut(id) else { continue };
            if let Some(times) = connection.try_send(now, transport, &mut self.turns.traffic, buffers) {
                stages.handle_replied(transport.now().unwrap_or(now), times);
            }
            needs_poll |= !connection.awaits_request();
        }
        if !needs_poll {
            self.touched.clear();
        }
    }

    #[inline(never)]
    fn poll_connections(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if self.touched.len() > 1 {
            self.touched.sort_unstable();
            self.touched.dedup();
        }
        for index in 0..self.touched.len() {
            self.poll_connection(now, self.touched[index], effects);
        }
        self.touched.clear();
        while !self.frame_memory_budget.has_no_waiters()
            && let Some(id) = self.frame_memory_budget.poll_admitted(now)
        {
            self.poll_connection(now, id, effects);
        }
    }

    /// Starts a connection's pending send, receive or close.
    #[inline(always)]
    pub(crate) fn poll_connection(&mut self, now: Mono, id: ConnectionId, effects: &mut Effects<Mail>) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.poll(now, &mut self.frame_memory_budget, &mut self.turns.traffic, effects);
        if connection.is_sending() {
            self.slow_clients.timers.schedule(Task::SlowClients, now + CHECK_INTERVAL);
        }
    }

    /// Closes connections whose frames arrive too slowly while others wait.
    pub(crate) fn disconnect_slow_senders(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        while let Some(id) = self.frame_memory_budget.poll_overdue(now) {
            if let Some(connection) = self.connections.get_mut(&id) {
                tracing::debug!(?id, "disconnected: a large frame stalled while others wait for memory");
                connection.abort(effects);
                self.slow_clients.disconnected += 1;
            }
        }
    }

    /// Closes connections that have left a response unread for too long.
    pub(crate) fn disconnect_slow_readers(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        for (id, connection) in &mut self.connections {
            if connection.is_untaken(now) {
                tracing::debug!(?id, "disconnected: the client does not read its responses");
                connection.abort(effects);
                self.slow_clients.disconnected += 1;
            }
            if connection.is_sending() {
                self.slow_clients.timers.schedule(Task::SlowClients, now + CHECK_INTERVAL);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_are_too_large_are_all_counted_and_seldom_reported() {
        let (mut clients, start) = (SlowClients::default(), Mono(7_000_000_000));
        assert_eq!(clients.handle_too_large(start), Some(0));
        for _ in 0..3 {
            assert_eq!(clients.handle_too_large(start + LOG_INTERVAL / 2), None);
        }
        assert_eq!(clients.handle_too_large(start + LOG_INTERVAL), Some(3));
        assert_eq!(clients.disconnected(), 5);
    }
}
