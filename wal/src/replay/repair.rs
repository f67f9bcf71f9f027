//! Repairs single-bit errors in the headers of groups that no durable LSN covers, such as the newest group of every log.
//!
//! A header lies within one sector, which a disk writes atomically, so a torn write never leaves one with wrong bits. A single wrong bit is
//! corrected and replay continues. The correction is unambiguous, because any two intact headers differ in several bits.

use super::after_damage::LogPosition;
use super::source::{LogSource, ReadWindow};
use super::{RepairedHeader, Replay, ReplayError};
use crate::block::BLOCK_BYTES;
use crate::group::{GROUP_HEADER_BYTES, GroupHeader};

/// What is left of the expected group's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderRemnant {
    /// Nothing recognisable.
    Nothing,
    /// Enough to know that the header was there.
    Part,
    /// Everything but one bit, which has been corrected.
    Repaired,
}

impl Replay {
    /// Searches for the expected group's header at its position and at the start of the next file. If one bit is wrong, corrects it in the
    /// window and moves there.
    pub(super) fn repair_header(&mut self, source: &mut dyn LogSource) -> Result<HeaderRemnant, ReplayError> {
        let mut left = HeaderRemnant::Nothing;
        let next = LogPosition { file: self.location.file + 1, position: 0 };
        let has_next = self.location.file < self.config.last_file;
        for location in [Some(self.location), has_next.then_some(next)].into_iter().flatten() {
            let LogPosition { file, position } = location;
            let mut window = ReadWindow::new(BLOCK_BYTES);
            let block = window.peek(source, file, position, BLOCK_BYTES)?;
            let Some(&found) = block.first_chunk::<GROUP_HEADER_BYTES>() else { continue };
            for bit in 0..8 * GROUP_HEADER_BYTES {
                let byte = bit / 8;
                let mut header = found;
                header[byte] ^= 1_u8 << (bit % 8);
                let decoded = GroupHeader::decode(&header, self.config.salt);
                if self.expected_header(location, decoded)?.is_some() {
                    self.window.peek(source, file, position, BLOCK_BYTES)?;
                    self.window.replace(&header);
                    self.location = location;
                    self.report.mended.push(RepairedHeader {
                        file,
                        position: position + byte as u64,
                        sequence: self.expected,
                        byte: header[byte],
                    });
                    return Ok(HeaderRemnant::Repaired);
                }
            }
            if GroupHeader::is_damaged_header_of(&found, self.config.salt, self.expected) {
                left = HeaderRemnant::Part;
            }
        }
        Ok(left)
    }
}
