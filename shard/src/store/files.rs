//! Prepares log files: written and synced with their directory before a group may go into one.
//!
//! Where a former log file was kept, the next one is that file under another name, as it is: groups say which file they
//! belong to. Nothing has to be allocated, written or discarded then. Otherwise a new one is made of zeroes, because a synced write
//! to a block that was never written takes twice as long. Only a log that gets large batches without a pause does without them: they would
//! take half of what the disk can do.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wal::block::{aligned_zeroes, is_whole_blocks, round_up};
use ringmain_wal::commit::PrepareFile;

use crate::effect::{Effect, Effects, FileId, FileOperation, OpenMode, WriteSync};
use crate::event::{FileError, FileOutcome};
use crate::time::Mono;

use super::paced::PIECE_BYTES;
use super::token::StoreToken;
use super::{RETRY_AFTER, Store};

/// Zeroes written at a time while the file is as far as it is wanted: few enough not to delay a group behind them for long.
const ZEROES_BYTES: u64 = 256 * 1024;
/// The same while it is behind, at most: then groups are about to wait for the whole file.
const ZEROES_BYTES_MAX: u64 = 2 * 1024 * 1024;
/// A first log file is never smaller, however little room there is.
const FIRST_FILE_BYTES_MIN: u64 = 1024 * 1024;
/// How long former log files are kept for a log that needs none.
const SPARES_KEPT: Duration = Duration::from_secs(60);
/// A file is written in as many pieces, at least: it is made while another one is filled.
const PIECES_MIN: u64 = 8;

/// Makes one log file after the other usable, as the log asks for them.
#[derive(Debug)]
pub(super) struct Preparation {
    zeroes: Bytes,
    /// Zeroes written at a time, at least.
    piece_bytes: u64,
    step: Step,
    /// Former log files, the oldest first, so that each is used again long before its number comes round.
    spares: VecDeque<String>,
    /// Until when they are kept if none of them is used.
    spares_until: Mono,
    /// What there was not enough of; no file could be made since.
    shortage: Option<FileError>,
    /// There was no room for all of the first file, and it is asked for with less.
    is_reduced: bool,
    /// The last file that was given room and no zeroes, and the one before.
    allocated: [Option<u32>; 2],
    /// The filesystem has not refused that.
    can_allocate: bool,
}

#[derive(Debug)]
enum Step {
    Idle,
    Opening(Target),
    Zeroing(Target, u64),
    /// So many bytes are there; more are not wanted yet.
    Pausing(Target, u64),
    /// The rest is given room, and not written.
    Allocating(Target, u64),
    Syncing(Target),
    /// It was a former log file, and is one no more.
    Renaming(Target),
    SyncingDirectory(Target),
    /// There was not enough of something: what was made of it is being removed.
    Discarding(Target),
    /// Not even that could be done: it is tried again at this time.
    Discardable(Target, Mono),
    /// It is asked for again at this time.
    Waiting(Target, Mono),
}

#[derive(Clone, Debug)]
struct Target {
    file: PrepareFile,
    path: String,
    /// Its name until it can be used, if it is a former one.
    spare: Option<String>,
}

impl Target {
    /// The name that it has so far.
    fn name(&self) -> &str {
        self.spare.as_deref().unwrap_or(&self.path)
    }
}

impl Preparation {
    /// For files of so many bytes, or fewer.
    pub(super) fn new(file_bytes: u64) -> Self {
        let piece = |bytes_max| round_up((file_bytes / PIECES_MIN).min(bytes_max) as usize);
        Self {
            zeroes: Bytes::from(aligned_zeroes(piece(ZEROES_BYTES_MAX))),
            piece_bytes: piece(ZEROES_BYTES) as u64,
            step: Step::Idle,
            spares: VecDeque::new(),
            spares_until: Mono(0),
            shortage: None,
            is_reduced: false,
            allocated: [None; 2],
            can_allocate: true,
        }
    }

    /// Whether the disk had no room for the next file.
    pub(super) fn is_disk_full(&self) -> bool {
        self.shortage == Some(FileError::Full)
    }

    /// Whether the next file waits for room on the disk, or for a descriptor.
    pub(super) fn is_held_up(&self) -> bool {
        self.shortage.is_some()
    }

    /// Whether there is no room for the smallest first file either, without which nothing can be deleted.
    pub(super) fn lacks_first_file(&self, now: Mono) -> bool {
        let is_first = |target: &Target| target.file.number == 0;
        self.is_disk_full()
            && matches!(&self.step, Step::Waiting(target, due) if is_first(target) && *due > now)
    }

