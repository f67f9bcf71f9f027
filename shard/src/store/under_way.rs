//! Tracks in-flight log writes and syncs, and retries writes for which the disk has no space.
//!
//! Every block of a log file is allocated before a commit group is written to it. Copy-on-write filesystems still need space, and btrfs
//! needs some for its own trees even when it writes in place. Such a write is retried until there is space. It writes the same bytes to the
//! same position, so it does not matter how much an earlier attempt wrote.

use core::time::Duration;
use std::collections::VecDeque;

use crate::reason::Reason;
use bytes::Bytes;
use ringmain_wal::group::Sequence;
use ringmain_wire::ids::PartitionId;

use crate::effect::{Effect, Effects, FileId, FileOperation, WriteSync};
use crate::time::Mono;

use super::token::StoreToken;
use super::{RETRY_AFTER, Store, resident};

/// How long a request waits for disk space. The same as the wait for memory or log space.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The in-flight writes of commit groups, oldest first, and the in-flight log sync.
#[derive(Debug, Default)]
pub(super) struct UnderWay {
    writes: VecDeque<InFlightWrite>,
    /// Whether any of them lacks space.
    lacks_space: bool,
    pub(super) sync: Option<Mono>,
    /// When the postponed writes are retried.
    retry_at: Option<Mono>,
    /// Since when the disk has had no space for entries that the log has accepted.
    stalled_since: Option<Mono>,
}

/// The fields of a [`FileOperation::Write`].
#[derive(Debug)]
pub(super) struct LogWrite {
    pub(super) file: FileId,
    pub(super) position: u64,
    pub(super) bytes: Bytes,
    pub(super) sync: WriteSync,
}

#[derive(Debug)]
struct InFlightWrite {
    group: Sequence,
    since: Mono,
    write: LogWrite,
    /// The write failed for lack of disk space and has not succeeded since.
    lacks_space: bool,
    /// The write is waiting for a retry.
    is_deferred: bool,
}

impl InFlightWrite {
    #[inline(always)]
    fn begin<M>(&mut self, effects: &mut Effects<M>) {
        self.is_deferred = false;
        let token = StoreToken::Group(self.group).encode();
        let LogWrite { file, position, ref bytes, sync } = self.write;
        effects.push(Effect::File {
            token,
            operation: FileOperation::Write { file, position, bytes: bytes.clone(), sync },
        });
    }
}

impl UnderWay {
    /// Starts writing a commit group.
    #[inline]
    pub(super) fn begin<M>(&mut self, group: Sequence, write: LogWrite, now: Mono, effects: &mut Effects<M>) {
        let mut writing = InFlightWrite { group, since: now, write, lacks_space: false, is_deferred: false };
        writing.begin(effects);
        self.writes.push_back(writing);
    }

    /// Records that a commit group has been written.
    #[inline]
    pub(super) fn handle_written(&mut self, group: Sequence) {
        if self.writes.pop_front_if(|writing| writing.group == group).is_none() {
            self.writes.retain(|writing| writing.group != group);
        }
        self.lacks_space = self.lacks_space && self.writes.iter().any(|writing| writing.lacks_space);
    }

    /// Postpones a commit group's write after it failed for lack of disk space.
    pub(super) fn put_off(&mut self, group: Sequence, now: Mono) {
        for writing in self.writes.iter_mut().filter(|writing| writing.group == group) {
            (writing.lacks_space, writing.is_deferred, self.lacks_space) = (true, true, true);
        }
        self.retry_at.get_or_insert(now + RETRY_AFTER);
    }

    /// Makes the retry due now, because space may have been freed.
    pub(super) fn expedite_retry(&mut self, now: Mono) {
        self.retry_at = self.retry_at.map(|due| due.min(now));
    }

    /// Retries the postponed writes if they are due.
    pub(super) fn retry<M>(&mut self, now: Mono, effects: &mut Effects<M>) {
        if self.retry_at.take_if(|due| *due <= now).is_some() {
            let put_off = self.writes.iter_mut().filter(|writing| writing.is_deferred);
            put_off.for_each(|writing| writing.begin(effects));
        }
    }

    /// Returns when the postponed writes are retried.
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    /// Returns whether a write is stalled for lack of disk space.
    pub(super) fn lacks_space(&self) -> bool {
        self.lacks_space
    }

    /// Returns the start time of the oldest unfinished write or sync.
    pub(super) fn since(&self) -> Option<Mono> {
        let write = self.writes.front().map(|writing| writing.since);
        [write, self.sync].into_iter().flatten().min()
    }
}

impl Store {
    /// Returns whether the disk has no space for entries that the log has accepted, not even to overwrite existing blocks. Nothing becomes
    /// durable until it has.
    #[inline]
    pub fn is_log_stalled(&self) -> bool {
        self.under_way.lacks_space() || self.preparation.is_disk_full() && self.commit.waits_for_file()
    }

    /// Returns whether the log has been stalled by a full disk for longer than a request may wait.
    pub fn is_log_stalled_too_long(&self, now: Mono) -> bool {
        self.under_way.stalled_since.is_some_and(|since| now.since(since) >= SPACE_WAIT_MAX)
    }

    /// Times out the requests that have waited too long for disk space. Call this every iteration. Their batches still become durable once
    /// there is space. Metadata changes keep waiting, because nothing can be decided until their outcome is known.
    pub fn time_out_stalled_requests(&mut self, now: Mono) {
        let is_held_up = self.is_log_stalled();
        self.under_way.stalled_since = self.under_way.stalled_since.or(Some(now)).filter(|_| is_held_up);
        if self.is_log_stalled_too_long(now) {
            let metadata = self.slots.get(&PartitionId::METADATA).copied();
            let mut tickets = self.pending.take_tickets_except(metadata);
            // Requests that wait for a majority depend on this disk too: other replicas are not sent what has no space here.
            for slot in self.pending.slots().into_iter().filter(|slot| Some(*slot) != metadata) {
                tickets.extend(resident(&mut self.partition_entries, slot).uncommitted.take_tickets());
            }
            self.fail(tickets, Reason::TimedOut);
        }
    }

    /// Returns whether the log ends with commit groups that were abandoned for lack of disk space. The next startup recovers what there is
    /// of them, as after a crash.
    pub fn leaves_log_unfinished(&self) -> bool {
        self.abandoned && self.under_way.lacks_space()
    }
}
