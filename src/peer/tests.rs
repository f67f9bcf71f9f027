//! Tests of links between the shards of several nodes, on a simulated network without delays.

use std::collections::VecDeque;

use bytes::Bytes;
use bytes::BytesMut;
use ringmain_shard::event::Received;
use ringmain_wire::native::frame;

use super::*;

#[path = "duplex_tests.rs"]
mod duplex;

/// Number of bytes delivered at a time.
const PIECE_BYTES: usize = 5_000;

/// One shard and the operations in flight on its connections.
struct TestShard {
    links: Links,
    port: u16,
    reach: Reach,
    ends: SortedMap<ConnectionId, End>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Listening,
    Refusing,
    Silent,
}

/// One end of a connection.
#[derive(Default)]
struct End {
    other: Option<(usize, ConnectionId)>,
    arrived: BytesMut,
    /// The pending receive and its buffer, if any.
    receive: Option<Option<BytesMut>>,
    is_over: bool,
}

#[derive(Default)]
struct Net {
    now: Mono,
    shards: Vec<TestShard>,
    connections: u32,
    effects: VecDeque<(usize, Effect<()>)>,
    /// Received messages: the index of the receiving shard, the sender and the payload.
    heard: Vec<(usize, Sender, Vec<u8>)>,
    events: Vec<(usize, LinkEvent)>,
}

fn introduction(node: u32, shard: u16, generation: u32, ports: &[u16]) -> Introduction {
    Introduction {
        cluster: Some([7; 16]),
        node: NodeId(node),
        disk: [node as u8; 16],
        generation,
        shard: ShardId(shard),
        ports: ports.to_vec(),
        software: "test".to_owned(),
    }
}

/// Returns the addresses of nodes 1 to 3, at ports 10, 20 and 30.
fn peers() -> Vec<PeerAddress> {
    let peer =
        |node: u16| PeerAddress { node: NodeId(node.into()), host: "host".to_owned(), port: 10 * node };
    (1..=3).map(peer).collect()
}

fn peer(node: u32, shard: u16) -> Peer {
    Peer { node: NodeId(node), shard: ShardId(shard) }
}

impl Net {
    /// Starts a node with one shard per port.
    fn start(&mut self, node: u32, generation: u32, ports: &[u16]) {
        for (shard, &port) in (0..).zip(ports) {
            self.add_shard(introduction(node, shard, generation, ports), port);
        }
        self.run();
    }

    fn add_shard(&mut self, this: Introduction, port: u16) -> usize {
        let links = Links::new(this, peers());
        self.shards.push(TestShard { links, port, reach: Reach::Listening, ends: SortedMap::new() });
        self.shards.len() - 1
    }

    /// Starts a process with one shard and an instance id.
    fn start_instance(&mut self, node: u32, generation: u32, port: u16) {
        let index = self.add_shard(introduction(node, 0, generation, &[port]), port);
        self.shards[index].links.set_instance(index as u64 + 1);
        self.run();
    }

    /// Returns the listening port of the process that the shard at `port` accepts as `node`.
    fn accepted(&self, port: u16, node: u32) -> Option<u16> {
        let instance = self.shards[self.at(port)].links.instance_of(NodeId(node));
        instance.checked_sub(1).map(|index| self.shards[index as usize].links.introduction().ports[0])
    }

    /// Returns the index of the shard that listens at `port`.
    fn at(&self, port: u16) -> usize {
        self.shards.iter().position(|shard| shard.port == port).expect("it was started")
    }

    /// Kills the process of a shard. Its host notifies all other shards.
    fn kill(&mut self, port: u16) {
        let index = self.at(port);
        self.shards[index].reach = Reach::Refusing;
        self.shards[index].port = 0;
        for (connection, end) in core::mem::take(&mut self.shards[index].ends) {
            self.end_other(end, connection);
        }
        self.shards[index].links.close::<()>(&mut Vec::new());
    }

    fn run_until(&mut self, now: Mono) {
        while let Some(due) = self.shards.iter().filter_map(|position| position.links.deadline()).min()
            && due <= now
        {
            self.now = self.now.max(due);
            self.run();
        }
        self.now = now;
        self.run();
    }

    /// Runs the network until it is idle, without advancing time.
    fn run(&mut self) {
        for _ in 0..1_000 {
            for index in 0..self.shards.len() {
                let mut effects = Vec::new();
                self.shards[index].links.poll(self.now, &mut effects);
                self.take(index, effects);
            }
            if self.effects.is_empty() {
                return;
            }
            while let Some((index, effect)) = self.effects.pop_front() {
                self.carry_out(index, effect);
            }
        }
        panic!("it never comes to rest");
    }

