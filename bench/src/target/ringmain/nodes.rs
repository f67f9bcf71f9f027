//! The cluster nodes listed in a URL, and the routing of partitions to them.

use std::net::SocketAddr;

use ringmain_wire::ids::ShardId;
use ringmain_wire::native::cluster::{NO_NODE, TopicReplicas};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{DescribeTopicRequest, HelloResponse, TopicDescription};

use super::Session;
use crate::target::dialling::Dialler;
use crate::target::{ProtocolError, TargetError, TargetUrl};

/// A reachable node.
pub(super) struct Node {
    pub(super) address: SocketAddr,
    pub(super) hello: HelloResponse,
    /// The connection for unmeasured requests.
    pub(super) session: Session,
}

impl Node {
    /// Connects to all `addresses`. Returns the reachable nodes and the unreachable addresses.
    ///
    /// # Errors
    /// Fails if no node is reachable, or if the nodes belong to different clusters.
    pub(super) fn greet_all(
        dialler: &Dialler,
        url: &TargetUrl,
        addresses: &[SocketAddr],
    ) -> Result<(Vec<Self>, Vec<SocketAddr>), TargetError> {
        let (mut nodes, mut silent, mut error) = (Vec::<Self>::new(), Vec::new(), None);
        for &address in addresses {
            match Session::greet(dialler, address) {
                Ok((session, hello)) => nodes.push(Self { address, hello, session }),
                Err(failed) => {
                    silent.push(address);
                    error = error.or(Some(failed));
                }
            }
        }
        let Some(first) = nodes.first() else {
            return Err(error.unwrap_or_else(|| url.wrong("it lists no node")));
        };
        match nodes.iter().find(|node| node.hello.cluster_id != first.hello.cluster_id) {
            None => Ok((nodes, silent)),
            Some(other) => {
                let (first, other) = (first.address, other.address);
                Err(url.wrong(format!("{first} and {other} belong to different clusters")))
            }
        }
    }

    /// Returns this node's description of a topic, or `None` if it does not know the topic yet.
    pub(super) fn describe(&mut self, name: &str) -> Result<Option<TopicDescription>, TargetError> {
        let request = DescribeTopicRequest { name: name.to_owned() };
        match self.session.request(Api::DescribeTopic, &request) {
            Err(TargetError::Refused { message, .. })
                if [ErrorCode::UnknownTopicOrPartition, ErrorCode::NotLeader]
                    .iter()
                    .any(|it| message.starts_with(it.name())) =>
            {
                Ok(None)
            }
            described => described.map(Some),
        }
    }

    /// Returns whether a majority of each partition's replicas is in sync.
    pub(super) fn has_majority_in_sync(&mut self, topic: &str) -> Result<bool, TargetError> {
        let request = DescribeTopicRequest { name: topic.to_owned() };
        let topic: TopicReplicas = self.session.request(Api::DescribeReplicas, &request)?;
        Ok(topic.partitions.iter().all(|partition| {
            let in_sync = partition.replicas.iter().filter(|replica| replica.in_sync).count();
            in_sync * 2 > partition.replicas.len()
        }))
    }
}

/// A node and its description of a topic, if it knows the topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub(super) address: SocketAddr,
    pub(super) hello: &'a HelloResponse,
    pub(super) topic: Option<&'a TopicDescription>,
}

impl View<'_> {
    fn address_of(&self, shard: ShardId) -> Result<SocketAddr, ProtocolError> {
        let endpoint = self.hello.shards.iter().find(|endpoint| endpoint.shard == shard);
        let endpoint = endpoint.ok_or_else(|| ProtocolError::new(format!("shard {shard} has no port")))?;
        Ok(SocketAddr::new(self.address.ip(), endpoint.port))
    }
}

/// The addresses to which a topic's records are sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Owners {
    /// By partition.
    pub(super) addresses: Vec<SocketAddr>,
    /// Number of partitions led by unlisted nodes. Another node forwards their requests.
    pub(super) sent_on: usize,
}

