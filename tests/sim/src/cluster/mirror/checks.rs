//! Compares what the cluster commits with the histories of the `source`.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_metadata::mirror::MirroredTopic;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};
use ringmain_wire::native::mirror::TopicState;

use super::super::Step;
use super::super::tier::logs::{Content, Log, Logs, Outcome};
use super::source::{GROUP, History, Partition, Source, Topic};
use crate::checker::Violation;

/// A mirrored partition has exactly the committed records of one history of its source, up to its end.
const PREFIX: &str = "mirror-prefix";
/// A partition is stopped only if its source does not continue it.
const STOP: &str = "mirror-stop";
/// A group's offsets are never beyond the mirrored records.
const OFFSETS: &str = "mirror-offsets";
/// A promoted partition ends where the promotion says.
const PROMOTION: &str = "mirror-promotion";

pub(super) const RECORD: &str = "mirrored record checked";
pub(super) const ABORTED: &str = "aborted batch left out";
pub(super) const GAP: &str = "compaction gap mirrored";
pub(super) const NEW_LEADER: &str = "new leader continues a mirrored partition";
pub(super) const OFFSET: &str = "mirrored offset of a group checked";
pub(super) const TRUNCATED: &str = "partition stopped after a truncation";
pub(super) const EXPIRED: &str = "partition continues after its source expired";
pub(super) const CREATED_AGAIN: &str = "partition stopped after its topic was created again";
pub(super) const PROMOTED: &str = "promoted partition checked";

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// How far each log has been checked.
    checked: BTreeMap<PartitionId, Offset>,
    /// The epoch of each mirrored partition's last commit.
    epochs: BTreeMap<PartitionId, LeaderEpoch>,
    stopped: BTreeSet<PartitionId>,
    promoted: BTreeSet<PartitionId>,
    /// The group's last offsets in the cluster.
    consumed: BTreeMap<PartitionId, Offset>,
}

/// A partition on both sides.
struct Pair<'a> {
    id: PartitionId,
    mirrored: &'a MirroredTopic,
    topic: &'a Topic,
    source: &'a Partition,
    log: &'a Log,
}

fn pairs<'a>(source: &'a Source, logs: &'a Logs) -> impl Iterator<Item = Pair<'a>> {
    let topics = source.topics.iter().filter_map(|topic| Some((topic, logs.catalog.by_name(topic.name)?)));
    topics.flat_map(move |(topic, local)| {
        local.partition_ids().zip(&topic.partitions).filter_map(move |(id, source)| {
            let mirrored = logs.catalog.mirrors().topics.get(&id.topic)?;
            Some(Pair { id, mirrored, topic, source, log: logs.partitions.get(&id)? })
        })
    })
}

/// Checks that a log is a prefix of a history. It may lack what the source had compacted, or has deleted if no
/// record before that is left in the log.
fn compare(log: &Log, history: &History) -> Result<(), String> {
    if log.end > history.stable_end() {
        return Err(format!("ends at {}, beyond the stable end {}", log.end, history.stable_end()));
    }
    let first = log
        .records
        .range(log.local_start..)
        .next()
        .map_or(history.start, |(&first, _)| first.min(history.start));
    let mut found = log.records.iter().peekable();
    for batch in history.batches.iter().take_while(|batch| batch.base < log.end) {
        for (offset, content) in (batch.base.get()..log.end.get()).map(Offset).zip(&batch.records) {
            match found.next_if(|(at, _)| **at == offset) {
                Some(_) if batch.is_aborted => return Err(format!("has the aborted record at {offset}")),
                Some((_, record)) if record.content == *content && record.outcome == Outcome::Plain => {}
                Some(_) => return Err(format!("has another record at {offset}")),
                None if batch.is_aborted || batch.is_removed || offset < first => {}
                None => return Err(format!("lacks the committed record at {offset}")),
            }
        }
    }
    found
        .next()
        .map_or(Ok(()), |(offset, _)| Err(format!("has a record at {offset}, where the source has none")))
}

/// Decodes a record of the offsets topic, if it is a commit of [`GROUP`]. The format is Kafka's.
fn decode_commit((key, value): &Content) -> Option<(&str, usize, Offset)> {
    let prefix = [&1_u16.to_be_bytes()[..], &(GROUP.len() as u16).to_be_bytes(), GROUP.as_bytes()].concat();
    let (topic, index) = key.as_ref()?.strip_prefix(&prefix[..])?.get(2..)?.split_last_chunk()?;
    let offset = i64::from_be_bytes(*value.as_ref()?.get(2..)?.first_chunk()?);
    Some((str::from_utf8(topic).ok()?, u32::from_be_bytes(*index) as usize, Offset(offset)))
}

