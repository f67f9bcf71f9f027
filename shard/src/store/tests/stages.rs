//! Tests of the latency stages of batches on their way to stable storage.

use super::*;
use crate::latencies::Latencies;

fn counted(latencies: &Latencies) -> (u64, Duration) {
    (latencies.buckets().map(|(_, count)| count).sum(), latencies.longest())
}

#[test]
fn a_batch_waits_for_its_group_and_then_for_the_disk() {
    let mut node = Node::new(flush_config(), 8);
    node.produce(partition_id(0, 0), 1, 10).unwrap();
    let stages = node.store.stages();
    assert_eq!(counted(&stages.queue).0, 0, "the log has no file yet");
    node.rest(1);
    let before = (counted(&node.store.stages().queue).0, counted(&node.store.stages().write).0);
    assert_eq!(before, (1, 1));
    node.produce(partition_id(0, 0), 1, 10).unwrap();
    assert_eq!(counted(&node.store.stages().queue).0, 2);
    assert_eq!(counted(&node.store.stages().write).0, 1, "it is not durable");
    node.pass(40);
    node.rest(1);
    let (count, longest) = counted(&node.store.stages().write);
    assert!(count == 2 && longest >= Duration::from_millis(40), "{count} {longest:?}");
}
