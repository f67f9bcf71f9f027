//! Sends new records straight to the followers that have been sent all earlier ones. Anything else is left to `send_appends`.

use bytes::Bytes;
use ringmain_wire::ids::NodeId;
use ringmain_wire::peer::{AppendHeader, LogPosition, ReplicaPosition};

use crate::partition::Partition;
use crate::time::Mono;

use super::loss::has_undurable_recovery_epoch;
use super::position::Position;
use super::replica_state::{LocalReplica, Role};

/// The connections to other nodes, for appends that need no [`Message`](super::message::Message).
pub trait AppendStream {
    /// Queues `batches` of this many `bytes` after all earlier messages for a node. Returns false if they have to go in a message.
    fn try_append<'a>(
        &mut self,
        to: NodeId,
        header: &AppendHeader,
        bytes: usize,
        batches: impl Iterator<Item = &'a Bytes>,
    ) -> bool;
}

/// Bounds the search of the tail, which is long after the position of a follower that is behind.
const BATCHES_MAX: usize = 32;

impl LocalReplica {
    /// Sends a leader's new records. Returns whether every follower has been sent all of them.
    #[inline]
    pub(super) fn stream(
        &mut self,
        now: Mono,
        partition: &Partition,
        is_reachable: impl Fn(NodeId) -> bool,
        stream: &mut impl AppendStream,
    ) -> bool {
        let Self { me, epoch, initial, role: Role::Leader(leading), .. } = self else { return false };
        let Some(from) = leading.followers.first().map(|it| it.next) else { return false };
        // Replicas without a vote may be throttled.
        let has_only_voters = leading.followers.len() < partition.voters().unwrap_or(initial).0.len();
        if !leading.is_confirmed
            || !has_only_voters
            || from.epoch != *epoch
            || has_undurable_recovery_epoch(partition)
        {
            return false;
        }
        let (batches, mut end, mut bytes) = (partition.tail().from(from.offset), from, 0);
        for (count, batch) in batches.clone().enumerate() {
            if batch.base_offset != end.offset || count == BATCHES_MAX {
                return false;
            }
            (end, bytes) = (Position { offset: batch.next_offset, ..end }, bytes + batch.bytes.len());
        }
        let position = LogPosition { epoch: from.epoch, offset: from.offset };
        let (id, high_watermark, log_start) =
            (partition.id(), partition.high_watermark(), partition.log_start());
        bytes > 0
            && leading.followers.iter_mut().all(|follower| {
                let (node, round) = (follower.id.node, follower.round);
                let previous =
                    ReplicaPosition { partition: id, epoch: *epoch, replica: me.copy, round, position };
                let forgotten_upto = follower.forgotten_upto(partition);
                let header = AppendHeader { previous, high_watermark, log_start, forgotten_upto };
                let is_sent = follower.next == from
                    && follower.needs_only_new_records(id)
                    && is_reachable(node)
                    && stream.try_append(node, &header, bytes, batches.clone().map(|it| &it.bytes));
                if is_sent {
                    follower.handle_update_sent(now, partition, (end, bytes), true);
                }
                is_sent
            })
    }
}
