//! Connects [fetch sessions](super::fetch_session) to the shards that own their partitions.
//!
//! A session watches the parked partitions of its own shard, and subscribes to those of the others. Their owner then pushes new records, so
//! a delivery takes one message. Whatever else happens to the partition ends the subscription with `Changed`, and the reader fetches. A
//! reader that drops a subscription tells the owner only when a push arrives that it does not want.

use ringmain_scheduling::outbox::Outbox;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_wire::ids::PartitionId;

use super::fetch_messages::FetchMail;
use super::fetch_session::{FetchSession, LogBounds, Watcher};
use super::subscription::{PUSH_BYTES_MAX, Push, end_of};
use super::{FetchPart, FetchedPart};
use crate::host::ShardHost;
use crate::host::components::{Clients, ShardState};
use crate::host::connection::{Connection, Segment};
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

/// On the client's shard.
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
                    self.peers.fetch_outbox.push(owner, FetchMail::Unsubscribe { watcher });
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

    /// Keeps pushed records for the client's next fetch, or ends the subscription.
    pub(super) fn handle_push(&mut self, watcher: Watcher, push: Push) {
        let owner = self.state.owner(push.part.partition);
        let session = self.clients.session_of(watcher);
        if !session.is_some_and(|session| session.handle_push(watcher.slot, push)) && self.life.is_serving() {
            self.peers.fetch_outbox.push(owner, FetchMail::Unsubscribe { watcher });
        }
    }

    /// Handles changes of watched partitions. All are noted first, so that one response has them all.
    pub(crate) fn wake_fetch_sessions(&mut self, watchers: Vec<Watcher>, effects: &mut Effects<Mail>) {
        let (mut fetches, is_serving) = (self.requests.spares.numbers.take(), self.life.is_serving());
        for &watcher in watchers.iter().filter(|_| is_serving) {
            if watcher.shard != self.state.identity.shard {
                if let Some(&part) = self.data.subscribers.get(&watcher) {
                    self.push_records(watcher, part);
                }
            } else if let Some(connection) = self.clients.connection_of(watcher)
                && connection.fetch_session.as_mut().is_some_and(|session| session.wake(watcher.slot))
            {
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

/// Subscribes to the partitions of other shards that the session's fetch has read to their end, so that they are parked at the next one.
pub(super) fn subscribe<'a>(
    session: &mut FetchSession,
    connection: ConnectionId,
    results: impl Iterator<Item = (&'a FetchPart, &'a (FetchedPart, Vec<Segment>))>,
    state: &ShardState,
    outbox: &mut Outbox<FetchMail>,
) {
    let shard = state.identity.shard;
    for (position, (part, (fetched, segments))) in results.enumerate() {
        if !session.may_subscribe(position) {
            continue;
        }
        let owner = state.owner(part.partition);
        if owner == shard || state.is_led_elsewhere(part.partition) {
            continue;
        }
        let offset = segments.last().and_then(|last| end_of(&last.bytes)).unwrap_or(part.offset);
        let part = FetchPart { offset, ..*part };
        if LogBounds::of(fetched).is_some_and(|bounds| bounds.is_end_for(&part)) {
            let watcher =
                Watcher { shard, connection: connection.slot, slot: session.subscribe(position, part) };
            outbox.push(owner, FetchMail::Subscribe { watcher, part });
        }
    }
}

/// On the partition's shard.
impl ShardHost {
    /// Begins to push the records from the offset of `part` on.
    pub(super) fn handle_subscribe(&mut self, watcher: Watcher, part: FetchPart) {
        self.handle_unsubscribe(watcher);
        if self.state.watch_parked(watcher, &part) {
            self.data.subscribers.insert(watcher, part);
        } else {
            self.push_records(watcher, part);
        }
    }

    /// Ends any subscription.
    pub(super) fn handle_unsubscribe(&mut self, watcher: Watcher) {
        if let Some(part) = self.data.subscribers.remove(&watcher) {
            self.state.store.unwatch(part.partition, watcher.ticket());
        }
    }

    /// Sends a subscriber what follows its position, or else `Changed`.
    fn push_records(&mut self, watcher: Watcher, part: FetchPart) {
        let may_push = self.life.is_serving() && self.peers.fetch_outbox.has_room(watcher.shard);
        let message = if let Some(push) = may_push.then(|| self.state.read_push(part)).flatten() {
            self.trace_fetched(&part, push.batches.iter());
            self.data.subscribers.insert(watcher, FetchPart { offset: push.end, ..part });
            self.state.store.watch(part.partition, watcher.ticket());
            FetchMail::Push { watcher, push }
        } else {
            self.data.subscribers.remove(&watcher);
            FetchMail::Changed { watcher }
        };
        self.peers.fetch_outbox.push(watcher.shard, message);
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

    /// Reads a partition to its end, if that gives few records from memory and nothing else to report.
    fn read_push(&self, part: FetchPart) -> Option<Push> {
        let partition = self.readable(&part).ok().filter(|it| it.is_led_here())?;
        let mut batches = Vec::new();
        let fetched = self.fetch_memory(&part, partition, (PUSH_BYTES_MAX, false), &mut batches)?;
        let end = end_of(batches.last()?)?;
        let is_whole = end >= partition.end_for(part.isolation) && fetched.aborted.is_empty();
        is_whole.then_some(Push { part, fetched, batches, end })
    }
}

impl Clients {
    /// Returns the session that a watcher of this shard belongs to, or one that has taken its place.
    pub(super) fn session_of(&mut self, watcher: Watcher) -> Option<&mut FetchSession> {
        self.connection_of(watcher)?.fetch_session.as_deref_mut()
    }

    fn connection_of(&mut self, watcher: Watcher) -> Option<&mut Connection> {
        let first = ConnectionId { slot: watcher.connection, generation: 0 };
        let (id, connection) = self.connections.range_mut(first..).next()?;
        (id.slot == first.slot).then_some(connection)
    }
}
