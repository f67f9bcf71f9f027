//! Tests of transactions as Kafka clients see them, in both protocols, on a multi-shard node.

use core::time::Duration;

use ringmain_wire::batch::{BatchBuilder, Batches, Codec};
use ringmain_wire::ids::{ProducerSequence, TimestampMs, TopicId};
use ringmain_wire::kafka::add_offsets_to_txn::AddOffsetsToTxnRequest;
use ringmain_wire::kafka::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use ringmain_wire::kafka::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use ringmain_wire::kafka::end_txn::{EndTxnRequest, EndTxnResponse};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use ringmain_wire::kafka::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ringmain_wire::kafka::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use ringmain_wire::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use ringmain_wire::kafka::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use ringmain_wire::kafka::{Records, Request};

use super::*;
use crate::kafka::testing::{Client, ResponseFrame as Frame};

const ID: &str = "payments";
const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const FINE: KafkaError = KafkaError::None;

/// A transactional producer that uses either the newer or the older protocol.
struct Producer {
    client: Client,
    is_new: bool,
    id: i64,
    epoch: i16,
}

impl Producer {
    fn new(is_new: bool) -> Self {
        let mut client = Client::new(3);
        client.create(TOPIC, 3);
        let mut producer = Self { client, is_new, id: -1, epoch: -1 };
        assert_eq!(producer.init(), KafkaError::CoordinatorLoadInProgress, "its log is created first");
        assert_eq!(producer.init(), FINE);
        producer
    }

    fn send_request<'a>(&mut self, version: i16, request: &impl Request<'a>) -> Frame {
        let connection = self.client.connection(1);
        self.client.send(connection, version, request);
        self.client.node.pass(Duration::from_millis(20));
        self.client.response(connection, version).expect("an answer")
    }

    fn init(&mut self) -> KafkaError {
        self.init_in(5)
    }

    fn init_in(&mut self, version: i16) -> KafkaError {
        let request = InitProducerIdRequest {
            transactional_id: Some(ID),
            transaction_timeout_ms: 10_000,
            ..Default::default()
        };
        let response: InitProducerIdResponse = self.send_request(version, &request).read();
        (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        response.error_code
    }

    fn add(&mut self, partitions: Vec<i32>) -> Vec<KafkaError> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID,
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: TOPIC, partitions }],
            ..Default::default()
        };
        let reply = self.send_request(3, &request);
        let response: AddPartitionsToTxnResponse<'_> = reply.read();
        response.results_by_topic_v3_and_below[0]
            .results_by_partition
            .iter()
            .map(|it| it.partition_error_code)
            .collect()
    }

    fn batch(&self, sequence: i32) -> Bytes {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(self.id), ProducerEpoch(self.epoch), ProducerSequence(sequence));
        builder.set_transactional();
        builder.append(TimestampMs(1_800_000_000_000), None, Some(b"paid"), &[]);
        builder.finish().unwrap()
    }

    /// Sends a batch, whether or not its partition was added to the transaction.
    fn send(&mut self, version: i16, index: i32, sequence: i32) -> KafkaError {
        let batch = self.batch(sequence);
        let response = self.send_request(version, &produce(index, &batch));
        response.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].error_code
    }

    fn produce(&mut self, index: i32, sequence: i32) {
        if !self.is_new {
            assert_eq!(self.add(vec![index]), [FINE]);
        }
        assert_eq!(self.send(if self.is_new { 12 } else { 11 }, index, sequence), FINE);
    }

    fn commit_offset(&mut self, committed_offset: i64) -> KafkaError {
        let (transactional_id, producer_id, producer_epoch, group_id) = (ID, self.id, self.epoch, GROUP);
        if !self.is_new {
            let request = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id };
            let code = self.send_request(4, &request).read::<AddOffsetsToTxnResponse>().error_code;
            if code != FINE {
                return code;
            }
        }
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let topics = vec![TxnOffsetCommitRequestTopic { name: TOPIC, partitions, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        };
        let response = self.send_request(if self.is_new { 5 } else { 4 }, &request);
        response.read::<TxnOffsetCommitResponse<'_>>().topics[0].partitions[0].error_code
    }

    fn end(&mut self, committed: bool) -> KafkaError {
        let request = EndTxnRequest {
            transactional_id: ID,
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let response: EndTxnResponse = self.send_request(if self.is_new { 5 } else { 4 }, &request).read();
        if self.is_new && response.error_code == FINE {
            (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        }
        response.error_code
    }

    /// Fetches with `read_committed`. Returns the last stable offset, the batch count and the first offsets of aborted transactions.
    fn read(&mut self, partition: i32) -> (i64, usize, Vec<i64>) {
        let partitions =
            vec![FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC, partitions, ..Default::default() }];
        let reply = self.send_request(12, &FetchRequest { isolation_level: 1, topics, ..Default::default() });
        let response: FetchResponse<'_> = reply.read();
        let part = &response.responses[0].partitions[0];
        let Records::Within(records) = part.records else { panic!("{part:?}") };
        let aborted = part.aborted_transactions.iter().flatten().map(|aborted| aborted.first_offset);
        (part.last_stable_offset, Batches::new(records).count(), aborted.collect())
    }

    fn offset(&mut self, require_stable: bool) -> (KafkaError, i64) {
        let topics = Some(vec![OffsetFetchRequestTopic { name: TOPIC, partition_indexes: vec![0] }]);
        let reply = self.send_request(
            7,
            &OffsetFetchRequest { group_id: GROUP, topics, require_stable, ..Default::default() },
        );
        let response: OffsetFetchResponse<'_> = reply.read();
        let part = &response.topics[0].partitions[0];
        (part.error_code, part.committed_offset)
    }

    fn state(&mut self) -> String {
        let response = self.send_request(0, &DescribeTransactionsRequest { transactional_ids: vec![ID] });
        response.read::<DescribeTransactionsResponse<'_>>().transaction_states[0]
            .transaction_state
            .to_string()
    }
}

