//! Fetch sessions, on a node whose three shards share 24 partitions.

use core::time::Duration;

use ringmain_access::permissions::{AlterAcls, Operation, Resource};
use ringmain_metadata::record::Record;
use ringmain_shard::event::{ConnectionId, Listener};
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::fetch::VERSION_WITH_IDS;
use super::testing::{Client, batch};
use super::topics::NO_TOPIC;

const PARTITIONS: i32 = 24;
const WAIT: Duration = Duration::from_millis(500);

/// A partition, its error, and the base offsets of its batches.
type Reported = (i32, ErrorCode, Vec<i64>);

struct Consumer {
    client: Client,
    connection: ConnectionId,
    version: i16,
    topic: TopicId,
    id: i32,
    epoch: i32,
    min_bytes: i32,
}

impl Consumer {
    /// Returns a consumer that knows all partitions of `orders` to be empty.
    fn caught_up(mut client: Client, version: i16) -> Self {
        client.create("orders", PARTITIONS);
        let topic = client.node.shard(0).catalog().by_name("orders").unwrap().id;
        let connection = client.node.connect(0, Listener::Kafka);
        let mut consumer = Self { client, connection, version, topic, id: 0, epoch: 0, min_bytes: 1 };
        for named in [Vec::from_iter((0..PARTITIONS).map(|partition| (partition, 0))), Vec::new()] {
            consumer.send(&named, &[]);
            assert_eq!(consumer.time_out().unwrap().len(), PARTITIONS as usize);
        }
        consumer
    }

    fn send(&mut self, named: &[(i32, i64)], forgotten: &[i32]) {
        let (topic, topic_id) =
            if self.version < VERSION_WITH_IDS { ("orders", NO_TOPIC) } else { ("", self.topic) };
        let part = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topics = (!named.is_empty()).then(|| FetchTopic {
            topic,
            topic_id,
            partitions: named.iter().map(part).collect(),
        });
        let forgotten = (!forgotten.is_empty()).then(|| ForgottenTopic {
            topic,
            topic_id,
            partitions: forgotten.to_vec(),
        });
        let request = FetchRequest {
            max_wait_ms: WAIT.as_millis() as i32,
            min_bytes: self.min_bytes,
            session_id: self.id,
            session_epoch: self.epoch,
            topics: topics.into_iter().collect(),
            forgotten_topics_data: forgotten.into_iter().collect(),
            ..Default::default()
        };
        self.client.send(self.connection, self.version, &request);
    }

    fn response(&mut self) -> Option<Result<Vec<Reported>, ErrorCode>> {
        let frame = self.client.response(self.connection, self.version)?;
        let response: FetchResponse<'_> = frame.read();
        if response.error_code != ErrorCode::None {
            return Some(Err(response.error_code));
        }
        assert!(response.session_id > 0 && (self.epoch == 0 || response.session_id == self.id));
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        let mut reported = Vec::new();
        for topic in &response.responses {
            assert!(topic.topic == "orders" || topic.topic_id == self.topic, "{topic:?}");
            for part in &topic.partitions {
                let Records::Within(records) = part.records else { panic!("{part:?}") };
                let bases = Batches::new(records).map(|batch| batch.unwrap().0.base_offset.get());
                reported.push((part.partition_index, part.error_code, bases.collect()));
            }
        }
        Some(Ok(reported))
    }

    #[track_caller]
    fn time_out(&mut self) -> Result<Vec<Reported>, ErrorCode> {
        self.client.node.pass(WAIT - Duration::from_millis(1));
        assert_eq!(self.response(), None);
        self.client.node.pass(Duration::from_millis(1));
        self.response().unwrap()
    }

    fn produce(&mut self, partition: i32) {
        self.client.produce("orders", partition, &batch(5, &["a"]));
    }

    /// Returns a partition that belongs to another shard than the connection.
    fn foreign_partition(&self) -> i32 {
        let is_local = |index: i32| {
            let id = PartitionId::new(self.topic, PartitionIndex(index.cast_unsigned()));
            self.client.node.shard(0).store().partition(id).is_some()
        };
        (0..PARTITIONS).find(|&index| !is_local(index)).unwrap()
    }

