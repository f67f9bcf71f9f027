//! Replication while every replica keeps up: new records go straight to the followers that have been sent all earlier ones, are appended
//! from the receive buffer, and are acknowledged, all without a [`Message`].
//!
//! Each step applies only if it does exactly what the message would. Any mismatch of epoch, round or position leaves the frame to the code
//! that handles messages, which also elects, truncates and catches up. So there is no state to hand over between the two.

use ringmain_wal::state::ReplicaId;
use ringmain_wire::batch::check;
use ringmain_wire::ids::{NodeId, Offset, PartitionId};
use ringmain_wire::peer::{AppendHeader, LogPosition, Peer, ReplicaPosition};
use smallvec::SmallVec;

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::catching_up::work_of;
use super::loss::has_undurable_recovery_epoch;
use super::message::{Append, AppendResult, Body, Entries, Entry, Message};
use super::position::Position;
use super::refill::is_refill_vote;
use super::replica_state::{LocalReplica, Role};

/// The connections to other nodes, for appends and acknowledgements that need no [`Message`]. Each method queues its frame after all
/// earlier messages for the node, or returns false if it has to go in a message.
pub trait AppendStream {
    /// Sends `batches` of this many `bytes`.
    fn try_append(&mut self, to: NodeId, header: &AppendHeader, bytes: usize, batches: &[&[u8]]) -> bool;

    /// Reports a follower's durable position.
    fn try_acknowledge(&mut self, to: NodeId, durable: &ReplicaPosition) -> bool;
}

/// Leaves everything to messages.
impl AppendStream for () {
    fn try_append(&mut self, _: NodeId, _: &AppendHeader, _: usize, _: &[&[u8]]) -> bool {
        false
    }

    fn try_acknowledge(&mut self, _: NodeId, _: &ReplicaPosition) -> bool {
        false
    }
}

/// What an [`AppendStream`] carries.
#[derive(Clone, Copy, Debug)]
pub enum StreamFrame<'a> {
    /// An append, and its batches.
    Append(AppendHeader, &'a [u8]),
    /// A follower's durable position.
    Durable(ReplicaPosition),
}

/// The effect of a [`StreamFrame`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamOutcome {
    /// A follower has acknowledged records that were committed already. Nothing follows from that.
    Noted,
    /// The store has changed.
    Applied,
}

impl<'a> StreamFrame<'a> {
    /// Returns the same as a message from `node`, unless the batches are malformed.
    pub fn to_message(self, node: NodeId) -> Option<Message<&'a [u8]>> {
        let (AppendHeader { previous: at, high_watermark, log_start, forgotten_upto }, mut batches) =
            match self {
                Self::Append(header, batches) => (header, batches),
                Self::Durable(at) => return Some(durable_message(node, &at)),
            };
        let mut entries = Entries::new();
        while !batches.is_empty() {
            entries.push(Entry::Batch(split_batch(&mut batches)?));
        }
        let (round, previous) = (at.round, position_of(&at));
        let body =
            Body::Append(Append { round, previous, entries, high_watermark, log_start, forgotten_upto });
        Some(Message {
            partition: at.partition,
            epoch: at.epoch,
            from: ReplicaId { node, copy: at.replica },
            body,
        })
    }
}

/// Returns the message in which the follower on `node` reports its durable position.
pub(super) const fn durable_message<B>(node: NodeId, at: &ReplicaPosition) -> Message<B> {
    let body = Body::Appended { round: at.round, response: AppendResult::Durable(position_of(at)) };
    Message { partition: at.partition, epoch: at.epoch, from: ReplicaId { node, copy: at.replica }, body }
}

const fn position_of(at: &ReplicaPosition) -> Position {
    Position { epoch: at.position.epoch, offset: at.position.offset }
}

/// Takes the first of some batches. It begins with its base offset and the length of the rest.
#[inline(always)]
fn split_batch<'a>(batches: &mut &'a [u8]) -> Option<&'a [u8]> {
    let start = batches.first_chunk::<12>()?;
    batches.split_off(..start.len() + u32::from_be_bytes(*start.last_chunk()?) as usize)
}

