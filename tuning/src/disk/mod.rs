//! Chooses how many commit groups a broker should keep in flight on a disk, and their maximum size.

mod advice;

pub use advice::{Advice, AdviceError, FILE_NAME};

/// The numbers of groups in flight to try, using the smallest groups.
pub const DEPTHS: &[usize] = &[1, 2, 4, 8, 16];
/// The maximum group sizes to try, at the chosen depth.
pub const GROUP_BYTES: &[usize] = &[64 << 10, 128 << 10, 256 << 10, 512 << 10, 1 << 20];

/// This fraction of the best throughput is sufficient; going further adds latency to every write.
const ENOUGH: f64 = 0.9;

/// Returns the smallest of `sizes` whose throughput is close to the best. `done` holds the throughput for each size.
///
/// # Panics
/// Panics if `sizes` is empty.
pub fn smallest_sufficient(sizes: &[usize], done: &[f64]) -> usize {
    let best = done.iter().copied().fold(0.0, f64::max);
    let mut tried = sizes.iter().zip(done);
    *tried.find(|(_, done)| **done >= ENOUGH * best).expect("the best one is sufficient").0
}

/// Returns `usual` unless another of `sizes` is clearly faster, since even runs with the same size vary.
///
/// # Panics
/// Panics if `usual` is not in `sizes`.
pub fn usual_or_clearly_better(usual: usize, sizes: &[usize], done: &[f64]) -> usize {
    /// Exceeds the variation observed between runs of one size on a busy virtual machine.
    const CLEARLY: f64 = 1.25;
    let tried = || sizes.iter().copied().zip(done.iter().copied());
    let (_, done_usually) = tried().find(|(size, _)| *size == usual).expect("the usual one was tried");
    let better = tried().filter(|(_, done)| *done > CLEARLY * done_usually);
    better.max_by(|a, b| a.1.total_cmp(&b.1)).map_or(usual, |(size, _)| size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_is_left_only_for_what_is_clearly_better() {
        let measured = [37_697.0, 40_104.0, 34_816.0, 36_426.0, 19_200.0];
        assert_eq!(usual_or_clearly_better(4, DEPTHS, &measured), 4);
        assert_eq!(usual_or_clearly_better(16, DEPTHS, &measured), 2);
    }

    #[test]
    fn more_is_taken_only_where_it_does_more() {
        assert_eq!(smallest_sufficient(DEPTHS, &[5_000.0, 9_000.0, 16_000.0, 17_000.0, 17_500.0]), 4);
        assert_eq!(smallest_sufficient(DEPTHS, &[900.0, 950.0, 940.0, 910.0, 800.0]), 1);
        assert_eq!(smallest_sufficient(DEPTHS, &[1.0, 2.0, 4.0, 8.0, 16.0]), 16);
        assert_eq!(smallest_sufficient(&[7], &[0.0]), 7);
    }
}
