//! Tests a whole node's peer connections, with the test acting as one of the peers.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, SystemTime};

use ringmain_peer::PeerAddress;
use ringmain_server::serve::{ClusterSetup, Setup};
use ringmain_tests::wait::wait_until;
use ringmain_wire::ids::{NodeId, ShardId, TimestampMs};
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::peer::{
    Clock, Hello, Introduction, Kind, Reason, Refusal, VERSION, VERSION_MIN, Welcome, encode,
};

use super::{client_of, directory};

/// Only a failure makes any operation here take longer.
const TIMEOUT: Duration = Duration::from_secs(20);

#[expect(clippy::disallowed_methods, reason = "nodes tell each other the time of day")]
fn wall_clock() -> TimestampMs {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    TimestampMs(since.as_millis() as i64)
}

/// Returns the test's introduction: node 2, with one shard that listens on `port`.
fn this(port: u16) -> Introduction {
    Introduction {
        node: NodeId(2),
        disk: [2; 16],
        generation: 1,
        ports: vec![port],
        ..Introduction::default()
    }
}

/// Reads one frame and returns its kind and body.
fn read(stream: &mut TcpStream) -> (Option<Kind>, Vec<u8>) {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut bytes = Vec::new();
    loop {
        if let Some((frame, _)) = frame::split(&bytes, FRAME_BYTES_MAX_DEFAULT).unwrap() {
            return (Kind::from_number(frame.header.api), frame.body.to_vec());
        }
        let mut piece = [0; 4096];
        let count = stream.read(&mut piece).unwrap();
        assert!(count > 0, "it ends after {} bytes", bytes.len());
        bytes.extend_from_slice(&piece[..count]);
    }
}

/// Sends a hello to a shard of node 1.
fn greet(port: u16, shard: u16, from: Introduction) -> (Option<Kind>, Vec<u8>) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let (node, shard) = (NodeId(1), ShardId(shard));
    let hello = Hello { version_min: VERSION, version_max: VERSION, node, shard, from };
    stream.write_all(&encode(Kind::Hello, &hello, []).concat()).unwrap();
    read(&mut stream)
}

#[test]
fn a_node_connects_to_its_peers_and_lets_them_in() {
    let directory = directory();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let peers = vec![PeerAddress { node: NodeId(2), host: "localhost".to_owned(), port }];
    let setup = Setup {
        cluster: Some(ClusterSetup::new(SocketAddr::from(([127, 0, 0, 1], 0)), peers)),
        ..Setup::small(directory.path().to_owned(), 2)
    };
    let node = setup.start().unwrap();

    // Each of the node's shards sends a hello.
    let mut heard = Vec::new();
    let mut streams: Vec<TcpStream> = (0..2).map(|_| listener.accept().unwrap().0).collect();
    for stream in &mut streams {
        let (kind, body) = read(stream);
        assert_eq!(kind, Some(Kind::Hello));
        let hello = frame::decode::<Hello>(&body).unwrap();
        assert_eq!((hello.node, hello.shard), (NodeId(2), ShardId(0)));
        assert_eq!((hello.from.node, hello.from.generation, hello.from.cluster), (NodeId(1), 1, None));
        let welcome = Welcome { version: VERSION, from: this(port) };
        stream.write_all(&encode(Kind::Welcome, &welcome, []).concat()).unwrap();
        heard.push((hello.from.shard, hello.from.ports));
    }
    heard.sort();
    let rpc = node.rpc().unwrap();
    let ports = heard[0].1.clone();
    assert_eq!((ports[0], ports.len()), (rpc.port(), 2));
    assert_eq!(heard, [(ShardId(0), ports.clone()), (ShardId(1), ports.clone())]);

    // Each shard accepts a valid hello, and rejects others with a reason.
    for (shard, &port_there) in (0..).zip(&ports) {
        let (kind, body) = greet(port_there, shard, this(port));
        assert_eq!(kind, Some(Kind::Welcome));
        assert_eq!(frame::decode::<Welcome>(&body).unwrap().from.shard, ShardId(shard));
    }
    let (kind, body) = greet(ports[0], 0, Introduction { node: NodeId(7), ..this(port) });
    assert_eq!(kind, Some(Kind::Refusal));
    let refusal = frame::decode::<Refusal>(&body).unwrap();
    assert_eq!(refusal.message, "node 7 is not among the peers of node 1");

    node.stop().unwrap();
}

