//! Tests of rebuilding partitions from log entries: gaps, states, relogged batches and damage.

use ringmain_wal::state::SegmentExtent;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};

use super::*;
use crate::partition::Admission;
use crate::partition::producers::NewProducerPolicy;
use crate::partition::testing::{batch, header};

const POSITION_IN_LOG: LogPosition = LogPosition { generation: Generation(1), sequence: Sequence(1) };
const POSITION: CorruptedLog = CorruptedLog { generation: Generation(1), log: LogId(1) };

fn id(index: u32) -> PartitionId {
    PartitionId::new(TopicId([1; 16]), PartitionIndex(index))
}

fn head(kind: EntryKind, index: u32, offset: i64, records: u32) -> EntryHead {
    EntryHead {
        kind,
        flags: 0,
        partition: id(index),
        leader_epoch: LeaderEpoch(1),
        offset: Offset(offset),
        records,
        position: 0,
        length: 0,
        crc: 0,
    }
}

fn append(recovery: &mut Recovery, index: u32, offset: i64) {
    recovery.apply(
        POSITION_IN_LOG,
        &head(EntryKind::Append, index, offset, 2),
        batch(7, 0, offset as i32, 2),
        4096,
    );
}

fn rot(lost: Lost) -> Corruption {
    Corruption { file: 0, position: 4096, first: Sequence(2), last: Sequence(2), lost }
}

#[test]
fn entries_apply_in_order() {
    let mut recovery = Recovery::default();
    append(&mut recovery, 0, 0);
    append(&mut recovery, 0, 2);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::Truncate, 0, 2, 0), Bytes::new(), 0);
    append(&mut recovery, 0, 2);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::LogStart, 0, 2, 0), Bytes::new(), 0);
    append(&mut recovery, 1, 0);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::PartitionDrop, 1, 0, 0), Bytes::new(), 0);
    let recovered = recovery.finish();
    assert_eq!(recovered.partitions.len(), 1);
    let partition = &recovered.partitions[&id(0)];
    assert_eq!(
        (partition.log_start(), partition.end(), partition.high_watermark()),
        (Offset(2), Offset(4), Offset(4))
    );
    assert!(!partition.is_damaged());
}

#[test]
fn log_start_above_a_later_truncation_is_lowered_to_it() {
    let mut recovery = Recovery::default();
    append(&mut recovery, 0, 0);
    append(&mut recovery, 0, 2);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::LogStart, 0, 4, 0), Bytes::new(), 0);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::Truncate, 0, 2, 0), Bytes::new(), 0);
    append(&mut recovery, 0, 2);
    let partition = &recovery.finish().partitions[&id(0)];
    assert_eq!(
        (partition.log_start(), partition.end(), partition.is_damaged()),
        (Offset(2), Offset(4), false)
    );
}

#[test]
fn producer_is_forgotten_for_batches_truncated_below_a_log_start() {
    let mut recovery = Recovery::default();
    append(&mut recovery, 0, 0);
    append(&mut recovery, 0, 2);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::LogStart, 0, 4, 0), Bytes::new(), 0);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::Truncate, 0, 2, 0), Bytes::new(), 0);
    let partition = &recovery.finish().partitions[&id(0)];
    let admitted = |sequence| partition.admit(&header(7, 0, sequence, 2), NewProducerPolicy::AtZero);
    assert!(matches!(admitted(0), Admission::Duplicate(_)));
    assert!(matches!(admitted(2), Admission::Append { base_offset: Offset(2), .. }), "its batch is gone");
}

#[test]
fn after_corruption_only_partitions_without_a_gap_are_writable() {
    let mut recovery = Recovery::default();
    for index in 0..3 {
        append(&mut recovery, index, 0);
    }
    recovery.handle_log_corruption(&rot(Lost::Groups), POSITION);
    append(&mut recovery, 0, 2); // continues: proven
    append(&mut recovery, 1, 4); // a gap: damaged
    append(&mut recovery, 3, 0); // begins at 0: proven
    let mut recovered = recovery.finish();
    let damaged: Vec<bool> =
        (0..5).map(|index| recovered.take(id(index), LeaderEpoch(1)).is_damaged()).collect();
    assert_eq!(damaged, [false, true, true, false, true], "2 was never heard of again, 4 never at all");
    assert!(!recovered.take(id(5), LeaderEpoch(2)).is_damaged(), "created in a later generation");
    assert!(!recovered.take(PartitionId::METADATA, LeaderEpoch(0)).is_damaged(), "in another log");
}

