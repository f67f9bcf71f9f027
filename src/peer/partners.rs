//! Decides which shards of two nodes are connected. A full mesh would make sockets and heartbeats grow with the square of the core count.
//!
//! Each node assigns partitions to its shards round-robin, so two shards have partitions in common only if their numbers are equal modulo
//! the greatest common divisor of the nodes' shard counts. A node's first shard has the metadata and represents the node, so it is
//! connected to all.

use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::peer::Peer;

use super::Links;

impl Links {
    /// Returns the local shard that sends to `peer` on this one's behalf: this shard itself if they are connected.
    pub fn sending_shard(&self, peer: Peer) -> ShardId {
        if self.is_partner(peer) { self.this.shard } else { ShardId(peer.shard.get() % self.local_shards()) }
    }

    /// Returns the shard of the peer's node whose connection shows this shard whether that node is up.
    pub fn nearest_to(&self, peer: Peer) -> Peer {
        if self.is_partner(peer) { peer } else { Peer { shard: ShardId(0), ..peer } }
    }

    /// Whether this shard is connected to some shards of a node, but not to all that it needs.
    pub fn is_partly_connected(&self) -> bool {
        self.links.iter().any(|(peer, link)| !link.is_up() && self.reaches(peer.node))
    }

    /// Whether this shard is connected to all shards of a node that it needs.
    pub fn is_fully_connected(&self, node: NodeId) -> bool {
        self.reaches(node) && self.links.iter().all(|(peer, link)| peer.node != node || link.is_up())
    }

    /// Whether this shard keeps a connection to `peer`, based on what is known about its node.
    pub(super) fn is_partner(&self, peer: Peer) -> bool {
        let Some(shards) = self.shards(peer.node) else {
            return true;
        };
        are_partners((self.this.shard.get(), self.local_shards()), (peer.shard.get(), shards))
    }

    fn local_shards(&self) -> u16 {
        u16::try_from(self.this.ports.len()).unwrap_or(u16::MAX).max(1)
    }
}

/// Whether two shards are connected. Each is given with the shard count of its node.
fn are_partners((one, mut a): (u16, u16), (other, mut b): (u16, u16)) -> bool {
    while b > 0 {
        (a, b) = (b, a % b);
    }
    one == 0 || other == 0 || one % a == other % a
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::placement::owner;
    use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn the_owners_of_a_partition_are_partners_and_every_shard_of_a_node_has_one_that_carries_for_it() {
        for (here, there) in (1..=12).flat_map(|here| (1..=12).map(move |there| (here, there))) {
            for (topic, index) in (0..4_u8).flat_map(|topic| (0..150).map(move |index| (topic, index))) {
                let id = PartitionId::new(
                    TopicId(core::array::from_fn(|at| topic * 59 + at as u8)),
                    PartitionIndex(index),
                );
                let (one, other) = ((owner(id, here).get(), here), (owner(id, there).get(), there));
                assert!(are_partners(one, other) && are_partners(other, one), "{one:?}, {other:?}");
            }
            assert!((0..there).all(|other| are_partners((other % here, here), (other, there))));
        }
    }

    #[test]
    fn connections_between_two_nodes_grow_as_their_shards_do() {
        let pairs = |shards: u16| {
            let all = (0..shards).flat_map(|one| (0..shards).map(move |other| (one, other)));
            all.filter(|&(one, other)| are_partners((one, shards), (other, shards))).count()
        };
        assert_eq!([2, 8, 32, 128].map(pairs), [4, 22, 94, 382]);
    }
}
