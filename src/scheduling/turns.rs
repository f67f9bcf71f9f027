//! Measures a shard's event loop iterations, during which no other client is served, and limits the deferrable work in each to keep them
//! short.

use core::time::Duration;

use ringmain_base::connection::ConnectionId;
use ringmain_base::time::Mono;

use crate::allowance::Allowance;
use crate::control_plane::ControlSchedule;
use crate::traffic::TrafficCounters;

/// The target maximum duration of an iteration that does deferrable work.
const ITERATION_NS_MAX: u64 = 2_000_000;
/// Iterations longer than this are counted.
const LONG_ITERATION_NS: u64 = 10_000_000;
/// The minimum time for which the longest iteration is reported.
const REPORTING_PERIOD: Duration = Duration::from_secs(60);

/// The initial and maximum work per iteration, in steps of about a microsecond. Steps on cold data take ten times as long, which the first
/// such iteration does not compensate for.
const STEPS: usize = 250;
/// The minimum work per iteration, for when steps take much longer.
const STEPS_MIN: usize = 10;

/// Requests without batches that are smaller than this are handled immediately.
const LARGE_REQUEST_BYTES: usize = 16 * 1024;
/// The bytes of a large request that count as one step.
const REQUEST_BYTES_PER_STEP: usize = 128;

/// Whether a request of this size may take several iterations.
pub const fn is_large(bytes: usize) -> bool {
    bytes >= LARGE_REQUEST_BYTES
}

/// The iteration statistics and work budget of one shard.
#[derive(Debug)]
pub struct Iterations {
    /// The longest iteration since `since`, in nanoseconds; `previous_longest` is that of the previous period.
    longest: u64,
    previous_longest: u64,
    since: Mono,
    long_iterations: u64,
    steps: usize,
    /// The steps left in this iteration for large responses.
    left: Allowance,
    /// Connections whose next request waits for the next iteration.
    postponed: Vec<ConnectionId>,
    /// Which iterations run the control plane.
    pub control: ControlSchedule,
    /// The requests and bytes that the iterations have served.
    pub traffic: TrafficCounters,
}

impl Default for Iterations {
    fn default() -> Self {
        let (longest, previous_longest, since) = (0, 0, Mono(0));
        let (left, postponed) = (Allowance::new(STEPS), Vec::new());
        Self {
            longest,
            previous_longest,
            since,
            long_iterations: 0,
            traffic: TrafficCounters::default(),
            steps: STEPS,
            left,
            postponed,
            control: ControlSchedule::default(),
        }
    }
}

impl Iterations {
    /// Records a finished iteration. If it was long, for whatever reason, the next one does half as much deferrable work.
    #[inline]
    pub fn handle(&mut self, began: Mono, ended: Mono) {
        let took = ended.nanos_since(began);
        if ended > self.since + REPORTING_PERIOD {
            self.previous_longest = core::mem::take(&mut self.longest);
            self.since = ended;
        }
        self.longest = self.longest.max(took);
        self.long_iterations += u64::from(took > LONG_ITERATION_NS);
        if took > ITERATION_NS_MAX {
            self.steps = (self.steps / 2).max(STEPS_MIN);
        } else if took < ITERATION_NS_MAX / 2 && self.steps < STEPS {
            self.steps = (self.steps + self.steps / 8 + 1).min(STEPS);
        }
    }

    /// Returns the longest iteration of the last one to two minutes.
    pub fn longest_ms(&self) -> u64 {
        self.longest.max(self.previous_longest) / 1_000_000
    }

    /// Returns the number of long iterations since startup.
    pub fn long_iterations(&self) -> u64 {
        self.long_iterations
    }

    /// Returns the budget left in this iteration for large responses.
    pub fn left(&self) -> Allowance {
        self.left
    }

    /// Stores the budget that remains after some was spent.
    pub fn set_budget(&mut self, left: Allowance) {
        self.left = left;
    }

    /// Returns whether a request of this size is decoded in this iteration, since large ones have many elements. If not, its connection is
    /// resumed in the next one.
    pub fn admit_request(&mut self, connection: ConnectionId, bytes: usize) -> bool {
        if !is_large(bytes) {
            return true;
        }
        let is_admitted = self.left.is_left();
        self.left.spend(bytes / REQUEST_BYTES_PER_STEP);
        if !is_admitted {
            self.postpone(connection);
        }
        is_admitted
    }

    /// Defers a connection's next request to the next iteration.
    pub fn postpone(&mut self, connection: ConnectionId) {
        self.postponed.push(connection);
    }

    /// Returns the deferred connections and renews the budget for large responses. Called once an iteration's events have been handled.
    pub fn take_postponed(&mut self) -> Vec<ConnectionId> {
        self.left = Allowance::new(self.steps);
        core::mem::take(&mut self.postponed)
    }

    /// Returns an immediate deadline if a connection is waiting for the next iteration.
    pub fn deadline(&self) -> Option<Mono> {
        (!self.postponed.is_empty()).then_some(Mono(0))
    }

    /// Returns how many steps of deferrable work the next iteration may do.
    pub fn steps(&self) -> usize {
        self.steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn the_longest_turn_is_reported_for_a_minute_or_two() {
        let mut turns = Iterations::default();
        turns.handle(Mono(0), Mono(30 * MS));
        turns.handle(Mono(40 * MS), Mono(41 * MS));
        assert_eq!((turns.longest_ms(), turns.long_iterations()), (30, 1));
        for minute in 1..=3_u64 {
            let began = minute * 61_000 * MS;
            turns.handle(Mono(began), Mono(began + 2 * MS));
            assert_eq!(turns.longest_ms(), if minute == 1 { 30 } else { 2 });
        }
    }

    #[test]
    fn large_requests_are_read_one_a_turn() {
        let [one, other] = [1, 2].map(|slot| ConnectionId { slot, generation: 0 });
        let mut turns = Iterations::default();
        assert!(turns.admit_request(one, 1 << 20) && !turns.admit_request(other, 1 << 20));
        assert!(turns.admit_request(one, 100), "a small one does not wait");
        assert_eq!((turns.deadline(), turns.take_postponed()), (Some(Mono(0)), vec![other]));
        assert!(turns.admit_request(other, 1 << 20) && turns.deadline().is_none());
    }

    #[test]
    fn the_longer_turns_take_the_less_they_do_of_what_can_wait() {
        let mut turns = Iterations::default();
        let mut last = |ms| {
            (0..50).for_each(|_| turns.handle(Mono(0), Mono(ms * MS)));
            turns.steps()
        };
        assert_eq!([last(3), last(0)], [STEPS_MIN, STEPS]);
    }
}
