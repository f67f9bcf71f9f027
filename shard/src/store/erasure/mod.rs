//! Removes erased records from the disk. A record is erased when its partition is removed, the log start passes it, or compaction drops it.
//!
//! Obsolete segments are removed at once. Three kinds of files outlive their erased records, and are replaced after a check that follows
//! every erasure: the log's files (`log_files`), a segment that begins with deleted records (`first_segments`), and linked files
//! (`linked_files`). `tombstones` has idle partitions compacted once more, because a tombstone has the key that it deletes.
//!
//! Nothing of this is stored. A new run replaces all log files anyway, and its first check finds the rest in the partitions' states.

mod first_segments;
mod linked_files;
mod log_files;
mod tombstones;

use core::time::Duration;

use ringmain_base::limits::ERASED_WITHIN;
use ringmain_wal::group::Sequence;
use ringmain_wire::ids::Offset;

use self::first_segments::FirstSegment;
pub(super) use self::linked_files::LinkedFiles;
use self::log_files::LogReplacement;
use self::tombstones::Tombstones;
use super::sharing::Sharing;
use super::{PartitionEntry, Store};
use crate::effect::Effects;
use crate::time::{Mono, earliest};

/// How soon files with erased records are replaced.
#[derive(Clone, Copy, Debug)]
pub struct ErasureConfig {
    /// The time from an erasure to the check for files that still have its records. One check covers all erasures of that time.
    pub delay: Duration,
    /// The longest that costly work is put off, and the period of the log's replacement while records are erased all the time.
    pub delay_max: Duration,
    /// Records that follow deleted ones are copied only after a second for this many of their bytes, because they may be deleted soon too.
    pub bytes_per_second: u64,
    /// The time after which an erasure is overdue.
    pub within: Duration,
}

impl Default for ErasureConfig {
    /// A linked file may be put off twice, the second time as a reused log file. That leaves a third of [`ERASED_WITHIN`] for the work.
    fn default() -> Self {
        Self {
            delay: Duration::from_secs(30),
            delay_max: ERASED_WITHIN / 3,
            bytes_per_second: 512 << 10,
            within: ERASED_WITHIN,
        }
    }
}

impl ErasureConfig {
    /// Returns whether it is time to copy `bytes` that a check at `since` has found behind deleted records.
    fn is_copy_due(&self, bytes: u64, since: Mono, now: Mono) -> bool {
        let wait = Duration::from_millis(bytes.saturating_mul(1_000) / self.bytes_per_second);
        now.since(since) + self.delay >= wait.min(self.delay_max)
    }
}

/// The schedule of the checks, and the replacement of the log's files.
#[derive(Debug)]
pub(super) struct Erasure {
    config: ErasureConfig,
    /// Records may have been erased since the last check, or it has left work for later.
    is_wanted: bool,
    due: Option<Mono>,
    pub(super) log: LogReplacement,
    /// The time of the first check in this run.
    first_check: Option<Mono>,
    /// Since when a partition has been past its deadline for compaction, and unable to be compacted.
    compaction_stalled_since: Option<Mono>,
    /// The last check has found work that should be done by now.
    is_overdue: bool,
}

/// What is known of the places where a partition's erased records may remain.
#[derive(Debug, Default)]
pub(super) struct Remnants {
    /// The log file whose contents already list the partition's next batch.
    pub(super) noted_file: Option<u32>,
    /// The lowest offset written to the log since the last replacement of its files began.
    logged_from: Option<Offset>,
    first_segment: FirstSegment,
    tombstones: Tombstones,
}

impl Erasure {
    /// Creates the state of a new run. `has_records` is whether recovery has found any.
    pub(super) fn new(config: ErasureConfig, has_records: bool) -> Self {
        Self {
            config,
            is_wanted: has_records,
            due: None,
            log: LogReplacement::default(),
            first_check: None,
            compaction_stalled_since: None,
            is_overdue: false,
        }
    }

