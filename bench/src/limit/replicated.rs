//! The bare replicated echo: three threads with one file each. The leader writes and forwards each request, and responds once a majority
//! has it on disk. No three nodes on this host can be faster.

use std::net::TcpStream;
use std::time::Duration;

use super::echo::{EchoServer, EchoSettings, EchoStats, connect_pairs};
use super::error::LimitError;
use super::probe_file::ProbeFile;
use super::report::{ClosedLoopReport, EchoReport, LightLoadReport};
use super::{EchoTarget, LimitOptions, Steps, run_on};
use crate::affinity::allowed_cpus;
use crate::ledger::Ledger;
use crate::scenario::Scenario;

/// The value of a report's `waiting` field that identifies the replicated echo.
pub(super) const REPLICATED: &str = "replicated";

/// Measures the replicated echo. The light load gets half of the time because its tail needs samples; the closed loops share the rest.
/// `file` is the first of three.
pub(super) fn measure(
    options: &LimitOptions,
    file: ProbeFile,
    budget: Duration,
    steps: &mut Steps<'_>,
) -> Result<EchoReport, LimitError> {
    let create = || ProbeFile::create(&options.directory, options.file_bytes);
    let files = [file, create()?, create()?];
    steps.begin("replicated echo, light load".to_owned());
    let rate = Some(options.light_requests_per_second);
    let (ledger, _) = run_replicated(options, &files, &Scenario { rate, ..Scenario::default() }, budget / 2)?;
    let light_load = LightLoadReport::new(options.light_requests_per_second, &ledger);

    let part = budget / 2 / u32::try_from(options.connections.len()).expect("few");
    let mut closed_loops = Vec::with_capacity(options.connections.len());
    for &connections in &options.connections {
        steps.begin(format!("replicated echo, {connections} connections"));
        let scenario = Scenario { producers: connections, ..Scenario::default() };
        let (ledger, served) = run_replicated(options, &files, &scenario, part)?;
        closed_loops.push(ClosedLoopReport::new(connections, &ledger, served));
    }
    Ok(EchoReport { waiting: REPLICATED.to_owned(), spin_us: None, light_load, closed_loops })
}

/// Starts one echo per file. Unless each is a leader, the first serves the clients and the others are followers.
pub(super) fn start(files: &[ProbeFile], settings: EchoSettings) -> Result<EchoTarget, LimitError> {
    // No spinning: on a small host, the nodes share CPUs.
    let settings = EchoSettings { spin: None, cpu: None, ..settings };
    if settings.leader_per_node {
        return start_leaders(files, settings);
    }
    let (first, others) = files.split_first().expect("there is one copy at least");
    let (mut following, mut sockets) = (Vec::new(), Vec::new());
    for file in others {
        let alone = EchoSettings { connections: 1, has_reader: false, ..settings };
        let (server, mut clients) = EchoServer::start(alone, file.try_clone()?)?;
        following.push(server);
        sockets.append(&mut clients);
    }
    let leading = EchoServer::start_leading(settings, first.try_clone()?, sockets)?;
    Ok(EchoTarget::of(vec![leading], following, settings))
}

/// Starts one leader per file, with one connection between any two. They are pinned to the CPUs in turn, like shards.
fn start_leaders(files: &[ProbeFile], settings: EchoSettings) -> Result<EchoTarget, LimitError> {
    let mut peers: Vec<Vec<TcpStream>> = Vec::new();
    for node in 0..files.len() {
        let (own, others) = connect_pairs(node).map_err(LimitError::io("connecting the echoes"))?;
        peers.iter_mut().zip(others).for_each(|(earlier, socket)| earlier.push(socket));
        peers.push(own);
    }
    let mut cpus = allowed_cpus().into_iter().cycle();
    let leaders = files.iter().zip(peers).map(|(file, peers)| {
        EchoServer::start_leading(EchoSettings { cpu: cpus.next(), ..settings }, file.try_clone()?, peers)
    });
    Ok(EchoTarget::of(leaders.collect::<Result<_, _>>()?, Vec::new(), settings))
}

