//! Handles the responses to a member's tasks.

use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::consumer_protocol::{Shares, decode_assignment, decode_promised, decode_subscription};
use ringmain_wire::ids::Offset;
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupErrorCode, GroupResponse, GroupResults, JoinGroupResponse, JoinedGroupMember,
    SyncGroupResponse,
};

use super::{Member, PartitionCounts, Phase};
use crate::core::group::assignment::Assignor;
use crate::core::group::positions::{Partition, StartOffset};
use crate::error::{ClientError, Fault};

/// The maximum heartbeat interval.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// The heartbeat interval for the first `HEARTBEAT_INTERVAL_MAX` after a cooperative rebalance: a second one often follows and waits for all
/// members.
const FAST_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(300);
/// How often the leader checks whether the partitions of topics differ from those that it assigned.
const PARTITION_COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// The check interval while a topic is known to be gone or this member has unknown partitions. It gives other nodes time to learn of the
/// change and to drop the committed offsets of a deleted topic.
const MISSING_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a member waits for all its partitions to have leaders. A new leader is usually elected within a second.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum attempts at the final commit before partitions are released.
const FINAL_COMMIT_ATTEMPTS_MAX: u32 = 5;

impl Member {
    pub(crate) fn handle_joined(&mut self, now: Duration, joined: Result<JoinGroupResponse, ClientError>) {
        self.end_side_tasks();
        let Some(joined) = self.response_or_back_off(now, joined) else { return };
        if joined.error == GroupErrorCode::MemberIdRequired.number() {
            self.id = joined.member;
            return;
        }
        if joined.error != 0 {
            return self.restart_join(now, joined.error);
        }
        let assignor =
            Assignor::ALL.into_iter().find(|assignor| Some(assignor.name()) == joined.protocol.as_deref());
        let Some(assignor) = assignor else {
            return self.fail(self.refusal(GroupErrorCode::InconsistentProtocol));
        };
        self.reason = None;
        self.generation = joined.generation;
        self.handover.is_cooperative = assignor == Assignor::Cooperative;
        self.times.last_response_at = now;
        let leads = joined.leader == joined.member;
        self.id = joined.member;
        let read = |member: &JoinedGroupMember| {
            let topics = decode_subscription(&member.metadata).unwrap_or_default();
            topics.into_iter().map(str::to_owned).collect::<Vec<_>>()
        };
        self.assigned_topics = leads.then(|| (joined.members.iter().flat_map(read).collect(), None));
        self.phase = if leads && !joined.skip_assignment {
            Phase::CountingPartitions(joined.members, assignor)
        } else {
            Phase::Syncing(Vec::new())
        };
    }

    /// Handles the partition counts of the group's topics, from which unknown topics are omitted.
    pub(crate) fn handle_partition_counts(
        &mut self,
        now: Duration,
        counted: Result<PartitionCounts, ClientError>,
    ) {
        self.schedule_count(now);
        let Some(counted) = self.response_or_back_off(now, counted) else { return };
        let Some((topics, known)) = &mut self.assigned_topics else { return };
        // The responding node may not yet know about the topic that this member has lost.
        let is_lost = self.lacks_topic && matches!(self.phase, Phase::Reading);
        self.lacks_topic = is_lost || topics.iter().any(|topic| !counted.contains_key(topic));
        match &self.phase {
            Phase::CountingPartitions(members, assignor) => {
                let partitions = counted.iter().map(|(topic, &(_, partitions))| (topic.clone(), partitions));
                let (assignments, withholds) = assignor.assign(members, &partitions.collect());
                self.phase = Phase::Syncing(assignments);
                if withholds {
                    self.handover.schedule_withheld_rebalance(now);
                }
            }
            Phase::Reading if known.as_ref().is_some_and(|known| *known != counted) => {
                self.reason = Some("its topics have other partitions than before".to_owned());
                self.phase = Phase::Releasing { is_lost: false };
            }
            _ => {}
        }
        *known = Some(counted);
        self.schedule_count(now);
    }

