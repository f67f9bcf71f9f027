//! What a member makes of answers.

use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::consumer_protocol::{Shares, decode_assignment, decode_promised, decode_subscription};
use ringmain_wire::ids::Offset;
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupErrorCode, GroupResponse, GroupResults, JoinGroupResponse, JoinedGroupMember,
    SyncGroupResponse,
};

use super::{Counted, Member, Phase};
use crate::core::group::assignment::Assignor;
use crate::core::group::places::{Begun, Partition};
use crate::error::{ClientError, Fault};

/// Longest time between two signs of life.
const HEARTBEAT_EVERY_MAX: Duration = Duration::from_secs(3);
/// The same behind a cooperative rebalance, for as long as the former: a second one often follows, and waits for everybody.
const HEARTBEAT_SOON: Duration = Duration::from_millis(300);
/// How often the leader looks whether topics have other partitions than those it has shared out.
const COUNTED_EVERY: Duration = Duration::from_secs(5);
/// The same while one of them is known to be gone, or partitions of this member are not known here. Other nodes hear of it meanwhile,
/// and forget what was committed for a topic that is no more.
const SOUGHT_EVERY: Duration = Duration::from_millis(500);
/// How long a member waits until all of its partitions have leaders. Usually the next one is there within a second.
const LED_WITHIN: Duration = Duration::from_secs(5);
/// How often it is tried to commit what was done last before partitions go back.
const LAST_COMMITS_MAX: u32 = 5;

impl Member {
    pub(crate) fn handle_joined(&mut self, now: Duration, joined: Result<JoinGroupResponse, ClientError>) {
        self.end_aside();
        let Some(joined) = self.answered(now, joined) else { return };
        if joined.error == GroupErrorCode::MemberIdRequired.number() {
            self.id = joined.member;
            return;
        }
        if joined.error != 0 {
            return self.start_over(now, joined.error);
        }
        let assignor =
            Assignor::ALL.into_iter().find(|assignor| Some(assignor.name()) == joined.protocol.as_deref());
        let Some(assignor) = assignor else {
            return self.fail(self.refusal(GroupErrorCode::InconsistentProtocol));
        };
        self.reason = None;
        self.generation = joined.generation;
        self.handover.is_cooperative = assignor == Assignor::Cooperative;
        self.times.heard_at = now;
        let leads = joined.leader == joined.member;
        self.id = joined.member;
        let read = |member: &JoinedGroupMember| {
            let topics = decode_subscription(&member.metadata).unwrap_or_default();
            topics.into_iter().map(str::to_owned).collect::<Vec<_>>()
        };
        self.shared = leads.then(|| (joined.members.iter().flat_map(read).collect(), None));
        self.phase = if leads && !joined.skip_assignment {
            Phase::Counting(joined.members, assignor)
        } else {
            Phase::Syncing(Vec::new())
        };
    }

    /// Topics that nobody knows of are left out.
    pub(crate) fn handle_counted(&mut self, now: Duration, counted: Result<Counted, ClientError>) {
        self.count_later(now);
        let Some(counted) = self.answered(now, counted) else { return };
        let Some((topics, known)) = &mut self.shared else { return };
        // The node that answers may not have heard yet of what this member has lost.
        let is_lost = self.lacks_topic && matches!(self.phase, Phase::Reading);
        self.lacks_topic = is_lost || topics.iter().any(|topic| !counted.contains_key(topic));
        match &self.phase {
            Phase::Counting(members, assignor) => {
                let partitions = counted.iter().map(|(topic, &(_, partitions))| (topic.clone(), partitions));
                let (assignments, withholds) = assignor.assign(members, &partitions.collect());
                self.phase = Phase::Syncing(assignments);
                if withholds {
                    self.handover.look_after_withheld(now);
                }
            }
            Phase::Reading if known.as_ref().is_some_and(|known| *known != counted) => {
                self.reason = Some("its topics have other partitions than before".to_owned());
                self.phase = Phase::Ending { is_lost: false };
            }
            _ => {}
        }
        *known = Some(counted);
        self.count_later(now);
    }

    /// A partition that it read is there no more: its topic was deleted, and another one may have its name.
    pub(crate) fn miss_topic(&mut self, now: Duration, partition: &Partition) {
        self.places.lose(partition);
        self.begin_anew_soon(now, partition);
        self.lacks_topic = true;
        self.times.count_at = self.times.count_at.min(now + SOUGHT_EVERY);
    }

