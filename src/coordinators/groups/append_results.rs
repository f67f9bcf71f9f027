//! Applies completed appends, successful or failed, and runs the actions that wait for them.

use ringmain_base::time::Now;

use super::context::Context;
use super::coordinator::Coordinator;
use super::group::Group;
use super::journal::{AppendAction, Settled};
use super::record::{ConsumerRecord, Record};
use super::{GroupError, GroupReply, Topics};
use ringmain_scheduling::allowance::Allowance;

/// The number of records applied in one chunk.
const RECORDS_PER_CHUNK: usize = 256;
/// The number of records whose application counts as one step.
const RECORDS_PER_STEP: usize = 2;

impl Coordinator {
    /// Applies completed appends in log order. Of a large append only the first chunk is applied; the rest follows when there is time.
    pub(super) fn settle(&mut self, now: Now) {
        while !self.out.journal.is_partly_applied() && self.apply_next(now) {}
    }

    /// Continues applying a large append, then handles the requests that have waited for it.
    pub(super) fn continue_applying_append(&mut self, now: Now, topics: &dyn Topics, left: &mut Allowance) {
        while left.is_left() && self.out.journal.is_partly_applied() {
            left.spend(RECORDS_PER_CHUNK / RECORDS_PER_STEP);
            self.apply_next(now);
        }
        if !self.out.journal.is_partly_applied() {
            for (ticket, request) in core::mem::take(&mut self.behind) {
                self.handle(now, ticket, request, topics);
            }
        }
    }

    /// Applies the next completed append or chunk. Returns whether there was one.
    fn apply_next(&mut self, now: Now) -> bool {
        let Some(settled) = self.out.journal.poll_completed(RECORDS_PER_CHUNK) else { return false };
        let Settled { mut records, transaction, then, result, may_be_stored, is_disk_full } = settled;
        let producer = transaction.map(|it| it.holder.producer);
        if result.is_ok() || may_be_stored && producer.is_some() {
            records.iter().for_each(|record| self.pending.note(producer, record));
            transaction.into_iter().for_each(|it| self.pending.note_enrolled(it));
        }
        if producer.is_some() {
            // Transactional records take effect with their marker, which follows them if they were stored at all.
            records.clear();
        }
        if may_be_stored {
            records.iter().filter_map(Record::group_offset_key).for_each(|key| self.mark_uncertain(now, key));
        }
        match &result {
            Ok(()) => self.apply_all(now, records),
            Err(_) => records.into_iter().for_each(|record| self.handle_refused(now, record, is_disk_full)),
        }
        for then in then {
            let result = if is_disk_full && then.is_for_membership() { Ok(()) } else { result.clone() };
            self.run_action(now, then, &result);
        }
        true
    }

