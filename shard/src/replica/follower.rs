//! What a leader knows of one follower, and what that is sent next.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use crate::partition::Partition;
use crate::time::Mono;

use super::entries::entries_behind;
use super::in_sync::Pace;
use super::message::{Append, Body, Entry, Restart};
use super::position::Position;
use super::roll_call::Calls;
use super::status::Said;

/// Bytes of batches of one partition that a follower may owe an answer for.
const UNANSWERED_BYTES_MAX: usize = 4 << 20;
/// The same while it is sent what is no longer in memory: more would only wait for its disk, and keep that from everything else.
const PIECES_UNANSWERED_BYTES_MAX: usize = 1 << 20;
/// A follower that owes an answer for so long is asked whether it has what it was sent.
pub(super) const ANSWERED_WITHIN: Duration = Duration::from_secs(1);
/// One that had no room for that is asked so soon, and waited for twice as long each time that it still has none.
pub(super) const ROOM_WITHIN: Duration = Duration::from_millis(50);

/// One other copy.
#[derive(Debug)]
pub(super) struct Follower {
    pub(super) id: ReplicaId,
    pub(super) round: u32,
    /// What is sent next stands behind this.
    pub(super) next: Position,
    /// It has this leader's log durably up to here; none before its epoch has begun there.
    pub(super) matched: Option<Offset>,
    /// The same also before that, once it has taken anything of that log: it knows what is deleted below.
    pub(super) taken: Option<Offset>,
    /// How far it is by its last answer, for people: one that is being filled is far behind the beginning of this leader's epoch.
    pub(super) reached: Option<Offset>,
    pub(super) unanswered: VecDeque<Sent>,
    pub(super) unanswered_bytes: usize,
    pub(super) answered: Mono,
    /// It had no room for what it was sent.
    pub(super) lacks_room: bool,
    /// How long it is given to find room.
    pub(super) room_within: Duration,
    /// From here on it was sent the same again as soon as it said that it lacks it.
    pub(super) tried_again: Option<Position>,
    pub(super) told_high_watermark: Offset,
    pub(super) told_log_start: Offset,
    pub(super) pace: Pace,
    /// When it was last looked at, it voted and was in sync.
    pub(super) was_in_sync: bool,
    /// None before it has said anything since its node was connected.
    pub(super) said: Option<Said>,
    /// When it was last looked at, it had been sent all that there was.
    pub(super) was_sent_all: bool,
    /// It is to be sent an append although there is nothing new.
    pub(super) is_new: bool,
    /// What it needs next is not in memory.
    pub(super) lags: Option<Lag>,
    /// It is damaged, and begins anew with whatever it is sent next.
    pub(super) replaces: bool,
    /// What it said of earlier rounds was of a log that it no longer has.
    pub(super) counts_from: u32,
    pub(super) asked: Asked,
    pub(super) calls: Calls,
}

/// Whether a follower was asked if it has what it was sent. On a slow link that may be under way for long, and is sent again only to
/// one that says that it lacks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    No,
    Soon,
    Yes,
}

/// How a follower gets what is not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lag {
    /// Out of a segment.
    Segment,
    /// The log no longer has it: it begins anew.
    Restart,
    /// A segment is being read.
    Reading,
}

/// An append without an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) previous: Position,
    pub(super) end: Position,
    pub(super) bytes: usize,
}

impl Follower {
    pub(super) fn new(id: ReplicaId, next: Position, answered: Mono) -> Self {
        Self {
            id,
            round: 0,
            next,
            matched: None,
            taken: None,
            reached: None,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            answered,
            lacks_room: false,
            room_within: ROOM_WITHIN,
            tried_again: None,
            told_high_watermark: Offset(-1),
            told_log_start: Offset::ZERO,
            pace: Pace::new(answered),
            was_in_sync: false,
            said: None,
            was_sent_all: false,
            is_new: true,
            lags: None,
            replaces: false,
            counts_from: 0,
            asked: Asked::No,
            calls: Calls::default(),
        }
    }

    /// The position up to which there is no doubt, as far as this leader knows.
    pub(super) fn sent_before(&self) -> Position {
        self.unanswered.front().map_or(self.next, |sent| sent.previous)
    }

