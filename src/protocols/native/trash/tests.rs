use core::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_metadata::catalog::Record;
use ringmain_node::host::set_metadata_retention;
use ringmain_node::host::testing::{TestNode, request};
use ringmain_shard::event::ConnectionId;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, CommittedOffsetsRequest, CommittedOffsetsResponse, GroupCaller, GroupOffset,
};
use ringmain_wire::native::messages::{
    CreateTopicRequest, DeleteTopicRequest, FetchPart, FetchRequest, FetchResponse, ProducePart,
    ProduceRequest, ProduceResponse, TopicDescription,
};

use super::*;

const KEEP: Duration = Duration::from_secs(60);
const UNKNOWN: u16 = ErrorCode::UnknownTopicOrPartition.number();

/// A client of a node whose topic `orders` has one record, and an offset of the group `billing`.
struct Client {
    node: TestNode,
    connection: ConnectionId,
    id: TopicId,
}

impl Client {
    fn new() -> Self {
        let mut node = crate::testing::node(2, |mut host| {
            set_metadata_retention(&mut host, KEEP, 0);
            host
        });
        let connection = node.greet(1);
        node.take_sent(connection);
        let mut client = Self { node, connection, id: TopicId::default() };
        client.id = client.create();
        assert_eq!(client.produce(), 0);
        client.commit();
        client
    }

    fn response<T: Body>(&mut self) -> Result<T, u16> {
        let sent = self.node.take_sent(self.connection);
        let (response, _) = frame::split(&sent, u32::MAX).unwrap().expect("a response");
        match response.header.error {
            0 => Ok(frame::decode(response.body).unwrap()),
            error => Err(error),
        }
    }

    fn send_request<T: Body>(&mut self, api: Api, body: &impl Body) -> Result<T, u16> {
        self.node.send(self.connection, &request(api, body, &[]));
        self.response()
    }

    fn create(&mut self) -> TopicId {
        self.send_request::<TopicDescription>(Api::CreateTopic, &CreateTopicRequest::new("orders", 1))
            .unwrap()
            .id
    }

    fn delete(&mut self) {
        self.send_request::<DeleteTopicResponse>(
            Api::DeleteTopic,
            &DeleteTopicRequest { name: "orders".to_owned() },
        )
        .unwrap();
    }

    fn undelete(&mut self, name: &str) -> Result<(), u16> {
        let undelete = UndeleteTopicRequest { id: self.id, name: name.to_owned() };
        self.send_request::<TopicDescription>(Api::UndeleteTopic, &undelete).map(drop)
    }

    fn trash(&mut self) -> Vec<TopicId> {
        let response: DeletedTopicsResponse = self.send_request(Api::ListDeletedTopics, &()).unwrap();
        response.topics.iter().map(|deleted| deleted.topic.id).collect()
    }

    fn produce(&mut self) -> u16 {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(1_800_000_000_000), None, Some(b"order"), &[]);
        let batch = builder.finish().unwrap();
        let part = ProducePart {
            topic: self.id,
            partition: PartitionIndex(0),
            length: u32::try_from(batch.len()).unwrap(),
        };
        let produce = ProduceRequest { acks: -1, parts: vec![part], ..Default::default() };
        self.node.send(self.connection, &request(Api::Produce, &produce, &batch));
        self.response::<ProduceResponse>().unwrap().parts[0].error
    }

    fn fetch_request(&self, offset: Offset) -> FetchRequest {
        let part = FetchPart {
            topic: self.id,
            offset,
            bytes_max: 1 << 20,
            leader_epoch: LeaderEpoch(-1),
            ..Default::default()
        };
        FetchRequest { wait_ms_max: 10_000, bytes_min: 1, bytes_max: 1 << 20, parts: vec![part] }
    }

    /// Returns the error, and whether there were records.
    fn fetch(&mut self) -> (u16, bool) {
        let response: FetchResponse = self.send_request(Api::Fetch, &self.fetch_request(Offset(0))).unwrap();
        (response.parts[0].error, response.parts[0].length > 0)
    }

    fn commit(&mut self) {
        let from = GroupCaller { group: "billing".to_owned(), generation: -1, ..Default::default() };
        let offsets =
            vec![GroupOffset { topic: "orders".to_owned(), offset: Offset(1), ..Default::default() }];
        self.node.send(
            self.connection,
            &request(Api::CommitOffsets, &CommitOffsetsRequest { from, offsets }, &[]),
        );
        self.node.take_sent(self.connection);
        assert!(self.has_offset());
    }

    fn has_offset(&mut self) -> bool {
        !self.topics_with_offsets().is_empty()
    }

    fn topics_with_offsets(&mut self) -> Vec<String> {
        let all = CommittedOffsetsRequest { group: "billing".to_owned(), partitions: None };
        let response: CommittedOffsetsResponse = self.send_request(Api::CommittedOffsets, &all).unwrap();
        assert_eq!(response.error, 0);
        response.offsets.into_iter().map(|offset| offset.topic).collect()
    }

    /// Hides and reveals the offsets topic, as a restore does, which makes the coordinators load it again.
    fn reload_coordinators(&mut self) {
        let id = self.node.shard(0).catalog().by_name(OFFSETS_TOPIC).unwrap().id;
        self.node.apply(&Record::Storage(StorageChange::Trash { id, at: TimestampMs(i64::MAX) }));
        (0..2).for_each(|shard| self.node.shard_mut(shard).groups.note_moved());
        self.send_request::<DeletedTopicsResponse>(Api::ListDeletedTopics, &()).unwrap();
        self.node.apply(&Record::Storage(StorageChange::Reveal { id, name: OFFSETS_TOPIC.to_owned() }));
        self.node.pass(Duration::from_secs(1));
    }

    fn is_stored(&self) -> bool {
        (0..2).any(|shard| self.node.shard(shard).store().partitions().any(|it| it.id().topic == self.id))
    }
}

