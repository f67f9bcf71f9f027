//! Tests of which clock timestamps the records, and of the consequences.

use ringmain_wal::names::index_file_name;
use ringmain_wal::segment::Index;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, TimestampType, stamp_max_timestamp};
use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence, TimestampMs};

use super::limits::flush_config;
use super::node::{Node, PRODUCERS_BEHIND_MS};
use super::{fill_partition, partition_id};
use crate::store::*;

/// Returns a partition whose batches get their append time.
fn appended() -> PartitionId {
    partition_id(1, 0)
}

/// Returns a partition whose batches keep the producer's timestamps.
fn created() -> PartitionId {
    partition_id(0, 0)
}

#[test]
fn the_time_of_an_append_is_found_in_memory_in_segments_and_after_a_crash() {
    let mut node = Node::new(flush_config(), 5);
    node.pass(1_000);
    let early = node.now().wall;
    fill_partition(&mut node, appended(), 60);
    fill_partition(&mut node, created(), 60);
    node.rest(1);
    node.pass(5_000);
    let late = node.now().wall;
    let first_late = node.store.partition(appended()).unwrap().end();
    fill_partition(&mut node, appended(), 60);
    node.rest(1);
    let partition = node.store.partition(appended()).unwrap();
    assert!(!partition.segments().extents().is_empty() && partition.tail().start().is_some(), "both");
    for crashes in 0..3 {
        assert_eq!(node.find_time(appended(), early), Some((Offset(0), early)), "{crashes} crashes");
        assert_eq!(node.find_time(appended(), TimestampMs(early.get() + 1)), Some((first_late, late)));
        assert_eq!(node.find_time(appended(), TimestampMs(late.get() + 1)), None);
        let sent_at = TimestampMs(early.get() - PRODUCERS_BEHIND_MS);
        assert_eq!(node.find_time(created(), sent_at), Some((Offset(0), sent_at)));
        assert_eq!(node.find_time(created(), TimestampMs(sent_at.get() + 1)), None);
        node.check_at_rest();
        node.crash(crashes == 1);
        node.rest(1);
    }
    for batch in node.read(appended()) {
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(header.timestamp_type(), TimestampType::LogAppendTime);
        assert_eq!(header.base_timestamp.get(), header.max_timestamp.get() - PRODUCERS_BEHIND_MS);
    }
}

