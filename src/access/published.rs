//! The address advertised to Kafka clients that reach a container through a published port.
//!
//! The container's own address is usually unreachable for them, and the Kafka protocol does not tell which address they used. They are
//! recognized by their source address, which is that of the container engine's proxy.

use core::net::{IpAddr, Ipv4Addr};

use ringmain_wire::ids::NodeId;

/// The network in Docker Desktop's virtual machine from which it forwards published ports.
const DOCKER_DESKTOP_NETWORK: [u8; 3] = [192, 168, 65];

/// The port under which a node's Kafka listener is published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishedPort {
    /// The listener's own port. Applies only to a node that advertises no other host.
    Unchanged,
    /// This port, for this node only.
    Fixed(u16),
    /// This port plus the node's id, for all nodes.
    PlusId(u16),
}

/// Where the Kafka listeners are published, and from where connections to them come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The host that publishes the ports, as its clients name it.
    pub host: String,
    /// The port on that host.
    pub port: PublishedPort,
    /// The container's default gateway.
    pub gateway: Option<Ipv4Addr>,
}

impl Published {
    /// Returns whether a connection from `client` to the address `broker` came through a published port.
    pub fn is_used_by(&self, client: IpAddr, broker: IpAddr) -> bool {
        let IpAddr::V4(source) = client else { return false };
        // Rootless engines forward from the container's own address. So do clients inside it, for which only an unchanged port is right.
        let is_own = client == broker && !source.is_loopback() && self.port == PublishedPort::Unchanged;
        is_own || self.gateway == Some(source) || source.octets().starts_with(&DOCKER_DESKTOP_NETWORK)
    }

    /// Returns the published port of `node`, or `None` if its regular address applies. `own` is set if it is this node, and has the host,
    /// if any, and the port that it regularly advertises.
    pub fn port_of(&self, node: NodeId, own: Option<(Option<&str>, u16)>) -> Option<u16> {
        match (self.port, own) {
            (PublishedPort::PlusId(base), _) => base.checked_add(u16::try_from(node.get()).ok()?),
            (PublishedPort::Fixed(port), Some(_)) | (PublishedPort::Unchanged, Some((None, port))) => {
                Some(port)
            }
            _ => None,
        }
    }
}

/// Returns the default gateway in the text of `/proc/net/route`.
pub fn default_gateway(routes: &str) -> Option<Ipv4Addr> {
    routes.lines().find_map(|line| {
        let [_, "00000000", gateway, _, _, _, _, "00000000", ..] =
            line.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return None;
        };
        // The kernel prints the four bytes as one integer in the host's byte order.
        Some(Ipv4Addr::from(u32::from_str_radix(gateway, 16).ok()?.to_ne_bytes()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published(port: PublishedPort) -> Published {
        let routes = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
                      eth0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n\
                      eth0\t00000000\t010011AC\t0003\t0\t0\t0\t00000000\t0\t0\t0\n";
        Published { host: "localhost".to_owned(), port, gateway: default_gateway(routes) }
    }

    #[test]
    fn only_connections_from_the_engine_use_the_published_port() {
        let uses = |port, client: &str| {
            published(port).is_used_by(client.parse().unwrap(), "172.17.0.2".parse().unwrap())
        };
        let clients = ["172.17.0.1", "192.168.65.1", "172.17.0.2", "172.17.0.3", "10.1.2.3"];
        assert_eq!(clients.map(|it| uses(PublishedPort::Unchanged, it)), [true, true, true, false, false]);
        assert_eq!(
            clients.map(|it| uses(PublishedPort::PlusId(9090), it)),
            [true, true, false, false, false]
        );
    }

    #[test]
    fn other_nodes_are_published_only_with_a_port_for_each_id() {
        let nodes = [Some((None, 9092)), Some((Some("broker"), 9092)), None];
        let ports = |port| nodes.map(|own| published(port).port_of(NodeId(2), own));
        assert_eq!(ports(PublishedPort::Unchanged), [Some(9092), None, None]);
        assert_eq!(ports(PublishedPort::Fixed(19092)), [Some(19092), Some(19092), None]);
        assert_eq!(ports(PublishedPort::PlusId(9091)), [Some(9093); 3]);
        assert_eq!(ports(PublishedPort::PlusId(u16::MAX)), [None; 3]);
    }
}
