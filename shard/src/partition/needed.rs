//! Tracks how far back in the log a partition's entries are still needed.
//!
//! A partition needs its last durable `State` entry and every entry that this state does not cover: batches that are in no segment, and
//! later changes. Log files entirely before those can be removed.

use ringmain_wire::ids::Offset;

use super::tail::LogPosition;

/// The log positions that a partition needs, apart from those of its tail's batches.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplayNeeds {
    /// The position of the last durable state.
    state: Option<LogPosition>,
    /// The oldest entry that neither this state nor a batch in the tail accounts for.
    changed: Option<LogPosition>,
    /// A state that is in the log but not durable yet.
    logging: Option<PendingState>,
}

#[derive(Clone, Debug)]
struct PendingState {
    log_position: LogPosition,
    flushed_end: Offset,
    /// The oldest entry that this state does not cover.
    changed: Option<LogPosition>,
}

impl ReplayNeeds {
    /// Returns the oldest needed position.
    pub(super) fn oldest(&self) -> Option<LogPosition> {
        [self.state, self.changed].into_iter().flatten().min()
    }

    /// Returns the position of the last durable state.
    pub(super) fn state(&self) -> Option<LogPosition> {
        self.state
    }

    /// Records that the entry at `log_position` changed the partition.
    pub(super) fn note(&mut self, log_position: LogPosition) {
        self.note_batch(log_position, Offset(i64::MAX));
    }

    /// Records that the batch at `log_position`, which ends at `next_offset`, has left the tail but is still needed for replay.
    pub(super) fn note_batch(&mut self, log_position: LogPosition, next_offset: Offset) {
        let oldest =
            |noted: Option<LogPosition>| Some(noted.map_or(log_position, |noted| noted.min(log_position)));
        self.changed = oldest(self.changed);
        if let Some(logging) = self.logging.as_mut().filter(|logging| next_offset > logging.flushed_end) {
            logging.changed = oldest(logging.changed);
        }
    }

    /// Records that a state covering everything so far, flushed up to `flushed_end`, was written to the log at `log_position`.
    pub(super) fn logging(&mut self, log_position: LogPosition, flushed_end: Offset) {
        self.logging = Some(PendingState { log_position, flushed_end, changed: None });
    }

    /// Records that the state being logged, or one found by replay, is durable.
    pub(super) fn logged(&mut self, log_position: LogPosition) {
        // One commit group may contain two states. The first notification covers both.
        if self.state.replace(log_position) == Some(log_position) {
            return;
        }
        match self.logging.take_if(|logging| logging.log_position <= log_position) {
            Some(logging) if logging.log_position == log_position => self.changed = logging.changed,
            // A newer state is in flight and will determine what is covered. Until then, more is retained than necessary.
            _ if self.logging.is_some() => {}
            _ => self.changed = None,
        }
    }
}
