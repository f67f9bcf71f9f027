//! Scans the log after damage, to distinguish corruption from a torn tail and to count what a truncation removes.

use super::source::{LogSource, ReadWindow, usable_bytes};
use super::{ReplayConfig, ReplayError};
use crate::block::{BLOCK_BYTES, is_zero};
use crate::group::{self, GroupHeader, Sequence};
use crate::segment::shared::{TABLE_BYTES, Table};

/// A position in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogPosition {
    pub(super) file: u32,
    pub(super) position: u64,
}

/// The result of a scan, which may have stopped early; see [`scan_ahead`].
#[derive(Debug, Default)]
pub(super) struct ScanResult {
    /// The first group of this log with an intact header.
    pub(super) first: Option<(LogPosition, Sequence)>,
    /// The highest durable LSN in an intact header, or the one known before.
    pub(super) durable_upto: Sequence,
    pub(super) groups_complete: u32,
    pub(super) groups_damaged: u32,
    /// Blocks that are neither zero nor part of an intact group, whether of this log or of the file's old contents.
    pub(super) blocks_unknown: u64,
}

/// The parameters of a scan.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScanParams {
    pub(super) from: LogPosition,
    /// Only groups after this one count.
    pub(super) after: Sequence,
    /// The highest durable LSN known so far.
    pub(super) durable_upto: Sequence,
    /// The last group hit by the damage, if that is known before a later group is found.
    pub(super) lost_upto: Option<Sequence>,
}

/// Scans block by block for groups of this log, from a position to the end of its last file.
///
/// Stops early once everything that the damage hit is known to have been durable, which makes it corruption. Otherwise every block is
/// examined.
pub(super) fn scan_ahead(
    config: &ReplayConfig,
    source: &mut dyn LogSource,
    window: &mut ReadWindow,
    search: ScanParams,
) -> Result<ScanResult, ReplayError> {
    let ScanParams { from, after, durable_upto, lost_upto } = search;
    let mut ahead = ScanResult { durable_upto, ..ScanResult::default() };
    let mut newest = after;
    for file in from.file..=config.last_file {
        let mut position = if file == from.file { from.position } else { 0 };
        let end = usable_bytes(source, file)?.unwrap_or(0);
        while position < end {
            let lost_upto = lost_upto.or(ahead.first.map(|(_, sequence)| sequence.previous()));
            if lost_upto.is_some_and(|lost_upto| lost_upto <= ahead.durable_upto) {
                return Ok(ahead);
            }
            let location = LogPosition { file, position };
            let block = window.peek(source, file, position, BLOCK_BYTES)?;
            if block.is_empty() {
                break;
            }
            let is_zero = is_zero(block);
            let may_be_table = Table::begins(block);
            let Ok(header) = GroupHeader::decode(block, config.salt) else {
                // The table stays at the end of a formerly linked file, even when the file is reused.
                if may_be_table && Table::decode(window.peek(source, file, position, TABLE_BYTES)?).is_some()
                {
                    position += TABLE_BYTES as u64;
                    continue;
                }
                ahead.blocks_unknown += u64::from(!is_zero);
                position += BLOCK_BYTES as u64;
                continue;
            };
            let ours = config.owns(&header, file);
            let length = header.length as usize;
            let is_complete = group::parse(window.peek(source, file, position, length)?, config.salt).is_ok();
            if ours && header.sequence > newest {
                newest = header.sequence;
                ahead.first.get_or_insert((location, header.sequence));
                ahead.durable_upto = ahead.durable_upto.max(header.durable_upto);
                if is_complete {
                    ahead.groups_complete += 1;
                } else {
                    ahead.groups_damaged += 1;
                }
                position += length as u64;
            } else if !ours && is_complete {
                // A group of another log, or of the file's old contents. It can be skipped only if it is complete, which shows that this
                // log has not overwritten any of it.
                position += length as u64;
            } else {
                ahead.blocks_unknown += 1;
                position += BLOCK_BYTES as u64;
            }
        }
    }
    Ok(ahead)
}
