//! Holds back offsets that consumers resume from until the coordinator has confirmed that it is still the leader. A coordinator that has
//! just been replaced has stale offsets, and an application would redo work that its transactions have committed since.

use ringmain_coordinators::groups::{GroupError, GroupReply, TopicOffsets};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::RequestSender;
use crate::cluster::leader_confirmation::Released;
use crate::host::ShardHost;

/// Fetched offsets and the sender of the request.
pub(super) type HeldOffsets = (RequestSender, Vec<TopicOffsets>);

impl ShardHost {
    /// Responds with the offsets of a group stored in partition `id`, as soon as this node's leadership of it is confirmed.
    pub(super) fn respond_when_confirmed(&mut self, now: Mono, id: PartitionId, held: HeldOffsets) {
        let released =
            self.groups.unconfirmed.hold(now, self.state.cluster.as_mut(), &self.state.store, id, held);
        self.send_held_offsets(released);
    }

    /// Sends the held responses whose wait is over.
    pub(super) fn poll_held_offsets(&mut self, now: Mono) {
        let released = self.groups.unconfirmed.release(
            now,
            self.state.cluster.as_ref(),
            &self.state.store,
            self.groups.is_closing,
        );
        self.send_held_offsets(released);
    }

    fn send_held_offsets(&mut self, released: impl IntoIterator<Item = Released<HeldOffsets>>) {
        for Released { response: (sender, offsets), holds } in released {
            self.respond_to_sender(
                sender,
                GroupReply::FetchOffsets(holds.then_some(offsets).ok_or(GroupError::NotCoordinator)),
            );
        }
    }
}
