//! What shards tell each other about topics and about who leads their partitions, in letters: when a node is lost, a shard learns of
//! thousands of new leaders, one after the other, while another may be busy.

use ringmain_metadata::catalog::Change;
use ringmain_metadata::controller::Decision;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::replica::LeaderChange;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{ShardId, TimestampMs};

use crate::cluster::growth::GrowthPost;
use crate::cluster::lease::LeaseStatus;
use crate::cluster::relay::RelayPost;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::Asking;
use crate::host::post::Letter;

/// One line of a letter between shards. All are read in the order in which they were written: who hears of a decision has made the
/// changes before it.
#[derive(Debug)]
pub enum MetadataPost {
    /// From the controller: this was decided. Answered with [`Mail::Applied`].
    Apply {
        /// The change.
        change: Change,
    },
    /// From shard 0: this was decided in the cluster, and is applied here when it comes.
    Follow {
        /// In their order, each with the time at which it was decided.
        changes: Vec<(TimestampMs, Change)>,
    },
    /// Answers [`Mail::Command`], when every shard knows of the decision.
    Decided {
        /// The request.
        request: RequestNumber,
        /// The decision.
        decision: Decision,
    },
    /// From shard 0: all other nodes have lost what they had, and this one goes on without them.
    Forgo,
    /// From shard 0: the cluster has gone on without what this node has.
    GiveUp,
    /// From the shard that has found it out: this node is on an older copy of its data directory.
    SetBack,
    /// From shard 0: partitions that have lost most of their disks go on with what is left.
    Inherit,
    /// From shard 0: what was decided before the controller was heard has all been said.
    Current,
    /// From shard 0: the metadata lease of this node, which covers the changes before this line.
    Lease(LeaseStatus),
    /// About nodes that come and go, and partitions that move.
    Growth(GrowthPost),
    /// For other nodes, or from them.
    Relay(RelayPost),
    /// The sender has given up the room that is kept for deletions.
    RoomGivenUp,
    /// Who leads partitions of the sender.
    Leaders {
        /// What has changed.
        changes: Vec<LeaderChange>,
    },
}

impl ShardHost {
    /// Sends what is to be said. Last in a turn, and before whatever else is sent that rests on it.
    pub(crate) fn poll_metadata_post(&mut self, effects: &mut Effects<Mail>) {
        if self.state.store.poll_room_given_up() && self.life.is_serving() {
            let others =
                (0..self.state.identity.shards).map(ShardId).filter(|&to| to != self.state.identity.shard);
            others.for_each(|to| self.peers.metadata_post.push(to, MetadataPost::RoomGivenUp));
        }
        for (to, letter) in self.peers.metadata_post.poll_letters() {
            effects.push(Effect::Mail { to, mail: Mail::Metadata { letter } });
        }
    }

    /// A letter has come.
    pub(crate) fn handle_metadata_post(
        &mut self,
        now: Mono,
        from: ShardId,
        letter: Letter<MetadataPost>,
        effects: &mut Effects<Mail>,
    ) {
        for line in self.peers.metadata_post.open(from, letter) {
            match line {
                MetadataPost::Apply { change } => {
                    self.apply(&change, effects);
                    self.tell_applied(effects);
                }
                MetadataPost::Follow { changes } => {
                    changes.iter().for_each(|(at, change)| self.apply_late(change, *at, effects));
                }
                MetadataPost::Decided { request, decision } => {
                    self.peers.handle_over(from, Asking::Request);
                    self.handle_decided(request, decision, effects);
                }
                MetadataPost::Forgo => self.state.forgo_lost_copies(),
                MetadataPost::GiveUp => self.give_up_copies(),
                MetadataPost::SetBack => self.refuse_older_copy(),
                MetadataPost::Inherit => self.state.inherit_partitions(),
                MetadataPost::Current => self.state.note_current(),
                MetadataPost::Lease(status) => self.handle_lease_status(status, effects),
                MetadataPost::Growth(line) => self.handle_growth_post(now, from, line, effects),
                MetadataPost::Relay(line) => self.handle_relay_post(now, line),
                MetadataPost::RoomGivenUp => self.state.store.note_room_given_up(now),
                MetadataPost::Leaders { changes } => self.note_leaders(&changes),
            }
        }
    }
}
