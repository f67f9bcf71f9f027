//! Rebuilds a coordinator's groups from its partition of `__consumer_offsets`.

use ringmain_base::time::Now;
use ringmain_wire::batch::{BatchError, BatchHeader, Codec, Marker, RecordPosition, RecordReader};
use ringmain_wire::collections::SortedMap;

use super::consumer::{ConsumerRecords, Restoration};
use super::group::Group;
use super::membership::Membership;
use super::offsets::Offsets;
use super::pending::Pending;
use super::record::{ConsumerRecord, Generation, Record};
use super::share::ShareGroups;
use super::{BATCH_BYTES_MAX, Coordinator, Name, Topics};

/// Counts of the records that were skipped during loading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Passed {
    /// Records of kinds that this version does not know.
    pub unknown: u64,
    /// Records of known kinds that could not be decoded.
    pub unreadable: u64,
}

/// The groups built from the records read so far.
#[derive(Debug, Default)]
pub struct Loading {
    groups: SortedMap<Name, LoadedGroup>,
    pending: Pending,
    shares: ShareGroups,
    passed: Passed,
    /// Where the last call stopped within a batch, so that the next one need not decode the earlier records again.
    stopped_at: Option<(BatchHeader, RecordPosition)>,
    /// The group that is being moved into the coordinator.
    restoring: Option<RestoringGroup>,
}

#[derive(Debug, Default)]
struct LoadedGroup {
    generation: Option<Generation>,
    consumers: ConsumerRecords,
    offsets: Offsets,
}

#[derive(Debug)]
struct RestoringGroup {
    name: Name,
    generation: Option<Generation>,
    consumers: Option<Restoration>,
    offsets: Offsets,
}

impl Loading {
    /// Applies the next batch of the partition.
    ///
    /// # Errors
    /// Returns an error if the batch is invalid. Later batches cannot be trusted either.
    pub fn handle_batch(&mut self, batch: &[u8]) -> Result<(), BatchError> {
        self.handle_records(batch, 0, usize::MAX).map(drop)
    }

    /// Applies at most `records_max` records of a batch, starting at index `from`. Returns the index to continue from if there may be more.
    ///
    /// # Errors
    /// Returns an error if the batch is invalid. Later batches cannot be trusted either.
    pub fn handle_records(
        &mut self,
        batch: &[u8],
        from: usize,
        records_max: usize,
    ) -> Result<Option<usize>, BatchError> {
        let mut reader = RecordReader::new(batch, BATCH_BYTES_MAX)?;
        if reader.header().is_control() {
            let ended = Marker::decode(batch).map(|marker| self.pending.end(marker.producer, marker.commits));
            ended.into_iter().flatten().for_each(|record| self.apply(record));
            return Ok(None);
        }
        let producer = reader.header().is_transactional().then_some(reader.header().producer);
        // Apply a compressed batch in one call, or it would be decompressed repeatedly.
        let is_compressed = reader.header().codec()? != Codec::None;
        let records_max = if is_compressed { usize::MAX } else { records_max };
        match self.stopped_at.take() {
            Some((header, position)) if header == *reader.header() && position.records() as usize == from => {
                reader.seek(position);
            }
            _ => {
                while (reader.position().records() as usize) < from && reader.next().transpose()?.is_some() {}
            }
        }
        for _ in 0..records_max {
            let Some(record) = reader.next().transpose()? else { return Ok(None) };
            match record.key.map(|key| Record::decode(key, record.value)) {
                Some(Ok(Some(found))) => {
                    let found = found.with_headers(record.headers);
                    self.pending.note(producer, &found);
                    if producer.is_none() {
                        self.apply(found);
                    }
                }
                Some(Ok(None)) => self.passed.unknown += 1,
                Some(Err(_)) | None => self.passed.unreadable += 1,
            }
        }
        self.stopped_at = Some((*reader.header(), reader.position()));
        Ok(Some(from + records_max))
    }

    /// Returns the counts of skipped records.
    pub fn passed(&self) -> Passed {
        self.passed
    }

