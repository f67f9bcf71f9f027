//! Splits received bytes into frames and dispatches them to the connection's protocol.

use bytes::BytesMut;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::{Mono, Now};

use crate::host::ShardHost;
use crate::host::congestion::RequestSource;
use crate::host::connection::{Connection, Protocol};
use crate::host::connection_limiter::AdmitOutcome;
use crate::host::lifecycle::Lifecycle;
use crate::host::mail::Mail;
use crate::host::protocol::Flow;
use crate::host::requester::Requester;

impl ShardHost {
    pub(crate) fn handle_accepted(
        &mut self,
        now: Mono,
        mut client: Requester,
        protocol: Protocol,
        effects: &mut Effects<Mail>,
    ) {
        let id = client.connection;
        if self.life == Lifecycle::Serving
            && !ringmain_tier::shard::is_restoring(self.state.tier_port(), &self.state.catalog)
            && !self.access.login_manager.turns_away(&client)
            && let Some(wait) = self.admit_connection(now, &client)
            && let placed @ (AdmitOutcome::Permitted | AdmitOutcome::OverLimit) =
                self.acquire_permit(now, &client, effects)
        {
            let frame_bytes_max = protocol.frame_bytes_max(self.state.identity.frame_bytes_max);
            let is_unauthenticated = self.access.login_manager.identify_client(now, &mut client);
            let mut connection = Connection::new(client, protocol, frame_bytes_max);
            if is_unauthenticated || placed == AdmitOutcome::OverLimit {
                connection.require_login();
            }
            self.clients.connections.insert(id, connection);
            self.mute(now, id, wait);
            self.clients.touched.push(id);
        } else {
            effects.push(Effect::Close { connection: id });
        }
    }

    pub(crate) fn handle_borrowed_buffer(
        &mut self,
        now: Now,
        id: ConnectionId,
        data: &[u8],
        effects: &mut Effects<Mail>,
    ) {
        let arrived = self.stages.iteration_began(now.mono);
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        connection.handle_received(arrived);
        if data.is_empty() {
            self.handle_eof(id, effects);
        } else if connection.has_received() {
            connection.keep(data);
            self.process_received(now, id, effects);
        } else {
            let consumed = self.process(now, id, data, effects);
            if let Some(connection) = self.clients.connections.get_mut(&id) {
                connection.keep(&data[consumed..]);
                if connection.try_receive(effects) {
                    return;
                }
            }
        }
        self.clients.touched.push(id);
    }

    pub(crate) fn handle_filled_buffer(
        &mut self,
        now: Now,
        id: ConnectionId,
        buffer: BytesMut,
        effects: &mut Effects<Mail>,
    ) {
        let arrived = self.stages.iteration_began(now.mono);
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        let before = connection.handle_received(arrived);
        self.clients.touched.push(id);
        if buffer.len() == before {
            self.handle_eof(id, effects);
        } else {
            connection.put_back(buffer, 0);
            self.process_received(now, id, effects);
        }
    }

    /// Retries the frames that were blocked.
    pub(crate) fn resume_connections(&mut self, now: Now, effects: &mut Effects<Mail>) {
        for id in self.clients.turns.take_postponed() {
            self.resume_connection(now, id, effects);
        }
        let mut resumed = core::mem::take(&mut self.clients.resumed);
        for id in resumed.drain(..) {
            self.resume_connection(now, id, effects);
        }
        // Reuse the allocation in the next iteration.
        self.clients.resumed = resumed;
        while let Some(id) = self.peers.admit() {
            self.resume_connection(now, id, effects);
        }
    }

    /// Resumes the queued requests that fit now.
    pub(crate) fn resume_producers(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.hot
            .windows
            .handle_progress(now.mono, |id| Some(self.state.store.partition(id)?.high_watermark()));
        while let Some(source) = self.data.congestion.admit(
            now.mono,
            |id| self.hot.windows.is_full(id),
            |demand| demand.fits(&mut self.state.store, &self.hot.windows),
        ) {
            match source {
                RequestSource::Connection(id) => {
                    self.resume_connection(now, id, effects);
                    // The connection may have closed, or may have too many pending responses to be read.
                    self.data.congestion.admitted = None;
                }
                RequestSource::ForwardedProduce(forwarded) => self.resume_forwarded(now, forwarded, effects),
            }
        }
    }

    pub(crate) fn resume_connection(&mut self, now: Now, id: ConnectionId, effects: &mut Effects<Mail>) {
        if let Some(connection) = self.clients.connections.get_mut(&id) {
            connection.set_stalled(false);
            self.clients.touched.push(id);
            self.process_received(now, id, effects);
        }
    }

    fn process_received(&mut self, now: Now, id: ConnectionId, effects: &mut Effects<Mail>) {
        let Some(connection) = self.clients.connections.get_mut(&id) else { return };
        let received = connection.take_received();
        let consumed = self.process(now, id, &received, effects);
        if let Some(connection) = self.clients.connections.get_mut(&id) {
            connection.put_back(received, consumed);
        }
    }

    /// Handles the frames at the start of `bytes` while the connection has credit. Returns the number of bytes consumed.
    fn process(&mut self, now: Now, id: ConnectionId, bytes: &[u8], effects: &mut Effects<Mail>) -> usize {
        let mut consumed = 0;
        while consumed < bytes.len()
            && let Some(connection) =
                self.clients.connections.get_mut(&id).filter(|connection| connection.has_credit())
        {
            // A frame that was blocked may now proceed, in which case nothing else would clear the flag.
            connection.set_stalled(false);
            let (frame_bytes_max, rest) = (connection.frame_bytes_max(), &bytes[consumed..]);
            let api = connection.begin_request(rest);
            let from = &connection.client().clone();
            let handle_frame = match connection.protocol() {
                Protocol::Native => self.clients.protocols.handle_native_frame,
                Protocol::Kafka => self.clients.protocols.handle_kafka_frame,
            };
            match handle_frame(self, now, from, rest, frame_bytes_max, effects) {
                Some((Flow::Next, length)) => {
                    consumed += length;
                    if let Some(api) = api {
                        self.clients.turns.traffic.handle_request(api);
                    }
                }
                Some((Flow::Wait, _)) => {
                    self.clients.connections.entry(id).and_modify(|connection| connection.set_stalled(true));
                    break;
                }
                None => break,
            }
        }
        consumed
    }
}