#[test]
fn a_batch_sent_again_later_keeps_the_time_of_its_first_append() {
    let mut node = Node::new(flush_config(), 6);
    let first_at = node.now().wall;
    node.produce(appended(), 2, 10).unwrap();
    node.rest(1);
    node.pass(1_000);
    // Resend the batch as its producer sent it; only the header matters.
    let stored = node.read(appended()).concat();
    let header = BatchHeader::parse(&stored).unwrap();
    let outcome = node.store.produce(appended(), &header, &stored, Some(node.now().wall), None);
    let ProduceOutcome::Duplicate(Appended { base_offset, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(base_offset, Offset(0));
    node.rest(1);
    assert_eq!(node.find_time(appended(), TimestampMs(0)), Some((Offset(0), first_at)));
    node.check_at_rest();
}

#[test]
fn records_age_from_their_append_on() {
    let mut node = Node::new(flush_config(), 7);
    for id in [created(), appended()] {
        node.produce(id, 2, 10).unwrap();
        let limits = PartitionLimits { retention_ms: Some(600_000), ..PartitionLimits::default() };
        node.store.set_limits(id, limits);
    }
    let log_start = |node: &Node, id| node.store.partition(id).unwrap().log_start();
    node.rest(100);
    assert_eq!(log_start(&node, created()), Offset(2), "an hour old when it came");
    assert_eq!(log_start(&node, appended()), Offset(0));
    node.pass(700_000);
    node.rest(100);
    assert_eq!(log_start(&node, appended()), Offset(2));
}

/// Sets the partition's retention to ten minutes, and returns its log start after `milliseconds`.
fn log_start_after(node: &mut Node, id: PartitionId, milliseconds: u64) -> Offset {
    let limits = PartitionLimits { retention_ms: Some(600_000), ..PartitionLimits::default() };
    node.store.set_limits(id, limits);
    node.pass(milliseconds);
    // Retention's decision is written in the next iteration.
    node.pass(0);
    node.rest(0);
    node.store.partition(id).unwrap().log_start()
}

#[test]
fn record_with_a_future_timestamp_expires_with_those_that_arrived_with_it() {
    let mut node = Node::new(flush_config(), 8);
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(node.now().wall.get() + 604_800_000), None, Some(b"ahead"), &[]);
    let batch = builder.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    node.store.create(created());
    assert_eq!(node.store.produce(created(), &header, &batch, None, None), ProduceOutcome::Waiting);
    node.pass(0);
    node.rest(0);
    assert_eq!(log_start_after(&mut node, created(), 590_000), Offset(0));
    assert_eq!(log_start_after(&mut node, created(), 50_000), Offset(1));
}

#[test]
fn a_clock_jump_before_the_first_retention_check_is_not_trusted() {
    let mut node = Node::new(flush_config(), 9);
    node.produce(appended(), 2, 10).unwrap();
    node.pass(0);
    node.rest(0);
    node.set_clock(30 * 24 * 3_600_000);
    assert_eq!(log_start_after(&mut node, appended(), 40_000), Offset(0));
    assert_eq!(node.store.held_back().map(|held_back| held_back.partitions), Some(1));
}

#[test]
fn records_that_a_clock_jump_would_expire_stay_for_an_hour_and_it_is_reported() {
    const MONTH_MS: i64 = 30 * 24 * 3_600_000;
    let mut node = Node::new(flush_config(), 9);
    node.produce(appended(), 2, 10).unwrap();
    assert_eq!(log_start_after(&mut node, appended(), 40_000), Offset(0));
    node.set_clock(MONTH_MS);
    assert_eq!(log_start_after(&mut node, appended(), 40_000), Offset(0));
    let held_back = node.store.held_back().unwrap();
    assert_eq!((held_back.ahead.as_millis(), held_back.partitions), (MONTH_MS as u128, 1));
    node.set_clock(-MONTH_MS);
    assert_eq!(log_start_after(&mut node, appended(), 40_000), Offset(0));
    assert_eq!(node.store.held_back(), None, "it was put right");
    node.set_clock(MONTH_MS);
    node.pass(40_000);
    node.produce(appended(), 2, 10).unwrap();
    node.pass(0);
    node.rest(0);
    assert_eq!(log_start_after(&mut node, appended(), 3_600_000), Offset(4), "nobody put it right");
    assert_eq!(node.store.held_back(), None);
}

/// Appends a batch of two current records whose header has no timestamp. Some producers send such batches, and brokers stored them
/// unchanged before they began to correct the header.
fn append_open(node: &mut Node, id: PartitionId) {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..2 {
        builder.append(node.now().wall, None, Some(&[7; 1_000]), &[]);
    }
    let end = node.store.partition(id).unwrap().end();
    builder.set_producer(ProducerId(1_000 + end.get()), ProducerEpoch(0), ProducerSequence(0));
    let mut batch = builder.finish().unwrap().to_vec();
    stamp_max_timestamp(&mut batch, TimestampMs(-1));
    while node.append(id, batch.clone().into(), (2, 1_000)).is_err() {
        node.rest(1);
    }
    node.step();
}

/// Replaces the index files with those that older versions wrote, which took timestamps from batch headers.
fn forget_times_of_records(node: &mut Node, id: PartitionId) {
    for extent in node.store.partition(id).unwrap().segments().extents().to_vec() {
        let path = index_file_name(id, extent.name());
        let Some(file) = node.disk.read(&path) else { continue };
        let (index, footer) = Index::decode(file).unwrap();
        let behind = index.encode(footer).iter().rposition(|&byte| byte != 0).unwrap();
        node.disk.flip(&path, behind);
        assert!(!Index::has_record_timestamps(node.disk.read(&path).unwrap()));
    }
}

#[test]
fn records_without_a_header_timestamp_are_found_and_retained_while_young() {
    let mut node = Node::new(flush_config(), 10);
    node.holds_inspections = true;
    // These records are an hour old, so the segments appear to be as well.
    fill_partition(&mut node, created(), 30);
    (0..30).for_each(|_| append_open(&mut node, created()));
    node.pass(500_000);
    let (late, first_late) = (node.now().wall, node.store.partition(created()).unwrap().end());
    fill_partition(&mut node, created(), 1);
    (0..60).for_each(|_| append_open(&mut node, created()));
    node.rest(1);
    let first_late = Offset(first_late.get() + 2);
    for has_index_files in [false, true] {
        node.crash(false);
        assert!(node.store.partition(created()).unwrap().segments().extents().len() > 5);
        assert_eq!(node.find_time(created(), late), Some((first_late, late)), "{has_index_files}");
        assert_eq!(node.find_time(created(), TimestampMs(late.get() + 1)), None);
        node.holds_inspections = false;
        node.rest(1);
        if !has_index_files {
            forget_times_of_records(&mut node, created());
        }
    }
    let log_start = log_start_after(&mut node, created(), 40_000);
    assert!(log_start <= Offset(60), "those from {log_start} on are not ten minutes old");
    let log_start = log_start_after(&mut node, created(), 100_000);
    assert!((Offset(60)..=first_late).contains(&log_start), "{log_start} of {first_late}");
}
