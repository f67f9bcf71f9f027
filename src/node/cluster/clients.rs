//! Where clients find what another node leads: nodes tell each other where clients reach them, and those without a copy of a
//! partition who leads it.

use std::collections::BTreeMap;

use ringmain_shard::event::Listener;
use ringmain_shard::replica::LeaderChange;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::native::leaders::NodeEndpoints;
use ringmain_wire::peer::{KAFKA_TLS_VERSION, Leads, Listens, ShardPorts};
use tracing::warn;

use super::Cluster;
use super::founding::named;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::peer::{Kind, Links, Peer, PeerFrame, encode};

/// Partitions in one frame.
const LEADS_MAX: usize = 16_384;

/// What other nodes have said for clients.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// Where Kafka clients reach them, by the listener.
    kafka: BTreeMap<(NodeId, Listener), (String, u16)>,
    /// Where native clients do.
    native: BTreeMap<NodeId, ShardPorts>,
    /// The host at which native clients are to look for this node; empty for the one at which other nodes find it.
    native_host: String,
    /// Leaders that other shards of this node have not been told of.
    pub(super) leaders: Vec<LeaderChange>,
}

impl Announcements {
    /// A node has left the cluster.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.kafka.retain(|(of, _), _| *of != node);
        self.native.remove(&node);
    }
}

impl Cluster {
    /// Native clients of other nodes are told to look for this one at `host`.
    pub(crate) fn set_native_host(&mut self, host: String) {
        self.announcements.native_host = host;
    }

    /// Kafka clients reach another node there; nowhere if the port is 0.
    pub(crate) fn note_kafka_address(&mut self, node: NodeId, listener: Listener, host: String, port: u16) {
        self.announcements.kafka.insert((node, listener), (host, port));
    }
}

impl ShardHost {
    /// Where Kafka clients are told to connect to a node, this one too; `None` as far as that is not known.
    fn told_kafka_address(&self, node: NodeId) -> Option<(&str, u16)> {
        // Where there are both, people know the one without TLS.
        [Listener::Kafka, Listener::KafkaTls].into_iter().find_map(|listener| {
            if node != self.state.identity.node {
                return self.state.last_kafka_address(node, listener);
            }
            let (host, port) = self.kafka.told_at(listener);
            host.filter(|_| port > 0).map(|host| (host, port))
        })
    }

    /// The same, as people write it; empty where it is not known.
    pub(super) fn written_kafka_address(&self, node: NodeId) -> String {
        self.told_kafka_address(node).map(|(host, port)| written(host, port)).unwrap_or_default()
    }

    /// Nodes that send Kafka clients to one address, where only one of them answers: the first of them, and all in words.
    pub(super) fn shared_kafka_addresses(&self) -> Vec<(NodeId, String)> {
        let Some(links) = &self.state.links else { return Vec::new() };
        // What others have said before they were gone may no longer be so.
        let others = links.status().filter(|status| status.connected > 0).map(|status| status.node);
        let mut sharing: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for node in others.chain([self.state.identity.node]) {
            let Some((host, port)) = self.told_kafka_address(node) else { continue };
            // Loopback is another place on each host, and this one's is where nodes are found over loopback.
            let found = if is_loopback(host) { found_at(links, node) } else { String::new() };
            let place = if is_loopback(&found) { String::new() } else { found };
            sharing.entry((place, host, port)).or_default().push(node);
        }
        let sharing = sharing.into_iter().filter(|(_, nodes)| nodes.len() > 1);
        let told = sharing.map(|((_, host, port), mut nodes)| {
            nodes.sort_unstable();
            let words = format!(
                "{} send Kafka clients to the same address, {}, where only one of them answers; start each with an --advertise \
                 of its own",
                named(&nodes),
                written(host, port)
            );
            (nodes[0], words)
        });
        told.collect()
    }

