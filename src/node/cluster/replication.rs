//! Passes replication messages between the local replicas and the links to other nodes.

use ringmain_peer::{Kind, Peer, PeerFrame, QUEUE_BYTES_MAX};
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::replica::message::{AppendResult, Body, Message};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::peer::{Replication, VERSION};
use tracing::warn;

use super::backlog::Backlog;
use super::replication_frames::{FRAME_MESSAGES_MAX, message_of};
use super::stream::{self, LinkStream};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// Send queue bytes reserved for responses and other small frames, since a lost response may not be sent again.
pub(super) const RESERVED_QUEUE_BYTES: usize = 64 << 10;
/// Maximum number of messages queued for a node that has not been heard from yet, which never happens if it cannot reach this node.
const UNCONTACTED_MESSAGES_MAX: usize = 4 * FRAME_MESSAGES_MAX;

const _: () = assert!(
    FRAME_BYTES_MAX_DEFAULT as usize + RESERVED_QUEUE_BYTES < QUEUE_BYTES_MAX,
    "one batch always fits"
);

impl ShardHost {
    /// Handles a frame of replication messages from another node.
    pub(super) fn handle_replication_frame(
        &mut self,
        now: Mono,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        if frame.kind != Kind::Replication {
            let streamed = stream::decode(frame.kind.number(), frame.body, frame.payload);
            return match &streamed.and_then(|streamed| streamed.to_message(from.node)) {
                Some(message) => self.handle_replication_message(now, from, message, effects),
                None => warn!("{from} sent a malformed {:?} frame", frame.kind),
            };
        }
        let replicas = match frame::access::<Replication>(frame.body) {
            Ok(replicas) => replicas,
            Err(error) => {
                return warn!(
                    "{from} sent a replication message that cannot be decoded: {error}; run the same release on all nodes"
                );
            }
        };
        let mut payload = frame.payload;
        for part in replicas.parts.iter() {
            let Some(message) = message_of(from.node, part, &mut payload) else {
                return warn!("{from} sent fewer bytes of batches than its message announces");
            };
            self.handle_replication_message(now, from, &message, effects);
        }
    }

    /// Handles one message from a replica on another node.
    pub(super) fn handle_replication_message(
        &mut self,
        now: Mono,
        from: Peer,
        message: &Message<&[u8]>,
        effects: &mut Effects<Mail>,
    ) {
        let is_routine = matches!(
            message.body,
            Body::Append(_) | Body::Appended { response: AppendResult::Durable(_), .. }
        );
        if !is_routine || message.partition == PartitionId::METADATA {
            self.clients.turns.control.note(Input::Control);
        }
        if self.state.is_given_up() {
            return;
        }
        if message.partition == PartitionId::METADATA
            && matches!(message.body, Body::Append(_) | Body::Restart(_))
        {
            self.state.join();
        }
        if self.abandons_data_for(message) || self.state.ignores_leader_message(message) {
            return;
        }
        let Some(cluster) = &mut self.state.cluster else { return };
        if message.partition == PartitionId::METADATA {
            let Some(held) = cluster.snapshot_transfer.handle(message) else { return };
            for message in held {
                cluster.replicas.handle_message(
                    now,
                    from,
                    &message.as_received(),
                    &mut self.state.store,
                    effects,
                );
            }
        }
        cluster.replicas.handle_message(now, from, message, &mut self.state.store, effects);
    }
}

impl ShardState {
    /// Sends those of the local replicas' outgoing messages that fit the stream, and moves the others to the backlog of each peer.
    fn queue_replication_messages(&mut self) {
        while let Some((node, message)) =
            self.cluster.as_mut().and_then(|cluster| cluster.replicas.poll_message(&self.store))
        {
            if let Some(peer) = self.counterpart(node, message.partition)
                && let Some(cluster) = self.cluster.as_mut().filter(|cluster| !cluster.is_given_up)
                && let Some(links) = &mut self.links
            {
                let is_open = cluster.backlog.queues.iter().all(|(other, _)| *other != peer)
                    && cluster.past.may_begin(cluster.now, links);
                if !(LinkStream { links, past: &cluster.past, is_open }).try_send(node, &message) {
                    cluster.backlog.queue(peer).push_back(message);
                }
            }
        }
    }

    /// Drops the queued restart messages for a peer that has reconnected, possibly as a new process. They were decided for the previous
    /// process, and the new one may have forgotten more votes.
    pub(super) fn drop_queued_restarts(&mut self, peer: Peer) {
        self.queue_replication_messages();
        if let Some(cluster) = &mut self.cluster {
            cluster.backlog.queue(peer).retain(|message| !matches!(message.body, Body::Restart(_)));
        }
    }