    fn take(&mut self, index: usize, effects: Vec<Effect<()>>) {
        self.effects.extend(effects.into_iter().map(|effect| (index, effect)));
        while let Some(event) = self.shards[index].links.poll_event() {
            self.events.push((index, event));
        }
    }

    fn carry_out(&mut self, index: usize, effect: Effect<()>) {
        let mut effects = Vec::new();
        match effect {
            Effect::Connect { dial, address, .. } => self.connect(index, dial, &address),
            Effect::Receive { connection, into } => {
                let end = self.shards[index].ends.get_mut(&connection).expect("it is open");
                assert!(end.receive.replace(into).is_none(), "one receive at a time");
                self.deliver(index, connection);
            }
            Effect::Send { connection, segments } => {
                let other = self.shards[index].ends[&connection].other;
                if let Some((other, theirs)) = other {
                    let end =
                        self.shards[other].ends.get_mut(&theirs).expect("ends know of each other's end");
                    segments.iter().for_each(|segment| end.arrived.extend_from_slice(segment));
                    self.deliver(other, theirs);
                }
                self.shards[index].links.handle_sent(connection, Vec::new());
            }
            Effect::Close { connection } => {
                let end = self.shards[index].ends.remove(&connection).expect("closed once");
                self.end_other(end, connection);
                self.shards[index].links.handle_closed(self.now, connection);
            }
            other => panic!("not for links: {other:?}"),
        }
        self.take(index, core::mem::take(&mut effects));
    }

    fn connect(&mut self, index: usize, dial: DialToken, address: &str) {
        let port: u16 = address.strip_prefix("host:").expect("the host of all").parse().expect("a port");
        let position = self.shards.iter().position(|shard| shard.port == port && port != 0);
        let reach = position.map_or(Reach::Refusing, |position| self.shards[position].reach);
        let mut effects = Vec::new();
        match (position, reach) {
            (Some(other), Reach::Listening) => {
                let mut name = || {
                    self.connections += 1;
                    ConnectionId { slot: self.connections, generation: 0 }
                };
                let (here, there) = (name(), name());
                self.shards[index].ends.insert(here, End { other: Some((other, there)), ..End::default() });
                self.shards[other].ends.insert(there, End { other: Some((index, here)), ..End::default() });
                self.shards[index].links.handle_connected(self.now, dial, here, Proof::Plain, &mut effects);
                self.take(index, core::mem::take(&mut effects));
                self.shards[other].links.handle_accepted(self.now, there, (Proof::Plain, None), &mut effects);
                self.take(other, effects);
            }
            (_, Reach::Silent) => {
                self.shards[index].links.handle_connect_failed(self.now, dial, &DialError::TimedOut);
            }
            _ => self.shards[index].links.handle_connect_failed(self.now, dial, &DialError::Refused),
        }
    }

    /// Signals end of stream to the other end of the connection.
    fn end_other(&mut self, end: End, _: ConnectionId) {
        let Some((other, theirs)) = end.other else { return };
        let Some(end) = self.shards[other].ends.get_mut(&theirs) else { return };
        end.other = None;
        end.is_over = true;
        self.deliver(other, theirs);
    }

    fn deliver(&mut self, index: usize, connection: ConnectionId) {
        let now = self.now;
        let Some(end) = self.shards[index].ends.get_mut(&connection) else { return };
        if end.arrived.is_empty() && !end.is_over {
            return;
        }
        let Some(receive) = end.receive.take() else { return };
        let room = receive.as_ref().map_or(PIECE_BYTES, |into| into.capacity() - into.len());
        let piece = end.arrived.split_to(end.arrived.len().min(room).min(PIECE_BYTES));
        let data = match receive {
            None => Received::Lent(&piece),
            Some(mut into) => {
                into.extend_from_slice(&piece);
                Received::Filled(into)
            }
        };
        let mut effects = Vec::new();
        let links = &mut self.shards[index].links;
        if let Some(mut arrived) = links.handle_received(now, connection, data, &mut effects) {
            while let Some(frame) = arrived.next_frame() {
                assert_eq!(frame.kind, Kind::Alive);
                assert_eq!(frame.keep(frame.payload), frame.payload);
                self.heard.push((index, frame.from, frame.payload.to_vec()));
            }
            links.give_back(now, arrived, &mut effects);
        }
        self.take(index, effects);
    }