    /// Handles a partition whose topic was deleted; another topic may now have its name.
    pub(crate) fn handle_topic_deleted(&mut self, now: Duration, partition: &Partition) {
        self.positions.lose(partition);
        self.schedule_rejoin(now, partition);
        self.lacks_topic = true;
        self.times.count_at = self.times.count_at.min(now + MISSING_CHECK_INTERVAL);
    }

    fn schedule_count(&mut self, now: Duration) {
        self.times.count_at =
            now + if self.lacks_topic { MISSING_CHECK_INTERVAL } else { PARTITION_COUNT_INTERVAL };
    }

    /// Handles a sync response. The caller must immediately stop fetching the partitions that the member [releases](Member::going).
    pub(crate) fn handle_synced(&mut self, now: Duration, synced: Result<SyncGroupResponse, ClientError>) {
        self.end_side_tasks();
        let Some(synced) = self.response_or_back_off(now, synced) else { return };
        if synced.error != 0 {
            return self.restart_join(now, synced.error);
        }
        let Some(shares) = decode_assignment(&synced.assignment) else {
            let violation = "the group's leader sent an assignment in an unknown format";
            return self.fail(ClientError::Protocol { violation });
        };
        let promised = decode_promised(&synced.assignment).filter(|_| self.handover.is_cooperative);
        self.handover.promised = partitions_of(promised.unwrap_or_default());
        self.times.synced_at = now;
        self.hear(now);
        if self.positions.is_empty() {
            self.times.commit_at = now.saturating_add(self.settings.commit_every.unwrap_or(Duration::MAX));
        }
        if !self.is_leaving() {
            // The group has moved on, so these no longer matter when this member leaves.
            self.positions.take_forfeited();
        }
        self.phase = Phase::Beginning(self.apply_assignment(now, partitions_of(shares)));
    }

    /// Returns whether the member still insists on starting all its partitions together. After a while it starts without the leaderless
    /// ones, such as those whose only replica is on a dead node, so that they do not block the rest.
    pub(crate) fn waits_for_leaders(&self, now: Duration) -> bool {
        now < self.times.synced_at.saturating_add(LEADER_WAIT_MAX)
    }

    /// Handles the result of starting partitions: each is being read or could not be found.
    pub(crate) fn handle_started(&mut self, now: Duration, begun: Result<Vec<StartOffset>, ClientError>) {
        // More partitions may have gone out of range meanwhile. After a failure, all must still be looked up, whatever starts next.
        let sought = core::mem::take(&mut self.sought).min(self.out_of_range.len());
        let Some(begun) = self.response_or_back_off(now, begun) else { return };
        self.out_of_range.drain(..sought);
        // Commit the start offset so that the next member starts there too; otherwise it would skip records written until then.
        self.wants_commit |= begun.iter().any(|begun| begun.committed.is_none());
        begun.into_iter().for_each(|begun| self.positions.begin(begun));
        if let Phase::Beginning(partitions) = &mut self.phase {
            self.unknown_partitions = core::mem::take(partitions);
            self.phase = Phase::Reading;
        }
        self.unknown_partitions.retain(|partition| self.positions.done(partition).is_none());
        // Partitions that have been missing this long are unlikely to appear soon.
        self.times.lookup_at =
            now + if self.waits_for_leaders(now) { MISSING_CHECK_INTERVAL } else { PARTITION_COUNT_INTERVAL };
    }

    pub(crate) fn handle_heartbeat(&mut self, now: Duration, response: Result<GroupResponse, ClientError>) {
        let code = match response {
            Ok(GroupResponse { error: 0 }) => return self.hear(now),
            Ok(GroupResponse { error }) => GroupErrorCode::from_number(error),
            Err(error) if error.fault() == Fault::Retriable => Some(GroupErrorCode::Unavailable),
            Err(error) => return self.fail(error),
        };
        match code {
            Some(GroupErrorCode::Rebalancing) => {
                self.hear(now);
                self.follow_rebalance(now);
            }
            Some(code) if is_retriable(code) => {
                self.times.heartbeat_at = now + self.jitter.delay(self.times.attempts);
                self.times.attempts += 1;
                if self.is_session_expired(now) {
                    self.phase = Phase::Releasing { is_lost: true };
                }
            }
            Some(code) => self.lose(code),
            None => self.fail(UNKNOWN_ERROR),
        }
    }

