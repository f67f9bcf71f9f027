//! Fuzz targets for transaction messages from clients and nodes, and for transaction markers.

use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId,
};
use ringmain_wire::native::groups::{CommitOffsetsRequest, GroupCaller, GroupOffset};
use ringmain_wire::native::transactions::*;
use ringmain_wire::peer::{
    EnrolledCommit, PeerTransactionRequest, PeerTransactionResponse, TransactionOperation, TransactionReply,
    TransactionalIdAction,
};

use super::bodies::{Sample, samples};
use crate::fuzz::Verdict;

const PARTITION: PartitionId = PartitionId { topic: TopicId([1; 16]), index: PartitionIndex(3) };
const HOLDER: Incarnation = Incarnation { producer: ProducerId(4_000), epoch: ProducerEpoch(2) };
const NOW: TimestampMs = TimestampMs(1_700_000_000_000);

/// Checks that any marker that decodes survives a round trip.
pub(in crate::fuzz) fn run_marker(input: &[u8]) -> Verdict {
    let Some(marker) = Marker::decode(input) else { return Verdict::Refused };
    assert_eq!(Marker::decode(&marker.encode(NOW)), Some(marker), "it changes on the way");
    Verdict::Accepted
}

/// Returns a marker as this broker's coordinator writes it, and one as Kafka writes it.
pub(in crate::fuzz) fn marker_seeds() -> Vec<Vec<u8>> {
    let full = Marker {
        producer: HOLDER.producer,
        epoch: HOLDER.epoch,
        commits: true,
        coordinator_epoch: LeaderEpoch(7),
        decided_at: Some(Offset(70)),
        first: Some(Offset(1_000)),
    };
    let bare = Marker { commits: false, decided_at: None, first: None, ..full };
    vec![full.encode(NOW).to_vec(), bare.encode(NOW).to_vec()]
}

samples! {
    InitTransactionsRequest {
        id: id(),
        timeout_ms: 60_000,
    }
    ProduceInTransactionRequest {
        id: id(),
        partition: PARTITION,
    }
    CommitInTransactionRequest {
        id: id(),
        holder: HOLDER,
        commit: commit(),
    }
    EndTransactionRequest {
        id: id(),
        holder: HOLDER,
        commits: true,
    }
    AbortTransactionRequest {
        id: id(),
    }
    TransactionResponse {
        error: TransactionErrorCode::BatchRefused.number(),
        message: Some("sequence 7 where 5 was due".to_owned()),
        holder: HOLDER,
        base_offset: Offset(1_000),
    }
    ListTransactionsRequest {
        id: Some(id()),
        only_open: true,
    }
    ListTransactionsResponse {
        error: 0,
        transactions: descriptions(),
    }
}

impl Sample for PeerTransactionRequest {
    fn sample() -> Self {
        let action = TransactionalIdAction::Enrol { holder: HOLDER, topics: topics(), only_checks: true };
        Self { request: 8, partition: PARTITION, operation: TransactionOperation::About(id(), action) }
    }

    fn least() -> Self {
        let operation = TransactionOperation::List { only_open: false };
        Self { request: 0, partition: PartitionId::default(), operation }
    }
}

impl Sample for PeerTransactionResponse {
    fn sample() -> Self {
        Self { request: 8, response: TransactionReply::Described(descriptions()) }
    }

    fn least() -> Self {
        Self { request: 0, response: TransactionErrorCode::Busy.into() }
    }
}

impl Sample for EnrolledCommit {
    fn sample() -> Self {
        let enrolled = CoordinatorPosition { epoch: LeaderEpoch(7), offset: Offset(70) };
        Self { holder: HOLDER, enrolled, commit: commit() }
    }

    fn least() -> Self {
        let commit = CommitOffsetsRequest::default();
        Self { holder: Incarnation::default(), enrolled: CoordinatorPosition::NONE, commit }
    }
}

fn id() -> String {
    "a-transactional-producer".to_owned()
}

fn commit() -> CommitOffsetsRequest {
    let from = GroupCaller { group: "billing-of-last-year".to_owned(), generation: 3, ..Default::default() };
    let offset = GroupOffset { topic: "orders".to_owned(), offset: Offset(1_000), ..Default::default() };
    CommitOffsetsRequest { from, offsets: vec![offset] }
}

fn topics() -> Vec<TransactionTopic> {
    let partitions = vec![PartitionIndex(0), PARTITION.index];
    vec![TransactionTopic { name: "payments-of-last-year".to_owned(), id: PARTITION.topic, partitions }]
}

fn descriptions() -> Vec<TransactionDescription> {
    vec![TransactionDescription {
        id: id(),
        state: "PrepareCommit".to_owned(),
        holder: HOLDER,
        timeout_ms: 60_000,
        started: NOW,
        open_ms: Some(70),
        topics: topics(),
    }]
}
