//! Tests of what a host and a client observe through the TLS layer.

use core::time::Duration;
use std::io::{Read, Write};

use rustls::{Connection, Error};

use super::ring::Ring;
use super::{Certificates, Dice, version};
use crate::handshakes::TLS_HANDSHAKE_TIMEOUT;
use ringmain_shard::event::Listener;
use ringmain_shard::host::Host;

/// A client that communicates through a simulated event loop.
pub(super) struct Client {
    pub(super) tls: Connection,
    heard: Vec<u8>,
    /// Whether the host has signalled the end of its stream.
    heard_end: bool,
    /// The error with which the host ended the connection, if any.
    refused: Option<Error>,
}

impl Client {
    pub(super) fn new(certificates: &Certificates, seed: u64) -> Self {
        Self::of(certificates.client(version(seed)).into())
    }

    fn of(tls: Connection) -> Self {
        Self { tls, heard: Vec::new(), heard_end: false, refused: None }
    }

    /// Exchanges pending bytes with the event loop. Returns false if there are none.
    fn turn(&mut self, ring: &mut Ring) -> bool {
        let mut out = Vec::new();
        while self.tls.wants_write() {
            self.tls.write_tls(&mut out).expect("memory");
        }
        let arrived = core::mem::take(&mut ring.to_client);
        let has_worked = !out.is_empty() || !arrived.is_empty();
        ring.to_host.extend(out);
        let mut rest = &arrived[..];
        while !rest.is_empty() {
            self.tls.read_tls(&mut rest).expect("memory");
            let state = match self.tls.process_new_packets() {
                Ok(state) => state,
                Err(error) => {
                    self.refused = Some(error);
                    break;
                }
            };
            let mut plain = vec![0; state.plaintext_bytes_to_read()];
            self.tls.reader().read_exact(&mut plain).expect("there");
            self.heard.extend(plain);
            self.heard_end |= state.peer_has_closed();
        }
        has_worked
    }

    /// Runs the client and the event loop until both are idle.
    pub(super) fn settle(&mut self, ring: &mut Ring) {
        while self.turn(ring) | ring.turn() {}
    }

    fn say(&mut self, said: &[u8]) {
        self.tls.set_buffer_limit(None);
        self.tls.writer().write_all(said).expect("memory");
    }
}

/// Builds some frames of up to `max` bytes each.
fn frames(dice: &mut Dice, max: usize) -> Vec<u8> {
    let mut frames = Vec::new();
    for _ in 0..1 + dice.below(8) {
        let length = dice.length(max);
        frames.extend(u32::try_from(length).expect("small").to_be_bytes());
        frames.extend((0..length).map(|position| (position % 251) as u8));
    }
    frames
}

#[test]
fn client_gets_responses_for_any_chunking_and_after_half_close() {
    let certificates = Certificates::make();
    for seed in 0..100 {
        let mut ring = Ring::accept(&certificates, Listener::KafkaTls, seed);
        let mut client = Client::new(&certificates, seed);
        let mut said = Vec::new();
        for _ in 0..1 + ring.dice.below(4) {
            let frames = frames(&mut ring.dice, 300_000);
            client.say(&frames);
            said.extend(frames);
            // A clean close is only possible once the handshake is complete.
            if client.tls.is_handshaking() || ring.dice.below(2) == 0 {
                client.settle(&mut ring);
                assert_eq!(client.heard.len(), said.len(), "{seed}: all is answered");
            }
        }
        client.tls.send_close_notify();
        client.settle(&mut ring);
        assert!(client.heard == said, "{seed}: {} of {} bytes", client.heard.len(), said.len());
        assert!(client.heard_end, "{seed}: a clean end");
        assert!(ring.is_closed && ring.inner().closed.len() == 1, "{seed}");
        assert!(ring.largest_send <= 129 * 1024, "{seed}: {}", ring.largest_send);
        assert!(ring.host.table.is_empty() && ring.host.due.is_empty(), "{seed}");
    }
}

#[test]
fn host_is_notified_before_it_serves() {
    let mut ring = Ring::accept(&Certificates::make(), Listener::KafkaTls, 0);
    ring.host.begin(ring.now);
    assert!(ring.inner().has_begun);
}

#[test]
fn both_ends_may_change_their_keys_at_any_time() {
    let certificates = Certificates::make();
    let mut ring = Ring::accept(&certificates, Listener::KafkaTls, 0);
    let mut client = Client::new(&certificates, 0);
    let mut said = Vec::new();
    client.settle(&mut ring);
    for _ in 0..20 {
        client.tls.refresh_traffic_keys().expect("TLS 1.3");
        let frames = frames(&mut ring.dice, 50_000);
        client.say(&frames);
        said.extend(frames);
        client.settle(&mut ring);
        assert!(client.heard == said);
    }
}

