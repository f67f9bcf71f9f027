//! The test fixtures of `ringmain-node`, speaking this crate's protocols.

use ringmain_node::host::testing::TestNode;
use ringmain_node::host::{ShardHost, audit};
use ringmain_wal::state::Voters;

use crate::PROTOCOLS;

/// Creates a running node, with each shard set up by `prepare`.
pub(crate) fn node(shards: u16, prepare: impl Fn(ShardHost) -> ShardHost) -> TestNode {
    TestNode::new(shards, prepare).speaking(PROTOCOLS)
}

/// Creates a running node from `shards`.
pub(crate) fn node_of(shards: Vec<ShardHost>) -> TestNode {
    TestNode::of(shards).speaking(PROTOCOLS)
}

/// Creates a node that audits changes and allows everything.
pub(crate) fn audited_node(shards: u16) -> TestNode {
    audit::testing::node(shards).speaking(PROTOCOLS)
}

/// Creates a node whose controller is another node, and returns it with the voters of the metadata partition.
pub(crate) fn follower_with(prepare: impl Fn(ShardHost) -> ShardHost) -> (TestNode, Voters) {
    let (node, voters) = ringmain_node::cluster::testing::follower_with(prepare);
    (node.speaking(PROTOCOLS), voters)
}
