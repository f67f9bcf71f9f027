//! Connects [fetch sessions](super::fetch_session) to the shards that own their partitions.

use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_wire::ids::PartitionId;

use super::FetchPart;
use super::fetch_messages::FetchMail;
use super::fetch_session::{FetchSession, Watcher};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::requests::Waiting;

/// What a request changes in its connection's fetch session.
#[derive(Clone, Copy, Debug)]
pub enum SessionChange<'a> {
    /// Replaces any session with one of these partitions.
    Open(&'a [FetchPart]),
    /// Changes the session, if there is one.
    Update {
        /// The partitions to add, or to read differently.
        parts: &'a [FetchPart],
        /// The partitions to remove.
        removed: &'a [PartitionId],
    },
    /// Ends any session.
    Close,
}

impl ShardHost {
    /// Changes the session of a connection that has no fetch in progress. Returns it, unless it has ended.
    pub fn change_fetch_session(
        &mut self,
        id: ConnectionId,
        change: SessionChange<'_>,
    ) -> Option<&mut FetchSession> {
        let (before, shard) =
            (self.clients.connections.get_mut(&id)?.fetch_session.take(), self.state.identity.shard);
        let mut unwatch = |(partition, slot): (PartitionId, u32)| {
            let watcher = Watcher { shard, connection: id.slot, slot };
            match self.state.owner(partition) {
                owner if owner == shard => self.state.store.unwatch(partition, watcher.ticket()),
                owner if self.life.is_serving() => {
                    self.peers.fetch_outbox.push(owner, FetchMail::Unwatch { watcher, partition });
                }
                _ => {}
            }
        };
        let (ended, mut session, parts, removed) = match change {
            SessionChange::Open(parts) => (before, Some(Box::default()), parts, &[][..]),
            SessionChange::Update { parts, removed } => (None, before, parts, removed),
            SessionChange::Close => (before, None, &[][..], &[][..]),
        };
        if let Some(session) = &mut session {
            parts.iter().for_each(|&part| _ = session.set(part));
            removed.iter().filter_map(|&it| Some((it, session.remove(it)?))).for_each(&mut unwatch);
        }
        for ended in [ended, session.take_if(|session| session.has_ended())] {
            ended.inspect(|ended| ended.partitions().for_each(&mut unwatch));
        }
        let connection = self.clients.connections.get_mut(&id)?;
        connection.fetch_session = session;
        connection.fetch_session.as_deref_mut()
    }

    /// Handles changes of parked partitions. All are noted first, so that one response has them all.
    pub(crate) fn wake_fetch_sessions(&mut self, watchers: Vec<Watcher>, effects: &mut Effects<Mail>) {
        let mut fetches = self.requests.spares.numbers.take();
        for &watcher in watchers.iter().filter(|_| self.life.is_serving()) {
            if watcher.shard != self.state.identity.shard {
                self.peers.fetch_outbox.push(watcher.shard, FetchMail::Changed { watcher });
                continue;
            }
            let first = ConnectionId { slot: watcher.connection, generation: 0 };
            let found = self.clients.connections.range_mut(first..).next();
            let Some((_, connection)) = found.filter(|(id, _)| id.slot == first.slot) else { continue };
            if connection.fetch_session.as_mut().is_some_and(|session| session.wake(watcher.slot)) {
                fetches.extend(connection.fetch());
            }
        }
        self.requests.spares.watchers.put(watchers);
        for &fetch in &fetches {
            match self.requests.get(fetch) {
                Some(Waiting::CaughtUpFetch(_)) => self.resume_fetch(fetch, true, effects),
                _ => self.expedite_fetch(fetch, effects),
            }
        }
        self.requests.spares.numbers.put(fetches);
    }
}

impl ShardState {
    /// Watches one of this shard's partitions for a session. Returns false instead if a fetch would have a result, or need another node.
    pub(super) fn watch_parked(&mut self, watcher: Watcher, part: &FetchPart) -> bool {
        let is_at_end = self.readable(part).is_ok_and(|it| part.is_caught_up(it));
        if is_at_end {
            self.store.watch(part.partition, watcher.ticket());
        }
        is_at_end
    }
}
