//! Tests of records with relaxed durability: they are visible and acknowledged once written, and synced later.

use ringmain_wal::state::Voters;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec};

use super::node::RELAXED;
use super::*;
use crate::effect::WriteSync;

fn relaxed() -> PartitionId {
    partition_id(2, 0)
}

fn is_sync(operation: &FileOperation) -> bool {
    matches!(operation, FileOperation::Sync { .. })
}

/// Completes all operations in flight except syncs.
fn write_out(node: &mut Node) {
    while let Some(position) = node.disk.under_way().iter().position(|(_, operation)| !is_sync(operation)) {
        node.complete(position);
    }
}

/// A node whose log is ready.
fn ready() -> Node {
    let mut node = Node::new(flush_config(), 8);
    node.produce(partition_id(0, 0), 1, 10).unwrap();
    node.rest(1);
    node
}

fn marks(node: &Node, id: PartitionId) -> (Offset, Offset) {
    let partition = node.store.partition(id).unwrap();
    (partition.high_watermark(), partition.end())
}

#[test]
fn relaxed_records_are_visible_when_written_and_synced_in_time() {
    let mut node = ready();
    node.produce(relaxed(), 2, 10).unwrap();
    assert_eq!(marks(&node, relaxed()), (Offset(0), Offset(2)), "not before");
    write_out(&mut node);
    assert_eq!(marks(&node, relaxed()), (Offset(2), Offset(2)));
    assert!(node.disk.under_way().is_empty(), "nobody waits for a sync");
    node.pass(RELAXED.within_ns / 1_000_000);
    assert!(node.disk.under_way().iter().any(|(_, operation)| is_sync(operation)), "now it is time");
    node.rest(1);
    assert_eq!(node.store.counters().log_syncs, 1);
    node.crash(true);
    assert_eq!(marks(&node, relaxed()), (Offset(2), Offset(2)));
}

#[test]
fn durable_write_after_relaxed_records_waits_for_their_sync() {
    let mut node = ready();
    node.produce(relaxed(), 2, 10).unwrap();
    node.produce(partition_id(0, 0), 1, 10).unwrap();
    write_out(&mut node);
    assert_eq!(marks(&node, relaxed()), (Offset(2), Offset(2)));
    assert_eq!(marks(&node, partition_id(0, 0)), (Offset(1), Offset(2)), "written, not synced");
    assert!(node.step());
    assert_eq!(marks(&node, partition_id(0, 0)), (Offset(2), Offset(2)));
    node.crash(true);
    node.check_at_rest();
}

#[test]
fn later_flush_setting_exposes_nothing_ahead_of_earlier_records() {
    let mut node = ready();
    let id = partition_id(0, 0);
    let limits = |flush| PartitionLimits { flush, ..PartitionLimits::default() };
    node.produce(relaxed(), 2, 10).unwrap();
    node.produce(id, 1, 10).unwrap();
    node.store.set_limits(id, limits(Some(RELAXED)));
    node.produce(id, 1, 10).unwrap();
    write_out(&mut node);
    assert_eq!(marks(&node, id), (Offset(1), Offset(3)), "the one before it is not synced");
    node.rest(1);
    assert_eq!(marks(&node, id), (Offset(3), Offset(3)));
    node.produce(id, 1, 10).unwrap();
    write_out(&mut node);
    assert_eq!(marks(&node, id), (Offset(4), Offset(4)));
}

#[test]
fn a_sync_of_the_log_that_fails_stops_the_store() {
    let mut node = ready();
    node.produce(relaxed(), 2, 10).unwrap();
    write_out(&mut node);
    node.pass(RELAXED.within_ns / 1_000_000);
    let index = node.disk.under_way().iter().position(|(_, operation)| is_sync(operation)).unwrap();
    node.fail(index, FileError::Failed(5));
    let Some(StopReason::StorageFailed { message }) = &node.stopped else { panic!("it goes on") };
    assert!(message.starts_with("sync of logs/0000000001-"), "{message}");
    assert!(message.ends_with(".log failed: Input/output error (os error 5)"), "{message}");
}

#[test]
fn no_sync_is_deferred_where_replicas_remove_tombstones() {
    let mut node = ready();
    let id = partition_id(2, 1);
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1), Some(b"key"), Some(b"value"), &[]);
    let batch = builder.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    node.store.create_replica(id);
    node.store.begin_epoch(id, LeaderEpoch(1), Voters::default(), true).unwrap();
    node.pass(1);
    node.rest(1);
    let is_synced = |(_, operation): &(FileToken, FileOperation)| {
        matches!(operation, FileOperation::Write { sync: WriteSync::Durable, .. })
    };
    for compaction in [None, Some(CompactionLimits::default())] {
        let limits = PartitionLimits { flush: Some(RELAXED), compaction, ..PartitionLimits::default() };
        node.store.set_limits(id, limits);
        for leads in [true, false] {
            let base_offset = node.store.partition(id).unwrap().end();
            if leads {
                let outcome = node.store.produce(id, &header, &batch, None, None);
                assert_eq!(outcome, ProduceOutcome::Waiting);
            } else {
                let header = BatchHeader { base_offset, ..header };
                assert_eq!(node.store.append_as_follower(id, &header, &batch), Ok(()));
            }
            node.pass(0);
            let writes = node.disk.under_way();
            // Before its first unsynced batch, a replica logs durably that it has such.
            let needs_sync = compaction.is_some() || base_offset == Offset::ZERO;
            assert_eq!(writes.iter().any(is_synced), needs_sync, "leads: {leads}, {writes:?}");
            node.rest(1);
            node.store.commit(id, base_offset.plus(1));
        }
    }
}