#[test]
fn after_corruption_a_state_proves_that_an_empty_partition_lost_nothing() {
    let mut recovery = Recovery::default();
    recovery.handle_log_corruption(&rot(Lost::Groups), POSITION);
    put_state(&mut recovery, 0, (0, 0), false, 3);
    assert_eq!(found(recovery), (0, 0, false));
}

#[test]
fn corruption_with_a_readable_directory_affects_only_the_listed_partitions() {
    let mut recovery = Recovery::default();
    append(&mut recovery, 0, 0);
    append(&mut recovery, 1, 0);
    recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Append, 1, 2, 2)])), POSITION);
    append(&mut recovery, 1, 4);
    let mut recovered = recovery.finish();
    assert!(!recovered.take(id(0), LeaderEpoch(1)).is_damaged());
    let damaged = recovered.take(id(1), LeaderEpoch(1));
    assert_eq!((damaged.is_damaged(), damaged.end()), (true, Offset(2)));
    assert!(!recovered.take(id(9), LeaderEpoch(1)).is_damaged());
}

#[test]
fn replica_reappearing_after_corruption_in_a_recycled_log_is_not_taken_for_new() {
    let of_metadata = |head: EntryHead| EntryHead { partition: PartitionId::METADATA, ..head };
    let (state, vote) = (head(EntryKind::State, 0, 4, 0), head(EntryKind::Vote, 0, 1, 0));
    for (lost, vote) in [
        (Lost::Entries(vec![state]), vote),
        (Lost::Groups, vote),
        (Lost::Entries(vec![of_metadata(state)]), of_metadata(vote)),
        (Lost::Groups, of_metadata(vote)),
    ] {
        let mut recovery = Recovery::default();
        recovery.begin_log(true);
        recovery.handle_log_corruption(&rot(lost), CorruptedLog { log: LogId(0), ..POSITION });
        recovery.apply(position_at(3), &vote, Bytes::new(), 0);
        let replica = &recovery.finish().partitions[&vote.partition];
        assert!(replica.is_damaged(), "it may have voted, and held records: {replica:?}");
    }
}

#[test]
fn metadata_is_not_doubted_for_lost_groups_that_are_known_to_have_had_none() {
    // If the oldest files are gone, the loss before the first remaining commit group may be any earlier group.
    for (is_recycled, since, is_unverified) in
        [(false, 2, false), (false, 3, true), (true, 1, false), (true, 2, true)]
    {
        let mut recovery = Recovery::default();
        let first = EntryHead { partition: PartitionId::METADATA, ..head(EntryKind::Append, 0, 0, 2) };
        recovery.apply(POSITION_IN_LOG, &first, batch(7, 0, 0, 2), 4096);
        recovery.begin_log(is_recycled);
        recovery.handle_log_corruption(&rot(Lost::Groups), CorruptedLog { log: LogId::METADATA, ..POSITION });
        recovery.handle_no_metadata(Sequence(since));
        let metadata = recovery.finish().take(PartitionId::METADATA, LeaderEpoch(0));
        assert_eq!(metadata.is_damaged(), is_unverified, "{is_recycled} {since}");
        assert!(is_unverified || metadata.end() == Offset(2));
    }
}

#[test]
fn loss_in_a_recycled_log_is_repaired_by_batches_relogged_after_a_state() {
    let mut recovery = Recovery::default();
    recovery.begin_log(true);
    recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Append, 0, 2, 2)])), POSITION);
    put(&mut recovery, EntryKind::Append, 4, 3);
    put_state(&mut recovery, 0, (2, 6), false, 4);
    put(&mut recovery, EntryKind::Carried, 2, 4);
    put(&mut recovery, EntryKind::Carried, 4, 4);
    assert_eq!(found(recovery), (0, 6, false));
}

fn position_at(sequence: u64) -> LogPosition {
    LogPosition { generation: Generation(1), sequence: Sequence(sequence) }
}

/// Builds a two-record batch as it is stored in the log.
fn stamped(offset: i64) -> Bytes {
    let mut bytes = batch(7, 0, offset as i32, 2).to_vec();
    ringmain_wire::batch::stamp(&mut bytes, Offset(offset), LeaderEpoch(1));
    bytes.into()
}

fn put(recovery: &mut Recovery, kind: EntryKind, offset: i64, sequence: u64) {
    recovery.apply(position_at(sequence), &head(kind, 0, offset, 2), stamped(offset), 4096);
}

