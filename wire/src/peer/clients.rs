//! Messages that let each node direct clients to the others and report the status of the cluster.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, NodeId, PartitionId};

/// Body of [`Kind::Listens`](super::Kind::Listens) and [`Kind::ListensTls`](super::Kind::ListensTls): where Kafka clients reach the
/// sender, without TLS or with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Listens {
    /// The host for clients to use; if empty, the host at which the receiver reaches the sender.
    pub kafka_host: String,
    /// The port; 0 if the sender has no such listener.
    pub kafka_port: u16,
}

/// Body of [`Kind::ShardPorts`](super::Kind::ShardPorts): where native clients reach each shard of the sender.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ShardPorts {
    /// The host for clients to use; if empty, the host at which the receiver reaches the sender.
    pub host: String,
    /// The ports, indexed by shard.
    pub ports: Vec<u16>,
}

/// Body of [`Kind::Leads`](super::Kind::Leads): partitions that the sender leads, for nodes without a replica of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Leads {
    /// The partitions, each with the sender's leader epoch.
    pub partitions: Vec<(PartitionId, LeaderEpoch)>,
}

/// Body of [`Kind::LaggingReplicas`](super::Kind::LaggingReplicas): the replicas that may lack more than what is in flight, among the
/// sending shard's own and the followers of the partitions that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LaggingReplicas {
    /// Their nodes, each with its sorted partitions, or with `None` for all of them.
    pub nodes: Vec<(NodeId, Option<Vec<PartitionId>>)>,
}

impl LaggingReplicas {
    /// Returns whether the replica of `partition` on `node` is among them.
    pub fn contains(&self, partition: PartitionId, node: NodeId) -> bool {
        self.nodes.iter().any(|(of, partitions)| {
            *of == node && partitions.as_ref().is_none_or(|it| it.binary_search(&partition).is_ok())
        })
    }
}

/// A partition's leader, as a third node reports it in [`Kind::LeaderHints`](super::Kind::LeaderHints).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LeaderHint {
    /// The partition.
    pub partition: PartitionId,
    /// Its leader.
    pub leader: NodeId,
    /// The leader epoch, or -1 if the partition has one replica.
    pub epoch: LeaderEpoch,
    /// How often the hint was passed on by nodes that do not hear from the leader.
    pub hops: u8,
}

/// Body of [`Kind::RunsOn`](super::Kind::RunsOn): the sender's IO driver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RunsOn {
    /// `uring` or `epoll`.
    pub driver: String,
    /// Why io_uring is not used and how to enable it; empty if it is used.
    pub reason: String,
}
