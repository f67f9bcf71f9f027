//! Manages the disk space reserve in the data directory, and what is suspended while it is released.
//!
//! Overwriting blocks that are shared with a snapshot or a copy takes new space. On a full disk the log would stall, and with it every
//! deletion. So a shard that runs out of space removes a [file](RESERVE) that exists only for this purpose. The freed space has to last
//! until something is deleted. Until the file is back, the shards accept no records, prepare no log files in advance, and flush only if
//! that takes little space and frees log files.

use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode};
use crate::event::{FileError, FileOutcome};
use crate::time::Mono;

use super::files::FirstFile;
use super::removal::RESERVE;
use super::token::StoreToken;
use super::{RETRY_AFTER, Store};

/// The reserve's file ID. The checkpoint uses the ID before it.
const FILE: FileId = FileId((1 << 29) + 1);

/// The disk space that was reserved for a store before it started.
#[derive(Debug)]
pub struct ReservedSpace {
    /// Whether a reserve file is kept in the data directory, and is recreated after a release as soon as there is space.
    pub has_reserve_file: bool,
    /// The first log file, if it has been written already.
    pub first_log_file: Option<FirstFile>,
}

/// The state of the disk space reserve.
#[derive(Debug, Default)]
pub(super) struct DiskReserve {
    /// Whether the reserve file gets recreated as soon as there is space for it.
    is_recreated: bool,
    state: State,
    /// The other shards have yet to be notified that the reserve was released.
    needs_broadcast: bool,
    /// While the reserve is released: whether flushing frees more space than it uses.
    allows_flush: bool,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Held,
    /// Released. The next check for the file is at this time.
    GivenUp(Mono),
    /// A check for the file is in flight.
    Checking,
}

impl DiskReserve {
    pub(super) fn is_released(&self) -> bool {
        !matches!(self.state, State::Held)
    }

    /// Returns when to check for the reserve file next.
    pub(super) fn deadline(&self) -> Option<Mono> {
        if let State::GivenUp(due) = self.state { Some(due) } else { None }
    }

    pub(super) fn blocks_flushing(&self) -> bool {
        self.is_released() && !self.allows_flush
    }

    fn release(&mut self, now: Mono) {
        if self.is_recreated && !self.is_released() {
            self.state = State::GivenUp(now + RETRY_AFTER);
            self.allows_flush = false;
        }
    }
}

impl Store {
    /// Declares the disk space that is reserved for this store.
    pub fn set_reserved_space(&mut self, space: ReservedSpace) {
        self.reserve.is_recreated = space.has_reserve_file;
        self.preparation.first_file = space.first_log_file;
    }

    /// Returns whether this shard has released the reserve since the last call. If so, the other shards must be
    /// [notified](Self::note_reserve_released).
    pub fn poll_reserve_released(&mut self) -> bool {
        core::mem::take(&mut self.reserve.needs_broadcast)
    }

    /// Records that another shard has released the reserve.
    pub fn note_reserve_released(&mut self, now: Mono) {
        self.reserve.release(now);
    }

    /// Releases the reserve because the disk has no space for a write that cannot wait.
    pub(super) fn release_disk_reserve(&mut self, now: Mono) {
        let was_given_up = self.reserve.is_released();
        self.reserve.release(now);
        self.reserve.needs_broadcast |= self.reserve.is_released() && !was_given_up;
        self.removal.release_reserve();
    }

    /// Returns whether the released space is being saved for deletions, so that nothing else may use it.
    pub(super) fn is_conserving_space(&self) -> bool {
        self.reserve.is_released()
            && self.ready
            && !self.commit.waits_for_file()
            && self.fits_prepared_files(0)
    }

    /// Checks whether the reserve file is back, if the check is due.
    pub(super) fn check_disk_reserve<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if !self.closing && self.reserve.deadline().is_some_and(|due| due <= now) {
            self.reserve.state = State::Checking;
            let operation =
                FileOperation::Open { file: FILE, path: RESERVE.to_owned(), mode: OpenMode::Read };
            effects.push(Effect::File { token: StoreToken::DiskReserve.encode(), operation });
        }
    }

    /// Handles the result of the check for the reserve file.
    pub(super) fn handle_disk_reserve_check<M>(
        &mut self,
        now: Mono,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) {
        self.reserve.state = State::GivenUp(now + RETRY_AFTER);
        if result.is_ok() {
            let close = FileOperation::Close { file: FILE };
            effects.push(Effect::File { token: StoreToken::Cleanup.encode(), operation: close });
            // The file may exist only because its removal is still in flight.
            if !self.removal.is_releasing() {
                self.reserve.state = State::Held;
                return;
            }
        }
        self.reserve.allows_flush = self.flush_frees_log_files(self.config.commit.first_file_bytes / 2);
        if self.reserve.allows_flush {
            self.flushing.note_refusal(false);
        }
    }
}
