//! Removes the WAL files of previous runs once no shard depends on them. Runs on shard 0 for the whole node.
//!
//! First, both copies of the checkpoint durably record that the files are not needed. A restart that finds some of them then removes them
//! unread, and a restart that finds one copy corrupt does not report them missing.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::{
    Effect, Effects, FileId, FileOperation, FileToken, OpenMode, StopReason, WriteSync,
};
use ringmain_shard::event::{FileError, FileOutcome};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;

use super::ShardHost;
use super::lifecycle::Lifecycle;
use super::mail::Mail;

/// The token for all file operations of this module; the store uses smaller ones.
const TOKEN: FileToken = FileToken(15 << 60);
/// The file ID under which the checkpoint is opened.
const CHECKPOINT_FILE: FileId = FileId(1 << 29);
/// Delay before retrying after running out of file descriptors or disk space.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The files to remove, and the checkpoint to write first.
#[derive(Clone, Debug)]
pub struct FormerLogs {
    /// The checkpoint's path.
    pub checkpoint_path: String,
    /// The checkpoint's slots in write order: the byte position of each, and its contents in whole, aligned blocks.
    pub checkpoint_slots: VecDeque<(u64, Bytes)>,
    /// The files to remove.
    pub paths: VecDeque<String>,
}

/// The progress of the removal.
#[derive(Debug)]
pub(crate) struct OldLogRemoval {
    logs: FormerLogs,
    /// The number of shards that may still depend on the files.
    shards: u16,
    step: Step,
    /// When to retry the current step, which failed for lack of file descriptors or disk space.
    retry_at: Option<Mono>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Waiting,
    Opening,
    Writing,
    Closing,
    Removing,
    Done,
}

impl OldLogRemoval {
    pub(crate) fn new(logs: FormerLogs, shards: u16) -> Self {
        Self { logs, shards, step: Step::Waiting, retry_at: None }
    }

    /// Records that one more shard no longer depends on the files.
    fn handle_shard_released<M>(&mut self, effects: &mut Effects<M>) {
        self.shards -= 1;
        if self.shards == 0 && self.step == Step::Waiting {
            self.begin(Step::Opening, effects);
        }
    }

    /// Returns when the postponed step is to be retried.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    /// Whether a step is under way.
    pub(crate) fn is_under_way(&self) -> bool {
        !matches!(self.step, Step::Waiting | Step::Done) && self.retry_at.is_none()
    }

    /// Retries the postponed step if it is due.
    fn retry<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.retry_at.take_if(|due| *due <= now).is_some() {
            self.begin(self.step, effects);
        }
    }

    /// Advances to the next step. If the node `is_stopping`, the next run finishes the removal.
    fn handle_step<M>(&mut self, is_stopping: bool, effects: &mut Effects<M>) {
        let next = match self.step {
            Step::Writing | Step::Closing | Step::Removing if is_stopping => Step::Done,
            Step::Opening => Step::Writing,
            Step::Writing => {
                self.logs.checkpoint_slots.pop_front();
                if self.logs.checkpoint_slots.is_empty() { Step::Closing } else { Step::Writing }
            }
            Step::Closing => Step::Removing,
            Step::Removing => {
                self.logs.paths.pop_front();
                Step::Removing
            }
            Step::Waiting | Step::Done => unreachable!("an outcome without a step"),
        };
        self.begin(next, effects);
    }

    fn begin<M>(&mut self, step: Step, effects: &mut Effects<M>) {
        self.step = step;
        let operation = match step {
            Step::Opening => {
                let path = self.logs.checkpoint_path.clone();
                FileOperation::Open { file: CHECKPOINT_FILE, path, mode: OpenMode::Write }
            }
            Step::Writing => {
                let (position, bytes) =
                    self.logs.checkpoint_slots.front().cloned().expect("a slot is left to be written");
                FileOperation::Write { file: CHECKPOINT_FILE, position, bytes, sync: WriteSync::Durable }
            }
            Step::Closing => FileOperation::Close { file: CHECKPOINT_FILE },
            Step::Removing => match self.logs.paths.front() {
                Some(path) => FileOperation::Remove { path: path.clone() },
                None => {
                    self.step = Step::Done;
                    return;
                }
            },
            Step::Waiting | Step::Done => return,
        };
        effects.push(Effect::File { token: TOKEN, operation });
    }
}

