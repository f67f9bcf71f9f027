//! The task that drives a group member by running its tasks one at a time.

use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupErrorCode, GroupOffset, GroupResults, SyncGroupResponse,
};
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::config::{GroupConfig, RebalanceKind};
use super::{Client, Consumer, MemberState, State, Waiter, assigned_partitions, start_offsets};
use crate::core::group::{Member, Partition, PartitionCounts, SideTask, Task};
use crate::core::{ConsumerKey, Topic};
use crate::error::ClientError;

/// The context of the task that drives one member.
pub(super) struct MemberDriver {
    pub(super) client: Client,
    pub(super) consumer: Consumer,
    pub(super) config: GroupConfig,
    pub(super) group: String,
    /// The topics' metadata when the member started. Any other partitions are new to its group.
    pub(super) known: SortedMap<String, Arc<Topic>>,
    pub(super) bell: Arc<Notify>,
}

/// On drop, notifies the application that its member is no longer being driven.
struct EndGuard(Client, ConsumerKey);

impl Drop for EndGuard {
    fn drop(&mut self) {
        let shared = self.0.shared();
        // A poisoned lock means that a bug caused a panic, and this is part of the cleanup.
        if let Ok(mut state) = shared.state.lock()
            && let Some(attendance) = state.members.get_mut(&self.1)
        {
            attendance.member.end(ClientError::Closed);
            attendance.commits.clear();
            if attendance.is_abandoned {
                state.members.remove(&self.1);
            }
        }
        shared.changed.notify_waiters();
    }
}

impl MemberDriver {
    /// Drives the member until it has ended.
    pub(super) async fn drive_member(self) {
        // A panicking listener also ends the member, so that callers waiting for records do not hang.
        let _ending = EndGuard(self.client.clone(), self.consumer.key());
        loop {
            let Some((task, waiters)) = self.poll(Member::poll_task) else { return };
            match task {
                Task::End => return,
                Task::Wait(until) => self.wait(until).await,
                Task::Join(request) => {
                    let timeout =
                        self.config.settings.rebalance_timeout + self.client.shared().request_timeout;
                    let pending =
                        self.client.request_as_member(self.consumer.key(), Api::JoinGroup, request, timeout);
                    tokio::select! {
                        joined = pending => self.report(|member, now| member.handle_joined(now, joined)),
                        () = self.run_side_tasks() => None,
                    };
                }
                Task::Count(topics) => {
                    let mut counted = self.count(topics).await;
                    if let Ok(topics) = &counted
                        && self.report(|member, _| member.is_returning_leader()) == Some(true)
                    {
                        // The topics may have gained partitions while the member was away.
                        match self.count_assigned(topics.clone()).await {
                            Ok(before) => {
                                self.report(|member, now| member.handle_partition_counts(now, Ok(before)));
                            }
                            // Retry, whatever the error is.
                            Err(error) => {
                                counted = Err(ClientError::timed_out(error.to_string()));
                            }
                        }
                    }
                    self.report(|member, now| member.handle_partition_counts(now, counted));
                }
                Task::Sync(request) => {
                    let timeout =
                        self.config.settings.rebalance_timeout + self.client.shared().request_timeout;
                    let synced =
                        self.client.request_as_member(self.consumer.key(), Api::SyncGroup, request, timeout);
                    tokio::select! {
                        synced = synced => self.apply_assignment(synced),
                        () = self.run_side_tasks() => None,
                    };
                }
                Task::Begin(partitions) => {
                    let is_assignment = partitions.iter().all(|(_, known)| known.is_none());
                    let waits = self.report(|member, now| member.waits_for_leaders(now)) == Some(true);
                    let found = start_offsets::find(&self, partitions, waits).await;
                    // Some partitions may be found later than others.
                    let is_first = self.report(|member, _| member.is_starting()) == Some(true);
                    if let Ok(found) = &found
                        && is_assignment
                        && (is_first || !found.begun.is_empty())
                    {
                        let begun = found.begun.iter().map(|begun| begun.partition.clone());
                        let held = self.report(|member, _| member.partitions());
                        let mut partitions: Vec<Partition> =
                            held.into_iter().flatten().chain(begun).collect();
                        partitions.sort_unstable();
                        self.config.listener.report(RebalanceKind::Assigned, partitions);
                    }
                    let key = self.consumer.key();
                    self.client.shared().command(|state, now| start_offsets::begin(state, now, key, found));
                }
                Task::Heartbeat(request) => {
                    let timeout = self.config.settings.session_timeout / 2;
                    let response = self
                        .client
                        .request_as_member(self.consumer.key(), Api::GroupHeartbeat, request, timeout)
                        .await;
                    self.report(|member, now| member.handle_heartbeat(now, response));
                }
                Task::Commit(request) => {
                    let outcome = self.commit(Some(self.consumer.key()), &request).await;
                    self.report_commit(waiters, |member, now| {
                        member.handle_committed(now, &request, outcome)
                    });
                }
                Task::Yield(partitions) => self.revoke_partitions(partitions),
                Task::Release { partitions, is_lost } => {
                    self.client.shared().command(|state, _| state.core.unassign_all(self.consumer.key()));
                    let kind = if is_lost { RebalanceKind::Lost } else { RebalanceKind::Revoked };
                    let commits = self.config.listener.report(kind, partitions);
                    self.with_member(|attendance, _| {
                        attendance.has_lost |= attendance.member.handle_released(&commits);
                        if is_lost {
                            let lost = attendance.member.lost();
                            notify_committers(core::mem::take(&mut attendance.commits), &Err(lost));
                        }
                        attendance.complete_commits();
                    });
                }
                Task::Leave(request) => {
                    // Use the control connection: a join request may still be pending on the member's own.
                    let timeout = self.client.shared().request_timeout;
                    let left: Result<GroupResults, _> =
                        self.client.send_group_request(None, Api::LeaveGroup, request, timeout).await;
                    if let Err(error) = &left {
                        tracing::debug!(%error, group = self.group, "the leave request failed; the group will notice on its own that the member is gone");
                    }
                    let refusal = left.as_ref().ok().and_then(|left| GroupErrorCode::from_number(left.error));
                    let refusal = refusal.map(|code| ClientError::Group { group: self.group.clone(), code });
                    self.report(|member, now| member.handle_left(now, left.err().or(refusal)));
                }
            }
        }
    }

