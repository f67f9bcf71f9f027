//! Connects the [replication stream](ringmain_shard::replica::stream) to the links. Its frames have a fixed layout, so they are written
//! straight into a link's buffer and read from the receive buffer.

use ringmain_metadata::placement;
use ringmain_peer::{Kind, Links, Peer};
use ringmain_scheduling::control_plane::{ControlSchedule, Input};
use ringmain_shard::replica::message::{Append, AppendResult, Body, Message};
use ringmain_shard::replica::stream::{AppendStream, StreamFrame, StreamOutcome};
use ringmain_shard::store::Store;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, PartitionId};
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::peer::{AppendHeader, FIXED_HEAD_BYTES_MAX, ReplicaPosition, encode_fixed_head};

use super::Cluster;
use super::disk_rollback::RollbackDetector;
use super::replication::RESERVED_QUEUE_BYTES;
use super::replication_frames::{batch_of, wire};

/// Maximum bytes of batches in a frame of the stream. They are copied.
const PAYLOAD_BYTES_MAX: usize = 8 << 10;

/// The sending side of the stream.
pub(super) struct LinkStream<'a> {
    pub(super) links: &'a mut Links,
    pub(super) past: &'a RollbackDetector,
    /// This shard replicates, and no earlier message waits for the node.
    pub(super) is_open: bool,
}

impl LinkStream<'_> {
    /// Returns the shard of a node that has a partition, if it may be sent a frame.
    #[inline(always)]
    fn receiver(&self, node: NodeId, partition: PartitionId) -> Option<Peer> {
        let shards = self.links.shards(node)?;
        let may_send = self.is_open && self.past.has_begun() && self.past.has_report_from(node);
        may_send.then(|| Peer { node, shard: placement::owner(partition, shards) })
    }

    /// Sends a message, if it has a frame in the stream.
    pub(super) fn try_send(&mut self, to: NodeId, message: &Message) -> bool {
        let &Message { partition, epoch, from, ref body } = message;
        let at = |round, position| ReplicaPosition {
            partition,
            epoch,
            replica: from.copy,
            round,
            position: wire(position),
        };
        match *body {
            Body::Append(Append {
                round,
                previous,
                ref entries,
                high_watermark,
                log_start,
                forgotten_upto,
            }) => {
                let batches: Option<Vec<_>> =
                    entries.iter().map(|entry| Some(&batch_of(entry)?[..])).collect();
                let header =
                    AppendHeader { previous: at(round, previous), high_watermark, log_start, forgotten_upto };
                batches.is_some_and(|batches| {
                    self.try_append(to, &header, batches.iter().map(|it| it.len()).sum(), &batches)
                })
            }
            Body::Appended { round, response: AppendResult::Durable(position) } => {
                self.try_acknowledge(to, &at(round, position))
            }
            _ => false,
        }
    }
}

impl AppendStream for LinkStream<'_> {
    #[inline(always)]
    fn try_append(&mut self, node: NodeId, header: &AppendHeader, bytes: usize, batches: &[&[u8]]) -> bool {
        let to = self.receiver(node, header.previous.partition);
        let Some(to) = to.filter(|_| bytes <= PAYLOAD_BYTES_MAX) else { return false };
        let buffer = &mut [0; FIXED_HEAD_BYTES_MAX];
        let head = encode_fixed_head(buffer, Kind::Append, header, bytes as u32);
        self.links.send_small(to, head, batches, RESERVED_QUEUE_BYTES + head.len() + bytes)
    }

    #[inline(never)]
    fn try_acknowledge(&mut self, node: NodeId, durable: &ReplicaPosition) -> bool {
        let Some(to) = self.receiver(node, durable.partition) else { return false };
        let buffer = &mut [0; FIXED_HEAD_BYTES_MAX];
        let head = encode_fixed_head(buffer, Kind::Durable, durable, 0);
        self.links.send_small(to, head, &[], RESERVED_QUEUE_BYTES + head.len())
    }
}

/// Decodes a frame, unless it is malformed or not of the stream.
#[inline(always)]
pub(super) fn decode<'a>(kind: u16, body: &[u8], payload: &'a [u8]) -> Option<StreamFrame<'a>> {
    if kind == Kind::Durable.number() {
        frame::decode(body).ok().map(StreamFrame::Durable)
    } else if kind == Kind::Append.number() {
        frame::decode(body).ok().map(|header| StreamFrame::Append(header, payload))
    } else {
        None
    }
}

impl Cluster {
    /// Handles the frames at the start of `bytes` that need no message. Returns the rest.
    #[inline(always)]
    pub(crate) fn handle_stream<'a>(
        &mut self,
        now: Mono,
        from: Peer,
        mut bytes: &'a [u8],
        store: &mut Store,
        control: &mut ControlSchedule,
    ) -> &'a [u8] {
        if self.is_given_up || self.held_back.is_some() {
            return bytes;
        }
        self.now = now;
        while let Ok(Some((frame, length))) = frame::split(bytes, FRAME_BYTES_MAX_DEFAULT)
            && let Some(frame) = decode(frame.header.api, frame.body, frame.payload)
            && let Some(outcome) = self.replicas.handle_stream(now, from, &frame, store)
        {
            match outcome {
                StreamOutcome::Noted => control.note_progress(),
                StreamOutcome::Applied => control.note(Input::Records),
            }
            bytes = &bytes[length..];
        }
        bytes
    }
}
