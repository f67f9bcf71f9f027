//! Decides when flushing begins or speeds up, when producers are throttled to its rate, and when it may exceed the log's limit.

use super::{FlushState, SegmentFlushConfig};
use crate::store::Store;

impl FlushState {
    /// Returns whether the bytes appended since the current cycle began have reached half of the cycle threshold plus half of what the
    /// cycle has flushed. This keeps each cycle no larger than the previous one or the threshold. `flushed_bytes` is the store's counter. A
    /// cycle that is not flushing anything throttles no producer.
    pub(in crate::store) fn falls_behind(&self, flushed_bytes: u64, config: &SegmentFlushConfig) -> bool {
        self.is_behind(flushed_bytes, config.start_bytes)
    }

    /// Like `falls_behind`, with half the threshold.
    pub(super) fn begins_to_fall_behind(&self, flushed_bytes: u64, config: &SegmentFlushConfig) -> bool {
        self.is_behind(flushed_bytes, config.start_bytes / 2)
    }

    fn is_behind(&self, flushed_bytes: u64, start_bytes: usize) -> bool {
        let is_working = || self.jobs.iter().any(Option::is_some);
        self.window.as_ref().filter(|window| !window.is_partial && is_working()).is_some_and(|window| {
            let settled = flushed_bytes - window.flushed_before;
            self.gathered_since as u64 >= (start_bytes as u64 + settled) / 2
        })
    }

    /// Returns whether a cycle can be deferred: nothing needs one yet, and the appended bytes exceed the threshold by less than `bytes`.
    pub(in crate::store) fn can_wait(&self, config: &SegmentFlushConfig, bytes: u64) -> bool {
        let is_needed = self.depends_on_previous_logs
            || self.refused_since
            || self.disk_full
            || self.has_relogged_uncommitted;
        !is_needed && (self.gathered_since as u64) < config.start_bytes as u64 + bytes
    }

    /// Returns whether the log may exceed its limit because its files hold batches that cannot be flushed, however many. There is always
    /// space to relog what producers wait for, but a restart with fewer shards or a smaller log may find more. Votes need space meanwhile
    /// too, or those batches would never be committed.
    pub(in crate::store) fn may_exceed_log(&self) -> bool {
        self.has_relogged_uncommitted
    }

    /// Returns whether stranded batches may currently be in the log and in memory twice. A lack of capacity is then temporary, and another
    /// cycle would only rewrite them.
    pub(in crate::store) fn may_relog_stranded(&self) -> bool {
        self.stranded.raises_limits()
            && (self.window.is_some() && !self.has_deferred_relogs() || self.truncation_logged.is_some())
    }
}

/// Files are prepared and memory is trimmed whenever this much, or a sixteenth of a log file, has been written.
const UNCHECKED_BYTES_MAX: u64 = 256 << 10;

impl Store {
    /// Returns whether there may be more to do than writing the log, although no deadline has come.
    #[inline(always)]
    pub fn needs_maintenance(&self) -> bool {
        let is_steady =
            self.ready && !self.closing && !self.failed && !self.abandoned && !self.is_log_stalled();
        // A job's next step follows its last one's completion or a deadline. The rest of its cycle can wait for that.
        let is_flushing = match self.flushing.window {
            Some(_) => self.flushing.jobs.iter().all(Option::is_none),
            None => self.should_begin_cycle(),
        };
        let has_grown =
            self.pauses.unchecked_bytes >= UNCHECKED_BYTES_MAX.min(self.config.commit.file_bytes / 16);
        let is_bulk = self.pauses.are_measured(self.commit.unwritten_bytes());
        !is_steady || is_flushing || has_grown || is_bulk || self.commit.waits_for_file()
    }

    /// Returns whether a flush cycle should begin.
    #[inline(always)]
    pub(super) fn should_begin_cycle(&self) -> bool {
        let FlushState {
            depends_on_previous_logs,
            gathered_since,
            refused_since,
            lacked_log_since,
            was_full_flush,
            ..
        } = self.flushing;
        // Each cycle moves the relogged batches forward, until they are in the next file and the old one can be released.
        let has_something = gathered_since > 0 || !was_full_flush || lacked_log_since;
        let is_due = gathered_since >= self.config.settle.start_bytes || refused_since && has_something;
        // All new records are in a file that may be linked as a segment.
        let waits = || {
            let awaited = self.awaited_file();
            awaited.is_some_and(|first| {
                self.log_position(first.previous().min(self.commit.mark())) <= self.flushing.last_cycle_upto
            })
        };
        !self.closing && (depends_on_previous_logs || is_due && !waits())
    }

    /// Returns whether flushing is late or memory or log space is short. Flushing then runs unthrottled.
    pub(super) fn is_under_pressure(&self) -> bool {
        let log_bytes_max = self.config.commit.log_bytes_max;
        let is_late = self.flushing.gathered_since >= self.config.settle.start_bytes
            || self.flushing.falls_behind(self.counters.flushed_bytes, &self.config.settle);
        let log_is_short = self.flushing.refused_since || self.commit.spare_bytes() < log_bytes_max / 4;
        is_late || log_is_short || self.is_memory_scarce()
    }

    /// Returns whether records take so much memory that too little is left for new ones.
    pub(in crate::store) fn is_memory_scarce(&self) -> bool {
        self.limited_tail_bytes() + self.commit.buffered_bytes() > self.config.settle.pressure_bytes
    }
}
