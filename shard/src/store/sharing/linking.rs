//! Gives log files that stay a name in a partition's directory, durably, and makes them segments of it.
//!
//! Whatever goes wrong before that, the names are removed and the batches are copied: they are still in memory, and in the log.

use ringmain_wal::names::{PARTITIONS_DIRECTORY, SegmentName, partition_directory, segment_file_name};
use ringmain_wal::segment::IndexBuilder;
use ringmain_wal::state::{SegmentExtent, SharedFile};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{PartitionId, TimestampMs};

use crate::effect::{Effect, Effects, FileOperation};
use crate::event::{FileError, FileOutcome};
use crate::partition::tail::TailBatch;
use crate::store::removal::Void;
use crate::store::token::StoreToken;
use crate::store::{Store, resident};
use crate::time::Now;

/// The names of one partition on their way.
#[derive(Debug)]
pub(super) struct Linking {
    partition: PartitionId,
    links: Vec<Link>,
    step: Step,
    is_under_way: bool,
}

#[derive(Debug)]
struct Link {
    /// The log file.
    number: u32,
    path: String,
    extent: SegmentExtent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    CreateDirectory,
    SyncParent,
    Link(usize),
    /// Whether the filesystem counts names: a file with one is written over.
    Count,
    SyncDirectory,
}

/// What a window does about the oldest batches of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum Shares {
    /// Their file becomes a segment.
    Now,
    /// The same, when something else has ended.
    Later,
    /// Their file does not stay.
    Nothing,
}

impl Linking {
    /// The names that it makes in the directory of `partition`.
    pub(super) fn names_in(&self, partition: PartitionId) -> impl Iterator<Item = SegmentName> {
        self.links.iter().filter(move |_| self.partition == partition).map(|link| link.extent.name())
    }

    pub(super) fn start_step<M>(&mut self, place: usize, effects: &mut Effects<M>) {
        if core::mem::replace(&mut self.is_under_way, true) {
            return;
        }
        let directory = partition_directory(self.partition);
        let operation = match self.step {
            Step::CreateDirectory => FileOperation::CreateDirectory { path: directory },
            Step::SyncParent => FileOperation::SyncDirectory { path: PARTITIONS_DIRECTORY.to_owned() },
            Step::Link(link) => {
                FileOperation::Link { from: self.links[link].path.clone(), to: self.path(link) }
            }
            Step::Count => FileOperation::Status { path: self.path(0) },
            Step::SyncDirectory => FileOperation::SyncDirectory { path: directory },
        };
        effects.push(Effect::File { token: StoreToken::Linking(place as u64).encode(), operation });
    }

    fn path(&self, link: usize) -> String {
        segment_file_name(self.partition, self.links[link].extent.name())
    }

    /// The step behind the one that has succeeded.
    fn next(&self) -> Option<Step> {
        Some(match self.step {
            Step::CreateDirectory => Step::SyncParent,
            Step::SyncParent => Step::Link(0),
            Step::Link(link) if link + 1 < self.links.len() => Step::Link(link + 1),
            Step::Link(_) => Step::Count,
            Step::Count => Step::SyncDirectory,
            Step::SyncDirectory => return None,
        })
    }
}

impl Store {
    /// Begins to make segments of the files in which the oldest batches of a partition stand, if these stay.
    pub(in crate::store) fn share(&mut self, id: PartitionId, now: TimestampMs) -> Shares {
        let first = self.partition(id).and_then(|partition| partition.unsettled().next());
        let Some(mut base) = first.map(|batch| batch.base_offset) else { return Shares::Nothing };
        let (mut links, mut waits) = (Vec::new(), false);
        while let Some((number, run)) = self.part_at(id, base) {
            let extent = self.extent_of(number, &run, now);
            waits = self.sharing.listings.iter().any(|listing| listing.number == number)
                || self.removal.concerns_segment(id, extent.name());
            if waits {
                break;
            }
            base = extent.end;
            links.push(Link { number, path: self.path(number), extent });
        }
        if links.is_empty() {
            return if waits { Shares::Later } else { Shares::Nothing };
        }
        let Some(free) = self.sharing.linkings.iter().position(Option::is_none) else { return Shares::Later };
        for link in &links {
            self.sharing.file(link.number).expect("it has a part").is_linked = true;
        }
        let has_directory = resident(&mut self.residents, self.slots[&id]).has_directory;
        let step = if has_directory { Step::Link(0) } else { Step::CreateDirectory };
        self.sharing.linkings[free] = Some(Linking { partition: id, links, step, is_under_way: false });
        Shares::Now
    }

