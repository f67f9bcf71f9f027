//! Tests that erased records leave every file, and what that costs.

use core::time::Duration;

use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES};
use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence};

use super::node::KEYED;
use super::sharing::{config, load, shared};
use super::*;

const SECRET: &[u8] = b"CARD-4111-1111";

fn idle_node() -> Node {
    let mut node = Node::new(config(40, 2_000), 1);
    node.scrubs = false;
    node.rest(0);
    node
}

/// Appends one batch with these keys and values.
fn write(node: &mut Node, id: PartitionId, records: &[(&[u8], Option<&[u8]>)]) {
    let mut builder = BatchBuilder::new(Codec::None);
    for &(key, value) in records {
        builder.append(node.now().wall, Some(key), value, &[]);
    }
    builder.set_producer(
        ProducerId(1_000 + node.history.next() as i64),
        ProducerEpoch(0),
        ProducerSequence(0),
    );
    let batch = builder.finish().unwrap();
    if node.append(id, batch.clone(), (1, 1)).is_err() {
        node.rest(1);
        node.append(id, batch, (1, 1)).unwrap();
    }
    node.rest(0);
}

fn files_with(node: &Node, bytes: &[u8]) -> Vec<String> {
    let has = |path: &&str| node.disk.read(path).unwrap().windows(bytes.len()).any(|it| it == bytes);
    node.disk.paths().filter(has).map(str::to_owned).collect()
}

/// Lets both clocks advance while the store works.
fn wait(node: &mut Node, seconds: u64) {
    for _ in 0..seconds {
        node.pass(1_000);
        node.rest(0);
    }
}

/// Checks that `bytes` leave all files within a minute, that a power loss at any step loses nothing, and that the store then rests.
#[track_caller]
fn check_erased(node: &mut Node, bytes: &[u8]) {
    assert_ne!(files_with(node, bytes), [""; 0], "there is nothing to erase");
    for _ in 0..60 {
        node.pass(1_000);
        while node.step() {
            node.check_crash();
        }
        node.rest(0);
    }
    assert_eq!(files_with(node, bytes), [""; 0]);
    wait(node, 120);
    check_silent(node);
}

#[track_caller]
fn check_silent(node: &mut Node) {
    let work =
        |node: &Node| (node.store.counters().groups, Vec::from_iter(node.disk.paths().map(str::to_owned)));
    let before = work(node);
    wait(node, 4_000);
    assert_eq!(work(node), before);
    assert_eq!(node.store.erasure.deadline(), None);
    node.check_at_rest();
}

#[test]
fn a_store_that_has_erased_nothing_writes_nothing() {
    let mut node = idle_node();
    fill(&mut node, 100);
    wait(&mut node, 70);
    check_silent(&mut node);
    node.crash(true);
    node.rest(5);
    check_silent(&mut node);
}

#[test]
fn a_removed_partition_leaves_the_current_the_reused_and_the_spare_log_files() {
    for batches in [0, 5, 20, 40, 60] {
        let (mut node, id) = (idle_node(), partition_id(0, 1));
        // The first file is never reused.
        fill(&mut node, 20);
        node.rest(0);
        write(&mut node, id, &[(b"", Some(SECRET))]);
        for _ in 0..batches {
            node.produce(partition_id(0, 0), 1, 1_500).unwrap();
            node.rest(0);
        }
        node.remove(id);
        check_erased(&mut node, SECRET);
    }
}

#[test]
fn deleted_records_leave_the_batch_and_the_segment_that_they_share_with_others() {
    for (batches, restarts) in [(0, false), (0, true), (5, false), (60, false), (60, true)] {
        let (mut node, id) = (idle_node(), partition_id(0, 0));
        write(&mut node, id, &[(b"", Some(SECRET))]);
        write(&mut node, id, &[(b"", Some(SECRET)), (b"", Some(b"the next record"))]);
        fill(&mut node, batches);
        node.rest(1);
        node.move_log_start(id, Offset(2));
        node.rest(0);
        if restarts {
            node.crash(true);
        }
        check_erased(&mut node, SECRET);
        assert_ne!(files_with(&node, b"the next record"), [""; 0]);
        let segments = node.store.partition(id).unwrap().segments().extents().to_vec();
        node.crash(false);
        wait(&mut node, 120);
        assert_eq!(
            node.store.partition(id).unwrap().segments().extents()[0],
            segments[0],
            "it is not rewritten"
        );
    }
}

