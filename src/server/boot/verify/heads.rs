//! Verifies both copies of the superblock and of the checkpoint.

use core::fmt::Display;

use ringmain_wal::checkpoint::{self, Checkpoint, CheckpointError};
use ringmain_wal::superblock::{self, SLOT_BYTES, Superblock, SuperblockError};

use super::{Finding, FindingKind, Stopped, Verifier};
use crate::boot::logs::{CHECKPOINT, CHECKPOINT_SLOT_BYTES, read_checkpoint_slots};
use crate::boot::{SUPERBLOCK, identity};

impl Verifier<'_> {
    /// Reads the superblock. Returns `None` if it is unusable or the directory counts as new.
    pub(super) fn read_superblock(&mut self) -> Result<Option<Superblock>, Stopped> {
        let slots = match identity::read_slots(self.directory) {
            Ok(slots) => slots,
            Err(error) => return self.report_unreadable(SUPERBLOCK, &error).map(|()| None),
        };
        match identity::find(&slots) {
            Ok(superblock) => {
                for (index, slot) in slots.iter().enumerate() {
                    match superblock::decode(slot, index) {
                        Ok(_) | Err(SuperblockError::Empty) => {}
                        Err(_) => self.report_damaged_copy(SUPERBLOCK, index * SLOT_BYTES)?,
                    }
                }
                Ok(Some(superblock))
            }
            Err(SuperblockError::Empty) => {
                match identity::find_data(self.directory) {
                    Ok(None) => {}
                    Ok(Some(path)) => {
                        self.report_unusable(SUPERBLOCK, format!("there is {path}, but no superblock"))?;
                    }
                    Err(error) => self.report_unreadable("", &error)?,
                }
                Ok(None)
            }
            Err(error) => self.report_unusable(SUPERBLOCK, error).map(|()| None),
        }
    }

    /// Reads the checkpoint. Returns `None` if it is unusable.
    pub(super) fn read_checkpoint(&mut self) -> Result<Option<Checkpoint>, Stopped> {
        let slots = match read_checkpoint_slots(self.directory) {
            Ok(slots) => slots,
            Err(error) => return self.report_unreadable(CHECKPOINT, &error).map(|()| None),
        };
        match checkpoint::choose(&slots[0], &slots[1]) {
            Ok(checkpoint) => {
                for (index, slot) in slots.iter().enumerate() {
                    match checkpoint::decode(slot, index) {
                        Ok(_) | Err(CheckpointError::Empty) => {}
                        Err(_) => self.report_damaged_copy(CHECKPOINT, index * CHECKPOINT_SLOT_BYTES)?,
                    }
                }
                Ok(Some(checkpoint))
            }
            // The checkpoint is created before the superblock, so it must exist.
            Err(error) => self.report_unusable(CHECKPOINT, error).map(|()| None),
        }
    }

    fn report_damaged_copy(&mut self, path: &str, position: usize) -> Result<(), Stopped> {
        let meaning = format!(
            "one of the two copies of the {path} is damaged, by a torn write or by corruption: the other one is used"
        );
        self.report(Finding::new(FindingKind::CopyDamaged, path, meaning).at(position as u64))
    }

    fn report_unusable(&mut self, path: &str, error: impl Display) -> Result<(), Stopped> {
        let meaning =
            format!("{error}: no broker starts on the directory, and nothing more of it can be read");
        self.report(Finding::new(FindingKind::HeadUnusable, path, meaning).at(0))
    }
}
