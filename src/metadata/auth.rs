//! The `--auth` setting of each node, as recorded in the metadata log. The strictest one is the authentication mode of the whole cluster.
//!
//! A node without `--auth` takes that mode for its setting, so the mode falls only when every node is explicitly given a lower one.

use crate::catalog::Catalog;
use crate::record::Record;
use crate::snapshot_format::{Field, stored_as};
use crate::storage::ClusterRestore;
use ringmain_access::login::Demand;
use ringmain_access::permissions::Force;
use ringmain_access::safeguards::{NodeSafeguards, Safeguards};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// The nodes whose setting is not `off`. A cluster without authentication has none, and so never writes the record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthSettings(pub(crate) SortedMap<NodeId, Demand>);

stored_as!(AuthSettings, Record, |it| Record::Auth(it.clone()), |it| match it {
    Record::Auth(auth) => Some(auth),
    _ => None,
});

/// Whether the data needs client certificates. A snapshot has this only if it does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CertificateNeed(pub(crate) bool);

const CERTIFICATES_TAG: &[u8] = b"client certificates";

impl Field for CertificateNeed {
    fn put(&self, out: &mut Vec<u8>) {
        if self.0 {
            out.extend_from_slice(CERTIFICATES_TAG);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let rest = input.strip_prefix(CERTIFICATES_TAG);
        *input = rest.unwrap_or(input);
        Some(Self(rest.is_some()))
    }
}

const SAFEGUARDS_TAG: &[u8] = b"safeguards";

/// A snapshot has this only if there are any.
impl Field for Safeguards {
    fn put(&self, out: &mut Vec<u8>) {
        if *self != Self::default() {
            out.extend_from_slice(SAFEGUARDS_TAG);
            self.0.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let Some(rest) = input.strip_prefix(SAFEGUARDS_TAG) else { return Some(Self::default()) };
        *input = rest;
        u32::take(input).map(Self)
    }
}

impl Catalog {
    /// Returns the start-up settings that protect this data.
    pub const fn safeguards(&self) -> Safeguards {
        self.safeguards
    }

    /// Returns the record with which the `controller` stores the safeguards that it uses, and drops those that it gives up.
    pub fn safeguards_record(&self, controller: NodeSafeguards) -> Option<Record> {
        controller.update(self.safeguards).filter(|_| self.is_upgrade_final()).map(Record::Safeguards)
    }

    /// Returns the record with which a restored cluster takes over the safeguards of its `backup`.
    pub fn inherited_safeguards_record(&self, backup: &Self) -> Option<Record> {
        self.safeguards_record(NodeSafeguards {
            used: backup.safeguards.of_clients(),
            ..NodeSafeguards::default()
        })
    }

    /// Returns whether clients that do not log in need a certificate for this data.
    pub const fn needs_certificates(&self) -> bool {
        self.certificate_need.0
    }

    /// Returns the record for a change of that need, given whether each node requires certificates, or `None` if it was not told. The need
    /// begins with one node that requires them, and ends when all were told not to.
    pub fn certificates_record(&self, mut nodes: impl Iterator<Item = Option<bool>>) -> Option<Record> {
        let stored = self.needs_certificates();
        let needed = nodes.any(|requires| requires.unwrap_or(stored));
        (needed != stored).then_some(Record::ClientCertificates(needed))
    }

    /// Returns the authentication mode that this data needs.
    pub fn auth_mode(&self) -> Demand {
        if self.may_lack_auth_mode() { Demand::Required } else { self.auth().demand() }
    }

    /// Returns whether only authentication can have kept clients from some of these records.
    pub fn is_protected(&self) -> bool {
        let mode = self.auth_mode();
        mode == Demand::Required || Force::of(mode, self.permissions().trial()) == Force::Enforced
    }

    /// Returns whether the data looks protected, and the previous release may have left its mode unrecorded: it recorded none for a single
    /// node, and took none over from a backup or a mirror's source. This release records the mode before it makes the upgrade final.
    pub fn may_lack_auth_mode(&self) -> bool {
        let permissions = self.permissions();
        let has_rights = self.users().count() > 0 || permissions.count() > 0 || permissions.trial().is_some();
        let is_single_or_restored =
            self.cluster().is_none() || self.storage().restore != ClusterRestore::None;
        !self.is_upgrade_final()
            && self.auth().0.is_empty()
            && (has_rights && is_single_or_restored
                || self.mirrors().by_name.values().any(|mirror| mirror.spec.source.has_credentials()))
    }
}

impl AuthSettings {
    /// Returns the settings of a node that runs alone.
    pub fn of_single(node: NodeId, demand: Demand) -> Self {
        Self::default().updated(&[node], |_| Some(demand))
    }

    /// Returns the authentication mode of the cluster.
    pub fn demand(&self) -> Demand {
        self.0.values().copied().max().unwrap_or_default()
    }

