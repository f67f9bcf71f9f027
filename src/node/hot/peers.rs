//! Paces between nodes. A leader tells its pace to the shards of other nodes that send it batches for a hot partition; their producers
//! then wait as its own do.

use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::peer::PaceTold;

use super::pacing::{HOLDS_FOR, Pace};
use super::whole;
use crate::peer::Peer;

/// What one shard knows of that.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// Who has sent batches here while their partition was pushed back, and when last. In the order of nodes.
    senders: Vec<(Peer, Mono)>,
    /// What leaders have told, and when.
    paces: Vec<(Pace, Mono)>,
}

impl Peers {
    /// Gives whether it is new, and does not know the pace yet.
    pub(super) fn handle_sender(&mut self, now: Mono, peer: Peer) -> bool {
        let place = self.senders.binary_search_by_key(&peer, |&(sender, _)| sender);
        match place {
            Ok(place) => self.senders[place].1 = now,
            Err(place) => self.senders.insert(place, (peer, now)),
        }
        place.is_err()
    }

    /// Who is to be told the pace. If that is over they are told so, and forgotten.
    pub(super) fn poll_senders(&mut self, is_over: bool) -> Vec<Peer> {
        let senders = self.senders.iter().map(|&(peer, _)| peer).collect();
        self.senders.retain(|_| !is_over);
        senders
    }

    /// The nodes of those, each once.
    pub(super) fn sending_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.senders.chunk_by(|one, other| one.0.node == other.0.node).map(|of_node| of_node[0].0.node)
    }

    pub(super) fn handle_told(&mut self, now: Mono, from: Peer, told: &PaceTold) {
        self.paces.retain(|(pace, _)| pace.set_by != Some(from));
        if !told.partitions.is_empty() {
            let partitions = core::array::from_fn(|place| told.partitions.get(place).copied());
            let work_per_second = told.work_per_second as f64;
            self.paces.push((Pace { partitions, work_per_second, set_by: Some(from) }, now));
        }
    }

    /// Those that other nodes have set.
    pub(super) fn paces(&self) -> impl Iterator<Item = Pace> {
        self.paces.iter().map(|&(pace, _)| pace)
    }

    /// Forgets who has fallen silent.
    pub(super) fn forget_old(&mut self, now: Mono) {
        self.senders.retain(|&(_, sent)| now.since(sent) < HOLDS_FOR);
        self.paces.retain(|&(_, told)| now.since(told) < HOLDS_FOR);
    }
}

/// A pace, or that there is none, as another node is told.
pub(super) fn told(pace: Option<Pace>) -> PaceTold {
    let partitions: Vec<PartitionId> = pace.iter().flat_map(|pace| pace.partitions).flatten().collect();
    PaceTold { partitions, work_per_second: pace.map_or(0, |pace| whole(pace.work_per_second)) }
}
