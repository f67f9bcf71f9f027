//! Recovers one log: returns its commit groups in order, distinguishes corruption from a torn tail, and truncates only the latter.
//!
//! In-flight writes may reach the disk in any order and in part, so after the last acknowledged group there may be holes followed by intact
//! groups. Every header records the durable LSN at the time of its write. Let D be the highest one in any intact header, including those
//! after the damage. Damage up to D is **corruption**: the data was once durable, so it is reported and skipped, never truncated. Damage
//! above D is a **torn tail**: the log ends there.
//!
//! Unreadable data counts as ordinary damage, because a sector that was being written during a power failure may return a read error. There
//! are exceptions regardless of D. A file missing from the middle of the log is corruption, since no power failure removes one. So is
//! damage in the same sector as an intact header, since no write is torn there; a few votes without records fit into such a sector. And a
//! header above D with a single wrong bit is repaired.
//!
//! A group is in its right position if it has the expected sequence and names the header CRC of the previous group. If the current file has
//! no such group at the expected position but the next file begins with it, the log continued there. Files are reused without being zeroed.
//! A file's old contents never pass for valid, nor do bytes of older generations or other data directories, because the header identifies
//! all three. If the first files have been recycled, the log begins with the first group of the first remaining file.

mod after_damage;
mod repair;
mod report;
mod source;

use core::fmt;

pub use report::{Corruption, Cut, Lost, RepairedHeader, ReplayReport, ReplayedGroup};
pub use source::{LogSource, ReadFailed};

use crate::block::BLOCK_BYTES;
use crate::group::{Generation, GroupDamage, GroupHeader, LogId, LogSalt, Sequence, note, parse_directory};
use after_damage::{LogPosition, ScanParams, ScanResult, scan_ahead};
use repair::HeaderRemnant;
use source::{ReadWindow, usable_bytes};

/// Bytes read at a time, unless a single group is larger. A group that straddles two chunks is copied into the second, and takes memory in
/// both as long as batches of either are kept.
const WINDOW_BYTES: usize = 4 << 20;
/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// Which log is replayed, and from where.
#[derive(Clone, Debug)]
pub struct ReplayConfig {
    /// The log's generation.
    pub generation: Generation,
    /// The log.
    pub log: LogId,
    /// The data directory's secret.
    pub salt: LogSalt,
    /// The first file that exists. If it is not 0, the earlier ones have been recycled. That happens only once this file's first group is
    /// durable, so damage to that group is corruption.
    pub first_file: u32,
    /// The last file that exists. A missing file between the first and the last is corruption.
    pub last_file: u32,
    /// The log's last group, if a previous run has replayed and served the log. Everything up to it was durable, whatever the headers say.
    /// Nothing after it belongs to the log, however intact, because that run continued without it.
    pub served_upto: Option<Sequence>,
}

impl ReplayConfig {
    /// Returns whether a group found in file `file` was written there by this log, in the file's current use.
    fn owns(&self, header: &GroupHeader, file: u32) -> bool {
        header.is_of(self.generation, self.log, file)
    }
}

/// The reason why replay cannot continue, although the stored data may be intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayError {
    /// A read failed for a reason other than data loss on the device.
    Read {
        /// The file's number.
        file: u32,
        /// The byte position of the read.
        position: u64,
        /// How it failed.
        error: ReadFailed,
    },
    /// The log was written by a version that this one does not understand.
    Unsupported {
        /// The file's number.
        file: u32,
        /// Where the group starts, in bytes.
        position: u64,
        /// What is not understood.
        reason: GroupDamage,
    },
}

impl fmt::Display for ReplayError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { file, position, error } => {
                write!(out, "log file {file} cannot be read at {position}: {error}")
            }
            Self::Unsupported { file, position, reason } => {
                write!(out, "log file {file} at {position} was written by another version: {reason}")
            }
        }
    }
}

impl core::error::Error for ReplayError {}

/// Whether the next file holds a group that is missing at its expected position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextFile {
    /// The next file begins with that group, so the log continued there.
    HasIt,
    /// The next file does not begin with that group, or does not exist.
    LacksIt,
    /// Unknown: the next file's beginning is unreadable, or the file is missing although later ones exist.
    Unreadable,
}

/// The replay of one log. The owner calls [`Self::next_group`] until it returns `None`, then [`Self::finish`].
#[derive(Debug)]
pub struct Replay {
    config: ReplayConfig,
    window: ReadWindow,
    /// A second window for scanning ahead.
    scan_window: ReadWindow,
    /// Where the expected group should start.
    location: LogPosition,
    expected: Sequence,
    /// Whether the log's beginning was recycled and its first group has not been determined yet.
    is_searching: bool,
    /// Header CRC of the previous group. Unknown at a recycled beginning and after corruption.
    previous_crc: Option<u32>,
    is_ended: bool,
    report: ReplayReport,
}