impl ShardHost {
    /// Notifies shard 0, once, that this shard no longer depends on the logs of previous runs and has a log for this run, which the
    /// checkpoint will then require to exist.
    pub(crate) fn poll_old_logs(&mut self, effects: &mut Effects<Mail>) {
        if self.has_reported_old_logs
            || self.state.store.needs_previous_logs()
            || !self.state.store.is_ready()
        {
            return;
        }
        self.has_reported_old_logs = true;
        if self.state.identity.shard == ShardId(0) {
            self.handle_old_logs_released(effects);
        } else {
            effects.push(Effect::Mail { to: ShardId(0), mail: Mail::FormerLogsSettled });
        }
    }

    /// Retries a step that lacked a file descriptor or disk space, if it is due.
    pub(crate) fn retry_old_log_removal(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if let Some(removal) = &mut self.former_logs
            && self.life == Lifecycle::Serving
        {
            removal.retry(now, effects);
        }
    }

    /// On shard 0: handles the notice that a shard no longer depends on the logs of previous runs.
    pub(crate) fn handle_old_logs_released(&mut self, effects: &mut Effects<Mail>) {
        self.former_logs.as_mut().expect("only shard 0 is told").handle_shard_released(effects);
    }

    /// Handles the result of a file operation if it belongs to this module. Returns whether it did.
    pub(crate) fn handle_old_log_removal_step(
        &mut self,
        now: Mono,
        token: FileToken,
        result: &Result<FileOutcome, FileError>,
        effects: &mut Effects<Mail>,
    ) -> bool {
        if token != TOKEN {
            return false;
        }
        let is_stopping = self.life != Lifecycle::Serving;
        let removal = self.former_logs.as_mut().expect("only shard 0 removes them");
        match result {
            Ok(_) => removal.handle_step(is_stopping, effects),
            // What was written is durable, and the file is closed in any case.
            Err(error) if error.is_shortage() && removal.step == Step::Closing => {
                removal.handle_step(is_stopping, effects);
            }
            Err(error) if error.is_shortage() => {
                removal.retry_at = Some(now + RETRY_AFTER);
                self.state.timers.schedule(Task::OldLogRemoval, now + RETRY_AFTER);
            }
            Err(error) => {
                let message = format!("removing the logs of previous runs failed: {error}");
                effects.push(Effect::Stop { reason: StopReason::StorageFailed { message } });
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_without_room_is_begun_again_and_none_before_it() {
        let logs = FormerLogs {
            checkpoint_path: "checkpoint".to_owned(),
            checkpoint_slots: [0, 4096].map(|slot| (slot, Bytes::from_static(&[0; 4096]))).into(),
            paths: ["logs/1".to_owned(), "logs/2".to_owned()].into(),
        };
        let mut removal = OldLogRemoval::new(logs, 1);
        let mut effects: Effects<()> = Vec::new();
        removal.handle_shard_released(&mut effects);
        let (mut steps, mut written) = (0, Vec::new());
        while let Some(Effect::File { operation, .. }) = effects.pop() {
            match operation {
                FileOperation::Write { position, .. } => written.push(position),
                FileOperation::Remove { .. } => assert_eq!(written, [0, 4096], "both copies say so first"),
                _ => {}
            }
            if removal.step != Step::Closing {
                removal.retry_at = Some(Mono(9));
                assert!(!removal.is_under_way(), "a node that stops does not wait for room");
                removal.retry(Mono(8), &mut effects);
                assert!(effects.is_empty());
                removal.retry(Mono(9), &mut effects);
                let Some(Effect::File { operation: again, .. }) = effects.pop() else { panic!("given up") };
                assert_eq!(again, operation);
            }
            removal.handle_step(false, &mut effects);
            steps += 1;
        }
        assert_eq!((steps, removal.step), (6, Step::Done));
    }
}