    /// Handles the result of a commit. Returns the outcome for the caller, or `None` while the commit is being retried.
    pub(crate) fn handle_committed(
        &mut self,
        now: Duration,
        request: &CommitOffsetsRequest,
        outcome: Result<GroupResults, ClientError>,
    ) -> Option<Result<(), ClientError>> {
        let outcome = outcome.and_then(|results| match GroupErrorCode::from_number(results.error) {
            None if results.error == 0 => Ok(results.results),
            code => Err(self.refusal(code.unwrap_or(GroupErrorCode::Unavailable))),
        });
        let is_last = matches!(self.phase, Phase::Committing);
        let reported = match outcome {
            Ok(results) => {
                self.times.attempts = 0;
                // Offsets of deleted topics were not sent, so results cannot be matched to offsets.
                if let Some(code) = results.into_iter().find_map(GroupErrorCode::from_number) {
                    self.drop_revoked(now, true);
                    Err(self.refusal(code))
                } else {
                    request.offsets.iter().for_each(|offset| self.positions.note_committed(offset));
                    Ok(())
                }
            }
            Err(error) if error.may_pass() => {
                let is_rebalancing =
                    matches!(error, ClientError::Group { code: GroupErrorCode::Rebalancing, .. });
                if !is_last && is_rebalancing {
                    self.wants_commit = true;
                    self.follow_rebalance(now);
                    self.back_off(now);
                    return None;
                }
                let is_enough = self
                    .commit_deadline()
                    .map_or(self.times.attempts >= FINAL_COMMIT_ATTEMPTS_MAX, |end| now >= end);
                let is_in_vain = is_rebalancing || self.is_session_expired(now) || is_enough;
                if !is_last || !is_in_vain {
                    self.wants_commit = true;
                    self.back_off(now);
                    return None;
                }
                Err(error)
            }
            Err(error) => {
                if let ClientError::Group { code, .. } = &error
                    && !is_last
                    && is_end_of_membership(*code)
                {
                    self.lose(*code);
                }
                self.drop_revoked(now, true);
                Err(error)
            }
        };
        self.note_leave_error(reported.as_ref().err());
        // More records may have been finished since this commit was sent.
        if is_last && (reported.is_err() || !self.positions.has_uncommitted()) {
            self.finish_generation();
        }
        Some(reported.map_err(ClientError::for_member))
    }

    /// Handles the release of all partitions. `commits` holds the application's final offsets. Returns whether the partitions were lost
    /// along with delivered records.
    pub(crate) fn handle_released(&mut self, commits: &[(Partition, Offset)]) -> bool {
        let Phase::Releasing { is_lost } = self.phase else { return false };
        if is_lost {
            let has_unfinished = self.positions.has_unfinished();
            self.finish_generation();
            return has_unfinished;
        }
        for (partition, next) in commits {
            self.positions.finish_upto(partition, *next);
        }
        if self.positions.has_uncommitted() {
            // Earlier heartbeat failures do not count as commit attempts.
            self.times.attempts = 0;
            self.phase = Phase::Committing;
        } else {
            self.finish_generation();
        }
        // Uncommitted records are read again. If that counted as a loss, an application that accumulates records would fail at every
        // rebalance.
        false
    }

    /// Handles the result of a leave request, which may be unknown.
    pub(crate) fn handle_left(&mut self, now: Duration, error: Option<ClientError>) {
        let may_pass = error.as_ref().is_some_and(|error| error.fault() == Fault::Retriable);
        if may_pass && self.commit_deadline().is_some_and(|end| now < end) {
            return self.back_off(now);
        }
        // A group that no longer exists has no members.
        let is_gone = matches!(error, Some(ClientError::Group { code, .. }) if is_end_of_membership(code));
        self.note_leave_error(error.as_ref().filter(|_| !is_gone));
        self.id.clear();
        self.phase = if self.is_leaving() { Phase::Ended } else { Phase::Suspended };
    }

