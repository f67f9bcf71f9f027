//! Exchanges throttle rates between nodes. A leader sends its rate to the shards of other nodes that forward batches for a hot partition;
//! their producers then wait like its own.

use ringmain_base::time::Mono;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::peer::{Peer, ThrottleUpdate};

use super::throttle::{THROTTLE_RATE_TTL, ThrottleRate};
use super::whole;

/// One shard's state for exchanging throttle rates with other nodes.
#[derive(Debug, Default)]
pub struct Peers {
    /// The peers that forwarded batches for a throttled partition, and when they last did. Ordered by node.
    senders: Vec<(Peer, Mono)>,
    /// The rates received from leaders, with the time of receipt.
    paces: Vec<(ThrottleRate, Mono)>,
}

impl Peers {
    /// Records a forwarding peer. Returns whether it is new and so does not know the rate yet.
    pub fn handle_sender(&mut self, now: Mono, peer: Peer) -> bool {
        let index = self.senders.binary_search_by_key(&peer, |&(sender, _)| sender);
        match index {
            Ok(index) => self.senders[index].1 = now,
            Err(index) => self.senders.insert(index, (peer, now)),
        }
        index.is_err()
    }

    /// Returns the peers to send the rate to. If throttling `is_over`, they are returned one last time and forgotten.
    pub fn poll_senders(&mut self, is_over: bool) -> Vec<Peer> {
        let senders = self.senders.iter().map(|&(peer, _)| peer).collect();
        self.senders.retain(|_| !is_over);
        senders
    }

    /// Returns the distinct nodes of the forwarding peers.
    pub fn sending_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.senders.chunk_by(|one, other| one.0.node == other.0.node).map(|of_node| of_node[0].0.node)
    }

    /// Records the throttle rate that a leader on another node has sent.
    pub fn handle_report(&mut self, now: Mono, from: Peer, reported: &ThrottleUpdate) {
        self.paces.retain(|(pace, _)| pace.set_by != Some(from));
        if !reported.partitions.is_empty() {
            let partitions = core::array::from_fn(|index| reported.partitions.get(index).copied());
            let work_per_second = reported.work_per_second as f64;
            self.paces.push((ThrottleRate { partitions, work_per_second, set_by: Some(from) }, now));
        }
    }

    /// Returns the rates that other nodes have set.
    pub fn paces(&self) -> impl Iterator<Item = ThrottleRate> {
        self.paces.iter().map(|&(pace, _)| pace)
    }

    /// Removes the senders and rates that have expired.
    pub fn remove_expired(&mut self, now: Mono) {
        self.senders.retain(|&(_, sent)| now.since(sent) < THROTTLE_RATE_TTL);
        self.paces.retain(|&(_, reported)| now.since(reported) < THROTTLE_RATE_TTL);
    }
}

/// Builds the message that reports a throttle rate, or its absence, to another node.
pub fn reported(pace: Option<ThrottleRate>) -> ThrottleUpdate {
    let partitions: Vec<PartitionId> = pace.iter().flat_map(|pace| pace.partitions).flatten().collect();
    ThrottleUpdate { partitions, work_per_second: pace.map_or(0, |pace| whole(pace.work_per_second)) }
}
