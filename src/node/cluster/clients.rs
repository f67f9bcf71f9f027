//! Lets clients find partitions that another node leads: nodes exchange their client addresses, and leaders announce themselves to the
//! nodes without a replica.

use ringmain_peer::{Kind, Links, Peer, PeerFrame, encode};
use ringmain_shard::event::Listener;
use ringmain_shard::replica::LeaderChange;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::native::leaders::NodeEndpoints;
use ringmain_wire::peer::{Leads, Listens, ShardPorts};
use tracing::warn;

use super::Cluster;
use super::founding::named;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// Maximum number of partitions per frame.
pub(super) const LEADERSHIPS_PER_FRAME_MAX: usize = 16_384;

/// What other nodes have announced for use by clients.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// Their Kafka addresses, by listener.
    kafka: SortedMap<(NodeId, Listener), (String, u16)>,
    /// Their native addresses.
    native: SortedMap<NodeId, ShardPorts>,
    /// The host advertised to native clients for this node; if empty, the one at which other nodes reach it.
    native_host: String,
    /// Leader changes that the other shards of this node have not been notified of.
    pub(super) leaders: Vec<LeaderChange>,
}

impl Announcements {
    /// Forgets a node that has left the cluster.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.kafka.retain(|(of, _), _| *of != node);
        self.native.remove(&node);
    }
}

impl Cluster {
    /// Sets the `host` that other nodes advertise for this one to their native clients.
    pub(crate) fn set_native_host(&mut self, host: String) {
        self.announcements.native_host = host;
    }

    /// Records another node's Kafka address; port 0 means that it has none.
    pub fn note_kafka_address(&mut self, node: NodeId, listener: Listener, host: String, port: u16) {
        self.announcements.kafka.insert((node, listener), (host, port));
    }
}

impl ShardHost {
    /// Returns the advertised Kafka address of any node, including this one; `None` if unknown.
    fn advertised_kafka_address(&self, node: NodeId) -> Option<(&str, u16)> {
        // If there are both, prefer the one without TLS, which operators recognize.
        [Listener::Kafka, Listener::KafkaTls].into_iter().find_map(|listener| {
            if node != self.state.identity.node {
                return self.state.last_kafka_address(node, listener);
            }
            let (host, port) = self.kafka.advertised_endpoint(listener);
            // Without an advertised host, the other nodes send clients to the bound one, or else to where they reach this node.
            let site = || self.state.catalog.layout().site(node).map(|site| site.host.as_str());
            let has_peers = self.state.links.as_ref().is_some_and(|links| links.status().next().is_some());
            let host =
                host.or_else(|| self.kafka.bound_host_of(listener).or_else(site).filter(|_| has_peers));
            host.filter(|host| port > 0 && !host.is_empty()).map(|host| (host, port))
        })
    }

    /// Formats a node's advertised Kafka address as `host:port`; empty if unknown.
    pub(super) fn formatted_kafka_address(&self, node: NodeId) -> String {
        self.advertised_kafka_address(node).map(|(host, port)| written(host, port)).unwrap_or_default()
    }

    /// Finds nodes that advertise the same Kafka address, where only one of them can respond. Returns the first node of each set and a
    /// message naming all.
    pub(super) fn shared_kafka_addresses(&self) -> Vec<(NodeId, String)> {
        let Some(links) = &self.state.links else { return Vec::new() };
        // The announcements of disconnected nodes may be stale.
        let others = links.status().filter(|status| status.connected > 0).map(|status| status.node);
        let mut sharing: SortedMap<_, Vec<NodeId>> = SortedMap::new();
        for node in others.chain([self.state.identity.node]) {
            let Some((host, port)) = self.advertised_kafka_address(node) else { continue };
            // Loopback addresses differ per host. Nodes that are reached over loopback are on this host.
            let found = if is_loopback(host) { reachable_host(links, node) } else { String::new() };
            let position = if is_loopback(&found) { String::new() } else { found };
            sharing.entry((position, host, port)).or_default().push(node);
        }
        let sharing = sharing.into_iter().filter(|(_, nodes)| nodes.len() > 1);
        let reported = sharing.map(|((_, host, port), mut nodes)| {
            nodes.sort_unstable();
            let message = format!(
                "{} send Kafka clients to the same address, {}, where only one of them answers; start each with an --advertise \
                 of its own",
                named(&nodes),
                written(host, port)
            );
            (nodes[0], message)
        });
        reported.collect()
    }

