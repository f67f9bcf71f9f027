//! When settling begins and when it hurries, when those who append are held to its pace, and when it may take more of the log
//! than there is.

use super::{SettleConfig, Settling};
use crate::store::Store;

impl Settling {
    /// Whether more was appended since the window under way began than what begins one leaves room for: half of it, and half
    /// of what this window has settled. So each window finds no more than the one before, or as much as begins one.
    /// `settled_bytes` is the store's counter. Nobody is held to the pace of a window that settles nothing now.
    pub(in crate::store) fn falls_behind(&self, settled_bytes: u64, config: &SettleConfig) -> bool {
        self.is_behind(settled_bytes, config.start_bytes)
    }

    /// Whether it is half-way there.
    pub(super) fn begins_to_fall_behind(&self, settled_bytes: u64, config: &SettleConfig) -> bool {
        self.is_behind(settled_bytes, config.start_bytes / 2)
    }

    fn is_behind(&self, settled_bytes: u64, start_bytes: usize) -> bool {
        let is_working = || self.jobs.iter().any(Option::is_some);
        self.window.as_ref().filter(|window| !window.is_partial && is_working()).is_some_and(|window| {
            let settled = settled_bytes - window.settled_before;
            self.gathered_since as u64 >= (start_bytes as u64 + settled) / 2
        })
    }

    /// Whether nothing needs a window yet, and up to `bytes` more may be appended than begin one.
    pub(in crate::store) fn can_wait(&self, config: &SettleConfig, bytes: u64) -> bool {
        let is_needed = self.inherits || self.refused_since || self.disk_full || self.carries_uncommitted;
        !is_needed && (self.gathered_since as u64) < config.start_bytes as u64 + bytes
    }

    /// Whether the log may exceed its limit: files of it wait for batches that cannot be settled, however many there are. There
    /// is room to carry what producers wait for, but a start with fewer shards or a smaller log may find more than that. Votes
    /// need room until then, too, or it would never be committed.
    pub(in crate::store) fn may_exceed_log(&self) -> bool {
        self.carries_uncommitted
    }

    /// Whether stranded batches may be in log and memory twice at the moment. A lack of capacity then passes by itself, and another
    /// window would only write them once more.
    pub(in crate::store) fn may_relog_stranded(&self) -> bool {
        self.stranded.raises_limits() && (self.window.is_some() || self.floor_logged.is_some())
    }
}

impl Store {
    /// Whether it is time to begin a window.
    pub(super) fn wants_window(&self) -> bool {
        let Settling { inherits, gathered_since, refused_since, lacked_log_since, was_thorough, .. } =
            self.settling;
        // What a window carries moves on, until it is in the next file and the one it was in can go.
        let has_something = gathered_since > 0 || !was_thorough || lacked_log_since;
        let is_due = gathered_since >= self.config.settle.start_bytes || refused_since && has_something;
        // All that is new lies in a file that may stay as it is.
        let waits = || {
            let awaited = self.awaited_file();
            awaited.is_some_and(|first| {
                self.log_place(first.previous().min(self.commit.mark())) <= self.settling.former_upto
            })
        };
        !self.closing && (inherits || is_due && !waits())
    }

    /// Whether it is late, or memory or log run short: settling goes as fast as the disk does.
    pub(super) fn is_pressed(&self) -> bool {
        let log_bytes_max = self.config.commit.log_bytes_max;
        let is_late = self.settling.gathered_since >= self.config.settle.start_bytes
            || self.settling.falls_behind(self.counters.settled_bytes, &self.config.settle);
        let log_is_short = self.settling.refused_since || self.commit.spare_bytes() < log_bytes_max / 4;
        is_late || log_is_short || self.is_memory_scarce()
    }

    /// Whether records take more memory than what leaves room for those to come.
    pub(in crate::store) fn is_memory_scarce(&self) -> bool {
        self.limited_tail_bytes() + self.commit.gathered_bytes() > self.config.settle.press_bytes
    }
}