    /// Tells a peer that was just connected what clients of its node need.
    pub(super) fn tell_announcements(&mut self, peer: Peer) {
        let [listens, listens_tls] = [Listener::Kafka, Listener::KafkaTls].map(|listener| {
            let (host, kafka_port) = self.kafka.told_at(listener);
            let host = host.or_else(|| self.kafka.bound_at(listener));
            Listens { kafka_host: host.unwrap_or_default().to_owned(), kafka_port }
        });
        let host = self.state.cluster.as_ref().map(|cluster| cluster.announcements.native_host.clone());
        let ports = self.state.identity.endpoints.iter().map(|endpoint| endpoint.port).collect();
        let shard_ports = ShardPorts { host: host.unwrap_or_default(), ports };
        if let Some(links) = &mut self.state.links {
            // Said again with the next connection, if this one is lost.
            let _ = links.send(peer, encode(Kind::Listens, &listens, []));
            let _ = links.send(peer, encode(Kind::ShardPorts, &shard_ports, []));
            if links.version(peer.node) >= KAFKA_TLS_VERSION {
                let _ = links.send(peer, encode(Kind::ListensTls, &listens_tls, []));
            }
        }
        let Some(cluster) = self.state.cluster.as_ref().filter(|_| peer.shard == ShardId(0)) else { return };
        let led = self.state.store.partitions().map(|partition| partition.id());
        let led = led.filter(|&id| cluster.replicas.leads(id));
        let led: Vec<_> = led.map(|id| (id, cluster.replicas.epoch(id).unwrap_or_default())).collect();
        self.state.tell_leads(peer, &led);
    }
}

impl ShardState {
    /// Where native clients reach the other nodes, whether those can be reached from here or not.
    pub(crate) fn native_endpoints(&self) -> Vec<NodeEndpoints> {
        let told = self.cluster.iter().flat_map(|cluster| &cluster.announcements.native);
        let endpoints = told.map(|(&node, ShardPorts { host, ports })| NodeEndpoints {
            node,
            host: host.clone(),
            ports: ports.clone(),
        });
        endpoints.collect()
    }

    /// Where Kafka clients reach another node; `None` while it cannot be reached itself, or serves none.
    pub(crate) fn kafka_address(&self, node: NodeId, listener: Listener) -> Option<(&str, u16)> {
        let is_reached = self.links.as_ref()?.reaches(node);
        self.last_kafka_address(node, listener).filter(|_| is_reached)
    }

    /// The same, whether it can be reached from here or not.
    pub(crate) fn last_kafka_address(&self, node: NodeId, listener: Listener) -> Option<(&str, u16)> {
        let (host, port) = self.cluster.as_ref()?.announcements.kafka.get(&(node, listener))?;
        (*port > 0).then_some((host, *port))
    }

    /// Who leads a partition, as clients are told that go there themselves: nobody where this is not known for certain.
    pub(crate) fn known_leader(&self, id: PartitionId) -> (Option<NodeId>, LeaderEpoch) {
        self.known_leader_among(id, &self.catalog.copies(id))
    }

    /// The same where its copies are known.
    pub(crate) fn known_leader_among(
        &self,
        id: PartitionId,
        copies: &[NodeId],
    ) -> (Option<NodeId>, LeaderEpoch) {
        let (leader, epoch) = self.leader_among(id, copies);
        let is_certain = epoch >= LeaderEpoch(0) || copies.len() == 1 && self.catalog.placed(id).is_none();
        (leader.filter(|_| is_certain), epoch)
    }

    /// Leaders of this shard's partitions have changed: nodes without a copy are told of those that are led here now.
    pub(super) fn announce(&mut self, changes: &[LeaderChange]) {
        let here = changes.iter().filter(|change| change.leader == Some(self.identity.node));
        let led: Vec<_> = here.map(|change| (change.partition, change.epoch)).collect();
        if led.is_empty() {
            return;
        }
        let peers = self.links.iter().flat_map(|links| links.connected());
        let peers: Vec<Peer> = peers.filter(|peer| peer.shard == ShardId(0)).collect();
        peers.into_iter().for_each(|peer| self.tell_leads(peer, &led));
    }

    fn tell_leads(&mut self, peer: Peer, led: &[(PartitionId, LeaderEpoch)]) {
        let is_news = |id| {
            // A copy that comes or goes may not hear its leader.
            id != PartitionId::METADATA
                && (self.catalog.placed(id).is_some() || !self.catalog.copies(id).contains(&peer.node))
        };
        let news: Vec<_> = led.iter().copied().filter(|&(id, _)| is_news(id)).collect();
        let Some(links) = &mut self.links else { return };
        for partitions in news.chunks(LEADS_MAX) {
            let leads = Leads { partitions: partitions.to_vec() };
            // Said again with the next connection, if this one is lost.
            let _ = links.send(peer, encode(Kind::Leads, &leads, []));
        }
    }

