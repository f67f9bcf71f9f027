//! Tracks the records that a coordinator appends to its log, and the actions to run when they are durable or have failed.
//!
//! Records accumulate until they are handed to the log as a batch. Whatever the results and the order in which they arrive, records take
//! effect in log order.
//!
//! Offsets count only once they are stored. Membership does not wait for a full disk: members get their partitions anyway, and the refused
//! records are logged again ahead of their next commit. A coordinator that lacks those records has the members rejoin at the stored offsets.

use std::collections::VecDeque;

use bytes::Bytes;
pub use ringmain_metadata::offsets_topic::BATCH_BYTES_MAX;
use ringmain_wire::batch::{BatchBuilder, Codec, CoordinatorPosition, Marker, NO_PRODUCER_SEQUENCE};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::TimestampMs;

use super::record::{LOSS_HEADER, Record, TOPIC_ID_HEADER};
use super::retention::PendingChange;
use super::uncertain_offsets::GroupOffsetKey;
use super::{ConsumerHeard, Enrolment, FetchOffsets, GroupError, Joined, Name, Ticket};

/// The sequence number of a coordinator's append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendNumber(pub u64);

/// A batch for the coordinator's partition of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// Identifies the append when its result is reported.
    pub number: AppendNumber,
    /// The batch, with offsets from 0.
    pub batch: Bytes,
    /// For a transactional batch: the position at which the transaction coordinator added this partition to the transaction.
    pub enrolled: Option<CoordinatorPosition>,
}

/// Records accumulate up to this many bytes per batch; further ones go into the next batch.
const BATCH_TARGET_BYTES: usize = 256 * 1024;

/// The action to run when an append completes.
#[derive(Debug)]
pub(super) enum AppendAction {
    /// No request is waiting.
    Nothing,
    /// Respond to a commit, with a result for each offset.
    Commit(Ticket, Vec<Result<(), GroupError>>),
    /// Respond to a deletion of offsets, with a result for each partition.
    DeleteOffsets(Ticket, Vec<Result<(), GroupError>>),
    /// Apply the end of a transaction.
    EndTransaction(Ticket, Marker),
    /// Respond to the deletion of a group.
    Delete(Ticket),
    /// Respond to an offset fetch, once topic changes have been applied to the offsets. Like `Heard`, it fails if any append does.
    Fetch(Ticket, FetchOffsets, super::offsets::Corrections, FailureCount),
    /// Hand out a generation's assignments. The leader's id distinguishes the generation from one with the same number in an earlier group
    /// of the same name.
    Assign { group: Name, generation: (i32, Option<Name>), assignments: SortedMap<Name, Bytes> },
    /// Let a static member continue under a new id.
    Replace { group: Name, replaced: Replaced },
    /// Respond to a consumer protocol heartbeat. Succeeds only if all appends that were in flight have been stored, or have lacked disk space.
    Heard(Ticket, ConsumerHeard, FailureCount),
    /// Like `Heard`, for a classic protocol member that has joined a group in which the coordinator assigns.
    Joined(Ticket, Joined, FailureCount),
    /// Like `Heard`, for the removal of consumer protocol members, with a result for each.
    Removed(Ticket, Vec<Result<(), GroupError>>, FailureCount),
    /// Complete a topic change. If the append fails, the change is logged again later.
    Topic(PendingChange),
    /// Complete the rewrite of an uncertain offset, which supersedes any other value in the log. If the append fails, it is retried later.
    OffsetRewritten(GroupOffsetKey),
}

impl AppendAction {
    /// Returns whether this only tells members of their membership, and so goes ahead on a full disk.
    pub(super) const fn is_for_membership(&self) -> bool {
        matches!(
            self,
            Self::Assign { .. }
                | Self::Replace { .. }
                | Self::Heard(..)
                | Self::Joined(..)
                | Self::Removed(..)
        )
    }
}

/// The numbers of failed appends at the time when an action was queued behind all appends in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FailureCount {
    disk_full: u64,
    others: u64,
}

/// A static member that has rejoined.
#[derive(Debug)]
pub(super) struct Replaced {
    /// The member's new id.
    pub(super) member: Name,
    /// The previous leader.
    pub(super) previous_leader: Option<Name>,
    /// Whether the member supports being the leader without computing an assignment.
    pub(super) can_skip_assignment: bool,
}

