//! Tracks what workers know about each job, and checks it against what the cluster has committed.

use std::collections::BTreeMap;

use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_shard::partition::Partition;
use ringmain_wire::batch::{Batches, Record, RecordReader};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};
use ringmain_wire::native::queues::{AcknowledgeType, QueueError, QueueFetchResult, dead_letter};

use super::super::Step;
use super::super::tier::logs::{Content, Logs, records_of};
use super::states::States;
use super::{DEAD_LETTERS, Kind, TOPIC};
use crate::checker::Violation;

pub(super) const ACCEPTED: &str = "job accepted";
pub(super) const RELEASED: &str = "job released";
pub(super) const REJECTED: &str = "job rejected";
pub(super) const RENEWED: &str = "lock renewed";
pub(super) const REFUSED: &str = "acknowledgement without a lock refused";
pub(super) const REDELIVERED: &str = "job delivered again";
pub(super) const EXHAUSTED: &str = "dead letter at the delivery limit";
pub(super) const OMITTED: &str = "dead letter of a removed record";
const SUCCEEDED: &str = "next job of a key delivered";
pub(super) const RELOADED: &str = "queue state loaded again";

pub(super) type JobId = (PartitionId, Offset);
type KeyId = (PartitionId, Vec<u8>);

/// A delivery. The leader made it at some time between `sent` and `received`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) sent: u64,
    pub(super) received: u64,
    pub(super) count: u16,
}

#[derive(Debug, Default)]
struct Job {
    last: Option<Delivery>,
    /// The numbers of Accepts and Rejects that may have taken effect.
    accepts: u32,
    rejects: u32,
    /// When an Accept or Reject was first confirmed.
    finished_at: Option<u64>,
    /// When a Release was last confirmed, and the count that it made durable.
    released: Option<(u64, u16)>,
    has_letter: bool,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) kind: Kind,
    pub(super) logs: Logs,
    /// The situations that have not been counted yet.
    pub(super) met: Vec<&'static str>,
    delivery_limit: u16,
    jobs: BTreeMap<JobId, Job>,
    /// The fencing token of each partition's state, and when it was committed.
    tokens: BTreeMap<PartitionId, (u64, u64)>,
    states: States,
    /// With key order, the highest offset that was delivered of each key, and when that was received.
    latest_of_keys: Option<BTreeMap<KeyId, (Offset, u64)>>,
    /// The highest start offsets that the group has reported.
    starts: BTreeMap<PartitionId, Offset>,
    /// What the group has last reported to be wrong with each partition.
    pub(super) problems: BTreeMap<PartitionId, Option<String>>,
}

pub(super) fn ensure(holds: bool, invariant: &'static str, what: impl FnOnce() -> String) -> Step {
    if holds { Ok(()) } else { Err(Violation { invariant, what: what() }) }
}

impl Ledger {
    pub(super) fn new(kind: Kind, delivery_limit: u16, orders_by_key: bool) -> Self {
        Self { kind, delivery_limit, latest_of_keys: orders_by_key.then(BTreeMap::new), ..Self::default() }
    }

    /// Records the commits of a replica, including dead letters and loads of the queue's state.
    pub(super) fn watch(&mut self, now: u64, replica: &Partition) -> Step {
        let (known, end) = (self.end_of(replica.id()), replica.high_watermark());
        self.logs.watch(now, replica);
        let name = self.logs.catalog.topic_of(replica.id()).map(|topic| topic.name.as_str());
        let is_letter = name == Some(DEAD_LETTERS);
        if end <= known || !is_letter && name != Some(OFFSETS_TOPIC) {
            return Ok(());
        }
        for batch in replica.tail().from(known).take_while(|batch| batch.next_offset <= end) {
            let reader = RecordReader::new(&batch.bytes, 1 << 20).expect("nodes write valid batches");
            for record in reader.records().map(|record| record.expect("nodes write valid records")) {
                if is_letter {
                    self.check_letter(&record)?;
                } else if let Some((id, token)) = self.states.apply(&record)
                    && self.tokens.get(&id).is_none_or(|&(known, _)| known != token)
                {
                    self.met.extend(self.tokens.insert(id, (token, now)).map(|_| RELOADED));
                }
            }
        }
        Ok(())
    }

    /// Returns whether no leader has loaded the partition's state since `time`. A load may forget locks, and counts that are not durable.
    pub(super) fn is_stable_since(&self, id: PartitionId, time: u64) -> bool {
        self.tokens.get(&id).is_some_and(|&(_, at)| at < time)
    }