fn produce(index: i32, batch: &[u8]) -> ProduceRequest<'_> {
    let partition_data = PartitionProduceData { index, records: Records::Within(batch) }.into();
    let topic_data = TopicProduceData { name: TOPIC, partition_data, ..Default::default() }.into();
    ProduceRequest { transactional_id: Some(ID), acks: -1, topic_data, ..Default::default() }
}

#[test]
fn client_that_does_not_retry_finds_the_offsets_topic_ready() {
    let mut producer = Producer::new(false);
    assert_eq!(producer.init_in(1), FINE);
    assert_eq!(producer.commit_offset(7), FINE);
}

#[test]
fn records_and_offsets_count_together_or_not_at_all() {
    for is_new in [false, true] {
        let mut producer = Producer::new(is_new);
        (0..3).for_each(|index| producer.produce(index, 0));
        assert_eq!(
            producer.commit_offset(7),
            KafkaError::CoordinatorLoadInProgress,
            "the log of groups is created first"
        );
        assert_eq!(producer.commit_offset(7), FINE);
        assert_eq!([0, 1, 2].map(|index| producer.read(index)), [(); 3].map(|()| (0, 0, vec![])));
        assert_eq!(
            [true, false].map(|stable| producer.offset(stable)),
            [(KafkaError::UnstableOffsetCommit, -1), (FINE, -1)]
        );
        assert_eq!(producer.end(true), FINE);
        assert_eq!([0, 1, 2].map(|index| producer.read(index)), [(); 3].map(|()| (2, 2, vec![])));
        assert_eq!(producer.offset(true), (FINE, 7));

        producer.produce(1, i32::from(!is_new));
        assert_eq!((producer.commit_offset(8), producer.end(false)), (FINE, FINE));
        assert_eq!((producer.read(1), producer.offset(true)), ((4, 4, vec![2]), (FINE, 7)));
    }
}

#[test]
fn a_batch_outside_its_transaction_opens_none() {
    let mut producer = Producer::new(false);
    assert_eq!(
        producer.add(vec![0, 9]),
        [KafkaError::OperationNotAttempted, KafkaError::UnknownTopicOrPartition]
    );
    assert_eq!(
        [10, 11].map(|version| producer.send(version, 0, 0)),
        [KafkaError::InvalidTxnState, KafkaError::TransactionAbortable]
    );
    producer.produce(0, 0);
    assert_eq!(producer.end(false), FINE);
    assert_eq!(producer.send(11, 0, 1), KafkaError::TransactionAbortable);
    let batch = producer.batch(1);
    let response =
        producer.send_request(12, &ProduceRequest { transactional_id: None, ..produce(0, &batch) });
    assert_eq!(
        response.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].error_code,
        KafkaError::InvalidTxnState
    );
    assert_eq!(producer.read(0), (2, 2, vec![0]));
}

#[test]
fn batches_wait_in_order_behind_the_first() {
    let mut producer = Producer::new(true);
    let connection = producer.client.connection(0);
    let request = |sequence| produce(2, &producer.batch(sequence)).encode(7, "test", 12).into_bytes();
    let requests: Vec<Bytes> = (0..5).map(request).collect();
    producer.client.node.send(connection, &requests.concat());
    producer.client.node.pass(Duration::ZERO);
    for offset in 0..5 {
        let response = producer.client.response(connection, 12).expect("an answer");
        let part = response.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].clone();
        assert_eq!((part.error_code, part.base_offset), (FINE, offset));
    }
}