    /// Sends the local replicas' outgoing messages.
    #[inline(never)]
    pub(crate) fn send_replication_messages(&mut self) {
        self.queue_replication_messages();
        let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else { return };
        let Backlog { queues, frame, .. } = &mut cluster.backlog;
        if queues.is_empty() {
            return cluster.replicas.note_congested(Vec::new());
        }
        let may_begin = cluster.past.may_begin(cluster.now, links);
        for &mut (peer, ref mut messages) in queues {
            let may_send = may_begin && cluster.past.has_report_from(peer.node);
            if !may_send {
                // The oldest messages have been repeated since.
                messages.drain(..messages.len().saturating_sub(UNCONTACTED_MESSAGES_MAX));
            }
            if may_send && links.version(peer.node) < VERSION {
                messages.iter_mut().for_each(adapt_to_previous_release);
            }
            while may_send && !messages.is_empty() {
                let (body, payload) =
                    frame.fill(messages, links.room(peer).saturating_sub(RESERVED_QUEUE_BYTES));
                if body.parts.is_empty()
                    || links.encode_and_send(peer, Kind::Replication, body, payload).is_err()
                {
                    break;
                }
            }
        }
        // Drop the backlog of a disconnected peer: when it returns, it is asked for its position.
        cluster.backlog.retain(|peer| links.connected().contains(&peer));
        cluster.replicas.note_congested(cluster.backlog.queues.iter().map(|(peer, _)| peer.node).collect());
    }
}

/// Replaces a message that the previous release cannot read. Its candidates count every vote.
fn adapt_to_previous_release(message: &mut Message) {
    if let Body::VotedInDoubt { is_real } = message.body {
        message.body = Body::Voted { granted: true, is_real };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use bytes::Bytes;
    use ringmain_peer::{Introduction, LinkEvent, Links, PeerAddress};
    use ringmain_shard::replica::message::Restart;
    use ringmain_wal::state::ReplicaId;
    use ringmain_wire::ids::{LeaderEpoch, NodeId, ShardId};

    use super::*;
    use crate::host::testing::{config, connect_with_other};

    #[test]
    fn a_process_is_not_made_to_start_over_because_the_one_before_was_to() {
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let mut host = ShardHost::new(config(ShardId(0), 1)).linked(Links::new(this, Vec::new()));
        let message = |body| Message {
            partition: PartitionId::METADATA,
            epoch: LeaderEpoch(1),
            from: ReplicaId { node: NodeId(1), copy: 0 },
            body,
        };
        let restart = Body::Restart(Restart { round: 1, state: Bytes::new(), replaces: true });
        let waiting = VecDeque::from([message(restart), message(Body::TimeoutNow)]);
        let peer = Peer { node: NodeId(2), shard: ShardId(0) };
        *host.state.cluster.as_mut().unwrap().backlog.queue(peer) = waiting;
        host.handle_link_event(Mono(1), LinkEvent::Up { peer, generation: 2 }, &mut Vec::new());
        let left =
            host.state.cluster.as_mut().unwrap().backlog.queue(peer).iter().map(|message| &message.body);
        assert_eq!(left.collect::<Vec<_>>(), [&Body::TimeoutNow]);
    }

    #[test]
    fn a_node_that_never_speaks_is_kept_only_so_many_messages() {
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let other = PeerAddress { node: NodeId(2), host: "other".to_owned(), port: 1 };
        let mut host = ShardHost::new(config(ShardId(0), 1)).linked(Links::new(this, vec![other]));
        connect_with_other(&mut host);
        let message = |epoch| Message {
            partition: PartitionId::METADATA,
            epoch: LeaderEpoch(epoch),
            from: ReplicaId { node: NodeId(1), copy: 0 },
            body: Body::TimeoutNow,
        };
        let peer = Peer { node: NodeId(2), shard: ShardId(0) };
        let last = i32::try_from(UNCONTACTED_MESSAGES_MAX).unwrap() + 5;
        host.state.cluster.as_mut().unwrap().backlog.queue(peer).extend((0..=last).map(message));
        host.state.send_replication_messages();
        let left = host.state.cluster.as_mut().unwrap().backlog.queue(peer);
        assert_eq!((left.len(), left.back()), (UNCONTACTED_MESSAGES_MAX, Some(&message(last))));
    }
}
