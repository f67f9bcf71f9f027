//! A cluster that changes while it serves: nodes join and leave, partitions move. What is decided of that stands in the
//! [layout](ringmain_metadata::layout); here it is carried out. Logic without IO.
//!
//! Reading order: this file (turns), `joining` (a node asks to be a member), `relocation` (copies come and go on this node), `progress`
//! (what leaders tell of moves), `steward` (what the controller does by itself), `placing` (new partitions avoid nodes that are
//! down), `throttles`, `nearest` (copies for readers in other racks), `status` and `recovery` (for people).

mod joining;
mod nearest;
pub(crate) mod placing;
mod progress;
mod recovery;
mod relocation;
mod status;
mod steward;
mod throttles;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::layout::LayoutChange;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{NodeId, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{GiveWay, LAYOUT_VERSION, MoveReport, Site};
use tracing::info;

use super::Cluster;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::kafka::Electing;
use crate::kafka::elect_leaders::poll_electing;
use crate::metadata::post::MetadataPost;
use crate::peer::{Kind, Peer, PeerAddress, PeerFrame, encode};

pub(crate) use joining::Admitting;
pub use joining::{DISK_LOST, claim_parts};
use nearest::Lagging;
use progress::Progress;
use relocation::Relocation;
use steward::Steward;

/// Between two looks at moves. A node in a cluster takes a turn so often in any case.
const LOOKED_AT_EVERY: Duration = Duration::from_millis(90);
/// Between two that take longer.
const COUNTED_EVERY: Duration = Duration::from_secs(1);

/// One shard's part in that.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    /// Where this node is, as far as it knows.
    pub(crate) site: Site,
    /// Of a node that is alone: its part in the cluster that it founds when another one asks to join.
    pub(crate) dormant: Option<Box<Cluster>>,
    /// The data directory was unused at the start, so a cluster that claims this node stops it.
    pub(crate) is_directory_new: bool,
    /// When that directory got its first topic.
    in_use_since: Option<Mono>,
    /// People have been told that a cluster takes this node, which is alone, for its member.
    pub(super) is_claim_told: bool,
    /// The cluster has decommissioned this node.
    is_dismissed: bool,
    relocation: Relocation,
    /// On shard 0.
    progress: Progress,
    /// On shard 0.
    steward: Steward,
    lagging: Lagging,
    /// Kafka clients that wait for other leaders.
    pub(crate) electing: Vec<Electing>,
    looked_at: Mono,
    counted_at: Mono,
}

/// What shards tell each other of it.
#[derive(Debug)]
pub enum GrowthPost {
    /// From shard 0: this node, which was alone, founds a cluster.
    Found,
    /// From shard 0: the next start of this node knows the layout up to this edition.
    Durable(u64),
    /// From shard 0: the cluster has decommissioned this node.
    Dismissed,
    /// To shard 0: how moves stand that the sender leads.
    Moves(Vec<MoveReport>),
    /// The first copies of these partitions of the receiver are to lead.
    GiveWay(Vec<PartitionId>),
    /// Copies of what the sender leads that are not in sync, and no others.
    Lagging(BTreeSet<(PartitionId, NodeId)>),
    /// To shard 0: people accept that disks are lost for good.
    AcceptLoss,
}

impl Growth {
    /// Of a shard that starts with this catalog.
    pub(crate) fn new(catalog: &Catalog) -> Self {
        Self { relocation: Relocation::new(catalog.layout().edition()), ..Self::default() }
    }

    /// At once, if there are copies to be seen to.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.relocation.deadline()
    }
}

impl ShardHost {
    /// What there is to do in a turn, behind what the cluster has applied.
    pub(crate) fn poll_growth(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.poll_claim(now.mono, effects);
        self.state.poll_name();
        self.poll_applicants(now, effects);
        if self.state.cluster.as_ref().is_none_or(|cluster| !cluster.has_begun) {
            return;
        }
        self.poll_relocation(effects);
        if now.mono < self.state.growth.looked_at + LOOKED_AT_EVERY {
            return;
        }
        self.state.growth.looked_at = now.mono;
        let counts = now.mono >= self.state.growth.counted_at + COUNTED_EVERY;
        if counts {
            self.state.growth.counted_at = now.mono;
            self.state.share_throttle();
            self.look_for_lagging();
        }
        self.state.growth.relocation.try_again();
        self.tell_moves(counts);
        poll_electing(self, now.mono);
        if self.state.identity.shard == ShardId(0) {
            self.look_for_dismissal(effects);
            self.state.growth.progress.look(now.mono, &self.state.catalog);
            self.poll_steward(now, counts, effects);
        }
    }

    /// The catalog has followed a change of the layout, which concerns these partitions.
    pub(crate) fn follow_layout(
        &mut self,
        change: &LayoutChange,
        concerned: Vec<PartitionId>,
        effects: &mut Effects<Mail>,
    ) {
        let here: Vec<PartitionId> =
            concerned.into_iter().filter(|&id| self.state.owner(id) == self.state.identity.shard).collect();
        self.state.growth.relocation.wait(here);
        self.groups.note_moved();
        self.transactions.note_moved();
        if let LayoutChange::Forget(node) = change {
            self.state.forget_node(*node);
        }
        self.state.follow_members(effects);
        self.state.want_copies(PartitionId::METADATA);
        self.state.share_throttle();
        self.state.tell_of_layout(change);
    }

