//! Messages that let each node direct clients to the others and report the status of the cluster.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{LeaderEpoch, PartitionId};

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

/// Body of [`Kind::RunsOn`](super::Kind::RunsOn): the sender's IO driver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RunsOn {
    /// `uring` or `epoll`.
    pub driver: String,
    /// Why io_uring is not used and how to enable it; empty if it is used.
    pub reason: String,
}
