//! Up to where all copies of a partition hold its log: what was deleted there may be forgotten, because no copy is left that would
//! bring it back.
//!
//! Only the leader knows, and tells the others.

use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_metadata::config::Cleanup;
use ringmain_shard::replica::status::CopyStatus;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::Held;

use crate::host::components::ShardState;
use crate::peer::{Kind, Peer, PeerFrame, encode};

/// Between two looks: deletions stay for far longer than that.
const LOOKED_AT_EVERY: Duration = Duration::from_secs(10);
/// Partitions in one frame.
const HELD_MAX: usize = 16_384;

impl ShardState {
    /// Looks how far the copies are of partitions that are led here and compacted.
    pub(super) fn poll_held(&mut self, now: Mono) {
        let Some(cluster) = self.cluster.as_mut().filter(|cluster| cluster.held_due <= now) else { return };
        cluster.held_due = now + LOOKED_AT_EVERY;
        let Some(cluster) = &self.cluster else { return };
        let is_compacted = |id: PartitionId| {
            let topic = self.catalog.topic_of(id);
            topic.is_some_and(|topic| topic.settings_in_force().cleanup != Cleanup::Delete)
        };
        let led = self.store.partitions().filter(|partition| cluster.replicas.leads(partition.id()));
        let held = led.filter(|partition| is_compacted(partition.id())).map(|partition| {
            let copies = cluster.replicas.copies_of(partition);
            (partition.id(), held_by_all(partition.end(), &copies))
        });
        let held: Vec<(PartitionId, Offset)> = held.collect();
        let mut news: BTreeMap<Peer, Vec<(PartitionId, Offset)>> = BTreeMap::new();
        for &(id, offset) in &held {
            let others = self.catalog.copies(id).into_iter();
            for node in others.filter(|&node| node != self.identity.node) {
                let peer = self.counterpart(node, id);
                peer.into_iter().for_each(|peer| news.entry(peer).or_default().push((id, offset)));
            }
        }
        held.into_iter().for_each(|(id, offset)| self.store.note_held_by_all(id, offset));
        let Some(links) = &mut self.links else { return };
        for (peer, partitions) in news {
            for partitions in partitions.chunks(HELD_MAX) {
                // Said again with the next look, if there is no way there now.
                let _ = links.send(peer, encode(Kind::Held, &Held { partitions: partitions.to_vec() }, []));
            }
        }
    }

    /// The leader of partitions has looked.
    pub(super) fn handle_held(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(Held { partitions }) = frame::decode(frame.body) else { return };
        for (id, offset) in partitions {
            if self.leader(id).0 == Some(from.node) {
                self.store.note_held_by_all(id, offset);
            }
        }
    }
}

/// Where the copy that lacks most is; nowhere while one is not heard of.
fn held_by_all(end: Offset, copies: &[CopyStatus]) -> Offset {
    let lags = copies.iter().map(|copy| copy.lag);
    let most = lags.collect::<Option<Vec<u64>>>().and_then(|lags| lags.into_iter().max());
    most.map_or(Offset::ZERO, |most| Offset((end.get() - most.cast_signed()).max(0)))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::NodeId;

    use super::*;

    #[test]
    fn one_copy_that_lacks_something_or_is_not_heard_of_holds_the_others_back() {
        let copies = |lags: &[Option<u64>]| -> Vec<CopyStatus> {
            let copy = |(node, &lag)| CopyStatus { node: NodeId(node), is_in_sync: true, lag, lacks: lag };
            (1..).zip(lags).map(copy).collect()
        };
        assert_eq!(held_by_all(Offset(90), &copies(&[Some(0), Some(2), Some(40)])), Offset(50));
        assert_eq!(held_by_all(Offset(90), &copies(&[Some(0), None, Some(40)])), Offset::ZERO);
        assert_eq!(held_by_all(Offset(90), &[]), Offset::ZERO);
    }
}
