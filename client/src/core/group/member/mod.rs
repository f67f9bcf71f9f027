//! The state machine of one group member: it joins, reads, commits, sends heartbeats, and leaves.
//!
//! It runs one task at a time: [`Member::poll_task`] returns the task, and the matching `handle_*` method takes its result.
//!
//! Reading order: this file (state and application calls), `task` (the next task), `outcome` (handling results), `handover` (cooperative
//! rebalances), `rebalancing` (work while waiting for other members), `lending` (concurrently processed records), `leaving` (leaving within a
//! deadline), `overtaken` (deleted records).

mod handover;
mod leaving;
mod lending;
mod outcome;
mod overtaken;
mod rebalancing;
mod task;

use core::ops::Range;
use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupAssignment, GroupErrorCode, JoinedGroupMember,
};

use self::handover::Handover;
pub use self::leaving::LeaveError;
use self::leaving::LeaveState;
use self::lending::LeaseState;
use self::overtaken::Overtaken;
pub(crate) use self::rebalancing::SideTask;
pub(crate) use self::task::Task;
use super::assignment::Assignor;
use super::positions::{Partition, PartitionPositions, StartOffset};
use super::transacted::TransactionOutcome;
use crate::core::backoff::Jitter;
use crate::error::ClientError;

/// A member's identity as reported to the broker, and its timing settings.
#[derive(Clone, Debug)]
pub(crate) struct MemberSettings {
    pub(crate) client: String,
    pub(crate) instance: Option<String>,
    pub(crate) commit_every: Option<Duration>,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    /// Whether it supports only eager assignors, in which all members first release all partitions.
    pub(crate) is_eager: bool,
}

/// A member's phase. In the first four it may still own partitions from the previous generation.
#[derive(Debug)]
enum Phase {
    Joining,
    /// The member is the leader and is counting partitions to assign them.
    CountingPartitions(Vec<JoinedGroupMember>, Assignor),
    Syncing(Vec<GroupAssignment>),
    Beginning(Vec<Partition>),
    Reading,
    /// All partitions are released once their records are no longer being processed, or immediately if they are lost.
    Releasing {
        is_lost: bool,
    },
    /// The final offsets are being committed.
    Committing,
    Leaving,
    /// The application has exceeded the rebalance timeout. The member rejoins when the application returns.
    Suspended,
    Ended,
}

#[derive(Debug, Default)]
struct Timers {
    /// When the member received its assignment.
    synced_at: Duration,
    last_response_at: Duration,
    heartbeat_at: Duration,
    commit_at: Duration,
    count_at: Duration,
    /// When to look again for partitions that its node did not know.
    lookup_at: Duration,
    retry_at: Duration,
    attempts: u32,
}

/// The ID and partition count of each topic. A different ID means a different topic, whose partitions are not yet assigned.
pub(crate) type PartitionCounts = SortedMap<String, (TopicId, u32)>;

/// A leader's state: the topics of all members, and their partition counts at the time of assignment.
type AssignedTopics = (SortedSet<String>, Option<PartitionCounts>);

/// A current or prospective member of a group. Owned by one client.
#[derive(Debug)]
pub(crate) struct Member {
    group: String,
    topics: Vec<String>,
    settings: MemberSettings,
    id: String,
    generation: i32,
    phase: Phase,
    positions: PartitionPositions,
    /// Partitions whose next offset is out of range.
    out_of_range: Vec<Partition>,
    /// How many of the first entries of `out_of_range` are being looked up.
    sought: usize,
    overtaken: Overtaken,
    /// Assigned partitions that the member's node does not know. Either it will learn of them, or the leader will notice.
    unknown_partitions: Vec<Partition>,
    assigned_topics: Option<AssignedTopics>,
    /// Whether one of these topics is missing or was replaced since the assignment. A leader then checks for its replacement sooner.
    lacks_topic: bool,
    times: Timers,
    jitter: Jitter,
    /// Since when the application has been processing delivered records.
    busy_since: Option<Duration>,
    /// The partition of the last delivered records, if the member has owned it ever since.
    delivered_last: Option<Partition>,
    lending: LeaseState,
    /// The application's last rejected commit, for a partition that this member does not own.
    last_rejected_commit: Option<(Partition, Offset)>,
    handover: Handover,
    wants_commit: bool,
    leave_state: Option<LeaveState>,
    reason: Option<String>,
    failure: Option<ClientError>,
}

