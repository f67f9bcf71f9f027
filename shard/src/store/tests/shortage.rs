//! Tests of full disks at the worst moments: during shutdown, and where even a removal needs space.

use super::*;
use crate::effect::WriteSync;
use crate::partition::testing::{batch, header};

/// Appends records and fails the first operation that matches `is_wanted` for lack of space.
fn refuse_room(node: &mut Node, is_wanted: impl Fn(FileToken, &FileOperation) -> bool) {
    for _ in 0..2_000 {
        let mut under_way = node.disk.under_way().iter();
        if let Some(position) = under_way.position(|(token, operation)| is_wanted(*token, operation)) {
            return node.fail(position, FileError::Full);
        }
        if node.produce(partition_id(0, 0), 2, 1_000).is_err() {
            node.step();
        }
        node.step();
    }
    panic!("nothing of that kind is done");
}

fn is_removed(operation: &FileOperation) -> bool {
    matches!(operation, FileOperation::Remove { .. })
}

#[test]
fn space_to_remove_a_half_created_log_file_is_waited_for() {
    let mut node = Node::new(flush_config(), 31);
    let is_prepared = tokens::prepares;
    for _ in 0..2 {
        refuse_room(&mut node, |token, operation| is_prepared(token) && !is_removed(operation));
        for _ in 0..2 {
            refuse_room(&mut node, |token, operation| is_prepared(token) && is_removed(operation));
            node.pass(1_000);
        }
        assert_eq!(node.stopped, None);
        assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Err(Reason::DiskFull));
        node.check_crash();
        fill(&mut node, 100);
        node.rest(5);
        node.check_at_rest();
    }
}

#[test]
fn metadata_changes_fit_however_late_the_next_log_file_finds_the_disk_full() {
    let position = |node: &Node, is_prepared: bool| {
        node.disk.under_way().iter().position(|(token, _)| tokens::prepares(*token) == is_prepared)
    };
    for batches_max in 1..=40 {
        let mut node = Node::new(flush_config(), 43);
        let mut config = store_config(Generation(1), &flush_config());
        (config.commit.first_file_bytes, config.commit.file_bytes) = (128 << 10, 128 << 10);
        config.commit.log_bytes_max = 2 << 20;
        node.store = Store::new(config, Vec::new());
        node.store.create(PartitionId::METADATA);
        node.pass(1);
        node.rest(1);
        for _ in 0..batches_max {
            if node.store.has_capacity_for(1_000) {
                node.produce(partition_id(0, 0), 1, 900).unwrap();
            }
            while let Some(other) = position(&node, false) {
                node.complete(other);
            }
        }
        node.fail(position(&node, true).unwrap(), FileError::Full);
        assert_eq!(node.produce(partition_id(0, 0), 1, 900), Err(Reason::DiskFull));
        let outcome =
            node.store.produce(PartitionId::METADATA, &header(7, 0, 0, 1), &batch(7, 0, 0, 1), None, None);
        assert_eq!(outcome, ProduceOutcome::Waiting, "after {batches_max} batches");
    }
}

#[test]
fn space_to_remove_obsolete_files_is_waited_for() {
    let mut node = Node::new(flush_config(), 32);
    fill_partition(&mut node, partition_id(1, 0), 20);
    node.rest(1);
    node.remove(partition_id(1, 0));
    node.disk.put(RESERVE);
    refuse_room(&mut node, |token, operation| {
        token == StoreToken::Remove.encode() && !matches!(operation, FileOperation::SyncDirectory { .. })
    });
    assert_eq!(node.stopped, None);
    node.rest(5);
    let directory = partition_directory(partition_id(1, 0));
    assert!(node.disk.paths().all(|path| !path.starts_with(&directory) && path != RESERVE));
    node.check_at_rest();
}

