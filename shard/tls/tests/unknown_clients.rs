//! Tests of the shard resources that connections may use while they are unidentified or withhold the end of a message.

use std::sync::Arc;

use rustls::crypto::cipher::{OutboundChunks, OutboundPlainMessage};
use rustls::{ConnectionTrafficSecrets, ContentType, ProtocolVersion, SupportedCipherSuite};

use super::Certificates;
use super::behaviour::Client;
use super::frames::Frames;
use super::ring::Ring;
use crate::handshake_limit::{BYTES_MAX, COUNT_MAX};
use crate::{TlsHost, TlsMemory};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::time::Now;

const fn id(slot: usize) -> ConnectionId {
    ConnectionId { slot: slot as u32, generation: 0 }
}

/// Accepts `count` connections, and returns the connections closed as a result. Other effects are discarded.
fn accept(host: &mut TlsHost<Frames>, count: usize) -> Vec<ConnectionId> {
    let mut effects = Effects::new();
    for slot in 0..count {
        let event = Event::Accepted {
            connection: id(slot),
            listener: Listener::Native,
            ends: None,
            encryption: None,
        };
        host.handle(Now::default(), event, &mut effects);
    }
    closed(effects)
}

fn say(host: &mut TlsHost<Frames>, slot: usize, said: &[u8]) -> Vec<ConnectionId> {
    let mut effects = Effects::new();
    let event = Event::Received { connection: id(slot), data: Received::Lent(said) };
    host.handle(Now::default(), event, &mut effects);
    closed(effects)
}

fn closed(effects: Effects<()>) -> Vec<ConnectionId> {
    let closed = effects.into_iter().filter_map(|effect| match effect {
        Effect::Close { connection } => Some(connection),
        _ => None,
    });
    closed.collect()
}

#[test]
fn longest_silent_connection_is_evicted_for_a_new_one() {
    let mut host = TlsHost::new(Frames::default(), Certificates::make().layer());
    assert_eq!(accept(&mut host, COUNT_MAX + 2), [id(0), id(1)]);
    assert_eq!(say(&mut host, COUNT_MAX + 1, b"\0\0\0\0"), []);
    assert_eq!(host.inner.accepted, [(Listener::Native, None)], "a client without TLS");
    assert_eq!(host.config.counters.refused(), 2);
}

#[test]
fn unfinished_handshakes_have_a_total_memory_limit() {
    let said = vec![0x16; 100_000];
    let memory = Arc::new(TlsMemory::default());
    let host = TlsHost::new(Frames::default(), Certificates::make().layer());
    let mut host = host.reporting(Arc::clone(&memory));
    let fit = BYTES_MAX / said.len();
    assert_eq!(accept(&mut host, fit + 2), []);
    for slot in 0..fit {
        assert_eq!(say(&mut host, slot, &said), []);
    }
    for slot in 0..2 {
        assert_eq!(say(&mut host, fit + slot, &said), [id(slot)], "the oldest");
    }
    host.finish_turn(Now::default(), &mut Effects::new());
    let [_, arriving] = memory.owners();
    assert_eq!(arriving.bytes, fit * said.len(), "that is told");
}

#[test]
fn multi_record_message_is_not_buffered_after_the_handshake() {
    let certificates = Certificates::make();
    let mut ring = Ring::accept(&certificates, Listener::KafkaTls, 0);
    let mut client = Client::new(&certificates, 0);
    client.settle(&mut ring);
    let Some(SupportedCipherSuite::Tls13(suite)) = client.tls.negotiated_cipher_suite() else {
        panic!("another version")
    };
    let (first, secrets) = client.tls.dangerous_extract_secrets().expect("allowed").tx;
    let (ConnectionTrafficSecrets::Aes128Gcm { key, iv }
    | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
    | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv }) = secrets
    else {
        panic!("another cipher")
    };
    let mut encrypter = suite.aead_alg.encrypter(key, iv);
    // A 60,000-byte certificate message that is never completed.
    let mut said = vec![0; 16_000];
    said[..4].copy_from_slice(&[11, 0, 0xea, 0x60]);
    for number in 0..2 {
        assert!(!ring.is_closed, "one record may be there");
        let record = OutboundPlainMessage {
            typ: ContentType::Handshake,
            version: ProtocolVersion::TLSv1_3,
            payload: OutboundChunks::Single(&said),
        };
        ring.to_host.extend(encrypter.encrypt(record, first + number).expect("it fits").encode());
        while ring.turn() {}
    }
    assert!(ring.is_closed && ring.inner().closed.len() == 1);
}
