//! The leader's state for one follower, which determines what to send it next.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use crate::partition::Partition;
use crate::time::Mono;

use super::entries::entries_after_position;
use super::in_sync::LagTracker;
use super::leadership_check::Confirmations;
use super::message::{Append, Body, Entries, Restart};
use super::position::Position;
use super::status::ReportedProgress;

/// The maximum unacknowledged batch bytes per follower and partition.
const UNACKED_BYTES_MAX: usize = 4 << 20;
/// The lower limit that applies while catching up from segments. More would only queue for the follower's disk and delay its other work.
const CATCH_UP_UNACKED_BYTES_MAX: usize = 1 << 20;
/// A follower that owes a response for this long is probed for whether it has what it was sent.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The initial delay before probing a follower that lacked capacity. It doubles each time the follower still has none.
pub(super) const CAPACITY_PROBE_DELAY: Duration = Duration::from_millis(50);

/// The leader's view of one other replica.
#[derive(Debug)]
pub(super) struct Follower {
    pub(super) id: ReplicaId,
    pub(super) round: u32,
    /// The position after which the next append starts.
    pub(super) next: Position,
    /// The offset up to which it durably has this leader's log. `None` until it has the start of this leader's epoch.
    pub(super) matched: Option<Offset>,
    /// Like `matched`, but set as soon as it has accepted anything from this log. It has the tombstones below this offset.
    pub(super) accepted: Option<Offset>,
    /// Its progress according to its last response, for reporting. A replica being filled is far behind the start of this leader's epoch.
    pub(super) reached: Option<Offset>,
    pub(super) pending: VecDeque<Sent>,
    pub(super) unacked_bytes: usize,
    pub(super) responded: Mono,
    /// It lacked the capacity for what it was sent.
    pub(super) lacks_capacity: bool,
    /// How long it is given to free capacity.
    pub(super) capacity_backoff: Duration,
    /// The position from which entries were last resent immediately after it reported them missing.
    pub(super) tried_again: Option<Position>,
    pub(super) sent_high_watermark: Offset,
    pub(super) sent_log_start: Offset,
    pub(super) pace: LagTracker,
    /// Whether it was an in-sync voter at the last check.
    pub(super) was_in_sync: bool,
    /// `None` until it has responded since its node connected.
    pub(super) said: Option<ReportedProgress>,
    /// Whether it had been sent everything at the last check.
    pub(super) was_sent_all: bool,
    /// It must be sent an append even if there is nothing new.
    pub(super) is_new: bool,
    /// Set if what it needs next is not in memory.
    pub(super) lags: Option<Lag>,
    /// It is damaged, and restarts from whatever it is sent next.
    pub(super) replaces: bool,
    /// Responses from earlier rounds describe a log that it no longer has.
    pub(super) counts_from: u32,
    pub(super) requested: ProbeState,
    pub(super) confirmations: Confirmations,
}

/// Whether a follower was probed for what it was sent. On a slow link data may be in flight for a long time, so it is resent only if the
/// follower reports it missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeState {
    No,
    Soon,
    Yes,
}

/// How a follower gets entries that are not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lag {
    /// From a segment.
    Segment,
    /// The log no longer has them, so the follower restarts.
    Restart,
    /// A segment is being read.
    Reading,
}

/// An unacknowledged append.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) previous: Position,
    pub(super) end: Position,
    pub(super) bytes: usize,
}

impl Follower {
    pub(super) fn new(id: ReplicaId, next: Position, responded: Mono) -> Self {
        Self {
            id,
            round: 0,
            next,
            matched: None,
            accepted: None,
            reached: None,
            pending: VecDeque::new(),
            unacked_bytes: 0,
            responded,
            lacks_capacity: false,
            capacity_backoff: CAPACITY_PROBE_DELAY,
            tried_again: None,
            sent_high_watermark: Offset(-1),
            sent_log_start: Offset::ZERO,
            pace: LagTracker::new(responded),
            was_in_sync: false,
            said: None,
            was_sent_all: false,
            is_new: true,
            lags: None,
            replaces: false,
            counts_from: 0,
            requested: ProbeState::No,
            confirmations: Confirmations::default(),
        }
    }

    /// Returns the position before the oldest unacknowledged append, or `next` if there is none.
    pub(super) fn sent_before(&self) -> Position {
        self.pending.front().map_or(self.next, |sent| sent.previous)
    }

    pub(super) fn go_back(&mut self, next: Position) {
        self.round = self.round.wrapping_add(1);
        self.next = next;
        self.pending.clear();
        self.unacked_bytes = 0;
        (self.is_new, self.was_sent_all) = (true, false);
        self.lags = self.replaces.then_some(Lag::Restart);
        self.requested = ProbeState::No;
    }

    /// Handles a new connection. Its node may have lost unsynced records, so what it has reported beyond the `acknowledged` offset of the
    /// partition counts only once it reports that again.
    pub(super) fn start_over(&mut self, acknowledged: Option<Offset>) {
        (self.said, self.matched) = (None, self.matched.min(acknowledged));
        self.go_back(self.sent_before());
        self.counts_from = self.round;
    }

