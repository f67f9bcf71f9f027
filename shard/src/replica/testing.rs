//! A store without a disk, for testing how replicas use it.

use bytes::Bytes;
use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::{Generation, LogId, LogSalt};
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::batch::blank;
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, ShardId, TopicId};
use ringmain_wire::peer::Peer;

use crate::store::settle::SegmentFlushConfig;
use crate::store::{Store, StoreConfig, UpkeepConfig};
use crate::time::Mono;

use super::Replicas;
use super::message::{Append, Body, Entry, Message};
use super::position::Position;

/// The test partition.
pub(super) const ID: PartitionId = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));

/// Returns the id of the test partition's replica on `node`.
pub(super) const fn replica_on(node: u32) -> ReplicaId {
    ReplicaId { node: NodeId(node), copy: 1 }
}

/// Creates the replica on node 1, with `records` records from node 2, the leader of the first epoch. None of them is durable.
pub(super) fn follower(now: Mono, voters: &Voters, records: i64) -> (Store, Replicas) {
    let (mut store, mut replicas) = (store(1 << 20), Replicas::new(NodeId(1), 1));
    store.create_replica(ID);
    replicas.add(now, &store, ID, replica_on(1), voters.clone());
    let epoch = LeaderEpoch(1);
    let batch = Bytes::copy_from_slice(&blank(Offset(0), Offset(records), epoch));
    let append = Append {
        round: 0,
        previous: Position::default(),
        entries: vec![Entry::EpochStart { epoch, voters: voters.clone() }, Entry::Batch(batch)].into(),
        high_watermark: Offset(0),
        log_start: Offset(0),
        forgotten_upto: Offset(0),
    };
    let message = Message { partition: ID, epoch, from: replica_on(2), body: Body::Append(append) };
    let peer = Peer { node: NodeId(2), shard: ShardId(0) };
    replicas.handle_message::<()>(now, peer, &message.as_received(), &mut store, &mut Vec::new());
    (store, replicas)
}

/// Creates a store with `memory_bytes` of memory and a new log.
pub(super) fn store(memory_bytes: usize) -> Store {
    let commit = GroupCommitConfig::new(Generation(1), LogId(0), LogSalt(7));
    let config = StoreConfig {
        leader_epoch: LeaderEpoch(1),
        tail_bytes_max: memory_bytes,
        gathered_bytes_max: memory_bytes,
        settle: SegmentFlushConfig::within(memory_bytes, commit.log_bytes_max),
        upkeep: UpkeepConfig::default(),
        commit,
    };
    Store::new(config, Vec::new())
}