// Getters.
impl Member {
    /// Returns whether records may be delivered.
    pub(crate) fn is_reading(&self) -> bool {
        match self.phase {
            Phase::Reading => true,
            Phase::Beginning(_) => !self.positions.is_empty(),
            _ => self.is_retaining(),
        }
    }

    /// Returns whether the remainder of the last delivered records may also be delivered.
    pub(crate) fn may_deliver_remainder(&self) -> bool {
        self.delivered_last.as_ref().is_some_and(|partition| self.is_deliverable(partition))
    }

    /// Returns whether the member has its assignment but has not started reading the new partitions.
    pub(crate) const fn is_starting(&self) -> bool {
        matches!(self.phase, Phase::Beginning(_))
    }

    /// Returns the error that ended the member, if it did not leave on request.
    pub(crate) const fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }

    pub(crate) const fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    /// Returns whether this is a static member that returned as the leader of a group with an existing assignment.
    pub(crate) const fn is_returning_leader(&self) -> bool {
        matches!((&self.phase, &self.assigned_topics), (Phase::Reading, Some((_, None))))
    }

    /// Returns the partitions that the member owns, except those that it is releasing.
    pub(crate) fn partitions(&self) -> Vec<Partition> {
        let mut partitions = self.positions.partitions();
        partitions.retain(|partition| !self.handover.is_revoking(partition));
        partitions
    }

    /// Returns the partitions that are assigned or promised to the member but not yet being read.
    pub(crate) fn pending(&self) -> Vec<Partition> {
        let given = match &self.phase {
            Phase::Beginning(partitions) => partitions,
            _ => &self.unknown_partitions,
        };
        [&given[..], &self.handover.promised].concat()
    }

    /// Returns whether the member has partitions whose offsets can be committed.
    pub(crate) fn can_commit(&self) -> bool {
        matches!(self.phase, Phase::Reading | Phase::Releasing { .. } | Phase::Committing)
            || self.is_reading()
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.leave_state.is_some()
    }

    /// Returns the error for a commit after other members have taken over the partitions.
    pub(crate) fn lost(&self) -> ClientError {
        self.refusal(GroupErrorCode::StaleGeneration)
    }
}

// Calls from the application.
impl Member {
    pub(crate) fn new(group: &str, topics: Vec<String>, settings: MemberSettings, seed: u64) -> Self {
        Self {
            group: group.to_owned(),
            topics,
            settings,
            id: String::new(),
            generation: -1,
            phase: Phase::Joining,
            positions: PartitionPositions::default(),
            out_of_range: Vec::new(),
            sought: 0,
            overtaken: Overtaken::default(),
            unknown_partitions: Vec::new(),
            assigned_topics: None,
            lacks_topic: false,
            times: Timers::default(),
            jitter: Jitter::new(seed),
            busy_since: None,
            delivered_last: None,
            lending: LeaseState::default(),
            last_rejected_commit: None,
            handover: Handover::default(),
            wants_commit: false,
            leave_state: None,
            reason: None,
            failure: None,
        }
    }

    /// Handles the application's request for more records: earlier ones are finished, unless it commits manually. Returns whether the
    /// member was waiting for this.
    pub(crate) fn come_back(&mut self) -> bool {
        if self.settings.commit_every.is_some() {
            self.positions.finish();
        }
        self.mark_idle() || matches!(self.phase, Phase::Releasing { .. } | Phase::Suspended)
    }

    /// Records that everything before `next` was delivered.
    pub(crate) fn give(&mut self, now: Duration, partition: &Partition, next: Offset) {
        self.positions.give(partition, next);
        self.note_delivered_last(partition);
        self.mark_busy(now);
    }

    /// Sets the leader epoch of a partition's delivered records. Commits carry it, so that they do not apply to others at the same offsets.
    pub(crate) fn set_epoch(&mut self, partition: &Partition, epoch: LeaderEpoch) {
        self.positions.set_epoch(partition, epoch);
    }

    /// Forgets the records from `offset` on, which the partition has lost.
    pub(crate) fn rewind(&mut self, partition: &Partition, offset: Offset) {
        self.positions.rewind(partition, offset);
    }

    /// Skips offsets that have no records, so that a group that has read everything before them shows no lag.
    pub(crate) fn skip(&mut self, partition: &Partition, offsets: Range<Offset>) {
        self.positions.skip(partition, offsets, self.settings.commit_every.is_some());
    }