    /// Clears the state of the finished generation and selects the next phase.
    fn finish_generation(&mut self) {
        self.positions.clear();
        self.out_of_range.clear();
        self.overtaken = super::Overtaken::default();
        self.unknown_partitions.clear();
        self.assigned_topics = None;
        self.lacks_topic = false;
        self.delivered_last = None;
        self.handover.clear();
        self.wants_commit = false;
        self.times.attempts = 0;
        self.phase = if self.failure.is_some() {
            Phase::Ended
        } else if self.is_leaving() {
            self.last_phase()
        } else if !self.is_blocked() {
            Phase::Joining
        } else if self.id.is_empty() || self.settings.instance.is_some() {
            Phase::Suspended
        } else {
            Phase::Leaving
        };
    }

    pub(super) fn hear(&mut self, now: Duration) {
        self.times.last_response_at = now;
        self.times.attempts = 0;
        let is_unsettled =
            self.handover.is_cooperative && now < self.times.synced_at + HEARTBEAT_INTERVAL_MAX;
        let every = if is_unsettled { FAST_HEARTBEAT_INTERVAL } else { HEARTBEAT_INTERVAL_MAX };
        self.times.heartbeat_at = now + every.min(self.settings.session_timeout / 3);
    }

    /// Handles an error which means that the group does not know this member or has moved on without it.
    pub(super) fn lose(&mut self, code: GroupErrorCode) {
        if code == GroupErrorCode::UnknownMember {
            self.id.clear();
        }
        if matches!(
            code,
            GroupErrorCode::UnknownMember | GroupErrorCode::StaleGeneration | GroupErrorCode::UnknownGroup
        ) {
            self.phase = Phase::Releasing { is_lost: true };
        } else {
            self.fail(self.refusal(code));
        }
    }

    /// Restarts the join after the group rejected a join or sync request.
    fn restart_join(&mut self, now: Duration, number: u16) {
        self.phase = Phase::Joining;
        match GroupErrorCode::from_number(number) {
            Some(code @ (GroupErrorCode::UnknownMember | GroupErrorCode::StaleGeneration))
                if self.is_retaining() =>
            {
                return self.lose(code);
            }
            Some(GroupErrorCode::UnknownMember) => self.id.clear(),
            Some(GroupErrorCode::StaleGeneration | GroupErrorCode::Rebalancing) => {}
            Some(code) if is_retriable(code) => {}
            Some(code) => return self.fail(self.refusal(code)),
            None => return self.fail(UNKNOWN_ERROR),
        }
        self.back_off(now);
    }

    /// Returns the response if there is one; otherwise backs off or fails the member.
    fn response_or_back_off<T>(&mut self, now: Duration, response: Result<T, ClientError>) -> Option<T> {
        match response {
            Ok(response) => return Some(response),
            Err(error) if error.fault() == Fault::Retriable => self.back_off(now),
            Err(error) => self.fail(error),
        }
        None
    }

    fn back_off(&mut self, now: Duration) {
        // A member that gives up its last commit needs the remaining time to tell the group that it leaves.
        let latest = self.commit_deadline().filter(|&end| now < end).unwrap_or(Duration::MAX);
        self.times.retry_at = latest.min(now + self.jitter.delay(self.times.attempts));
        self.times.attempts += 1;
    }
}

fn partitions_of(shares: Shares) -> Vec<Partition> {
    let partitions = shares.into_iter().flat_map(|(topic, partitions)| {
        let topic: Arc<str> = topic.into();
        partitions.into_iter().map(move |partition| (Arc::clone(&topic), partition))
    });
    partitions.collect()
}

/// The error for an unknown code from a newer broker.
const UNKNOWN_ERROR: ClientError =
    ClientError::Protocol { violation: "an error about groups that this client does not know" };

/// Returns whether the same request may succeed soon.
pub(super) const fn is_retriable(code: GroupErrorCode) -> bool {
    matches!(code, GroupErrorCode::Loading | GroupErrorCode::Unavailable | GroupErrorCode::NotCoordinator)
}

const fn is_end_of_membership(code: GroupErrorCode) -> bool {
    matches!(
        code,
        GroupErrorCode::UnknownMember
            | GroupErrorCode::UnknownGroup
            | GroupErrorCode::StaleGeneration
            | GroupErrorCode::FencedInstance
    )
}
