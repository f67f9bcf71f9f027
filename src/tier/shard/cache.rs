//! The records that a shard has read from the tier, within a memory budget, and the reads that are in flight.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::MemoryOwner;
use ringmain_shard::time::Mono;
use ringmain_wire::batch::Batches;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};

use crate::object::{CHUNK_BYTES, slice};

/// How long a chunk that a reader has not finished is safe from eviction.
const PROTECTED_FOR: Duration = Duration::from_secs(2);
/// How long a chunk is kept after its last use.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// How long a failed read is not repeated.
const FAILED_FOR: Duration = Duration::from_millis(500);

/// A position in a partition.
type Position = (PartitionId, Offset);

/// The records that a shard has read from the tier.
#[derive(Debug)]
pub struct Cache {
    bytes_max: usize,
    bytes: usize,
    /// By their first offsets.
    chunks: SortedMap<Position, Chunk>,
    in_flight: SortedSet<Position>,
    /// The fetches to retry when a read ends.
    waiting: SortedSet<u64>,
}

#[derive(Debug)]
struct Chunk {
    end: Offset,
    /// An error is `None` if readers are only to wait and retry.
    batches: Result<Bytes, Option<Reason>>,
    following: Vec<Offset>,
    /// From this time on it may make room for another.
    protected_until: Mono,
    expires: Mono,
    /// The end of the last read, and its position in `batches`, from where a sequential reader continues.
    cursor: (Offset, usize),
}

/// What the cache has at a position.
#[derive(Debug, PartialEq, Eq)]
pub enum Cached {
    /// This many bytes of batches.
    Bytes(usize),
    /// No records, up to this offset.
    Gap(Offset),
    /// The records cannot be read.
    Failed(Reason),
    /// Nothing yet.
    Missing,
}

impl Chunk {
    fn size(&self) -> usize {
        self.batches.as_ref().map_or(0, Bytes::len)
    }

