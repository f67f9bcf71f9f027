//! The login mode belongs to the cluster: every node enforces the strictest `--auth` that any member was started with.
//!
//! Nodes report their setting to each other when they connect, and the controller [records](ringmain_metadata::auth) it, so that it also
//! counts while its node is down. Only `--auth-bypass` exempts a node, and every node's health reports that.

use ringmain_access::login::{Demand, Logins};
use ringmain_metadata::catalog::Record;
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::AuthMode;
use tracing::{info, warn};

use super::founding::named;
use crate::host::ShardHost;
use crate::host::components::{AccessControl, ShardState};
use crate::host::connection::Phase;
use crate::host::mail::Mail;

/// On shard 0: what each other node has last reported.
#[derive(Debug, Default)]
pub(super) struct PeerModes(SortedMap<NodeId, AuthMode>);

const fn auth_mode_of(mode: AuthMode) -> Demand {
    Demand::of_number(mode.demand)
}

fn bypass_warning(node: NodeId) -> String {
    format!(
        "node {node} runs with --auth-bypass: every program on its host may read and change everything without a login; restart it \
         without that flag"
    )
}

impl ShardHost {
    /// Configures this shard for a node started with `--auth` set to `demand`. `secret` must be unique to each run and shard.
    #[must_use]
    pub fn with_auth(self, demand: Demand, secret: &[u8; 32]) -> Self {
        self.with_logins(Logins::new(demand, secret))
    }

    /// Enforces the recorded authentication mode at startup, before any client connects.
    pub(crate) fn begin_auth(&mut self) {
        let is_first = self.state.identity.shard == ShardId(0);
        if self.access.login_manager.logins.is_bypassed && is_first {
            warn!(target: "ringmain::audit", "{}", bypass_warning(self.state.identity.node));
        }
        let demand = self.cluster_auth_mode();
        if demand == Demand::Required && self.state.catalog.permissions().trial() == Some(true) && is_first {
            warn!(target: "ringmain::audit", "ACLs deny nothing, because a trial is on; `ringmain acl trial off` ends it");
        }
        self.enforce_auth_mode(demand, &mut Effects::new());
    }

    /// Reports this node's setting to a peer that was just connected. It arrives ahead of any lease that this node grants.
    pub(super) fn report_auth_mode(&mut self, peer: Peer) {
        let Logins { configured, is_bypassed, .. } = self.access.login_manager.logins;
        if let Some(links) = &mut self.state.links
            && (peer.shard, self.state.identity.shard) == (ShardId(0), ShardId(0))
        {
            // The connection is new, so its queue is not full. If it is lost, the next one carries the report.
            let _ = links
                .send(peer, encode(Kind::AuthMode, &AuthMode { demand: configured as u8, is_bypassed }, []));
        }
    }

    /// Handles a peer's report of its setting.
    pub(super) fn handle_auth_mode(
        &mut self,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let (Some(cluster), Ok(mode)) = (&mut self.state.cluster, frame::decode::<AuthMode>(frame.body))
        else {
            return;
        };
        if cluster.peer_modes.0.insert(from.node, mode) != Some(mode) && mode.is_bypassed {
            warn!(target: "ringmain::audit", "{}", bypass_warning(from.node));
        }
        self.enforce_auth_mode(self.cluster_auth_mode(), effects);
    }

    /// On shard 0: follows the cluster's authentication mode, and as the controller records the members' settings.
    pub(super) fn poll_auth(&mut self, effects: &mut Effects<Mail>) {
        if let (Some(cluster), Some(links)) = (&mut self.state.cluster, &self.state.links) {
            cluster.peer_modes.0.retain(|node, _| links.others().any(|other| other == *node));
        }
        self.enforce_auth_mode(self.cluster_auth_mode(), effects);
        let Some(cluster) = self.state.cluster.as_ref().filter(|cluster| !cluster.is_changing) else {
            return;
        };
        if !self.state.is_controller() {
            return;
        }
        // A node that is started for a repair does not affect the mode, whatever its --auth.
        let reported = |node: NodeId| {
            let Logins { configured, is_bypassed, .. } = self.access.login_manager.logins;
            if node == self.state.identity.node {
                return (!is_bypassed).then_some(configured);
            }
            cluster.peer_modes.0.get(&node).filter(|mode| !mode.is_bypassed).copied().map(auth_mode_of)
        };
        let members: Vec<NodeId> = self.state.catalog.members().iter().map(|member| member.node).collect();
        let updated = self.state.catalog.auth().updated(&members, reported);
        if updated != *self.state.catalog.auth() {
            self.state.log_automatic_change(&Record::Auth(updated));
        }
    }