    pub(super) fn go_back(&mut self, next: Position) {
        self.round = self.round.wrapping_add(1);
        self.next = next;
        self.unanswered.clear();
        self.unanswered_bytes = 0;
        (self.is_new, self.was_sent_all) = (true, false);
        self.lags = self.replaces.then_some(Lag::Restart);
        self.asked = Asked::No;
    }

    pub(super) fn begin_anew(&mut self) {
        self.said = None;
        self.go_back(self.sent_before());
    }

    pub(super) fn ask_anew(&mut self) {
        if self.replaces {
            self.go_back(self.sent_before());
        } else {
            self.asked = Asked::Soon;
        }
    }

    /// Whether it has said nothing since its node was connected. Its answer may be lost: that comes on another connection.
    pub(super) const fn is_unheard(&self) -> bool {
        self.said.is_none() && self.lags.is_none() && !self.replaces
    }

    /// Whether it has owed an answer, or had no room, for too long.
    pub(super) fn is_overdue(&self, now: Mono) -> bool {
        let within = if self.lacks_room { self.room_within } else { ANSWERED_WITHIN };
        (!self.unanswered.is_empty() || self.is_unheard() || self.calls.is_owed())
            && now.since(self.answered) > within
    }

    pub(super) fn ask_overdue(&mut self, now: Mono) {
        self.answered = now;
        if core::mem::take(&mut self.lacks_room) {
            self.room_within = ANSWERED_WITHIN.min(2 * self.room_within);
        }
        self.ask_anew();
    }

    /// It is damaged, and the others are enough: it is filled anew. What it has said of its log counts no more.
    pub(super) fn replace(&mut self) {
        if !self.replaces {
            self.replaces = true;
            self.go_back(self.next);
            self.counts_from = self.round;
            self.calls = Calls::default();
            (self.matched, self.taken, self.said) = (None, None, None);
            self.reached = Some(Offset::ZERO);
            self.pace = Pace::behind();
        }
    }

    /// Whether it is to begin anew, and has not been told where.
    pub(super) fn waits_to_begin_anew(&self) -> bool {
        self.replaces && self.unanswered.is_empty()
    }

    /// It goes on with the log that it has.
    pub(super) fn keep(&mut self) {
        (self.replaces, self.reached) = (false, None);
        self.go_back(self.next);
    }

    /// It is to begin anew at `offset`, where the batch begins that holds the log start.
    pub(super) fn restart(&mut self, now: Mono, partition: &Partition, offset: Offset) -> Body {
        let (position, state) = partition.beginning(offset);
        self.go_back(position);
        self.lags = None;
        self.answered = now;
        self.unanswered.push_back(Sent { previous: position, end: position, bytes: 0 });
        let (round, state) = (self.round, Bytes::from(state.encode()));
        Body::Restart(Restart { round, state, replaces: self.replaces })
    }

    /// The next append for it: what it lacks, or what else there is to tell, and then whether it has all that if it is to be asked.
    pub(super) fn poll_append(&mut self, now: Mono, partition: &Partition) -> Option<Body> {
        let news = self.poll_news(now, partition);
        if news.is_none() && self.is_new && self.lags == Some(Lag::Segment) {
            // It has to wait for what it lacks, and hears at once that there is something.
            (self.is_new, self.told_high_watermark) = (false, partition.high_watermark());
            return Some(self.append(partition, self.next, Vec::new()));
        }
        if news.is_none() && self.asked == Asked::Soon {
            self.asked = Asked::Yes;
            return Some(self.append(partition, self.next, Vec::new()));
        }
        news
    }

