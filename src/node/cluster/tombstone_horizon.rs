//! Tracks the offset up to which all replicas of a partition have its log. Tombstones below it may be discarded, because no replica is left
//! that would resurrect the deleted records.
//!
//! Only the leader knows this offset, and it notifies the others.

use core::time::Duration;

use ringmain_metadata::catalog::Topic;
use ringmain_metadata::config::Cleanup;
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::replica::status::ReplicaSyncStatus;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::Held;

use crate::host::components::ShardState;

/// Interval between two checks; tombstones are retained far longer.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of partitions per frame.
const PARTITIONS_PER_FRAME_MAX: usize = 16_384;

impl ShardState {
    /// Checks the progress of the replicas of the compacted partitions that this shard leads, and notifies them.
    pub(super) fn poll_replicated_offsets(&mut self, now: Mono) {
        let Some(cluster) = self.cluster.as_mut().filter(|cluster| cluster.compaction_check_due <= now)
        else {
            return;
        };
        cluster.compaction_check_due = now + POLL_INTERVAL;
        let Some(cluster) = &self.cluster else { return };
        let compacted =
            self.catalog.stored_topics().filter(|topic| topic.settings_in_force().cleanup != Cleanup::Delete);
        let led = compacted.flat_map(Topic::partition_ids).filter(|&id| cluster.replicas.leads(id));
        let held = led.filter_map(|id| self.store.partition(id)).map(|partition| {
            let replicas = cluster.replicas.replica_statuses(partition);
            (partition.id(), min_replica_end(partition.end(), &replicas))
        });
        let held: Vec<(PartitionId, Offset)> = held.collect();
        let mut news: SortedMap<Peer, Vec<(PartitionId, Offset)>> = SortedMap::new();
        for &(id, offset) in &held {
            let others = self.catalog.replicas(id).into_iter();
            for node in others.filter(|&node| node != self.identity.node) {
                let peer = self.counterpart(node, id);
                peer.into_iter().for_each(|peer| news.entry(peer).or_default().push((id, offset)));
            }
        }
        held.into_iter().for_each(|(id, offset)| self.store.note_fully_replicated(id, offset));
        let Some(links) = &mut self.links else { return };
        for (peer, partitions) in news {
            for partitions in partitions.chunks(PARTITIONS_PER_FRAME_MAX) {
                // If the link is down, the next check resends it.
                let _ = links.send(peer, encode(Kind::Held, &Held { partitions: partitions.to_vec() }, []));
            }
        }
    }

    /// Handles a leader's report of the offsets that all replicas hold.
    pub(super) fn handle_replicated_offsets(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(Held { partitions }) = frame::decode(frame.body) else { return };
        for (id, offset) in partitions {
            if self.leader(id).0 == Some(from.node) {
                self.store.note_fully_replicated(id, offset);
            }
        }
    }
}

/// Returns the end offset of the replica that lags most, or zero while any replica's position is unknown.
fn min_replica_end(end: Offset, replicas: &[ReplicaSyncStatus]) -> Offset {
    let lags = replicas.iter().map(|replica| replica.lag);
    let most = lags.collect::<Option<Vec<u64>>>().and_then(|lags| lags.into_iter().max());
    most.map_or(Offset::ZERO, |most| Offset((end.get() - most.cast_signed()).max(0)))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::NodeId;

    use super::*;

    #[test]
    fn one_replica_that_lacks_something_or_is_not_heard_of_holds_the_others_back() {
        let replicas = |lags: &[Option<u64>]| -> Vec<ReplicaSyncStatus> {
            let replica =
                |(node, &lag)| ReplicaSyncStatus { node: NodeId(node), is_in_sync: true, lag, lacks: lag };
            (1..).zip(lags).map(replica).collect()
        };
        assert_eq!(min_replica_end(Offset(90), &replicas(&[Some(0), Some(2), Some(40)])), Offset(50));
        assert_eq!(min_replica_end(Offset(90), &replicas(&[Some(0), None, Some(40)])), Offset::ZERO);
        assert_eq!(min_replica_end(Offset(90), &[]), Offset::ZERO);
    }
}