#[test]
fn expired_records_leave_the_log() {
    let (mut node, id) = (idle_node(), partition_id(0, 0));
    write(&mut node, id, &[(b"", Some(SECRET))]);
    node.store.set_limits(id, PartitionLimits { retention_ms: Some(1_000), ..PartitionLimits::default() });
    wait(&mut node, 90);
    assert_eq!(files_with(&node, SECRET), [""; 0]);
}

#[test]
fn a_replaced_value_and_then_the_key_of_its_tombstone_leave_an_idle_partition() {
    for restarts in [false, true] {
        let (mut node, id) = (idle_node(), partition_id(KEYED as u8, 0));
        write(&mut node, id, &[(b"ann@example.com", Some(SECRET)), (b"bob", Some(b"stays"))]);
        write(&mut node, id, &[(b"ann@example.com", None)]);
        wait(&mut node, 120);
        assert_eq!(files_with(&node, SECRET), [""; 0]);
        if restarts {
            node.crash(true);
        }
        wait(&mut node, CompactionLimits::default().delete_retention_ms / 1_000 - 100);
        assert_eq!(files_with(&node, b"ann@example.com").len(), 1, "the tombstone has not expired");
        wait(&mut node, 120);
        assert_eq!(files_with(&node, b"ann@example.com"), [""; 0]);
        assert_eq!(files_with(&node, b"stays").len(), 1);
        let compactions = node.store.counters().compactions;
        wait(&mut node, 600);
        assert_eq!(node.store.counters().compactions, compactions);
    }
}

#[test]
fn an_idle_partition_is_compacted_in_the_end_whatever_its_dirty_ratio() {
    let (mut node, id) = (idle_node(), partition_id(KEYED as u8, 0));
    write(&mut node, id, &[(b"ann", Some(SECRET)), (b"bob", Some(&[7; 1_000]))]);
    wait(&mut node, 120);
    let compaction = Some(CompactionLimits::default());
    node.store.set_limits(id, PartitionLimits { compaction, ..PartitionLimits::default() });
    write(&mut node, id, &[(b"ann", None)]);
    for (days, files) in [(29, 1), (2, 0)] {
        node.pass(days * 86_400_000);
        wait(&mut node, 60);
        assert_eq!(files_with(&node, SECRET).len(), files);
    }
}

#[test]
fn records_leave_the_linked_files_of_another_topic_and_no_other_file_is_copied() {
    let erasures: [fn(&mut Node, PartitionId); 3] = [
        |node, id| node.remove(id),
        |node, id| node.move_log_start(id, Offset(1)),
        |node, id| write(node, id, &[(b"ann", Some(b"another value"))]),
    ];
    for (erase, restarts) in erasures.into_iter().flat_map(|erase| [(erase, false), (erase, true)]) {
        let (mut node, bulk, id) = (idle_node(), partition_id(0, 0), partition_id(KEYED as u8, 1));
        load(&mut node, &[bulk], 20);
        write(&mut node, id, &[(b"ann", Some(SECRET)), (b"bob", Some(&[7; 3_000]))]);
        load(&mut node, &[bulk], 60);
        let linked = shared(&node, bulk);
        assert!(files_with(&node, SECRET).iter().any(|path| path.ends_with(".shared")));
        erase(&mut node, id);
        node.rest(0);
        if restarts {
            node.crash(true);
        }
        wait(&mut node, 120);
        assert_eq!(files_with(&node, SECRET), [""; 0]);
        assert!(linked.iter().filter(|it| !shared(&node, bulk).contains(it)).count() <= 2);
        // The log may have reused a linked file.
        wait(&mut node, ERASED_WITHIN.as_secs() / 2);
        check_silent(&mut node);
    }
}

