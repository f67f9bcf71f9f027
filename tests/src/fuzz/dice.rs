//! The random choices of one case.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};

/// A random number generator determined by the seed and the case.
#[derive(Debug)]
pub(crate) struct Dice(ChaCha8Rng);

impl Dice {
    pub(crate) fn new(seed: u64, case: u64) -> Self {
        let mut stream = ChaCha8Rng::seed_from_u64(seed);
        stream.set_stream(case);
        Self(stream)
    }

    /// Returns a random number.
    pub(crate) fn number(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `end`, which must not be 0.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        // The result is below `end`, so it fits.
        ((u128::from(self.number()) * end as u128) >> 64) as usize
    }

    /// Returns true with a probability of 1 in `of`.
    pub(crate) fn once_in(&mut self, of: usize) -> bool {
        self.below(of) == 0
    }

    /// Returns a random element of `of`.
    pub(crate) fn pick<'a, T>(&mut self, of: &'a [T]) -> &'a T {
        &of[self.below(of.len())]
    }

    /// Returns a length from 1 to `max`, biased towards short lengths.
    pub(crate) fn length(&mut self, max: usize) -> usize {
        let halvings = self.below(max.ilog2() as usize + 1);
        1 + self.below(max >> halvings)
    }
}
