//! The offsets that the sources of mirrors have deleted before they were copied.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::catalog::Catalog;
use crate::snapshot_format::Field;

/// Begins the skips in a snapshot, which lacks them while there are none.
const SNAPSHOT_TAG: &[u8] = b"skip";

/// For each mirrored partition, the number of skipped offsets that no operator has acknowledged, and the offset after the last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skips(SortedMap<PartitionId, (u64, Offset)>);

impl Field for Skips {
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

impl Catalog {
    /// Returns the partitions of a mirror that have skipped offsets, each with their number.
    pub fn skipped_offsets<'a>(&'a self, mirror: &'a str) -> impl Iterator<Item = (PartitionId, u64)> {
        let all = self.skips.0.iter().map(|(&id, &(count, _))| (id, count));
        all.filter(move |(id, _)| self.mirrors().topics.get(&id.topic).is_some_and(|it| it.mirror == mirror))
    }

    /// Counts each offset once, because a leader may repeat its own report or that of its predecessor.
    pub(crate) fn add_skip(&mut self, id: PartitionId, start: Offset, end: Offset) {
        let (count, counted_end) = self.skips.0.entry(id).or_default();
        *count += u64::try_from(end.get() - start.max(*counted_end).get()).unwrap_or(0);
        *counted_end = end.max(*counted_end);
    }

    pub(crate) fn acknowledge_skips(&mut self, mirror: &str) {
        let topics = &self.storage.mirrors.topics;
        self.skips.0.retain(|id, _| topics.get(&id.topic).is_some_and(|it| it.mirror != mirror));
    }

    /// Forgets the topics that no longer belong to a mirror.
    pub(crate) fn prune_skips(&mut self) {
        let topics = &self.storage.mirrors.topics;
        self.skips.0.retain(|id, _| topics.contains_key(&id.topic));
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TimestampMs, TopicId};

    use super::*;
    use crate::catalog::Record;
    use crate::level::Level;
    use crate::mirror::MirrorChange;
    use crate::mirror_updates::MirrorUpdate;
    use crate::storage::StorageChange;

    #[test]
    fn skipped_offsets_are_counted_once_and_kept_in_snapshots_until_they_are_acknowledged() {
        let (mut catalog, topic) = (Catalog::default(), TopicId([1; 16]));
        let id = PartitionId::new(topic, PartitionIndex(0));
        let follow = MirrorChange::Follow {
            mirror: "dr".to_owned(),
            id: topic,
            source: topic,
            at: TimestampMs(0),
            new: None,
        };
        catalog.apply(&Record::Storage(StorageChange::Mirror(Box::new(follow))));
        for (start, end) in [(2, 5), (2, 5), (2, 6), (9, 10)] {
            let record =
                Record::Mirror(Box::new(MirrorUpdate::Skip(Box::new((id, Offset(start), Offset(end))))));
            assert_eq!(record.level(), Level::UPGRADES);
            catalog.apply(&Record::decode(&record.encode()).unwrap());
        }
        let mut catalog = Catalog::decode(&catalog.encode()).unwrap();
        for (acknowledged, left) in [("other", vec![(id, 5)]), ("dr", Vec::new())] {
            catalog.apply(&Record::Mirror(Box::new(MirrorUpdate::AcknowledgeSkips(acknowledged.to_owned()))));
            assert_eq!(Vec::from_iter(catalog.skipped_offsets("dr")), left);
        }
    }
}