#[test]
fn batch_after_one_refused_for_space_gets_no_sequence_error() {
    let mut node = Node::new(flush_config(), 41);
    let id = partition_id(1, 0);
    node.store.create(id);
    let send = |node: &mut Node, sequence| {
        let batch = batch(7, 0, sequence, 1);
        node.store.produce(id, &header(7, 0, sequence, 1), &batch, None, None)
    };
    assert_eq!(send(&mut node, 0), ProduceOutcome::Waiting);
    node.pass(1);
    node.rest(1);
    let is_log_file = |token, _: &FileOperation| tokens::prepares(token);
    let is_group = |_, operation: &FileOperation| is_group(operation);
    for lacks_room in [&is_log_file as &dyn Fn(FileToken, &FileOperation) -> bool, &is_group] {
        refuse_room(&mut node, lacks_room);
        assert!(node.store.lacks_disk_space());
        for sequence in [1, 2] {
            let refused = ProduceOutcome::Refused(Reason::DiskFull);
            assert_eq!(send(&mut node, sequence), refused, "{sequence}");
        }
        assert!(matches!(send(&mut node, 0), ProduceOutcome::Duplicate(_)), "it is there");
        node.rest(5);
    }
    assert_eq!(send(&mut node, 2), ProduceOutcome::Refused(Reason::OutOfOrderSequence));
    assert_eq!([1, 2].map(|sequence| send(&mut node, sequence)), [ProduceOutcome::Waiting; 2]);
}

#[test]
fn disk_is_no_longer_full_once_the_data_that_did_not_fit_is_deleted() {
    let mut node = Node::new(flush_config(), 40);
    refuse_room(&mut node, |token, operation| {
        token == StoreToken::Flush(0).encode() && matches!(operation, FileOperation::Write { .. })
    });
    assert!(node.store.is_disk_full());
    node.remove(partition_id(0, 0));
    node.rest(5);
    assert!(!node.store.is_disk_full());
}

/// Returns whether the operation writes a commit group. Only those use durable writes.
fn is_group(operation: &FileOperation) -> bool {
    matches!(operation, FileOperation::Write { sync: WriteSync::Durable, .. })
}

#[test]
fn space_to_overwrite_a_log_file_is_waited_for() {
    let mut node = Node::new(flush_config(), 36);
    fill(&mut node, 20);
    for _ in 0..3 {
        node.disk.put(RESERVE);
        refuse_room(&mut node, |_, operation| is_group(operation));
        assert!(node.store.is_log_stalled());
        node.check_crash();
        node.rest(2);
        assert_eq!((node.store.is_log_stalled(), &node.stopped), (false, &None));
        assert!(node.disk.paths().all(|path| path != RESERVE), "its room was kept for this");
        fill(&mut node, 20);
    }
    node.rest(5);
    node.check_at_rest();
}

#[test]
fn released_reserve_is_left_to_deletions_until_it_is_restored() {
    let mut node = Node::new(flush_config(), 41);
    node.store.set_reserved_space(ReservedSpace { has_reserve_file: true, first_log_file: None });
    fill(&mut node, 20);
    node.disk.put(RESERVE);
    refuse_room(&mut node, |_, operation| is_group(operation));
    assert!(node.store.poll_reserve_released() && !node.store.poll_reserve_released(), "it is told once");
    node.rest(3);
    assert_eq!((node.store.is_log_stalled(), node.store.is_disk_full()), (false, true));
    let used_bytes = node.disk.used_bytes();
    assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Err(Reason::DiskFull));
    node.remove(partition_id(1, 0));
    node.rest(3);
    assert!(node.disk.used_bytes() <= used_bytes);
    assert!(!node.disk.has_directory(&partition_directory(partition_id(1, 0))));
    node.disk.put(RESERVE);
    node.rest(3);
    assert!(!node.store.is_disk_full());
    fill(&mut node, 20);
    node.rest(5);
    node.check_at_rest();
}

#[test]
fn shard_does_not_use_the_reserve_that_another_released() {
    let mut node = Node::new(flush_config(), 42);
    fill(&mut node, 20);
    node.store.note_reserve_released(node.now.mono);
    assert!(!node.store.is_disk_full(), "nobody would say that there is room again");
    node.store.set_reserved_space(ReservedSpace { has_reserve_file: true, first_log_file: None });
    node.store.note_reserve_released(node.now.mono);
    assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Err(Reason::DiskFull));
    assert!(!node.store.poll_reserve_released(), "who has heard of it does not pass it on");
    node.disk.put(RESERVE);
    node.rest(3);
    assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Ok(()));
}

#[test]
fn no_request_waits_long_for_space_to_overwrite_a_log_file() {
    let mut node = Node::new(flush_config(), 38);
    refuse_room(&mut node, |_, operation| is_group(operation));
    for second in 1..=6 {
        assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Err(Reason::DiskFull));
        node.pass(1_000);
        assert_eq!(node.timed_out > 0, second >= 5, "after {second} s");
        refuse_room(&mut node, |_, operation| is_group(operation));
    }
    node.rest(5);
    node.check_at_rest();
}

