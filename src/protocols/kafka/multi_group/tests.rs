use core::time::Duration;

use bytes::BytesMut;
use ringmain_shard::event::{ConnectionId, Event, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::time::Mono;
use ringmain_wire::kafka::Request;
use ringmain_wire::kafka::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use ringmain_wire::kafka::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use ringmain_wire::kafka::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use ringmain_wire::kafka::heartbeat::HeartbeatRequest;
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse};
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use crate::kafka::testing::Client;

/// More groups than are queried at a time, and more than one shard reports at once.
const GROUPS: usize = 2_000;
const VERSION: i16 = 1;

fn names() -> Vec<String> {
    (0..GROUPS).map(|number| format!("group-{number:04}")).collect()
}

fn frame<'a>(request: &impl Request<'a>) -> BytesMut {
    BytesMut::from(&request.encode(7, "test", VERSION).into_bytes()[..])
}

/// Creates a node with the given number of shards and `GROUPS` groups. Its iterations are slow for other reasons, so each does little
/// deferrable work.
fn node(shards: u16) -> Client {
    let mut client = Client::new(shards);
    client.create("orders", 1);
    let connection = client.connection(0);
    for group in &names() {
        let partitions = vec![OffsetCommitRequestPartition::default()];
        let topics = vec![OffsetCommitRequestTopic { name: "orders", partitions, ..Default::default() }];
        client.send(connection, 8, &OffsetCommitRequest { group_id: group, topics, ..Default::default() });
        client.response(connection, 8).expect("a commit needs no time");
    }
    for shard in 0..shards.into() {
        let host = client.node.shard_mut(shard);
        (0..20).for_each(|_| host.handle_turn(Mono(0), Mono(100_000_000)));
    }
    client
}

/// Returns the number of iterations until a response arrives.
fn turns_until_response(client: &mut Client, connection: ConnectionId) -> usize {
    let has_response = |client: &mut Client| !client.node.take_sent(connection).is_empty();
    (0..)
        .find(|_| {
            has_response(client) || {
                client.node.send_at_once([]);
                false
            }
        })
        .unwrap()
}

#[test]
fn all_groups_are_listed_by_name_over_many_iterations() {
    for shards in [1, 3] {
        let mut client = node(shards);
        let connection = client.connection(0);
        client.node.send_at_once([(connection, frame(&ListGroupsRequest::default()))]);
        assert!(client.response(connection, VERSION).is_none(), "not all at once");
        client.node.pass(Duration::ZERO);
        let reply = client.response(connection, VERSION).unwrap();
        let response: ListGroupsResponse<'_> = reply.read();
        assert!(response.groups.iter().map(|group| &*group.group_id).eq(names()), "{shards} shards");
    }
}

#[test]
fn client_with_many_concurrent_list_requests_gets_all_responses() {
    let mut client = node(1);
    let connection = client.connection(0);
    let sent: Vec<u8> = (0..10).flat_map(|_| frame(&ListGroupsRequest::default())).collect();
    client.node.send_at_once([(connection, BytesMut::from(&sent[..]))]);
    client.node.pass(Duration::ZERO);
    for _ in 0..10 {
        let reply = client.response(connection, VERSION).unwrap();
        let response: ListGroupsResponse<'_> = reply.read();
        assert_eq!(response.groups.len(), GROUPS);
    }
}

#[test]
fn members_are_served_during_a_request_for_all_groups() {
    let mut client = node(1);
    let (tool, member) = (client.connection(0), client.node.connect(0, Listener::Kafka));
    let names = names();
    let describe =
        DescribeGroupsRequest { groups: names.iter().map(String::as_str).collect(), ..Default::default() };
    let heartbeat = HeartbeatRequest { group_id: "group-0000", member_id: "gone", ..Default::default() };
    client.node.send_at_once([(tool, frame(&describe)), (member, frame(&heartbeat))]);
    let heard = turns_until_response(&mut client, member);
    assert!(client.response(tool, VERSION).is_none(), "answered before {heard} turns");
    client.node.pass(Duration::ZERO);
    let reply = client.response(tool, VERSION).unwrap();
    let response: DescribeGroupsResponse<'_> = reply.read();
    assert!(response.groups.iter().map(|group| &*group.group_id).eq(names));
    assert!(response.groups.iter().all(|group| group.group_state == "Empty"));
}

#[test]
fn requests_after_a_long_request_run_only_when_it_is_complete() {
    let mut client = node(2);
    let connection = client.connection(0);
    let names = names();
    let mut sent = frame(&DeleteGroupsRequest { groups_names: names.iter().map(String::as_str).collect() });
    sent.extend_from_slice(&frame(&ListGroupsRequest::default()));
    client.node.send_at_once([(connection, sent)]);
    client.node.pass(Duration::ZERO);
    let reply = client.response(connection, VERSION).unwrap();
    let response: DeleteGroupsResponse<'_> = reply.read();
    assert!(response.results.iter().map(|result| &*result.group_id).eq(names));
    let reply = client.response(connection, VERSION).unwrap();
    let response: ListGroupsResponse<'_> = reply.read();
    assert!(response.groups.is_empty(), "{} are left", response.groups.len());
}

#[test]
fn no_more_groups_are_queried_after_the_client_disconnects() {
    let mut client = node(1);
    let connection = client.connection(0);
    let names = names();
    let delete = DeleteGroupsRequest { groups_names: names.iter().map(String::as_str).collect() };
    let (now, host) = (client.node.now, client.node.shard_mut(0));
    let data = Received::Filled(frame(&delete));
    host.handle(now, Event::Received { connection, data }, &mut Vec::new());
    host.handle(now, Event::Closed { connection, unsent: Vec::new() }, &mut Vec::new());
    client.node.pass(Duration::ZERO);
    let left = client.node.shard(0).groups.count();
    assert!((GROUPS / 2..GROUPS).contains(&left), "{left}");
    assert!(client.node.shard(0).requests.are_for_other_nodes(), "nobody waits");
}

#[test]
fn a_group_that_is_named_twice_is_described_once() {
    let mut client = Client::new(1);
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["a", "b", "a"], ..Default::default() };
    let reply = client.send_request(&request);
    let response: ConsumerGroupDescribeResponse<'_> = reply.read();
    assert!(response.groups.iter().map(|group| &*group.group_id).eq(["a", "b"]));
}