#[test]
fn a_plain_client_at_a_port_for_both_is_as_without_the_layer() {
    let certificates = Certificates::make();
    for seed in 0..50 {
        let mut ring = Ring::accept(&certificates, Listener::Native, seed);
        let said = frames(&mut ring.dice, 100_000);
        ring.to_host.extend(&said);
        while ring.turn() {}
        assert!(ring.to_client == said, "{seed}");
        assert_eq!(ring.inner().accepted, [(Listener::Native, None)]);
        assert!(ring.host.table.is_empty() && ring.host.due.is_empty(), "{seed}: it is forgotten");
    }
}

#[test]
fn close_or_garbage_at_any_moment_ends_one_connection_and_frees_all_memory() {
    let certificates = Certificates::make();
    for seed in 0..300 {
        let mut ring = Ring::accept(&certificates, Listener::KafkaTls, seed);
        let mut client = Client::new(&certificates, seed);
        client.say(&frames(&mut ring.dice, 300_000));
        for _ in 0..ring.dice.below(40) {
            client.turn(&mut ring);
            ring.turn();
        }
        match seed % 3 {
            0 if !ring.is_closed => ring.close(),
            0 => {}
            1 => ring.has_ended = true,
            _ => {
                let index = ring.dice.below(ring.to_host.len() + 1);
                let nonsense: Vec<u8> = (0..100).map(|_| ring.dice.below(256) as u8).collect();
                let rest = ring.to_host.split_off(index);
                ring.to_host.extend(nonsense.iter().chain(&rest));
                // An incomplete TLS record may wait for its remainder.
                ring.has_ended = true;
            }
        }
        while ring.turn() {}
        ring.now.mono = ring.now.mono + TLS_HANDSHAKE_TIMEOUT;
        while ring.turn() {}
        assert!(ring.is_closed, "{seed}");
        let (accepted, closed) = (ring.inner().accepted.len(), ring.inner().closed.len());
        assert!(accepted == closed && ring.inner().connections.is_empty(), "{seed}: {accepted} {closed}");
        assert!(ring.host.table.is_empty() && ring.host.due.is_empty(), "{seed}");
    }
}

#[test]
fn silent_or_incomplete_hello_is_closed_after_a_while() {
    let certificates = Certificates::make();
    for hello in [&b""[..], b"\x16\x03\x01"] {
        let mut ring = Ring::accept(&certificates, Listener::KafkaTls, 0);
        ring.to_host.extend(hello);
        while ring.turn() {}
        let deadline = ring.host.deadline();
        assert_eq!(deadline, Some(ring.now.mono + TLS_HANDSHAKE_TIMEOUT));
        ring.now.mono = ring.now.mono + (TLS_HANDSHAKE_TIMEOUT - Duration::from_nanos(1));
        while ring.turn() {}
        assert!(!ring.is_closed);
        ring.now.mono = ring.now.mono + Duration::from_nanos(1);
        while ring.turn() {}
        assert!(ring.is_closed && ring.inner().accepted.is_empty() && ring.to_client.is_empty());
    }
}

mod dialling {
    use core::sync::atomic::{AtomicU64, Ordering};
    use std::sync::Arc;

    use rustls::ServerConnection;
    use rustls::version::TLS13;

    use super::*;
    use crate::tests::frames::Frames;
    use crate::{NodesConfig, RevocationCheck, TlsConfig, TlsHost};
    use ringmain_shard::computation::ComputationError;
    use ringmain_shard::effect::{DialToken, Effect, Effects};
    use ringmain_shard::event::{DialError, Event};

    /// A host that dials.
    fn host(certificates: &Certificates, allows_plaintext: bool) -> TlsHost<Frames> {
        let (server, client) = (certificates.accepting(), certificates.dialling(&TLS13));
        let nodes = Some(NodesConfig { server, client, allows_plaintext });
        TlsHost::new(Frames::default(), TlsConfig { nodes, ..certificates.layer() })
    }

    /// Returns an event loop that was asked to dial, and the event of the established connection.
    fn dialled(host: TlsHost<Frames>, generation: u32) -> (Ring, Event<'static, ()>) {
        let mut ring = Ring::with(host, 0);
        ring.id.generation = generation;
        ring.report(Event::Shutdown);
        let Some(Effect::Connect { dial, address, .. }) = ring.others.pop() else { panic!("it dials") };
        assert_eq!((dial, &*address), (DialToken(7), "[::1]:33092"));
        let event = Event::Connected { dial, connection: ring.id, encryption: None };
        (ring, event)
    }

    /// Returns an event loop whose host has dialled a peer that accepted the connection.
    fn connected(certificates: &Certificates, allows_plaintext: bool) -> Ring {
        let (mut ring, event) = dialled(host(certificates, allows_plaintext), 0);
        ring.report(event);
        ring
    }

    #[test]
    fn two_nodes_that_trust_each_other_speak_tls() {
        let certificates = Certificates::make();
        let mut ring = connected(&certificates, false);
        let other = ServerConnection::new(certificates.accepting()).expect("a good configuration");
        let mut other = Client::of(other.into());
        other.settle(&mut ring);
        let said = frames(&mut ring.dice, 10_000);
        other.say(&said);
        other.settle(&mut ring);
        assert!(other.heard == said);
        let (_, encryption) = ring.inner().accepted.first().expect("it was told");
        assert_eq!(encryption.as_ref().map(|encryption| encryption.certificates.len()), Some(1));
    }

