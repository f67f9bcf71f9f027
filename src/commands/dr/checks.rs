//! The checks of a drill. Each returns what it found, or fails.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::time::Duration;

use ringmain_admin::documents::HealthDocument;
use ringmain_admin::documents::mirror::MirrorDocument;
use ringmain_client::{Client, GroupOffset, ProduceRecord, ProducerConfig, Record, Start};
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};
use ringmain_wire::native::mirror::{
    MISSING_USERS, MirrorRequest, MirrorStatus, PartitionStatus, TopicState,
};
use ringmain_wire::plural::counted;

use super::report::Finding;
use crate::clock::instant;
use crate::failure::Failure;
use crate::mirror::groups::offsets_of;
use crate::mirror::{read, request};

/// The greatest acceptable lag.
pub(super) const LAG_MAX_MS: u64 = 60_000;
const ELECTION_TIME_MAX: Duration = Duration::from_secs(10);
const SAMPLES: usize = 100;
const TEST_RECORDS: usize = 1_000;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn failed(message: impl Into<String>) -> Failure {
    Failure::failed("check_failed", message)
}

pub(super) async fn status(client: &Client, name: &str) -> Result<MirrorStatus, Failure> {
    request(client, MirrorRequest::Status(Some(name.to_owned()))).await
}

fn partitions(mirror: &MirrorStatus) -> impl Iterator<Item = &PartitionStatus> {
    mirror.topics.iter().flat_map(|topic| &topic.partitions)
}

/// Returns the offsets that the mirror is known to lack, and its greatest lag in milliseconds, if all partitions report them.
pub(super) fn lag(mirror: &MirrorStatus) -> Option<(u64, u64)> {
    let copied = mirror.topics.iter().filter(|topic| topic.state != TopicState::Promoted);
    copied.flat_map(|topic| &topic.partitions).try_fold((0, 0), |(records, ms), it| {
        let lacking = (it.source_end?.get() - it.end?.max(it.source_start).get()).max(0).cast_unsigned();
        Some((records + lacking, it.lag_ms?.max(ms)))
    })
}

/// Refreshes a status for a while if it lacks a lag. A leader that has just been elected does not know its own yet.
pub(super) async fn await_lag(client: &Client, mirror: &mut MirrorStatus) {
    let settled = instant() + ELECTION_TIME_MAX;
    while lag(mirror).and(mirror.groups_lag_ms).is_none() && !mirror.is_promoted && instant() < settled {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Ok(current) = status(client, &mirror.name).await else { break };
        *mirror = current;
    }
}

/// Checks the node that the client is connected to, and its view of the others.
pub(super) async fn health(client: &Client, mirror: &MirrorStatus) -> Result<String, Failure> {
    let health = HealthDocument::new(&client.stats().await?, Some(&client.describe_cluster().await?));
    let mut problems = [health.problems, MirrorDocument::new(mirror).all_problems()].concat();
    if mirror.is_promoted {
        problems.push("the mirror has been promoted".to_owned());
    } else if mirror.topics.is_empty() {
        problems.push("the mirror has no topics".to_owned());
    }
    if problems.is_empty() { Ok("no problems".to_owned()) } else { Err(failed(problems.join("; "))) }
}

/// Checks that the standby has the source's users.
pub(super) fn users(mirror: &MirrorStatus) -> Finding {
    match mirror.notes.iter().find(|note| note.starts_with(MISSING_USERS)) {
        Some(note) => Finding::Failed(note.clone()),
        None if mirror.copies_access => {
            Finding::Passed("it has those that the source lists; passwords are not compared".to_owned())
        }
        None => Finding::NotMeasured("the mirror has --no-access".to_owned()),
    }
}

/// Checks that a lag is known and acceptable.
pub(super) fn current(lag_ms: Option<u64>) -> Result<String, Failure> {
    let lag_ms = lag_ms.ok_or_else(|| failed("the lag is not known"))?;
    let message = format!("{lag_ms} ms behind");
    if lag_ms < LAG_MAX_MS { Ok(message) } else { Err(failed(message)) }
}