    /// The file being prepared, for messages.
    pub(super) fn path(&self) -> &str {
        match &self.step {
            Step::Idle => "",
            Step::Opening(target)
            | Step::Zeroing(target, _)
            | Step::Pausing(target, _)
            | Step::Allocating(target, _)
            | Step::Syncing(target)
            | Step::Renaming(target)
            | Step::Discarding(target)
            | Step::Discardable(target, _)
            | Step::Waiting(target, _) => target.name(),
            Step::SyncingDirectory(target) => &target.path,
        }
    }

    /// How many former log files are kept.
    pub(super) fn spares(&self) -> usize {
        self.spares.len()
    }

    /// Keeps a former log file, as large as those to come, to make the next one of.
    pub(super) fn add_spare(&mut self, now: Mono, path: String) {
        self.spares.push_back(path);
        self.spares_until = now + SPARES_KEPT;
    }

    /// Whether the log has needed any lately.
    pub(super) fn are_spares_wanted(&self, now: Mono) -> bool {
        now < self.spares_until
    }

    /// Keeps none any more.
    pub(super) fn take_spares(&mut self) -> VecDeque<String> {
        core::mem::take(&mut self.spares)
    }

    /// When there is something to do although nothing happens.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let spares = (!self.spares.is_empty()).then_some(self.spares_until);
        self.retry_at().into_iter().chain(spares).min()
    }

    fn retry_at(&self) -> Option<Mono> {
        match self.step {
            Step::Discardable(_, due) | Step::Waiting(_, due) => Some(due),
            _ => None,
        }
    }

    /// Begins with a file.
    ///
    /// # Panics
    /// When another one is under way.
    pub(super) fn start<M>(&mut self, file: PrepareFile, path: String, effects: &mut Effects<M>) {
        assert!(matches!(self.step, Step::Idle), "one log file is prepared at a time");
        self.open(file, path, effects);
    }

    /// Goes on with the file until so many `wanted_bytes` of it are there; all of it if records are refused until then. No write has
    /// more than `piece_bytes`.
    fn go_on_until<M>(&mut self, wanted_bytes: u64, piece_bytes: usize, effects: &mut Effects<M>) {
        if let Step::Pausing(target, written) = &self.step
            && (*written < wanted_bytes || self.is_held_up())
        {
            let behind =
                wanted_bytes.saturating_sub(*written).clamp(self.piece_bytes, self.zeroes.len() as u64);
            let (next, operation) = self.zero(target.clone(), *written, behind.min(piece_bytes as u64));
            self.step = next;
            effects.push(Effect::File { token: StoreToken::Prepare.encode(), operation });
        }
    }

    /// The rest of the file gets room and no zeroes.
    fn allocate<M>(&mut self, effects: &mut Effects<M>) {
        if let Step::Pausing(target, written) = &self.step {
            let operation =
                FileOperation::Allocate { file: FileId(target.file.number), bytes: target.file.bytes };
            self.step = Step::Allocating(target.clone(), *written);
            effects.push(Effect::File { token: StoreToken::Prepare.encode(), operation });
        }
    }

    /// Whether most of this file was never written when it became ready. Known of the one in use, and the one ahead.
    pub(super) fn is_allocated(&self, number: u32) -> bool {
        self.allocated.contains(&Some(number))
    }

    /// Asks for the file again if it is time.
    pub(super) fn handle_time<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.retry_at().is_none_or(|due| now < due) {
            return;
        }
        match core::mem::replace(&mut self.step, Step::Idle) {
            Step::Waiting(Target { file, path, .. }, _) => self.open(file, path, effects),
            Step::Discardable(target, _) => self.discard(target, effects),
            step => unreachable!("{step:?} waits for nothing"),
        }
    }

    /// A step ended. Gives the file once it can be used.
    ///
    /// # Errors
    /// When the disk failed; room on the disk and descriptors are waited for instead.
    pub(super) fn handle_step<M>(
        &mut self,
        now: Mono,
        result: Result<FileOutcome, FileError>,
        effects: &mut Effects<M>,
    ) -> Result<Option<PrepareFile>, FileError> {
        match result {
            Err(error) if error.is_shortage() => self.give_up(now, error, effects),
            Err(error) if error.is_missing() && self.is_opening_spare() => self.do_without_spare(effects),
            Err(error) => match &self.step {
                Step::Allocating(target, written) if error.is_unsupported() => {
                    (self.step, self.can_allocate) = (Step::Pausing(target.clone(), *written), false);
                }
                _ => return Err(error),
            },
            Ok(_) => return Ok(self.go_on(now, effects)),
        }
        Ok(None)
    }

    /// The step under way succeeded.
    fn go_on<M>(&mut self, now: Mono, effects: &mut Effects<M>) -> Option<PrepareFile> {
        let (next, operation) = match core::mem::replace(&mut self.step, Step::Idle) {
            Step::Opening(target) if target.spare.is_some() => {
                let operation =
                    FileOperation::Rename { from: target.name().to_owned(), to: target.path.clone() };
                (Step::Renaming(target), operation)
            }
            Step::Opening(target) => self.zero(target, 0, self.piece_bytes.min(PIECE_BYTES as u64)),
            Step::Zeroing(target, written) if written < target.file.bytes => {
                self.step = Step::Pausing(target, written);
                return None;
            }
            Step::Zeroing(target, _) => {
                let operation = FileOperation::Sync { file: FileId(target.file.number) };
                (Step::Syncing(target), operation)
            }
            Step::Allocating(target, _) => {
                self.allocated = [Some(target.file.number), self.allocated[0]];
                let operation = FileOperation::Sync { file: FileId(target.file.number) };
                (Step::Syncing(target), operation)
            }
            Step::Syncing(target) | Step::Renaming(target) => {
                let target = Target { spare: None, ..target };
                let operation = FileOperation::SyncDirectory { path: super::LOG_DIRECTORY.to_owned() };
                (Step::SyncingDirectory(target), operation)
            }
            Step::SyncingDirectory(target) => {
                // Whether there is room for more than a part of the first file, only the next one tells.
                if !core::mem::take(&mut self.is_reduced) {
                    self.shortage = None;
                }
                return Some(target.file);
            }
            Step::Discarding(Target { file, path, .. }) => {
                let less = self.less_of(file);
                // At once, before somebody else takes the room that was just given back.
                let due = if less.is_some() { now } else { now + RETRY_AFTER };
                let target = Target { file: less.unwrap_or(file), path, spare: None };
                self.step = Step::Waiting(target, due);
                return None;
            }
            step @ (Step::Idle | Step::Pausing(..) | Step::Discardable(..) | Step::Waiting(..)) => {
                unreachable!("an outcome without a step: {step:?}")
            }
        };
        self.step = next;
        effects.push(Effect::File { token: StoreToken::Prepare.encode(), operation });
        None
    }

    fn is_opening_spare(&self) -> bool {
        matches!(&self.step, Step::Opening(target) if target.spare.is_some())
    }

    /// Somebody has removed the former log file that was to be used again. Nothing in it was needed: another one will do.
    fn do_without_spare<M>(&mut self, effects: &mut Effects<M>) {
        if let Step::Opening(Target { file, path, .. }) = core::mem::replace(&mut self.step, Step::Idle) {
            self.open(file, path, effects);
        }
    }

    /// Opens the oldest former log file to make `file` of it, or else a new one.
    fn open<M>(&mut self, file: PrepareFile, path: String, effects: &mut Effects<M>) {
        let target = Target { file, path, spare: self.spares.pop_front() };
        let file = FileId(target.file.number);
        let mode = if target.spare.is_some() { OpenMode::Write } else { OpenMode::Create };
        let operation = FileOperation::Open { file, path: target.name().to_owned(), mode };
        effects.push(Effect::File { token: StoreToken::Prepare.encode(), operation });
        self.step = Step::Opening(target);
    }

    /// Writes about so many `bytes` behind what is written.
    fn zero(&self, target: Target, written: u64, bytes: u64) -> (Step, FileOperation) {
        let chunk = (target.file.bytes - written).min(round_up(bytes as usize) as u64);
        let operation = FileOperation::Write {
            file: FileId(target.file.number),
            position: written,
            bytes: self.zeroes.slice(..chunk as usize),
            sync: WriteSync::Deferred,
        };
        (Step::Zeroing(target, written + chunk), operation)
    }

    /// Half of the first file, if there is no room for all of it. On a full disk a start finds little more than what the log
    /// before it has left unused, and without a log nothing could be deleted.
    fn less_of(&mut self, file: PrepareFile) -> Option<PrepareFile> {
        let bytes = file.bytes / 2;
        let is_enough = bytes >= FIRST_FILE_BYTES_MIN && is_whole_blocks(bytes);
        if !self.is_disk_full() || file.number > 0 || !is_enough {
            return None;
        }
        self.is_reduced = true;
        Some(PrepareFile { bytes, ..file })
    }

    /// Gives back what was made, so that a file cut short is never taken for a whole one.
    fn give_up<M>(&mut self, now: Mono, shortage: FileError, effects: &mut Effects<M>) {
        self.shortage = Some(shortage);
        let target = match core::mem::replace(&mut self.step, Step::Idle) {
            // Its name may be there even so.
            Step::Opening(target) => target,
            Step::Zeroing(target, _)
            | Step::Allocating(target, _)
            | Step::Syncing(target)
            | Step::Renaming(target)
            | Step::SyncingDirectory(target) => {
                let close = FileOperation::Close { file: FileId(target.file.number) };
                effects.push(Effect::File { token: StoreToken::Tidy.encode(), operation: close });
                target
            }
            // Some filesystems need room to remove a file.
            Step::Discarding(target) => {
                self.step = Step::Discardable(target, now + RETRY_AFTER);
                return;
            }
            step @ (Step::Idle | Step::Pausing(..) | Step::Discardable(..) | Step::Waiting(..)) => {
                unreachable!("{shortage} without a step: {step:?}")
            }
        };
        self.discard(target, effects);
    }

    fn discard<M>(&mut self, target: Target, effects: &mut Effects<M>) {
        let remove = FileOperation::Remove { path: target.name().to_owned() };
        effects.push(Effect::File { token: StoreToken::Prepare.encode(), operation: remove });
        self.step = Step::Discarding(target);
    }
}

