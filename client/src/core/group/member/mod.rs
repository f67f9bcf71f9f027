//! One member of a group: when it joins, reads, commits, tells that it lives, and goes.
//!
//! It wants one thing done at a time: [`Member::poll_task`] says what, and the `handle_*` method of its name takes what came of it.
//!
//! Reading order: this file (what it knows, and what the program tells it), `task` (what is next), `outcome` (what that leads to),
//! `handover` (rebalances in which it reads on), `aside` (what it does while it waits for others), `lending` (records that are worked on
//! at the same time), `farewell` (how it goes in time).

mod aside;
mod farewell;
mod handover;
mod lending;
mod outcome;
mod task;

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_wire::ids::{Offset, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupAssignment, GroupErrorCode, JoinedGroupMember,
};

pub(crate) use self::aside::Aside;
use self::farewell::Farewell;
pub use self::farewell::LeaveError;
use self::handover::Handover;
use self::lending::Lending;
pub(crate) use self::task::Task;
use super::assignment::Assignor;
use super::places::{Begun, Partition, Places};
use crate::core::backoff::Jitter;
use crate::error::ClientError;

/// What the broker is told of a member, and its times.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    pub(crate) client: String,
    pub(crate) instance: Option<String>,
    pub(crate) commit_every: Option<Duration>,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    /// It knows only those ways to share out in which everybody gives everything back first.
    pub(crate) is_eager: bool,
}

/// In the first four it may still have partitions of the generation before.
#[derive(Debug)]
enum Phase {
    Joining,
    /// It leads, and shares out what its members read.
    Counting(Vec<JoinedGroupMember>, Assignor),
    Syncing(Vec<GroupAssignment>),
    Beginning(Vec<Partition>),
    Reading,
    /// All partitions go back, once nobody works on their records any more; at once if they are lost.
    Ending {
        is_lost: bool,
    },
    /// What was done last is committed.
    Committing,
    Leaving,
    /// Its program works on records for longer than the group waits: it joins when that comes back.
    Resting,
    Over,
}

#[derive(Debug, Default)]
struct Times {
    /// When it was given its partitions.
    synced_at: Duration,
    heard_at: Duration,
    heartbeat_at: Duration,
    commit_at: Duration,
    count_at: Duration,
    /// When to look for partitions that its node did not know.
    look_at: Duration,
    retry_at: Duration,
    attempts: u32,
}

/// Topics and how many partitions they have. Another id is another topic, whose partitions nobody reads yet.
pub(crate) type Counted = BTreeMap<String, (TopicId, u32)>;

/// Of a leader: the topics of all members, and what they were when it shared them out.
type Shared = (BTreeSet<String>, Option<Counted>);

/// A member, or who wants to be one. Owned by one client.
#[derive(Debug)]
pub(crate) struct Member {
    group: String,
    topics: Vec<String>,
    terms: Terms,
    id: String,
    generation: i32,
    phase: Phase,
    places: Places,
    /// Partitions that do not hold the records any more that were to be read next.
    astray: Vec<Partition>,
    /// The first so many of them are being looked for.
    sought: usize,
    /// Partitions that it was given, and that its node does not know: not yet, or the leader will notice.
    unheard_of: Vec<Partition>,
    shared: Option<Shared>,
    /// One of these topics is not there, or no longer the one that was shared out: a leader looks for the next one soon.
    lacks_topic: bool,
    times: Times,
    jitter: Jitter,
    /// Since when the program works on records that it was given.
    busy_since: Option<Duration>,
    /// The partition of which records were given out last, if it has had that ever since.
    given_last: Option<Partition>,
    lending: Lending,
    /// What the program wanted committed last of a partition that is not this member's.
    refused_last: Option<(Partition, Offset)>,
    handover: Handover,
    wants_commit: bool,
    farewell: Option<Farewell>,
    reason: Option<String>,
    failure: Option<ClientError>,
}

// Getters.
impl Member {
    /// Whether records may be given out.
    pub(crate) fn is_reading(&self) -> bool {
        match self.phase {
            Phase::Reading => true,
            Phase::Beginning(_) => !self.places.is_empty(),
            _ => self.is_keeping(),
        }
    }

    /// Whether what is left of the records given out last may be given out, too.
    pub(crate) fn holds_what_is_left(&self) -> bool {
        self.given_last.as_ref().is_some_and(|partition| self.reads(partition))
    }

    /// Whether it has its share, and has not begun to read what is new in it.
    pub(crate) const fn is_beginning(&self) -> bool {
        matches!(self.phase, Phase::Beginning(_))
    }

    /// Why it ended, if nobody told it to.
    pub(crate) const fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }

    pub(crate) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// Whether it leads a group whose partitions were shared out before it came back under an id that it keeps.
    pub(crate) const fn leads_as_before(&self) -> bool {
        matches!((&self.phase, &self.shared), (Phase::Reading, Some((_, None))))
    }

    /// The partitions that it has, without those that it is giving back.
    pub(crate) fn partitions(&self) -> Vec<Partition> {
        let mut partitions = self.places.partitions();
        partitions.retain(|partition| !self.handover.gives_back(partition));
        partitions
    }

    /// Those that the group has given or promised it, and that it does not read yet.
    pub(crate) fn pending(&self) -> Vec<Partition> {
        let given = match &self.phase {
            Phase::Beginning(partitions) => partitions,
            _ => &self.unheard_of,
        };
        [&given[..], &self.handover.promised].concat()
    }

    /// Whether it has partitions whose offsets can be committed.
    pub(crate) fn can_commit(&self) -> bool {
        matches!(self.phase, Phase::Reading | Phase::Ending { .. } | Phase::Committing) || self.is_reading()
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.farewell.is_some()
    }

    /// What whoever commits is told when others read on already.
    pub(crate) fn lost(&self) -> ClientError {
        self.refusal(GroupErrorCode::StaleGeneration)
    }
}

