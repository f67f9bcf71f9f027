//! Parses the settings that name nodes: this node's id, and a cluster's peers as in `1@broker-1:33092,2@broker-2:33092`.

use std::net::SocketAddr;

use ringmain_commands::number::{check_node, parse_node};
use ringmain_peer::{PeerAddress, RPC_PORT_DEFAULT};
use ringmain_wire::ids::NodeId;

/// The value of `node.id` that takes the id from the host name.
const FROM_HOST_NAME: &str = "hostname";

/// Checks the syntax of `node.id`. The host name is read where the id is used, which may be on another host.
pub(super) fn check_node_id(text: &str) -> Result<(), String> {
    if text == FROM_HOST_NAME { Ok(()) } else { parse_node(text).map(drop) }
}

/// Parses `node.id`.
pub(super) fn parse_node_id(text: &str) -> Result<NodeId, String> {
    if text == FROM_HOST_NAME {
        node_of_host(&rustix::system::uname().nodename().to_string_lossy())
    } else {
        parse_node(text)
    }
}

/// Returns the number at the end of the first label of a host name.
fn node_of_host(host: &str) -> Result<NodeId, String> {
    let label = host.split('.').next().unwrap_or_default();
    match label.rsplit(|character: char| !character.is_ascii_digit()).next().unwrap_or_default() {
        "" => Err(format!("the host name {host:?} does not end in a number, as broker-2 does")),
        digits => parse_node(digits),
    }
}

/// Parses a list of nodes, each with its host and a port that defaults to 33092.
pub(super) fn parse_peers(text: &str) -> Result<Vec<PeerAddress>, String> {
    let mut peers: Vec<PeerAddress> = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let peer = parse_peer(entry).ok_or_else(|| {
            format!("{entry:?} is not a node: expected ID@HOST or ID@HOST:PORT, as in 2@broker-2:33092")
        })?;
        check_node(peer.node)?;
        if peers.iter().any(|other| other.node == peer.node) {
            return Err(format!("node {} is listed twice", peer.node));
        }
        peers.push(peer);
    }
    Ok(peers)
}

fn parse_peer(entry: &str) -> Option<PeerAddress> {
    let (id, address) = entry.split_once('@')?;
    let (node, (host, port)) = (NodeId(id.parse().ok()?), parse_host_and_port(address)?);
    Some(PeerAddress { node, host, port })
}

/// Parses the nodes to join, each a host with a port that defaults to 33092.
pub(super) fn parse_join(text: &str) -> Result<Vec<(String, u16)>, String> {
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let parse = |entry: &str| {
        parse_host_and_port(entry).ok_or_else(|| {
            format!("{entry:?} is not an address: expected HOST or HOST:PORT, as in broker-1:33092")
        })
    };
    entries.map(parse).collect()
}

fn parse_host_and_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = match address.parse::<SocketAddr>() {
        Ok(literal) => (bracketed(&literal), literal.port()),
        Err(_) => {
            let is_literal = address.starts_with('[') && address.ends_with(']');
            match address.rsplit_once(':') {
                Some((host, port)) if !is_literal => (host.to_owned(), port.parse().ok()?),
                _ => (address.to_owned(), RPC_PORT_DEFAULT),
            }
        }
    };
    let is_host = |host: &str| match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(literal) => literal.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host.chars().all(|character| character.is_alphanumeric() || "-._".contains(character))
        }
    };
    (is_host(&host) && port != 0).then_some((host, port))
}

/// Returns the host of an address, in brackets for IPv6.
fn bracketed(address: &SocketAddr) -> String {
    match address {
        SocketAddr::V4(address) => address.ip().to_string(),
        SocketAddr::V6(address) => format!("[{}]", address.ip()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<String>, String> {
        let peers = parse_peers(text)?;
        Ok(peers.iter().map(|peer| format!("{}@{peer}", peer.node)).collect())
    }

    #[test]
    fn nodes_are_found_by_name_or_address_at_a_port() {
        assert_eq!(parse(""), Ok(Vec::new()));
        let all = parse("1@10.0.0.1:7,2@broker-2.example, 3@[::1]:9,4@[::1]");
        let expected = ["1@10.0.0.1:7", "2@broker-2.example:33092", "3@[::1]:9", "4@[::1]:33092"];
        assert_eq!(all, Ok(expected.map(str::to_owned).to_vec()));
    }

    #[test]
    fn what_is_no_node_is_reported() {
        for entry in
            ["2", "broker:1", "x@broker", "2@", "2@:1", "2@broker:x", "2@a b", "2@::1", "2@broker:0", "2@[x]"]
        {
            let reported = parse(&format!("1@broker,{entry}")).unwrap_err();
            assert!(
                reported.starts_with(&format!("{entry:?} is not a node: expected ID@HOST")),
                "{reported}"
            );
        }
        assert_eq!(parse("1@a,2@b,1@c"), Err("node 1 is listed twice".to_owned()));
    }

    #[test]
    fn the_number_that_stands_for_no_node_is_no_nodes() {
        let refused = "no node can have the number 4294967295, which stands for none";
        assert_eq!(parse_node("4294967295"), Err(refused.to_owned()));
        assert_eq!(parse("1@a,4294967295@b"), Err(refused.to_owned()));
        assert_eq!(parse_node("4294967294"), Ok(NodeId(u32::MAX - 1)));
    }

    #[test]
    fn the_id_is_the_number_that_ends_the_first_label() {
        let hosts =
            ["ringmain-0", "eu1-broker-12.dc3.example.com", "broker07", "broker.dc3", "1a", "b-99999999999"];
        let ids = hosts.map(|host| node_of_host(host).ok().map(NodeId::get));
        assert_eq!(ids, [Some(0), Some(12), Some(7), None, None, None]);
    }
}