    /// Applies records that are stored in the log.
    pub(super) fn apply_all(&mut self, now: Now, records: Vec<Record>) {
        let mut records = records.into_iter().peekable();
        while let Some(record) = records.next() {
            let Record::Offset { group: name, committed, .. } = &record else {
                self.apply(now, record);
                continue;
            };
            // Consecutive offsets often belong to one group, so look it up only once.
            let (name, is_kept) = (name.clone(), committed.is_some());
            let is_alike = |next: &Record| match next {
                Record::Offset { group, committed, .. } => *group == name && committed.is_some() == is_kept,
                _ => false,
            };
            let set = |group: &mut Group, _: &mut Context<'_>| {
                // Even without offsets, the group exists until it is deleted by a client or by the next sweep.
                group.is_logged |= is_kept;
                let (mut changed_topics, mut next) = (Vec::new(), Some(record));
                while let Some(Record::Offset { topic, partition, committed, .. }) = next {
                    changed_topics.extend(group.offsets.set(&name, topic, partition, committed));
                    next = records.next_if(is_alike);
                }
                changed_topics
            };
            let changed_topics = if is_kept {
                self.with_any_group(now, &name, set)
            } else {
                self.with_group(now, &name, set).unwrap_or_default()
            };
            changed_topics.iter().for_each(|topic| self.readers.set(topic, &name, is_kept));
            if is_kept
                && !changed_topics.is_empty()
                && self.groups.get(&name).is_some_and(Group::has_consumers)
            {
                self.end_lookups.note(&name);
            }
        }
    }

    /// Applies a stored record other than an offset.
    fn apply(&mut self, now: Now, record: Record) {
        match record {
            Record::Group { group, generation: Some(generation) } => {
                self.with_any_group(now, &group, |group, _| {
                    group.is_logged = true;
                    group.membership.recall(&generation);
                    group.membership.unlogged = None;
                });
            }
            Record::Group { group, generation: None } => {
                self.with_group(now, &group, |group, _| {
                    group.is_logged = false;
                    group.membership.unlogged = None;
                });
            }
            Record::Consumer { group, record: ConsumerRecord::Epoch(Some(epoch)) } => {
                self.with_any_group(now, &group, |known, _| known.recall(now.wall, &group, epoch));
            }
            Record::Consumer { group, record: ConsumerRecord::Epoch(None) } => {
                self.with_group(now, &group, |group, _| group.is_logged = false);
            }
            Record::Share { group, record } => self.shares.handle_committed(&group, record),
            Record::Consumer { .. } | Record::Offset { .. } => {}
        }
    }

    /// Handles a record whose append failed. A group that is ahead of the log writes it again.
    fn handle_refused(&mut self, now: Now, record: Record, is_disk_full: bool) {
        let (group, record) = match record {
            Record::Group { group, generation: Some(generation) } if is_disk_full => {
                self.with_group(now, &group, |group, _| {
                    group.membership.unlogged = Some(Box::new(generation));
                });
                return;
            }
            Record::Consumer { group, record } => (group, Some(record)),
            Record::Group { group, generation: None } => (group, None),
            Record::Share { group, record } => return self.shares.handle_refused(&group, &record),
            Record::Group { .. } | Record::Offset { .. } => return,
        };
        self.with_group(now, &group, |group, _| match (&mut group.consumers, &record) {
            (Some(consumers), Some(record)) => consumers.handle_refused(record),
            (Some(consumers), None) => consumers.forget_log(),
            (None, _) => {}
        });
    }

    /// Runs the action that was waiting for a completed append.
    pub(super) fn run_action(&mut self, now: Now, then: AppendAction, result: &Result<(), GroupError>) {
        let result = result.clone();
        match then {
            AppendAction::Nothing => {}
            AppendAction::Commit(ticket, results) => {
                self.respond(ticket, GroupReply::Commit(result.map(|()| results)));
            }
            AppendAction::DeleteOffsets(ticket, results) => {
                self.respond(ticket, GroupReply::DeleteOffsets(result.map(|()| results)));
            }
            AppendAction::EndTransaction(ticket, ..) if result == Err(GroupError::NotCoordinator) => {
                self.respond(ticket, GroupReply::EndTransaction(result));
            }
            AppendAction::EndTransaction(ticket, marker) => {
                self.end_transaction(now, &marker);
                self.respond(ticket, GroupReply::EndTransaction(Ok(())));
            }
            AppendAction::Delete(ticket) => self.respond(ticket, GroupReply::Delete(result)),
            AppendAction::Fetch(ticket, fetch, corrections, failures) => {
                let result = match result {
                    Err(GroupError::NotCoordinator) => Err(GroupError::NotCoordinator),
                    _ => self.out.journal.check_no_failure_since(failures),
                };
                let offsets = result.and_then(|()| self.fetch(&fetch, &corrections));
                self.respond(ticket, GroupReply::FetchOffsets(offsets));
            }
            AppendAction::Heard(ticket, heard, refusals) => {
                let result = result.and_then(|()| self.out.journal.check_membership_since(refusals));
                self.respond(ticket, GroupReply::ConsumerHeartbeat(result.map(|()| heard)));
            }
            AppendAction::Joined(ticket, joined, refusals) => {
                let result = result.and_then(|()| self.out.journal.check_membership_since(refusals));
                self.respond(ticket, GroupReply::Join(result.map(|()| joined)));
            }
            AppendAction::Removed(ticket, results, refusals) => {
                let result = result.and_then(|()| self.out.journal.check_membership_since(refusals));
                self.respond(ticket, GroupReply::Leave(result.map(|()| results)));
            }
            AppendAction::Assign { group, generation, assignments } => {
                self.with_group(now, &group, |group, cx| {
                    group.membership.handle_assigned(cx, generation, assignments, result);
                });
            }
            AppendAction::Replace { group, replaced } => {
                self.with_group(now, &group, |group, cx| {
                    group.membership.handle_replaced(cx, replaced, result);
                });
            }
            AppendAction::Topic(change) => {
                if result.is_err() {
                    self.schedule_retry(now, change);
                }
            }
            AppendAction::OffsetRewritten(key) => {
                if result.is_err() {
                    self.mark_uncertain(now, key);
                }
            }
        }
    }
}
