//! Tests of a partition whose files or directories vanish or become unusable: it becomes read-only, and all others continue.

use super::*;

const EACCES: FileError = FileError::Failed(13);
/// The error for a directory that another filesystem is mounted on.
const EBUSY: FileError = FileError::Failed(16);

/// Appends to a partition until it is refused as damaged.
fn produce_until_damaged(node: &mut Node, id: PartitionId) {
    for _ in 0..1_000 {
        match node.produce(id, 2, 1_000) {
            Err(Reason::PartitionDamaged) => return,
            Ok(()) => node.step(),
            Err(_) => {
                node.rest(1);
                true
            }
        };
    }
    panic!("nobody notices that its directory is gone: {:?}", node.store.counters());
}

/// Checks that the node keeps running and that the partition `kept` has all its records.
fn check_others(node: &mut Node, kept: PartitionId) {
    let recycled = node.store.counters().log_files_recycled;
    fill_partition(node, kept, 100);
    node.rest(5);
    assert_eq!(node.stopped, None);
    assert!(node.store.counters().log_files_recycled > recycled, "the log holds on to what is lost");
    let shown: Vec<_> = node.history.newest()[&kept].shown().cloned().collect();
    assert_eq!(node.read(kept).concat(), shown.concat());
}

#[test]
fn partition_whose_directory_vanishes_becomes_read_only_and_others_continue() {
    for is_restarted in [false, true] {
        let mut node = Node::new(flush_config(), 41);
        let (lost, kept) = (partition_id(0, 0), partition_id(2, 0));
        for id in [lost, kept] {
            fill_partition(&mut node, id, 60);
        }
        node.rest(1);
        if is_restarted {
            node.crash(true);
        }
        node.disk.lose_directory(&partition_directory(lost));
        produce_until_damaged(&mut node, lost);
        check_others(&mut node, kept);
        let reported = |fault: &StorageFault| fault.partition == lost && fault.problem.contains("read-only");
        assert!(node.faults.iter().any(reported), "{:?}", node.faults);
        let left = node.store.partition(lost).unwrap();
        assert!(!left.is_unproven(), "a start that finds its files serves all of it");
        assert_eq!(node.store.poll_damaged(), Some(lost), "other copies may have it");
    }
}

#[test]
fn inaccessible_partition_directory_stops_nothing() {
    let mut node = Node::new(flush_config(), 42);
    let (closed, kept) = (partition_id(0, 0), partition_id(2, 0));
    fill_partition(&mut node, kept, 10);
    let mut opened = 0;
    while opened < 2 {
        let mut under_way = node.disk.under_way().iter();
        let is_its = |operation: &FileOperation| {
            matches!(operation, FileOperation::Open { path, .. } | FileOperation::Rename { from: path, .. }
                if path.starts_with(&segment_file_name(closed, Offset(0))))
        };
        if let Some(position) = under_way.position(|(_, operation)| is_its(operation)) {
            // The file can neither be opened nor moved aside.
            node.fail(position, EACCES);
            opened += 1;
        } else {
            let _ = node.produce(closed, 2, 1_000);
            node.step();
        }
    }
    node.rest(1);
    let aside = format!("{}.0.aside", partition_directory(closed));
    assert!(node.disk.has_directory(&aside), "it has another name");
    assert!(node.faults.iter().any(|fault| fault.path == aside), "{:?}", node.faults);
    node.faults.clear();
    check_others(&mut node, kept);
    node.check_at_rest();
}

#[test]
fn unremovable_partition_files_are_reported_and_left() {
    let is_file = |operation: &FileOperation| matches!(operation, FileOperation::Remove { .. });
    let is_directory = |operation: &FileOperation| matches!(operation, FileOperation::RemoveDirectory { .. });
    check_left(43, EACCES, is_file);
    check_left(46, EBUSY, is_directory);
}

/// Deletes a partition and fails the first removal that matches `fails` with `error`.
fn check_left(seed: u64, error: FileError, fails: impl Fn(&FileOperation) -> bool) {
    let mut node = Node::new(flush_config(), seed);
    let (deleted, kept) = (partition_id(0, 0), partition_id(2, 0));
    for id in [deleted, kept] {
        fill_partition(&mut node, id, 60);
    }
    node.rest(1);
    node.remove(deleted);
    let is_removal = |(token, operation): &(FileToken, FileOperation)| {
        *token == StoreToken::Remove.encode() && fails(operation)
    };
    let position = loop {
        match node.disk.under_way().iter().position(is_removal) {
            Some(position) => break position,
            None => assert!(node.step(), "its files go"),
        }
    };
    node.fail(position, error);
    node.rest(1);
    let [StorageFault { partition, problem, .. }, ..] = &node.faults[..] else { panic!("nobody was told") };
    assert!(*partition == deleted && problem.contains("left there"), "{problem}");
    check_others(&mut node, kept);
}

#[test]
fn missing_segment_is_counted_until_it_is_no_longer_needed() {
    let mut node = Node::new(flush_config(), 44);
    let id = partition_id(0, 0);
    fill_partition(&mut node, id, 200);
    node.rest(1);
    // From now on, the flushed records exist only in files.
    node.crash(false);
    node.rest(1);
    let first = node.store.partition(id).unwrap().segments().extents()[0];
    assert_eq!((node.store.segments_unserved(), node.store.poll_damaged()), (0, None));
    node.disk.retain(|path| path != segment_file_name(id, first.base));
    for _ in 0..2 {
        assert_eq!(node.find_in_segment(id, first.base), Err(Reason::PartitionDamaged));
    }
    assert_eq!(node.store.poll_damaged(), Some(id), "other copies may have it");
    assert_eq!(node.store.segments_unserved(), 1);
    node.move_log_start(id, first.end);
    node.rest(1);
    assert_eq!(node.store.segments_unserved(), 0);
}

#[test]
fn log_files_that_nobody_needs_may_vanish() {
    let mut node = Node::new(flush_config(), 45);
    let mut vanished = 0;
    for _ in 0..20_000 {
        let is_released = |(token, operation): &(FileToken, FileOperation)| match operation {
            FileOperation::Rename { from, .. } if *token == StoreToken::Remove.encode() => Some(from.clone()),
            _ => None,
        };
        let mut under_way = node.disk.under_way().iter().enumerate();
        let given_up = under_way.find_map(|(index, work)| Some((index, is_released(work)?)));
        if let Some((index, path)) = given_up {
            node.disk.retain(|kept| kept != path);
            node.complete(index);
            vanished += 1;
            if vanished == 3 {
                break;
            }
        } else if node.produce(partition_id(0, 0), 2, 1_000).is_err() {
            node.step();
        }
        node.step();
    }
    assert_eq!((vanished, &node.stopped), (3, &None));
    fill_partition(&mut node, partition_id(0, 0), 100);
    node.rest(5);
    assert_eq!(node.stopped, None);
    node.check_at_rest();
}
