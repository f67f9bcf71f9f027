//! Seeded random choices. Two runs with the same seed choose alike, but the kernel's behaviour still differs.

use std::time::Duration;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};

/// A stream of choices.
#[derive(Debug)]
pub(crate) struct Dice(ChaCha8Rng);

impl Dice {
    /// Creates the independent stream for one `concern` under `seed`.
    pub(crate) fn new(seed: u64, concern: u64) -> Self {
        let mut stream = ChaCha8Rng::seed_from_u64(seed);
        stream.set_stream(concern);
        Self(stream)
    }

    /// Returns a number from `first` to `last`, inclusive.
    pub(crate) fn between(&mut self, first: u64, last: u64) -> u64 {
        let choices = u128::from(last - first) + 1;
        // The result is below `choices`, so it fits.
        first + ((u128::from(self.0.next_u64()) * choices) >> 64) as u64
    }

    /// Returns true with a probability of one in `of`.
    pub(crate) fn once_in(&mut self, of: u64) -> bool {
        self.between(1, of) == 1
    }

    /// Returns a duration from `first` to `last` milliseconds, with microsecond resolution.
    pub(crate) fn milliseconds(&mut self, first: u64, last: u64) -> Duration {
        Duration::from_micros(self.between(first * 1_000, last * 1_000))
    }

    /// Returns `bytes` random bytes.
    pub(crate) fn noise(&mut self, bytes: usize) -> Vec<u8> {
        let mut noise = vec![0; bytes];
        self.0.fill_bytes(&mut noise);
        noise
    }
}