    pub(super) fn schedule_follower_probe(&mut self) {
        if self.replaces {
            self.go_back(self.sent_before());
        } else {
            self.requested = ProbeState::Soon;
        }
    }

    /// Returns whether it has not responded since its node connected. Its response may use another connection, and be lost.
    pub(super) const fn awaits_first_response(&self) -> bool {
        self.said.is_none() && self.lags.is_none() && !self.replaces
    }

    /// Returns whether it has owed a response, or lacked capacity, for too long.
    pub(super) fn is_overdue(&self, now: Mono) -> bool {
        let within = if self.lacks_capacity { self.capacity_backoff } else { RESPONSE_TIMEOUT };
        (!self.pending.is_empty() || self.awaits_first_response() || self.confirmations.is_outstanding())
            && now.since(self.responded) > within
    }

    pub(super) fn probe_overdue(&mut self, now: Mono) {
        self.responded = now;
        if core::mem::take(&mut self.lacks_capacity) {
            self.capacity_backoff = RESPONSE_TIMEOUT.min(2 * self.capacity_backoff);
        }
        self.schedule_follower_probe();
    }

    /// Starts refilling a damaged follower, once the others form a majority without it. Its earlier acknowledgements no longer count.
    pub(super) fn replace(&mut self) {
        if !self.replaces {
            self.replaces = true;
            self.go_back(self.next);
            self.counts_from = self.round;
            self.confirmations = Confirmations::default();
            (self.matched, self.accepted, self.said) = (None, None, None);
            self.reached = Some(Offset::ZERO);
            self.pace = LagTracker::behind();
        }
    }

    /// Returns whether it must restart and has not yet been told from where.
    pub(super) fn awaits_restart_message(&self) -> bool {
        self.replaces && self.pending.is_empty()
    }

    /// Cancels the refill, so that it continues with its existing log.
    pub(super) fn keep(&mut self) {
        (self.replaces, self.reached) = (false, None);
        self.go_back(self.next);
    }

    /// Builds a restart message for `offset`, the base offset of the batch that contains the log start.
    pub(super) fn restart(&mut self, now: Mono, partition: &Partition, offset: Offset) -> Body {
        let (position, state) = partition.beginning(offset);
        self.go_back(position);
        self.lags = None;
        self.responded = now;
        self.pending.push_back(Sent { previous: position, end: position, bytes: 0 });
        let (round, state) = (self.round, Bytes::from(state.encode()));
        Body::Restart(Restart { round, state, replaces: self.replaces })
    }

    /// Returns the next append: missing entries or updated offsets, or else an empty probe if one is due.
    pub(super) fn poll_append(&mut self, now: Mono, partition: &Partition) -> Option<Body> {
        let news = self.poll_update(now, partition);
        if news.is_none() && self.is_new && self.lags == Some(Lag::Segment) {
            // It must wait for a segment read, but is told immediately that there is more.
            (self.is_new, self.sent_high_watermark) = (false, partition.high_watermark());
            return Some(self.append(partition, self.next, Entries::new()));
        }
        if news.is_none() && self.requested == ProbeState::Soon {
            self.requested = ProbeState::Yes;
            return Some(self.append(partition, self.next, Entries::new()));
        }
        news
    }

    /// Returns an append with new entries or offsets. Also returns `None` if too much is unacknowledged or the entries are not in memory.
    pub(super) fn poll_update(&mut self, now: Mono, partition: &Partition) -> Option<Body> {
        if self.is_window_full(partition.id(), UNACKED_BYTES_MAX) || self.lags.is_some() {
            return None;
        }
        let Some((entries, end, bytes)) = entries_after_position(partition, self.next) else {
            self.lags = Some(Lag::Segment);
            return None;
        };
        let (high_watermark, log_start) = (partition.high_watermark(), partition.log_start());
        // Other nodes serve from the committed metadata. For other partitions the high watermark can wait for more records, or for a
        // periodic check that finds that they have paused.
        let has_watermark =
            partition.id() == PartitionId::METADATA && self.sent_high_watermark < high_watermark;
        let had_all = core::mem::replace(&mut self.was_sent_all, entries.is_empty());
        if entries.is_empty() && !self.is_new && !has_watermark && self.sent_log_start >= log_start {
            return None;
        }
        let previous = self.next;
        self.handle_update_sent(now, partition, (end, bytes), had_all);
        Some(self.append(partition, previous, entries))
    }

    /// Returns whether it follows this leader, has been sent everything earlier, and may be sent more.
    #[inline]
    pub(super) fn needs_only_new_records(&self, id: PartitionId) -> bool {
        self.has_been_sent_all()
            && self.matched.is_some()
            && !self.replaces
            && self.requested != ProbeState::Soon
            && !self.is_window_full(id, UNACKED_BYTES_MAX)
    }