/// A completed append, or a part of one.
#[derive(Debug)]
pub(super) struct Settled {
    pub(super) records: Vec<Record>,
    /// The transaction that the records belong to, if any.
    pub(super) transaction: Option<Enrolment>,
    /// The actions to run. Only the last part has any.
    pub(super) then: Vec<AppendAction>,
    pub(super) result: Result<(), GroupError>,
    /// Whether the log may have the records even though `result` is an error.
    pub(super) may_be_stored: bool,
    /// Whether the log has refused the records for lack of disk space.
    pub(super) is_disk_full: bool,
}

/// Records that are appended together.
#[derive(Debug, Default)]
pub(super) struct Entry {
    records: Vec<Record>,
    /// The encoded keys and values of the records.
    encoded: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// An upper bound on the records' size in a batch.
    bytes: usize,
    /// The transaction that the records belong to, if any.
    pub(super) transaction: Option<Enrolment>,
}

impl Entry {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn has_offset_of(&self, of: &str) -> bool {
        let is_of = |record: &Record| matches!(record, Record::Offset { topic, .. } if topic == of);
        self.records.iter().any(is_of)
    }

    pub(super) fn push(&mut self, record: Record) {
        let (key, value) = record.encode();
        self.bytes += record_bytes(&key, value.as_deref());
        self.encoded.push((key, value));
        self.records.push(record);
    }
}

impl From<Vec<Record>> for Entry {
    fn from(records: Vec<Record>) -> Self {
        let encoded = Vec::from_iter(records.iter().map(Record::encode));
        let bytes = encoded.iter().map(|(key, value)| record_bytes(key, value.as_deref())).sum();
        Self { records, encoded, bytes, transaction: None }
    }
}

#[derive(Debug)]
struct OpenBatch {
    builder: BatchBuilder,
    transaction: Option<Enrolment>,
    records: Vec<Record>,
    then: Vec<AppendAction>,
}

#[derive(Debug)]
struct InFlight {
    number: AppendNumber,
    transaction: Option<Enrolment>,
    records: VecDeque<Record>,
    then: Vec<AppendAction>,
    result: Option<Result<(), GroupError>>,
    may_be_stored: bool,
    is_disk_full: bool,
}

/// All records that are queued or in flight to the log.
#[derive(Debug, Default)]
pub(super) struct Journal {
    refused: VecDeque<AppendAction>,
    open_batches: VecDeque<OpenBatch>,
    in_flight: VecDeque<InFlight>,
    /// The oldest append has been applied only in part.
    is_partly_applied: bool,
    /// The number of queued or in-flight records of each group.
    pending_by_group: SortedMap<Name, usize>,
    next: u64,
    failure_count: FailureCount,
}

impl Journal {
    /// Queues records to be appended atomically. Fails like an append if they do not fit into one batch.
    pub(super) fn push(&mut self, at: TimestampMs, records: Vec<Record>, then: AppendAction) {
        self.push_entry(at, records.into(), then);
    }

    /// Like `push`, for records that are already encoded.
    pub(super) fn push_entry(&mut self, at: TimestampMs, entry: Entry, then: AppendAction) {
        let Entry { records, encoded, bytes, transaction } = entry;
        if bytes > BATCH_BYTES_MAX - BATCH_OVERHEAD_BYTES {
            self.refused.push_back(then);
            return;
        }
        let has_room = |last: &OpenBatch| {
            last.transaction.or(transaction).is_none()
                && last.builder.size_estimate_bytes() + bytes <= BATCH_TARGET_BYTES
        };
        if !self.open_batches.back().is_some_and(has_room) {
            let mut builder = BatchBuilder::new(Codec::None);
            if let Some(Enrolment { holder, .. }) = transaction {
                builder.set_producer(holder.producer, holder.epoch, NO_PRODUCER_SEQUENCE);
                builder.set_transactional();
            }
            self.open_batches.push_back(OpenBatch {
                builder,
                transaction,
                records: Vec::new(),
                then: Vec::new(),
            });
        }
        let last = self.open_batches.back_mut().expect("there is one");
        for (record, (key, value)) in records.iter().zip(&encoded) {
            let topic_id = record.topic_id();
            let header = topic_id.as_ref().map(|id| (TOPIC_ID_HEADER, Some(&id.0[..])));
            match record.loss_header() {
                None => last.builder.append(at, Some(key), value.as_deref(), header.as_slice()),
                Some(loss) => {
                    let headers = Vec::from_iter(header.into_iter().chain([(LOSS_HEADER, Some(&loss[..]))]));
                    last.builder.append(at, Some(key), value.as_deref(), &headers);
                }
            }
        }
        for of_one_group in records.chunk_by(|one, next| one.group() == next.group()) {
            *self.pending_by_group.entry(of_one_group[0].group().clone()).or_default() += of_one_group.len();
        }
        // A large entry has a batch to itself, and copying it would fault in megabytes.
        if last.records.is_empty() {
            last.records = records;
        } else {
            last.records.extend(records);
        }
        last.then.push(then);
    }