    fn count_later(&mut self, now: Duration) {
        self.times.count_at = now + if self.lacks_topic { SOUGHT_EVERY } else { COUNTED_EVERY };
    }

    /// What it [gives back](Member::going) is to be fetched no further from this moment on.
    pub(crate) fn handle_synced(&mut self, now: Duration, synced: Result<SyncGroupResponse, ClientError>) {
        self.end_aside();
        let Some(synced) = self.answered(now, synced) else { return };
        if synced.error != 0 {
            return self.start_over(now, synced.error);
        }
        let Some(shares) = decode_assignment(&synced.assignment) else {
            let violation = "the group's leader shares partitions out in a form that no consumer knows";
            return self.fail(ClientError::Protocol { violation });
        };
        let promised = decode_promised(&synced.assignment).filter(|_| self.handover.is_cooperative);
        self.handover.promised = partitions_of(promised.unwrap_or_default());
        self.times.synced_at = now;
        self.hear(now);
        if self.places.is_empty() {
            self.times.commit_at = now.saturating_add(self.terms.commit_every.unwrap_or(Duration::MAX));
        }
        if !self.is_leaving() {
            // The group has gone on: that is of no more concern when this member leaves.
            self.places.take_forfeited();
        }
        self.phase = Phase::Beginning(self.take_share(now, partitions_of(shares)));
    }

    /// Whether it begins with all of its partitions or with none. After a while it goes without those that nobody leads, as where the only
    /// copy is on a node that is gone: others are not to wait for that.
    pub(crate) fn waits_for_leaders(&self, now: Duration) -> bool {
        now < self.times.synced_at.saturating_add(LED_WITHIN)
    }

    /// Partitions are being read, or could not be found.
    pub(crate) fn handle_begun(&mut self, now: Duration, begun: Result<Vec<Begun>, ClientError>) {
        // Others may have gone astray meanwhile. After a failure all are still to be looked for, whatever begins next.
        let sought = core::mem::take(&mut self.sought).min(self.astray.len());
        let Some(begun) = self.answered(now, begun) else { return };
        self.astray.drain(..sought);
        // Whoever comes next begins there, too: what is written until then would be skipped otherwise.
        self.wants_commit |= begun.iter().any(|begun| begun.committed.is_none());
        begun.into_iter().for_each(|begun| self.places.begin(begun));
        if let Phase::Beginning(partitions) = &mut self.phase {
            self.unheard_of = core::mem::take(partitions);
            self.phase = Phase::Reading;
        }
        self.unheard_of.retain(|partition| self.places.done(partition).is_none());
        // What was not there for so long may not come soon.
        self.times.look_at = now + if self.waits_for_leaders(now) { SOUGHT_EVERY } else { COUNTED_EVERY };
    }

    pub(crate) fn handle_heartbeat(&mut self, now: Duration, heard: Result<GroupResponse, ClientError>) {
        let code = match heard {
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
            Some(code) if is_passing(code) => {
                self.times.heartbeat_at = now + self.jitter.delay(self.times.attempts);
                self.times.attempts += 1;
                if self.is_unheard(now) {
                    self.phase = Phase::Ending { is_lost: true };
                }
            }
            Some(code) => self.lose(code),
            None => self.fail(UNKNOWN_ERROR),
        }
    }

    /// Offsets are committed, or are not. Gives what whoever asked for it is told; nothing while it is tried again.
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
        let told = match outcome {
            Ok(results) => {
                self.times.attempts = 0;
                // Offsets of deleted topics were not sent, so a result does not say which one it is of.
                if let Some(code) = results.into_iter().find_map(GroupErrorCode::from_number) {
                    self.drop_yielded(now, true);
                    Err(self.refusal(code))
                } else {
                    request.offsets.iter().for_each(|offset| self.places.note_committed(offset));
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
                let is_enough =
                    self.commits_until().map_or(self.times.attempts >= LAST_COMMITS_MAX, |end| now >= end);
                let is_in_vain = is_rebalancing || self.is_unheard(now) || is_enough;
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
                self.drop_yielded(now, true);
                Err(error)
            }
        };
        self.note_farewell(told.as_ref().err());
        // More may be done since this was asked for.
        if is_last && (told.is_err() || !self.places.is_behind()) {
            self.go_on();
        }
        Some(told.map_err(ClientError::for_member))
    }