impl Replicas {
    /// Handles a frame from a peer, or returns `None` if it has to be handled [as a message](StreamFrame::to_message). Some of its batches
    /// may have been appended even then, which the message finds in the log.
    #[inline(always)]
    pub fn handle_stream(
        &mut self,
        now: Mono,
        peer: Peer,
        frame: &StreamFrame<'_>,
        store: &mut Store,
    ) -> Option<StreamOutcome> {
        let (StreamFrame::Append(AppendHeader { previous: at, .. }, _) | StreamFrame::Durable(at)) = frame;
        let id = at.partition;
        if id == PartitionId::METADATA || at.position.epoch != at.epoch {
            return None;
        }
        self.liveness.get_mut(&peer)?.last = now;
        let replica = self.local_replicas.get_mut(&id).filter(|replica| replica.epoch == at.epoch)?;
        let partition = store.partition(id)?;
        let &StreamFrame::Append(ref header, mut batches) = frame else {
            let replica = Some(replica).filter(|_| self.transfers.count() == 0)?;
            if !replica.handle_durable(now, peer.node, at, partition.end())? {
                return Some(StreamOutcome::Noted);
            }
            self.commit(id, store);
            return Some(StreamOutcome::Applied);
        };
        let is_next = self.awaiting_capacity.is_empty() && replica.only_appends(peer, header, partition);
        let Role::Follower(following) = &mut replica.role else { return None };
        if !is_next || batches.is_empty() {
            return None;
        }
        while !batches.is_empty() {
            let batch = split_batch(&mut batches)?;
            let parsed = check(batch).ok().filter(|parsed| parsed.leader_epoch == at.epoch)?;
            store.append_as_follower(id, &parsed, batch).ok()?;
            following.proven.offset = parsed.next_offset();
            self.catching_up.handle_replicated(work_of(batch.len() as u64, 1));
        }
        store.commit(id, header.high_watermark.min(following.proven.offset));
        following.committed = Some(header.high_watermark);
        // After a pause, the first frames read are stale.
        if self.resumed_at.is_none() {
            following.pace.handle_matched(now, following.proven.offset, header.high_watermark);
        }
        Some(StreamOutcome::Applied)
    }
}

/// Bounds the search of the tail, which is long after the position of a follower that is behind.
const BATCHES_MAX: usize = 32;

impl LocalReplica {
    /// Returns whether an append in this follower's epoch does nothing but add to the end of its log, and commit.
    #[inline(always)]
    fn only_appends(&self, leader: Peer, header: &AppendHeader, partition: &Partition) -> bool {
        let (Role::Follower(following), previous) = (&self.role, &header.previous) else { return false };
        self.follows(leader, previous.epoch)
            && (following.round, following.proven) == (previous.round, position_of(previous))
            && following.proven.offset == partition.end()
            && header.log_start <= partition.log_start_logged()
            && header.forgotten_upto <= partition.end()
            && self.tombstone_source == Some((leader.node, previous.epoch))
            && !partition.is_damaged()
            && !is_refill_vote(partition.vote())
            && !partition.is_in_doubt()
    }

    /// Records a durable position in this leader's epoch, whose log ends at `end`. Returns whether that may commit records, or `None` if the
    /// follower needs something in return.
    #[inline(always)]
    fn handle_durable(&mut self, now: Mono, node: NodeId, at: &ReplicaPosition, end: Offset) -> Option<bool> {
        let (Role::Leader(leading), from) = (&mut self.role, ReplicaId { node, copy: at.replica }) else {
            return None;
        };
        let follower = leading.followers.iter_mut().find(|follower| follower.id == from)?;
        if follower.round != at.round || !follower.has_been_sent_all() || !leading.unheard.is_empty() {
            return None;
        }
        follower.handle_durable(now, at.epoch, position_of(at), end);
        follower.said.as_mut()?.handle_matched(now, at.position.offset, end);
        Some(leading.may_commit(at.position.offset))
    }

    /// Sends a leader's new records. Returns whether every follower has been sent all of them.
    #[inline(never)]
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
        let mut newest_first = partition.tail().batches().rev().peekable();
        let Some(end) = newest_first.peek().map(|it| Position { offset: it.next_offset, ..from }) else {
            return false;
        };
        let (mut batches, mut start, mut bytes) = (SmallVec::<[&[u8]; BATCHES_MAX]>::new(), end.offset, 0);
        while start > from.offset {
            let Some(batch) =
                newest_first.next().filter(|it| it.next_offset == start && batches.len() < BATCHES_MAX)
            else {
                return false;
            };
            batches.push(&batch.bytes);
            (start, bytes) = (batch.base_offset, bytes + batch.bytes.len());
        }
        batches.reverse();
        let position = LogPosition { epoch: from.epoch, offset: from.offset };
        let (id, high_watermark, log_start) =
            (partition.id(), partition.high_watermark(), partition.log_start());
        if bytes == 0 || start != from.offset {
            return false;
        }
        let previous = ReplicaPosition { partition: id, epoch: *epoch, replica: me.copy, round: 0, position };
        let mut header = AppendHeader { previous, high_watermark, log_start, forgotten_upto: Offset::ZERO };
        for follower in &mut leading.followers {
            (header.previous.round, header.forgotten_upto) =
                (follower.round, follower.forgotten_upto(partition));
            let is_ready = follower.next == from
                && follower.needs_only_new_records(id)
                && is_reachable(follower.id.node);
            if !is_ready || !stream.try_append(follower.id.node, &header, bytes, &batches) {
                return false;
            }
            follower.handle_update_sent(now, partition, (end, bytes), true);
        }
        true
    }
}