    /// Lists that revoke every certificate from generation 2 on.
    #[derive(Debug, Default)]
    struct Lists(AtomicU64);

    impl RevocationCheck for Lists {
        fn generation(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn is_revoked(&self, chain: &[&[u8]]) -> bool {
            !chain.is_empty() && self.generation() >= 2
        }
    }

    #[test]
    fn idle_connection_is_closed_once_its_certificate_is_revoked() {
        let (certificates, lists) = (Certificates::make(), Arc::new(Lists::default()));
        let mut ring = connected(&certificates, false);
        ring.host.config.revocations = Some(Arc::clone(&lists) as _);
        let other = ServerConnection::new(certificates.accepting()).expect("a good configuration");
        let mut other = Client::of(other.into());
        other.settle(&mut ring);
        for generation in 0..3 {
            assert!(!ring.is_closed, "{generation}");
            lists.0.store(generation, Ordering::Relaxed);
            ring.now.mono = ring.host.deadline().expect("the next check");
            other.settle(&mut ring);
        }
        assert!(ring.is_closed && ring.inner().closed.len() == 1 && ring.host.table.is_empty());
    }

    #[test]
    fn node_without_tls_is_redialled_in_plaintext_if_allowed() {
        for (response, allows_plaintext) in [("", true), ("RM", true), ("", false)] {
            let mut ring = connected(&Certificates::make(), allows_plaintext);
            ring.to_host.extend(response.as_bytes());
            ring.has_ended = true;
            while ring.turn() {}
            assert!(ring.is_closed);
            let again = ring.others.pop();
            if allows_plaintext {
                let Some(Effect::Connect { dial, .. }) = again else { panic!("{again:?}") };
                ring = Ring::with(ring.host, 1);
                ring.id.generation = 1;
                ring.report(Event::Connected { dial, connection: ring.id, encryption: None });
                assert_eq!(ring.inner().accepted, [(Listener::Peer, None)]);
            } else {
                assert!(again.is_none());
                assert!(
                    matches!(ring.inner().failed[..], [DialError::Insecure(_)]),
                    "{:?}",
                    ring.inner().failed
                );
            }
        }
    }

    #[test]
    fn node_that_has_used_tls_is_never_dialled_in_plaintext() {
        let certificates = Certificates::make();
        let mut ring = connected(&certificates, true);
        let other = ServerConnection::new(certificates.accepting()).expect("a good configuration");
        Client::of(other.into()).settle(&mut ring);
        assert_eq!(ring.inner().accepted.len(), 1);
        ring.close();

        let (mut ring, event) = dialled(ring.host, 1);
        ring.report(event);
        ring.has_ended = true;
        while ring.turn() {}
        assert!(ring.is_closed && ring.others.is_empty());
        assert!(matches!(ring.inner().failed[..], [DialError::Insecure(_)]), "{:?}", ring.inner().failed);
    }

    #[test]
    fn local_overload_causes_no_plaintext_fallback() {
        let (mut ring, event) = dialled(host(&Certificates::make(), true), 0);
        let mut effects = Effects::new();
        ring.host.handle(ring.now, event, &mut effects);
        let [Effect::Compute { token, .. }] = effects[..] else { panic!("{effects:?}") };
        ring.report(Event::Computed { token, result: Err(ComputationError::Busy) });
        while ring.turn() {}
        assert!(ring.is_closed && ring.others.is_empty());
        assert!(matches!(ring.inner().failed[..], [DialError::Insecure(_)]), "{:?}", ring.inner().failed);
    }

    #[test]
    fn a_node_learns_that_its_certificate_is_refused() {
        let certificates = Certificates::make();
        let mut ring = connected(&certificates, false);
        let other = ServerConnection::new(certificates.demanding()).expect("a good configuration");
        let mut other = Client::of(other.into());
        other.settle(&mut ring);
        assert!(other.refused.is_some() && ring.is_closed);
        assert_eq!(ring.host.config.counters.failed(), 1);
    }

    #[test]
    fn untrusted_or_silent_node_causes_no_plaintext_fallback() {
        let mut ring = connected(&Certificates::make(), true);
        let unauthenticated =
            ServerConnection::new(Certificates::make().accepting()).expect("a good configuration");
        let mut unauthenticated = Client::of(unauthenticated.into());
        unauthenticated.settle(&mut ring);
        assert!(
            matches!(unauthenticated.refused, Some(Error::AlertReceived(_))),
            "{:?}",
            unauthenticated.refused
        );
        let failed = &ring.inner().failed[..];
        assert!(matches!(failed, [DialError::Insecure(why)] if why.contains("certificate")), "{failed:?}");
        assert!(ring.others.is_empty() && ring.is_closed);

        let mut ring = connected(&Certificates::make(), true);
        while ring.turn() {}
        ring.now.mono = ring.now.mono + Duration::from_secs(1);
        while ring.turn() {}
        assert_eq!(ring.inner().failed, [DialError::TimedOut]);
        assert!(ring.others.is_empty() && ring.is_closed);
    }
}