    /// Partitions are read no further; `commits` is what the program says of them in the last moment. Whether they were lost, and with
    /// them records that were given out.
    pub(crate) fn handle_released(&mut self, commits: &[(Partition, Offset)]) -> bool {
        let Phase::Ending { is_lost } = self.phase else { return false };
        if is_lost {
            let has_unfinished = self.places.has_unfinished();
            self.go_on();
            return has_unfinished;
        }
        for (partition, next) in commits {
            self.places.finish_upto(partition, *next);
        }
        if self.places.is_behind() {
            // Heartbeats that failed before are no attempts of this.
            self.times.attempts = 0;
            self.phase = Phase::Committing;
        } else {
            self.go_on();
        }
        // What is not committed by now is read again. Were that a loss, a program that gathers records would fail at each rebalance.
        false
    }

    /// It has left, or nobody knows.
    pub(crate) fn handle_left(&mut self, now: Duration, error: Option<ClientError>) {
        let may_pass = error.as_ref().is_some_and(|error| error.fault() == Fault::Retriable);
        if may_pass && self.commits_until().is_some_and(|end| now < end) {
            return self.back_off(now);
        }
        // A group that is there no more has no members.
        let is_gone = matches!(error, Some(ClientError::Group { code, .. }) if is_end_of_membership(code));
        self.note_farewell(error.as_ref().filter(|_| !is_gone));
        self.id.clear();
        self.phase = if self.is_leaving() { Phase::Over } else { Phase::Resting };
    }

    /// Behind a generation: whatever comes next.
    fn go_on(&mut self) {
        self.places.clear();
        self.astray.clear();
        self.unheard_of.clear();
        self.shared = None;
        self.lacks_topic = false;
        self.given_last = None;
        self.handover.clear();
        self.wants_commit = false;
        self.times.attempts = 0;
        self.phase = if self.failure.is_some() {
            Phase::Over
        } else if self.is_leaving() {
            self.last_phase()
        } else if !self.is_held_up() {
            Phase::Joining
        } else if self.id.is_empty() || self.terms.instance.is_some() {
            Phase::Resting
        } else {
            Phase::Leaving
        };
    }

    pub(super) fn hear(&mut self, now: Duration) {
        self.times.heard_at = now;
        self.times.attempts = 0;
        let is_unsettled = self.handover.is_cooperative && now < self.times.synced_at + HEARTBEAT_EVERY_MAX;
        let every = if is_unsettled { HEARTBEAT_SOON } else { HEARTBEAT_EVERY_MAX };
        self.times.heartbeat_at = now + every.min(self.terms.session_timeout / 3);
    }

    /// The group does not know this member, or has gone on without it.
    pub(super) fn lose(&mut self, code: GroupErrorCode) {
        if code == GroupErrorCode::UnknownMember {
            self.id.clear();
        }
        if matches!(
            code,
            GroupErrorCode::UnknownMember | GroupErrorCode::StaleGeneration | GroupErrorCode::UnknownGroup
        ) {
            self.phase = Phase::Ending { is_lost: true };
        } else {
            self.fail(self.refusal(code));
        }
    }

    /// The group takes it in no further on its way to an assignment.
    fn start_over(&mut self, now: Duration, number: u16) {
        self.phase = Phase::Joining;
        match GroupErrorCode::from_number(number) {
            Some(code @ (GroupErrorCode::UnknownMember | GroupErrorCode::StaleGeneration))
                if self.is_keeping() =>
            {
                return self.lose(code);
            }
            Some(GroupErrorCode::UnknownMember) => self.id.clear(),
            Some(GroupErrorCode::StaleGeneration | GroupErrorCode::Rebalancing) => {}
            Some(code) if is_passing(code) => {}
            Some(code) => return self.fail(self.refusal(code)),
            None => return self.fail(UNKNOWN_ERROR),
        }
        self.back_off(now);
    }

    /// The answer, if there is one; else what to do about that is decided.
    fn answered<T>(&mut self, now: Duration, answer: Result<T, ClientError>) -> Option<T> {
        match answer {
            Ok(answer) => return Some(answer),
            Err(error) if error.fault() == Fault::Retriable => self.back_off(now),
            Err(error) => self.fail(error),
        }
        None
    }

    fn back_off(&mut self, now: Duration) {
        self.times.retry_at = now + self.jitter.delay(self.times.attempts);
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

/// From a broker of later days.
const UNKNOWN_ERROR: ClientError =
    ClientError::Protocol { violation: "an error about groups that this client does not know" };

/// Whether the same request may succeed soon.
pub(super) const fn is_passing(code: GroupErrorCode) -> bool {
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