/// Adds a state entry: partition 0 starts at `log_start`, is flushed up to `flushed_end`, and ended at `end`.
fn put_state(
    recovery: &mut Recovery,
    log_start: i64,
    (flushed_end, end): (i64, i64),
    is_read_only: bool,
    sequence: u64,
) {
    let bytes = state(log_start, (flushed_end, end), is_read_only);
    recovery.apply(position_at(sequence), &head(EntryKind::State, 0, flushed_end, 0), bytes, 0);
}

fn state(log_start: i64, (flushed_end, end): (i64, i64), is_read_only: bool) -> Bytes {
    let state = PartitionState {
        log_start: Offset(log_start),
        flushed_end: Offset(flushed_end),
        end: Offset(end),
        segments: Vec::new(),
        epochs: Vec::new(),
        producers: Vec::new(),
        is_read_only,
        compacted_upto: Offset::ZERO,
        replication: None,
        transactions: None,
    };
    Bytes::from(state.encode())
}

/// Finishes recovery. Returns the partition's log start, its end, and whether it is damaged.
fn found(recovery: Recovery) -> (i64, i64, bool) {
    let partition = &recovery.finish().partitions[&id(0)];
    (partition.log_start().get(), partition.end().get(), partition.is_damaged())
}

#[test]
fn a_gap_is_closed_by_a_state_that_reaches_across() {
    for (flushed_end, expected) in
        [(4, (0, 8, false)), (6, (0, 8, false)), (8, (0, 8, false)), (2, (0, 2, true))]
    {
        let mut recovery = Recovery::default();
        put(&mut recovery, EntryKind::Append, 4, 5);
        put(&mut recovery, EntryKind::Append, 6, 6);
        put_state(&mut recovery, 0, (flushed_end, 8), false, 7);
        assert_eq!(found(recovery), expected, "settled to {flushed_end}");
    }
}

#[test]
fn gap_is_closed_by_batches_relogged_after_a_state() {
    let mut recovery = Recovery::default();
    put(&mut recovery, EntryKind::Append, 6, 5);
    put_state(&mut recovery, 0, (2, 8), false, 6);
    put(&mut recovery, EntryKind::Carried, 2, 6);
    put(&mut recovery, EntryKind::Carried, 4, 7);
    put(&mut recovery, EntryKind::Carried, 6, 7);
    put(&mut recovery, EntryKind::Append, 8, 8);
    let partition = &recovery.finish().partitions[&id(0)];
    assert_eq!((partition.end(), partition.is_damaged()), (Offset(10), false));
    let positions: Vec<_> = partition.tail().batches().map(|batch| batch.log_position.sequence.0).collect();
    assert_eq!(positions, [6, 7, 7, 8], "carried batches rest on their newer copies");
}

#[test]
fn truncated_gap_is_not_damage() {
    let mut recovery = Recovery::default();
    put(&mut recovery, EntryKind::Append, 4, 5);
    recovery.apply(position_at(6), &head(EntryKind::Truncate, 0, 0, 0), Bytes::new(), 0);
    put(&mut recovery, EntryKind::Append, 0, 7);
    assert_eq!(found(recovery), (0, 2, false));
}

#[test]
fn a_gap_that_nothing_closes_is_damage() {
    let mut recovery = Recovery::default();
    put(&mut recovery, EntryKind::Append, 0, 1);
    put(&mut recovery, EntryKind::Append, 4, 5);
    assert_eq!(found(recovery), (0, 2, true));
}

#[test]
fn a_log_start_before_its_state_is_kept() {
    let mut recovery = Recovery::default();
    put(&mut recovery, EntryKind::Append, 4, 5);
    recovery.apply(position_at(6), &head(EntryKind::LogStart, 0, 5, 0), Bytes::new(), 0);
    put_state(&mut recovery, 0, (4, 6), false, 7);
    assert_eq!(found(recovery), (5, 6, false));
}