    /// Sends a newly connected peer the information that its clients need.
    pub(super) fn send_announcements(&mut self, peer: Peer) {
        let [listens, listens_tls] = [Listener::Kafka, Listener::KafkaTls].map(|listener| {
            let (host, kafka_port) = self.kafka.advertised_endpoint(listener);
            let host = host.or_else(|| self.kafka.bound_host_of(listener));
            Listens { kafka_host: host.unwrap_or_default().to_owned(), kafka_port }
        });
        let host = self.state.cluster.as_ref().map(|cluster| cluster.announcements.native_host.clone());
        let ports = self.state.identity.endpoints.iter().map(|endpoint| endpoint.port).collect();
        let shard_ports = ShardPorts { host: host.unwrap_or_default(), ports };
        if let Some(links) = &mut self.state.links {
            // If this connection is lost, the next one resends it.
            let _ = links.send(peer, encode(Kind::Listens, &listens, []));
            let _ = links.send(peer, encode(Kind::ShardPorts, &shard_ports, []));
            let _ = links.send(peer, encode(Kind::ListensTls, &listens_tls, []));
        }
        let Some(cluster) = self.state.cluster.as_ref().filter(|_| peer.shard == ShardId(0)) else { return };
        let led = self.state.store.partitions().map(|partition| partition.id());
        let led = led.filter(|&id| cluster.replicas.leads(id));
        let led: Vec<_> = led.map(|id| (id, cluster.replicas.epoch(id).unwrap_or_default())).collect();
        self.state.send_leaderships(peer, &led);
    }
}

impl ShardState {
    /// Returns the native endpoints of the other nodes, whether or not they are reachable from here.
    pub fn native_endpoints(&self) -> Vec<NodeEndpoints> {
        let reported = self.cluster.iter().flat_map(|cluster| &cluster.announcements.native);
        let endpoints = reported.map(|(&node, ShardPorts { host, ports })| NodeEndpoints {
            node,
            host: host.clone(),
            ports: ports.clone(),
        });
        endpoints.collect()
    }

    /// Returns another node's Kafka address; `None` while the node seems to be down, or if it serves no Kafka clients.
    pub fn kafka_address(&self, node: NodeId, listener: Listener) -> Option<(&str, u16)> {
        let is_reached =
            self.links.as_ref()?.reaches(node) || self.cluster.as_ref()?.leader_hints.contains_leader(node);
        self.last_kafka_address(node, listener).filter(|_| is_reached)
    }

    /// Returns another node's last announced Kafka address, whether or not the node is reachable from here.
    pub fn last_kafka_address(&self, node: NodeId, listener: Listener) -> Option<(&str, u16)> {
        let (host, port) = self.cluster.as_ref()?.announcements.kafka.get(&(node, listener))?;
        (*port > 0).then_some((host, *port))
    }

    /// Returns a partition's leader and epoch for clients that connect to leaders; no leader if it is not known for certain.
    pub fn known_leader(&self, id: PartitionId) -> (Option<NodeId>, LeaderEpoch) {
        let has_hints = self.cluster.as_ref().is_some_and(|cluster| !cluster.leader_hints.is_empty());
        match self.leader(id) {
            (leader, epoch) if epoch >= LeaderEpoch(0) && !has_hints => (leader, epoch),
            _ => self.known_leader_among(id, &self.catalog.replicas(id)),
        }
    }

    /// Like `known_leader`, for a partition whose replicas are already known.
    pub fn known_leader_among(&self, id: PartitionId, replicas: &[NodeId]) -> (Option<NodeId>, LeaderEpoch) {
        let (leader, epoch) = self.leader_among(id, replicas);
        let is_certain = epoch >= LeaderEpoch(0) || replicas.len() == 1 && self.catalog.placed(id).is_none();
        let known = (leader.filter(|_| is_certain), epoch);
        let cluster = self.cluster.as_ref().filter(|_| known.0 != Some(self.identity.node));
        cluster.map_or(known, |cluster| cluster.leader_hints.or_newer(id, known))
    }

    /// Handles leader changes of this shard's partitions: announces those that are now led here to the nodes without a replica.
    pub(super) fn announce(&mut self, changes: &[LeaderChange]) {
        let here = changes.iter().filter(|change| change.leader == Some(self.identity.node));
        let led: Vec<_> = here.map(|change| (change.partition, change.epoch)).collect();
        if led.is_empty() {
            return;
        }
        let peers = self.links.iter().flat_map(|links| links.connected());
        let peers: Vec<Peer> = peers.filter(|peer| peer.shard == ShardId(0)).collect();
        peers.into_iter().for_each(|peer| self.send_leaderships(peer, &led));
    }

