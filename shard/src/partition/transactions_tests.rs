//! Tests of transactions in one partition: what readers see, which requests come too late, and what remains after a truncation or restart.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ringmain_wal::group::{EntryHead, EntryKind};
use ringmain_wal::state::{PartitionState, SegmentExtent};
use ringmain_wire::batch::{BatchBuilder, Batches, Codec, stamp};
use ringmain_wire::ids::{LeaderEpoch, PartitionId, ProducerSequence, TimestampMs};

use super::*;
use crate::partition::gaps::{ReplayedBatch, Unapplied};
use crate::partition::tail::LogPosition;
use crate::partition::{Isolation, Partition};

const EPOCH: LeaderEpoch = LeaderEpoch(1);

fn at(epoch: i32, offset: i64) -> CoordinatorPosition {
    CoordinatorPosition { epoch: LeaderEpoch(epoch), offset: Offset(offset) }
}

/// Builds a single-record batch, transactional if `producer` is given.
fn records(producer: Option<i64>, epoch: i16) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(producer) = producer {
        builder.set_producer(ProducerId(producer), ProducerEpoch(epoch), ProducerSequence(0));
        builder.set_transactional();
    }
    builder.append(TimestampMs(0), None, Some(b"value"), &[]);
    builder.finish().unwrap()
}

fn marker(producer: i64, epoch: i16, commits: bool, decided: CoordinatorPosition) -> Marker {
    let (producer, epoch) = (ProducerId(producer), ProducerEpoch(epoch));
    Marker {
        producer,
        epoch,
        commits,
        coordinator_epoch: decided.epoch,
        decided_at: Some(decided.offset),
        first: None,
    }
}

fn empty() -> Partition {
    Partition::new(PartitionId::default(), EPOCH)
}

/// Appends a batch without making it durable.
fn append(partition: &mut Partition, batch: &[u8]) {
    let mut batch = batch.to_vec();
    stamp(&mut batch, partition.end(), EPOCH);
    let header = BatchHeader::parse(&batch).unwrap();
    partition.note_transactional(&header, &batch);
    partition.appended(&header, LogPosition::default());
    partition.frozen(batch.into(), None, 0, TimestampMs(0));
}

fn end(partition: &mut Partition, marker: Marker) {
    let MarkerCheck::Append(marker) = partition.transactions().check_marker(&marker) else {
        panic!("{marker:?}")
    };
    append(partition, &marker.encode(TimestampMs(0)));
}

/// Returns the offsets of the non-empty batches that a reader gets from `offset` on, and the first offsets of the aborted transactions
/// reported to it.
fn shown(partition: &Partition, isolation: Isolation, offset: i64) -> (Vec<i64>, Vec<i64>) {
    let mut pieces = Vec::new();
    partition.read_records(Offset(offset), usize::MAX, true, &mut pieces).unwrap();
    // As one contiguous slice, like data read from a segment.
    let mut pieces = vec![Bytes::from(pieces.concat())];
    let aborted = partition.isolate(isolation, &mut pieces);
    let bytes = pieces.concat();
    let headers: Vec<BatchHeader> = Batches::new(&bytes).map(|batch| batch.unwrap().0).collect();
    assert!(
        headers.iter().map(|header| header.base_offset.get()).eq(offset..partition.end_for(isolation).get())
    );
    let with_records =
        headers.iter().filter(|header| header.records > 0).map(|header| header.base_offset.get());
    (with_records.collect(), aborted.iter().map(|aborted| aborted.first.get()).collect())
}

#[test]
fn deleted_markers_and_aborted_records_are_told_from_deleted_records() {
    let mut partition = empty();
    for (commits, decided) in [(true, 1), (false, 2)] {
        append(&mut partition, &records(Some(1), 0));
        end(&mut partition, marker(1, 0, commits, at(0, decided)));
    }
    append(&mut partition, &records(None, 0));
    partition.advance(Offset(5));
    assert_eq!([1, 4, 5].map(|start| partition.records_end_before(Offset(start)).get()), [1, 1, 5]);
    partition.log_start_logging(Offset(4));
    drop(partition.move_log_start(Offset(4), LogPosition::default()));
    assert_eq!(partition.transactions().aborted_count(), 0);
    assert_eq!(partition.records_end_before(Offset(4)), Offset(1));
}