#[test]
fn a_batch_that_has_overtaken_the_first_of_its_transaction_is_not_stored() {
    let mut producer = Producer::new(true);
    assert_ne!(producer.send(12, 0, 1), FINE);
    assert_eq!([0, 1].map(|sequence| producer.send(12, 0, sequence)), [FINE; 2]);
    assert_eq!((producer.end(true), producer.read(0)), (FINE, (3, 3, vec![])));
}

#[test]
fn abandoned_transaction_times_out_and_its_producer_is_fenced() {
    for is_new in [false, true] {
        let mut producer = Producer::new(is_new);
        producer.produce(0, 0);
        let latest = |producer: &mut Producer, isolation_level| {
            let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name: TOPIC, partitions }];
            let response = producer
                .send_request(7, &ListOffsetsRequest { isolation_level, topics, ..Default::default() });
            let listed = response.read::<ListOffsetsResponse<'_>>().topics[0].partitions[0].clone();
            assert_eq!(listed.timestamp, -1);
            listed.offset
        };
        assert_eq!([0, 1].map(|level| latest(&mut producer, level)), [1, 0]);
        producer.client.node.pass(Duration::from_secs(10));
        assert_eq!((producer.read(0), producer.state().as_str()), ((2, 2, vec![0]), "CompleteAbort"));
        assert_eq!(
            [0, 1].map(|index| producer.send(11, index, 1 - index)),
            [KafkaError::InvalidProducerEpoch; 2]
        );
        assert_eq!(producer.end(true), KafkaError::ProducerFenced);
    }
}

#[test]
fn a_transaction_ends_although_its_topic_is_gone() {
    let mut producer = Producer::new(true);
    producer.produce(0, 0);
    producer.client.delete(TOPIC);
    assert_eq!((producer.end(true), producer.state().as_str()), (FINE, "CompleteCommit"));
}

#[test]
fn a_transaction_that_fails_at_a_read_only_topic_aborts_without_moving_its_end() {
    for is_new in [false, true] {
        let mut producer = Producer::new(is_new);
        producer.produce(0, 0);
        assert_eq!(producer.end(true), FINE);
        producer.client.configure(TOPIC, "read.only", "true");
        for _ in 0..2 {
            // librdkafka aborts whether or not a partition was added, and cannot recover if that is refused.
            let is_added = is_new || producer.add(vec![0]) == [FINE];
            assert!(!is_added || producer.send(if is_new { 12 } else { 11 }, 0, i32::from(!is_new)) != FINE);
            assert_eq!(producer.end(false), FINE);
        }
        assert_eq!(producer.read(0), (2, 2, Vec::new()));
    }
}

#[test]
fn a_partition_that_was_read_only_when_it_was_added_takes_no_batch_of_that_transaction() {
    let mut producer = Producer::new(false);
    producer.client.configure(TOPIC, "read.only", "true");
    assert_eq!(producer.add(vec![0]), [FINE]);
    producer.client.configure(TOPIC, "read.only", "false");
    assert_eq!((producer.send(11, 0, 0), producer.end(false)), (KafkaError::TransactionAbortable, FINE));
    producer.produce(0, 0);
    assert_eq!((producer.end(true), producer.read(0)), (FINE, (2, 2, Vec::new())));
}

#[test]
fn tools_list_transactions_and_abort_one_in_a_partition() {
    let mut producer = Producer::new(true);
    producer.produce(0, 0);
    for (state, pattern, listed) in [("Ongoing", "pay.*", 1), ("Empty", "pay.*", 0), ("Ongoing", "pay", 0)] {
        let request = ListTransactionsRequest {
            state_filters: vec![state, "Lost"],
            transactional_id_pattern: Some(pattern),
            ..Default::default()
        };
        let reply = producer.send_request(2, &request);
        let response: ListTransactionsResponse<'_> = reply.read();
        assert_eq!(
            (response.transaction_states.len(), response.unknown_state_filters),
            (listed, vec!["Lost".into()])
        );
    }
    let topics = vec![WritableTxnMarkerTopic { name: TOPIC, partition_indexes: vec![0, 9] }];
    let marker = WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        topics,
        ..Default::default()
    };
    let reply = producer.send_request(1, &WriteTxnMarkersRequest { markers: vec![marker] });
    let response: WriteTxnMarkersResponse<'_> = reply.read();
    let codes: Vec<KafkaError> =
        response.markers[0].topics[0].partitions.iter().map(|part| part.error_code).collect();
    assert_eq!((codes, producer.read(0)), (vec![FINE, KafkaError::UnknownTopicOrPartition], (2, 2, vec![0])));
}

