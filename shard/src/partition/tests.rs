use ringmain_wal::group::{Generation, Sequence};
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::NodeId;

use super::testing::{batch, header};
use ringmain_wire::batch::RecordReader;

use super::*;
use crate::encryption::Keyring;

fn position(sequence: u64) -> LogPosition {
    LogPosition { generation: Generation(1), sequence: Sequence(sequence) }
}

fn stamped(bytes: &Bytes, base_offset: Offset) -> Bytes {
    let mut replica = bytes.to_vec();
    ringmain_wire::batch::stamp(&mut replica, base_offset, LeaderEpoch(1));
    replica.into()
}

/// Builds a partition with two-record batches from one producer, of which the first `durable` are visible.
fn partition(batches: i32, durable: i32) -> Partition {
    let mut partition = Partition::new(PartitionId::default(), LeaderEpoch(1));
    for number in 0..batches {
        let header = header(7, 0, number * 2, 2);
        let base_offset = partition.end();
        assert_eq!(
            partition.admit(&header, NewProducerPolicy::AtZero),
            Admission::Append { base_offset, leader_epoch: LeaderEpoch(1) }
        );
        partition.appended(&header, position(number as u64));
        partition.frozen(stamped(&batch(7, 0, number * 2, 2), base_offset), None, 100, TimestampMs(0));
    }
    partition.advance(Offset(i64::from(durable) * 2));
    partition
}

#[test]
fn nothing_above_the_high_watermark_is_read() {
    let partition = partition(3, 2);
    let mut batches = Vec::new();
    partition.read(Offset(0), usize::MAX, true, &mut batches).unwrap();
    assert_eq!(batches.len(), 2);
    assert_eq!(partition.read(Offset(4), usize::MAX, true, &mut batches), Ok(0));
    assert_eq!(partition.read(Offset(5), usize::MAX, true, &mut batches), Err(Reason::OffsetOutOfRange));
}

#[test]
fn a_batch_is_read_whole_even_when_it_is_too_large_or_entered_in_the_middle() {
    let partition = partition(3, 3);
    let mut batches = Vec::new();
    partition.read(Offset(3), 1, true, &mut batches).unwrap();
    assert_eq!(BatchHeader::parse(&batches[0]).unwrap().base_offset, Offset(2));
    assert_eq!(batches.len(), 1);
    assert_eq!(partition.read(Offset(3), 1, false, &mut batches), Ok(0));
}

#[test]
fn truncation_drops_whole_batches_and_what_was_known_of_their_producer() {
    let mut partition = partition(3, 3);
    let cut = partition.cut_at(Offset(3)).unwrap();
    assert_eq!(cut, Offset(2));
    partition.truncate(cut, position(9));
    assert_eq!((partition.end(), partition.high_watermark()), (Offset(2), Offset(2)));
    assert!(matches!(
        partition.admit(&header(7, 0, 0, 2), NewProducerPolicy::AtZero),
        Admission::Duplicate(_)
    ));
    assert_eq!(
        partition.admit(&header(7, 0, 2, 2), NewProducerPolicy::AtZero),
        Admission::Append { base_offset: Offset(2), leader_epoch: LeaderEpoch(1) }
    );
}

#[test]
fn truncation_reaches_batches_whose_group_has_not_left() {
    let mut partition = partition(1, 1);
    partition.appended(&header(7, 0, 2, 2), position(9));
    partition.appended(&header(7, 0, 4, 2), position(9));
    assert_eq!(partition.cut_at(Offset(5)), Some(Offset(4)));
    partition.truncate(Offset(4), position(9));
    let Admission::Duplicate(remembered) = partition.admit(&header(7, 0, 2, 2), NewProducerPolicy::AtZero)
    else {
        panic!("forgotten")
    };
    assert_eq!(remembered.base_offset, Offset(2));
    partition.frozen(stamped(&batch(7, 0, 2, 2), Offset(2)), None, 100, TimestampMs(0));
    assert_eq!(partition.tail().batches().count(), 2);
}

#[test]
fn truncation_cuts_a_compacted_segment_between_its_own_batches() {
    let mut partition = partition(3, 3);
    let extent = |revision| SegmentExtent {
        base: Offset(0),
        end: Offset(6),
        bytes: 4096,
        created: TimestampMs(0),
        max_timestamp: TimestampMs(0),
        revision,
        shared: None,
    };
    partition.settled(extent(0));
    partition.segments.close();
    assert_eq!(partition.cut_at(Offset(4)), Some(Offset(4)), "memory knows");
    assert_eq!(partition.locate(Offset(0)), Ok(Located::Tail));
    assert!(partition.compacted(&[extent(0)], extent(1), None));
    assert_eq!(partition.cut_at(Offset(4)), None, "only the segment does");
    assert_eq!(partition.locate(Offset(0)), Ok(Located::Segment(extent(1))), "memory has erased values");
}

