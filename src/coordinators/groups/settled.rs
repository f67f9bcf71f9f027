//! What follows when the log has taken something, or has not.

use ringmain_shard::time::Now;

use super::allowance::Allowance;
use super::context::Context;
use super::coordinator::Coordinator;
use super::group::Group;
use super::journal::{Settled, Then};
use super::record::{ConsumerRecord, Record};
use super::{Answer, GroupError, Topics};

/// Records that take effect in one go,
const RECORDS_AT_ONCE: usize = 256;
/// and so many of them in a step.
const RECORDS_A_STEP: usize = 2;

impl Coordinator {
    /// Lets what has become durable take effect, in the order of the log. Behind the first part of something long it goes on when there is
    /// time.
    pub(super) fn settle(&mut self, now: Now) {
        while !self.out.journal.is_settling() && self.settle_next(now) {}
    }

    /// Goes on with something long, and then with what has waited for it.
    pub(super) fn go_on_settling(&mut self, now: Now, topics: &dyn Topics, left: &mut Allowance) {
        while left.is_left() && self.out.journal.is_settling() {
            left.spend(RECORDS_AT_ONCE / RECORDS_A_STEP);
            self.settle_next(now);
        }
        if !self.out.journal.is_settling() {
            for (ticket, request) in core::mem::take(&mut self.behind) {
                self.handle(now, ticket, request, topics);
            }
        }
    }

    /// Whether there was anything.
    fn settle_next(&mut self, now: Now) -> bool {
        let Some(settled) = self.out.journal.poll_settled(RECORDS_AT_ONCE) else { return false };
        let Settled { mut records, transaction, then, result, may_be_stored } = settled;
        let producer = transaction.map(|it| it.holder.producer);
        if result.is_ok() || may_be_stored && producer.is_some() {
            records.iter().for_each(|record| self.pending.note(producer, record));
            transaction.into_iter().for_each(|it| self.pending.note_enrolled(it));
        }
        if producer.is_some() {
            // They count with their marker, which stands behind them if they are stored at all.
            records.clear();
        }
        if may_be_stored {
            records.iter().filter_map(Record::offset_place).for_each(|place| self.doubt(now, place));
        }
        match &result {
            Ok(()) => self.apply_all(now, records),
            Err(_) => records.into_iter().for_each(|record| self.handle_refused(now, record)),
        }
        for then in then {
            self.follow(now, then, &result);
        }
        true
    }

    /// Records stand in the log.
    pub(super) fn apply_all(&mut self, now: Now, records: Vec<Record>) {
        let mut records = records.into_iter().peekable();
        while let Some(record) = records.next() {
            let Record::Offset { group: name, committed, .. } = &record else {
                self.apply(now, record);
                continue;
            };
            // Many come at once for one group, which is looked for once.
            let (name, is_kept) = (name.clone(), committed.is_some());
            let is_alike = |next: &Record| match next {
                Record::Offset { group, committed, .. } => *group == name && committed.is_some() == is_kept,
                _ => false,
            };
            let set = |group: &mut Group, _: &mut Context<'_>| {
                // Also without offsets it is there until somebody deletes it, or the next sweep does.
                group.is_logged |= is_kept;
                let (mut turned, mut next) = (Vec::new(), Some(record));
                while let Some(Record::Offset { topic, partition, committed, .. }) = next {
                    turned.extend(group.offsets.set(&name, topic, partition, committed));
                    next = records.next_if(is_alike);
                }
                turned
            };
            let turned = if is_kept {
                self.with_any_group(now, &name, set)
            } else {
                self.with_group(now, &name, set).unwrap_or_default()
            };
            turned.iter().for_each(|topic| self.readers.set(topic, &name, is_kept));
        }
    }

    /// The same for one that has no offset.
    fn apply(&mut self, now: Now, record: Record) {
        match record {
            Record::Group { group, generation: Some(generation) } => {
                self.with_any_group(now, &group, |group, _| {
                    group.is_logged = true;
                    group.membership.recall(&generation);
                });
            }
            Record::Group { group, generation: None } => {
                self.with_group(now, &group, |group, _| group.is_logged = false);
            }
            Record::Consumer { group, record: ConsumerRecord::Epoch(Some(epoch)) } => {
                self.with_any_group(now, &group, |known, _| known.recall(now.wall, &group, epoch));
            }
            Record::Consumer { group, record: ConsumerRecord::Epoch(None) } => {
                self.with_group(now, &group, |group, _| group.is_logged = false);
            }
            Record::Consumer { .. } | Record::Offset { .. } => {}
        }
    }

    /// The log has not taken a record. Groups of the consumer protocol are ahead of it: they write it again.
    fn handle_refused(&mut self, now: Now, record: Record) {
        let (group, record) = match record {
            Record::Consumer { group, record } => (group, Some(record)),
            Record::Group { group, generation: None } => (group, None),
            Record::Group { .. } | Record::Offset { .. } => return,
        };
        self.with_group(now, &group, |group, _| match (&mut group.consumers, &record) {
            (Some(consumers), Some(record)) => consumers.handle_refused(record),
            (Some(consumers), None) => consumers.forget_log(),
            (None, _) => {}
        });
    }

    /// What follows an append that has ended.
    pub(super) fn follow(&mut self, now: Now, then: Then, result: &Result<(), GroupError>) {
        let result = result.clone();
        match then {
            Then::Nothing => {}
            Then::Commit(ticket, results) => self.answer(ticket, Answer::Commit(result.map(|()| results))),
            Then::DeleteOffsets(ticket, results) => {
                self.answer(ticket, Answer::DeleteOffsets(result.map(|()| results)));
            }
            Then::EndTransaction(ticket, ..) if result == Err(GroupError::NotCoordinator) => {
                self.answer(ticket, Answer::EndTransaction(result));
            }
            Then::EndTransaction(ticket, marker) => {
                self.end_transaction(now, &marker);
                self.answer(ticket, Answer::EndTransaction(Ok(())));
            }
            Then::Delete(ticket) => self.answer(ticket, Answer::Delete(result)),
            Then::Fetch(ticket, fetch) => {
                let offsets = match result {
                    Err(GroupError::NotCoordinator) => Err(GroupError::NotCoordinator),
                    // What the log has refused is written again later, and counts then.
                    _ => self.fetch(&fetch),
                };
                self.answer(ticket, Answer::FetchOffsets(offsets));
            }
            Then::Heard(ticket, heard, refusals) => {
                let result = result.and_then(|()| self.out.journal.check_since(refusals));
                self.answer(ticket, Answer::ConsumerHeartbeat(result.map(|()| heard)));
            }
            Then::Joined(ticket, joined, refusals) => {
                let result = result.and_then(|()| self.out.journal.check_since(refusals));
                self.answer(ticket, Answer::Join(result.map(|()| joined)));
            }
            Then::Removed(ticket, results, refusals) => {
                let result = result.and_then(|()| self.out.journal.check_since(refusals));
                self.answer(ticket, Answer::Leave(result.map(|()| results)));
            }
            Then::Assign { group, generation, assignments } => {
                self.with_group(now, &group, |group, cx| {
                    group.membership.handle_assigned(cx, generation, assignments, result);
                });
            }
            Then::Replace { group, replaced } => {
                self.with_group(now, &group, |group, cx| {
                    group.membership.handle_replaced(cx, replaced, result);
                });
            }
            Then::Topic(change) => {
                if result.is_err() {
                    self.put_off(now, change);
                }
            }
            Then::Restated(place) => {
                if result.is_err() {
                    self.doubt(now, place);
                }
            }
        }
    }
}