    fn check_letter(&mut self, letter: &Record<'_>) -> Step {
        let header = |name: &str| letter.headers.clone().find(|&(key, _)| key == name.as_bytes())?.1;
        let number = |name| str::from_utf8(header(name)?).ok()?.parse::<u32>().ok();
        let [index, offset, count] =
            [dead_letter::PARTITION, dead_letter::OFFSET, dead_letter::DELIVERY_COUNT]
                .map(|name| number(name).expect("a dead letter describes its record"));
        let topic = self.logs.catalog.by_name(TOPIC).expect("it has had a job").id;
        let id = (PartitionId::new(topic, PartitionIndex(index)), Offset(offset.into()));
        let is_omitted = header(dead_letter::OMITTED).is_some();
        let is_right = self.content(id).is_some_and(|(key, value)| {
            if is_omitted {
                self.is_removable(id)
            } else {
                (key.as_deref(), value.as_deref()) == (letter.key, letter.value)
            }
        });
        let (job, limit) = (self.jobs.entry(id).or_default(), u32::from(self.delivery_limit));
        job.has_letter = true;
        self.met
            .extend(is_omitted.then_some(OMITTED).into_iter().chain((job.rejects == 0).then_some(EXHAUSTED)));
        let has_cause = count == limit || job.rejects > 0 && count < limit;
        ensure(is_right && has_cause, "queue-letter", || {
            format!("{id:?}, {job:?}, has the dead letter {letter:?} with count {count}")
        })
    }

    /// Checks that the acquired ranges ascend, and that the batches have their committed records. Returns the jobs with their counts.
    pub(super) fn check_ranges(
        &self,
        result: &QueueFetchResult,
        batches: &[u8],
    ) -> Result<Vec<(JobId, u16)>, Violation> {
        let batches =
            Batches::new(batches).map(|batch| records_of(batch.expect("nodes send whole batches").1));
        let batches: Vec<_> = batches.collect();
        let records = batches.concat();
        let is_valid = result.acquired.is_sorted_by(|one, next| one.last < next.first)
            && result.acquired.iter().all(|range| range.first <= range.last)
            && records.is_sorted_by(|one, next| one.0 < next.0)
            && !batches.iter().any(Vec::is_empty);
        ensure(is_valid, "queue-ranges", || format!("{result:?} comes with {batches:?}"))?;
        let mut jobs = Vec::new();
        for range in &result.acquired {
            for offset in (range.first.get()..=range.last.get()).map(Offset) {
                let id = (result.partition, offset);
                let (found, expected) =
                    (records.iter().find(|it| it.0 == offset).map(|it| &it.1), self.content(id));
                ensure(found.is_some() && found == expected, "queue-ranges", || {
                    format!("{id:?} is delivered as {found:?}, and committed as {expected:?}")
                })?;
                jobs.push((id, range.delivery_count));
            }
        }
        Ok(jobs)
    }

    /// Checks that no job is requested after a later one with its key has been delivered.
    fn check_order(&mut self, id @ (partition, offset): JobId, delivery: Delivery) -> Step {
        let key = self.content(id).and_then(|(key, _)| key.as_deref().map(<[u8]>::to_vec));
        let Some((latest_of_keys, key)) = self.latest_of_keys.as_mut().zip(key) else { return Ok(()) };
        let latest = latest_of_keys.entry((partition, key)).or_insert((offset, delivery.received));
        if offset > latest.0 {
            *latest = (offset, delivery.received);
            self.met.push(SUCCEEDED);
        }
        let (later, received) = *latest;
        ensure(offset == later || delivery.sent < received, "queue-order", || {
            format!("{id:?} is delivered after offset {later} with its key")
        })
    }

    pub(super) fn check_delivery(&mut self, id: JobId, delivery: Delivery) -> Step {
        self.check_order(id, delivery)?;
        let last = self.jobs.entry(id).or_default().last.replace(delivery);
        let job = &self.jobs[&id];
        let describe = || format!("{id:?} is delivered after {last:?}: {job:?}");
        ensure(job.finished_at.is_none_or(|at| delivery.sent < at), "queue-redelivery", describe)?;
        let live =
            last.filter(|last| last.received <= delivery.sent && self.is_stable_since(id.0, last.sent));
        let durable = job.released.filter(|&(at, _)| at <= delivery.sent);
        let before = live.map_or(0, |last| last.count).max(durable.map_or(0, |(_, count)| count));
        self.met.extend(last.map(|_| REDELIVERED));
        ensure(before < delivery.count && delivery.count <= self.delivery_limit, "queue-count", describe)
    }

    pub(super) fn handle_sent(&mut self, id: JobId, kind: AcknowledgeType) {
        let job = self.jobs.entry(id).or_default();
        job.accepts += u32::from(kind == AcknowledgeType::Accept);
        job.rejects += u32::from(kind == AcknowledgeType::Reject);
    }