    /// Runs the member's side tasks on the control connection while other members are slow to join. Returns when it stops waiting for them.
    async fn run_side_tasks(&self) {
        while let Some((aside, waiters)) = self.poll(Member::poll_side_task) {
            match aside {
                SideTask::Stop => return,
                SideTask::Wait(until) => self.wait(until).await,
                SideTask::Yield(partitions) => self.revoke_partitions(partitions),
                SideTask::Heartbeat(request) => {
                    let timeout = self.config.settings.session_timeout / 2;
                    let response =
                        self.client.send_group_request(None, Api::GroupHeartbeat, request, timeout).await;
                    self.report(|member, now| member.handle_side_heartbeat(now, response));
                }
                SideTask::Commit(request) => {
                    let outcome = self.commit(None, &request).await;
                    self.report_commit(waiters, |member, now| {
                        member.handle_side_commit(now, &request, outcome)
                    });
                }
            }
        }
    }

    /// Returns the member's next task and the number of callers now waiting for a commit. A caller that arrives during a commit waits for
    /// the next.
    fn poll<T>(&self, poll: fn(&mut Member, Duration) -> T) -> Option<(T, usize)> {
        self.client.shared().command(|State { core, members, .. }, now| {
            let attendance = members.get_mut(&self.consumer.key())?;
            // Notify the member before the application, which may be slow to notice.
            core.lost(self.consumer.key())
                .for_each(|partition| attendance.member.handle_topic_deleted(now, &partition));
            let wanted = poll(&mut attendance.member, now);
            attendance.complete_commits();
            Some((wanted, attendance.commits.len()))
        })
    }

    /// Applies a sync response and immediately stops delivering partitions that are not in the new assignment.
    fn apply_assignment(&self, synced: Result<SyncGroupResponse, ClientError>) -> Option<()> {
        let key = self.consumer.key();
        self.client.shared().command(|State { core, members, .. }, now| {
            let member = &mut members.get_mut(&key)?.member;
            member.handle_synced(now, synced);
            for (topic, index) in member.revoking() {
                if let Some(partition) = core.partition(topic, *index) {
                    core.unassign(key, partition);
                }
            }
            Some(())
        })
    }

    fn revoke_partitions(&self, partitions: Vec<Partition>) {
        let commits = self.config.listener.report(RebalanceKind::Revoked, partitions.clone());
        self.report(|member, _| member.handle_revoked(partitions, &commits));
    }

