//! Paces background writes when large batches arrive with long pauses. The disk and the event loop then have spare time, and what matters
//! is the latency of other clients' small writes. So deferrable work runs between the large batches, in small steps.

use core::time::Duration;

use super::Store;
use crate::time::Mono;

/// Chunk size for paced zero-filling and flushing.
pub(super) const CHUNK_BYTES: usize = 128 << 10;
/// Paced writes wait while the log has more than this many bytes to write.
const LARGE_BACKLOG_BYTES: u64 = 64 << 10;
/// The measurement interval. Pauses count as long if the log had a large backlog for some of it, but no more than an eighth.
const MEASUREMENT_INTERVAL: Duration = Duration::from_millis(250);
const LARGE_PARTS: u32 = 8;
/// After a pause this long, no further large batch is expected.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Measures the fraction of time during which the log has a large backlog.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// Until when pauses count as long.
    long_until: Mono,
    are_long: bool,
    measured_at: Mono,
    /// Time with a large backlog in the current interval, up to the last iteration.
    backlog_time: Duration,
    /// The time of the last iteration, if the backlog was large then.
    backlog_at: Option<Mono>,
    /// The bytes of commit groups since then. Entries other than batches count as any number.
    pub(super) unchecked_bytes: u64,
}

impl Pauses {
    /// Returns whether the backlog has to be measured in this iteration. Paced writes resume in the one that finds it small again.
    pub(super) const fn are_measured(&self, unwritten_bytes: u64) -> bool {
        self.backlog_at.is_some() || unwritten_bytes > LARGE_BACKLOG_BYTES
    }

    /// Records the log's unwritten bytes at the end of an iteration.
    pub(super) fn note(&mut self, now: Mono, unwritten_bytes: u64) {
        self.unchecked_bytes = 0;
        let before =
            core::mem::replace(&mut self.backlog_at, (unwritten_bytes > LARGE_BACKLOG_BYTES).then_some(now));
        self.backlog_time += before.map_or(Duration::ZERO, |before| now.since(before));
        let passed = now.since(self.measured_at);
        let is_much = self.backlog_time > passed.max(MEASUREMENT_INTERVAL) / LARGE_PARTS;
        if is_much {
            self.long_until = now;
        }
        if passed >= MEASUREMENT_INTERVAL {
            if !is_much && !self.backlog_time.is_zero() {
                self.long_until = now + PAUSE_MAX;
            }
            (self.measured_at, self.backlog_time) = (now, Duration::ZERO);
        }
        self.are_long = now < self.long_until;
    }
}

impl Store {
    /// Returns the maximum size of one background write, or `None` if it must wait for the log's backlog. Work that `is_compaction_overdue` is neither
    /// delayed nor chunked, because producers would soon wait for it.
    pub(super) fn background_write_limit(&self, is_compaction_overdue: bool) -> Option<usize> {
        if !self.pauses.are_long || is_compaction_overdue {
            return Some(usize::MAX);
        }
        (self.commit.unwritten_bytes() <= LARGE_BACKLOG_BYTES).then_some(CHUNK_BYTES)
    }

    /// Returns whether now is a good time to pre-fault memory for the next large batch.
    #[inline]
    pub(super) fn should_prefault(&self) -> bool {
        self.pauses.are_long && self.commit.can_prefault_more()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Performs `writes` writes of `bytes` each, one every 10 ms and taking `taken_ms`. Returns the verdict after each.
    fn verdicts(pauses: &mut Pauses, now: &mut Mono, writes: usize, bytes: u64, taken_ms: u64) -> Vec<bool> {
        let mut write = |_| {
            pauses.note(*now, bytes);
            pauses.note(*now + Duration::from_millis(taken_ms), 0);
            *now = *now + Duration::from_millis(10);
            pauses.are_long
        };
        (0..writes).map(&mut write).collect()
    }

    #[test]
    fn pauses_are_long_between_rare_large_writes_and_not_between_frequent_or_small_ones() {
        for (bytes, taken_ms, are_long) in [(500 << 10, 1, true), (500 << 10, 2, false), (4096, 1, false)] {
            let found = verdicts(&mut Pauses::default(), &mut Mono(0), 100, bytes, taken_ms);
            assert!(found[25..].iter().all(|&found| found == are_long), "{bytes} {taken_ms}: {found:?}");
        }
    }

    #[test]
    fn pauses_stay_long_during_a_few_seconds_of_small_batches() {
        let (mut pauses, mut now) = (Pauses::default(), Mono(0));
        verdicts(&mut pauses, &mut now, 1, 500 << 10, 1);
        let found = verdicts(&mut pauses, &mut now, 1_100, 4096, 1);
        assert!(found[25..1_000].iter().all(|&are_long| are_long) && !found[1_099]);
    }

    #[test]
    fn traffic_spike_ends_long_pauses_before_the_next_verdict_is_due() {
        let (mut pauses, mut now) = (Pauses::default(), Mono(0));
        verdicts(&mut pauses, &mut now, 26, 500 << 10, 1);
        assert_eq!(verdicts(&mut pauses, &mut now, 5, 500 << 10, 9), [true, true, true, false, false]);
    }
}
