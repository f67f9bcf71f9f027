//! What a load asks of each node. No IO.

use super::units::{DAY, GIB};

/// How full a disk may get: the rule of `generate` alerts above it.
pub(super) const FILL_MAX: f64 = 0.8;
/// Nodes that can be planned for.
pub(super) const NODES_MAX: u32 = 10_000;
/// A segment is sealed at this size or at this age, unless its topic says otherwise.
const SEGMENT_BYTES: f64 = GIB;
const SEGMENT_SECONDS: f64 = 7.0 * DAY;

/// What is written and read, and by how many nodes. Rates are bytes a second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Load {
    /// Of all producers, before compression.
    pub(super) write: f64,
    /// Bytes of records for each byte that is sent and stored.
    pub(super) compression: f64,
    pub(super) retention_seconds: f64,
    /// Has a fraction where it is the mean of several topics.
    pub(super) replication_factor: f64,
    pub(super) nodes: u32,
    /// Each reads everything.
    pub(super) groups: u32,
    pub(super) partition_throughput: f64,
    /// Of the largest group.
    pub(super) consumers: u32,
    /// Those that exist already, of all topics.
    pub(super) partitions_present: u64,
    /// Of each node.
    pub(super) shards: u32,
    /// Of each shard.
    pub(super) log_bytes: f64,
}

/// What falls to each node where all have the same.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Share {
    pub(super) record_bytes: f64,
    /// From producers.
    pub(super) inbound: f64,
    /// From producers, and from the leaders that it follows.
    pub(super) received: f64,
    /// To followers and consumers.
    pub(super) outbound: f64,
    pub(super) log_bytes: f64,
    /// Records past their retention, which go only with their whole segment, and a segment that is being compacted.
    pub(super) segment_bytes: f64,
}

impl Share {
    /// All that is on its disk.
    pub(super) fn used_bytes(&self) -> f64 {
        self.record_bytes + self.log_bytes + self.segment_bytes
    }

    /// The disk that this does not fill beyond [`FILL_MAX`].
    pub(super) fn disk_bytes(&self) -> f64 {
        self.used_bytes() / FILL_MAX
    }
}

impl Load {
    /// Bytes a second that producers send.
    pub(super) fn sent(&self) -> f64 {
        self.write / self.compression
    }

    /// Partitions that take the load and give every consumer one.
    pub(super) fn partitions(&self) -> u64 {
        // A quotient that is whole but for the last bits of a division needs no further partition.
        let for_load = (self.sent() / self.partition_throughput - 1e-9).ceil() as u64;
        for_load.max(self.consumers.into()).max(1)
    }

    /// While all nodes are there.
    pub(super) fn share(&self) -> Share {
        self.share_among(self.nodes)
    }

    /// When one is gone and the others have taken over its copies; none where the records go with it.
    pub(super) fn share_after_loss(&self) -> Option<Share> {
        (self.nodes > 1 && self.replication_factor > 1.0).then(|| self.share_among(self.nodes - 1))
    }

    /// The disk that each node needs, also when one is lost.
    pub(super) fn disk_bytes(&self) -> f64 {
        let after_loss = self.share_after_loss().map_or(0.0, |share| share.disk_bytes());
        self.share().disk_bytes().max(after_loss)
    }

    /// The fewest nodes for which disks of that size are enough.
    pub(super) fn nodes_for(&self, disk_bytes: f64) -> Option<u32> {
        let fewest = self.replication_factor.ceil() as u32;
        (fewest..=NODES_MAX).find(|&nodes| Self { nodes, ..*self }.disk_bytes() <= disk_bytes)
    }

    fn share_among(&self, nodes: u32) -> Share {
        let nodes = f64::from(nodes);
        // No node has two copies of one partition.
        let copies = self.replication_factor.min(nodes);
        let inbound = self.sent() / nodes;
        let received = self.sent() * copies / nodes;
        let held = (self.partitions().max(self.partitions_present) as f64 * copies / nodes).ceil();
        Share {
            record_bytes: received * self.retention_seconds,
            inbound,
            received,
            outbound: inbound * (copies - 1.0 + f64::from(self.groups)),
            log_bytes: f64::from(self.shards) * self.log_bytes,
            segment_bytes: ((held + 1.0) * SEGMENT_BYTES).min(received * SEGMENT_SECONDS),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::plan::units::whole;

    /// The example of the manual.
    pub(in crate::plan) const EXAMPLE: Load = Load {
        write: 1e8,
        compression: 1.0,
        retention_seconds: 7.0 * DAY,
        replication_factor: 3.0,
        nodes: 10,
        groups: 5,
        partition_throughput: 1e7,
        consumers: 50,
        partitions_present: 0,
        shards: 8,
        log_bytes: GIB,
    };

    #[test]
    fn the_example_has_its_numbers_exactly() {
        let Share { record_bytes, inbound, received, outbound, .. } = EXAMPLE.share();
        assert_eq!((record_bytes, inbound, received, outbound), (18.144e12, 1e7, 3e7, 7e7));
        assert_eq!(EXAMPLE.partitions(), 50);
        assert_eq!(Load { consumers: 1, ..EXAMPLE }.partitions(), 10);
        assert_eq!(Load { consumers: 1, write: 1.01e8, ..EXAMPLE }.partitions(), 11);
    }

    #[test]
    fn a_disk_has_room_for_a_lost_node_for_logs_and_for_segments() {
        let lost = EXAMPLE.share_after_loss().unwrap();
        assert_eq!(whole(lost.record_bytes), 20_160_000_000_000);
        assert_eq!((lost.log_bytes, lost.segment_bytes), (8.0 * GIB, 18.0 * GIB));
        assert_eq!(whole(EXAMPLE.disk_bytes()), 25_234_896_609_280);
        assert_eq!((EXAMPLE.nodes_for(2e13), EXAMPLE.nodes_for(GIB)), (Some(13), None));
    }

    #[test]
    fn no_node_takes_over_what_it_has_or_what_nobody_has() {
        let three = Load { nodes: 3, ..EXAMPLE };
        assert_eq!(three.share_after_loss().unwrap().record_bytes, three.share().record_bytes);
        assert_eq!(Load { replication_factor: 1.0, ..EXAMPLE }.share_after_loss(), None);
    }

    #[test]
    fn compression_shrinks_disk_and_network_alike() {
        let share = Load { compression: 4.0, ..EXAMPLE }.share();
        assert_eq!((share.record_bytes, share.outbound), (4.536e12, 1.75e7));
    }
}
