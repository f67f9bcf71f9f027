//! How much is done in one go: what else the shard does goes on in between.

/// Steps that are left, of about a microsecond each. Below zero is what was done too much: it is missing where the rest is put back.
#[derive(Clone, Copy, Debug)]
pub struct Allowance(isize);

impl Allowance {
    /// For so many steps.
    pub const fn new(steps: usize) -> Self {
        Self(signed(steps))
    }

    /// Whether anything may be done.
    pub const fn is_left(self) -> bool {
        self.0 > 0
    }

    /// Takes so many steps out for one of several, or what is left.
    pub const fn share(&mut self, steps: usize) -> Self {
        let (steps, left) = (signed(steps), if self.0 > 0 { self.0 } else { 0 });
        let share = if steps < left { steps } else { left };
        self.0 -= share;
        Self(share)
    }

    /// What one has not needed is there for the others.
    pub const fn put_back(&mut self, rest: Self) {
        self.0 = self.0.saturating_add(rest.0);
    }

    /// Something was done that may have taken more than was left.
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
