//! One of two nodes, for tests of what it makes of the controller on the other one.

use bytes::Bytes;
use ringmain_metadata::catalog::Change;
use ringmain_shard::replica::HEARTBEAT_EVERY;
use ringmain_shard::replica::message::{Append, Body, Entry, Message};
use ringmain_shard::replica::position::Position;
use ringmain_shard::time::Mono;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::batch::{BatchBuilder, Codec, stamp};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, TimestampMs, TopicId};

use super::Cluster;
use crate::host::ShardHost;
use crate::host::testing::TestNode;
use crate::peer::{Introduction, Links, Peer};

/// Node 1 with two shards and an empty copy of the metadata, and who votes there.
pub(super) fn follower() -> (TestNode, Voters) {
    follower_with(|host| host)
}

/// [`follower`] with shards that `prepare` has set up.
pub(crate) fn follower_with(prepare: impl Fn(ShardHost) -> ShardHost) -> (TestNode, Voters) {
    let mut node = TestNode::new(2, |host| {
        let host = prepare(host);
        let this =
            Introduction { node: NodeId(1), shard: host.state.identity.shard, ..Introduction::default() };
        let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
        // What it has to say to the other node is lost.
        host.linked(Links::new(this, Vec::new())).in_cluster(cluster)
    });
    let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 0 }).to_vec();
    node.apply(&Change::Members { cluster: [1; 16], founder: NodeId(1), members: members.clone() });
    let (now, host) = (node.now.mono, node.shard_mut(0));
    host.state.store.create_replica(PartitionId::METADATA);
    let cluster = host.state.cluster.as_mut().unwrap();
    let (me, voters) = (cluster.me, Voters(members));
    cluster.replicas.add(now, &host.state.store, PartitionId::METADATA, me, voters.clone());
    (node, voters)
}

/// Gives a shard a lease that outlasts the test.
pub(crate) fn grant_lease(host: &mut ShardHost) {
    host.state.cluster.as_mut().unwrap().lease.extend(Mono(u64::MAX));
}

/// There is a topic `orders`.
pub(crate) fn orders() -> Change {
    Change::CreateTopic {
        id: TopicId([1; 16]),
        name: "orders".to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
    }
}

/// That, as the first record of the metadata, which the controller of epoch 4 has written.
pub(super) fn orders_entry() -> Entry {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(0), None, Some(&orders().encode()), &[]);
    let mut batch = builder.finish().unwrap().to_vec();
    stamp(&mut batch, Offset::ZERO, LeaderEpoch(4));
    Entry::Batch(Bytes::from(batch))
}

/// The controller on node 2 says what stands behind `previous` in its log, and what is committed of it.
pub(super) fn hear(
    node: &mut TestNode,
    epoch: i32,
    previous: Position,
    entries: Vec<Entry>,
    high_watermark: Offset,
) {
    tell(node, PartitionId::METADATA, epoch, append(previous, entries, high_watermark));
}

/// What a leader says then.
pub(super) fn append(previous: Position, entries: Vec<Entry>, high_watermark: Offset) -> Body {
    let (log_start, forgotten_upto) = (Offset::ZERO, Offset::ZERO);
    Body::Append(Append { round: 0, previous, entries, high_watermark, log_start, forgotten_upto })
}

/// The leader of a partition on node 2 says something to the copy on this one.
pub(super) fn tell(node: &mut TestNode, partition: PartitionId, epoch: i32, body: Body) {
    let from = ReplicaId { node: NodeId(2), copy: 0 };
    let message = Message { partition, epoch: LeaderEpoch(epoch), from, body };
    let shard = node.shard(0).state.owner(partition);
    let peer = Peer { node: NodeId(2), shard };
    let now = node.now.mono;
    node.shard_mut(usize::from(shard.get())).handle_replication_message(now, peer, message, &mut Vec::new());
    node.pass(HEARTBEAT_EVERY);
}

impl ShardHost {
    /// Makes this shard a member of `cluster`.
    pub(crate) fn in_cluster(mut self, cluster: Cluster) -> Self {
        self.state.cluster = Some(cluster);
        self
    }
}
