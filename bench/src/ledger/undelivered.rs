//! Tracks records that consumers have not yet received, by due time, so that the longest waits are not missing from the latencies.

/// Number of slices that the measured window is divided into.
const SLICES: u64 = 1_000;

/// Counts acknowledged and consumed records per slice of the measured window. Times are nanoseconds since the window began.
#[derive(Clone, Debug)]
pub(super) struct Owed {
    slice: u64,
    slices: Vec<Slice>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slice {
    acknowledged: u64,
    consumed: u64,
}

impl Owed {
    /// Creates counters for a window of the given length.
    pub(super) fn new(window: u64) -> Self {
        Self { slice: window.div_ceil(SLICES).max(1), slices: vec![Slice::default(); SLICES as usize] }
    }

    /// Counts an acknowledged record that was due at `due`.
    pub(super) fn handle_acknowledged(&mut self, due: u64) {
        self.of(due).acknowledged += 1;
    }

    /// Counts a consumed record that was due at `due`.
    pub(super) fn handle_consumed(&mut self, due: u64) {
        self.of(due).consumed += 1;
    }

    /// Returns the latest due time and the number of missing records per slice, given that each of `readers` must receive every record.
    pub(super) fn missing(&self, readers: u64) -> impl Iterator<Item = (u64, u64)> {
        let ends = (1..).map(move |slices| slices * self.slice - 1);
        let missing = move |slice: &Slice| (slice.acknowledged * readers).saturating_sub(slice.consumed);
        ends.zip(self.slices.iter().map(missing)).filter(|&(_, records)| records > 0)
    }

    fn of(&mut self, due: u64) -> &mut Slice {
        &mut self.slices[(due / self.slice) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reader_is_owed_everything() {
        let mut owed = Owed::new(10_000);
        for due in [0, 9, 10, 9_999] {
            owed.handle_acknowledged(due);
        }
        owed.handle_consumed(3);
        owed.handle_consumed(9_990);
        assert_eq!(owed.missing(1).collect::<Vec<_>>(), [(9, 1), (19, 1)]);
        assert_eq!(owed.missing(2).collect::<Vec<_>>(), [(9, 3), (19, 2), (9_999, 1)]);
        assert_eq!(owed.missing(0).count(), 0);
    }
}