    /// Queues `then` to run once all appends in flight have completed. Returns it if there are none.
    pub(super) fn push_after_appends(&mut self, then: AppendAction) -> Option<AppendAction> {
        let open_batches = self.open_batches.back_mut().map(|last| &mut last.then);
        let last = open_batches.or(self.in_flight.back_mut().map(|last| &mut last.then));
        match last {
            Some(last) => last.push(then),
            None => return Some(then),
        }
        None
    }

    /// Returns the number of failed appends so far, to save with an action that is queued behind all appends in flight.
    pub(super) fn failure_count(&self) -> FailureCount {
        self.failure_count
    }

    /// Checks that no append has failed since `then` was taken. Call this once those appends have completed.
    pub(super) fn check_no_failure_since(&self, then: FailureCount) -> Result<(), GroupError> {
        if then == self.failure_count { Ok(()) } else { Err(GroupError::Unavailable) }
    }

    /// Like `check_no_failure_since`, but disregards the appends that have lacked disk space.
    pub(super) fn check_membership_since(&self, then: FailureCount) -> Result<(), GroupError> {
        self.check_no_failure_since(FailureCount { disk_full: self.failure_count.disk_full, ..then })
    }

    /// Returns the next batch to append to the log.
    pub(super) fn poll_append(&mut self) -> Option<Append> {
        let OpenBatch { builder, transaction, records, then } = self.open_batches.pop_front()?;
        let batch = builder.finish().expect("a batch has records, and far less than 2 GiB");
        let number = AppendNumber(self.next);
        self.next += 1;
        let (records, result) = (records.into(), None);
        self.in_flight.push_back(InFlight {
            number,
            transaction,
            records,
            then,
            result,
            may_be_stored: false,
            is_disk_full: false,
        });
        Some(Append { number, batch, enrolled: transaction.map(|it| it.enrolled) })
    }

    /// Records that a batch is durable or has failed.
    pub(super) fn handle_appended(&mut self, number: AppendNumber, result: Result<(), GroupError>) {
        self.in_flight(number).result = Some(result);
    }

    /// Records that an append has timed out. The batch may still become durable.
    pub(super) fn handle_timed_out(&mut self, number: AppendNumber) {
        let append = self.in_flight(number);
        (append.result, append.may_be_stored) = (Some(Err(GroupError::Unavailable)), true);
    }

    /// Records that the log has refused a batch for lack of disk space.
    pub(super) fn handle_disk_full(&mut self, number: AppendNumber) {
        let append = self.in_flight(number);
        (append.result, append.is_disk_full) = (Some(Err(GroupError::Unavailable)), true);
    }

    fn in_flight(&mut self, number: AppendNumber) -> &mut InFlight {
        let mut waiting = self.in_flight.iter_mut();
        waiting.find(|append| append.number == number).expect("only what was given out comes back")
    }

    /// Returns whether an append has been applied only in part. Its groups must not be observed in that state.
    pub(super) fn is_partly_applied(&self) -> bool {
        self.is_partly_applied
    }