    /// Returns how many peers the shard at `port` can send to.
    fn reached(&self, port: u16) -> usize {
        self.shards[self.at(port)].links.status().map(|status| usize::from(status.connected)).sum()
    }

    fn problem(&self, port: u16, node: u32) -> Option<String> {
        let mut status = self.shards[self.at(port)].links.status();
        status.find(|status| status.node == NodeId(node)).expect("a peer").problem
    }

    fn send(&mut self, port: u16, to: Peer, payload: &'static [u8]) -> Result<(), Unsent> {
        let index = self.at(port);
        let frame = encode(Kind::Alive, &(), [Bytes::from_static(payload)]);
        let sent = self.shards[index].links.send(to, frame);
        self.run();
        sent
    }
}

/// Creates three connected nodes with three, one and two shards.
fn three() -> Net {
    let mut net = Net::default();
    net.start(1, 5, &[10, 11, 12]);
    net.start(2, 6, &[20]);
    net.start(3, 7, &[30, 31]);
    net.run_until(Mono(0) + Duration::from_secs(2));
    net
}

#[test]
fn a_node_knows_which_version_others_speak_and_which_hold_the_upgrade() {
    let mut net = Net::default();
    net.start(1, 5, &[10]);
    let held = net.add_shard(introduction(2, 0, 6, &[20]), 20);
    net.shards[held].links.set_holds_upgrade(true);
    net.start(3, 7, &[30]);
    net.run_until(Mono(0) + Duration::from_secs(2));
    for (port, other) in [(10, 3), (30, 1)] {
        let links = &net.shards[net.at(port)].links;
        let known = [2, other].map(NodeId).map(|node| (links.version(node), links.holds_upgrade(node)));
        assert_eq!(known, [(VERSION, true), (VERSION, false)]);
    }
}

#[test]
fn every_shard_finds_every_shard_of_all_others() {
    let mut net = three();
    assert_eq!([10, 11, 12, 20, 30, 31].map(|port| net.reached(port)), [3, 3, 3, 5, 4, 4]);
    let links = &net.shards[net.at(20)].links;
    assert_eq!(
        (links.shards(NodeId(1)), links.shards(NodeId(3)), links.shards(NodeId(2))),
        (Some(3), Some(2), None)
    );
    assert_eq!(net.problem(20, 1), None);

    assert_eq!(net.send(12, peer(3, 1), b"from 1/2 to 3/1"), Ok(()));
    assert_eq!(net.send(12, peer(3, 2), b"nobody"), Err(Unsent::Down));
    assert_eq!(net.send(12, peer(1, 0), b"itself"), Err(Unsent::Down));
    let from = Sender { peer: peer(1, 2), generation: 5 };
    assert_eq!(net.heard, [(net.at(31), from, b"from 1/2 to 3/1".to_vec())]);
}

#[test]
fn frames_of_every_size_arrive_whole_and_in_order() {
    static BYTES: [u8; 70_000] = [3; 70_000];
    let mut net = three();
    let sizes = [0, 1, 4_976, 4_977, 5_000, 16_000, 16_384, 40_000, 70_000, 2, 0, 30_000];
    for _ in 0..3 {
        for size in sizes {
            net.send(10, peer(2, 0), &BYTES[..size]).unwrap();
        }
    }
    let heard: Vec<usize> = net.heard.iter().map(|(_, _, payload)| payload.len()).collect();
    assert_eq!(heard, sizes.repeat(3));
}

#[test]
fn peers_with_little_queued_are_served_first() {
    let mut net = three();
    let (now, index) = (net.now, net.at(10));
    let links = &mut net.shards[index].links;
    for (node, bytes) in [(2, 1 << 20), (3, 10)] {
        let payload = Bytes::from(vec![0; bytes]);
        links.send(peer(node, 0), encode(Kind::Alive, &(), [payload])).unwrap();
    }
    let mut effects: Vec<Effect<()>> = Vec::new();
    links.poll(now, &mut effects);
    let to = effects.iter().filter_map(|effect| match effect {
        Effect::Send { connection, .. } => Some(links.outgoing[connection]),
        _ => None,
    });
    assert_eq!(to.collect::<Vec<_>>(), [peer(3, 0), peer(2, 0)]);
}

