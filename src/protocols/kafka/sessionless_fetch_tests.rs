//! Consumers that list all their partitions in every fetch.

use core::time::Duration;

use ringmain_access::permissions::{AlterAcls, Operation, Resource};
use ringmain_metadata::record::Record;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::testing::{Client, ResponseFrame, batch};

const TOPICS: [&str; 2] = ["orders", "sales"];
const PARTITIONS: i32 = 9;
const WAIT_MS: i32 = 500;

struct Consumer {
    client: Client,
    connection: ConnectionId,
    version: i16,
    /// The topic, partition and offset of each part.
    positions: Vec<(&'static str, i32, i64)>,
    max_bytes: i32,
}

impl Consumer {
    fn new(mut client: Client, version: i16) -> Self {
        TOPICS.iter().for_each(|topic| client.create(topic, PARTITIONS));
        let positions =
            TOPICS.iter().flat_map(|&topic| (0..PARTITIONS).map(move |it| (topic, it, 0))).collect();
        let connection = client.node.connect(0, Listener::Kafka);
        Self { client, connection, version, positions, max_bytes: i32::MAX }
    }

    /// Returns a consumer whose partitions are all parked.
    fn parked(client: Client, version: i16) -> Self {
        let mut consumer = Self::new(client, version);
        (0..2).for_each(|_| consumer.compare(|_| ()));
        assert!(consumer.watched() > 0, "the watches outlast a fetch");
        consumer
    }

    fn request(&self, max_wait_ms: i32) -> FetchRequest<'static> {
        let part = |&(_, partition, fetch_offset): &(&str, i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topics = self.positions.chunk_by(|one, next| one.0 == next.0).map(|parts| FetchTopic {
            topic: parts[0].0,
            topic_id: self.client.topic_id(parts[0].0),
            partitions: parts.iter().map(part).collect(),
        });
        let isolation_level = i8::from(self.version % 2 == 0);
        FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            max_bytes: self.max_bytes,
            isolation_level,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn send(&mut self) {
        self.client.send(self.connection, self.version, &self.request(WAIT_MS));
    }

    fn response(&mut self) -> Option<ResponseFrame> {
        self.client.response(self.connection, self.version)
    }

    /// Fetches, and advances. The response must be that of a fetch which reads every partition, and be late only if it is empty.
    #[track_caller]
    fn compare(&mut self, while_waiting: impl FnOnce(&mut Client)) {
        self.send();
        let early = self.response().or_else(|| {
            while_waiting(&mut self.client);
            self.response()
        });
        let is_early = early.is_some();
        let frame = early.unwrap_or_else(|| {
            self.client.node.pass(Duration::from_millis(WAIT_MS as u64));
            self.response().unwrap()
        });
        let response: FetchResponse<'_> = frame.read();
        assert_eq!(response, self.client.query_shard(0, self.version, &self.request(0)).read());
        let parts = || response.responses.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(
            is_early,
            parts().any(|it| it.error_code != ErrorCode::None || it.records != Records::default())
        );
        self.positions.iter_mut().zip(parts()).for_each(|(it, part)| it.2 = part.high_watermark.max(0));
    }

    /// Returns how many partitions of the first topic are watched on the first shard.
    fn watched(&self) -> usize {
        let id = |index: i32| {
            PartitionId::new(self.client.topic_id(TOPICS[0]), PartitionIndex(index.cast_unsigned()))
        };
        (0..PARTITIONS).filter(|&index| self.client.node.shard(0).store().is_watched(id(index))).count()
    }
}

#[test]
fn responses_are_complete_however_the_requests_change() {
    for (shards, version) in [(1, 4), (3, 11), (1, 13), (3, 16)] {
        let mut consumer = Consumer::parked(Client::new(shards), version);
        let (mut paused, mut seed) = (Vec::new(), version as u64);
        let mut below = |limit: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) as usize % limit
        };
        for _ in 0..300 {
            let positions = &mut consumer.positions;
            positions.rotate_left(1);
            let (one, other) = (below(positions.len()), below(positions.len()));
            let (name, index, _) = positions[one];
            let produce = |client: &mut Client| client.produce(name, index, &batch(5, &["a"]));
            match below(10) {
                0 => positions.swap(one, other),
                1 => (positions[one].2, positions[other].2) = (0, 0),
                2 => positions[one].2 += 7,
                3 if positions.len() > 6 => paused.push(positions.remove(other)),
                4 => positions.extend(paused.pop()),
                5 => produce(&mut consumer.client),
                6 => consumer.compare(|client| {
                    let partitions = vec![DeleteRecordsPartition { partition_index: index, offset: -1 }];
                    client.send_request(&DeleteRecordsRequest {
                        topics: vec![DeleteRecordsTopic { name, partitions }],
                        timeout_ms: 1_000,
                    });
                }),
                _ => {}
            }
            consumer.compare(produce);
        }
    }
}

