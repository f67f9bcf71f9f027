//! Cooperative rebalances, in which a member keeps reading, following KIP-429.
//!
//! The member rejoins immediately and reports the partitions that it owns, which the leader assigns to no one else. It finishes, commits
//! and releases those missing from its new assignment, and then joins again. That second rebalance assigns them to their new owners.

use core::time::Duration;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::consumer_protocol::{Shares, encode_keeping, encode_subscription};
use ringmain_wire::ids::Offset;

use super::{Member, Phase, Task};
use crate::core::group::positions::Partition;

/// How long partitions that are ready to be released wait for the rest, to save the group a rebalance.
const REVOKE_LINGER: Duration = Duration::from_secs(1);
/// When a leader reassigns withheld partitions, unless another member triggers a rebalance sooner. A static member that restarts while
/// releasing partitions triggers none.
const WITHHELD_REBALANCE_DELAY: Duration = Duration::from_secs(10);
/// How long the application has to learn that a topic is gone before its partitions are released.
const DELETED_TOPIC_GRACE: Duration = Duration::from_secs(1);

/// A member's state in a cooperative rebalance.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// Whether all members of this generation support the cooperative protocol.
    pub(super) is_cooperative: bool,
    /// Whether its offsets are committed in transactions, which fail if the generation changes. If so, it releases everything before it
    /// joins.
    is_transactional: bool,
    /// Whether a partition has failed. If so, the member releases everything once, to restart that partition.
    has_failed_partition: bool,
    /// The partitions that the member expects in its next assignment.
    pub(super) promised: Vec<Partition>,
    /// Partitions that are no longer delivered and are waiting for their records to be finished.
    revoking: SortedSet<Partition>,
    /// Whether the application held records when the release was decided, and has not asked for more since.
    pub(super) awaits_application: bool,
    pub(super) linger_until: Option<Duration>,
    /// Partitions whose revocation was reported to the application and that are waiting for their final commit.
    revoked: SortedSet<Partition>,
    pub(super) join_at: Option<Duration>,
    commits_first: bool,
    /// Whether a commit is in flight while the member waits for other members.
    pub(super) has_side_commit: bool,
    pub(super) side_task_at: Duration,
}

impl Handover {
    pub(super) fn is_revoking(&self, partition: &Partition) -> bool {
        self.revoking.contains(partition) || self.revoked.contains(partition)
    }

    /// Resets the state after the member has released all partitions.
    pub(super) fn clear(&mut self) {
        *self = Self { is_transactional: self.is_transactional, ..Self::default() };
    }

    pub(super) fn schedule_withheld_rebalance(&mut self, now: Duration) {
        self.join_by(now + WITHHELD_REBALANCE_DELAY);
    }

    fn join_by(&mut self, at: Duration) {
        self.join_at = Some(self.join_at.map_or(at, |before| before.min(at)));
    }
}

impl Member {
    /// Returns whether the member is between two generations but still owns partitions.
    pub(crate) fn is_retaining(&self) -> bool {
        self.is_between_generations() && !self.positions.is_empty()
    }

    /// Returns the partitions that the member is about to release.
    pub(crate) fn revoking(&self) -> impl Iterator<Item = &Partition> {
        self.handover.revoking.iter()
    }

    /// Records that offsets will be committed in a transaction as soon as the member is not [keeping](Self::is_retaining).
    pub(crate) fn use_transactions(&mut self) {
        self.handover.is_transactional = true;
    }

    /// Records that a partition is no longer read until the next rebalance.
    pub(crate) fn note_failure(&mut self) {
        self.handover.has_failed_partition = true;
    }

    /// Handles partitions whose revocation was reported to the application. `commits` holds its final offsets for them.
    pub(crate) fn handle_revoked(&mut self, partitions: Vec<Partition>, commits: &[(Partition, Offset)]) {
        for (partition, next) in commits {
            self.positions.finish_upto(partition, *next);
        }
        for partition in partitions {
            self.handover.revoking.remove(&partition);
            self.wants_commit |= self.positions.has_uncommitted_in(&partition);
            self.handover.revoked.insert(partition);
        }
    }

    pub(super) const fn is_between_generations(&self) -> bool {
        matches!(self.phase, Phase::Joining | Phase::CountingPartitions(..) | Phase::Syncing(_))
    }

    /// Returns the member's partitions, except those already reported to the application as revoked.
    pub(super) fn unrevoked(&self) -> Vec<Partition> {
        let mut partitions = self.positions.partitions();
        partitions.retain(|partition| !self.handover.revoked.contains(partition));
        partitions
    }

