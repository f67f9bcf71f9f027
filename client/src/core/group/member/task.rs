//! Selects a member's next task.

use core::time::Duration;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::consumer_protocol::PROTOCOL_TYPE;
use ringmain_wire::ids::Offset;
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupCaller, GroupHeartbeatRequest, GroupProtocol, JoinGroupRequest,
    LeaveGroupRequest, LeavingGroupMember, SyncGroupRequest,
};

use super::{Member, Phase};
use crate::core::group::assignment::Assignor;
use crate::core::group::positions::Partition;

/// A task for the driver to run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Task {
    Join(JoinGroupRequest),
    /// Look up the partition counts of these topics.
    Count(SortedSet<String>),
    Sync(SyncGroupRequest),
    /// Start reading these partitions, from the given offset or else the group's committed offset.
    Begin(Vec<(Partition, Option<Offset>)>),
    Heartbeat(GroupHeartbeatRequest),
    Commit(CommitOffsetsRequest),
    /// Release these partitions, whose records are no longer being processed. The member keeps reading the others.
    Yield(Vec<Partition>),
    /// Stop reading all partitions.
    Release {
        partitions: Vec<Partition>,
        /// Whether other members may already be reading them.
        is_lost: bool,
    },
    Leave(LeaveGroupRequest),
    /// Wait until the given time, or until the application calls.
    Wait(Option<Duration>),
    End,
}

impl Member {
    pub(crate) fn poll_task(&mut self, now: Duration) -> Task {
        if self.is_leaving() {
            self.begin_leaving();
        }
        if self.is_retaining() && self.is_overdue(now) {
            return self.rest();
        }
        if self.is_retaining() && self.is_session_expired(now) {
            self.phase = Phase::Releasing { is_lost: true };
        }
        let is_over = matches!(self.phase, Phase::Ended);
        if now < self.times.retry_at && !is_over {
            return Task::Wait(Some(self.times.retry_at));
        }
        let is_in =
            matches!(self.phase, Phase::Beginning(_) | Phase::Reading | Phase::Releasing { is_lost: false });
        if is_in && now >= self.times.heartbeat_at {
            return Task::Heartbeat(GroupHeartbeatRequest { from: self.caller() });
        }
        match &self.phase {
            Phase::Joining => Task::Join(self.join_request()),
            Phase::CountingPartitions(..) => {
                Task::Count(self.assigned_topics.iter().flat_map(|(topics, _)| topics).cloned().collect())
            }
            Phase::Syncing(assignments) => {
                Task::Sync(SyncGroupRequest { from: self.caller(), assignments: assignments.clone() })
            }
            Phase::Beginning(partitions) => {
                Task::Begin(partitions.iter().map(|partition| (partition.clone(), None)).collect())
            }
            Phase::Reading => self.poll_reading(now),
            Phase::Releasing { is_lost: false } if self.busy_since.is_some() || self.awaits_leases(now) => {
                if self.is_overdue(now) {
                    return self.rest();
                }
                // The application may commit its position before it has finished everything, and it waits for that commit.
                if self.poll_commit(now) {
                    return Task::Commit(self.commit_request());
                }
                Task::Wait(self.next_deadline(now))
            }
            Phase::Releasing { is_lost } => Task::Release { partitions: self.unrevoked(), is_lost: *is_lost },
            Phase::Committing => Task::Commit(self.commit_request()),
            Phase::Leaving => Task::Leave(LeaveGroupRequest {
                group: self.group.clone(),
                members: vec![LeavingGroupMember { member: self.id.clone(), instance: None }],
            }),
            Phase::Suspended if self.is_blocked() => Task::Wait(None),
            Phase::Suspended => {
                self.phase = Phase::Joining;
                Task::Join(self.join_request())
            }
            Phase::Ended => Task::End,
        }
    }

    fn poll_reading(&mut self, now: Duration) -> Task {
        if self.is_overdue(now) {
            return self.rest();
        }
        if let Some(task) = self.poll_handover(now) {
            return task;
        }
        self.out_of_range.extend(self.overtaken.poll_due(now));
        if !self.out_of_range.is_empty() {
            self.sought = self.out_of_range.len();
            let position = |partition: &Partition| {
                let done = self.positions.done(partition).map(|(done, _)| done);
                (partition.clone(), done)
            };
            return Task::Begin(self.out_of_range.iter().map(position).collect());
        }
        let lookup_at = (!self.unknown_partitions.is_empty()).then_some(self.times.lookup_at);
        if lookup_at.is_some_and(|at| now >= at) {
            return Task::Begin(
                self.unknown_partitions.iter().map(|partition| (partition.clone(), None)).collect(),
            );
        }
        if self.poll_commit(now) {
            return Task::Commit(self.commit_request());
        }
        let count_at = self.assigned_topics.as_ref().map(|_| self.times.count_at);
        if let Some((topics, _)) = &self.assigned_topics
            && count_at.is_some_and(|at| now >= at)
        {
            return Task::Count(topics.clone());
        }
        Task::Wait(
            [self.next_deadline(now), lookup_at, count_at, self.handover.join_at, self.overtaken.deadline()]
                .into_iter()
                .flatten()
                .min(),
        )
    }