    /// Records that it was sent the leader's offsets, and the entries up to `end`.
    #[inline]
    pub(super) fn handle_update_sent(
        &mut self,
        now: Mono,
        partition: &Partition,
        (end, bytes): (Position, usize),
        had_all: bool,
    ) {
        if self.pending.is_empty() {
            self.responded = now;
            if had_all && self.matched == Some(self.next.offset) {
                self.pace.handle_caught_up(now);
            }
        }
        (self.sent_high_watermark, self.sent_log_start) = (partition.high_watermark(), partition.log_start());
        self.is_new = false;
        let previous = core::mem::replace(&mut self.next, end);
        if previous != end {
            self.pending.push_back(Sent { previous, end, bytes });
            self.unacked_bytes += bytes;
        }
        // Later records wait for an acknowledgement.
        self.was_sent_all &= !self.is_window_full(partition.id(), UNACKED_BYTES_MAX);
    }

    /// Builds an append with the entries after `previous` and the leader's current offsets.
    pub(super) fn append(&self, partition: &Partition, previous: Position, entries: Entries) -> Body {
        Body::Append(Append {
            round: self.round,
            previous,
            entries,
            high_watermark: partition.high_watermark(),
            log_start: partition.log_start(),
            forgotten_upto: self.forgotten_upto(partition),
        })
    }

    /// Records that entries from a segment were sent.
    pub(super) fn handle_sent(&mut self, now: Mono, end: Position, bytes: usize) {
        self.pending.push_back(Sent { previous: self.next, end, bytes });
        self.unacked_bytes += bytes;
        self.responded = now;
        self.next = end;
        self.is_new = false;
    }

    /// Returns whether more may be read from segments for this follower.
    pub(super) fn can_read_more_chunks(&self, id: PartitionId) -> bool {
        !self.is_window_full(id, CATCH_UP_UNACKED_BYTES_MAX)
    }

    /// A node acknowledges a snapshot of the metadata only when it has all of it, so only the connection limits that log.
    fn is_window_full(&self, id: PartitionId, bytes_max: usize) -> bool {
        self.unacked_bytes >= bytes_max && id != PartitionId::METADATA
    }

    /// Returns whether nothing more may be sent until it confirms its restart.
    pub(super) const fn is_being_replaced(&self) -> bool {
        self.replaces
    }

    /// Returns whether a response from `round` describes its current log.
    pub(super) const fn is_current_round(&self, round: u32) -> bool {
        round.wrapping_sub(self.counts_from) <= u32::MAX / 2
    }

    #[inline(always)]
    pub(super) fn handle_durable(&mut self, now: Mono, epoch: LeaderEpoch, position: Position, end: Offset) {
        self.replaces = false;
        self.reached = Some(position.offset);
        self.responded = now;
        if position.epoch == epoch {
            self.matched = self.matched.max(Some(position.offset));
            self.pace.handle_matched(now, position.offset, end);
        }
        // A follower that only confirms its restart has not accepted any entries yet.
        let takes = self.pending.front().is_some_and(|sent| sent.previous < position);
        if takes {
            (self.lacks_capacity, self.capacity_backoff) = (false, CAPACITY_PROBE_DELAY);
        }
        if takes || self.accepted.is_some() {
            self.accepted = self.accepted.max(Some(position.offset));
        }
        while let Some(sent) = self.pending.front().filter(|sent| sent.end <= position) {
            self.unacked_bytes -= sent.bytes;
            self.pending.pop_front();
        }
        if self.pending.is_empty() && self.requested == ProbeState::Yes {
            self.requested = ProbeState::No;
        }
    }

    /// Returns whether a follower that lacks the entries after `next` received them but had no capacity. After a probe, it simply does not
    /// have them.
    pub(super) fn has_no_room(&self, next: Position) -> bool {
        !self.pending.is_empty() && self.requested != ProbeState::Yes && next == self.sent_before()
    }

    /// Returns whether to resend immediately, since a follower reports missing entries once it has capacity. This happens only once per
    /// position, because it may be wrong.
    pub(super) fn should_resend_now(&mut self, next: Position) -> bool {
        self.tried_again.replace(next) != Some(next)
    }

    /// Returns whether its next acknowledgement leaves nothing to send to it.
    pub(super) fn has_been_sent_all(&self) -> bool {
        self.was_sent_all
            && self.said.is_some()
            && self.lags.is_none()
            && !self.confirmations.is_outstanding()
    }

    /// Returns the offset below which the leader's log may lack tombstones that this follower has not seen.
    ///
    /// The entries that it has accepted are durable, including their tombstones. Later tombstones are not removed until it has them.
    #[inline]
    pub(super) fn forgotten_upto(&self, partition: &Partition) -> Offset {
        let forgotten_upto = partition.forgotten_upto();
        self.accepted.map_or(forgotten_upto, |accepted| forgotten_upto.min(accepted))
    }

    pub(super) fn is_open(&self, high_watermark: Offset) -> bool {
        !self.pending.is_empty()
            || self.sent_high_watermark < high_watermark
            || self.is_new
            || self.awaits_first_response()
            || self.confirmations.is_outstanding()
    }
}
