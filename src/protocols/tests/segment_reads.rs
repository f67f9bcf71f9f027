//! Tests of fetches that read segments, and of gaps in them.

use std::time::Duration;

use ringmain_metadata::catalog::Record;
use ringmain_metadata::placement::owner;
use ringmain_node::host::ShardHost;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_shard::partition::Partition;
use ringmain_shard::partition::tail::LogPosition;
use ringmain_wal::group::{Generation, Sequence};
use ringmain_wal::names::segment_file_name;
use ringmain_wal::state::SegmentExtent;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Batches, Codec, blank, stamp};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ShardId, TimestampMs, TopicId};
use ringmain_wire::kafka::fetch::{
    FetchPartition, FetchRequest as KafkaRequest, FetchResponse as KafkaResponse, FetchTopic, PartitionData,
};
use ringmain_wire::kafka::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ringmain_wire::kafka::{Records, Request, Response, frame as kafka_frame};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::{FetchPart as NativePart, FetchRequest, FetchResponse};

use ringmain_node::host::testing::{TestNode, config, request};

const TOPIC: TopicId = TopicId([1; 16]);
const EPOCH: LeaderEpoch = LeaderEpoch(1);

fn record(offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1_000), Some(b"key"), Some(b"value"), &[]);
    let mut batch = builder.finish().unwrap().to_vec();
    stamp(&mut batch, Offset(offset), EPOCH);
    batch
}

fn gap(base: i64, end: i64) -> Vec<u8> {
    blank(Offset(base), Offset(end), EPOCH).to_vec()
}

/// Creates a node with one partition that consists of `segments`.
fn node(segments: &[&[Vec<u8>]]) -> TestNode {
    node_of((1, 1), segments)
}

/// Creates a node with the given numbers of shards and partitions. The first partition consists of `segments`.
fn node_of((shards, partitions): (u16, u32), segments: &[&[Vec<u8>]]) -> TestNode {
    let id = PartitionId::new(TOPIC, PartitionIndex(0));
    let mut partition = Partition::new(id, EPOCH);
    let position = LogPosition { generation: Generation(1), sequence: Sequence(1) };
    let mut files = SortedMap::new();
    for batches in segments {
        let base = partition.end();
        for batch in *batches {
            partition.appended(&BatchHeader::parse(batch).unwrap(), position);
            partition.frozen(batch.clone().into(), None, batch.len(), TimestampMs(0));
        }
        partition.advance(partition.end());
        let contents = batches.concat();
        partition.close_segment();
        partition.settled(SegmentExtent {
            base,
            end: partition.end(),
            bytes: contents.len() as u64,
            created: TimestampMs(0),
            max_timestamp: TimestampMs(0),
            revision: 0,
            shared: None,
        });
        files.insert(segment_file_name(id, base), contents);
    }
    partition.state_logging(position);
    partition.state_logged(position, partition.end(), 0);
    partition.evict(position);
    let mut of_shards: Vec<_> = (0..shards).map(|shard| config(ShardId(shard), shards)).collect();
    of_shards[usize::from(owner(id, shards).get())].partitions.push(partition);
    let mut node = crate::testing::node_of(of_shards.into_iter().map(ShardHost::new).collect());
    node.files = files;
    node.apply(&Record::CreateTopic {
        id: TOPIC,
        name: "orders".to_owned(),
        partitions,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    });
    node
}

/// Returns the offset range and record count of each batch.
fn reported(batches: &[u8]) -> Vec<(i64, i64, u32)> {
    let headers = Batches::new(batches).map(|batch| batch.unwrap().0);
    headers.map(|header| (header.base_offset.get(), header.next_offset().get(), header.records)).collect()
}

fn call_kafka(node: &mut TestNode, fetch_offset: i64) -> ConnectionId {
    call_kafka_for(node, 0, &[(0, fetch_offset)])
}

/// Sends a shard a Kafka fetch for the given partitions and offsets.
fn call_kafka_for(node: &mut TestNode, shard: usize, wanted: &[(i32, i64)]) -> ConnectionId {
    let connection = node.connect(shard, Listener::Kafka);
    let part = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let partitions = wanted.iter().map(part).collect();
    let topic = FetchTopic { topic: "orders", partitions, ..Default::default() };
    let wanted = KafkaRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..Default::default() };
    node.send(connection, &wanted.encode(7, "test", 12).into_bytes());
    connection
}

fn kafka_response(node: &mut TestNode, connection: ConnectionId) -> Option<Vec<(i64, i64, u32)>> {
    let sent = node.take_sent(connection);
    let response = sent.get(kafka_frame::SIZE_BYTES..)?;
    let (_, response) = KafkaResponse::decode(response, 12).unwrap();
    let report_of = |part: &PartitionData<'_>| match part.records {
        Records::Within(records) => reported(records),
        Records::Apart(_) => panic!("{part:?}"),
    };
    Some(response.responses[0].partitions.iter().flat_map(report_of).collect())
}

