//! How far retention and `DeleteRecords` have deleted each partition.
//!
//! Leaders report it, so that a group's coordinator knows it at the moment of a commit, on any node and after any restart.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TopicId};
use rkyv::{Archive, Deserialize, Serialize};

use crate::catalog::{Catalog, Record, Topic};
use crate::decision::Decided;
use crate::snapshot_format::{Field, fields};

/// Begins the starts in a snapshot, which lacks them while there are none, as for as long as the previous release may read it.
const SNAPSHOT_TAG: &[u8] = b"starts";

/// The most partitions in one record.
pub const STARTS_MAX: usize = 1_000;

/// Where a partition begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LogStart {
    /// The first offset that clients can read.
    pub offset: Offset,
    /// The offset after the last deleted record. From there to `offset` were only markers and aborted records.
    pub records_end: Offset,
}

fields!(LogStart { offset, records_end });

/// The starts of the partitions that no longer begin at offset 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogStarts(SortedMap<PartitionId, LogStart>);

impl Field for LogStarts {
    fn put(&self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            out.extend_from_slice(SNAPSHOT_TAG);
            self.0.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let bytes = *input;
        let Some(rest) = bytes.strip_prefix(SNAPSHOT_TAG) else { return Some(Self::default()) };
        *input = rest;
        Field::take(input).map(Self)
    }
}

impl LogStarts {
    pub(crate) fn apply(&mut self, starts: &[(PartitionId, LogStart)]) {
        for &(partition, start) in starts {
            if start.offset > Offset::ZERO {
                self.0.insert(partition, start);
            } else {
                self.0.remove(&partition);
            }
        }
    }

    pub(crate) fn forget(&mut self, topic: TopicId) {
        self.0.retain(|partition, _| partition.topic != topic);
    }
}

impl Catalog {
    /// Returns the start that a partition's leader has last reported.
    pub fn log_start(&self, partition: PartitionId) -> LogStart {
        self.log_starts.0.get(&partition).copied().unwrap_or_default()
    }

    /// Returns whether any partition has a start above offset 0.
    pub fn has_log_starts(&self) -> bool {
        !self.log_starts.0.is_empty()
    }

    /// Returns the records that give a restored cluster the starts of this backup. Its leaders cannot tell where deleted records had ended.
    pub fn log_start_records(&self) -> Vec<Record> {
        let starts = self.log_starts.0.iter().filter(|(id, _)| self.visible(id.topic).is_some());
        let starts = Vec::from_iter(starts.map(|(&id, &start)| (id, start)));
        starts.chunks(STARTS_MAX).map(|starts| Record::LogStarts(starts.to_vec())).collect()
    }

    /// Returns the start against which the losses of groups are counted, if their progress may be a mirror's copy. A mirrored topic has
    /// none: such groups read at the source, and their offsets may arrive later than its start.
    pub fn log_start_for_groups(&self, partition: PartitionId) -> LogStart {
        let start = self.log_starts.0.get(&partition);
        start.filter(|_| self.mirrors().unpromoted(partition.topic).is_none()).copied().unwrap_or_default()
    }

    /// Returns the partitions that have lost dead letters, whether those were redriven or not, each with its start.
    pub fn deleted_letters(&self) -> impl Iterator<Item = (&Topic, PartitionIndex, LogStart)> {
        self.log_starts.0.keys().filter_map(|&id| {
            let topic = self.visible(id.topic).filter(|topic| topic.accepts_dead_letters())?;
            let start = self.log_start_for_groups(id);
            (start.records_end > Offset::ZERO).then_some((topic, id.index, start))
        })
    }

    /// Returns whether the queues of a topic lose what compaction removes. As with deleted records, those of a mirrored topic do not.
    pub fn compacts_jobs(&self, topic: &Topic) -> bool {
        topic.settings_in_force().is_compacted()
            && self.is_upgrade_final()
            && self.mirrors().unpromoted(topic.id).is_none()
    }
}

/// Decides on a leader's report. Only the starts that are new are logged.
pub(crate) fn decide(
    catalog: &Catalog,
    mut starts: Vec<(PartitionId, LogStart)>,
) -> (Decided, Option<Record>) {
    starts.retain(|&(id, start)| {
        catalog.topic_of(id).is_some() && catalog.log_start(id).offset != start.offset
    });
    (Decided::Valid, (!starts.is_empty()).then_some(Record::LogStarts(starts)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_logged_once_survives_a_snapshot_and_ends_with_its_topic() {
        let (mut catalog, id) = (Catalog::default(), TopicId([1; 16]));
        catalog.apply(&Record::CreateTopic {
            id,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        let [known, missing] = [0, 1].map(|index| PartitionId::new(id, PartitionIndex(index)));
        let start = LogStart { offset: Offset(8), records_end: Offset(7) };
        let record = decide(&catalog, vec![(known, start), (missing, start)]).1.unwrap();
        assert_eq!(Record::decode(&record.encode()), Ok(Record::LogStarts(vec![(known, start)])));
        assert!(!catalog.allows(record.level()), "the previous release cannot read it");
        catalog.apply(&record);
        assert_eq!(decide(&catalog, vec![(known, start)]).1, None);
        assert_eq!(Catalog::decode(&catalog.encode()).unwrap().log_start(known), start);
        catalog.apply(&Record::DeleteTopic { id });
        assert!(!catalog.has_log_starts());
    }
}