    /// After all batches are read, moves the next group, or the next member of a consumer protocol group, into the new coordinator. Session
    /// timeouts start now. `topics` is as for [`Coordinator::handle`]. Returns whether there was anything to move.
    pub fn restore_next(&mut self, now: Now, coordinator: &mut Coordinator, topics: &dyn Topics) -> bool {
        let Some(mut group) = self.restoring.take().or_else(|| self.next_group(now, topics)) else {
            coordinator.pending = core::mem::take(&mut self.pending);
            coordinator.shares = core::mem::take(&mut self.shares);
            coordinator.schedule_reminders(now);
            return false;
        };
        if group.consumers.as_mut().is_some_and(|it| it.add_next(&mut coordinator.context(now))) {
            self.restoring = Some(group);
        } else {
            coordinator.restore(now, group);
        }
        true
    }

    fn next_group(&mut self, now: Now, topics: &dyn Topics) -> Option<RestoringGroup> {
        let (name, LoadedGroup { generation, consumers, offsets }) = self.groups.pop_first()?;
        let consumers = match generation {
            Some(_) => None,
            None => consumers.restore(&name, topics.own_times(&name), now),
        };
        Some(RestoringGroup { name, generation, consumers, offsets })
    }

    /// Restores all groups into a new coordinator. `seed` is as for [`Coordinator::new`].
    #[cfg(test)]
    pub(super) fn finish(
        mut self,
        now: Now,
        settings: ringmain_metadata::coordinator_settings::GroupSettings,
        seed: u64,
        topics: &dyn Topics,
    ) -> Coordinator {
        let mut coordinator = Coordinator::new(now, settings, seed);
        while self.restore_next(now, &mut coordinator, topics) {}
        coordinator
    }

    fn apply(&mut self, record: Record) {
        let (name, is_void) = match record {
            Record::Share { group, record } => return self.shares.apply(&group, record),
            Record::Offset { group: name, topic, partition, committed } => {
                let group = self.groups.entry(name.clone()).or_default();
                group.offsets.set(&name, topic, partition, committed);
                let is_void = group.is_void();
                (name, is_void)
            }
            Record::Group { group: name, generation } => {
                let group = self.groups.entry(name.clone()).or_default();
                // A group has one protocol at a time, but the append of the other protocol's tombstones may have failed. After a
                // generation's tombstone, the complete consumer protocol state is written.
                group.consumers = ConsumerRecords::default();
                group.generation = generation;
                let is_void = group.is_void();
                (name, is_void)
            }
            Record::Consumer { group: name, record } => {
                let group = self.groups.entry(name.clone()).or_default();
                // The tombstone of an empty generation may be missing. A generation with members stays in effect without one: these records
                // are then fragments of a conversion whose other appends failed.
                let is_left =
                    group.generation.as_ref().is_some_and(|generation| generation.members.is_empty());
                if is_left && matches!(record, ConsumerRecord::Epoch(Some(_))) {
                    group.generation = None;
                }
                group.consumers.apply(record);
                let is_void = group.is_void();
                (name, is_void)
            }
        };
        if is_void {
            self.groups.remove(&name);
        }
    }
}

impl LoadedGroup {
    fn is_void(&self) -> bool {
        self.generation.is_none() && self.consumers.is_void() && self.offsets.is_empty()
    }
}

impl Coordinator {
    fn restore(&mut self, now: Now, RestoringGroup { name, generation, consumers, offsets }: RestoringGroup) {
        offsets.topics().for_each(|topic| self.readers.set(topic, &name, true));
        self.with_any_group(now, &name, |group, cx| {
            let consumers = consumers.map(Restoration::finish);
            let is_logged = generation.is_some() || consumers.is_some() || !offsets.is_empty();
            let membership = match generation {
                Some(generation) => Membership::restore(name.clone(), generation, cx),
                None => Membership::new(name.clone(), now.wall),
            };
            *group = Group { consumers, offsets, is_logged, ..Group::new(membership) };
        });
    }
}