impl Checks {
    /// Checks what has been committed since the last call, and adds the situations to `met`.
    pub(super) fn check(&mut self, source: &Source, logs: &Logs, met: &mut Vec<&'static str>) -> Step {
        for pair in pairs(source, logs) {
            let broken = |invariant| {
                move |what| Violation { invariant, what: format!("{} {what}", logs.catalog.name_of(pair.id)) }
            };
            self.check_records(&pair, met).map_err(broken(PREFIX))?;
            self.check_stop(&pair, met).map_err(broken(STOP))?;
            self.check_promotion(&pair, met).map_err(broken(PROMOTION))?;
        }
        self.check_offsets(logs, met).map_err(|what| Violation { invariant: OFFSETS, what })
    }

    fn check_records(&mut self, pair: &Pair<'_>, met: &mut Vec<&'static str>) -> Result<(), String> {
        let Pair { id, source, log, .. } = *pair;
        let from = self.checked.insert(id, log.end).unwrap_or_default();
        if from == log.end {
            return Ok(());
        }
        let history = match compare(log, &source.history) {
            Ok(()) => &source.history,
            Err(what) => source.former.iter().find(|former| compare(log, former).is_ok()).ok_or(what)?,
        };
        met.extend(log.records.range(from..).map(|_| RECORD));
        for batch in history.batches.iter().filter(|batch| (from..log.end).contains(&batch.base)) {
            met.extend(batch.is_aborted.then_some(ABORTED));
            let is_skipped = !batch.is_aborted
                && !batch.is_removed
                && !batch.records.is_empty()
                && !log.records.contains_key(&batch.base);
            met.extend((is_skipped && log.records.range(..batch.base).next().is_some()).then_some(EXPIRED));
            met.extend((batch.is_removed && !log.records.contains_key(&batch.base)).then_some(GAP));
        }
        let epoch = log.last_epoch();
        met.extend(self.epochs.insert(id, epoch).filter(|&last| last != epoch).map(|_| NEW_LEADER));
        Ok(())
    }

    fn check_stop(&mut self, pair: &Pair<'_>, met: &mut Vec<&'static str>) -> Result<(), String> {
        let Pair { id, mirrored, topic, source, log } = *pair;
        let Some(reason) = mirrored.stopped.get(&id.index).filter(|_| self.stopped.insert(id)) else {
            return Ok(());
        };
        met.push(if mirrored.source != topic.id {
            CREATED_AGAIN
        } else if source.truncated_at.is_some_and(|at| at < log.end) {
            TRUNCATED
        } else {
            return Err(format!("is stopped at {}, where the source continues it: {reason}", log.end));
        });
        Ok(())
    }

    fn check_promotion(&mut self, pair: &Pair<'_>, met: &mut Vec<&'static str>) -> Result<(), String> {
        let Some(status) = pair.mirrored.promoted.get(pair.id.index.get() as usize) else { return Ok(()) };
        met.extend(self.promoted.insert(pair.id).then_some(PROMOTED));
        if status.end == Some(pair.log.end) {
            Ok(())
        } else {
            Err(format!("was promoted at {:?}, but ends at {}", status.end, pair.log.end))
        }
    }

    fn check_offsets(&mut self, logs: &Logs, met: &mut Vec<&'static str>) -> Result<(), String> {
        for id in logs.catalog.by_name(OFFSETS_TOPIC).into_iter().flat_map(|topic| topic.partition_ids()) {
            let Some(log) = logs.partitions.get(&id) else { continue };
            let from = self.checked.insert(id, log.end).unwrap_or_default();
            for (topic, index, offset) in log.visible(from..log.end).filter_map(|(_, it)| decode_commit(it)) {
                let id = logs.catalog.by_name(topic).and_then(|topic| topic.partition_ids().nth(index));
                let id =
                    id.ok_or_else(|| format!("the group has an offset in the unknown {topic}/{index}"))?;
                let end = logs.partitions.get(&id).map_or(Offset::ZERO, |log| log.end);
                if offset > end {
                    return Err(format!("the group is at {offset} of {topic}/{index}, which ends at {end}"));
                }
                self.consumed.insert(id, offset);
                met.push(OFFSET);
            }
        }
        Ok(())
    }

    /// Describes a partition that has not caught up with its source, and is neither stopped nor promoted.
    pub(super) fn describe_lag(&self, source: &Source, logs: &Logs) -> Option<String> {
        if pairs(source, logs).count() < source.topics.iter().map(|topic| topic.partitions.len()).sum() {
            return Some("the mirror lacks partitions".to_owned());
        }
        pairs(source, logs).find_map(|Pair { id, mirrored, topic, source, log }| {
            let (end, consumed) = (source.history.end(), self.consumed.get(&id));
            let what = if self.stopped.contains(&id) || mirrored.state == TopicState::Promoted {
                return None;
            } else if mirrored.source != topic.id {
                "follows a deleted topic".to_owned()
            } else if log.end != end {
                format!("ends at {}, and its source at {end}", log.end)
            } else if log.local_start < source.history.start {
                format!("starts at {}, and its source at {}", log.local_start, source.history.start)
            } else if consumed != Some(&source.consumed) {
                format!("has the group at {consumed:?}, and its source at {}", source.consumed)
            } else {
                compare(log, &source.history).err()?
            };
            Some(format!("the mirrored {} {what}", logs.catalog.name_of(id)))
        })
    }
}