#[test]
fn a_deleted_topic_is_unreachable_and_comes_back_with_records_and_offsets() {
    let mut client = Client::new();
    client.delete();
    assert_eq!((client.fetch(), client.produce(), client.has_offset()), ((UNKNOWN, false), UNKNOWN, false));
    assert_eq!(client.trash(), [client.id]);
    client.reload_coordinators();
    assert_eq!(client.undelete("orders"), Ok(()));
    assert_eq!((client.fetch(), client.produce(), client.has_offset()), ((0, true), 0, true));
    assert_eq!(client.trash(), []);
}

#[test]
fn a_waiting_fetch_ends_with_the_deletion() {
    let mut client = Client::new();
    let reader = client.node.greet(0);
    client.node.take_sent(reader);
    client.node.send(reader, &request(Api::Fetch, &client.fetch_request(Offset(1)), &[]));
    assert!(client.node.take_sent(reader).is_empty());
    client.delete();
    client.connection = reader;
    assert_eq!(client.response::<FetchResponse>().unwrap().parts[0].error, UNKNOWN);
}

#[test]
fn a_fetch_that_waits_for_memory_ends_with_the_deletion() {
    let mut client = Client::new();
    (0..2).for_each(|shard| client.node.shard_mut(shard).data.lending.acquire(1 << 40));
    let reader = client.node.greet(0);
    client.node.take_sent(reader);
    client.node.send(reader, &request(Api::Fetch, &client.fetch_request(Offset(0)), &[]));
    let is_waiting = |node: &TestNode| (0..2).any(|shard| node.shard(shard).data.lending.has_waiting());
    assert!(is_waiting(&client.node));
    client.delete();
    assert!(!is_waiting(&client.node));
    client.connection = reader;
    assert_eq!(client.response::<FetchResponse>().unwrap().parts[0].error, UNKNOWN);
}

#[test]
fn a_new_topic_takes_the_name_but_not_the_offsets() {
    let mut client = Client::new();
    client.delete();
    client.create();
    assert!(!client.has_offset());
    assert_eq!(client.undelete("orders"), Err(ErrorCode::TopicExists.number()));
    assert!(client.undelete(OFFSETS_TOPIC).is_err() && client.undelete("no name").is_err());
    client.delete();
    assert_eq!(client.undelete("orders"), Ok(()));
    client.commit();
    client.reload_coordinators();
    assert!(client.has_offset(), "it was committed after the name came back");
    client.node.pass(KEEP);
    assert_eq!((client.trash(), client.has_offset()), (Vec::new(), true), "only the other topic was purged");
}

#[test]
fn offsets_follow_a_topic_that_is_undeleted_under_another_name() {
    for is_name_taken in [false, true] {
        let mut client = Client::new();
        let id = client.id;
        client.delete();
        if is_name_taken {
            client.create();
            client.reload_coordinators();
        }
        assert!(!client.has_offset());
        client.id = id;
        assert_eq!(client.undelete("orders-old"), Ok(()));
        assert_eq!(client.topics_with_offsets(), ["orders-old"]);
        client.reload_coordinators();
        assert_eq!(client.topics_with_offsets(), ["orders-old"]);
    }
}

#[test]
fn a_renamed_topic_is_refused_until_clients_have_had_time_to_reconnect() {
    let mut client = Client::new();
    client.delete();
    assert_eq!(client.undelete("orders-old"), Ok(()));
    let refused = ErrorCode::NotLeader.number();
    assert_eq!((client.produce(), client.fetch()), (refused, (refused, false)));
    client.node.pass(Duration::from_secs(2));
    assert_eq!((client.produce(), client.fetch()), (0, (0, true)));
}

#[test]
fn a_topic_is_purged_on_expiry_or_on_request_and_never_for_space() {
    let purges: [fn(&mut Client); 2] = [
        |client| client.node.pass(KEEP),
        |client| {
            client
                .send_request::<DeleteTopicResponse>(Api::PurgeTopic, &PurgeTopicRequest { id: client.id })
                .unwrap();
        },
    ];
    for purge in purges {
        let mut client = Client::new();
        client.node.shard(0).kafka.disk.report(1_000, 10);
        client.delete();
        client.node.pass(KEEP / 2);
        assert!(client.is_stored());
        purge(&mut client);
        assert!(!client.is_stored());
        assert_eq!((client.undelete("orders"), client.has_offset()), (Err(UNKNOWN), false));
    }
}
