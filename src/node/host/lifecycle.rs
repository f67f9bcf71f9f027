//! Graceful shutdown: hands over leadership, finishes accepted work, responds to waiting requests, closes the log and stops the event loop.

use core::time::Duration;

use ringmain_shard::effect::{Effect, Effects, StopReason};
use ringmain_shard::partition::Partition;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;

use super::ShardHost;
use super::faults;
use super::mail::Mail;

/// How long other nodes may take to assume this shard's leaderships. They usually need a few milliseconds.
const LEADERSHIP_HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long clients may take to read their last responses.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);

/// The lifecycle state of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    /// Accepts connections.
    Serving,
    /// Serves existing connections until leadership has been handed over or this deadline passes.
    HandingOver(Mono),
    /// Finishes accepted work, and closes the remaining connections at this deadline (`None` once it has).
    Draining(Option<Mono>),
    /// Sends no more requests, but still serves those of other shards.
    Drained,
    /// The log is being closed.
    Closing,
    /// Shutdown is complete.
    Stopped,
}

impl Lifecycle {
    pub(crate) fn deadline(self) -> Option<Mono> {
        match self {
            Self::HandingOver(until) => Some(until),
            Self::Draining(cut_off) => cut_off,
            _ => None,
        }
    }

    /// Whether clients are served normally.
    pub(crate) const fn is_serving(self) -> bool {
        matches!(self, Self::Serving | Self::HandingOver(_))
    }
}

impl ShardHost {
    pub(crate) fn handle_shutdown(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if self.life != Lifecycle::Serving {
            return;
        }
        effects.push(Effect::StopAccepting);
        match &mut self.state.cluster {
            Some(cluster) => {
                cluster.replicas.leave(now, &mut self.state.store);
                self.life = Lifecycle::HandingOver(now + LEADERSHIP_HANDOVER_TIMEOUT);
            }
            None => self.drain(now, effects),
        }
    }

    /// Starts draining once leadership has been handed over or the deadline has passed.
    pub(crate) fn poll_handing_over(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Lifecycle::HandingOver(until) = self.life else { return };
        if until <= now || self.state.cluster.as_ref().is_none_or(|cluster| cluster.replicas.has_left()) {
            self.drain(now, effects);
        }
    }

    /// Stops accepting requests from clients.
    fn drain(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        self.life = Lifecycle::Draining(Some(now + DRAIN_TIMEOUT));
        let mut fetches = Vec::new();
        for (&id, connection) in &mut self.clients.connections {
            connection.close();
            self.clients.touched.push(id);
            fetches.extend(connection.fetch());
        }
        fetches.into_iter().for_each(|fetch| self.expedite_fetch(fetch, effects));
        for request in self.requests.local_fetches() {
            self.cancel_local_fetch_wait(request, effects);
        }
    }

    /// Advances to the next shutdown stage if the current one is complete.
    pub(crate) fn poll_lifecycle(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if self.life.is_serving() {
            return;
        }
        if let Lifecycle::Draining(cut_off) = self.life {
            if cut_off.is_some_and(|cut_off| cut_off <= now) {
                self.life = Lifecycle::Draining(None);
                for connection in self.clients.connections.values_mut() {
                    connection.abort(effects);
                }
                self.state.store.abandon();
                let replicated: Vec<_> =
                    self.state.store.partitions().filter(|replica| replica.is_replicated()).collect();
                let replicated: Vec<_> = replicated.into_iter().map(Partition::id).collect();
                replicated.into_iter().for_each(|id| self.state.store.step_down(id));
            }
            // First return the memory borrowed from other shards.
            self.peers.poll_outboxes(effects);
            let is_idle = self.peers.is_idle() && self.transactions.is_idle() && self.data.queues.is_idle();
            if self.clients.connections.is_empty() && self.requests.are_for_other_nodes() && is_idle {
                self.life = Lifecycle::Drained;
                for other in (0..self.state.identity.shards)
                    .map(ShardId)
                    .filter(|&shard| shard != self.state.identity.shard)
                {
                    effects.push(Effect::Mail { to: other, mail: Mail::Drained });
                }
            }
        }
        if self.life == Lifecycle::Drained
            && self.peers.are_drained(self.state.identity.shard)
            && self.requests.are_for_other_nodes()
        {
            assert!(self.data.lending.is_all_returned(), "with every client gone, all that was lent is back");
            self.life = Lifecycle::Closing;
            self.state.store.close();
        }
        if self.life == Lifecycle::Closing {
            self.state.store.abandon_leftovers();
        }
        let is_tidying = self.former_logs.as_ref().is_some_and(|logs| logs.is_under_way());
        if self.life == Lifecycle::Closing && self.state.store.is_drained() && !is_tidying {
            self.life = Lifecycle::Stopped;
            if self.state.store.leaves_log_unfinished() {
                faults::warn_unfinished_log(self.state.identity.shard);
            }
            if let Some(links) = &mut self.state.links {
                links.close(effects);
            }
            effects.push(Effect::Stop { reason: StopReason::Shutdown });
        }
    }
}