    fn watched(&self) -> usize {
        let is_watched = |index: &u32| {
            (0..3).any(|shard| {
                self.client
                    .node
                    .shard(shard)
                    .store()
                    .is_watched(PartitionId::new(self.topic, PartitionIndex(*index)))
            })
        };
        (0..PARTITIONS.cast_unsigned()).filter(is_watched).count()
    }
}

fn records(partition: i32, bases: &[i64]) -> Reported {
    (partition, ErrorCode::None, bases.to_vec())
}

#[test]
fn a_response_has_only_the_partitions_that_have_changed() {
    for version in [7, 12, 13, 18] {
        let mut consumer = Consumer::caught_up(Client::new(3), version);
        let mut named = Vec::new();
        for (offset, partition) in (0..2).flat_map(|offset| (0..PARTITIONS).map(move |it| (offset, it))) {
            consumer.send(&named, &[]);
            assert_eq!(consumer.response(), None);
            consumer.produce(partition);
            assert_eq!(consumer.response(), Some(Ok(vec![records(partition, &[offset])])));
            named = vec![(partition, offset + 1)];
        }
        consumer.send(&named, &[]);
        assert_eq!(consumer.time_out(), Ok(Vec::new()));
        assert_eq!(consumer.watched(), PARTITIONS as usize, "they stay parked between fetches");
    }
}

#[test]
fn records_that_arrive_between_two_fetches_are_in_the_second() {
    // Before the first incremental fetch after a response, no partition is parked yet.
    for is_parked in [false, true] {
        let mut consumer = Consumer::caught_up(Client::new(3), 12);
        if is_parked {
            consumer.send(&[], &[]);
            assert_eq!(consumer.time_out(), Ok(Vec::new()));
        }
        (0..PARTITIONS).for_each(|partition| consumer.produce(partition));
        let (mut named, mut read) = (Vec::new(), Vec::new());
        while read.len() < PARTITIONS as usize {
            consumer.send(&named, &[]);
            let reported = consumer.response().unwrap().unwrap();
            named = reported
                .iter()
                .filter(|(.., bases)| *bases == [0])
                .map(|&(partition, ..)| (partition, 1))
                .collect();
            assert!(!named.is_empty());
            read.extend(named.iter().map(|&(partition, _)| partition));
        }
        read.sort_unstable();
        assert_eq!(read, Vec::from_iter(0..PARTITIONS));
    }
}

#[test]
fn pushed_records_are_fetched_without_their_owner() {
    let mut consumer = Consumer::caught_up(Client::new(3), 12);
    let partition = consumer.foreign_partition();
    (0..3).for_each(|_| consumer.produce(partition));
    consumer.client.node.crossings.messages = 0;
    consumer.send(&[], &[]);
    assert_eq!(consumer.response(), Some(Ok(vec![records(partition, &[0, 1, 2])])));
    consumer.send(&[(partition, 3)], &[]);
    assert_eq!(consumer.time_out(), Ok(Vec::new()));
    assert_eq!(consumer.client.node.crossings.messages, 0);
}

#[test]
fn pushed_records_that_were_deleted_since_are_not_served() {
    let mut consumer = Consumer::caught_up(Client::new(3), 12);
    let partition_index = consumer.foreign_partition();
    (0..2).for_each(|_| consumer.produce(partition_index));
    let partitions = vec![DeleteRecordsPartition { partition_index, offset: 1 }];
    consumer.client.send_request(&DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic { name: "orders", partitions }],
        timeout_ms: 1_000,
    });
    consumer.send(&[], &[]);
    assert_eq!(
        consumer.response(),
        Some(Ok(vec![(partition_index, ErrorCode::OffsetOutOfRange, Vec::new())]))
    );
}

#[test]
fn a_client_that_does_not_fetch_stops_the_pushes_and_misses_nothing() {
    let large = "a".repeat(40 << 10);
    for (value, count) in [("a", 20), (&large[..30 << 10], 3), (&large[..], 1)] {
        let mut consumer = Consumer::caught_up(Client::new(3), 12);
        let partition = consumer.foreign_partition();
        let watched = consumer.watched();
        (0..count).for_each(|_| consumer.client.produce("orders", partition, &batch(5, &[value])));
        assert_eq!(consumer.watched(), watched - 1, "{count} records");
        consumer.send(&[], &[]);
        assert_eq!(consumer.response(), Some(Ok(vec![records(partition, &Vec::from_iter(0..count))])));
        assert_eq!(consumer.watched(), PARTITIONS as usize, "it subscribes again");
    }
}

