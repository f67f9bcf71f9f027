//! Consumers that say in which rack they are read from a copy there (KIP-392): its leader sends them, and it serves what it knows to be
//! committed.

use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use super::brokers::broker_id;
use super::brokers::led_by_other;
use crate::data::FetchPart;
use crate::host::components::ShardState;
use crate::host::requester::Requester;

/// Who serves a partition of such a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Server {
    /// Its leader, which this broker is.
    Leader,
    /// That broker, if the leader finds nothing wrong with what is asked.
    Other(i32),
    /// The copy here, from that offset on.
    Follower(Offset),
}

/// Whether the copy of a partition here is for consumers in that rack, whoever leads it.
pub(super) fn is_near(state: &ShardState, id: PartitionId, rack: &str) -> bool {
    let here = state.identity.node;
    state.rack_of(here) == Some(rack)
        && state.catalog.has_copy(here, id)
        && !state.catalog.layout().moving().contains(&id)
}

/// Who serves each of these for a consumer in that rack; they are asked for accordingly. Nothing where it is always the leader.
pub(super) fn choose_servers(
    state: &ShardState,
    from: &Requester,
    rack: &str,
    parts: &mut [FetchPart],
) -> Vec<Server> {
    if rack.is_empty() || state.cluster.is_none() {
        return Vec::new();
    }
    let (here, led_by_other) = (state.identity.node, led_by_other(state));
    let server = |part: &mut FetchPart| {
        if led_by_other(part.partition).is_some() {
            (part.from_leader, part.leader_epoch) = (false, LeaderEpoch(-1));
            return Server::Follower(part.offset);
        }
        let mut near =
            state.copies_in_rack(part.partition, rack).filter(|_| state.rack_of(here) != Some(rack));
        let Some(other) = near.find(|&node| state.kafka_address(node, from.listener).is_some()) else {
            return Server::Leader;
        };
        part.bytes_max = 0;
        Server::Other(broker_id(other))
    };
    parts.iter_mut().map(server).collect()
}