    /// Returns the oldest append if it has completed. One with more than `records_max` records is returned in parts.
    pub(super) fn poll_completed(&mut self, records_max: usize) -> Option<Settled> {
        if let Some(then) = self.refused.pop_front() {
            return Some(Settled {
                records: Vec::new(),
                transaction: None,
                then: vec![then],
                result: Err(GroupError::TooLarge),
                may_be_stored: false,
                is_disk_full: false,
            });
        }
        let append = self.in_flight.front_mut()?;
        let result = append.result.clone()?;
        let InFlight { may_be_stored, is_disk_full, transaction, .. } = *append;
        self.is_partly_applied = append.records.len() > records_max;
        let (records, then): (Vec<Record>, Vec<AppendAction>) = if self.is_partly_applied {
            (append.records.drain(..records_max).collect(), Vec::new())
        } else {
            self.failure_count.disk_full += u64::from(is_disk_full);
            self.failure_count.others += u64::from(result.is_err() && !is_disk_full);
            self.in_flight.pop_front().map(|append| (append.records.into(), append.then))?
        };
        for of_one_group in records.chunk_by(|one, next| one.group() == next.group()) {
            let group = of_one_group[0].group();
            let pending_by_group =
                self.pending_by_group.get_mut(group).expect("it was counted when it was written down");
            *pending_by_group -= of_one_group.len();
            if *pending_by_group == 0 {
                self.pending_by_group.remove(group);
            }
        }
        Some(Settled { records, transaction, then, result, may_be_stored, is_disk_full })
    }

    /// Returns the number of queued or in-flight records.
    pub(super) fn unapplied_count(&self) -> usize {
        let open_batches = self.open_batches.iter().map(|open_batches| open_batches.records.len());
        self.in_flight.iter().map(|append| append.records.len()).chain(open_batches).sum()
    }

    /// Returns whether a group has any queued or in-flight records.
    pub(super) fn has_pending_for(&self, group: &str) -> bool {
        self.pending_by_group.contains_key(group)
    }

    /// Returns whether the records of any topic change are queued or in flight.
    pub(super) fn has_topic_change(&self) -> bool {
        let queued = self.open_batches.iter().flat_map(|batch| &batch.then);
        let mut actions = self.in_flight.iter().flat_map(|append| &append.then).chain(queued);
        actions.any(|action| matches!(action, AppendAction::Topic(_)))
    }

    /// Returns a group's records that have not been applied yet.
    pub(super) fn unapplied_of(&self, group: &str) -> impl Iterator<Item = &Record> {
        let unsettled = self.has_pending_for(group).then(|| self.unsettled());
        unsettled.into_iter().flatten().filter(move |record| &**record.group() == group)
    }

    /// Returns all records that have not been applied yet, in log order, each with whether it is transactional.
    pub(super) fn unapplied(&self) -> impl Iterator<Item = (&Record, bool)> {
        let in_flight = self
            .in_flight
            .iter()
            .flat_map(|append| append.records.iter().map(|record| (record, append.transaction.is_some())));
        let queued = self
            .open_batches
            .iter()
            .flat_map(|batch| batch.records.iter().map(|record| (record, batch.transaction.is_some())));
        in_flight.chain(queued)
    }

    /// Returns all records that have not been applied yet.
    pub(super) fn unsettled(&self) -> impl Iterator<Item = &Record> {
        self.unapplied().map(|(record, _)| record)
    }

    /// Returns the transactional records that have not been applied yet.
    pub(super) fn unapplied_transactional(&self) -> impl Iterator<Item = &Record> {
        let open_batches = self.open_batches.iter().filter(|open_batches| open_batches.transaction.is_some());
        let in_flight = self.in_flight.iter().filter(|append| append.transaction.is_some());
        in_flight
            .flat_map(|append| &append.records)
            .chain(open_batches.flat_map(|open_batches| &open_batches.records))
    }

    /// Abandons all unapplied appends, whose results will never be handled, and returns their actions.
    pub(super) fn abandon(&mut self) -> Vec<AppendAction> {
        self.pending_by_group.clear();
        self.is_partly_applied = false;
        let open_batches = self.open_batches.drain(..).flat_map(|open_batches| open_batches.then);
        let in_flight = self.in_flight.drain(..).flat_map(|append| append.then);
        self.refused.drain(..).chain(in_flight).chain(open_batches).collect()
    }
}

/// The size of a batch header, plus a margin for its length fields.
const BATCH_OVERHEAD_BYTES: usize = 1024;

/// Returns an upper bound on a record's size in a batch: key, value, their lengths, the other fields and a topic id.
fn record_bytes(key: &[u8], value: Option<&[u8]>) -> usize {
    key.len() + value.map_or(0, <[u8]>::len) + 64
}