fn call_native(node: &mut TestNode, offset: i64) -> Vec<(i64, i64, u32)> {
    let connection = node.greet(0);
    node.take_sent(connection);
    let part = NativePart {
        topic: TOPIC,
        partition: PartitionIndex(0),
        offset: Offset(offset),
        bytes_max: 1 << 20,
        leader_epoch: LeaderEpoch(-1),
    };
    let wanted = FetchRequest { wait_ms_max: 500, bytes_min: 1, bytes_max: 1 << 20, parts: vec![part] };
    node.send(connection, &request(Api::Fetch, &wanted, &[]));
    let sent = node.take_sent(connection);
    let (reply, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("an answer at once");
    let response: FetchResponse = frame::decode(reply.body).unwrap();
    assert_eq!(response.parts[0].error, 0);
    reported(reply.payload)
}

#[test]
fn readers_get_the_next_records_after_a_gap_of_any_length() {
    let mut node = node(&[
        &[record(0), gap(1, 5)],
        &[gap(5, 6), gap(6, 9)],
        &[gap(9, 12)],
        &[gap(12, 13), record(13), gap(14, 15), record(15), gap(16, 20)],
        &[record(20)],
    ]);
    for (offset, expected) in [
        (0, vec![(0, 1, 1)]),
        (1, vec![(13, 14, 1), (15, 16, 1)]),
        (7, vec![(13, 14, 1), (15, 16, 1)]),
        (14, vec![(15, 16, 1)]),
        (16, vec![(20, 21, 1)]),
    ] {
        let connection = call_kafka(&mut node, offset);
        assert_eq!(kafka_response(&mut node, connection), Some(expected.clone()), "Kafka from {offset}");
        assert_eq!(call_native(&mut node, offset), expected, "from {offset}");
    }
}

#[test]
fn in_a_gap_at_the_end_a_fetch_waits_for_the_next_record() {
    let mut node = node(&[&[record(0), gap(1, 5)], &[gap(5, 8)]]);
    assert_eq!(call_native(&mut node, 1), [(5, 8, 0)], "this client counts on from there");
    let connection = call_kafka(&mut node, 1);
    node.pass(Duration::from_millis(499));
    assert_eq!(kafka_response(&mut node, connection), None);
    node.pass(Duration::from_millis(1));
    assert_eq!(kafka_response(&mut node, connection), Some(Vec::new()));
}
#[test]
fn a_gap_at_the_end_keeps_no_records_of_other_shards_waiting() {
    let other = |index: &i32| owner(PartitionId::new(TOPIC, PartitionIndex(*index as u32)), 2);
    for shard in 0..2 {
        let mut node = node_of((2, 8), &[&[record(0), gap(1, 5)], &[gap(5, 8)]]);
        let index = (1..8).find(|index| other(index) != other(&0)).expect("both shards have some");
        let batch = record(0);
        let part = PartitionProduceData { index, records: Records::Within(&batch) };
        let topic = TopicProduceData { name: "orders", partition_data: part.into(), ..Default::default() };
        let produce =
            ProduceRequest { acks: 1, timeout_ms: 1_000, topic_data: topic.into(), ..Default::default() };
        let producer = node.connect(0, Listener::Kafka);
        node.send(producer, &produce.encode(7, "test", 11).into_bytes());
        let connection = call_kafka_for(&mut node, shard, &[(0, 1), (index, 0)]);
        assert_eq!(kafka_response(&mut node, connection), Some(vec![(0, 1, 1)]), "asked shard {shard}");
    }
}

#[test]
fn a_partition_in_memory_and_one_in_segments_take_turns_under_a_cap() {
    let records: Vec<_> = (0..30).map(record).collect();
    let mut node = node_of((1, 2), &[&records]);
    let (batch, connection) = (record(0), node.connect(0, Listener::Kafka));
    let part = PartitionProduceData { index: 1, records: Records::Within(&batch) };
    let topic = TopicProduceData { name: "orders", partition_data: part.into(), ..Default::default() };
    let produce = ProduceRequest { acks: 1, topic_data: topic.into(), ..Default::default() };
    (0..30).for_each(|_| node.send(connection, &produce.encode(7, "test", 11).into_bytes()));
    node.take_sent(connection);
    let part = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "orders", partitions: vec![part(0), part(1)], ..Default::default() };
    let max_bytes = i32::try_from(10 * batch.len()).unwrap();
    let fetch = KafkaRequest { max_bytes, topics: vec![topic], ..Default::default() };
    for expected in [[10, 0], [0, 10], [10, 0]] {
        node.send(connection, &fetch.encode(7, "test", 12).into_bytes());
        let sent = node.take_sent(connection);
        let (_, response) = KafkaResponse::decode(&sent[kafka_frame::SIZE_BYTES..], 12).unwrap();
        let batches = |part: &PartitionData<'_>| match part.records {
            Records::Within(records) => reported(records).len(),
            Records::Apart(_) => panic!("{part:?}"),
        };
        assert_eq!(response.responses[0].partitions.iter().map(batches).collect::<Vec<_>>(), expected);
    }
}
