//! The latest record of each key in a partition, as of the end of its leader's log.
//!
//! The latest record is the one with the highest offset outside open and aborted transactions, which is also the one that compaction keeps.
//! Produced batches are applied as they are appended. Whatever else is in the log is read from there, once it is committed.

use std::collections::VecDeque;

use ringmain_wire::batch::{BatchError, BatchHeader, Batches, DECOMPRESSED_BYTES_MAX, RecordCheck};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::conditions::ABSENT;
use ringmain_wire::ids::{Offset, ProducerId};

use crate::log::{Log, Outcome};
use crate::scan::{Rules, Scan, Write};
use crate::table::{Digest, DigestMap, Entry, Table};

/// The memory of a key, including the free slots of its table.
pub const KEY_BYTES: usize = 56;
/// The memory of a key in an open transaction.
const PENDING_KEY_BYTES: usize = 128;
/// The most keys of ended transactions that one call applies.
const STEP_KEYS: usize = 1_000;
/// One call loads no further batch after this many records, or this many decompressed bytes.
const STEP_RECORDS: u32 = 2_000;
const STEP_BYTES: usize = 1 << 20;

/// A condition that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The position of its record in the batch.
    pub position: u32,
    /// A description.
    pub cause: String,
    /// The partition's end, or the key's offset.
    pub current: Offset,
}

/// A change of the partition's schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// This is now the latest record of its key.
    Added(Entry),
    /// This no longer is.
    Removed(Entry),
}

/// The keys that a transaction has written.
#[derive(Debug)]
struct Transaction {
    /// The offset of its first batch, which identifies it.
    first: Offset,
    keys: Vec<Digest>,
}

/// An appended batch that waits for earlier ones to be loaded.
#[derive(Debug)]
struct Recent {
    base: Offset,
    end: Offset,
    transaction: Option<ProducerId>,
    writes: Vec<Write>,
}

/// The index of one partition in one leader epoch.
#[derive(Debug)]
pub struct Index {
    rules: Rules,
    table: Table,
    /// All batches below this offset are applied.
    next: Offset,
    /// Uncommitted batches cannot be read, so without these a busy partition would never finish loading.
    recent: VecDeque<Recent>,
    open: SortedMap<ProducerId, Transaction>,
    /// The transactions whose keys are still pending, and whether they have committed.
    ended: Vec<(Transaction, bool)>,
    /// The last write of each transaction to each key, unless a committed record has superseded it.
    pending: SortedMap<(Digest, Offset), Write>,
    /// The offsets after the last tombstone, and after the last marker that any entry depends on.
    tombstones_end: Offset,
    markers_end: Offset,
    /// The log start for which expired entries are being removed, and the next part of the table.
    sweep: (Offset, usize),
    changes: Vec<Change>,
    is_invalid: bool,
    /// The last record that is not in its key's partition.
    last_misplaced: Option<Offset>,
}

impl Index {
    /// Creates an index that has yet to load a log from `start`.
    pub fn new(rules: Rules, start: Offset) -> Self {
        Self {
            rules,
            table: Table::new(),
            next: start,
            recent: VecDeque::new(),
            open: SortedMap::new(),
            ended: Vec::new(),
            pending: SortedMap::new(),
            tombstones_end: start,
            markers_end: start,
            sweep: (start, 0),
            changes: Vec::new(),
            is_invalid: false,
            last_misplaced: None,
        }
    }

    /// Returns whether it is still right under these rules. If not, it must be loaded again.
    pub fn is_valid(&self, rules: &Rules) -> bool {
        !self.is_invalid
            && self.rules.settings.has_schedules == rules.settings.has_schedules
            && self.rules.partitions == rules.partitions
    }

    /// Returns the number of keys.
    pub const fn keys(&self) -> usize {
        self.table.len()
    }

    /// Returns its approximate memory.
    pub fn bytes(&self) -> usize {
        self.table.len() * KEY_BYTES + self.pending.len() * PENDING_KEY_BYTES
    }

    /// Returns whether it has loaded a record that is not in its key's partition, where lookups go.
    pub const fn has_misplaced(&self) -> bool {
        self.last_misplaced.is_some()
    }

    /// Returns the offset from which the log has to be loaded.
    pub const fn next(&self) -> Offset {
        self.next
    }

    /// Returns whether it reflects all records below `end`.
    pub fn covers(&self, end: Offset) -> bool {
        self.next >= end && self.ended.is_empty() && !self.is_invalid
    }

    /// Returns the latest record of a key.
    pub fn get(&self, key: &[u8], log: &dyn Log) -> Option<Entry> {
        self.entry(Digest::new(self.rules.secret, key), log)
    }

