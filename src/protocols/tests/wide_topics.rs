//! Tests of topics whose partitions are created over several iterations.

use core::time::Duration;

use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    CreateTopicRequest, ListOffsetsPart, ListOffsetsRequest, TIMESTAMP_END,
};

use ringmain_node::host::testing::{TestNode, request};

const PARTITIONS: u32 = 5_000;

fn partitions(node: &TestNode) -> usize {
    (0..2).map(|shard| node.shard(shard).store().partitions().count()).sum()
}

#[test]
fn a_wide_topic_comes_turn_by_turn_and_who_asks_for_a_partition_does_not_wait() {
    let mut node = crate::testing::node(2, |host| host);
    let before = partitions(&node);
    let [maker, reader] = [0, 1].map(|shard| node.greet(shard));
    for client in [maker, reader] {
        node.take_sent(client);
    }
    let create = CreateTopicRequest { name: "wide".to_owned(), partitions: PARTITIONS, ..Default::default() };
    node.send(maker, &request(Api::CreateTopic, &create, &[]));
    assert!((1..PARTITIONS as usize / 2).contains(&(partitions(&node) - before)));
    assert!(node.take_sent(maker).is_empty(), "whoever creates it may use all of it when that is said");

    let topic = node.shard(1).catalog().by_name("wide").map(|topic| topic.id).unwrap();
    for partition in [PARTITIONS - 2, PARTITIONS - 1].map(PartitionIndex) {
        let id = PartitionId::new(topic, partition);
        let has_it = |node: &TestNode| (0..2).any(|shard| node.shard(shard).store().partition(id).is_some());
        assert!(!has_it(&node));
        let part = ListOffsetsPart { topic, partition, timestamp: TIMESTAMP_END };
        node.send(reader, &request(Api::ListOffsets, &ListOffsetsRequest { parts: vec![part] }, &[]));
        assert!(has_it(&node) && !node.take_sent(reader).is_empty());
    }
    node.pass(Duration::ZERO);
    assert_eq!(partitions(&node) - before, PARTITIONS as usize);
    assert!(!node.take_sent(maker).is_empty());
}
