//! Tests of a store's background IO while large batches arrive with long pauses.

use ringmain_wal::commit::GroupCommitConfig;

use super::*;
use crate::store::paced::CHUNK_BYTES;
use crate::store::token::StoreToken;

const VALUE_BYTES: usize = 300 << 10;
const FILE_BYTES: u64 = 4 << 20;

fn node() -> Node {
    let settle = SegmentFlushConfig { start_bytes: 4 << 20, ..SegmentFlushConfig::within(64 << 20, 1 << 30) };
    let small = store_config(Generation(1), &settle);
    let commit = GroupCommitConfig {
        entry_bytes_max: 1 << 20,
        first_file_bytes: FILE_BYTES,
        file_bytes: FILE_BYTES,
        ..GroupCommitConfig::new(small.commit.generation, small.commit.log, small.commit.salt)
    };
    let config = StoreConfig { commit, tail_bytes_max: 64 << 20, gathered_bytes_max: 8 << 20, ..small };
    let mut node = Node::new(settle, 1);
    node.store = Store::new(config, Vec::new());
    node.pass(0);
    node.rest(0);
    node
}

fn produce(node: &mut Node) {
    node.produce(partition_id(0, 0), 1, VALUE_BYTES).unwrap();
}

/// Returns the sizes of the writes in flight: those of zeroes, and those of flushed batches.
fn beside_log(node: &Node) -> [Vec<usize>; 2] {
    let mut found = [Vec::new(), Vec::new()];
    for (token, operation) in node.disk.under_way() {
        let FileOperation::Write { bytes, .. } = operation else { continue };
        if tokens::prepares(*token) {
            found[0].push(bytes.len());
        } else if (0..4).any(|job| *token == StoreToken::Flush(job).encode()) {
            found[1].push(bytes.len());
        }
    }
    found
}

/// Returns, for zeroes and for flushed batches, how many writes started together with a large batch, and the size of the largest write.
/// Each batch is written in 1 ms, and the next one arrives after the pause.
fn writes_beside_batches(pause_ms: u64) -> [(usize, usize); 2] {
    let (mut node, mut found) = (node(), [(0, 0); 2]);
    for batch in 0..40 {
        if batch == 5 {
            // The store has detected the pauses by now.
            found = [(0, 0); 2];
        }
        node.pass(pause_ms);
        while node.step() {}
        produce(&mut node);
        node.pass(1);
        found.iter_mut().zip(beside_log(&node)).for_each(|((begun, _), writes)| *begun += writes.len());
        while node.step() {
            for ((_, largest), writes) in found.iter_mut().zip(beside_log(&node)) {
                *largest = writes.into_iter().fold(*largest, usize::max);
            }
        }
    }
    node.rest(1);
    node.check_at_rest();
    found
}

#[test]
fn zeroes_and_flushed_batches_are_written_between_rare_batches_in_small_chunks() {
    assert_eq!(writes_beside_batches(100), [(0, CHUNK_BYTES); 2]);
    for (begun, largest) in writes_beside_batches(0) {
        assert!(begun > 0 && largest > CHUNK_BYTES, "without pauses: {begun}, {largest}");
    }
}

#[test]
fn memory_for_the_next_batch_is_prepared_in_idle_iterations_while_batches_are_rare() {
    let turns = [false, true].map(|are_rare| {
        let mut node = node();
        if are_rare {
            produce(&mut node);
            node.pass(1);
            while node.step() {}
            node.pass(0);
            node.pass(250);
        }
        produce(&mut node);
        assert!(!node.store.should_prefault());
        while node.step() {}
        let is_due = |node: &Node| node.store.deadline().is_some_and(|due| due <= node.now().mono);
        (0..1_000).take_while(|_| is_due(&node).then(|| node.pass(0)).is_some()).count()
    });
    assert!(turns[0] == 0 && (32..=64).contains(&turns[1]), "{turns:?}");
}

#[test]
fn small_batches_need_no_maintenance_while_large_ones_are_rare() {
    let mut node = node();
    produce(&mut node);
    assert!(node.store.needs_maintenance(), "its backlog is measured");
    node.pass(1);
    while node.step() {}
    node.pass(0);
    node.pass(250);
    assert_eq!(node.store.background_write_limit(false), Some(CHUNK_BYTES));
    node.produce(partition_id(0, 0), 1, 100).unwrap();
    assert!(!node.store.needs_maintenance());
}

#[test]
fn flush_cycle_needs_no_maintenance_while_it_waits_for_a_write() {
    let (mut node, mut waits) = (node(), 0);
    for _ in 0..300 {
        node.produce(partition_id(0, 0), 1, 20 << 10).unwrap();
        while node.step() {
            if !beside_log(&node)[1].is_empty() {
                assert!(!node.store.needs_maintenance());
                waits += 1;
            }
        }
    }
    assert!(waits > 0);
}
