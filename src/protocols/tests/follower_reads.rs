//! Tests of fetches that wait at the end of a follower for its leader's high watermark.

use ringmain_metadata::catalog::Record;
use ringmain_node::data::FetchedPart;
use ringmain_peer::{Introduction, Links, PeerAddress, Proof};
use ringmain_peer::{Kind, encode};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Received};
use ringmain_shard::replica::message::Entry;
use ringmain_shard::replica::position::Position;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::ids::{NodeId, PartitionIndex, TopicId};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::{FetchPart, FetchRequest};
use ringmain_wire::peer::ReadOn;
use ringmain_wire::peer::{VERSION, Welcome};

use ringmain_node::cluster::testing::{
    age_watermark_queries, append, grant_lease, orders_entry, report, report_watermark,
};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::testing::{TestNode, request};

const ID: PartitionId = PartitionId::new(TopicId([2; 16]), PartitionIndex(0));
/// The connection to the only shard of node 2.
const LINK: ConnectionId = ConnectionId { slot: u32::MAX, generation: 0 };

/// Connects the first shard of node 1 with node 2.
fn connect(node: &mut TestNode) {
    let of = |node| Introduction { node: NodeId(node), ports: vec![1], ..Introduction::default() };
    let address = PeerAddress { node: NodeId(2), host: "broker".to_owned(), port: 1 };
    let (now, mut links) = (node.now.mono, Links::new(of(1), vec![address]));
    let mut effects: Effects<Mail> = Vec::new();
    links.poll(now, &mut effects);
    let dial = effects.drain(..).find_map(|effect| match effect {
        Effect::Connect { dial, .. } => Some(dial),
        _ => None,
    });
    links.handle_connected(now, dial.unwrap(), LINK, Proof::Plain, &mut effects);
    links.handle_sent(LINK, Vec::new());
    let welcome = encode(Kind::Welcome, &Welcome { version: VERSION, from: of(2) }, []).concat();
    assert!(links.handle_received(now, LINK, Received::Lent(&welcome), &mut effects).is_none());
    node.shard_mut(0).state.links = Some(links);
}

/// Returns the requests sent to node 2 since the last call.
fn read_requests(node: &mut TestNode) -> Vec<ReadOn> {
    let (sent, mut consumed, mut reads) = (node.take_sent(LINK), 0, Vec::new());
    while let Some((found, length)) = frame::split(&sent[consumed..], FRAME_BYTES_MAX_DEFAULT).unwrap() {
        if found.header.api == Kind::Read.number() {
            reads.push(frame::decode(found.body).unwrap());
        }
        consumed += length;
    }
    reads
}

/// Creates node 1, whose replica has a record that is not known to be committed.
fn follower_of_a_record() -> TestNode {
    let (mut node, voters) = crate::testing::follower_with(|host| host);
    connect(&mut node);
    (0..2).for_each(|shard| grant_lease(node.shard_mut(shard)));
    node.apply(&Record::CreateTopic {
        id: ID.topic,
        name: "sales".to_owned(),
        partitions: 1,
        replication_factor: 2,
        configs: Vec::new(),
        assignment: None,
    });
    let begun = Entry::EpochStart { epoch: LeaderEpoch(4), voters };
    let record = append(Position::default(), vec![begun, orders_entry()], Offset::ZERO);
    report(&mut node, ID, 4, record);
    node
}

/// Starts a fetch that waits for records from `offset` on.
fn fetch(node: &mut TestNode, offset: i64, bytes_min: u32) -> ConnectionId {
    let client = node.greet(0);
    node.take_sent(client);
    let part = FetchPart {
        topic: ID.topic,
        partition: ID.index,
        offset: Offset(offset),
        bytes_max: 1_000,
        leader_epoch: LeaderEpoch(-1),
    };
    let fetch = FetchRequest { wait_ms_max: 500, bytes_min, bytes_max: 1_000, parts: vec![part] };
    node.send(client, &request(Api::Fetch, &fetch, &[]));
    client
}

/// Delivers node 2's response to a request.
fn respond(node: &mut TestNode, request: &ReadOn, high_watermark: i64) {
    let fetched = FetchedPart { high_watermark: Offset(high_watermark), ..FetchedPart::PENDING };
    assert!(report_watermark(node.shard_mut(0), request.request, &fetched));
    // Triggers another iteration without advancing time.
    node.greet(0);
}

#[test]
fn reader_at_the_end_of_a_replica_gets_a_record_once_the_leader_reports_it_committed() {
    let mut node = follower_of_a_record();
    let client = fetch(&mut node, 0, 1);
    assert!(node.take_sent(client).is_empty(), "its record may not be committed");
    let queries = read_requests(&mut node);
    let wanted = queries.iter().map(|read| (read.partition, read.offset, read.bytes_max, read.leader_epoch));
    assert_eq!(wanted.collect::<Vec<_>>(), [(ID, Offset::ZERO, 0, LeaderEpoch(4))]);

    respond(&mut node, &queries[0], 1);
    assert!(!node.take_sent(client).is_empty());
}

#[test]
fn leader_is_not_queried_again_for_records_the_replica_lacks_or_for_each_record() {
    let mut node = follower_of_a_record();
    fetch(&mut node, 0, 1_000);
    let queries = read_requests(&mut node);
    respond(&mut node, &queries[0], 1);
    assert!(read_requests(&mut node).is_empty(), "one record is not enough for who waits");

    fetch(&mut node, 1, 1);
    let queries = read_requests(&mut node);
    assert_eq!(queries.len(), 1);
    respond(&mut node, &queries[0], 9);
    fetch(&mut node, 1, 1);
    assert!(read_requests(&mut node).is_empty(), "the copy is behind");
}

#[test]
fn leader_is_queried_again_when_a_reader_waits_longer_than_the_leader() {
    let mut node = follower_of_a_record();
    fetch(&mut node, 0, 1);
    let queries = read_requests(&mut node);
    respond(&mut node, &queries[0], 0);
    assert!(read_requests(&mut node).is_empty(), "it answers at once while it stops");
    age_watermark_queries(node.shard_mut(0));
    respond(&mut node, &queries[0], 0);
    assert_eq!(read_requests(&mut node).len(), 1);
}
