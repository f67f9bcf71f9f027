//! Test fixture: one node of a two-node cluster whose controller is on the other node.

use core::time::Duration;

use bytes::Bytes;
use ringmain_metadata::catalog::Record;
use ringmain_peer::{Introduction, Links, Peer};
use ringmain_shard::replica::HEARTBEAT_EVERY;
use ringmain_shard::replica::message::{Append, Body, Entry, Message};
use ringmain_shard::replica::position::Position;
use ringmain_shard::time::Mono;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::batch::{BatchBuilder, Codec, stamp};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ShardId, TimestampMs, TopicId};

use super::Cluster;
use super::lease::LEASE_DURATION;
use super::remote::RemoteRequest;
use crate::data::FetchedPart;
use crate::host::ShardHost;
use crate::host::testing::TestNode;

/// How long a node may be without a controller before it stops making clients wait for one.
pub const CONTROLLER_WAIT_MAX: Duration = super::forwarding::CONTROLLER_WAIT_MAX;

/// Returns node 1, with two shards and an empty metadata replica, and the voters of the metadata partition.
pub fn follower() -> (TestNode, Voters) {
    follower_with(|host| host)
}

/// [`follower`] with shards that `prepare` has set up.
pub fn follower_with(prepare: impl Fn(ShardHost) -> ShardHost) -> (TestNode, Voters) {
    let mut node = TestNode::new(2, |host| {
        let host = prepare(host);
        let this =
            Introduction { node: NodeId(1), shard: host.state.identity.shard, ..Introduction::default() };
        let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
        // Messages to the other node are dropped.
        host.linked(Links::new(this, Vec::new())).in_cluster(cluster)
    });
    let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 0 }).to_vec();
    node.apply(&Record::Members { cluster: [1; 16], founder: NodeId(1), members: members.clone() });
    let (now, host) = (node.now.mono, node.shard_mut(0));
    host.state.store.create_replica(PartitionId::METADATA);
    let cluster = host.state.cluster.as_mut().unwrap();
    let (me, voters) = (cluster.me, Voters(members));
    cluster.replicas.add(now, &host.state.store, PartitionId::METADATA, me, voters.clone());
    (node, voters)
}

/// Gives a shard a lease that outlasts the test.
pub fn grant_lease(host: &mut ShardHost) {
    host.state.cluster.as_mut().unwrap().lease.extend(Mono(u64::MAX));
}

/// Advances the time by `span`, during which the controller keeps renewing the node's lease.
pub fn pass_with_lease(node: &mut TestNode, span: Duration) {
    let until = node.now.mono + span + LEASE_DURATION;
    node.shard_mut(0).state.cluster.as_mut().unwrap().lease.extend(until);
    node.pass(span);
}

/// Returns the change that creates the topic `orders`.
pub fn orders() -> Record {
    Record::CreateTopic {
        id: TopicId([1; 16]),
        name: "orders".to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    }
}

/// Returns the creation of `orders` as the first metadata record, written by the controller of epoch 4.
pub fn orders_entry() -> Entry {
    entry(&orders(), Offset::ZERO)
}

/// Returns a metadata record that the controller of epoch 4 has written.
pub fn entry(change: &Record, offset: Offset) -> Entry {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(0), None, Some(&change.encode()), &[]);
    let mut batch = builder.finish().unwrap().to_vec();
    stamp(&mut batch, offset, LeaderEpoch(4));
    Entry::Batch(Bytes::from(batch))
}

/// Delivers an append from the controller on node 2: the entries after `previous`, and its high watermark.
pub fn hear(
    node: &mut TestNode,
    epoch: i32,
    previous: Position,
    entries: Vec<Entry>,
    high_watermark: Offset,
) {
    report(node, PartitionId::METADATA, epoch, append(previous, entries, high_watermark));
}

/// Builds a leader's append message.
pub fn append(previous: Position, entries: Vec<Entry>, high_watermark: Offset) -> Body {
    let (log_start, forgotten_upto) = (Offset::ZERO, Offset::ZERO);
    Body::Append(Append {
        round: 0,
        previous,
        entries: entries.into(),
        high_watermark,
        log_start,
        forgotten_upto,
    })
}

/// Delivers a message from a partition's leader on node 2 to the replica on this node.
pub fn report(node: &mut TestNode, partition: PartitionId, epoch: i32, body: Body) {
    let from = ReplicaId { node: NodeId(2), copy: 0 };
    let message = Message { partition, epoch: LeaderEpoch(epoch), from, body };
    let shard = node.shard(0).state.owner(partition);
    let peer = Peer { node: NodeId(2), shard };
    let now = node.now.mono;
    node.shard_mut(usize::from(shard.get())).handle_replication_message(
        now,
        peer,
        &message.as_received(),
        &mut Vec::new(),
    );
    node.pass(HEARTBEAT_EVERY);
}

/// Makes a shard that of node 1 in a cluster of two, whose other node it cannot reach.
pub fn isolated(host: ShardHost) -> ShardHost {
    let this = Introduction { node: NodeId(1), ..Introduction::default() };
    host.in_cluster(Cluster::new(&this, [NodeId(2)].into_iter(), 1))
}

/// Sends the first command that waits for a controller to node 2, and loses the connection.
pub fn lose_controller(host: &mut ShardHost, now: Mono) {
    let to = Peer { node: NodeId(2), shard: ShardId(0) };
    let cluster = host.state.cluster.as_mut().unwrap();
    let (due, origin, command) = cluster.forwarded.waiting.pop_front().expect("it waits for a controller");
    let sent = RemoteRequest::Decide { origin, is_repeatable: command.is_repeatable() };
    cluster.remote.insert(1, to, due, sent);
    host.abandon_peer_requests(now, to, &mut Vec::new());
}

/// Delivers a leader's response to a query for its high watermark. Returns whether the query was expected.
pub fn report_watermark(host: &mut ShardHost, request: u64, fetched: &FetchedPart) -> bool {
    host.state.handle_watermark(request, fetched)
}

/// Makes the queries for high watermarks so old that a new reader renews them.
pub fn age_watermark_queries(host: &mut ShardHost) {
    let cluster = host.state.cluster.as_mut().unwrap();
    cluster.now = cluster.now + super::watermarks::RENEWED_AFTER;
}

impl ShardHost {
    /// Makes this shard a member of `cluster`.
    pub fn in_cluster(mut self, cluster: Cluster) -> Self {
        self.state.cluster = Some(cluster);
        self
    }
}