#[test]
fn log_start_after_a_gap_is_lowered_only_by_a_later_truncation() {
    for (cut, again, expected) in
        [(None, None, (7, 8, false)), (None, Some(5), (7, 8, false)), (Some(6), None, (6, 10, false))]
    {
        let mut recovery = Recovery::default();
        put(&mut recovery, EntryKind::Append, 6, 5);
        recovery.apply(position_at(6), &head(EntryKind::LogStart, 0, 7, 0), Bytes::new(), 0);
        if let Some(offset) = again {
            recovery.apply(position_at(7), &head(EntryKind::LogStart, 0, offset, 0), Bytes::new(), 0);
        }
        if let Some(offset) = cut {
            recovery.apply(position_at(7), &head(EntryKind::Truncate, 0, offset, 0), Bytes::new(), 0);
            put(&mut recovery, EntryKind::Append, offset, 8);
            put(&mut recovery, EntryKind::Append, offset + 2, 9);
        }
        put_state(&mut recovery, 0, (6, 6), false, 10);
        assert_eq!(found(recovery), expected, "cut at {cut:?}");
    }
}

#[test]
fn batches_relogged_after_a_state_that_starts_above_them_are_dropped() {
    let mut recovery = Recovery::default();
    put_state(&mut recovery, 5, (0, 6), false, 1);
    for offset in [0, 2, 4] {
        put(&mut recovery, EntryKind::Carried, offset, 2);
    }
    let partition = &recovery.partitions[&id(0)];
    assert_eq!((partition.tail().start(), partition.flushed_end()), (Some(Offset(4)), Offset(4)));
    assert_eq!(
        partition.oldest_needed_position(),
        Some(position_at(1)),
        "what brought them there is needed all the same"
    );
    recovery.apply(position_at(3), &head(EntryKind::Truncate, 0, 5, 0), Bytes::new(), 0);
    put(&mut recovery, EntryKind::Append, 5, 4);
    let partition = &recovery.partitions[&id(0)];
    assert_eq!((partition.tail().start(), partition.flushed_end()), (Some(Offset(5)), Offset(5)));
    assert_eq!(found(recovery), (5, 7, false));
}

#[test]
fn states_before_and_after_a_truncation_determine_what_remains() {
    let mut recovery = Recovery::default();
    put_state(&mut recovery, 0, (6, 6), false, 1);
    recovery.apply(position_at(2), &head(EntryKind::Truncate, 0, 4, 0), Bytes::new(), 0);
    put(&mut recovery, EntryKind::Append, 4, 3);
    put_state(&mut recovery, 0, (4, 6), false, 4);
    put(&mut recovery, EntryKind::Append, 6, 5);
    assert_eq!(found(recovery), (0, 8, false));
}

#[test]
fn a_state_heals_only_when_it_reaches_as_far_as_what_was_lost() {
    for (flushed_end, expected) in [(2, (0, 2, true)), (4, (0, 6, false))] {
        let mut recovery = Recovery::default();
        put(&mut recovery, EntryKind::Append, 0, 1);
        recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Append, 0, 2, 2)])), POSITION);
        put_state(&mut recovery, 0, (flushed_end, 4), false, 3);
        put(&mut recovery, EntryKind::Append, 4, 4);
        assert_eq!(found(recovery), expected, "settled to {flushed_end}");
    }
}

#[test]
fn damaged_partition_has_the_replacement_files_of_a_compaction() {
    let extent = |end, revision| SegmentExtent {
        base: Offset(0),
        end: Offset(end),
        bytes: 4096,
        created: TimestampMs(1),
        max_timestamp: TimestampMs(1),
        revision,
        shared: None,
    };
    let state_of = |segment: SegmentExtent| PartitionState {
        log_start: Offset(0),
        flushed_end: segment.end,
        end: segment.end,
        segments: vec![segment],
        epochs: vec![(LeaderEpoch(1), Offset(0))],
        producers: Vec::new(),
        is_read_only: false,
        compacted_upto: if segment.revision > 0 { segment.end } else { Offset::ZERO },
        replication: None,
        transactions: None,
    };
    let mut recovery = Recovery::default();
    let put = |recovery: &mut Recovery, kind, sequence, segment: SegmentExtent| {
        let bytes = Bytes::from(state_of(segment).encode());
        recovery.apply(position_at(sequence), &head(kind, 0, segment.end.get(), 0), bytes, 0);
    };
    put(&mut recovery, EntryKind::State, 1, extent(4, 0));
    recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Append, 0, 4, 2)])), POSITION);
    put(&mut recovery, EntryKind::CompactedState, 3, extent(4, 1));
    let partition = &recovery.finish().partitions[&id(0)];
    assert_eq!(partition.segments().extents(), [extent(4, 1)]);
    assert_eq!((partition.end(), partition.is_damaged()), (Offset(4), true));
}

