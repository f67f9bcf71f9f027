//! Sets of numbers that mostly arrive in order, stored as ranges.

use std::ops::Range;

/// A set of numbers. Appending at the end costs the same regardless of the set's size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges {
    /// Sorted, non-empty and non-adjacent.
    ranges: Vec<Range<u64>>,
}

impl Ranges {
    /// Adds a range of numbers, some of which may already be present.
    pub(crate) fn insert(&mut self, mut added: Range<u64>) {
        if added.is_empty() {
            return;
        }
        // Ranges that start after the end of `added`, or end before its start, are unaffected.
        let end = self.ranges.partition_point(|range| range.start <= added.end);
        let start = self.ranges[..end].partition_point(|range| range.end < added.start);
        if let (Some(first), Some(last)) = (self.ranges[start..end].first(), self.ranges[start..end].last()) {
            added = added.start.min(first.start)..added.end.max(last.end);
        }
        self.ranges.splice(start..end, [added]);
    }

    /// Removes a number and returns whether it was present.
    pub(crate) fn remove(&mut self, number: u64) -> bool {
        let index = self.ranges.partition_point(|range| range.end <= number);
        let Some(range) = self.ranges.get(index).filter(|range| range.contains(&number)).cloned() else {
            return false;
        };
        let rest = [range.start..number, number + 1..range.end];
        self.ranges.splice(index..=index, rest.into_iter().filter(|range| !range.is_empty()));
        true
    }

    /// Returns the size of the set.
    #[cfg(test)]
    pub(crate) fn count(&self) -> u64 {
        self.ranges.iter().map(|range| range.end - range.start).sum()
    }

    /// Returns how many numbers are also in `other`.
    pub(crate) fn count_shared(&self, other: &Self) -> u64 {
        let (mut mine, mut theirs) = (self.ranges.iter().peekable(), other.ranges.iter().peekable());
        let mut count = 0;
        while let (Some(one), Some(two)) = (mine.peek(), theirs.peek()) {
            count += one.end.min(two.end).saturating_sub(one.start.max(two.start));
            if one.end <= two.end {
                mine.next()
            } else {
                theirs.next()
            };
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use chacha20::ChaCha8Rng;
    use chacha20::rand_core::SeedableRng;

    use super::*;

    fn random_range(random: &mut ChaCha8Rng) -> Range<u64> {
        let start = rand::RngExt::random_range(random, 0..60);
        start..start + rand::RngExt::random_range(random, 0..8)
    }

    /// Checks against a plain set as the model.
    #[test]
    fn ranges_are_a_set() {
        let mut random = ChaCha8Rng::seed_from_u64(11);
        for _ in 0..200 {
            let mut both = [(Ranges::default(), BTreeSet::new()), (Ranges::default(), BTreeSet::new())];
            for step in 0..30 {
                let (ranges, set) = &mut both[step % 2];
                let range = random_range(&mut random);
                if step % 3 == 0 {
                    assert_eq!(ranges.remove(range.start), set.remove(&range.start));
                } else {
                    ranges.insert(range.clone());
                    set.extend(range);
                }
                assert_eq!(ranges.count(), set.len() as u64);
                let touching = ranges.ranges.windows(2).any(|pair| pair[0].end >= pair[1].start);
                assert!(!touching, "{ranges:?}");
            }
            let [(one, first), (two, second)] = &both;
            assert_eq!(one.count_shared(two), first.intersection(second).count() as u64, "{one:?} {two:?}");
        }
    }
}
