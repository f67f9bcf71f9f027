//! Has the controller store its [safeguards](ringmain_access::safeguards), and closes a node that learns only from its cluster that it
//! omits one, as on a new disk.
//!
//! A node that has served is not closed by a safeguard that is stored later, so a rolling restart can add one.

use ringmain_access::safeguards::{NodeSafeguards, Safeguard};
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::health::CLOSED;
use ringmain_wire::ids::ShardId;
use tracing::warn;

use crate::host::ShardHost;

/// The safeguards of this node, as a shard knows them.
#[derive(Debug, Default)]
pub(crate) struct OwnSafeguards {
    pub(crate) settings: NodeSafeguards,
    /// The closure for each omitted one, until the current metadata has shown that none is needed.
    closures: Vec<(Safeguard, String)>,
}

impl OwnSafeguards {
    /// Returns why the shard serves no clients, if it omits a stored safeguard.
    #[inline]
    pub(crate) fn closure(&self, catalog: &Catalog) -> Option<&str> {
        self.closures.iter().find(|(it, _)| catalog.safeguards().has(*it)).map(|(_, closure)| &**closure)
    }
}

impl ShardHost {
    /// Configures the safeguards that the node was started with.
    #[must_use]
    pub fn with_safeguards(mut self, settings: NodeSafeguards) -> Self {
        let closures = settings.omitted.iter().map(|it| (it, format!("{CLOSED}, because {}", it.refusal())));
        self.state.safeguards = OwnSafeguards { settings, closures: closures.collect() };
        if self.state.identity.shard == ShardId(0) {
            for name in settings.given_up.iter().map(Safeguard::name) {
                warn!(target: "ringmain::audit", "--give-up {name}: the records are served without --{name}");
            }
        }
        self
    }

    /// Ends the check once the node has passed it, and has the controller of a single node store its safeguards.
    pub(crate) fn poll_safeguards(&mut self) {
        let state = &mut self.state;
        if !state.safeguards.closures.is_empty()
            && !state.may_lack_topics()
            && !ringmain_tier::shard::is_restoring(state.tier_port(), &state.catalog)
        {
            state.safeguards.closures.clear();
        }
        let may_log = self.may_log_as_single_node() && self.state.closure().is_none();
        let settings = may_log.then_some(self.state.safeguards.settings);
        if let Some(controller) = &mut self.state.controller {
            controller.set_single_safeguards(settings);
        }
    }

    /// Returns what the controller of a cluster has to store. A closed one adds nothing to a history that may be given up.
    pub(super) fn safeguards_record(&self) -> Option<Record> {
        let state = &self.state;
        state.catalog.safeguards_record(state.safeguards.settings).filter(|_| state.closure().is_none())
    }
}