#[test]
fn close_is_distinguished_from_silence_and_reconnect_is_noticed_immediately() {
    let mut net = three();
    net.events.clear();
    net.kill(20);
    net.run();
    let node = net.at(10);
    let reported = |net: &Net| -> Vec<LinkEvent> {
        net.events.iter().filter(|(index, _)| *index == node).map(|(_, event)| *event).collect()
    };
    let lost = |loss| LinkEvent::Lost { peer: peer(2, 0), loss };
    assert_eq!(reported(&net), [lost(Loss::Closed), lost(Loss::Refused)], "at the same moment");
    net.run_until(net.now + Duration::from_secs(5));
    assert_eq!(reported(&net).len(), 2, "each is reported once");
    assert!(net.problem(10, 2).is_some_and(|problem| problem.contains("connection refused")));

    // The node comes back with two shards, one of them at a new port.
    net.events.clear();
    net.start(2, 8, &[20, 25]);
    assert_eq!(
        reported(&net),
        [0, 1].map(|shard| LinkEvent::Up { peer: peer(2, shard), generation: 8 }),
        "it has dialled, so nobody waits for the next attempt"
    );
    assert_eq!(net.problem(10, 2), None);

    // The node restarts with one shard, so the other one is no longer a peer.
    net.kill(20);
    net.kill(25);
    net.start(2, 9, &[20]);
    assert_eq!((net.reached(10), net.shards[node].links.shards(NodeId(2))), (3, Some(1)));

    net.run_until(net.now + Duration::from_secs(1));
    let index = net.at(20);
    net.shards[index].reach = Reach::Silent;
    net.events.clear();
    let mut effects = Vec::new();
    net.shards[index].links.close::<()>(&mut effects);
    net.take(index, effects);
    net.run();
    assert_eq!(reported(&net), [lost(Loss::Closed), lost(Loss::Silent)]);
}

#[test]
fn incompatible_peer_is_refused_with_a_reason_known_to_both_sides() {
    let mut net = three();
    // Node 2 of another cluster takes over the port of this cluster's node 2.
    net.kill(20);
    let foreign = Introduction { cluster: Some([9; 16]), ..introduction(2, 0, 1, &[20]) };
    net.add_shard(foreign, 20);
    net.run_until(net.now + Duration::from_secs(1));
    for (port, node) in [(10, 2), (20, 1)] {
        let problem = net.problem(port, node).unwrap_or_default();
        assert!(problem.contains("belongs to cluster") && problem.contains("wrong --data-dir"), "{problem}");
        assert!(problem.contains("neither gets the other's records"), "{problem}");
    }
    assert_eq!(net.reached(20), 0);
    let problem = net.shards[net.at(10)].links.unknown_node_problem(net.now).unwrap_or_default();
    assert!(problem.contains("node 2 belongs to cluster"), "{problem}");

    // A second node 3 starts while the first is still running.
    net.send(30, peer(1, 0), b"alive").unwrap();
    let twin = Introduction { disk: [99; 16], ..introduction(3, 0, 1, &[40]) };
    net.add_shard(twin, 40);
    net.run();
    let problem = net.problem(40, 1).unwrap_or_default();
    assert!(
        problem.contains("two nodes have the id 3") && problem.contains("another --node-id"),
        "{problem}"
    );
    assert_eq!(net.reached(10), 2, "the first goes on");
}

/// Creates three nodes with one shard each, in generation 5.
fn three_instances() -> Net {
    let mut net = Net::default();
    (1..=3).for_each(|node| net.start_instance(node, 5, 10 * node as u16));
    net
}

#[test]
fn clone_of_a_running_node_is_never_accepted_whatever_its_generation() {
    for generation in [4, 5, 6] {
        let mut net = three_instances();
        net.events.clear();
        net.start_instance(3, generation, 40);
        let _ = net.send(40, peer(1, 0), b"from the copy");
        net.run_until(net.now + Duration::from_secs(10));
        let problem = net.problem(40, 1).unwrap_or_default();
        assert!(problem.contains("node 3 runs at host:30, and a second instance"), "{problem}");
        assert_eq!(net.heard, []);
        assert!(net.events.iter().all(|(index, _)| *index == net.at(40)), "{:?}", net.events);
        assert_eq!(
            net.shards[net.at(10)].links.unknown_node_problem(net.now),
            None,
            "the cluster is healthy"
        );

        // Node 1 forgets the clone, and the original is not there to be found.
        for port in [30, 10] {
            net.kill(port);
            net.run();
        }
        net.start_instance(1, 6, 10);
        net.run_until(net.now + Duration::from_secs(10));
        assert_eq!(net.accepted(10, 3), None);
    }
}