impl Owners {
    /// Determines each partition's address. Returns `None` while a partition has no leader or its leader does not know it yet: only the
    /// leader knows which of its shards owns the partition.
    pub(super) fn find(views: &[View<'_>]) -> Result<Option<Self>, ProtocolError> {
        let Some((first, topic)) = views.iter().find_map(|view| Some((view, view.topic?))) else {
            return Ok(None);
        };
        let mut owners = Self { addresses: Vec::with_capacity(topic.partitions.len()), sent_on: 0 };
        for (index, partition) in topic.partitions.iter().enumerate() {
            let leading = views.iter().find_map(|view| {
                let partition = view.topic?.partitions.get(index)?;
                (partition.leader == view.hello.node).then_some((view, partition.shard))
            });
            let is_listed = views.iter().any(|view| view.hello.node == partition.leader);
            owners.addresses.push(match leading {
                Some((view, shard)) => view.address_of(shard)?,
                None if is_listed || partition.leader == NO_NODE => return Ok(None),
                None => {
                    owners.sent_on += 1;
                    first.address_of(partition.shard)?
                }
            });
        }
        Ok(Some(owners))
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, PartitionIndex};
    use ringmain_wire::native::messages::{PartitionMetadata, ShardEndpoint};

    use super::*;

    /// A node with two shards, at the ports 10 and 11 for node 1, 20 and 21 for node 2.
    fn hello(node: u32) -> HelloResponse {
        let shards =
            [0, 1].map(|shard| ShardEndpoint { shard: ShardId(shard), port: 10 * node as u16 + shard });
        HelloResponse { node: NodeId(node), shards: shards.into(), ..HelloResponse::default() }
    }

    /// Leader and shard of each partition.
    fn topic(partitions: &[(NodeId, u16)]) -> TopicDescription {
        let partitions = partitions.iter().zip(0..).map(|(&(leader, shard), index)| PartitionMetadata {
            index: PartitionIndex(index),
            leader,
            shard: ShardId(shard),
            ..PartitionMetadata::default()
        });
        TopicDescription { partitions: partitions.collect(), ..TopicDescription::default() }
    }

    fn ports(views: &[(&HelloResponse, Option<&TopicDescription>)]) -> Option<(Vec<u16>, usize)> {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let views: Vec<View<'_>> =
            views.iter().map(|&(hello, topic)| View { address, hello, topic }).collect();
        let owners = Owners::find(&views).unwrap()?;
        Some((owners.addresses.iter().map(SocketAddr::port).collect(), owners.sent_on))
    }

    #[test]
    fn records_go_to_the_shard_of_the_leader_that_has_the_partition() {
        let [one, two] = [1, 2].map(hello);
        let (first, second) = (NodeId(1), NodeId(2));
        // Each node reports its own shards, regardless of which node leads.
        let by_one = topic(&[(first, 1), (second, 0)]);
        let by_two = topic(&[(first, 0), (second, 1)]);
        assert_eq!(ports(&[(&one, Some(&by_one)), (&two, Some(&by_two))]), Some((vec![11, 21], 0)));
        assert_eq!(ports(&[(&one, Some(&by_one)), (&two, None)]), None, "the leader has not heard of it");
        let electing = topic(&[(first, 1), (NO_NODE, 0)]);
        assert_eq!(ports(&[(&one, Some(&electing)), (&two, Some(&electing))]), None);
        assert_eq!(ports(&[(&one, None)]), None);
    }

    #[test]
    fn what_an_unlisted_node_leads_is_sent_on_by_another() {
        let one = hello(1);
        let by_one = topic(&[(NodeId(1), 1), (NodeId(3), 0)]);
        assert_eq!(ports(&[(&one, Some(&by_one))]), Some((vec![11, 10], 1)));
    }
}