    /// A step in making names has ended.
    ///
    /// # Errors
    /// What failed, for people, when the disk cannot be trusted any more.
    pub(in crate::store) fn handle_linking_step(
        &mut self,
        now: Now,
        place: u64,
        result: Result<FileOutcome, FileError>,
    ) -> Result<(), String> {
        let slot = &mut self.sharing.linkings[usize::try_from(place).expect("they have small numbers")];
        let mut linking = slot.take().expect("a step belongs to names");
        let is_sync = matches!(linking.step, Step::SyncParent | Step::SyncDirectory);
        let (id, path) = (linking.partition, linking.path(0));
        let refusal = match result {
            Ok(FileOutcome::Status { links: 0 | 1, .. }) => {
                Some("the filesystem does not count them".to_owned())
            }
            Ok(_) => {
                match linking.next() {
                    Some(step) => {
                        (linking.step, linking.is_under_way) = (step, false);
                        *slot = Some(linking);
                    }
                    None => self.end_linking(linking, true, now),
                }
                return Ok(());
            }
            Err(error) if error.is_shortage() => None,
            Err(error) if is_sync && !error.is_about_path() => {
                return Err(format!("sync of the directory of {path} failed: {error}"));
            }
            Err(error) => (matches!(linking.step, Step::Link(_) | Step::Count) && error.is_unsupported())
                .then(|| error.to_string()),
        };
        if let Some(why) = refusal
            && self.sharing.config.take().is_some()
        {
            // Nothing comes back as a log file either.
            self.sharing.stayed.clear();
            let problem = format!(
                "no hard link can be made to a log file ({why}): large batches are written twice, as with --write-once false"
            );
            self.note_fault(id, path, problem);
        }
        self.end_linking(linking, false, now);
        Ok(())
    }

    /// Makes segments of as many names as are durable and still hold the oldest batches of their partition.
    fn end_linking(&mut self, Linking { partition: id, links, .. }: Linking, mut is_sound: bool, now: Now) {
        for Link { number, extent, .. } in links {
            let first = self.partition(id).and_then(|partition| partition.unsettled().next());
            let run = first.filter(|_| is_sound).and_then(|first| self.part_at(id, first.base_offset));
            let index = run.filter(|(found, _)| *found == number).map(|(_, run)| index_of(&run));
            is_sound = index.is_some();
            match index {
                Some(index) => {
                    self.adopt(id, extent, &index, now);
                    self.sharing.note_stayed(number, now.mono);
                }
                // With its partition it goes anyway.
                None if self.removal.concerns_partition(id) => {}
                None => self.removal.remove(Void::Segments(id, vec![extent.name()])),
            }
            if let Some(parts) = self.sharing.file(number).and_then(|file| file.parts.as_mut()) {
                parts.remove(&id);
            }
        }
        // For what follows, and for its state.
        self.settling.go_on_with(id);
    }

    fn adopt(&mut self, id: PartitionId, extent: SegmentExtent, index: &IndexBuilder, now: Now) {
        self.close_open_segment(id);
        // No inspection is asked for, which would read all of it again: the scrub comes to it.
        self.learn_index(id, extent.name(), index);
        let clock = self.clock(now);
        let here = resident(&mut self.residents, self.slots[&id]);
        let oldest = here.partition.segments().extents().first().map_or(extent.base, |first| first.base);
        if let Some(first) = here.partition.unsettled().next() {
            here.arrivals.begin(extent.base, clock.arrival(first), oldest);
        }
        (here.has_directory, here.settled_at) = (true, Some(now.wall));
        here.partition.settled(extent);
        here.partition.close_segment();
        self.counters.settled_bytes += extent.bytes;
        self.counters.shared_bytes += extent.bytes;
    }

    /// The segment that these batches are in log file `number`.
    fn extent_of(&self, number: u32, run: &[&TailBatch], created: TimestampMs) -> SegmentExtent {
        let log = &self.config.commit;
        let id = u64::from(log.generation.0) << 48 | u64::from(log.log.0) << 32 | u64::from(number);
        SegmentExtent {
            base: run[0].base_offset,
            end: run[run.len() - 1].next_offset,
            bytes: run.iter().map(|batch| batch.bytes.len() as u64).sum(),
            created,
            max_timestamp: run
                .iter()
                .fold(TimestampMs(i64::MIN), |newest, batch| newest.max(batch.max_timestamp)),
            revision: 0,
            shared: Some(SharedFile {
                id,
                bytes: u32::try_from(log.file_bytes).expect("log files are far below 4 GiB"),
            }),
        }
    }
}

fn index_of(run: &[&TailBatch]) -> IndexBuilder {
    let (mut index, mut position) = (IndexBuilder::new(), 0);
    for batch in run {
        let header =
            BatchHeader::parse(&batch.bytes).expect("batches were checked before they were appended");
        index.append(&BatchHeader { max_timestamp: batch.max_timestamp, ..header }, position);
        position += batch.bytes.len() as u64;
    }
    index
}
