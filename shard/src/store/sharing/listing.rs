//! Durably appends the table to a log file that will be linked, before any partition links it.

use core::ops::Range;

use bytes::Bytes;
use ringmain_wal::block::aligned_zeroes;

use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode, WriteSync};
use crate::event::{FileError, FileOutcome};
use crate::store::Store;
use crate::store::token::StoreToken;

/// A file ID outside the range used by flush jobs.
const FILE: FileId = FileId(1 << 31 | 1 << 29);

/// A table write in progress.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) number: u32,
    path: String,
    position: u64,
    trailer: Bytes,
    step: Step,
    is_in_flight: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Open,
    Write,
    Sync,
    Close { is_written: bool },
}

impl Listing {
    /// Creates the table write for log file `number` at `path`. It also zeroes the `unused` end, which has data of the file's previous use.
    pub(super) fn new(number: u32, path: String, unused: Range<u64>, tables: &[u8]) -> Self {
        let zeroes = (unused.end - unused.start) as usize;
        let mut trailer = aligned_zeroes(zeroes + tables.len());
        trailer[zeroes..].copy_from_slice(tables);
        Self {
            number,
            path,
            position: unused.start,
            trailer: trailer.freeze(),
            step: Step::Open,
            is_in_flight: false,
        }
    }

    pub(super) fn start_step<M>(&mut self, effects: &mut Effects<M>) {
        if core::mem::replace(&mut self.is_in_flight, true) {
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
    /// Handles the result of a step of a table write. If there is no space or the file cannot be opened, its batches are copied instead.
    ///
    /// # Errors
    /// Returns a message for the operator if the disk can no longer be trusted.
    pub(in crate::store) fn handle_listing_step(
        &mut self,
        result: Result<FileOutcome, FileError>,
    ) -> Result<(), String> {
        let listing = self.sharing.table_writes.front_mut().expect("a step belongs to a table");
        listing.is_in_flight = false;
        let next = match (listing.step, result) {
            (Step::Open, Ok(_)) => Step::Write,
            (Step::Write, Ok(_)) => Step::Sync,
            (Step::Sync, Ok(_)) => Step::Close { is_written: true },
            (Step::Write | Step::Sync, Err(FileError::Full)) => Step::Close { is_written: false },
            (step @ Step::Open, Err(_)) | (step @ Step::Close { .. }, Ok(_)) => {
                self.finish_table_write(matches!(step, Step::Close { is_written: true }));
                return Ok(());
            }
            (_, Err(error)) => return Err(format!("writing the table of {} failed: {error}", listing.path)),
        };
        listing.step = next;
        Ok(())
    }

    fn finish_table_write(&mut self, is_written: bool) {
        let Listing { number, .. } = self.sharing.table_writes.pop_front().expect("it was being written");
        if !is_written && let Some(parts) = self.sharing.file(number).and_then(|file| file.parts.as_mut()) {
            parts.clear();
        }
        self.flushing.unblock();
    }
}
