//! Tests of the switch from two connections between two shards to one.

use super::*;
use crate::duplex::{PORT_RETEST_DELAY, PORT_RETESTS, PORT_TEST_INTERVAL};
use crate::link::STABLE_AFTER;

const LOW: usize = 0;
const HIGH: usize = 1;

/// Creates two nodes that have sent each other a frame, and have not switched yet.
fn two() -> Net {
    let mut net = Net::default();
    net.start_instance(1, 5, 10);
    net.start_instance(2, 5, 20);
    exchange(&mut net);
    assert_eq!(connections(&net), [2, 2]);
    net.events.clear();
    net
}

fn connections(net: &Net) -> [usize; 2] {
    [LOW, HIGH].map(|index| net.shards[index].ends.len())
}

/// Takes the payloads that have been received.
fn heard(net: &mut Net) -> Vec<Vec<u8>> {
    net.heard.drain(..).map(|(.., payload)| payload).collect()
}

fn exchange(net: &mut Net) {
    net.send(10, peer(2, 0), b"up").unwrap();
    net.send(20, peer(1, 0), b"down").unwrap();
    let expected = [(HIGH, peer(1, 0), b"up".to_vec()), (LOW, peer(2, 0), b"down".to_vec())];
    assert!(net.heard.drain(..).map(|(to, from, payload)| (to, from.peer, payload)).eq(expected));
}

/// Lets the switch begin, with what the higher node has sent on its own connection still under way. Returns that connection's other end.
fn delay_switch(net: &mut Net) -> ConnectionId {
    let (connection, _) = net.shards[LOW].links.incoming_of(NodeId(2)).next().unwrap();
    net.shards[LOW].ends.get_mut(&connection).unwrap().receive = None;
    net.send(20, peer(1, 0), b"before").unwrap();
    net.run_until(net.now + STABLE_AFTER);
    net.send(20, peer(1, 0), b"after").unwrap();
    assert_eq!((connections(net), heard(net).len()), ([2, 2], 0));
    connection
}

/// Closes a connection from one side, and lets both reconnect.
fn close(net: &mut Net, index: usize, connection: ConnectionId) {
    let mut effects = Vec::new();
    net.shards[index].links.close_connection(connection, &mut effects);
    net.take(index, effects);
    net.run_until(net.now + Duration::from_millis(100));
}

#[test]
fn two_shards_keep_one_connection_and_report_no_change() {
    let mut net = two();
    let links = &mut net.shards[HIGH].links;
    _ = links.poll_reconnected();
    links.send(peer(1, 0), encode(Kind::Alive, &(), [Bytes::from_static(b"queued")])).unwrap();
    net.now = net.now + STABLE_AFTER;
    net.run();
    assert_eq!((connections(&net), heard(&mut net)), ([1, 1], vec![b"queued".to_vec()]));
    exchange(&mut net);
    assert_eq!(net.events, []);
    assert!(net.shards.iter_mut().all(|shard| shard.links.poll_hung_up().is_none()));
    assert!(!net.shards[HIGH].links.has_events());
}

#[test]
fn frames_wait_until_the_peer_has_read_the_switch() {
    let mut net = two();
    let connection = delay_switch(&mut net);
    net.carry_out(LOW, Effect::Receive { connection, into: None });
    net.run();
    assert_eq!(heard(&mut net), [&b"before"[..], b"after"]);
    net.run_until(net.now + STABLE_AFTER);
    assert_eq!((connections(&net), net.events.len()), ([1, 1], 0));
}

#[test]
fn a_lost_switch_is_a_closed_connection() {
    let mut net = two();
    let connection = delay_switch(&mut net);
    close(&mut net, LOW, connection);
    assert!(heard(&mut net).is_empty(), "frames after a gap");
    assert!(net.events.contains(&(HIGH, LinkEvent::Lost { peer: peer(1, 0), loss: Loss::Closed })));
    assert!(net.events.contains(&(LOW, LinkEvent::Lost { peer: peer(2, 0), loss: Loss::Closed })));
    exchange(&mut net);
}

#[test]
fn a_peer_that_never_reads_the_switch_is_silent() {
    let mut net = two();
    delay_switch(&mut net);
    net.run_until(net.now + Duration::from_secs(10));
    assert!(net.events.contains(&(HIGH, LinkEvent::Lost { peer: peer(1, 0), loss: Loss::Silent })));
    exchange(&mut net);
}

#[test]
fn both_shards_learn_that_both_directions_are_lost_and_switch_again() {
    for (closer, other) in [(LOW, HIGH), (HIGH, LOW)] {
        let mut net = two();
        net.run_until(net.now + STABLE_AFTER);
        let (&connection, _) = net.shards[closer].ends.first_key_value().unwrap();
        close(&mut net, closer, connection);
        for (index, from) in [(closer, other), (other, closer)] {
            let peer = peer(from as u32 + 1, 0);
            assert!(net.events.contains(&(index, LinkEvent::Lost { peer, loss: Loss::Closed })));
            assert_eq!(net.shards[index].links.poll_hung_up(), Some(peer));
        }
        exchange(&mut net);
        net.run_until(net.now + STABLE_AFTER);
        assert_eq!(connections(&net), [1, 1]);
        exchange(&mut net);
    }
}

#[test]
fn a_shard_does_not_switch_to_a_connection_that_has_proved_less() {
    let mut net = two();
    net.shards[HIGH].links.links.get_mut(&peer(1, 0)).unwrap().proof = Proof::Certificate(Some(NodeId(1)));
    net.run_until(net.now + 3 * STABLE_AFTER);
    assert_eq!(connections(&net), [2, 2]);
    exchange(&mut net);
}

#[test]
fn a_connection_for_both_directions_is_closed_once() {
    let mut net = two();
    net.run_until(net.now + STABLE_AFTER);
    let mut effects: Effects<()> = Vec::new();
    net.shards[LOW].links.close(&mut effects);
    assert!(matches!(effects[..], [Effect::Close { .. }]), "{effects:?}");
}

#[test]
fn an_unused_port_is_reported_while_it_is_blocked_and_its_node_runs() {
    let problem_after = |net: &mut Net, time: Duration| {
        let until = net.now + time;
        while net.now < until {
            exchange(net);
            net.run_until(net.now + Duration::from_millis(100));
        }
        net.problem(20, 1)
    };
    let mut net = two();
    assert_eq!(problem_after(&mut net, STABLE_AFTER + PORT_TEST_INTERVAL), None);
    net.shards[LOW].reach = Reach::Silent;
    net.run_until(net.now + 2 * PORT_TEST_INTERVAL);
    assert_eq!(net.problem(20, 1), None, "the node hangs");
    assert_eq!(problem_after(&mut net, PORT_TEST_INTERVAL), None, "one packet may have been lost");
    assert!(
        problem_after(&mut net, PORT_RETESTS * PORT_RETEST_DELAY)
            .unwrap()
            .starts_with("accepts no new connections;")
    );
    net.shards[LOW].reach = Reach::Listening;
    assert_eq!(problem_after(&mut net, PORT_RETEST_DELAY), None);
    assert_eq!((connections(&net), net.events.len()), ([1, 1], 0));
}