#[test]
fn readers_wait_until_the_marker_of_the_oldest_transaction_is_committed() {
    let mut partition = empty();
    for producer in [None, Some(1), Some(2), None] {
        append(&mut partition, &records(producer, 0));
    }
    end(&mut partition, marker(2, 0, true, at(0, 1)));
    end(&mut partition, marker(1, 0, false, at(0, 2)));
    partition.advance(Offset(5));
    assert_eq!(partition.stable_end(), Offset(1));
    assert_eq!(shown(&partition, Isolation::Stable, 0), (vec![0], vec![]));
    assert_eq!(shown(&partition, Isolation::Uncommitted, 0), (vec![0, 1, 2, 3, 4], vec![]));
    partition.advance(Offset(6));
    assert_eq!(shown(&partition, Isolation::Stable, 2), (vec![2, 3, 4, 5], vec![1]));
    assert_eq!(shown(&partition, Isolation::Committed, 0), (vec![0, 2, 3], vec![]));
}

#[test]
fn records_are_deleted_through_an_open_transaction() {
    let mut partition = empty();
    (0..3).for_each(|_| append(&mut partition, &records(Some(1), 0)));
    partition.advance(Offset(3));
    let _ = partition.move_log_start(Offset(2), LogPosition::default());
    assert_eq!(partition.stable_end(), Offset(2));
    end(&mut partition, marker(1, 0, false, at(0, 1)));
    partition.advance(Offset(4));
    assert_eq!(shown(&partition, Isolation::Committed, 2), (vec![], vec![]));
    let _ = partition.move_log_start(Offset(4), LogPosition::default());
    assert_eq!(partition.transactions().aborted_count(), 0);
}

#[test]
fn nothing_that_comes_late_opens_or_ends_a_transaction() {
    let mut partition = empty();
    let check = |partition: &Partition, epoch, enrolled| {
        partition.transactions().check(&BatchHeader::parse(&records(Some(1), epoch)).unwrap(), enrolled)
    };
    assert_eq!(check(&partition, 0, None), Err(Reason::NotEnrolled));
    assert_eq!(check(&partition, 0, Some(at(1, 10))), Ok(()));
    // The marker overtakes the first batch.
    let abort = marker(1, 0, false, at(1, 11));
    end(&mut partition, abort);
    assert_eq!(check(&partition, 0, Some(at(1, 10))), Err(Reason::NotEnrolled));
    // In the older protocol, the next transaction has the same epoch.
    assert_eq!(check(&partition, 0, Some(at(1, 12))), Ok(()));
    append(&mut partition, &records(Some(1), 0));
    assert_eq!(check(&partition, 0, None), Ok(()));
    assert_eq!(partition.transactions().check_marker(&abort), MarkerCheck::Repeat(Offset(0)));
    let deposed = marker(1, 0, false, at(0, 11));
    assert_eq!(
        partition.transactions().check_marker(&deposed),
        MarkerCheck::Refused(Reason::FencedLeaderEpoch)
    );
    end(&mut partition, marker(1, 1, false, at(1, 13)));
    assert_eq!(check(&partition, 0, Some(at(1, 14))), Err(Reason::ProducerFenced));
}

#[test]
fn an_operator_ends_only_what_is_open() {
    let mut partition = empty();
    let by_hand = |epoch| Marker { decided_at: None, ..marker(1, epoch, false, at(0, 0)) };
    assert_eq!(partition.transactions().check_marker(&by_hand(3)), MarkerCheck::Needless);
    append(&mut partition, &records(Some(1), 3));
    assert_eq!(
        partition.transactions().check_marker(&by_hand(2)),
        MarkerCheck::Refused(Reason::ProducerFenced)
    );
    end(&mut partition, by_hand(3));
    assert_eq!((partition.transactions().open().count(), partition.transactions().aborted_count()), (0, 1));
}

