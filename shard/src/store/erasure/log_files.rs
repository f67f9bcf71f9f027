//! Replaces all files of the log with new ones. A log file is reused without being erased, and its end may never be overwritten, so any of
//! them may have any record that was logged since the last replacement.
//!
//! The log moves on to a new file, a full flush cycle releases the older ones, and none is kept as a spare meanwhile. These are the log's
//! usual steps, so a crash between them needs no recovery of its own.

use ringmain_wal::group::Sequence;

use super::ErasureConfig;
use crate::store::Store;
use crate::store::removal::Obsolete;
use crate::time::{Mono, earliest};

/// This many replacements may follow each other without delay. Further ones are [`ErasureConfig::delay_max`] apart.
const BURST: u32 = 8;
/// A replacement that waits is polled this many times per [`ErasureConfig::delay`].
const POLLS_PER_DELAY: u32 = 30;

/// The need for a replacement, and the progress of the current one.
#[derive(Debug, Default)]
pub(in crate::store) struct LogReplacement {
    /// The log's files have erased records that the current replacement may miss.
    is_wanted: bool,
    /// When a replacement is needed because a linked file, with all its erased records, was reused as a log file.
    wanted_at: Option<Mono>,
    /// Each replacement adds [`ErasureConfig::delay_max`] to this time, which may be a burst ahead of the clock.
    charged_until: Mono,
    under_way: Option<Progress>,
    /// When a check first found the need for the next replacement.
    waiting_since: Option<Mono>,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    /// When a check first found the need for this replacement.
    since: Mono,
    /// The number of the first file that has never been used before.
    first_new: u32,
    /// The commit group that last moved the log to its next file.
    moved_with: Sequence,
    /// The next file has to be prepared although the current one has space.
    needs_file: bool,
    /// No flush cycle is requested before this time.
    flush_at: Mono,
    poll_at: Mono,
}

impl LogReplacement {
    pub(super) const fn want(&mut self) {
        self.is_wanted = true;
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.under_way.map(|progress| progress.poll_at).or(self.wanted_at)
    }

    /// Returns whether the files are being replaced, so that none may be reused.
    pub(in crate::store) const fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// Returns whether the replacement waits for the next log file.
    pub(in crate::store) fn needs_file(&self) -> bool {
        self.under_way.is_some_and(|progress| progress.needs_file)
    }

    /// Returns since when the files have been known to have erased records.
    pub(super) fn unfinished_since(&self) -> Option<Mono> {
        earliest([self.under_way.map(|progress| progress.since), self.waiting_since])
    }

    fn may_begin(&self, now: Mono, config: &ErasureConfig) -> bool {
        self.under_way.is_none() && self.charged_until <= now + config.delay_max * (BURST - 1)
    }
}

impl Store {
    /// Records that a linked file has become a spare. That happens all the time under retention, so the replacement is put off.
    pub(in crate::store) fn note_linked_file_reused(&mut self, now: Mono) {
        self.erasure.log.wanted_at.get_or_insert(now + self.erasure.config.delay_max);
    }

    /// Begins a replacement if the log's files have erased records. If it has to wait, requests another check.
    pub(super) fn check_log_files(&mut self, now: Mono) {
        let mut entries = self.partition_entries.iter().flatten();
        let has_erased = entries.any(|here| here.remnants.logged_from.is_some_and(|it| here.has_erased(it)));
        if !has_erased && !self.erasure.log.is_wanted && self.erasure.log.waiting_since.is_none() {
            return;
        }
        let since = *self.erasure.log.waiting_since.get_or_insert(now);
        if !self.erasure.log.may_begin(now, &self.erasure.config) || self.lacks_disk_space() {
            return self.erasure.want();
        }
        for here in self.partition_entries.iter_mut().flatten() {
            (here.remnants.noted_file, here.remnants.logged_from) = (None, None);
        }
        self.removal.remove(Obsolete::Spares(self.preparation.take_spares()));
        let progress = Progress {
            since,
            first_new: self.commit.file_in_use().max(self.preparation.last_reused()) + 1,
            moved_with: Sequence::ZERO,
            needs_file: false,
            flush_at: now,
            poll_at: now,
        };
        self.erasure.log = LogReplacement {
            is_wanted: false,
            wanted_at: None,
            charged_until: self.erasure.log.charged_until.max(now) + self.erasure.config.delay_max,
            under_way: Some(progress),
            waiting_since: None,
        };
    }

    /// Takes the next step of the current replacement.
    pub(super) fn replace_log_files(&mut self, now: Mono) {
        let is_due = self.erasure.log.wanted_at.take_if(|due| *due <= now).is_some();
        // On a full disk the log may depend on its spares.
        let is_abandoned = self.erasure.log.is_under_way() && self.lacks_disk_space();
        if is_abandoned {
            self.erasure.log.waiting_since = self.erasure.log.unfinished_since();
            self.erasure.log.under_way = None;
        }
        if is_due || is_abandoned {
            self.erasure.log.want();
            self.erasure.want();
        }
        let Some(mut progress) = self.erasure.log.under_way else { return };
        let ErasureConfig { delay, .. } = self.erasure.config;
        (progress.needs_file, progress.poll_at) = (false, now + delay / POLLS_PER_DELAY);
        let file_bytes = self.config.commit.file_bytes as usize;
        if self.flushing.has_released_before(progress.first_new) {
            self.erasure.log.under_way = self.removal.has_pending_log_files().then_some(progress);
            return;
        }
        let has_moved = progress.moved_with <= self.commit.mark();
        if has_moved
            && self.commit.file_in_use() < progress.first_new
            && !self.lacks_log_space(true, self.commit.buffered_bytes() + file_bytes)
        {
            match self.move_to_next_log_file() {
                Some(sequence) => progress.moved_with = sequence,
                None => progress.needs_file = true,
            }
        } else if has_moved && progress.flush_at <= now && self.flushing.request_full_flush() {
            progress.flush_at = now + delay / 3;
        }
        self.erasure.log.under_way = Some(progress);
    }

    /// Leaves the current file if the next one is ready. Returns a commit group that goes into that one.
    fn move_to_next_log_file(&mut self) -> Option<Sequence> {
        if !self.commit.is_next_file_ready() {
            return None;
        }
        let sequence = self.repeat_truncation_point()?;
        if self.commit.leave_file() {
            self.sharing.note_partly_written();
        }
        Some(sequence)
    }
}