#[test]
fn an_idle_tail_is_not_relogged_into_every_linked_file() {
    let mut node = idle_node();
    write(&mut node, partition_id(0, 1), &[(b"", Some(SECRET))]);
    load(&mut node, &[partition_id(0, 0)], 150);
    assert!(shared(&node, partition_id(0, 0)).len() > 10);
    assert!(files_with(&node, SECRET).iter().filter(|path| path.ends_with(".shared")).count() <= 1);
}

#[test]
fn replaced_metadata_leaves_all_files() {
    let (mut node, id) = (idle_node(), PartitionId::METADATA);
    write(&mut node, id, &[(b"", Some(SECRET))]);
    fill_partition(&mut node, id, 5);
    node.rest(1);
    node.move_log_start(id, Offset(3));
    check_erased(&mut node, SECRET);
}

#[test]
fn a_linked_file_with_erased_records_that_became_a_log_file_is_replaced() {
    let (mut node, id) = (idle_node(), partition_id(0, 0));
    load(&mut node, &[id], 20);
    write(&mut node, id, &[(b"", Some(&SECRET.repeat(250)))]);
    load(&mut node, &[id], 60);
    // Nothing that is deleted below has been logged since the files were replaced.
    write(&mut node, partition_id(0, 1), &[(b"", None)]);
    node.remove(partition_id(0, 1));
    wait(&mut node, 60);
    let end = shared(&node, id).last().unwrap().end;
    load(&mut node, &[id], 40);
    node.move_log_start(id, end);
    load(&mut node, &[id], 4);
    assert!(files_with(&node, SECRET).iter().any(|path| path.starts_with(LOG_DIRECTORY)));
    assert!(node.store.erasure.deadline().is_some());
    wait(&mut node, ERASED_WITHIN.as_secs() / 2);
    assert_eq!(files_with(&node, SECRET), [""; 0]);
    check_silent(&mut node);
}

#[test]
fn constant_deletion_replaces_the_log_files_once_per_period() {
    let (mut node, id) = (idle_node(), partition_id(0, 0));
    let mut replacements = 0;
    for _ in 0..3_600 / 10 {
        write(&mut node, id, &[(b"", Some(SECRET))]);
        node.move_log_start(id, node.store.partition(id).unwrap().end());
        let mut has_begun = false;
        for _ in 0..10 {
            node.pass(1_000);
            has_begun |= node.store.erasure.log.is_under_way();
            node.rest(0);
        }
        assert!(!node.store.is_erasure_overdue());
        replacements += u32::from(has_begun);
    }
    assert_eq!(replacements, 8 + 2);
    wait(&mut node, ERASED_WITHIN.as_secs() / 2);
    assert_eq!(files_with(&node, SECRET), [""; 0]);
}

#[test]
fn a_segment_whose_other_records_are_deleted_soon_is_not_rewritten() {
    let slow = ErasureConfig { bytes_per_second: 100, ..ErasureConfig::default() };
    let (mut node, id) = (Node::with_erasure(flush_config(), slow, 1), partition_id(0, 0));
    fill(&mut node, 200);
    node.rest(1);
    let segments = node.store.partition(id).unwrap().segments().extents().to_vec();
    for segment in &segments[..4] {
        node.move_log_start(id, segment.base.plus(2));
        wait(&mut node, 120);
        assert_eq!(node.store.partition(id).unwrap().segments().extents()[0], *segment);
    }
    wait(&mut node, 240);
    assert_eq!(node.store.partition(id).unwrap().segments().extents()[0].revision, 1);
    node.check_at_rest();
}

#[test]
fn erasure_waits_for_disk_space() {
    let (mut node, id) = (idle_node(), partition_id(0, 1));
    write(&mut node, id, &[(b"", Some(SECRET))]);
    node.disk.bytes_max = node.disk.used_bytes();
    node.remove(id);
    wait(&mut node, 120);
    node.disk.bytes_max = usize::MAX;
    check_erased(&mut node, SECRET);
}

