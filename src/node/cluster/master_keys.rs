//! Compares the nodes' [master keys](ringmain_metadata::master_keys), and selects the one that this shard encrypts with.

use ringmain_metadata::master_keys::{KeyId, Reports};
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::store::keyring;
use ringmain_wire::native::frame;
use ringmain_wire::peer::VERSION;
use ringmain_wire::plural::agreeing;

use super::founding::named;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// On shard 0: tells the controller whether it may record the members' keys.
pub(crate) fn poll(host: &mut ShardHost) {
    let state = &mut host.state;
    let Some(has_command) = state.controller.as_ref().map(|controller| !controller.is_idle()) else { return };
    let may_record = state.uses_master_keys()
        && host.life.is_serving()
        && (state.store.is_ready() || has_command)
        && state.is_controller()
        && !state.may_lack_topics()
        && state.closure().is_none()
        // The last space of a disk is for deletions.
        && !state.store.lacks_disk_space();
    if let Some(controller) = &mut state.controller {
        controller.set_may_record_keys(may_record);
    }
}

impl ShardState {
    /// Reports this node's keys to a peer that was just connected. That arrives before any acknowledgement of records.
    pub(super) fn report_master_keys(&mut self, peer: Peer) {
        let ids: Vec<KeyId> = keyring(&self.store).ids().collect();
        if let Some(links) = self.links.as_mut().filter(|links| links.version(peer.node) >= VERSION) {
            // The connection is new, so its queue is not full. If it is lost, the next one carries the report.
            let _ = links.send(peer, encode(Kind::MasterKeys, &ids, []));
        }
        self.select_master_key();
    }

    /// Handles a peer's report.
    pub(super) fn handle_master_keys(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        if let Ok(ids) = frame::decode(frame.body) {
            self.peer_keys.insert(from.node, ids);
            self.select_master_key();
        }
    }

    /// Call this whenever the metadata or the connections have changed. On shard 0 it also tells the controller which keys the members have.
    pub(crate) fn select_master_key(&mut self) {
        if !self.uses_master_keys() {
            return;
        }
        let (keyring, reports) = (keyring(&self.store), self.key_reports());
        keyring.select(self.catalog.encrypting_key(self.identity.node, &reports));
        if let Some(controller) = &mut self.controller {
            controller.set_has_master_key(keyring.can_encrypt());
            controller.set_key_reports(reports);
        }
    }

    fn uses_master_keys(&self) -> bool {
        self.catalog.master_keys().is_used()
            || keyring(&self.store).ids().next().is_some()
            || self.peer_keys.values().any(|keys| !keys.is_empty())
    }

    /// Returns the problem for `cluster health` if the nodes' keys differ.
    pub(super) fn master_key_problem(&self) -> Option<String> {
        let nodes = self.catalog.nodes_without_master_key(&self.key_reports());
        (!nodes.is_empty()).then(|| {
            format!(
                "{} {} the cluster's master key, so encrypted topics may refuse records; give all nodes the same --master-key-file, with \
                 every key that has been used",
                named(&nodes),
                agreeing(nodes.len(), "lacks", "lack")
            )
        })
    }

    /// Returns the keys of this node, and of the connected ones. A node that was rolled back to the previous release reports none.
    fn key_reports(&self) -> Reports {
        let is_current =
            |node| self.links.as_ref().is_some_and(|it| it.reaches(node) && it.version(node) >= VERSION);
        let mut reports = self.peer_keys.clone();
        reports.retain(|&node, _| is_current(node));
        reports.insert(self.identity.node, keyring(&self.store).ids().collect());
        reports
    }
}
