//! `topic consume --group`: consumes records as a member of a group and commits those that were printed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ringmain_admin::consumers::has_full_disk;
use ringmain_client::{
    Client, ClientError, ErrorCode, GroupConfig, GroupConsumer, Offset, PartitionIndex, RebalanceKind, Start,
};
use ringmain_wire::plural::{agreeing, counted};
use tokio::time::timeout;

use super::ConsumeArguments;
use super::printer::Printer;
use super::shutdown::Shutdown;
use crate::clock::instant;
use crate::common::Format;
use crate::failure::{Failure, note};
use crate::output::{stdout_closed, stdout_taken};
use crate::session::{RESPONSE_TIMEOUT, TIMEOUT_DEFAULT, reporting_silence};
use crate::topic::unknown::explain;

/// The interval between checks whether the end offsets have been reached.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time after which a missing assignment is reported. A group normally assigns partitions within seconds.
const ASSIGNMENT_WARN_AFTER: Duration = Duration::from_secs(10);

/// How long a failed commit waits to learn whether the disk is full. The node may be gone.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(1);

/// Prints the records of the assigned partitions until the requested end or an interrupt.
pub(super) async fn run(
    client: &Client,
    arguments: &ConsumeArguments,
    group: &str,
    mut printer: Printer,
    mut shutdown: Shutdown,
    format: Format,
) -> Result<(), Failure> {
    let ends = match arguments.until_end() {
        true => Some(ends(client, &arguments.topic).await?),
        false => None,
    };
    let is_assigned = Arc::new(AtomicBool::new(false));
    let assigned_flag = Arc::clone(&is_assigned);
    let config = GroupConfig::default().client_name("ringmain-cli").start(arguments.from.0).on_rebalance(
        move |rebalance| {
            assigned_flag.store(rebalance.kind() == RebalanceKind::Assigned, Ordering::Release);
            let count = rebalance.partitions().len();
            let message = match rebalance.kind() {
                RebalanceKind::Assigned => {
                    format!("this consumer has {} now", counted(count, "partition"))
                }
                _ => {
                    let go = agreeing(count, "goes", "go");
                    format!("{} {go} back to the group", counted(count, "partition"))
                }
            };
            note(format, "rebalance", &message);
        },
    );
    let member = client.subscribe(group, &[&arguments.topic], config).await;
    let mut member = match member {
        Ok(member) => member,
        Err(error) => return Err(explain(client, &arguments.topic, error).await),
    };
    let given = arguments.broker.timeout;
    let reading = GroupConsumption {
        group,
        format,
        is_assigned,
        ends,
        remaining: arguments.count.unwrap_or(u64::MAX),
        topic: &arguments.topic,
        record_timeout: given.or(arguments.until_end().then_some(TIMEOUT_DEFAULT)),
    };
    let ended =
        shutdown.read(reporting_silence(client, format, reading.print_all(&mut member, &mut printer))).await;
    // Records that were not printed are not committed, so other members receive them again.
    let ended = ended.and(printer.flush());
    if matches!(ended, Err(Failure::Reported(_))) && is_queue(client, group).await {
        return Err(Failure::failed("not_a_consumer_group", format!("group {group:?} is a queue"))
            .hint("use --queue instead of --group"));
    }
    // After an interrupt, the last record may still be in the pipe.
    let is_done = ended.is_ok() && matches!(timeout(POLL_INTERVAL, stdout_taken()).await, Ok(Ok(())));
    let leave = async { if is_done { member.leave().await } else { member.abandon().await } };
    ended.and(match shutdown.leave(leave, "the group to commit what was printed").await {
        Err(Failure::Reported(_)) if timeout(DIAGNOSIS_TIMEOUT, has_full_disk(client)).await == Ok(true) => {
            let message = format!(
                "the node's disk is full, so group {group:?} gets the records again that it could not commit"
            );
            Err(Failure::failed("disk_full", message).hint("see `ringmain cluster health`"))
        }
        left => left,
    })
}

async fn is_queue(client: &Client, group: &str) -> bool {
    matches!(timeout(RESPONSE_TIMEOUT, client.describe_queue(group)).await, Ok(Ok(_)))
}