#[test]
fn a_clock_that_is_an_hour_off_is_reported() {
    let directory = directory();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let peers = vec![PeerAddress { node: NodeId(2), host: "127.0.0.1".to_owned(), port }];
    let setup = Setup {
        cluster: Some(ClusterSetup::new(SocketAddr::from(([127, 0, 0, 1], 0)), peers)),
        ..Setup::small(directory.path().to_owned(), 1)
    };
    let node = setup.start().unwrap();
    let mut stream = TcpStream::connect(node.rpc().unwrap()).unwrap();
    let hello = Hello {
        version_min: VERSION,
        version_max: VERSION,
        node: NodeId(1),
        shard: ShardId(0),
        from: this(port),
    };
    stream.write_all(&encode(Kind::Hello, &hello, []).concat()).unwrap();
    assert_eq!(read(&mut stream).0, Some(Kind::Welcome));
    let client = client_of(&node);
    let mut reported = None;
    wait_until(TIMEOUT, || {
        // Send the clock repeatedly, as nodes do.
        let wall = TimestampMs(wall_clock().get() + 3_630_000);
        stream.write_all(&encode(Kind::Clock, &Clock { wall }, []).concat()).unwrap();
        let problems = client.describe_cluster().unwrap().problems;
        reported = problems.into_iter().find(|problem| problem.starts_with("the clock"));
        reported.is_some()
    });
    let reported = reported.expect("the clock is reported");
    assert!(reported.starts_with("the clock of node 2 is 60 min ahead of this one's"), "{reported}");
    let stats = client.stats().unwrap();
    let mut counters = stats.shards[0].counters.iter();
    let difference = counters.find(|counter| counter.name == "clock_difference_ms");
    assert!(difference.is_some_and(|difference| difference.value > 3_600_000), "{difference:?}");
    node.stop().unwrap();
}

#[test]
fn a_node_of_too_old_a_release_and_the_operator_learn_the_upgrade_path() {
    const PATH: &str = "one release at a time: this release works beside 0.4.0 only";
    let directory = directory();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let peers = vec![PeerAddress { node: NodeId(2), host: "127.0.0.1".to_owned(), port }];
    let node = Setup {
        cluster: Some(ClusterSetup::new(SocketAddr::from(([127, 0, 0, 1], 0)), peers)),
        ..Setup::small(directory.path().to_owned(), 1)
    }
    .start()
    .unwrap();
    let client = client_of(&node);
    let mut problems = Vec::new();
    // Both nodes keep dialling, and each refuses the other.
    let is_explained = wait_until(TIMEOUT, || {
        let mut incoming = listener.accept().unwrap().0;
        assert_eq!(frame::decode::<Hello>(&read(&mut incoming).1).unwrap().version_min, VERSION_MIN);
        let refusal = Refusal { reason: Reason::Version.number(), message: "no common version".to_owned() };
        incoming.write_all(&encode(Kind::Refusal, &refusal, []).concat()).unwrap();

        let mut outgoing = TcpStream::connect(node.rpc().unwrap()).unwrap();
        let hello = Hello {
            version_min: 1,
            version_max: VERSION_MIN - 1,
            node: NodeId(1),
            shard: ShardId(0),
            from: this(port),
        };
        outgoing.write_all(&encode(Kind::Hello, &hello, []).concat()).unwrap();
        let (kind, body) = read(&mut outgoing);
        assert_eq!(kind, Some(Kind::Refusal));
        let refusal = frame::decode::<Refusal>(&body).unwrap();
        assert!(refusal.message.contains(PATH), "{refusal:?}");

        problems = client.describe_cluster().unwrap().problems;
        let is_reported = |about: &str| problems.iter().any(|it| it.contains(about) && it.contains(PATH));
        is_reported("no common version") && is_reported("node 2 speaks versions 1 to 19")
    });
    assert!(is_explained, "{problems:?}");
    node.stop().unwrap();
}

#[test]
fn a_port_for_other_nodes_that_is_taken_is_an_error() {
    let directory = directory();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let rpc = listener.local_addr().unwrap();
    let peers = vec![PeerAddress { node: NodeId(2), host: "127.0.0.1".to_owned(), port: 1 }];
    let setup = Setup {
        cluster: Some(ClusterSetup::new(rpc, peers)),
        ..Setup::small(directory.path().to_owned(), 1)
    };
    let error = setup.start().unwrap_err();
    assert!(error.to_string().starts_with(&format!("cannot listen on {rpc}: ")), "{error}");
    assert!(error.hint().is_some_and(|hint| hint.contains("--rpc")));
}
