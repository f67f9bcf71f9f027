//! The master key that the cluster encrypts with.
//!
//! Nodes tell each other the ids of their keys, and the controller records them. The cluster's key is one that all members have had at the
//! same time. While there are encrypted topics, only members that all have it can replace it.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;
use rkyv::{Archive, Deserialize, Serialize};

use crate::catalog::{Catalog, Record};
use crate::codec::archive;
use crate::snapshot_format::{Field, put_bytes, take_archived};

/// Begins the keys in a snapshot, which lacks them while there are none.
const SNAPSHOT_TAG: &[u8] = b"master keys";

/// Identifies a master key without revealing it.
pub type KeyId = u64;
/// The keys that nodes have reported, each in the order of its file.
pub type Reports = SortedMap<NodeId, Vec<KeyId>>;

/// The master keys of a cluster. The type must not change once it is released.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ClusterKeys {
    current: Option<KeyId>,
    /// The last report of each member that has made one, by node. Empty in a cluster without keys.
    members: Vec<(NodeId, Vec<KeyId>)>,
}

impl Field for ClusterKeys {
    fn put(&self, out: &mut Vec<u8>) {
        if self.is_used() {
            out.extend_from_slice(SNAPSHOT_TAG);
            put_bytes(&archive(self), out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let Some(rest) = input.strip_prefix(SNAPSHOT_TAG) else { return Some(Self::default()) };
        *input = rest;
        take_archived(input)
    }
}

impl ClusterKeys {
    /// Returns whether a member has a key, or topics are encrypted with one.
    pub fn is_used(&self) -> bool {
        *self != Self::default()
    }

    /// Returns whether a node with the keys `own` could not read new records.
    pub fn is_lacking(&self, own: &[KeyId]) -> bool {
        self.current.map_or(own.is_empty(), |key| !own.contains(&key))
    }

    fn lacking(&self, key: KeyId) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(move |(_, keys)| !keys.contains(&key)).map(|&(node, _)| node)
    }
}

impl Catalog {
    /// Returns the master keys as they are recorded.
    pub const fn master_keys(&self) -> &ClusterKeys {
        &self.master_keys
    }

    /// Returns the key with which `node` may encrypt, given the `reports` of itself and of the nodes that it is connected to.
    ///
    /// Records under a key that most members lack could be lost with one host. Until a key is recorded, as before an upgrade is final, it
    /// is one that all those nodes have.
    pub fn encrypting_key(&self, node: NodeId, reports: &Reports) -> Option<KeyId> {
        let (recorded, own) = (&self.master_keys, reports.get(&node)?);
        match recorded.current {
            Some(key) => {
                let lacking = recorded.lacking(key).filter(|&other| other != node).count();
                (own.contains(&key) && 2 * lacking < self.members().len().max(1)).then_some(key)
            }
            None => own.iter().copied().find(|key| reports.values().all(|keys| keys.contains(key))),
        }
    }

    /// Returns the record for these `reports`, unless it would change nothing.
    pub(crate) fn master_keys_record(&self, reports: &Reports) -> Option<Record> {
        let updated = self.reported_keys(reports);
        (updated != self.master_keys).then_some(Record::MasterKeys(updated))
    }

    /// Returns the record that tells a cluster which restores this backup what its topics are encrypted with.
    pub fn master_key_record(&self) -> Option<Record> {
        let current = self.master_keys.current.filter(|_| self.has_encrypted_topics());
        current.map(|_| Record::MasterKeys(ClusterKeys { current, members: Vec::new() }))
    }

    /// Returns the members that lack the cluster's key, or the one that most others have. A node needs none while nothing is encrypted.
    pub fn nodes_without_master_key(&self, reports: &Reports) -> Vec<NodeId> {
        let keys = self.reported_keys(reports);
        let held = keys.members.iter().flat_map(|(_, keys)| keys).copied();
        let Some(key) = keys.current.or_else(|| held.min_by_key(|&key| keys.lacking(key).count())) else {
            return Vec::new();
        };
        let mut nodes = Vec::from_iter(keys.lacking(key));
        if !nodes.is_empty() && !self.encrypts_new_topics() && !self.has_encrypted_topics() {
            nodes.retain(|node| keys.members.iter().any(|(other, keys)| other == node && !keys.is_empty()));
        }
        nodes
    }