    /// Returns the offset up to which the log must be committed before anybody may learn this result of [`Self::get`].
    pub fn visible_at(&self, found: Option<Entry>) -> Offset {
        found.map_or(self.tombstones_end, |entry| entry.offset.plus(1)).max(self.markers_end)
    }

    /// Returns the first offset of the oldest open transaction that has written a key.
    pub fn locked_since(&self, key: &[u8]) -> Option<Offset> {
        self.pending.first_key_value()?;
        self.pending_of(Digest::new(self.rules.secret, key)).next().map(|(first, _)| first)
    }

    /// Returns the changes since the last call.
    pub fn take_changes(&mut self) -> Vec<Change> {
        core::mem::take(&mut self.changes)
    }

    /// Returns whether a batch needs memory for a key that takes none yet. A tombstone does while its transaction is open.
    pub fn has_new_keys(&self, scan: &Scan, header: &BatchHeader) -> bool {
        let mut kept = scan.writes.iter().filter(|write| !write.is_tombstone || header.is_transactional());
        kept.any(|write| self.table.get(write.digest).is_none())
    }

    /// Returns the first key condition that would not hold if the batch were appended now. The index must cover the whole log.
    pub fn find_mismatch(&self, scan: &Scan, header: &BatchHeader, log: &dyn Log) -> Option<Mismatch> {
        let own = transaction_of(header).and_then(|producer| self.open.get(&producer)).map(|it| it.first);
        let (mut earlier, mut seen) = (DigestMap::default(), 0);
        let offset_of = |entry: Option<Entry>| entry.map_or(ABSENT, |it| it.offset);
        scan.key_offsets.iter().find_map(|&(index, expected)| {
            earlier.extend(scan.writes[seen..index].iter().map(|it| (it.digest, it.at(log.end()).result())));
            seen = index;
            let Write { digest, entry, .. } = scan.writes[index];
            let pending = own.and_then(|first| self.pending.get(&(digest, first)));
            let current = offset_of(pending.map_or_else(|| self.entry(digest, log), |it| it.result()));
            let in_batch = earlier.get(&digest).copied().map(offset_of);
            let position = entry.offset.get() as u32;
            let cause = if in_batch.unwrap_or(current) != expected {
                let remark =
                    if in_batch.is_some() { ", but an earlier record of its batch has that key" } else { "" };
                format!("record {position} expects its key at offset {expected}{remark}")
            } else if self.pending_of(digest).any(|(first, _)| Some(first) != own) {
                format!("an open transaction has written the key of record {position}")
            } else {
                return None;
            };
            Some(Mismatch { position, cause, current })
        })
    }

    /// Handles the batch from `base` to the end of the log. A marker has no `batch`.
    pub fn handle_appended(&mut self, base: Offset, batch: Option<(&BatchHeader, &Scan)>, log: &dyn Log) {
        let transaction = batch.and_then(|(header, _)| transaction_of(header));
        let writes = batch.into_iter().flat_map(|(_, scan)| &scan.writes).map(|write| write.at(base));
        if base == self.next {
            self.apply(base..log.end(), transaction, writes, log);
        } else {
            self.recent.push_back(Recent { base, end: log.end(), transaction, writes: writes.collect() });
        }
        self.advance(log);
    }