#[test]
fn a_transactional_id_takes_permission() {
    let mut client = Client::permitted(1, &[(Operation::Write, Resource::transactional_id("another"))]);
    let request =
        InitProducerIdRequest { transactional_id: Some(ID), transaction_timeout_ms: 1, ..Default::default() };
    assert_eq!(client.send_request(&request).read::<InitProducerIdResponse>().error_code, ID_DENIED);
    assert_eq!(
        client
            .send_request(&EndTxnRequest { transactional_id: ID, ..Default::default() })
            .read::<EndTxnResponse>()
            .error_code,
        ID_DENIED
    );
    let response = client.send_request(&DescribeTransactionsRequest { transactional_ids: vec![ID] });
    assert_eq!(
        response.read::<DescribeTransactionsResponse<'_>>().transaction_states[0].error_code,
        ID_DENIED
    );
    client.permit(&[(Operation::Write, Resource::topic(TOPIC))], None);
    let response = client.send_request(&produce(0, &[]));
    assert_eq!(
        response.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].error_code,
        ID_DENIED
    );
}

#[test]
fn the_longest_timeout_is_a_setting_and_is_honoured() {
    const HOUR: Duration = Duration::from_secs(3_600);
    let mut producer = Producer::new(false);
    let init = |producer: &mut Producer, transaction_timeout_ms| {
        let request = InitProducerIdRequest {
            transactional_id: Some(ID),
            transaction_timeout_ms,
            ..Default::default()
        };
        let response: InitProducerIdResponse = producer.send_request(5, &request).read();
        (producer.id, producer.epoch) = (response.producer_id, response.producer_epoch);
        response.error_code
    };
    let refused = KafkaError::InvalidTransactionTimeout;
    assert_eq!([0, 900_000, 900_001].map(|ms| init(&mut producer, ms)), [refused, FINE, refused]);
    (0..3).for_each(|shard| producer.client.node.shard_mut(shard).transactions.timeout_max = HOUR);
    assert_eq!([3_600_001, 3_600_000].map(|ms| init(&mut producer, ms)), [refused, FINE]);
    assert_eq!(producer.add(vec![0]), [FINE]);
    producer.client.node.pass(HOUR / 2);
    assert_eq!(producer.add(vec![1]), [FINE], "it is still open");
    producer.client.node.pass(HOUR);
    assert_ne!(producer.add(vec![2]), [FINE], "it has timed out");
}

#[test]
fn offsets_are_committed_by_topic_id_with_the_errors_of_the_group() {
    let mut producer = Producer::new(true);
    let known = producer.client.topic_id(TOPIC);
    let mut commit = |version, group_id, generation_id, topic_id| {
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: ID,
            group_id,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            generation_id,
            topics: vec![TxnOffsetCommitRequestTopic { name: TOPIC, topic_id, partitions }],
            ..Default::default()
        };
        let reply = producer.send_request(version, &request);
        let response: TxnOffsetCommitResponse<'_> = reply.read();
        assert!(version < 6 || response.topics[0].topic_id == topic_id);
        response.topics[0].partitions[0].error_code
    };
    assert_eq!(commit(6, GROUP, -1, TopicId([9; 16])), KafkaError::UnknownTopicId);
    assert_eq!(
        commit(6, GROUP, -1, known),
        KafkaError::CoordinatorLoadInProgress,
        "its log is created first"
    );
    assert_eq!(commit(6, GROUP, -1, known), FINE);
    assert_eq!(commit(5, "none", 3, known), KafkaError::IllegalGeneration);
    assert_eq!(commit(6, "none", 3, known), KafkaError::GroupIdNotFound);
    assert_eq!((producer.end(true), producer.offset(false)), (FINE, (FINE, 7)));
}

#[test]
fn marker_of_transaction_version_2_needs_a_later_epoch_than_its_transaction() {
    let mut producer = Producer::new(true);
    producer.produce(0, 0);
    for (bump, code, stable_end) in [(0, KafkaError::InvalidProducerEpoch, 0), (1, FINE, 2), (1, FINE, 2)] {
        let marker = WritableTxnMarker {
            producer_id: producer.id,
            producer_epoch: producer.epoch + bump,
            topics: vec![WritableTxnMarkerTopic { name: TOPIC, partition_indexes: vec![0] }],
            transaction_version: 2,
            ..Default::default()
        };
        let reply = producer.send_request(2, &WriteTxnMarkersRequest { markers: vec![marker] });
        let response: WriteTxnMarkersResponse<'_> = reply.read();
        assert_eq!(
            (response.markers[0].topics[0].partitions[0].error_code, producer.read(0).0),
            (code, stable_end)
        );
    }
}