    /// Requests a check, because records may have been erased.
    pub(super) const fn want(&mut self) {
        self.is_wanted = true;
    }

    /// Records whether a compaction that has a deadline is due and cannot run.
    pub(super) fn note_compaction_stalled(&mut self, now: Mono, is_stalled: bool) {
        self.compaction_stalled_since = is_stalled.then(|| self.compaction_stalled_since.unwrap_or(now));
        self.is_wanted |= is_stalled;
    }

    /// Returns when there is work to do without an external event.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let check = self.due.or(self.is_wanted.then(Mono::default));
        earliest([check, self.log.deadline()])
    }

    /// Records that `here` writes the batch at `offset` in a commit group, given as its log file and sequence number. Of the batches that
    /// a partition appends to a file, only the first needs this.
    #[cold]
    #[inline(never)]
    pub(super) fn note_logged(
        &mut self,
        here: &mut PartitionEntry,
        offset: Offset,
        group: (u32, Sequence),
        sharing: &mut Sharing,
    ) {
        here.remnants.noted_file = Some(group.0);
        here.remnants.logged_from = Some(here.remnants.logged_from.map_or(offset, |from| from.min(offset)));
        self.is_wanted |= here.has_erased(offset);
        sharing.note_partition(group, here, offset);
    }

    /// Records that a commit group has a batch that was truncated, or whose partition was removed, before its write began.
    #[cold]
    #[inline(never)]
    pub(super) fn note_void_batch(&mut self, group: (u32, Sequence), sharing: &mut Sharing) {
        self.log.want();
        self.want();
        sharing.forbid_link(group);
    }

    /// Records that a partition is removed.
    pub(super) fn note_removed(&mut self, gone: &PartitionEntry) {
        if gone.remnants.logged_from.is_some() {
            self.log.want();
        }
        self.want();
    }
}

impl Remnants {
    /// Forgets what is known of the segments, which are replaced.
    pub(super) fn forget_segments(&mut self) {
        (self.first_segment, self.tombstones) = Default::default();
    }
}

impl PartitionEntry {
    /// Returns whether records from `offset` on may have been erased.
    fn has_erased(&self, offset: Offset) -> bool {
        offset < self.partition.log_start().max(self.partition.segments().compacted_upto())
    }
}

impl Store {
    /// Returns whether files may still have records that were erased longer ago than [`ErasureConfig::within`].
    pub const fn is_erasure_overdue(&self) -> bool {
        self.erasure.is_overdue
    }

    /// Checks for files with erased records if that is due, and continues their replacement.
    pub(super) fn erase<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.closing {
            return;
        }
        if self.erasure.due.take_if(|due| *due <= now).is_some() {
            self.erasure.is_wanted = false;
            self.check_first_segments(now);
            self.check_tombstones();
            self.check_log_files(now);
            self.check_overdue(now);
            self.linked_files.begin_scan();
        }
        self.replace_log_files(now);
        self.scan_linked_files(now, effects);
        if self.erasure.is_wanted {
            self.erasure.due.get_or_insert(now + self.erasure.config.delay);
        }
    }

    /// Checks the age of the oldest unfinished work. Requests another check while there is any.
    fn check_overdue(&mut self, now: Mono) {
        let first_check = *self.erasure.first_check.get_or_insert(now);
        let since = earliest([
            self.needs_previous_logs().then_some(first_check),
            self.erasure.log.unfinished_since(),
            self.partition_entries.iter().flatten().filter_map(PartitionEntry::untrimmed_since).min(),
            self.linked_files.suspected_since(),
            self.erasure.compaction_stalled_since,
        ]);
        let ErasureConfig { delay, within, .. } = self.erasure.config;
        // The records were erased up to `delay` before a check found them.
        self.erasure.is_overdue = since.is_some_and(|since| now.since(since) + delay >= within);
        self.erasure.is_wanted |= since.is_some();
    }
}