#[test]
fn producers_outlive_their_records() {
    let mut partition = partition(3, 3);
    partition.move_log_start(Offset(6), position(9));
    assert_eq!(partition.tail().charged_bytes(), 0);
    assert!(matches!(
        partition.admit(&header(7, 0, 4, 2), NewProducerPolicy::AtZero),
        Admission::Duplicate(_)
    ));
    partition.truncate(partition.cut_at(Offset(6)).unwrap(), position(10));
    assert!(matches!(
        partition.admit(&header(7, 0, 4, 2), NewProducerPolicy::AtZero),
        Admission::Duplicate(_)
    ));
}

#[test]
fn finds_the_first_record_of_a_time() {
    let partition = partition(2, 2);
    let found = partition.find_timestamp(&Keyring::default(), TimestampMs(1_001), 1 << 20).unwrap();
    assert_eq!(found, Some((Offset(1), TimestampMs(1_001))));
    assert_eq!(partition.find_timestamp(&Keyring::default(), TimestampMs(5_000), 1 << 20), Ok(None));
}

/// Returns the extent of a segment that holds the batches of `partition` from `from` up to `end`.
fn extent(from: i64, end: i64) -> SegmentExtent {
    SegmentExtent {
        base: Offset(from),
        end: Offset(end),
        bytes: 100,
        created: TimestampMs(0),
        max_timestamp: TimestampMs(1_001),
        revision: 0,
        shared: None,
    }
}

/// Logs the state of a partition at `sequence`, durably.
fn log_state(partition: &mut Partition, sequence: u64) -> PartitionState {
    let (flushed_end, truncations) = (partition.flushed_end(), partition.truncations());
    partition.state_logging(position(sequence));
    let state = partition.state();
    partition.state_logged(position(sequence), flushed_end, truncations);
    state
}

#[test]
fn the_log_is_needed_from_the_oldest_batch_that_no_durable_state_covers() {
    let mut partition = partition(4, 4);
    assert_eq!(partition.oldest_needed_position(), Some(position(0)));
    partition.settled(extent(0, 4));
    assert_eq!(partition.oldest_needed_position(), Some(position(0)), "no log says so yet");
    partition.state_logging(position(10));
    assert_eq!(partition.oldest_needed_position(), Some(position(0)), "not durably");
    partition.state_logged(position(10), Offset(4), 0);
    assert_eq!(partition.oldest_needed_position(), Some(position(2)));
    partition.settled(extent(4, 8));
    log_state(&mut partition, 11);
    assert_eq!(partition.oldest_needed_position(), Some(position(11)));
}

#[test]
fn truncation_and_log_start_are_needed_until_a_later_state_covers_them() {
    let mut partition = partition(4, 4);
    partition.settled(extent(0, 8));
    log_state(&mut partition, 10);
    partition.truncate(Offset(6), position(11));
    partition.state_logging(position(12));
    partition.move_log_start(Offset(2), position(13));
    partition.state_logged(position(12), Offset(6), partition.truncations());
    assert_eq!(partition.oldest_needed_position(), Some(position(12)), "the truncation is logged");
    log_state(&mut partition, 20);
    assert_eq!(partition.oldest_needed_position(), Some(position(20)), "the log start too");
}

#[test]
fn batch_truncated_at_the_log_start_is_needed_until_a_later_state_ends_there() {
    let mut partition = partition(4, 4);
    partition.settled(extent(0, 4));
    log_state(&mut partition, 10);
    partition.move_log_start(Offset(5), position(11));
    partition.truncate(partition.cut_at(Offset(0)).unwrap(), position(12));
    assert_eq!((partition.log_start(), partition.end()), (Offset(5), Offset(5)));
    assert_eq!(
        partition.oldest_needed_position(),
        Some(position(2)),
        "the state does not reach as far as the cut"
    );
    assert_eq!(log_state(&mut partition, 20).flushed_end, Offset(5));
    assert_eq!(partition.oldest_needed_position(), Some(position(20)));
}