/// Builds a partition from steps, in each of which a producer appends a record or ends its transaction with the given outcome.
fn of(steps: &[(i64, Option<bool>)]) -> Partition {
    let mut partition = empty();
    for (step, &(producer, ends)) in (0..).zip(steps) {
        match ends {
            None => append(&mut partition, &records(Some(producer), 0)),
            Some(commits) => end(&mut partition, marker(producer, 0, commits, at(0, step))),
        }
    }
    partition.advance(partition.end());
    partition
}

fn known(partition: &Partition) -> (Offset, TransactionsState) {
    (partition.stable_end(), partition.transactions().snapshot(partition.end()))
}

/// Flushes the batches below `end`, and returns the state that records this.
fn settle(partition: &mut Partition, end: usize) -> PartitionState {
    let (base, end, created) = (Offset::ZERO, Offset(end as i64), TimestampMs(0));
    if end > base {
        partition.settled(SegmentExtent {
            base,
            end,
            bytes: 1,
            created,
            max_timestamp: created,
            revision: 0,
            shared: None,
        });
    }
    partition.state_logging(LogPosition::default());
    // Drop the producer state, because these batches have no valid sequence numbers.
    PartitionState::decode(&PartitionState { producers: Vec::new(), ..partition.state() }.encode()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(35), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn state_after_truncation_or_restart_matches_the_batches(
        steps in prop::collection::vec((0..3_i64, prop::option::weighted(0.4, any::<bool>())), 1..30),
        positions in any::<[prop::sample::Index; 2]>(),
    ) {
        let mut positions = positions.map(|position| position.index(steps.len() + 1));
        positions.sort_unstable();
        let [settled, later] = positions;
        let mut whole = of(&steps);
        let batches: Vec<Bytes> = whole.tail().batches().map(|batch| batch.bytes.clone()).collect();
        let state = settle(&mut whole, settled);

        // The state is logged after some of the batches that it does not cover.
        let mut replayed = empty();
        for (position, batch) in batches.iter().map(Some).chain([None]).enumerate() {
            if position == later {
                replayed.replayed_state(state.clone(), LogPosition::default());
            }
            if let Some(batch) = batch {
                replayed.replayed(&BatchHeader::parse(batch).unwrap(), EPOCH, batch.clone(), 0, LogPosition::default());
            }
        }
        prop_assert_eq!(known(&replayed), known(&whole));

        // Alternatively, the batches that the state covers are gone from the log.
        let mut recycled = empty();
        recycled.replayed_state(state, LogPosition::default());
        for batch in &batches[settled..] {
            recycled.replayed(&BatchHeader::parse(batch).unwrap(), EPOCH, batch.clone(), 0, LogPosition::default());
        }
        prop_assert_eq!(known(&recycled), known(&whole));

        let _ = whole.truncate(Offset(later as i64), LogPosition::default());
        prop_assert_eq!(known(&whole), known(&of(&steps[..later])));
    }
}

#[test]
fn a_marker_after_lost_records_does_not_commit_earlier_ones() {
    let (mut partition, log_position) = (empty(), LogPosition::default());
    append(&mut partition, &records(Some(1), 0));
    partition.advance(Offset(1));
    let (base, end, time) = (Offset(0), Offset(1), TimestampMs(0));
    partition.flushed_by_replay(SegmentExtent {
        base,
        end,
        bytes: 1,
        created: time,
        max_timestamp: time,
        revision: 0,
        shared: None,
    });
    let bytes = Bytes::copy_from_slice(&marker(1, 0, true, at(0, 1)).encode(time));
    let head = EntryHead {
        kind: EntryKind::Append,
        flags: 0,
        partition: partition.id(),
        leader_epoch: EPOCH,
        offset: Offset(3),
        records: 1,
        position: 0,
        length: 0,
        crc: 0,
    };
    let mut unapplied = Unapplied::default();
    unapplied.push(ReplayedBatch {
        header: BatchHeader::parse(&bytes).unwrap(),
        head,
        bytes,
        charge: 0,
        log_position,
    });
    unapplied.apply_next(&mut partition, time);
    assert_eq!((partition.stable_end(), partition.high_watermark()), (Offset(0), Offset(4)));
}
