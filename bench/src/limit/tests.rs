//! Tests the echo with the client loop, on a real file.

use std::io::{Read, Write};
use std::path::Path;

use super::echo::EchoServer;
use super::*;

/// Returns the test binary's directory, because the system's temporary directory may be in memory.
fn directory() -> PathBuf {
    std::env::current_exe().unwrap().parent().unwrap().to_owned()
}

fn options() -> LimitOptions {
    LimitOptions { file_bytes: 8 << 20, ..LimitOptions::new(directory()) }
}

const DRIVERS: [Driver; 2] = [Driver::Uring, Driver::Epoll];

fn settings(connections: usize) -> EchoSettings {
    let (driver, payload_bytes) = (Driver::Uring, 1024);
    EchoSettings {
        driver,
        connections,
        has_reader: false,
        leader_per_node: false,
        payload_bytes,
        groups_in_flight: 4,
        spin: None,
        cpu: None,
    }
}

#[test]
fn every_request_is_on_disk_once_and_in_order_when_its_answer_arrives() {
    DRIVERS.into_iter().for_each(requests_are_on_disk);
}

fn requests_are_on_disk(driver: Driver) {
    let file = ProbeFile::create(&directory(), 8 << 20).unwrap();
    let settings = EchoSettings { driver, ..settings(1) };
    let (server, mut sockets) = EchoServer::start(settings, file.try_clone().unwrap()).unwrap();
    // Send three at once: their group's buffer is reused for a smaller group, which must not include the stale bytes.
    sockets[0].write_all(&[200; 3 * 1024]).unwrap();
    sockets[0].read_exact(&mut [0; 3 * RESPONSE_BYTES]).unwrap();
    let mut written = 4096;
    for number in 0..50_u8 {
        let request = [number + 1; 1024];
        // Send in two parts, so that the server has to reassemble requests.
        sockets[0].write_all(&request[..300]).unwrap();
        sockets[0].write_all(&request[300..]).unwrap();
        let mut response = [0; RESPONSE_BYTES];
        sockets[0].read_exact(&mut response).unwrap();
        assert_eq!(response, [number + 1; RESPONSE_BYTES]);
        let mut block = aligned::AlignedBuffer::zeroed(aligned::BLOCK_BYTES);
        rustix::io::pread(file.descriptor(), &mut *block, written).unwrap();
        assert_eq!(block[..1024], request);
        assert_eq!(block[1024..], [0; 3072]);
        written += 4096;
    }
    drop(sockets);
    let served = server.join().unwrap();
    assert_eq!(served, EchoStats { requests: 53, groups: 51, bytes_written: 51 * 4096 });
}

#[test]
fn requests_that_arrive_together_share_writes_and_lose_no_byte() {
    DRIVERS.into_iter().for_each(requests_share_writes);
}

fn requests_share_writes(driver: Driver) {
    let file = ProbeFile::create(&directory(), 8 << 20).unwrap();
    let settings = EchoSettings { driver, groups_in_flight: 1, ..settings(1) };
    let (server, mut sockets) = EchoServer::start(settings, file).unwrap();
    let requests = 3_000_u32;
    // More than one group and far more than one receive, so the server has to pause reading and resume.
    let mut client = sockets.remove(0);
    let mut sender = client.try_clone().unwrap();
    let sending = std::thread::spawn(move || {
        for number in 0..requests {
            let mut request = [0; 1024];
            request[..4].copy_from_slice(&number.to_le_bytes());
            sender.write_all(&request).unwrap();
        }
    });
    for number in 0..requests {
        let mut response = [0; RESPONSE_BYTES];
        client.read_exact(&mut response).unwrap();
        assert_eq!(response[..4], number.to_le_bytes());
    }
    sending.join().unwrap();
    drop(client);
    let served = server.join().unwrap();
    assert_eq!(served.requests, u64::from(requests));
    assert!(served.groups < u64::from(requests) / 4, "{} groups", served.groups);
    assert!(served.bytes_written >= u64::from(requests) * 1024);
}