    /// Records the response to the acknowledgement of `delivery`.
    pub(super) fn handle_result(
        &mut self,
        now: u64,
        id: JobId,
        delivery: Delivery,
        kind: AcknowledgeType,
        error: Option<QueueError>,
    ) {
        let is_stable = self.is_stable_since(id.0, delivery.sent);
        let job = self.jobs.entry(id).or_default();
        match (error, kind) {
            (None, AcknowledgeType::Accept | AcknowledgeType::Reject) => {
                job.finished_at.get_or_insert(now);
                self.met.push(if kind == AcknowledgeType::Accept { ACCEPTED } else { REJECTED });
            }
            (None, AcknowledgeType::Release) if is_stable => {
                job.released = Some((now, delivery.count));
                self.met.push(RELEASED);
            }
            (None, AcknowledgeType::Renew) => self.met.push(RENEWED),
            // A fenced leader reports this error too, for acknowledgements that may be durable.
            (Some(QueueError::LockNotHeld), _) if is_stable => {
                job.accepts -= u32::from(kind == AcknowledgeType::Accept);
                self.met.push(REFUSED);
            }
            _ => {}
        }
    }

    /// Checks that the committed state does not deliver a job again whose Accept or Reject is confirmed.
    pub(super) fn check_durable(&self, id: JobId) -> Step {
        let is_durable = !self.states.is_deliverable(id.0, id.1);
        let holds = is_durable || self.jobs[&id].finished_at.is_none();
        ensure(holds, "queue-redelivery", || format!("{id:?} is confirmed before that is committed"))
    }

    /// Checks that every job below a start offset that the group reports is accepted, a dead letter, or removed from the log.
    pub(super) fn check_start(&mut self, id: PartitionId, start: Offset) -> Step {
        let highest = self.starts.entry(id).or_default();
        *highest = start.max(*highest);
        let skipped = self.unfinished(id).next().filter(|&(offset, _)| offset < start);
        ensure(skipped.is_none(), "queue-skipped", || format!("{id} starts at {start}, beyond {skipped:?}"))
    }

    /// Checks that no job was available during a fetch that has waited in vain, since `sent` and for longer than any lock or backoff.
    pub(super) fn check_idle(&self, id: PartitionId, sent: u64) -> Step {
        let is_busy =
            self.jobs.iter().any(|(of, job)| of.0 == id && job.last.is_some_and(|last| last.received > sent));
        // An open transaction holds back the jobs after it.
        if is_busy || self.kind == Kind::Transactional || !self.is_stable_since(id, sent) {
            return Ok(());
        }
        let is_old = |offset| self.logs.partitions[&id].committed_at(offset).is_some_and(|at| at < sent);
        let waiting = self.unfinished(id).find(|&(offset, _)| is_old(offset));
        ensure(waiting.is_none(), "queue-stall", || {
            format!(
                "a fetch from {id} has waited since {sent} despite {waiting:?}; {:?}",
                self.problems.get(&id)
            )
        })
    }

    pub(super) fn describe_lag(&self, id: PartitionId) -> Option<String> {
        let (start, end, first) = (self.starts.get(&id), self.end_of(id), self.unfinished(id).next());
        (start != Some(&end) || first.is_some())
            .then(|| format!("the queue of {id} starts at {start:?} of {end}, and has {first:?}"))
    }

    /// Iterates over the jobs that are certainly unfinished.
    fn unfinished(&self, id: PartitionId) -> impl Iterator<Item = (Offset, Option<&Job>)> {
        let records =
            self.logs.partitions.get(&id).into_iter().flat_map(|log| log.visible(Offset::ZERO..log.end));
        let jobs = records.map(move |(offset, _)| (offset, self.jobs.get(&(id, offset))));
        jobs.filter(move |&(offset, job)| {
            job.is_none_or(|job| job.accepts == 0 && !job.has_letter) && !self.is_removable((id, offset))
        })
    }

    /// Returns whether the queue has a committed state in any partition.
    pub(super) fn has_begun(&self) -> bool {
        !self.tokens.is_empty()
    }

    /// Returns whether retention or compaction may have removed a job.
    fn is_removable(&self, (id, offset): JobId) -> bool {
        let log = &self.logs.partitions[&id];
        let has_same_key = |(_, (key, _)): (Offset, &Content)| *key == log.records[&offset].content.0;
        offset < log.local_start
            || self.kind == Kind::Compacted && log.visible(offset.plus(1)..log.end).any(has_same_key)
    }

    fn content(&self, (id, offset): JobId) -> Option<&Content> {
        Some(self.logs.partitions.get(&id)?.visible(offset..offset.plus(1)).next()?.1)
    }

    fn end_of(&self, id: PartitionId) -> Offset {
        self.logs.partitions.get(&id).map_or(Offset::ZERO, |log| log.end)
    }
}
