//! Cross-shard messages about topics and partition leaders. They are batched in envelopes, because when a node is lost, one shard learns of
//! thousands of new leaders one by one while another shard may be busy.

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::controller::Decision;
use ringmain_scheduling::outbox::MailEnvelope;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::replica::LeaderChange;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{ShardId, TimestampMs};
use ringmain_wire::peer::LeaderHint;

use crate::cluster::growth::GrowthMail;
use crate::cluster::leader_hints;
use crate::cluster::lease::LeaseStatus;
use crate::cluster::relay::RelayMail;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;

/// One message in an envelope between shards. Messages are handled in the order in which they were sent, so a shard that receives a
/// decision has already applied the changes before it.
#[derive(Debug)]
pub enum MetadataMessage {
    /// From the controller: apply this decided change. Acknowledged with [`Mail::Applied`].
    Apply {
        /// The change.
        change: Record,
    },
    /// From shard 0: changes that were decided in the cluster, to be applied on arrival.
    Follow {
        /// The changes in order, each with the time at which it was decided.
        changes: Vec<(TimestampMs, Record)>,
    },
    /// From shard 0: a snapshot of later metadata, and the time at which it was logged.
    Install(Box<Catalog>, TimestampMs),
    /// From shard 0: acknowledge the changes before this message, which include a revocation.
    Barrier,
    /// The response to [`Barrier`](Self::Barrier).
    BarrierAck,
    /// The response to [`Mail::Command`], sent once every shard knows of the decision.
    Decided {
        /// The request.
        request: RequestNumber,
        /// The decision.
        decision: Decision,
    },
    /// From shard 0: all other nodes have lost their data, and this node continues without them.
    AcceptPeerDataLoss,
    /// From shard 0: the cluster has continued without this node's data.
    AbandonData,
    /// From the shard that detected it: this node runs on an older copy of its data directory.
    RollbackDetected,
    /// From shard 0: partitions that have lost a majority of their disks continue with the remaining replicas.
    AcceptMajorityLoss,
    /// From shard 0: all changes that were decided before this node heard from the controller have been forwarded.
    Current,
    /// From shard 0: this node's metadata lease, which covers the changes before this message.
    Lease(LeaseStatus),
    /// A message about nodes joining or leaving, or about partition reassignments.
    Growth(GrowthMail),
    /// A message relayed to or from other nodes.
    Relay(RelayMail),
    /// The sender has released the disk space that is reserved for deletions.
    ReserveReleased,
    /// Leader changes of the sender's partitions.
    Leaders {
        /// The changes.
        changes: Vec<LeaderChange>,
    },
    /// Leaders that another node has reported.
    LeaderHints(Vec<LeaderHint>),
}

impl ShardHost {
    /// Sends the queued messages. Call this at the end of an iteration, and before sending anything that depends on them.
    pub(crate) fn poll_metadata_outbox(&mut self, effects: &mut Effects<Mail>) {
        if self.state.store.poll_reserve_released() && self.life.is_serving() {
            let others =
                (0..self.state.identity.shards).map(ShardId).filter(|&to| to != self.state.identity.shard);
            others.for_each(|to| self.peers.metadata_outbox.push(to, MetadataMessage::ReserveReleased));
        }
        for (to, envelope) in self.peers.metadata_outbox.poll_envelopes() {
            effects.push(Effect::Mail { to, mail: Mail::Metadata { letter: envelope } });
        }
    }

    /// Handles an envelope from another shard.
    pub(crate) fn handle_metadata_messages(
        &mut self,
        now: Mono,
        from: ShardId,
        envelope: MailEnvelope<MetadataMessage>,
        effects: &mut Effects<Mail>,
    ) {
        for message in self.peers.metadata_outbox.open(from, envelope) {
            match message {
                MetadataMessage::Apply { change } => {
                    self.apply(&change, None, effects);
                    self.report_applied(effects);
                }
                MetadataMessage::Follow { changes } => {
                    changes.iter().for_each(|(at, change)| self.apply(change, Some(*at), effects));
                }
                MetadataMessage::Install(snapshot, at) => {
                    super::snapshots::install(self, *snapshot, at, effects);
                }
                MetadataMessage::Barrier => {
                    self.peers.metadata_outbox.push(from, MetadataMessage::BarrierAck);
                }
                MetadataMessage::BarrierAck => self.state.handle_barrier_ack(now),
                MetadataMessage::Decided { request, decision } => {
                    self.peers.handle_request_completed(from, RequestKind::Request);
                    self.handle_decided(request, decision, effects);
                }
                MetadataMessage::AcceptPeerDataLoss => self.state.abandon_lost_replicas(),
                MetadataMessage::AbandonData => self.abandon_local_replicas(),
                MetadataMessage::RollbackDetected => self.refuse_older_copy(),
                MetadataMessage::AcceptMajorityLoss => self.state.recover_partitions(),
                MetadataMessage::Current => self.note_current(effects),
                MetadataMessage::Lease(status) => self.handle_lease_status(status, effects),
                MetadataMessage::Growth(message) => self.handle_growth_mail(now, message, effects),
                MetadataMessage::Relay(message) => self.handle_relay_mail(now, message),
                MetadataMessage::ReserveReleased => self.state.store.note_reserve_released(now),
                MetadataMessage::Leaders { changes } => self.note_leaders(&changes),
                MetadataMessage::LeaderHints(hints) => leader_hints::apply(&mut self.state, now, &hints),
            }
        }
    }
}
