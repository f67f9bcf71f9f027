//! A budget that limits how much work is done at once, so that the shard's other work can run in between.

/// The remaining steps, of about a microsecond each. A negative value is an overrun, which is deducted from the allowance that it is put
/// back into.
#[derive(Clone, Copy, Debug)]
pub struct Allowance(isize);

impl Allowance {
    /// Creates an allowance of `steps` steps.
    pub const fn new(steps: usize) -> Self {
        Self(signed(steps))
    }

    /// Returns whether any steps remain.
    pub const fn is_left(self) -> bool {
        self.0 > 0
    }

    /// Splits off `steps` steps, or all that remain, for one of several tasks.
    pub const fn share(&mut self, steps: usize) -> Self {
        let (steps, left) = (signed(steps), if self.0 > 0 { self.0 } else { 0 });
        let share = if steps < left { steps } else { left };
        self.0 -= share;
        Self(share)
    }

    /// Returns a task's unused steps, making them available to the other tasks.
    pub const fn put_back(&mut self, rest: Self) {
        self.0 = self.0.saturating_add(rest.0);
    }

    /// Deducts the steps of completed work, which may exceed the remaining ones.
    pub const fn spend(&mut self, steps: usize) {
        self.0 = self.0.saturating_sub(signed(steps));
    }
}

const fn signed(steps: usize) -> isize {
    if steps > isize::MAX as usize { isize::MAX } else { steps.cast_signed() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_one_does_too_much_the_others_have_less_for() {
        let mut left = Allowance::new(1_000);
        let mut share = left.share(250);
        share.spend(900);
        assert!(!share.is_left());
        left.put_back(share);
        assert!(left.is_left() && left.share(usize::MAX).0 == 100);
        left.spend(usize::MAX);
        assert!(!left.is_left() && !left.share(5).is_left());
    }
}
