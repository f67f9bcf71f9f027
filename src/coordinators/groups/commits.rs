//! Offset commits. The offsets of a commit are validated in chunks and then logged together.

use std::vec::IntoIter;

use ringmain_base::time::Now;
use ringmain_wire::ids::{PartitionId, TimestampMs};

use super::coordinator::Coordinator;
use super::group::{GROUP_BYTES, Group};
use super::journal::{AppendAction, Entry};
use super::losses::start_by_epochs;
use super::offsets::Offsets;
use super::record::{Record, TEXT_BYTES_MAX};
use super::{
    Caller, CommitOffset, CommitOffsets, Committed, Enrolment, GROUP_BYTES_MAX, GroupError, GroupReply, Loss,
    Name, Request, Ticket, TopicShape, Topics,
};
use ringmain_scheduling::allowance::Allowance;

/// The number of offsets validated in one chunk.
pub(super) const OFFSETS_PER_CHUNK: usize = 256;
/// The number of offsets whose validation counts as one step.
const OFFSETS_PER_STEP: usize = 2;

/// An offset commit in progress.
#[derive(Debug)]
pub(super) struct Commit {
    ticket: Ticket,
    from: Caller,
    group: Name,
    /// The expiry time that the client has requested for the offsets.
    expires: Option<TimestampMs>,
    /// The offsets that are still to be validated.
    offsets: IntoIter<CommitOffset>,
    /// The topic of the previous offset and its lookup result, cached because the next offset often has the same topic.
    last: (String, Option<TopicShape>),
    /// The result and the partition of each offset.
    results: Vec<Result<(), GroupError>>,
    partitions: Vec<Option<PartitionId>>,
    /// The memory that the offsets need beyond what the group already holds.
    growth: usize,
    entry: Entry,
    /// Requests for the group that have arrived since and wait for this commit.
    behind: Vec<(Ticket, Request)>,
}

impl Commit {
    fn new(now: Now, ticket: Ticket, commit: CommitOffsets) -> Self {
        let CommitOffsets { from, retention, offsets } = commit;
        let expires = retention.map(|span| {
            let span = i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
            TimestampMs(now.wall.get().saturating_add(span))
        });
        Self {
            ticket,
            group: Name::from(from.group.as_str()),
            from,
            expires,
            last: (String::new(), None),
            results: Vec::with_capacity(offsets.len()),
            partitions: Vec::with_capacity(offsets.len()),
            growth: 0,
            entry: Entry::default(),
            behind: Vec::new(),
            offsets: offsets.into_iter(),
        }
    }
}

impl Coordinator {
    pub(super) fn commit(
        &mut self,
        now: Now,
        ticket: Ticket,
        commit: CommitOffsets,
        transaction: Option<Enrolment>,
        topics: &dyn Topics,
    ) {
        if commit.from.group.len() > TEXT_BYTES_MAX {
            return self.respond(ticket, GroupReply::Commit(Err(GroupError::InvalidName)));
        }
        let mut commit = Commit::new(now, ticket, commit);
        commit.entry.transaction = transaction;
        self.validate_offset_chunk(now, &mut commit, topics);
        if commit.offsets.len() > 0 {
            self.commits.push_back(commit);
        } else if let Err(error) = self.finish_commit(now, commit) {
            self.respond(ticket, GroupReply::Commit(Err(error)));
        }
    }

    /// Validates the next chunk of the next large commit.
    pub(super) fn continue_commit(&mut self, now: Now, topics: &dyn Topics, left: &mut Allowance) {
        let Some(mut commit) = self.commits.pop_front() else { return };
        left.spend(OFFSETS_PER_CHUNK / OFFSETS_PER_STEP);
        self.validate_offset_chunk(now, &mut commit, topics);
        if commit.offsets.len() > 0 {
            self.commits.push_back(commit);
            return;
        }
        let (ticket, behind) = (commit.ticket, core::mem::take(&mut commit.behind));
        if let Err(error) = self.finish_commit(now, commit) {
            self.respond(ticket, GroupReply::Commit(Err(error)));
        }
        for (ticket, request) in behind {
            self.handle(now, ticket, request, topics);
        }
    }

    /// Queues a request behind an unfinished commit of its group, to preserve their order. Returns the request if there is no such commit.
    pub(super) fn wait_for_commit(&mut self, ticket: Ticket, request: Request) -> Option<Request> {
        let mut commits = self.commits.iter_mut();
        match commits.find(|commit| request.group() == Some(&*commit.group)) {
            Some(commit) => commit.behind.push((ticket, request)),
            None => return Some(request),
        }
        None
    }

