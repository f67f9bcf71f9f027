//! Fuzz target for the log entry that describes the flushed part of a partition.

use ringmain_wal::state::{
    AbortedTransaction, LastMarker, OpenTransaction, PartitionState, ProducerSnapshot, RecentBatch,
    SegmentExtent, TransactionsState,
};
use ringmain_wire::batch::CoordinatorPosition;
use ringmain_wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

use crate::fuzz::Verdict;

/// Checks that any input that decodes is re-encoded to the same bytes.
pub(in crate::fuzz) fn run(input: &[u8]) -> Verdict {
    let decoded = PartitionState::decode(input);
    match &decoded {
        Ok(state) => assert_eq!(state.encode(), input),
        Err(damage) => assert!(!damage.to_string().is_empty()),
    }
    Verdict::of(&decoded)
}

/// Returns a state that uses a little of everything, and one with nothing flushed.
pub(in crate::fuzz) fn seeds() -> Vec<Vec<u8>> {
    let segment = |base: i64, end: i64| SegmentExtent {
        base: Offset(base),
        end: Offset(end),
        bytes: 1_000,
        created: TimestampMs(1_700_000_000_000),
        max_timestamp: TimestampMs(1_700_000_100_000),
        revision: 0,
        shared: None,
    };
    let batch = |first: i32| RecentBatch {
        first: ProducerSequence(first),
        last: ProducerSequence(first + 9),
        base_offset: Offset(100 + i64::from(first)),
        next_offset: Offset(110 + i64::from(first)),
    };
    let snapshot = |producer: i64| ProducerSnapshot {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(1),
        batches: vec![batch(0), batch(10)],
    };
    let full = PartitionState {
        log_start: Offset(20),
        flushed_end: Offset(500),
        end: Offset(600),
        segments: vec![segment(0, 300), segment(300, 500)],
        epochs: vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(4), Offset(250))],
        producers: vec![snapshot(7), snapshot(4_000)],
        is_read_only: true,
        compacted_upto: Offset::ZERO,
        replication: None,
        transactions: None,
    };
    let empty = PartitionState {
        log_start: Offset::ZERO,
        flushed_end: Offset::ZERO,
        end: Offset::ZERO,
        segments: Vec::new(),
        epochs: Vec::new(),
        producers: Vec::new(),
        is_read_only: false,
        compacted_upto: Offset::ZERO,
        replication: None,
        transactions: None,
    };
    let compacted = PartitionState { compacted_upto: Offset(300), ..full.clone() };
    let (producer, epoch) = (ProducerId(7), ProducerEpoch(1));
    let decided = CoordinatorPosition { epoch: LeaderEpoch(2), offset: Offset(70) };
    let transactions = TransactionsState {
        open: vec![OpenTransaction { producer, epoch, first: Offset(100) }],
        markers: vec![LastMarker { producer, epoch, offset: Offset(90), decided }],
        aborted: vec![AbortedTransaction { producer, first: Offset(50), marker: Offset(90) }],
    };
    let transactional = PartitionState { transactions: Some(transactions), ..full.clone() };
    vec![full.encode(), empty.encode(), compacted.encode(), transactional.encode()]
}
