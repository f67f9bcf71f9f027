//! Tracks the possible addresses of a node, and which of them to dial. Names are resolved at each dial.

use core::net::IpAddr;

use ringmain_wire::collections::{SortedMap, SortedSet};

use super::PeerAddress;

/// Where an address comes from, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// `--peers`, or the response to this node's request to join.
    Given,
    Metadata,
    /// The node has connected from there, or a seed has reported it there.
    Observed,
}

/// The known addresses of one node.
#[derive(Debug)]
pub(super) struct Addresses {
    /// Never empty.
    known: SortedMap<Source, PeerAddress>,
    tried: Source,
    /// Sources whose node has rejected this process as a copy of another one. They are not dialled again.
    blocked: SortedSet<Source>,
}

impl Addresses {
    pub(super) fn new(source: Source, address: PeerAddress) -> Self {
        Self { known: SortedMap::from([(source, address)]), tried: source, blocked: SortedSet::new() }
    }

    pub(super) fn get(&self, source: Source) -> Option<&PeerAddress> {
        self.known.get(&source)
    }

    pub(super) fn contains(&self, address: &PeerAddress) -> bool {
        self.known.values().any(|known| known == address)
    }

    pub(super) fn insert(&mut self, source: Source, address: PeerAddress) {
        self.known.insert(source, address);
    }

    /// The address in use.
    pub(super) fn tried(&self) -> &PeerAddress {
        &self.known[&self.tried]
    }

    /// Returns the address to dial, or `None` if all are barred.
    pub(super) fn to_dial(&self) -> Option<(Source, &PeerAddress)> {
        (!self.blocked.contains(&self.tried)).then(|| (self.tried, self.tried()))
    }

    /// Returns the address to show to operators and clients. A name, which certificates may contain, is preferred to an IP address that was
    /// only seen.
    pub(super) fn reported(&self) -> &PeerAddress {
        let mut configured = self.known.range(..Source::Observed).rev().map(|(_, address)| address);
        let named = configured.find(|address| ip_of(&address.host).is_none());
        named.filter(|_| self.tried == Source::Observed).unwrap_or_else(|| self.tried())
    }

    /// The distinct addresses that may be dialled, beginning with the one in use.
    pub(super) fn candidates(&self) -> Vec<(Source, PeerAddress)> {
        let mut candidates: Vec<(Source, PeerAddress)> = Vec::new();
        for (&source, address) in self.known.range(self.tried..).chain(self.known.range(..self.tried)) {
            if !self.blocked.contains(&source) && candidates.iter().all(|(_, other)| other != address) {
                candidates.push((source, address.clone()));
            }
        }
        candidates
    }

    /// Moves on to the next address, because the node was not found at the one in use.
    pub(super) fn try_next(&mut self) {
        let next = self.candidates().into_iter().find(|(source, _)| *source != self.tried);
        self.tried = next.map_or(self.tried, |(source, _)| source);
    }

    /// Uses the address of `source` from now on. Returns whether there is one that may be dialled.
    pub(super) fn select(&mut self, source: Source) -> bool {
        let is_usable = self.known.contains_key(&source) && !self.blocked.contains(&source);
        if is_usable {
            self.tried = source;
        }
        is_usable
    }

    /// Stops dialling the address of `source` for as long as this process runs.
    pub(super) fn block(&mut self, source: Source) {
        let refusing = self.known.get(&source);
        let same = self.known.iter().filter(|(_, address)| Some(*address) == refusing);
        self.blocked.extend(same.map(|(&source, _)| source));
        if self.blocked.contains(&self.tried) {
            self.try_next();
        }
    }

    pub(super) fn is_any_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }

    pub(super) fn are_all_blocked(&self) -> bool {
        self.blocked.len() == self.known.len()
    }
}

/// Parses `host` as an IP address, with or without brackets. Returns `None` for a name.
pub fn ip_of(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::NodeId;

    use super::*;

    fn addresses([given, metadata, seen]: [&str; 3]) -> Addresses {
        let at = |host: &str| PeerAddress { node: NodeId(2), host: host.to_owned(), port: 1 };
        let mut addresses = Addresses::new(Source::Given, at(given));
        addresses.insert(Source::Metadata, at(metadata));
        addresses.insert(Source::Observed, at(seen));
        addresses
    }

    #[test]
    fn each_address_is_tried_in_turn_and_clients_get_the_name() {
        let mut addresses = addresses(["old", "new", "127.0.0.9"]);
        let mut next = || {
            addresses.try_next();
            [addresses.tried().host.clone(), addresses.reported().host.clone()]
        };
        assert_eq!([next(), next(), next()], [["new", "new"], ["127.0.0.9", "new"], ["old", "old"]]);
    }

    #[test]
    fn clients_are_not_sent_to_the_former_ip_address_of_a_node() {
        let mut addresses = addresses(["10.0.0.2", "10.0.0.2", "10.0.1.2"]);
        addresses.try_next();
        assert_eq!(addresses.reported().host, "10.0.1.2");
    }

    #[test]
    fn a_barred_address_is_never_dialled_again() {
        let mut addresses = addresses(["original", "original", "copy"]);
        addresses.block(Source::Given);
        for _ in 0..3 {
            assert_eq!(addresses.to_dial().map(|(source, _)| source), Some(Source::Observed));
            addresses.try_next();
        }
        assert!(!addresses.select(Source::Metadata) && !addresses.are_all_blocked());
        addresses.block(Source::Observed);
        assert!(addresses.to_dial().is_none() && addresses.are_all_blocked());
    }
}