    /// None also where it owes too many answers, or needs what is not in memory.
    pub(super) fn poll_news(&mut self, now: Mono, partition: &Partition) -> Option<Body> {
        if self.unanswered_bytes >= UNANSWERED_BYTES_MAX || self.lags.is_some() {
            return None;
        }
        let Some((entries, end, bytes)) = entries_behind(partition, self.next) else {
            self.lags = Some(Lag::Segment);
            return None;
        };
        let (high_watermark, log_start) = (partition.high_watermark(), partition.log_start());
        // Other nodes serve by what is committed of the metadata. Of others it can wait for records, or for the next look.
        let has_watermark =
            partition.id() == PartitionId::METADATA && self.told_high_watermark < high_watermark;
        let had_all = core::mem::replace(&mut self.was_sent_all, entries.is_empty());
        if entries.is_empty() && !self.is_new && !has_watermark && self.told_log_start >= log_start {
            return None;
        }
        if self.unanswered.is_empty() {
            self.answered = now;
            if had_all && self.matched == Some(self.next.offset) {
                self.pace.handle_caught_up(now);
            }
        }
        (self.told_high_watermark, self.told_log_start) = (high_watermark, log_start);
        self.is_new = false;
        let previous = core::mem::replace(&mut self.next, end);
        if !entries.is_empty() {
            self.unanswered.push_back(Sent { previous, end, bytes });
            self.unanswered_bytes += bytes;
        }
        Some(self.append(partition, previous, entries))
    }

    /// Tells it what stands behind `previous`, and what else there is to tell.
    pub(super) fn append(&self, partition: &Partition, previous: Position, entries: Vec<Entry>) -> Body {
        Body::Append(Append {
            round: self.round,
            previous,
            entries,
            high_watermark: partition.high_watermark(),
            log_start: partition.log_start(),
            forgotten_upto: self.forgotten_upto(partition),
        })
    }

    /// These entries out of a segment are on their way.
    pub(super) fn handle_sent(&mut self, now: Mono, end: Position, bytes: usize) {
        self.unanswered.push_back(Sent { previous: self.next, end, bytes });
        self.unanswered_bytes += bytes;
        self.answered = now;
        self.next = end;
        self.is_new = false;
    }

    /// Whether more may be read for it.
    pub(super) const fn has_room_for_pieces(&self) -> bool {
        self.unanswered_bytes < PIECES_UNANSWERED_BYTES_MAX
    }

    /// Whether nothing may follow before it says that it has begun anew.
    pub(super) const fn is_being_replaced(&self) -> bool {
        self.replaces
    }

    /// Whether an answer in this round is about the log that it has now.
    pub(super) const fn counts(&self, round: u32) -> bool {
        round.wrapping_sub(self.counts_from) <= u32::MAX / 2
    }

    pub(super) fn handle_durable(&mut self, now: Mono, epoch: LeaderEpoch, position: Position, end: Offset) {
        self.replaces = false;
        self.reached = Some(position.offset);
        self.answered = now;
        if position.epoch == epoch {
            self.matched = self.matched.max(Some(position.offset));
            self.pace.handle_matched(now, position.offset, end);
        }
        // Who only says that it begins anew has taken nothing yet.
        let takes = self.unanswered.front().is_some_and(|sent| sent.previous < position);
        if takes {
            (self.lacks_room, self.room_within) = (false, ROOM_WITHIN);
        }
        if takes || self.taken.is_some() {
            self.taken = self.taken.max(Some(position.offset));
        }
        while let Some(sent) = self.unanswered.pop_front_if(|sent| sent.end <= position) {
            self.unanswered_bytes -= sent.bytes;
        }
        if self.unanswered.is_empty() && self.asked == Asked::Yes {
            self.asked = Asked::No;
        }
    }

    /// Whether one that lacks what stands behind `next` has got that and had no room for it. Who was asked since does not have it.
    pub(super) fn has_no_room(&self, next: Position) -> bool {
        !self.unanswered.is_empty() && self.asked != Asked::Yes && next == self.sent_before()
    }

    /// Whether that is to be sent again at once: it says so when it has room. Once, because it may be wrong.
    pub(super) fn may_have_room(&mut self, next: Position) -> bool {
        self.tried_again.replace(next) != Some(next)
    }

    /// Below this offset deletions may be gone from the leader's log that this copy does not know of.
    ///
    /// What it has taken it has on stable storage, with the deletions in there; those behind that are not forgotten before it has them.
    pub(super) fn forgotten_upto(&self, partition: &Partition) -> Offset {
        let forgotten_upto = partition.forgotten_upto();
        self.taken.map_or(forgotten_upto, |taken| forgotten_upto.min(taken))
    }

    pub(super) fn is_open(&self, high_watermark: Offset) -> bool {
        !self.unanswered.is_empty()
            || self.told_high_watermark < high_watermark
            || self.is_new
            || self.is_unheard()
            || self.calls.is_owed()
    }
}