    /// Returns whether to commit now. Commit requests made after this are served by the next commit.
    pub(super) fn poll_commit(&mut self, now: Duration) -> bool {
        if let Some(every) = self.settings.commit_every.filter(|_| now >= self.times.commit_at) {
            self.times.commit_at = now.saturating_add(every);
            self.wants_commit |= self.positions.has_uncommitted();
        }
        core::mem::take(&mut self.wants_commit)
    }

    /// Returns the next deadline of a member that owns partitions.
    pub(super) fn next_deadline(&self, now: Duration) -> Option<Duration> {
        let commit_at = self.settings.commit_every.map(|_| self.times.commit_at);
        let times = [commit_at, self.rebalance_deadline(), self.handover.linger_until, self.drain_deadline()];
        times.into_iter().flatten().filter(|&at| at > now).chain([self.times.heartbeat_at]).min()
    }

    /// Releases all partitions as lost, so that other members read on while the application is busy. It is notified when it returns.
    fn rest(&mut self) -> Task {
        tracing::warn!(
            group = self.group,
            "the program took longer for its records than the rebalance timeout: the group gives its partitions to others"
        );
        self.lending.is_stuck = self.lending.outstanding > 0;
        self.phase = Phase::Releasing { is_lost: true };
        Task::Release { partitions: self.unrevoked(), is_lost: true }
    }

    pub(super) fn begin_leaving(&mut self) {
        if self.is_retaining() {
            // The group may be in its next generation by now, and accepts commits only from members that know it.
            return self.revoke_partitions(self.partitions());
        }
        self.phase = match core::mem::replace(&mut self.phase, Phase::Ended) {
            Phase::Joining | Phase::CountingPartitions(..) | Phase::Syncing(_) | Phase::Suspended => {
                self.last_phase()
            }
            Phase::Beginning(_) | Phase::Reading => Phase::Releasing { is_lost: false },
            other => other,
        };
    }

    /// Returns the final phase. Static members do not leave the group, so that their partitions wait for their return.
    pub(super) fn last_phase(&self) -> Phase {
        if self.id.is_empty() || self.settings.instance.is_some() { Phase::Ended } else { Phase::Leaving }
    }

    fn rebalance_deadline(&self) -> Option<Duration> {
        let since = self.busy_since.into_iter().chain(self.positions.oldest_lease_start()).min();
        since.map(|since| since.saturating_add(self.settings.rebalance_timeout))
    }

    /// Returns whether the application has spent longer on a record than the rebalance timeout allows.
    pub(super) fn is_overdue(&self, now: Duration) -> bool {
        self.rebalance_deadline().is_some_and(|end| now >= end)
    }

    /// Returns whether the session may have timed out, in which case the group may have reassigned the member's partitions.
    pub(super) fn is_session_expired(&self, now: Duration) -> bool {
        now >= self.times.last_response_at.saturating_add(self.settings.session_timeout)
    }

    pub(super) fn caller(&self) -> GroupCaller {
        GroupCaller {
            group: self.group.clone(),
            member: self.id.clone(),
            instance: self.settings.instance.clone(),
            generation: self.generation,
        }
    }

    pub(super) fn join_request(&mut self) -> JoinGroupRequest {
        let milliseconds = |span: Duration| u32::try_from(span.as_millis()).unwrap_or(u32::MAX);
        let metadata = self.join_metadata();
        let known =
            Assignor::ALL.into_iter().filter(|&it| it != Assignor::Cooperative || !self.settings.is_eager);
        let protocol = |assignor: Assignor| GroupProtocol {
            name: assignor.name().to_owned(),
            metadata: metadata.clone(),
        };
        JoinGroupRequest {
            group: self.group.clone(),
            member: self.id.clone(),
            instance: self.settings.instance.clone(),
            client: self.settings.client.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: known.map(protocol).collect(),
            session_timeout_ms: milliseconds(self.settings.session_timeout),
            rebalance_timeout_ms: milliseconds(self.settings.rebalance_timeout),
            reason: self.reason.clone(),
        }
    }

    pub(super) fn commit_request(&self) -> CommitOffsetsRequest {
        CommitOffsetsRequest { from: self.caller(), offsets: self.positions.uncommitted() }
    }
}