    /// Rejects unlogged commits and the requests that wait for them: those with an offset of the topic `of`, or all if it is `None`.
    pub(super) fn refuse_commits(&mut self, of: Option<&str>, error: &GroupError) {
        let commits = core::mem::take(&mut self.commits).into_iter();
        let is_affected = |commit: &Commit| of.is_none_or(|topic| commit.entry.has_offset_of(topic));
        let (refused, others): (Vec<Commit>, Vec<Commit>) = commits.partition(is_affected);
        self.commits = others.into();
        for commit in refused {
            self.respond(commit.ticket, GroupReply::Commit(Err(error.clone())));
            for (ticket, request) in commit.behind {
                self.respond(ticket, request.refuse(error.clone()));
            }
        }
    }

    /// Validates the next chunk of offsets against the current state.
    fn validate_offset_chunk(&self, now: Now, commit: &mut Commit, topics: &dyn Topics) {
        let (nothing, group) = (Offsets::default(), self.groups.get(&commit.group));
        let held = group.map_or(&nothing, |group| &group.offsets);
        for offset in commit.offsets.by_ref().take(OFFSETS_PER_CHUNK) {
            let (last, found) = &mut commit.last;
            if found.is_none() || *last != offset.topic {
                *found = topics.find(&offset.topic);
                last.clone_from(&offset.topic);
            }
            commit.growth += held.growth(&commit.group, &offset);
            commit.partitions.push(found.map(|shape| PartitionId::new(shape.id, offset.partition)));
            let CommitOffset { topic, partition, offset, leader_epoch, metadata } = offset;
            commit.results.push(match found.filter(|shape| partition.get() < shape.partitions) {
                None => Err(GroupError::UnknownPartition),
                Some(_) if !self.settings.accepts_metadata(&metadata) => Err(GroupError::MetadataTooLarge),
                Some(shape) => {
                    let topic_id = (!self.may_lack_topics).then_some(shape.id);
                    let expires = commit.expires;
                    let before =
                        held.get(&topic, partition).filter(|it| it.topic_id.is_none_or(|id| id == shape.id));
                    let epochs = before.map(|it| it.leader_epoch).into_iter().chain([leader_epoch]);
                    let start = start_by_epochs(epochs, PartitionId::new(shape.id, partition), topics);
                    let before =
                        self.commit_before(&commit.group, (topic.as_str(), partition), before, start);
                    let loss = Loss::after_commit(before, offset, start);
                    let committed =
                        Committed { offset, leader_epoch, metadata, at: now.wall, expires, topic_id, loss };
                    let group = commit.group.clone();
                    commit.entry.push(Record::Offset { group, topic, partition, committed: Some(committed) });
                    Ok(())
                }
            });
        }
    }

    /// Logs all valid offsets, if the client is allowed to commit for the group.
    fn finish_commit(&mut self, now: Now, commit: Commit) -> Result<(), GroupError> {
        let Commit { ticket, from, group: name, results, partitions, mut growth, entry, .. } = commit;
        let checked = self.with_group(now, &name, |group, cx| {
            let checked = match group.check_commit(cx, &from, partitions.into_iter()) {
                // Older producers do not know which member they commit for. During a rebalance, the new owner of a partition waits for the
                // transaction.
                Err(_) if entry.transaction.is_some() && from.generation < 0 && from.member.is_empty() => {
                    Ok(())
                }
                Err(GroupError::Rebalancing) if entry.transaction.is_some() => Ok(()),
                checked => checked,
            };
            if checked.is_ok() && from.generation >= 0 {
                group.log_membership(cx, &name);
            }
            checked
        });
        let held = match checked {
            Some(checked) => {
                checked?;
                self.groups.get(&name).map_or(0, Group::logged_bytes)
            }
            // A client that is not a member may commit offsets under a group's name, which creates the group.
            None if from.generation < 0 => 0,
            None => return Err(GroupError::UnknownGroup),
        };
        if !self.groups.contains_key(&name) {
            growth += GROUP_BYTES + name.len();
        }
        if growth > 0 && held + growth > GROUP_BYTES_MAX {
            // Retrying would never help.
            return Err(GroupError::TooLarge);
        }
        if growth > self.free_bytes {
            return Err(GroupError::Full);
        }
        self.write_entry(now, entry, AppendAction::Commit(ticket, results));
        Ok(())
    }
}
