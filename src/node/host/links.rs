//! Configures a shard for cluster operation and routes the events of connections with other nodes to [`Links`].

use ringmain_peer::{Links, Proof};
use ringmain_shard::effect::Effects;
use ringmain_shard::event::{ConnectionId, Event, Received};
use ringmain_shard::time::{Mono, Now};

use super::ShardHost;
use super::mail::Mail;
use crate::cluster::{Acceptance, Cluster};
use crate::host::StartHistory;
use crate::queues::is_for_queues;

impl ShardHost {
    /// Turns this shard into a shard of a node that has peers.
    #[must_use]
    pub fn linked(self, mut links: Links) -> Self {
        links.set_instance(self.state.identity.seed);
        links.set_holds_upgrade(self.metadata_work.upgrade.is_held);
        let peers = links.status().map(|status| status.node);
        let cluster = Cluster::new(links.introduction(), peers, self.state.identity.seed);
        let port = links.introduction().ports.first().copied().unwrap_or(0);
        let mut host = self;
        (host.state.cluster, host.state.links) = (Some(cluster), Some(links));
        host.state.growth.site.port = port;
        host.state.refuse_previous_release_if_final();
        // No connections exist yet, so there are none to close.
        host.state.update_peer_links(&mut Vec::new());
        host
    }

    /// Sets the `host` at which other nodes reach this one, if known, and the node's rack.
    #[must_use]
    pub fn with_site(mut self, host: Option<String>, rack: Option<String>) -> Self {
        (self.state.growth.site.host, self.state.growth.site.rack) = (host.unwrap_or_default(), rack);
        self.state.links.iter_mut().for_each(|links| links.set_host(&self.state.growth.site.host));
        self
    }

    /// Makes the node run standalone until another node asks to join it. Call this after all other cluster settings.
    #[must_use]
    pub fn alone_for_now(mut self) -> Self {
        self.state.cluster.iter_mut().for_each(|cluster| cluster.lease.starts_valid = true);
        self.state.growth.dormant = self.state.cluster.take().map(Box::new);
        self
    }

    /// Sets whether the data directory is still unused, so that a cluster which claims this node stops it.
    #[must_use]
    pub fn with_new_directory(mut self, is_new: bool) -> Self {
        self.state.growth.is_directory_new = is_new;
        self
    }

    /// Sets the rate, in bytes per second, at which old records are read for replicas on other nodes.
    #[must_use]
    pub fn with_catch_up_rate(mut self, bytes_per_second: u64) -> Self {
        self.state.settings.catch_up_rate = bytes_per_second;
        if let Some(cluster) = &mut self.state.cluster {
            cluster.replicas.set_catch_up_rate(bytes_per_second);
        }
        self
    }

    /// Sets the `host` that other nodes advertise for this one to their native clients, instead of the address they use themselves.
    #[must_use]
    pub fn with_native_host(mut self, host: String) -> Self {
        if let Some(cluster) = &mut self.state.cluster {
            cluster.set_native_host(host);
        }
        self
    }

    /// Sets whether the node continues with the data it has when a majority of the disks is permanently lost.
    #[must_use]
    pub fn with_loss_accepted(mut self, is_accepted: bool) -> Self {
        if let Some(cluster) = &mut self.state.cluster {
            cluster.accepts_loss = is_accepted.then_some(Acceptance::Flag);
        }
        self
    }

    /// Sets the previous runs on this data directory, which are compared with what other nodes remember of it.
    #[must_use]
    pub fn with_former_ends(mut self, history: StartHistory) -> Self {
        if let Some(cluster) = &mut self.state.cluster {
            cluster.past.history = history;
        }
        self
    }

    /// Returns the connections with other nodes, or `None` if the node has no peers.
    pub fn links(&self) -> Option<&Links> {
        self.state.links.as_ref()
    }

    /// Handles the bytes that a connection has received, if it is one of the links'.
    #[inline(never)]
    pub(crate) fn handle_link_data(
        &mut self,
        now: Now,
        connection: ConnectionId,
        data: Received<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Some(links) = self.state.links.as_mut().filter(|links| links.has(connection)) else { return };
        if let Some(mut arrived) = links.handle_received(now.mono, connection, data, effects) {
            while let Some(frame) = arrived.next_frame() {
                self.handle_peer_frame(now, &frame, effects);
            }
            if let Some(links) = &mut self.state.links {
                links.give_back(now.mono, arrived, effects);
            }
        }
        if self.state.links.as_ref().is_some_and(Links::has_events) {
            self.handle_link_events(now.mono, effects);
        }
    }