    fn send_leaderships(&mut self, peer: Peer, led: &[(PartitionId, LeaderEpoch)]) {
        let is_news = |id| {
            // A replica that is being added or removed may not hear from its leader.
            id != PartitionId::METADATA
                && (self.catalog.placed(id).is_some() || !self.catalog.replicas(id).contains(&peer.node))
        };
        let news: Vec<_> = led.iter().copied().filter(|&(id, _)| is_news(id)).collect();
        let Some(links) = &mut self.links else { return };
        for partitions in news.chunks(LEADERSHIPS_PER_FRAME_MAX) {
            let leads = Leads { partitions: partitions.to_vec() };
            // If this connection is lost, the next one resends it.
            let _ = links.send(peer, encode(Kind::Leads, &leads, []));
        }
    }

    /// Handles another node's announcement of its Kafka address.
    pub(super) fn handle_kafka_address(&mut self, from: Peer, listener: Listener, frame: &PeerFrame<'_>) {
        let Ok(Listens { mut kafka_host, kafka_port }) = frame::decode(frame.body) else {
            return warn!(
                "{from} sent the address of its Kafka listener in an unknown format; run the same release on all nodes"
            );
        };
        let (Some(cluster), Some(links)) = (&mut self.cluster, &self.links) else { return };
        if kafka_host.is_empty() {
            kafka_host = reachable_host(links, from.node);
        }
        cluster.note_kafka_address(from.node, listener, kafka_host, kafka_port);
    }

    /// Handles another node's announcement of its native ports.
    pub(super) fn handle_shard_ports(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(ShardPorts { host, ports }) = frame::decode(frame.body) else {
            return warn!(
                "{from} sent the ports of its shards in an unknown format; run the same release on all nodes"
            );
        };
        let (Some(cluster), Some(links)) = (&mut self.cluster, &self.links) else { return };
        let found = reachable_host(links, from.node);
        let host = if host.is_empty() { found.clone() } else { host };
        if is_loopback(&host) && !is_loopback(&found) {
            // Local clients would reach whatever listens on this host's loopback port.
            cluster.announcements.native.remove(&from.node);
        } else {
            cluster.announcements.native.insert(from.node, ShardPorts { host, ports });
        }
    }

    /// Handles another node's announcement of the partitions that it leads and that have no replica here.
    pub(super) fn handle_leaderships(&mut self, from: Peer, frame: &PeerFrame<'_>) {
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

/// Returns the host at which another node is reached, in the form that clients use.
fn reachable_host(links: &Links, node: NodeId) -> String {
    let status = links.status().find(|status| status.node == node);
    let mut host = status.map(|status| status.address.host).unwrap_or_default();
    // An address with colons is bracketed only when a port follows.
    host.retain(|character| !matches!(character, '[' | ']'));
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
    use ringmain_peer::{Introduction, PeerAddress};

    use super::*;
    use crate::host::kafka_settings::KafkaSettings;
    use crate::host::testing::{config, connect_with_other};

    /// Creates node 1, which advertises 127.0.0.1:7311 to Kafka clients, connected to node 2 at `host`.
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

    /// Returns the cluster problem reported when node 2 advertises the given address to Kafka clients.
    fn reported(host: &mut ShardHost, address: &str, port: u16) -> Option<String> {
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
    fn a_node_that_advertises_no_host_is_described_with_the_bound_one() {
        let settings = KafkaSettings {
            bound_host: Some("127.0.0.5".to_owned()),
            port: 7311,
            ..KafkaSettings::default()
        };
        let nodes = connected("127.0.0.1").with_kafka(settings).describe_cluster().nodes;
        assert_eq!(nodes[0].kafka_address, "127.0.0.5:7311");
    }

    #[test]
    fn nodes_that_send_kafka_clients_to_one_address_are_named() {
        let mut host = connected("127.0.0.1");
        assert_eq!(reported(&mut host, "127.0.0.1", 7312), None);
        let message = reported(&mut host, "127.0.0.1", 7311).unwrap();
        assert!(
            message.starts_with("the nodes 1, 2 send Kafka clients to the same address, 127.0.0.1:7311, "),
            "{message}"
        );
        let nodes = host.describe_cluster().nodes;
        assert!(nodes.iter().all(|node| node.kafka_address == "127.0.0.1:7311"), "{nodes:?}");
        assert_eq!(reported(&mut connected("broker-2"), "127.0.0.1", 7311), None, "that is another host's");
    }
}