struct GroupConsumption<'a> {
    group: &'a str,
    format: Format,
    /// Whether the group has assigned partitions to this consumer.
    is_assigned: Arc<AtomicBool>,
    /// The end offsets when the command started, if it is to stop there.
    ends: Option<BTreeMap<PartitionIndex, Offset>>,
    remaining: u64,
    topic: &'a str,
    /// How long to wait for a record.
    record_timeout: Option<Duration>,
}

impl GroupConsumption<'_> {
    async fn print_all(mut self, member: &mut GroupConsumer, printer: &mut Printer) -> Result<(), Failure> {
        // The timeout starts with the first assignment. Until then the group may be waiting for other members.
        let mut waits_since: Option<Instant> = None;
        let mut outside = UnassignedTimer::default();
        while self.remaining > 0 && !self.is_done(member) {
            let record = tokio::select! {
                biased;
                record = timeout(POLL_INTERVAL, member.next_record()) => record,
                () = stdout_closed() => return Err(Failure::StdoutClosed),
            };
            // No record arrived for a while, possibly because there are no more.
            let Ok(record) = record else {
                let is_assigned = self.is_assigned.load(Ordering::Acquire);
                if outside.is_due(is_assigned, instant()) {
                    let group = self.group;
                    let message = format!(
                        "the group has given this consumer no partitions yet: `ringmain group explain {group}` says whom it waits for, \
                         `ringmain txn list --open` whether a transaction has its offsets, and `ringmain cluster health` whether nodes are \
                         missing"
                    );
                    note(self.format, "group_waits", &message);
                }
                if waits_since.is_none() && is_assigned {
                    waits_since = Some(instant());
                }
                let waited = waits_since.map(|since| since.elapsed());
                if waited
                    .zip(self.record_timeout)
                    .is_some_and(|(waited, record_timeout)| waited >= record_timeout)
                {
                    let waited_for = format!("a record of topic {:?}", self.topic);
                    return Err(ClientError::timed_out(waited_for).into());
                }
                continue;
            };
            printer.print(&record?).await?;
            // Flush now: the record counts as processed once the next one is requested.
            printer.flush()?;
            stdout_taken().await?;
            self.remaining -= 1;
            waits_since = Some(instant());
        }
        Ok(())
    }

    /// Returns whether all assigned partitions have been read up to their initial end offsets.
    fn is_done(&self, member: &GroupConsumer) -> bool {
        let Some(ends) = &self.ends else { return false };
        let is_read = |(topic, partition): &(Arc<str>, PartitionIndex)| {
            let end = ends.get(partition).copied().unwrap_or(Offset::ZERO);
            member.position(topic, *partition).is_some_and(|position| position.offset >= end)
        };
        self.is_assigned.load(Ordering::Acquire)
            && member.pending_assignment().is_empty()
            && member.assignment().iter().all(is_read)
    }
}

/// Tracks how long this consumer has been without an assignment.
#[derive(Default)]
struct UnassignedTimer {
    since: Option<Instant>,
    is_reported: bool,
}

impl UnassignedTimer {
    /// Returns whether the wait is long enough to report. Returns `true` only once until the next assignment.
    fn is_due(&mut self, is_assigned: bool, now: Instant) -> bool {
        if is_assigned {
            *self = Self::default();
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let is_due = !self.is_reported && now.saturating_duration_since(since) >= ASSIGNMENT_WARN_AFTER;
        self.is_reported |= is_due;
        is_due
    }
}

async fn ends(client: &Client, name: &str) -> Result<BTreeMap<PartitionIndex, Offset>, Failure> {
    let topic = match client.topic(name).await {
        Ok(topic) => topic,
        Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {
            return Err(explain(client, name, error).await);
        }
        Err(error) => return Err(error.into()),
    };
    let mut ends = BTreeMap::new();
    for partition in (0..topic.partitions()).map(PartitionIndex) {
        ends.insert(partition, client.offset_of(name, partition, Start::End).await?);
    }
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_gets_nothing_from_its_group_is_reported_once_each_time() {
        let (began, mut outside) = (instant(), UnassignedTimer::default());
        let mut reported =
            |seconds, is_assigned| outside.is_due(is_assigned, began + Duration::from_secs(seconds));
        assert_eq!([0, 9, 10, 60].map(|seconds| reported(seconds, false)), [false, false, true, false]);
        assert!(!reported(61, true));
        assert_eq!([62, 71, 72].map(|seconds| reported(seconds, false)), [false, false, true]);
    }
}