/// Runs a load against a leader with two followers.
fn run_replicated(
    options: &LimitOptions,
    files: &[ProbeFile; 3],
    scenario: &Scenario,
    duration: Duration,
) -> Result<(Ledger, EchoStats), LimitError> {
    run_on(options, None, scenario, duration, |settings| start(files, settings))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::super::Driver;
    use super::super::echo::{ACK, REQUEST, RESPONSE_BYTES};
    use super::*;
    use crate::target::Target;

    const SETTINGS: EchoSettings = EchoSettings {
        driver: Driver::Uring,
        connections: 1,
        has_reader: false,
        leader_per_node: false,
        payload_bytes: 1024,
        groups_in_flight: 4,
        spin: None,
        cpu: None,
    };

    fn file() -> ProbeFile {
        // Use the test binary's directory, because the system's temporary directory may be in memory.
        let directory = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        ProbeFile::create(&directory, 8 << 20).unwrap()
    }

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (client, listener.accept().unwrap().0)
    }

    #[test]
    fn an_answer_comes_when_two_of_three_have_the_request() {
        let ((one, mut first), (two, _second)) = (pair(), pair());
        let (server, mut clients) = EchoServer::start_leading(SETTINGS, file(), vec![one, two]).unwrap();
        let client = &mut clients[0];
        client.write_all(&[7; 1024]).unwrap();
        let mut forwarded = [0; 1024];
        first.read_exact(&mut forwarded).unwrap();
        assert_eq!(forwarded, [7; 1024]);
        client.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let mut response = [0; RESPONSE_BYTES];
        assert!(client.read_exact(&mut response).is_err(), "it is on one disk only");
        first.write_all(&[7; RESPONSE_BYTES]).unwrap();
        client.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        client.read_exact(&mut response).unwrap();
        assert_eq!(response, [7; RESPONSE_BYTES]);
        drop(clients);
        assert_eq!(server.join().unwrap().requests, 1);
    }

    #[test]
    fn requests_are_written_and_forwarded_while_others_still_write_those_before() {
        let ((one, mut first), (two, _second)) = (pair(), pair());
        let settings = EchoSettings { groups_in_flight: 1, ..SETTINGS };
        let (server, mut clients) = EchoServer::start_leading(settings, file(), vec![one, two]).unwrap();
        first.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        for number in 1..=5 {
            clients[0].write_all(&[number; 1024]).unwrap();
            let mut forwarded = [0; 1024];
            first.read_exact(&mut forwarded).unwrap();
            assert_eq!(forwarded, [number; 1024], "nobody has answered yet");
        }
        for number in 1..=5 {
            first.write_all(&[number; RESPONSE_BYTES]).unwrap();
            let mut response = [0; RESPONSE_BYTES];
            clients[0].read_exact(&mut response).unwrap();
            assert_eq!(response, [number; RESPONSE_BYTES]);
        }
        drop(clients);
        assert_eq!(server.join().unwrap().requests, 5);
    }

    fn read<const BYTES: usize>(mut socket: &TcpStream) -> [u8; BYTES] {
        socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let mut bytes = [0; BYTES];
        socket.read_exact(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_leader_follows_another_while_its_own_requests_wait() {
        let ((one, mut first), (two, second)) = (pair(), pair());
        let settings = EchoSettings { leader_per_node: true, ..SETTINGS };
        let (server, mut clients) = EchoServer::start_leading(settings, file(), vec![one, two]).unwrap();
        // More groups than a single leader keeps pending.
        for number in 0..20 {
            clients[0].write_all(&[number; 1024]).unwrap();
            for peer in [&first, &second] {
                assert_eq!((read(peer), read(peer)), ([REQUEST], [number; 1024]));
            }
            first.write_all(&[REQUEST]).unwrap();
            first.write_all(&[ACK; 1024]).unwrap();
            assert_eq!(read(&first), [ACK]);
        }
        clients[0].set_nonblocking(true).unwrap();
        assert!(clients[0].peek(&mut [0]).is_err(), "they are on one disk only");
        clients[0].set_nonblocking(false).unwrap();
        first.write_all(&[ACK; 20]).unwrap();
        (0..20).for_each(|number| assert_eq!(read(&clients[0]), [number; RESPONSE_BYTES]));
        drop(first);
        assert_eq!(server.join().unwrap(), EchoStats { requests: 20, groups: 40, bytes_written: 40 * 4096 });
    }

    #[test]
    fn saturated_leaders_share_the_partitions_and_answer_everything() {
        for driver in [Driver::Uring, Driver::Epoll] {
            let settings = EchoSettings { driver, leader_per_node: true, groups_in_flight: 1, ..SETTINGS };
            let mut echo = start(&[file(), file(), file()], settings).unwrap();
            let owners = echo.create_topic("", 6).unwrap();
            assert_eq!(owners[..3], owners[3..]);
            let links = [0, 1, 2].map(|partition| echo.connect_producer(owners[partition]).unwrap());
            std::thread::scope(|scope| {
                for (mut socket, number) in links.iter().map(|link| link.socket.tcp()).zip(1..) {
                    scope.spawn(move || socket.write_all(&vec![number; 3_000 * 1024]).unwrap());
                    scope.spawn(move || {
                        (0..3_000).for_each(|_| assert_eq!(read(socket), [number; RESPONSE_BYTES]));
                    });
                }
            });
            drop(links);
            assert_eq!(echo.join().unwrap().requests, 3_000);
        }
    }

    #[test]
    fn three_echoes_answer_everything() {
        let options = LimitOptions {
            file_bytes: 8 << 20,
            ..LimitOptions::new(std::env::current_exe().unwrap().parent().unwrap().to_owned())
        };
        let scenario = Scenario { in_flight: Some(2), producers: 8, ..Scenario::default() };
        let files = [file(), file(), file()];
        let (ledger, served) =
            run_replicated(&options, &files, &scenario, Duration::from_millis(400)).unwrap();
        assert!(ledger.sent > 16);
        assert_eq!((ledger.sent, ledger.sent), (ledger.acknowledged, served.requests));
    }
}