impl Replay {
    /// Starts a replay at the first file.
    ///
    /// # Panics
    /// Panics if the first file is after the last.
    #[must_use]
    pub fn new(config: ReplayConfig) -> Self {
        assert!(config.first_file <= config.last_file, "no files to replay");
        let is_whole = config.first_file == 0;
        Self {
            window: ReadWindow::new(WINDOW_BYTES),
            scan_window: ReadWindow::new(WINDOW_BYTES),
            location: LogPosition { file: config.first_file, position: 0 },
            expected: Sequence::ZERO.next(),
            is_searching: !is_whole,
            previous_crc: is_whole.then_some(0),
            is_ended: false,
            report: ReplayReport {
                groups: 0,
                last_sequence: Sequence::ZERO,
                end: (config.first_file, 0),
                durable_upto: config.served_upto.unwrap_or(Sequence::ZERO),
                closed: false,
                cut: None,
                rot: Vec::new(),
                is_end_lost: false,
                mended: Vec::new(),
            },
            config,
        }
    }

    /// Returns the next group, or `None` at the end of the log.
    ///
    /// # Errors
    /// Returns an error if the log's contents cannot be determined. That ends the replay.
    pub fn next_group(&mut self, source: &mut dyn LogSource) -> Result<Option<ReplayedGroup>, ReplayError> {
        if self.is_searching {
            self.find_first_group(source)?;
        }
        while !self.is_ended {
            if !self.is_owned(self.expected) {
                self.is_ended = true;
                break;
            }
            let location @ LogPosition { file, position } = self.location;
            let block = self.window.peek(source, file, position, BLOCK_BYTES)?;
            let decoded = GroupHeader::decode(block, self.config.salt);
            let Some(header) = self.expected_header(location, decoded)? else {
                let next_file = self.check_next_file(source)?;
                if next_file != NextFile::HasIt {
                    self.handle_missing_group(source, next_file)?;
                }
                continue;
            };
            if let Some(group) = self.read_group(source, header)? {
                self.report.groups += 1;
                self.report.last_sequence = group.sequence;
                self.report.end = (file, group.range.end);
                return Ok(Some(group));
            }
            // The group had more damage than the repaired header bit.
            self.report.mended.retain(|mended| mended.sequence != header.sequence);
        }
        Ok(None)
    }

    /// Returns the corruption found so far in data that was durable.
    #[must_use]
    pub fn rot(&self) -> &[Corruption] {
        &self.report.rot
    }

    /// Returns the highest durable LSN seen so far. Everything up to it was certainly durable.
    #[must_use]
    pub fn durable_upto(&self) -> Sequence {
        self.report.durable_upto
    }

    /// Returns the replay's report.
    ///
    /// The groups above [`durable_upto`](ReplayReport::durable_upto) may have been returned although their writes never completed. The
    /// owner must rewrite them durably before relying on them, or a power failure could lose data that was already visible. A sync is not
    /// enough: after a failed sync, the next may succeed without having written anything.
    ///
    /// # Panics
    /// Panics if replay has not reached the end of the log.
    #[must_use]
    pub fn finish(self) -> ReplayReport {
        assert!(self.is_ended, "replay has not come to its end");
        self.report
    }

    /// Determines the first group of a log whose beginning was recycled: the one that the first file begins with or, if that is lost, the
    /// first one found.
    fn find_first_group(&mut self, source: &mut dyn LogSource) -> Result<(), ReplayError> {
        self.is_searching = false;
        let location @ LogPosition { file, position } = self.location;
        let block = self.window.peek(source, file, position, BLOCK_BYTES)?;
        match GroupHeader::decode(block, self.config.salt) {
            Ok(header) if self.config.owns(&header, file) && self.is_owned(header.sequence) => {
                self.expected = header.sequence;
                self.report.durable_upto = self.report.durable_upto.max(header.sequence);
                return Ok(());
            }
            Err(reason @ GroupDamage::FormatVersion { .. }) => {
                return Err(ReplayError::Unsupported { file, position, reason });
            }
            _ => {}
        }
        let durable_upto = self.report.durable_upto;
        let search = ScanParams { from: location, after: Sequence::ZERO, durable_upto, lost_upto: None };
        let ahead = scan_ahead(&self.config, source, &mut self.scan_window, search)?;
        let found = ahead.first.filter(|&(_, sequence)| self.is_owned(sequence));
        let lost = found.map_or(self.expected, |(_, sequence)| sequence.previous());
        self.report.rot.push(Corruption { file, position, first: lost, last: lost, lost: Lost::Groups });
        if let Some((next, sequence)) = found {
            self.report.durable_upto = durable_upto.max(lost);
            self.location = next;
            self.expected = sequence;
        } else {
            self.cut(location, &ahead);
        }
        Ok(())
    }