    fn post_growth(&mut self, to: ShardId, line: GrowthPost) {
        self.peers.metadata_post.push(to, MetadataPost::Growth(line));
    }

    fn post_growth_to_others(&mut self, line: impl Fn() -> GrowthPost) {
        let here = self.state.identity.shard;
        (0..self.state.identity.shards)
            .map(ShardId)
            .filter(|&to| to != here)
            .for_each(|to| self.post_growth(to, line()));
    }

    /// Another shard of this node says something.
    pub(crate) fn handle_growth_post(
        &mut self,
        now: Mono,
        from: ShardId,
        line: GrowthPost,
        effects: &mut Effects<Mail>,
    ) {
        match line {
            GrowthPost::Found => self.wake_cluster(now),
            GrowthPost::Durable(edition) => self.state.growth.relocation.note_durable(edition),
            GrowthPost::Dismissed => self.end_as_dismissed(effects),
            GrowthPost::Moves(reports) => self.state.growth.progress.hear(now, reports),
            GrowthPost::GiveWay(partitions) => self.state.give_way(partitions),
            GrowthPost::Lagging(copies) => self.state.growth.lagging.note(from, copies),
            GrowthPost::AcceptLoss => self.state.accept_loss_everywhere(),
        }
    }

    /// Asks the leaders of these partitions, wherever they are, to let their first copies lead.
    pub(crate) fn ask_to_give_way(&mut self, partitions: &[PartitionId]) {
        let mut asked = BTreeMap::<Peer, Vec<PartitionId>>::new();
        for &id in partitions {
            let leader = match self.state.leader(id).0 {
                Some(node) if node == self.state.identity.node => {
                    Some(Peer { node, shard: self.state.owner(id) })
                }
                leader => leader.and_then(|node| self.state.counterpart(node, id)),
            };
            leader.into_iter().for_each(|leader| asked.entry(leader).or_default().push(id));
        }
        for (leader, partitions) in asked {
            if leader.node != self.state.identity.node {
                // Who waits is told after a while that nothing has come of it.
                self.send_to_any(leader, None, encode(Kind::GiveWay, &GiveWay { partitions }, []));
            } else if leader.shard == self.state.identity.shard {
                self.state.give_way(partitions);
            } else {
                self.post_growth(leader.shard, GrowthPost::GiveWay(partitions));
            }
        }
    }
}

impl ShardState {
    /// Other nodes are talked to as the metadata has them.
    pub(crate) fn follow_members(&mut self, effects: &mut Effects<Mail>) {
        let Some(links) = self.links.as_mut().filter(|_| self.catalog.has_layout()) else { return };
        let now = self.cluster.as_ref().map_or(Mono::default(), |cluster| cluster.now);
        let layout = self.catalog.layout();
        let address =
            |(node, site): (_, &Site)| PeerAddress { node, host: site.host.clone(), port: site.port };
        links.follow(now, layout.sites().map(address), layout.former(), effects);
    }

    /// Nothing is remembered of a node that has left: its number may come back.
    fn forget_node(&mut self, node: NodeId) {
        self.growth.steward.forget(node);
        if let Some(cluster) = &mut self.cluster {
            cluster.founding.iter_mut().for_each(|founding| founding.forget(node));
            cluster.announcements.forget(node);
            cluster.watch.forget(node);
        }
    }

    /// The log of each node says who has come and gone, unless that is history which it only learns now.
    fn tell_of_layout(&self, change: &LayoutChange) {
        if self.identity.shard != ShardId(0) || self.may_lack_topics() {
            return;
        }
        match change {
            LayoutChange::Admit { node: Some(node), site, .. } => {
                info!(target: "ringmain::audit", "node {node} ({}:{}) has joined the cluster", site.host, site.port);
            }
            LayoutChange::Leave { .. } | LayoutChange::Forget(_) | LayoutChange::Recovered { .. } => {
                info!("{}", change.words());
            }
            _ => {}
        }
    }

    /// The first shards of other nodes that understand what is said here.
    fn first_shards(&self) -> Vec<Peer> {
        let Some(links) = &self.links else { return Vec::new() };
        let mut peers = links.connected();
        peers.retain(|peer| peer.shard == ShardId(0) && links.version(peer.node) >= LAYOUT_VERSION);
        peers
    }

    /// Another node asks for that.
    pub(super) fn handle_give_way(&mut self, frame: &PeerFrame<'_>) {
        if let Ok(GiveWay { partitions }) = frame::decode(frame.body) {
            self.give_way(partitions);
        }
    }

    fn give_way(&mut self, partitions: Vec<PartitionId>) {
        let Some(cluster) = &mut self.cluster else { return };
        partitions.into_iter().for_each(|id| cluster.replicas.prefer(cluster.now, id, &mut self.store));
    }
}