    /// Another node says where Kafka clients reach it.
    pub(super) fn handle_listens(&mut self, from: Peer, listener: Listener, frame: &PeerFrame<'_>) {
        let Ok(Listens { mut kafka_host, kafka_port }) = frame::decode(frame.body) else {
            return warn!(
                "{from} sent the address of its Kafka listener in an unknown format; run the same release on all nodes"
            );
        };
        let (Some(cluster), Some(links)) = (&mut self.cluster, &self.links) else { return };
        if kafka_host.is_empty() {
            kafka_host = found_at(links, from.node);
        }
        cluster.note_kafka_address(from.node, listener, kafka_host, kafka_port);
    }

    /// Another node says where native clients reach it.
    pub(super) fn handle_shard_ports(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(ShardPorts { host, ports }) = frame::decode(frame.body) else {
            return warn!(
                "{from} sent the ports of its shards in an unknown format; run the same release on all nodes"
            );
        };
        let (Some(cluster), Some(links)) = (&mut self.cluster, &self.links) else { return };
        let found = found_at(links, from.node);
        let host = if host.is_empty() { found.clone() } else { host };
        if is_loopback(&host) && !is_loopback(&found) {
            // Clients of this host would find whoever listens there.
            cluster.announcements.native.remove(&from.node);
        } else {
            cluster.announcements.native.insert(from.node, ShardPorts { host, ports });
        }
    }

    /// Another node says which partitions it leads, of those that this one has no copy of.
    pub(super) fn handle_leads(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(Leads { partitions }) = frame::decode(frame.body) else {
            return warn!(
                "{from} sent the partitions that it leads in an unknown format; run the same release on all nodes"
            );
        };
        let Some(cluster) = &mut self.cluster else { return };
        let change = |(partition, epoch)| LeaderChange { partition, epoch, leader: Some(from.node) };
        cluster.announcements.leaders.extend(partitions.into_iter().map(change));
    }
}

/// The host at which another node is found, as clients write it.
fn found_at(links: &Links, node: NodeId) -> String {
    let status = links.status().find(|status| status.node == node);
    let mut host = status.map(|status| status.address.host).unwrap_or_default();
    // An address with colons stands in brackets only where a port follows.
    host.retain(|letter| !matches!(letter, '[' | ']'));
    host
}

fn written(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn is_loopback(host: &str) -> bool {
    host.starts_with("127.") || ["::1", "localhost"].contains(&host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::testing::{config, connect_with_other};
    use crate::kafka::KafkaSettings;
    use crate::peer::{Introduction, PeerAddress};

    /// Node 1, which sends Kafka clients to 127.0.0.1:7311, connected to node 2, which is found at `host`.
    fn connected(host: &str) -> ShardHost {
        let of = |node| Introduction { node: NodeId(node), ports: vec![1], ..Introduction::default() };
        let address = PeerAddress { node: NodeId(2), host: host.to_owned(), port: 1 };
        let settings = KafkaSettings {
            advertised_host: Some("127.0.0.1".to_owned()),
            advertised_port: Some(7311),
            ..KafkaSettings::default()
        };
        let host = ShardHost::new(config(ShardId(0), 1)).with_kafka(settings);
        let mut host = host.linked(Links::new(of(1), vec![address]));
        connect_with_other(&mut host);
        host
    }

    /// What is said of the cluster when node 2 sends Kafka clients to this address.
    fn told(host: &mut ShardHost, address: &str, port: u16) -> Option<String> {
        host.state.cluster.as_mut().unwrap().note_kafka_address(
            NodeId(2),
            Listener::Kafka,
            address.to_owned(),
            port,
        );
        let problems = host.describe_cluster().problems;
        problems.into_iter().find(|problem| problem.contains("the same address"))
    }

    #[test]
    fn nodes_that_send_kafka_clients_to_one_address_are_named() {
        let mut host = connected("127.0.0.1");
        assert_eq!(told(&mut host, "127.0.0.1", 7312), None);
        let words = told(&mut host, "127.0.0.1", 7311).unwrap();
        assert!(
            words.starts_with("the nodes 1, 2 send Kafka clients to the same address, 127.0.0.1:7311, "),
            "{words}"
        );
        let nodes = host.describe_cluster().nodes;
        assert!(nodes.iter().all(|node| node.kafka_address == "127.0.0.1:7311"), "{nodes:?}");
        assert_eq!(told(&mut connected("broker-2"), "127.0.0.1", 7311), None, "that is another host's");
    }
}
