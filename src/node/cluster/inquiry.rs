//! How the replicas of a topic stand: only their leaders know, so every node is asked for those that it leads.

use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_metadata::catalog::Topic;
use ringmain_shard::replica::status::CopyStatus;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId, TopicId};
use ringmain_wire::native::cluster::{NO_NODE, PartitionReplicas, ReplicaStatus, TopicReplicas};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{AskReplicas, Replicas};

use super::relay::Relayed;
use super::remote::RemoteRequest;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{RequestNumber, ShardReport};
use crate::peer::{Kind, Peer, PeerFrame, encode};

/// A node that takes longer is not waited for: what it leads is not known then.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);

impl ShardHost {
    /// Asks all shards of other nodes for the same. Gives how many answers there will be.
    pub(crate) fn ask_replicas(&mut self, number: RequestNumber, topic: TopicId) -> usize {
        let Some(links) = &self.state.links else { return 0 };
        let shards_of = |node| {
            // The first one has the metadata.
            let shards = links.shards(node).map_or(0, |all| if topic == TopicId::METADATA { 1 } else { all });
            (0..shards).map(move |shard| Peer { node, shard: ShardId(shard) })
        };
        let peers = links.others().flat_map(shards_of).collect();
        let question = |request| encode(Kind::AskReplicas, &AskReplicas { request, topic }, []);
        self.ask_each(peers, ANSWERED_WITHIN, question, || RemoteRequest::Replicas(number))
    }

    /// Another node has answered.
    pub(super) fn handle_replicas_report(&mut self, frame: &PeerFrame<'_>) {
        let Ok(Replicas { request, partitions }) = frame::decode(frame.body) else { return };
        self.handle_relayed(request, Relayed::Replicas(partitions));
    }

    /// The same of a request of this shard.
    pub(super) fn handle_replicas_told(&mut self, request: u64, partitions: Vec<PartitionReplicas>) {
        let is_asked = |request: &RemoteRequest| matches!(request, RemoteRequest::Replicas(_));
        let asked = self.state.cluster.as_mut().and_then(|cluster| cluster.remote.answer(request, is_asked));
        if let Some(RemoteRequest::Replicas(number)) = asked {
            self.handle_report(number, ShardReport::Replicas(partitions));
        }
    }
}

impl ShardState {
    /// Partitions of a topic that this shard leads, with their replicas.
    pub(crate) fn replicas_here(&self, topic: TopicId) -> Vec<PartitionReplicas> {
        if topic == TopicId::METADATA {
            return self.replicas_of(PartitionId::METADATA).into_iter().collect();
        }
        let Some(topic) = self.catalog.by_id(topic) else { return Vec::new() };
        let here = topic.partition_ids().filter(|&id| self.owner(id) == self.identity.shard);
        here.filter_map(|id| self.replicas_of(id)).collect()
    }

    fn replicas_of(&self, id: PartitionId) -> Option<PartitionReplicas> {
        let partition = self.store.partition(id)?;
        let node = self.identity.node;
        let mut copies = vec![CopyStatus { node, is_in_sync: true, lag: Some(0), lacks: Some(0) }];
        if partition.is_replicated() {
            let cluster = self.cluster.as_ref().filter(|cluster| cluster.replicas.leads(id))?;
            copies = cluster.replicas.copies_of(partition);
        }
        let status = |copy: CopyStatus| ReplicaStatus {
            node: copy.node,
            in_sync: copy.is_in_sync,
            lag: copy.lacks.map_or(-1, u64::cast_signed),
        };
        Some(PartitionReplicas {
            index: id.index,
            leader: node,
            leader_epoch: self.leader_among(id, &self.nodes_with(id)).1,
            replicas: copies.into_iter().map(status).collect(),
        })
    }

    /// Another node asks.
    pub(super) fn handle_replicas_asked(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(AskReplicas { request, topic }) = frame::decode(frame.body) else { return };
        let body = Replicas { request, partitions: self.replicas_here(topic) };
        if let Some(links) = &mut self.links {
            // Where the way back is lost, the other node has given the request up.
            let _ = links.send(from, encode(Kind::Replicas, &body, []));
        }
    }

    /// All partitions of a topic, as far as their leaders have told. Of two that say they lead, the newer one counts.
    pub(crate) fn topic_replicas(&self, topic: &Topic, reported: Vec<PartitionReplicas>) -> TopicReplicas {
        let mut known: BTreeMap<_, PartitionReplicas> = BTreeMap::new();
        for partition in reported {
            let is_newer =
                known.get(&partition.index).is_none_or(|other| other.leader_epoch < partition.leader_epoch);
            if is_newer {
                known.insert(partition.index, partition);
            }
        }
        let partitions = topic.partition_ids().map(|id| {
            known.remove(&id.index).unwrap_or_else(|| PartitionReplicas {
                index: id.index,
                leader: NO_NODE,
                leader_epoch: LeaderEpoch(-1),
                replicas: self.wanted_replicas(id),
            })
        });
        TopicReplicas { id: topic.id, partitions: partitions.collect() }
    }

    /// The replicas that a partition is to have, of which nothing else is known.
    fn wanted_replicas(&self, id: PartitionId) -> Vec<ReplicaStatus> {
        self.nodes_with(id).into_iter().map(|node| ReplicaStatus { node, in_sync: false, lag: -1 }).collect()
    }

    /// The nodes with a copy of a partition: all members have the metadata.
    pub(crate) fn nodes_with(&self, id: PartitionId) -> Vec<NodeId> {
        if id == PartitionId::METADATA {
            return self.catalog.members().iter().map(|member| member.node).collect();
        }
        self.catalog.copies(id)
    }
}
