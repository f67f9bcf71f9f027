//! Tests of requests that were queued while their node was paused.

use core::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_metadata::catalog::Record;
use ringmain_node::cluster::testing::{grant_lease, isolated};
use ringmain_shard::event::Listener;
use ringmain_wire::ids::{Offset, TopicId};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupCaller, GroupErrorCode, GroupOffset, GroupResults,
};
use ringmain_wire::native::messages::HelloRequest;

/// Returns the change that creates a topic with one partition.
fn create(id: u8, name: &str) -> Record {
    Record::CreateTopic {
        id: TopicId([id; 16]),
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    }
}

#[test]
fn commit_queued_during_a_node_pause_does_not_rewind_the_group() {
    let mut node = crate::testing::node(1, isolated);
    node.apply(&create(1, OFFSETS_TOPIC));
    node.apply(&create(2, "orders"));
    grant_lease(node.shard_mut(0));
    let connection = node.connect(0, Listener::Native);
    let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
    let hello = HelloRequest { version_min, version_max, ..HelloRequest::default() };
    node.send(connection, &frame::encode(Api::Hello.number(), false, 0, 1, &hello, 0));
    node.take_sent(connection);
    let mut commit_after = |span: Duration| {
        node.now.mono = node.now.mono + span;
        let from = GroupCaller { group: "readers".to_owned(), generation: -1, ..GroupCaller::default() };
        let offset = GroupOffset { topic: "orders".to_owned(), offset: Offset(5), ..GroupOffset::default() };
        let request = CommitOffsetsRequest { from, offsets: vec![offset] };
        node.send(connection, &frame::encode(Api::CommitOffsets.number(), false, 0, 2, &request, 0));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("it needs no time");
        frame::decode::<GroupResults>(response.body).unwrap().error
    };
    assert_eq!(commit_after(Duration::from_millis(100)), 0);
    // The client may have committed later offsets through another node by now.
    assert_eq!(commit_after(Duration::from_secs(2)), GroupErrorCode::NotCoordinator.number());
    assert_eq!(commit_after(Duration::from_millis(300)), 0, "it is still there, and asks again");
}