#[test]
fn groups_are_as_large_as_the_brokers_where_the_file_has_room() {
    let settings = settings(1);
    assert_eq!(settings.group_bytes_max(64 << 20), 1 << 20);
    // Sixteen in flight and one more in 8 MiB.
    let many = EchoSettings { groups_in_flight: 16, ..settings };
    assert_eq!(many.group_bytes_max(8 << 20), 120 * 4096);
    let long = EchoSettings { payload_bytes: 1_000_000, ..many };
    assert_eq!(long.group_bytes_max(8 << 20), 1_003_520);
}

#[test]
fn a_request_of_more_than_half_a_group_has_one_of_its_own() {
    let file = ProbeFile::create(&directory(), 8 << 20).unwrap();
    let settings = EchoSettings { payload_bytes: 1_000_000, ..settings(1) };
    let (server, mut sockets) = EchoServer::start(settings, file).unwrap();
    for _ in 0..12 {
        sockets[0].write_all(&vec![7; 1_000_000]).unwrap();
        sockets[0].read_exact(&mut [0; RESPONSE_BYTES]).unwrap();
    }
    drop(sockets);
    let served = server.join().unwrap();
    assert_eq!(served, EchoStats { requests: 12, groups: 12, bytes_written: 12 * 1_003_520 });
}

#[test]
fn the_client_loop_gets_every_answer_in_both_paces() {
    let file = ProbeFile::create(&directory(), 8 << 20).unwrap();
    let part = Duration::from_millis(250);
    let spins = [None, Some(Duration::from_millis(1))];
    for (driver, spin) in DRIVERS.into_iter().flat_map(|driver| spins.map(|spin| (driver, spin))) {
        let options = LimitOptions { driver, ..options() };
        let open = Scenario { rate: Some(1_000.0), producers: 3, ..Scenario::default() };
        let (ledger, served) = run_echo(&options, spin, &file, &open, part).unwrap();
        assert_eq!((ledger.sent, ledger.acknowledged, served.requests), (250, 250, 250));
        assert_eq!(ledger.send_to_ack.summary().samples, 225);
        assert_eq!(ledger.lateness.summary().samples, 225);

        let closed = Scenario { in_flight: Some(2), producers: 8, ..Scenario::default() };
        let (ledger, served) = run_echo(&options, spin, &file, &closed, part).unwrap();
        assert!(ledger.sent > 16);
        assert_eq!(ledger.sent, ledger.acknowledged);
        assert_eq!(ledger.sent, served.requests);
    }
}

#[test]
fn a_client_that_leaves_ends_the_server_without_an_error() {
    let file = ProbeFile::create(&directory(), 8 << 20).unwrap();
    let (server, mut sockets) = EchoServer::start(settings(2), file).unwrap();
    sockets[0].write_all(&[1; 1500]).unwrap();
    drop(sockets);
    assert_eq!(server.join().unwrap().requests, 1);
}

#[test]
fn the_probe_file_has_no_name() {
    let file = ProbeFile::create(&directory(), 8 << 20).unwrap();
    assert_eq!(file.length(), 8 << 20);
    let links = rustix::fs::fstat(file.descriptor()).unwrap().st_nlink;
    assert_eq!(links, 0);
}

#[test]
fn memory_is_refused_as_a_disk() {
    let refused = ProbeFile::create(Path::new("/dev/shm"), 8 << 20);
    assert!(matches!(refused, Err(LimitError::NotDurable { .. })), "{refused:?}");
}

#[test]
fn options_that_make_no_sense_are_named() {
    let refuse = |options: LimitOptions| match run(&options, &mut |_| {}) {
        Err(LimitError::Option { name, .. }) => name,
        other => panic!("{other:?}"),
    };
    assert_eq!(refuse(LimitOptions { budget: Duration::from_secs(60), ..options() }), "budget");
    assert_eq!(refuse(LimitOptions { connections: vec![8, 0], ..options() }), "connections");
    assert_eq!(refuse(LimitOptions { payload_bytes: 63, ..options() }), "payload bytes");
    assert_eq!(refuse(LimitOptions { groups_in_flight: 0, ..options() }), "groups in flight");
    assert_eq!(refuse(LimitOptions { file_bytes: 5 << 20, ..options() }), "file bytes");
}