#[test]
fn a_partition_that_its_state_calls_damaged_stays_so() {
    let mut recovery = Recovery::default();
    put_state(&mut recovery, 0, (4, 4), true, 1);
    recovery.apply(position_at(2), &head(EntryKind::LogStart, 0, 2, 0), Bytes::new(), 0);
    put_state(&mut recovery, 2, (4, 4), true, 3);
    assert_eq!(found(recovery), (2, 4, true));
}

#[test]
fn replica_that_lost_its_first_batch_is_damaged_and_ends_there() {
    let mut recovery = Recovery::default();
    put_state(&mut recovery, 5, (4, 6), false, 1);
    recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Carried, 0, 4, 2)])), POSITION);
    let mut replica = recovery.finish().take(id(0), LeaderEpoch(1));
    replica.replicate();
    replica.lead(LeaderEpoch(2));
    assert!(replica.is_damaged());
    assert_eq!(
        (replica.log_start(), replica.end(), replica.high_watermark()),
        (Offset(5), Offset(5), Offset(5))
    );
}

#[test]
fn damaged_partition_keeps_batches_relogged_after_its_state() {
    let mut recovery = Recovery::default();
    // Each boot that finds the damaged partition relogs its batches.
    for sequence in [1, 2] {
        put_state(&mut recovery, 0, (0, 4), true, sequence);
        put(&mut recovery, EntryKind::Carried, 0, sequence);
        put(&mut recovery, EntryKind::Carried, 2, sequence);
    }
    put(&mut recovery, EntryKind::Append, 4, 3);
    assert_eq!(found(recovery), (0, 4, true), "nothing new follows on damage");
}

#[test]
fn rest_of_a_damaged_partition_survives_a_crash_during_relogging() {
    let mut recovery = Recovery::default();
    put(&mut recovery, EntryKind::Append, 0, 1);
    put(&mut recovery, EntryKind::Append, 2, 1);
    recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Append, 0, 4, 2)])), POSITION);
    recovery.apply(position_at(3), &head(EntryKind::Restart, 0, 0, 0), state(0, (0, 4), false), 0);
    put(&mut recovery, EntryKind::Carried, 0, 3);
    put(&mut recovery, EntryKind::Append, 4, 4);
    assert_eq!(found(recovery), (0, 6, false));
}

#[test]
fn a_corrupt_batch_that_a_segment_has_is_no_damage() {
    let mut recovery = Recovery::default();
    recovery.handle_log_corruption(&rot(Lost::Entries(vec![head(EntryKind::Append, 0, 0, 2)])), POSITION);
    append(&mut recovery, 0, 2);
    put_state(&mut recovery, 0, (2, 4), false, 3);
    assert_eq!(found(recovery), (0, 4, false));
}

#[test]
fn one_offset_stands_for_what_may_be_lost_at_the_end() {
    let mut recovery = Recovery::default();
    recovery.handle_log_corruption(&rot(Lost::Groups), POSITION);
    append(&mut recovery, 0, 2);
    let mut recovered = recovery.finish();
    for (index, lost, end) in [(0, 2, 4), (1, 1, 1)] {
        let mut partition = recovered.take(id(index), LeaderEpoch(1));
        let mut unapplied = partition.take_unapplied().unwrap();
        unapplied.extend_if_end_unknown(&partition);
        assert_eq!(unapplied.apply_next(&mut partition, TimestampMs(0)).0, Offset(0)..Offset(lost));
        assert_eq!((partition.high_watermark(), unapplied.is_beyond(&partition)), (Offset(end), false));
    }
}

#[test]
fn records_that_were_deleted_after_a_gap_stay_deleted() {
    let mut recovery = Recovery::default();
    recovery.handle_log_corruption(&rot(Lost::Groups), POSITION);
    append(&mut recovery, 0, 2);
    append(&mut recovery, 0, 4);
    recovery.apply(POSITION_IN_LOG, &head(EntryKind::LogStart, 0, 5, 0), Bytes::new(), 0);
    let mut partition = recovery.finish().take(id(0), LeaderEpoch(1));
    assert!(partition.take_unapplied().unwrap().apply_next(&mut partition, TimestampMs(0)).0.is_empty());
    assert_eq!((partition.log_start(), partition.end()), (Offset(5), Offset(6)));
    assert_eq!(Vec::from_iter(partition.unsettled().map(|batch| batch.base_offset)), [Offset(4)]);
}
