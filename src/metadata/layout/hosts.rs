//! The metadata record that names the hosts of nodes, a failure domain below the rack, and that evens out placement within racks.
//!
//! It is written only once it matters: when a node has a host, or before new partitions are placed in a rack of several nodes.

use ringmain_wire::ids::NodeId;

use super::spread::{self, sharing};
use crate::catalog::{Catalog, Record};
use crate::mirror::MirrorChange;
use crate::storage::StorageChange;

impl Catalog {
    /// Returns the record that is due, if any. `reported` has the hosts that nodes were started with, and
    /// `next` is the record that is about to be logged.
    pub fn hosts_to_record<'a>(
        &self,
        reported: impl Iterator<Item = (NodeId, Option<&'a str>)>,
        next: Option<&Record>,
    ) -> Option<Record> {
        let changed: Vec<_> = reported
            .filter(|&(node, host)| host != self.layout.host(node) && self.is_member(node))
            .map(|(node, host)| (node, host.map(str::to_owned)))
            .collect();
        let shares_racks = || {
            let nodes = self.locations();
            nodes.iter().any(|&location| sharing(location, &nodes).0 > 1)
        };
        let starts_evening_out =
            self.layout.followers.is_none() && next.is_some_and(places_partitions) && shares_racks();
        (!changed.is_empty() || starts_evening_out).then_some(Record::Hosts(changed))
    }

    /// Applies [`Record::Hosts`].
    pub(crate) fn set_hosts(&mut self, hosts: &[(NodeId, Option<String>)]) {
        for (node, host) in hosts {
            match host.clone().filter(|_| self.is_member(*node)) {
                Some(host) => self.layout.hosts.insert(*node, host),
                None => self.layout.hosts.remove(node),
            };
        }
        self.layout.followers.get_or_insert_default();
        let voters: Vec<NodeId> = self.voters().map(|voter| voter.node).collect();
        self.layout.voters = spread::voters(&self.locations(), &voters);
    }
}

/// Returns whether a record creates partitions whose nodes are chosen automatically.
fn places_partitions(record: &Record) -> bool {
    match record {
        Record::CreateTopic { assignment: None, .. }
        | Record::AddPartitions { .. }
        | Record::Storage(StorageChange::CreateRestored(_)) => true,
        Record::Storage(StorageChange::Mirror(change)) => {
            matches!(**change, MirrorChange::Follow { new: Some(_), .. })
        }
        _ => false,
    }
}
