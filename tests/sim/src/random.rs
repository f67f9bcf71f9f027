//! Seeded randomness with one stream per concern, so that a change in one does not shift the others.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};

/// One stream of pseudo-random numbers.
#[derive(Debug)]
pub(super) struct Random {
    stream: ChaCha8Rng,
}

impl Random {
    /// Creates the stream of one concern for `seed`.
    pub(super) fn new(seed: u64, salt: u64) -> Self {
        Self { stream: ChaCha8Rng::seed_from_u64(seed ^ salt) }
    }

    /// Returns a random number.
    pub(super) fn number(&mut self) -> u64 {
        self.stream.next_u64()
    }

    /// Returns a number below `end`, which must not be 0.
    pub(super) fn below(&mut self, end: u64) -> u64 {
        ((u128::from(self.number()) * u128::from(end)) >> 64) as u64
    }

    /// Returns a number from `first` to `last`, inclusive.
    pub(super) fn between(&mut self, first: u64, last: u64) -> u64 {
        first + self.below(last - first + 1)
    }

    /// Returns true with a probability of `per_thousand` in 1,000.
    pub(super) fn chance(&mut self, per_thousand: u64) -> bool {
        self.below(1000) < per_thousand
    }

    /// Returns a random element of `of`.
    pub(super) fn pick<'a, T>(&mut self, of: &'a [T]) -> &'a T {
        &of[self.below(of.len() as u64) as usize]
    }

    /// Returns random bytes for an id.
    pub(super) fn bytes(&mut self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.stream.fill_bytes(&mut bytes);
        bytes
    }
}

/// The streams of one run.
#[derive(Debug)]
pub(super) struct Streams {
    /// Event timing and network behaviour.
    pub(super) schedule: Random,
    /// Disk behaviour.
    pub(super) disk: Random,
    /// Faults of the process and its clock.
    pub(super) process: Random,
    /// Actions of clients and operators.
    pub(super) workload: Random,
}

impl Streams {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            schedule: Random::new(seed, 0x5c4e_d01e),
            disk: Random::new(seed, 0xd15c_0000_0001),
            process: Random::new(seed, 0x9a0c_e550_0002),
            workload: Random::new(seed, 0x3041_0ad0_0003),
        }
    }
}
