//! What a coordinator writes into its log, and what follows when that is durable, or when it failed.
//!
//! Records gather until the log is given a batch of them. Whatever the log says and when, they take effect in the order in
//! which they stand there.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
pub use ringmain_metadata::offsets_topic::BATCH_BYTES_MAX;
use ringmain_wire::batch::{BatchBuilder, Codec, CoordinatorPosition, Marker, NO_PRODUCER_SEQUENCE};
use ringmain_wire::ids::TimestampMs;

use super::doubts::OffsetPlace;
use super::record::{Record, TOPIC_ID_HEADER};
use super::retention::PendingChange;
use super::{ConsumerHeard, Enrolment, FetchOffsets, GroupError, Joined, Name, Ticket};

/// Numbers what a coordinator has given to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendNumber(pub u64);

/// A batch for the coordinator's partition of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// To be named when it is durable, or when it failed.
    pub number: AppendNumber,
    /// The batch, with offsets from 0.
    pub batch: Bytes,
    /// Of one that belongs to a transaction: where its coordinator has said that the partition does.
    pub enrolled: Option<CoordinatorPosition>,
}

/// Records gather up to this many bytes; more go into the next batch.
const GATHERED_BYTES: usize = 256 * 1024;

/// What follows an append.
#[derive(Debug)]
pub(super) enum Then {
    /// Nobody waits for it.
    Nothing,
    /// Offsets are kept: results for each that was to be.
    Commit(Ticket, Vec<Result<(), GroupError>>),
    /// The same for offsets to be forgotten.
    DeleteOffsets(Ticket, Vec<Result<(), GroupError>>),
    /// A transaction has ended.
    EndTransaction(Ticket, Marker),
    /// A group is gone.
    Delete(Ticket),
    /// What topics have gone through counts for offsets that somebody asks for.
    Fetch(Ticket, FetchOffsets),
    /// A generation has its assignments. Its leader tells it from one of the same number, in a group of the same name that was there
    /// before.
    Assign { group: Name, generation: (i32, Option<Name>), assignments: BTreeMap<Name, Bytes> },
    /// A static member goes on under another id.
    Replace { group: Name, replaced: Replaced },
    /// A member of the consumer protocol has been heard. Counts if all was stored that was on its way.
    Heard(Ticket, ConsumerHeard, Refusals),
    /// The same for one of the classic protocol that has joined where the coordinator assigns.
    Joined(Ticket, Joined, Refusals),
    /// The same for members of the consumer protocol that were removed: a result for each.
    Removed(Ticket, Vec<Result<(), GroupError>>, Refusals),
    /// A topic has changed; if this fails it is to be written down later.
    Topic(PendingChange),
    /// What members are told of an offset stands behind whatever else the log may have of it; if not, it is to be written down later.
    Restated(OffsetPlace),
}

/// How many batches the log had not taken when something was put behind all that was on its way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Refusals(u64);

/// A static member that came back.
#[derive(Debug)]
pub(super) struct Replaced {
    /// Its new id.
    pub(super) member: Name,
    /// Who led before.
    pub(super) leader_before: Option<Name>,
    /// Whether it understands that it leads and has nothing to assign.
    pub(super) can_skip_assignment: bool,
}

/// An append whose outcome is known, or a part of it.
#[derive(Debug)]
pub(super) struct Settled {
    pub(super) records: Vec<Record>,
    /// To which transaction they belong, if to any.
    pub(super) transaction: Option<Enrolment>,
    /// Comes with the last part.
    pub(super) then: Vec<Then>,
    pub(super) result: Result<(), GroupError>,
    /// Whether the log may have the records though that is an error.
    pub(super) may_be_stored: bool,
}

/// Records that are written down together.
#[derive(Debug, Default)]
pub(super) struct Entry {
    records: Vec<Record>,
    /// Their keys and values.
    encoded: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// What they take in a batch at most.
    bytes: usize,
    /// The transaction that they belong to, if any.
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

impl FromIterator<Record> for Entry {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let mut entry = Self::default();
        records.into_iter().for_each(|record| entry.push(record));
        entry
    }
}

