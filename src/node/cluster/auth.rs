//! The login mode is stored with the data: every node enforces the strictest `--auth` that any member was started with, and a node without
//! that flag keeps the stored mode.
//!
//! Nodes report their setting to each other when they connect, and the controller [records](ringmain_metadata::auth) it, so that it also
//! counts while its node is down. Only `--auth-bypass` exempts a node, and every node's health reports that.
//!
//! The need for client certificates is reported and recorded alike. A node that cannot check them requires logins instead.

use ringmain_access::login::{Demand, Logins};
use ringmain_metadata::auth::AuthSettings;
use ringmain_metadata::catalog::Record;
use ringmain_peer::{Kind, Links, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{AuthMode, VERSION};
use tracing::{info, warn};

use super::founding::named;
use crate::host::ShardHost;
use crate::host::components::{AccessControl, ShardState};
use crate::host::connection::Phase;
use crate::host::mail::Mail;

/// On shard 0: what each other node has last reported.
#[derive(Debug, Default)]
pub(super) struct PeerModes(SortedMap<NodeId, AuthMode>);

/// Returns the `--auth` of a node that has one.
const fn auth_mode_of(mode: AuthMode) -> Option<Demand> {
    match mode.demand & AuthMode::MODE {
        0 => None,
        AuthMode::OFF => Some(Demand::Off),
        number => Some(Demand::of_number(number)),
    }
}

/// Returns whether a node requires client certificates, if it was told.
fn certificates_of(mode: AuthMode) -> Option<bool> {
    let has = |bit| mode.demand & bit != 0;
    has(AuthMode::CERTIFICATES_REQUIRED | AuthMode::CERTIFICATES_OPTIONAL)
        .then(|| has(AuthMode::CERTIFICATES_REQUIRED))
}

const LACKS_CLIENT_CA: &str = "this node requires logins, because its data needs client certificates and it has no --tls-client-ca; restart it \
                               with that flag, or with --tls optional to serve clients without";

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
        let stored = self.state.catalog.auth_mode();
        if demand < stored && is_first && !self.access.login_manager.logins.is_bypassed {
            let (mode, stored) = (demand.name(), stored.name());
            warn!(target: "ringmain::audit", "--auth {mode} lowers the mode of this node's data, which was {stored}");
        }
        if is_first
            && self.state.catalog.needs_certificates()
            && self.access.login_manager.logins.requires_certificates == Some(false)
        {
            warn!(target: "ringmain::audit", "--tls optional lowers the need for client certificates, which this node's data had");
        }
        if demand == Demand::Required && self.state.catalog.permissions().trial() == Some(true) && is_first {
            warn!(target: "ringmain::audit", "ACLs deny nothing, because a trial is on; `ringmain acl trial off` ends it");
        }
        self.enforce_auth_mode(demand, &mut Effects::new());
    }

    /// Reports this node's setting to a peer that was just connected. It arrives ahead of any lease that this node grants.
    pub(super) fn report_auth_mode(&mut self, peer: Peer) {
        let Logins { configured, requires_certificates, is_bypassed, .. } = self.access.login_manager.logins;
        if let Some(links) = &mut self.state.links
            && (peer.shard, self.state.identity.shard) == (ShardId(0), ShardId(0))
        {
            let certificates = match requires_certificates {
                None => 0,
                Some(true) => AuthMode::CERTIFICATES_REQUIRED,
                Some(false) => AuthMode::CERTIFICATES_OPTIONAL,
            };
            let demand = match configured {
                // The previous release would take a missing flag for `off`.
                _ if links.version(peer.node) < VERSION => {
                    configured.unwrap_or(self.state.catalog.auth().demand()) as u8
                }
                None => certificates,
                Some(Demand::Off) => certificates | AuthMode::OFF,
                Some(demand) => certificates | demand as u8,
            };
            // The connection is new, so its queue is not full. If it is lost, the next one carries the report.
            let _ = links.send(peer, encode(Kind::AuthMode, &AuthMode { demand, is_bypassed }, []));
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
        let stored = self.state.catalog.auth().demand();
        // A node that is started for a repair does not affect the mode, whatever its --auth.
        let reported = |node: NodeId| {
            let Logins { configured, is_bypassed, .. } = self.access.login_manager.logins;
            if node == self.state.identity.node {
                return (!is_bypassed).then_some(configured.unwrap_or(stored));
            }
            let mode = cluster.peer_modes.0.get(&node).filter(|mode| !mode.is_bypassed)?;
            Some(auth_mode_of(*mode).unwrap_or(stored))
        };
        let members: Vec<NodeId> = self.state.catalog.members().iter().map(|member| member.node).collect();
        let updated = self.state.catalog.auth().updated(&members, reported);
        if updated != *self.state.catalog.auth() {
            return self.state.log_automatic_change(&Record::Auth(updated));
        }
        let requires_certificates = |&node: &NodeId| {
            let Logins { requires_certificates, is_bypassed, .. } = self.access.login_manager.logins;
            if node == self.state.identity.node {
                return requires_certificates.filter(|_| !is_bypassed);
            }
            cluster
                .peer_modes
                .0
                .get(&node)
                .copied()
                .filter(|mode| !mode.is_bypassed)
                .and_then(certificates_of)
        };
        if let Some(change) =
            self.state.catalog.certificates_record(members.iter().map(requires_certificates))
            && !members.is_empty()
            && self.state.catalog.is_upgrade_final()
        {
            self.state.log_automatic_change(&change);
        } else if let Some(change) = self.safeguards_record() {
            self.state.log_automatic_change(&change);
        }
    }

    /// Returns whether this is the controller of a single node, and can log a change of its own.
    pub(super) fn may_log_as_single_node(&self) -> bool {
        let state = &self.state;
        // A command can arrive before the first log file is ready. It waits for that file, and must not overtake the change.
        state.controller.as_ref().is_some_and(|controller| state.store.is_ready() || !controller.is_idle())
            && self.life.is_serving()
            && state.cluster.is_none()
    }

    /// Has the controller of a single node record its mode.
    pub(crate) fn poll_single_auth(&mut self) {
        let may_log = self.may_log_as_single_node();
        let state = &mut self.state;
        let Some(controller) = &mut state.controller else { return };
        let Logins { configured, requires_certificates, is_bypassed, .. } = self.access.login_manager.logins;
        controller.set_single_certificates(requires_certificates.filter(|_| may_log && !is_bypassed));
        let mode = match configured.filter(|_| may_log) {
            Some(_) if is_bypassed => Some(state.catalog.auth_mode()),
            mode => mode,
        };
        let node = state.identity.node;
        let is_new = |mode: &Demand| *mode != state.catalog.auth().demand();
        controller.set_single_auth(mode.filter(is_new).map(|mode| AuthSettings::of_single(node, mode)));
    }

    /// Returns whether this node requires logins or certificates, or has an explicit `--auth off`.
    pub(crate) fn takes_protected_records(&self) -> bool {
        let Logins { configured, demand, requires_certificates, .. } = self.access.login_manager.logins;
        configured.unwrap_or(self.state.catalog.auth().demand()).max(demand) == Demand::Required
            || requires_certificates == Some(true)
            || configured == Some(Demand::Off)
    }

    /// Returns whether the cluster needs client certificates, and nothing but the lack of a flag keeps this node from requiring them.
    fn lacks_client_ca(&self) -> bool {
        let Logins { configured, requires_certificates, is_bypassed, .. } = self.access.login_manager.logins;
        let mut reported =
            self.state.cluster.iter().flat_map(|cluster| cluster.peer_modes.0.values().copied());
        requires_certificates.is_none()
            && !is_bypassed
            && configured.unwrap_or(self.state.catalog.auth().demand()) != Demand::Required
            && (self.state.catalog.needs_certificates()
                || reported.any(|mode| certificates_of(mode) == Some(true)))
    }

    /// Returns why no node may join through this one, if so: it has no `--auth`, so nothing has checked that it can identify its peers.
    pub(super) fn refuse_unproven_applicant(&self) -> Option<String> {
        let Logins { configured, demand, .. } = self.access.login_manager.logins;
        let is_guarded = self.state.links.as_ref().is_some_and(Links::needs_tls);
        (configured.is_none() && demand == Demand::Required && !is_guarded).then(|| {
            "the cluster requires logins, so only nodes with a certificate join it; restart its nodes with --auth required, --tls required \
             and --tls-node-ca"
                .to_owned()
        })
    }

    /// Returns the authentication mode that this node must enforce.
    fn cluster_auth_mode(&self) -> Demand {
        let Logins { configured, is_bypassed, .. } = self.access.login_manager.logins;
        if is_bypassed {
            return Demand::Off;
        }
        if self.lacks_client_ca() {
            return Demand::Required;
        }
        let reported = self.state.cluster.iter().flat_map(|cluster| cluster.peer_modes.0.values().copied());
        // A single node needs no other's consent to lower the mode.
        let is_lowered = configured.is_some() && self.state.catalog.cluster().is_none();
        let stored = (!is_lowered).then(|| self.state.catalog.auth().demand());
        reported.filter_map(auth_mode_of).chain(configured).chain(stored).max().unwrap_or_default()
    }

    /// Applies an authentication mode on this shard, and closes the connections that it would not have admitted in their current state.
    pub(super) fn enforce_auth_mode(&mut self, demand: Demand, effects: &mut Effects<Mail>) {
        self.state.guard_peer_port(demand, effects);
        let lacks_client_ca = self.lacks_client_ca();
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
            let mode = demand.name();
            if lacks_client_ca {
                warn!(target: "ringmain::audit", "{LACKS_CLIENT_CA}");
            } else if demand > before.max(logins.configured.unwrap_or_default()) {
                let own = logins.configured.map_or("auto", Demand::name);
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
        problems.extend(self.lacks_client_ca().then(|| LACKS_CLIENT_CA.to_owned()));
        let strictest_nodes: Vec<NodeId> = self.state.catalog.auth().strictest_nodes().collect();
        // The catalog of a standalone node lists no members.
        let is_here = |&node: &NodeId| node == self.state.identity.node || self.state.catalog.is_member(node);
        if !strictest_nodes.is_empty() && !strictest_nodes.iter().any(is_here) {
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