impl Store {
    /// Has the log files made that it wants.
    pub(super) fn prepare<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        self.preparation.handle_time(now, effects);
        self.commit.let_exceed(self.settling.may_exceed_log());
        self.commit.set_extra_bytes(self.settling.stranded.log_bytes);
        if !self.awaits_spare()
            && let Some(file) = self.commit.poll_prepare()
        {
            let path = self.path(file.number);
            self.preparation.start(file, path, effects);
        }
        let (wanted_bytes, file_bytes) = (self.commit.prepared_bytes_wanted(), self.config.commit.file_bytes);
        let is_bulk = self.sharing.is_bulk();
        if is_bulk
            && self.sharing.is_busy()
            && self.preparation.can_allocate
            && !self.preparation.is_held_up()
        {
            // Late, so that zeroes can still be written if the load ends.
            if wanted_bytes >= file_bytes / 2 {
                self.preparation.allocate(effects);
            }
        } else if !is_bulk
            && self.sharing.file_in_use().is_some_and(|file| self.preparation.is_allocated(file))
        {
            // Small batches would be slow until it is full.
            self.preparation.go_on_until(u64::MAX, usize::MAX, effects);
            let has_room = !self.lacks_log(false, self.commit.gathered_bytes() + file_bytes as usize);
            if has_room && !self.is_disk_full() && self.commit.leave_file() {
                self.sharing.note_left_early();
            }
        } else {
            // The file in use is three quarters full by then.
            let is_late = wanted_bytes >= file_bytes / 2 * 3 || self.preparation.is_held_up();
            if let Some(piece_bytes) = self.piece_beside_log(is_late) {
                self.preparation.go_on_until(wanted_bytes, piece_bytes, effects);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: PrepareFile = PrepareFile { number: 1, bytes: 16 * 4096 };

    /// Ends the operation under way; gives the next one.
    fn end(preparation: &mut Preparation, result: Result<FileOutcome, FileError>) -> Option<FileOperation> {
        let mut effects: Effects<()> = Vec::new();
        assert_eq!(preparation.handle_step(Mono(0), result, &mut effects), Ok(None));
        operation(effects)
    }

    fn go_on_until(preparation: &mut Preparation, wanted_bytes: u64) -> Option<FileOperation> {
        let mut effects: Effects<()> = Vec::new();
        preparation.go_on_until(wanted_bytes, usize::MAX, &mut effects);
        operation(effects)
    }

    fn operation(effects: Effects<()>) -> Option<FileOperation> {
        effects.into_iter().rev().find_map(|effect| match effect {
            Effect::File { operation, .. } => Some(operation),
            _ => None,
        })
    }

    fn is_write_at(operation: Option<FileOperation>, wanted: u64) -> bool {
        matches!(operation, Some(FileOperation::Write { position, .. }) if position == wanted)
    }

    #[test]
    fn no_more_of_a_file_is_made_than_is_wanted_yet() {
        let mut preparation = Preparation::new(FILE.bytes);
        preparation.start(FILE, "logs/1".to_owned(), &mut Effects::<()>::new());
        assert!(is_write_at(end(&mut preparation, Ok(FileOutcome::Done)), 0));
        assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
        assert!(go_on_until(&mut preparation, 8192).is_none());
        assert!(is_write_at(go_on_until(&mut preparation, 8193), 8192));
    }

    #[test]
    fn a_former_file_is_used_again_as_it_is() {
        let mut preparation = Preparation::new(FILE.bytes);
        preparation.add_spare(Mono(0), "logs/0.spare".to_owned());
        let mut effects: Effects<()> = Vec::new();
        preparation.start(FILE, "logs/1".to_owned(), &mut effects);
        let opened = FileOperation::Open {
            file: FileId(FILE.number),
            path: "logs/0.spare".to_owned(),
            mode: OpenMode::Write,
        };
        assert_eq!(operation(effects), Some(opened));
        let renamed = FileOperation::Rename { from: "logs/0.spare".to_owned(), to: "logs/1".to_owned() };
        assert_eq!(end(&mut preparation, Ok(FileOutcome::Done)), Some(renamed));
        let synced = FileOperation::SyncDirectory { path: "logs".to_owned() };
        assert_eq!(end(&mut preparation, Ok(FileOutcome::Done)), Some(synced));
        // Whatever goes wrong from here on concerns the new name.
        let removed = FileOperation::Remove { path: "logs/1".to_owned() };
        assert_eq!(end(&mut preparation, Err(FileError::Exhausted)), Some(removed));
    }

    #[test]
    fn former_files_that_somebody_has_removed_are_not_missed() {
        let mut preparation = Preparation::new(FILE.bytes);
        for spare in ["logs/0.spare", "logs/1.spare"] {
            preparation.add_spare(Mono(0), spare.to_owned());
        }
        preparation.start(FILE, "logs/2".to_owned(), &mut Effects::<()>::new());
        let opened = |path: &str, mode| {
            let file = FileId(FILE.number);
            Some(FileOperation::Open { file, path: path.to_owned(), mode })
        };
        let missing = FileError::Failed(2);
        assert_eq!(end(&mut preparation, Err(missing)), opened("logs/1.spare", OpenMode::Write));
        assert_eq!(end(&mut preparation, Err(missing)), opened("logs/2", OpenMode::Create));
        let given = preparation.handle_step(Mono(0), Err(missing), &mut Effects::<()>::new());
        assert_eq!(given, Err(missing), "the directory of logs is gone");
    }

    #[test]
    fn half_of_a_first_file_will_do_where_there_is_no_room_for_all_of_it() {
        let first = PrepareFile { number: 0, bytes: 4 * FIRST_FILE_BYTES_MIN };
        let mut preparation = Preparation::new(first.bytes);
        preparation.start(first, "logs/0".to_owned(), &mut Effects::<()>::new());
        let mut effects: Effects<()> = Vec::new();
        for _ in 0..2 {
            assert!(is_write_at(end(&mut preparation, Ok(FileOutcome::Done)), 0));
            end(&mut preparation, Err(FileError::Full));
            assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
            assert_eq!(preparation.deadline(), Some(Mono(0)), "before somebody else takes the room");
            preparation.handle_time(Mono(0), &mut effects);
        }
        let ready = loop {
            preparation.go_on_until(u64::MAX, usize::MAX, &mut effects);
            let stepped = preparation.handle_step(Mono(0), Ok(FileOutcome::Done), &mut effects);
            if let Some(file) = stepped.unwrap() {
                break file;
            }
        };
        assert_eq!(ready, PrepareFile { bytes: FIRST_FILE_BYTES_MIN, ..first });
        assert!(preparation.is_disk_full(), "until there is another one");
    }

    #[test]
    fn on_a_disk_that_was_full_all_of_it_is_wanted_because_nothing_is_appended_until_then() {
        let mut preparation = Preparation::new(FILE.bytes);
        preparation.start(FILE, "logs/1".to_owned(), &mut Effects::<()>::new());
        end(&mut preparation, Ok(FileOutcome::Done));
        assert!(matches!(end(&mut preparation, Err(FileError::Full)), Some(FileOperation::Remove { .. })));
        assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
        let mut effects: Effects<()> = Vec::new();
        preparation.handle_time(preparation.deadline().unwrap(), &mut effects);
        assert!(matches!(operation(effects), Some(FileOperation::Open { .. })));
        end(&mut preparation, Ok(FileOutcome::Done));
        assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
        assert!(is_write_at(go_on_until(&mut preparation, 0), 8192));
    }
}
