//! Verifies an output: each key must have the numbers from 1 upwards, each once and in order.

use std::collections::BTreeMap;

/// Enough keys for every partition to get some.
const KEYS: usize = 12;

/// Returns the key and number of the input record at index `index`.
pub(super) fn record(index: usize) -> (String, usize) {
    (format!("k{}", index % KEYS), index / KEYS + 1)
}

/// The last number that a reader has seen under each key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tally(BTreeMap<String, usize>);

impl Tally {
    /// Returns the expected tally for an input of `records` records.
    pub(super) fn of_input(records: usize) -> Self {
        Self((records.saturating_sub(KEYS)..records).map(record).collect())
    }

    /// Adds the next record, or returns what is wrong with it.
    pub(super) fn take(&mut self, key: &str, value: &str) -> Result<(), String> {
        let last = self.0.entry(key.to_owned()).or_default();
        match value.parse::<usize>() {
            Ok(number) if number == *last + 1 => {
                *last = number;
                Ok(())
            }
            Ok(number) if number > *last => Err(format!("LOST: {key} has {number} behind {last}")),
            Ok(number) => Err(format!("DOUBLED: {key} has {number} behind {last}")),
            Err(_) => Err(format!("{key} has {value:?}, which nobody wrote")),
        }
    }

    pub(super) fn records(&self) -> usize {
        self.0.values().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_that_is_its_input_has_the_same_tally() {
        for records in [0, 1, KEYS, 3 * KEYS + 5] {
            let mut tally = Tally::default();
            (0..records).map(record).for_each(|(key, number)| tally.take(&key, &number.to_string()).unwrap());
            assert_eq!(tally.records(), records);
            assert_eq!(tally, Tally::of_input(records));
        }
    }

    #[test]
    fn what_is_lost_or_doubled_is_named() {
        let mut tally = Tally::default();
        tally.take("k0", "1").unwrap();
        assert_eq!(tally.take("k0", "1").unwrap_err(), "DOUBLED: k0 has 1 behind 1");
        assert_eq!(tally.take("k0", "3").unwrap_err(), "LOST: k0 has 3 behind 1");
    }
}
