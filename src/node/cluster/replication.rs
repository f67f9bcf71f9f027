//! Converts replication messages to and from frames. A frame carries messages for many partitions, followed by their batches as slices.

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_peer::{Kind, Peer, PeerFrame, QUEUE_BYTES_MAX, encode};
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::replica::message::{Append, AppendResult, Body, Entry, Message, Restart};
use ringmain_shard::replica::position::Position;
use ringmain_shard::time::Mono;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::peer::{LogPosition, Replication, ReplicationEntry, ReplicationMessage, ReplicationPart};
use tracing::warn;

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;

/// Maximum bytes of batches per frame, though one message always fits.
const FRAME_BYTES: usize = 2 << 20;
/// Maximum number of messages per frame.
const FRAME_MESSAGES_MAX: usize = 4_096;
/// Send queue bytes reserved for responses and other small frames, since a lost response may not be sent again.
const RESERVED_QUEUE_BYTES: usize = 64 << 10;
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
        let replicas = match frame::decode::<Replication>(frame.body) {
            Ok(replicas) => replicas,
            Err(error) => {
                return warn!(
                    "{from} sent a replication message that cannot be decoded: {error}; run the same release on all nodes"
                );
            }
        };
        let mut payload = frame.payload;
        for part in replicas.parts {
            let Some(message) = message_of(from.node, part, &mut payload, frame) else {
                return warn!("{from} sent fewer bytes of batches than its message announces");
            };
            self.handle_replication_message(now, from, message, effects);
        }
    }

    /// Handles one message from a replica on another node.
    pub(super) fn handle_replication_message(
        &mut self,
        now: Mono,
        from: Peer,
        message: Message,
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
        if message.partition == PartitionId::METADATA && matches!(message.body, Body::Append(_)) {
            self.state.join();
        }
        if self.abandons_data_for(&message) || self.state.ignores_leader_message(&message) {
            return;
        }
        let Some(cluster) = &mut self.state.cluster else { return };
        cluster.replicas.handle_message(now, from, message, &mut self.state.store, effects);
    }
}

