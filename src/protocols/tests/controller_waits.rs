//! Tests of requests that wait for a controller.

use core::time::Duration;

use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::messages::{AlterTopicRequest, CreateTopicRequest, HelloRequest};

use ringmain_node::cluster::testing::{CONTROLLER_WAIT_MAX, grant_lease, isolated, lose_controller};
use ringmain_node::host::testing::TestNode;

/// Creates an isolated node, and sends it `request` once it has been isolated for `after`.
fn send_request<T: Body>(after: Duration, api: Api, request: &T) -> (TestNode, ConnectionId) {
    let mut node = crate::testing::node(1, isolated);
    grant_lease(node.shard_mut(0));
    let connection = node.connect(0, Listener::Native);
    let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
    let hello = HelloRequest { version_min, version_max, ..HelloRequest::default() };
    node.send(connection, &frame::encode(Api::Hello.number(), false, 0, 1, &hello, 0));
    node.take_sent(connection);
    node.now.mono = node.now.mono + after;
    node.send(connection, &frame::encode(api.number(), false, 0, 2, request, 0));
    (node, connection)
}

fn response(node: &mut TestNode, connection: ConnectionId) -> Option<ErrorCode> {
    let sent = node.take_sent(connection);
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap()?;
    ErrorCode::from_number(response.header.error)
}

#[test]
fn node_long_without_a_controller_does_not_make_clients_wait_for_one() {
    let create = CreateTopicRequest::new("orders", 1);
    let (mut node, connection) = send_request(CONTROLLER_WAIT_MAX / 2, Api::CreateTopic, &create);
    assert_eq!(response(&mut node, connection), None, "an election may be under way");
    let (mut node, connection) = send_request(CONTROLLER_WAIT_MAX, Api::CreateTopic, &create);
    assert_eq!(response(&mut node, connection), Some(ErrorCode::NotLeader));
}

/// Returns the error that a client gets when the controller is lost after receiving its request.
fn reported<T: Body>(api: Api, request: &T) -> Option<ErrorCode> {
    let (mut node, connection) = send_request(Duration::ZERO, api, request);
    let now = node.now.mono;
    lose_controller(node.shard_mut(0), now);
    // Triggers another iteration.
    node.connect(0, Listener::Native);
    response(&mut node, connection)
}

#[test]
fn lost_controller_may_have_created_a_topic_so_clients_do_not_retry_automatically() {
    let create = CreateTopicRequest::new("orders", 1);
    assert_eq!(reported(Api::CreateTopic, &create), Some(ErrorCode::TimedOut));
    let alter = AlterTopicRequest { name: "orders".to_owned(), ..AlterTopicRequest::default() };
    assert_eq!(reported(Api::AlterTopic, &alter), Some(ErrorCode::NotLeader), "twice is as good as once");
}