#[derive(Debug)]
struct Gathering {
    builder: BatchBuilder,
    transaction: Option<Enrolment>,
    records: Vec<Record>,
    then: Vec<Then>,
}

#[derive(Debug)]
struct InFlight {
    number: AppendNumber,
    transaction: Option<Enrolment>,
    records: VecDeque<Record>,
    then: Vec<Then>,
    result: Option<Result<(), GroupError>>,
    may_be_stored: bool,
}

/// All that is on its way into the log.
#[derive(Debug, Default)]
pub(super) struct Journal {
    refused: VecDeque<Then>,
    gathering: VecDeque<Gathering>,
    in_flight: VecDeque<InFlight>,
    /// A part of the oldest append has taken effect.
    is_settling: bool,
    /// How many records of a group are on their way.
    coming: BTreeMap<Name, usize>,
    next: u64,
    refusals: Refusals,
}

impl Journal {
    /// Writes records down, all or none of them. Fails like an append if they are more than one batch holds.
    pub(super) fn push(&mut self, at: TimestampMs, records: Vec<Record>, then: Then) {
        self.push_entry(at, records.into_iter().collect(), then);
    }

    /// The same.
    pub(super) fn push_entry(&mut self, at: TimestampMs, entry: Entry, then: Then) {
        let Entry { records, encoded, bytes, transaction } = entry;
        if bytes > BATCH_BYTES_MAX - BATCH_OVERHEAD_BYTES {
            self.refused.push_back(then);
            return;
        }
        let has_room = |last: &Gathering| {
            last.transaction.or(transaction).is_none()
                && last.builder.size_estimate_bytes() + bytes <= GATHERED_BYTES
        };
        if !self.gathering.back().is_some_and(has_room) {
            let mut builder = BatchBuilder::new(Codec::None);
            if let Some(Enrolment { holder, .. }) = transaction {
                builder.set_producer(holder.producer, holder.epoch, NO_PRODUCER_SEQUENCE);
                builder.set_transactional();
            }
            self.gathering.push_back(Gathering {
                builder,
                transaction,
                records: Vec::new(),
                then: Vec::new(),
            });
        }
        let last = self.gathering.back_mut().expect("there is one");
        for (record, (key, value)) in records.iter().zip(&encoded) {
            let topic_id = record.topic_id();
            let header = topic_id.as_ref().map(|id| (TOPIC_ID_HEADER, Some(&id.0[..])));
            last.builder.append(at, Some(key), value.as_deref(), header.as_slice());
        }
        for of_one_group in records.chunk_by(|one, next| one.group() == next.group()) {
            *self.coming.entry(of_one_group[0].group().clone()).or_default() += of_one_group.len();
        }
        last.records.extend(records);
        last.then.push(then);
    }

    /// Something follows when all that is on its way is settled. Gives it back if nothing is.
    pub(super) fn push_behind(&mut self, then: Then) -> Option<Then> {
        let gathering = self.gathering.back_mut().map(|last| &mut last.then);
        let last = gathering.or(self.in_flight.back_mut().map(|last| &mut last.then));
        match last {
            Some(last) => last.push(then),
            None => return Some(then),
        }
        None
    }

    /// For whatever is put behind all that is on its way now.
    pub(super) fn refusals(&self) -> Refusals {
        self.refusals
    }

    /// Whether all was stored that was on its way then. Asked when it is settled.
    pub(super) fn check_since(&self, then: Refusals) -> Result<(), GroupError> {
        if then == self.refusals { Ok(()) } else { Err(GroupError::Unavailable) }
    }

