//! Controls the rate of throttled hot partitions: as high as possible without congesting their shard.

/// The initial rate, as a fraction of the unthrottled throughput.
const INITIAL_FRACTION: f64 = 0.1;
/// The minimum rate, as a multiple of the usual rate, so that the backlog from a spike or a disk stall can drain.
const USUAL_RATE_FACTOR_MIN: f64 = 1.25;
/// The factors by which the rate rises or falls per sample.
const RISE_FACTOR: f64 = 1.04;
const FALL_FACTOR: f64 = 0.85;
/// Throttling ends after this many consecutive samples in which less than `USED_FRACTION_MIN` of the allowed rate is used.
const UNUSED_SAMPLES_MAX: u8 = 8;
const USED_FRACTION_MIN: f64 = 0.85;

/// The measurements of one sample. Rates are in work per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    /// The rate of the hot partitions.
    pub(super) hot: f64,
    /// The rate of all partitions.
    pub(super) all: f64,
    /// Whether the shard served other partitions about as well as without the hot ones.
    pub(super) is_uncongested: bool,
    /// The maximum number of shards that their producers may be connected to.
    pub(super) senders_max: u32,
}

/// The state of the rate controller. Rates are in work per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Control {
    allowed: f64,
    rate_min: f64,
    /// The unthrottled throughput of the hot partitions.
    capacity: f64,
    /// The number of shards among which the rate is divided. Inferred from the arriving traffic, since producers may connect to any shard.
    senders: f64,
    unused_samples: u8,
    /// No sample has been taken since throttling began.
    is_new: bool,
}

impl Control {
    /// Starts throttling partitions that reached `capacity`, and had `usual_rate` before the spike. They always get `least_part` of `capacity`.
    pub(super) fn new(capacity: f64, usual_rate: f64, least_part: f64) -> Self {
        let rate_min = (usual_rate * USUAL_RATE_FACTOR_MIN).max(capacity * least_part);
        let allowed = rate_min.max(capacity * INITIAL_FRACTION);
        Self { allowed, rate_min, capacity, senders: 1.0, unused_samples: 0, is_new: true }
    }

    pub(super) fn rate_per_shard(self) -> f64 {
        self.allowed / self.senders
    }

    /// Returns the next state, or `None` if throttling is no longer needed or would not help.
    pub(super) fn next(self, seen: Measurement) -> Option<Self> {
        let is_unused = seen.hot < self.allowed * USED_FRACTION_MIN;
        // While the rate is divided, low usage may only mean that it is divided among too many shards.
        let unused_samples = if is_unused && self.senders <= 1.0 { self.unused_samples + 1 } else { 0 };
        let is_filled_by_others = seen.all - seen.hot > self.capacity / 2.0;
        if unused_samples >= UNUSED_SAMPLES_MAX || is_filled_by_others {
            return None;
        }
        // The first sample includes batches that were already in flight.
        let excess = if self.is_new { 1.0 } else { (seen.hot / self.allowed).max(0.75) };
        let senders = (self.senders * excess).clamp(1.0, f64::from(seen.senders_max));
        let allowed = match (seen.is_uncongested, is_unused) {
            (true, true) => self.allowed,
            (true, false) => self.allowed * RISE_FACTOR,
            (false, _) => (self.allowed * FALL_FACTOR).max(self.rate_min),
        };
        Some(Self { allowed, senders, unused_samples, is_new: false, ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(control: Control, hot: f64) -> Option<Control> {
        control.next(Measurement { hot, all: hot, is_uncongested: false, senders_max: 16 })
    }

    #[test]
    fn a_queue_that_drains_is_not_taken_for_many_senders() {
        let control = after(Control::new(1_000.0, 0.0, 0.1), 1_000.0).unwrap();
        assert_eq!(super::super::whole(control.rate_per_shard()), 100);
    }

    #[test]
    fn it_does_not_end_because_producers_wait_out_a_pace_that_was_divided_among_too_many() {
        let mut control = Control::new(1_000.0, 0.0, 0.1);
        for hot in [1_000.0, 1_000.0] {
            control = after(control, hot).unwrap();
        }
        let looks = core::iter::successors(Some(control), |&control| after(control, 10.0));
        let undivided = looks.filter(|control| control.rate_per_shard() >= 100.0).count();
        assert_eq!(undivided, usize::from(UNUSED_SAMPLES_MAX));
    }
}
