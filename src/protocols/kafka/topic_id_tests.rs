//! Tests of the versions of Produce, OffsetCommit and OffsetFetch that identify topics by id.

use ringmain_access::permissions::{Operation, Resource};
use ringmain_wire::batch::stamp_producer;
use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence, TopicId};
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use ringmain_wire::kafka::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseTopics,
};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::testing::{Client, batch};
use super::topics::{DENIED, NO_TOPIC};

const UNKNOWN: TopicId = TopicId([9; 16]);
const FINE: ErrorCode = ErrorCode::None;

/// Returns a client that may use the group `billing` and the first of two topics, and their ids.
fn client() -> (Client, [TopicId; 2]) {
    let (orders, billing) = (Resource::topic("orders"), Resource::group("billing"));
    let permitted = [(Operation::Write, orders), (Operation::Read, orders), (Operation::Read, billing)];
    let mut client = Client::permitted(2, &permitted);
    client.permit(&[], Some(true));
    let ids = ["orders", "secrets"].map(|name| {
        client.create(name, 1);
        client.topic_id(name)
    });
    client.permit(&[], Some(false));
    (client, ids)
}

/// Sends a batch of an idempotent producer, and returns its error and its offset.
fn produce(client: &mut Client, topic_id: TopicId, index: i32, sequence: i32) -> (ErrorCode, i64) {
    let mut batch = batch(5, &["a"]);
    stamp_producer(&mut batch, ProducerId(9), ProducerEpoch(1), ProducerSequence(sequence));
    let partition_data = PartitionProduceData { index, records: Records::Within(&batch) }.into();
    let topic_data = TopicProduceData { name: "", topic_id, partition_data }.into();
    let reply = client.query_shard(0, 13, &ProduceRequest { acks: -1, topic_data, ..Default::default() });
    let response: ProduceResponse<'_> = reply.read();
    assert_eq!(response.responses[0].topic_id, topic_id);
    let part = &response.responses[0].partition_responses[0];
    (part.error_code, part.base_offset)
}

fn commit(client: &mut Client, group_id: &str, ids: &[TopicId], committed_offset: i64) -> Vec<ErrorCode> {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topic =
        |&topic_id: &TopicId| OffsetCommitRequestTopic { name: "", topic_id, partitions: partitions.clone() };
    let request =
        OffsetCommitRequest { group_id, topics: ids.iter().map(topic).collect(), ..Default::default() };
    let reply = client.query_shard(0, 10, &request);
    let response: OffsetCommitResponse<'_> = reply.read();
    assert!(response.topics.iter().map(|topic| &topic.topic_id).eq(ids));
    response.topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

fn fetch(client: &mut Client, ids: Option<&[TopicId]>) -> Vec<(TopicId, ErrorCode, i64)> {
    let topic =
        |&topic_id: &TopicId| OffsetFetchRequestTopics { name: "", topic_id, partition_indexes: vec![0] };
    let topics = ids.map(|ids| ids.iter().map(topic).collect());
    let groups = vec![OffsetFetchRequestGroup { group_id: "billing", topics, ..Default::default() }];
    let reply = client.query_shard(0, 10, &OffsetFetchRequest { groups, ..Default::default() });
    let response: OffsetFetchResponse<'_> = reply.read();
    let fetched = |topic: &OffsetFetchResponseTopics<'_>| {
        (topic.topic_id, topic.partitions[0].error_code, topic.partitions[0].committed_offset)
    };
    response.groups[0].topics.iter().map(fetched).collect()
}

#[test]
fn batches_land_only_in_the_permitted_topic_with_their_id() {
    let (mut client, [orders, secrets]) = client();
    assert_eq!(produce(&mut client, secrets, 0, 4), (DENIED, -1));
    assert_eq!(produce(&mut client, orders, 0, 5), (FINE, 0), "it does not wait for another topic's batch");
    assert_eq!(produce(&mut client, orders, 1, 0), (ErrorCode::UnknownTopicOrPartition, -1));
    for id in [UNKNOWN, NO_TOPIC] {
        assert_eq!(produce(&mut client, id, 0, 0), (ErrorCode::UnknownTopicId, -1));
    }
}

#[test]
fn batches_for_a_recreated_topic_wait_for_one_that_had_its_former_id() {
    let mut client = Client::new(2);
    client.create("orders", 1);
    let former = client.topic_id("orders");
    client.delete("orders");
    client.create("orders", 1);
    let current = client.topic_id("orders");
    assert_eq!(produce(&mut client, former, 0, 4), (ErrorCode::UnknownTopicId, -1));
    client.create("other", 1);
    let other = client.topic_id("other");
    assert_eq!(produce(&mut client, other, 0, 4), (FINE, 0), "it is not the batch that was refused");
    assert_eq!(produce(&mut client, current, 0, 5), (ErrorCode::RequestTimedOut, -1));
    assert_eq!([4, 5].map(|sequence| produce(&mut client, current, 0, sequence)), [(FINE, 0), (FINE, 1)]);
}

#[test]
fn offsets_are_committed_and_fetched_only_for_permitted_topics() {
    let (mut client, [orders, secrets]) = client();
    let ids = [orders, secrets, UNKNOWN];
    client.permit(&[], Some(true));
    assert_eq!(commit(&mut client, "billing", &ids, 5), [FINE, FINE, ErrorCode::UnknownTopicId]);
    client.permit(&[], Some(false));
    assert_eq!(commit(&mut client, "billing", &ids, 7), [FINE, DENIED, ErrorCode::UnknownTopicId]);
    assert_eq!(commit(&mut client, "other", &ids, 7), [ErrorCode::GroupAuthorizationFailed; 3]);
    let expected = [(orders, FINE, 7), (secrets, DENIED, -1), (UNKNOWN, ErrorCode::UnknownTopicId, -1)];
    assert_eq!(fetch(&mut client, Some(&ids)), expected);
    assert_eq!(fetch(&mut client, None), [(orders, FINE, 7)]);
    client.permit(&[(Operation::Describe, Resource::topic("secrets"))], None);
    assert_eq!(fetch(&mut client, Some(&[secrets])), [(secrets, FINE, 5)]);
}
