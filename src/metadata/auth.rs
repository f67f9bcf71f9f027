//! The `--auth` setting of each node, as recorded in the metadata log. The strictest one is the authentication mode of the whole cluster.

use crate::record::Record;
use crate::snapshot_format::stored_as;
use ringmain_access::login::Demand;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::NodeId;

/// The nodes whose setting is not `off`. A cluster without authentication has none, and so never writes the record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthSettings(pub(crate) SortedMap<NodeId, Demand>);

stored_as!(AuthSettings, Record, |it| Record::Auth(it.clone()), |it| match it {
    Record::Auth(auth) => Some(auth),
    _ => None,
});

impl AuthSettings {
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
    use super::*;
    use crate::catalog::{Catalog, Record};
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
    fn taking_the_last_strict_node_out_does_not_open_the_cluster() {
        let catalog = &mut Catalog::default();
        report(catalog, &[(1, Some(Required)), (2, Some(Off))]);
        assert_eq!(report(catalog, &[(2, Some(Optional))]), Required);
        assert_eq!(catalog.auth().strictest_nodes().collect::<Vec<_>>(), [NodeId(1)]);
        report(catalog, &[(2, Some(Required))]);
        assert_eq!(report(catalog, &[(2, Some(Off))]), Off);
    }
}
