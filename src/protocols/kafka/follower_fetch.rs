//! Fetch from follower (KIP-392): the leader redirects a consumer that states its rack to a replica in that rack, which serves the records
//! it knows to be committed.

use ringmain_node::data::FetchPart;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::requester::Requester;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use super::brokers::broker_id;
use super::brokers::remote_leader_lookup;

/// The replica that serves a partition to a rack-aware consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServingReplica {
    /// This broker, as the leader.
    Leader,
    /// The given broker, provided that the leader finds the request valid.
    Other(i32),
    /// The local follower replica, starting at the given offset.
    Follower(Offset),
}

/// Returns whether the local replica of a partition serves consumers in `rack`, whichever node is the leader.
pub(super) fn serves_rack(state: &ShardState, id: PartitionId, rack: &str) -> bool {
    let here = state.identity.node;
    state.rack_of(here) == Some(rack)
        && state.catalog.has_replica(here, id)
        && !state.catalog.layout().moving().contains(&id)
}

/// Chooses the serving replica of each part for a consumer in `rack` and adjusts the parts accordingly. Returns an empty list if the leader
/// always serves.
pub(super) fn choose_replicas(
    state: &ShardState,
    from: &Requester,
    rack: &str,
    parts: &mut [FetchPart],
) -> Vec<ServingReplica> {
    if rack.is_empty() || state.cluster.is_none() {
        return Vec::new();
    }
    let (here, remote_leader_lookup) = (state.identity.node, remote_leader_lookup(state));
    let server = |part: &mut FetchPart| {
        if remote_leader_lookup(part.partition).is_some() {
            (part.from_leader, part.leader_epoch) = (false, LeaderEpoch(-1));
            return ServingReplica::Follower(part.offset);
        }
        let mut near =
            state.replicas_in_rack(part.partition, rack).filter(|_| state.rack_of(here) != Some(rack));
        let Some(other) = near.find(|&node| state.kafka_address(node, from.listener).is_some()) else {
            return ServingReplica::Leader;
        };
        part.bytes_max = 0;
        ServingReplica::Other(broker_id(other))
    };
    parts.iter_mut().map(server).collect()
}