#[test]
fn a_client_can_seek_forget_and_add_parked_partitions() {
    let mut consumer = Consumer::caught_up(Client::new(3), 13);
    for partition in 0..3 {
        consumer.produce(partition);
        for _ in 0..2 {
            consumer.send(&[(partition, 0)], &[]);
            assert_eq!(consumer.response(), Some(Ok(vec![records(partition, &[0])])));
            consumer.send(&[(partition, 1)], &[]);
            assert_eq!(consumer.time_out(), Ok(Vec::new()));
        }
        consumer.send(&[(partition, 7)], &[]);
        assert_eq!(consumer.response(), Some(Ok(vec![(partition, ErrorCode::OffsetOutOfRange, Vec::new())])));
        consumer.send(&[], &[partition]);
        consumer.produce(partition);
        assert_eq!(consumer.time_out(), Ok(Vec::new()));
        consumer.send(&[(partition, 1)], &[]);
        assert_eq!(consumer.response(), Some(Ok(vec![records(partition, &[1])])));
        consumer.send(&[(partition, 2)], &[]);
        assert_eq!(consumer.time_out(), Ok(Vec::new()));
    }
}

#[test]
fn a_minimum_is_gathered_over_all_partitions() {
    let mut consumer = Consumer::caught_up(Client::new(3), 12);
    consumer.min_bytes = 3 * batch(5, &["a"]).len() as i32;
    consumer.send(&[], &[]);
    for partition in 0..3 {
        assert_eq!(consumer.response(), None);
        consumer.produce(partition);
    }
    assert_eq!(consumer.response(), Some(Ok((0..3).map(|partition| records(partition, &[0])).collect())));
}

#[test]
fn a_wrong_epoch_or_id_is_refused() {
    let mut consumer = Consumer::caught_up(Client::new(3), 12);
    consumer.epoch += 1;
    consumer.send(&[], &[]);
    assert_eq!(consumer.response(), Some(Err(ErrorCode::InvalidFetchSessionEpoch)));
    consumer.epoch -= 1;
    consumer.connection = consumer.client.connection(0);
    consumer.send(&[], &[]);
    assert_eq!(consumer.response(), Some(Err(ErrorCode::FetchSessionIdNotFound)));
}

#[test]
fn a_session_leaves_no_watches_behind() {
    for disconnects in [false, true] {
        let mut consumer = Consumer::caught_up(Client::new(3), 12);
        consumer.send(&[], &[3]);
        assert_eq!(consumer.time_out(), Ok(Vec::new()));
        consumer.send(&[], &[4, 5]);
        assert_eq!(consumer.time_out(), Ok(Vec::new()));
        assert_eq!(consumer.watched(), PARTITIONS as usize - 3);
        if disconnects {
            consumer.client.node.send_and_reset(consumer.connection, &[0]);
        } else {
            consumer.epoch = -1;
            consumer.send(&[], &[]);
        }
        assert_eq!(consumer.watched(), 0);
    }
}

#[test]
fn the_deletion_of_a_topic_ends_its_sessions() {
    for version in [12, 13] {
        let mut consumer = Consumer::caught_up(Client::new(3), version);
        consumer.send(&[], &[]);
        consumer.client.delete("orders");
        assert!(consumer.response().is_some());
        consumer.send(&[], &[]);
        assert_eq!(consumer.response(), Some(Err(ErrorCode::FetchSessionIdNotFound)));
    }
}

#[test]
fn a_partition_that_no_request_names_any_more_is_still_authorized() {
    let topic = Resource::topic("orders");
    let rights = [(Operation::Create, topic), (Operation::Write, topic), (Operation::Read, topic)];
    let mut consumer = Consumer::caught_up(Client::permitted(3, &rights), 12);
    let remove = consumer
        .client
        .node
        .shard(0)
        .catalog()
        .permissions()
        .iter()
        .filter(|acl| acl.operation == Operation::Read);
    let revocation = AlterAcls { add: Vec::new(), remove: remove.cloned().collect(), trial: None };
    consumer.client.node.apply(&Record::AlterAcls(revocation));
    consumer.produce(1);
    consumer.send(&[], &[]);
    let reported = consumer.response().unwrap().unwrap();
    assert_eq!(reported, [(1, ErrorCode::TopicAuthorizationFailed, Vec::new())]);
}
