//! Tests of the limits on client connections.

use core::num::NonZeroU32;

use std::sync::Arc;

use ringmain_access::connection_permits::ConnectionLimits;
use ringmain_access::connection_permits::ConnectionPermits;
use ringmain_access::gateway_auth::{GATEWAY_NAME, ImpersonationAuth};
use ringmain_access::login::{Demand, Logins};
use ringmain_node::host::connection_limiter::OVER_LIMIT_GRACE;
use ringmain_shard::event::Ends;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::impersonation::{Hidden, ImpersonateRequest};
use ringmain_wire::native::messages::{ErrorBody, HelloRequest, ListTopicsRequest};

use ringmain_node::host::testing::{TestNode, request};

const SECRET: [u8; 32] = [9; 32];
const HERE: &str = "127.0.0.1";

fn node(of_node: u32, of_address: u32) -> TestNode {
    node_with(Demand::Off, of_node, of_address)
}

fn node_with(demand: Demand, of_node: u32, of_address: u32) -> TestNode {
    let (of_node, of_address) = (NonZeroU32::new(of_node), NonZeroU32::new(of_address));
    let permits = Arc::new(ConnectionPermits::new(ConnectionLimits { of_node, of_address }, 100, 1));
    crate::testing::node(2, |mut host| {
        host.set_connection_permits(Arc::clone(&permits), 50);
        host.with_logins(Logins::new(demand, &[7; 32]).with_impersonation(ImpersonationAuth::new(SECRET)))
    })
}

fn connect(node: &mut TestNode, shard: usize, listener: Listener, address: &str) -> ConnectionId {
    let remote = format!("{address}:40000").parse().unwrap();
    node.accept_at(shard, listener, Ends { local: "10.0.0.1:7092".parse().unwrap(), remote }, None)
}

fn send_request<T: Body>(
    node: &mut TestNode,
    from: ConnectionId,
    api: Api,
    body: &T,
) -> Result<(), (u16, String)> {
    node.send(from, &request(api, body, &[]));
    let sent = node.take_sent(from);
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("it is answered");
    match response.header.error {
        0 => Ok(()),
        error => Err((error, frame::decode::<ErrorBody>(response.body).unwrap().message)),
    }
}

fn greet(
    node: &mut TestNode,
    shard: usize,
    address: &str,
    name: &str,
) -> Result<ConnectionId, (u16, String)> {
    let connection = connect(node, shard, Listener::Native, address);
    let hello = HelloRequest {
        version_min: PROTOCOL_VERSION,
        version_max: PROTOCOL_VERSION,
        client_name: name.to_owned(),
        ..HelloRequest::default()
    };
    send_request(node, connection, Api::Hello, &hello).map(|()| connection)
}

/// Returns the numbers of opened, closed and refused connections.
fn counts(node: &TestNode, shard: usize) -> Vec<u64> {
    node.shard(shard).access.connection_counters().map(|counter| counter.value).collect()
}

#[test]
fn the_limit_of_a_node_holds_across_shards_and_is_named_to_native_clients() {
    let mut node = node(2, 0);
    let first = greet(&mut node, 0, "10.0.0.2", "").unwrap();
    connect(&mut node, 1, Listener::Kafka, "10.0.0.3");
    let (code, message) = greet(&mut node, 1, "10.0.0.4", "").unwrap_err();
    assert_eq!(code, ErrorCode::OverBudget.number());
    assert!(message.contains("listen.connections_max allows (2)"), "{message}");
    let kafka = connect(&mut node, 1, Listener::Kafka, "10.0.0.4");
    assert!(node.is_closed(kafka));
    assert_eq!(
        node.shard(1).access.login_manager.seating.unreported_refusals(),
        1,
        "the log has told of the first alone"
    );
    assert_eq!(
        node.shard(0).node_connection_counters().map(|counter| counter.value).collect::<Vec<_>>(),
        [2, 2]
    );
    node.send(first, &[]);
    greet(&mut node, 1, "10.0.0.4", "").unwrap();
    assert_eq!([counts(&node, 0), counts(&node, 1)], [[1, 1, 0], [2, 0, 2]]);
}

#[test]
fn full_node_evicts_the_oldest_unauthenticated_connection() {
    let mut node = node_with(Demand::Required, 2, 1);
    let oldest = connect(&mut node, 0, Listener::Native, "10.0.0.2");
    let older = connect(&mut node, 0, Listener::Kafka, "10.0.0.3");
    let greedy = connect(&mut node, 0, Listener::Kafka, "10.0.0.3");
    assert!(node.is_closed(greedy) && !node.is_closed(oldest), "the limit of an address ends no other");
    let new = connect(&mut node, 0, Listener::Kafka, "10.0.0.4");
    assert_eq!([oldest, older, new].map(|id| node.is_closed(id)), [true, false, false]);
    let newer = connect(&mut node, 0, Listener::Kafka, "10.0.0.5");
    assert_eq!([older, new, newer].map(|id| node.is_closed(id)), [true, false, false]);
    assert_eq!(node.shard(0).node_connection_counters().next().unwrap().value, 2);
}

#[test]
fn every_shard_reports_its_own_limit() {
    let node = node(2, 0);
    let reported =
        [0, 1].map(|shard| node.shard(shard).access.shard_limit_counter().map(|counter| counter.value));
    assert_eq!(reported, [Some(50); 2]);
}

#[test]
fn address_at_its_limit_does_not_block_others() {
    let mut node = node(0, 1);
    greet(&mut node, 0, "10.0.0.2", "").unwrap();
    let (_, message) = greet(&mut node, 1, "10.0.0.2", "").unwrap_err();
    assert!(
        message.starts_with("10.0.0.2 ") && message.contains("listen.connections_per_address"),
        "{message}"
    );
    greet(&mut node, 1, "10.0.0.3", "").unwrap();
}

#[test]
fn gateway_needs_no_permit_and_is_served_on_a_full_node() {
    let mut node = node(1, 1);
    let impersonate = ImpersonateRequest { secret: Hidden(SECRET.to_vec()), caller: None };
    let early = greet(&mut node, 0, HERE, GATEWAY_NAME).unwrap();
    send_request(&mut node, early, Api::Impersonate, &impersonate).unwrap();
    greet(&mut node, 0, HERE, "").unwrap();
    let late = greet(&mut node, 1, HERE, GATEWAY_NAME).unwrap();
    send_request(&mut node, late, Api::Impersonate, &impersonate).unwrap();
    node.pass(OVER_LIMIT_GRACE);
    send_request(&mut node, late, Api::ListTopics, &ListTopicsRequest { internal: false }).unwrap();
    assert!(!node.is_closed(late));
    assert_eq!(counts(&node, 1), [1, 0, 0]);
}

#[test]
fn neither_silence_nor_the_name_of_the_gateway_gets_around_a_limit() {
    let mut node = node(1, 0);
    greet(&mut node, 0, HERE, "").unwrap();
    assert!(greet(&mut node, 0, "10.0.0.2", GATEWAY_NAME).is_err());
    let named = greet(&mut node, 0, HERE, GATEWAY_NAME).unwrap();
    let (code, _) =
        send_request(&mut node, named, Api::ListTopics, &ListTopicsRequest { internal: false }).unwrap_err();
    assert_eq!(code, ErrorCode::OverBudget.number());
    let silent = connect(&mut node, 0, Listener::Native, HERE);
    assert!(node.is_closed(named) && !node.is_closed(silent));
    node.pass(OVER_LIMIT_GRACE);
    assert!(node.is_closed(silent));
    assert_eq!(counts(&node, 0), [1, 0, 3]);
}