    /// Returns the decoded header if it is that of the expected group.
    fn expected_header(
        &self,
        location: LogPosition,
        decoded: Result<GroupHeader, GroupDamage>,
    ) -> Result<Option<GroupHeader>, ReplayError> {
        let LogPosition { file, position } = location;
        match decoded {
            Ok(header) if self.is_expected(&header, file) => Ok(Some(header)),
            Err(reason @ GroupDamage::FormatVersion { .. }) => {
                Err(ReplayError::Unsupported { file, position, reason })
            }
            _ => Ok(None),
        }
    }

    fn is_expected(&self, header: &GroupHeader, file: u32) -> bool {
        let is_in_chain = self.previous_crc.is_none_or(|crc| crc == header.previous_crc);
        self.config.owns(header, file) && header.sequence == self.expected && is_in_chain
    }

    /// Reads the current group and advances past it. Returns `None` if it is lost or the log ends before it.
    fn read_group(
        &mut self,
        source: &mut dyn LogSource,
        header: GroupHeader,
    ) -> Result<Option<ReplayedGroup>, ReplayError> {
        let location @ LogPosition { file, position } = self.location;
        let length = header.length as usize;
        self.expected = header.sequence;
        self.report.durable_upto = self.report.durable_upto.max(header.durable_upto);
        let bytes = self.window.peek(source, file, position, length)?;
        let header_crc = GroupHeader::crc_at(bytes);
        let no_metadata_since = note::read(&header, bytes);
        let (mut intact, lost) = match parse_directory(&header, bytes) {
            Ok(heads) => {
                let (intact, damaged): (Vec<_>, Vec<_>) =
                    heads.into_iter().partition(|head| head.matches(bytes));
                (Some(intact), (!damaged.is_empty()).then_some(Lost::Entries(damaged)))
            }
            Err(reason @ GroupDamage::UnknownEntry { .. }) => {
                return Err(ReplayError::Unsupported { file, position, reason });
            }
            Err(_) => (None, Some(Lost::Groups)),
        };
        if let Some(mut lost) = lost {
            let sequence = header.sequence;
            let behind = LogPosition { file, position: position + u64::from(header.length) };
            let durable_upto = self.report.durable_upto;
            let search =
                ScanParams { from: behind, after: sequence, durable_upto, lost_upto: Some(sequence) };
            let mut ahead = scan_ahead(&self.config, source, &mut self.scan_window, search)?;
            self.report.durable_upto = ahead.durable_upto;
            let is_past_mark = sequence > self.report.durable_upto;
            let is_unreadable = self.window.has_unreadable(file, position, length);
            let is_gone = is_unreadable && usable_bytes(source, file)?.is_none();
            if is_past_mark && !is_gone && !is_in_header_sector(&header, &lost) {
                ahead.groups_damaged += 1;
                self.cut(location, &ahead);
                return Ok(None);
            }
            if is_past_mark && is_unreadable {
                // Groups returned beyond the durable LSN must be rewritten, and this one cannot be.
                (intact, lost) = (None, Lost::Groups);
            }
            self.report.rot.push(Corruption { file, position, first: sequence, last: sequence, lost });
        }
        let entries = intact.map(|heads| {
            let bytes = self.window.take(length);
            heads.into_iter().map(|head| (head, bytes.slice(head.range()))).collect()
        });
        self.location.position += u64::from(header.length);
        self.expected = header.sequence.next();
        self.previous_crc = Some(header_crc);
        self.is_ended = header.closed;
        self.report.closed = header.closed;
        let (sequence, range) = (header.sequence, position..self.location.position);
        Ok(entries.map(|entries| ReplayedGroup { sequence, file, range, entries, no_metadata_since }))
    }

    /// Checks whether the log continued in the next file, and if so moves there.
    fn check_next_file(&mut self, source: &mut dyn LogSource) -> Result<NextFile, ReplayError> {
        if self.location.file == self.config.last_file {
            return Ok(NextFile::LacksIt);
        }
        let next = LogPosition { file: self.location.file + 1, position: 0 };
        let mut window = ReadWindow::new(BLOCK_BYTES);
        let block = window.peek(source, next.file, next.position, BLOCK_BYTES)?;
        let decoded = GroupHeader::decode(block, self.config.salt);
        if self.expected_header(next, decoded)?.is_some() {
            self.location = next;
            return Ok(NextFile::HasIt);
        }
        let is_unreadable = window.has_unreadable(next.file, next.position, BLOCK_BYTES);
        Ok(if is_unreadable { NextFile::Unreadable } else { NextFile::LacksIt })
    }