/// Waits until a new mirror has the topics of `like` and has copied their records and group offsets once.
pub(super) async fn caught_up(client: &Client, name: &str, like: &MirrorStatus) -> Result<String, Failure> {
    let mut goal: BTreeMap<(String, PartitionIndex), Offset> = BTreeMap::new();
    loop {
        let mirror = status(client, name).await?;
        let mut is_current = mirror.topics.len() >= like.topics.len()
            && mirror.groups_lag_ms.is_some_and(|lag| lag < LAG_MAX_MS)
            && lag(&mirror).is_some_and(|(_, lag)| lag < LAG_MAX_MS);
        for topic in &mirror.topics {
            for it in &topic.partitions {
                if it.is_stopped {
                    return Err(failed(MirrorDocument::new(&mirror).all_problems().join("; ")));
                }
                let goal =
                    it.source_end.map(|end| *goal.entry((topic.name.clone(), it.index)).or_insert(end));
                is_current &= goal.is_some() && it.end >= goal;
            }
        }
        if is_current {
            return Ok(format!("{} caught up", counted(mirror.topics.len(), "topic")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a mirror that has lost its source reports a problem, which its alerts depend on.
pub(super) async fn detected(client: &Client, name: &str) -> Result<Finding, Failure> {
    while MirrorDocument::new(&status(client, name).await?).all_problems().is_empty() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok("a scratch mirror reports that its source does not respond".to_owned().into())
}

/// Waits until every partition has a leader.
pub(super) async fn leaders(client: &Client, mirror: &MirrorStatus) -> Result<String, Failure> {
    for topic in &mirror.topics {
        while read::ends(client, &topic.name).await?.is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(format!("leaders for {}", counted(partitions(mirror).count(), "partition")))
}

/// Returns the offsets that groups have committed in the topics of a mirror.
pub(super) async fn group_offsets(
    client: &Client,
    groups: impl IntoIterator<Item = String>,
    mirror: &MirrorStatus,
) -> Result<BTreeMap<String, Vec<GroupOffset>>, Failure> {
    let mut all = BTreeMap::new();
    for group in groups {
        let mut offsets = offsets_of(client, &group).await?;
        offsets.retain(|it| {
            it.offset >= Offset::ZERO && mirror.topics.iter().any(|topic| topic.name == it.topic)
        });
        if !offsets.is_empty() {
            all.insert(group, offsets);
        }
    }
    Ok(all)
}

/// Checks that no group is behind its offsets in `baseline`. Groups that are running may be ahead.
pub(super) async fn groups(
    client: &Client,
    prefix: &str,
    baseline: &BTreeMap<String, Vec<GroupOffset>>,
) -> Result<Finding, Failure> {
    if baseline.is_empty() {
        return Ok(Finding::NotMeasured("no group has offsets in these topics".to_owned()));
    }
    for (group, expected) in baseline {
        let found = offsets_of(client, &format!("{prefix}{group}")).await?;
        for GroupOffset { topic, partition, offset, .. } in expected {
            let name = format!("{prefix}{topic}");
            if !found.iter().any(|it| it.topic == name && it.partition == *partition && it.offset >= *offset)
            {
                return Err(failed(format!(
                    "group {group} has not reached offset {offset} of {topic}/{partition}"
                )));
            }
        }
    }
    Ok(format!("{} at or after the baseline", counted(baseline.len(), "group")).into())
}

/// Produces test records to a scratch topic, and reads them back.
pub(super) async fn round_trip(client: &Client, topic: &str) -> Result<String, Failure> {
    let before = read::known_ends(client, topic).await?;
    let producer = client.producer(ProducerConfig::default());
    let mut pending = Vec::new();
    for number in 0..TEST_RECORDS {
        let text = format!("{topic} {number}");
        let partition = PartitionIndex((number % before.len()) as u32);
        let record = ProduceRecord::new(&text).key(&text).partition(partition);
        pending.push((producer.send(topic, &record).await?, text));
    }
    let mut sent = BTreeMap::new();
    for (delivery, text) in pending {
        let delivered = delivery.await?;
        sent.insert((delivered.partition, delivered.offset), text);
    }
    let mut received = 0;
    for (index, (before, after)) in (0..).zip(before.iter().zip(read::known_ends(client, topic).await?)) {
        let count = |record: Record| {
            let text = sent.get(&(record.partition, Some(record.offset)));
            received +=
                usize::from(text.is_some_and(|text| record.value.as_deref() == Some(text.as_bytes())));
            Ok(())
        };
        read::scan(client, topic, PartitionIndex(index), before.end..after.end, count).await?;
    }
    let message = format!("{TEST_RECORDS} produced, {received} consumed");
    if received == TEST_RECORDS { Ok(message) } else { Err(failed(message)) }
}

/// Promoted topics, and the topics that they must equal.
pub(super) struct Comparison<'a> {
    pub(super) standby: &'a Client,
    pub(super) promoted: &'a MirrorStatus,
    /// The cluster that has the same topics without `prefix`.
    pub(super) reference: &'a Client,
    /// Empty after a real promotion, when the reference must have nothing beyond the promoted ends.
    pub(super) prefix: &'a str,
    pub(super) since: TimestampMs,
}

/// A uniform sample of records: those with the smallest hashes.
pub(super) type Samples = BTreeMap<u64, Record>;

impl Comparison<'_> {
    fn original<'n>(&self, topic: &'n str) -> &'n str {
        topic.strip_prefix(self.prefix).unwrap_or(topic)
    }

    /// Waits until the reference has reached `end`, and returns the first offset to compare.
    async fn start_of(&self, topic: &str, index: PartitionIndex, end: Offset) -> Result<Offset, Failure> {
        loop {
            let reached = self.reference.offset_of(topic, index, Start::End).await?;
            if self.prefix.is_empty() && reached != end {
                return Err(failed(format!(
                    "{topic}/{index} ends at {end} here, and at {reached} on the primary"
                )));
            }
            if reached >= end {
                return Ok(self.reference.offset_of(topic, index, Start::Time(self.since)).await?);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the first offset that both sides still have.
    async fn common_start(&self, topic: &str, index: PartitionIndex) -> Result<Offset, Failure> {
        let start = self.reference.offset_of(self.original(topic), index, Start::Beginning).await?;
        Ok(start.max(self.standby.offset_of(topic, index, Start::Beginning).await?))
    }

    /// Counts the records of a range, and draws samples from them. Fails if the reference has another number, unless it `is_compacted`.
    async fn count(
        &self,
        (topic, index): (&str, PartitionIndex),
        range: Range<Offset>,
        is_compacted: bool,
        (samples, random): (&mut Samples, &RandomState),
    ) -> Result<u64, Failure> {
        let (mut found, mut expected) = (0_u64, 0_u64);
        let draw = |record: Record| {
            found += 1;
            samples.insert(random.hash_one((topic, index, record.offset)), record);
            if samples.len() > SAMPLES {
                samples.pop_last();
            }
            Ok(())
        };
        read::scan(self.standby, topic, index, range.clone(), draw).await?;
        if is_compacted {
            return Ok(found);
        }
        let count = |_| {
            expected += 1;
            Ok(())
        };
        read::scan(self.reference, self.original(topic), index, range, count).await?;
        if found == expected {
            Ok(found)
        } else {
            Err(failed(format!("{topic}/{index} has {found} records instead of {expected}")))
        }
    }

    /// Counts the records of the period on both sides, and draws samples from them.
    pub(super) async fn counts(&self, samples: &mut Samples) -> Result<Finding, Failure> {
        let (random, mut total, mut compacted) = (RandomState::new(), 0_u64, 0_usize);
        for topic in &self.promoted.topics {
            let (name, original) = (&topic.name, self.original(&topic.name));
            // Each side compacts on its own schedule.
            let is_compacted = read::is_compacted(self.standby, name).await?;
            compacted += usize::from(is_compacted);
            for &PartitionStatus { index, end, .. } in &topic.partitions {
                let end = end.ok_or_else(|| failed(format!("{name}/{index} has no promoted end")))?;
                let mut from = self.start_of(original, index, end).await?;
                let found = loop {
                    from = from.max(self.common_start(name, index).await?);
                    let counted =
                        self.count((name, index), from..end, is_compacted, (samples, &random)).await;
                    match counted {
                        // Retention has passed the scan. The later half is further from it.
                        Err(_) if self.common_start(name, index).await? > from => {
                            from = Offset(from.get().midpoint(end.get()));
                        }
                        counted => break counted?,
                    }
                };
                total += if is_compacted { 0 } else { found };
            }
        }
        let except = if compacted == 0 {
            String::new()
        } else {
            format!("; {} not counted", counted(compacted, "compacted topic"))
        };
        Ok(match total {
            0 => Finding::NotMeasured(format!("no records within --since{except}")),
            _ => format!("{} on both sides{except}", counted(total, "record")).into(),
        })
    }

    /// Compares samples with the records at their offsets in the reference.
    pub(super) async fn samples(&self, samples: &Samples) -> Result<Finding, Failure> {
        let mut equal = 0_usize;
        for sample @ Record { topic, partition, offset, .. } in samples.values() {
            let range = *offset..offset.plus(1);
            match read::collect_retained(self.reference, self.original(topic), *partition, range)
                .await?
                .first()
            {
                Some(original) if read::is_same(original, sample) => equal += 1,
                None if read::is_compacted(self.standby, topic).await?
                    || self.common_start(topic, *partition).await? > *offset => {}
                _ => return Err(failed(format!("offset {offset} of {topic}/{partition} differs"))),
            }
        }
        Ok(match equal {
            0 => Finding::NotMeasured("no records to compare".to_owned()),
            _ => format!("{} equal, byte for byte", counted(equal, "sample")).into(),
        })
    }
}