    /// Handles a rebalance in which the group is waiting for this member to join.
    pub(super) fn follow_rebalance(&mut self, now: Duration) {
        let may_retain = self.may_retain();
        match &mut self.phase {
            Phase::Reading if may_retain => {
                // If the next leader is not cooperative, other members start from the committed offsets.
                self.handover.commits_first |= self.handover.join_at.is_none_or(|at| at > now);
                self.handover.join_by(now);
            }
            Phase::Beginning(partitions) if may_retain => {
                self.handover.promised.append(partitions);
                self.phase = Phase::Joining;
            }
            _ => self.phase = Phase::Releasing { is_lost: false },
        }
    }

    /// Returns the next rebalance task of a member that is reading.
    pub(super) fn poll_handover(&mut self, now: Duration) -> Option<Task> {
        if let Some(partitions) = self.poll_revoke(now) {
            return Some(Task::Yield(partitions));
        }
        self.handover.join_at.filter(|&at| now >= at)?;
        if !self.may_retain() {
            self.phase = Phase::Releasing { is_lost: false };
            return Some(self.poll_task(now));
        }
        if core::mem::take(&mut self.handover.commits_first) && self.positions.has_uncommitted() {
            return Some(Task::Commit(self.commit_request()));
        }
        self.phase = Phase::Joining;
        Some(Task::Join(self.join_request()))
    }

    /// Returns the partitions that can be released now.
    pub(super) fn poll_revoke(&mut self, now: Duration) -> Option<Vec<Partition>> {
        self.drop_revoked(now, false);
        self.wants_commit |= !self.handover.revoked.is_empty();
        let Handover { revoking, awaits_application, linger_until, .. } = &self.handover;
        let ready: Vec<Partition> =
            revoking.iter().filter(|it| !self.awaits_leases_of(now, it)).cloned().collect();
        let waits = ready.len() < revoking.len() && linger_until.is_some_and(|until| now < until);
        (!ready.is_empty() && !waits && !awaits_application).then_some(ready)
    }

    /// Drops revoked partitions whose final commit is done, or all of them if committing is `in_vain`.
    pub(super) fn drop_revoked(&mut self, now: Duration, in_vain: bool) {
        for partition in core::mem::take(&mut self.handover.revoked) {
            if self.positions.has_uncommitted_in(&partition) && !in_vain {
                self.handover.revoked.insert(partition);
                continue;
            }
            self.positions.remove(&partition);
            self.delivered_last.take_if(|last| *last == partition);
            self.handover.join_by(now);
        }
    }

    /// Returns the member's join metadata. Partitions that it has not started reading are not claimed.
    pub(super) fn join_metadata(&mut self) -> Vec<u8> {
        self.handover.join_at = None;
        self.handover.promised.append(&mut self.unknown_partitions);
        let mut kept = Shares::new();
        for (topic, index) in self.positions.partitions() {
            kept.entry(topic.to_string()).or_default().push(index);
        }
        let topics = self.topics.iter().map(String::as_str);
        if kept.is_empty() { encode_subscription(topics) } else { encode_keeping(topics, &kept) }
    }

    /// Applies a new assignment: releases the partitions missing from it and returns the new ones. A release in progress continues even if
    /// the partition is assigned again.
    pub(super) fn apply_assignment(
        &mut self,
        now: Duration,
        mut assignment: Vec<Partition>,
    ) -> Vec<Partition> {
        let stays: SortedSet<&Partition> = assignment.iter().collect();
        let mut revoking = self.partitions();
        revoking.retain(|partition| !stays.contains(partition));
        if !revoking.is_empty() {
            self.handover.linger_until = Some(now + REVOKE_LINGER);
            self.revoke_partitions(revoking);
        }
        if self.handover.has_failed_partition {
            self.handover.join_by(now + DELETED_TOPIC_GRACE);
        }
        assignment.retain(|partition| !self.positions.has(partition));
        assignment
    }

    pub(super) fn revoke_partitions(&mut self, partitions: Vec<Partition>) {
        partitions.iter().for_each(|partition| self.overtaken.forget(partition));
        self.handover.revoking.extend(partitions);
        self.handover.awaits_application = self.busy_since.is_some();
        self.out_of_range.retain(|partition| !self.handover.revoking.contains(partition));
    }

    /// Schedules a rejoin after a partition's topic was deleted. The resulting rebalance may already be over and have left the partition
    /// here.
    pub(super) fn schedule_rejoin(&mut self, now: Duration, partition: &Partition) {
        if self.handover.is_cooperative && self.positions.has(partition) {
            self.note_failure();
            self.handover.join_by(now + DELETED_TOPIC_GRACE);
        }
    }

    const fn may_retain(&self) -> bool {
        self.handover.is_cooperative && !self.handover.is_transactional && !self.handover.has_failed_partition
    }
}