    /// Returns the batches from the one that holds `offset`.
    fn rest(&self, offset: Offset) -> Option<Bytes> {
        let batches = self.batches.as_ref().ok()?;
        Some(if self.cursor.0 == offset {
            batches.slice(self.cursor.1..)
        } else {
            slice(batches, offset..self.end)
        })
    }
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            bytes: 0,
            chunks: SortedMap::new(),
            in_flight: SortedSet::new(),
            waiting: SortedSet::new(),
        }
    }

    /// Returns the memory that the cache holds.
    pub fn memory(&self) -> MemoryOwner {
        MemoryOwner { name: "tier_reads", bytes: self.bytes, bytes_max: Some(self.bytes_max) }
    }

    fn find(&self, (id, offset): Position) -> Option<(Position, &Chunk)> {
        let (&key, chunk) = self.chunks.range((id, Offset::ZERO)..=(id, offset)).next_back()?;
        (offset < chunk.end).then_some((key, chunk))
    }

    /// Returns what is cached at a position.
    pub fn peek(&self, position: Position) -> Cached {
        let Some((_, chunk)) = self.find(position) else { return Cached::Missing };
        match (&chunk.batches, chunk.rest(position.1)) {
            (Err(Some(reason)), _) => Cached::Failed(*reason),
            (_, Some(rest)) if rest.is_empty() => Cached::Gap(chunk.end),
            (_, rest) => rest.map_or(Cached::Missing, |rest| Cached::Bytes(rest.len())),
        }
    }

    /// Returns whole batches of at most `bytes_max` from a position on, but at least one if `one_at_least`.
    pub fn take(&mut self, now: Mono, position: Position, bytes_max: usize, one_at_least: bool) -> Bytes {
        let key = self.find(position).map(|(key, _)| key);
        let Some(chunk) = key.and_then(|key| self.chunks.get_mut(&key)) else { return Bytes::new() };
        let Some(rest) = chunk.rest(position.1) else { return Bytes::new() };
        let (mut bytes, mut next) = (0, position.1);
        for (header, batch) in Batches::new(&rest).map_while(Result::ok) {
            if bytes + batch.len() > bytes_max && !(one_at_least && bytes == 0) {
                break;
            }
            (bytes, next) = (bytes + batch.len(), header.next_offset());
        }
        chunk.cursor = (next, chunk.size() - rest.len() + bytes);
        chunk.protected_until = if bytes == rest.len() { now } else { now + PROTECTED_FOR };
        chunk.expires = now + KEPT_FOR;
        rest.slice(..bytes)
    }

    /// Returns the offsets at which reads are to be started for a reader at `position`: that position if it is not cached, or else the
    /// chunks after it, below `log_start`. Reading ahead takes at most half of the budget, so that it does not starve other readers.
    pub fn start_reads(&mut self, now: Mono, position: Position, log_start: Offset) -> Vec<Offset> {
        self.expire(now);
        let (wanted, budget) = match self.find(position) {
            Some((_, chunk)) => (chunk.following.clone(), self.bytes_max / 2),
            None => (vec![position.1], self.bytes_max),
        };
        let mut started = Vec::new();
        for offset in wanted.into_iter().filter(|&offset| offset < log_start) {
            let next = (position.0, offset);
            if self.find(next).is_none() && !self.in_flight.contains(&next) && self.make_room(now, budget) {
                self.in_flight.insert(next);
                started.push(offset);
            }
        }
        started
    }

    /// Evicts chunks until another fits into `budget`. Returns whether it does.
    fn make_room(&mut self, now: Mono, budget: usize) -> bool {
        while self.bytes + (self.in_flight.len() + 1) * CHUNK_BYTES > budget.max(CHUNK_BYTES) {
            let evictable =
                self.chunks.iter().filter(|(_, chunk)| chunk.protected_until <= now && chunk.size() > 0);
            let Some((&key, _)) = evictable.min_by_key(|(_, chunk)| chunk.expires) else { return false };
            self.bytes -= self.chunks.remove(&key).map_or(0, |chunk| chunk.size());
        }
        true
    }

    /// Registers a fetch to be retried when a read ends. It stays registered until then, or until it is forgotten.
    pub fn wait(&mut self, fetch: u64) {
        self.waiting.insert(fetch);
    }

    /// Forgets a fetch that no longer waits.
    pub fn forget(&mut self, fetch: u64) {
        self.waiting.remove(&fetch);
    }

    /// Stores the result of the read at `position`. Returns the fetches to retry.
    pub fn finish_read(
        &mut self,
        now: Mono,
        position: Position,
        read: Result<(Range<Offset>, Bytes, Vec<Offset>), Option<Reason>>,
    ) -> SortedSet<u64> {
        self.in_flight.remove(&position);
        let (offsets, batches, following, kept_for) = match read {
            Ok((offsets, batches, following)) => (offsets, Ok(batches), following, KEPT_FOR),
            Err(reason) => (position.1..position.1.plus(1), Err(reason), Vec::new(), FAILED_FOR),
        };
        let (protected_until, expires) = (now + PROTECTED_FOR, now + kept_for);
        let chunk = Chunk {
            end: offsets.end,
            batches,
            following,
            protected_until,
            expires,
            cursor: (offsets.start, 0),
        };
        self.bytes += chunk.size();
        let covered =
            self.chunks.extract_if((position.0, offsets.start)..(position.0, offsets.end), |_, _| true);
        self.bytes -= covered.map(|(_, chunk)| chunk.size()).sum::<usize>();
        self.chunks.insert((position.0, offsets.start), chunk);
        core::mem::take(&mut self.waiting)
    }

    /// Drops the chunks that have not been used for a while, and failures that may be retried.
    pub fn expire(&mut self, now: Mono) {
        let expired = self.chunks.extract_if(.., |_, chunk| chunk.expires <= now);
        self.bytes -= expired.map(|(_, chunk)| chunk.size()).sum::<usize>();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::tests::{PARTITION, batches};

    const NOW: Mono = Mono(0);
    const LOG_START: Offset = Offset(1_000);

    fn at(offset: i64) -> Position {
        (PARTITION, Offset(offset))
    }

    fn finish(cache: &mut Cache, offsets: Range<i64>) -> SortedSet<u64> {
        let (range, following) = (Offset(offsets.start)..Offset(offsets.end), vec![Offset(offsets.end)]);
        cache.finish_read(NOW, at(offsets.start), Ok((range, batches(offsets).into(), following)))
    }

    #[test]
    fn a_reader_gets_whole_batches_from_its_offset_and_the_next_chunk_is_read_ahead() {
        let mut cache = Cache::new(8 * CHUNK_BYTES);
        assert_eq!(cache.start_reads(NOW, at(0), LOG_START), [Offset(0)]);
        assert_eq!(cache.start_reads(NOW, at(0), LOG_START), [], "one read serves all readers");
        cache.wait(7);
        assert_eq!(finish(&mut cache, 0..10), [7].into());
        assert_eq!(cache.take(NOW, at(3), 1, true), batches(3..4));
        assert_eq!(cache.take(NOW, at(4), 1, false), Bytes::new());
        assert_eq!(cache.take(NOW, at(4), usize::MAX, true), batches(4..10));
        assert_eq!(cache.start_reads(NOW, at(4), LOG_START), [Offset(10)]);
    }

    #[test]
    fn unfinished_chunks_are_not_evicted_for_other_readers() {
        let mut cache = Cache::new(CHUNK_BYTES);
        finish(&mut cache, 0..10);
        assert_eq!(cache.start_reads(NOW, at(500), LOG_START), []);
        cache.take(NOW, at(0), usize::MAX, true);
        assert_eq!(cache.start_reads(NOW, at(500), LOG_START), [Offset(500)]);
        assert_eq!((cache.peek(at(0)), cache.memory().bytes), (Cached::Missing, 0));
    }

    #[test]
    fn a_failed_read_is_repeated_after_a_pause() {
        let mut cache = Cache::new(CHUNK_BYTES);
        cache.finish_read(NOW, at(5), Err(None));
        assert_eq!((cache.peek(at(5)), cache.start_reads(NOW, at(5), LOG_START)), (Cached::Missing, vec![]));
        assert_eq!(cache.start_reads(NOW + FAILED_FOR, at(5), LOG_START), [Offset(5)]);
    }
}
