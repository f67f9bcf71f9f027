//! Small flush limits for tests.

use super::*;

/// Returns limits small enough that a few dozen batches span several flush cycles and log files.
pub(super) fn flush_config() -> SegmentFlushConfig {
    SegmentFlushConfig {
        start_bytes: 40 << 10,
        pressure_bytes: 144 << 10,
        small_tail_bytes: 3_000,
        relogged_bytes_max: 64 << 10,
        run_bytes_max: 9_000,
        run_batches_max: 4,
        jobs_max: 2,
        bytes_per_second: 256 << 20,
        ..SegmentFlushConfig::within(0, 0)
    }
}

#[test]
fn a_new_segment_begins_at_the_given_offset() {
    for offset in [1, 17, 18, 19].map(Offset) {
        let (mut node, id) = (Node::new(flush_config(), 7), partition_id(0, 0));
        node.store.create(id);
        node.store.set_limits(id, PartitionLimits { roll_at: Some(offset), ..PartitionLimits::default() });
        while node.store.partition(id).unwrap().flushed_end() <= offset {
            node.produce(id, 1, 1_000).unwrap();
            node.rest(1);
        }
        let segments = node.store.partition(id).unwrap().segments().extents();
        assert_eq!(Vec::from_iter(segments.iter().map(|segment| segment.base)), [Offset::ZERO, offset]);
    }
}

#[test]
fn a_scrub_closes_the_last_segment_of_the_metadata() {
    let (mut node, id) = (Node::new(flush_config(), 7), PartitionId::METADATA);
    node.store.create(id);
    while node.store.partition(id).unwrap().segments().open().is_none() {
        node.produce(id, 1, 1_000).unwrap();
        node.rest(1);
    }
    node.pass(100_001_000);
    assert!(node.store.partition(id).unwrap().segments().open().is_none());
}

#[test]
fn nothing_expires_while_retention_is_paused() {
    let (mut node, id) = (Node::new(flush_config(), 7), partition_id(0, 0));
    node.store.create(id);
    node.store.set_limits(id, PartitionLimits { retention_ms: Some(1), ..PartitionLimits::default() });
    node.produce(id, 1, 10).unwrap();
    for (is_paused, start) in [(true, 0), (false, 1)] {
        node.store.retention.is_paused = is_paused;
        node.pass(60_000);
        node.rest(100);
        assert_eq!(node.store.partition(id).unwrap().log_start_logged(), Offset(start));
    }
}
