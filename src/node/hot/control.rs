//! How much hot partitions get while they are pushed back: as much as leaves their shard at ease.

/// They begin with such a part of what they got done unhindered.
const FIRST_PART: f64 = 0.1;
/// They always get so much more than was usual for them, to work off what a spike or a stall of the disk has left.
const ABOVE_USUAL: f64 = 1.25;
/// From look to look.
const RISE: f64 = 1.04;
const FALL: f64 = 0.85;
/// So many looks in a row at which they take less than such a part of what they may end it.
const UNUSED_LOOKS: u8 = 8;
const USED_PART: f64 = 0.85;

/// What a look has found; work a second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    /// Of the hot partitions.
    pub(super) hot: f64,
    /// Of all.
    pub(super) all: f64,
    /// Whether others found the shard about as they would without.
    pub(super) is_at_ease: bool,
    /// How many shards their producers may have come to.
    pub(super) senders_max: u32,
}

/// Work a second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Control {
    allowed: f64,
    least: f64,
    /// What they got done unhindered.
    capacity: f64,
    /// Among how many shards that is divided. It follows from what arrives: their producers may have come to any of them.
    senders: f64,
    unused_looks: u8,
    /// No look has followed it yet.
    is_new: bool,
}

impl Control {
    /// For partitions that got `capacity` done, and `usual` before the rush. They get `least_part` of the former in any case.
    pub(super) fn new(capacity: f64, usual: f64, least_part: f64) -> Self {
        let least = (usual * ABOVE_USUAL).max(capacity * least_part);
        let allowed = least.max(capacity * FIRST_PART);
        Self { allowed, least, capacity, senders: 1.0, unused_looks: 0, is_new: true }
    }

    pub(super) fn for_each_shard(self) -> f64 {
        self.allowed / self.senders
    }

    /// None when nobody needs to wait any more, or it would help nobody.
    pub(super) fn next(self, seen: Seen) -> Option<Self> {
        let is_unused = seen.hot < self.allowed * USED_PART;
        // While it is divided, they may take less only because it is divided among too many.
        let unused_looks = if is_unused && self.senders <= 1.0 { self.unused_looks + 1 } else { 0 };
        let is_filled_by_others = seen.all - seen.hot > self.capacity / 2.0;
        if unused_looks >= UNUSED_LOOKS || is_filled_by_others {
            return None;
        }
        // At first that arrives which was on its way already.
        let excess = if self.is_new { 1.0 } else { (seen.hot / self.allowed).max(0.75) };
        let senders = (self.senders * excess).clamp(1.0, f64::from(seen.senders_max));
        let allowed = match (seen.is_at_ease, is_unused) {
            (true, true) => self.allowed,
            (true, false) => self.allowed * RISE,
            (false, _) => (self.allowed * FALL).max(self.least),
        };
        Some(Self { allowed, senders, unused_looks, is_new: false, ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(control: Control, hot: f64) -> Option<Control> {
        control.next(Seen { hot, all: hot, is_at_ease: false, senders_max: 16 })
    }

    #[test]
    fn a_queue_that_drains_is_not_taken_for_many_senders() {
        let control = after(Control::new(1_000.0, 0.0, 0.1), 1_000.0).unwrap();
        assert_eq!(super::super::whole(control.for_each_shard()), 100);
    }

    #[test]
    fn it_does_not_end_because_producers_wait_out_a_pace_that_was_divided_among_too_many() {
        let mut control = Control::new(1_000.0, 0.0, 0.1);
        for hot in [1_000.0, 1_000.0] {
            control = after(control, hot).unwrap();
        }
        let looks = core::iter::successors(Some(control), |&control| after(control, 10.0));
        let undivided = looks.filter(|control| control.for_each_shard() >= 100.0).count();
        assert_eq!(undivided, usize::from(UNUSED_LOOKS));
    }
}