    /// Returns the offsets that this transaction of `id` must commit for all delivered records.
    ///
    /// # Errors
    /// Returns an error if the member commits automatically, other members will reread some of the records, or some were the input of a
    /// transaction that has not committed.
    pub(crate) fn offsets_for_transaction(
        &mut self,
        id: &str,
        transaction: &TransactionOutcome,
    ) -> Result<CommitOffsetsRequest, ClientError> {
        if self.settings.commit_every.is_some() {
            let message = "a member whose offsets are committed in transactions must not commit automatically; \
                           subscribe with GroupConfig::commit_by_hand";
            return Err(ClientError::refused(ErrorCode::InvalidRequest, message.to_owned()));
        }
        if let Some((topic, index)) = self.positions.find_aborted(id, transaction) {
            let message = format!(
                "these offsets would skip records of {topic}/{index} whose transaction has not committed; \
                 drop the member and subscribe again, or seek back to those records"
            );
            return Err(ClientError::refused(ErrorCode::InvalidRequest, message));
        }
        let offsets = self.positions.enrol(transaction).ok_or_else(|| self.lost())?;
        Ok(CommitOffsetsRequest { from: self.caller(), offsets })
    }

    /// Handles the end of a transaction of `id` that is not known to have committed. Its input may have come from this member.
    pub(crate) fn handle_aborted(&mut self, id: &Arc<str>) {
        if self.settings.commit_every.is_none() {
            self.positions.handle_aborted(id);
        }
    }

    /// Marks the application as busy with records, or about to receive the remaining ones. Partitions are not released meanwhile.
    pub(crate) fn mark_busy(&mut self, now: Duration) {
        self.busy_since.get_or_insert(now);
    }

    /// Records that a partition's next offset is out of range: deleted, or not yet written.
    pub(crate) fn mark_out_of_range(&mut self, partition: Partition) {
        self.out_of_range.push(partition);
    }

    /// Moves the read position of a partition.
    pub(crate) fn seek(&mut self, partition: Partition, offset: Offset) {
        if let Some((_, committed)) = self.positions.done(&partition) {
            self.overtaken.forget(&partition);
            self.positions.begin(StartOffset { partition, offset, committed });
        }
    }

    /// Marks all delivered records as finished and requests a commit.
    pub(crate) fn commit(&mut self) {
        self.positions.finish();
        self.mark_idle();
        self.commit_finished();
    }

    /// Requests a commit of the finished records.
    pub(crate) fn commit_finished(&mut self) {
        self.wants_commit = true;
    }

    /// Sets the application's position in a partition and requests a commit.
    ///
    /// # Errors
    /// Returns an error if the member does not own the partition, or lost it at some point after those records were delivered.
    pub(crate) fn commit_upto(&mut self, partition: &Partition, next: Offset) -> Result<(), ClientError> {
        if !self.positions.finish_upto(partition, next) {
            // Make a repeated attempt non-retriable, or an application that retries every retriable error would loop forever.
            let requested = Some((partition.clone(), next));
            let is_repeated =
                core::mem::replace(&mut self.last_rejected_commit, requested.clone()) == requested;
            return Err(if is_repeated { self.refusal(GroupErrorCode::UnknownMember) } else { self.lost() });
        }
        self.wants_commit = true;
        Ok(())
    }

    /// Fails the member with a fatal error.
    pub(crate) fn fail(&mut self, error: ClientError) {
        self.failure.get_or_insert(error);
        self.phase = match self.phase {
            Phase::Beginning(_) | Phase::Reading | Phase::Releasing { .. } => {
                Phase::Releasing { is_lost: true }
            }
            _ if self.is_retaining() => Phase::Releasing { is_lost: true },
            _ => Phase::Ended,
        };
    }
}

impl Member {
    /// Ends the member because it is no longer being driven.
    pub(crate) fn end(&mut self, error: ClientError) {
        if !self.has_ended() {
            self.failure.get_or_insert(error);
            self.phase = Phase::Ended;
        }
    }

    /// Records that the application holds no records except loans. Returns whether partitions were waiting for this.
    fn mark_idle(&mut self) -> bool {
        self.busy_since = None;
        core::mem::take(&mut self.handover.awaits_application)
    }

    fn note_delivered_last(&mut self, partition: &Partition) {
        if self.delivered_last.as_ref() != Some(partition) {
            self.delivered_last = self.positions.has(partition).then(|| partition.clone());
        }
    }

    fn refusal(&self, code: GroupErrorCode) -> ClientError {
        ClientError::Group { group: self.group.clone(), code }
    }
}

#[cfg(test)]
mod tests;