    /// Handles any other event that [concerns](Links::concern) the links.
    pub(crate) fn handle_link(&mut self, now: Now, event: Event<'_, Mail>, effects: &mut Effects<Mail>) {
        let Some(links) = &mut self.state.links else { return };
        let Now { mono, .. } = now;
        match event {
            Event::Accepted { connection, encryption, ends, .. } => {
                links.handle_accepted(mono, connection, (Proof::of(encryption.as_ref()), ends), effects);
            }
            Event::Connected { dial, connection, encryption } => {
                let proof = Proof::of(encryption.as_ref());
                links.handle_connected(mono, dial, connection, proof, effects);
            }
            Event::ConnectFailed { dial, error } => links.handle_connect_failed(mono, dial, &error),
            Event::Sent { connection, segments } => {
                return links.handle_sent(connection, segments);
            }
            Event::Closed { connection, .. } => {
                links.handle_closed(mono, connection);
            }
            _ => unreachable!("it is not for the links"),
        }
        // Must happen before anything is sent on a new connection: the peer may be a different process now.
        if self.state.links.as_ref().is_some_and(Links::has_events) {
            self.handle_link_events(now.mono, effects);
        }
    }

    /// Starts the connection attempts and sends that are due.
    #[inline(always)]
    pub(crate) fn poll_links(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let Some(links) = &mut self.state.links else { return };
        links.poll(now, effects);
        if links.has_events() {
            self.handle_link_events(now, effects);
        }
    }

    #[inline(never)]
    fn handle_link_events(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        while let Some(event) = self.state.links.as_mut().and_then(Links::poll_event) {
            self.handle_link_event(now, event, effects);
        }
        while let Some(peer) = self.state.links.as_mut().and_then(Links::poll_hung_up) {
            self.data.congestion.forget_peer(peer);
            self.data.queues.cancel_fetches_of(peer);
        }
        // A share partition has one write in flight, and would deliver nothing until that times out.
        while let Some(peer) = self.state.links.as_mut().and_then(Links::poll_reconnected) {
            self.abandon_requests_where(now, |to, request| to == peer && is_for_queues(request), effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_peer::{Introduction, Kind, Peer, PeerAddress, encode};
    use ringmain_shard::event::Listener;
    use ringmain_shard::host::Host;
    use ringmain_wire::ids::{NodeId, ShardId, TimestampMs};
    use ringmain_wire::peer::{Hello, VERSION};

    use super::*;
    use crate::cluster::remote::RemoteRequest;
    use crate::cluster::routing::Awaiting;
    use crate::host::testing::{config, connect_with_other};

    fn introduction(node: u32) -> Introduction {
        Introduction { node: NodeId(node), ports: vec![1], ..Introduction::default() }
    }

    /// Returns node 1, with a connection to node 2.
    fn connected() -> ShardHost {
        let address = PeerAddress { node: NodeId(2), host: "broker".to_owned(), port: 1 };
        let mut host =
            ShardHost::new(config(ShardId(0), 1)).linked(Links::new(introduction(1), vec![address]));
        connect_with_other(&mut host);
        host
    }

    #[test]
    fn copies_hear_of_a_new_connection_before_anything_is_sent_on_it() {
        assert!(connected().state.cluster.as_ref().unwrap().replicas.is_heard(NodeId(2)));
    }

    #[test]
    fn a_queue_request_fails_when_its_response_may_have_been_lost_with_the_peers_connection() {
        let (mut host, mut effects) = (connected(), Vec::new());
        let now = Now { mono: Mono(1_000_000_000), wall: TimestampMs(0) };
        let remote = &mut host.state.cluster.as_mut().unwrap().remote;
        let (number, peer) = (remote.next_number(), Peer { node: NodeId(2), shard: ShardId(0) });
        remote.insert(number, peer, Mono(u64::MAX), RemoteRequest::Routed(Awaiting::Queue(7)));

        let connection = ConnectionId { slot: 1, generation: 0 };
        host.handle(
            now,
            Event::Accepted { connection, listener: Listener::Peer, ends: None, encryption: None },
            &mut effects,
        );
        let hello = Hello {
            version_min: VERSION,
            version_max: VERSION,
            node: NodeId(1),
            shard: ShardId(0),
            from: introduction(2),
        };
        let is_outstanding = [encode(Kind::Hello, &hello, []), encode(Kind::Alive, &(), [])].map(|frame| {
            host.handle(
                now,
                Event::Received { connection, data: Received::Lent(&frame.concat()) },
                &mut effects,
            );
            host.state.cluster.as_ref().unwrap().remote.get(number).is_some()
        });
        assert_eq!(is_outstanding, [true, false]);
    }
}
