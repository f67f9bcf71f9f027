//! Which log files are worth staying as they are.

use core::time::Duration;

use ringmain_wal::group::{EntryHead, EntryKind};

/// How a store shares log files.
#[derive(Clone, Debug)]
pub struct SharingConfig {
    /// A batch of so many bytes is large. Those of a partition have to be so on average: readers fetch each by itself.
    pub batch_bytes_min: usize,
    /// A partition with fewer bytes in a file copies them: a segment takes a name, and room in every state.
    pub part_bytes_min: u64,
    /// So many of a hundred bytes of a file have to become segments. Once less than two thirds of that is needed, it is copied.
    pub percent_min: u64,
    /// While the states of all partitions take more bytes, batches are copied: those states go into the log again and again.
    pub states_bytes_max: u64,
    /// Between two looks for files of which little is needed. Far longer than between two of retention, which lets the parts of a file
    /// go at about the same time.
    pub look_every: Duration,
}

impl SharingConfig {
    /// The defaults for a store that begins a window after `start_bytes`.
    #[must_use]
    pub fn within(start_bytes: usize) -> Self {
        Self {
            batch_bytes_min: 24 << 10,
            part_bytes_min: 1 << 20,
            percent_min: 75,
            states_bytes_max: (start_bytes as u64 / 32).min(4 << 20),
            look_every: Duration::from_secs(300),
        }
    }

    pub(super) fn is_large(&self, head: &EntryHead) -> bool {
        head.kind == EntryKind::Append && head.length as usize >= self.batch_bytes_min
    }

    /// Whether `bytes` are enough of `all_bytes`.
    pub(super) fn is_most(&self, bytes: u64, all_bytes: u64) -> bool {
        100 * bytes >= self.percent_min * all_bytes
    }

    /// Whether `bytes` are too few to keep a file of `file_bytes` for.
    pub(super) fn is_little(&self, bytes: u64, file_bytes: u64) -> bool {
        150 * bytes < self.percent_min * file_bytes
    }
}
