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
