//! Offsets that consumers go on from are told only when the coordinator is known to be the newest. One that was replaced a moment ago has
//! older ones, and a service would do again what its transactions have committed since.

use ringmain_coordinators::groups::{Answer, GroupError, TopicOffsets};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::Asker;
use crate::cluster::certainty::Released;
use crate::host::ShardHost;

/// Offsets, and who has asked for them.
pub(super) type Told = (Asker, Vec<TopicOffsets>);

impl ShardHost {
    /// Tells offsets of a group that is kept in that partition, as soon as that is known to be led here still.
    pub(super) fn answer_when_certain(&mut self, now: Mono, id: PartitionId, told: Told) {
        let released =
            self.groups.uncertain.hold(now, self.state.cluster.as_mut(), &self.state.store, id, told);
        self.tell_offsets(released);
    }

    /// Gives the answers that have waited enough.
    pub(super) fn poll_uncertain_offsets(&mut self, now: Mono) {
        let released = self.groups.uncertain.release(
            now,
            self.state.cluster.as_ref(),
            &self.state.store,
            self.groups.is_closing,
        );
        self.tell_offsets(released);
    }

    fn tell_offsets(&mut self, released: impl IntoIterator<Item = Released<Told>>) {
        for Released { answer: (asker, offsets), holds } in released {
            self.answer_asker(
                asker,
                Answer::FetchOffsets(holds.then_some(offsets).ok_or(GroupError::NotCoordinator)),
            );
        }
    }
}
