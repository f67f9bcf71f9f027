//! Builds the errors for producers when disks are full. They name the disks, since the full one may be on another node than the one that
//! responds.

use ringmain_metadata::health::REFUSED_UNTIL_ROOM;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::plural::agreeing;

use super::founding::named;
use crate::data::PartError;
use crate::host::components::ShardState;

impl ShardState {
    /// Returns an error if a batch that needs replicas on other nodes would have to wait for their disks. Nothing is stored in that case.
    #[inline(always)]
    pub(crate) fn reject_if_replica_disks_full(&self, partition: PartitionId) -> Option<PartError> {
        let is_stuck = self.cluster.as_ref().is_some_and(|cluster| cluster.replicas.is_stuck(partition));
        is_stuck.then(|| self.disk_full_error())
    }

    /// Returns the error for a batch that is rejected because of a full disk.
    pub(crate) fn disk_full_error(&self) -> PartError {
        let full = self.full_disks();
        PartError::because(Reason::DiskFull, format!("{full}: {REFUSED_UNTIL_ROOM}"))
    }

    /// Returns the error for a batch whose acknowledgement has timed out.
    pub(crate) fn ack_timeout_error(&self) -> PartError {
        let is_stuck = self.cluster.as_ref().is_some_and(|cluster| cluster.replicas.has_stuck());
        let unless = if self.store.is_log_stalled() {
            "the broker stops"
        } else if is_stuck {
            "another node leads"
        } else {
            return PartError::stored_on_too_few_replicas();
        };
        let full = self.full_disks();
        let message =
            format!("{full}: the records will be stored once there is room, unless {unless} before that");
        PartError::because(Reason::TimedOut, message)
    }

    /// Describes the full disks that this shard knows of.
    fn full_disks(&self) -> String {
        let here = self.store.lacks_disk_space().then_some(self.identity.node);
        let others = self.cluster.iter().flat_map(|cluster| cluster.replicas.full_disks());
        let full: SortedSet<NodeId> = others.chain(here).collect();
        let full: Vec<NodeId> = full.into_iter().collect();
        if self.cluster.is_none() || full.is_empty() {
            return "the disk is full".to_owned();
        }
        let (disks, are) = (agreeing(full.len(), "disk", "disks"), agreeing(full.len(), "is", "are"));
        format!("the {disks} of {} {are} full", named(&full))
    }
}

#[cfg(test)]
mod tests {
    use ringmain_peer::{Introduction, Links, Peer};
    use ringmain_shard::time::Mono;
    use ringmain_wire::ids::ShardId;

    use super::*;
    use crate::host::ShardHost;
    use crate::host::testing::config;

    #[test]
    fn producers_are_reported_whose_disks_are_full() {
        let host = ShardHost::new(config(ShardId(0), 1));
        let reported = |host: &ShardHost| {
            let PartError { reason, message, .. } = host.state.disk_full_error();
            assert_eq!(reason, Reason::DiskFull);
            message.unwrap()
        };
        let alone = reported(&host);
        assert!(
            alone.starts_with(
                "the disk is full: records are refused until there is room; `ringmain topic purge"
            )
        );
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let mut host = host.linked(Links::new(this, Vec::new()));
        let mut say = |node| {
            let replicas = &mut host.state.cluster.as_mut().unwrap().replicas;
            let peer = Peer { node: NodeId(node), shard: ShardId(0) };
            replicas.handle_peer_activity(Mono(1), peer);
            replicas.handle_disk_full(Mono(1), peer);
            reported(&host)
        };
        assert!(say(2).starts_with("the disk of node 2 is full: "));
        assert!(say(3).starts_with("the disks of the nodes 2, 3 are full: "));
    }
}