    async fn commit(
        &self,
        member: Option<ConsumerKey>,
        request: &CommitOffsetsRequest,
    ) -> Result<GroupResults, ClientError> {
        let current = CommitOffsetsRequest {
            from: request.from.clone(),
            offsets: self.without_deleted_topics(&request.offsets),
        };
        if current.offsets.is_empty() {
            return Ok(GroupResults::default());
        }
        self.client
            .send_group_request(member, Api::CommitOffsets, current, self.client.shared().request_timeout)
            .await
    }

    /// Reports the result of a commit to the first `waiters` callers, unless the commit is retried.
    fn report_commit(
        &self,
        waiters: usize,
        handle: impl FnOnce(&mut Member, Duration) -> Option<Result<(), ClientError>>,
    ) {
        self.with_member(|attendance, now| {
            let Some(result) = handle(&mut attendance.member, now) else { return };
            // The partitions may have been released without this commit, and without the one that was to follow.
            let is_last = result.is_err() && !attendance.member.can_commit();
            let waiters =
                if is_last { attendance.commits.len() } else { waiters.min(attendance.commits.len()) };
            notify_committers(attendance.commits.drain(..waiters).collect(), &result);
        });
    }

    /// Omits the offsets of deleted topics. A new topic may have the same name, and its records would be skipped.
    fn without_deleted_topics(&self, offsets: &[GroupOffset]) -> Vec<GroupOffset> {
        let State { core, members, .. } = &mut *self.client.shared().lock();
        let begun = members.get(&self.consumer.key()).map(|attendance| &attendance.topics);
        let is_current = |offset: &&GroupOffset| {
            let topic = core.partition(&offset.topic, PartitionIndex(0)).map(|first| first.topic);
            topic.as_ref() == begun.and_then(|begun| begun.get(offset.topic.as_str()))
        };
        offsets.iter().filter(is_current).cloned().collect()
    }

    /// Returns the partition counts of topics, omitting those that do not exist.
    async fn count(&self, topics: SortedSet<String>) -> Result<PartitionCounts, ClientError> {
        let metadata = self.client.metadata(Some(topics.into_iter().collect())).await?;
        let count = |partitions: usize| u32::try_from(partitions).unwrap_or(u32::MAX);
        let known = start_offsets::existing(metadata)?;
        for topic in &known {
            // If a topic was recreated, no offset of the old one must be committed when its partitions are released.
            start_offsets::refresh_if_stale(&self.client, topic).await?;
        }
        let known = known.into_iter();
        Ok(known.map(|topic| (topic.name, (topic.id, count(topic.partitions.len())))).collect())
    }

    /// Replaces the partition counts in `topics` with the number of partitions assigned to the group's members.
    async fn count_assigned(&self, mut topics: PartitionCounts) -> Result<PartitionCounts, ClientError> {
        let group = self.client.describe_group(&self.group).await?;
        topics.values_mut().for_each(|(_, partitions)| *partitions = 0);
        for (topic, _) in group.members.iter().filter_map(assigned_partitions).flatten() {
            if let Some((_, partitions)) = topics.get_mut(&topic) {
                *partitions += 1;
            }
        }
        Ok(topics)
    }

    async fn wait(&self, until: Option<Duration>) {
        let until = until.and_then(|until| self.client.shared().epoch.checked_add(until));
        match until {
            // Woken or timed out: either way there may be something to do.
            Some(until) => drop(timeout_at(until, self.bell.notified()).await),
            None => self.bell.notified().await,
        }
    }

    fn report<T>(&self, change: impl FnOnce(&mut Member, Duration) -> T) -> Option<T> {
        self.with_member(|attendance, now| change(&mut attendance.member, now))
    }

    pub(super) fn with_member<T>(&self, change: impl FnOnce(&mut MemberState, Duration) -> T) -> Option<T> {
        let key = self.consumer.key();
        self.client.shared().command(|state, now| Some(change(state.members.get_mut(&key)?, now)))
    }
}

impl MemberState {
    /// Completes the waiting commit calls if there is nothing left to commit.
    fn complete_commits(&mut self) {
        if !self.member.can_commit() {
            notify_committers(core::mem::take(&mut self.commits), &Ok(()));
        }
    }
}

fn notify_committers(committers: Vec<Waiter>, result: &Result<(), ClientError>) {
    for committer in committers {
        // A dropped receiver means that the caller no longer needs the outcome.
        drop(committer.send(result.clone()));
    }
}
