//! How long the turns of a shard's loop last, during which nobody else is served; and how much of what can wait is done in each, so that
//! they stay short.

use core::time::Duration;

use ringmain_coordinators::groups::Allowance;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;

/// A turn that does what can wait is to last no longer.
const TURN_TIME_MAX: Duration = Duration::from_millis(2);
/// Longer ones are counted.
const LONG: Duration = Duration::from_millis(10);
/// How long the longest turn is told of, at least.
const TOLD_FOR: Duration = Duration::from_secs(60);

/// Work in one turn, in steps of about a microsecond each: at the beginning, and at most. What nobody has touched for a while takes ten times
/// as long, and the first such turn is as long as that makes it.
const STEPS: usize = 250;
/// Where steps take much longer than that, as few are done.
const STEPS_MIN: usize = 10;

/// Requests without batches that are smaller are dealt with as they come.
const LARGE_REQUEST_BYTES: usize = 16 * 1024;
/// Of larger ones so much is dealt with in a step.
const REQUEST_BYTES_A_STEP: usize = 128;

/// Whether a request of so many bytes may take several turns.
pub(crate) const fn is_large(bytes: usize) -> bool {
    bytes >= LARGE_REQUEST_BYTES
}

/// The turns of one shard.
#[derive(Debug)]
pub(crate) struct Turns {
    /// The longest since then, and in the time before.
    longest: Duration,
    longest_before: Duration,
    since: Mono,
    long: u64,
    steps: usize,
    /// Those that are left in this turn for large answers.
    left: Allowance,
    /// Connections whose next request waits for another turn.
    postponed: Vec<ConnectionId>,
}

impl Default for Turns {
    fn default() -> Self {
        let (longest, longest_before, since) = (Duration::ZERO, Duration::ZERO, Mono(0));
        let (left, postponed) = (Allowance::new(STEPS), Vec::new());
        Self { longest, longest_before, since, long: 0, steps: STEPS, left, postponed }
    }
}

impl Turns {
    /// One is over. If it was long the next does half as much of what can wait, whatever has made it long.
    pub(crate) fn handle(&mut self, began: Mono, ended: Mono) {
        let took = ended.since(began);
        if ended.since(self.since) > TOLD_FOR {
            self.longest_before = core::mem::take(&mut self.longest);
            self.since = ended;
        }
        self.longest = self.longest.max(took);
        self.long += u64::from(took > LONG);
        if took > TURN_TIME_MAX {
            self.steps = (self.steps / 2).max(STEPS_MIN);
        } else if took < TURN_TIME_MAX / 2 {
            self.steps = (self.steps + self.steps / 8 + 1).min(STEPS);
        }
    }

    /// The longest of the last one or two minutes.
    pub(crate) fn longest_ms(&self) -> u64 {
        let longest = self.longest.max(self.longest_before);
        u64::try_from(longest.as_millis()).unwrap_or(u64::MAX)
    }

    /// How many were long, since the start.
    pub(crate) fn long(&self) -> u64 {
        self.long
    }

    /// What large answers may still take in this turn.
    pub(crate) fn left(&self) -> Allowance {
        self.left
    }

    /// Some of that was made use of.
    pub(crate) fn set_left(&mut self, left: Allowance) {
        self.left = left;
    }

    /// Whether a request of so many bytes is read in this turn: large ones name very much. If not its connection is resumed in the next one.
    pub(crate) fn admit_request(&mut self, connection: ConnectionId, bytes: usize) -> bool {
        if !is_large(bytes) {
            return true;
        }
        let is_admitted = self.left.is_left();
        self.left.spend(bytes / REQUEST_BYTES_A_STEP);
        if !is_admitted {
            self.postpone(connection);
        }
        is_admitted
    }

    /// The next request of a connection is dealt with in the next turn.
    pub(crate) fn postpone(&mut self, connection: ConnectionId) {
        self.postponed.push(connection);
    }

    /// The events of a turn are dealt with: connections that have waited since the one before. There is time for further large answers.
    pub(crate) fn take_postponed(&mut self) -> Vec<ConnectionId> {
        self.left = Allowance::new(self.steps);
        core::mem::take(&mut self.postponed)
    }

    /// At once, if somebody waits for the next turn.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.postponed.is_empty()).then_some(Mono(0))
    }

    /// How many steps of what can wait the next turn may do.
    pub(crate) fn steps(&self) -> usize {
        self.steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn the_longest_turn_is_told_for_a_minute_or_two() {
        let mut turns = Turns::default();
        turns.handle(Mono(0), Mono(30 * MS));
        turns.handle(Mono(40 * MS), Mono(41 * MS));
        assert_eq!((turns.longest_ms(), turns.long()), (30, 1));
        for minute in 1..=3_u64 {
            let began = minute * 61_000 * MS;
            turns.handle(Mono(began), Mono(began + 2 * MS));
            assert_eq!(turns.longest_ms(), if minute == 1 { 30 } else { 2 });
        }
    }

    #[test]
    fn large_requests_are_read_one_a_turn() {
        let [one, other] = [1, 2].map(|slot| ConnectionId { slot, generation: 0 });
        let mut turns = Turns::default();
        assert!(turns.admit_request(one, 1 << 20) && !turns.admit_request(other, 1 << 20));
        assert!(turns.admit_request(one, 100), "a small one does not wait");
        assert_eq!((turns.deadline(), turns.take_postponed()), (Some(Mono(0)), vec![other]));
        assert!(turns.admit_request(other, 1 << 20) && turns.deadline().is_none());
    }

    #[test]
    fn the_longer_turns_take_the_less_they_do_of_what_can_wait() {
        let mut turns = Turns::default();
        let mut last = |ms| {
            (0..50).for_each(|_| turns.handle(Mono(0), Mono(ms * MS)));
            turns.steps()
        };
        assert_eq!([last(3), last(0)], [STEPS_MIN, STEPS]);
    }
}