// The program.
impl Member {
    pub(crate) fn new(group: &str, topics: Vec<String>, terms: Terms, seed: u64) -> Self {
        Self {
            group: group.to_owned(),
            topics,
            terms,
            id: String::new(),
            generation: -1,
            phase: Phase::Joining,
            places: Places::default(),
            astray: Vec::new(),
            sought: 0,
            unheard_of: Vec::new(),
            shared: None,
            lacks_topic: false,
            times: Times::default(),
            jitter: Jitter::new(seed),
            busy_since: None,
            given_last: None,
            lending: Lending::default(),
            refused_last: None,
            handover: Handover::default(),
            wants_commit: false,
            farewell: None,
            reason: None,
            failure: None,
        }
    }

    /// The program asks for more: what it had is done, unless it says itself what is. Whether the member waited for it.
    pub(crate) fn come_back(&mut self) -> bool {
        if self.terms.commit_every.is_some() {
            self.places.finish();
        }
        self.end_work() || matches!(self.phase, Phase::Ending { .. } | Phase::Resting)
    }

    /// Records were given out.
    pub(crate) fn give(&mut self, now: Duration, partition: &Partition, next: Offset) {
        self.places.give(partition, next);
        self.note_given_last(partition);
        self.work_on(now);
    }

    /// There are no records at these offsets: a group that has read all before them does not lag.
    pub(crate) fn skip(&mut self, partition: &Partition, offsets: Range<Offset>) {
        self.places.skip(partition, offsets, self.terms.commit_every.is_some());
    }

    /// What a transaction commits for all that was given out.
    ///
    /// # Errors
    /// When it commits by itself, or others read some of that again.
    pub(crate) fn offsets_for_transaction(&mut self) -> Result<CommitOffsetsRequest, ClientError> {
        if self.terms.commit_every.is_some() {
            let message = "a member whose offsets go with transactions must not commit by itself; \
                           subscribe with GroupConfig::commit_by_hand";
            return Err(ClientError::Refused {
                code: ErrorCode::InvalidRequest,
                message: message.to_owned(),
            });
        }
        let offsets = self.places.enrol().ok_or_else(|| self.lost())?;
        Ok(CommitOffsetsRequest { from: self.caller(), offsets })
    }

    /// The program works on records, or is about to be given more of those that are left: its partitions do not go back meanwhile.
    pub(crate) fn work_on(&mut self, now: Duration) {
        self.busy_since.get_or_insert(now);
    }

    /// The next record to be read of a partition is gone, or not there yet.
    pub(crate) fn go_astray(&mut self, partition: Partition) {
        self.astray.push(partition);
    }

    /// The program reads on elsewhere.
    pub(crate) fn seek(&mut self, partition: Partition, offset: Offset) {
        if let Some((_, committed)) = self.places.done(&partition) {
            self.places.begin(Begun { partition, offset, committed });
        }
    }

    /// All that was given out is done, and to be committed.
    pub(crate) fn commit(&mut self) {
        self.places.finish();
        self.end_work();
        self.commit_done();
    }

    /// What is done is to be committed.
    pub(crate) fn commit_done(&mut self) {
        self.wants_commit = true;
    }

    /// The program says how far it is in a partition, and wants that committed.
    ///
    /// # Errors
    /// When the partition is not this member's, or was another's since the program was given those records.
    pub(crate) fn commit_upto(&mut self, partition: &Partition, next: Offset) -> Result<(), ClientError> {
        if !self.places.finish_upto(partition, next) {
            // A program that repeats whatever is retriable would do so for ever.
            let asked = Some((partition.clone(), next));
            let is_repeated = core::mem::replace(&mut self.refused_last, asked.clone()) == asked;
            return Err(if is_repeated { self.refusal(GroupErrorCode::UnknownMember) } else { self.lost() });
        }
        self.wants_commit = true;
        Ok(())
    }

    /// It can go no further.
    pub(crate) fn fail(&mut self, error: ClientError) {
        self.failure.get_or_insert(error);
        self.phase = match self.phase {
            Phase::Beginning(_) | Phase::Reading | Phase::Ending { .. } => Phase::Ending { is_lost: true },
            _ if self.is_keeping() => Phase::Ending { is_lost: true },
            _ => Phase::Over,
        };
    }
}

impl Member {
    /// Nobody attends to it any more.
    pub(crate) fn end(&mut self, error: ClientError) {
        if !self.is_over() {
            self.failure.get_or_insert(error);
            self.phase = Phase::Over;
        }
    }

    /// The program has no records in hand but those that it was lent. Whether partitions waited for that.
    fn end_work(&mut self) -> bool {
        self.busy_since = None;
        core::mem::take(&mut self.handover.awaits_program)
    }

    fn note_given_last(&mut self, partition: &Partition) {
        if self.given_last.as_ref() != Some(partition) {
            self.given_last = self.places.has(partition).then(|| partition.clone());
        }
    }

    fn refusal(&self, code: GroupErrorCode) -> ClientError {
        ClientError::Group { group: self.group.clone(), code }
    }
}

#[cfg(test)]
mod tests;
