//! Gives the topic of the jobs a key index, and has some of its records written conditionally or delivered from schedules. Their values
//! repeat their headers, so that the committed log can be checked.

use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::conditions::{ABSENT, DELIVER_AT, EXPECT_KEY_OFFSET};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::keys::{LookupRequest, LookupResponse};

use super::super::node::{CLIENT_PORT, WALL_BEGINS};
use super::super::probes::Purpose;
use super::super::tier::logs::{Log, records_of};
use super::super::{Step, World};
use super::produce_request;
use crate::MILLISECOND;
use crate::checker::Violation;

pub(super) const SCHEDULES: &str = "later";
pub(super) const FOUND: &str = "key looked up";
pub(super) const MATCHED: &str = "conditional record stored";
pub(super) const DELIVERED: &str = "schedule delivered";

/// The only key with conditions. Plain jobs have it too.
const KEY: &[u8] = &[0];

fn latest(log: &Log, end: Offset) -> Offset {
    log.records
        .range(..end)
        .rfind(|(_, it)| it.content.0.as_deref() == Some(KEY))
        .map_or(ABSENT, |(&offset, _)| offset)
}

fn number_after(prefix: &str, value: Option<&[u8]>) -> Option<i64> {
    str::from_utf8(value?).ok()?.strip_prefix(prefix)?.parse().ok()
}

impl World {
    fn job_log(&self) -> Option<&Log> {
        self.queues.ledger.logs.partitions.get(self.queues.partitions.first()?)
    }

    fn schedule_partition(&self) -> Option<PartitionId> {
        Some(PartitionId::new(self.queues.ledger.logs.catalog.by_name(SCHEDULES)?.id, PartitionIndex(0)))
    }

    /// Sends a lookup, two competing writes and a schedule to a node.
    pub(super) fn use_keys(&mut self, node: usize) {
        let (Some(schedules), Some(log)) = (self.schedule_partition(), self.job_log()) else { return };
        let (partition, latest) = (self.queues.partitions[0], latest(log, log.end));
        self.probe(
            0,
            (node, None),
            (Api::LookupKey, &LookupRequest { partition, key: KEY.to_vec() }),
            Purpose::Lookup(latest),
        );
        let now = WALL_BEGINS + (self.now / MILLISECOND) as i64;
        // The nodes' clocks are up to an hour behind, and every schedule must become due within the run.
        let (name, due) = (self.now.to_be_bytes(), now - 3_600_000);
        let write = (partition, KEY, EXPECT_KEY_OFFSET, latest.get());
        for (id, key, header, number) in [write, write, (schedules, &name, DELIVER_AT, due)] {
            let (mut batch, number) = (BatchBuilder::new(Codec::None), number.to_string());
            let value = [header, &number].concat();
            batch.append(
                TimestampMs(now),
                Some(key),
                Some(value.as_bytes()),
                &[(header.as_bytes(), Some(number.as_bytes()))],
            );
            self.send_and_forget((node, CLIENT_PORT), produce_request(id, batch));
        }
    }

    /// Checks the response to a lookup that began when the key was committed at `least`.
    pub(in super::super) fn check_lookup(&mut self, least: Offset, response: Option<&[u8]>) -> Step {
        let Some((response, log)) = response.zip(self.job_log()) else { return Ok(()) };
        let LookupResponse { batch } = frame::decode(response).expect("nodes send valid responses");
        let found = (!batch.is_empty()).then(|| records_of(&batch).remove(0));
        let is_right = found.as_ref().map_or(least < log.local_start, |(offset, content)| {
            *offset >= least
                && content.0.as_deref() == Some(KEY)
                && log.records.get(offset).is_some_and(|it| it.content == *content)
        });
        self.count(FOUND);
        if is_right {
            Ok(())
        } else {
            Err(Violation {
                invariant: "lookups",
                what: format!("{found:?} is found after offset {least} was committed"),
            })
        }
    }

    /// Checks the jobs that have been committed since the last call.
    pub(super) fn check_conditions(&mut self) -> Step {
        let Some(log) = self.job_log().filter(|log| log.end > self.queues.checked_end) else { return Ok(()) };
        let mut met = Vec::new();
        for (&offset, record) in log.records.range(self.queues.checked_end..) {
            let value = record.content.1.as_deref();
            met.extend(number_after(DELIVER_AT, value).map(|_| DELIVERED));
            let Some(expected) = number_after(EXPECT_KEY_OFFSET, value).map(Offset) else { continue };
            let previous = latest(log, offset);
            if previous != expected && !(expected == ABSENT && previous < log.local_start) {
                let what = format!("offset {offset} expects its key at {expected}, but follows {previous}");
                return Err(Violation { invariant: "conditions", what });
            }
            met.push(MATCHED);
        }
        self.queues.checked_end = log.end;
        met.into_iter().for_each(|what| self.count(what));
        Ok(())
    }

    /// Describes a committed schedule that is not among the jobs.
    pub(super) fn describe_undelivered_schedule(&self) -> Option<String> {
        let (schedules, jobs) =
            (self.queues.ledger.logs.partitions.get(&self.schedule_partition()?)?, self.job_log()?);
        let mut schedules = schedules.records.iter().filter(|(_, it)| it.content.1.is_some());
        let (offset, _) =
            schedules.find(|(_, it)| jobs.records.values().all(|job| job.content != it.content))?;
        Some(format!("the schedule at offset {offset} is not delivered"))
    }
}