    fn reported_keys(&self, reports: &Reports) -> ClusterKeys {
        let recorded = &self.master_keys;
        if !recorded.is_used() && reports.values().all(Vec::is_empty) {
            return ClusterKeys::default();
        }
        let mut nodes = Vec::from_iter(self.members().iter().map(|member| member.node));
        if nodes.is_empty() {
            nodes.extend(reports.keys());
        }
        let last = |node| recorded.members.iter().find(|(other, _)| *other == node).map(|(_, keys)| keys);
        let report = |&node: &NodeId| Some((node, reports.get(&node).or_else(|| last(node))?.clone()));
        let mut members = Vec::from_iter(nodes.iter().filter_map(report));
        let is_shared =
            |key: &KeyId| members.len() == nodes.len() && members.iter().all(|(_, keys)| keys.contains(key));
        let needed = recorded.current.filter(|key| !is_shared(key) && self.has_encrypted_topics());
        let current = needed.or_else(|| members.first()?.1.iter().copied().find(is_shared));
        if current.is_none() && members.iter().all(|(_, keys)| keys.is_empty()) {
            members.clear();
        }
        ClusterKeys { current, members }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_base::reason::Reason;
    use ringmain_wal::state::ReplicaId;
    use ringmain_wire::ids::TopicId;

    use super::*;
    use crate::controller::{Controller, Step};

    const TOPIC: TopicId = TopicId([1; 16]);

    fn reports(keys: [&[KeyId]; 3]) -> Reports {
        (1..).map(NodeId).zip(keys.map(<[KeyId]>::to_vec)).collect()
    }

    /// Records the keys of three nodes. Returns the key that each encrypts with, and the nodes that health names.
    fn start(catalog: &mut Catalog, keys: [&[KeyId]; 3]) -> ([Option<KeyId>; 3], Vec<u32>) {
        let reports = reports(keys);
        if let Some(record) = catalog.master_keys_record(&reports) {
            catalog.apply(&Record::decode(&record.encode()).unwrap());
        }
        assert_eq!(catalog.master_keys_record(&reports), None);
        assert_eq!(Catalog::decode(&catalog.encode()).unwrap().master_keys, catalog.master_keys);
        let named = catalog.nodes_without_master_key(&reports).into_iter().map(NodeId::get).collect();
        ([1, 2, 3].map(|node| catalog.encrypting_key(NodeId(node), &reports)), named)
    }

    fn cluster() -> Catalog {
        let members = [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), copy: 7 }).to_vec();
        let mut catalog = Catalog::default();
        catalog.apply(&Record::Members { cluster: [4; 16], founder: NodeId(1), members });
        catalog
    }

    fn encrypting_cluster() -> Catalog {
        let mut catalog = cluster();
        assert_eq!(start(&mut catalog, [&[1]; 3]), ([Some(1); 3], vec![]));
        catalog.apply(&Record::CreateTopic {
            id: TOPIC,
            name: "cards".to_owned(),
            partitions: 1,
            replication_factor: 3,
            configs: vec![crate::config::encrypted()],
            assignment: None,
        });
        catalog
    }

    #[test]
    fn nothing_is_encrypted_until_all_nodes_have_one_key() {
        let catalog = &mut cluster();
        assert_eq!(catalog.master_keys_record(&reports([&[]; 3])), None);
        assert_eq!(start(catalog, [&[1], &[], &[]]), ([None; 3], vec![]), "a rolling restart goes on");
        assert_eq!(start(catalog, [&[1], &[2], &[3]]), ([None; 3], vec![2, 3]));
        assert_eq!(start(catalog, [&[1], &[2], &[2]]), ([None; 3], vec![1]));
        assert_eq!(start(catalog, [&[1, 2], &[2, 1], &[2, 1]]), ([Some(1); 3], vec![]));
    }

    #[test]
    fn a_new_key_is_used_once_the_last_node_has_it() {
        let catalog = &mut encrypting_cluster();
        assert_eq!(start(catalog, [&[2, 1], &[2, 1], &[1]]), ([Some(1); 3], vec![]));
        assert_eq!(start(catalog, [&[2, 1]; 3]), ([Some(2); 3], vec![]));
        assert_eq!(start(catalog, [&[2, 1], &[2, 1], &[1]]), ([Some(2), Some(2), None], vec![3]));
        assert_eq!(start(catalog, [&[2], &[2, 1], &[2, 1]]), ([Some(2); 3], vec![]));
    }

    #[test]
    fn a_key_is_not_used_by_a_minority_nor_replaced_by_nodes_without_it() {
        let catalog = &mut encrypting_cluster();
        assert_eq!(start(catalog, [&[1], &[1], &[]]), ([Some(1), Some(1), None], vec![3]));
        assert_eq!(start(catalog, [&[1], &[2], &[2]]), ([None; 3], vec![2, 3]));
        assert_eq!(start(catalog, [&[2]; 3]), ([None; 3], vec![1, 2, 3]));
        catalog.apply(&Record::DeleteTopic { id: TOPIC });
        assert_eq!(start(catalog, [&[2]; 3]), ([Some(2); 3], vec![]));
    }

    #[test]
    fn the_controller_keeps_the_reports_and_compares_them_again_after_a_change() {
        let (catalog, controller) = (&mut cluster(), &mut Controller::new(1));
        let mut poll = |catalog: &Catalog, keys: Option<[&[KeyId]; 3]>| {
            keys.into_iter().for_each(|keys| controller.set_key_reports(reports(keys)));
            controller.set_may_record_keys(true);
            let step = controller.poll(catalog);
            controller.handle_log_failed(Reason::DiskFull);
            assert_eq!(controller.poll(catalog), None, "a failure is not repeated at once");
            step
        };
        assert_eq!(poll(catalog, Some([&[1]; 3])), None, "the upgrade is not final");
        catalog.apply(&Record::Finalize);
        assert!(poll(catalog, None).is_some());
        let Some(Step::Log(record)) = poll(catalog, None) else { panic!("the failed change is forgotten") };
        catalog.apply(&record);
        assert_eq!(poll(catalog, None), None);
        assert!(poll(catalog, Some([&[2, 1]; 3])).is_some());
    }

    #[test]
    fn a_node_that_is_down_counts_with_the_keys_that_it_had() {
        let catalog = &mut encrypting_cluster();
        let mut reports = reports([&[2, 1]; 3]);
        reports.remove(&NodeId(3));
        catalog.apply(&catalog.master_keys_record(&reports).unwrap());
        assert_eq!(catalog.encrypting_key(NodeId(1), &reports), Some(1));
    }
}