#[test]
fn requests_queued_before_a_restart_detects_the_full_disk_do_not_wait_long() {
    let mut node = Node::new(flush_config(), 39);
    node.disk.bytes_max = 0;
    assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Ok(()));
    node.rest(3);
    assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Err(Reason::DiskFull));
    assert_eq!(node.timed_out, 0);
    node.rest(3);
    assert_eq!(node.timed_out, 1);
    node.disk.bytes_max = usize::MAX;
    node.rest(5);
    node.check_at_rest();
}

#[test]
fn store_that_closes_without_space_for_a_group_leaves_it_to_the_next_run() {
    let mut node = Node::new(flush_config(), 37);
    fill(&mut node, 20);
    refuse_room(&mut node, |_, operation| is_group(operation));
    node.store.close();
    assert!(!node.store.is_drained());
    node.store.abandon_leftovers();
    node.pass(1);
    assert_eq!((node.store.is_drained(), node.store.leaves_log_unfinished()), (true, true));
    assert_eq!(node.stopped, None, "a full disk is no failure");
    node.crash(true);
    node.rest(5);
    node.check_at_rest();
}

/// Creates a store on a full disk whose log accepts nothing more, with a pending entry that no request waits for.
fn wedged() -> Node {
    let mut node = Node::new(flush_config(), 33);
    fill(&mut node, 3);
    node.rest(1);
    node.disk.bytes_max = 0;
    for offset in 1..100 {
        if node.store.commit.waits_for_file() {
            return node;
        }
        node.let_go(partition_id(0, 0), Offset(1 + offset % 2));
        for _ in 0..50 {
            node.step();
        }
    }
    panic!("there is always room");
}

fn end(mut node: Node) -> Node {
    node.store.close();
    node.store.abandon_leftovers();
    node.rest(10);
    node.store.abandon_leftovers();
    node.rest(10);
    assert_eq!(node.stopped, None);
    assert!(node.store.is_drained(), "it waits for room");
    node.check_crash();
    node
}

#[test]
fn store_that_closes_on_a_full_disk_abandons_entries_without_a_waiter() {
    let mut node = end(wedged());
    node.disk.bytes_max = usize::MAX;
    node.crash(true);
    node.rest(1);
    node.check_at_rest();
}

#[test]
fn relaxed_records_are_synced_even_if_pending_entries_are_abandoned() {
    let mut node = Node::new(flush_config(), 34);
    fill(&mut node, 1);
    node.rest(1);
    let relaxed = partition_id(2, 0);
    let shown = |node: &Node| node.store.partition(relaxed).unwrap().high_watermark();
    while !node.store.commit.waits_for_file() {
        node.produce(relaxed, 1, 1_000).unwrap();
        let is_group = |token| matches!(StoreToken::decode(token), StoreToken::Group(_));
        while let Some(index) = node.disk.under_way().iter().position(|(token, _)| is_group(*token)) {
            node.complete(index);
        }
    }
    let is_prepared = |(token, _): &(FileToken, FileOperation)| tokens::prepares(*token);
    let index = node.disk.under_way().iter().position(is_prepared).expect("a file is being made");
    node.fail(index, FileError::Full);
    let before = shown(&node);
    assert!(before > Offset(5), "{before}");
    node.store.abandon();
    assert_eq!(node.produce(relaxed, 1, 10), Err(Reason::ShuttingDown));
    node.rest(1);
    node.store.close();
    node.rest(1);
    assert!(node.store.is_drained());
    node.crash(true);
    assert!(shown(&node) >= before, "{before} were acknowledged, {} are left", shown(&node));
}

#[test]
fn producer_states_never_use_the_space_needed_to_truncate_the_log() {
    let mut node = Node::new(flush_config(), 35);
    let mut refused = 0;
    for number in 0..6_000_u32 {
        let id = PartitionId::new(TopicId([7; 16]), PartitionIndex(number % 12 * 3));
        while let Err(code) = node.produce_as_new(id) {
            assert_eq!(code, Reason::OverBudget);
            refused += 1;
            assert!(refused < 100_000, "batch {number} finds room");
            node.pass(1);
            node.step();
        }
    }
    node.rest(5);
    // Some producers have arrived since the last flush cycle, and are evicted in the next one.
    let states_bytes: usize = node.store.partitions().map(Partition::state_bytes_max).sum();
    assert!(states_bytes as u64 <= node.store.log_bytes_max() / 4, "{states_bytes}");
    node.check_at_rest();
    node.check_crash();
}