#[test]
fn erasure_that_a_full_disk_delays_is_overdue_after_its_time_and_until_it_is_done() {
    let (mut node, id) = (idle_node(), partition_id(0, 1));
    write(&mut node, id, &[(b"", Some(SECRET))]);
    node.disk.bytes_max = node.disk.used_bytes();
    node.remove(id);
    wait(&mut node, ERASED_WITHIN.as_secs() - 60);
    assert!(!node.store.is_erasure_overdue());
    wait(&mut node, 120);
    assert_ne!(files_with(&node, SECRET), [""; 0]);
    assert!(node.store.is_erasure_overdue());
    node.disk.bytes_max = usize::MAX;
    check_erased(&mut node, SECRET);
    assert!(!node.store.is_erasure_overdue());
}

#[test]
fn deleted_records_in_a_damaged_segment_are_overdue_until_it_is_deleted() {
    let (mut node, id) = (Node::new(flush_config(), 1), partition_id(0, 0));
    node.scrubs = false;
    fill(&mut node, 200);
    node.rest(1);
    let first = node.store.partition(id).unwrap().segments().extents()[0];
    node.disk.flip(&segment_file_name(id, first.name()), 70);
    node.move_log_start(id, first.base.plus(2));
    wait(&mut node, ERASED_WITHIN.as_secs() + 60);
    assert!(node.store.is_erasure_overdue());
    node.move_log_start(id, first.end);
    wait(&mut node, 120);
    assert!(!node.store.is_erasure_overdue());
}

#[test]
fn a_replaced_value_is_overdue_if_its_partition_cannot_be_compacted() {
    let (mut node, id) = (idle_node(), partition_id(KEYED as u8, 0));
    write(&mut node, id, &[(b"ann", Some(SECRET)), (b"ann", Some(b"replaced"))]);
    let mut limits = node.store.partition_entries[node.store.slots[&id].0].as_ref().unwrap().limits;
    limits.compaction.iter_mut().for_each(|compaction| compaction.lag_max_ms = 60_000);
    node.store.set_limits(id, limits);
    node.disk.bytes_max = node.disk.used_bytes();
    wait(&mut node, ERASED_WITHIN.as_secs() + 300);
    assert_ne!(files_with(&node, SECRET), [""; 0]);
    assert!(node.store.is_erasure_overdue());
    node.disk.bytes_max = usize::MAX;
    wait(&mut node, 300);
    assert_eq!(files_with(&node, SECRET), [""; 0]);
    assert!(!node.store.is_erasure_overdue());
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(6),
        failure_persistence: None,
        max_shrink_iters: 500,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_file_keeps_an_erased_batch_and_no_other_batch_is_lost(
        operations in prop::collection::vec(operation(), 1..120),
        percent_min in 5..40_u64,
        delay_ms in 1..900_u64,
        seed in any::<u64>(),
    ) {
        let delay = Duration::from_millis(delay_ms);
        let erasure = ErasureConfig { delay: delay.max(Duration::from_millis(200)), delay_max: delay, ..ErasureConfig::default() };
        let mut node = Node::with_erasure(config(percent_min, 100), erasure, seed);
        let (mut incarnations, mut headers) = ([0_u8; 5], SortedSet::new());
        for operation in operations {
            perform(&mut node, operation, &mut incarnations);
            for (&id, expected) in node.history.newest() {
                headers.extend(expected.batches.iter().map(|batch| (id, batch.slice(..HEADER_BYTES))));
            }
        }
        node.disk.bytes_max = usize::MAX;
        // Compaction backs off for a minute after a full disk.
        node.rest(70);
        node.check_at_rest();
        let is_erased = |(id, header): &&(PartitionId, bytes::Bytes)| {
            let base = BatchHeader::parse(header).unwrap().base_offset;
            node.store.partition(*id).is_none_or(|partition| base < partition.log_start())
        };
        let erased = SortedSet::from_iter(headers.iter().filter(is_erased).map(|(_, header)| &header[..]));
        for path in node.disk.paths() {
            let found = node.disk.read(path).unwrap().windows(HEADER_BYTES).position(|it| erased.contains(&it));
            prop_assert_eq!(found, None, "{}", path);
        }
    }
}
