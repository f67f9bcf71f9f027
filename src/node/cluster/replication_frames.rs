//! Converts replication messages to and from frames. A frame carries messages for many partitions, followed by their batches, and is read in
//! place. Small appends and their acknowledgements travel in the [stream](super::stream) instead.

use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_shard::replica::message::{Append, AppendResult, Body, Entries, Entry, Message, Restart};
use ringmain_shard::replica::position::Position;
use ringmain_wal::state::{ReplicaId, Voters};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::peer::{
    ArchivedLogPosition, ArchivedReplicationEntry, ArchivedReplicationMessage, ArchivedReplicationPart,
    LogPosition, Replication, ReplicationEntry, ReplicationMessage, ReplicationPart,
};

/// Maximum bytes of batches per frame, though one message always fits.
const FRAME_BYTES: usize = 2 << 20;
/// Maximum number of messages per frame.
pub(super) const FRAME_MESSAGES_MAX: usize = 4_096;
/// The number of lists of entries that are kept for later frames, and their maximum capacity.
const SPARE_MAX: usize = 64;

pub(super) const fn batch_of(entry: &Entry) -> Option<&Bytes> {
    if let Entry::Batch(batch) = entry { Some(batch) } else { None }
}

/// The memory in which outgoing frames are put together.
#[derive(Debug, Default)]
pub(super) struct FrameBuilder {
    body: Replication,
    payload: Vec<Bytes>,
    spare_entries: Vec<Vec<ReplicationEntry>>,
}

impl FrameBuilder {
    /// Takes as many messages as fit into a frame of `room` bytes. Returns its body and its payload.
    pub(super) fn fill(
        &mut self,
        messages: &mut VecDeque<Message>,
        room: usize,
    ) -> (&Replication, &mut Vec<Bytes>) {
        let Self { body, payload, spare_entries } = self;
        while let Some(part) = body.parts.pop() {
            if let ReplicationMessage::Append { mut entries, .. } = part.word
                && spare_entries.len().max(entries.capacity()) < SPARE_MAX
            {
                entries.clear();
                spare_entries.push(entries);
            }
        }
        let mut bytes = 0;
        while let Some(message) = messages.pop_front_if(|message| {
            let (count, more) = (body.parts.len(), payload_bytes(&message.body));
            bytes += more;
            // The message headers take space too.
            count < FRAME_MESSAGES_MAX
                && bytes + 200 * (count + 1) <= if count == 0 { room } else { room.min(FRAME_BYTES) }
        }) {
            body.parts.push(part_of(message, payload, spare_entries));
        }
        (body, payload)
    }
}

fn payload_bytes(body: &Body) -> usize {
    match body {
        Body::Append(append) => append.entries.iter().filter_map(batch_of).map(Bytes::len).sum(),
        Body::Restart(restart) => restart.state.len(),
        _ => 0,
    }
}

fn length_of(bytes: &Bytes) -> u32 {
    u32::try_from(bytes.len()).expect("batches and states are far below 4 GiB")
}

pub(super) const fn wire(position: Position) -> LogPosition {
    LogPosition { epoch: position.epoch, offset: position.offset }
}

const fn neutral(position: &ArchivedLogPosition) -> Position {
    Position {
        epoch: LeaderEpoch(position.epoch.0.to_native()),
        offset: Offset(position.offset.0.to_native()),
    }
}

fn part_of(
    message: Message,
    payload: &mut Vec<Bytes>,
    spare_entries: &mut Vec<Vec<ReplicationEntry>>,
) -> ReplicationPart {
    let Message { partition, epoch, from, body } = message;
    let entry_of = |entry| match entry {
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
            let mut list = spare_entries.pop().unwrap_or_default();
            list.extend(entries.into_iter().map(entry_of));
            ReplicationMessage::Append {
                round,
                previous: wire(previous),
                entries: list,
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
        Body::VotedInDoubt { is_real } => ReplicationMessage::VotedInDoubt { is_real },
        Body::TimeoutNow => ReplicationMessage::TimeoutNow,
    };
    ReplicationPart { partition, epoch, copy: from.copy, word }
}

/// Takes the next `length` bytes of a frame's payload.
fn take<'a>(payload: &mut &'a [u8], length: u32) -> Option<&'a [u8]> {
    payload.split_off(..length as usize)
}

/// Returns a message of `node`, and takes its batches from `payload`. Returns `None` if that is too short.
pub(super) fn message_of<'a>(
    node: NodeId,
    part: &ArchivedReplicationPart,
    payload: &mut &'a [u8],
) -> Option<Message<&'a [u8]>> {
    use ArchivedReplicationMessage as Archived;
    let appended = |round: u32, response| Body::Appended { round, response };
    let body = match &part.word {
        Archived::Append {
            round,
            previous,
            entries: archived,
            high_watermark,
            log_start,
            forgotten_upto,
        } => {
            let mut entries = Entries::with_capacity(archived.len());
            for entry in archived.iter() {
                entries.push(match entry {
                    ArchivedReplicationEntry::EpochStart { epoch, voters } => {
                        let voters = voters
                            .iter()
                            .map(|it| ReplicaId { node: NodeId(it.0.0.into()), copy: it.1.into() });
                        Entry::EpochStart {
                            epoch: LeaderEpoch(epoch.0.into()),
                            voters: Voters(voters.collect()),
                        }
                    }
                    ArchivedReplicationEntry::Batch { length } => Entry::Batch(take(payload, length.into())?),
                });
            }
            let [high_watermark, log_start, forgotten_upto] =
                [high_watermark, log_start, forgotten_upto].map(|it| Offset(it.0.into()));
            Body::Append(Append {
                round: round.into(),
                previous: neutral(previous),
                entries,
                high_watermark,
                log_start,
                forgotten_upto,
            })
        }
        Archived::Restart { round, length, replaces } => Body::Restart(Restart {
            round: round.into(),
            state: Bytes::copy_from_slice(take(payload, length.into())?),
            replaces: *replaces,
        }),
        Archived::Durable { round, position } => {
            appended(round.into(), AppendResult::Durable(neutral(position)))
        }
        Archived::Lacks { round, position } => appended(round.into(), AppendResult::Lacks(neutral(position))),
        Archived::Outdated { round } => appended(round.into(), AppendResult::Outdated),
        Archived::Damaged { round } => appended(round.into(), AppendResult::Damaged),
        Archived::RequestVote { position, is_real } => {
            Body::RequestVote { position: neutral(position), is_real: *is_real }
        }
        &Archived::Voted { granted, is_real } => Body::Voted { granted, is_real },
        &Archived::VotedInDoubt { is_real } => Body::VotedInDoubt { is_real },
        Archived::TimeoutNow => Body::TimeoutNow,
    };
    let partition =
        PartitionId::new(TopicId(part.partition.topic.0), PartitionIndex(part.partition.index.0.into()));
    Some(Message {
        partition,
        epoch: LeaderEpoch(part.epoch.0.into()),
        from: ReplicaId { node, copy: part.copy.into() },
        body,
    })
}
