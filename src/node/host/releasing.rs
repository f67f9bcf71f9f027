//! Releases resources when responses have been sent or their connection has closed.

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::ShardId;

use super::ShardHost;
use super::connection::Connection;
use super::mail::Mail;
use super::peers::RequestKind;
use crate::data::fetch_messages::FetchMail;
use crate::data::fetch_watches::SessionChange;

impl ShardHost {
    pub(crate) fn handle_sent(&mut self, now: Mono, id: ConnectionId, mut segments: Vec<Bytes>) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        let (mut sent, has_requests) = (connection.handle_sent(now), connection.has_received());
        for times in sent.iter().filter_map(|sending| sending.times) {
            self.stages.handle_replied(now, times);
        }
        self.release(sent.drain(..).map(|sending| sending.owner).zip(segments.drain(..)));
        if let Some(connection) = self.clients.connections.get_mut(&id) {
            connection.recycle(segments, sent);
        }
        if has_requests { &mut self.clients.resumed } else { &mut self.clients.touched }.push(id);
    }

    /// Handles end of input. Outstanding requests still get responses, and a waiting fetch completes immediately.
    pub(crate) fn handle_eof(&mut self, id: ConnectionId, effects: &mut Effects<Mail>) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        connection.close();
        if let Some(fetch) = connection.fetch() {
            self.expedite_fetch(fetch, effects);
        }
        crate::queues::handle_disconnect(self, id);
    }

    /// Closes some connections. Their outstanding requests still get responses: one of them may be the cause.
    pub(crate) fn disconnect(
        &mut self,
        is_selected: impl Fn(&Connection) -> bool,
        effects: &mut Effects<Mail>,
    ) {
        let selected = self.clients.connections.iter().filter(|(_, connection)| is_selected(connection));
        for id in selected.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.handle_eof(id, effects);
            self.clients.touched.push(id);
        }
    }

    pub(crate) fn handle_closed(
        &mut self,
        id: ConnectionId,
        unsent: Vec<Bytes>,
        effects: &mut Effects<Mail>,
    ) {
        self.change_fetch_session(id, SessionChange::Close);
        let Some(mut connection) = self.clients.connections.remove(&id) else { return };
        self.access.login_manager.seating.handle_closed(id);
        self.clients.frame_memory_budget.give_back(id);
        self.data.congestion.forget(id);
        crate::queues::handle_disconnect(self, id);
        self.data.chunked_produces.requests.remove(&id);
        self.throttling.forget(id, connection.quota_state.muted_until);
        let owners = connection.take_sending().into_iter().map(|sending| sending.owner);
        let queued = connection.unsent_responses().into_iter().map(|segment| (segment.owner, segment.bytes));
        let fetch = connection.fetch();
        self.release(owners.zip(unsent).chain(queued));
        if let Some(fetch) = fetch {
            self.abandon_fetch(fetch, effects);
        }
    }

    /// Returns borrowed memory to the shards that own it. Bytes encoded for a response are simply dropped.
    pub(crate) fn release(&mut self, segments: impl Iterator<Item = (Option<ShardId>, Bytes)>) {
        let mut foreign: Option<SortedMap<ShardId, Vec<Bytes>>> = None;
        for (owner, bytes) in segments {
            match owner {
                None => {}
                Some(owner) if owner == self.state.identity.shard => self.data.lending.give_back(bytes.len()),
                Some(owner) => foreign.get_or_insert_default().entry(owner).or_default().push(bytes),
            }
        }
        let Some(foreign) = foreign else { return };
        for (to, segments) in foreign {
            self.peers.fetch_outbox.push(to, FetchMail::Release { segments });
            // A response contains at most one sub-fetch per shard, so this completes exactly one.
            self.peers.handle_request_completed(to, RequestKind::Fetch);
        }
    }
}