    /// Applies batches that have just been read from [`Self::next`]. It may stop early, to keep the call short.
    ///
    /// # Errors
    /// Returns an error if one cannot be read.
    pub fn load<'a>(
        &mut self,
        pieces: impl Iterator<Item = &'a [u8]>,
        log: &dyn Log,
    ) -> Result<(), BatchError> {
        self.end_transactions(log);
        let (mut check, mut writes) = (RecordCheck::default(), Vec::new());
        let (mut records, mut bytes) = (0, 0);
        for batch in pieces.flat_map(Batches::new) {
            let (header, batch) = batch?;
            if records >= STEP_RECORDS || bytes >= STEP_BYTES {
                break;
            }
            if header.next_offset() <= self.next {
                continue;
            }
            check.check_whole(batch, DECOMPRESSED_BYTES_MAX, |_, record| {
                if let Some(key) = record.key.filter(|_| !header.is_control() && record.offset >= self.next) {
                    let mut write = self.rules.write(key, record.offset, record);
                    if self.rules.other_partition(key).is_some() {
                        // As a schedule, it could neither be cancelled nor get its tombstone.
                        write.entry.due = Entry::NEVER;
                        let outcome = transaction_of(&header).map(|it| log.outcome(it, header.base_offset));
                        if outcome != Some(Outcome::Aborted) {
                            self.last_misplaced = Some(record.offset);
                        }
                    }
                    writes.push(write);
                }
            })?;
            (records, bytes) = (records + header.records, bytes + check.decompressed_bytes());
            self.apply(
                header.base_offset..header.next_offset(),
                transaction_of(&header),
                writes.drain(..),
                log,
            );
        }
        self.advance(log);
        Ok(())
    }

    /// Catches up with the log as far as that needs no read, but does only a limited amount of work.
    pub fn advance(&mut self, log: &dyn Log) {
        self.next = self.next.max(log.start());
        self.last_misplaced = self.last_misplaced.filter(|&offset| offset >= log.start());
        self.end_transactions(log);
        while let Some(batch) =
            self.recent.pop_front_if(|it| it.base <= self.next || it.end <= log.high_watermark())
        {
            if batch.base == self.next {
                self.apply(batch.base..batch.end, batch.transaction, batch.writes.into_iter(), log);
            }
        }
        for _ in 0..STEP_KEYS {
            let Some(&mut (Transaction { first, ref mut keys }, has_committed)) = self.ended.last_mut()
            else {
                break;
            };
            let Some(digest) = keys.pop() else {
                self.ended.pop();
                continue;
            };
            if let Some(write) = self.pending.remove(&(digest, first)).filter(|_| has_committed) {
                self.commit(write);
            }
        }
    }

    /// Frees some entries whose records are below the log start. Returns whether this or [`Self::advance`] has more to do.
    pub fn sweep(&mut self, log: &dyn Log) -> bool {
        let (start, part) = &mut self.sweep;
        if *part == 0 && core::mem::replace(start, log.start()) == log.start() {
            return !self.ended.is_empty();
        }
        self.table.remove_below(*part, *start, |entry| {
            self.changes.extend((entry.due != Entry::NEVER).then_some(Change::Removed(entry)));
        });
        *part = (*part + 1) % self.table.parts();
        true
    }

    fn entry(&self, digest: Digest, log: &dyn Log) -> Option<Entry> {
        self.table.get(digest).filter(|entry| entry.offset >= log.start())
    }

    fn pending_of(&self, digest: Digest) -> impl Iterator<Item = (Offset, &Write)> {
        self.pending
            .range((digest, ABSENT)..(digest, Offset(i64::MAX)))
            .map(|(&(_, first), write)| (first, write))
    }

    fn end_transactions(&mut self, log: &dyn Log) {
        self.open.retain(|&producer, Transaction { first, keys }| {
            let outcome = log.outcome(producer, *first);
            if outcome != Outcome::Open {
                self.ended.push((
                    Transaction { first: *first, keys: core::mem::take(keys) },
                    outcome == Outcome::Committed,
                ));
                self.is_invalid |= outcome == Outcome::Compacted;
                self.markers_end = log.end();
            }
            outcome == Outcome::Open
        });
    }

    fn apply(
        &mut self,
        offsets: core::ops::Range<Offset>,
        transaction: Option<ProducerId>,
        writes: impl Iterator<Item = Write>,
        log: &dyn Log,
    ) {
        self.next = offsets.end;
        let Some(producer) = transaction else { return writes.for_each(|write| self.commit(write)) };
        match log.outcome(producer, offsets.start) {
            Outcome::Open => {
                let open = self
                    .open
                    .entry(producer)
                    .or_insert(Transaction { first: offsets.start, keys: Vec::new() });
                let is_new =
                    |write: &Write| self.pending.insert((write.digest, open.first), *write).is_none();
                open.keys.extend(writes.filter(is_new).map(|write| write.digest));
            }
            Outcome::Committed | Outcome::Compacted => {
                self.markers_end = log.end();
                writes.for_each(|write| self.commit(write));
            }
            Outcome::Aborted => {}
        }
    }

    /// Makes a write the latest of its key. Earlier pending writes are dropped, so that transactions can be applied in any order.
    fn commit(&mut self, write: Write) {
        if !self.pending.is_empty() {
            let earlier =
                self.pending_of(write.digest).filter(|(_, it)| it.entry.offset < write.entry.offset);
            for first in Vec::from_iter(earlier.map(|(first, _)| first)) {
                self.pending.remove(&(write.digest, first));
            }
        }
        if write.is_tombstone {
            self.tombstones_end = self.tombstones_end.max(write.entry.offset.plus(1));
        }
        let previous = self.table.replace(write.digest, write.result());
        if self.rules.settings.has_schedules {
            let is_schedule = |entry: &Entry| entry.due != Entry::NEVER;
            self.changes.extend(previous.filter(is_schedule).map(Change::Removed));
            self.changes.extend(write.result().filter(is_schedule).map(Change::Added));
        }
    }
}

fn transaction_of(header: &BatchHeader) -> Option<ProducerId> {
    (header.is_transactional() && !header.is_control()).then_some(header.producer)
}