    /// Returns the nodes whose setting determines the cluster's authentication mode.
    pub fn strictest_nodes(&self) -> impl Iterator<Item = NodeId> {
        let demand = self.demand();
        self.0.iter().filter(move |(_, own)| **own == demand).map(|(&node, _)| node)
    }

    /// Returns the updated settings, given the `members` and the setting that each has `reported`, if any.
    ///
    /// A departed node keeps its entry until a member is equally strict, so removing a node never weakens authentication.
    pub fn updated(&self, members: &[NodeId], reported: impl Fn(NodeId) -> Option<Demand>) -> Self {
        let setting = |&node: &NodeId| Some((node, reported(node).or_else(|| self.0.get(&node).copied())?));
        let mut updated =
            Self(members.iter().filter_map(setting).filter(|(_, demand)| *demand != Demand::Off).collect());
        let among_members = updated.demand();
        let departed =
            self.0.iter().filter(|(node, demand)| !members.contains(node) && **demand > among_members);
        updated.0.extend(departed);
        updated
    }
}

#[cfg(test)]
mod tests {
    use ringmain_access::users::{Secret, User};

    use super::*;
    use crate::level::Level;
    use Demand::{Off, Optional, Required};

    /// Has the members report their settings, and applies the resulting record through the log.
    fn report(catalog: &mut Catalog, members: &[(u32, Option<Demand>)]) -> Demand {
        let nodes: Vec<NodeId> = members.iter().map(|&(node, _)| NodeId(node)).collect();
        let reported = |node: NodeId| members.iter().find(|(member, _)| *member == node.get())?.1;
        let change = Record::Auth(catalog.auth().updated(&nodes, reported));
        catalog.apply(&Record::decode(&change.encode()).unwrap());
        catalog.auth().demand()
    }

    #[test]
    fn the_first_node_turns_logins_on_and_the_last_one_turns_them_off() {
        let catalog = &mut Catalog::default();
        assert_eq!(report(catalog, &[(1, Some(Optional)), (2, Some(Off))]), Optional);
        assert_eq!(catalog.level(), Level::SAFEGUARDS);
        assert_eq!(report(catalog, &[(1, Some(Required)), (2, Some(Required))]), Required);
        assert_eq!(report(catalog, &[(1, Some(Off)), (2, None)]), Required, "node 2 is down");
        assert_eq!(report(catalog, &[(1, Some(Off)), (2, Some(Off))]), Off);
        assert_eq!(*catalog.auth(), AuthSettings::default());
    }

    #[test]
    fn users_of_a_single_node_stand_for_required_logins_until_a_mode_is_recorded() {
        let mut earlier = Catalog::default();
        assert_eq!(earlier.auth_mode(), Off);
        let user = User { is_super: true, ..User::default() };
        earlier.apply(&Record::SetUser { name: "root".to_owned(), user, secret: Secret::default() });
        assert_eq!(earlier.auth_mode(), Required);
        let after = |record| {
            let mut catalog = earlier.clone();
            catalog.apply(&record);
            (catalog.auth_mode(), catalog.is_protected())
        };
        assert_eq!(after(Record::Auth(AuthSettings::of_single(NodeId(1), Optional))), (Optional, false));
        assert_eq!(after(Record::Auth(AuthSettings::of_single(NodeId(1), Required))), (Required, true));
        assert_eq!(after(Record::Finalize), (Off, false));
    }

    #[test]
    fn certificates_are_needed_from_the_first_node_that_requires_them_until_all_are_told_not_to() {
        let mut catalog = Catalog::default();
        let mut report = |nodes: [Option<bool>; 3]| {
            if let Some(record) = catalog.certificates_record(nodes.into_iter()) {
                catalog.apply(&Record::decode(&record.encode()).unwrap());
            }
            Catalog::decode(&catalog.encode()).unwrap().needs_certificates()
        };
        assert!(!report([None; 3]));
        assert!(report([Some(false), Some(true), None]));
        assert!(report([None; 3]));
        assert!(report([Some(false), Some(false), None]));
        assert!(!report([Some(false); 3]));
    }

    #[test]
    fn safeguards_survive_a_snapshot() {
        let (mut catalog, safeguards) = (Catalog::default(), Safeguards(0b101));
        catalog.apply(&Record::decode(&Record::Safeguards(safeguards).encode()).unwrap());
        assert_eq!(Catalog::decode(&catalog.encode()).unwrap().safeguards(), safeguards);
    }

    #[test]
    fn taking_the_last_strict_node_out_does_not_open_the_cluster() {
        let catalog = &mut Catalog::default();
        report(catalog, &[(1, Some(Required)), (2, Some(Off))]);
        assert_eq!(report(catalog, &[(2, Some(Optional))]), Required);
        assert_eq!(catalog.auth().strictest_nodes().collect::<Vec<_>>(), [NodeId(1)]);
        report(catalog, &[(2, Some(Required))]);
        assert_eq!(report(catalog, &[(2, Some(Off))]), Off);
    }
}