#[test]
fn a_delivery_from_another_shard_takes_one_message() {
    for partitions in [1, 4, 2 * PARTITIONS as usize] {
        let mut consumer = Consumer::new(Client::new(3), 12);
        let is_foreign = |&(name, index, _): &(&str, i32, i64)| {
            let id = PartitionId::new(consumer.client.topic_id(name), PartitionIndex(index.cast_unsigned()));
            consumer.client.node.shard(0).store().partition(id).is_none()
        };
        let foreign = consumer.positions.iter().position(is_foreign).unwrap();
        consumer.positions.rotate_left(foreign);
        consumer.positions.truncate(partitions);
        consumer.compare(|_| ());
        let (name, index, _) = consumer.positions[0];
        for offset in 0..8 {
            consumer.client.node.crossings.messages = 0;
            consumer.positions[0].2 = offset;
            consumer.send();
            assert!(consumer.response().is_none());
            consumer.client.produce(name, index, &batch(5, &["a"]));
            assert!(consumer.response().is_some());
            // The producer's shard forwards the batch and gets its result.
            assert_eq!(consumer.client.node.crossings.messages, 2 + 1, "{partitions} partitions");
        }
    }
}

#[test]
fn a_duplicate_or_unknown_partition_gets_the_ordinary_response() {
    for index in [3, PARTITIONS] {
        let mut consumer = Consumer::parked(Client::new(3), 12);
        consumer.positions[0].1 = index;
        consumer.compare(|client| client.produce("orders", 3, &batch(5, &["a"])));
        assert_eq!(consumer.watched(), 0);
    }
}

#[test]
fn a_topic_that_is_created_again_is_read() {
    let mut consumer = Consumer::parked(Client::new(3), 12);
    consumer.client.delete("orders");
    consumer.client.create("orders", PARTITIONS);
    (0..3).for_each(|index| consumer.compare(|client| client.produce("orders", index, &batch(5, &["a"]))));
}

#[test]
fn a_revocation_ends_the_wait_and_refuses_parked_partitions() {
    let rights = TOPICS
        .map(|it| [Operation::Create, Operation::Write, Operation::Read].map(|op| (op, Resource::topic(it))));
    let mut consumer = Consumer::parked(Client::permitted(1, &rights.concat()), 12);
    consumer.send();
    let acls = consumer.client.node.shard(0).catalog().permissions().iter();
    let remove = acls.filter(|acl| acl.operation == Operation::Read).cloned().collect();
    consumer.client.node.apply(&Record::AlterAcls(AlterAcls { add: Vec::new(), remove, trial: None }));
    assert!(consumer.response().is_some());
    consumer.compare(|_| panic!("it is refused at once"));
}

#[test]
fn capped_responses_reach_every_partition() {
    for shards in [1, 3] {
        let mut consumer = Consumer::parked(Client::new(shards), 12);
        consumer.positions.iter().for_each(|it| consumer.client.produce(it.0, it.1, &batch(5, &["a"])));
        consumer.max_bytes = 1;
        let mut served = vec![0; consumer.positions.len()];
        for _ in 0..served.len() {
            consumer.send();
            let frame = consumer.response().unwrap();
            let parts = frame.read::<FetchResponse<'_>>().responses.into_iter().flat_map(|it| it.partitions);
            served
                .iter_mut()
                .zip(parts)
                .for_each(|(count, it)| *count += u32::from(it.records != Records::default()));
        }
        assert_eq!(served, [1; 2 * PARTITIONS as usize]);
    }
}

#[test]
fn a_caught_up_fetch_of_one_shard_has_no_sub_fetch_and_leaves_nothing_behind() {
    let mut consumer = Consumer::new(Client::new(1), 12);
    consumer.positions.truncate(2);
    consumer.compare(|client| {
        assert!(client.node.shard(0).requests.local_fetches().is_empty());
        client.produce("orders", 1, &batch(5, &["a"]));
    });
    assert_eq!(consumer.watched(), 0);
    consumer.send();
    assert_eq!(consumer.watched(), 2);
    consumer.client.node.send_and_reset(consumer.connection, &[0]);
    let host = consumer.client.node.shard(0);
    assert_eq!((consumer.watched(), host.requests.deadline()), (0, None));
    assert!(host.data.lending.is_all_returned());
}
