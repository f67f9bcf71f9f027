//! Divides the throttle rates for moves among shards. A rate applies per node and direction, and shards share nothing, so each computes its
//! fraction from the layout and the leaders in the same way.

use ringmain_metadata::layout::{Layout, Rate};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{NodeId, PartitionId, ShardId};

use crate::host::components::ShardState;

/// The records of one partition that are sent to a new replica.
#[derive(Clone, Copy, Debug)]
struct Stream {
    from: NodeId,
    /// The shard that owns the partition on this node.
    shard: ShardId,
    to: NodeId,
}

/// Returns the rate for each sending shard of `node`. A receiver's limit is divided among the nodes that send to it.
fn share(layout: &Layout, node: NodeId, streams: &[Stream]) -> Option<u64> {
    let mut senders: SortedMap<NodeId, SortedSet<NodeId>> = SortedMap::new();
    for stream in streams {
        senders.entry(stream.to).or_default().insert(stream.from);
    }
    // A node that sends nothing yet may be about to lead one of the partitions.
    let sends = streams.iter().any(|stream| stream.from == node);
    let own = || streams.iter().filter(|stream| !sends || stream.from == node);
    let receivers: SortedSet<NodeId> = own().map(|stream| stream.to).collect();
    let received = receivers
        .into_iter()
        .filter_map(|to| Some(layout.ceiling(to, Rate::Received)? / senders[&to].len() as u64));
    let shards: SortedSet<ShardId> = own().map(|stream| stream.shard).collect();
    Some(received.chain(layout.ceiling(node, Rate::Sent)).min()? / shards.len().max(1) as u64)
}

impl ShardState {
    /// Returns the number of moving partitions that this shard leads.
    pub(crate) fn led_move_count(&self) -> u64 {
        let leads =
            |id: &&PartitionId| self.cluster.as_ref().is_some_and(|cluster| cluster.replicas.leads(**id));
        self.catalog.layout().moving().iter().filter(leads).count() as u64
    }

    /// Returns the bytes that this shard has sent for moves since startup.
    pub(crate) fn moved_bytes(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.replicas.moved_bytes())
    }

    /// Applies this shard's fraction of the throttle rate to its replicas.
    pub(in crate::cluster) fn apply_move_throttle(&mut self) {
        let layout = self.catalog.layout();
        let moving = layout.moving().iter().filter(|_| layout.is_throttled());
        let streams = moving.flat_map(|&id| {
            let (settled, shard) = (self.catalog.settled(id), self.owner(id));
            let from = self.leader(id).0.or(settled.first().copied());
            let coming = self.catalog.target(id).into_iter().filter(move |node| !settled.contains(node));
            coming.filter_map(move |to| Some(Stream { from: from?, shard, to }))
        });
        let rate = share(layout, self.identity.node, &streams.collect::<Vec<_>>());
        if let Some(cluster) = &mut self.cluster {
            cluster.replicas.set_throttle(cluster.now, rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::{Catalog, Record};
    use ringmain_metadata::layout::LayoutChange;

    use super::*;

    #[test]
    fn all_shards_of_all_senders_together_stay_below_the_ceiling_of_a_receiver() {
        let mut catalog = Catalog::default();
        let stream = |from, shard, to| Stream { from: NodeId(from), shard: ShardId(shard), to: NodeId(to) };
        let streams = [stream(1, 0, 4), stream(1, 1, 4), stream(2, 0, 4), stream(3, 1, 5)];
        assert_eq!(share(catalog.layout(), NodeId(1), &streams), None);
        let rates = vec![(Rate::Sent, Some(900)), (Rate::Received, Some(1_000))];
        catalog.apply(&Record::Layout(LayoutChange::Rates { node: None, rates }));
        let shares = [1, 2, 3].map(|node| share(catalog.layout(), NodeId(node), &streams));
        assert_eq!(shares, [250, 500, 900].map(Some));
    }
}