    /// Handles a missing group, which means corruption, a torn tail or simply the end of the log.
    fn handle_missing_group(
        &mut self,
        source: &mut dyn LogSource,
        next_file: NextFile,
    ) -> Result<(), ReplayError> {
        let location = self.location;
        let (after, durable_upto) = (self.expected, self.report.durable_upto);
        let search = ScanParams { from: location, after, durable_upto, lost_upto: None };
        let mut ahead = scan_ahead(&self.config, source, &mut self.scan_window, search)?;
        let durable_upto = self.last_owned(ahead.durable_upto);
        self.report.durable_upto = durable_upto;
        if self.expected > durable_upto {
            match self.repair_header(source)? {
                HeaderRemnant::Repaired => return Ok(()),
                HeaderRemnant::Part => ahead.groups_damaged += 1,
                HeaderRemnant::Nothing => {}
            }
        }
        let mut lost_upto = durable_upto;
        let unreadable = self.unreadable_position(next_file, &ahead);
        if let Some(LogPosition { file, .. }) = unreadable {
            if usable_bytes(source, file)?.is_none() {
                let last = ahead.first.map_or(self.expected, |(_, sequence)| sequence.previous());
                lost_upto = lost_upto.max(self.last_owned(last));
                self.report.is_end_lost |= ahead.first.is_none();
            } else {
                // If the log ends here, the unreadable block may have been one of its groups.
                ahead.groups_damaged += 1;
            }
        }
        let from = unreadable.unwrap_or(location);
        match ahead.first {
            Some((next, sequence)) if sequence.previous() <= lost_upto && self.is_owned(sequence) => {
                self.report_missing(from, sequence.previous());
                self.location = next;
                self.expected = sequence;
                self.previous_crc = None;
            }
            _ => {
                self.report_missing(from, lost_upto);
                self.expected = self.expected.max(lost_upto.next());
                self.cut(location, &ahead);
            }
        }
        Ok(())
    }

    /// Returns an unreadable position at which the expected group may be: its own, or the start of the next file if no later group is in
    /// this one.
    fn unreadable_position(&self, next_file: NextFile, ahead: &ScanResult) -> Option<LogPosition> {
        let LogPosition { file, position } = self.location;
        if self.window.has_unreadable(file, position, BLOCK_BYTES) {
            return Some(self.location);
        }
        let is_last_here = ahead.first.is_none_or(|(next, _)| next.file > file);
        (next_file == NextFile::Unreadable && is_last_here)
            .then_some(LogPosition { file: file + 1, position: 0 })
    }

    /// Returns whether a group of this number belongs to the log. None does after the last one that a previous run served.
    fn is_owned(&self, sequence: Sequence) -> bool {
        self.last_owned(sequence) == sequence
    }

    /// Clamps `sequence` to the last group that a previous run served.
    fn last_owned(&self, sequence: Sequence) -> Sequence {
        self.config.served_upto.map_or(sequence, |last| sequence.min(last))
    }

    /// Reports the groups from the expected one to `last` as corrupt, if there are any.
    fn report_missing(&mut self, from: LogPosition, last: Sequence) {
        if self.expected <= last {
            let LogPosition { file, position } = from;
            self.report.rot.push(Corruption {
                file,
                position,
                first: self.expected,
                last,
                lost: Lost::Groups,
            });
        }
    }

    fn cut(&mut self, location: LogPosition, ahead: &ScanResult) {
        self.is_ended = true;
        let ScanResult { groups_complete, groups_damaged, blocks_unknown, .. } = *ahead;
        if groups_complete > 0 || groups_damaged > 0 || blocks_unknown > 0 {
            self.report.cut = Some(Cut {
                file: location.file,
                position: location.position,
                first: self.expected,
                groups_complete,
                groups_damaged,
                blocks_unknown,
            });
        }
    }
}

/// Returns whether some of a group's lost data was in the same sector as its intact header.
fn is_in_header_sector(header: &GroupHeader, lost: &Lost) -> bool {
    match lost {
        Lost::Entries(damaged) => damaged.iter().any(|head| head.range().end <= SECTOR_BYTES),
        Lost::Groups => header.directory_range().end <= SECTOR_BYTES,
    }
}