#[test]
fn state_logged_before_a_truncation_flushes_nothing_beyond_it() {
    let mut partition = partition(3, 3);
    partition.settled(extent(0, 6));
    partition.state_logging(position(10));
    partition.truncate(Offset(2), position(11));
    let header = header(7, 0, 2, 2);
    partition.appended(&header, position(12));
    partition.frozen(stamped(&batch(7, 0, 2, 2), Offset(2)), None, 100, TimestampMs(0));
    partition.advance(Offset(4));
    partition.state_logged(position(10), Offset(6), 0);
    partition.evict(position(99));
    let left: Vec<_> = partition.tail().batches().map(|batch| batch.base_offset).collect();
    assert_eq!(left, [Offset(0), Offset(2)], "what that state settled was cut");
}

#[test]
fn a_replayed_state_remembers_producers_epochs_and_log_start() {
    let mut partition = partition(4, 4);
    partition.move_log_start(Offset(3), position(9));
    partition.settled(extent(0, 8));
    let state = log_state(&mut partition, 10);
    let state = PartitionState::decode(&state.encode()).unwrap();
    let mut replayed = Partition::new(PartitionId::default(), LeaderEpoch(0));
    replayed.replayed_state(state, position(10));
    assert_eq!(
        (replayed.log_start(), replayed.end(), replayed.high_watermark()),
        (Offset(3), Offset(8), Offset(8))
    );
    assert_eq!((replayed.producers(), replayed.epochs()), (partition.producers(), partition.epochs()));
    assert_eq!(replayed.segments().extents(), partition.segments().extents());
    replayed.lead(LeaderEpoch(2));
    assert!(matches!(
        replayed.admit(&header(7, 0, 4, 2), NewProducerPolicy::AtZero),
        Admission::Duplicate(_)
    ));
    let next = Admission::Append { base_offset: Offset(8), leader_epoch: LeaderEpoch(2) };
    assert_eq!(replayed.admit(&header(7, 0, 8, 2), NewProducerPolicy::AtZero), next);
}

#[test]
fn only_durably_flushed_batches_are_evicted() {
    let mut partition = partition(4, 4);
    partition.settled(extent(0, 6));
    partition.evict(position(99));
    assert_eq!(partition.tail().batches().count(), 4);
    log_state(&mut partition, 10);
    partition.evict(position(1));
    assert_eq!((partition.tail().start(), partition.tail().charged_bytes()), (Some(Offset(4)), 200));
    partition.evict(position(99));
    assert_eq!(partition.tail().start(), Some(Offset(6)));
}

#[test]
fn state_of_a_damaged_replica_ends_where_its_records_do() {
    let mut replica = Partition::new_replica(PartitionId::METADATA);
    replica.replayed_epoch_start(LeaderEpoch(1), Offset(0), Voters::default(), position(1));
    replica.mark_damaged();
    replica.replayed_epoch_start(LeaderEpoch(2), Offset(5), Voters::default(), position(1));
    let state = replica.state();
    assert_eq!(state.epochs, [(LeaderEpoch(1), Offset(0))]);
    assert_eq!(PartitionState::decode(&state.encode()), Ok(state));
}

#[test]
fn damaged_replica_knows_its_batch_epochs_although_the_log_lost_their_starts() {
    let mut replica = Partition::new_replica(PartitionId::METADATA);
    let bytes = stamped(&batch(7, 0, 0, 2), Offset(0));
    replica.replayed(&header(7, 0, 0, 2), LeaderEpoch(1), bytes, 100, position(1));
    replica.mark_damaged();
    replica.follow();
    assert_eq!(
        replica.epochs().at(Offset(0)),
        Some(LeaderEpoch(1)),
        "it is put into the log again under that"
    );
    assert_eq!(replica.durable(), Position { epoch: LeaderEpoch(1), offset: Offset(2) });
}

#[test]
fn rest_of_a_damaged_replica_is_followed_by_the_next_epoch() {
    let mut replica = Partition::new_replica(PartitionId::METADATA);
    replica.replayed_epoch_start(LeaderEpoch(1), Offset(0), Voters::default(), position(1));
    replica.mark_damaged();
    let voters = Voters(vec![ReplicaId { node: NodeId(1), copy: 1 }]);
    replica.replayed_epoch_start(LeaderEpoch(2), Offset(5), voters.clone(), position(1));
    assert!(!replica.salvage().is_read_only && !replica.is_damaged());
    replica.epoch_started(LeaderEpoch(3), voters.clone(), true, position(2));
    let rows = [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(3), Offset(0))];
    assert_eq!(replica.epochs().rows(), rows);
    assert_eq!(replica.voters_of(LeaderEpoch(3)), voters, "other replicas never hear of the epoch before");
}