impl ShardState {
    /// Moves the local replicas' outgoing messages to the backlog of each peer.
    fn queue_replication_messages(&mut self) {
        while let Some((node, message)) =
            self.cluster.as_mut().and_then(|cluster| cluster.replicas.poll_message(&self.store))
        {
            if let Some(peer) = self.counterpart(node, message.partition)
                && let Some(cluster) = self.cluster.as_mut().filter(|cluster| !cluster.is_given_up)
            {
                cluster.backlog.queue(peer).push_back(message);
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
    pub(crate) fn send_replication_messages(&mut self) {
        self.queue_replication_messages();
        let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else { return };
        if cluster.backlog.queues.is_empty() {
            return cluster.replicas.note_congested(Vec::new());
        }
        let may_begin = cluster.past.may_begin(cluster.now, links);
        for &mut (peer, ref mut messages) in &mut cluster.backlog.queues {
            let may_send = may_begin && cluster.past.has_report_from(peer.node, links);
            if !may_send {
                // The oldest messages have been repeated since.
                messages.drain(..messages.len().saturating_sub(UNCONTACTED_MESSAGES_MAX));
            }
            while may_send && !messages.is_empty() {
                let (parts, payload) =
                    take_frame(messages, links.room(peer).saturating_sub(RESERVED_QUEUE_BYTES));
                if parts.is_empty()
                    || links.send(peer, encode(Kind::Replication, &Replication { parts }, payload)).is_err()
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

/// Takes as many messages as fit into a frame of `room` bytes.
fn take_frame(messages: &mut VecDeque<Message>, room: usize) -> (Vec<ReplicationPart>, Vec<Bytes>) {
    let (mut parts, mut payload, mut bytes) = (Vec::new(), Vec::new(), 0);
    while let Some(message) = messages.front() {
        let more = payload_bytes(&message.body);
        // The message headers take space too.
        let fits = bytes + more + 200 * (parts.len() + 1) <= room.min(FRAME_BYTES);
        let is_alone = parts.is_empty() && more + 200 <= room;
        if parts.len() == FRAME_MESSAGES_MAX || !fits && !is_alone {
            break;
        }
        bytes += more;
        if let Some(message) = messages.pop_front() {
            parts.push(part_of(message, &mut payload));
        }
    }
    (parts, payload)
}

fn payload_bytes(body: &Body) -> usize {
    match body {
        Body::Append(append) => {
            let batches = append.entries.iter().filter_map(|entry| match entry {
                Entry::Batch(batch) => Some(batch.len()),
                Entry::EpochStart { .. } => None,
            });
            batches.sum()
        }
        Body::Restart(restart) => restart.state.len(),
        _ => 0,
    }
}

fn length_of(bytes: &Bytes) -> u32 {
    u32::try_from(bytes.len()).expect("batches and states are far below 4 GiB")
}

const fn wire(position: Position) -> LogPosition {
    LogPosition { epoch: position.epoch, offset: position.offset }
}

const fn neutral(position: LogPosition) -> Position {
    Position { epoch: position.epoch, offset: position.offset }
}

fn part_of(message: Message, payload: &mut Vec<Bytes>) -> ReplicationPart {
    let Message { partition, epoch, from, body } = message;
    let mut entry_of = |entry| match entry {
        Entry::EpochStart { epoch, voters: Voters(voters) } => ReplicationEntry::EpochStart {
            epoch,
            voters: voters.iter().map(|voter| (voter.node, voter.copy)).collect(),
        },
        Entry::Batch(batch) => {
            let length = length_of(&batch);
            payload.push(batch);
            ReplicationEntry::Batch { length }
        }
    };
    let word = match body {
        Body::Append(Append { round, previous, entries, high_watermark, log_start, forgotten_upto }) => {
            ReplicationMessage::Append {
                round,
                previous: wire(previous),
                entries: entries.into_iter().map(&mut entry_of).collect(),
                high_watermark,
                log_start,
                forgotten_upto,
            }
        }
        Body::Restart(Restart { round, state, replaces }) => {
            let length = length_of(&state);
            payload.push(state);
            ReplicationMessage::Restart { round, length, replaces }
        }
        Body::Appended { round, response: AppendResult::Durable(position) } => {
            ReplicationMessage::Durable { round, position: wire(position) }
        }
        Body::Appended { round, response: AppendResult::Lacks(position) } => {
            ReplicationMessage::Lacks { round, position: wire(position) }
        }
        Body::Appended { round, response: AppendResult::Outdated } => ReplicationMessage::Outdated { round },
        Body::Appended { round, response: AppendResult::Damaged } => ReplicationMessage::Damaged { round },
        Body::RequestVote { position, is_real } => {
            ReplicationMessage::RequestVote { position: wire(position), is_real }
        }
        Body::Voted { granted, is_real } => ReplicationMessage::Voted { granted, is_real },
        Body::TimeoutNow => ReplicationMessage::TimeoutNow,
    };
    ReplicationPart { partition, epoch, copy: from.copy, word }
}

/// Takes the next `length` bytes of a frame's payload.
fn take(payload: &mut &[u8], length: u32, frame: &PeerFrame<'_>) -> Option<Bytes> {
    let (bytes, rest) = payload.split_at_checked(length as usize)?;
    *payload = rest;
    Some(frame.keep(bytes))
}

fn message_of(
    node: NodeId,
    part: ReplicationPart,
    payload: &mut &[u8],
    frame: &PeerFrame<'_>,
) -> Option<Message> {
    let ReplicationPart { partition, epoch, copy, word } = part;
    let body = match word {
        ReplicationMessage::Append {
            round,
            previous,
            entries,
            high_watermark,
            log_start,
            forgotten_upto,
        } => {
            let entry = |entry| match entry {
                ReplicationEntry::EpochStart { epoch, voters } => {
                    let voters = voters.into_iter().map(|(node, copy)| ReplicaId { node, copy });
                    Some(Entry::EpochStart { epoch, voters: Voters(voters.collect()) })
                }
                ReplicationEntry::Batch { length } => take(payload, length, frame).map(Entry::Batch),
            };
            let entries = entries.into_iter().map(entry).collect::<Option<_>>()?;
            let previous = neutral(previous);
            Body::Append(Append { round, previous, entries, high_watermark, log_start, forgotten_upto })
        }
        ReplicationMessage::Restart { round, length, replaces } => {
            Body::Restart(Restart { round, state: take(payload, length, frame)?, replaces })
        }
        ReplicationMessage::Durable { round, position } => {
            Body::Appended { round, response: AppendResult::Durable(neutral(position)) }
        }
        ReplicationMessage::Lacks { round, position } => {
            Body::Appended { round, response: AppendResult::Lacks(neutral(position)) }
        }
        ReplicationMessage::Outdated { round } => Body::Appended { round, response: AppendResult::Outdated },
        ReplicationMessage::Damaged { round } => Body::Appended { round, response: AppendResult::Damaged },
        ReplicationMessage::RequestVote { position, is_real } => {
            Body::RequestVote { position: neutral(position), is_real }
        }
        ReplicationMessage::Voted { granted, is_real } => Body::Voted { granted, is_real },
        ReplicationMessage::TimeoutNow => Body::TimeoutNow,
    };
    Some(Message { partition, epoch, from: ReplicaId { node, copy }, body })
}

#[cfg(test)]
mod tests {
    use ringmain_peer::{Introduction, LinkEvent, Links, PeerAddress};
    use ringmain_wire::ids::{LeaderEpoch, ShardId};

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