    /// The next batch for the log.
    pub(super) fn poll_append(&mut self) -> Option<Append> {
        let Gathering { builder, transaction, records, then } = self.gathering.pop_front()?;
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
        });
        Some(Append { number, batch, enrolled: transaction.map(|it| it.enrolled) })
    }

    /// A batch is durable, or cannot be.
    pub(super) fn handle_appended(&mut self, number: AppendNumber, result: Result<(), GroupError>) {
        self.in_flight(number).result = Some(result);
    }

    /// Nobody waits for a batch any longer, and it may become durable all the same.
    pub(super) fn handle_timed_out(&mut self, number: AppendNumber) {
        let append = self.in_flight(number);
        (append.result, append.may_be_stored) = (Some(Err(GroupError::Unavailable)), true);
    }

    fn in_flight(&mut self, number: AppendNumber) -> &mut InFlight {
        let mut waiting = self.in_flight.iter_mut();
        waiting.find(|append| append.number == number).expect("only what was given out comes back")
    }

    /// Whether there is a further part of an append to go on with: nobody is to see what its group is like in between.
    pub(super) fn is_settling(&self) -> bool {
        self.is_settling
    }

    /// The oldest append whose outcome is known, once those before it are settled; the next part of it if it has more than so many records.
    pub(super) fn poll_settled(&mut self, records_max: usize) -> Option<Settled> {
        if let Some(then) = self.refused.pop_front() {
            return Some(Settled {
                records: Vec::new(),
                transaction: None,
                then: vec![then],
                result: Err(GroupError::TooLarge),
                may_be_stored: false,
            });
        }
        let append = self.in_flight.front_mut()?;
        let (result, may_be_stored, transaction) =
            (append.result.clone()?, append.may_be_stored, append.transaction);
        self.is_settling = append.records.len() > records_max;
        let (records, then): (Vec<Record>, Vec<Then>) = if self.is_settling {
            (append.records.drain(..records_max).collect(), Vec::new())
        } else {
            self.refusals.0 += u64::from(result.is_err());
            self.in_flight.pop_front().map(|append| (append.records.into(), append.then))?
        };
        for of_one_group in records.chunk_by(|one, next| one.group() == next.group()) {
            let group = of_one_group[0].group();
            let coming = self.coming.get_mut(group).expect("it was counted when it was written down");
            *coming -= of_one_group.len();
            if *coming == 0 {
                self.coming.remove(group);
            }
        }
        Some(Settled { records, transaction, then, result, may_be_stored })
    }

    /// How many records are on their way.
    pub(super) fn unsettled_count(&self) -> usize {
        let gathering = self.gathering.iter().map(|gathering| gathering.records.len());
        self.in_flight.iter().map(|append| append.records.len()).chain(gathering).sum()
    }

    /// Whether anything of a group is on its way.
    pub(super) fn has_any_of(&self, group: &str) -> bool {
        self.coming.contains_key(group)
    }

    /// What is not settled yet of a group.
    pub(super) fn unsettled_of(&self, group: &str) -> impl Iterator<Item = &Record> {
        let unsettled = self.has_any_of(group).then(|| self.unsettled());
        unsettled.into_iter().flatten().filter(move |record| &**record.group() == group)
    }

    /// What is not settled yet.
    pub(super) fn unsettled(&self) -> impl Iterator<Item = &Record> {
        let gathering = self.gathering.iter().flat_map(|gathering| &gathering.records);
        self.in_flight.iter().flat_map(|append| &append.records).chain(gathering)
    }

    /// The part of that which belongs to transactions.
    pub(super) fn unsettled_in_transactions(&self) -> impl Iterator<Item = &Record> {
        let gathering = self.gathering.iter().filter(|gathering| gathering.transaction.is_some());
        let in_flight = self.in_flight.iter().filter(|append| append.transaction.is_some());
        in_flight.flat_map(|append| &append.records).chain(gathering.flat_map(|gathering| &gathering.records))
    }

    /// Gives up what has not been settled: nobody will hear of it.
    pub(super) fn abandon(&mut self) -> Vec<Then> {
        self.coming.clear();
        self.is_settling = false;
        let gathering = self.gathering.drain(..).flat_map(|gathering| gathering.then);
        let in_flight = self.in_flight.drain(..).flat_map(|append| append.then);
        self.refused.drain(..).chain(in_flight).chain(gathering).collect()
    }
}

/// A batch's header, and what the lengths in it may add.
const BATCH_OVERHEAD_BYTES: usize = 1024;

/// The most that a record takes in a batch: key and value, their lengths, its other fields, and a topic's id.
fn record_bytes(key: &[u8], value: Option<&[u8]>) -> usize {
    key.len() + value.map_or(0, <[u8]>::len) + 64
}
