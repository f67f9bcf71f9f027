//! Computes the resources that a load needs on each node. No IO.

use super::units::{DAY, GIB};

/// The maximum disk utilization. The alerting rule from `generate` fires above it.
pub(super) const UTILIZATION_MAX: f64 = 0.8;
/// The maximum number of nodes in a plan.
pub(super) const NODES_MAX: u32 = 10_000;
/// The default size and age at which a segment is sealed.
const SEGMENT_BYTES: f64 = GIB;
const SEGMENT_SECONDS: f64 = 7.0 * DAY;

/// A workload and the cluster that serves it. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Load {
    /// The total write rate of all producers, before compression.
    pub(super) write: f64,
    /// The compression ratio: record bytes per byte sent and stored.
    pub(super) compression: f64,
    pub(super) retention_seconds: f64,
    /// May be fractional if it is the mean over several topics.
    pub(super) replication_factor: f64,
    pub(super) nodes: u32,
    /// The number of consumer groups, each of which reads everything.
    pub(super) groups: u32,
    pub(super) partition_throughput: f64,
    /// The number of consumers in the largest group.
    pub(super) consumers: u32,
    /// The number of existing partitions, over all topics.
    pub(super) partitions_present: u64,
    /// The number of shards per node.
    pub(super) shards: u32,
    /// The log size per shard.
    pub(super) log_bytes: f64,
}

/// The load on each node, assuming an even distribution.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct NodeLoad {
    pub(super) record_bytes: f64,
    /// The rate from producers.
    pub(super) inbound: f64,
    /// The rate from producers and from the leaders that the node follows.
    pub(super) received: f64,
    /// The rate to followers and consumers.
    pub(super) outbound: f64,
    pub(super) log_bytes: f64,
    /// Space for expired records, which are only deleted with their whole segment, and for a segment being compacted.
    pub(super) segment_bytes: f64,
}

impl NodeLoad {
    /// Returns the total disk usage.
    pub(super) fn used_bytes(&self) -> f64 {
        self.record_bytes + self.log_bytes + self.segment_bytes
    }

    /// Returns the disk size that keeps utilization within [`UTILIZATION_MAX`].
    pub(super) fn disk_bytes(&self) -> f64 {
        self.used_bytes() / UTILIZATION_MAX
    }
}

impl Load {
    /// Returns the bytes per second that producers send.
    pub(super) fn sent(&self) -> f64 {
        self.write / self.compression
    }

    /// Returns the number of partitions needed to handle the load and give every consumer one.
    pub(super) fn partitions(&self) -> u64 {
        // A floating-point rounding error must not add a partition.
        let for_load = (self.sent() / self.partition_throughput - 1e-9).ceil() as u64;
        for_load.max(self.consumers.into()).max(1)
    }

    /// Returns the load per node while all nodes are up.
    pub(super) fn share(&self) -> NodeLoad {
        self.node_load_among(self.nodes)
    }

    /// Returns the load per node after one node is lost and the others have taken over its replicas. `None` if its records would be lost.
    pub(super) fn node_load_after_loss(&self) -> Option<NodeLoad> {
        (self.nodes > 1 && self.replication_factor > 1.0).then(|| self.node_load_among(self.nodes - 1))
    }

    /// Returns the disk size that each node needs, allowing for the loss of one node.
    pub(super) fn disk_bytes(&self) -> f64 {
        let after_loss = self.node_load_after_loss().map_or(0.0, |share| share.disk_bytes());
        self.share().disk_bytes().max(after_loss)
    }

    /// Returns the smallest number of nodes for which disks of `disk_bytes` are enough.
    pub(super) fn nodes_for(&self, disk_bytes: f64) -> Option<u32> {
        let fewest = self.replication_factor.ceil() as u32;
        (fewest..=NODES_MAX).find(|&nodes| Self { nodes, ..*self }.disk_bytes() <= disk_bytes)
    }

    fn node_load_among(&self, nodes: u32) -> NodeLoad {
        let nodes = f64::from(nodes);
        // No node holds two replicas of the same partition.
        let replicas = self.replication_factor.min(nodes);
        let inbound = self.sent() / nodes;
        let received = self.sent() * replicas / nodes;
        let held = (self.partitions().max(self.partitions_present) as f64 * replicas / nodes).ceil();
        NodeLoad {
            record_bytes: received * self.retention_seconds,
            inbound,
            received,
            outbound: inbound * (replicas - 1.0 + f64::from(self.groups)),
            log_bytes: f64::from(self.shards) * self.log_bytes,
            segment_bytes: ((held + 1.0) * SEGMENT_BYTES).min(received * SEGMENT_SECONDS),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::plan::units::whole;

    /// The example from the manual.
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
        let NodeLoad { record_bytes, inbound, received, outbound, .. } = EXAMPLE.share();
        assert_eq!((record_bytes, inbound, received, outbound), (18.144e12, 1e7, 3e7, 7e7));
        assert_eq!(EXAMPLE.partitions(), 50);
        assert_eq!(Load { consumers: 1, ..EXAMPLE }.partitions(), 10);
        assert_eq!(Load { consumers: 1, write: 1.01e8, ..EXAMPLE }.partitions(), 11);
    }

    #[test]
    fn a_disk_has_room_for_a_lost_node_for_logs_and_for_segments() {
        let lost = EXAMPLE.node_load_after_loss().unwrap();
        assert_eq!(whole(lost.record_bytes), 20_160_000_000_000);
        assert_eq!((lost.log_bytes, lost.segment_bytes), (8.0 * GIB, 18.0 * GIB));
        assert_eq!(whole(EXAMPLE.disk_bytes()), 25_234_896_609_280);
        assert_eq!((EXAMPLE.nodes_for(2e13), EXAMPLE.nodes_for(GIB)), (Some(13), None));
    }

    #[test]
    fn no_node_takes_over_what_it_has_or_what_nobody_has() {
        let three = Load { nodes: 3, ..EXAMPLE };
        assert_eq!(three.node_load_after_loss().unwrap().record_bytes, three.share().record_bytes);
        assert_eq!(Load { replication_factor: 1.0, ..EXAMPLE }.node_load_after_loss(), None);
    }

    #[test]
    fn compression_shrinks_disk_and_network_alike() {
        let share = Load { compression: 4.0, ..EXAMPLE }.share();
        assert_eq!((share.record_bytes, share.outbound), (4.536e12, 1.75e7));
    }
}
