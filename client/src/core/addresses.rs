//! The addresses that the client can connect to: the bootstrap addresses and those of discovered nodes.

use core::fmt;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::leaders::NodeEndpoints;

use crate::error::ClientError;

/// An address to connect to: a host as the caller wrote it, and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// Name or address, without the brackets of an IPv6 address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl Endpoint {
    /// Parses `HOST`, `HOST:PORT` or `[IPV6]:PORT`, with `port` as the default port.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with [`ErrorCode::InvalidRequest`] if the text has none of these forms.
    pub fn parse(text: &str, port: u16) -> Result<Self, ClientError> {
        let invalid = || {
            ClientError::refused(
                ErrorCode::InvalidRequest,
                format!("{text:?} is not an address: expected HOST or HOST:PORT, such as 127.0.0.1:7092"),
            )
        };
        let (host, port_text) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, after) = rest.split_once(']').ok_or_else(invalid)?;
                if after.is_empty() {
                    (host, None)
                } else {
                    (host, Some(after.strip_prefix(':').ok_or_else(invalid)?))
                }
            }
            None => match text.split_once(':') {
                // More than one colon without brackets: an IPv6 address without a port.
                Some((_, after)) if after.contains(':') => (text, None),
                Some((host, after)) => (host, Some(after)),
                None => (text, None),
            },
        };
        let port = match port_text {
            Some(digits) => digits.parse().map_err(|_| invalid())?,
            None => port,
        };
        if host.is_empty()
            || host.contains(|envelope: char| envelope.is_whitespace() || "[]".contains(envelope))
        {
            return Err(invalid());
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(out, "[{}]:{}", self.host, self.port)
        } else {
            write!(out, "{}:{}", self.host, self.port)
        }
    }
}

/// The addresses of one cluster, and which of them is in use.
#[derive(Debug)]
pub(super) struct Addresses {
    bootstrap: Vec<Endpoint>,
    /// The address in use. It is unaffected by later discoveries, so that all connections meant for the same node go there.
    current: Endpoint,
    /// The node that responded at the current address.
    current_node: Option<NodeId>,
    /// Addresses and nodes whose last connection attempt failed, each with the sequence number of that failure.
    failed: SortedMap<Endpoint, usize>,
    lost: SortedMap<NodeId, usize>,
    failures: usize,
    /// Failures in the current pass over all addresses.
    pass_failures: usize,
    /// The endpoints of the other nodes, indexed by shard number.
    other_nodes: SortedMap<NodeId, Vec<Endpoint>>,
    /// Nodes that were reached at those endpoints.
    reached: SortedSet<NodeId>,
}

impl Addresses {
    /// # Panics
    /// When `bootstrap` is empty.
    pub(super) fn new(bootstrap: Vec<Endpoint>) -> Self {
        Self {
            current: bootstrap.first().expect("an address to begin with").clone(),
            bootstrap,
            current_node: None,
            failed: SortedMap::new(),
            lost: SortedMap::new(),
            failures: 0,
            pass_failures: 0,
            other_nodes: SortedMap::new(),
            reached: SortedSet::new(),
        }
    }

    /// Returns the address in use.
    pub(super) const fn current(&self) -> &Endpoint {
        &self.current
    }

    /// Returns an address that has not failed, or else the one that failed longest ago. Prefers bootstrap addresses, then discovered nodes
    /// that were reached, then the rest.
    fn next_address(&self) -> &Endpoint {
        let failed = |address: &Endpoint| self.failed.get(address).copied().unwrap_or(0);
        let bootstrap = self.bootstrap.iter().map(|address| (failed(address), address));
        let other_nodes = self.other_nodes.iter();
        let (reached, rest): (Vec<_>, Vec<_>) =
            other_nodes.partition(|&(node, _)| self.reached.contains(node));
        let discovered = reached.into_iter().chain(rest).filter_map(|(node, shards)| {
            let (address, lost) = (shards.first()?, self.lost.get(node).copied().unwrap_or(0));
            Some((lost.max(failed(address)), address))
        });
        bootstrap.chain(discovered).min_by_key(|&(at, _)| at).expect("one was given").1
    }

    /// Returns the endpoint of another node's shard, if known.
    pub(super) fn shard_of(&self, node: NodeId, shard: ShardId) -> Option<&Endpoint> {
        self.other_nodes.get(&node)?.get(usize::from(shard.get()))
    }

    /// Returns whether there are nodes besides the one that the client is connected to.
    pub(super) fn has_others(&self) -> bool {
        !self.other_nodes.is_empty()
    }

    /// Replaces the list of the cluster's other nodes.
    pub(super) fn set_other_nodes(&mut self, nodes: Vec<NodeEndpoints>) {
        self.other_nodes = nodes.into_iter().filter_map(endpoints).collect();
    }

    /// Records that `node` completed a handshake at `address`.
    pub(super) fn handle_greeting(&mut self, address: &Endpoint, node: NodeId) {
        self.current_node = Some(node);
        self.failed.remove(address);
        self.lost.remove(&node);
    }

    /// Returns whether the client can leave an address that still has connections for another bootstrap address or a node known to be
    /// reachable.
    pub(super) fn has_alternative(&self) -> bool {
        let is_given = self.bootstrap.len() > 1 || self.bootstrap[0] != self.current;
        is_given || self.other_nodes.keys().any(|node| self.reached.contains(node))
    }

    /// Records that another node was reached at its advertised address.
    pub(super) fn handle_reached(&mut self, node: NodeId) {
        self.reached.insert(node);
        self.lost.remove(&node);
    }

    /// Records that another node could not be reached at its advertised address.
    pub(super) fn handle_unreached(&mut self, node: NodeId) {
        self.reached.remove(&node);
        self.failures += 1;
        self.lost.insert(node, self.failures);
    }

    /// Records a failure of the current address and moves to the next. Returns whether all addresses have now been tried.
    pub(super) fn handle_failed(&mut self) -> bool {
        self.failures += 1;
        self.failed.insert(self.current.clone(), self.failures);
        self.lost.extend(self.current_node.take().map(|node| (node, self.failures)));
        self.current = self.next_address().clone();
        self.pass_failures = (self.pass_failures + 1) % (self.bootstrap.len() + self.other_nodes.len());
        self.pass_failures == 0
    }
}

/// Returns the endpoints of a node's shards, or `None` if it advertises none.
fn endpoints(advertised: NodeEndpoints) -> Option<(NodeId, Vec<Endpoint>)> {
    let NodeEndpoints { node, host, ports } = advertised;
    let endpoints = ports.into_iter().map(|port| Endpoint { host: host.clone(), port });
    Some((node, endpoints.collect::<Vec<_>>())).filter(|(_, endpoints)| !endpoints.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_read_as_people_write_them() {
        let read = |text| Endpoint::parse(text, 7092).map(|endpoint| endpoint.to_string());
        assert_eq!(read("localhost"), Ok("localhost:7092".to_owned()));
        assert_eq!(read("10.0.0.1:1"), Ok("10.0.0.1:1".to_owned()));
        assert_eq!(read("[::1]:7"), Ok("[::1]:7".to_owned()));
        assert_eq!(read("[::1]"), Ok("[::1]:7092".to_owned()));
        assert_eq!(read("::1"), Ok("[::1]:7092".to_owned()));
        for wrong in [
            "",
            ":1",
            "host:",
            "host:70000",
            "host:x",
            "[::1",
            "[::1]7",
            "a b",
            "[[a]",
            "[a",
            "a]",
            "[a[b]:1",
        ] {
            assert!(read(wrong).is_err(), "{wrong:?} taken for an address");
        }
    }
}
