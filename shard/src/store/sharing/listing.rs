//! Writes the table behind a log file that is to stay, durably, before any partition has a name for that file.

use bytes::Bytes;

use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode, WriteSync};
use crate::event::{FileError, FileOutcome};
use crate::store::Store;
use crate::store::token::StoreToken;

/// Beside those of settle jobs.
const FILE: FileId = FileId(1 << 31 | 1 << 29);

/// One table on its way.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) number: u32,
    path: String,
    position: u64,
    trailer: Bytes,
    step: Step,
    is_under_way: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Open,
    Write,
    Sync,
    Close { is_written: bool },
}

impl Listing {
    /// For log file `number`, which has this path and ends at `position`.
    pub(super) const fn new(number: u32, path: String, position: u64, trailer: Bytes) -> Self {
        Self { number, path, position, trailer, step: Step::Open, is_under_way: false }
    }

    pub(super) fn start_step<M>(&mut self, effects: &mut Effects<M>) {
        if core::mem::replace(&mut self.is_under_way, true) {
            return;
        }
        let operation = match self.step {
            Step::Open => FileOperation::Open { file: FILE, path: self.path.clone(), mode: OpenMode::Write },
            Step::Write => {
                let (position, bytes) = (self.position, self.trailer.clone());
                FileOperation::Write { file: FILE, position, bytes, sync: WriteSync::Deferred }
            }
            Step::Sync => FileOperation::Sync { file: FILE },
            Step::Close { .. } => FileOperation::Close { file: FILE },
        };
        effects.push(Effect::File { token: StoreToken::Listing.encode(), operation });
    }
}

impl Store {
    /// A step in writing a table has ended. Where there is no room for it, or the file cannot be opened, its batches are copied.
    ///
    /// # Errors
    /// What failed, for people, when the disk cannot be trusted any more.
    pub(in crate::store) fn handle_listing_step(
        &mut self,
        result: Result<FileOutcome, FileError>,
    ) -> Result<(), String> {
        let listing = self.sharing.listings.front_mut().expect("a step belongs to a table");
        listing.is_under_way = false;
        let next = match (listing.step, result) {
            (Step::Open, Ok(_)) => Step::Write,
            (Step::Write, Ok(_)) => Step::Sync,
            (Step::Sync, Ok(_)) => Step::Close { is_written: true },
            (Step::Write | Step::Sync, Err(FileError::Full)) => Step::Close { is_written: false },
            (step @ Step::Open, Err(_)) | (step @ Step::Close { .. }, Ok(_)) => {
                self.end_listing(matches!(step, Step::Close { is_written: true }));
                return Ok(());
            }
            (_, Err(error)) => return Err(format!("writing the table of {} failed: {error}", listing.path)),
        };
        listing.step = next;
        Ok(())
    }

    fn end_listing(&mut self, is_written: bool) {
        let Listing { number, .. } = self.sharing.listings.pop_front().expect("it was being written");
        if !is_written && let Some(parts) = self.sharing.file(number).and_then(|file| file.parts.as_mut()) {
            parts.clear();
        }
        self.settling.unblock();
    }
}