#[test]
fn clone_is_refused_by_a_node_that_has_not_met_the_original_yet() {
    let mut net = Net::default();
    net.start_instance(3, 5, 30);
    net.start_instance(3, 6, 40);
    net.run_until(net.now + Duration::from_secs(3));
    net.start_instance(1, 5, 10);
    net.run_until(net.now + Duration::from_secs(3));
    assert_eq!(net.accepted(10, 3), Some(30));
    assert!(net.problem(40, 1).is_some_and(|problem| problem.contains("a second instance")));
}

#[test]
fn restart_or_move_is_accepted_immediately() {
    let mut net = three_instances();
    let mut port = 30;
    for (generation, next) in [(6, 30), (7, 40)] {
        net.kill(port);
        port = next;
        net.start_instance(3, generation, port);
        net.send(port, peer(1, 0), b"back").unwrap();
        assert_eq!(net.heard.pop().map(|(_, from, _)| from.generation), Some(generation));
    }
}

#[test]
fn undialable_node_stays_accepted_while_it_sends() {
    let mut net = three_instances();
    let original = net.at(30);
    net.shards[original].reach = Reach::Silent;
    net.start_instance(3, 6, 40);
    for _ in 0..30 {
        net.send(30, peer(1, 0), b"alive").unwrap();
        net.run_until(net.now + Duration::from_millis(100));
        assert_eq!(net.accepted(10, 3), Some(30));
    }
}

#[test]
fn silent_or_invalid_peer_is_disconnected_without_a_cluster_problem() {
    let mut net = three();
    let index = net.at(10);
    let client = frame::encode(frame::Api::Hello.number(), false, 0, 0, &(), 0);
    for says in [&b""[..], b"GET / HTTP/1.1\r\nHost: broker-1\r\n\r\n", &[0; 30_000], &client[..]] {
        let connection = ConnectionId { slot: 1_000_000, generation: net.connections };
        net.connections += 1;
        let mut effects: Effects<()> = Vec::new();
        let links = &mut net.shards[index].links;
        links.handle_accepted(net.now, connection, (Proof::Plain, None), &mut effects);
        assert!(matches!(effects.pop(), Some(Effect::Receive { into: None, .. })));
        if says.is_empty() {
            links.poll(net.now + Duration::from_secs(5), &mut effects);
        } else {
            let arrived = links.handle_received(net.now, connection, Received::Lent(says), &mut effects);
            links.give_back(net.now, arrived.expect("bytes"), &mut effects);
        }
        let closes = effects
            .iter()
            .any(|effect| matches!(effect, Effect::Close { connection: of } if *of == connection));
        assert!(closes && !links.has(connection), "{effects:?}");
        assert_eq!(links.unknown_node_problem(net.now), None);
    }
}

#[test]
fn a_port_for_clients_is_recognised() {
    let mut net = Net::default();
    net.start(1, 1, &[10]);
    let mut effects: Effects<()> = Vec::new();
    let links = &mut net.shards[0].links;
    let connection = ConnectionId { slot: 5, generation: 0 };
    links.poll(net.now + Duration::from_secs(1), &mut effects);
    let Some(Effect::Connect { dial, .. }) = effects.first() else { panic!("{effects:?}") };
    let dial = *dial;
    links.handle_connected(net.now, dial, connection, Proof::Plain, &mut effects);
    use ringmain_wire::native::errors::ErrorCode;
    let refused = frame::encode_error(0, 0, ErrorCode::MalformedRequest, "a connection begins with hello");
    assert!(links.handle_received(net.now, connection, Received::Lent(&refused), &mut effects).is_none());
    let problems: Vec<String> = links.status().filter_map(|status| status.problem).collect();
    assert!(problems.iter().any(|problem| problem.contains("is it a port for clients?")), "{problems:?}");
}

#[test]
fn all_shards_are_dialled_at_the_address_where_the_first_has_responded() {
    let mut net = Net::default();
    net.start(2, 1, &[20, 21]);
    let index = net.add_shard(introduction(1, 0, 1, &[10]), 10);
    let mut dials = Vec::new();
    net.shards[index].links.poll(net.now, &mut dials);
    dials.into_iter().for_each(|dial| net.carry_out(index, dial));
    let links = &mut net.shards[index].links;
    let observed = PeerAddress { node: NodeId(2), host: "elsewhere".to_owned(), port: 20 };
    links.record_address(net.now, Source::Observed, observed);
    links.prefer_address(net.now, NodeId(2), Source::Observed);
    net.run();
    assert!(net.shards[index].links.room(peer(2, 1)) > 0);
}
