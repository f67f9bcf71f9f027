//! Tests of compactions that stall, race with removals, or end with the process: files are replaced atomically.

use ringmain_wal::state::{PartitionState, ReplicationState, Voters};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordReader, stamp};

use super::node::KEYED;
use super::*;

/// A key that is deleted and never written again.
const DELETED: &[u8] = b"deleted";

fn id() -> PartitionId {
    partition_id(KEYED as u8, 0)
}

fn bytes(node: &Node) -> u64 {
    node.store.partition(id()).unwrap().segments().bytes()
}

/// Resets a damaged replica and refills it, as its leader would.
pub(super) fn fill_again(node: &mut Node, id: PartitionId) {
    let (epoch, replication) = (LeaderEpoch(100), Some(ReplicationState::default()));
    let state = PartitionState { replication, ..PartitionState::default() };
    let mut effects: Effects<()> = Vec::new();
    node.store.restart(id, state, &mut effects).unwrap();
    assert!(effects.is_empty(), "nobody reads it");
    node.store.begin_epoch(id, epoch, Voters::default(), false).unwrap();
    for offset in 0..240_i64 {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(node.now().wall, Some(&[offset as u8 % 9]), Some(&[7; 1_000]), &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        stamp(&mut batch, Offset(offset), epoch);
        let header = BatchHeader::parse(&batch).unwrap();
        while node.store.append_as_follower(id, &header, &batch).is_err() {
            node.rest(1);
        }
        node.pass(1);
        node.store.commit(id, header.next_offset());
    }
    node.rest(5);
}

#[test]
fn a_partition_is_compacted_down_to_its_keys_and_opens_so_again() {
    let mut node = Node::new(flush_config(), 41);
    fill_partition(&mut node, id(), 300);
    node.rest(20);
    let counters = node.store.counters();
    assert!(counters.compactions > 0 && counters.compacted_away_bytes > 300_000, "{counters:?}");
    let open = node.store.partition(id()).unwrap().segments().open().map_or(0, |open| open.bytes);
    assert!(
        bytes(&node) < open + 15_000,
        "nine keys of 1,000 bytes and their headers are left: {}",
        bytes(&node)
    );
    assert!(node.store.partition(id()).unwrap().segments().extents().len() <= 3);
    node.check_at_rest();
    for loses_power in [true, false] {
        node.crash(loses_power);
        assert!(node.store.partition(id()).unwrap().segments().extents()[0].revision > 0);
        node.rest(20);
        node.check_at_rest();
    }
}

#[test]
fn power_loss_leaves_either_the_old_segments_or_the_new_one() {
    let mut node = Node::new(flush_config(), 42);
    node.holds_compactions = true;
    fill_partition(&mut node, id(), 120);
    node.rest(3);
    node.holds_compactions = false;
    let before = bytes(&node);
    while node.step() {
        node.check_crash();
    }
    node.rest(3);
    assert!(bytes(&node) < before / 2);
    node.check_at_rest();
}

#[test]
fn compaction_inputs_are_removed_only_after_it_ends() {
    for removes_partition in [false, true] {
        let mut node = Node::new(flush_config(), 43);
        node.holds_compactions = true;
        fill_partition(&mut node, id(), 200);
        node.rest(1);
        let first = node.store.partition(id()).unwrap().segments().extents()[0];
        assert!(node.store.compaction.works_on(id(), Some(first.base)));
        if removes_partition {
            node.remove(id());
        } else {
            node.move_log_start(id(), first.end);
        }
        node.rest(1);
        let path = segment_file_name(id(), first.name());
        assert!(node.disk.read(&path).is_some(), "it is being read");
        node.holds_compactions = false;
        node.step();
        node.rest(5);
        assert_eq!(node.disk.read(&path), None);
        let left = node.disk.paths().filter(|path| path.starts_with(&partition_directory(id()))).count();
        assert_eq!(left == 0, removes_partition);
        node.check_at_rest();
    }
}

#[test]
fn a_full_disk_leaves_what_was_there_and_is_tried_again() {
    let mut node = Node::new(flush_config(), 44);
    node.holds_compactions = true;
    fill_partition(&mut node, id(), 120);
    node.rest(1);
    let before = bytes(&node);
    let is_write = |operation: &FileOperation| matches!(operation, FileOperation::Write { file, .. } if file.0 == 7 << 28 | 3);
    loop {
        let index = node.disk.under_way().iter().position(|(token, _)| token.0 == 14 << 60 | 2).unwrap();
        if is_write(&node.disk.under_way()[index].1) {
            node.fail(index, FileError::Full);
            break;
        }
        node.complete(index);
    }
    node.holds_compactions = false;
    node.rest(1);
    assert_eq!((node.store.counters().compactions_failed, bytes(&node)), (1, before));
    let begun = node.disk.paths().filter(|path| path.ends_with(".1.log")).count();
    assert_eq!(begun, 0, "what was begun is removed");
    node.rest(100);
    assert!(bytes(&node) < before / 2);
    node.check_at_rest();
}

#[test]
fn topic_that_disables_compaction_loses_no_records_to_the_running_one() {
    let mut node = Node::new(flush_config(), 47);
    node.holds_compactions = true;
    fill_partition(&mut node, id(), 120);
    node.rest(1);
    assert!(node.store.compaction.works_on(id(), None));
    let before = bytes(&node);
    node.store.set_limits(id(), PartitionLimits::default());
    node.holds_compactions = false;
    node.rest(5);
    assert!(!node.store.compaction.works_on(id(), None));
    assert!(bytes(&node) >= before);
    node.check_at_rest();
}

#[test]
fn damaged_replica_reports_it_and_is_compacted_again_after_a_reset() {
    let mut node = Node::new(flush_config(), 48);
    node.refuses_inspections = true;
    node.holds_compactions = true;
    fill_partition(&mut node, id(), 120);
    node.rest(1);
    let first = node.store.partition(id()).unwrap().segments().extents()[0];
    node.disk.flip(&segment_file_name(id(), first.name()), 70);
    node.holds_compactions = false;
    node.rest(5);
    assert_eq!((node.store.poll_damaged(), node.store.segments_unserved()), (Some(id()), 1));
    let counters = node.store.counters();
    assert_eq!((counters.compactions, counters.compactions_failed), (0, 1));
    fill_again(&mut node, id());
    assert!(node.store.counters().compactions > 0);
}

/// Returns whether the tombstone of the deleted key is present.
fn has_deletion(node: &mut Node) -> bool {
    let read = node.read(id()).concat();
    let mut batches = Batches::new(&read).map(|batch| batch.unwrap().1);
    batches.any(|batch| {
        let reader = RecordReader::new(batch, 1 << 20).unwrap();
        reader.records().any(|record| record.unwrap().key == Some(DELETED))
    })
}

#[test]
fn tombstone_stays_if_a_replica_is_reset_during_its_removal() {
    for starts_over in [false, true] {
        let mut node = Node::new(flush_config(), 45);
        let compaction =
            CompactionLimits { dirty_parts: 0, delete_retention_ms: 1_000, ..CompactionLimits::default() };
        let defaults = PartitionLimits::default();
        let compacted = PartitionLimits { segment_bytes: 30_000, compaction: Some(compaction), ..defaults };
        node.store.create(id());
        node.store.set_limits(id(), compacted);
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(node.now().wall, Some(DELETED), None, &[]);
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(node.store.produce(id(), &header, &batch, None, None), ProduceOutcome::Waiting);
        fill_partition(&mut node, id(), 100);
        node.rest(5);
        assert!(node.store.partition(id()).unwrap().segments().compacted_upto() > Offset::ZERO);
        assert!(has_deletion(&mut node), "its time begins when it is first met");

        // The tombstone has expired by the time the next compaction starts, and all replicas have it.
        node.store.set_limits(id(), PartitionLimits { compaction: None, ..compacted });
        fill_partition(&mut node, id(), 60);
        node.rest(1);
        node.pass(2_000);
        node.store.create_replica(id());
        let end = node.store.partition(id()).unwrap().end();
        node.store.note_fully_replicated(id(), end);
        node.store.set_limits(id(), compacted);
        node.holds_compactions = true;
        node.rest(1);
        assert!(node.store.compaction.works_on(id(), None));
        let compactions = node.store.counters().compactions;
        if starts_over {
            node.store.note_fully_replicated(id(), Offset::ZERO);
        }
        node.holds_compactions = false;
        node.rest(5);
        assert!(node.store.counters().compactions > compactions);
        assert_eq!(has_deletion(&mut node), starts_over);
    }
}