#[test]
fn voters_are_kept_once_however_many_epochs_they_elect() {
    let voters = |nodes: &[u32]| {
        Voters(nodes.iter().map(|&node| ReplicaId { node: NodeId(node), copy: 1 }).collect::<Vec<_>>())
    };
    let mut replica = Partition::new_replica(PartitionId::METADATA);
    for epoch in 1..=500 {
        replica.epoch_started(LeaderEpoch(epoch), voters(&[1, 2, 3]), false, position(1));
    }
    let state = replica.state();
    assert_eq!(state.replication.as_ref().map(|replication| replication.voters.len()), Some(1));
    assert!(
        (state.encode().len()..10_000).contains(&replica.state_bytes_max()),
        "{}",
        replica.state_bytes_max()
    );
    replica.epoch_started(LeaderEpoch(501), voters(&[1, 2]), false, position(2));
    assert_eq!(
        (replica.voters(), replica.voters_of(LeaderEpoch(501))),
        (Some(&voters(&[1, 2])), voters(&[1, 2]))
    );
    replica.cut(Position { epoch: LeaderEpoch(500), offset: Offset(0) }, position(3));
    assert_eq!(
        (replica.voters(), replica.voters_of(LeaderEpoch(500))),
        (Some(&voters(&[1, 2, 3])), Voters::default())
    );
}

#[test]
fn replica_forgets_the_epochs_of_deleted_records() {
    let mut replica = Partition::new_replica(PartitionId::METADATA);
    for number in 0..4 {
        let (epoch, base_offset) = (LeaderEpoch(number + 1), replica.end());
        replica.replayed_epoch_start(epoch, base_offset, Voters::default(), position(1));
        let bytes = stamped(&batch(7, 0, 2 * number, 2), base_offset);
        replica.replayed(&header(7, 0, 2 * number, 2), epoch, bytes, 100, position(1));
    }
    replica.move_log_start(Offset(5), position(2));
    assert_eq!(replica.epochs().rows(), [(LeaderEpoch(3), Offset(4)), (LeaderEpoch(4), Offset(6))]);
    assert_eq!(replica.shape().start, Position { epoch: LeaderEpoch(3), offset: Offset(5) });
    assert_eq!(replica.shape().end_position(), Position { epoch: LeaderEpoch(4), offset: Offset(8) });
}

#[test]
fn readers_are_shown_no_batch_without_a_record_for_them() {
    let keys: Vec<u8> = (0..4).collect();
    let mut builder = ringmain_wire::batch::BatchBuilder::new(ringmain_wire::batch::Codec::Lz4);
    for key in &keys {
        builder.append(TimestampMs(0), Some(core::slice::from_ref(key)), Some(b"value"), &[]);
    }
    let whole = stamped(&builder.finish().unwrap(), Offset(2));
    let reader = RecordReader::new(&whole, 1 << 20).unwrap();
    let mut halved = Vec::new();
    ringmain_wire::batch::retain(&reader, &[true, true, false, false], None, &mut halved).unwrap();
    let blank = |base, end| {
        Bytes::copy_from_slice(&ringmain_wire::batch::blank(Offset(base), Offset(end), LeaderEpoch(1)))
    };
    let last = stamped(&batch(1, 0, 0, 1), Offset(9));
    let batches = [blank(0, 2), halved.into(), blank(6, 9), last];
    let mut partition = Partition::new(PartitionId::default(), LeaderEpoch(1));
    for bytes in &batches {
        partition.appended(&BatchHeader::parse(bytes).unwrap(), position(1));
        partition.frozen(bytes.clone(), None, 100, TimestampMs(0));
    }
    partition.advance(Offset(10));
    let both = [&batches[1][..], &batches[3]].concat();
    for (offset, shown) in [(0, &both), (3, &both), (4, &batches[3].to_vec()), (7, &batches[3].to_vec())] {
        let mut found = Vec::new();
        let bytes = partition.read_records(Offset(offset), usize::MAX, true, &mut found);
        assert_eq!((bytes, &found.concat()), (Ok(shown.len()), shown), "from memory at {offset}");
        assert_eq!(partition.readable_bytes(Offset(offset), usize::MAX), shown.len());
        assert_eq!(with_records(batches.concat().into(), Offset(offset)), (shown.clone().into(), Offset(10)));
    }
    partition.truncate(Offset(9), position(2));
    assert_eq!(partition.readable_bytes(Offset(4), 1), 0);
}
