//! Large batches are written once: a log file that consists mostly of those of one topic stays as it is, and becomes a segment of each
//! partition that has enough of them. All else in it is settled or carried as from any other.
//!
//! Nothing changes on the way of a record to its acknowledgement. A window that finds such a file writes a table behind it (`listing`), gives
//! it a name in the directory of each of these partitions (`linking`), and only then logs their states. The filesystem counts the names:
//! with the last one the file goes, or becomes a log file again (`removal`). What is left in a file of which little is needed is written anew
//! (`sparse`).
//!
//! Reading order: this file, `load` (what comes in), `plan` (which files stay), then those.

mod config;
mod linking;
mod listing;
mod load;
mod plan;
mod sparse;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use ringmain_wal::commit::GroupWrite;
use ringmain_wal::group::Sequence;
use ringmain_wal::names::SegmentName;
use ringmain_wire::ids::{Offset, PartitionId};

pub use self::config::SharingConfig;
use self::linking::Linking;
pub(super) use self::linking::Shares;
use self::listing::Listing;
pub(super) use self::load::Contents;
use self::load::Load;
use self::plan::Planned;
pub(super) use self::sparse::Sparse;
use super::Store;
use crate::effect::Effects;
use crate::time::Mono;

/// Partitions whose names are being made at a time.
const LINKINGS_MAX: usize = 8;
/// For as long as a log file that has stayed is made up for by one that comes back. Longer than between two looks of retention.
const REPLACED_WITHIN: Duration = Duration::from_secs(60);

/// Which log files may stay, and what is being done about those that do.
#[derive(Debug, Default)]
pub(super) struct Sharing {
    /// None where all batches are copied.
    config: Option<SharingConfig>,
    load: Load,
    /// The files of this log that have groups and were not given back, oldest first.
    files: VecDeque<LogFile>,
    /// Tables to be written; the first is being written.
    listings: VecDeque<Listing>,
    linkings: [Option<Linking>; LINKINGS_MAX],
    /// When files stayed lately, oldest first.
    stayed: VecDeque<Mono>,
}

/// What is known of a log file.
#[derive(Debug)]
struct LogFile {
    number: u32,
    /// Its groups.
    first: Sequence,
    last: Sequence,
    bytes: u64,
    /// Bytes of large batches, by their partition.
    large: BTreeMap<PartitionId, u64>,
    /// The shortest time after which the topic of one of its batches wants them gone.
    lifetime_ms: u64,
    /// What partitions are still to have of it; none until that is decided.
    parts: Option<BTreeMap<PartitionId, Planned>>,
    /// It may have other names: it is never written to again under its own.
    is_linked: bool,
    /// One of them is a segment.
    has_stayed: bool,
    /// Some of it was never written, and would be slow.
    is_left_early: bool,
}

impl Sharing {
    pub(super) fn new(config: Option<SharingConfig>) -> Self {
        Self { config, ..Self::default() }
    }

    /// What the batches of the next group are added to.
    pub(super) fn contents(&self) -> Contents {
        Contents::new(self.config.as_ref())
    }

    /// A group leaves for the log, which has files of `file_bytes`, while another one is under way or not.
    pub(super) fn note_group(
        &mut self,
        group: &GroupWrite,
        contents: Contents,
        overlaps: bool,
        file_bytes: u64,
    ) {
        let Some(config) = &self.config else { return };
        if self.files.back().is_none_or(|file| file.number != group.file) {
            self.files.push_back(LogFile {
                number: group.file,
                first: group.sequence,
                last: group.sequence,
                bytes: 0,
                large: BTreeMap::new(),
                lifetime_ms: u64::MAX,
                // The first one is smaller than those to come.
                parts: (group.file == 0).then(BTreeMap::new),
                is_linked: false,
                has_stayed: false,
                is_left_early: false,
            });
        }
        let file = self.files.back_mut().expect("there is one by now");
        let (bytes, mut large_bytes) = (group.bytes.len() as u64, 0);
        (file.last, file.bytes) = (group.sequence, file.bytes + bytes);
        file.lifetime_ms = file.lifetime_ms.min(contents.lifetime_ms);
        for entry in group.entries.iter().filter(|entry| contents.has_large && config.is_large(&entry.head)) {
            *file.large.entry(entry.head.partition).or_default() += u64::from(entry.head.length);
            large_bytes += u64::from(entry.head.length);
        }
        self.load.note(bytes, large_bytes, overlaps, (config, file_bytes));
    }

    /// Whether the log gets mostly large batches, and its files may stay.
    pub(super) fn is_bulk(&self) -> bool {
        self.config.is_some() && self.load.is_bulk()
    }

    /// Whether it gets them without a pause, too.
    pub(super) fn is_busy(&self) -> bool {
        self.is_bulk() && self.load.is_busy()
    }

    /// The number of the log file in use.
    pub(super) fn file_in_use(&self) -> Option<u32> {
        self.files.back().map(|file| file.number)
    }

    /// The rest of that one takes no groups.
    pub(super) fn note_left_early(&mut self) {
        if let Some(file) = self.files.back_mut() {
            file.is_left_early = true;
        }
    }

    /// The oldest log file is given back. Whether it may be used again.
    pub(super) fn give_back(&mut self, number: u32) -> bool {
        let file = self.files.pop_front_if(|file| file.number == number);
        file.is_none_or(|file| !file.is_linked && !file.is_left_early)
    }

    /// So many log files have stayed lately: as many former ones may be kept beside what the log may have, to be used next.
    pub(super) fn stayed_lately(&self, now: Mono) -> usize {
        self.stayed.len() - self.stayed.partition_point(|&stayed| stayed + REPLACED_WITHIN <= now)
    }

    /// A partition has a segment in log file `number`.
    fn note_stayed(&mut self, number: u32, now: Mono) {
        if self.file(number).is_some_and(|file| !core::mem::replace(&mut file.has_stayed, true)) {
            self.stayed.drain(..self.stayed.len() - self.stayed_lately(now));
            self.stayed.push_back(now);
        }
    }

    /// Whether a table is being written, or a name made.
    pub(super) fn is_working(&self) -> bool {
        !self.listings.is_empty() || self.linkings.iter().any(Option::is_some)
    }

    /// Whether this segment of `partition` is being made, or any.
    pub(super) fn works_on(&self, partition: PartitionId, base: Option<Offset>) -> bool {
        self.begun(partition).any(|name| base.is_none_or(|base| base == name.base))
    }

    /// The names that are being made for a partition.
    pub(super) fn begun(&self, partition: PartitionId) -> impl Iterator<Item = SegmentName> {
        self.linkings.iter().flatten().flat_map(move |linking| linking.names_in(partition))
    }

    fn file(&mut self, number: u32) -> Option<&mut LogFile> {
        self.files.iter_mut().find(|file| file.number == number)
    }
}

impl Store {
    /// Starts the next step of all that has none under way.
    pub(super) fn start_sharing_steps<M>(&mut self, effects: &mut Effects<M>) {
        if let Some(listing) = self.sharing.listings.front_mut() {
            listing.start_step(effects);
        }
        for (place, linking) in self.sharing.linkings.iter_mut().enumerate() {
            if let Some(linking) = linking {
                linking.start_step(place, effects);
            }
        }
    }
}