    /// Returns the authentication mode that this node must enforce.
    fn cluster_auth_mode(&self) -> Demand {
        let Logins { configured, is_bypassed, .. } = self.access.login_manager.logins;
        if is_bypassed {
            return Demand::Off;
        }
        let reported = self.state.cluster.iter().flat_map(|cluster| cluster.peer_modes.0.values().copied());
        reported.map(auth_mode_of).fold(configured.max(self.state.catalog.auth().demand()), Demand::max)
    }

    /// Applies an authentication mode on this shard, and closes the connections that it would not have admitted in their current state.
    pub(super) fn enforce_auth_mode(&mut self, demand: Demand, effects: &mut Effects<Mail>) {
        self.state.guard_peer_port(demand, effects);
        let logins = &mut self.access.login_manager.logins;
        let before = core::mem::replace(&mut logins.demand, demand);
        if let Some(impersonation) =
            logins.impersonation.as_ref().filter(|_| self.state.identity.shard == ShardId(0))
        {
            impersonation.set_auth_mode(demand);
        }
        if before == demand {
            return;
        }
        if self.state.identity.shard == ShardId(0) {
            let (mode, own) = (demand.name(), logins.configured.name());
            if demand > logins.configured {
                warn!(target: "ringmain::audit", "this node enforces --auth {mode}, as its cluster does, although it was started with --auth {own}");
            } else if !logins.is_bypassed {
                info!(target: "ringmain::audit", "this node enforces --auth {mode} from now on: no member of its cluster is stricter any more");
            }
        }
        // A certificate is mapped to its user only when a connection is accepted.
        let reads_certificates = before == Demand::Off && logins.certificates.is_some();
        for (&id, connection) in &mut self.clients.connections {
            let client = connection.client();
            let is_anonymous = client.user.is_none() && !client.is_node_itself;
            let needs_user = demand == Demand::Required || reads_certificates && client.is_encrypted();
            if is_anonymous && needs_user && connection.phase() != Phase::LoggingIn {
                connection.abort(effects);
                self.clients.touched.push(id);
            }
        }
    }

    /// On shard 0: returns the authentication problems for `cluster health`.
    pub(super) fn auth_problems(&self) -> Vec<String> {
        let here = self.access.login_manager.logins.is_bypassed.then_some(self.state.identity.node);
        let elsewhere = self.state.cluster.iter().flat_map(|cluster| {
            let modes = cluster.peer_modes.0.iter();
            modes
                .filter(|(node, mode)| mode.is_bypassed && cluster.replicas.is_heard(**node))
                .map(|(&node, _)| node)
        });
        let mut problems: Vec<String> = here.into_iter().chain(elsewhere).map(bypass_warning).collect();
        let strictest_nodes: Vec<NodeId> = self.state.catalog.auth().strictest_nodes().collect();
        if !strictest_nodes.is_empty()
            && !strictest_nodes.iter().any(|&node| self.state.catalog.is_member(node))
        {
            let mode = self.state.catalog.auth().demand().name();
            problems.push(format!(
                "the cluster enforces --auth {mode} only because of {}, which it no longer has: restart its nodes with --auth {mode}",
                named(&strictest_nodes)
            ));
        }
        problems
    }
}

impl AccessControl {
    /// Whether the changes that clients make go to the audit log.
    pub(crate) fn audits_changes(&self) -> bool {
        self.login_manager.logins.demand != Demand::Off || self.login_manager.logins.is_bypassed
    }
}

impl ShardState {
    /// Requires peers to present a certificate if authentication is required, regardless of this node's flags, since peers do not log in.
    pub(super) fn guard_peer_port(&mut self, demand: Demand, effects: &mut Effects<Mail>) {
        if let Some(links) = &mut self.links
            && demand.max(self.catalog.auth().demand()) == Demand::Required
        {
            links.refuse_plain_peers(effects);
        }
    }
}
