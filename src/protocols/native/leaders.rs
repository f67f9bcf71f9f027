//! Reports partition leaders, for clients that connect to them directly instead of relying on forwarding.

use ringmain_node::host::components::ShardState;
use ringmain_wire::ids::{NodeId, PartitionId, ShardId, TopicId};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::leaders::{PartitionLeader, TopicLeaders};

pub(super) fn topic_leaders(state: &ShardState, topic: TopicId) -> TopicLeaders {
    let partitions = state.catalog.visible(topic).into_iter().flat_map(|topic| topic.partition_ids());
    TopicLeaders { partitions: partitions.map(|partition| partition_leader(state, partition)).collect() }
}

fn partition_leader(state: &ShardState, partition: PartitionId) -> PartitionLeader {
    let (leader, epoch) = state.known_leader(partition);
    let shard = leader.and_then(|node| shard_on(state, node, partition));
    match leader.zip(shard) {
        Some((node, shard)) => PartitionLeader { node, shard, epoch },
        None => PartitionLeader { node: NO_NODE, shard: ShardId(0), epoch },
    }
}

/// Returns the shard that owns a partition on `node`.
fn shard_on(state: &ShardState, node: NodeId, partition: PartitionId) -> Option<ShardId> {
    if node == state.identity.node {
        return Some(state.owner(partition));
    }
    state.counterpart(node, partition).map(|peer| peer.shard)
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::event::Listener;
    use ringmain_wire::ids::LeaderEpoch;
    use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
    use ringmain_wire::native::leaders::LeadersResponse;
    use ringmain_wire::native::messages::{HelloRequest, MetadataRequest};

    use super::*;

    #[test]
    fn a_node_alone_leads_everything_on_the_shards_that_own_it() {
        let mut node = crate::testing::node(2, |host| host);
        node.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 2,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        let connection = node.connect(0, Listener::Native);
        let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
        let hello = HelloRequest { version_min, version_max, ..HelloRequest::default() };
        node.send(connection, &frame::encode(Api::Hello.number(), false, 0, 1, &hello, 0));
        node.take_sent(connection);
        let request = MetadataRequest { topics: Some(vec!["nothing".to_owned(), "orders".to_owned()]) };
        node.send(connection, &frame::encode(Api::Leaders.number(), false, 0, 2, &request, 0));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        let response: LeadersResponse = frame::decode(response.body).unwrap();
        let owners = response.topics[1].partitions.iter().map(|partition| partition.shard);
        let leader = |shard| PartitionLeader { node: NodeId(1), shard, epoch: LeaderEpoch(3) };
        let leaders = TopicLeaders { partitions: owners.map(leader).collect() };
        assert_eq!(leaders.partitions.len(), 2);
        assert_eq!(response.leaders, [TopicLeaders::default(), leaders]);
        assert!(response.nodes.is_empty(), "{:?}", response.nodes);
    }
}
